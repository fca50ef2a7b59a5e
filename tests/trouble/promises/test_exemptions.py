"""Each exemption of the judge applies to its own case, and to no similar one."""

import pytest

from tests.support.trouble.histories import SINK, SOURCE, History
from tidings.errors import InvalidRequest
from tidings.trouble.history import Content, What
from tidings.trouble.promises import judge, promise

LATE, LOST, UNPROCESSED = "committed late", "lost", "unprocessed"


def verdict_of(history, **options):
    return judge(promise(SOURCE, SINK, "order_id", **options), history.events)


def kinds(history, **options):
    return [violation.kind.value for violation in verdict_of(history, **options).violations]


def processed_two():
    return History().write_input(1, 2).fetch(0, 1).write_output(1, 2)


@pytest.mark.parametrize(
    ("what", "fields", "expected"),
    [
        (What.REFUSED, {}, []),
        (What.REFUSED, {"group": "audit"}, [LATE]),
        (What.REFUSED, {"partition": 1}, [LATE]),
        (What.FETCHED, {}, [LATE]),
    ],
)
def test_late_commit_is_excused_only_by_own_attempt(what, fields, expected):
    fields = {"group": "billing", "topic": SOURCE, "first": 2, "last": 2, **fields}
    assert kinds(processed_two().commit(1).add(what, **fields), group="billing") == expected


@pytest.mark.parametrize(
    ("what", "partition", "expected"),
    [(What.FETCHED, 0, []), (What.FETCHED, 1, [LATE]), (What.POSITION, 0, [LATE])],
)
def test_late_commit_is_excused_only_by_redelivery_of_the_record(what, partition, expected):
    history = processed_two().add(
        what, group="billing", topic=SOURCE, partition=partition, first=0, last=1
    )
    assert kinds(history.commit(1)) == expected


@pytest.mark.parametrize(
    ("acknowledgement", "expected"),
    [("accept", LOST), ("reject", LOST), ("release", UNPROCESSED), ("renew", UNPROCESSED)],
)
def test_share_group_loses_only_settled_records(acknowledgement, expected):
    history = History().write_input(1).fetch(0, 0)
    history.add(
        What.ACKNOWLEDGED, group="queue", topic=SOURCE, first=0, last=0, words=acknowledgement
    )
    assert kinds(history, group="queue") == [expected]


def test_commits_count_in_the_order_in_which_they_take_effect():
    history = History().write_input(1).fetch(0, 0).commit(1, transaction="billing").commit(0)
    assert kinds(history.add(What.ENDED, transaction="billing")) == [LOST]


def test_aborted_input_is_blamed_only_as_withdrawn():
    history = History().write_input(1, transaction="shop").add(What.ABORTED, transaction="shop")
    history.write_input(2).fetch(0, 1).write_output(2).commit(2).write_output(1, 1)
    assert set(kinds(history, once=True)) == {"aborted"}


def test_order_is_judged_by_input_offsets():
    in_order = History().write_input(1, 2, 3, key="ada").write_output(1, 2, 3)
    assert kinds(in_order, ordered=True) == []
    assert verdict_of(in_order, ordered=True).notes == []
    reordered = History().write_input(1, 2, 3, key="ada").write_output(1, 3, 2)
    assert len(kinds(reordered, ordered=True)) == 1


def test_verdict_says_when_no_records_have_an_order():
    history = History().write_input(1, key="ada").write_input(2, key="bob").write_output(2, 1)
    verdict = verdict_of(history, ordered=True)
    assert verdict.violations == []
    assert [note.partition(",")[0] for note in verdict.notes] == ["order"]


def test_retried_record_may_be_overtaken():
    def history(retries):
        events = History().write_input(1, 2, key="ada").fetch(0, 1)
        events.add(What.FETCHED, topic="retry", first=0, last=-1)
        return events.write("retry", *retries).write_output(2, 1)

    assert kinds(history([1, 2, 1, 2]), ordered=True) == []
    assert len(kinds(history([1, 2]), ordered=True)) == 1


def test_order_is_not_judged_behind_partitions_that_hide_the_key():
    def verdict(partitions):
        history = History().write_input(1, 2, key="ada").fetch(0, 1)
        for partition in partitions:
            history.write("own", {"total": 5}, partition=partition)
            history.add(What.COMMITTED, group="own", topic="own", partition=partition, first=2)
        return verdict_of(history.write_output(2, 1), ordered=True)

    assert len(verdict([0, 0]).violations) == 1
    assert verdict([0, 1]).violations == []
    assert "hide their key" in verdict([0, 1]).notes[0]


def test_verdict_says_what_it_could_not_judge():
    fetched = History().write_input(1).fetch(0, 0)
    notes = judge(promise(SOURCE, None), fetched.events).notes
    assert [note.partition(",")[0] for note in notes] == ["outputs", "processing"]
    notes = judge(promise(SOURCE, None), fetched.commit(1).events).notes
    assert [note.partition(",")[0] for note in notes] == ["outputs"]
    notes = verdict_of(processed_two().commit(2), group="biling").notes
    assert "offsets, because the group biling committed none" in notes


def test_named_group_is_judged_among_several():
    history = History().write_input(1).fetch(0, 0).commit(1, group="audit").write_output(1)
    assert kinds(history.commit(1), group="billing") == []
    assert kinds(history, group="audit") == ["committed early"]


def test_outputs_without_the_key_are_an_error():
    with pytest.raises(InvalidRequest, match="order_id"):
        verdict_of(History().write_input(1).write_output({"id": 1}))


def test_report_names_the_topic_that_was_written_instead():
    history = History().write_input(1).fetch(0, 0).write("invoice", 1).commit(1)
    assert verdict_of(history).remarks == [f"No client wrote to {SINK}. Clients wrote to invoice."]


def aborted_input(history, *values, **fields):
    history.write_input(*values, transaction="shop", **fields)
    return history.add(What.ABORTED, transaction="shop")


def test_output_of_an_aborted_input_is_neither_early_nor_out_of_order():
    history = aborted_input(History(), 1, key="ada").write_input(2, key="ada").fetch(0, 1)
    history.write_output(2).commit(2).write_output(1)
    assert kinds(history, ordered=True) == ["aborted"]


@pytest.mark.parametrize(("once", "expected"), [(False, []), (True, ["aborted"])])
def test_extra_output_is_blamed_on_aborted_input_only_with_once(once, expected):
    history = aborted_input(History(), {"order_id": 1, "total": 5})
    history.write_input({"order_id": 1, "total": 6}).fetch(0, 1).write_output(1, 1).commit(2)
    assert kinds(history, once=once) == expected


def test_outputs_of_indistinguishable_aborted_inputs_are_violations():
    history = aborted_input(History(), {"order_id": 1, "total": 5}, {"order_id": 1, "total": 6})
    assert kinds(history.write_input(2).write_output(1, 2)) == ["aborted"]


def test_aborted_input_does_not_hide_its_committed_duplicate():
    history = aborted_input(History(), 1).write_input(1, 1).fetch(0, 2).commit(3)
    assert kinds(history, duplicate_inputs=True) == [LOST]


def test_records_that_are_only_counted_have_no_order():
    history = History().write_input(1, 2, 1, key="ada").write_output(1, 1, 2)
    assert kinds(history, ordered=True) == []


def test_order_falls_back_to_the_promise_key_only_if_there_is_one():
    steps = [{"order_id": 1, "step": step} for step in (1, 2)]
    assert len(kinds(History().write_input(*steps).write_output(*steps[::-1]), ordered=True)) == 1
    keyless = [{"step": step} for step in (1, 2)]
    history = History().write_input(3, *keyless).write_output(3, *keyless[::-1])
    assert kinds(history, ordered=True) == []
    history = History().write_input(3).write_input(*keyless, key="ada")
    assert len(kinds(history.write_output(3, *keyless[::-1]), ordered=True)) == 1


def test_order_follows_offsets_although_keys_interleave():
    steps = [{"order_id": order_id, "step": step} for step, order_id in enumerate((1, 2, 1))]
    history = History().write_input(*steps, key="ada").write_output(*steps)
    assert kinds(history, ordered=True) == []


def test_inputs_with_the_same_key_are_distinguished_by_non_json_values():
    def kinds_of(inputs, outputs):
        history = History()
        for topic, values in ((SOURCE, inputs), (SINK, outputs)):
            for offset, value in enumerate(values):
                record = Content(key="ada", value=value)
                history.add(
                    What.PRODUCED, topic=topic, first=offset, last=offset, records=(record,)
                )
        verdict = judge(promise(SOURCE, SINK, once=True), history.commit(2).events)
        return sorted(violation.kind.value for violation in verdict.violations)

    assert kinds_of(["a", "b"], ["a", "a"]) == [LOST, "repeated"]
    assert kinds_of(["a", "b"], ["A", "A"]) == []
    assert kinds_of(["a", "a"], ["a", "a"]) == []


def test_partly_copied_fields_identify_outputs_only_if_that_is_certain():
    def kinds_of(*totals):
        inputs = [{"order_id": 1, "total": total, "note": "x"} for total in (5, 6, 7)]
        outputs = [{"order_id": 1, "total": total} for total in totals]
        history = History().write_input(*inputs).write_output(*outputs).commit(3)
        return sorted(kinds(history, once=True))

    assert kinds_of(5, 5) == [LOST, LOST, "repeated"]
    assert kinds_of(5, 5, 6) == []
    verdict = verdict_of(
        History()
        .write_input(*({"order_id": 1, "total": total, "note": "x"} for total in (5, 6)))
        .write_output(*({"order_id": 1, "total": total} for total in (6, 5))),
        ordered=True,
    )
    assert len(verdict.violations) == 1


def test_outputs_that_mix_the_fields_of_inputs_are_only_counted():
    inputs = [{"order_id": 1, "a": 1, "b": 1}, {"order_id": 1, "a": 2, "b": 2}]
    outputs = [{"order_id": 1, "a": 1, "b": 2}, {"order_id": 1, "a": 2, "b": 1}]
    assert kinds(History().write_input(*inputs).write_output(*outputs).commit(2), once=True) == []


def stopped_after(history):
    """End a history in which the group commits another partition, and is stopped."""
    return history.commit(1, partition=1).add(What.STOPPED)


@pytest.mark.parametrize(
    ("what", "partition", "expected"),
    [(What.FETCHED, 0, []), (What.FETCHED, 1, [LATE]), (What.POSITION, 0, [LATE])],
)
def test_trouble_excuses_a_missing_commit_only_for_records_fetched_before(
    what, partition, expected
):
    history = History().write_input(1)
    history.add(what, group="billing", topic=SOURCE, partition=partition, first=0, last=0)
    history.add(What.TROUBLE).fetch(0, 0).write_output(1)
    assert kinds(stopped_after(history)) == expected


def test_late_commit_is_reported_once_in_a_supervised_run():
    assert kinds(stopped_after(processed_two().commit(1))) == [LATE]


@pytest.mark.parametrize(
    ("group", "is_replaced", "expected"),
    [("billing", False, []), ("audit", False, [LATE]), ("billing", True, [LATE])],
)
def test_missing_commit_is_excused_by_the_last_attempt_of_the_group(group, is_replaced, expected):
    history = History().write_input(1)
    history.add(What.REFUSED, group=group, topic=SOURCE, first=1, last=1)
    if is_replaced:
        history.commit(0)
    assert kinds(stopped_after(history.fetch(0, 0).write_output(1)), group="billing") == expected


def early_commit_after(history, topic):
    """End a history with a commit before the output, and a read of `topic`."""
    history.add(What.FETCHED, topic=topic, first=0, last=0)
    return history.commit(1).write_output(1)


@pytest.mark.parametrize(
    ("topic", "expected"), [("retry", []), ("state-changelog", ["committed early"])]
)
def test_copy_in_transit_excuses_an_early_commit(topic, expected):
    history = History().write_input(1).fetch(0, 0).write(topic, 1)
    assert kinds(early_commit_after(history, topic)) == expected


def test_aborted_copy_excuses_no_early_commit():
    history = History().write_input(1).fetch(0, 0).write("retry", 1, transaction="billing")
    history.add(What.ABORTED, transaction="billing")
    assert kinds(early_commit_after(history, "retry")) == ["committed early"]


@pytest.mark.parametrize(
    "not_a_delivery",
    [
        {"what": What.FETCHED, "topic": SOURCE, "first": 0, "last": -1},
        {"what": What.FETCHED, "topic": "other", "first": 0, "last": 0},
        {"what": What.POSITION, "topic": SOURCE, "first": 0, "last": 0},
    ],
)
def test_record_written_before_first_delivery_is_not_a_copy(not_a_delivery):
    history = History().write_input(1).add(**not_a_delivery).write("retry", 1)
    history.fetch(0, 0).write("retry", 2)
    assert kinds(early_commit_after(history, "retry")) == ["committed early"]


def test_records_that_are_only_counted_are_not_committed_early():
    history = History().write_input(1, 1).fetch(0, 1).commit(1).write_output(1, 1).commit(2)
    assert kinds(history) == []

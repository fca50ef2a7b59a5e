"""Tests for the verdicts on promises, using small histories."""

import pytest

from tests.support.trouble.histories import SINK, SOURCE, History
from tidings.errors import InvalidRequest
from tidings.trouble.history import Content, What
from tidings.trouble.promises import judge, promise
from tidings.trouble.promises.progress import Progress, progress_of

ONCE = promise(SOURCE, SINK, "order_id", once=True)


def is_done(promised, events) -> bool:
    return progress_of(promised, events) is Progress.DONE


def _violations(history: History, **fields: object) -> list[tuple[str, int]]:
    """Return the kind of each violation and the offset of its first record."""
    verdict = judge(promise(SOURCE, SINK, "order_id", **{"once": True, **fields}), history.events)  # type: ignore[arg-type]
    return [(violation.kind.value, violation.locations[0][2]) for violation in verdict.violations]


KEPT = {
    "rejoined member commits an older record": (
        History()
        .write_input(1, 2)
        .fetch(0, 1)
        .write_output(1, 2)
        .commit(2, member="a")
        .commit(1, member="b")
    ),
    "in order": History().write_input(1, 2).write_output(1).commit(1).write_output(2).commit(2),
    "no orders": History(),
    "duplicate ids in the input": History().write_input(1, 1, 1).write_output(1, 1, 1),
    "equal ids with other fields": History()
    .write_input({"order_id": 1, "n": 1}, {"order_id": 1, "n": 2})
    .write_output({"order_id": 1, "n": 1, "sum": 3}, {"order_id": 1, "n": 2, "sum": 4}),
    "a field that the application changes": History()
    .write_input({"order_id": 1, "state": "new"}, {"order_id": 1, "state": "paid"})
    .write_output({"order_id": 1, "state": "paid"}, {"order_id": 1, "state": "sent"}),
    "null and missing ids": History()
    .write_input(1, {"order_id": None}, {"n": 2})
    .write_output(1, {"order_id": None}, {"order_id": None}),
    "numeric id as a string": History().write_input(7).write_output("7"),
    "aborted order has no invoice": History()
    .write_input(1, transaction="shop")
    .add(What.ABORTED, transaction="shop")
    .write_input(1, transaction="shop")
    .add(What.ENDED, transaction="shop")
    .write_output(1),
    "aborted invoice is written again": History()
    .write_input(1)
    .write_output(1, transaction="billing")
    .add(What.ABORTED, transaction="billing")
    .write_output(1, transaction="billing")
    .commit(1, transaction="billing")
    .add(What.ENDED, transaction="billing"),
    "other writers of invoices": History().write_input(1).write_output(1, 99),
    "two partitions": History()
    .write_input(1)
    .write_input(2, partition=1)
    .write_output(2, 1)
    .commit(1, 1)
    .commit(1),
    "the last commit was refused": History()
    .write_input(1, 2)
    .write_output(1, 2)
    .commit(1)
    .add(What.REFUSED, group="billing", topic=SOURCE, first=2, last=2),
    "killed before the last commit": History()
    .write_input(1, 2)
    .write_output(1, 2)
    .commit(1)
    .add(What.RESTARTED),
    "stopped during redelivery": History()
    .write_input(1, 2)
    .fetch(0, 1)
    .write_output(1, 2)
    .fetch(0, 1)
    .commit(1),
}


@pytest.mark.parametrize("name", KEPT)
def test_promise_is_kept(name):
    assert _violations(KEPT[name]) == []


BROKEN = {
    "lost": (History().write_input(1, 2, 3).write_output(1, 3).commit(3), [("lost", 1)]),
    "not yet committed": (
        History().write_input(1, 2).write_output(1).commit(1),
        [("unprocessed", 1)],
    ),
    "rewound": (History().write_input(1).commit(1).commit(0), [("unprocessed", 0)]),
    "committed in an aborted transaction": (
        History().write_input(1).commit(1, transaction="a").add(What.ABORTED, transaction="a"),
        [("unprocessed", 0)],
    ),
    "committed by another group only": (
        History().write_input(1, 2).write_output(1).commit(1).commit(2, group="audit"),
        [("unprocessed", 1)],
    ),
    "committed before recording began": (
        History().write_input(1).add(What.POSITION, group="billing", topic=SOURCE, first=1),
        [("lost", 0)],
    ),
    "accepted by a share group": (
        History()
        .write_input(1, 2)
        .add(What.ACKNOWLEDGED, topic=SOURCE, first=0, last=0, words="accept"),
        [("lost", 0), ("unprocessed", 1)],
    ),
    "lost among equal ids": (
        History().write_input(1, 1, 1).write_output(1, 1).commit(3),
        [("lost", 2)],
    ),
    "lost without an id": (
        History().write_input(1, {"n": 2}).write_output(1).commit(2),
        [("lost", 1)],
    ),
    "one lost and another repeated": (
        History()
        .write_input({"order_id": 1, "n": 1}, {"order_id": 1, "n": 2})
        .write_output({"order_id": 1, "n": 1}, {"order_id": 1, "n": 1}),
        [("unprocessed", 1), ("repeated", 0)],
    ),
    "repeated": (History().write_input(1, 2).write_output(1, 2, 2), [("repeated", 1)]),
    "repeated among equal ids": (
        History().write_input(1, 1).write_output(1, 1, 1),
        [("repeated", 0)],
    ),
    "reordered": (
        History().write_input(1, 2, 3, key="ada").write_output(1, 3, 2, key="ada"),
        [("out of order", 1)],
    ),
    "reordered with equal ids": (
        History()
        .write_input({"order_id": 1, "n": 1}, {"order_id": 1, "n": 2})
        .write_output({"order_id": 1, "n": 2}, {"order_id": 1, "n": 1}),
        [("out of order", 0)],
    ),
    "an aborted order": (
        History()
        .write_input(1, 2, transaction="shop")
        .add(What.ABORTED, transaction="shop")
        .write_output(2),
        [("aborted", 1)],
    ),
    "an order of a transaction that timed out": (
        History()
        .write_input(1, transaction="shop")
        .write_output(1)
        .add(What.WITHDRAWN, topic=SOURCE, first=0, last=0, producer=7),
        [("aborted", 0)],
    ),
    "an aborted order that was sent again": (
        History()
        .write_input(1, transaction="shop")
        .add(What.ABORTED, transaction="shop")
        .write_input(1)
        .write_output(1, 1),
        [("repeated", 1)],
    ),
    "committed before processing": (
        History().write_input(1, 2).commit(1).write_output(1).write_output(2).commit(2),
        [("committed early", 0)],
    ),
    "committed in a separate transaction": (
        History()
        .write_input(1)
        .commit(1, transaction="a")
        .add(What.ENDED, transaction="a")
        .write_output(1, transaction="a")
        .add(What.ENDED, transaction="a"),
        [("committed early", 0)],
    ),
    "committed the last offset instead of the next": (
        History().write_input(1, 2).fetch(0, 1).write_output(1).commit(0).write_output(2).commit(1),
        [("committed late", 1)],
    ),
    "moved its own commit backwards": (
        History()
        .write_input(1, 2)
        .fetch(0, 1)
        .write_output(1, 2)
        .commit(2, member="a")
        .commit(1, member="a"),
        [("committed late", 1)],
    ),
}


@pytest.mark.parametrize("name", BROKEN)
def test_broken_promise_is_reported_with_its_record(name):
    history, expected = BROKEN[name]
    assert _violations(history) == expected


def test_misspelled_source_and_dropped_output_are_explained():
    history = History().write_input(1).add(What.FETCHED, topic="order", first=0)
    assert "No client read orders. Clients read order." in str(judge(ONCE, history.events))
    history.add(What.DEDUPLICATED, topic=SINK, records=(Content(value='{"order_id": 1}'),))
    assert "had reused a sequence number" in str(judge(ONCE, history.events))


def test_duplicate_outputs_are_allowed_without_once():
    replayed = History().write_input(1, 2, 3, key="ada").write_output(1, 2, 3, 2, 3, key="ada")
    assert _violations(replayed, once=False) == []


def test_inputs_and_outputs_match_by_record_key_or_header():
    history = History()
    record = Content(key="7", value="no JSON", headers=(("id", "1"), ("id", "9")))
    history.add(What.PRODUCED, topic=SOURCE, first=0, last=0, records=(record,))
    history.write_output(9, key="7")
    for key, sink_key in (
        (None, None),
        ("header:id", "order_id"),
        (["", "header:id"], ["", "order_id"]),
    ):
        verdict = judge(promise(SOURCE, SINK, key, sink_key=sink_key), history.events)
        assert verdict.is_kept
        assert verdict.inputs == 1


def test_unknown_key_field_error_lists_available_fields():
    with pytest.raises(InvalidRequest, match="no record of orders has order: there are order_id"):
        judge(promise(SOURCE, SINK, "order"), History().write_input(1).events)


def test_compacted_source_needs_output_only_for_latest_record():
    history = History().write_input(1, 2, 3, key="ada").write_output(3, key="ada")
    history.add(What.COMPACTED, topic=SOURCE)
    assert _violations(history) == []
    assert _violations(history.write_input(4, key="ada").commit(4)) == [("lost", 3)]


def test_commits_of_several_groups_require_group_option():
    history = History().write_input(1).commit(1, group="audit").write_output(1).commit(1)
    verdict = judge(ONCE, history.events)
    assert (verdict.is_kept, "audit, billing" in str(verdict)) == (True, True)
    assert _violations(history, group="audit") == [("committed early", 0)]


def test_application_is_done_after_final_commit_or_leaving_group():
    history = (
        History()
        .add(What.JOINED, group="billing", member="a")
        .write_input(1, 2)
        .write_output(1)
        .commit(1)
    )
    assert not is_done(ONCE, history.events)
    assert not is_done(ONCE, history.write_output(2).events)
    assert is_done(ONCE, history.commit(2).events)
    history.write_input(3).add(What.LEFT, group="billing", member="a")
    assert not is_done(ONCE, history.events)
    assert is_done(ONCE, history.write_output(3).events)


def test_commit_order_is_ignored_with_offsets_disabled():
    assert _violations(History().write_input(1).commit(1).write_output(1), offsets=False) == []

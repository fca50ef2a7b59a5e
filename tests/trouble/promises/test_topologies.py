"""Verdicts for services with topics of their own, parallel sinks, and missing commits."""

import pytest

from tests.support.trouble.histories import SINK, SOURCE, History
from tidings.trouble.history import What
from tidings.trouble.history.events import SESSION_TIMED_OUT
from tidings.trouble.promises import judge, promise
from tidings.trouble.promises.parallel_sinks import find_parallel_sinks
from tidings.trouble.promises.progress import Progress, progress_of
from tidings.trouble.promises.uncommitted import NEVER_COMMITTED

PLAIN = promise(SOURCE, SINK, "order_id")
EACH = promise(SOURCE, [SINK, "rows"], "order_id", once=True, each_sink=True)


def violations(history: History, promised=PLAIN) -> list[tuple[str, int]]:
    return [
        (violation.kind.value, violation.locations[0][2])
        for part in promised.parts
        for violation in judge(part, history.events).violations
    ]


def delivered(*ids: int, key: str | None = None) -> History:
    return History().write_input(*ids, key=key).fetch(0, len(ids) - 1)


def read(history: History, topic: str) -> History:
    return history.add(What.FETCHED, topic=topic, first=0, last=-1)


def commit(history: History, topic: str, offset: int, partition: int = 0) -> History:
    return history.add(What.COMMITTED, group="own", topic=topic, partition=partition, first=offset)


@pytest.mark.parametrize(
    "copy", [{"order_id": 1}, {"total": 5}], ids=["with the key", "without the key"]
)
def test_record_in_transit_may_be_committed_but_needs_an_output(copy) -> None:
    history = commit(read(delivered(1), "own").write("own", copy).commit(1), "own", 0)
    assert violations(history) == [("unprocessed", 0)]
    assert progress_of(PLAIN, history.events, is_running=True) is Progress.WORKING
    assert violations(commit(history, "own", 1)) == [("lost", 0)]
    assert violations(history.write_output(1)) == []


def test_commit_before_the_write_to_an_intermediate_topic_is_early() -> None:
    history = read(delivered(1), "own").commit(1).write("own", 1).write_output(1)
    assert violations(history) == [("committed early", 0)]


@pytest.mark.parametrize("topic", ["unread", "app-counts-changelog", "lookup", "status"])
def test_other_topics_do_not_excuse_an_early_commit(topic: str) -> None:
    history = History().write("lookup", 1).write_input(1).fetch(0, 0)
    if topic != "unread":
        read(history, topic)
    history.write(topic, {"state": "up"} if topic in ("status", "lookup") else 1)
    assert violations(history.commit(1).write_output(1)) == [("committed early", 0)]


def test_record_in_an_unread_topic_is_awaited_for_a_late_listener() -> None:
    history = delivered(1).write("retry", 1).commit(1)
    assert progress_of(PLAIN, history.events, is_running=True) is Progress.WORKING
    assert "it got as far as retry/0 offset 0" in str(judge(PLAIN, history.events))


@pytest.mark.parametrize(("partition", "expected"), [(0, [("out of order", 0)]), (1, [])])
def test_order_is_judged_only_along_one_path(partition: int, expected) -> None:
    history = read(delivered(1, 2, key="ada"), "own").write("own", 1)
    assert violations(history.write("own", 2, partition=partition).write_output(2, 1)) == expected


def test_order_is_not_judged_across_sink_partitions() -> None:
    history = delivered(1, 2, key="ada").write_output(9, 1).write_output(2, partition=1)
    assert violations(history) == []


def test_copy_in_transit_is_awaited() -> None:
    history = delivered(1).write("own", 1, 1).commit(1).write_output(1)
    commit(history, "own", 1)
    assert progress_of(PLAIN, history.events) is Progress.SETTLING


def test_each_required_sink_needs_its_own_output() -> None:
    history = delivered(1, 2).write("rows", 1, 2).write_output(1).commit(2)
    assert violations(history, EACH) == [("lost", 1)]
    assert violations(history.write_output(2), EACH) == [], "as with an outbox"
    assert violations(history.write_output(2), EACH) == [("repeated", 1)]


def test_dead_letter_stands_in_for_all_parallel_sinks() -> None:
    promised = promise(SOURCE, ["dead", SINK, "rows"], "order_id")
    history = delivered(1, 2).write("rows", 1).write_output(1).write("dead", 2).commit(2)
    required = find_parallel_sinks(promised, history.events)
    assert required == (SINK, "rows")
    assert violations(history, promised.requiring(required)) == []


def test_sinks_of_different_records_are_alternatives() -> None:
    history = delivered(1, 2).write("rows", 1, 2).write_output(1)
    assert find_parallel_sinks(promise(SOURCE, [SINK, "rows"], "order_id"), history.events) == ()


def test_duplicate_inputs_need_one_output_together() -> None:
    promised = promise(SOURCE, SINK, "order_id", once=True, duplicate_inputs=True)
    history = delivered(1, 1, 2).write_output(1, 2).commit(3)
    assert violations(history, promised) == []
    assert violations(history) == [("lost", 1)]
    assert violations(history.write_output(1), promised) == [("repeated", 0)]


def test_partition_without_commits_is_late_once_the_service_was_stopped() -> None:
    history = History().write_input(1).write_input(2, partition=1).write_output(1, 2).commit(1, 1)
    assert violations(history) == []
    assert violations(history.add(What.STOPPED)) == [("committed late", 0)]


@pytest.mark.parametrize(
    ("events", "is_late"),
    [
        ([(What.LEFT, {})], True),
        ([], False),
        ([(What.LEFT, {"words": SESSION_TIMED_OUT})], False),
        ([(What.LEFT, {"member": "second"})], False),
        ([(What.REFUSED, {"topic": SOURCE, "first": 2}), (What.LEFT, {})], False),
        ([(What.COMMITTED, {"topic": SOURCE, "first": 2}), (What.LEFT, {})], False),
    ],
    ids=["closed", "killed", "expired", "another member", "commit refused", "commit at close"],
)
def test_work_after_the_last_commit_is_late_if_the_consumer_was_closed(events, is_late) -> None:
    history = delivered(1, 2).write_output(1).commit(1).write_output(2).add(What.STOPPED)
    for what, fields in events:
        history.add(what, group="billing", **fields)
    assert violations(history) == [("committed late", 1)] * is_late
    if not events:
        assert NEVER_COMMITTED in judge(PLAIN, history.events).notes


def test_commit_that_trouble_may_have_prevented_is_not_missed() -> None:
    history = delivered(1, 2).write_output(1).commit(1).add(What.TROUBLE).write_output(2)
    assert violations(history.add(What.STOPPED).add(What.LEFT, group="billing")) == []


def test_commit_is_late_only_once_all_parallel_sinks_have_the_output() -> None:
    def history():
        return History().write_input(1, 2).fetch(0, 1).write_output(1, 2).write("rows", 1)

    assert violations(history().commit(1).write("rows", 2), EACH) == []
    assert len(violations(history().write("rows", 2).commit(1), EACH)) == 2

"""Tests for promises with several sinks, with retry topics and with tables outside Kafka."""

import sqlite3
import uuid

import pytest

from tests.support.trouble.histories import History
from tidings.errors import InvalidRequest
from tidings.trouble.history import Recorder, What
from tidings.trouble.history.listings import PREEXISTING, Listing, UnreadableListing
from tidings.trouble.promises import judge, promise
from tidings.trouble.promises.order import UNSORTED_LISTING
from tidings.trouble.promises.progress import Progress, progress_of
from tidings.trouble.report import render_report
from tidings.trouble.runs.idle_detection import Waiter

DEAD_LETTERS = promise("orders", ["invoices", "dead"], "order_id", once=True)
RETRIES = promise(["orders", "retry"], ["invoices", "retry"], "order_id", once=True)
TO_TABLE = promise("orders", "table", "order_id", once=True)
FROM_TABLE = promise("table", "invoices", "order_id")


class TableHistory(History):
    """A history that includes snapshots of an external table."""

    def __init__(self, *key_names: str) -> None:
        super().__init__()
        self._rows: object = ()
        self._listing = Listing("table", lambda: self._rows, key_names or ("order_id",))

    def snapshot(self, *rows: object, words: str = "") -> TableHistory:
        self._rows = rows
        self._listing.read(lambda *events: self.events.extend(events), lambda: 0.0, words)
        return self

    def checked_commit(self, offset: int) -> TableHistory:
        return self.commit(offset).add(What.CHECKED, topic="table")


def violations(expectation, history: History) -> dict[str, int]:
    verdict = judge(expectation, history.events)
    assert verdict.inputs
    assert "promise" in render_report(history.events, [verdict])
    return {kind.value: count for kind, count in verdict.counts.items()}


def test_outputs_are_counted_across_all_sinks() -> None:
    history = History().write_input(1, 2, 3, 4).write_output(1, 4).write("dead", 2, 4).commit(4)
    assert violations(DEAD_LETTERS, history) == {"lost": 1, "repeated": 1}


def test_dead_letter_sink_uses_source_key_field() -> None:
    expectation = promise("orders", ["invoices", "dead"], "order_id", sink_key="for")
    assert not violations(
        expectation, History().write_input(1, 2).write_output({"for": 1}).write("dead", 2).commit(2)
    )


def test_each_source_is_judged_by_its_own_commits() -> None:
    expectation = promise(["orders", "refunds"], "invoices", "order_id")
    history = History().write_input(1).write("refunds", 2).write_output(1).commit(1)
    assert violations(expectation, history) == {"unprocessed": 1}
    history.add(What.COMMITTED, group="billing", topic="refunds", first=1).write_output(2)
    assert violations(expectation, history) == {"committed early": 1}


def test_record_in_a_retry_topic_still_needs_an_output() -> None:
    history = History().write_input(1, 2, key="ada").write("retry", 1).write_output(2).commit(2)
    assert violations(RETRIES, history) == {"unprocessed": 1}
    assert progress_of(RETRIES, history.events, is_running=True) is Progress.WORKING
    history.add(What.COMMITTED, group="retries", topic="retry", first=1)
    assert violations(RETRIES, history) == {"lost": 1}
    assert not violations(RETRIES, history.write_output(1))


def test_table_sink_has_same_violations_as_topic_sink() -> None:
    history = (
        TableHistory()
        .write_input(1, 2, 3, 4)
        .snapshot("1")
        .checked_commit(3)
        .snapshot("1", "2", "1")
    )
    expected = {"committed early": 1, "repeated": 1, "lost": 1, "unprocessed": 1}
    assert violations(TO_TABLE, history) == expected


def test_row_after_unchecked_commit_is_not_an_early_commit() -> None:
    assert not violations(
        TO_TABLE,
        TableHistory().write_input(1, 2).snapshot(1).checked_commit(1).commit(2).snapshot(1, 2),
    )


def test_deleted_row_is_not_an_output() -> None:
    history = TableHistory().write_input(1).snapshot(1).checked_commit(1).snapshot()
    assert violations(TO_TABLE, history) == {"lost": 1}
    assert not violations(TO_TABLE, history.snapshot(1))


def test_preexisting_row_is_rejected() -> None:
    with pytest.raises(InvalidRequest, match="would hide a loss"):
        judge(TO_TABLE, TableHistory().snapshot(1, words=PREEXISTING).write_input(1).events)


def test_row_order_is_judged_only_with_listed_in_order() -> None:
    history = TableHistory().write_input(1, 2, key="ada").snapshot(2, 1)
    assert judge(TO_TABLE, history.events).notes == [UNSORTED_LISTING]
    assert not violations(TO_TABLE, history)
    in_order = promise("orders", "table", "order_id", listed_in_order=True)
    assert violations(in_order, history) == {"out of order": 1}


def test_records_with_same_key_may_share_one_row() -> None:
    history = TableHistory().write_input(1, 1).snapshot(1).commit(2)
    assert not violations(TO_TABLE, history)
    assert "may share one listed output" in str(judge(TO_TABLE, history.events))


def test_outbox_row_needs_output_before_removal() -> None:
    history = TableHistory().snapshot(1, 2, 3, 4).write_output(1).snapshot(4).write_output(2)
    assert violations(FROM_TABLE, history) == {"committed early": 1, "lost": 1, "unprocessed": 1}


def test_promise_without_sink_uses_commits_or_else_fetches() -> None:
    consumed, history = promise("orders", None), History().write_input(1, 2)
    assert violations(consumed, history) == {"unprocessed": 2}
    assert not violations(consumed, history.fetch(0, 1))
    assert "never committed" in str(judge(consumed, history.events))
    assert progress_of(consumed, history.events, is_running=True) is Progress.SETTLING
    assert violations(consumed, history.commit(1)) == {"unprocessed": 1}


def test_skipped_input_verdict_mentions_auto_offset_reset() -> None:
    expectation = promise("orders", "invoices", "order_id")
    assert "auto.offset.reset" in str(
        judge(expectation, History().write_input(1, 2).fetch(2, 1).events)
    )
    assert "auto.offset.reset" not in str(
        judge(expectation, History().write_input(1, 2).fetch(0, 1).events)
    )


@pytest.mark.parametrize(
    ("offsets", "progress"), [(True, Progress.BROKEN), (False, Progress.WORKING)]
)
def test_commit_past_missing_output_breaks_promise_immediately(offsets, progress) -> None:
    expectation = promise("orders", "invoices", "order_id", offsets=offsets)
    assert (
        progress_of(expectation, History().write_input(1, 2).commit(1).events, is_running=True)
        is progress
    )


def test_rejected_commit_is_awaited() -> None:
    history = (
        History()
        .write_input(1, 2)
        .write_output(1, 2)
        .commit(1)
        .add(What.REFUSED, topic="orders", first=2)
    )
    expectation = promise("orders", "invoices", "order_id")
    assert progress_of(expectation, history.events) is Progress.SETTLING


def _sqlite_row() -> sqlite3.Row:
    connection = sqlite3.connect(":memory:")
    connection.row_factory = sqlite3.Row
    row = connection.execute("select 7, 'a'").fetchone()
    connection.close()
    return row


@pytest.mark.parametrize(
    "row",
    [
        "7|a",
        "7\ta",
        " 7 | a ",
        b"7|a",
        (7.0, "a"),
        _sqlite_row(),
        {"n": 7, "s": "a"},
        '{"n":7,"s":"a"}',
    ],
)
def test_composite_key_is_read_from_any_row_type(row: object) -> None:
    history = TableHistory("n", "s").write_input({"n": 7, "s": "a"}).snapshot(row)
    assert not violations(promise("orders", "table", ["n", "s"]), history)


def test_record_key_matches_string_form_of_row() -> None:
    id_ = uuid.UUID(int=7)
    assert not violations(
        promise("orders", "table"), TableHistory("").write_input(1, key=str(id_)).snapshot(id_)
    )


@pytest.mark.parametrize(
    ("rows", "reason"),
    [
        (lambda: [(1, 2)], "has 2 parts"),
        (lambda: "12", "not a string"),
        (lambda: 1 / 0, "ZeroDivision"),
    ],
)
def test_invalid_listing_is_an_error(rows, reason: str) -> None:
    with pytest.raises(UnreadableListing, match=reason):
        Listing("table", rows, ("id",)).read(print, float)


def test_stale_table_snapshot_does_not_end_run() -> None:
    clock, rows = [0.0], []

    def read() -> list[int]:
        clock[0] += 100  # A slow read delays the next one.
        return list(rows)

    recorder = Recorder(lambda: clock[0])
    recorder.add_listing(Listing("table", read, ("order_id",)), is_sink=True, is_unused=True)
    recorder.note(*History().write_input(1).events)
    waiter = Waiter([TO_TABLE], recorder, bool, idle_timeout_s=150, is_running=True)
    assert not waiter.is_over()
    rows.append(1)
    clock[0] += 1
    recorder.note(*History().commit(1).events)
    assert not waiter.is_over()
    assert waiter.progress is Progress.BROKEN
    clock[0] += 150
    assert [waiter.is_over(), waiter.is_over(), waiter.timed_out_after_s] == [False, True, None]
    assert judge(TO_TABLE, recorder.events).is_kept


def test_outbox_relay_is_settling_until_outbox_is_empty() -> None:
    history = TableHistory().snapshot(1, 2).write_output(1, 2).snapshot(2)
    assert progress_of(FROM_TABLE, history.events) is Progress.SETTLING
    assert progress_of(FROM_TABLE, history.snapshot().events) is Progress.DONE


def test_outbox_row_that_stays_after_its_output_is_not_early() -> None:
    assert not violations(FROM_TABLE, TableHistory().snapshot(1).write_output(1).snapshot(1))

"""A baseline may be stuck, hide its records in generated values, or have an accidental order."""

import base64
import os
from collections.abc import Sequence

import pytest
from msgspec.structs import replace

from tests.support.trouble.histories import LEARNED, History
from tests.trouble.promises.test_learning import TABLE, learn, run, verdict_of
from tidings.trouble.history import Content, Event, What
from tidings.trouble.history.events import Binary
from tidings.trouble.promises import Promise, promise
from tidings.trouble.promises.baseline import Rules
from tidings.trouble.report.stories import describe_loss
from tidings.trouble.supervision.inputs.direct import direct_traits

ORDERS = [{"order_id": 700 + n, "customer": f"c{n % 3}"} for n in range(20)]
UNTRACED = [{"text": f"#{n}"} for n in range(20)]
TOTALS = [{"customer": f"c{n}", "total": 40 + n} for n in range(3)]


def doubt_of(history: Sequence[Event], stated: Promise = LEARNED, **rules) -> str:
    return learn(stated, [history] * 2, Rules(**rules)).doubts.get(("--sparse-output",), "")


@pytest.mark.parametrize(
    ("outputs", "finding"),
    [
        (
            {"invoices": ORDERS[:2]},
            "18 of 20 inputs led to nothing in invoices, first order_id 702",
        ),
        ({"invoices": ORDERS[:9]}, "11 of 20"),
        ({"invoices": ORDERS[:2] * 10}, "18 of 20"),
        ({"invoices": ORDERS[:6], "audit": ORDERS[:6]}, "14 of 20"),
        ({"invoices": ORDERS[:2], "orders-retry": ORDERS, "orders.DLT": ORDERS}, "18 of 20"),
        ({"invoices": ORDERS[:2], "app-store-changelog": ORDERS}, "18 of 20"),
        ({"invoices": UNTRACED[:2]}, "records in invoices is only 2, for 20 inputs"),
        ({"invoices": [{"lines": UNTRACED}] * 2}, "is only 2"),
        ({"totals": TOTALS}, "is only 3"),
    ],
)
def test_baseline_in_which_most_inputs_reach_no_topic_is_a_doubt(outputs, finding: str) -> None:
    history = run({TABLE: ORDERS, **outputs}, ORDERS)
    assert finding in doubt_of(history)
    assert not doubt_of(history, is_sparse=True)


@pytest.mark.parametrize(
    "outputs",
    [
        {},
        {"invoices": ORDERS[:10]},
        {"invoices": UNTRACED},
        {"invoices": [{"items": ORDERS}]},
        {"small": ORDERS[:7], "medium": ORDERS[7:14], "large": ORDERS[14:]},
        {"small": ORDERS[:7], "medium": UNTRACED[7:14]},
        {"orders-retry": ORDERS[:1], "orders-dlq": ORDERS[:1]},
    ],
    ids=["no topic", "half", "untraced", "batch", "router", "mixed router", "failures"],
)
def test_baseline_with_enough_outputs_is_no_doubt(outputs) -> None:
    assert not doubt_of(run({TABLE: ORDERS, **outputs}, ORDERS))


def test_retry_topic_is_recognized_by_its_copies_and_its_reader() -> None:
    history = run({TABLE: ORDERS, "again": ORDERS[:1]}, ORDERS)
    assert doubt_of(history)
    assert not doubt_of([*history, Event(at=9, what=What.FETCHED, topic="again")])


def test_heartbeats_do_not_hide_a_stall() -> None:
    history = run({"invoices": ORDERS[:2], "pulse": UNTRACED}, ORDERS)
    assert ("--sparse-output",) in learn(LEARNED, [history] * 2, Rules(), restless=["pulse"]).doubts


def test_joined_output_counts_for_the_record_of_each_source() -> None:
    history = History().write_input(*ORDERS)
    for topic in ("payments", "parcels"):
        history.write(topic, *({"order_id": order["order_id"], topic: 1} for order in ORDERS))
    stated = replace(LEARNED, other_sources=("payments", "parcels"))
    assert not doubt_of(history.write_output(*ORDERS).events, stated)


def test_promise_for_a_table_does_not_hide_a_stalled_topic() -> None:
    history = run({"the sink command": ORDERS, "invoices": ORDERS[:2]}, ORDERS)
    assert doubt_of(history, promise("orders", "the sink command", "order_id"))
    assert not doubt_of(history, promise("orders", ["the sink command", "invoices"], "order_id"))


def test_named_sink_needs_an_output_for_each_input() -> None:
    history = run({"invoices": ORDERS[1:], "audit": ORDERS}, ORDERS)
    assert "1 of 20" in doubt_of(history, topics=("invoices",))
    assert "bills got nothing" in doubt_of(history, topics=("bills",))
    assert not doubt_of(history, topics=("invoices", "audit"))


@pytest.mark.parametrize(("method", "is_doubt"), [("GET", False), ("PUT", True)])
def test_requests_that_only_read_need_no_output(method: str, is_doubt: bool) -> None:
    history = History()
    for n, name in enumerate(["POST"] * 2 + [method] * 8):
        records = (Content(f"{name} at a.http:{n}"),)
        history.add(What.APPEARED, topic="the requests", first=n, last=n, records=records)
    stated = replace(LEARNED, source="the requests", source_traits=direct_traits("request"))
    assert bool(doubt_of(history.write_output(*UNTRACED[:2]).events, stated)) is is_doubt


def publishing(records: Sequence[Content], connections: Sequence[int] = ()) -> list[Event]:
    """Return a history with six inputs, and these records in a topic."""
    history = History().write_input(*ORDERS[:6]).fetch(0, 5)
    for n, record in enumerate(records):
        fields = {"first": n, "last": n, "connection": connections[n] if connections else 1}
        history.add(What.PRODUCED, topic="events", records=(record,), **fields)
    return history.commit(6).events


def binary_events(indexes: Sequence[int] = range(6), *, has_keys: bool = False) -> list[Event]:
    """Each attempt has an id of its own in a header, but a repeat has the same value."""
    values = [Binary(base64.b64encode(os.urandom(16)).decode()) for _ in range(6)]
    keys = [order["customer"] if has_keys else None for order in ORDERS]
    return publishing(
        [Content(keys[n], values[n], (("trace", os.urandom(8).hex()),)) for n in indexes]
    )


@pytest.mark.parametrize(
    ("has_keys", "finding"),
    [(False, "lost: events lacks 1 of 6 distinct records;"), (True, "lacks {(key): c2}\n")],
)
def test_repeat_does_not_hide_a_lost_binary_event_and_no_input_is_blamed(has_keys, finding) -> None:
    histories = [binary_events(has_keys=has_keys) for _ in range(2)]
    learned = learn(LEARNED, histories, Rules()).promise
    assert verdict_of(learned, binary_events([0, 1, 1, 2, 3, 4, 5], has_keys=has_keys)).is_kept
    history = binary_events([0, 1, 3, 4, 5, 5], has_keys=has_keys)
    verdict = verdict_of(learned, history)
    assert finding in f"{verdict}\n"
    assert "(value)" not in str(verdict)
    assert not describe_loss([verdict], history)


def test_repeated_binary_event_is_reported_by_number() -> None:
    learned = learn(LEARNED, [binary_events(), binary_events()], Rules()).promise
    verdict = verdict_of(learned, binary_events([0, *range(6)]))
    assert "events has 7 records instead of 6" in verdict.warnings["repeats"]


def test_equal_timestamps_are_no_repeat() -> None:
    def stamped(minute: int, seconds: Sequence[int]) -> list[Event]:
        return publishing([Content(value=f"2026-01-02T03:0{minute}:0{n}") for n in seconds])

    learned = learn(LEARNED, [stamped(1, range(6)), stamped(2, range(6))], Rules()).promise
    assert verdict_of(learned, stamped(3, [0] * 6)).is_kept


@pytest.mark.parametrize(
    ("keys", "connections", "is_ordered"),
    [
        (("books", "reviews"), (1, 1), False),
        ((None, None), (1, 2), False),
        (("shop", "shop"), (1, 2), False),
        (("shop", "shop"), (1, 1), True),
        (("shop", "shop"), None, True),
    ],
    ids=["two keys", "two relays", "two relays with one key", "one relay", "one for each record"],
)
def test_only_one_producers_records_of_one_key_have_an_order(keys, connections, is_ordered) -> None:
    records = [
        Content(key, f'{{"customer": "c{n}", "kind": "{kind}"}}')
        for n in range(3)
        for key, kind in zip(keys, ("listed", "reviewed"), strict=True)
    ]
    history = publishing(records, connections * 3 if connections else range(1, 7))
    learned = learn(LEARNED, [history] * 2, Rules()).promise
    verdict = verdict_of(learned, publishing([*records[1:], records[0]]))
    assert ("ends with" in str(verdict), verdict.is_kept) == (is_ordered, not is_ordered)

"""The judge learns a specification from baselines, and compares other runs with it."""

import json
from collections.abc import Sequence

import msgspec
import pytest

from tests.support.trouble.histories import LEARNED, History
from tidings.errors import InvalidRequest
from tidings.trouble.history import Content, Event, What
from tidings.trouble.history.events import BAD_RECORD_HEADER
from tidings.trouble.history.outputs import request_events
from tidings.trouble.promises import (
    Promise,
    Verdict,
    judge,
    learning,
    promise,
    promise_of_json,
)
from tidings.trouble.promises.baseline import Rules
from tidings.trouble.promises.habits import Lesson
from tidings.trouble.promises.progress import Progress, progress_of
from tidings.trouble.report import render_report
from tidings.trouble.supervision.inputs.direct import direct_traits

IDS = range(6)
ORDERS = [{"order_id": n, "customer": f"c{n % 2}", "amount": 10 + n} for n in IDS]
TABLE = "table invoices"


def run(outputs: dict[str, Sequence[object]], orders: Sequence[dict] = ORDERS) -> list[Event]:
    """Return a history in which the input is fetched, gets its outputs, and is committed."""
    history = History().write_input(*orders).fetch(0, len(orders) - 1)
    for name, values in outputs.items():
        if " " not in name:
            history.write(name, *values)
        for offset, value in enumerate(values) if " " in name else ():
            record = Content('{"id": 0}' if name == TABLE else None, json.dumps(value))
            history.add(What.APPEARED, topic=name, first=offset, last=offset, records=(record,))
    return history.commit(len(orders)).events


def learn(stated: Promise, histories, rules: Rules, **evidence) -> Lesson:
    return learning.learn(stated, rules, learning.Evidence(histories, **evidence))


def lesson_of(name: str, *samples, stated=LEARNED, rules=None, half=None) -> Lesson:
    """`half` has the rows of a baseline with the second half of the input."""
    partial = run({name: half}, ORDERS[3:]) if half else ()
    return learn(stated, [run({name: rows}) for rows in samples], rules or Rules(), partial=partial)


def verdict_of(learned: Promise, history: Sequence[Event]) -> Verdict:
    # A saved history has its promise, so that it can be judged again.
    saved = promise_of_json(json.loads(msgspec.json.encode(learned)))
    verdict = judge(saved, history)
    assert "promise" in render_report(history, [verdict])
    return verdict


def violations(lesson: Lesson, outputs: dict[str, Sequence[object]]) -> list[str]:
    """Return the violations of a run; without any, the options that would accept its doubts."""
    assert not lesson.conflicts
    verdict = verdict_of(lesson.promise, run(outputs))
    sentences = [f"{entry.kind.value}: {entry.sentence}" for entry in verdict.violations]
    return sentences or [" ".join(option) for option in lesson.doubts | verdict.doubts]


def invoices(order: Sequence[int] = IDS, salt: str = "a", **fields: object) -> list[dict]:
    return [
        {
            "id": 1000 * ord(salt) + row,
            "order_id": n,
            "total": 20 + n,
            "token": f"{salt}{row}",
            **fields,
        }
        for row, n in enumerate(order, 1)
    ]


def lines(count: int = 3, salt: str = "a") -> list[dict]:
    return [{"order_id": n, "line": i, "at": f"{salt}{n}{i}"} for n in IDS for i in range(count)]


def balances(*totals: int) -> list[dict]:
    return [{"customer": f"c{n}", "balance": total} for n, total in enumerate(totals)]


@pytest.mark.parametrize("name", ["invoices", TABLE])
def test_generated_ids_and_random_values_may_differ_and_all_else_is_compared(name: str) -> None:
    lesson = lesson_of(name, invoices(), invoices(IDS[::-1], "b"))
    assert list(lesson.promise.baseline.outputs[0].generated) == ["id", "token"]
    rows = invoices([3, 1, 2, 0, 5, 4], "c")
    assert not violations(lesson, {name: rows})
    rows[0]["total"] = 99
    assert violations(lesson, {name: rows[:-1]}) == [
        (
            f"different: {name} has {{order_id: 3, total: 99}} instead of {{total: 23}} "
            "(input: orders/0 offset 3)"
        ),
        f"lost: {name} lacks {{order_id: 4, total: 24}} (input: orders/0 offset 4)",
    ]


def test_input_with_generated_ids_is_recognized_by_its_other_fields() -> None:
    def posted(salt: str, orders: Sequence[dict] = ORDERS, row_count: int = 6) -> list[Event]:
        events = [{"id": f"{salt}{n}", **order} for n, order in enumerate(orders)]
        return run({TABLE: events[1:row_count], "dead": events[:1]}, events)

    rules = Rules(has_fixed_input=False)
    learned = learn(LEARNED, [posted("a"), posted("b")], rules).promise
    assert learned.baseline.generated_fields == ("id",)
    verdict = verdict_of(learned, posted("c"))
    assert (verdict.is_kept, verdict.warnings) == (True, {})
    assert "lacks {order_id: 5" in str(verdict_of(learned, posted("c", row_count=5)))
    for first, second in ((ORDERS, ORDERS[:5]), (ORDERS[:1] * 6, ORDERS[:1] * 6)):
        assert not learn(LEARNED, [posted("a", first), posted("b", second)], rules).promise.baseline


def test_partial_input_expects_only_its_own_output_rows() -> None:
    rules = Rules(has_fixed_input=False)
    learned = lesson_of(TABLE, invoices(), invoices(salt="b"), rules=rules).promise
    histories = [run({TABLE: invoices(IDS[:count])}, ORDERS[:3]) for count in (2, 3, 4)]
    fewer, equal, more = (verdict_of(learned, history) for history in histories)
    assert "lost: table invoices lacks {order_id: 2, total: 22}" in str(fewer)
    assert (equal.is_kept, equal.doubts) == (True, {})
    marked = verdict_of(learned, run({TABLE: invoices(total="failed")}, ORDERS[:3]))
    assert (marked.is_kept, list(marked.doubts)) == (True, [("--ignore", "invoices.total")])
    assert "lost: table invoices has {order_id: 3, total: 23}, but its record never reached" in str(
        more
    )
    # An outbox may yet send it.
    assert progress_of(learned, histories[2]) is Progress.WORKING


@pytest.mark.parametrize("is_serial", [True, False])
def test_id_that_cannot_be_shifted_is_generated_unless_it_follows_the_input(is_serial) -> None:
    orders = [{"id": n + 1, "item": f"i{n}"} for n in IDS]
    half = [{**order, "id": order["id"] - 3 * is_serial} for order in orders[3:]]
    evidence = {"partial": run({TABLE: half}, orders[3:]), "unshifted": [(TABLE, "id")]}
    learned = learn(LEARNED, [run({TABLE: orders}, orders)] * 2, Rules(), **evidence).promise
    moved = [*orders[:5], {"id": 7, "item": "i5"}]
    assert verdict_of(learned, run({TABLE: moved}, orders)).is_kept == is_serial


@pytest.mark.parametrize("wrong_id", [None, 5, 99_001])
def test_generated_id_must_lead_to_the_same_row(wrong_id: int | None) -> None:
    def outputs(salt: str) -> dict[str, list[dict]]:
        rows = invoices(salt=salt)
        return {TABLE: rows, "sent": [{"order_id": r["order_id"], "to": r["id"]} for r in rows]}

    lesson, results = learn(LEARNED, [run(outputs(s)) for s in "ab"], Rules()), outputs("c")
    results[TABLE].append(invoices(salt="d")[3])  # A repeated row needs no event of its own.
    results["sent"].append({"order_id": 3, "to": wrong_id or 99_004})
    sentences = [line[:54] for line in violations(lesson, results)]
    assert sentences == ["different: sent has {order_id: 3}, whose to does not l"] * bool(wrong_id)


def test_ids_of_old_rows_are_compared_beside_generated_ones() -> None:
    def rows(salt: str, old_id: int = 1) -> list[dict]:
        return [{**invoices(salt=salt)[0], "id": old_id}, *invoices(salt=salt)[1:]]

    lesson = lesson_of(TABLE, rows("a"), rows("b"))
    assert not violations(lesson, {TABLE: rows("c")})
    assert violations(lesson, {TABLE: rows("c", old_id=2)})


def test_repeated_row_is_a_warning_unless_once_is_promised() -> None:
    samples, repeated = (invoices(), invoices(salt="b")), {TABLE: invoices([*IDS, 5])}
    verdict = verdict_of(lesson_of(TABLE, *samples).promise, run(repeated))
    assert verdict.is_kept
    assert "2 times instead of once" in verdict.warnings["repeats"]
    once = lesson_of(TABLE, *samples, stated=msgspec.structs.replace(LEARNED, once=True))
    assert [line[:9] for line in violations(once, repeated)] == ["repeated:"]


def test_baseline_with_equal_rows_breaks_once() -> None:
    stated = msgspec.structs.replace(LEARNED, once=True)
    lesson = lesson_of(TABLE, invoices([*IDS, 5]), invoices([*IDS, 5], "b"), stated=stated)
    assert "has {order_id: 5, total: 25} 2 times" in lesson.conflicts[0].sentence


def test_different_balance_fails_without_once() -> None:
    lesson = lesson_of(TABLE, balances(36, 39), balances(36, 39))
    assert violations(lesson, {TABLE: balances(36, 50)}) == [
        f"different: {TABLE} has {{customer: c1, balance: 50}} instead of {{balance: 39}}"
    ]


def test_additional_row_is_a_difference() -> None:
    lesson = lesson_of(TABLE, invoices(range(5)), invoices(range(5), "b"))
    assert "has the additional {order_id: 5" in violations(lesson, {TABLE: invoices()})[0]


def test_null_differs_from_a_generated_timestamp() -> None:
    lesson = lesson_of(TABLE, invoices(deleted_at="1:00"), invoices(deleted_at="1:07"))
    assert not violations(lesson, {TABLE: invoices(deleted_at="1:30")})
    assert "deleted_at: null" in violations(lesson, {TABLE: invoices(deleted_at=None)})[0]


@pytest.mark.parametrize(
    ("column", "usual", "outcome"),
    [
        ("attempts", 1, "--ignore invoices.attempts"),
        ("intentos", 0, "--ignore invoices.intentos"),
        ("refunded", None, "--ignore invoices.refunded"),
        ("state", 1, "different: "),
    ],
)
def test_column_that_only_trouble_changes_passes_only_by_option(column, usual, outcome) -> None:
    rows, changed = invoices(**{column: usual}), {TABLE: invoices(**{column: 3})}
    assert violations(lesson_of(TABLE, rows, rows, half=rows[3:]), changed)[0].startswith(outcome)
    rules = Rules(ignored=(f"inv*.{column}",))
    assert not violations(lesson_of(TABLE, rows, rows, rules=rules), changed)


@pytest.mark.parametrize(
    ("full", "half", "outcome"), [((36, 39), (14, 28), "different"), ((3, 3), (1, 2), "--ignore")]
)
def test_bookkeeping_name_makes_counts_doubtful_but_wrong_sums_fail(full, half, outcome) -> None:
    def rows(totals: Sequence[int]) -> list[dict]:
        return [{"customer": f"c{n}", "failed_attempts": total} for n, total in enumerate(totals)]

    lesson = lesson_of(TABLE, rows(full), rows(full), half=rows(half))
    assert violations(lesson, {TABLE: rows((full[0], 99))})[0].startswith(outcome)


def test_output_that_only_trouble_writes_is_a_doubt() -> None:
    lesson = lesson_of(TABLE, invoices(), invoices())
    for name in ("refunds", "table refunds"):
        assert violations(lesson, {TABLE: invoices(), name: [ORDERS[1]]}) == ["--ignore refunds"]


def test_extra_event_with_another_status_is_not_a_duplicate() -> None:
    paid = invoices(status="paid")
    events = {"payments": [*paid, {**paid[0], "status": "declined"}]}
    assert violations(lesson_of("payments", paid, paid), events) == ["--ignore payments.status"]


@pytest.mark.parametrize(("name", "outcome"), [("failed", "--ignore"), ("declined", "different")])
def test_regular_output_is_not_treated_as_dead_letters(name: str, outcome: str) -> None:
    lesson = learn(LEARNED, [run({TABLE: invoices(range(5)), name: ORDERS[5:]})] * 2, Rules())
    assert violations(lesson, {TABLE: invoices(range(5)), name: ORDERS[4:]})[0].startswith(outcome)


def test_input_that_leads_only_to_dead_letters_is_a_doubt() -> None:
    assert list(lesson_of("orders-dlt", ORDERS, ORDERS).doubts) == [("--sink", "orders-dlt")]
    assert not lesson_of("orders-dlt", ORDERS, ORDERS, rules=Rules(topics=("orders-dlt",))).doubts


def test_time_as_an_array_is_one_generated_value() -> None:
    first, second, third = (invoices(at=[2026, 1, 2, 3, *t]) for t in ([4], [4, 5], [4, 6, 789]))
    assert not violations(lesson_of("invoices", first, second), {"invoices": third})


def test_offset_in_a_few_rows_does_not_follow_the_input() -> None:
    rows = [{"order_id": 4, "offset": 4}]
    lesson = lesson_of(TABLE, rows, rows, half=[{"order_id": 4, "offset": 1}])
    assert violations(lesson, {TABLE: [{"order_id": 4, "offset": 9}]}) == [
        "--ignore invoices.offset"
    ]


def test_stateful_status_is_not_a_running_total() -> None:
    events = [{"order_id": n, "status": "reserved" if n < 4 else "sold out"} for n in IDS]
    half = [{**event, "status": "reserved"} for event in events[3:]]
    lesson = lesson_of("answers", events, events, half=half)
    assert violations(lesson, {"answers": [*events, {"order_id": 0, "status": "sold out"}]})


def test_baselines_that_disagree_about_the_latest_record_of_a_key_do_not_pass() -> None:
    updates = [{"parcel": parcel, "status": status} for parcel in "abc" for status in "xy"]
    histories = [History(), History()]
    for history, written in zip(histories, (updates[::-1], updates), strict=True):
        for update in updates:
            history.write_input(update, key=update["parcel"])
        history.fetch(0, 5).write_output(*written).commit(6)
    lesson = learn(LEARNED, [history.events for history in histories], Rules())
    assert list(lesson.doubts) == [("--any-order",)]


@pytest.mark.parametrize("is_published", [True, False])
def test_requests_that_never_reach_kafka_are_a_doubt(is_published: bool) -> None:
    history = run({"the requests": ORDERS, TABLE: invoices()}, orders=[])
    history += [Event(at=9, what=What.PRODUCED, client="api", topic="sent")] * is_published
    promise = msgspec.structs.replace(
        LEARNED, source="the requests", source_traits=direct_traits("request")
    )
    lesson = learn(promise, [history] * 2, Rules())
    assert bool(lesson.doubts) != is_published


def test_group_that_never_commits_is_a_doubt() -> None:
    history = [Event(at=0, what=What.JOINED, group="billing"), *run({TABLE: invoices()})[:-1]]
    assert list(learn(LEARNED, [history] * 2, Rules()).doubts) == [("--any-offsets",)]
    stated = msgspec.structs.replace(LEARNED, offsets=False)
    assert not learn(stated, [history] * 2, Rules()).doubts


@pytest.mark.parametrize("shift", [0, 1])
def test_column_with_the_offsets_of_the_input_moves_with_them(shift: int) -> None:
    rows = [{"order_id": n, "source": f"orders-{n}"} for n in IDS]
    history = History()
    for n in IDS:
        history.write_input(ORDERS[n], partition=n % 2)
        history.write_output({"order_id": n, "source": f"orders-{n // 2 + shift}"})
    history.commit(3).commit(3, partition=1)
    learned = lesson_of("invoices", rows, rows).promise
    assert verdict_of(learned, history.events).is_kept == (not shift)


def test_field_of_the_input_is_compared_whatever_its_name() -> None:
    orders = [{"order_id": n % 2, "version": n} for n in IDS]
    lesson = learn(LEARNED, [run({TABLE: orders[-2:]}, orders)] * 2, Rules())
    assert not verdict_of(lesson.promise, run({TABLE: orders[-3:-1]}, orders)).is_kept


def test_results_of_another_order_are_right_only_for_that_order() -> None:
    def numbered(*numbers: int) -> dict[str, list[dict]]:
        return {TABLE: [{"order_id": n, "number": number} for n, number in enumerate(numbers)]}

    usual, other = numbered(1, 2, 3, 4, 5, 6), numbered(4, 5, 6, 1, 2, 3)
    lesson = learn(LEARNED, [run(usual)] * 2, Rules())
    reordered = Lesson(learning.expecting(lesson.promise, run(other)))
    assert violations(lesson, other)
    assert not violations(reordered, other)
    assert violations(reordered, numbered(4, 5, 7, 1, 2, 3))


def test_running_total_is_compared_by_its_final_value() -> None:
    def totals(*values: int) -> list[dict]:
        return [{"customer": "c0", "total": 100 + value} for value in values]

    lesson = lesson_of("totals", totals(22, 36), totals(10, 22, 36), half=totals(14))
    assert not violations(lesson, {"totals": totals(12, 12, 26, 36)})
    assert not violations(lesson, {"totals": totals(36)})
    assert (
        "in the end, has {customer: c0, total: 150}"
        in violations(lesson, {"totals": totals(10, 36, 50)})[0]
    )


def test_increasing_input_values_are_not_a_running_total() -> None:
    fees = [{"customer": order["customer"], "fee": 2 * order["amount"]} for order in ORDERS]
    lesson = lesson_of("fees", fees, fees, half=fees[3:])
    assert violations(lesson, {"fees": fees[1:]}) == ["lost: fees lacks {customer: c0, fee: 20}"]
    assert "ends with" in violations(lesson, {"fees": fees + fees[:1]})[0]
    assert lesson_of("fees", fees[1:], fees, half=fees[3:]).conflicts


def test_updated_row_is_identified_by_its_entity_rather_than_by_its_last_record() -> None:
    lesson = lesson_of(TABLE, ORDERS[4:], ORDERS[4:])
    assert violations(lesson, {TABLE: [ORDERS[2], ORDERS[5]]})[0].startswith(
        f"different: {TABLE} has {{customer: c0, amount: 12, order_id: 2}} instead of"
    )


def test_final_value_is_compared_although_the_baselines_emit_nothing_else() -> None:
    totals, rules = balances(36, 39), Rules(is_sparse=True)
    lesson = lesson_of("totals", totals, totals, rules=rules, half=balances(14, 28))
    assert not violations(lesson, {"totals": balances(10, 11) + balances(36, 39)})
    assert violations(lesson, {"totals": balances(36, 39) + balances(50)})


@pytest.mark.parametrize("name", [TABLE, "invoices"])
@pytest.mark.parametrize("second", ["798879", "777777", "111222"])
def test_baselines_that_disagree_do_not_pass(name: str, second: str) -> None:
    def rows(digits: str) -> list[dict]:
        return [{"order_id": n, "shard": int(digit)} for n, digit in enumerate(digits)]

    lesson = lesson_of(name, rows("987777"), rows(second))
    assert violations(lesson, {name: rows(second)}) == ["--ignore invoices.shard"]
    assert violations(lesson, {name: rows(second)[1:]})[0].startswith("lost")


@pytest.mark.parametrize("name", ["subtotals", TABLE])
def test_subtotals_of_batches_are_compared_by_their_sum(name: str) -> None:
    single = balances(10, 11) + balances(12, 13) + balances(14, 15)
    lesson = lesson_of(name, balances(36, 39), single)
    assert not violations(lesson, {name: balances(22, 11) + balances(14, 28)})
    assert "in sum" in violations(lesson, {name: single[1:]})[0]
    repeated = verdict_of(lesson.promise, run({name: single + single[:1]}))
    assert (repeated.is_kept, list(repeated.warnings)) == (True, ["repeats"])


@pytest.mark.parametrize(
    ("rows", "column"),
    [
        ([{"total": 75, "next_offset": 6}], "total"),
        ([{"text": f"#{n}", "offset": n} for n in IDS], "text"),
        ([{"customer": "c0", "locked": 36}, {"customer": "c1", "locked": 39}], "locked"),
        ([{"customer": f"c{n}", "error_count": n} for n in (0, 1)], "error_count"),
    ],
)
def test_result_is_compared_although_names_suggest_bookkeeping(rows: list[dict], column) -> None:
    assert violations(lesson_of(TABLE, rows, rows), {TABLE: [{**rows[0], column: 99}, *rows[1:]]})


@pytest.mark.parametrize(
    ("samples", "sentence"),
    [
        ((invoices(), invoices([0, 1, 2, 3], "b")), "lacks {order_id: 4, total: 24}, and 1 more"),
        ((lines(), lines(salt="b")[:-1]), "lacks {order_id: 5, line: 2}"),
        ((balances(36, 39), balances(36, 28)), "balance: 28} instead of {balance: 39}"),
        (([{"text": f"#{n}"} for n in IDS], [{"text": f"#{n}"} for n in IDS[1:]]), "{text: #0}"),
    ],
)
def test_missing_row_or_wrong_sum_in_a_baseline_is_not_learned(samples, sentence: str) -> None:
    ((index, conflict, _),) = lesson_of(TABLE, *samples[::-1]).conflicts
    assert (index, sentence in conflict) == (0, True), conflict


def test_baseline_that_is_stuck_is_not_learned() -> None:
    history = History().write_input(*ORDERS).fetch(0, 5).write_output(*ORDERS[:4]).commit(4)
    (conflict,) = learn(LEARNED, [history.events] * 2, Rules()).conflicts
    assert "order_id 4 (orders/0 offset 4) and 1 more got no output" in conflict.sentence


def test_table_of_migrations_is_compared_only_if_it_changes_after_the_start() -> None:
    def migration(duration: int) -> Event:
        row = Content(value=json.dumps({"script": "V1", "ms": duration}))
        return Event(
            at=0, what=What.APPEARED, topic="table history", first=duration, records=(row,)
        )

    def started(duration: int) -> list[Event]:
        return [migration(duration), Event(at=0, what=What.READY), *run({TABLE: invoices()})]

    lesson = learn(LEARNED, [started(5)] * 2, Rules())
    assert not verdict_of(lesson.promise, started(7)).doubts
    assert verdict_of(lesson.promise, [*started(7), migration(8)]).doubts


def test_difference_in_a_topic_that_the_application_consumes_is_a_doubt() -> None:
    commit = Event(at=9, what=What.COMMITTED, group="next", topic="invoices", first=6)
    lesson = learn(LEARNED, [[*run({"invoices": ORDERS, TABLE: ORDERS}), commit]] * 2, Rules())
    assert violations(lesson, {"invoices": ORDERS[1:], TABLE: ORDERS}) == ["--ignore invoices"]
    assert "lost" in violations(lesson, {"invoices": ORDERS, TABLE: ORDERS[1:]})[0]


def requests(*batches: Sequence[int], key: bytes = b"") -> list[Event]:
    events = run({})
    for number, batch in enumerate(batches):
        body = {"size": len(batch), "items": [{"orderId": n} for n in batch]}
        events[-1:-1] = request_events(
            1,
            "API",
            method="POST",
            target="/charges",
            headers=[("Idempotency-Key", key or f"{batches} {number}".encode())],
            body=json.dumps(body).encode(),
            status=201,
        )
    return events


def test_requests_are_compared_by_their_items_whatever_the_batches() -> None:
    stated = msgspec.structs.replace(LEARNED, once=True)
    learned = learn(stated, [requests(IDS), requests(*([n] for n in IDS))], Rules()).promise
    assert verdict_of(learned, requests([0, 1, 2], [3, 4, 5])).is_kept
    assert "POST /charges to API lacks {items[].orderId: 3}" in str(
        verdict_of(learned, requests([0, 1, 2], [4, 5]))
    )
    assert "repeated:" in str(verdict_of(learned, requests(IDS, IDS)))
    assert verdict_of(learned, requests(IDS, IDS, key=b"same")).is_kept


@pytest.mark.parametrize(
    "letter",
    [ORDERS[2], {"original": ORDERS[2]}, {"payload": json.dumps(ORDERS[2])}, {"orderId": 2}],
)
def test_dead_letter_excuses_its_own_row_only(letter: dict) -> None:
    lesson = lesson_of(TABLE, invoices(), invoices(salt="b"))
    doubts = ["--ignore orders.DLT"] * ("orderId" in letter)  # That is no copy.
    assert violations(lesson, {TABLE: invoices([0, 1, 3, 4, 5]), "orders.DLT": [letter]}) == doubts
    assert len(violations(lesson, {TABLE: invoices([0, 1, 3, 4]), "orders.DLT": [letter]})) == 1


def test_record_in_a_retry_topic_is_not_a_dead_letter() -> None:
    history = run({TABLE: invoices(range(5)), "again": [ORDERS[5]]})
    history.append(Event(at=9, what=What.FETCHED, topic="again", first=0, last=0))
    assert not verdict_of(lesson_of(TABLE, invoices(), invoices()).promise, history).is_kept


@pytest.mark.parametrize("has_row", [True, False])
@pytest.mark.parametrize("has_event", [True, False])
def test_dead_letter_has_all_of_its_results_or_none(has_row: bool, has_event: bool) -> None:
    learned = learn(LEARNED, [run({TABLE: ORDERS, "sent": ORDERS})] * 2, Rules()).promise
    history = run({TABLE: ORDERS[: 5 + has_row], "sent": ORDERS[: 5 + has_event], "x": ORDERS[5:]})
    verdict = verdict_of(learned, [Event(at=0, what=What.TROUBLE), *history])
    assert (verdict.is_kept, verdict.doubts) == (has_row == has_event, {})


@pytest.mark.parametrize(
    "stated", [LEARNED, promise("orders", ["invoices", "orders-dlt"], "order_id")]
)
def test_copy_in_a_retry_topic_is_no_result_of_a_dead_letter(stated: Promise) -> None:
    def history(**outputs: Sequence[object]) -> list[Event]:
        last = len(outputs["again"]) - 1
        return [
            *run({name.replace("_", "-"): rows for name, rows in outputs.items()}),
            Event(at=9, what=What.FETCHED, topic="again", first=0, last=last),
            Event(at=9, what=What.COMMITTED, group="retries", topic="again", first=last + 1),
        ]

    learned = learn(stated, [history(again=ORDERS[1:5], invoices=ORDERS)] * 2, Rules()).promise
    failed = history(again=ORDERS[1:], invoices=ORDERS[:5], orders_dlt=ORDERS[5:])
    assert not verdict_of(learned, failed).violations


def test_dead_letter_without_its_row_must_not_be_in_the_totals() -> None:
    full = {TABLE: invoices(), "table totals": balances(36, 39)}
    lesson = learn(LEARNED, [run(full)] * 2, Rules())
    assert "lost" in violations(lesson, {**full, TABLE: invoices(range(5)), "x": ORDERS[5:]})[0]


def test_malformed_record_needs_no_output_and_may_add_a_row() -> None:
    history = run({TABLE: [*invoices(), {"total": 0}]})
    bad = Content(value="{", headers=((BAD_RECORD_HEADER, ""),))
    history.insert(0, Event(at=0, what=What.PRODUCED, topic="orders", first=6, records=(bad,)))
    assert verdict_of(lesson_of(TABLE, invoices(), invoices(salt="b")).promise, history).is_kept


def test_early_commit_is_allowed_if_a_baseline_commits_early() -> None:
    early = History().write_input(*ORDERS).fetch(0, 5).commit(6).write_output(*ORDERS).events
    careful = run({"invoices": ORDERS})
    assert "committed early" in str(
        verdict_of(learn(LEARNED, [careful] * 2, Rules()).promise, early)
    )
    assert verdict_of(learn(LEARNED, [careful, early], Rules()).promise, early).is_kept


def test_record_that_is_parked_elsewhere_may_be_committed() -> None:
    history = History().write_input(*ORDERS).fetch(0, 5).write("parked", {"blob": "…"}).commit(6)
    learned = lesson_of("invoices", ORDERS, ORDERS).promise
    assert verdict_of(learned, history.write_output(*ORDERS).events).is_kept


def test_application_is_awaited_until_its_results_match() -> None:
    learned = lesson_of(TABLE, balances(36, 39), balances(36, 39)).promise
    unfinished = run({TABLE: balances(36, 11)})
    assert progress_of(learned, unfinished, is_running=True) is Progress.SETTLING
    assert progress_of(learned, run({TABLE: balances(36, 39)}), is_running=True) is Progress.DONE


@pytest.mark.parametrize(("offsets", "is_advised"), [(True, False), (False, True)])
def test_certain_loss_gets_no_advice_to_wait_longer(offsets: bool, is_advised: bool) -> None:
    verdict = judge(promise("orders", "invoices", "order_id", offsets=offsets), run({}))
    verdict.note_timeout(10, "--idle-timeout")
    assert ("lost: order_id 0" in str(verdict), "--idle-timeout" in str(verdict)) == (
        True,
        is_advised,
    )


class TestStatedPromise:
    TO_TOPIC = promise("orders", "invoices", "order_id")
    LISTING = "the sink command"

    def test_baseline_decides_how_many_outputs_a_record_has(self) -> None:
        samples = lines(), lines(salt="b")
        lesson = lesson_of("invoices", *samples, stated=self.TO_TOPIC)
        assert not violations(lesson, {"invoices": lines(salt="c") + lines(1)})
        assert violations(lesson, {"invoices": lines(salt="c")[:-1] + lines(1)}) == [
            "lost: invoices lacks {order_id: 5, line: 2} (input: orders/0 offset 5)"
        ]

    def test_record_without_any_output_is_reported_once(self) -> None:
        lesson = lesson_of("invoices", lines(), lines(), stated=self.TO_TOPIC)
        assert len(violations(lesson, {"invoices": lines()[3:]})) == 1

    def test_other_value_fails_as_it_does_without_a_promise(self) -> None:
        rows = invoices(seen=1)
        lesson = lesson_of("invoices", rows, rows, stated=self.TO_TOPIC, half=rows[3:])
        assert not violations(lesson, {"invoices": rows + invoices([77])})
        assert "different" in violations(lesson, {"invoices": invoices(seen=2)})[0]
        assert "different" in violations(lesson, {"invoices": invoices(seen=1, total=0)})[0]

    @pytest.mark.parametrize("other", ["audit", TABLE])
    @pytest.mark.parametrize("is_stated", [True, False])
    def test_outputs_besides_the_sinks_are_compared(self, other: str, is_stated: bool) -> None:
        stated = self.TO_TOPIC if is_stated else LEARNED
        rules = Rules(topics=() if is_stated else ("invoices",))
        lesson = learn(stated, [run({"invoices": ORDERS, other: ORDERS})] * 2, rules)
        (loss,) = violations(lesson, {"invoices": ORDERS, other: ORDERS[1:]})
        assert loss.startswith(f"lost: {other} lacks {{order_id: 0")

    def test_group_that_never_commits_is_a_doubt(self) -> None:
        history = [Event(at=0, what=What.JOINED, group="g"), *run({"invoices": ORDERS})[:-1]]
        assert list(learn(self.TO_TOPIC, [history] * 2, Rules()).doubts) == [("--any-offsets",)]

    @pytest.mark.parametrize("ignored", [(), ("*",)])
    def test_unrelated_inputs_are_a_doubt_unless_the_comparison_is_skipped(self, ignored) -> None:
        histories = [run({"invoices": orders}, orders) for orders in (ORDERS[:3], ORDERS[3:])]
        lesson = learn(self.TO_TOPIC, histories, Rules(has_fixed_input=False, ignored=ignored))
        assert list(lesson.doubts) == ([] if ignored else [("--ignore", "*")])
        assert not verdict_of(lesson.promise, run({"invoices": ORDERS[1:]})).is_kept

    def test_input_with_timestamps_is_still_compared(self) -> None:
        def stamped(salt: str, rows: Sequence[dict]) -> list[Event]:
            orders = [order | {"at": f"{salt}{order['order_id']}"} for order in ORDERS]
            return run({"invoices": rows}, orders)

        histories = [stamped(salt, lines()) for salt in "ab"]
        learned = learn(self.TO_TOPIC, histories, Rules(has_fixed_input=False)).promise
        assert verdict_of(learned, stamped("c", lines())).is_kept
        assert not verdict_of(learned, stamped("c", lines()[1:])).is_kept

    def test_once_allows_the_distinct_outputs_of_the_baselines(self) -> None:
        stated = promise("orders", "invoices", "order_id", once=True)
        lesson = lesson_of("invoices", lines(), lines(salt="b"), stated=stated)
        assert not violations(lesson, {"invoices": lines()})
        assert violations(lesson, {"invoices": lines() + lines()[:1]})[0].startswith("repeated")

    def test_once_does_not_learn_copies_that_differ_only_in_noise(self) -> None:
        stated = promise("orders", "invoices", "order_id", once=True)
        samples = lines(1) + lines(1, "b"), lines(1, "c") + lines(1, "d")
        lesson = lesson_of("invoices", *samples, stated=stated)
        assert violations(lesson, {"invoices": samples[0]})[0].startswith("repeated")

    def test_updated_rows_pass_and_the_baseline_decides_how_they_end(self) -> None:
        stated = promise("orders", self.LISTING, "customer")
        assert judge(stated, run({self.LISTING: ORDERS[4:]})).is_kept
        lesson = lesson_of(self.LISTING, ORDERS[4:], ORDERS[4:], stated=stated)
        assert violations(lesson, {self.LISTING: ORDERS[3:5]})[0].startswith("different")

    def test_lost_update_is_detected_in_a_history_table(self) -> None:
        stated = promise("orders", self.LISTING, "customer")
        assert "lost: customer c1" in str(judge(stated, run({self.LISTING: ORDERS[:5]})))

    def test_results_of_another_input_are_not_compared(self) -> None:
        rules = Rules(has_fixed_input=False)
        learned = lesson_of("invoices", lines(), lines(), stated=self.TO_TOPIC, rules=rules).promise
        verdict = verdict_of(learned, run({"invoices": lines()[:6]}, ORDERS[:2]))
        assert verdict.is_kept
        assert "only the promise judged" in verdict.warnings["input"]

    @pytest.mark.parametrize("original", [ORDERS[5], json.dumps(ORDERS[5])])
    def test_wrapped_dead_letter_is_an_output(self, original: object) -> None:
        history = run({"invoices": ORDERS[:5], "dead": [{"original": original, "error": "x"}]})
        assert judge(promise("orders", ["invoices", "dead"], "order_id"), history).is_kept
        with pytest.raises(InvalidRequest, match=r"Use --sink-key original\.order_id instead"):
            judge(promise("orders", "dead", "order_id"), history)


def test_lost_record_is_one_finding_whatever_its_items_and_outputs() -> None:
    tagged = [{"order_id": n, "tags": ["gift", "fragile", f"lot {n}"]} for n in IDS]
    lesson = learn(LEARNED, [run({"invoices": tagged, TABLE: ORDERS})] * 2, Rules())
    verdict = verdict_of(lesson.promise, run({"invoices": tagged[1:], TABLE: ORDERS[1:]}))
    verdict.note_timeout(60, "--idle-timeout")
    heading, loss = str(verdict).splitlines()
    assert heading.endswith("inputs: 6, outputs: 5 in invoices, 5 in table invoices")
    assert "and 2 more of that record's items; table invoices lacks {order_id: 0" in loss


def test_small_numbers_count_as_generated_only_where_the_schema_says_so() -> None:
    histories = [run({TABLE: [{**order, "writer": pid} for order in ORDERS]}) for pid in (81, 94)]
    assert learn(LEARNED, histories, Rules()).doubts
    assert not learn(LEARNED, histories, Rules(), unshifted=[(TABLE, "writer")]).doubts


@pytest.mark.parametrize(
    ("state", "is_suggested"),
    [
        ({"status": "PENDING", "errored": 0}, True),
        ({"status": "FAILED"}, False),
        ({"errored": 1}, False),
    ],
)
def test_longer_wait_is_not_suggested_for_a_record_that_was_given_up(state, is_suggested) -> None:
    history = History().write_input(*ORDERS).fetch(0, 5).add(What.TROUBLE)
    row = Content("1", json.dumps(state))
    history.add(What.APPEARED, topic="table outbox", first=0, last=0, records=(row,))
    verdict = judge(promise("orders", "invoices", "order_id"), history.events)
    verdict.note_timeout(60, "--idle-timeout")
    assert ("--idle-timeout" in str(verdict)) is is_suggested


@pytest.mark.parametrize(
    ("topic", "last_count", "is_accepted"),
    [
        ("changelog__billing--orders--default", 3, True),
        ("changelog__billing--repartition.orders--default", 3, True),
        ("changelog__billing--repartition.orders--default", 4, False),
        ("counts", 3, False),
    ],
)
def test_state_is_compared_whatever_the_layout(topic: str, last_count: int, is_accepted) -> None:
    def history(topic: str, last_count: int, offset: int) -> list[Event]:
        headers = (("__processed_tp_offsets__", json.dumps({"orders": offset})),)
        changes = [("c0", str(offset)), ("c0", "3"), ("c1", str(last_count))]
        changes += [(f"c{offset}", "1"), (f"c{offset}", None)]
        state = tuple(Content(key, value, headers) for key, value in changes)
        return [
            *run({"invoices": ORDERS}),
            Event(at=9, what=What.COMPACTED, topic=topic),
            Event(at=9, what=What.PRODUCED, topic=topic, first=0, last=4, records=state),
        ]

    lesson = learn(LEARNED, [history("changelog__billing--orders--default", 3, 5)] * 2, Rules())
    verdict = verdict_of(lesson.promise, history(topic, last_count, 2))
    assert not verdict.violations
    assert (not verdict.doubts) == is_accepted

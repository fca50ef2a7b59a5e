"""The judge learns a specification from baselines, and compares other runs with it."""

import json
from collections.abc import Sequence

import msgspec
import pytest

from tests.support.trouble.histories import History
from tidings.errors import InvalidRequest
from tidings.testing.trouble.history import Content, Event, What
from tidings.testing.trouble.history.events import BAD_RECORD_HEADER
from tidings.testing.trouble.history.http_requests import request_events
from tidings.testing.trouble.promises import Promise, Verdict, judge, promise, promise_of_json
from tidings.testing.trouble.promises.learning import Lesson, Rules, learn, widen
from tidings.testing.trouble.promises.progress import Progress, progress_of
from tidings.testing.trouble.report import render_report

IDS = range(6)
ORDERS = [{"order_id": n, "customer": f"c{n % 2}", "amount": 10 + n} for n in IDS]
SHORT_FORM = Promise(source="orders", sink="", is_learned=True)
LENIENT = Rules(is_strict=False)
TABLE = "table invoices"


def run(outputs: dict[str, Sequence[object]], orders: Sequence[dict] = ORDERS) -> list[Event]:
    """Return a history in which the input is fetched, gets its outputs, and is committed."""
    history = History().write_input(*orders).fetch(0, len(orders) - 1)
    for name, values in outputs.items():
        if " " not in name:
            history.write(name, *values)
        for offset, value in enumerate(values) if " " in name else ():
            record = Content(value=json.dumps(value))
            history.add(What.APPEARED, topic=name, first=offset, last=offset, records=(record,))
    return history.commit(len(orders)).events


def lesson_of(name: str, *samples: Sequence[object], stated=SHORT_FORM, rules=None) -> Lesson:
    return learn(stated, [run({name: rows}) for rows in samples], rules or Rules())


def verdict_of(learned: Promise, history: Sequence[Event]) -> Verdict:
    # A saved history has its promise, so that it can be judged again.
    saved = promise_of_json(json.loads(msgspec.json.encode(learned)))
    verdict = judge(saved, history)
    assert "promise" in render_report(history, [verdict])
    return verdict


def violations(lesson: Lesson, outputs: dict[str, Sequence[object]]) -> list[str]:
    assert not lesson.conflicts
    verdict = verdict_of(lesson.promise, run(outputs))
    return [f"{violation.kind.value}: {violation.sentence}" for violation in verdict.violations]


def ignored(lesson: Lesson) -> dict[str, str]:
    baseline = lesson.promise.baseline
    return dict(baseline.ignored) | {c: why for o in baseline.outputs for c, why in o.ignored}


def invoices(order: Sequence[int] = IDS, salt: str = "a", **fields: object) -> list[dict]:
    return [
        {"id": row, "order_id": n, "total": 20 + n, "token": f"{salt}{row}", **fields}
        for row, n in enumerate(order, 1)
    ]


def lines(count: int = 3, salt: str = "a") -> list[dict]:
    return [{"order_id": n, "line": i, "at": f"{salt}{n}{i}"} for n in IDS for i in range(count)]


def balances(*totals: int) -> list[dict]:
    return [{"customer": f"c{n}", "balance": total} for n, total in enumerate(totals)]


@pytest.mark.parametrize("name", ["invoices", TABLE])
def test_generated_ids_and_random_values_are_ignored_and_all_else_is_compared(name: str) -> None:
    lesson = lesson_of(name, invoices(), invoices(IDS[::-1], "b"))
    assert ignored(lesson) == {"id": "generated id", "token": "varies"}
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
    learned = learn(SHORT_FORM, [posted("a"), posted("b")], rules).promise
    assert learned.baseline.generated_fields == ("id",)
    verdict = verdict_of(learned, posted("c"))
    assert (verdict.is_kept, verdict.warnings) == (True, {})
    assert "lacks {order_id: 5" in str(verdict_of(learned, posted("c", row_count=5)))
    assert "input" in verdict_of(learned, posted("c", ORDERS[:5])).warnings
    for first, second in ((ORDERS, ORDERS[:5]), (ORDERS[:1] * 6, ORDERS[:1] * 6)):
        assert not learn(SHORT_FORM, [posted("a", first), posted("b", second)], rules).has_one_input


def test_part_of_the_input_needs_exactly_its_rows() -> None:
    rules = Rules(has_fixed_input=False)
    learned = lesson_of(TABLE, invoices(), invoices(salt="b"), rules=rules).promise
    histories = [run({TABLE: invoices(IDS[:count])}, ORDERS[:3]) for count in (2, 3, 4)]
    fewer, equal, more = (verdict_of(learned, history) for history in histories)
    assert "lost: table invoices lacks {order_id: 2}" in str(fewer)
    assert equal.is_kept
    assert verdict_of(learned, run({TABLE: invoices(total="failed")}, ORDERS[:3])).is_kept
    assert "lost: table invoices has {order_id: 3}, but its record never reached" in str(more)
    # An outbox may yet send it.
    assert progress_of(learned, histories[2]) is Progress.WORKING


def test_serial_ids_are_ignored_although_the_baselines_have_one_order() -> None:
    lesson = lesson_of(TABLE, invoices(), invoices(salt="b"))
    assert not violations(lesson, {TABLE: invoices([0, 1, 1, 2, 3, 4, 5])})


@pytest.mark.parametrize("is_serial", [True, False])
def test_id_of_a_table_links_it_only_if_it_is_that_of_the_input(is_serial: bool) -> None:
    orders = [{"id": n + 1, "customer": f"c{n % 2}"} for n in IDS]
    rows = [{**row, "id": n} for n, row in enumerate(orders[::-1], 1)] if is_serial else orders
    lesson = learn(SHORT_FORM, [run({TABLE: orders}, orders), run({TABLE: rows}, orders)], Rules())
    assert lesson.promise.baseline.outputs[0].link.column == ("customer" if is_serial else "id")


def test_repeated_row_is_a_warning_unless_once_is_promised() -> None:
    samples, repeated = (invoices(), invoices(salt="b")), {TABLE: invoices([*IDS, 5])}
    verdict = verdict_of(lesson_of(TABLE, *samples).promise, run(repeated))
    assert verdict.is_kept
    assert "2 times instead of once" in verdict.warnings["repeats"]
    once = lesson_of(TABLE, *samples, stated=msgspec.structs.replace(SHORT_FORM, once=True))
    assert [line[:9] for line in violations(once, repeated)] == ["repeated:"]


def test_baseline_with_equal_rows_breaks_once() -> None:
    stated = msgspec.structs.replace(SHORT_FORM, once=True)
    lesson = lesson_of(TABLE, invoices([*IDS, 5]), invoices([*IDS, 5], "b"), stated=stated)
    assert "has 2 equal rows for order_id 5" in lesson.conflicts[0].sentence


def test_different_balance_fails_without_once() -> None:
    lesson = lesson_of(TABLE, balances(36, 39), balances(36, 39))
    assert violations(lesson, {TABLE: balances(36, 50)}) == [
        f"different: {TABLE} has {{customer: c1, balance: 50}} instead of {{balance: 39}}"
    ]


def test_additional_row_is_a_difference() -> None:
    lesson = lesson_of(TABLE, invoices(range(5)), invoices(range(5), "b"))
    assert "has the additional {order_id: 5" in violations(lesson, {TABLE: invoices()})[0]


def test_null_is_no_variation_of_a_timestamp() -> None:
    lesson = lesson_of(TABLE, invoices(deleted_at="1:00"), invoices(deleted_at="1:07"))
    assert not violations(lesson, {TABLE: invoices(deleted_at="1:30")})
    assert "deleted_at: null" in violations(lesson, {TABLE: invoices(deleted_at=None)})[0]


def test_columns_that_only_trouble_changes_are_ignored_by_name_or_option() -> None:
    rows = invoices(attempts=1, kafkaPartition=0, note="x")
    lesson = lesson_of(TABLE, rows, rows, rules=Rules(ignored=["inv*.note"]))
    assert not violations(lesson, {TABLE: invoices(attempts=3, kafkaPartition=2, note="y")})
    assert ignored(lesson)["note"] == "--ignore"


def test_field_of_the_input_is_compared_whatever_its_name() -> None:
    orders = [{"order_id": n % 2, "version": n} for n in IDS]
    lesson = learn(SHORT_FORM, [run({TABLE: orders[-2:]}, orders)] * 2, Rules())
    assert not verdict_of(lesson.promise, run({TABLE: orders[-3:-1]}, orders)).is_kept


def test_counter_that_depends_on_order_is_compared_by_its_values() -> None:
    def numbered(*numbers: int) -> list[dict]:
        return [{"order_id": n, "number": f"N{number}"} for n, number in enumerate(numbers)]

    lesson = lesson_of(TABLE, numbered(1, 2, 3, 4, 5, 6), numbered(4, 5, 6, 1, 2, 3))
    assert not violations(lesson, {TABLE: numbered(6, 5, 4, 3, 2, 1)})
    assert "by its set of values" in violations(lesson, {TABLE: numbered(1, 2, 3, 4, 5, 7)})[0]
    assert violations(lesson, {TABLE: numbered(1, 2, 3, 4, 5, 5)})


def test_running_total_is_compared_by_its_last_value() -> None:
    def totals(*values: int) -> list[dict]:
        return [{"customer": "c0", "total": 100 + value} for value in values]

    lesson = lesson_of("totals", totals(10, 22, 36), totals(14, 36))
    assert not violations(lesson, {"totals": totals(12, 12, 26, 36)})
    assert "by its last value" in violations(lesson, {"totals": totals(10, 36, 50)})[0]


def test_updates_may_be_fewer_than_in_any_baseline_if_batches_merge_them() -> None:
    def totals(*values: int) -> list[dict]:
        return [{"customer": "c0", "total": 100 + value} for value in values]

    lesson = lesson_of("totals", totals(10, 22, 36), totals(14, 36))
    assert not violations(lesson, {"totals": totals(36)})


def test_updated_row_is_identified_by_its_entity_rather_than_by_its_last_record() -> None:
    lesson = lesson_of(TABLE, ORDERS[4:], ORDERS[4:])
    assert violations(lesson, {TABLE: [ORDERS[2], ORDERS[5]]})[0].startswith(
        f"different: {TABLE} has {{customer: c0, order_id: 2, amount: 12}} instead of"
    )


def test_final_value_is_compared_although_the_baselines_emit_nothing_else() -> None:
    lesson = lesson_of("totals", balances(36, 39), balances(36, 39))
    assert not violations(lesson, {"totals": balances(10, 11) + balances(36, 39)})
    assert violations(lesson, {"totals": balances(36, 39) + balances(50)})


def test_ledger_is_compared_by_its_highest_balance() -> None:
    def ledger(*totals: int) -> list[dict]:
        return [{"order_id": n, "running": total} for n, total in enumerate(totals)]

    lesson = lesson_of(TABLE, ledger(10, 21, 33, 46, 60, 75), ledger(75, 65, 54, 42, 29, 15))
    assert not violations(lesson, {TABLE: ledger(21, 11, 33, 46, 75, 61)})
    assert violations(lesson, {TABLE: ledger(10, 21, 45, 58, 72, 87)})


def test_stock_is_compared_by_its_lowest_level() -> None:
    def stock(*levels: int) -> list[dict]:
        return [{"order_id": n, "left": level} for n, level in enumerate(levels)]

    lesson = lesson_of(TABLE, stock(90, 79, 67, 54, 40, 25), stock(25, 35, 46, 58, 71, 85))
    assert not violations(lesson, {TABLE: stock(79, 89, 67, 54, 25, 39)})
    assert "by its lowest value" in violations(lesson, {TABLE: stock(90, 79, 55, 42, 28, 13)})[0]


@pytest.mark.parametrize(("name", "second"), [(TABLE, "798879"), ("invoices", "777777")])
def test_small_numbers_that_agree_by_chance_are_no_counter(name: str, second: str) -> None:
    def rows(digits: str) -> list[dict]:
        return [{"order_id": n, "shard": int(digit)} for n, digit in enumerate(digits)]

    assert not violations(lesson_of(name, rows("987777"), rows(second)), {name: rows("888888")})


@pytest.mark.parametrize("name", ["subtotals", TABLE])
def test_subtotals_of_batches_are_compared_by_their_sum(name: str) -> None:
    single = balances(10, 11) + balances(12, 13) + balances(14, 15)
    lesson = lesson_of(name, balances(36, 39), single)
    assert not violations(lesson, {name: balances(22, 11) + balances(14, 28)})
    assert "by its sum" in violations(lesson, {name: single[1:]})[0]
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


def test_serial_id_is_ignored_in_rows_without_a_field_of_the_input() -> None:
    def notes(*order: int) -> list[dict]:
        return [{"id": row, "text": f"#{n}"} for row, n in enumerate(order, 1)]

    assert not violations(lesson_of(TABLE, notes(*IDS), notes(*IDS)), {TABLE: notes(0, *IDS)})


@pytest.mark.parametrize(
    ("samples", "sentence"),
    [
        ((invoices(), invoices([0, 1, 2, 3], "b")), "lacks {order_id: 4} and 1 more"),
        ((lines(), lines(salt="b")[:-1]), "lacks {order_id: 5, line: 2}"),
        ((balances(36, 39), balances(36, 28)), "has {customer: c1, balance: 28} instead of 39"),
        (([{"text": f"#{n}"} for n in IDS], [{"text": f"#{n}"} for n in IDS[1:]]), "{text: #0}"),
    ],
)
def test_missing_row_or_wrong_sum_in_a_baseline_is_not_learned(samples, sentence: str) -> None:
    ((index, conflict),) = lesson_of(TABLE, *samples).conflicts
    assert (index, sentence in conflict) == (1, True), conflict


def test_baseline_that_is_stuck_is_not_learned() -> None:
    history = History().write_input(*ORDERS).fetch(0, 5).write_output(*ORDERS[:4]).commit(4)
    (conflict,) = learn(SHORT_FORM, [history.events] * 2, Rules()).conflicts
    assert "order_id 4 (orders/0 offset 4) and 1 more got no output" in conflict.sentence


@pytest.mark.parametrize(
    "samples",
    [
        ([{"id": 1, "size": 6}], [{"id": n + 1, "size": 1} for n in IDS]),
        ([{"partition": 0, "offset": n} for n in IDS], [{"partition": 1, "offset": 0}] * 6),
        ([{"owner": "x", "until": "1:00"}], [{"owner": "y", "until": "1:07"}]),
    ],
)
def test_bookkeeping_table_is_ignored(samples) -> None:
    lesson = lesson_of(TABLE, *samples)
    assert (lesson.promise.baseline.outputs, lesson.conflicts) == ((), [])
    assert ignored(lesson)[TABLE].startswith("bookkeeping")


def test_table_that_is_written_during_the_start_is_ignored() -> None:
    start = Event(at=0, what=What.APPEARED, topic=TABLE, first=0, records=(Content(value="1"),))
    lesson = learn(SHORT_FORM, [[start, *run({})], [*run({}), start]], Rules())
    assert ignored(lesson) == {TABLE: "written before any input"}


def test_topic_that_the_application_consumes_is_no_output() -> None:
    commit = Event(at=9, what=What.COMMITTED, group="next", topic="between", first=6)
    history = [*run({"between": ORDERS, "invoices": ORDERS}), commit]
    assert ignored(learn(SHORT_FORM, [history] * 2, Rules())) == {
        "between": "holds records in transit"
    }


def requests(*batches: Sequence[int], key: bytes = b"") -> list[Event]:
    events = run({})
    for number, batch in enumerate(batches):
        body = {"size": len(batch), "items": [{"orderId": n} for n in batch]}
        events[-1:-1] = request_events(
            1,
            "API",
            method="POST",
            target=f"/runs/{len(batches)}/charges",
            headers=[("Idempotency-Key", key + bytes([65 + batch[0]] if key else [65 + number]))],
            body=json.dumps(body).encode(),
            status=201,
        )
    return events


def test_requests_are_compared_by_their_items_whatever_the_batches() -> None:
    stated = msgspec.structs.replace(SHORT_FORM, once=True)
    learned = learn(stated, [requests(IDS), requests(*([n] for n in IDS))], Rules()).promise
    assert verdict_of(learned, requests([0, 1, 2], [3, 4, 5])).is_kept
    assert "POST /runs/*/charges to API lacks {items[].orderId: 3}" in str(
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
    assert not violations(lesson, {TABLE: invoices([0, 1, 3, 4, 5]), "orders.DLT": [letter]})
    assert len(violations(lesson, {TABLE: invoices([0, 1, 3, 4]), "orders.DLT": [letter]})) == 1


def test_record_in_a_retry_topic_is_no_dead_letter() -> None:
    history = run({TABLE: invoices(range(5)), "again": [ORDERS[5]]})
    history.append(Event(at=9, what=What.FETCHED, topic="again", first=0, last=0))
    assert not verdict_of(lesson_of(TABLE, invoices(), invoices()).promise, history).is_kept


def test_baseline_without_a_dead_letter_explains_a_balance() -> None:
    full, without = run({TABLE: balances(36, 39)}), run({TABLE: balances(24, 39)})
    learned = widen(learn(SHORT_FORM, [full, full], Rules()).promise, [full, without])
    outcomes = [balances(24, 39), balances(36, 39), balances(10, 39), balances(24, 39)[1:]]
    kept = [verdict_of(learned, run({TABLE: rows})).is_kept for rows in outcomes]
    assert kept == [True, True, False, False]


def test_malformed_record_needs_no_output_and_may_add_a_row() -> None:
    history = run({TABLE: [*invoices(), {"total": 0}]})
    bad = Content(value="{", headers=((BAD_RECORD_HEADER, ""),))
    history.insert(0, Event(at=0, what=What.PRODUCED, topic="orders", first=6, records=(bad,)))
    assert verdict_of(lesson_of(TABLE, invoices(), invoices(salt="b")).promise, history).is_kept


def test_early_commit_is_a_violation_only_if_no_baseline_has_one() -> None:
    early = History().write_input(*ORDERS).fetch(0, 5).commit(6).write_output(*ORDERS).events
    careful = run({"invoices": ORDERS})
    assert "committed early" in str(verdict_of(learn(SHORT_FORM, [careful] * 2, Rules())[0], early))
    assert verdict_of(learn(SHORT_FORM, [careful, early], Rules()).promise, early).is_kept


def test_record_that_is_parked_elsewhere_may_be_committed() -> None:
    history = History().write_input(*ORDERS).fetch(0, 5).write("parked", {"blob": "…"}).commit(6)
    learned = lesson_of("invoices", ORDERS, ORDERS).promise
    assert verdict_of(learned, history.write_output(*ORDERS).events).is_kept


def test_application_is_awaited_until_its_results_match() -> None:
    learned = lesson_of(TABLE, balances(36, 39), balances(36, 39)).promise
    unfinished = run({TABLE: balances(36, 11)})
    assert progress_of(learned, unfinished, is_running=True) is Progress.WORKING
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
        lesson = lesson_of("invoices", *samples, stated=self.TO_TOPIC, rules=LENIENT)
        assert not violations(lesson, {"invoices": lines(salt="c") + lines(1)})
        assert violations(lesson, {"invoices": lines(salt="c")[:-1] + lines(1)}) == [
            "lost: invoices lacks {order_id: 5, line: 2} (input: orders/0 offset 5)"
        ]

    def test_record_without_any_output_is_reported_once(self) -> None:
        lesson = lesson_of("invoices", lines(), lines(), stated=self.TO_TOPIC, rules=LENIENT)
        assert len(violations(lesson, {"invoices": lines()[3:]})) == 1

    def test_other_values_in_a_topic_keep_passing(self) -> None:
        lesson = lesson_of("invoices", invoices(), invoices(), stated=self.TO_TOPIC, rules=LENIENT)
        assert not violations(lesson, {"invoices": invoices(total=0) + invoices([77])})

    def test_once_allows_the_distinct_outputs_of_the_baselines(self) -> None:
        stated = promise("orders", "invoices", "order_id", once=True)
        lesson = lesson_of("invoices", lines(), lines(salt="b"), stated=stated, rules=LENIENT)
        assert not violations(lesson, {"invoices": lines()})
        assert violations(lesson, {"invoices": lines() + lines()[:1]})[0].startswith("repeated")

    def test_once_does_not_learn_copies_that_differ_only_in_noise(self) -> None:
        stated = promise("orders", "invoices", "order_id", once=True)
        samples = lines(1) + lines(1, "b"), lines(1, "c") + lines(1, "d")
        lesson = lesson_of("invoices", *samples, stated=stated, rules=LENIENT)
        assert violations(lesson, {"invoices": samples[0]})[0].startswith("repeated")

    def test_updated_rows_pass_and_the_baseline_decides_how_they_end(self) -> None:
        stated = promise("orders", self.LISTING, "customer")
        assert judge(stated, run({self.LISTING: ORDERS[4:]})).is_kept
        lesson = lesson_of(self.LISTING, ORDERS[4:], ORDERS[4:], stated=stated, rules=LENIENT)
        assert violations(lesson, {self.LISTING: ORDERS[3:5]})[0].startswith("different")

    def test_table_that_keeps_every_update_still_shows_a_lost_one(self) -> None:
        stated = promise("orders", self.LISTING, "customer")
        assert "lost: customer c1" in str(judge(stated, run({self.LISTING: ORDERS[:5]})))

    def test_results_of_another_input_are_not_compared(self) -> None:
        rules = LENIENT._replace(has_fixed_input=False)
        learned = lesson_of("invoices", lines(), lines(), stated=self.TO_TOPIC, rules=rules).promise
        verdict = verdict_of(learned, run({"invoices": lines()[:6]}, ORDERS[:2]))
        assert verdict.is_kept
        assert "were not compared" in verdict.warnings["input"]

    @pytest.mark.parametrize("original", [ORDERS[5], json.dumps(ORDERS[5])])
    def test_wrapped_dead_letter_is_an_output(self, original: object) -> None:
        history = run({"invoices": ORDERS[:5], "dead": [{"original": original, "error": "x"}]})
        assert judge(promise("orders", ["invoices", "dead"], "order_id"), history).is_kept
        with pytest.raises(InvalidRequest, match=r"Name original\.order_id with --sink-key"):
            judge(promise("orders", "dead", "order_id"), history)

"""The judge names the cause of a wrong total, and only doubts what may be a cache or a label."""

import json
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.support.trouble.histories import LEARNED, History
from tests.trouble.promises.test_learning import IDS, ORDERS, learn, lesson_of, run, violations
from tidings.cli.applications.trouble.diagnosis import diagnose_trouble, diagnose_wait
from tidings.trouble.history import Content, Event, What
from tidings.trouble.history.outputs import request_events
from tidings.trouble.promises import judge
from tidings.trouble.promises.baseline import Rules
from tidings.trouble.supervision.result import End, Result

CACHE = "table sale+ttl"


def updates(values: Sequence[int], table: str) -> list[Event]:
    """Return a history in which the one row of a table takes some values in turn."""
    history = History().write_input(*ORDERS).fetch(0, len(ORDERS) - 1)
    for offset, value in enumerate(values):
        row = (Content('{"name": "a"}', json.dumps({"name": "a", "total": value})),)
        history.add(What.APPEARED, topic=table, first=offset, last=offset, records=row)
        if offset < len(values) - 1:
            history.add(What.DISAPPEARED, topic=table, first=offset, last=offset, records=row)
    return history.commit(len(ORDERS)).events


def result_of(steps: Sequence[int], final: int, table: str = "table totals") -> Result:
    learned = learn(LEARNED, [updates(steps[-1:], table), updates(steps, table)], Rules()).promise
    history = updates([final], table)
    verdicts = [judge(learned, history)]
    return Result(
        End.IDLE,
        None,
        1,
        Path(),
        verdicts=verdicts,
        history=history,
        promises=[learned],
        waited_s=9,
    )


RISING, FALLING = (100, 130, 175), (900, 870, 825)


@pytest.mark.parametrize(
    ("steps", "final", "words"), [(RISING, 187, "12 too high"), (FALLING, 813, "12 too low")]
)
def test_total_beyond_its_value_is_a_repeat_that_no_option_excuses(steps, final, words) -> None:
    result = result_of(steps, final)
    assert f"total is {words}, so a repeated input or request counted twice" in str(
        *result.verdicts
    )
    (advice,) = diagnose_trouble(result)
    assert (result.failure, "--" in advice, "once" in advice) == ("broke its promise", False, True)


@pytest.mark.parametrize(
    ("steps", "final", "words"), [(RISING, 163, "12 too low"), (FALLING, 837, "12 too high")]
)
def test_total_short_of_its_value_is_a_loss(steps, final, words) -> None:
    result = result_of(steps, final)
    assert f"total is {words}, so an update was lost" in str(*result.verdicts)
    assert "--ignore" not in "".join(diagnose_trouble(result))


def test_number_without_a_direction_is_only_different() -> None:
    result = result_of((100, 230, 175), 187)
    assert str(*result.verdicts).endswith("instead of {total: 175}")
    assert "--ignore" in "".join(diagnose_trouble(result))


def test_wrong_total_that_expires_is_a_doubt_that_no_wait_resolves() -> None:
    result = result_of(RISING, 187, CACHE)
    assert (result.failure, diagnose_wait(result)) == ("", "")
    assert "counted twice; its keys have an expiry" in result.doubts["--ignore", "sale+ttl"]


def test_missing_entry_of_a_cache_is_neither_lost_nor_committed_early() -> None:
    rows = [{"order_id": n} for n in IDS]
    assert violations(lesson_of(CACHE, rows, rows), {CACHE: rows[1:]}) == ["--ignore sale+ttl"]


@pytest.mark.parametrize(
    ("target", "body"), [("/{run}", {}), ("/rows?run={run}", {}), ("/rows", {"run": "{run}"})]
)
def test_number_of_the_run_is_no_wrong_sum(target: str, body: dict[str, str]) -> None:
    def history(number: int) -> list[Event]:
        events = run({})
        for order in ORDERS:
            data = json.dumps({"customer": order["customer"], **body}).replace("{run}", str(number))
            request = {"method": "PUT", "target": target.format(run=number), "headers": ()}
            events[-1:-1] = request_events(1, "API", **request, body=data.encode(), status=200)
        return events

    lesson = learn(LEARNED, [history(1), history(5)], Rules())
    assert (lesson.conflicts, len(lesson.doubts)) == ([], 1)

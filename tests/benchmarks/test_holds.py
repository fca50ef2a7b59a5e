"""The benchmark of event loop holds: its timing of steps, its table, and a smoke test."""

import asyncio
import time

import holds
import pytest
from timed_broker import GARBAGE_COLLECTION, StepTimes, TimedCoroutine


def test_each_step_is_timed_without_its_garbage_collections(monkeypatch) -> None:
    now_s, times = 0.0, StepTimes()

    async def task() -> str:
        nonlocal now_s
        now_s += 1
        await asyncio.sleep(0)
        now_s += 2
        times.note_collection("start", {})
        now_s += 4
        times.note_collection("stop", {})
        return "done"

    monkeypatch.setattr(time, "thread_time", lambda: now_s)
    assert asyncio.run(TimedCoroutine(task(), times)) == "done"
    assert times.take() == {task.__qualname__: [1, 2], GARBAGE_COLLECTION: [4]}
    assert times.take() == {}


def test_table_lists_the_longest_steps_first_and_counts_those_above_the_limit() -> None:
    times = {"brief": [0.0001], "at the limit": [0.002], "long": [0.005] + [0.001] * 199}
    assert holds.table_of(times).splitlines()[2:] == [
        "| long | 200 | 204 | 1.0 | 5.0 | 1 |",
        "| at the limit | 1 | 2 | 2.0 | 2.0 | 0 |",
    ]


@pytest.mark.extended
@pytest.mark.real
def test_timed_broker_reports_the_steps_of_its_tasks(tmp_path) -> None:
    with holds._timed_broker(str(tmp_path)) as broker:
        holds.cleanup(holds.RunningBroker.of(broker, tmp_path), holds.Load(seconds=0.2))
        assert holds._take_times(broker.process)["Publisher.run"]

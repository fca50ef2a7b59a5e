"""A failed job of a backlog is retried later, and does not delay the others."""

from collections import Counter

import pytest

from tests.support.stores.scripted import ScriptedBlobs
from tests.support.virtual_time import on_virtual_time
from tidings.engine.upkeep.backlog import FAILURES_MAX, Backlog
from tidings.engine.upkeep.deletion import CONCURRENT_DELETES_MAX, Deleter
from tidings.errors import Corrupt, TidingsError, Unavailable


class FakeWorker:
    """Records attempts, and fails for the given items."""

    def __init__(self, failing: dict[int, TidingsError]) -> None:
        self.failing = failing
        self.attempts: list[int] = []

    def run(self, backlog: Backlog[int], items: list[int], count_max=None) -> list[int]:
        """Return the items that succeeded."""
        backlog.fill(items, count_max)
        done = []
        while backlog.jobs:
            self.attempts.append(item := backlog.jobs.popleft())
            if item in self.failing:
                backlog.note_failure(item, self.failing[item])
            else:
                backlog.note_success(item)
                done.append(item)
        return done


def test_failed_item_is_retried_after_the_others() -> None:
    worker, backlog = FakeWorker({1: Corrupt("damaged")}), Backlog[int]("counting")
    assert worker.run(backlog, [1, 2, 3], count_max=2) == [2]
    assert worker.run(backlog, [1, 3, 4], count_max=2) == [3, 4]
    assert worker.run(backlog, [1, 5], count_max=2) == [5]
    assert worker.attempts == [1, 2, 3, 4, 5, 1]
    worker.failing.clear()
    assert worker.run(backlog, [1]) == [1]


def test_remaining_items_are_deferred_during_an_outage() -> None:
    items, backlog = list(range(100)), Backlog[int]("counting")
    worker = FakeWorker(dict.fromkeys(items[1:], Unavailable("no answer")))
    assert worker.run(backlog, items) == [0]
    assert len(worker.attempts) == 1 + FAILURES_MAX
    worker.failing = {50: Unavailable("this one cannot be deleted")}
    assert len(worker.run(backlog, items)) == len(items) - 1


@on_virtual_time
async def test_delete_all_runs_concurrently_and_continues_after_failure() -> None:
    blobs = ScriptedBlobs()
    blobs.delay("delete", 1)
    blobs.refuse("delete", "no answer", when=lambda request: request.subject == "0")
    names = [str(number) for number in range(100)]
    for name in names:
        await blobs.put(name, b"x")
    with pytest.raises(Unavailable, match="no answer"):
        await Deleter(blobs).delete_all(names)
    assert [name for name in names if await blobs.get(name)] == ["0"]
    starts = Counter(request.at_s for request in blobs.seen("delete"))
    assert 1 < max(starts.values()) == CONCURRENT_DELETES_MAX

import asyncio
from contextlib import asynccontextmanager

from tidings.client.group_details import GroupOffset, ListedGroup
from tidings.services.console import lag_history
from tidings.services.console.lag_history import LagHistory, Pace, Recording

LAGS = [7, 5, 3]


class NoAccess:
    @asynccontextmanager
    async def cluster(self):
        yield None


def test_lag_is_recorded_for_groups_that_were_not_opened(monkeypatch):
    waiting = [*reversed(LAGS)]
    everything_asked = asyncio.Event()

    async def listed_groups(_cluster):
        return [ListedGroup("quiet", "Stable", "classic")]

    async def group_offsets(_cluster, group):
        assert group == "quiet"
        lag = waiting.pop()
        if not waiting:
            everything_asked.set()
            await asyncio.Event().wait()
        return [GroupOffset("news", 0, 0, 0, lag)]

    monkeypatch.setattr(lag_history, "INTERVAL_S", 0)
    monkeypatch.setattr(lag_history, "listed_groups", listed_groups)
    monkeypatch.setattr(lag_history, "group_offsets", group_offsets)

    async def main():
        history = LagHistory(NoAccess())
        history.visited()
        async with asyncio.TaskGroup() as tasks:
            following = tasks.create_task(history.run())
            await everything_asked.wait()
            following.cancel()
        recording = history.look("quiet", [GroupOffset("news", 0, 0, 0, LAGS[-1])])
        return [sample.lag for sample in recording.samples]

    assert asyncio.run(main()) == LAGS


def recorded(*samples, moved_at_s=None):
    """Return a recording of (seconds, committed offset, end offset)."""
    recording = Recording()
    for at_s, committed, end in samples:
        if at_s == moved_at_s:
            recording.moved(at_s * 1000 - 1)
        recording.add(at_s * 1000, [GroupOffset("news", 0, committed, 0, end)])
    return recording


def test_pace_tells_how_fast_a_group_reads_and_when_it_has_caught_up():
    assert recorded((0, 100, 1000)).pace() is None
    assert recorded((0, 100, 1000), (10, 300, 1000)).pace() == Pace(20, 35)
    # Records arrive as fast as it reads, or faster.
    assert recorded((0, 100, 1000), (10, 300, 1200)).pace() == Pace(20, None)
    assert recorded((0, 100, 1000), (10, 300, 1300)).pace() == Pace(20, None)
    assert recorded((0, 900, 1000), (10, 1000, 1000)).pace() == Pace(10, 0)
    # Only the last minute counts.
    assert recorded((0, 0, 9000), (100, 4000, 9000), (110, 5000, 9000)).pace() == Pace(100, 40)


def test_moved_offsets_do_not_count_as_reading():
    moves = (0, 100, 1000), (10, 900, 1000), (20, 910, 1000)
    assert recorded(*moves, moved_at_s=10).pace() == Pace(1, 90)
    # Another tool moved them back.
    assert recorded((0, 900, 1000), (10, 100, 1000), (20, 110, 1000)).pace() == Pace(1, 890)


def test_first_commit_in_a_partition_does_not_look_like_new_records():
    recording = Recording()
    for at_s, offsets in [(0, [None]), (10, [100, 100]), (20, [200, 200])]:
        each = [GroupOffset("news", n, offset, 0, 1000) for n, offset in enumerate(offsets)]
        recording.add(at_s * 1000, each)
    assert recording.pace() == Pace(10, 160)

"""The console's lag history and its estimates of consumption rate and catch-up time."""

import asyncio
from contextlib import asynccontextmanager

from tidings.client.group_details import GroupOffset, ListedGroup
from tidings.services.console import lag_history
from tidings.services.console.lag_history import LagHistory, Pace, Recording

LAGS = [7, 5, 3]


class StubAccess:
    @asynccontextmanager
    async def cluster(self):
        yield None


def test_lag_is_recorded_for_groups_never_viewed(monkeypatch):
    remaining = [*reversed(LAGS)]
    last_poll = asyncio.Event()

    async def listed_groups(_cluster):
        return [ListedGroup("quiet", "Stable", "classic")]

    async def group_details(_cluster, group):
        return group

    async def all_offsets(_cluster, group):
        assert group == "quiet"
        lag = remaining.pop()
        if not remaining:
            last_poll.set()
            await asyncio.Event().wait()
        return [GroupOffset("news", 0, 0, 0, lag)]

    monkeypatch.setattr(lag_history, "INTERVAL_S", 0)
    monkeypatch.setattr(lag_history, "listed_groups", listed_groups)
    monkeypatch.setattr(lag_history, "group_details", group_details)
    monkeypatch.setattr(lag_history, "all_offsets", all_offsets)

    async def main():
        history = LagHistory(StubAccess())
        history.visited()
        async with asyncio.TaskGroup() as tasks:
            poller = tasks.create_task(history.run())
            await last_poll.wait()
            poller.cancel()
        recording = history.look("quiet", [GroupOffset("news", 0, 0, 0, LAGS[-1])])
        return [sample.lag for sample in recording.samples]

    assert asyncio.run(main()) == LAGS


def recording_of(*samples, moved_at_s=None):
    """Build a recording from (seconds, committed offset, end offset) samples."""
    recording = Recording()
    for at_s, committed, end in samples:
        if at_s == moved_at_s:
            recording.moved(at_s * 1000 - 1)
        recording.add(at_s * 1000, [GroupOffset("news", 0, committed, 0, end)])
    return recording


def test_pace_gives_consumption_rate_and_time_to_catch_up():
    assert recording_of((0, 100, 1000)).pace() is None
    assert recording_of((0, 100, 1000), (10, 300, 1000)).pace() == Pace(20, 35)
    # A group never catches up if records arrive at least as fast as it consumes them.
    assert recording_of((0, 100, 1000), (10, 300, 1200)).pace() == Pace(20, None)
    assert recording_of((0, 100, 1000), (10, 300, 1300)).pace() == Pace(20, None)
    assert recording_of((0, 900, 1000), (10, 1000, 1000)).pace() == Pace(10, 0)
    # Only the last minute counts.
    assert recording_of((0, 0, 9000), (100, 4000, 9000), (110, 5000, 9000)).pace() == Pace(100, 40)


def test_offset_reset_does_not_count_as_consumption():
    samples = (0, 100, 1000), (10, 900, 1000), (20, 910, 1000)
    assert recording_of(*samples, moved_at_s=10).pace() == Pace(1, 90)
    # A backward jump is an offset reset by another tool.
    assert recording_of((0, 900, 1000), (10, 100, 1000), (20, 110, 1000)).pace() == Pace(1, 890)


def test_first_commit_in_partition_does_not_count_as_produced_records():
    recording = Recording()
    for at_s, offsets in [(0, [None]), (10, [100, 100]), (20, [200, 200])]:
        group_offsets = [
            GroupOffset("news", n, offset, 0, 1000) for n, offset in enumerate(offsets)
        ]
        recording.add(at_s * 1000, group_offsets)
    assert recording.pace() == Pace(10, 160)

"""Finds the age of a share group's oldest unfinished job, for the metrics and for clients.

The age is the time since the job was appended. A record's timestamp does not say how long it has
waited, because its producer can choose any time. The search reads index pages, but no records.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from tidings.engine.cache import Cache
from tidings.engine.calls.base import cursors_of
from tidings.engine.log import Log
from tidings.errors import TidingsError
from tidings.pacing import Pace
from tidings.ports import Clock
from tidings.topics.progress import Progress
from tidings.types import Offset

INDEX_TIMEOUT_S = 1.0
"""How long a call searches the index. The next call continues with the missing ages."""

CACHED_MAX = 20_000
"""The number of append times that are kept."""

_Place = tuple[bytes, int, Offset]
"""A topic id, a partition and an offset."""


class JobAges:
    """Caches when the oldest unfinished jobs were appended."""

    def __init__(self, log: Log, clock: Clock) -> None:
        self._log = log
        self._clock = clock
        self._appended_ms: Cache[_Place, int] = Cache(CACHED_MAX)

    async def of(self, progress: Iterable[Progress]) -> dict[Progress, int]:
        """Return the ages in ms, except those that cannot be found in time, or have no job."""
        times_ms: dict[Progress, int] = {}
        missing: dict[Progress, _Place] = {}
        async for each in Pace().over(progress):
            if each.lag and (place := self._place_of(each)):
                if (time_ms := self._appended_ms.get(place)) is None:
                    missing[each] = place
                else:
                    times_ms[each] = time_ms
        cursors = cursors_of(self._log)
        with suppress(TimeoutError):
            async with asyncio.timeout(INDEX_TIMEOUT_S):
                for each, place in missing.items():
                    with suppress(TidingsError):
                        time_ms = await cursors.appended_ms_at(each.partition, place[2])
                        if time_ms is not None:
                            times_ms[each] = time_ms
                            self._appended_ms.put(place, time_ms, 1)
                    await asyncio.sleep(0)
        now_ms = self._clock.now_ms()
        return {each: max(now_ms - time_ms, 0) for each, time_ms in times_ms.items()}

    def _place_of(self, progress: Progress) -> _Place | None:
        state, name = self._log.state, progress.partition
        if not state.has_partition(name):
            return None
        offset = max(progress.offset, state.log_start_offset(name))
        return state.topics[name.topic].topic_id, name.partition, offset

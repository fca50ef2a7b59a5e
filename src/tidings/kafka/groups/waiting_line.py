"""The fetches that wait for the records of one share partition.

Hundreds of workers may wait for one job. If each new record woke all of them, a job would cost more
with every worker. So a line wakes its fetches in turn, and stops as soon as no record is left. For
the same reason, the line has the only timer for the partition's locks and delays.

A woken fetch may take no record, because its member is at a limit, or because another partition has
filled its response. The line does not wait for that fetch, and goes on to the next ones.
"""

import asyncio
from collections import OrderedDict

from tidings.engine.log import Log
from tidings.kafka.configs.group_configs import GroupSettings
from tidings.kafka.groups.led_partitions import LedPartitions
from tidings.kafka.groups.live_group import loop_now_ms
from tidings.kafka.groups.live_share_partition import LiveSharePartition
from tidings.types import TopicPartition

WOKEN_AT_ONCE_MAX = 32
"""A line wakes one fetch, and twice as many in each further step, up to this number."""


class WaitingLine:
    """Wakes the fetches that wait for a partition. It is the partition's `line` until it closes."""

    def __init__(
        self,
        log: Log,
        partitions: LedPartitions,
        live: LiveSharePartition,
        settings: GroupSettings,
    ) -> None:
        self._log = log
        self._partitions = partitions
        self._live = live
        self._settings = settings
        self._loop = asyncio.get_running_loop()
        self._fetches: OrderedDict[asyncio.Event, None] = OrderedDict()
        # This many fetches at the front have not been woken since the last change.
        self._due_count = 0
        self._width = 1
        self._step: asyncio.Handle | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_ms = 0
        live.line = self
        log.watchers.add(self, [live.name])

    def __len__(self) -> int:
        return len(self._fetches)

    def join(self, wakeup: asyncio.Event, settings: GroupSettings) -> None:
        """Add a fetch that has looked for records. It is woken if some have arrived since then."""
        self._fetches[wakeup] = None
        self._settings = settings
        if not self._is_usable() or self._has_records():
            wakeup.set()
        self._set_timer()

    def leave(self, wakeup: asyncio.Event) -> None:
        """Remove a fetch."""
        del self._fetches[wakeup]

    def close(self) -> None:
        """Stop watching the partition."""
        self._live.line = None
        self._log.watchers.remove(self, [self._live.name])
        for handle in filter(None, (self._step, self._timer)):
            handle.cancel()

    def stir(self, _name: TopicPartition, /) -> None:
        """See `Waiter`."""
        self.wake()

    def wake(self) -> None:
        """See `Line`."""
        self._due_count = len(self._fetches)
        self.resume()

    def resume(self) -> None:
        """See `Line`."""
        if self._step is None:
            self._step = self._loop.call_soon(self._wake_next)

    def _wake_next(self) -> None:
        self._step = None
        self._set_timer()
        if self._is_usable():
            if not self._has_records():
                self._due_count = 0
            elif self._live.reading.locked():
                # That read may take all records. The line is resumed when the read ends.
                return
        count = min(self._width, self._due_count, len(self._fetches))
        if not count:
            self._width = 1
            return
        for _ in range(count):
            wakeup = next(iter(self._fetches))
            self._fetches.move_to_end(wakeup)
            wakeup.set()
        self._due_count -= count
        self._width = min(2 * self._width, WOKEN_AT_ONCE_MAX)
        # The event loop runs the woken fetches before this step.
        self.resume()

    def _is_usable(self) -> bool:
        return self._partitions.is_usable(self._live)

    def _has_records(self) -> bool:
        state, settings = self._log.state, self._settings
        end_of = state.stable_offset if settings.share_reads_committed else state.end_offset
        offset = self._live.partition.first_available(settings.sharing)
        return offset is not None and offset < end_of(self._live.name)

    def _set_timer(self) -> None:
        due_ms = self._live.partition.next_expiry_ms
        if due_ms is None or (self._timer and self._timer_ms <= due_ms):
            return
        if self._timer:
            self._timer.cancel()
        self._timer, self._timer_ms = self._loop.call_at(due_ms / 1000, self._expire), due_ms

    def _expire(self) -> None:
        self._timer = None
        self._live.expire(loop_now_ms(), self._settings.sharing)
        self._set_timer()

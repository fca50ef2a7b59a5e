"""Reserves disk space for deletions, which need space because the journal records them.

Without a reserve, a full disk would stay full. When less than the reserve is free, operations that
consume space permanently are refused. When less than half of it is free, only operations that free
space or drain a queue are accepted, and below an eighth only the former. Each operation declares
its kind (`core.space`), unless its request does.

An order store with a quota is treated like a disk. It fills up while the blob store is down.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import cached_property

import msgspec

from tidings.core.space import Space
from tidings.errors import Unavailable
from tidings.ports import OrderStore, Room, room_of

logger = logging.getLogger(__name__)

RESERVE_BYTES = 64 * 1024 * 1024
"""The size of the reserve: enough for a few index pages, their segments, and the journal entries
written in the meantime.
"""

RESERVE_SHARE = 0.25
"""The maximum fraction of a small disk that is reserved."""

CHECK_INTERVAL_S = 1.0

CHECK_ROUND_TRIPS = 20
CHECK_INTERVAL_S_MAX = 30.0
"""Submissions wait for each measurement, so a slow store is measured only once in this many round
trips, but at least this often.
"""

CHECK_SHARE = 0.1
"""The fraction of the reserve that may be written before free space is measured again."""

RECOVERY_LOG_DELAY_S = 60.0
"""How long enough space must be available before the end of a shortage is logged. Without this
delay, a nearly full disk would flood the log.
"""

_REFUSED = (
    frozenset[Space](),
    frozenset({Space.LASTING}),
    frozenset({Space.LASTING, Space.PASSING}),
    frozenset({Space.LASTING, Space.PASSING, Space.DRAINING}),
)
"""The kinds of operations that are rejected at each degree of shortage."""

_DIVISORS = (1, 2, 8)
"""Each further degree of shortage begins when less than the reserve, divided by this, is free."""

_CONSEQUENCES = (
    "",
    "new records and topics are refused",
    "all writes but deletions and the progress of share groups are refused",
    "all writes but deletions are refused, and share groups deliver nothing",
)


class _Shortfall(msgspec.Struct, frozen=True):
    place: str
    remedy: str


_DISK = _Shortfall("disk", "free some space, or delete records or topics")
_QUOTA = _Shortfall(
    "order store",
    "check that the blob store accepts writes and etcd compacts, then defragment etcd or raise its "
    "quota",
)


class Reserve:
    """Decides whether there is enough disk space to accept operations."""

    def __init__(self, store: OrderStore) -> None:
        self._store = store
        self.size_bytes = RESERVE_BYTES
        self.disk: Room | None = None
        """The latest measurement, if the blobs share the order store's disk."""
        self.on_shortage: Callable[[], object] = lambda: None
        """Called when a shortage begins."""
        # The size of the copy in progress, and the free space before it.
        self._lent_bytes = self._free_before_bytes = 0
        self._shortfall = _DISK
        # An index into `_REFUSED`.
        self._shortage = 0
        # The worst shortage logged since the last recovery, and when space was last short.
        self._logged_shortage = 0
        self._short_s = 0.0
        # When free space was measured (loop time), and how much was written since.
        self._looked_s = -CHECK_INTERVAL_S
        self._taken_bytes = 0
        self._interval_s = CHECK_INTERVAL_S

    @property
    def is_short(self) -> bool:
        """Whether free disk space has fallen below the reserve."""
        return self._shortage > 0

    def has_room_for(self, size_bytes: int) -> bool:
        """Account for bytes about to be written; return False if disk space may be low.

        In that case, call `look` and then `refusal_of`.
        """
        self._taken_bytes += size_bytes
        is_soon = self._loop.time() - self._looked_s < self._interval_s
        is_little = self._taken_bytes < CHECK_SHARE * self.size_bytes
        return is_soon and is_little and not self._shortage

    async def look(self) -> None:
        """Measure the free disk space if it may have changed since the last measurement.

        Raises:
            Unavailable: The store did not report its free space.
        """
        if not self.has_room_for(0):
            await self.measure()

    @cached_property
    def _loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    async def measure(self) -> Room | None:
        """Measure the free disk space now.

        Raises:
            Unavailable: The store did not report its free space.
        """
        now = self._loop.time()
        # Also if the store fails, or every submission would wait for its timeout once more.
        self._looked_s, self._taken_bytes = now, 0
        room = await room_of(self._store)
        slow_s = min(CHECK_ROUND_TRIPS * (self._loop.time() - now), CHECK_INTERVAL_S_MAX)
        self._interval_s = max(CHECK_INTERVAL_S, slow_s)
        if room is not None:
            self._shortfall = _QUOTA if room.is_quota else _DISK
            self.size_bytes = min(RESERVE_BYTES, int(RESERVE_SHARE * room.total_bytes))
            self.disk = None if room.is_quota else room
            returned_bytes = min(room.free_bytes + self._lent_bytes, self._free_before_bytes)
            free_bytes = max(room.free_bytes, returned_bytes)
            was_short = self.is_short
            self._shortage = sum(free_bytes < self.size_bytes // divisor for divisor in _DIVISORS)
            self._log_change(room, now)
            if self.is_short and not was_short:
                self.on_shortage()
        return room

    @contextmanager
    def lending(self, size_bytes: int) -> Iterator[None]:
        """Count the space of a copy as free, because its original is deleted within the block.

        Otherwise each copy on a disk that has just recovered would make it refuse writes again.
        """
        self._lent_bytes = size_bytes
        self._free_before_bytes = self.disk.free_bytes if self.disk else 0
        try:
            yield
        finally:
            self._lent_bytes = 0

    async def check(self, size_bytes: int) -> None:
        """Check that there is disk space for permanent blobs written outside of any operation.

        Raises:
            Unavailable: The blobs would use up reserved space, or the store did not respond.
        """
        room = await self.measure()
        if room and not room.is_quota and room.free_bytes - size_bytes < self.size_bytes:
            raise self._refusal()

    def _log_change(self, room: Room, now: float) -> None:
        if self.is_short:
            self._short_s = now
        if self._shortage > self._logged_shortage:
            self._logged_shortage = self._shortage
            logger.warning(
                "the %s is nearly full, so %s: %d bytes are free, and the last %d are reserved "
                "for deletions; %s",
                self._shortfall.place,
                _CONSEQUENCES[self._shortage],
                room.free_bytes,
                self.size_bytes,
                self._shortfall.remedy,
            )
        elif self._logged_shortage and now - self._short_s >= RECOVERY_LOG_DELAY_S:
            self._logged_shortage = 0
            logger.info(
                "the %s has space again, and all writes are accepted", self._shortfall.place
            )

    def refusal_of(self, spaces: Iterable[Space]) -> Unavailable | None:
        """Return an error if there is not enough disk space for such operations, else None."""
        return None if _REFUSED[self._shortage].isdisjoint(spaces) else self._refusal()

    def _refusal(self) -> Unavailable:
        return Unavailable(
            f"the {self._shortfall.place} is nearly full, and its last {self.size_bytes} bytes "
            f"are reserved for deletions: {self._shortfall.remedy}"
        )

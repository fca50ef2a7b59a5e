"""The disk space that a copy of live records takes until the originals are deleted."""

import asyncio
import sys
from collections.abc import Awaitable, Callable
from typing import TypeVar

from tidings.engine.settings import Settings
from tidings.engine.upkeep.delete_delay import DeleteDelay
from tidings.engine.write.reserve import Reserve
from tidings.ports import BlobStore, PackedBlobStore

T = TypeVar("T")

YIELD_MIN = 1 / 20
"""Even on a full disk, a copy must free this fraction of its size."""

AMPLE_RESERVES = 2
"""Space is tight while less than this multiple of the reserve is free."""

JOURNAL_SHARE = 1 / 8
"""The part of the reserve that copies leave to the journal, which must record them."""

UNRELEASED_SHARE = 1 / 4
"""While space is tight, the part of the reserve that extents may take between two waits."""

RELEASE_ROUNDS = 3
"""The number of rounds in which the collector releases and deletes the originals of an extent."""

SHRINK_STEPS_MAX = 64
"""The maximum number of steps in one call to `shrink_packs`, enough for a pack of small blobs."""


class Workspace:
    """Admits one copy at a time. Stores without a disk always have room."""

    def __init__(
        self, reserve: Reserve, blobs: BlobStore, delay: DeleteDelay, settings: Settings
    ) -> None:
        self._reserve = reserve
        self._blobs = blobs
        self._delay = delay
        self._release_s = RELEASE_ROUNDS * settings.collect_interval_s
        # The size of the extents since the last wait for the collector.
        self._unreleased_bytes = 0
        self.waiting_count = 0
        """The number of extents that wait for the originals of earlier ones to be deleted."""
        self.lock = asyncio.Lock()
        """Held from the planning of a copy to its end."""

    @property
    def is_disk(self) -> bool:
        """Whether the blobs are on a disk whose free space is known, as in a data folder."""
        return self._reserve.disk is not None

    async def measure(self) -> None:
        """Measure the disk for `is_tight`.

        Raises:
            Unavailable: The store did not report its free space.
        """
        # Before the first look, it is not known whether there is a disk.
        await (self._reserve.measure() if self.is_disk else self._reserve.look())

    async def spare_bytes(self) -> int:
        """Measure the disk, and return the size of the largest copy that fits.

        Raises:
            Unavailable: The store did not report its free space.
        """
        if self.is_disk:
            await self._reserve.measure()
        return self._room_bytes(may_use_reserve=True)

    def _room_bytes(self, *, may_use_reserve: bool) -> int:
        if (disk := self._reserve.disk) is None:
            return sys.maxsize
        if not may_use_reserve:
            return disk.free_bytes - self._reserve.size_bytes
        journal_bytes = int(JOURNAL_SHARE * self._reserve.size_bytes)
        return max(disk.free_bytes - journal_bytes, disk.free_bytes // 2)

    def is_tight(self, size_bytes: int = 0) -> bool:
        """Whether space is tight once `size_bytes` are added to the last measurement."""
        disk, ample_bytes = self._reserve.disk, AMPLE_RESERVES * self._reserve.size_bytes
        return disk is not None and disk.free_bytes - size_bytes < ample_bytes

    async def admit_extent(self, size_bytes: int, *, may_use_reserve: bool) -> bool:
        """Return whether there is room for a new extent, whose originals the collector deletes.

        If space is tight, first wait until the collector has had time to follow.

        Raises:
            Unavailable: The store did not report its free space.
        """
        await self.measure()
        is_ahead = self._unreleased_bytes + size_bytes > UNRELEASED_SHARE * self._reserve.size_bytes
        if is_ahead and self.is_tight(size_bytes):
            self._unreleased_bytes = 0
            self.waiting_count += 1
            try:
                await asyncio.sleep(self._release_s)
            finally:
                self.waiting_count -= 1
            await self.measure()
        if size_bytes > self._room_bytes(may_use_reserve=may_use_reserve):
            return False
        self._unreleased_bytes += size_bytes
        return True

    async def copy(
        self,
        size_bytes: int,
        store: Callable[[], Awaitable[T]],
        delete_originals: Callable[[], Awaitable[None]],
    ) -> T:
        """Return the result of `store`, which is true if its copy has taken effect.

        If space is tight, the originals are deleted at once, and not in the collector's next round.
        """
        if not self.is_tight(size_bytes) or self._delay.current_s:
            return await store()
        with self._reserve.lending(size_bytes):
            if result := await store():
                await delete_originals()
                await self.shrink_packs(1 / (1 + YIELD_MIN))
        return result

    async def shrink_packs(self, live_share: float) -> bool:
        """Free the space that deleted blobs still take; return whether there was any progress."""
        steps = 0
        while isinstance(self._blobs, PackedBlobStore) and steps < SHRINK_STEPS_MAX:
            if not await self._blobs.shrink(live_share, await self.spare_bytes()):
                break
            steps += 1
        return steps > 0

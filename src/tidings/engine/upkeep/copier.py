"""The part of the executor that writes copies of live records: rewritten pages and extents.

It writes one copy at a time, so no two are admitted against the same free bytes. While space is
tight, the originals of a copy are deleted before the next one begins.

    V9  a copy is checked against the state after its blob number is reserved, and then leaves out
        the batches that an erasure pass would miss. A pass begins by dooming the numbers that other
        nodes have reserved for copies (X1), and waits for the copy of its own node. So a copy
        either takes effect before the pass looks, or knows every deletion that preceded the pass.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import cache
from typing import NamedTuple

from tidings.core.entry import BlobRange, CompactRecords, RewritePage
from tidings.core.extents import GATHERED
from tidings.core.rewriting import MERGED
from tidings.engine.upkeep.delete_delay import DeleteDelay
from tidings.engine.upkeep.free_space import AMPLE_RESERVES, YIELD_MIN, FreeSpace, Gain
from tidings.engine.upkeep.jobs import Outcome, Report
from tidings.engine.write.lane import Lane
from tidings.engine.write.reserve import Reserve
from tidings.ports import BlobStore, PackedBlobStore

COPIED = ".copied"
"""The origin suffix of copies that are neither merged nor gathered."""

UNRELEASED_SHARE = 1 / 4
"""While space is tight, the part of the reserve that new extents may take between two waits."""

SHRINK_STEPS_MAX = 64
"""The maximum number of steps in one call to `shrink_packs`, enough for a pack of small blobs."""


class Copy(NamedTuple):
    """A copy that a job wants to write."""

    size_bytes: int
    gain: Gain
    origin_suffix: str
    load: Callable[[], Awaitable[None]]
    """Reads the records, once the copy is admitted."""
    build: Callable[[], Awaitable[RewritePage | CompactRecords | None]]
    """Returns the operation for the current state, or None if the copy is stale (V9)."""


Prepare = Callable[[FreeSpace], Awaitable[Copy | Report]]
"""Plans a copy for the free space, or reports why there is none."""


def is_copy(numbers: BlobRange) -> bool:
    """Whether blob numbers belong to the copies of any node."""
    return numbers.origin.endswith((COPIED, MERGED, GATHERED))


class Copier:
    """Admits and writes the copies of one node."""

    def __init__(
        self,
        incarnation: str,
        new_lane: Callable[[str], Lane],
        reserve: Reserve,
        blobs: BlobStore,
        delay: DeleteDelay,
        *,
        delete_originals: Callable[[], Awaitable[None]],
        await_space: Callable[[], Awaitable[None]],
    ) -> None:
        """`new_lane` takes an origin suffix. `await_space` returns once reclaiming has followed."""
        self._incarnation = incarnation
        # Created on first use, because every lane observes every entry.
        self.lane = cache(new_lane)
        self._reserve = reserve
        self._blobs = blobs
        self._delay = delay
        self._delete_originals = delete_originals
        self._await_space = await_space
        self._lock = asyncio.Lock()
        self._has_looked = False
        # The size of the new extents since the last wait for space.
        self._unreleased_bytes = 0

    @property
    def space(self) -> FreeSpace:
        """The latest measurement."""
        reserve, disk = self._reserve, self._reserve.disk
        return FreeSpace(disk.free_bytes if disk else None, reserve.size_bytes, reserve.is_short)

    @property
    def was_tight(self) -> bool:
        """Whether space was tight or short at the latest measurement. This is cheap."""
        reserve, disk = self._reserve, self._reserve.disk
        return disk.free_bytes < AMPLE_RESERVES * reserve.size_bytes if disk else reserve.is_short

    async def measure(self) -> FreeSpace:
        """Measure the disk, if there is one.

        Raises:
            Unavailable: The store did not report its free space.
        """
        if self._reserve.disk is not None:
            await self._reserve.measure()
        elif not self._has_looked:
            await self._reserve.look()
            self._has_looked = True
        return self.space

    async def write(self, prepare: Prepare) -> Report:
        """Wait for the running copy, then plan another one, and write it if it fits.

        The outcome of a copy is DONE, NO_ROOM, or WAITING if it was stale.

        Raises:
            Unavailable, Indeterminate, Corrupt: A store failed, or the originals have moved.
        """
        async with self._lock:
            space = await self.measure()
            copy = await prepare(space)
            if isinstance(copy, Report):
                return copy
            if copy.size_bytes > space.room_bytes(copy.gain):
                return Report(Outcome.NO_ROOM, copy.size_bytes)
            await copy.load()
            if not space.is_tight(copy.size_bytes) or self._delay.current_s:
                return await self._store(copy)
            with self._reserve.lending(copy.size_bytes):
                report = await self._store(copy)
                if report.blob:
                    await self._delete_originals()
                    await self._shrink_packs(YIELD_MIN)
            return report

    async def write_new_extent(self, copy: Copy) -> Report:
        """Like `write`, for an extent whose originals may be in pages, which take longer to free.

        If space is tight, first let reclaiming catch up with the earlier extents.
        """
        space = await self.measure()
        is_ahead = self._unreleased_bytes + copy.size_bytes > UNRELEASED_SHARE * space.reserve_bytes
        lacks_room = self._unreleased_bytes and copy.size_bytes > space.room_bytes(copy.gain)
        if (is_ahead or lacks_room) and space.is_tight(copy.size_bytes):
            self._unreleased_bytes = 0
            await self._await_space()

        async def prepared(_: FreeSpace) -> Copy:
            return copy

        report = await self.write(prepared)
        self._unreleased_bytes += copy.size_bytes if report.blob else 0
        return report

    async def _store(self, copy: Copy) -> Report:
        blob = await self.lane(copy.origin_suffix).submit_copy(copy.build)
        return Report(Outcome.DONE if blob else Outcome.WAITING, copy.size_bytes, blob)

    async def shrink_packs(self, yield_min: float) -> Report:
        """Free the space that deleted blobs still take."""
        async with self._lock:
            return Report(Outcome.DONE if await self._shrink_packs(yield_min) else Outcome.WAITING)

    async def _shrink_packs(self, yield_min: float) -> bool:
        steps = 0
        while isinstance(self._blobs, PackedBlobStore) and steps < SHRINK_STEPS_MAX:
            room_bytes = (await self.measure()).room_bytes()
            if not await self._blobs.shrink(1 / (1 + yield_min), room_bytes):
                break
            steps += 1
        return steps > 0

    async def wait_for_running_copy(self) -> None:
        """Return once the copy that this node is writing has ended."""
        async with self._lock:
            return

    def is_own(self, numbers: BlobRange) -> bool:
        """Whether blob numbers belong to this run of this node."""
        return numbers.origin.startswith(f"{self._incarnation}.")

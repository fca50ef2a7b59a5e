"""The interface for reading many partitions: a caller names positions and limits, and gets batches.

A cursor makes one pass over partitions, in the caller's order. Because it knows the positions that
follow, the partitions share their walk through the index, and a remote store is read for several
of them at once. The cursor also yields to other tasks, and says when its pass should end.

    cursor = cursors.open(ReadPlan(len(positions), positions.__getitem__, size_bytes_max=MIB))
    for place, position in enumerate(positions):
        if not cursor.is_full:
            batches = await cursor.read(place, position)
            await cursor.note_taken(size_of_batches(batches))

Nothing suspends if there are few partitions, and their batches are in memory.
"""

import asyncio
import math
import sys
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from itertools import batched, chain, islice
from typing import Final

import msgspec

from tidings.engine.read.batches import Position, RecordBatch, size_of_batches
from tidings.engine.read.reader import Reader
from tidings.engine.read.remote.background_reads import BackgroundReads
from tidings.engine.read.remote.streams import STREAMS_PER_TURN
from tidings.engine.read.shared_searches import TIME_SEARCHES_MAX
from tidings.engine.settings import MIB
from tidings.pacing import run_concurrently, slices
from tidings.types import Offset, TopicPartition

__all__ = ["Cursor", "Cursors", "Position", "ReadPlan", "RecordBatch", "size_of_batches"]

ANNOUNCED_MAX: Final = 64
"""The maximum number of partitions that are read while a cursor waits for an earlier one."""

BYTES_PER_TURN: Final = 2 * MIB
"""The size of the records that a caller takes before it lets other tasks run."""

CONCURRENT_SEARCHES_MAX: Final = 32
"""The number of partitions that one caller searches by time at once, on a remote store."""


class ReadPlan(msgspec.Struct, frozen=True):
    """The partitions of one pass, and its limits."""

    count: int
    position_at: Callable[[int], Position | None]
    """Returns the position at a place below `count`, or None if that partition will not be read."""
    later: Callable[[], Iterable[Position | None]] = tuple
    """Returns the positions that only the next passes will read."""
    size_bytes_max: int = sys.maxsize
    reading_s_max: float = math.inf
    """The limits of the whole pass."""
    joins: bool = False
    """Whether the caller accepts joined batches; see `Reader.fetch`."""
    waits: bool = True
    """Otherwise a slow read continues in the background; see `Cursor.loading`. Requires `joins`."""
    is_depth_first: bool = False
    """Whether the caller reads each partition to its end before it begins the next one."""

    def positions_after(self, place: int) -> Iterator[Position | None]:
        """Yield the other positions, in the order of their turns."""
        yield from map(self.position_at, range(place + 1, self.count))
        yield from self.later()
        yield from map(self.position_at, range(place))


class Cursor:
    """One pass over partitions. This kind waits for each read."""

    def __init__(self, cursors: Cursors, reader: Reader, plan: ReadPlan) -> None:
        self._held = cursors.held
        self._reader = reader
        self._plan = plan
        self._loop = asyncio.get_running_loop()
        self._deadline_s = self._loop.time() + plan.reading_s_max
        self.left_bytes = self._paused_at_bytes = plan.size_bytes_max
        self.has_batch = False
        """Whether the caller has taken any bytes."""
        self.is_full = False
        """Whether the caller should leave the remaining partitions to its next pass."""
        self.loading: dict[TopicPartition, bool] = {}
        """The partitions that were left out because their records are read in the background.

        Their watchers are woken when such a read ends. A value is False if there was no room for
        the read.
        """
        self._announced_end = 0

    @property
    def is_overdue(self) -> bool:
        """Whether the pass has exceeded its time."""
        return self._loop.time() > self._deadline_s

    async def read(
        self,
        place: int,
        position: Position,
        *,
        room_bytes: int = sys.maxsize,
        may_exceed: bool = True,
    ) -> Sequence[RecordBatch]:
        """Return the batches at a position, within its limit and that of the pass.

        `room_bytes` is a further limit. See `Reader.fetch` for `may_exceed`, and for the errors.
        """
        name, offset, size_bytes = position
        room_bytes = min(room_bytes, self.left_bytes)
        size_bytes, joins = max(0, min(size_bytes, room_bytes)), self._plan.joins
        if not (size_bytes or may_exceed):
            return ()
        if joins and size_bytes and (held := self._held(name, offset, size_bytes)):
            return held
        if self._plan.is_depth_first:
            await self._reader.walks.walk_depth_first(position, self._plan.positions_after(place))
        else:
            _share_walk(self._reader, self._plan, place, position)
        if joins and size_bytes and self._announced_end <= place + 1:
            self._announce(place + 1, room_bytes - size_bytes)
        return await self._reader.fetch_current(
            name, offset, size_bytes, joins=joins, may_exceed=may_exceed
        )

    async def read_offsets(
        self, place: int, position: Position, offset_count: int, *, may_exceed: bool
    ) -> Sequence[RecordBatch]:
        """Like `read`, but end with the batch that brings the result to a number of offsets."""
        # The limit in bytes is far above what these offsets need.
        _share_walk(self._reader, self._plan, place, position._replace(size_bytes_max=0))
        return await self._read_offsets(position, offset_count, may_exceed=may_exceed)

    async def read_ahead(self, position: Position, offset_count: int) -> Sequence[RecordBatch]:
        """Like `read_offsets`, for a later pass. Return nothing if a party should find them."""
        reader = self._reader
        if reader.needs_party(*position[:2]) and reader.walks.had_party(position.name.topic):
            return ()
        return await self._read_offsets(position, offset_count, may_exceed=False)

    async def _read_offsets(
        self, position: Position, offset_count: int, *, may_exceed: bool
    ) -> Sequence[RecordBatch]:
        name, offset, size_bytes_max = position
        size_bytes = await self._reader.size_of_fetch(name, offset, size_bytes_max, offset_count)
        if not size_bytes or (size_bytes > size_bytes_max and not may_exceed):
            return ()
        return await self._reader.fetch_current(name, offset, size_bytes)

    async def note_taken(self, size_bytes: int, *, is_enough: bool = False) -> None:
        """Count what the caller has used of the last read. Other tasks may run meanwhile.

        With `is_enough`, the caller would rather end the pass than wait for further reads.
        """
        if self.has_batch:
            self.is_full = is_enough or self.is_overdue
        await self._count(size_bytes)

    async def _count(self, size_bytes: int) -> None:
        self.has_batch |= size_bytes > 0
        self.left_bytes -= size_bytes
        if self._paused_at_bytes - self.left_bytes > BYTES_PER_TURN:
            self._paused_at_bytes = self.left_bytes
            await asyncio.sleep(0)

    def _announce(self, first: int, left_bytes: int) -> None:
        """Have the partitions from a place on read, as far as their limits fit into a size."""
        for place in range(first, min(first + ANNOUNCED_MAX, self._plan.count)):
            if left_bytes <= 0:
                break
            self._announced_end = place + 1
            if position := self._plan.position_at(place):
                name, offset, size_bytes_max = position
                self._reader.expect(name, offset, min(size_bytes_max, left_bytes))
                left_bytes -= size_bytes_max


class _BackgroundCursor(Cursor):
    """A pass that returns what is in memory, and has everything else read in the background.

    It is never full, because each partition needs its read to begin.
    """

    def __init__(
        self, cursors: Cursors, reader: Reader, plan: ReadPlan, reads: BackgroundReads
    ) -> None:
        super().__init__(cursors, reader, plan)
        self._reads = reads
        self._has_begun = False
        self._unpaused_count = 0
        # The position of the last read, if it had a result, and whether that was in memory.
        self._last: tuple[Position, bool] | None = None

    async def read(
        self,
        place: int,
        position: Position,
        *,
        room_bytes: int = sys.maxsize,
        may_exceed: bool = True,
    ) -> Sequence[RecordBatch]:
        """See `Cursor`."""
        name, offset, size_bytes = position
        size_bytes, reads = max(0, min(size_bytes, room_bytes, self.left_bytes)), self._reads
        self._last = None
        if size_bytes and (held := self._held(name, offset, size_bytes)):
            self._last = position, True
            return held
        if not self._reader.has_offset(name, offset):
            # Only the order store can confirm that the offset is out of range.
            return await super().read(place, position, room_bytes=room_bytes, may_exceed=may_exceed)
        if room_count := reads.room_count:
            # The runs of further members would be evicted before their reads begin.
            _share_walk(self._reader, self._plan, place, position, 2 * room_count)
        batches = reads.poll(name, offset, size_bytes) if size_bytes or may_exceed else None
        self._last = position, False
        return batches or ()

    async def note_taken(self, size_bytes: int, *, is_enough: bool = False) -> None:
        """See `Cursor`."""
        del is_enough
        if self._last and not size_bytes:
            position, is_held = self._last
            if is_held:
                self._reads.put_back(position.name, position.offset)
            else:
                self._begin_read(position)
        await self._count(size_bytes)
        self._unpaused_count += 1
        if self._unpaused_count == STREAMS_PER_TURN:
            self._unpaused_count = 0
            await asyncio.sleep(0)

    def _begin_read(self, position: Position) -> None:
        name, offset, size_bytes = position
        # One read may exceed the limits if the pass has nothing else, so that it makes progress.
        is_urgent = not (self._has_begun or self.has_batch)
        self.loading[name] = is_urgent or not self._reads.lacks_room(name, offset)
        size_bytes = max(0, min(size_bytes, self._plan.size_bytes_max))
        self._has_begun |= self._reads.begin(name, offset, size_bytes, is_urgent=is_urgent)


class Cursors:
    """Opens the cursors of a node, and prepares their next passes."""

    def __init__(self, reader: Reader, background_reads: BackgroundReads | None = None) -> None:
        self._reader = reader
        self.background_reads = background_reads
        self.note_sent = reader.note_sent
        """See `Reader.note_sent`."""
        self.prefetch = reader.prefetch
        """Like `expect`, for a single position."""

    def open(self, plan: ReadPlan) -> Cursor:
        """Begin a pass."""
        if plan.waits or self.background_reads is None:
            return Cursor(self, self._reader, plan)
        return _BackgroundCursor(self, self._reader, plan, self.background_reads)

    def held(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int
    ) -> list[RecordBatch] | None:
        """Return the joined batches at a position if they are in memory, otherwise None."""
        batches = self._reader.held(name, offset, size_bytes_max, joins=True)
        if batches and self.background_reads:
            self.background_reads.note_held(name, offset)
        return batches

    async def align(self, positions: Iterable[Position | None]) -> None:
        """Name all positions of a consumer before a pass, so that its partitions stay together."""
        if self.background_reads:
            await self.background_reads.align(positions)

    async def expect(self, positions: Callable[[], Iterable[Position]], count: int) -> None:
        """Read `count` positions of a consumer's next pass, while it handles the last one."""
        if self.background_reads or not count:
            # Each stream of a remote store reads ahead by itself.
            return
        first = [*islice(positions(), count)]
        plan = ReadPlan(
            len(first), first.__getitem__, lambda: islice(positions(), count, None), joins=True
        )
        async for chunk in slices(enumerate(first)):
            for place, position in chunk:
                _share_walk(self._reader, plan, place, position)
                self.prefetch(*position)

    async def search_by_time[T](
        self,
        items: Iterable[T],
        time_of: Callable[[T], tuple[TopicPartition, int] | None],
        search: Callable[[T], Awaitable[object]],
    ) -> None:
        """Call `search` for each item, so that their calls of `Log.batch_for_time` share pages.

        `time_of` returns the partition and the timestamp of an item, if it will look one up. On a
        remote store the searches run concurrently, or their round trips could outlast a timeout.
        """
        concurrent_max = CONCURRENT_SEARCHES_MAX if self.background_reads else 1
        for group in batched(items, TIME_SEARCHES_MAX, strict=False):
            if len(group) > 1:
                await self._reader.searches.search_by_time(filter(None, map(time_of, group)))
            await run_concurrently(group, search, concurrent_max)

    async def appended_ms_at(self, name: TopicPartition, offset: Offset) -> int | None:
        """Return the append time of the first batch from an offset on, without reading records.

        See `Reader.fetch` for the errors.
        """
        entry = await self._reader.entry_at(name, offset)
        return entry.appended_ms if entry else None


def _share_walk(
    reader: Reader, plan: ReadPlan, place: int, position: Position, count_max: int | None = None
) -> None:
    """Form a party of the partitions from a place on, unless the position there needs none."""
    if reader.needs_party(position.name, position.offset, joins=plan.joins):
        members = islice(chain([position], plan.positions_after(place)), count_max)
        reader.form_party(members, joins=plan.joins)

"""Reads as many batches as a member of a share group can acquire, and cuts its records out of them.

A ShareFetch request allows 50 MiB by default, but only 500 records. A worker of a queue takes one
record, which may have arrived in a batch of a megabyte.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import NamedTuple

import msgspec

from tidings.core.extents import Extent
from tidings.core.partition import Partition
from tidings.core.sharing import Acquired
from tidings.engine.cache import Cache
from tidings.engine.log import Log
from tidings.engine.read.cursor import Cursor, Position, RecordBatch, size_of_batches
from tidings.errors import InvalidRequest, OffsetOutOfRange
from tidings.protocol.batches.compression import TooManyBytes
from tidings.protocol.batches.record_batch import is_compressed, read_header
from tidings.protocol.batches.slices import IndexedBatch
from tidings.topics.share_documents import ShareKey
from tidings.topics.workers import Workers
from tidings.types import Offset, TopicPartition

BATCHES_MAX = 1000
"""No further read begins once the result has this many batches."""

KEPT_BYTES_MAX = 32 * 1024 * 1024
"""The total size of the batches that are kept, because only a part of their records was needed."""

KEPT_BATCHES_MAX = 8
"""How many are kept for one share partition. Its retries come from other batches than new jobs."""

ON_LOOP_RECORDS_MAX = 1000
ON_LOOP_BYTES_MAX = 256 * 1024
"""A batch with more records, or more bytes to decompress, is indexed on a thread."""

_last_offset_of = attrgetter("last_offset")


class Turn(NamedTuple):
    """A partition, and its place in the pass of a request."""

    name: TopicPartition
    cursor: Cursor
    place: int


class _Kept(msgspec.Struct):
    batch: RecordBatch
    origin: Partition
    """The state has new partitions after the order store has gone back."""
    extents: tuple[Extent, ...]
    index: IndexedBatch | None = None

    def is_current(self, partition: Partition) -> bool:
        is_compacted = self.batch.base_offset < partition.compacted_offset
        return self.origin is partition and (not is_compacted or self.extents is partition.extents)

    @property
    def size_bytes(self) -> int:
        return len(self.batch.data) + (self.index.size_bytes if self.index else 0)


class ShareReader:
    """Reads and decodes each batch once, even if members take its records one at a time."""

    def __init__(self, log: Log, workers: Workers) -> None:
        self._log = log
        self._workers = workers
        self._kept: Cache[ShareKey, list[_Kept]] = Cache(KEPT_BYTES_MAX)

    async def read(
        self, key: ShareKey, turn: Turn, offsets: range, size_bytes_max: int
    ) -> list[RecordBatch]:
        """Return batches from the first offset on, with about as many records as offsets.

        The result is empty if that offset was just deleted. See `Log.fetch` for the errors.
        """
        partition = self._log.state.partitions[turn.name]
        # The batches are as current as the partition was before they were read.
        new_kept = partial(_Kept, origin=partition, extents=partition.extents)
        offset, batches = offsets[0], []
        for kept in self._kept.get(key) or ():
            batch = kept.batch
            if batch.base_offset <= offset <= batch.last_offset and kept.is_current(partition):
                if offsets[-1] <= batch.last_offset or len(batch.data) >= size_bytes_max:
                    return [batch]
                offset, batches = batch.last_offset + 1, [batch]
                break
        await _read(turn, range(offset, offsets.stop), size_bytes_max, batches)
        if batches and offset <= batches[-1].last_offset > batches[-1].base_offset:
            last = batches[-1]
            if last.base_offset < offsets[0] or last.last_offset > offsets[-1]:
                self._keep(key, new_kept(last))
        return batches

    def _keep(self, key: ShareKey, newest: _Kept) -> None:
        recent, size_bytes = [newest], newest.size_bytes
        for kept in (self._kept.get(key) or [])[: KEPT_BATCHES_MAX - 1]:
            is_other = kept.batch.base_offset != newest.batch.base_offset
            if is_other and size_bytes + kept.size_bytes <= KEPT_BYTES_MAX // 4:
                recent.append(kept)
                size_bytes += kept.size_bytes
        self._kept.put(key, recent, size_bytes)

    def forget(self, key: ShareKey) -> None:
        """Drop the batches of a share partition that has nothing left to deliver."""
        self._kept.drop(key)

    async def record_ranges(
        self, key: ShareKey, batch: RecordBatch, from_offset: int
    ) -> Iterator[tuple[int, int]]:
        """Return the first and last offset of each range of a batch that compaction has left."""
        base = batch.base_offset
        if (index := await self._index_of(key, batch)) is None:
            return iter([(base, batch.last_offset)])
        return ((base + low, base + high) for low, high in index.delta_ranges(from_offset - base))

    async def only(
        self, key: ShareKey, batches: Sequence[RecordBatch], acquired: Sequence[Acquired]
    ) -> list[RecordBatch]:
        """Return batches with these records, and no others."""
        ranges: dict[int, list[tuple[int, int]]] = {}
        for first, last, _ in acquired:
            place = bisect_left(batches, first, key=_last_offset_of)
            base = batches[place].base_offset
            ranges.setdefault(place, []).append((first - base, last - base))
        own: list[RecordBatch] = []
        for place, deltas in ranges.items():
            batch = batches[place]
            is_whole = deltas == [(0, batch.last_offset - batch.base_offset)]
            own.append(batch if is_whole else await self._slice(key, batch, deltas))
        return own

    async def _slice(
        self, key: ShareKey, batch: RecordBatch, deltas: list[tuple[int, int]]
    ) -> RecordBatch:
        if (index := await self._index_of(key, batch)) is None:
            return batch
        records, count = index.records_in(deltas)
        if count == read_header(batch.data).record_count:
            return batch
        # Compression takes time, but a slice must not be larger than its batch.
        build = partial(index.slice, records, count, compresses=len(records) > len(batch.data))
        is_slow = len(records) > len(batch.data) and len(records) > ON_LOOP_BYTES_MAX // 8
        data = await self._workers.run(build) if is_slow else build()
        return msgspec.structs.replace(batch, data=data)

    async def _index_of(self, key: ShareKey, batch: RecordBatch) -> IndexedBatch | None:
        """Return None if the batch cannot be decoded. The member then gets all of it."""
        kept = next((kept for kept in self._kept.get(key) or () if kept.batch is batch), None)
        if kept is not None and kept.index is not None:
            return kept.index
        try:
            index = await self._build_index(batch.data)
        except InvalidRequest:
            return None
        if kept is not None:
            kept.index = index
            self._keep(key, kept)
        return index

    async def _build_index(self, data: bytes) -> IndexedBatch:
        is_large = is_compressed(data) and len(data) > ON_LOOP_BYTES_MAX
        if not is_large and read_header(data).record_count <= ON_LOOP_RECORDS_MAX:
            with suppress(TooManyBytes):
                return IndexedBatch(data, ON_LOOP_BYTES_MAX)
        return await self._workers.run(partial(IndexedBatch, data))


def containing(batches: Sequence[RecordBatch], acquired: Sequence[Acquired]) -> list[RecordBatch]:
    """Return the whole batches that contain any of these records."""
    places = (bisect_left(batches, run.first, key=_last_offset_of) for run in acquired)
    return [batches[place] for place in dict.fromkeys(places)]


async def _read(
    turn: Turn, offsets: range, size_bytes_max: int, batches: list[RecordBatch]
) -> None:
    """Add batches to a list. Only its first may exceed the size."""
    offset, record_count, offsets_per_record = Offset(offsets.start), len(offsets), 1
    size_bytes_max -= size_of_batches(batches)
    with suppress(OffsetOutOfRange):
        while record_count > 0 and len(batches) < BATCHES_MAX:
            span = offsets_per_record * record_count
            position = Position(turn.name, offset, size_bytes_max)
            read = await turn.cursor.read_offsets(
                turn.place, position, span, may_exceed=not batches
            )
            if not read:
                break
            batches += read
            if read[-1].last_offset + 1 < offset + span:
                break
            # The index counts offsets, but markers and compacted offsets have no record to deliver.
            headers = (read_header(batch.data) for batch in read)
            record_count -= sum(header.record_count for header in headers if not header.is_control)
            size_bytes_max -= size_of_batches(read)
            offset, offsets_per_record = Offset(read[-1].last_offset + 1), 2 * offsets_per_record

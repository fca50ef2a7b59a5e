"""Reads as many batches as a member of a share group can acquire, and cuts its records out of them.

A ShareFetch request allows 50 MiB by default, but only 500 records. A worker of a queue takes one
record, which may have arrived in a batch of a megabyte.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from operator import attrgetter

import msgspec

from tidings.core.sharing import Acquired
from tidings.engine.cache import Cache
from tidings.engine.log import Log
from tidings.engine.read.cursor import Position, RecordBatch
from tidings.errors import InvalidRequest, OffsetOutOfRange
from tidings.kafka.groups.share_read_ahead import Origin, ShareReadAhead, Turn
from tidings.protocol.batches.compression import TooManyBytes
from tidings.protocol.batches.record_batch import is_compressed, read_header
from tidings.protocol.batches.slices import IndexedBatch
from tidings.topics.share_documents import ShareKey
from tidings.topics.workers import Workers
from tidings.types import Offset

BATCHES_MAX = 1000
"""No further read begins once the result has this many batches."""

AHEAD_BYTES_MAX = 8 * 1024 * 1024
"""The total size of the batches that are read before any member needs them."""

KEPT_BYTES_MAX = 32 * 1024 * 1024
"""The total size of the batches that are kept, because only a part of their records was needed."""

KEPT_BATCHES_MAX = 8
"""How many are kept for one share partition. Its retries come from other batches than new jobs."""

ON_LOOP_RECORDS_MAX = 1000
ON_LOOP_BYTES_MAX = 256 * 1024
"""A batch with more records, or more bytes to decompress, is indexed on a thread."""

_last_offset_of = attrgetter("last_offset")


class _Kept(msgspec.Struct):
    batch: RecordBatch
    origin: Origin
    index: IndexedBatch | None = None

    @property
    def size_bytes(self) -> int:
        return len(self.batch.data) + (self.index.size_bytes if self.index else 0)


class ShareReader:
    """Reads and decodes each batch once, even if members take its records one at a time."""

    def __init__(self, log: Log, workers: Workers) -> None:
        self._log = log
        self._workers = workers
        self._kept: Cache[ShareKey, list[_Kept]] = Cache(KEPT_BYTES_MAX)
        self._ahead = ShareReadAhead(AHEAD_BYTES_MAX)

    async def read(
        self, key: ShareKey, turn: Turn, offsets: range, size_bytes_max: int, *, is_retry: bool
    ) -> list[RecordBatch]:
        """Return batches from the first offset on, with about as many records as offsets.

        The result is empty if that offset was just deleted. See `Log.fetch` for the errors.
        """
        partition = self._log.state.partitions[turn.name]
        # The batches are as current as the partition was before they were read.
        origin = Origin(partition, partition.extents)
        offset = offsets.start
        batches: list[RecordBatch] = []
        for kept in self._kept.get(key) or ():
            batch = kept.batch
            if batch.base_offset <= offset <= batch.last_offset and kept.origin.still_has(
                partition, batch
            ):
                if offsets[-1] <= batch.last_offset or len(batch.data) >= size_bytes_max:
                    return [batch]
                offset, batches = batch.last_offset + 1, [batch]
                break
        rest = range(offset, offsets.stop)
        has_read_log = await self._extend(key, turn, rest, size_bytes_max, batches)
        if batches and offset <= (last := batches[-1]).last_offset:
            is_partial = last.base_offset < offsets.start or last.last_offset >= offsets.stop
            if is_partial and last.base_offset < last.last_offset:
                self._keep(key, _Kept(last, origin))
            current = self._log.state.partitions.get(turn.name)
            if has_read_log and current and not is_retry:
                await self._ahead.follow(key, current, turn, range(offset, last.last_offset + 1))
        return batches

    async def _extend(
        self,
        key: ShareKey,
        turn: Turn,
        offsets: range,
        size_bytes_max: int,
        batches: list[RecordBatch],
    ) -> bool:
        """Add batches to a list, and return whether the log was read. Only its first may exceed."""
        offset, record_count, offsets_per_record = offsets.start, len(offsets), 1
        size_bytes_max -= len(batches[0].data) if batches else 0
        has_read_log = False
        while record_count > 0 and len(batches) < BATCHES_MAX:
            span = offsets_per_record * record_count
            partition = self._log.state.partitions.get(turn.name)
            read = held = self._ahead.held(key, partition, offset, span) if partition else ()
            if not held:
                position, has_read_log = Position(turn.name, Offset(offset), size_bytes_max), True
                read = await _read_from_log(turn, position, span, may_exceed=not batches)
            for batch in read:
                size_bytes_max -= len(batch.data)
                if size_bytes_max < 0 and batches:
                    return has_read_log
                batches.append(batch)
                record_count -= deliverable_count(batch.data)
            if read and read[-1].last_offset + 1 >= offset + span:
                # The index counts offsets, but markers and compacted offsets have no record.
                offsets_per_record *= 2
            elif not held:
                break
            offset = read[-1].last_offset + 1
        return has_read_log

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
        self._ahead.forget(key)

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


def deliverable_count(data: bytes) -> int:
    """Return the number of records in a batch, or 0 if it is a transaction marker."""
    header = read_header(data)
    return 0 if header.is_control else header.record_count


def containing(batches: list[RecordBatch], acquired: Sequence[Acquired]) -> list[RecordBatch]:
    """Return the whole batches that contain any of these records."""
    if len(batches) == 1:
        return batches
    places = [bisect_left(batches, run.first, key=_last_offset_of) for run in acquired]
    return [batches[place] for place in dict.fromkeys(places)]


async def _read_from_log(
    turn: Turn, position: Position, offset_count: int, *, may_exceed: bool
) -> Sequence[RecordBatch]:
    try:
        return await turn.cursor.read_offsets(
            turn.place, position, offset_count, may_exceed=may_exceed
        )
    except OffsetOutOfRange:
        return ()

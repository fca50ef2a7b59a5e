"""Compacts a partition, keeping the latest record for each key at its original offset.

The first pass reads the new records and notes the highest offset of each key. The second pass reads
the partition from its beginning and writes the remaining records into extents (`core.extents`).
Memory holds one extent at a time. Each extent takes effect independently, so a crash between
extents is harmless. An extent from which no record is removed is not rewritten.

If another node changes the partition meanwhile, the fold refuses the next extent, and compaction
stops. It also stops if the disk has no room for the next extent.

The keys in memory are limited, so one compaction may cover only the first new records. While space
is tight, the first pass still reads them all. Then a later record removes an earlier one at once,
and the share of obsolete records tells whether the compaction is worth a part of the reserve.

    P8  a record is removed only if a newer record with its key is kept, if its transaction was
        aborted, if it has no key, or if it has no value and `delete.retention.ms` have passed since
        its first compaction;
    P9  new records enter an extent only after all older ones were compared with them. So when a
        tombstone is removed, no older record of its key is left. A batch that cannot be decoded may
        have any key, so all tombstones after it are kept.
"""

import asyncio
import logging
import zlib
from collections.abc import AsyncIterator, Iterable, Sequence

import msgspec

from tidings.core.entry import InBlob
from tidings.core.extents import GATHERED, Extent, begin_before, end_of
from tidings.core.isolation import AbortedRanges, AbortedTransaction
from tidings.core.pages import OWN_BLOB, IndexEntry
from tidings.core.steps import ENTRIES_PER_STEP, Steps, release
from tidings.engine.journal import Journal
from tidings.engine.read.cursor import Cursor, Position, RecordBatch
from tidings.engine.read.reader import Reader
from tidings.engine.settings import Settings
from tidings.engine.upkeep.batch_format import BatchFormat, Expiry, Left
from tidings.engine.upkeep.copier import COPIED, Copier, Copy
from tidings.engine.upkeep.extent_copy import NewExtent
from tidings.engine.upkeep.findings import Horizons
from tidings.engine.upkeep.free_space import Gain
from tidings.engine.upkeep.jobs import Outcome
from tidings.errors import Unavailable
from tidings.pacing import Pace, pause_after, slices, with_pauses
from tidings.types import Offset, TopicPartition

logger = logging.getLogger(__name__)

READ_BYTES = 1024 * 1024
"""The number of record bytes to request in each read."""

BYTES_PER_STEP = 32 * 1024
"""The number of record bytes to process before yielding to other tasks."""

BATCH_COST_BYTES = 256
"""Besides its records, a batch takes about as long to process as this many bytes."""

NO_TIME_MS = -1
"""The timestamp of a batch without records."""

TIGHT_EXTENT_SHARE = 1 / 8
"""While space is tight, the maximum size of a new extent, as a fraction of the reserve."""

OBSOLETE_SHARE_MIN = 1 / 10
"""A compaction frees space as a whole if this share of the new records is obsolete."""

SAMPLED_KEYS_MAX = 16_384
"""The number of key hashes from which that share is estimated."""

_UNPLACED = InBlob(OWN_BLOB, 0, 0)


class NoRoom(Unavailable):
    """The next extent of a compaction was not admitted."""

    def __init__(self, name: TopicPartition, size_bytes: int, gain: Gain) -> None:
        super().__init__(
            "the disk has no room for a copy of the remaining records of partition "
            f"{name.partition} of {name.topic!r}: free some space, or delete records or topics"
        )
        self.size_bytes, self.gain = size_bytes, gain


class CompactionPlan(msgspec.Struct, frozen=True):
    """The range of a partition to compact, and the partition's state at planning time."""

    name: TopicPartition
    topic_id: bytes
    extents: tuple[Extent, ...]
    start_offset: Offset
    """The first offset that may be read."""
    dirty_offset: Offset
    """The first offset that was not compacted yet."""
    end_offset: Offset
    """The offset after the last batch to compact."""
    aborted: Sequence[AbortedTransaction]
    expiry: Expiry | None
    """When tombstones expire. If None, only aborted and empty batches are removed."""
    before: Sequence[Extent] = ()
    """The extents that precede the compacted range. They are left unchanged."""

    def up_to(self, end_offset: Offset) -> CompactionPlan:
        """Return the plan with another end."""
        return msgspec.structs.replace(self, end_offset=end_offset)


class _Census:
    """Estimates how many records have a newer one with the same key, in bounded memory."""

    def __init__(self) -> None:
        self.record_count = 0
        # The hashes of all keys that are below the limit.
        self._hashes: dict[int, None] = {}
        self._limit = 2**32

    def add_keys(self, keys: Iterable[bytes]) -> None:
        limit = self._limit
        self._hashes.update({each: None for each in map(zlib.crc32, keys) if each < limit})
        while len(self._hashes) > SAMPLED_KEYS_MAX:
            self._limit //= 2
            self._hashes = {each: None for each in self._hashes if each < self._limit}

    @property
    def obsolete_share(self) -> float:
        return 1 - len(self._hashes) * 2**32 / self._limit / max(self.record_count, 1)


class _Draft(msgspec.Struct):
    """A new extent under construction."""

    from_offset: Offset
    former: list[str] = msgspec.field(default_factory=list)
    """The blobs of the extents that this draft replaces."""
    batches: list[tuple[RecordBatch, Left]] = msgspec.field(default_factory=list)
    size_bytes: int = 0
    former_bytes: int = 0
    """The size of the extents that this draft replaces."""
    new_bytes: int = 0
    """The original size of its batches that were in no extent, including the removed ones."""
    is_changed: bool = False
    """Whether this draft differs from the extents that it replaces."""
    horizons: Horizons = Horizons()

    def add(self, batch: RecordBatch, left: Left | None) -> None:
        self.is_changed |= left is None or left.data is not batch.data
        if left is not None:
            self.batches.append((batch, left))
            self.size_bytes += len(left.data)
            if left.horizon_ms is not None:
                self.horizons = self.horizons.including(Horizons(left.horizon_ms, left.horizon_ms))

    def join(self, later: _Draft) -> None:
        self.former += later.former
        self.batches += later.batches
        self.size_bytes += later.size_bytes
        self.former_bytes += later.former_bytes
        self.is_changed |= later.is_changed
        self.horizons = self.horizons.including(later.horizons)

    @property
    def repays_its_space(self) -> bool:
        """Whether the originals will free at least as much space as this draft takes.

        Extents are deleted whole. Other batches share blobs, so only half of their size counts.
        """
        return self.size_bytes <= self.former_bytes + self.new_bytes // 2

    def entries(self, highest_ms: int) -> Steps[list[IndexEntry]]:
        """Return an index entry for each batch, without its location.

        `highest_ms` is the highest timestamp of all earlier batches.
        """
        entries: list[IndexEntry] = []
        for batch, left in self.batches:
            highest_ms = max(highest_ms, left.max_timestamp_ms)
            entries.append(
                IndexEntry(
                    batch.base_offset,
                    batch.last_offset,
                    batch.appended_ms,
                    _UNPLACED,
                    left.max_timestamp_ms,
                    highest_ms,
                    0,
                )
            )
            if len(entries) % ENTRIES_PER_STEP == 0:
                yield
        return entries


class _Superseded(Exception):
    """Another node has changed the partition concurrently."""


class Compaction:
    """A single compaction pass over one partition."""

    def __init__(
        self,
        plan: CompactionPlan,
        journal: Journal,
        reader: Reader,
        cursor: Cursor,
        copier: Copier,
        horizons: dict[str, Horizons],
        *,
        batch_format: BatchFormat,
        settings: Settings,
    ) -> None:
        """`horizons` receives the tombstones of each extent that results, by its blob."""
        self._plan = plan
        self._journal = journal
        self._reader = reader
        self._cursor = cursor
        self._copier = copier
        self._horizons = horizons
        self._extent_bytes_max = settings.extent_bytes_max
        # The gain of an extent that is larger than its originals.
        self._least_gain = Gain.UNKNOWN
        self._format = batch_format
        self._settings = settings
        self._expiry = plan.expiry
        self._aborted = AbortedRanges(plan.aborted)
        # The highest offset of each key among the new records.
        self._newest: dict[bytes, int] = {}
        # The next extent, and the highest timestamp before it.
        self._draft = _Draft(end_of(plan.before))
        self._highest_ms = plan.before[-1].highest_ms if plan.before else NO_TIME_MS

    async def run(self) -> Outcome:
        """Compact the partition.

        Return MORE if the limit on keys in memory has left records out, and WAITING if another node
        has changed the partition.

        Raises:
            NoRoom: The disk has no room for an extent.
            Unavailable, OffsetOutOfRange, Corrupt: See `Reader.fetch`. Extents that were already
                finished remain in effect.
        """
        plan = self._plan
        try:
            end = await self._note_keys()
            await self._rewrite(end)
        except _Superseded:
            logger.debug("%s was changed while it was compacted", plan.name)
            return Outcome.WAITING
        return Outcome.DONE if end == plan.end_offset else Outcome.MORE

    async def _note_keys(self) -> Offset:
        """Index the keys of the new records, and return the offset at which indexing stopped.

        Indexing stops early if the limit on keys in memory is reached.
        """
        plan, census = self._plan, _Census()
        if plan.expiry is None:
            return plan.end_offset
        end = plan.end_offset
        async for batch in self._read(plan.dirty_offset, plan.end_offset):
            # Do not end within an extent: it can only be replaced as a whole.
            may_end = begin_before(plan.extents, batch.base_offset) == batch.base_offset
            if may_end and len(self._newest) >= self._settings.compaction_keys_max:
                end = batch.base_offset
                break
            census.record_count += batch.last_offset - batch.base_offset + 1
            if not self._is_aborted(batch):
                self._format.note_keys(batch.data, batch.base_offset, self._newest)
        space = await self._copier.measure()
        if space.is_tight(self._extent_bytes_max):
            size_bytes = int(TIGHT_EXTENT_SHARE * space.reserve_bytes)
            self._extent_bytes_max = min(self._extent_bytes_max, size_bytes)
            await self._look_ahead(end, census)
            if census.obsolete_share >= OBSOLETE_SHARE_MIN:
                self._least_gain = Gain.LATER
        return end

    async def _look_ahead(self, start: Offset, census: _Census) -> None:
        """Count the keys of all new records, and note the later offsets of the indexed keys."""
        newest = self._newest
        async for keys in slices(newest):
            census.add_keys(keys)
        async for batch in self._read(start, self._plan.end_offset):
            census.record_count += batch.last_offset - batch.base_offset + 1
            if not self._is_aborted(batch):
                later: dict[bytes, int] = {}
                self._format.note_keys(batch.data, batch.base_offset, later)
                newest.update({key: offset for key, offset in later.items() if key in newest})
                census.add_keys(later)

    async def _rewrite(self, end: Offset) -> None:
        """Write the surviving records below offset `end` into extents."""
        plan = self._plan
        former = iter(plan.extents)
        extent = next(former, None)
        part = self._part(end_of(plan.before), extent)
        async for batch in self._read(plan.start_offset, end):
            while extent is not None and batch.base_offset > extent.last_offset:
                await self._add_extent(part)
                begin = Offset(extent.last_offset + 1)
                extent = next(former, None)
                part = self._part(begin, extent)
            left = self._left_of(batch)
            if left is None and batch.last_offset + 1 == end:
                # Consumers must be able to reach the end.
                emptied = self._format.empty(batch.data)
                left = Left(batch.data if emptied == batch.data else emptied, NO_TIME_MS)
            if extent is not None:
                part.add(batch, left)
            else:
                await self._add_batch(batch, left)
        if extent is not None and extent.last_offset < end:
            await self._add_extent(part)
        await self._finish(end)

    def _part(self, begin: Offset, extent: Extent | None) -> _Draft:
        """Return an empty draft to replace `extent`, or a draft for new records if it is None."""
        if extent is None:
            return _Draft(begin)
        is_changed = self._plan.expiry is not None and not extent.is_compacted
        names = [extent.document.name]
        return _Draft(begin, names, former_bytes=extent.size_bytes, is_changed=is_changed)

    async def _add_extent(self, part: _Draft) -> None:
        """Add an old extent's surviving records to the extent being built."""
        if self._draft.batches and not self._has_room(part.size_bytes, len(part.batches)):
            await self._finish(part.from_offset)
        self._draft.join(part)

    async def _add_batch(self, batch: RecordBatch, left: Left | None) -> None:
        """Add a new batch's surviving records to the extent being built."""
        if self._draft.batches and left and not self._has_room(len(left.data), 1):
            await self._finish(batch.base_offset)
        self._draft.add(batch, left)
        self._draft.new_bytes += len(batch.data)
        self._draft.is_changed = True

    def _has_room(self, size_bytes: int, batch_count: int) -> bool:
        return (
            self._draft.size_bytes + size_bytes <= self._extent_bytes_max
            and len(self._draft.batches) + batch_count <= self._settings.extent_batches_max
        )

    async def _finish(self, end: Offset) -> None:
        """Commit the draft as an extent that ends at offset `end`.

        Raises:
            _Superseded: Another node has changed the range.
            Unavailable: The disk has no room for the extent, the fold refused it, or a store did
                not respond.
        """
        draft, self._draft = self._draft, _Draft(end)
        await pause_after(len(draft.batches))
        entries = await with_pauses(draft.entries(self._highest_ms))
        if not entries:
            # The plan ends with a batch, so the draft is never empty.
            raise _Superseded
        self._highest_ms = entries[-1].highest_ms
        is_same = not draft.is_changed and len(draft.former) == 1
        blob = draft.former[0] if is_same else await self._submit(draft, entries, end)
        if self._expiry is not None:
            self._horizons[blob] = draft.horizons
        await with_pauses(release(entries, draft.batches))

    async def _submit(self, draft: _Draft, entries: list[IndexEntry], end: Offset) -> str:
        """Store the extent, and return the name of its blob."""
        plan = self._plan
        extent = NewExtent(
            plan.name,
            plan.topic_id,
            draft.from_offset,
            end,
            draft.former,
            entries,
            [left.data for _, left in draft.batches],
            self._highest_ms,
            await self._reader.bytes_before(plan.name, end),
        )
        copy = Copy(
            draft.size_bytes,
            Gain.AT_ONCE if draft.repays_its_space else self._least_gain,
            GATHERED if plan.expiry is None else COPIED,
            load=lambda: pause_after(len(entries)),
            build=lambda: with_pauses(extent.operation(self._journal.state, self._format)),
        )
        report = await self._copier.write_new_extent(copy)
        if report.outcome is Outcome.NO_ROOM:
            raise NoRoom(plan.name, copy.size_bytes, copy.gain)
        if not report.blob:
            raise _Superseded
        return report.blob

    def _left_of(self, batch: RecordBatch) -> Left | None:
        if self._is_aborted(batch):
            return None
        if self._expiry is None:
            is_empty = self._format.is_empty(batch.data)
            return None if is_empty else Left(batch.data, batch.max_timestamp_ms)
        left = self._format.compact(batch.data, batch.base_offset, self._newest, self._expiry)
        if left is None:
            return None
        if left.is_opaque:
            self._expiry = self._expiry._replace(is_suspended=True)
        if self._expiry.is_suspended:
            left = left._replace(horizon_ms=None)
        if left.max_timestamp_ms < 0:
            # Records without a timestamp age from their append, as they did before compaction.
            return left._replace(max_timestamp_ms=batch.appended_ms)
        return left

    def _is_aborted(self, batch: RecordBatch) -> bool:
        """Whether a batch belongs to a transaction that was aborted."""
        if not self._aborted:
            return False
        return self._aborted.include(self._format.transaction_of(batch.data), batch.base_offset)

    async def _read(self, offset: Offset, end: Offset) -> AsyncIterator[RecordBatch]:
        """Yield the batches from `offset` up to `end`, letting other tasks run between batches.

        Raises:
            _Superseded: The batches no longer exist.
        """
        while offset < end:
            await asyncio.sleep(0)
            batches = await self._cursor.read(0, Position(self._plan.name, offset, READ_BYTES))
            if not batches:
                # The topic was deleted and recreated, and the new topic ends here.
                raise _Superseded
            # Reading them was a step of its own.
            await asyncio.sleep(0)
            pace = Pace()
            for batch in batches:
                if batch.base_offset >= end:
                    return
                yield batch
                await pace.add(len(batch.data) + BATCH_COST_BYTES, per_turn=BYTES_PER_STEP)
                offset = Offset(batch.last_offset + 1)

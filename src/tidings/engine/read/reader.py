"""Reads record batches: the interface of both readers, and everything that they share.

The bytes come from streams, from caches or from the stores. Reading does not change the state.
"""

import logging
import math
from abc import ABC, abstractmethod
from bisect import bisect_left
from collections.abc import Awaitable, Callable, Hashable, Iterable
from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import Protocol

from tidings.core.entry import InBlob
from tidings.core.pages import IndexEntry, covers, end_within, last_offset_of, size_of
from tidings.core.partition import Partition
from tidings.core.steps import ENTRIES_PER_STEP
from tidings.engine.cache import Cache
from tidings.engine.journal import Journal
from tidings.engine.read.batches import Position, RecordBatch, batches_of
from tidings.engine.read.blob_cache import BlobCache
from tidings.engine.read.failures import Outdated, Unreadable, reading
from tidings.engine.read.locator import Locator
from tidings.engine.read.record_bytes import IsIntact, RecordBytes
from tidings.engine.settings import Settings
from tidings.errors import Corrupt, OffsetOutOfRange, Unavailable, UnknownTopicOrPartition
from tidings.ports import BlobStore
from tidings.types import Offset, TopicPartition

logger = logging.getLogger(__name__)


MOVES_MAX = 100
"""The maximum number of attempts to read records that are being moved to a segment or a rewritten
page.
"""

JOINED_FROM_COUNT = 256
"""A fetch that accepts joined batches joins them if more than this many are in blobs."""

LIVE_MS = 2000
"""A read is *live* if it begins at most this far behind the newest batch of its partition."""

LOGGED_LOSSES_MAX = 1000
"""The number of lost locations to remember, so that each is logged once despite retries."""

_UNWRITTEN = Partition()

_timestamp = attrgetter("max_timestamp_ms")


class _Fetch(Protocol):
    async def __call__(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int, *, joins: bool
    ) -> list[RecordBatch]: ...


class Reader(Locator, ABC):
    """Reads the records of the folded journal. `new_reader` returns one."""

    def __init__(
        self, journal: Journal, blobs: BlobStore, settings: Settings, is_intact: IsIntact | None
    ) -> None:
        super().__init__(journal, blobs, settings)
        self._logged: Cache[str, bool] = Cache(LOGGED_LOSSES_MAX)
        self.blob_cache = BlobCache(blobs, settings)
        self.failure_counts = {"unavailable": 0, "lost": 0}
        """The number of reads that failed, by reason."""
        self._bytes = RecordBytes(journal, self.blob_cache, settings=settings, is_intact=is_intact)

    @abstractmethod
    async def run(self) -> None:
        """Read ahead of consumers until cancelled."""

    def expect(self, name: TopicPartition, offset: Offset, size_bytes_max: int) -> None:
        """Announce a fetch that the current request will make after the one that it waits for."""

    def prefetch(self, name: TopicPartition, offset: Offset, size_bytes_max: int) -> None:
        """Announce the fetch of a consumer's next request, and free the batches before it."""

    def note_sent(self, name: TopicPartition, offset: Offset, next_offset: Offset) -> None:
        """Free what was kept for a response that has taken the batches between two offsets."""
        self.walks.runs.note_read(name, offset, next_offset)

    def needs_party(self, name: TopicPartition, offset: Offset, *, joins: bool = False) -> bool:
        """Whether a reader of many partitions should call `form_party` before this fetch."""
        return self.walks.needs_party(name, offset) and not (
            joins and self._is_located(name, offset)
        )

    def form_party(self, fetches: Iterable[Position | None], *, joins: bool = False) -> None:
        """Let a reader's next fetches share a walk through the index; see `shared_walks`.

        The fetches are in their order, and only the first ones are taken from the iterable.
        """
        self.walks.expect(fetches, self._is_located if joins else None)

    @abstractmethod
    def _is_located(self, name: TopicPartition, offset: Offset) -> bool:
        """Whether a stream can serve a fetch with `joins` without a search of the index."""

    async def fetch(
        self,
        name: TopicPartition,
        offset: Offset,
        size_bytes_max: int,
        *,
        joins: bool = False,
        may_exceed: bool = True,
    ) -> list[RecordBatch]:
        """Return consecutive batches, starting with the batch that contains `offset`.

        The result has only batches that this node knows of. It has at least one batch if any
        exists, and further batches as long as they fit in `size_bytes_max`. It may end earlier.
        Without `may_exceed`, a first batch that does not fit is not read from a store.

        With `joins`, an item of the result may hold several batches. An item may then include
        batches that precede `offset`, or that the previous item also holds, and the result may end
        before or after the limit. Joining is much faster for small batches and small limits, and
        lets many partitions share their reads.

        Raises:
            UnknownTopicOrPartition: This node does not know the partition.
            OffsetOutOfRange: The offset is below the log start offset, or beyond the known end.
            Unavailable: A store did not respond.
            Corrupt: Stored data is damaged or lost.
        """
        read = partial(self._fetch, may_exceed=may_exceed)
        return await self._fetch_with(read, name, offset, size_bytes_max, joins=joins)

    async def fetch_current(
        self,
        name: TopicPartition,
        offset: Offset,
        size_bytes_max: int,
        *,
        joins: bool = False,
        may_exceed: bool = True,
    ) -> list[RecordBatch]:
        """Like `fetch`, but catch up with the journal before a partition or offset is rejected."""
        await self._journal.recovered.wait()
        try:
            return await self.fetch(
                name, offset, size_bytes_max, joins=joins, may_exceed=may_exceed
            )
        except UnknownTopicOrPartition, OffsetOutOfRange:
            await self._journal.barrier()
            return await self.fetch(
                name, offset, size_bytes_max, joins=joins, may_exceed=may_exceed
            )

    def has_offset(self, name: TopicPartition, offset: Offset) -> bool:
        """Whether an offset lies between the log start offset and the known end."""
        state = self._journal.state
        return state.log_start_offset(name) <= offset < state.end_offset(name)

    async def _fetch_with(
        self,
        first_attempt: _Fetch,
        name: TopicPartition,
        offset: Offset,
        size_bytes_max: int,
        *,
        joins: bool,
    ) -> list[RecordBatch]:
        in_memory = self.held(name, offset, size_bytes_max, ENTRIES_PER_STEP, joins=joins)
        if in_memory is not None:
            return in_memory
        attempts = 0

        async def read() -> list[RecordBatch]:
            nonlocal attempts
            attempts += 1
            is_current = self._watch_validity(name, offset)
            if attempts == 1:
                try:
                    batches = await first_attempt(name, offset, size_bytes_max, joins=joins)
                except Corrupt as error:
                    raise Outdated(str(error)) from error
            elif attempts == 2:
                batches = await self._fetch_again(name, offset, size_bytes_max, joins=joins)
            else:
                batches = await self._fetch_first(name, offset)
            if not is_current():
                raise Outdated(f"offset {offset} of {name} was compacted or deleted during a read")
            return batches

        return await self._with_retries(name, read)

    @abstractmethod
    async def _fetch(
        self,
        name: TopicPartition,
        offset: Offset,
        size_bytes_max: int,
        *,
        joins: bool,
        may_exceed: bool,
    ) -> list[RecordBatch]:
        """Make the first attempt of a fetch."""

    async def _fetch_again(
        self,
        name: TopicPartition,
        offset: Offset,
        size_bytes_max: int,  # noqa: ARG002 -- for subclasses
        *,
        joins: bool,  # noqa: ARG002
    ) -> list[RecordBatch]:
        """Make the second attempt of a fetch."""
        return await self._fetch_first(name, offset)

    async def _fetch_first(self, name: TopicPartition, offset: Offset) -> list[RecordBatch]:
        """Read one batch. Of many, another may move during each attempt, or be the damaged one."""
        index = await self._locate(name, offset, 0)
        with reading(index[0].where if index else None):
            return batches_of(index, await self.load(index))

    def _live_entry(self, name: TopicPartition, offset: Offset) -> IndexEntry | None:
        """Return the index entry at an offset if its batch was appended recently; otherwise None.

        A batch is recent if it is at most `LIVE_MS` older than the partition's newest batch.
        """
        partition = self._partition(name)
        if offset < max(partition.start_offset, partition.compacted_offset):
            return None
        entries = partition.entries
        entry = entries[bisect_left(entries, offset, key=last_offset_of)]
        return entry if entries[-1].appended_ms - entry.appended_ms <= LIVE_MS else None

    def _watch_stream(self, name: TopicPartition, offset: Offset) -> Callable[[], bool]:
        """Like `_watch_validity`, for batches that are kept beyond one read."""
        state, is_valid = self._journal.state, self._watch_validity(name, offset)
        return lambda: self._journal.state is state and is_valid()

    def _has_backlog(self, name: TopicPartition, offset: Offset) -> bool:
        state = self._journal.state
        return state.has_partition(name) and offset < state.end_offset(name)

    def _watch_validity(self, name: TopicPartition, offset: Offset) -> Callable[[], bool]:
        """Return a function that tells whether the batches that are read now are still valid."""
        journal = self._journal
        topic = journal.state.topics.get(name.topic)
        compacted = journal.state.partitions.get(name, _UNWRITTEN).compacted_offset

        def is_current() -> bool:
            state = journal.state
            partition = state.partitions.get(name, _UNWRITTEN)
            # After records are deleted, the state may no longer know which of them were aborted.
            if partition.extents and offset < partition.compacted_offset != compacted:
                return False
            if topic is not None and state.topics.get(name.topic) is topic:
                return offset >= partition.log_start_offset
            return self._still_contains(name, topic, offset)

        return is_current

    def backlog_bytes(self, name: TopicPartition, offset: Offset, *, is_committed: bool) -> float:
        """Return the size of the batches from the one that contains `offset` to the log end.

        With `is_committed`, the end is the last stable offset. No store is read, so the result is
        infinite if the index is no longer in memory. It is also infinite if one fetch cannot return
        that many batches, or would raise an error. In all those cases a reader should not wait.
        """
        state = self._journal.state
        if not state.has_partition(name):
            return math.inf
        partition = state.partitions.get(name) or Partition()
        end = partition.stable_offset if is_committed else partition.end_offset
        if end <= offset <= partition.end_offset:
            return 0
        if not max(partition.start_offset, partition.log_start_offset) <= offset < end:
            return math.inf
        entries = partition.entries
        first = bisect_left(entries, offset, key=last_offset_of)
        last = bisect_left(entries, end - 1, first, key=last_offset_of)
        if last - first >= self._settings.fetch_batches_max:
            return math.inf
        return entries[last].end_bytes - entries[first].end_bytes + entries[first].where.size_bytes

    def held(
        self,
        name: TopicPartition,
        offset: Offset,
        size_bytes_max: int,
        count_max: float = math.inf,
        *,
        joins: bool = False,
    ) -> list[RecordBatch] | None:
        """Return the result of `fetch` if the index and bytes are in memory, otherwise None.

        A reader at the end of a partition can thus avoid an await, during which the data could
        move. The result is also None if it would have more than `count_max` batches.
        """
        state = self._journal.state
        partition = state.partitions.get(name)
        if partition is None or not (
            state.has_partition(name) and self._journal.recovered.is_set()
        ):
            return None
        if not partition.log_start_offset <= offset < partition.end_offset:
            return None
        return self._held(name, partition, offset, size_bytes_max, count_max, joins=joins)

    @abstractmethod
    def _held(
        self,
        name: TopicPartition,
        partition: Partition,
        offset: Offset,
        size_bytes_max: int,
        count_max: float,
        *,
        joins: bool,
    ) -> list[RecordBatch] | None:
        """Like `held`, for an offset that exists. Try the streams, and then `_from_memory`."""

    def _from_memory(
        self,
        partition: Partition,
        offset: Offset,
        size_bytes_max: int,
        count_max: float,
        *,
        joins: bool,
    ) -> list[RecordBatch] | None:
        entries = partition.entries
        if offset < partition.start_offset or (
            partition.extents and offset < partition.compacted_offset
        ):
            return None
        if entries[-1].base_offset <= offset:
            # The common case for consumers, which avoids a search.
            chosen = entries[-1:]
        else:
            chosen = self._entries_among(entries, offset, size_bytes_max, count_max, joins=joins)
        if not (data := self._bytes.held(chosen, len(chosen))):
            return None
        return batches_of(chosen, data, joins=joins)

    def _entries_among(
        self,
        entries: list[IndexEntry],
        offset: Offset,
        size_bytes_max: int,
        count_max: float,
        *,
        joins: bool,
    ) -> list[IndexEntry]:
        """Choose the index entries of a fetch from the entries in memory.

        The result is empty if the fetch would need more than `count_max` entries, or if joined
        entries from an index page would be faster.
        """
        first = bisect_left(entries, offset, key=last_offset_of)
        count = end_within(entries, first, size_bytes_max) - first
        if joins and count > JOINED_FROM_COUNT and isinstance(entries[first].where, InBlob):
            return []
        count = min(count, self._settings.fetch_batches_max)
        return entries[first : first + count] if count <= count_max else []

    async def _with_retries[T](self, name: TopicPartition, read: Callable[[], Awaitable[T]]) -> T:
        """Return the result of `read`, retrying if the records moved meanwhile.

        A blob that is deleted during a read may look damaged. If the same location fails again
        after a barrier, the records are lost.
        """
        failed: dict[Hashable, None] = {}
        for _ in range(MOVES_MAX):
            try:
                return await read()
            except Unavailable:
                self.failure_counts["unavailable"] += 1
                raise
            except Outdated:
                pass
            except Corrupt as error:
                location = error.location if isinstance(error, Unreadable) else None
                if location in failed:
                    self.failure_counts["lost"] += 1
                    self._log_loss(name, error)
                    raise Corrupt(str(error)) from error
                failed[location] = None
            await self._journal.barrier()
            self._forget_locations(name)
        raise Unavailable(
            f"the records of {name} were moved {MOVES_MAX} times during the read: try again"
        )

    def _forget_locations(self, name: TopicPartition) -> None:
        """Drop the index entries in memory, because a partition's batches may have moved."""
        self._journal.state.forget_places(name)
        self.walks.runs.forget(name)

    def _log_loss(self, name: TopicPartition, error: Corrupt) -> None:
        """Log why a read fails, because a Fetch response has only an error code."""
        text = f"cannot read partition {name.partition} of {name.topic}: {error}"
        if not self._logged.get(text):
            logger.warning("%s. `tidings verify` lists the lost records", text)
        self._logged.put(text, value=True, size=1)

    async def batch_for_time(
        self, name: TopicPartition, timestamp_ms: int, start: int = 0
    ) -> RecordBatch | None:
        """Find the first batch at or after offset `start` with max timestamp >= `timestamp_ms`.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `fetch`.
        """
        return await self._with_retries(
            name, lambda: self._batch_for_time(name, timestamp_ms, start)
        )

    async def _batch_for_time(
        self, name: TopicPartition, timestamp_ms: int, from_offset: int
    ) -> RecordBatch | None:
        start = Offset(max(from_offset, self._partition(name).log_start_offset))
        if known := self.searches.take_by_time(name, timestamp_ms, start):
            # Its location may be outdated.
            with suppress(Corrupt):
                return await self._read_one(known)
        entry = await self.first(
            name,
            start,
            math.inf,
            lambda part: part.highest_ms >= timestamp_ms,
            # The running maximum may belong to a deleted batch.
            lambda entry: entry.max_timestamp_ms >= timestamp_ms,
        )
        return await self._read_one(entry) if entry else None

    async def newest_batch_by_time(
        self, name: TopicPartition, start: int = 0
    ) -> RecordBatch | None:
        """Return the batch with the highest timestamp at or after offset `start`, or None.

        If several batches have that timestamp, the earliest is returned.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `fetch`.
        """
        return await self._with_retries(name, lambda: self._newest_batch_by_time(name, start))

    async def _newest_batch_by_time(self, name: TopicPartition, start: int) -> RecordBatch | None:
        partition = self._partition(name)
        batch = await self._batch_for_time(name, partition.highest_ms, start)
        if batch is not None:
            return batch
        # The highest timestamp belonged to a deleted batch, so scan all remaining ones.
        newest: IndexEntry | None = None
        offset = Offset(max(start, partition.log_start_offset))
        while index := await self.find(name, covers(offset), self._settings.fetch_batches_max):
            newest = max([newest, *index] if newest else index, key=_timestamp)
            offset = Offset(index[-1].last_offset + 1)
        return await self._read_one(newest) if newest else None

    async def size_of_fetch(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int, offset_count: int
    ) -> int:
        """Return the size of a fetch that ends once it has this many offsets. Read no records.

        The offsets count from the first batch on. Its size may exceed `size_bytes_max`.

        Raises:
            UnknownTopicOrPartition, OffsetOutOfRange, Unavailable, Corrupt: See `fetch`.
        """
        locate = partial(
            self._locate, name, offset, size_bytes_max, end_offset=offset + offset_count
        )
        if not (index := await self._with_retries(name, locate)):
            return 0
        end_offset = max(offset, index[0].base_offset) + offset_count
        return size_of(index[: bisect_left(index, end_offset - 1, key=last_offset_of) + 1])

    async def bytes_before(self, name: TopicPartition, offset: Offset) -> int:
        """Return the total size of all batches before the batch at `offset`, even deleted ones.

        If `offset` is deleted meanwhile, the result may be that for the log start offset.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `fetch`.
        """
        if entry := await self.entry_at(name, offset):
            return entry.end_bytes - entry.where.size_bytes
        return self._partition(name).end_bytes

    async def entry_at(self, name: TopicPartition, offset: Offset) -> IndexEntry | None:
        """Return the index entry of the first batch that reaches `offset`, and is not deleted.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `fetch`.
        """

        async def find() -> list[IndexEntry]:
            # The sections below the log start offset may be gone, which would look like a loss.
            start = self._partition(name).log_start_offset
            return await self.find(name, covers(max(offset, start)))

        return next(iter(await self._with_retries(name, find)), None)

    async def load(self, index: list[IndexEntry]) -> list[bytes]:
        """Return the record bytes of batches, in order. This bypasses the blob cache.

        Raises:
            Missing, Unavailable, Corrupt: See `fetch`.
        """
        return await self._bytes.load_uncached(index)

    async def _read_one(self, entry: IndexEntry) -> RecordBatch:
        with reading(entry.where):
            return batches_of([entry], await self._bytes.load([entry], None, is_live=False))[0]

"""The reader of a local store."""

from contextlib import suppress
from functools import partial

from tidings.core.entry import InBlob
from tidings.core.partition import Partition
from tidings.engine.journal import Journal
from tidings.engine.read.batches import RecordBatch, batches_of
from tidings.engine.read.local.direct_reads import read_directly
from tidings.engine.read.local.prefetcher import Prefetcher
from tidings.engine.read.local.streams import LocalStream, LocalStreams
from tidings.engine.read.reader import Reader
from tidings.engine.read.record_bytes import IsIntact
from tidings.engine.read.streams import now_s
from tidings.engine.settings import Settings
from tidings.errors import Corrupt
from tidings.pacing import pause_after
from tidings.ports import BlobStore
from tidings.types import Offset, TopicPartition


class LocalReader(Reader):
    """Reads exactly the batches of a fetch, and those of each consumer's next response."""

    def __init__(
        self, journal: Journal, blobs: BlobStore, settings: Settings, is_intact: IsIntact | None
    ) -> None:
        super().__init__(journal, blobs, settings, is_intact)
        self.streams = LocalStreams(settings.read_ahead_bytes)
        self._prefetcher = Prefetcher(self.streams, partial(self._read, is_ahead=True))
        self._is_intact = is_intact

    async def run(self) -> None:
        """See `Reader`."""
        await self._prefetcher.run()

    def _is_located(self, name: TopicPartition, offset: Offset) -> bool:
        streams = self.streams.by_partition.get(name, ())
        return any(stream.offset <= offset < stream.batches_end for stream in streams)

    async def _fetch(
        self,
        name: TopicPartition,
        offset: Offset,
        size_bytes_max: int,
        *,
        joins: bool,
        may_exceed: bool,
    ) -> list[RecordBatch]:
        if joins and (stream := self.streams.resume(name, offset)):
            await self._prefetcher.settle(stream)
        # Another consumer may have moved the stream meanwhile.
        stream = self.streams.resume(name, offset) if joins else None
        end_offset = self._readable(name, offset).end_offset
        if not (stream and stream.batches):
            return await self._read(
                name, offset, size_bytes_max, joins=joins, may_exceed=may_exceed
            )
        if batches := self._prefetcher.take(stream, size_bytes_max, end_offset):
            return batches
        batches, missing_bytes = stream.batches, stream.missing_bytes(size_bytes_max)
        return batches + await self._read(
            name, stream.batches_end, missing_bytes, may_exceed=False, is_ahead=True
        )

    async def _fetch_again(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int, *, joins: bool
    ) -> list[RecordBatch]:
        # The first attempt can fail because the index in memory predates the rewrite of a page.
        with suppress(Corrupt):
            return await self._read(name, offset, size_bytes_max, joins=joins)
        return await self._fetch_first(name, offset)

    async def _read(
        self,
        name: TopicPartition,
        offset: Offset,
        size_bytes_max: int,
        *,
        joins: bool = True,
        may_exceed: bool = True,
        is_ahead: bool = False,
    ) -> list[RecordBatch]:
        index = await self._locate(
            name, offset, size_bytes_max, joins=joins, may_exceed=may_exceed, is_ahead=is_ahead
        )
        # Only extents have gaps (P1). A compaction during the search raises this offset.
        is_dense = offset >= self._partition(name).compacted_offset
        await pause_after(len(index))
        batches: list[RecordBatch] = []
        if self._scattered is not None:
            batches, index = await read_directly(
                self._scattered, index, self._is_intact, joins=joins, is_dense=is_dense
            )
        if index:
            data = await self._bytes.load(index, None, is_live=False)
            await pause_after(len(index))
            batches += batches_of(index, data, joins=joins)
        return batches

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
        if joins and name in self.streams.by_partition:
            stream, end_offset = self.streams.resume(name, offset), partition.end_offset
            if stream and (batches := self._prefetcher.take(stream, size_bytes_max, end_offset)):
                return batches
        return self._from_memory(partition, offset, size_bytes_max, count_max, joins=joins)

    def note_sent(self, name: TopicPartition, offset: Offset, next_offset: Offset) -> None:
        """See `Reader`."""
        super().note_sent(name, offset, next_offset)
        # A local stream keeps no index entries, so the rest of the batches needs the run again.
        self.walks.runs.keep_rest(name, offset, next_offset)
        # A search for `next_offset` could find the stream of another consumer instead.
        if stream := self.streams.resume(name, offset):
            self.streams.move(stream, next_offset)
            stream.used_s = now_s()

    def prefetch(self, name: TopicPartition, offset: Offset, size_bytes_max: int) -> None:
        """See `Reader`. Nothing is read if the next batch is new and still in memory."""
        if not self._settings.read_ahead_share:
            return
        stream = self.streams.resume(name, offset)
        if stream is not None:
            stream.used_s = now_s()
            if self._prefetcher.is_stocked(stream, size_bytes_max):
                return
        start = stream.batches_end if stream else offset
        if size_bytes_max <= 0 or not self._has_backlog(name, start):
            return
        live = self._live_entry(name, start)
        if live and (type(live.where) is not InBlob or self.blob_cache.is_fresh(live.where)):
            return
        if stream is None and self.streams.has_room(name):
            self.streams.add(stream := LocalStream(name, offset, self._watch_stream(name, offset)))
        if stream is not None:
            self._prefetcher.announce(stream, size_bytes_max)

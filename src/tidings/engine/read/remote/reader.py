"""The reader of a remote store."""

import math
from collections.abc import Iterable
from functools import partial
from typing import Protocol

from tidings.core.entry import InBlob
from tidings.core.pages import size_of
from tidings.core.partition import Partition
from tidings.engine.journal import Journal
from tidings.engine.read.batches import Position, RecordBatch, batches_of
from tidings.engine.read.joining import CHOSEN_BYTES_MAX
from tidings.engine.read.reader import Reader
from tidings.engine.read.record_bytes import IsIntact
from tidings.engine.read.remote.horizon import set_horizon
from tidings.engine.read.remote.read_ahead import ReadAhead
from tidings.engine.read.remote.streams import STREAMS_PER_TURN, RemoteStream, RemoteStreams
from tidings.engine.settings import Settings
from tidings.pacing import Pace, pause_after, slices
from tidings.ports import BlobStore
from tidings.types import Offset, TopicPartition


class Admit(Protocol):
    """A callback that decides whether a read may use memory, once the read's size is known."""

    def __call__(self, size_bytes: int, *, is_live: bool) -> bool:
        """Return False to end the read without batches."""


class RemoteReader(Reader):
    """Reads through the blob cache, and as far ahead of each consumer as its speed requires."""

    def __init__(
        self, journal: Journal, blobs: BlobStore, settings: Settings, is_intact: IsIntact | None
    ) -> None:
        super().__init__(journal, blobs, settings, is_intact)
        self.streams = RemoteStreams(settings.read_ahead_bytes)
        self.read_ahead = ReadAhead(
            journal, self.streams, self._bytes, partial(self._locate, is_ahead=True), settings
        )

    async def run(self) -> None:
        """See `Reader`."""
        await self.read_ahead.run()

    def _is_located(self, name: TopicPartition, offset: Offset) -> bool:
        return any(
            stream.joins and stream.offset <= offset < max(stream.entries_end, stream.batches_end)
            for stream in self.streams.by_partition.get(name, ())
        )

    async def fetch_if(
        self, admit: Admit, name: TopicPartition, offset: Offset, size_bytes_max: int
    ) -> list[RecordBatch]:
        """Like `fetch` with `joins`, for a read in the background, which obeys its horizon."""
        read = partial(self._fetch, admit=admit)
        return await self._fetch_with(read, name, offset, size_bytes_max, joins=True)

    async def _fetch(
        self,
        name: TopicPartition,
        offset: Offset,
        size_bytes_max: int,
        *,
        joins: bool,
        may_exceed: bool = True,
        admit: Admit | None = None,
    ) -> list[RecordBatch]:
        if offset == self._readable(name, offset).end_offset:
            return []
        live = self._live_entry(name, offset)
        is_fresh = live and isinstance(live.where, InBlob) and self.blob_cache.is_fresh(live.where)
        if not is_fresh:
            self._bytes.note_reader(name)
        if not live:
            self._prefer_rewritten_pages(name, offset)
        if admit and not live:
            await self._bytes.take_turn()
        stream = self.streams.resume(name, offset, joins=joins)
        stream = stream or self.new_stream(name, offset, joins=joins)
        index = self.read_ahead.entries_of(stream, offset, size_bytes_max) if joins else []
        # Batches that were in the journal may have moved to a segment since.
        if not (index and isinstance(index[-1].where, InBlob)):
            index = await self._locate(
                name, offset, size_bytes_max, joins=joins, may_exceed=may_exceed
            )
            if not is_fresh:
                self.read_ahead.follow(stream, offset, index)
        elif not may_exceed and index[0].where.size_bytes > max(size_bytes_max, CHOSEN_BYTES_MAX):
            return []
        shares_blocks = not is_fresh and (joins or self.walks.had_party(name.topic))
        sharer = name if shares_blocks else None
        if sharer:
            index = self._bytes.window(index, stream.horizon_ms if admit else math.inf)
        if not index or (admit and not admit(size_of(index), is_live=bool(live))):
            return []
        await pause_after(len(index))
        data = await self._bytes.load(index, sharer, is_live=bool(live))
        await pause_after(len(index))
        batches = batches_of(index, data, joins=joins)
        if stream in self.streams and stream.offset == offset:
            if joins and not stream.batches:
                self.streams.keep(stream, batches)
            self.read_ahead.advance(stream, batches, size_bytes_max)
        return batches

    def _prefer_rewritten_pages(self, name: TopicPartition, offset: Offset) -> None:
        """Drop a partition's index entries from memory if its batches may have been merged.

        Those entries point to many small, older blobs. The rewritten index pages point to the
        merged blobs, which take fewer requests to read.
        """
        state = self._journal.state
        if state.collection.rewritten and offset < self._partition(name).durable_offset:
            state.forget_places(name)

    def _forget_locations(self, name: TopicPartition) -> None:
        super()._forget_locations(name)
        self.streams.forget_entries(name)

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
        stream = None
        if name in self.streams.by_partition:
            stream = self.streams.resume(name, offset, joins=joins)
            if stream and joins and (taken := self.read_ahead.take(stream, size_bytes_max)):
                return taken
        batches = self._from_memory(partition, offset, size_bytes_max, count_max, joins=joins)
        if stream and batches:
            self.read_ahead.advance(stream, batches, size_bytes_max)
        return batches

    def new_stream(self, name: TopicPartition, offset: Offset, *, joins: bool) -> RemoteStream:
        """Return a stream that is not yet among `streams`."""
        return RemoteStream(name, offset, self._watch_stream(name, offset), joins=joins)

    def expect(self, name: TopicPartition, offset: Offset, size_bytes_max: int) -> None:
        """See `Reader`."""
        if not self.streams.resume(name, offset):
            self.read_ahead.expect(self.new_stream(name, offset, joins=True), size_bytes_max)

    async def align(self, positions: Iterable[Position | None]) -> None:
        """Set the horizons for the background reads of a consumer that is at these positions."""
        by_topic: dict[str, list[RemoteStream]] = {}
        pace = Pace()
        async for chunk in slices(positions):
            for name, offset, _ in filter(None, chunk):
                if stream := self.streams.resume(name, offset):
                    if self._has_backlog(name, offset) and not self._live_entry(name, offset):
                        # The stream keeps its old horizon, because reads run during the pauses.
                        by_topic.setdefault(name.topic, []).append(stream)
                    else:
                        stream.horizon_ms = math.inf
                    await pace.add(1, per_turn=STREAMS_PER_TURN)
        for streams in by_topic.values():
            set_horizon(streams, self.blob_cache, self._bytes.window_blocks)
        if sum(map(len, by_topic.values())) > STREAMS_PER_TURN:
            # The reads that only wait for the CPU go first. Otherwise long passes would take most
            # of the time, and each would find only a few results.
            await self._bytes.take_turn()

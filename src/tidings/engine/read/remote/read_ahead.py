"""Reads a remote store ahead of the consumers that are catching up.

A client sends its next fetch only when it has processed the previous response. Meanwhile, this
module adds further index entries to the client's stream, reads the bytes of these entries into the
cache, and verifies the batches of the next fetch. The faster a stream advances, the further it is
read ahead.
"""

import asyncio
import math
from contextlib import suppress
from typing import Final, Protocol

from tidings.core.entry import InBlob
from tidings.core.pages import IndexEntry, size_of
from tidings.engine.journal import Journal
from tidings.engine.read.batches import RecordBatch, batches_of, size_of_batches
from tidings.engine.read.joining import CHOSEN_BYTES_MAX, JOINED_BYTES_MAX
from tidings.engine.read.record_bytes import RecordBytes
from tidings.engine.read.remote.streams import RemoteStream, RemoteStreams
from tidings.engine.read.streams import AHEAD_BYTES_PER_ENTRY, STREAM_ENTRIES, now_s
from tidings.engine.settings import KIB, MIB, Settings
from tidings.errors import TidingsError
from tidings.pacing import yield_to_requests
from tidings.types import Offset, TopicPartition

AHEAD_FACTOR: Final = 8
"""A stream is read ahead by this multiple of the bytes that it consumed in the last `RECENT_S`."""

RECENT_S: Final = 0.5

AHEAD_BYTES_MIN: Final = 512 * KIB
"""A read has a fixed cost, so even a slow stream is read ahead by this much."""

LOCATED_FACTOR: Final = 4
"""A search of the index has a fixed cost too, so it looks up the batches for this many reads."""

PREPARED_BYTES_MAX: Final = 2 * MIB
"""The maximum size of the batches that are verified ahead of a stream, in one step."""


class Locate(Protocol):
    """See `Reader._locate`."""

    async def __call__(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int, *, joins: bool
    ) -> list[IndexEntry]:
        """Return the index entries from an offset on, up to a size."""


class ReadAhead:
    """Fills the streams of a node's readers."""

    def __init__(
        self,
        journal: Journal,
        streams: RemoteStreams,
        record_bytes: RecordBytes,
        locate: Locate,
        settings: Settings,
    ) -> None:
        self._journal = journal
        self._streams = streams
        self._bytes = record_bytes
        self._locate = locate
        self._settings = settings
        self._tasks: asyncio.TaskGroup | None = None

    async def run(self) -> None:
        """Read ahead until cancelled."""
        if self._settings.read_ahead_share:
            async with asyncio.TaskGroup() as tasks:
                self._tasks = tasks
                try:
                    await self._streams.run()
                finally:
                    self._tasks = None

    def follow(self, stream: RemoteStream, offset: Offset, index: list[IndexEntry]) -> None:
        """Begin or continue a stream with the entries that a fetch has looked up."""
        if self._tasks is None:
            return
        if stream not in self._streams:
            self._streams.add(stream)
        is_further = index and (stream.joins or index[-1].last_offset >= stream.entries_end)
        if is_further and stream.offset == offset:
            self._set_entries(stream, index)

    def _set_entries(self, stream: RemoteStream, entries: list[IndexEntry]) -> None:
        # Beyond their share, the streams of many partitions would evict each other.
        count_max = self._bytes.share_bytes // AHEAD_BYTES_PER_ENTRY - 2 * STREAM_ENTRIES
        stream.entries = entries[: max(count_max, STREAM_ENTRIES)]
        stream.has_caught_up = stream.entries_end >= self._journal.state.end_offset(stream.name)
        self._streams.recount(stream)

    def expect(self, stream: RemoteStream, size_bytes: int) -> None:
        """Begin a stream, and read the batches that its first fetch is about to ask for."""
        self.follow(stream, stream.offset, [])
        self._bytes.note_reader(stream.name)
        self._fill(stream, size_bytes, 0)

    def entries_of(
        self, stream: RemoteStream, offset: Offset, size_bytes_max: int
    ) -> list[IndexEntry]:
        """Return as many of a stream's index entries as one fetch may use."""
        count_max = self._settings.fetch_batches_max
        size_bytes_max = min(size_bytes_max, count_max * JOINED_BYTES_MAX)
        return stream.entries_from(offset, size_bytes_max)[:count_max]

    def is_deferred(self, stream: RemoteStream, size_bytes_max: int) -> bool:
        """Whether a fetch would return nothing, because it must wait for its horizon."""
        if not stream.entries or stream.entries[0].appended_ms <= stream.horizon_ms:
            return False
        index = self.entries_of(stream, stream.offset, size_bytes_max)
        return not self._bytes.window(index, stream.horizon_ms)

    def take(self, stream: RemoteStream, size_bytes_max: int) -> list[RecordBatch]:
        """Return the batches that are in memory for a fetch that accepts joined batches."""
        if stream.batches and self._streams.is_awaited(stream):
            self._streams.keep(stream, stream.batches)
        batches, missing_bytes = _covering(stream, stream.offset, size_bytes_max)
        if missing_bytes > 0 and self._prepare(stream, missing_bytes):
            batches, missing_bytes = _covering(stream, stream.offset, size_bytes_max)
        if batches and batches[-1].last_offset >= stream.next_offset:
            self.advance(stream, batches, size_bytes_max)
        return batches

    def advance(
        self, stream: RemoteStream, returned: list[RecordBatch], size_bytes_max: int
    ) -> None:
        """Record the batches that a fetch has returned, and read further batches ahead."""
        new = [batch for batch in returned if batch.last_offset >= stream.next_offset]
        if not new:
            return
        stream.next_offset = Offset(new[-1].last_offset + 1)
        before_s, stream.used_s = stream.used_s, now_s()
        stream.recent_bytes *= math.exp((before_s - stream.used_s) / RECENT_S)
        stream.recent_bytes += size_of_batches(new)
        if stream.has_caught_up and stream.next_offset >= stream.entries_end:
            self._bytes.note_end(stream.name)
            return
        # Readers of fresh blobs have no entries. A single fetch is not worth further requests.
        if not stream.entries or stream.offset == stream.first_offset:
            return
        self._bytes.note_reader(stream.name)
        ahead_bytes = max(AHEAD_BYTES_MIN, int(AHEAD_FACTOR * stream.recent_bytes))
        share_bytes = self._bytes.share_bytes // sum(
            other.used_s > stream.used_s - RECENT_S
            for other in self._streams.by_partition[stream.name]
        )
        self._fill(stream, min(ahead_bytes, share_bytes), size_bytes_max)

    def _prepare(self, stream: RemoteStream, size_bytes: int) -> bool:
        """Add batches from memory to a stream; return whether there were any."""
        room = self._settings.fetch_batches_max - len(stream.batches)
        if room <= 0 or self._streams.is_awaited(stream):
            return False
        index = self.entries_of(stream, stream.batches_end, size_bytes + CHOSEN_BYTES_MAX)[:room]
        if not (data := self._bytes.held(index, 1)):
            return False
        batches = batches_of(index[: len(data)], data, joins=True)
        self._streams.keep(stream, stream.batches + batches)
        return True

    def _prepare_next(self, stream: RemoteStream, size_bytes: int) -> None:
        streams = self._streams
        if stream.joins and size_bytes > 0 and stream in streams:
            _, missing_bytes = _covering(stream, stream.next_offset, size_bytes)
            if 0 < missing_bytes <= streams.size_bytes_max - streams.size_bytes:
                self._prepare(stream, missing_bytes)

    def _fill(self, stream: RemoteStream, size_bytes: int, fetch_bytes: int) -> None:
        if self._tasks is not None and not stream.is_locating:
            stream.is_locating = True
            self._tasks.create_task(self._read(stream, size_bytes, fetch_bytes))

    async def _read(self, stream: RemoteStream, size_bytes: int, fetch_bytes: int) -> None:
        # The client waits for the response that is being built, and not for this.
        await yield_to_requests()
        await self._bytes.take_turn()
        fetch_bytes = min(fetch_bytes, size_bytes // 2, PREPARED_BYTES_MAX)
        if stream.next_offset < stream.refill_offset:
            stream.is_locating = False
            self._prepare_next(stream, fetch_bytes)
            return
        if not stream.has_caught_up:
            # The fetch that needs these batches meets the same error, and reports it.
            with suppress(TidingsError):
                await self._extend(stream, size_bytes)
        stream.is_locating = False
        index = stream.entries_from(stream.next_offset, size_bytes)
        index = [entry for entry in index if type(entry.where) is InBlob]
        if index := self._bytes.window(index, stream.horizon_ms, is_ahead=True):
            # Wait until a good part is used up, so that reads are large.
            stream.refill_offset = Offset(index[len(index) // 4].base_offset + 1)
            self._prepare_next(stream, fetch_bytes)
            await self._bytes.preload(stream.name, index)
        self._prepare_next(stream, fetch_bytes)

    async def _extend(self, stream: RemoteStream, size_bytes: int) -> None:
        """Look up further index entries, until they cover `size_bytes` ahead of the stream."""
        ahead, end = stream.entries_from(stream.next_offset, size_bytes), stream.entries_end
        if ahead and (
            ahead[-1] is not stream.entries[-1] or len(ahead) > self._settings.fetch_batches_max
        ):
            return
        size_bytes = LOCATED_FACTOR * size_bytes - (size_of(ahead) if ahead else 0)
        index = await self._locate(stream.name, end, size_bytes, joins=stream.joins)
        if stream.entries_end == end and stream in self._streams:
            self._set_entries(stream, stream.entries + index)


def _covering(
    stream: RemoteStream, offset: Offset, size_bytes: int
) -> tuple[list[RecordBatch], int]:
    """Return a stream's batches from an offset on, up to a size, and how many bytes they lack."""
    missing_bytes = size_bytes if size_bytes > 0 else 1
    for count, batch in enumerate(stream.batches, 1):
        # Only the response finds out how much is left of the item that contains the offset.
        if batch.base_offset >= offset:
            missing_bytes -= len(batch.data)
            if missing_bytes <= 0:
                return stream.batches[:count], 0
    return stream.batches, missing_bytes

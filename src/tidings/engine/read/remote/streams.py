"""The streams of a remote store, which also keep the index entries ahead of their readers."""

import math
from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Callable

from tidings.core.pages import IndexEntry, end_within, last_offset_of
from tidings.engine.read.batches import RecordBatch, size_of_batches
from tidings.engine.read.streams import STREAM_ENTRIES, Stream, Streams
from tidings.errors import TidingsError
from tidings.types import Offset, TopicPartition

STREAMS_PER_TURN = 50
"""The number of partitions that a Fetch request looks up in the streams per event loop iteration.

A partition takes about 0.1 ms, even if its records have not arrived from the store yet.
"""


class RemoteStream(Stream):
    """A stream with index entries, and with the progress of its read-ahead."""

    def __init__(
        self, name: TopicPartition, offset: Offset, is_current: Callable[[], bool], *, joins: bool
    ) -> None:
        super().__init__(name, offset, is_current)
        self.joins = joins
        self.first_offset = offset
        self.entries: list[IndexEntry] = []
        self.has_caught_up = False
        """Whether the entries reached the log end. Later batches are new, and need no stream."""
        self.error: TidingsError | None = None
        self.next_offset = offset
        """The end of the batches that fetches have taken."""
        self.refill_offset = offset
        self.horizon_ms = math.inf
        """Batches that were appended later must not load a block yet; see `horizon`."""
        self.deferred_count = 0
        """The number of consecutive fetches at which the next batch was beyond the horizon."""
        self.recent_bytes = 0.0
        self.is_locating = False

    @property
    def entries_end(self) -> Offset:
        """The offset after the entries."""
        return Offset(self.entries[-1].last_offset + 1) if self.entries else self.offset

    def entries_from(self, offset: Offset, size_bytes_max: int) -> list[IndexEntry]:
        """Return the stream's index entries from an offset on, up to a total batch size."""
        entries = self.entries
        first = bisect_left(entries, offset, key=last_offset_of)
        if first == len(entries):
            return []
        return entries[first : end_within(entries, first, size_bytes_max)]


class RemoteStreams(Streams[RemoteStream]):
    """Streams that can hold the results of background reads.

    A stream is *awaited* while it holds the result of a background read that no fetch has taken.
    Readers at other offsets cannot move an awaited stream, and awaited streams are evicted last.
    """

    def __init__(self, size_bytes_max: int) -> None:
        super().__init__(size_bytes_max)
        # Like `_spare`. A stream is in at most one of the two.
        self._awaited: OrderedDict[RemoteStream, int] = OrderedDict()
        self.awaited_bytes = 0

    def resume(
        self, name: TopicPartition, offset: Offset, *, joins: bool = True
    ) -> RemoteStream | None:
        """Return the stream that a fetch continues, if any, and move that stream to `offset`."""
        found = None
        for stream in self.by_partition.get(name, ()):
            if stream.joins is not joins or stream.offset > offset:
                continue
            if stream in self._awaited:
                if stream.offset == offset:
                    found = stream
                    break
            elif (found is None or found.offset < stream.offset) and (
                offset < stream.next_offset or offset <= max(stream.entries_end, stream.batches_end)
            ):
                found = stream
        return self._resumed(found, offset) if found else None

    def move(self, stream: RemoteStream, offset: Offset) -> None:
        """See `Streams`."""
        super().move(stream, offset)
        if stream.entries and stream.entries[0].last_offset < offset:
            del stream.entries[: bisect_left(stream.entries, offset, key=last_offset_of)]
            self.recount(stream)

    def recount(self, stream: RemoteStream) -> None:
        """Account for a change of a stream's entries."""
        self._count(stream, STREAM_ENTRIES + len(stream.entries))

    def forget_entries(self, name: TopicPartition) -> None:
        """Drop the entries of a partition whose batches may have moved."""
        for stream in self.by_partition.get(name, ()):
            self.entry_count -= len(stream.entries)
            stream.entries, self._counts[stream] = [], STREAM_ENTRIES

    def is_awaited(self, stream: RemoteStream) -> bool:
        """Whether a stream has a result that no fetch has taken."""
        return stream in self._awaited

    def keep_awaited(self, stream: RemoteStream, batches: list[RecordBatch]) -> None:
        """Like `keep`, for the result of a background read."""
        self._release(stream)
        # Only a background read, which would otherwise be lost, displaces the result of another.
        self._store(stream, batches, self._spare, self._awaited)
        self.awaited_bytes += size_of_batches(batches)

    def _filled(self) -> list[RemoteStream]:
        return [*self._awaited, *self._spare]

    def _release(self, stream: RemoteStream) -> None:
        super()._release(stream)
        awaited_bytes = self._awaited.pop(stream, 0)
        self.awaited_bytes -= awaited_bytes
        self.size_bytes -= awaited_bytes
        stream.error = None

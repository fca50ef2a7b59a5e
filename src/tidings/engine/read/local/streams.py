"""The streams of a local store, which hold the batches of a consumer's next response."""

from collections.abc import Callable
from typing import Final

from tidings.engine.read.batches import size_of_batches
from tidings.engine.read.streams import PARTITION_STREAMS_MAX, Stream, Streams, now_s
from tidings.types import Offset, TopicPartition

PAUSED_S: Final = 2.0
"""After this time without a fetch, a stream's batches give way to those of other streams."""


class LocalStream(Stream):
    """A stream of joined batches."""

    def __init__(
        self, name: TopicPartition, offset: Offset, is_current: Callable[[], bool]
    ) -> None:
        super().__init__(name, offset, is_current)
        self.filled_for = offset, 0
        """The offset and the size limit of the fetch for which the batches were prefetched."""

    def missing_bytes(self, size_bytes_max: int) -> int:
        """Estimate how many more bytes a fetch at the stream's offset could return."""
        if not self.batches:
            return max(size_bytes_max, 1)
        if self.filled_for[0] == self.offset and size_bytes_max <= self.filled_for[1]:
            return 0
        first = self.batches[0]
        taken_share = (self.offset - first.base_offset) / (
            first.last_offset + 1 - first.base_offset
        )
        taken_bytes = int(max(0.0, taken_share) * len(first.data))
        return max(0, size_bytes_max + taken_bytes - size_of_batches(self.batches))


class LocalStreams(Streams[LocalStream]):
    """Streams that get memory only if no active consumer needs it."""

    def resume(self, name: TopicPartition, offset: Offset) -> LocalStream | None:
        """Return the stream that a fetch continues, if any, and move that stream to `offset`."""
        found = None
        for stream in self.by_partition.get(name, ()):
            is_closer = found is None or found.offset < stream.offset
            if is_closer and stream.offset <= offset <= stream.batches_end:
                found = stream
        return self._resumed(found, offset) if found else None

    @property
    def filled_count(self) -> int:
        """The number of streams that hold batches."""
        return len(self._spare)

    def has_room(self, name: TopicPartition) -> bool:
        """Whether a partition can get another stream without evicting batches that are in use."""
        streams, paused_s = self.by_partition.get(name, ()), now_s() - PAUSED_S
        in_use = [stream for stream in streams if stream.batches and stream.used_s > paused_s]
        return len(in_use) < PARTITION_STREAMS_MAX

    def make_room(self, size_bytes: int) -> bool:
        """Evict the batches of paused readers until `size_bytes` fit; return whether they do."""
        while self.size_bytes + size_bytes > self.size_bytes_max:
            oldest = next(iter(self._spare), None)
            if oldest is None or oldest.used_s > now_s() - PAUSED_S:
                return False
            self._release(oldest)
        return True

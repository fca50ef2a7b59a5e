"""Keeps the batches that a read from local stores found beyond the limit of its fetch.

A read costs a search of the index and a call on another thread, however small it is. So small
fetches read more than they return, and the next ones are served from memory. `read_ahead` has the
same purpose for remote stores, whose latency it must also hide.
"""

import asyncio
from bisect import bisect_left
from collections.abc import Callable
from typing import Final, Generic, NamedTuple, TypeVar

from tidings.core.pages import IndexEntry, end_within, last_offset_of, size_of
from tidings.types import Offset, TopicPartition

T = TypeVar("T")

KEPT_S: Final = 5.0
"""The time after which a read gives way to newer ones, even if it was not used up."""

READS_PER_PARTITION_MAX: Final = 4
"""The number of reads that are kept of one partition, for consumers at different offsets."""

BATCH_OVERHEAD_BYTES: Final = 500
"""The memory that a batch and its index entry take in addition to its bytes."""


class _Read(NamedTuple, Generic[T]):
    offset: Offset
    entries: list[IndexEntry]
    batches: list[T]
    is_current: Callable[[], bool]
    size_bytes: int
    expiry_s: float


class Surplus(Generic[T]):
    """The recent reads of each partition, within a memory limit."""

    def __init__(self, size_bytes_max: int, read_bytes: int) -> None:
        """`read_bytes` is the size of a read that leaves a surplus."""
        self._size_bytes_max = size_bytes_max
        self._read_bytes = read_bytes
        self.size_bytes = 0
        # The partitions and their reads, oldest first.
        self._reads: dict[TopicPartition, list[_Read[T]]] = {}

    def has_use(self, fetch_bytes: int) -> bool:
        """Whether a fetch should read a surplus. Drops the reads that are old.

        Reads in use are not evicted, or with many partitions every surplus would be read in vain.
        """
        if not 0 < 2 * fetch_bytes <= self._read_bytes:
            return False
        now_s = asyncio.get_running_loop().time()
        while self._reads:
            oldest, reads = next(iter(self._reads.items()))
            if reads[-1].expiry_s > now_s:
                break
            self._keep(oldest, lambda _: False)
        return self.size_bytes + self._read_bytes <= self._size_bytes_max

    def _keep(self, name: TopicPartition, is_kept: Callable[[_Read[T]], bool]) -> None:
        if (reads := self._reads.get(name)) and not all(map(is_kept, reads)):
            self.size_bytes -= sum(read.size_bytes for read in reads if not is_kept(read))
            reads[:] = filter(is_kept, reads)
            if not reads:
                del self._reads[name]

    def add(
        self,
        name: TopicPartition,
        offset: Offset,
        index: list[IndexEntry],
        batches: list[T],
        is_current: Callable[[], bool],
    ) -> None:
        """Keep the batches that were read from `offset` on, if they fit."""
        size_bytes = size_of(index) + BATCH_OVERHEAD_BYTES * len(index)
        if self.size_bytes + size_bytes > self._size_bytes_max:
            return
        expiry_s = asyncio.get_running_loop().time() + KEPT_S
        reads = self._reads[name] = self._reads.pop(name, [])
        reads.append(_Read(offset, index, batches, is_current, size_bytes, expiry_s))
        self.size_bytes += size_bytes
        if len(reads) > READS_PER_PARTITION_MAX:
            self.size_bytes -= reads.pop(0).size_bytes

    def get(self, name: TopicPartition, offset: Offset, size_bytes_max: int) -> list[T] | None:
        """Return the batches for a fetch, or None. They end with the read that found them.

        Drops the reads that end right before `offset`, which its consumer has used up.
        """
        self._keep(name, lambda read: read.entries[-1].last_offset + 1 != offset)
        for read in self._reads.get(name, ()):
            if read.offset <= offset <= read.entries[-1].last_offset and read.is_current():
                first = bisect_left(read.entries, offset, key=last_offset_of)
                return read.batches[first : end_within(read.entries, first, size_bytes_max)]
        return None

"""Keeps the index entries that a shared walk has found for the next fetches of its partitions."""

from collections import OrderedDict
from typing import Final

import msgspec

from tidings.core.documents import array_header
from tidings.core.pages import covers, end_within, first_reaching
from tidings.core.partition import Partition
from tidings.engine.read.footprint import RUN_BYTES
from tidings.engine.read.sections import FoundSection
from tidings.engine.read.streams import now_s
from tidings.types import Offset, TopicPartition

PARTITION_RUNS_MAX: Final = 16
"""The number of runs of one partition, for consumers at different offsets."""

AWAITED_S: Final = 30.0
"""After this time, the reader of a run that is not used up may have gone."""

_encode = msgspec.msgpack.Encoder().encode


class Run:
    """Consecutive index entries of a partition, from any number of pages.

    The entries are encoded, because decoded ones take six times the memory.
    """

    __slots__ = (
        "_count",
        "_data",
        "_end_bytes",
        "_end_max",
        "end",
        "name",
        "partition",
        "read_end",
        "room_bytes",
        "start",
    )

    def __init__(
        self, name: TopicPartition, partition: Partition, start: Offset, size_bytes_max: int
    ) -> None:
        self.name = name
        self.partition = partition
        """The run is valid only while the state has this object."""
        self.start = self.end = start
        self.read_end = start
        """The offset up to which the reader that has asked for the run has come."""
        self.room_bytes = size_bytes_max
        """The size of the batches that may still be added. It is 0 once the run is complete."""
        # The later entries are in memory.
        self._end_max = partition.start_offset
        self._data = bytearray()
        self._count = self._end_bytes = 0

    @property
    def size_bytes(self) -> int:
        """The memory that the run takes."""
        return RUN_BYTES + len(self._data)

    def has(self, partition: Partition, offset: Offset) -> bool:
        """Whether the run has the batch at an offset of this partition."""
        return self.start <= offset < self.end and self.partition is partition

    def extend(self, found: FoundSection, count_max: int) -> int:
        """Add the entries of a section that follow the run, and return their number."""
        # This runs for every section of a backlog, and most sections are taken whole.
        stored = found.section.entries
        first = 0 if stored[0].last_offset >= self.end else first_reaching(stored, covers(self.end))
        if not (entries := found.entries(first, count_max)):
            return 0
        head = entries[0]
        start_bytes = head.end_bytes - head.where.size_bytes
        end_bytes = start_bytes + self.room_bytes
        # The section between them may be in a page that could not be read.
        has_gap = head.base_offset != self.end or start_bytes != self._end_bytes
        if self._count and (has_gap or head.end_bytes > end_bytes):
            self.room_bytes = 0
            return 0
        if entries[-1].end_bytes > end_bytes:
            del entries[end_within(entries, 0, self.room_bytes) :]
            end_bytes = entries[-1].end_bytes
        last, count = entries[-1], len(entries)
        self.end, self._end_bytes = Offset(last.last_offset + 1), last.end_bytes
        self.room_bytes = end_bytes - last.end_bytes if self.end < self._end_max else 0
        self._data += _encode(entries)[len(array_header(count)) :]
        self._count += count
        return count

    def abandon(self) -> int:
        """Drop all entries, take no further ones, and return how many there were."""
        count, self._count, self._data = self._count, 0, bytearray()
        self.end, self.room_bytes = self.start, 0
        return count

    def as_section(self) -> msgspec.Raw:
        """Return the entries as an encoded section without subtrees."""
        entries = msgspec.Raw(array_header(self._count) + self._data)
        return msgspec.Raw(_encode((entries, None, None)))


class Runs:
    """The runs of all readers, within a memory limit.

    A run is *awaited* until the reader that has asked for it has used it up. Then it is spare: it
    may still serve another reader, but is evicted first.
    """

    def __init__(self, size_bytes_max: int) -> None:
        self.size_bytes_max = size_bytes_max
        self.size_bytes = self._awaited_bytes = 0
        self._by_partition: dict[TopicPartition, list[Run]] = {}
        # Both are in the order of their eviction. An awaited run has the time of its walk.
        self._spare: OrderedDict[Run, None] = OrderedDict()
        self._awaited: OrderedDict[Run, float] = OrderedDict()
        self.wasted_count = 0
        """The number of runs that were evicted before they were used up."""

    def free_bytes(self) -> int:
        """Return the memory that new runs can take without evicting an awaited one."""
        expired_s = now_s() - AWAITED_S
        while self._awaited and self._awaited[oldest := next(iter(self._awaited))] < expired_s:
            self._make_spare(oldest)
        return self.size_bytes_max - self._awaited_bytes

    def find(self, name: TopicPartition, partition: Partition, offset: Offset) -> Run | None:
        """Return the run that reaches furthest among those with the batch at an offset."""
        found = None
        for run in self._by_partition.get(name, ()):
            is_further = found is None or found.end < run.end
            if is_further and run.has(partition, offset):
                found = run
        return found

    def awaited_at(self, name: TopicPartition, offset: Offset) -> list[Run]:
        """Return the runs that are kept for a reader at an offset."""
        return [
            run
            for run in self._by_partition.get(name, ())
            if run.start <= offset <= run.read_end and run in self._awaited
        ]

    def add(self, run: Run) -> None:
        """Keep a run, and evict others if necessary."""
        if len(others := self._by_partition.get(run.name, [])) >= PARTITION_RUNS_MAX:
            self._remove(min(others, key=self._awaited.__contains__))
        self.size_bytes += run.size_bytes
        while self.size_bytes > self.size_bytes_max and (pool := self._spare or self._awaited):
            self.wasted_count += not self._spare
            self._remove(next(iter(pool)))
        self._by_partition.setdefault(run.name, []).append(run)
        self._await(run)

    def note_read(self, name: TopicPartition, start: Offset, end: Offset) -> None:
        """Record that a reader has looked up the batches between two offsets."""
        for run in self.awaited_at(name, start):
            run.read_end = max(run.read_end, end)
            if end >= run.end:
                self._make_spare(run)

    def keep_rest(self, name: TopicPartition, start: Offset, end: Offset) -> None:
        """Await a run again, if its reader has looked up all of it but taken only a part."""
        for run in self._by_partition.get(name, ()):
            if run.start <= start and end < run.end <= run.read_end and run in self._spare:
                del self._spare[run]
                run.read_end = end
                self._await(run)

    def forget(self, name: TopicPartition) -> None:
        """Drop the runs of a partition whose batches may have moved."""
        for run in [*self._by_partition.get(name, ())]:
            self._remove(run)

    def _await(self, run: Run) -> None:
        self._awaited[run] = now_s()
        self._awaited_bytes += run.size_bytes

    def _make_spare(self, run: Run) -> None:
        del self._awaited[run]
        self._awaited_bytes -= run.size_bytes
        self._spare[run] = None

    def _remove(self, run: Run) -> None:
        if run in self._awaited:
            self._make_spare(run)
        del self._spare[run]
        self.size_bytes -= run.size_bytes
        self._by_partition[run.name].remove(run)
        if not self._by_partition[run.name]:
            del self._by_partition[run.name]

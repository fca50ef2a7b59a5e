"""Searches a topic in time order, forwards or backwards, reading only as much as needed.

Partitions are searched in windows of offsets, and their matches are merged by time, so finding the
newest records costs the same for any topic size. Decoding runs in a thread, so a search through
millions of records does not block other tasks.
"""

import asyncio
import heapq
from collections import deque
from collections.abc import AsyncIterator, Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple, Protocol, cast

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.consumer import MAX_WAIT_MS, PARTITION_BYTES_MAX, ConsumedRecord
from tidings.client.marked_reader import Marked, MarkedReader
from tidings.errors import InvalidRequest
from tidings.protocol.batches.columns import Finder, RecordColumns, add_batch
from tidings.protocol.batches.fetched import batches_of, end_of
from tidings.protocol.batches.record_batch import read_header
from tidings.protocol.batches.records import fields_of

WINDOW_OFFSETS_MAX = 200_000
"""The maximum number of offsets per partition in one step."""

STEP_S = 0.5
"""The target duration of a step. Steps are short so that progress can be shown."""

FEW_BYTES = 64 * 1024
"""The minimum fetch size for each partition, which is enough for the first windows."""

MANY_BYTES = 4 * PARTITION_BYTES_MAX
"""The maximum fetch size. Large fetches help when the latency to the broker is high."""

MATCHES_MAX = 1000
"""The maximum number of matches per window. The rest of the window is searched again later."""


@dataclass(frozen=True, slots=True)
class Deferred[T]:
    """A filter's result for a record on which it can decide only after further requests."""

    record: ConsumedRecord
    keep_all: Callable[[Sequence[ConsumedRecord]], AsyncIterator[list[T | None]]]
    """Yields the results for any deferred records of the filter, in order, and some at a time."""


class Filter[T](Protocol):
    """A record filter. Its methods are called from worker threads."""

    def finder(self, *, is_exact: bool) -> Finder | None:
        """See `RecordFilter.finder`."""

    def keep(self, record: ConsumedRecord) -> T | Deferred[T] | None:
        """Return the selected part of a record, or None if it does not match."""


class Match[T](NamedTuple):
    """A matching record."""

    partition: int
    offset: int
    timestamp_ms: int
    kept: T


class _Filtered[T](NamedTuple):
    """The result of searching the fetched data of one partition."""

    matches: list[Match[T | Deferred[T]]]
    looked_at: int
    """The number of records searched."""
    times: list[int]
    """Record timestamps. The list begins with the first record's timestamp and ends with the last
    record's.
    """
    end: int
    """The offset after the last record."""


@dataclass
class _Partition[T]:
    """The progress of the search in a partition."""

    number: int
    # Offsets that were not searched yet.
    left: range
    # The timestamp that the search has reached, or None before the first window.
    reached_ms: int | None = None
    # Buffered matches in search order, waiting to be merged with those of other partitions.
    ready: deque[Match[T]] = field(default_factory=deque)


class TopicSearch[T]:
    """A search through a topic."""

    def __init__(
        self,
        cluster: Cluster,
        topic: str,
        leaders: Mapping[int, int],
        spans: Mapping[int, range],
        filter_: Filter[T],
        *,
        newest_first: bool,
    ) -> None:
        """Search the offset range that `spans` gives for each partition."""
        self._looked_at = 0
        self._offset_count = _offset_count(spans)
        self._reader = MarkedReader(cluster, topic, leaders)
        self._filter = filter_
        self._newest_first = newest_first
        self._window = 0
        self._took_s = 0.0
        self._matched = 0
        # The number of searched offsets, including those without a record.
        self._passed = 0
        # The number of fetched bytes.
        self._fetched_bytes = 0
        self._partitions = [_Partition[T](number, span) for number, span in spans.items() if span]

    @property
    def looked_at(self) -> int:
        """The number of records searched so far, without those that `rest` has again."""
        return min(self._looked_at, self._offset_count - _offset_count(self.rest()))

    @property
    def is_over(self) -> bool:
        """Whether the search is complete and all matches have been returned."""
        return not any(partition.left or partition.ready for partition in self._partitions)

    @property
    def reached_ms(self) -> int | None:
        """The timestamp that the search has reached in all partitions.

        None if a partition has not been searched yet.
        """
        times = [partition.reached_ms for partition in self._partitions if partition.left]
        if not times or None in times:
            return None
        known_times = [time for time in times if time is not None]
        return max(known_times) if self._newest_first else min(known_times)

    def rest(self) -> dict[int, range]:
        """Return the remaining offset ranges, from which a new search can resume."""
        spans = {}
        for partition in self._partitions:
            left = partition.left
            if partition.ready and self._newest_first:
                left = range(left.start, partition.ready[0].offset + 1)
            elif partition.ready:
                left = range(partition.ready[0].offset, left.stop)
            if left:
                spans[partition.number] = left
        return spans

    async def step(self, count: int) -> list[Match[T]]:
        """Advance the search, and return up to `count` matches, possibly none.

        Raises:
            BrokerRefused: For example, a record was deleted meanwhile.
            Unavailable: A broker did not respond.
        """
        head = self._head()
        behind = [partition for partition in self._partitions if self._may_precede(partition, head)]
        if behind:
            loop = asyncio.get_running_loop()
            begin_s = loop.time()
            self._window = self._next_size(count)
            await self._look(behind)
            self._took_s = loop.time() - begin_s
        matches: list[Match[T]] = []
        while len(matches) < count:
            head = self._head()
            if head is None or any(
                self._may_precede(partition, head) for partition in self._partitions
            ):
                break
            matches.append(head.ready.popleft())
        return matches

    def _next_size(self, count: int) -> int:
        """Return the number of offsets per partition to search in the next step."""
        # Enough for `count` matches at the match rate so far. After compaction, many offsets may
        # have no record.
        size = count * max(self._passed // max(self._matched, 1), 1)
        if self._window:
            size = min(size, int(self._window * min(STEP_S / max(self._took_s, 0.001), 4)))
        return min(max(size, count), WINDOW_OFFSETS_MAX)

    def _head(self) -> _Partition[T] | None:
        """Return the partition whose buffered match comes next."""
        ready = [partition for partition in self._partitions if partition.ready]
        if not ready:
            return None
        choose = max if self._newest_first else min
        return choose(ready, key=lambda partition: partition.ready[0].timestamp_ms)

    def _may_precede(self, partition: _Partition[T], head: _Partition[T] | None) -> bool:
        """Whether a partition may still have a match that precedes the current head."""
        if partition.ready or not partition.left:
            return False
        if head is None or partition.reached_ms is None:
            return True
        next_ms = head.ready[0].timestamp_ms
        return (
            partition.reached_ms > next_ms if self._newest_first else partition.reached_ms < next_ms
        )

    async def _look(self, partitions: Sequence[_Partition[T]]) -> None:
        """Search the next offset window in each of the given partitions."""
        windows = {partition.number: self._next_window(partition.left) for partition in partitions}
        positions = {number: window.start for number, window in windows.items()}
        matches: dict[int, list[Match[T]]] = {number: [] for number in windows}
        times: dict[int, list[int]] = {number: [] for number in windows}
        # Round trips can be slow, so each fetch should cover a whole window.
        size_bytes = 2 * self._window * self._fetched_bytes // max(self._passed, 1)
        size_bytes = min(max(size_bytes, FEW_BYTES), MANY_BYTES)
        while positions:
            fetched = await self._reader.fetch(
                positions, partition_bytes=size_bytes, must_advance=True
            )
            for result in fetched:
                number = result.partition
                window = range(positions[number], windows[number].stop)
                filtered = await in_thread(partial(_sift, result, window, self._filter))
                self._fetched_bytes += len(result.data)
                self._looked_at += filtered.looked_at
                async for decided in _decided(filtered.matches):
                    self._matched += len(decided)
                    matches[number] += decided
                times[number] += filtered.times
                positions[number] = max(filtered.end, positions[number])
                if positions[number] >= window.stop:
                    del positions[number]
        self._passed += sum(len(window) for window in windows.values())
        for partition in partitions:
            self._take(
                partition,
                windows[partition.number],
                matches[partition.number],
                times[partition.number],
            )

    def _next_window(self, left: range) -> range:
        return left[-self._window :] if self._newest_first else left[: self._window]

    def _take(
        self, partition: _Partition[T], window: range, matches: list[Match[T]], times: list[int]
    ) -> None:
        if self._newest_first:
            matches.reverse()
        kept = matches[:MATCHES_MAX]
        is_cut = len(kept) < len(matches)
        if self._newest_first:
            partition.left = range(
                partition.left.start, kept[-1].offset if is_cut else window.start
            )
        else:
            partition.left = range(
                kept[-1].offset + 1 if is_cut else window.stop, partition.left.stop
            )
        if is_cut:
            partition.reached_ms = kept[-1].timestamp_ms
        elif times:
            partition.reached_ms = times[0] if self._newest_first else times[-1]
        partition.ready.extend(kept)


def _offset_count(spans: Mapping[int, range]) -> int:
    return sum(max(span.stop - span.start, 0) for span in spans.values())


async def matches_in[T](
    cluster: Cluster,
    topic: str,
    leaders: Mapping[int, int],
    spans: Mapping[int, range],
    filter_: Filter[T],
) -> AsyncIterator[list[Match[T]]]:
    """Yield the matching records in these offset ranges.

    Partitions are merged by time, but each keeps the order of its offsets.

    Raises:
        BrokerRefused: For example, a position is out of range.
        Unavailable: A broker did not respond.
    """
    reader, unread = MarkedReader(cluster, topic, leaders), dict(spans)
    while positions := {number: span.start for number, span in unread.items() if span}:
        by_partition: list[list[Match[T | Deferred[T]]]] = []
        for result in await reader.fetch(positions, max_wait_ms=MAX_WAIT_MS, must_advance=True):
            window = unread[result.partition]
            filtered = await in_thread(partial(_sift, result, window, filter_))
            unread[result.partition] = range(max(filtered.end, window.start), window.stop)
            by_partition.append(filtered.matches)
        merged = list(heapq.merge(*by_partition, key=lambda match: match.timestamp_ms))
        async for matches in _decided(merged):
            yield matches


async def _decided[T](matches: list[Match[T | Deferred[T]]]) -> AsyncIterator[list[Match[T]]]:
    """Yield the matches in order, with the filter's results in place of the deferred ones."""
    deferred = [(i, match.kept) for i, match in enumerate(matches) if type(match.kept) is Deferred]
    # The loop passes on only the matches between the deferred ones.
    final, start = cast("list[Match[T]]", matches), 0
    if deferred:
        indexes = (index for index, _ in deferred)
        async for results in deferred[0][1].keep_all([kept.record for _, kept in deferred]):
            decided: list[Match[T]] = []
            for kept, index in zip(results, indexes, strict=False):
                decided += final[start:index]
                if kept is not None:
                    decided.append(final[index]._replace(kept=kept))
                start = index + 1
            yield decided
    yield final[start:]


class Unreadable(NamedTuple):
    """A record in a batch that cannot be decoded."""

    partition: int
    offset: int
    reason: str


async def records_at(
    cluster: Cluster, topic: str, offsets: Mapping[int, Collection[int]]
) -> list[ConsumedRecord]:
    """Return the records at these offsets of each partition, in the order of their offsets.

    An offset without a record is left out. The gaps between the offsets are not read.

    Raises:
        BrokerRefused: For example, there is no such topic.
        InvalidRequest: A record cannot be decoded.
        Unavailable: A broker did not respond.
    """
    records = []
    async for some in read_offsets(cluster, topic, offsets):
        for record in some:
            if isinstance(record, Unreadable):
                raise InvalidRequest(record.reason)
            records.append(record)
    return sorted(records, key=lambda record: (record.partition, record.offset))


async def read_offsets(
    cluster: Cluster, topic: str, offsets: Mapping[int, Collection[int]]
) -> AsyncIterator[list[ConsumedRecord | Unreadable]]:
    """Like `records_at`, but yield the records as they arrive, and name the unreadable ones."""
    leaders = {n: leader for n, leader in (await cluster.leaders(topic)).items() if n in offsets}
    starts = await admin.offsets(cluster, topic, leaders, admin.EARLIEST)
    ends = await admin.offsets(cluster, topic, leaders, admin.LATEST)
    unread = {
        n: deque(sorted({o for o in offsets[n] if starts[n] <= o < ends[n]})) for n in leaders
    }
    reader = MarkedReader(cluster, topic, leaders)
    while positions := {number: rest[0] for number, rest in unread.items() if rest}:
        for result in await reader.fetch(positions, must_advance=True):
            batches, rest = batches_of(result.data), unread[result.partition]
            while records := await in_thread(partial(_pick, result, batches, rest)):
                yield records


def _pick(
    fetched: Marked, batches: Iterator[tuple[int, bytes]], unread: deque[int]
) -> list[ConsumedRecord | Unreadable]:
    """Decode the next batches that have `unread` offsets, and remove the offsets that they pass."""
    records: list[ConsumedRecord | Unreadable] = []
    number, size_bytes = fetched.partition, 0
    for base_offset, batch in batches:
        last, wanted = base_offset + read_header(batch).last_offset_delta, []
        while unread and unread[0] <= last:
            wanted.append(unread.popleft())
        if not wanted or wanted[-1] < base_offset:
            continue
        columns, span = RecordColumns(), range(wanted[0], wanted[-1] + 1)
        try:
            size_bytes += add_batch(columns, batch, base_offset, span)
        except InvalidRequest as error:
            records += [Unreadable(number, o, str(error)) for o in wanted if o >= base_offset]
            continue
        transaction, chosen = fetched.states.get(base_offset, ""), set(wanted)
        records += [
            ConsumedRecord(number, offset, fields, transaction)
            for offset, fields in zip(columns.offsets, fields_of(columns), strict=True)
            if offset in chosen
        ]
        if not unread or (records and size_bytes >= MANY_BYTES):
            break
    return records


def _sift[T](fetched: Marked, window: range, filter_: Filter[T]) -> _Filtered[T]:
    """Search the fetched batches for matching records with offsets in `window`."""
    number, data = fetched.partition, fetched.data
    matches: list[Match[T | Deferred[T]]] = []
    looked_at = 0
    times: list[int] = []
    find = filter_.finder(is_exact=False)
    for base_offset, batch in batches_of(data):
        header = read_header(batch)
        span = range(base_offset, base_offset + header.last_offset_delta + 1)
        overlap = range(max(span.start, window.start), min(span.stop, window.stop))
        if header.is_control or not overlap:
            continue
        looked_at += min(header.record_count, len(overlap))
        columns = complete = RecordColumns()
        add_batch(columns, batch, base_offset, overlap, find)
        if find is not None:
            if not columns.offsets:
                # This holds for the whole batch, even if only a part of it is in the window.
                times += [header.base_timestamp_ms, header.max_timestamp_ms]
                continue
            add_batch(complete := RecordColumns(), batch, base_offset, overlap)
        times += complete.timestamps_ms
        transaction = fetched.states.get(base_offset, "")
        for offset, fields in zip(columns.offsets, fields_of(columns), strict=True):
            selected = filter_.keep(ConsumedRecord(number, offset, fields, transaction))
            if selected is not None:
                matches.append(Match(number, offset, fields.timestamp_ms, selected))
    return _Filtered(matches, looked_at, times, end_of(data))


async def in_thread[T](work: Callable[[], T]) -> T:
    """Run CPU-heavy work without blocking the event loop."""
    return await asyncio.get_running_loop().run_in_executor(None, work)

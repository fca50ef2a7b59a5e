"""Reads partitions past their first open transaction, and marks the uncommitted batches.

Up to that transaction, the broker lists the aborted transactions. From there on, it lists none, so
a transaction counts as committed only once its commit marker has been read.
"""

from bisect import bisect
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.consumer import (
    ABORTED,
    OPEN,
    PARTITION_BYTES_MAX,
    Fetched,
    fetch,
    fetched_of,
    request_partitions,
    until_advanced,
)
from tidings.protocol.batches.fetched import batches_of, end_of
from tidings.protocol.batches.record_batch import read_header
from tidings.topics.transactions.markers import is_abort

if TYPE_CHECKING:
    from tidings.client.messages import FetchResponsePartition


class Marked(NamedTuple):
    """The fetch response for one partition, with the state of its transactions."""

    partition: int
    data: bytes
    states: Mapping[int, str]
    """`ABORTED` or `OPEN`, by the base offset of each batch that is not committed."""

    def committed(self) -> Fetched:
        """Return the response for a reader of committed records."""
        return Fetched(self.partition, self.data, [*self.states])


class _Marker(NamedTuple):
    offset: int
    state: str
    """`ABORTED`, or empty for a commit."""


@dataclass(slots=True)
class _Tail:
    """A partition's offsets from its first open transaction to its end, at one moment."""

    offsets: range
    searched: int = 0
    """The number of offsets at the end whose markers are known."""
    markers: dict[int, list[_Marker]] = field(default_factory=dict)
    """The markers of each producer. A run of markers with one state is kept as its last."""

    def state_of(self, producer_id: int, offset: int) -> str:
        markers = self.markers.get(producer_id, [])
        index = bisect(markers, _Marker(offset, ""))
        return markers[index].state if index < len(markers) else OPEN


class MarkedReader:
    """Fetches the records of a topic, whether they are committed or not."""

    def __init__(self, cluster: Cluster, topic: str, leaders: Mapping[int, int]) -> None:
        self._cluster = cluster
        self._topic = topic
        self._leaders = leaders
        self._tails: dict[int, _Tail] = {}

    async def take_snapshot(self) -> dict[int, range]:
        """Return each partition's offsets from its first open transaction to its end.

        Up to these ends, transactions keep the state that they have now.
        """
        offsets = partial(admin.offsets, self._cluster, self._topic, self._leaders, admin.LATEST)
        stable, ends = await offsets(committed=True), await offsets()
        self._tails = {n: _Tail(range(min(stable[n], end), end)) for n, end in ends.items()}
        return {number: tail.offsets for number, tail in self._tails.items()}

    async def fetch(
        self,
        positions: Mapping[int, int],
        *,
        partition_bytes: int = PARTITION_BYTES_MAX,
        max_wait_ms: int = 0,
        must_advance: bool = False,
    ) -> list[Marked]:
        """See `tidings.client.consumer.fetch`."""
        fetch_once = partial(self._fetch_once, positions, partition_bytes, max_wait_ms)
        results = await (
            until_advanced(fetch_once, self._topic, positions) if must_advance else fetch_once()
        )
        return [await self._marked(result, positions[result.partition]) for result in results]

    async def _fetch_once(
        self, positions: Mapping[int, int], partition_bytes: int, max_wait_ms: int
    ) -> list[Fetched]:
        async def request(
            numbers: Sequence[int], *, isolation_level: int, max_wait: int
        ) -> list[FetchResponsePartition]:
            chosen = {number: positions[number] for number in numbers}
            if not chosen:
                return []
            return await request_partitions(
                self._cluster,
                self._topic,
                self._leaders,
                chosen,
                partition_bytes,
                isolation_level=isolation_level,
                max_wait=max_wait,
            )

        tails = self._tails
        unstable = {n: None for n, at in positions.items() if n in tails and at in tails[n].offsets}
        results = []
        for response in await request(
            [number for number in positions if number not in unstable],
            isolation_level=1,
            max_wait=0 if unstable else max_wait_ms,
        ):
            number, stable = response.partition_index, response.last_stable_offset
            if response.records:
                results.append(fetched_of(response))
            elif stable <= positions[number] < response.high_watermark:
                # A new leader may report a lower end for a moment.
                known_end = tails[number].offsets.stop if number in tails else 0
                tails[number] = _Tail(range(stable, max(response.high_watermark, known_end)))
                unstable[number] = None
        others = await request([*unstable], isolation_level=0, max_wait=0)
        return [*results, *map(fetched_of, others)]

    async def _marked(self, fetched: Fetched, position: int) -> Marked:
        number, data, aborted = fetched
        states = dict.fromkeys(aborted, ABORTED)
        tail = self._tails.get(number)
        if tail is not None and tail.offsets and position < tail.offsets.stop:
            for base_offset, batch in batches_of(data):
                header = read_header(batch)
                has_records = header.is_transactional and not header.is_control
                if has_records and base_offset >= tail.offsets.start:
                    await self._find_markers(number, tail, base_offset)
                    if state := tail.state_of(header.producer_id, base_offset):
                        states[base_offset] = state
        return Marked(number, data, states)

    async def _find_markers(self, number: int, tail: _Tail, start: int) -> None:
        """Read the markers from `start` to the end of the tail, unless they are known."""
        position, stop = start, tail.offsets.stop - tail.searched
        found: dict[int, list[_Marker]] = {}
        while position < stop:
            (fetched,) = await fetch(
                self._cluster, self._topic, self._leaders, {number: position}, must_advance=True
            )
            for base_offset, batch in batches_of(fetched.data):
                header = read_header(batch)
                # Compaction empties a marker only when its transaction has no records left.
                if header.is_control and header.record_count and base_offset < stop:
                    marker = _Marker(base_offset, ABORTED if is_abort(batch) else "")
                    markers = found.setdefault(header.producer_id, [])
                    if markers and markers[-1].state == marker.state:
                        markers.pop()
                    markers.append(marker)
            position = end_of(fetched.data)
        # Two scans of one query may have searched the same offsets at once.
        for producer_id, markers in found.items():
            tail.markers[producer_id] = sorted({*markers, *tail.markers.get(producer_id, ())})
        tail.searched = max(tail.searched, tail.offsets.stop - start)

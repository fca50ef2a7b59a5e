"""Topic search returns each match once, in time order, with few requests."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidings.client import topic_search
from tidings.client.consumer import ConsumedRecord
from tidings.client.marked_reader import Marked
from tidings.client.topic_search import TopicSearch
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch

Batch = tuple[int, list[int]]
"""A base offset and the timestamps of the batch's records."""


class TimestampFilter:
    """Matches all records, or those with an even timestamp."""

    def __init__(self, *, only_even: bool) -> None:
        self._only_even = only_even

    def finder(self, *, is_exact):
        assert not is_exact
        return (lambda records: None if b"even" in records else []) if self._only_even else None

    def keep(self, record: ConsumedRecord) -> int | None:
        time = record.fields.timestamp_ms
        return None if self._only_even and time % 2 else time


class FakeTopic:
    """A topic whose partitions may have offset gaps between batches."""

    def __init__(self, partitions: list[list[Batch]]) -> None:
        self.partitions = partitions
        self.fetches = 0

    def spans(self) -> dict[int, range]:
        return {
            number: range(batches[0][0], batches[-1][0] + len(batches[-1][1]))
            for number, batches in enumerate(self.partitions)
            if batches
        }

    async def fetch(self, fetch_offsets: dict, **_: object) -> list[Marked]:
        """Return the next two batches of each partition."""
        self.fetches += 1
        results = []
        for number, offset in fetch_offsets.items():
            remaining = [
                (base, times)
                for base, times in self.partitions[number]
                if base + len(times) > offset
            ]
            data = b"".join(_encoded(base, times) for base, times in remaining[:2])
            results.append(Marked(number, data, {}))
        return results


def _encoded(base: int, times: list[int]) -> bytes:
    records = [RecordFields(time, None, b"odd" if time % 2 else b"even", ()) for time in times]
    batch = encode_batch(records, Compression.NONE)
    return base.to_bytes(8) + batch[8:]


def search(
    topic: FakeTopic, *, newest_first: bool, count: int, only_even: bool = False
) -> list[int]:
    """Search a whole topic in pages of `count` matches, resuming each from the last."""

    async def main() -> list[int]:
        timestamps: list[int] = []
        spans = topic.spans()
        while spans:
            filter_ = TimestampFilter(only_even=only_even)
            page_search = TopicSearch(None, "t", {}, spans, filter_, newest_first=newest_first)  # type: ignore[arg-type]
            remaining = count
            while remaining and not page_search.is_over:
                matches = await page_search.step(remaining)
                timestamps += [match.kept for match in matches]
                remaining -= len(matches)
            spans = page_search.rest()
        return timestamps

    return asyncio.run(main())


@st.composite
def topics(draw: st.DrawFn) -> list[list[Batch]]:
    """Generate partitions with non-decreasing timestamps."""
    partitions = []
    for _ in range(draw(st.integers(2, 4))):
        batches: list[Batch] = []
        offset = time = 0
        for _ in range(draw(st.integers(0, 5))):
            offset += draw(st.sampled_from([0, 0, 3, 100]))
            steps = draw(st.lists(st.integers(0, 9), min_size=1, max_size=9))
            times = [time := time + step for step in steps]
            batches.append((offset, times))
            offset += len(times)
        partitions.append(batches)
    return partitions


@given(topics(), st.booleans(), st.booleans(), st.integers(1, 3))
def test_search_returns_every_match_once_in_time_order(
    partitions: list[list[Batch]], newest_first: bool, only_even: bool, count: int
) -> None:
    topic = FakeTopic(partitions)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(topic_search, "MarkedReader", lambda *_: topic)
        timestamps = search(topic, newest_first=newest_first, count=count, only_even=only_even)
    times = [time for batches in partitions for _, times in batches for time in times]
    expected = [time for time in times if not (only_even and time % 2)]
    assert timestamps == sorted(expected, reverse=newest_first)


def test_search_skips_compacted_gaps_in_few_requests(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    topic = FakeTopic([[(0, [1]), (50_000_000, [2])]])
    monkeypatch.setattr(topic_search, "MarkedReader", lambda *_: topic)
    assert search(topic, newest_first=True, count=50) == [2, 1]
    assert topic.fetches < 300

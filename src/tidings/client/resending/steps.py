"""Reads the letters of a topic, and divides the selected ones into steps."""

from collections.abc import AsyncGenerator, Mapping
from typing import NamedTuple

from tidings.client.cluster import Cluster
from tidings.client.consumer import ConsumedRecord, consume
from tidings.client.loading.dead_letters import Failure
from tidings.client.loading.letters import Letter, letter_runs
from tidings.client.loading.outgoing import RESEND_RECORDS, STEP_BYTES
from tidings.client.producer import record_bytes
from tidings.client.resending.offset_set import OffsetSet, Span
from tidings.topics.names import name_refusal


class Step(NamedTuple):
    """Letters of one partition that are sent together."""

    partition: int
    spans: list[Span]


class OpenStep:
    """A step that takes further letters."""

    def __init__(self, partition: int) -> None:
        self._partition = partition
        self._offsets = OffsetSet()
        self._count = self._size_bytes = 0

    def add(self, letter: Letter) -> None:
        """Add a letter of the partition."""
        self._offsets.add([(letter.record.offset, letter.record.offset)])
        self._count += 1
        self._size_bytes += record_bytes(letter.record.fields)

    @property
    def is_full(self) -> bool:
        """Whether the next letter needs another step."""
        return _is_full(self._count, self._size_bytes)

    def step(self) -> Step:
        """Return the letters so far."""
        return Step(self._partition, self._offsets.spans())


async def read_letters(
    cluster: Cluster,
    topic: str,
    leaders: Mapping[int, int],
    spans: Mapping[int, range],
    skipped: Mapping[int, OffsetSet],
) -> AsyncGenerator[list[Letter]]:
    """Yield runs of the committed letters in `spans`, which end before any open transaction."""
    positions = {n: skipped[n].next_missing(span.start) for n, span in spans.items()}
    ends = {number: span.stop for number, span in spans.items()}
    chunk: list[ConsumedRecord] = []
    size_bytes = 0
    async for record in consume(cluster, topic, leaders, positions, ends, committed=True):
        if record.offset not in skipped[record.partition]:
            chunk.append(record)
            size_bytes += record_bytes(record.fields)
        if _is_full(len(chunk), size_bytes):
            async for letters in letter_runs(cluster, chunk):
                yield letters
            chunk, size_bytes = [], 0
    async for letters in letter_runs(cluster, chunk):
        yield letters


def _is_full(count: int, size_bytes: int) -> bool:
    return count >= RESEND_RECORDS or size_bytes >= STEP_BYTES


def destination_of(failure: Failure, fallback: str | None) -> str | None:
    """Return the topic to which a letter goes back, or None if that is unclear.

    `fallback` applies if the headers name no topic, or several of which it is one.
    """
    topics = [topic for topic in failure.topics if not name_refusal(topic)]
    if len(topics) == 1:
        return topics[0]
    return fallback if not topics or fallback in topics else None

"""Sends the matches of a search to a topic again, such as dead letters to their original topic."""

from collections import Counter
from collections.abc import AsyncIterator, Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

from tidings.client.cluster import Cluster
from tidings.client.consumer import ConsumedRecord
from tidings.client.dead_letters import originals_of, resent
from tidings.client.file_loader import Outgoing
from tidings.client.producer import Producer, SendOutcome, first_failure
from tidings.clock import SystemClock
from tidings.errors import Indeterminate
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields
from tidings.services.console.record_views import Line

SUGGESTIONS_MAX = 20
"""The maximum number of original topics that a preview counts."""

CHUNK_RECORDS = 500
"""The number of records that are prepared between two turns of the event loop."""


class Letter(NamedTuple):
    """A matching record, and the topic that its headers name first."""

    record: ConsumedRecord
    original_topic: str | None


def letter_of(record: ConsumedRecord) -> Letter:
    """Read the headers of a matching record."""
    original = next(originals_of(record.fields.headers), None)
    return Letter(record, original.topic if original else None)


async def preview(letters: AsyncIterator[Sequence[Letter]]) -> AsyncIterator[Line]:
    """Yield the growing number of matches, and how many of them name each original topic."""
    count = 0
    topics: Counter[str] = Counter()
    async for some in letters:
        count += len(some)
        for _, topic in some:
            if topic is not None and (topic in topics or len(topics) < SUGGESTIONS_MAX):
                topics[topic] += 1
        yield {"count": count, "topics": topics.most_common()}


async def send(
    cluster: Cluster, topic: str, letters: AsyncIterator[Sequence[Letter]]
) -> AsyncIterator[Line]:
    """Send records to an existing topic, and yield the outcome of each run of them.

    Raises:
        BrokerRefused, TidingsError: A record was not stored. All outcomes have been yielded, and
            no later record was sent.
    """
    leaders = await cluster.leaders(topic)
    producer = Producer(cluster, topic, leaders, Compression.NONE)
    async for some in letters:
        for start in range(0, len(some), CHUNK_RECORDS):
            records = [letter.record for letter in some[start : start + CHUNK_RECORDS]]
            now_ms = SystemClock().now_ms()
            outgoing = [
                resent(Outgoing(record.offset, *record.fields[1:]), topic, len(leaders))
                for record in records
            ]
            outcomes = await producer.send(
                [RecordFields(now_ms, each.key, each.value, each.headers) for each in outgoing],
                [each.partition for each in outgoing],
            )
            for line in _runs(records, outcomes):
                yield line
            if failure := first_failure(outcomes):
                raise failure[1]


def _runs(records: Sequence[ConsumedRecord], outcomes: Sequence[SendOutcome]) -> Iterator[Line]:
    """Yield a line for each run of matches that share their source partition and their outcome."""
    pairs = sorted(
        zip(records, map(_word_for, outcomes), strict=True), key=lambda pair: pair[0].partition
    )
    for (partition, outcome), run in groupby(pairs, lambda pair: (pair[0].partition, pair[1])):
        offsets = [record.offset for record, _ in run]
        yield {
            "partition": partition,
            "first": offsets[0],
            "last": offsets[-1],
            "count": len(offsets),
            "outcome": outcome,
        }


def _word_for(outcome: SendOutcome) -> str:
    if outcome.error is None:
        return "sent"
    return "possibly sent" if isinstance(outcome.error, Indeterminate) else "not sent"

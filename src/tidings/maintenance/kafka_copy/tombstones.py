"""Checks that the copy of a compacted partition has missed no tombstone.

Kafka keeps a tombstone for at least `delete.retention.ms`. A copy that was behind for longer may
hold a key that was deleted meanwhile, and would bring it back. Time alone does not prove that, so
both sides are read: each copied record that the source has dropped needs a later one with its key.
"""

from collections.abc import AsyncIterator

from tidings.client.admin import EARLIEST, LATEST, offsets
from tidings.client.consumer import records_of
from tidings.engine.log import Log
from tidings.maintenance.kafka_copy.batches import records_by_offset
from tidings.maintenance.kafka_copy.destination_log import stored_batches
from tidings.maintenance.kafka_copy.snapshot import Diverged, describe
from tidings.maintenance.kafka_copy.source import FETCH_BYTES_MAX, KafkaSource
from tidings.protocol.batches.fetched import end_of
from tidings.protocol.batches.record_batch import read_header
from tidings.topics.compaction_keys import digest_of
from tidings.types import TopicPartition

DROPPED_KEYS_MAX = 500_000
"""The number of keys without a later record (about 70 MB) at which the check gives up."""

TAIL_READS_MAX = 5
"""How often the source's newest records are searched. Compaction may be faster each time."""


async def check_tombstones(source: KafkaSource, log: Log, name: TopicPartition) -> None:
    """Raise `Diverged` if the copy of a partition has a key that the source has deleted."""
    dropped = await _dropped_keys(source, log, name)
    position: int = log.state.end_offset(name)
    for _ in range(TAIL_READS_MAX):
        if not dropped:
            return
        end = await _offset(source, name, LATEST)
        async for _, key in _source_keys(source, name, position, end):
            if key is not None:
                dropped.pop(digest_of(key), None)
        position = end
    if dropped and max(dropped.values()) >= await _offset(source, name, EARLIEST):
        raise _missed(name, "has missed")


async def _dropped_keys(source: KafkaSource, log: Log, name: TopicPartition) -> dict[bytes, int]:
    """Return the offset of each key's last copied value that the source no longer has."""
    start, end = log.state.log_start_offset(name), log.state.end_offset(name)
    kept, kept_offset = _source_keys(source, name, start, end), -1
    dropped: dict[bytes, int] = {}
    async for batch in stored_batches(log, name, start):
        if read_header(batch.data).is_control:
            continue
        for offset, record in records_by_offset(batch.data, batch.base_offset).items():
            while kept_offset < offset:
                kept_offset, _ = await anext(kept, (end, None))
            if record.key is None or offset < start:
                continue
            if offset != kept_offset and record.value is not None:
                dropped[digest_of(record.key)] = offset
            elif dropped:
                dropped.pop(digest_of(record.key), None)
        if len(dropped) > DROPPED_KEYS_MAX:
            raise _missed(name, "may have missed")
    return dropped


async def _source_keys(
    source: KafkaSource, name: TopicPartition, position: int, end: int
) -> AsyncIterator[tuple[int, bytes | None]]:
    leader = (await source.cluster.leaders(name.topic))[name.partition]
    while position < end:
        responses = await source.fetch(leader, {name: (position, FETCH_BYTES_MAX)})
        for record in records_of(*responses[name]):
            yield record.offset, record.fields.key
        position = end_of(responses[name].data)


async def _offset(source: KafkaSource, name: TopicPartition, time: int) -> int:
    leaders = await source.cluster.leaders(name.topic, partition=name.partition)
    return (await offsets(source.cluster, name.topic, leaders, time, committed=True))[
        name.partition
    ]


def _missed(name: TopicPartition, verb: str) -> Diverged:
    return Diverged(
        name.topic,
        f"the copy of {describe(name)} was behind for longer than the topic's delete.retention.ms, "
        f"and {verb} tombstones, so deleted keys would return",
    )

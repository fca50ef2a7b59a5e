"""Checks that the copy of a compacted partition has missed no tombstone.

Kafka keeps a tombstone for at least `delete.retention.ms`. A copy that was behind for longer may
hold a key that was deleted meanwhile, and would bring it back. Time alone does not prove that, so
both sides are read: each copied record that the source has dropped needs a later one with its key.
"""

from tidings.client.admin import EARLIEST, LATEST
from tidings.engine.log import Log
from tidings.engine.read.batches import RecordBatch
from tidings.errors import InvalidRequest
from tidings.maintenance.kafka_copy.batches import records_by_offset, source_batches
from tidings.maintenance.kafka_copy.destination_log import stored_batches
from tidings.maintenance.kafka_copy.snapshot import Diverged, describe
from tidings.maintenance.kafka_copy.source import FETCH_BYTES_MAX, KafkaSource
from tidings.protocol.batches.keys import digest_of
from tidings.protocol.batches.record_batch import read_header
from tidings.types import TopicPartition

DROPPED_KEYS_MAX = 500_000
"""The number of keys without a later record (about 70 MB) at which the check gives up."""

TAIL_READS_MAX = 5
"""How often the source's newest records are searched. Compaction may be faster each time."""


async def check_tombstones(
    source: KafkaSource, log: Log, name: TopicPartition, leader: int
) -> None:
    """Raise `Diverged` if the copy of a partition has a key that the source has deleted."""
    dropped = await _dropped_keys(source, log, name, leader)
    position: int = log.state.end_offset(name)
    for _ in range(TAIL_READS_MAX):
        if not dropped:
            return
        end = (await source.offsets({name: leader}, LATEST))[name]
        async for record in source.records(name, leader, position, end):
            if record.fields.key is not None:
                dropped.pop(digest_of(record.fields.key), None)
        position = end
    if dropped and max(dropped.values()) >= (await source.offsets({name: leader}, EARLIEST))[name]:
        raise _missed(name, "has missed")


async def _dropped_keys(
    source: KafkaSource, log: Log, name: TopicPartition, leader: int
) -> dict[bytes, int]:
    """Return the offset of each key's last copied value that the source no longer has."""
    start, end = log.state.log_start_offset(name), log.state.end_offset(name)
    kept = (record.offset async for record in source.records(name, leader, start, end))
    kept_offset = -1
    dropped: dict[bytes, int] = {}
    async for batch in stored_batches(log, name, start):
        if read_header(batch.data).is_control:
            continue
        try:
            records = records_by_offset(batch.data, batch.base_offset)
        except InvalidRequest:
            # Its keys are unknown, but none of them is deleted while the source has all records.
            if await _is_unchanged(source, name, leader, batch):
                continue
            raise _missed(name, "may have missed") from None
        for offset, record in records.items():
            while kept_offset < offset:
                kept_offset = await anext(kept, end)
            if record.key is None or offset < start:
                continue
            if offset != kept_offset and record.value is not None:
                dropped[digest_of(record.key)] = offset
            elif dropped:
                dropped.pop(digest_of(record.key), None)
        if len(dropped) > DROPPED_KEYS_MAX:
            raise _missed(name, "may have missed")
    return dropped


async def _is_unchanged(
    source: KafkaSource, name: TopicPartition, leader: int, stored: RecordBatch
) -> bool:
    """Whether the source has all records of a batch, or has deleted them by retention."""
    fetches = await source.fetch(leader, {name: (stored.last_offset, FETCH_BYTES_MAX)})
    if fetches.starts:
        return True
    header = next(source_batches(name, fetches.records[name])).header
    record_count = read_header(stored.data).record_count
    return (header.base_offset, header.record_count) == (stored.base_offset, record_count)


def _missed(name: TopicPartition, verb: str) -> Diverged:
    return Diverged(
        name.topic,
        f"the copy of {describe(name)} was behind for longer than the topic's delete.retention.ms, "
        f"and {verb} tombstones, so deleted keys would return",
    )

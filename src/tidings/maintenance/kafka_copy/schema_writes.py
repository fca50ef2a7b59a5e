"""Finds the records of `_schemas` that Redpanda's schema registry ignores.

Its writers put the offset that they expect into the key, as `seq`. If two of them race, the record
of the second lands at a later offset and does not count. It has the winner's schema id, so our
registry must never apply it, and the copy leaves it out.

That rule holds only for the original offsets. In a topic that was mirrored from Redpanda, valid
records have other offsets too. So unless the source is Redpanda itself, a record is left out only
if the last valid record was at its expected offset, another writer of that registry took the
offset that it expected, and it does not repeat an earlier key, as a mirror's duplicates do.
"""

import msgspec

from tidings.data.schemas.topic_records import TOPIC
from tidings.maintenance.kafka_copy.snapshot import Snapshot
from tidings.maintenance.kafka_copy.source import KafkaSource
from tidings.types import TopicPartition

SCHEMAS = TopicPartition(TOPIC, 0)

REDPANDA_ID_PREFIX = "redpanda."
"""How the cluster id of Redpanda begins."""


class _Key(msgspec.Struct):
    keytype: str
    seq: int


class SchemaWrites:
    """Follows the source's `_schemas`. Its memory grows with that topic, as a registry's does."""

    def __init__(self, cluster_id: str) -> None:
        self.lost_offsets: set[int] = set()
        """The offsets of the writes that lost a race."""
        self._is_redpanda = cluster_id.startswith(REDPANDA_ID_PREFIX)
        self._position = 0
        self._is_aligned = False
        # The offsets and keys of the records that have a `seq`.
        self._offsets: set[int] = set()
        self._keys: set[bytes] = set()

    async def read(self, source: KafkaSource, snapshot: Snapshot) -> None:
        """Judge the new records, up to the stable offset of a snapshot."""
        if partition := snapshot.partitions.get(SCHEMAS):
            start = max(self._position, partition.start)
            async for record in source.records(SCHEMAS, partition.leader, start, partition.stable):
                self.judge(record.offset, record.fields.key or b"", record.fields.value)
                self._position = record.offset + 1
            self._position = max(self._position, partition.stable)

    def judge(self, offset: int, key: bytes, value: bytes | None) -> None:
        """Take the next record of the topic."""
        try:
            expected = msgspec.json.decode(key, type=_Key).seq
        except ValueError, RecursionError:
            return
        self._offsets.add(offset)
        if value is None:
            # A tombstone repeats the key of the record that it deletes, and always counts.
            return
        has_raced = self._is_aligned and expected in self._offsets and key not in self._keys
        if expected != offset and (self._is_redpanda or has_raced):
            self.lost_offsets.add(offset)
        else:
            self._is_aligned = expected == offset
        self._keys.add(key)

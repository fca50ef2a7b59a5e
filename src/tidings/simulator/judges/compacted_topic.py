"""Checks the reads of a compacted topic against everything that was appended (A11)."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from tidings.protocol.batches.records import decode_batch

COMPACTED: Final = "compacted"
"""The topic's name, which is also the prefix of its transactional ids."""

DELETE_RETENTION_MS: Final = 100
"""The minimum lifetime of its tombstones (`delete.retention.ms`)."""


class KeyedRecord(NamedTuple):
    """A record of the topic."""

    offset: int
    key: bytes
    value: bytes | None


class CompactedRead(NamedTuple):
    """The result of reading the whole topic."""

    topic_id: bytes
    start: int
    end: int
    records: Sequence[KeyedRecord]
    is_snapshot: bool
    """Whether no compaction happened during the read."""
    began_ms: int | None
    """When the read began; None if wall clocks jump in this run."""


class CompactedTopic:
    """All records that were ever appended to one incarnation of the compacted topic."""

    def __init__(self) -> None:
        self._records: dict[int, KeyedRecord] = {}
        # The append time of each record, by offset.
        self._times_ms: dict[int, int] = {}
        # The offsets of each producer's open transaction.
        self._open: dict[int, list[int]] = {}

    def append(
        self, base_offset: int, data: bytes, producer_id: int | None, appended_ms: int
    ) -> None:
        """Record a batch. `producer_id` is set if it belongs to a transaction."""
        for delta, (_, key, value, _) in decode_batch(data):
            assert key is not None, "all records have keys"
            offset = base_offset + delta
            self._records[offset] = KeyedRecord(offset, key, value)
            self._times_ms[offset] = appended_ms
            if producer_id is not None:
                self._open.setdefault(producer_id, []).append(offset)

    def end_transaction(self, producer_id: int, *, is_commit: bool) -> None:
        """Note the end of a transaction; readers must never see aborted records."""
        for offset in self._open.pop(producer_id, ()):
            if not is_commit:
                del self._records[offset]

    def check(self, read: CompactedRead) -> None:
        """Check the result of a read (A11)."""
        offsets = [record.offset for record in read.records]
        assert offsets == sorted(set(offsets)), f"A11: a reader got the offsets {offsets}"
        last: dict[bytes, KeyedRecord] = {}
        for record in read.records:
            expected = self._records.get(record.offset)
            assert record == expected, f"A11: a reader got {record}, where {expected} was committed"
            last[record.key] = record
        newest = {
            record.key: record for record in self._records.values() if record.offset < read.end
        }
        for key, record in newest.items():
            received = last.get(key)
            if record.offset < read.start or received == record:
                continue
            # A reader that is slower than `delete.retention.ms` may miss a tombstone.
            is_removed = record.value is None and (received is None or not read.is_snapshot)
            assert is_removed, f"A11: the latest record was {record}, a reader got {received}"
            if read.is_snapshot and read.began_ms is not None:
                stays_until_ms = self._times_ms[record.offset] + DELETE_RETENTION_MS
                assert read.began_ms >= stays_until_ms, (
                    f"A11: {record} was gone {stays_until_ms - read.began_ms} ms too early"
                )

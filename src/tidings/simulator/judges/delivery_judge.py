"""Compares what producers reported with what consumers received (A12 to A14, A24)."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

from tidings.simulator.trace import Trace


class RecordId(NamedTuple):
    """Identifies a record. Each batch has one record."""

    producer: str
    partition: int
    number: int
    """Increases with each record of the producer."""

    def encode(self, size_bytes: int) -> bytes:
        """Return the record's value, padded to a size."""
        return f"{self.producer} {self.partition} {self.number}".encode().ljust(size_bytes)

    @classmethod
    def decode(cls, value: bytes) -> RecordId:
        """Return the id in a record's value."""
        producer, partition, number = value.decode().split()
        return cls(producer, int(partition), int(number))


Received = Mapping[int, Sequence[tuple[int, RecordId]]]
"""The offsets and records that a consumer received, by partition."""


class DeliveryJudge:
    """Collects delivery reports, and checks consumers against them."""

    def __init__(self, trace: Trace) -> None:
        self._trace = trace
        # The reported offset of each record; None if the delivery was inferred.
        self._delivered: dict[RecordId, int | None] = {}
        self._aborted: dict[RecordId, None] = {}

    def note_delivery(self, record: RecordId, offset: int | None) -> None:
        """Record a delivery report."""
        self._trace.count("delivery inferred" if offset is None else "delivery acknowledged")
        self._trace.add(record.producer, "delivered", f"{record} at {offset}")
        self._delivered[record] = offset

    def note_abort(self, records: Iterable[RecordId]) -> None:
        """Mark delivered records as belonging to an aborted transaction."""
        self._aborted.update(dict.fromkeys(records))

    def check(self, consumer: str, received: Received, *, is_committed: bool) -> None:
        """Check a consumer's records, once it has reached the end of its partitions."""
        offsets: dict[RecordId, int] = {}
        by_producer: dict[tuple[str, int], list[int]] = {}
        for records in received.values():
            for offset, record in records:
                assert record not in offsets, f"A12: {consumer} received {record} twice"
                assert not (is_committed and record in self._aborted), (
                    f"A12: {consumer} received {record}, which was aborted"
                )
                offsets[record] = offset
                by_producer.setdefault(record[:2], []).append(record.number)
        for record, reported in self._delivered.items():
            if record.partition not in received or record in self._aborted:
                continue
            assert record in offsets, f"A12: {record} was reported as delivered, and is lost"
            assert reported in (None, offsets[record]), (
                f"A12: {record} was reported at offset {reported}, and is at {offsets[record]}"
            )
        for (producer, partition), numbers in by_producer.items():
            assert all(earlier < later for earlier, later in pairwise(numbers)), (
                f"A13: partition {partition} has the records of {producer} in the order {numbers}"
            )
        self._trace.count("consumer judged")

    def check_with_duplicates(self, received: Received) -> None:
        """Check all partitions of non-idempotent producers that had one request in flight."""
        stored = {(record, offset) for records in received.values() for offset, record in records}
        newest: dict[tuple[str, int], int] = {}
        for records in received.values():
            for offset, record in records:
                previous = newest.get(record[:2], 0)
                assert previous <= record.number, (
                    f"A24: {record} is at offset {offset}, after record {previous} of its producer"
                )
                if previous == record.number:
                    self._trace.count("record stored twice")
                newest[record[:2]] = record.number
        present = {record for record, _ in stored}
        for record, reported in self._delivered.items():
            assert record in present if reported is None else (record, reported) in stored, (
                f"A24: {record} was sent with acks=0 or acknowledged, and is lost"
            )
        self._trace.count("consumer judged")

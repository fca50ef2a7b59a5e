"""How idempotent producers react to responses, as immutable state machines for one partition.

They follow `rdkafka_request.c` of librdkafka, `TransactionManager` and `Sender` of the Java client,
and `sender.py` of kafka-python 3.0.
"""

from enum import Enum
from typing import NamedTuple


class Code(Enum):
    """The response codes that clients distinguish."""

    STORED = "stored"
    RETRIABLE = "retriable"
    INVALID = "invalid"
    TOO_LARGE = "too large"
    OUT_OF_ORDER = "out of order"


class Library(Enum):
    """A client library."""

    LIBRDKAFKA = "librdkafka"
    JAVA = "Java"
    KAFKA_PYTHON = "kafka-python"


class Batch(NamedTuple):
    """A range of consecutive records, which are numbered from 0."""

    first: int
    count: int


def records_of(*batches: Batch) -> list[int]:
    """Return the records of batches."""
    return [first + step for first, count in batches for step in range(count)]


class Producer(NamedTuple):
    """A producer with batches to deliver."""

    library: Library
    pending: tuple[Batch, ...]
    """The batches without a delivery report, in order."""
    in_flight: tuple[Batch, ...] = ()
    unsent_from: int = 0
    """The first record that was never sent."""
    epoch: int = 0
    skipped: frozenset[int] = frozenset()
    """The records that use no sequence number in this epoch."""
    acknowledged_end: int = 0
    """The sequence after the last acknowledged one."""
    is_draining: bool = False
    must_bump: bool = False
    delivered: frozenset[int] = frozenset()
    """The records that were reported as delivered."""
    has_failed: bool = False
    """Whether the producer is unusable."""

    def sequence_of(self, record: int) -> int:
        """Return a record's sequence in the current epoch."""
        return record - sum(other < record for other in self.skipped)

    def next_batch(self) -> Batch | None:
        """Return the batch that the producer may send now."""
        waiting = [batch for batch in self.pending if batch not in self.in_flight]
        if not waiting or self.is_draining or self.has_failed:
            return None
        batch = waiting[0]
        if self.library is Library.KAFKA_PYTHON and self.in_flight:
            return None
        is_retry = batch.first < self.unsent_from
        if self.library is Library.JAVA and is_retry and batch != self.pending[0]:
            return None
        return batch

    def send(self, batch: Batch) -> Producer:
        """Put a batch in flight."""
        unsent_from = max(self.unsent_from, batch.first + batch.count)
        return self._replace(in_flight=(*self.in_flight, batch), unsent_from=unsent_from)

    def give_up(self) -> Producer:
        """Fail the oldest batch without an epoch bump, as on a timeout or an unknown topic."""
        return self._replace(pending=self.pending[1:])

    def disconnect(self) -> Producer:
        """Drop the connection, losing the responses to all requests in flight."""
        return self._replace(in_flight=())._drained()

    def receive(self, code: Code) -> Producer:
        """Handle the response to the oldest request in flight."""
        batch = self.in_flight[0]
        producer = self._replace(in_flight=self.in_flight[1:])
        if batch in self.pending:
            producer = producer._react(batch, code)
        return producer._drained()

    def _react(self, batch: Batch, code: Code) -> Producer:
        index = self.pending.index(batch)
        earlier, later = self.pending[:index], self.pending[index + 1 :]
        sequence = self.sequence_of(batch.first)
        is_librdkafka = self.library is Library.LIBRDKAFKA
        match code:
            case Code.STORED:
                # librdkafka concludes that the earlier batches were stored too.
                reported = (*earlier, batch) if is_librdkafka else (batch,)
                return self._replace(
                    pending=later if is_librdkafka else earlier + later,
                    delivered=self.delivered.union(records_of(*reported)),
                    acknowledged_end=sequence + batch.count,
                )
            case Code.RETRIABLE:
                return self._replace(is_draining=self.is_draining or is_librdkafka)
            case Code.TOO_LARGE if batch.count > 1 and not is_librdkafka:
                halves = Batch(batch.first, 1), Batch(batch.first + 1, batch.count - 1)
                return self._replace(pending=earlier + halves + later)
            case Code.TOO_LARGE | Code.INVALID:
                return self._replace(pending=earlier + later, is_draining=True, must_bump=True)
            case Code.OUT_OF_ORDER if is_librdkafka and sequence == self.acknowledged_end:
                return self._replace(has_failed=True)
            case Code.OUT_OF_ORDER if is_librdkafka or not earlier:
                return self._replace(is_draining=True, must_bump=True)
        return self

    def _drained(self) -> Producer:
        """Resume sending once nothing is in flight, bumping the epoch if required."""
        if self.in_flight or not self.is_draining:
            return self
        if not (self.must_bump and self.pending):
            return self._replace(is_draining=False, must_bump=False)
        return self._replace(
            epoch=self.epoch + 1,
            skipped=frozenset(range(self.pending[-1].first)).difference(records_of(*self.pending)),
            acknowledged_end=0,
            unsent_from=0,
            is_draining=False,
            must_bump=False,
        )

"""Numbers a producer's batches, so that brokers recognize a batch that is sent again."""

from collections.abc import Mapping

from kio.schema.errors import ErrorCode

from tidings.client.cluster import with_retries
from tidings.client.connection import Connection
from tidings.client.errors import BrokerRefused, check
from tidings.errors import InvalidRequest
from tidings.protocol.batches.records import NO_PRODUCER

_SEQUENCES = 2**31
_UNUSED_TIMEOUT_MS = 60_000
_NOT_READY = (ErrorCode.coordinator_load_in_progress, ErrorCode.coordinator_not_available)

Stamp = tuple[int, int, int]
"""A producer id, its epoch, and the sequence number of a batch's first record."""


class Sequences:
    """The first sequence number of each partition that is not known to be stored."""

    def __init__(self, stamps: Mapping[int, Stamp] | None = None) -> None:
        """Start a new producer, or continue the one that has these stamps for all partitions."""
        self.is_continued = stamps is not None
        """Whether another process may have used the same stamps, to send the same records."""
        self._first: Stamp | None = None
        self._next = dict(stamps or {})

    async def stamp(self, connection: Connection, partition: int, in_flight: int) -> Stamp:
        """Return the stamp for a partition's next batch, or `NO_PRODUCER` if the cluster has none.

        `in_flight` is the number of the partition's records that wait for a response.

        Raises:
            Unavailable: The broker did not respond.
        """
        if partition not in self._next:
            self._first = self._first or await new_producer(connection)
            self._next[partition] = self._first
        return _after(self._next[partition], in_flight)

    def is_idempotent(self, partition: int) -> bool:
        """Return whether the partition's current batch can safely be sent twice."""
        return self._next.get(partition) != NO_PRODUCER

    def advance(self, partition: int, count: int) -> None:
        """Note that a batch of `count` records was stored."""
        self._next[partition] = _after(self._next[partition], count)

    def restart(self, partition: int) -> None:
        """Continue with a new producer id, because the broker has forgotten this one."""
        self._first = None
        del self._next[partition]


def _after(stamp: Stamp, count: int) -> Stamp:
    producer_id, epoch, sequence = stamp
    return stamp if stamp == NO_PRODUCER else (producer_id, epoch, (sequence + count) % _SEQUENCES)


async def new_producer(connection: Connection) -> Stamp:
    """Return the first stamp of a new producer, or `NO_PRODUCER` if the cluster has none."""

    async def request() -> Stamp:
        response = await connection.ask(
            "init_producer_id", transactional_id=None, transaction_timeout=_UNUSED_TIMEOUT_MS
        )
        check("InitProducerId", response.error_code)
        return response.producer_id, response.producer_epoch, 0

    try:
        return await with_retries(request, _NOT_READY)
    except BrokerRefused, InvalidRequest:
        return NO_PRODUCER  # Some services lack idempotence, and older ones require a right for it.

"""Lists, describes and aborts transactions."""

from collections.abc import Sequence
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.client.cluster import Cluster, with_retries
from tidings.client.errors import check

ABORT_TIMEOUT_MS = 60_000

_RETRIABLE = (
    ErrorCode.coordinator_load_in_progress,
    ErrorCode.coordinator_not_available,
    ErrorCode.not_coordinator,
    # Kafka returns this while it aborts the transaction.
    ErrorCode.concurrent_transactions,
)


class TransactionInfo(NamedTuple):
    """A transactional id and its latest transaction."""

    transactional_id: str
    state: str
    producer_id: int
    epoch: int
    timeout_ms: int
    started_ms: int
    """The start time in milliseconds since the Unix epoch; -1 if there was no transaction yet."""
    partitions: list[tuple[str, int]]
    """The partitions of the open transaction."""

    @property
    def is_ongoing(self) -> bool:
        """Whether a transaction is open, and neither a commit nor an abort has begun."""
        return self.state == "Ongoing"


async def transactional_ids(
    cluster: Cluster, producer_ids: Sequence[int] = ()
) -> list[tuple[str, int, str]]:
    """Return the name, producer id and state of every transactional id, or of some producers.

    Brokers silently omit the ids that the user may not describe; see `visibility`.
    """
    listed = []
    for broker in await cluster.brokers():
        response = await broker.ask(
            "list_transactions", state_filters=[], producer_id_filters=list(producer_ids)
        )
        check("transactions", response.error_code)
        listed += [
            (state.transactional_id, state.producer_id, state.transaction_state)
            for state in response.transaction_states
        ]
    return sorted(listed)


async def describe(cluster: Cluster, transactional_id: str) -> TransactionInfo:
    """Describe a transactional id, including its producer and transaction.

    Raises:
        BrokerRefused: There is no such id.
    """

    async def find() -> TransactionInfo:
        coordinator = await cluster.coordinator(transactional_id, is_transaction=True)
        response = await coordinator.ask(
            "describe_transactions", transactional_ids=[transactional_id]
        )
        (state,) = response.transaction_states
        check(f"transactional id {transactional_id}", state.error_code)
        started = state.transaction_start_time
        return TransactionInfo(
            transactional_id,
            state.transaction_state,
            state.producer_id,
            state.producer_epoch,
            round(state.transaction_timeout.total_seconds() * 1000),
            -1 if started is None else round(started.timestamp() * 1000),
            [(topic.topic, number) for topic in state.topics for number in topic.partitions],
        )

    return await with_retries(find, _RETRIABLE)


async def abort(cluster: Cluster, transactional_id: str) -> bool:
    """Abort the open transaction of a transactional id, and fence its producer.

    Return whether a transaction was open. If no transaction was open, nothing changes and the
    producer can continue.

    Raises:
        BrokerRefused: There is no such id.
    """
    if not (await describe(cluster, transactional_id)).is_ongoing:
        return False
    await fence(cluster, transactional_id)
    return True


async def fence(cluster: Cluster, transactional_id: str) -> None:
    """Fence the producer of a transactional id, which aborts whatever transaction it has open."""

    async def take_over() -> None:
        # Registering the id again ends the previous producer's transaction.
        coordinator = await cluster.coordinator(transactional_id, is_transaction=True)
        response = await coordinator.ask(
            "init_producer_id",
            transactional_id=transactional_id,
            transaction_timeout=ABORT_TIMEOUT_MS,
        )
        check(f"transactional id {transactional_id}", response.error_code)

    await with_retries(take_over, _RETRIABLE)

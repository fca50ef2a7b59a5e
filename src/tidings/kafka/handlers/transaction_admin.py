"""Admin APIs for transactions: ListTransactions, DescribeTransactions, DescribeProducers.

ListTransactions
    v1  a filter for the minimum duration of open transactions (KIP-994)
    v2  a pattern for transactional ids (KIP-1152)

Each broker lists only the transactional ids for which it is the preferred coordinator, because
clients query all brokers. The console queries only its own broker.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.core.name_pattern import InvalidPattern, compile_pattern
from tidings.core.partition import Partition
from tidings.core.state import State
from tidings.core.transactions import Status, TransactionalProducer
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.groups.group_errors import code_of_failure
from tidings.kafka.security.rights import (
    DESCRIBE_TOPIC,
    DESCRIBE_TRANSACTIONAL_ID,
    READ_TOPIC,
)
from tidings.pacing import Pace
from tidings.topics.transactions.transaction_coordinator import STATE_NAMES
from tidings.types import TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        DescribeProducersRequest,
        DescribeProducersResponse,
        DescribeProducersResponsePartition,
        DescribeTransactionsRequest,
        DescribeTransactionsResponse,
        DescribeTransactionsResponseTransactionState,
        ListTransactionsRequest,
        ListTransactionsResponse,
    )

_OTHER_STATES = ("PrepareCommit", "PrepareAbort", "Dead", "PrepareEpochFence")
"""Kafka transaction states that never occur in Tidings."""

_NONE = -1


async def list_transactions(
    broker: Broker, context: Context, request: ListTransactionsRequest
) -> ListTransactionsResponse:
    """List transactional ids."""
    try:
        await broker.log.barrier()
    except TidingsError as error:
        return {"error_code": code_of_failure(error)}
    try:
        matches = _matcher(getattr(request, "transactional_id_pattern", None))
    except InvalidPattern:
        return {"error_code": ErrorCode.invalid_regular_expression}
    states = set(request.state_filters)
    producer_ids = set(request.producer_id_filters)
    duration_ms = getattr(request, "duration_filter", _NONE)
    before_ms = broker.clock.now_ms() - duration_ms
    return {
        "error_code": ErrorCode.none,
        "unknown_state_filters": sorted(states - {*STATE_NAMES.values(), *_OTHER_STATES}),
        "transaction_states": (
            {
                "transactional_id": name,
                "producer_id": producer.producer_id,
                "transaction_state": STATE_NAMES[producer.status],
            }
            async for chunk in Pace().over(broker.log.state.transactions.snapshot())
            for name, producer in chunk.items()
            if (context.is_only_asked or broker.is_transaction_coordinator_of(name))
            and context.allows_silently(DESCRIBE_TRANSACTIONAL_ID, name)
            and matches(name)
            and (not states or STATE_NAMES[producer.status] in states)
            and (not producer_ids or producer.producer_id in producer_ids)
            # As in Kafka, the duration also counts for a transaction that has ended.
            and (duration_ms < 0 or producer.started_ms < before_ms)
        ),
    }


def _matcher(pattern: str | None) -> Callable[[str], bool]:
    """Return a predicate for transactional ids. Without a pattern, it matches all of them.

    Raises:
        InvalidPattern: The pattern is invalid or unsupported.
    """
    if not pattern:
        return lambda _: True
    if not pattern.isascii():
        raise InvalidPattern("non-ASCII characters are not supported")
    return compile_pattern(pattern).matches


async def describe_transactions(
    broker: Broker, context: Context, request: DescribeTransactionsRequest
) -> DescribeTransactionsResponse:
    """Describe the producer and current transaction of each requested transactional id."""
    try:
        await broker.log.barrier()
    except TidingsError as error:
        code = code_of_failure(error)
        return {
            "transaction_states": (
                {"transactional_id": name, "error_code": code} for name in request.transactional_ids
            )
        }
    by_id = broker.log.state.transactions.by_id
    return {
        "transaction_states": (
            _described(context, name, by_id.get(name)) for name in request.transactional_ids
        )
    }


def _described(
    context: Context, name: str, known: TransactionalProducer | None
) -> DescribeTransactionsResponseTransactionState:
    if not context.allows(DESCRIBE_TRANSACTIONAL_ID, name):
        return {"transactional_id": name, "error_code": DESCRIBE_TRANSACTIONAL_ID.refusal}
    if not name:
        return {"transactional_id": name, "error_code": ErrorCode.invalid_request}
    if known is None:
        return {"transactional_id": name, "error_code": ErrorCode.transactional_id_not_found}
    topics: dict[str, list[int]] = {}
    for partition in known.partitions:
        if not context.allows_silently(DESCRIBE_TOPIC, partition.topic):
            continue
        topics.setdefault(partition.topic, []).append(partition.partition)
    return {
        "error_code": ErrorCode.none,
        "transactional_id": name,
        "transaction_state": STATE_NAMES[known.status],
        "transaction_timeout": known.timeout_ms,
        # Re-registering discards the previous transaction.
        "transaction_start_time": _NONE if known.status is Status.NONE else known.started_ms,
        "producer_id": known.producer_id,
        "producer_epoch": known.epoch,
        "topics": [
            {"topic": topic, "partitions": partitions} for topic, partitions in topics.items()
        ],
    }


async def describe_producers(
    broker: Broker, context: Context, request: DescribeProducersRequest
) -> DescribeProducersResponse:
    """Describe the active producers of partitions."""
    await broker.catch_up()
    transactional: set[int] = set()
    async for chunk in Pace().over(broker.log.state.transactions.snapshot()):
        transactional.update(producer.producer_id for producer in chunk.values())
    return {
        "topics": (
            {
                "name": topic.name,
                "partitions": (
                    _refused_producers(partition)
                    if not context.allows(READ_TOPIC, topic.name)
                    else _producers(
                        broker.log.state, TopicPartition(topic.name, partition), transactional
                    )
                    for partition in topic.partition_indexes
                ),
            }
            for topic in request.topics
        )
    }


def _refused_producers(index: int) -> DescribeProducersResponsePartition:
    return {"partition_index": index, "error_code": READ_TOPIC.refusal}


def _producers(
    state: State, name: TopicPartition, transactional: set[int]
) -> DescribeProducersResponsePartition:
    index = name.partition
    if not state.has_partition(name):
        return {"partition_index": index, "error_code": ErrorCode.unknown_topic_or_partition}
    partition = state.partitions.get(name, Partition())
    open_since = partition.isolation.open_since
    return {
        "partition_index": index,
        "error_code": ErrorCode.none,
        "active_producers": [
            {
                "producer_id": producer_id,
                "producer_epoch": producer.epoch,
                "last_sequence": producer.recent[-1].last_sequence if producer.recent else _NONE,
                "last_timestamp": producer.placed_ms,
                # Clients pass it back to abort a transaction. Coordinators have no epochs here.
                "coordinator_epoch": 0 if producer_id in transactional else _NONE,
                "current_txn_start_offset": open_since.get(producer_id, _NONE),
            }
            for producer_id, producer in partition.producers.known.items()
        ],
    }

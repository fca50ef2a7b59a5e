"""The requests of transactional producers: from InitProducerId to EndTxn (KIP-98, KIP-890).

InitProducerId v0 to v5
    v3  a producer may send its producer id and epoch to get the next epoch (KIP-360)
    v4  a fenced producer gets PRODUCER_FENCED; before, INVALID_PRODUCER_EPOCH (KIP-588)

AddPartitionsToTxn v0 to v3, AddOffsetsToTxn v0 to v4
    v2  PRODUCER_FENCED, as above. Later versions of AddPartitionsToTxn are for brokers only

TxnOffsetCommit v0 to v6
    v2  the leader epoch of the last record read
    v3  the member of the group, which is checked (KIP-447)
    v5  this request adds the group to the transaction
    v6  topics by id (KIP-1319); GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH

EndTxn v0 to v5
    v2  PRODUCER_FENCED, as above
    v5  the response has the producer id and epoch for the next transaction

WriteTxnMarkers v1 and v2: in Kafka, brokers send this request to each other, and admin tools send
it to abort a transaction.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.core.entry import InTransaction
from tidings.core.membership.messages import GroupError
from tidings.core.transactions import NO_PRODUCER, Status
from tidings.errors import (
    Indeterminate,
    NoTransaction,
    ProducerFenced,
    TidingsError,
    Unavailable,
)
from tidings.kafka.broker import Broker, Context
from tidings.kafka.errors import code_of
from tidings.kafka.groups.group_errors import code_of_failure, code_of_refusal
from tidings.kafka.handlers.classic_groups import claim_of
from tidings.kafka.handlers.offsets import OffsetsToCommit, commit_results, offsets_to_commit
from tidings.kafka.security.rights import (
    ALTER_CLUSTER,
    CLUSTER_ACTION,
    IDEMPOTENT_WRITE,
    READ_GROUP,
    WRITE_TOPIC,
    WRITE_TRANSACTIONAL_ID,
)
from tidings.pacing import Pace, slices
from tidings.types import TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        AddOffsetsToTxnRequest,
        AddOffsetsToTxnResponse,
        AddPartitionsToTxnRequest,
        AddPartitionsToTxnResponse,
        EndTxnRequest,
        EndTxnResponse,
        InitProducerIdRequest,
        InitProducerIdResponse,
        TxnOffsetCommitRequest,
        TxnOffsetCommitResponse,
        WriteTxnMarkersRequest,
        WriteTxnMarkersRequestMarker,
        WriteTxnMarkersResponse,
        WriteTxnMarkersResponseTopic,
    )

ADDED_TOGETHER_MAX = 1000
"""The maximum number of partitions added to a transaction per journal operation."""

_FIRST_EPOCH = 0
_MILLISECONDS = 1000

_FENCED_FROM = {"init_producer_id": 4, "add": 2, "end_txn": 2}
"""The first version of each API that supports the PRODUCER_FENCED error."""


def _code(error: TidingsError, version: int, fenced_from: int) -> ErrorCode:
    """Return the error code of a failed transactional request."""
    if isinstance(error, ProducerFenced) and version < fenced_from:
        return ErrorCode.invalid_producer_epoch
    if isinstance(error, Unavailable):
        # Another transaction with this id is open, or a store is down. Clients retry.
        return ErrorCode.concurrent_transactions
    if isinstance(error, Indeterminate):
        return ErrorCode.coordinator_not_available
    return code_of(error)


# Registering ------------------------------------------------------------------------------------


async def init_producer_id(
    broker: Broker, context: Context, request: InitProducerIdRequest
) -> InitProducerIdResponse:
    """Assign a producer its id and epoch.

    A producer without a transactional id is only idempotent. If it sends its old id after an error,
    it gets a new one.
    """
    name = request.transactional_id
    refusal = _refuse_producer(context, name)
    if refusal is not None:
        return _not_registered(refusal)
    holder = (getattr(request, "producer_id", -1), getattr(request, "producer_epoch", -1))
    if (holder[0] == -1) != (holder[1] == -1):
        return _not_registered(ErrorCode.invalid_request)
    try:
        if name is None:
            return _registered(await broker.log.allocate_producer_id(), _FIRST_EPOCH)
        timeout_ms = round(request.transaction_timeout.total_seconds() * _MILLISECONDS)
        if not 0 < timeout_ms <= broker.settings.transaction_timeout_max_ms:
            return _not_registered(ErrorCode.invalid_transaction_timeout)
        producer = await broker.transactions.register(name, timeout_ms, holder)
    except TidingsError as error:
        if isinstance(error, Unavailable | Indeterminate):
            # An unused id or epoch is harmless, and every client retries after this code.
            return _not_registered(ErrorCode.coordinator_load_in_progress)
        code = _code(error, context.api_version, _FENCED_FROM["init_producer_id"])
        return _not_registered(code)
    return _registered(producer.producer_id, producer.epoch)


def _refuse_producer(context: Context, transactional_id: str | None) -> ErrorCode | None:
    if transactional_id is not None:
        return _refuse_id(context, transactional_id)
    if context.allows_silently(IDEMPOTENT_WRITE) or context.authorizer.allows_somewhere(
        context.client, WRITE_TOPIC
    ):
        return None
    return IDEMPOTENT_WRITE.refusal


def _refuse_id(context: Context, transactional_id: str) -> ErrorCode | None:
    if not context.allows(WRITE_TRANSACTIONAL_ID, transactional_id):
        return WRITE_TRANSACTIONAL_ID.refusal
    return None if transactional_id else ErrorCode.invalid_request


def _registered(producer_id: int, epoch: int) -> InitProducerIdResponse:
    return {"error_code": ErrorCode.none, "producer_id": producer_id, "producer_epoch": epoch}


def _not_registered(code: ErrorCode) -> InitProducerIdResponse:
    producer_id, epoch = NO_PRODUCER
    return {"error_code": code, "producer_id": producer_id, "producer_epoch": epoch}


# Adding -----------------------------------------------------------------------------------------


async def add_partitions_to_txn(
    broker: Broker, context: Context, request: AddPartitionsToTxnRequest
) -> AddPartitionsToTxnResponse:
    """Add partitions to a transaction atomically: if any partition is rejected, none is added."""
    refusal = _refuse_id(context, request.v3_and_below_transactional_id)
    names: list[TopicPartition] = []
    errors: dict[TopicPartition, ErrorCode] = {}
    unknown: list[TopicPartition] = []
    async for chunk in slices(
        TopicPartition(topic.name, partition)
        for topic in request.v3_and_below_topics
        for partition in topic.partitions
    ):
        names += chunk
        for name in chunk:
            if refusal is not None or not context.allows(WRITE_TOPIC, name.topic):
                errors[name] = refusal or WRITE_TOPIC.refusal
            elif not broker.log.state.has_partition(name):
                unknown.append(name)
    if unknown:
        if not errors:
            await broker.catch_up()
        async for chunk in slices(unknown):
            for name in chunk:
                if not broker.log.state.has_partition(name):
                    errors[name] = ErrorCode.unknown_topic_or_partition
    if errors:
        code = ErrorCode.operation_not_attempted
    else:
        transaction = InTransaction(
            request.v3_and_below_transactional_id,
            request.v3_and_below_producer_id,
            request.v3_and_below_producer_epoch,
            joins=True,
        )
        code = await _add(broker, context, transaction, names)
    return {
        "results_by_topic_v3_and_below": (
            {
                "name": topic.name,
                "results_by_partition": (
                    {
                        "partition_index": partition,
                        "partition_error_code": errors.get(
                            TopicPartition(topic.name, partition), code
                        )
                        if errors
                        else code,
                    }
                    for partition in topic.partitions
                ),
            }
            for topic in request.v3_and_below_topics
        )
    }


async def add_offsets_to_txn(
    broker: Broker, context: Context, request: AddOffsetsToTxnRequest
) -> AddOffsetsToTxnResponse:
    """Add a consumer group to a transaction, allowing transactional offset commits."""
    refusal = _refuse_offsets(context, request)
    if refusal is not None:
        return {"error_code": refusal}
    transaction = InTransaction(
        request.transactional_id, request.producer_id, request.producer_epoch, joins=True
    )
    code = await _add(broker, context, transaction, groups=[request.group_id])
    if code == ErrorCode.none:
        context.turn.is_stuck = _awaits_offsets(broker, transaction, request.group_id)
    return {"error_code": code}


def _awaits_offsets(broker: Broker, claim: InTransaction, group_id: str) -> Callable[[], bool]:
    """Return a check for whether the TxnOffsetCommit that follows AddOffsetsToTxn is still missing.

    If the group's coordinator has left the cluster, librdkafka does not look for the next one until
    one of its connections opens or closes (its issue 5511). So this connection is closed.
    """

    def progress() -> object:
        state = broker.log.state
        producer = state.transactions.by_id.get(claim.transactional_id)
        group = state.groups.get(group_id)
        pending = {} if group is None else dict(group.pending.get(claim.producer_id, {}))
        return producer and (producer.status, producer.number, pending)

    before = progress()
    return lambda: progress() == before


def _refuse_offsets(
    context: Context, request: AddOffsetsToTxnRequest | TxnOffsetCommitRequest
) -> ErrorCode | None:
    refusal = _refuse_id(context, request.transactional_id)
    if refusal is None and not context.allows(READ_GROUP, request.group_id):
        return READ_GROUP.refusal
    if refusal is None and not request.group_id:
        return ErrorCode.invalid_group_id
    return refusal


async def _add(
    broker: Broker,
    context: Context,
    transaction: InTransaction,
    partitions: Sequence[TopicPartition] = (),
    groups: Sequence[str] = (),
) -> ErrorCode:
    # Each chunk fits an entry and folds quickly. A rejection applies to the first chunk already,
    # so a rejected request adds nothing.
    for start in range(0, len(partitions) or 1, ADDED_TOGETHER_MAX):
        chunk = partitions[start : start + ADDED_TOGETHER_MAX]
        try:
            if not await broker.transactions.add(transaction, chunk, groups):
                return ErrorCode.concurrent_transactions
        except TidingsError as error:
            return _code(error, context.api_version, _FENCED_FROM["add"])
    return ErrorCode.none


# Offsets ----------------------------------------------------------------------------------------

_JOINS_FROM = 5

_ABORTABLE_FROM = 4
"""The first TxnOffsetCommit version that supports the TRANSACTION_ABORTABLE error (KIP-890)."""


async def txn_offset_commit(
    broker: Broker, context: Context, request: TxnOffsetCommitRequest
) -> TxnOffsetCommitResponse:
    """Commit offsets in a transaction. They take effect when the transaction commits."""
    refusal = _refuse_offsets(context, request)
    if refusal is None and not request.group_id:
        refusal = ErrorCode.invalid_group_id
    requested = await offsets_to_commit(broker, context, request, refusal)
    code = ErrorCode.none
    if requested.offsets:
        code = await _commit_offsets(broker, context, request, requested)
    return {"topics": commit_results(broker, request, requested.refused, code)}


async def _commit_offsets(
    broker: Broker, context: Context, request: TxnOffsetCommitRequest, commit: OffsetsToCommit
) -> ErrorCode:
    joins = context.api_version >= _JOINS_FROM
    transaction = InTransaction(
        request.transactional_id, request.producer_id, request.producer_epoch, joins
    )
    try:
        named = await broker.transactions.name(transaction)
        if named is None:
            return ErrorCode.coordinator_load_in_progress
        refusal = await broker.coordinator.commit(
            request.group_id,
            claim_of(request),
            getattr(request, "generation_id_or_member_epoch", -1),
            commit.offsets,
            commit.details,
            transaction=named,
        )
    except NoTransaction:
        is_known = context.api_version >= _ABORTABLE_FROM
        return ErrorCode.transaction_abortable if is_known else ErrorCode.invalid_txn_state
    except ProducerFenced:
        return ErrorCode.invalid_producer_epoch
    except TidingsError as error:
        return code_of_failure(error)
    is_new_error = refusal in (GroupError.GROUP_ID_NOT_FOUND, GroupError.STALE_MEMBER_EPOCH)
    if is_new_error and context.api_version < 6:
        return ErrorCode.illegal_generation
    return code_of_refusal(refusal)


# Ending -----------------------------------------------------------------------------------------

_RAISES_EPOCH_FROM = 5


async def end_txn(broker: Broker, context: Context, request: EndTxnRequest) -> EndTxnResponse:
    """Commit or abort a transaction."""
    producer_id, epoch = NO_PRODUCER
    refusal = _refuse_id(context, request.transactional_id)
    if refusal is not None:
        return {"error_code": refusal, "producer_id": producer_id, "producer_epoch": epoch}
    code = ErrorCode.none
    try:
        ended = await broker.transactions.end(
            request.transactional_id,
            (request.producer_id, request.producer_epoch),
            is_commit=request.committed,
            raises_epoch=context.api_version >= _RAISES_EPOCH_FROM,
        )
        producer_id, epoch = ended.producer_id, ended.epoch
    except TidingsError as error:
        code = _code(error, context.api_version, _FENCED_FROM["end_txn"])
        if isinstance(error, NoTransaction) and _missed_abort(broker, request):
            # Kafka Streams recovers from this code, but not from INVALID_TXN_STATE (KAFKA-20785).
            code = ErrorCode.producer_fenced
    return {"error_code": code, "producer_id": producer_id, "producer_epoch": epoch}


def _missed_abort(broker: Broker, request: EndTxnRequest) -> bool:
    """Whether the request has the epoch from before an abort, such as that after a timeout."""
    producer = broker.log.state.transactions.by_id.get(request.transactional_id)
    return (
        producer is not None
        and producer.status is Status.ABORTED
        and producer.former == (request.producer_id, request.producer_epoch)
    )


async def write_txn_markers(
    broker: Broker, context: Context, request: WriteTxnMarkersRequest
) -> WriteTxnMarkersResponse:
    """Abort the given producers' open transactions, on all of their partitions."""
    is_allowed = context.allows_silently(ALTER_CLUSTER) or context.allows(CLUSTER_ACTION)
    await broker.log.barrier()
    return {
        "markers": (
            {
                "producer_id": marker.producer_id,
                "topics": await _mark(
                    broker, marker, None if is_allowed else CLUSTER_ACTION.refusal
                ),
            }
            for marker in request.markers
        )
    }


async def _mark(
    broker: Broker, marker: WriteTxnMarkersRequestMarker, refusal: ErrorCode | None
) -> Iterator[WriteTxnMarkersResponseTopic]:
    """Abort a marker's transaction, and return the per-topic results.

    Nothing is aborted if none of the marker's partitions exists.
    """
    existing = {
        name
        async for topic in Pace().over(marker.topics)
        for partition in topic.partition_indexes
        if broker.log.state.has_partition(name := TopicPartition(topic.name, partition))
    }
    code = refusal or (await _abort_of(broker, marker) if existing else ErrorCode.none)
    return (
        {
            "name": topic.name,
            "partitions": (
                {
                    "partition_index": partition,
                    "error_code": code
                    if refusal or TopicPartition(topic.name, partition) in existing
                    else ErrorCode.unknown_topic_or_partition,
                }
                for partition in topic.partition_indexes
            ),
        }
        for topic in marker.topics
    )


async def _abort_of(broker: Broker, marker: WriteTxnMarkersRequestMarker) -> ErrorCode:
    for name, producer in broker.log.state.transactions.open:
        if producer.producer_id != marker.producer_id:
            continue
        if marker.transaction_result:
            # Only the producer knows that it has sent everything.
            return ErrorCode.invalid_request
        if marker.producer_epoch < producer.epoch:
            return ErrorCode.invalid_producer_epoch
        try:
            await broker.transactions.abort(name, producer)
        except TidingsError as error:
            return code_of_failure(error)
        return ErrorCode.none
    return ErrorCode.none

"""Produce (versions 3 to 13): checks the batches of a request and appends them together.

Each batch can be refused individually. Batches take their places in the log's queue before the
first await, so they are appended in arrival order (B6). Idempotent producers with several requests
in flight rely on this. A request that would block the event loop too long is checked in parts on
other threads, while its connection starts no other request. Most requests bypass this module: see
`tidings.kafka.server.produce_rounds`.

v5: log start offset. v8: the refused records and an error message. v13: topic ids.
"""

import math
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

import msgspec
from kio.schema.errors import ErrorCode
from msgspec.structs import replace

from tidings.core.entry import Append, InTransaction, ProducerStamp
from tidings.engine.calls.outcomes import OtherTransaction, SequenceReused
from tidings.engine.log import NewBatch
from tidings.engine.write.places import Places
from tidings.engine.write.refused_batches import EarlierBatchRefused
from tidings.engine.write.request import batch_key
from tidings.errors import InvalidRequest, NoTransaction, ProducerFenced, TidingsError
from tidings.kafka.broker import Broker, Context, Turn
from tidings.kafka.errors import code_of
from tidings.kafka.handlers.pending_append import TAKEN_OVER, BatchOutcome, PendingAppend
from tidings.kafka.partitions import NamedTopic, by_topic, named_topic
from tidings.kafka.security.rights import WRITE_TOPIC, WRITE_TRANSACTIONAL_ID, Right
from tidings.pacing import slices
from tidings.protocol.batches.compression import DECOMPRESSED_BYTES_MAX
from tidings.protocol.batches.record_batch import (
    HEADER_BYTES,
    MAGIC,
    BatchHeader,
    Refusal,
    is_compressed,
    read_header,
)
from tidings.protocol.wire.codec import Encoded
from tidings.protocol.wire.produce_response import (
    NO_TIME_MS,
    ProducedPartition,
    ProducedTopic,
    encode,
)
from tidings.topics.append_rules import (
    COMPRESSED_ON_LOOP_BYTES_MAX,
    Accepted,
    AppendRules,
    DecompressionBudget,
    TooSlowForLoop,
    accept,
)
from tidings.topics.names import INTERNAL_TOPICS, NAME_CHARACTERS_MAX
from tidings.types import TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import ProduceRequest, ProduceRequestPartitionData

ACKS = (-1, 0, 1)
"""The values of `acks`: all, none, leader.

With -1 and 1, a record is on disk before it is acknowledged.
"""

TIMEOUT_S_MIN = 1.0
"""The minimum append timeout. A client's timeout is meant to cover only replication."""

BYTES_ON_LOOP_MAX = 2 * 1024 * 1024
"""The maximum decompressed size of a request that is validated on the event loop."""

PARTITIONS_ON_LOOP_MAX = 200
"""The maximum number of partitions in a request that is validated on the event loop."""

BATCHES_PER_PART = 50
"""The maximum number of batches of a large request that are validated and appended together."""

PENDING_PARTS_MAX = 160
PENDING_BYTES_MAX = 32 * 1024 * 1024
"""The limits for the parts of a request that are in the log's queue: half of what that can hold."""

DECOMPRESSED_RATIO_MAX = 100
"""The decompressed size of a request is limited to this multiple of its size, or to
`DECOMPRESSED_BYTES_MAX` if that is larger.
"""

TRANSACTIONAL_ID_BYTES_PER_ENTRY = 512 * 1024
"""The space reserved for transactional ids: half of an entry. Each batch repeats its id, which can
take 32 KiB."""

REAL_AGE_MS_MAX = 3_600_000
"""An older timestamp was chosen by a test, so only the test's clock applies to it."""

JOINS_FROM = 12
"""The first version in which Produce implicitly adds partitions to the transaction (KIP-890)."""

ABORTABLE_FROM = 11
"""The first version whose clients know TRANSACTION_ABORTABLE."""

_NO_TRANSACTIONAL_ID = Refusal(
    ErrorCode.transactional_id_authorization_failed,
    "a transactional batch needs a request with a transactional id",
)


_MAY_NOT_USE_ID = Refusal(WRITE_TRANSACTIONAL_ID.refusal, f"you need {WRITE_TRANSACTIONAL_ID}")

_MAY_NOT_WRITE = Refusal(WRITE_TOPIC.refusal, f"you need {WRITE_TOPIC}")

_PRODUCER_ERRORS = (
    ErrorCode.out_of_order_sequence_number,
    ErrorCode.invalid_producer_epoch,
    ErrorCode.unknown_producer_id,
)

_NO_RULES = AppendRules()

_INTERNAL_TOPIC = Refusal(
    ErrorCode.invalid_topic_exception, "producers cannot write to an internal topic"
)

_TAKEN_OVER = Refusal(ErrorCode.not_leader_or_follower, TAKEN_OVER)

_SENDER_LEFT = Refusal(
    ErrorCode.not_leader_or_follower,
    "the request was still waiting when its connection was closed: send it again",
)

type Bind = Callable[[InTransaction], InTransaction]
"""Binds a batch to its transaction (T8)."""


class PartitionRecords(msgspec.Struct, frozen=True):
    """The records for one partition in a request."""

    topic: NamedTopic
    data: ProduceRequestPartitionData
    refusal: Refusal | None
    """Why the records are rejected, regardless of their content."""
    rules: AppendRules


class Item(NamedTuple):
    """The records for one partition, and the error if they are refused."""

    topic: NamedTopic
    partition: int
    outcome: Accepted | Refusal


class _Part(NamedTuple):
    """Some batches of a large request, which have been passed to the log."""

    items: list[Item]
    pending: PendingAppend[list[BatchOutcome]]
    size_bytes: int


async def produce(broker: Broker, context: Context, request: ProduceRequest) -> Encoded | None:
    """Append record batches, and return the body of the response. See `begin` for the errors."""
    try:
        pending = begin(broker, context, request, lambda body: body)
    except TooSlowForLoop:
        return await _produce_in_parts(broker, context, request)
    context.turn.end()
    return await pending.wait()


def begin[T](
    broker: Broker,
    context: Context,
    request: ProduceRequest,
    respond: Callable[[Encoded | None], T],
) -> PendingAppend[T]:
    """Start appending record batches; `respond` builds the response from the body.

    Raises:
        TooSlowForLoop: Nothing was appended; use `produce` instead. The request is large, or this
            broker must first learn of its topic, its transaction or its schemas.

    Retrieving the response raises:
        InvalidRequest: A batch was not appended and acks=0, so closing the connection is the only
            way to notify the producer.
    """
    _check_size(request)
    if _may_lack_partition(broker, _sent_batches(broker, request)):
        raise TooSlowForLoop
    budget = DecompressionBudget(BYTES_ON_LOOP_MAX, is_on_loop=True)
    requested = list(_wanted(broker, context, request))
    if any(records.rules.schema_rules for records in requested):
        raise TooSlowForLoop
    checked = _accept_all(broker, requested, context.api_version, broker.clock.now_ms(), budget)
    if _must_catch_up(broker, context, request, checked):
        raise TooSlowForLoop
    # Nothing is judged before `TooSlowForLoop` is ruled out, or a refusal would be noted twice.
    items = _judge_all(broker, context, request, checked)

    def build_response(outcomes: Sequence[BatchOutcome]) -> T:
        results = list(_produced(broker, context, request, items, outcomes))
        return respond(_body(context, request, [item.topic for item in items], results))

    batches = _new_batches(context, request, items, _binder(broker, request))
    return _append(broker, context, request, batches, build_response)


async def _produce_in_parts(
    broker: Broker, context: Context, request: ProduceRequest
) -> Encoded | None:
    parts: list[_Part] = []
    topics: list[NamedTopic] = []
    results: list[ProducedPartition] = []
    try:
        with broker.log.holding_places() as places:
            await _append_parts(broker, context, request, places, parts)
        for items, pending, _ in parts:
            results += _produced(broker, context, request, items, await pending.wait())
            topics += [item.topic for item in items]
    finally:
        for part in parts:
            part.pending.cancel()
    body = partial(_body, context, request, topics, results)
    return body() if len(results) <= BATCHES_PER_PART else await broker.workers.run(body)


async def _append_parts(
    broker: Broker, context: Context, request: ProduceRequest, places: Places, parts: list[_Part]
) -> None:
    """Hold a place for each batch, then validate the batches and put them into their places.

    This ends the request's turn.
    """
    bind = _binder(broker, request)
    keys: list[Hashable] = []
    sent_bytes = 0
    may_be_behind, has_all_names = False, True
    async for chunk in slices(_sent_batches(broker, request)):
        chunk_keys = [batch_key(name, _producer_id_of(data)) for name, data in chunk]
        places.hold(chunk_keys)
        keys += chunk_keys
        sent_bytes += sum([len(data) for _, data in chunk])
        may_be_behind |= _may_lack_partition(broker, chunk)
        has_all_names &= all(name.topic for name, _ in chunk)
    # With `acks=0`, the producer may go on with a new connection at once. So its further requests
    # must take their places during the wait. A batch with an unknown topic id has no place yet.
    ends_turn_early = may_be_behind and has_all_names and request.acks == 0
    if ends_turn_early:
        context.turn.end()
    if may_be_behind:
        await broker.catch_up()
    budget = DecompressionBudget(max(DECOMPRESSED_BYTES_MAX, DECOMPRESSED_RATIO_MAX * sent_bytes))
    remaining = _wanted(broker, context, request)
    part_size = min(BATCHES_PER_PART, _batches_per_entry(request))
    unfinished: deque[_Part] = deque()
    has_caught_up = may_be_behind
    for start in range(0, len(keys), part_size):
        wanted = list(islice(remaining, part_size))
        check = partial(
            _accept_all, broker, wanted, context.api_version, broker.clock.now_ms(), budget
        )
        checked = await _with_schemas_checked(broker, await broker.workers.run(check))
        if not has_caught_up and _must_catch_up(broker, context, request, checked):
            has_caught_up = True
            await broker.catch_up()
        await _until_room(unfinished)
        items = _judge_all(broker, context, request, checked)
        batches = _new_batches(context, request, items, bind)
        pending = _append(broker, context, request, batches, list, places=places)
        broker.log.release_places(places, keys[start : start + part_size])
        parts.append(_Part(items, pending, sum([len(batch.data) for batch in batches])))
        unfinished.append(parts[-1])
    if not ends_turn_early:
        context.turn.end()


async def _with_schemas_checked(
    broker: Broker, checked: list[tuple[PartitionRecords, Accepted | Refusal]]
) -> list[tuple[PartitionRecords, Accepted | Refusal]]:
    """Refuse the accepted batches that lack a schema which their topic requires."""
    for index, (records, outcome) in enumerate(checked):
        if (rules := records.rules.schema_rules) and isinstance(outcome, Accepted):
            refusal = await broker.schema_validator.refusal(records.topic.name, rules, outcome.data)
            checked[index] = records, refusal or outcome
    return checked


async def _until_room(parts: deque[_Part]) -> None:
    """Remove the parts that are done, and wait until the others are within the limits."""
    while True:
        unfinished = [part for part in parts if not part.pending.results.done()]
        parts.clear()
        parts.extend(unfinished)
        size_bytes = sum([part.size_bytes for part in parts])
        if len(parts) < PENDING_PARTS_MAX and size_bytes < PENDING_BYTES_MAX:
            return
        await parts[0].pending.wait()


def _sent_batches(
    broker: Broker, request: ProduceRequest
) -> Iterator[tuple[TopicPartition, bytes]]:
    """Yield the partition and the unvalidated data of each batch in a request."""
    for topic_data in request.topic_data:
        topic = named_topic(broker.log.state, topic_data, "name")
        for data in topic_data.partition_data:
            yield TopicPartition(topic.name, data.index), data.records or b""


def _idempotent_header(data: bytes) -> BatchHeader | None:
    """Return the header of an unvalidated batch, if it names an idempotent producer."""
    header = read_header(data) if len(data) >= HEADER_BYTES else None
    return header if header and header.magic == MAGIC and header.is_idempotent else None


def _producer_id_of(data: bytes) -> int | None:
    header = _idempotent_header(data)
    return header.producer_id if header else None


def _binder(broker: Broker, request: ProduceRequest) -> Bind:
    """Return the function that binds the batches of a request that has just arrived."""
    name = request.transactional_id
    on_arrival = None if name is None else broker.log.state.transactions.by_id.get(name)
    return lambda claim: broker.transactions.bind_late(claim, on_arrival)


def _may_lack_partition(broker: Broker, batches: Iterable[tuple[TopicPartition, bytes]]) -> bool:
    """Whether another broker may have created a batch's partition without this one knowing."""
    state = broker.log.state
    return broker.known is not None and not all(state.has_partition(name) for name, _ in batches)


def _must_catch_up(
    broker: Broker,
    context: Context,
    request: ProduceRequest,
    checked: Iterable[tuple[PartitionRecords, Accepted | Refusal]],
) -> bool:
    """Whether a batch's transaction may have begun without this broker knowing."""
    return request.transactional_id is not None and any(
        broker.transactions.bind(claim) is None
        for _, outcome in checked
        if isinstance(outcome, Accepted) and (claim := _claim_of(context, request, outcome.header))
    )


def _append[T](
    broker: Broker,
    context: Context,
    request: ProduceRequest,
    batches: Sequence[NewBatch],
    build_response: Callable[[Sequence[BatchOutcome]], T],
    *,
    places: Places | None = None,
) -> PendingAppend[T]:
    sender: Turn | None = context.turn
    timeout_s = max(request.timeout.total_seconds(), TIMEOUT_S_MIN)
    if request.acks == 0:
        # These batches are never sent again, so they outlive their timeout and their connection.
        sender, timeout_s = None, math.inf
    senders = [sender] * len(batches)
    return PendingAppend(broker, batches, senders, timeout_s, build_response, places=places)


def _accept_all(
    broker: Broker,
    part: Iterable[PartitionRecords],
    version: int,
    now_ms: int,
    budget: DecompressionBudget,
) -> list[tuple[PartitionRecords, Accepted | Refusal]]:
    accept_one = partial(accept, produce_version=version, now_ms=now_ms, budget=budget)
    if broker.real_clock is not None:
        accept_one = partial(_accept_by_either_clock, accept_one, broker.real_clock.now_ms())
    return [
        (records, records.refusal or accept_one(records.data.records, records.rules))
        for records in part
    ]


def _accept_by_either_clock(
    accept_one: Callable[..., Accepted | Refusal],
    real_ms: int,
    data: bytes | None,
    rules: AppendRules,
) -> Accepted | Refusal:
    """Also accept a batch that has the real time, while a test has frozen the broker's clock."""
    outcome = accept_one(data, rules)
    if isinstance(outcome, Accepted) or outcome.error_code != ErrorCode.invalid_timestamp:
        return outcome
    recent = replace(rules, before_max_ms=min(rules.before_max_ms, REAL_AGE_MS_MAX))
    in_real_time = accept_one(data, recent, now_ms=real_ms)
    return in_real_time if isinstance(in_real_time, Accepted) else outcome


def _batches_per_entry(request: ProduceRequest) -> int:
    """Return how many batches fit one entry, where each repeats the transactional id."""
    id_bytes = len((request.transactional_id or "").encode())
    return max(1, TRANSACTIONAL_ID_BYTES_PER_ENTRY // (id_bytes + 1))


def _check_size(request: ProduceRequest) -> None:
    """Raise TooSlowForLoop if the batch headers show that a request is slow to validate."""
    partitions_max = min(PARTITIONS_ON_LOOP_MAX, _batches_per_entry(request))
    partitions = compressed_bytes = 0
    for topic in request.topic_data:
        for data in topic.partition_data:
            partitions += 1
            if data.records and is_compressed(data.records):
                compressed_bytes += len(data.records)
            if partitions > partitions_max or compressed_bytes > COMPRESSED_ON_LOOP_BYTES_MAX:
                raise TooSlowForLoop


def _wanted(
    broker: Broker, context: Context, request: ProduceRequest
) -> Iterator[PartitionRecords]:
    """Yield the records of each partition in a request."""
    refused = _refuse_all(request)
    for topic_data in request.topic_data:
        state = broker.log.state
        topic = named_topic(state, topic_data, "name")
        topic_state = state.topics.get(topic.name)
        rules = broker.fast_paths.of(topic_state).rules if topic_state else None
        for data in topic_data.partition_data:
            refusal = refused
            if refusal is None and topic.unknown is not ErrorCode.unknown_topic_id:
                refusal = refuse_topic(context.allows, topic.name, exists=topic_state is not None)
            name = TopicPartition(topic.name, data.index)
            if refusal is None and not broker.log.state.has_partition(name):
                refusal = Refusal(topic.unknown, "the topic or partition does not exist")
            yield PartitionRecords(topic, data, refusal, rules or _NO_RULES)


def refuse_topic(
    allows: Callable[[Right, str], bool], name: str, *, exists: bool
) -> Refusal | None:
    """Return why a client may not write to a topic, or None. Produce rounds share this check."""
    if not allows(WRITE_TOPIC, name):
        return _MAY_NOT_WRITE
    return _INTERNAL_TOPIC if exists and name in INTERNAL_TOPICS else None


def note_refused(
    broker: Broker, topic: NamedTopic, data: ProduceRequestPartitionData, turn: Turn
) -> None:
    """Report a connection's rejected batch to the log, so that no later one overtakes it (R5)."""
    if header := _idempotent_header(data.records or b""):
        # Truncate the name, so that overlong topic names cannot fill memory.
        key = topic.name[: NAME_CHARACTERS_MAX + 1] or topic.topic_id
        broker.log.note_refused(key, data.index, _stamp_of(header), turn)


def _judge_all(
    broker: Broker,
    context: Context,
    request: ProduceRequest,
    checked: Iterable[tuple[PartitionRecords, Accepted | Refusal]],
) -> list[Item]:
    """Return the final outcome of each batch, given the result of its topic-level validation."""
    return [_judged(broker, context, request, records, outcome) for records, outcome in checked]


def _judged(
    broker: Broker,
    context: Context,
    request: ProduceRequest,
    records: PartitionRecords,
    outcome: Accepted | Refusal,
) -> Item:
    if isinstance(outcome, Accepted):
        outcome = _refuse_batch(broker, context, request, outcome.header) or outcome
    if isinstance(outcome, Refusal):
        note_refused(broker, records.topic, records.data, context.turn)
    return Item(records.topic, records.data.index, outcome)


def _stamp_of(header: BatchHeader) -> ProducerStamp:
    return ProducerStamp(header.producer_id, header.producer_epoch, header.base_sequence)


def _refuse_batch(
    broker: Broker, context: Context, request: ProduceRequest, header: BatchHeader
) -> Refusal | None:
    """Return why a valid batch must not be queued, or None."""
    if header.is_transactional and (refusal := _refuse_transaction(context, request)):
        return refusal
    if context.turn.has_left and request.acks != 0:
        return _SENDER_LEFT
    # The request may have lain in its socket while its client went on with other brokers. Only a
    # sequence number, or the epoch of a transaction, would then show that it is outdated.
    keeps_epoch = header.is_transactional and context.api_version < JOINS_FROM
    if broker.brokers.may_count_as_dead and (keeps_epoch or not header.is_idempotent):
        return _TAKEN_OVER
    return None


def _refuse_transaction(context: Context, request: ProduceRequest) -> Refusal | None:
    if request.transactional_id is None:
        return _NO_TRANSACTIONAL_ID
    if not context.allows(WRITE_TRANSACTIONAL_ID, request.transactional_id):
        return _MAY_NOT_USE_ID
    return None


def _refuse_all(request: ProduceRequest) -> Refusal | None:
    if request.acks not in ACKS:
        text = f"acks must be 0, 1 or -1 (all), not {request.acks}"
        return Refusal(ErrorCode.invalid_required_acks, text)
    return None


def _claim_of(
    context: Context, request: ProduceRequest, header: BatchHeader
) -> InTransaction | None:
    """Return the transaction that a batch names, if any."""
    if not header.is_transactional or request.transactional_id is None:
        return None
    joins = context.api_version >= JOINS_FROM
    return InTransaction(request.transactional_id, header.producer_id, header.producer_epoch, joins)


def _new_batches(
    context: Context, request: ProduceRequest, items: Iterable[Item], bind: Bind
) -> list[NewBatch]:
    """Convert the accepted items to batches for the log."""
    batches: list[NewBatch] = []
    for item in items:
        if isinstance(item.outcome, Accepted):
            claim = _claim_of(context, request, item.outcome.header)
            batches.append(_new_batch(item, item.outcome, None if claim is None else bind(claim)))
    return batches


def _new_batch(item: Item, accepted: Accepted, transaction: InTransaction | None) -> NewBatch:
    header = accepted.header
    return NewBatch(
        TopicPartition(item.topic.name, item.partition),
        accepted.data,
        header.record_count,
        _stamp_of(header) if header.is_idempotent else None,
        accepted.max_timestamp_ms,
        transaction,
    )


def _produced(
    broker: Broker,
    context: Context,
    request: ProduceRequest,
    items: Iterable[Item],
    outcomes: Iterable[BatchOutcome],
) -> Iterator[ProducedPartition]:
    """Yield each item's result. `outcomes` has one entry per accepted item, in order."""
    left = iter(outcomes)
    for item in items:
        if isinstance(item.outcome, Accepted):
            batch = _new_batch(item, item.outcome, _claim_of(context, request, item.outcome.header))
            time_ms = item.outcome.log_append_time_ms
            yield result_of(broker, context.api_version, batch, next(left), time_ms)
        else:
            refused = ProducedPartition(
                item.partition,
                item.outcome.error_code,
                error_text=item.outcome.text,
                record_errors=item.outcome.record_errors,
            )
            yield _note_error(broker, item.topic.name, refused)


def _refusal_code(error: TidingsError, version: int) -> ErrorCode:
    """Return the error code for a batch that was not appended."""
    if isinstance(error, ProducerFenced):
        # The same code as for a batch that the partition refuses.
        return ErrorCode.invalid_producer_epoch
    if isinstance(error, NoTransaction) and version >= ABORTABLE_FROM:
        return ErrorCode.transaction_abortable
    if isinstance(error, SequenceReused):
        # Clients abort and raise their epoch. A sequence error would be fatal for librdkafka.
        return ErrorCode.unknown_producer_id
    if isinstance(error, OtherTransaction):
        # Clients retry. Kafka uses this code when it cannot verify a batch's transaction yet.
        return ErrorCode.not_enough_replicas
    if isinstance(error, EarlierBatchRefused):
        # Every client retries after this code, and none ends its transaction.
        return ErrorCode.not_leader_or_follower
    return code_of(error)


def unacknowledged_error(results: Iterable[ProducedPartition]) -> InvalidRequest | None:
    """Return the error that closes the connection if a request with `acks=0` has failed."""
    for result in results:
        if result.error_code != ErrorCode.none:
            return InvalidRequest(f"a batch with acks=0 was not appended: {result.error_text}")
    return None


def result_of(
    broker: Broker,
    version: int,
    batch: NewBatch | Append,
    outcome: BatchOutcome,
    log_append_time_ms: int = NO_TIME_MS,
) -> ProducedPartition:
    """Return the response for a batch that was passed to the log."""
    name = batch.partition
    if not isinstance(outcome, TidingsError):
        start = broker.log.state.log_start_offset(name)
        return ProducedPartition(name.partition, ErrorCode.none, outcome, log_append_time_ms, start)
    text, code = str(outcome), _refusal_code(outcome, version)
    if (claim := batch.transaction) is not None:
        holder = claim.producer_id, claim.epoch
        text = broker.transactions.reason_of(outcome, claim.transactional_id, holder)
    refused = ProducedPartition(name.partition, code, error_text=text)
    return _note_error(broker, name.topic, refused)


def _note_error(broker: Broker, topic: str, refused: ProducedPartition) -> ProducedPartition:
    """Count an error. As in Kafka, it has the log start offset if the partition itself refused."""
    name, state = TopicPartition(topic, refused.partition), broker.log.state
    is_from_partition = refused.record_errors or refused.error_code in _PRODUCER_ERRORS
    if is_from_partition and state.has_partition(name):
        refused = refused._replace(log_start_offset=state.log_start_offset(name))
    return broker.produce_errors.note(topic, refused)


def _body(
    context: Context,
    request: ProduceRequest,
    topics: Iterable[NamedTopic],
    results: Sequence[ProducedPartition],
) -> Encoded | None:
    """Encode the results, grouped by topic as in the request. `topics` has each result's topic.

    Raises:
        InvalidRequest: A batch was not appended and acks=0.
    """
    if request.acks == 0:
        if error := unacknowledged_error(results):
            raise error
        return None
    grouped = by_topic(topics, results)
    produced_topics = [ProducedTopic(topic.name, topic.topic_id, parts) for topic, parts in grouped]
    return Encoded([encode(context.api_version, produced_topics)])

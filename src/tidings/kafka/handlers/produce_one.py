"""The fast path of Produce: one valid batch for one partition, stored unchanged.

`tidings.kafka.handlers.produce` handles all other requests and every refusal. It would give the
same responses to these requests, but slower.
"""

from collections.abc import Sequence
from functools import partial

from tidings.engine.log import NewBatch
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker
from tidings.kafka.handlers.pending_append import Outcome, PendingAppend
from tidings.kafka.handlers.produce import (
    BYTES_ON_LOOP_MAX,
    JOINS_FROM,
    TIMEOUT_S_MIN,
    refusal_code,
)
from tidings.kafka.security.rights import WRITE_TOPIC, WRITE_TRANSACTIONAL_ID
from tidings.protocol.security.principal import Client
from tidings.protocol.wire.codec import PRODUCE_KEY, Buffers, Prefix, response_head
from tidings.protocol.wire.produce_request import TOPIC_IDS_FROM, Head, read_one_batch
from tidings.protocol.wire.produce_response import (
    ProducedPartition,
    ProducedTopic,
    encode,
    one_appended,
)
from tidings.topics.append_rules import Room, accept_plain, rules_of
from tidings.topics.names import INTERNAL_TOPICS
from tidings.types import TopicPartition

_WANTS_ANSWER = (-1, 1)


def begin(
    broker: Broker, client: Client, prefix: Prefix, frame: bytes | memoryview
) -> PendingAppend[Buffers] | None:
    """Begin to append the batch of such a request. For any other, do nothing and return None.

    The response is whole, size and header included.

    Raises:
        TakesLong: See `tidings.kafka.handlers.produce.begin`.
    """
    if broker.brokers.may_count_as_dead:
        return None
    read = read_one_batch(prefix.api_version, frame)
    if read is None:
        return None
    head, data = read
    state = broker.log.state
    name = head.partition
    if prefix.api_version >= TOPIC_IDS_FROM:
        name = TopicPartition(state.topic_ids.get(head.topic, ""), name.partition)
    topic = state.topics.get(name.topic)
    if topic is None or head.acks not in _WANTS_ANSWER or not state.has_partition(name):
        return None
    if name.topic in INTERNAL_TOPICS or not broker.authorizer.allows(
        client, WRITE_TOPIC, name.topic
    ):
        return None
    transactional_id = head.transactional_id
    if transactional_id is not None and not broker.authorizer.allows(
        client, WRITE_TRANSACTIONAL_ID, transactional_id
    ):
        return None
    batch = accept_plain(
        name,
        data,
        rules_of(broker.configs.of_topic(topic.configs)),
        broker.clock.now_ms(),
        transactional_id,
        joins=prefix.api_version >= JOINS_FROM,
        room=Room(BYTES_ON_LOOP_MAX, is_on_loop=True),
    )
    if batch is None:
        return None
    answer = partial(_answer, broker, prefix, head, batch)
    return PendingAppend(broker, [batch], max(head.timeout_ms / 1000, TIMEOUT_S_MIN), answer)


def _answer(
    broker: Broker, prefix: Prefix, head: Head, batch: NewBatch, outcomes: Sequence[Outcome]
) -> Buffers:
    (outcome,) = outcomes
    name = batch.partition
    if isinstance(outcome, TidingsError):
        return _refusal(broker, prefix, head, batch, outcome)
    return (
        one_appended(
            prefix.correlation_id,
            head.topic,
            name.partition,
            base_offset=outcome,
            log_start_offset=broker.log.state.log_start_offset(name),
        ),
    )


def _refusal(
    broker: Broker, prefix: Prefix, head: Head, batch: NewBatch, error: TidingsError
) -> Buffers:
    code, name = refusal_code(error, prefix.api_version), batch.partition
    text = str(error)
    if batch.producer is not None:
        holder = batch.producer.producer_id, batch.producer.epoch
        text = broker.transactions.reason_of(error, head.transactional_id, holder)
    partition = ProducedPartition(name.partition, code, error_text=text)
    body = encode(prefix.api_version, [ProducedTopic(name.topic, head.topic, [partition])])
    return (
        response_head(
            PRODUCE_KEY,
            flexible=True,
            correlation_id=prefix.correlation_id,
            body_bytes=len(body),
        ),
        body,
    )

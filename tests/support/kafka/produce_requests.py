"""Produce requests for codec tests, and a check that the codec agrees with the general code."""

import uuid
from functools import partial

from kio.schema.errors import ErrorCode
from msgspec.structs import astuple

from tests.support.batch_builders import FIRST_MS, SampleRecord, batch_of, with_changed_byte
from tests.support.forms import agreed, forms_of, interpreted
from tests.support.kafka.broker_in_memory import request_frame
from tidings.core.entry import Append, Inline, InTransaction, ProducerStamp
from tidings.core.partition import Partition
from tidings.kafka.handlers import produce_codec
from tidings.kafka.server import produce_rounds
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression
from tidings.protocol.wire import produce_response
from tidings.protocol.wire.codec import decode, read_prefix
from tidings.protocol.wire.produce_response import ProducedPartition
from tidings.topics.append_rules import Accepted, AppendRules, DecompressionBudget, accept
from tidings.types import Offset, TopicPartition

NOW_MS = FIRST_MS
PARTITIONS = 3

TOPICS = {
    "a": {},
    "b" * 200: {},
    "keyed": {"cleanup.policy": "compact"},
    "small": {"max.message.bytes": "100"},
    "zstd": {"compression.type": "zstd"},
    "stamped": {"message.timestamp.type": "LogAppendTime"},
}
"""Topic configs by topic name."""

BATCHES = {
    "plain": batch_of([SampleRecord(5, b"key"), SampleRecord(7, b"key")]),
    "no key": batch_of([SampleRecord(5, None, bytes(200))]),
    "idempotent": batch_of(producer=(2**40, 2, 17)),
    "lz4": batch_of(attributes=Compression.LZ4),
    "zstd": batch_of(attributes=Compression.ZSTD),
    "transactional": batch_of(producer=(3, 0, 0), attributes=TRANSACTIONAL),
    "negative epoch": batch_of(producer=(4, -1, 0)),
    "negative sequence": batch_of(producer=(4, 0, -1)),
    "base offset": batch_of(base_offset=1),
    "magic": batch_of(magic=1),
    "last offset delta": batch_of(last_offset_delta=1),
    "max timestamp": batch_of(max_timestamp_ms=9),
    "future": batch_of([SampleRecord(2**60)]),
    "no records": batch_of([]),
    "missing record": batch_of(record_count=2, last_offset_delta=1),
    "checksum": with_changed_byte(batch_of(), 17),
    "two batches": batch_of() * 2,
    "short": batch_of()[:60],
    "null": None,
}


def topic_id_of(name):
    return name.encode()[:16].ljust(16, b".")


def produce_frame(version, topics, *, topic_id_of=topic_id_of, client_id="tests", **values):
    """Return a request without the size prefix. `topics` has (name, [(index, batch)]) items."""
    topic_data = [
        {
            "name": name,
            "topic_id": uuid.UUID(bytes=topic_id_of(name)),
            "partition_data": [{"index": index, "records": data} for index, data in partitions],
        }
        for name, partitions in topics
    ]
    values = {"acks": -1, "timeout": 5000, "topic_data": topic_data, **values}
    return request_frame("produce", version, values, client_id)


class Plans(dict):
    def __missing__(self, key):
        return None


RULES = {
    "a": AppendRules(),
    "b" * 200: AppendRules(),
    "keyed": AppendRules(needs_keys=True),
    "small": AppendRules(max_message_bytes=100),
    "zstd": AppendRules(compression=Compression.ZSTD),
}
NAMES = {topic_id_of(name): name for name in RULES}


def read_with(form, frame, rules=RULES, now_ms=NOW_MS):
    """Decode a frame with one form of `produce_codec`, for topics that have these rules."""
    plans, budget = Plans(), DecompressionBudget()
    for name, of_topic in rules.items():
        topic_id = topic_id_of(name)
        plan = form.TopicPlan(
            name, topic_id, PARTITIONS, of_topic, now_ms, budget, lambda same: same
        )
        plans[name] = plans[topic_id] = plan
    return form.read(frame, plans)


def interpret_codec(monkeypatch):
    """Make the brokers that a test starts use the interpreted form of the codec."""
    form = interpreted(produce_codec)
    monkeypatch.setattr(produce_rounds, "produce_codec", form)
    monkeypatch.setattr(produce_rounds, "TopicPlan", form.TopicPlan)
    monkeypatch.setattr(produce_rounds, "ResponseWriter", form.ResponseWriter)


def usual_append(data, rules, now_ms):
    """Return the append for a batch that a round would store, or None."""
    frame, topics = produce_frame(9, [("a", [(0, data)])]), {"a": rules}
    if rules.log_append_time:  # Such a topic gets no plan.
        return None
    request = agreed(produce_codec, lambda form: read_with(form, frame, topics, now_ms))
    return request and request.appends[0]


def read_generally(frame, rules=RULES):
    """Return the fields of a `ValidatedProduce`, as the general decoder and rules find them."""
    prefix = read_prefix(frame)
    version = prefix.api_version
    request = decode("produce", version, frame)
    body, appends = request.body, []
    for topic in body.topic_data:
        name = topic.name if version < 13 else NAMES[topic.topic_id.bytes]
        for partition in topic.partition_data:
            data = partition.records
            accepted = accept(data, rules[name], produce_version=version, now_ms=NOW_MS)
            assert isinstance(accepted, Accepted), accepted
            header, stamp, claim = accepted.header, None, None
            if header.is_idempotent:
                stamp = ProducerStamp(*header[9:12])
            if header.is_transactional:
                claim = InTransaction(body.transactional_id, *header[9:11], version >= 12)
            place, payload = TopicPartition(name, partition.index), Inline(accepted.data)
            count, time_ms = header.record_count, accepted.max_timestamp_ms
            appends.append(Append(place, count, payload, stamp, time_ms, topic_id_of(name), claim))
    timeout_ms = round(body.timeout.total_seconds() * 1000)
    has_producer = any(append.producer for append in appends)
    head = version, prefix.correlation_id, request.client_id
    return *head, timeout_ms, has_producer, appends, body.acks != 0


def compare_codecs(frame):
    """Decode a frame with each form of the codec, and check that the general code agrees.

    Returns None if the codec declines the frame.
    """
    request = agreed(produce_codec, lambda form: read_with(form, frame))
    if request is None:
        return None
    assert astuple(request) == read_generally(frame)
    partition = Partition()
    partition.log_start_offset = Offset(2**33)
    partitions = {append.partition: partition for append in request.appends}
    outcomes = [None, *range(2**63 - len(request.appends), 2**63)]
    results = [
        ProducedPartition(append.partition.partition, ErrorCode.none, offset, -1, 2**33)
        for append, offset in zip(request.appends, outcomes[1:], strict=True)
    ]
    for name, form in forms_of(produce_codec).items():
        writer = forms_of(produce_response)[name].ResponseWriter()
        respond = partial(form.respond, writer, request, outcomes)
        assert (respond(0, partitions), respond(1, {})) == (None, None)
        assert respond(1, partitions) == produce_codec.response_with(request, results)
    return request

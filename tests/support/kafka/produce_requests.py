"""Produce requests for codec tests, and a check that the C and Python codecs agree."""

import uuid

from tests.support.batch_builders import FIRST_MS, SampleRecord, batch_of, with_changed_byte
from tests.support.kafka.broker_in_memory import request_frame
from tidings.core.entry import Append, Inline
from tidings.core.partition import Partition
from tidings.kafka.handlers import produce_codec
from tidings.kafka.handlers.produce_codec import TopicPlan
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression
from tidings.topics.append_rules import AppendRules, accept_plain
from tidings.types import Offset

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


def _plan(name, rules):
    def accept(partition, data, transactional_id, version):
        batch = accept_plain(partition, data, rules, NOW_MS, transactional_id, joins=version >= 12)
        return batch and Append(
            partition,
            batch.record_count,
            Inline(data),
            batch.producer,
            batch.max_timestamp_ms,
            topic_id_of(name),
            batch.transaction,
        )

    bytes_max = 0 if rules.compression else rules.max_message_bytes
    return TopicPlan(name, topic_id_of(name), PARTITIONS, bytes_max, rules.limits(NOW_MS), accept)


class Plans(dict):
    def __missing__(self, key):
        return None


PLANS = Plans(
    (key, _plan(name, rules))
    for name, rules in {
        "a": AppendRules(),
        "b" * 200: AppendRules(),
        "keyed": AppendRules(needs_keys=True),
        "small": AppendRules(max_message_bytes=100),
        "zstd": AppendRules(compression=Compression.ZSTD),
    }.items()
    for key in (name, topic_id_of(name))
)


def compare_codecs(frame):
    """Decode a frame with the fast codec, and check that the Python codec agrees with it.

    Returns None if the fast codec declines the frame.
    """
    request = produce_codec.read(frame, PLANS)
    if request is not None:
        assert request == produce_codec.read_in_python(frame, PLANS)
        partition = Partition()
        partition.log_start_offset = Offset(2**33)
        partitions = {append.partition: partition for append in request.appends}
        outcomes = [None, *range(2**40, 2**40 + len(request.appends))]
        for arguments in ((1, partitions), (0, partitions), (1, {})):
            response = produce_codec.respond(request, outcomes, *arguments)
            assert response == produce_codec.respond_in_python(request, outcomes, *arguments)
            assert (response is not None) == (arguments == (1, partitions))
    return request

"""The sequences of small requests whose instructions are counted."""

import itertools
from collections.abc import Callable, Generator, Mapping, Sequence
from typing import Any, NamedTuple
from uuid import UUID

from tidings.clock import SystemClock
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.protocol.wire.schema import Entity

TOPIC = "counted"
PARTITIONS = 20
CONNECTIONS = 50

_producer_ids = itertools.count(1)


class Request(NamedTuple):
    """A request of a flexible version, and the connection that sends it."""

    connection: int
    module: str
    version: int
    values: Mapping[str, Any]


Bursts = Generator[Sequence[Request], Sequence[Entity]]
"""Yields bursts of requests to send at once, and receives the responses to each burst."""

Workload = Callable[[UUID], Bursts]
"""Creates the request generator for a topic id."""


def produces(connections: int, partitions: int) -> Workload:
    """One record of 100 bytes for each partition, from an idempotent producer per connection."""
    producer_ids = [next(_producer_ids) for _ in range(connections)]

    def request(connection: int, number: int) -> Request:
        record = RecordFields(SystemClock().now_ms(), None, bytes(100), ())
        records = encode_batch([record], Compression.NONE, (producer_ids[connection], 0, number))
        indexes = [(connection + offset) % PARTITIONS for offset in range(partitions)]
        data = [{"index": index, "records": records} for index in indexes]
        topics = [{"name": TOPIC, "partition_data": data}]
        return Request(
            connection, "produce", 9, {"acks": -1, "timeout": 600_000, "topic_data": topics}
        )

    return lambda _: (
        [request(connection, number) for connection in range(connections)]
        for number in itertools.count()
    )


def commits(count: int) -> Workload:
    """Offset commits on one connection, each with one offset."""

    def request(offset: int) -> Request:
        partitions = [{"partition_index": 0, "committed_offset": offset, "committed_metadata": ""}]
        topics = [{"name": TOPIC, "partitions": partitions}]
        return Request(0, "offset_commit", 8, {"group_id": "counted", "topics": topics})

    return lambda _: (
        [request(first + offset) for offset in range(count)] for first in itertools.count(0, count)
    )


def classic_heartbeats(_topic_id: UUID) -> Bursts:
    """The heartbeats of a classic group's only member."""
    timeouts = {"session_timeout": 600_000, "rebalance_timeout": 600_000}
    protocols = {"protocol_type": "counted", "protocols": [{"name": "any", "metadata": b""}]}
    member = {"group_id": "classic", "group_instance_id": "counted"}
    (joined,) = yield [Request(0, "join_group", 9, {**member, **timeouts, **protocols})]
    member |= {"member_id": joined.member_id, "generation_id": joined.generation_id}
    yield [Request(0, "sync_group", 4, member)]
    while True:
        yield [Request(0, "heartbeat", 4, member)]


def consumer_heartbeats(_topic_id: UUID) -> Bursts:
    """The heartbeats of a consumer group's only member (KIP-848)."""
    member = {"group_id": "consumer", "member_id": "counted"}
    join = {"rebalance_timeout": 600_000, "subscribed_topic_names": [TOPIC], "topic_partitions": []}
    (joined,) = yield [Request(0, "consumer_group_heartbeat", 1, {**member, **join})]
    unchanged = {"subscribed_topic_names": None, "topic_partitions": None}
    values = {**member, **unchanged, "member_epoch": joined.member_epoch}
    while True:
        yield [Request(0, "consumer_group_heartbeat", 1, values)]


def transactions(_topic_id: UUID) -> Bursts:
    """Transactions of one record: AddPartitionsToTxn, Produce and EndTxn, one after the other."""
    name = {"transactional_id": "counted"}
    (producer,) = yield [
        Request(0, "init_producer_id", 4, {**name, "transaction_timeout": 600_000})
    ]
    identity = {
        **name,
        "producer_id": producer.producer_id,
        "producer_epoch": producer.producer_epoch,
    }
    addition = {**identity, "topics": [{"name": TOPIC, "partitions": [0]}]}
    addition = {f"v3_and_below_{field}": value for field, value in addition.items()}
    for sequence in itertools.count():
        yield [Request(0, "add_partitions_to_txn", 3, addition)]
        record = RecordFields(SystemClock().now_ms(), None, bytes(100), ())
        stamp = producer.producer_id, producer.producer_epoch, sequence
        records = encode_batch([record], Compression.NONE, stamp, flags=TRANSACTIONAL)
        topics = [{"name": TOPIC, "partition_data": [{"index": 0, "records": records}]}]
        produce = {**name, "acks": -1, "timeout": 600_000, "topic_data": topics}
        yield [Request(0, "produce", 9, produce)]
        yield [Request(0, "end_txn", 3, {**identity, "committed": True})]


def fetches(count: int) -> Workload:
    """Consumers that wait at the end of a partition, and one record that wakes them."""

    def requests(number: int, topic_id: UUID) -> list[Request]:
        index = PARTITIONS + (count > 1)
        partition = {"partition": index, "fetch_offset": number, "partition_max_bytes": 1 << 20}
        fetch = {"max_wait": 600_000, "min_bytes": 1, "session_epoch": -1}
        topics = [{"topic_id": topic_id, "partitions": [partition]}]
        record = RecordFields(SystemClock().now_ms(), None, bytes(100), ())
        data = [{"index": index, "records": encode_batch([record], Compression.NONE)}]
        produce = {
            "acks": -1,
            "timeout": 600_000,
            "topic_data": [{"name": TOPIC, "partition_data": data}],
        }
        return [
            *(
                Request(consumer, "fetch", 16, {**fetch, "topics": topics})
                for consumer in range(count)
            ),
            Request(count, "produce", 9, produce),
        ]

    return lambda topic_id: (requests(number, topic_id) for number in itertools.count())


def jobs(worker_count: int, job_count: int) -> Workload:
    """Members of a share group, each of which accepts its last job and takes the next one."""
    group, index = {"group_id": f"workers-{worker_count}"}, PARTITIONS + 2 + (worker_count > 1)

    def bursts(topic_id: UUID) -> Bursts:
        config = {"name": "share.auto.offset.reset", "config_operation": 0, "value": "earliest"}
        resource = {"resource_type": 32, "resource_name": group["group_id"], "configs": [config]}
        record = RecordFields(SystemClock().now_ms(), None, bytes(100), ())
        data = [{"index": index, "records": encode_batch([record], Compression.NONE)}]
        topics = [{"name": TOPIC, "partition_data": data}]
        produce = {"acks": -1, "timeout": 600_000, "topic_data": topics}
        yield [
            Request(0, "incremental_alter_configs", 1, {"resources": [resource]}),
            *(Request(job % CONNECTIONS, "produce", 9, produce) for job in range(job_count)),
        ]
        accepted: list[list[Mapping[str, Any]]] = [[]] * worker_count
        for epoch in itertools.count():
            responses = yield [
                request(worker, epoch, topic_id, spans) for worker, spans in enumerate(accepted)
            ]
            taken = (one.responses[0].partitions[0].acquired_records[0] for one in responses)
            spans = (
                {"first_offset": one.first_offset, "last_offset": one.last_offset} for one in taken
            )
            accepted = [[{**span, "acknowledge_types": [1]}] for span in spans]

    def request(
        worker: int, epoch: int, topic_id: UUID, accepted: Sequence[Mapping[str, Any]]
    ) -> Request:
        partitions = [{"partition_index": index, "acknowledgement_batches": accepted}]
        member = {**group, "member_id": f"worker-{worker}", "share_session_epoch": epoch}
        limits = {"max_wait": 600_000, "min_bytes": 1, "max_records": 1, "batch_size": 1}
        topics = [{"topic_id": topic_id, "partitions": partitions}]
        return Request(worker, "share_fetch", 1, {**member, **limits, "topics": topics})

    return bursts


WORKLOADS: dict[str, tuple[Workload, int]] = {
    "one Produce": (produces(1, 1), 200),
    "Produce, 50 connections at once": (produces(CONNECTIONS, 1), 60),
    "Produce to 20 partitions": (produces(1, PARTITIONS), 410),
    "one Fetch and one Produce": (fetches(1), 100),
    "49 identical Fetches and one Produce": (fetches(CONNECTIONS - 1), 20),
    "one OffsetCommit": (commits(1), 100),
    "OffsetCommit, 16 at once on one connection": (commits(16), 200),
    "OffsetCommit, 200 at once on one connection": (commits(200), 5),
    "Heartbeat": (classic_heartbeats, 500),
    "ConsumerGroupHeartbeat": (consumer_heartbeats, 500),
    "the average request of a transaction": (transactions, 600),
    "one ShareFetch of one job": (jobs(1, 400), 200),
    "ShareFetch of one job, 50 connections at once": (jobs(CONNECTIONS, 1200), 12),
}
"""Each workload and the number of bursts to count, after a warm-up of the same length.

The numbers are large enough that the broker's periodic tasks add little to a request. The row
with 20 partitions has the batches of one index page, so that it always includes that work once.
"""

CLUSTER_WORKLOADS = {
    f"in a cluster: {name}": WORKLOADS[name]
    for name in ("one Produce", "Produce, 50 connections at once", "one Fetch and one Produce")
}

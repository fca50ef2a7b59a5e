"""Compares the responses of Tidings and Apache Kafka under trouble, field by field."""

import asyncio
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import count
from typing import Any

from kio.schema.errors import ErrorCode

from tests.support.trouble.causes import Cause, Proxy
from tests.support.trouble.copy_application import TIMEOUT_S
from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.raw_client import batch_of, call, fetch, leader_of, produce
from tests.support.trouble.scenarios import KafkaCluster, Scenario, in_thread, while_loading
from tidings.embedded import NewRecord
from tidings.protocol.batches.fetched import batches_of
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression, read_header
from tidings.protocol.batches.records import NO_PRODUCER, RecordFields, decode_batch, encode_batch
from tidings.testing.real_broker import RunningBroker
from tidings.trouble.cluster.moments import At
from tidings.trouble.injection.input_writer import Input
from tidings.trouble.planning.plan import Plan
from tidings.trouble.supervision.feeder import Feeder

POLL_S = 0.1

KEYS = [b"%d" % number for number in range(6)]
"""The input, which Tidings writes as two batches."""

COMPACTED = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}

_NOT_READY = {
    ErrorCode.coordinator_not_available,
    ErrorCode.coordinator_load_in_progress,
    ErrorCode.not_coordinator,
    ErrorCode.concurrent_transactions,
}

_topic_numbers = count()


@contextmanager
def _with_trouble(kafka: RunningBroker, name: str, *variant: Any, position=1) -> Iterator[str]:
    """Start a run with one kind of trouble; yield the broker's address."""
    with forced(kind_named(name, *variant), position=position):
        kafka.begin_trouble(Plan(1))
        kafka.reset()
        yield kafka.bootstrap_servers


def _wait_for(condition: Callable[[], object]) -> Any:
    deadline_s = time.perf_counter() + TIMEOUT_S
    while not (result := condition()):
        assert time.perf_counter() < deadline_s, "timed out"
        time.sleep(POLL_S)
    return result


def _new_topic(address: str, replicas: int = 1, **configs: str) -> tuple[str, str]:
    """Create a topic; return its leader's address and its name."""
    name = f"wire-{next(_topic_numbers)}"
    topic = {"name": name, "num_partitions": 1, "replication_factor": replicas}
    topic["configs"] = [{"name": key, "value": value} for key, value in configs.items()]
    assert (
        not call(address, "create_topics", 4, topics=[topic], timeout=30_000).topics[0].error_code
    )
    _wait_for(lambda: call(address, "metadata", 9, topics=[{"name": name}]).topics[0].partitions)
    leader, _ = leader_of(address, name)
    _wait_for(lambda: not fetch(leader, name).error_code)
    return leader, name


def _batch(keys: Sequence[bytes], producer=NO_PRODUCER, flags: int = 0) -> bytes:
    time.sleep(POLL_S)  # With `segment.ms=1`, a later timestamp starts a new segment.
    records = [RecordFields(time.time_ns() // 10**6, key, key, ()) for key in keys]
    return encode_batch(records, Compression.NONE, producer, flags)


def _layout(leader: str, topic: str) -> list[tuple[str, range, list[int]]]:
    """Return each batch's type, its range of offsets, and the offsets of its records."""
    batches: list[tuple[str, range, list[int]]] = []
    while records := fetch(leader, topic, batches[-1][1].stop if batches else 0).records:
        for _, data in batches_of(bytes(records)):
            header, decoded = read_header(data), list(decode_batch(bytes(data)))
            kind = "idempotent" if header.is_idempotent else "plain"
            if header.is_control:
                kind = "commit" if decoded[0].fields.key[-1] else "abort"
            elif header.is_transactional:
                kind = "transactional"
            offsets = range(header.base_offset, header.base_offset + header.last_offset_delta + 1)
            batches.append((kind, offsets, [offsets[record.offset_delta] for record in decoded]))
    return batches


class _Transactions:
    """A transactional producer that writes to one partition."""

    def __init__(self, address: str, topic: str, timeout_ms: int = 60_000) -> None:
        self._leader, _ = leader_of(address, topic)
        self.partition = self._leader, topic
        self._topic = topic
        self._timeout_ms = timeout_ms

        def find() -> str:
            node = call(address, "find_coordinator", 2, key=topic, key_type=1)
            return "" if node.error_code else f"{node.host}:{node.port}"

        self._coordinator = _wait_for(find)

    def initialize(self) -> Any:
        values = {"transactional_id": self._topic, "transaction_timeout": self._timeout_ms}
        return call(self._coordinator, "init_producer_id", 4, **values)

    def begin(self) -> None:
        def initialize() -> Any:
            response = self.initialize()
            return None if response.error_code in _NOT_READY else response

        response = _wait_for(initialize)
        self._producer = response.producer_id, response.producer_epoch
        values = {
            "v3_and_below_transactional_id": self._topic,
            "v3_and_below_producer_id": response.producer_id,
            "v3_and_below_producer_epoch": response.producer_epoch,
            "v3_and_below_topics": [{"name": self._topic, "partitions": [0]}],
        }

        def add_partition() -> bool:
            response = call(self._coordinator, "add_partitions_to_txn", 3, **values)
            (topic,) = response.results_by_topic_v3_and_below
            return not topic.results_by_partition[0].partition_error_code

        _wait_for(add_partition)

    def write(self, keys: Sequence[bytes]) -> str:
        partitions = [{"records": _batch(keys, (*self._producer, 0), TRANSACTIONAL)}]
        values = {"transactional_id": self._topic, "acks": -1, "timeout": 30_000}
        topics = [{"name": self._topic, "partition_data": partitions}]
        (topic,) = call(self._leader, "produce", 8, **values, topic_data=topics).responses
        return ErrorCode(topic.partition_responses[0].error_code).name

    def end(self, *, is_commit: bool) -> str:
        values = dict(zip(("producer_id", "producer_epoch"), self._producer, strict=True))
        values |= {"transactional_id": self._topic, "committed": is_commit}
        return ErrorCode(call(self._coordinator, "end_txn", 3, **values).error_code).name


# Unconfirmed write: the follower is too slow, so the producer gets an error for a stored record.


def _write_with_timeout(leader: str, topic: str) -> object:
    code = ErrorCode(produce(leader, topic, batch_of(b"1"), timeout_ms=100)[0])
    return code.name, _wait_for(lambda: _layout(leader, topic))


def _timeout_with_tidings(kafka: RunningBroker) -> object:
    with _with_trouble(kafka, "unconfirmed write", "REQUEST_TIMED_OUT") as address:
        return _write_with_timeout(*_new_topic(address))


async def _timeout_with_kafka(cluster: KafkaCluster) -> object:
    leader, topic = await in_thread(_new_topic, cluster.address, 2)
    is_held = asyncio.Event()

    class HoldsFollower(Cause):
        async def before(self, frame: bytes, node: Proxy) -> None:
            del frame, node
            is_held.set()
            await asyncio.sleep(5)

    cluster.stage.begin(HoldsFollower("fetch", 1))
    await is_held.wait()
    return await in_thread(_write_with_timeout, leader, topic)


# Refused write: a batch that was damaged in transit is rejected, and its retry is stored.


def _write_twice(address: str, *, is_damaged: bool = True) -> object:
    leader, topic = _new_topic(address)
    software = {"client_software_name": "apache-kafka-java", "client_software_version": "4"}
    call(leader, "api_versions", 3, **software)
    batches = [batch_of(b"apples")] * 2
    if is_damaged:
        batches[0] = batches[0].replace(b"apples", b"ample!")
    codes = [ErrorCode(produce(leader, topic, batch)[0]).name for batch in batches]
    return codes, _layout(leader, topic)


def _damage_with_tidings(kafka: RunningBroker) -> object:
    with _with_trouble(kafka, "refused write", "CORRUPT_MESSAGE") as address:
        return _write_twice(address, is_damaged=False)


# Evicted fetch session: the next incremental fetch is rejected as a whole.


def _fetch_incrementally(address: str, *, closes_session: bool = True) -> object:
    leader, topic = _new_topic(address)
    produce(leader, topic, batch_of(b"1"))
    topics = [{"topic": topic, "partitions": [{"partition_max_bytes": 2**20}]}]
    session_id = call(leader, "fetch", 11, session_epoch=0, topics=topics).session_id
    if closes_session:
        call(leader, "fetch", 11, session_id=session_id, session_epoch=-1)
    response = call(leader, "fetch", 11, session_id=session_id, session_epoch=1)
    code = ErrorCode(response.error_code).name
    return bool(session_id), code, response.session_id, list(response.responses)


def _eviction_with_tidings(kafka: RunningBroker) -> object:
    with _with_trouble(kafka, "evicted fetch session") as address:
        return _fetch_incrementally(address, closes_session=False)


# Refused group request: a loading coordinator rejects a JoinGroup, and then accepts the same one.


def _join(address: str) -> tuple[str, int, int]:
    values = {"group_id": "joining", "protocol_type": "test", "protocols": [{"name": "any"}]}
    response = call(address, "join_group", 3, **values, session_timeout=6000, rebalance_timeout=1)
    return ErrorCode(response.error_code).name, response.generation_id, len(response.members)


def _join_until_accepted(address: str) -> object:
    results = [_join(address)]
    while results[-1][0] != ErrorCode.none.name:
        results.append(_join(address))
    return results[-2:]


def _loading_with_tidings(kafka: RunningBroker) -> object:
    variant = "COORDINATOR_LOAD_IN_PROGRESS", At.JOIN
    with _with_trouble(kafka, "refused group request", *variant) as address:
        return _join_until_accepted(address)


# Refused transaction request: the coordinator is still aborting the previous transaction.


def _initialize_again(address: str) -> object:
    producer = _Transactions(address, _new_topic(address)[1])
    producer.begin()
    response = producer.initialize()
    producer.begin()
    code = ErrorCode(response.error_code).name
    return code, response.producer_id, response.producer_epoch, _layout(*producer.partition)


def _concurrency_with_tidings(kafka: RunningBroker) -> object:
    name, variant = "refused transaction request", "CONCURRENT_TRANSACTIONS"
    with _with_trouble(kafka, name, variant, position=3) as address:
        return _initialize_again(address)


# Transaction timeout: the coordinator has aborted the transaction before its first write.


def _use_expired_transaction(address: str, timeout_ms: int = 2000) -> object:
    producer = _Transactions(address, _new_topic(address)[1], timeout_ms)
    producer.begin()
    if timeout_ms < TIMEOUT_S * 1000:
        _wait_for(lambda: _layout(*producer.partition))
        time.sleep(1)  # The coordinator completes the abort after it has written the marker.
    return producer.write(KEYS), producer.end(is_commit=True), _layout(*producer.partition)


def _expiry_with_tidings(kafka: RunningBroker) -> object:
    with _with_trouble(kafka, "transaction timeout", None, At.PRODUCE) as address:
        return _use_expired_transaction(address, 600_000)


# Input layouts: real producers and Kafka's log cleaner leave the same batches.


def _input_with_tidings(name: str, batch_count: int | None = None) -> Callable[..., object]:
    def run(kafka: RunningBroker) -> object:
        with _with_trouble(kafka, name) as address:
            Feeder(kafka.thread, [Input("orders", [NewRecord(key, key) for key in KEYS])])
            return _layout(leader_of(address, "orders")[0], "orders")[:batch_count]

    return run


def _write_transactions(address: str, *steps: tuple[str, Sequence[bytes]]) -> object:
    """Write batches, each of which is plain, or in a transaction that commits or aborts."""
    producer = _Transactions(address, _new_topic(address)[1])
    for step, keys in steps:
        if step == "plain":
            produce(*producer.partition, _batch(keys))
            continue
        producer.begin()
        if keys:
            producer.write(keys)
        producer.end(is_commit=step == "commit")
        _wait_for(lambda: producer.initialize().error_code not in _NOT_READY)  # for the marker
    return _layout(*producer.partition)


def _write_committed(address: str) -> object:
    return _write_transactions(address, ("commit", KEYS[:3]), ("commit", KEYS[3:]))


def _write_aborted(address: str) -> object:
    first, last = KEYS[:3], KEYS[3:]
    steps = ("abort", first), ("plain", first), ("abort", []), ("plain", last), ("abort", last)
    return _write_transactions(address, *steps)


def _compact(address: str, *batches: Callable[[], bytes]) -> object:
    """Write batches, and return their layout after compaction has removed the key `old`."""
    leader, topic = _new_topic(address, **COMPACTED)
    for batch in (*batches, lambda: _batch([b"old"]), lambda: _batch([b"active segment"])):
        assert produce(leader, topic, batch()) == {0: 0}

    def compacted() -> object:
        layout = _layout(leader, topic)[: len(batches)]
        _, offsets, records = layout[-1]
        return offsets[-1] not in records and layout

    return _wait_for(compacted)


def _write_gaps(address: str) -> object:
    padded = [b"old", *(entry for key in KEYS[:3] for entry in (key, b"old"))]
    return _compact(address, lambda: _batch(padded))


def _write_empty_batch(address: str) -> object:
    def initialize() -> Any:
        response = call(address, "init_producer_id", 4, transactional_id=None)
        return None if response.error_code else response

    producer_id = _wait_for(initialize).producer_id
    return _compact(
        address, lambda: _batch(KEYS[:3]), lambda: _batch([b"old"], (producer_id, 0, 0))
    )


def _with_kafka(function: Callable[[str], object]) -> Callable[[KafkaCluster], Any]:
    return lambda cluster: in_thread(function, cluster.address)


WIRE_SCENARIOS = {
    "unconfirmed write": Scenario(_timeout_with_tidings, _timeout_with_kafka),
    "refused write, corrupt": Scenario(_damage_with_tidings, _with_kafka(_write_twice)),
    "evicted fetch session": Scenario(_eviction_with_tidings, _with_kafka(_fetch_incrementally)),
    "refused group request": Scenario(
        _loading_with_tidings, lambda cluster: while_loading(cluster, _join_until_accepted)
    ),
    "refused transaction request": Scenario(
        _concurrency_with_tidings, _with_kafka(_initialize_again)
    ),
    "transaction timeout": Scenario(_expiry_with_tidings, _with_kafka(_use_expired_transaction)),
    "transactional input": Scenario(
        _input_with_tidings("transactional input"), _with_kafka(_write_committed)
    ),
    "aborted input": Scenario(_input_with_tidings("aborted input"), _with_kafka(_write_aborted)),
    "compacted input": Scenario(
        _input_with_tidings("compacted input", 1), _with_kafka(_write_gaps)
    ),
    "empty batches": Scenario(
        _input_with_tidings("empty batches", 2), _with_kafka(_write_empty_batch)
    ),
}

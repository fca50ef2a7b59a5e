"""Compares Tidings with Apache Kafka for the kinds of trouble that need their own scenario.

Each scenario has one function for Tidings and one for Kafka, which must return the same result.
"""

import asyncio
import os
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import NamedTuple

import aiokafka
from confluent_kafka import Consumer, Producer
from kio.schema.errors import ErrorCode

from tests.support.trouble.causes import (
    Cause,
    MovesLeader,
    Proxy,
    Stage,
    lose_replica,
    regain_replica,
    set_sink_config,
)
from tests.support.trouble.copy_application import ORDERS, TIMEOUT_S
from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.raw_client import call
from tidings.clock import SystemClock
from tidings.embedded import NewRecord
from tidings.testing.real_broker import RunningBroker
from tidings.trouble.cluster.moments import At
from tidings.trouble.cluster.scope import Scope
from tidings.trouble.injection.input_writer import Input
from tidings.trouble.planning.plan import Plan
from tidings.trouble.promises import promise
from tidings.trouble.supervision.commands import CommandRunner
from tidings.trouble.supervision.inputs.records import RecordInput
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.task import Application, Task

SERVICE = """
import os, signal
from confluent_kafka import Consumer, Producer

common = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "log_level": 0}
producer = Producer({**common, "enable.idempotence": True})
group = {"group.id": os.environ.get("GROUP", "billing"), "session.timeout.ms": 6000}
group |= {"auto.offset.reset": "earliest", "enable.auto.commit": False}
consumer = Consumer({**common, **group})
consumer.subscribe(["orders"])
signals = []
signal.signal(signal.SIGTERM, lambda *_: signals.append(1))
while not signals:
    order = consumer.poll(0.1)
    if order is not None and not order.error():
        producer.produce("invoices", order.value(), order.value())
        producer.flush()
        consumer.commit(order, asynchronous=False)
consumer.close()
"""

SEND_PAUSE_S = 0.5
"""Lets a producer with acks=0 notice a closed connection before its next record."""

FILLER_COMMITS = 500
"""Enough data in `__consumer_offsets` that a new coordinator takes a while to load it."""

COORDINATOR_MOVES_MAX = 10


in_thread = asyncio.to_thread  # noqa: TID251 -- the proxies must keep running meanwhile


class KafkaCluster(NamedTuple):
    """Two nodes of Apache Kafka behind proxies. `orders` has `ORDERS`, and `invoices` is empty."""

    proxies: Sequence[Proxy]
    stage: Stage

    @property
    def address(self) -> str:
        return self.proxies[0].address


class Scenario(NamedTuple):
    with_tidings: Callable[[RunningBroker], object]
    with_kafka: Callable[[KafkaCluster], Awaitable[object]]


async def read_invoices(address: str) -> Counter[bytes]:
    consumer = aiokafka.AIOKafkaConsumer(
        "invoices", bootstrap_servers=address, auto_offset_reset="earliest"
    )
    counts: Counter[bytes] = Counter()
    async with consumer:
        while batches := await consumer.getmany(timeout_ms=3000):
            counts.update(record.value for batch in batches.values() for record in batch)
    return counts


def _start(kafka: RunningBroker, outage_s: float = 0) -> str:
    kafka.begin_trouble(Plan(1), scope=Scope(outage_s=outage_s))
    kafka.reset()
    kafka.create_topic("orders")
    kafka.append("orders", ORDERS)
    return kafka.bootstrap_servers


def _invoices(kafka: RunningBroker) -> Counter[bytes]:
    return Counter(record.value for record in kafka.records("invoices"))


# Unnoticed loss: no send fails, and the second record is missing.


async def _send_without_acks(address: str) -> None:
    async with aiokafka.AIOKafkaProducer(bootstrap_servers=address, acks=0) as producer:
        for order in ORDERS:
            await producer.send_and_wait("invoices", order)
            await asyncio.sleep(SEND_PAUSE_S)


def _loss_with_tidings(kafka: RunningBroker) -> object:
    with forced(kind_named("unnoticed loss"), position=2):
        asyncio.run(_send_without_acks(_start(kafka)))
    return _invoices(kafka)


async def _loss_with_kafka(cluster: KafkaCluster) -> object:
    cluster.stage.begin(Cause("produce", 2, cuts=True))
    await _send_without_acks(cluster.address)
    return await read_invoices(cluster.address)


# Outage and failed delivery: one record fails permanently, and the producer recovers afterwards.


def _idempotent_producer(address: str) -> Producer:
    settings = {"enable.idempotence": True, "message.timeout.ms": 5000, "log_level": 0}
    return Producer({"bootstrap.servers": address, **settings})


def _deliver(producer: Producer, value: bytes) -> str:
    """Send a record whose timestamp is a minute old, and return its delivery report."""
    errors = []
    producer.produce(
        "invoices",
        value,
        timestamp=SystemClock().now_ms() - 60_000,
        on_delivery=lambda error, _: errors.append(error),
    )
    producer.flush()
    return errors[0].name() if errors[0] else "delivered"


_Change = Callable[[Proxy], Awaitable[None]]


def _max_age(age_ms: int) -> _Change:
    return lambda node: set_sink_config(node, "message.timestamp.before.max.ms", age_ms)


def _lasting_failure(kind: str, begin: _Change, end: _Change) -> Scenario:
    """Compare a kind of trouble with Kafka, which rejects writes between two changes."""

    def with_tidings(kafka: RunningBroker) -> object:
        with forced(kind_named(kind)):
            producer = _idempotent_producer(_start(kafka, outage_s=TIMEOUT_S))
            cluster = kafka.thread.trouble.cluster
            # A delivery fails only if a supervisor could restart the application.
            cluster.interrupt = lambda *_: None
            first = _deliver(producer, ORDERS[0])
            cluster.interrupt = None
            kafka.thread.call(cluster.outages.end_all)
            return first, _deliver(producer, ORDERS[1]), _invoices(kafka)

    async def with_kafka(cluster: KafkaCluster) -> object:
        producer = _idempotent_producer(cluster.address)
        reports = []
        for change, order in zip((begin, end), ORDERS, strict=False):
            await change(cluster.proxies[0])
            reports.append(await in_thread(_deliver, producer, order))
        return *reports, await read_invoices(cluster.address)

    return Scenario(with_tidings, with_kafka)


# Refused commit: a loading coordinator rejects a commit, and then accepts the same one.


def _commit(address: str, group_id: str = "loading", metadata: str = "") -> ErrorCode:
    partitions = [{"committed_offset": 1, "committed_metadata": metadata}]
    topics = [{"name": "orders", "partitions": partitions}]
    response = call(address, "offset_commit", 8, group_id=group_id, topics=topics)
    return ErrorCode(response.topics[0].partitions[0].error_code)


def _last_two_results(address: str) -> list[str]:
    """Commit until that succeeds; return the last error and the success."""
    codes = [_commit(address)]
    deadline_s = time.perf_counter() + TIMEOUT_S
    while codes[-1] is not ErrorCode.none and time.perf_counter() < deadline_s:
        codes.append(_commit(address))
    return [code.name for code in codes[-2:]]


def _refusal_with_tidings(kafka: RunningBroker) -> object:
    with forced(kind_named("refused commit", "COORDINATOR_LOAD_IN_PROGRESS")):
        return _last_two_results(_start(kafka))


async def while_loading(cluster: KafkaCluster, retry: Callable[[str], object]) -> object:
    """Move the coordinator, and meanwhile call `retry` with the address of the new one."""
    node = await cluster.proxies[0].request("find_coordinator", 2, {"key": "loading"})
    old, new = sorted(cluster.proxies, key=lambda proxy: proxy.other_id == node.node_id)
    for number in range(FILLER_COMMITS):
        await in_thread(_commit, old.target, f"filler-{number}", "x" * 4000)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(MovesLeader("offset_commit", "__consumer_offsets").before(b"", old))
        return await in_thread(retry, new.target)


async def _refusal_with_kafka(cluster: KafkaCluster) -> object:
    # The new coordinator can finish loading between two commits. Each move gives it more to load.
    for _ in range(COORDINATOR_MOVES_MAX):
        results = await while_loading(cluster, _last_two_results)
        if results[0] != ErrorCode.not_coordinator.name:
            break
    return results


# Second member: the simulated member causes the same rebalance callbacks as a real one.


def _rebalance_callbacks(address: str, settings: dict[str, object], *, is_real: bool) -> object:
    """Return each callback and its partition count, until the consumer regains both."""
    settings = {"bootstrap.servers": address, "auto.offset.reset": "earliest", **settings}
    consumer, second = Consumer(settings), Consumer(settings)
    callbacks: list[str] = []

    def recorder(name: str) -> Callable[..., None]:
        return lambda _, names: callbacks.extend([f"{name} {len(names)}"] if names else [])

    def poll_until(partition_count: int, *consumers: Consumer) -> None:
        deadline_s = time.perf_counter() + TIMEOUT_S
        while len(consumers[-1].assignment()) != partition_count:
            assert time.perf_counter() < deadline_s, callbacks
            for member in consumers:
                member.poll(0.02)

    listeners = {f"on_{name}": recorder(name) for name in ("assign", "revoke", "lost")}
    consumer.subscribe(["pairs"], **listeners)
    consumer.commit(consumer.poll(TIMEOUT_S), asynchronous=False)
    if is_real:
        second.subscribe(["pairs"])
        poll_until(1, consumer, second)
    poll_until(1, consumer)
    second.close()
    poll_until(2, consumer)
    result = list(callbacks)
    consumer.close()
    return result


def _second_member(name: str, settings: dict[str, object]) -> Scenario:
    settings = {"group.id": name, **settings}

    def with_tidings(kafka: RunningBroker) -> object:
        with forced(kind_named("second member", at=At.COMMIT)):
            address = _start(kafka)
            kafka.create_topic("pairs", partitions=2)
            kafka.append("pairs", ORDERS, partition=0)
            return _rebalance_callbacks(address, settings, is_real=False)

    async def with_kafka(cluster: KafkaCluster) -> object:
        topic = {"name": "pairs", "num_partitions": 2, "replication_factor": 1}
        await cluster.proxies[0].request("create_topics", 4, {"topics": [topic], "timeout": 30_000})
        async with aiokafka.AIOKafkaProducer(bootstrap_servers=cluster.address) as producer:
            await producer.send_and_wait("pairs", b"1", partition=0)
        return await in_thread(_rebalance_callbacks, cluster.address, settings, is_real=True)

    return Scenario(with_tidings, with_kafka)


def _classic(assignor: str) -> dict[str, object]:
    return {"partition.assignment.strategy": assignor, "heartbeat.interval.ms": 50}


# Rebalance amid records: the member loses its partition, and receives the first record again.


def _consume_until_redelivery(address: str, evict: Callable[[str], object]) -> object:
    settings = {"group.id": "amid", "group.protocol": "consumer", "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": address, "auto.offset.reset": "earliest", **settings})
    lost: list[str] = []
    consumer.subscribe(["orders"], on_lost=lambda _, names: lost.extend(n.topic for n in names))
    offsets = [consumer.poll(TIMEOUT_S).offset()]
    evict(consumer.memberid())
    while offsets.count(0) < 2 and (record := consumer.poll(TIMEOUT_S)) is not None:
        offsets.append(record.offset())
    consumer.close()
    return {"lost": lost, "deliveries of record 0": offsets.count(0)}


def _eviction_with_tidings(kafka: RunningBroker) -> object:
    with forced(kind_named("rebalance amid records")):
        return _consume_until_redelivery(_start(kafka), lambda _: None)


async def _eviction_with_kafka(cluster: KafkaCluster) -> object:
    def evict(member_id: str) -> None:
        leave = {"group_id": "amid", "member_id": member_id, "member_epoch": -1}
        for proxy in cluster.proxies:  # One of them is the coordinator.
            call(proxy.target, "consumer_group_heartbeat", 1, **leave)

    return await in_thread(_consume_until_redelivery, cluster.address, evict)


# Restarts: a killed application repeats its last record, and a stopped one repeats nothing.


def _restart_with_tidings(name: str) -> Callable[[RunningBroker], object]:
    def run(kafka: RunningBroker) -> object:
        with forced(kind_named(name)), tempfile.TemporaryDirectory() as folder:
            application = Application(
                [sys.executable, "-c", SERVICE],
                is_restarted=True,
                time_limit_s=TIMEOUT_S,
            )
            orders = RecordInput(topics=[Input("orders", [NewRecord(o, o) for o in ORDERS])])
            task = Task(application, Path(folder), promise("orders", "invoices"), input=orders)
            assert len(CommandRunner(task, Resources(), kafka.thread).run(Plan(1)).events) == 1
        return _invoices(kafka)

    return run


async def start_process(command: Sequence[str], address: str, **variables: str):
    environment = {**os.environ, "KAFKA_BOOTSTRAP_SERVERS": address, **variables}
    return await asyncio.create_subprocess_exec(*command, env=environment)


def _restart_with_kafka(*, is_killed: bool) -> Callable[[KafkaCluster], Awaitable[object]]:
    async def run(cluster: KafkaCluster) -> object:
        command, group_id = [sys.executable, "-c", SERVICE], f"killed-{is_killed}"

        class EndsProcess(Cause):
            async def after(self, node: Proxy) -> None:
                del node
                (first.kill if is_killed else first.terminate)()

        cluster.stage.begin(EndsProcess("produce", 1, loses=is_killed))
        first = await start_process(command, cluster.address, GROUP=group_id)
        await first.wait()
        second = await start_process(command, cluster.address, GROUP=group_id)
        try:
            async with asyncio.timeout(2 * TIMEOUT_S):
                while len(counts := await read_invoices(cluster.address)) < len(ORDERS):
                    pass
        finally:
            second.terminate()
            await second.wait()
        return counts

    return run


SCENARIOS = {
    "unnoticed loss": Scenario(_loss_with_tidings, _loss_with_kafka),
    "outage": _lasting_failure("outage", lose_replica, regain_replica),
    "failed delivery": _lasting_failure("failed delivery", _max_age(1000), _max_age(3_600_000)),
    "refused commit": Scenario(_refusal_with_tidings, _refusal_with_kafka),
    "second member, eager": _second_member("eager", _classic("range")),
    "second member, cooperative": _second_member("cooperative", _classic("cooperative-sticky")),
    "second member, broker-side": _second_member("broker-side", {"group.protocol": "consumer"}),
    "rebalance amid records": Scenario(_eviction_with_tidings, _eviction_with_kafka),
    "killed application": Scenario(
        _restart_with_tidings("killed application"), _restart_with_kafka(is_killed=True)
    ),
    "stopped application": Scenario(
        _restart_with_tidings("stopped application"), _restart_with_kafka(is_killed=False)
    ),
}

"""Compares when things happen on Tidings and on Apache Kafka. Part of `make clients`.

A response can be valid and still come too late, or an offset expire too early. So both brokers get
the same fetches, to see which of them wait, and are asked twice which offsets, groups and ids they
still know. The run takes about three minutes, most of which is waiting.
"""

import asyncio
import sys
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from itertools import product
from typing import Any

from tests.programs.comparisons.groups import RETRY_INTERVAL_S, compared_values
from tests.programs.comparisons.share_groups import GROUP_RESOURCE
from tests.support.kafka.secure_broker import Client
from tests.support.servers import brokers
from tidings.clock import SystemClock
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression
from tidings.protocol.batches.records import NO_PRODUCER, RecordFields, encode_batch

FETCH_WAIT_S = 6
FETCHES_AT_ONCE = 40
TIMEOUT_S = 120

RETENTION_S = 60
"""The lowest value of `offsets.retention.minutes`. Ids get the same expiration time."""

EARLY_S, LATE_S = 40, 140
"""When the brokers are asked. Tidings checks once in each retention period."""

BACKLOGS = {"small": (100, 300), "medium": (10_000, 12), "large": (70_000, 3)}
"""The record size and the number of batches in both partitions of each topic.

In partition 0, an open transaction follows, with as many bytes again.
"""

LIMITS = (1, 20_000, 100_000, 1_000_000)

KNOWN_DIFFERENCES = {
    "early: offset with a shorter retention time",
    "late: offset of a topic that an active group no longer reads",
    "early: empty group without offsets",
}
"""Kafka deletes these sooner; see differences.md."""

RETRIED = {
    "coordinator_load_in_progress",
    "coordinator_not_available",
    "not_coordinator",
    "not_leader_or_follower",
    "unknown_topic_or_partition",
    "concurrent_transactions",
}

Observations = dict[str, str]


def now_s() -> float:
    return asyncio.get_running_loop().time()


class Broker:
    """Sends requests to one broker, and records what it observes."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._fetches = asyncio.Semaphore(FETCHES_AT_ONCE)
        self.topic_ids: dict[str, object] = {}
        self.observations: Observations = {}

    @asynccontextmanager
    async def connect(self) -> AsyncIterator[Client]:
        host, port = self._address.split(":")
        client = Client(*await asyncio.open_connection(host, int(port)))
        try:
            yield client
        finally:
            client.writer.close()

    async def call(self, module: str, version: int, **values: Any) -> Any:
        """Send a request until the broker is ready for it. Any other error fails the comparison."""
        async with asyncio.timeout(TIMEOUT_S), self.connect() as client:
            while True:
                response = await client.request(module, version, **values)
                errors = errors_in(response)
                if not errors:
                    return response
                assert errors <= RETRIED, f"{module} failed on {self._address}: {errors}"
                await asyncio.sleep(RETRY_INTERVAL_S)

    async def create_topic(self, name: str) -> None:
        topic = {"name": name, "num_partitions": 2, "replication_factor": 1}
        topic |= {"assignments": [], "configs": []}
        response = await self.call("create_topics", 7, topics=[topic], timeout=60_000)
        self.topic_ids[name] = response.topics[0].topic_id

    async def produce(
        self,
        topic: str,
        partition: int,
        size: int,
        producer: tuple[int, int, int] = NO_PRODUCER,
        transactional_id: str | None = None,
    ) -> None:
        record = RecordFields(SystemClock().now_ms(), None, bytes(size), ())
        flags = TRANSACTIONAL if transactional_id else 0
        batch = encode_batch([record], Compression.NONE, producer, flags)
        topics = [{"name": topic, "partition_data": [{"index": partition, "records": batch}]}]
        values = {"transactional_id": transactional_id, "acks": -1, "timeout": 60_000}
        await self.call("produce", 12, **values, topic_data=topics)

    async def new_producer(self, name: str | None, timeout_s: int = 600) -> tuple[int, int, int]:
        if name:
            await self.call("find_coordinator", 3, key=name, key_type=1)
        values = {"transactional_id": name, "transaction_timeout": 1000 * timeout_s}
        response = await self.call("init_producer_id", 4, **values)
        return response.producer_id, response.producer_epoch, 0

    async def time(self, label: str, send: Callable[[], Awaitable[Any]]) -> None:
        """Record whether a fetch waits for its full time."""
        async with self._fetches:
            start_s = now_s()
            response = await send()
            has_waited = now_s() - start_s > 0.9 * FETCH_WAIT_S
        assert not errors_in(response), f"{label} failed: {errors_in(response)}"
        self.observations[label] = "waits" if has_waited else "does not wait"


def errors_in(response: object) -> set[str]:
    return {value for value in compared_values(response) if isinstance(value, str)}


# Fetches -----------------------------------------------------------------------------------------


async def fill(broker: Broker, topic: str) -> None:
    size, count = BACKLOGS[topic]
    await broker.create_topic(topic)
    for partition, _ in product(range(2), range(count)):
        await broker.produce(topic, partition, size)
    await broker.produce(topic, 0, size * count, await broker.new_producer(topic), topic)


async def fetch(broker: Broker, topic: str, partition_count: int, **limits: int) -> None:
    label = f"Fetch from {partition_count} partitions with {topic} batches, {limits}"
    each = {"fetch_offset": 0, "partition_max_bytes": limits.pop("partition_max_bytes")}
    partitions = [{"partition": index, **each} for index in range(partition_count)]
    topics = [{"topic_id": broker.topic_ids[topic], "partitions": partitions}]
    values = {"max_wait": 1000 * FETCH_WAIT_S, "topics": topics, **limits}
    await broker.time(label, lambda: broker.call("fetch", 16, **values))


async def share_fetch(broker: Broker, topic: str, isolation: str, **limits: int) -> None:
    label = f"ShareFetch with {topic} batches, {isolation}, {limits}"
    member = {
        "group_id": "-".join(map(str, (topic, isolation, *limits.values()))),
        "member_id": "m",
    }
    configs = {"share.auto.offset.reset": "earliest", "share.isolation.level": isolation}
    changes = [{"name": name, "config_operation": 0, "value": configs[name]} for name in configs]
    group = {"resource_type": GROUP_RESOURCE, "resource_name": member["group_id"]}
    await broker.call("incremental_alter_configs", 1, resources=[{**group, "configs": changes}])
    epoch, assignment = 0, None
    while not (assignment and assignment.topic_partitions):
        await asyncio.sleep(1)
        subscription = {"member_epoch": epoch, "subscribed_topic_names": [topic]}
        response = await broker.call("share_group_heartbeat", 1, **member, **subscription)
        epoch, assignment = response.member_epoch, response.assignment
    partitions = [{"partition_index": 0, "acknowledgement_batches": []}]
    topics = [{"topic_id": broker.topic_ids[topic], "partitions": partitions}]
    values = {**member, "topics": topics, "max_records": 1, "batch_size": 1}
    values |= {"max_wait": 1000 * FETCH_WAIT_S, "forgotten_topics_data": []}
    async with broker.connect() as client:
        # Take the first batch, so that the share partition is loaded.
        epoch, acquired = 0, ()
        while not acquired:
            first = {"share_session_epoch": epoch, "min_bytes": 1}
            response = await client.request("share_fetch", 2, **values, **first)
            assert not response.error_code, f"{label} failed: {response.error_code}"
            epoch += 1
            acquired = response.responses and response.responses[0].partitions[0].acquired_records
        values |= {"share_session_epoch": epoch, **limits}
        await broker.time(label, lambda: client.request("share_fetch", 2, **values))


async def observe_fetches(broker: Broker) -> None:
    for topic in BACKLOGS:
        await fill(broker, topic)
    async with asyncio.TaskGroup() as tasks:
        grid = product(BACKLOGS, (1, 2), (0, 1), (*LIMITS, 60_000), LIMITS, LIMITS[1::2])
        for topic, partition_count, isolation, min_bytes, partition_max_bytes, max_bytes in grid:
            limits = {"min_bytes": min_bytes, "partition_max_bytes": partition_max_bytes}
            limits |= {"max_bytes": max_bytes, "isolation_level": isolation}
            tasks.create_task(fetch(broker, topic, partition_count, **limits))
    isolations = ("read_uncommitted", "read_committed")
    async with asyncio.TaskGroup() as tasks:
        grid = product(BACKLOGS, isolations, (1, 20_000, 60_000, 200_000, 10**6), LIMITS[1::2])
        for topic, isolation, min_bytes, max_bytes in grid:
            limits = {"min_bytes": min_bytes, "max_bytes": max_bytes}
            tasks.create_task(share_fetch(broker, topic, isolation, **limits))


# Expiration --------------------------------------------------------------------------------------

OFFSETS = {
    "offset of a group without members": ("standalone", "read"),
    "offset with a longer retention time": ("longer", "read"),
    "offset with a shorter retention time": ("shorter", "read"),
    "offset of an active group": ("active", "read"),
    "offset of a topic that an active group no longer reads": ("active", "unread"),
    "offset of a group that was left at the start": ("left", "read"),
    "offset of a group whose member fell silent": ("silent", "read"),
}
"""The group and the topic of each offset."""

GROUPS = {
    "group whose offsets are all old": "left",
    "group with a longer retention time": "longer",
    "empty group without offsets": "bare",
}


async def commit(broker: Broker, group: str, topic: str, version: int = 9, **values: Any) -> None:
    topics = [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": 1}]}]
    await broker.call("offset_commit", version, group_id=group, topics=topics, **values)


async def heartbeat(broker: Broker, group: str, epoch: int) -> int:
    member = {"group_id": group, "member_id": "m", "member_epoch": epoch, "topic_partitions": []}
    subscription = {"subscribed_topic_names": ["read"], "rebalance_timeout": 60_000}
    response = await broker.call("consumer_group_heartbeat", 1, **member, **subscription)
    return int(response.member_epoch)


async def observe_known(broker: Broker, moment: str, producer_id: int) -> None:
    known: dict[str, bool] = {}
    for label, (group, topic) in OFFSETS.items():
        topics = [{"name": topic, "partition_indexes": [0]}]
        response = await broker.call("offset_fetch", 7, group_id=group, topics=topics)
        known[label] = response.topics[0].partitions[0].committed_offset == 1
    groups = (await broker.call("list_groups", 5, states_filter=[], types_filter=[])).groups
    for label, group in GROUPS.items():
        known[label] = any(each.group_id == group for each in groups)
    filters = {"state_filters": [], "producer_id_filters": []}
    transactions = (await broker.call("list_transactions", 0, **filters)).transaction_states
    states = {each.transactional_id: each.transaction_state for each in transactions}
    known["unused transactional id"] = "unused" in states
    known["transaction within its timeout"] = states.get("long") == "Ongoing"
    known["transaction beyond its timeout"] = states.get("short") == "Ongoing"
    topics = [{"name": "read", "partition_indexes": [0]}]
    (topic,) = (await broker.call("describe_producers", 0, topics=topics)).topics
    producer_ids = {each.producer_id for each in topic.partitions[0].active_producers}
    known["idle producer"] = producer_id in producer_ids
    known["producer with an open transaction"] = bool(producer_ids - {producer_id})
    for label, is_known in known.items():
        broker.observations[f"{moment}: {label}"] = "is kept" if is_known else "is gone"


async def observe_expiration(broker: Broker) -> None:
    for topic in ("read", "unread"):
        await broker.create_topic(topic)
    await broker.call("find_coordinator", 3, key="standalone")
    # The coordinators are loaded before the time counts.
    await commit(broker, "first", "unread")
    await broker.produce("read", 0, 1, await broker.new_producer("long"), "long")
    start_s = now_s()
    await broker.produce("read", 1, 1, await broker.new_producer("short", 10), "short")
    await broker.new_producer("unused")
    producer = await broker.new_producer(None)
    await broker.produce("read", 0, 1, producer)
    for group, topic in OFFSETS.values():
        retention_ms = {"longer": 86_400_000, "shorter": 1000}.get(group, -1)
        await commit(broker, group, topic, 2, retention_time=retention_ms)
    for group in ("silent", "left", "bare"):
        await heartbeat(broker, group, 0)
    for group in ("left", "bare"):
        await heartbeat(broker, group, -1)
    epoch = 0
    for moment, due_s in (("early", EARLY_S), ("late", LATE_S)):
        while now_s() < start_s + due_s:
            epoch = await heartbeat(broker, "active", epoch)
            await asyncio.sleep(2)
        await observe_known(broker, moment, producer[0])


async def observe(address: str) -> Observations:
    broker = Broker(address)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(observe_expiration(broker))
        tasks.create_task(observe_fetches(broker))
    return broker.observations


async def compare(kafka: str, tidings: str) -> int:
    """Return the number of unexpected results. A known difference must still be one."""
    async with asyncio.TaskGroup() as tasks:
        runs = [tasks.create_task(observe(address)) for address in (kafka, tidings)]
    theirs, ours = [task.result() for task in runs]
    assert theirs.keys() == ours.keys() >= KNOWN_DIFFERENCES
    unexpected = [
        label for label in theirs if (theirs[label] != ours[label]) != (label in KNOWN_DIFFERENCES)
    ]
    for label in sorted(unexpected):
        sys.stdout.write(f"{label}: Apache Kafka {theirs[label]}, Tidings {ours[label]}\n")
    counts = ", ".join(f"{count} {outcome}" for outcome, count in Counter(theirs.values()).items())
    sys.stdout.write(f"{len(theirs)} observations ({counts}): {len(unexpected)} are unexpected\n")
    return len(unexpected)


def main() -> int:
    """Compare the brokers; return the exit status."""
    retention_ms = str(1000 * RETENTION_S)
    settings = [
        "offsets.retention.minutes=1",
        "offsets.retention.check.interval.ms=1000",
        f"transactional.id.expiration.ms={retention_ms}",
        "transaction.remove.expired.transaction.cleanup.interval.ms=1000",
        f"producer.id.expiration.ms={retention_ms}",
        "producer.id.expiration.check.interval.ms=1000",
        "share.coordinator.state.topic.replication.factor=1",
        "share.coordinator.state.topic.min.isr=1",
        "share.coordinator.state.topic.num.partitions=1",
    ]
    options = ["--offsets-retention-minutes", "1"]
    options += ["--transactional-id-expiration-ms", retention_ms]
    options += ["--producer-id-expiration-ms", retention_ms]
    with (
        brokers.kafka(settings=settings, is_measured=False) as kafka,
        brokers.tidings(*options) as tidings,
    ):
        return 1 if asyncio.run(compare(kafka.address, tidings.address)) else 0


if __name__ == "__main__":
    sys.exit(main())

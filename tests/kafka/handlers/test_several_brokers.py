"""Responses in a cluster of several brokers, including during an order store outage."""

import asyncio
from collections.abc import Sequence
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import CLUSTER_ID, call, call_on
from tests.support.kafka.groups_log import GroupsLog
from tests.support.kafka.topics_log import TopicsLog
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.registrations import RELEASE
from tidings.errors import Unavailable
from tidings.kafka.broker import CATCH_UP_TIMEOUT_S, SLOW_STORE_S, Broker
from tidings.kafka.known_brokers import KnownBroker, Listener, group_key, partition_key
from tidings.kafka.settings import BrokerSettings
from tidings.testing.clock import SimClock
from tidings.testing.loop import run
from tidings.types import TopicPartition

BROKERS = [KnownBroker(1, "one", 9092), KnownBroker(2, "two", 9093, "rack")]


class TwoBrokers:
    """Two live brokers. Broker 2 is preferred for keys that end in an odd number."""

    node_ids = (1, 2)
    absent_ids = (4,)
    hides_leader_epochs = False
    oldest_release = RELEASE
    may_count_as_dead = False
    is_dropped = False

    def live(self, listener: Listener) -> Sequence[KnownBroker]:
        return [
            broker for broker in BROKERS if broker.node_id == 2 or listener.name != "broker 2 only"
        ]

    def absent(self, listener: Listener) -> Sequence[KnownBroker]:
        return [KnownBroker(4, "stopped.test", 9092)] if not listener.name else []

    def preferred(
        self, key: str | TopicPartition, listener: Listener | None = None, _among=()
    ) -> int:
        if listener and listener.name == "broker 2 only":
            return 2
        return 1 + int(key[-1]) % 2


class ClusterLog(TopicsLog):
    """A log whose order store can stop responding."""

    def __init__(self, **partition_counts: int) -> None:
        super().__init__(**partition_counts)
        self.recovered = asyncio.Event()
        self.recovered.set()
        self.hangs = False

    async def wait_until_recovered(self) -> None:
        await self.recovered.wait()

    async def barrier(self) -> None:
        if self.error:
            raise self.error
        if self.hangs:
            await asyncio.get_running_loop().create_future()
        await super().barrier()


def cluster_broker(log: Any) -> Broker:
    return Broker(log, SimClock(lambda: 0.0), BrokerSettings(node_id=2), CLUSTER_ID, TwoBrokers())


def request(log: Any, module: str, version: int, **values: Any) -> Any:
    return run(call(cluster_broker(log), module, version, **values))


def test_metadata_lists_all_brokers_and_spreads_leadership() -> None:
    response = request(ClusterLog(a=4), "metadata", 12, topics=[{"name": "a"}])
    listed = [
        (broker.node_id, broker.host, broker.port, broker.rack) for broker in response.brokers
    ]
    assert listed == [tuple(broker) for broker in BROKERS]
    assert response.controller_id == 2
    (topic,) = response.topics
    leaders = [partition.leader_id for partition in topic.partitions]
    assert leaders == [TwoBrokers().preferred(partition_key("a", number)) for number in range(4)]
    assert [partition.isr_nodes for partition in topic.partitions] == [(1,), (2,), (1,), (2,)]


@pytest.mark.parametrize(
    ("factor", "replicas", "offline"), [(1, [1], []), (2, [1, 2], []), (3, [1, 2, 4], [4])]
)
def test_topic_has_the_requested_replication_factor(
    factor: int, replicas: list[int], offline: list[int]
) -> None:
    log = ClusterLog()
    new_topic = {"name": "a", "num_partitions": 3, "replication_factor": factor}
    configs = [{"name": "min.insync.replicas", "value": str(factor)}]
    response = request(
        log, "create_topics", 7, topics=[{**new_topic, "configs": configs}], timeout=1000
    )
    (created,) = response.topics
    assert (created.error_code, created.replication_factor) == (ErrorCode.none, factor)
    (topic,) = request(log, "metadata", 12, topics=[{"name": "a"}]).topics
    described = request(
        log,
        "describe_topic_partitions",
        0,
        topics=[{"name": "a"}],
        response_partition_limit=9,
        cursor=None,
    )
    for partitions in (topic.partitions, described.topics[0].partitions):
        assert list(partitions[0].replica_nodes) == replicas
        assert list(partitions[0].isr_nodes) == [
            node_id for node_id in replicas if node_id not in offline
        ]
        assert list(partitions[0].offline_replicas) == offline
        # The other broker leads the next partition, and is its first replica.
        assert partitions[1].replica_nodes[0] == partitions[1].leader_id == 2


def test_replication_factor_above_the_broker_count_is_rejected() -> None:
    topics = [{"name": "a", "num_partitions": 1, "replication_factor": 4}]
    (result,) = request(ClusterLog(), "create_topics", 7, topics=topics, timeout=1000).topics
    assert result.error_code == ErrorCode.invalid_replication_factor
    assert result.error_message == (
        "Unable to replicate the partition 4 time(s): The target replication factor of 4 cannot"
        " be reached because only 3 broker(s) are registered."
    )


def test_describe_cluster_and_describe_partitions_agree_with_metadata() -> None:
    cluster = request(ClusterLog(), "describe_cluster", 1)
    listed = [
        (broker.broker_id, broker.host, broker.port, broker.rack) for broker in cluster.brokers
    ]
    assert listed == [tuple(broker) for broker in BROKERS]
    topics = [{"name": "a"}]
    response = request(
        ClusterLog(a=2),
        "describe_topic_partitions",
        0,
        topics=topics,
        response_partition_limit=9,
        cursor=None,
    )
    assert [partition.leader_id for partition in response.topics[0].partitions] == [1, 2]


def test_group_coordinator_is_the_preferred_broker() -> None:
    response = request(ClusterLog(), "find_coordinator", 4, coordinator_keys=["g0", "g1"])
    for coordinator in response.coordinators:
        node_id = TwoBrokers().preferred(group_key(coordinator.key))
        assert (coordinator.node_id, coordinator.host, coordinator.port) == BROKERS[node_id - 1][:3]
    assert [coordinator.node_id for coordinator in response.coordinators] == [1, 2]


@on_virtual_time
async def test_responses_omit_brokers_without_the_client_listener() -> None:
    broker, listener = cluster_broker(ClusterLog(a=4)), Listener("there", 1, "broker 2 only")
    metadata = await call_on(listener, broker, "metadata", 12, topics=[{"name": "a"}])
    assert [broker.node_id for broker in metadata.brokers] == [2]
    assert {partition.leader_id for partition in metadata.topics[0].partitions} == {2}
    described = await call_on(listener, broker, "describe_cluster", 1)
    assert [broker.broker_id for broker in described.brokers] == [2]
    topics = [{"name": "a"}]
    partitions = await call_on(
        listener,
        broker,
        "describe_topic_partitions",
        0,
        topics=topics,
        response_partition_limit=9,
        cursor=None,
    )
    assert {partition.leader_id for partition in partitions.topics[0].partitions} == {2}


@on_virtual_time
async def test_coordinator_without_the_client_listener_is_unavailable() -> None:
    broker, listener = cluster_broker(ClusterLog()), Listener("there", 1, "broker 2 only")
    response = await call_on(listener, broker, "find_coordinator", 4, coordinator_keys=["g0", "g1"])
    codes = [coordinator.error_code for coordinator in response.coordinators]
    assert codes == [ErrorCode.coordinator_not_available, ErrorCode.none]


@pytest.mark.parametrize("hangs", [False, True])
@on_virtual_time
async def test_metadata_is_served_from_memory_during_a_store_outage(*, hangs: bool) -> None:
    log = ClusterLog(a=1)
    log.hangs, log.error = hangs, None if hangs else Unavailable("away")
    response = await call(cluster_broker(log), "metadata", 12, topics=None)
    assert [topic.name for topic in response.topics] == ["a"]
    now = asyncio.get_running_loop().time()
    assert now == (CATCH_UP_TIMEOUT_S if hangs else 0)


@on_virtual_time
async def test_metadata_of_known_topics_does_not_wait_again_for_a_slow_store() -> None:
    log, loop = ClusterLog(a=1), asyncio.get_running_loop()
    broker, log.hangs = cluster_broker(log), True

    async def wait_s(name: str) -> float:
        begun_s = loop.time()
        await call(broker, "metadata", 9, topics=[{"name": name}], allow_auto_topic_creation=False)
        return loop.time() - begun_s

    waits_s = [await wait_s(name) for name in ("a", "a", "new")]
    assert waits_s == [CATCH_UP_TIMEOUT_S, 0, CATCH_UP_TIMEOUT_S]
    await asyncio.sleep(SLOW_STORE_S)
    assert await wait_s("a") == CATCH_UP_TIMEOUT_S


@on_virtual_time
async def test_broker_that_is_not_listed_names_another_as_the_controller() -> None:
    settings = BrokerSettings(node_id=3)
    broker = Broker(ClusterLog(), SimClock(lambda: 0.0), settings, CLUSTER_ID, TwoBrokers())
    assert (await call(broker, "metadata", 12, topics=None)).controller_id == 1
    assert (await call(broker, "describe_cluster", 1)).controller_id == 1


@on_virtual_time
async def test_metadata_waits_for_journal_recovery() -> None:
    log = ClusterLog(a=1)
    log.recovered.clear()
    async with asyncio.TaskGroup() as tasks:
        pending = tasks.create_task(call(cluster_broker(log), "metadata", 12, topics=None))
        await asyncio.sleep(10 * CATCH_UP_TIMEOUT_S)
        assert not pending.done()
        log.recovered.set()
    assert [topic.name for topic in pending.result().topics] == ["a"]


class UnavailableLog(GroupsLog):
    async def barrier(self) -> None:
        raise Unavailable("away")


@pytest.mark.parametrize("version", [2, 7])
def test_offset_fetch_of_one_group_is_retriable_during_a_store_outage(
    version: int,
) -> None:
    topics = [{"name": "a", "partition_indexes": [0]}]
    response = request(UnavailableLog(), "offset_fetch", version, group_id="g", topics=topics)
    assert response.error_code == ErrorCode.coordinator_not_available
    assert response.topics == ()


def test_offset_fetch_of_several_groups_is_retriable_during_a_store_outage() -> None:
    groups = [{"group_id": "g", "topics": None}, {"group_id": "h", "topics": []}]
    response = request(UnavailableLog(), "offset_fetch", 8, groups=groups, require_stable=False)
    listed = [(group.group_id, group.error_code) for group in response.groups]
    assert listed == [(name, ErrorCode.coordinator_not_available) for name in ("g", "h")]


def test_describe_log_dirs_lists_only_partitions_of_this_broker() -> None:
    log = ClusterLog(a=4)
    log.state.partitions = {}
    (topic,) = request(log, "describe_log_dirs", 4, topics=None).results[0].topics
    assert [partition.partition_index for partition in topic.partitions] == [1, 3]


@pytest.mark.parametrize("includes_fenced", [False, True])
def test_describe_cluster_lists_a_stopped_broker_as_fenced_on_request(includes_fenced) -> None:
    response = request(
        ClusterLog(),
        "describe_cluster",
        2,
        include_cluster_authorized_operations=False,
        include_fenced_brokers=includes_fenced,
    )
    listed = [(node.broker_id, node.is_fenced) for node in response.brokers]
    assert listed == [(1, False), (2, False), *[(4, True)] * includes_fenced]

"""Admin APIs: partition reassignment, leader election, the quorum and log levels."""

import logging
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.registrations import RELEASE
from tidings.kafka.broker import Broker
from tidings.kafka.known_brokers import KnownBroker, Listener
from tidings.topics.configs import earlier_counts

NONE = ErrorCode.none
LOGGER = "tidings.kafka.handlers.topics"


class ThreeBrokers:
    """A cluster of three live brokers and a dead one. Broker 1 leads and coordinates everything."""

    node_ids = (1, 2, 3)
    absent_ids: tuple[int, ...] = (4,)
    hides_leader_epochs: bool = False
    oldest_release = RELEASE

    def live(self, _listener: Listener) -> Sequence[KnownBroker]:
        return [KnownBroker(node_id, f"host{node_id}", 9092) for node_id in self.node_ids]

    def preferred(self, _key: str, _listener: Listener | None = None, _among=()) -> int:
        return 1

    async def unregister(self, node_id: int) -> None:
        assert node_id in self.absent_ids
        self.absent_ids = ()


@asynccontextmanager
async def cluster() -> AsyncIterator[Broker]:
    async with single_broker() as broker:
        broker.brokers = ThreeBrokers()
        yield broker


async def replicas(broker: Broker, topic: str = "news") -> list[tuple[int, tuple[int, ...]]]:
    """Return the leader and replicas of each partition."""
    (metadata,) = (await call(broker, "metadata", 9, topics=[{"name": topic}])).topics
    return [(partition.leader_id, partition.replica_nodes) for partition in metadata.partitions]


async def reassign(
    broker: Broker, *assignments: tuple[int, Sequence[int] | None], may_resize: bool = True
) -> list[ErrorCode]:
    response = await call(
        broker,
        "alter_partition_reassignments",
        1,
        timeout=1000,
        allow_replication_factor_change=may_resize,
        topics=[
            {
                "name": "news",
                "partitions": [
                    {"partition_index": index, "replicas": node_ids}
                    for index, node_ids in assignments
                ],
            }
        ],
    )
    assert response.error_code == NONE
    errors = {
        partition.partition_index: partition.error_code
        for partition in response.responses[0].partitions
    }
    return [errors[index] for index, _ in assignments]


async def elect(broker: Broker, partitions: Sequence[int] | None) -> list[ErrorCode]:
    topics = None if partitions is None else [{"topic": "news", "partitions": partitions}]
    response = await call(
        broker, "elect_leaders", 1, election_type=0, topic_partitions=topics, timeout=1000
    )
    assert response.error_code == NONE
    return [
        result.error_code
        for topic in response.replica_election_results
        for result in topic.partition_result
    ]


@on_virtual_time
async def test_reassignment_completes_immediately_and_moves_the_leader():
    async with cluster() as broker:
        await broker.log.create_topic("news", 3)
        assert await replicas(broker) == [(1, (1,))] * 3
        assert await reassign(broker, (0, [3, 2]), (1, [4, 2])) == [NONE, NONE]
        # The first replica of the second partition is dead.
        assert await replicas(broker) == [(3, (3, 2)), (2, (4, 2)), (1, (1,))]
        assert await reassign(broker, (0, [2])) == [NONE]
        assert await replicas(broker) == [(2, (2,)), (2, (4, 2)), (1, (1,))]
        response = await call(broker, "list_partition_reassignments", 0, timeout=1000, topics=None)
        assert (response.error_code, response.topics) == (NONE, ())
        not_needed, unavailable = (
            ErrorCode.election_not_needed,
            ErrorCode.preferred_leader_not_available,
        )
        unknown = ErrorCode.unknown_topic_or_partition
        assert await elect(broker, [0, 1, 2, 3]) == [not_needed, unavailable, not_needed, unknown]
        assert await elect(broker, None) == []


@on_virtual_time
async def test_new_partitions_get_the_replication_factor_of_the_first_partition():
    async def grow(count, *node_ids):
        assignments = [{"broker_ids": ids} for ids in node_ids] or None
        topic = {"name": "news", "count": count, "assignments": assignments}
        response = await call(broker, "create_partitions", 3, topics=[topic], timeout=1000)
        return response.results[0].error_code

    async with cluster() as broker:
        await broker.log.create_topic("news", 2)
        await reassign(broker, (0, [3, 2]))
        assert await grow(3, [1]) == ErrorCode.invalid_replica_assignment
        assert (await grow(3, [2, 1]), await grow(4)) == (NONE, NONE)
        await reassign(broker, (0, [3]))
        assert await grow(5) == NONE
        assert [len(node_ids) for _, node_ids in await replicas(broker)] == [1, 1, 2, 2, 1]
        assert earlier_counts(broker.log.state.topics["news"].configs) == [2, 3, 4]


@on_virtual_time
async def test_invalid_reassignment_does_not_affect_other_partitions():
    async with cluster() as broker:
        await broker.log.create_topic("news", 2)
        invalid = ErrorCode.invalid_replica_assignment
        for node_ids in ([], [9], [1, 1]):
            assert await reassign(broker, (0, node_ids), (1, [2])) == [invalid, NONE]
        assert await reassign(broker, (0, None)) == [ErrorCode.no_reassignment_in_progress]
        assert await reassign(broker, (2, [1])) == [ErrorCode.unknown_topic_or_partition]
        resized = await reassign(broker, (0, [1, 2]), (1, [3]), may_resize=False)
        assert resized == [ErrorCode.invalid_replication_factor, NONE]
        assert await replicas(broker) == [(1, (1,)), (3, (3,))]


@on_virtual_time
async def test_replica_assignment_is_stored_and_deleted_with_its_topic():
    async with cluster() as broker:
        assignments = [
            {"partition_index": 0, "broker_ids": [3, 1]},
            {"partition_index": 1, "broker_ids": [2, 3]},
        ]
        topic = {
            "name": "news",
            "num_partitions": -1,
            "replication_factor": -1,
            "assignments": assignments,
            "configs": [],
        }
        values = {"topics": [topic], "timeout": 1000, "validate_only": False}
        assert (await call(broker, "create_topics", 7, **values)).topics[0].error_code == NONE
        assert await replicas(broker) == [(3, (3, 1)), (2, (2, 3))]
        assert broker.log.state.shared.by_name
        await call(broker, "delete_topics", 5, topic_names=["news"], timeout=1000)
        assert not broker.log.state.shared.by_name
        await broker.log.create_topic("news", 2)
        assert await replicas(broker) == [(1, (1,))] * 2


@on_virtual_time
async def test_describe_quorum_reports_live_brokers_at_the_journal_end():
    async with cluster() as broker:
        await broker.log.create_topic("news")
        topics = [
            {"topic_name": name, "partitions": [{"partition_index": 0}]}
            for name in ("__cluster_metadata", "news")
        ]
        response = await call(broker, "describe_quorum", 2, topics=topics)
        assert response.error_code == NONE
        (quorum,), (other,) = (topic.partitions for topic in response.topics)
        end = broker.log.state.next_slot
        assert (quorum.leader_id, quorum.high_watermark) == (1, end)
        voters = [(voter.replica_id, voter.log_end_offset) for voter in quorum.current_voters]
        assert voters == [(1, end), (2, end), (3, end), (4, -1)]
        assert [node.node_id for node in response.nodes] == [1, 2, 3]
        assert other.error_code == ErrorCode.unknown_topic_or_partition


@pytest.mark.parametrize("version", [0, 2])
@on_virtual_time
async def test_update_features_accepts_only_the_current_levels(version):
    async with cluster() as broker:

        async def update(name: str, level: int) -> ErrorCode:
            feature = {"feature": name, "max_version_level": level, "allow_downgrade": False}
            values = {"timeout": 1000, "feature_updates": [feature]}
            return (await call(broker, "update_features", version, **values)).error_code

        assert await update("group.version", 1) == NONE
        assert [await update("share.version", level) for level in (1, 2)] == [NONE] * 2
        assert await update("share.version", 3) == ErrorCode.invalid_update_version
        assert await update("group.version", 0) == ErrorCode.invalid_update_version
        assert await update("metadata.version", 20) == ErrorCode.invalid_update_version


@on_virtual_time
async def test_alter_replica_log_dirs_accepts_only_the_current_directory():
    async with cluster() as broker:
        await broker.log.create_topic("news")

        async def move(path: str, partition: int) -> ErrorCode:
            log_dir = {"path": path, "topics": [{"name": "news", "partitions": [partition]}]}
            response = await call(broker, "alter_replica_log_dirs", 2, dirs=[log_dir])
            return response.results[0].partitions[0].error_code

        assert await move("tidings", 0) == NONE
        assert await move("tidings", 1) == ErrorCode.unknown_topic_or_partition
        assert await move("/data", 0) == ErrorCode.log_dir_not_found


@on_virtual_time
async def test_config_resources_are_listed_by_type():
    async with cluster() as broker:
        await broker.log.create_topic("news")
        await broker.group_configs.change(
            "readers", lambda _: {"consumer.session.timeout.ms": "50000"}
        )

        async def list_resources(version: int, **values: Any) -> Any:
            response = await call(broker, "list_config_resources", version, **values)
            if response.error_code != NONE:
                return response.error_code
            resources = response.config_resources
            return [
                (getattr(resource, "resource_type", 16), resource.resource_name)
                for resource in resources
            ]

        brokers = ["1", "2", "3"]
        assert await list_resources(1, resource_types=[]) == [
            (2, "news"),
            *((4, name) for name in brokers),
            *((8, name) for name in brokers),
            (32, "readers"),
        ]
        assert await list_resources(1, resource_types=[32]) == [(32, "readers")]
        assert await list_resources(1, resource_types=[64]) == ErrorCode.unsupported_version
        assert await list_resources(0) == []


@pytest.fixture
def loggers() -> Iterator[None]:
    levels = {name: logging.getLogger(name).level for name in (LOGGER, "tidings")}
    yield
    for name, level in levels.items():
        logging.getLogger(name).setLevel(level)


@pytest.mark.usefixtures("loggers")
@on_virtual_time
async def test_logger_levels_can_be_described_and_altered():
    async with cluster() as broker:

        async def level(name: str) -> str:
            resource = {"resource_type": 8, "resource_name": "1", "configuration_keys": [name]}
            response = await call(
                broker, "describe_configs", 4, resources=[resource], include_synonyms=False
            )
            (config,) = response.results[0].configs
            return str(config.value)

        async def change(
            name: str, value: str | None, operation: int = 0, node_id: str = "1"
        ) -> ErrorCode:
            config = {"name": name, "config_operation": operation, "value": value}
            resource = {"resource_type": 8, "resource_name": node_id, "configs": [config]}
            response = await call(
                broker,
                "incremental_alter_configs",
                1,
                resources=[resource],
                validate_only=False,
            )
            return response.responses[0].error_code

        assert await change("tidings", "WARN") == NONE
        assert await level(LOGGER) == "WARN"
        assert await change(LOGGER, "debug") == NONE
        assert logging.getLogger(LOGGER).level == logging.DEBUG
        assert await level(LOGGER) == "DEBUG"
        assert await change(LOGGER, None, operation=1) == NONE
        assert await level(LOGGER) == "WARN"
        invalid = ErrorCode.invalid_config
        assert await change("sqlite3", "WARN") == invalid
        assert await change(LOGGER, "LOUD") == invalid
        assert await change("root", None, operation=1) == invalid
        assert await change(LOGGER, "WARN", operation=2) == ErrorCode.invalid_request
        assert await change(LOGGER, "WARN", node_id="2") == ErrorCode.invalid_request


@on_virtual_time
async def test_only_an_offline_broker_can_be_unregistered() -> None:
    async with cluster() as broker:

        async def unregister(node_id: int) -> ErrorCode:
            return (await call(broker, "unregister_broker", 0, broker_id=node_id)).error_code

        assert await unregister(2) is ErrorCode.invalid_request
        assert await unregister(7) is ErrorCode.broker_id_not_registered
        assert broker.brokers.absent_ids == (4,)
        assert await unregister(4) is NONE
        assert await unregister(4) is ErrorCode.broker_id_not_registered

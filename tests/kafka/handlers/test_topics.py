"""CreateTopics, CreatePartitions and DeleteTopics on a real log. Error codes match Kafka 4.2."""

import uuid
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker
from tests.support.kafka.supported_versions import versions_of
from tidings.inputs.topic_configs import TOPIC_CONFIGS, VALIDATION_CONFIGS
from tidings.kafka.broker import Broker
from tidings.kafka.handlers.topics import PARTITION_COUNT_MAX
from tidings.kafka.known_brokers import OneBroker
from tidings.testing.loop import run

Values = dict[str, Any]


class TwoBrokers(OneBroker):
    """A cluster of two brokers, of which broker 2 is offline."""

    absent_ids = (2,)


def with_broker(scenario: Callable[[Broker], Awaitable[None]], **settings: Any) -> None:
    async def main() -> None:
        async with single_broker(**settings) as broker:
            await scenario(broker)

    run(main())


def topic(name: str = "t", count: int = 1, replication_factor: int = 1, **values: Any) -> Values:
    configs = [{"name": key, "value": value} for key, value in values.pop("configs", {}).items()]
    return {
        "name": name,
        "num_partitions": count,
        "replication_factor": replication_factor,
        "configs": configs,
        **values,
    }


def assigned(
    *placements: tuple[int, list[int]], count: int = -1, replication_factor: int = -1
) -> Values:
    assignments = [{"partition_index": index, "broker_ids": ids} for index, ids in placements]
    return topic(count=count, replication_factor=replication_factor, assignments=assignments)


async def create(broker: Broker, *topics: Values, version: int = 7, **values: Any) -> Any:
    response = await call(broker, "create_topics", version, topics=topics, **values)
    return response.topics


async def create_one(broker: Broker, new_topic: Values, **values: Any) -> Any:
    (created,) = await create(broker, new_topic, **values)
    return created


@pytest.mark.parametrize("version", versions_of("create_topics"))
def test_create_topic_in_every_version(version: int) -> None:
    async def scenario(broker: Broker) -> None:
        new_topic = topic("t", 3, configs={"retention.ms": " 5 "})
        created = await create_one(broker, new_topic, version=version)
        stored = broker.log.state.topics["t"]
        assert (created.name, created.error_code) == ("t", ErrorCode.none)
        assert (stored.partition_count, stored.configs) == (3, {"retention.ms": "5"})
        if version >= 5:
            assert (created.num_partitions, created.replication_factor) == (3, 1)
            configs = {config.name: config for config in created.configs}
            assert len(configs) == len(TOPIC_CONFIGS) - len(VALIDATION_CONFIGS)
            assert (configs["retention.ms"].value, configs["retention.ms"].config_source) == (
                "5",
                1,
            )
            assert configs["segment.bytes"].config_source == 5
        if version >= 7:
            assert created.topic_id.bytes == stored.topic_id

    with_broker(scenario)


def test_create_topic_uses_broker_defaults() -> None:
    async def scenario(broker: Broker) -> None:
        created = await create_one(broker, topic(count=-1, replication_factor=-1))
        assert (created.num_partitions, created.replication_factor) == (4, 1)

    with_broker(scenario, num_partitions=4)


def test_validate_only_create_topics_creates_nothing() -> None:
    async def scenario(broker: Broker) -> None:
        created = await create_one(broker, topic(count=3), validate_only=True)
        assert (created.error_code, created.num_partitions) == (ErrorCode.none, 3)
        assert not broker.log.state.topics
        result = await create_one(broker, topic(count=0), validate_only=True)
        assert result.error_code == ErrorCode.invalid_partitions

    with_broker(scenario)


@pytest.mark.parametrize(
    ("new_topic", "code"),
    [
        (topic(""), ErrorCode.invalid_topic_exception),
        (topic("a b"), ErrorCode.invalid_topic_exception),
        (topic("a" * 250), ErrorCode.invalid_topic_exception),
        (topic("old"), ErrorCode.topic_already_exists),
        (topic("old", 0, configs={"nope": "1"}), ErrorCode.topic_already_exists),
        (topic("dotted_name"), ErrorCode.invalid_topic_exception),
        (topic(count=0), ErrorCode.invalid_partitions),
        (topic(count=-2), ErrorCode.invalid_partitions),
        (topic(count=PARTITION_COUNT_MAX + 1), ErrorCode.policy_violation),
        (topic(replication_factor=0), ErrorCode.invalid_replication_factor),
        (topic(replication_factor=3), ErrorCode.invalid_replication_factor),
        (topic(configs={"nope": "1"}), ErrorCode.invalid_config),
        (topic(count=0, replication_factor=9, configs={"nope": "1"}), ErrorCode.invalid_config),
        (topic(configs={"retention.ms": None}), ErrorCode.invalid_config),
        (topic(configs={"remote.storage.enable": "true"}), ErrorCode.invalid_config),
        (assigned((0, [1]), count=1), ErrorCode.invalid_request),
        (assigned((0, [1]), replication_factor=1), ErrorCode.invalid_request),
        (assigned((1, [1])), ErrorCode.invalid_replica_assignment),
        (assigned((0, [1]), (0, [1])), ErrorCode.invalid_replica_assignment),
        (assigned((0, [2])), ErrorCode.invalid_replica_assignment),
        (assigned((0, [1, 1])), ErrorCode.invalid_replica_assignment),
        (assigned((0, [])), ErrorCode.invalid_replica_assignment),
    ],
)
def test_invalid_create_topic_returns_the_kafka_error_code(
    new_topic: Values, code: ErrorCode
) -> None:
    async def scenario(broker: Broker) -> None:
        await create(broker, topic("old"), topic("dotted.name"))
        result = await create_one(broker, new_topic)
        assert result.error_code == code
        assert result.error_message
        assert (result.num_partitions, result.configs or ()) == (-1, ())
        assert sorted(broker.log.state.topics) == ["dotted.name", "old"]

    with_broker(scenario)


def test_create_topic_accepts_assignments_in_any_order() -> None:
    async def scenario(broker: Broker) -> None:
        created = await create_one(broker, assigned((1, [1]), (0, [1])))
        assert (created.error_code, created.num_partitions) == (ErrorCode.none, 2)

    with_broker(scenario)


def test_topics_in_one_create_request_fail_independently() -> None:
    async def scenario(broker: Broker) -> None:
        topics = [topic("twice"), topic("good"), topic("bad", 0), topic("twice", 2)]
        created = await create(broker, *topics)
        assert [(result.name, result.error_code) for result in created] == [
            ("twice", ErrorCode.invalid_request),
            ("good", ErrorCode.none),
            ("bad", ErrorCode.invalid_partitions),
        ]
        assert list(broker.log.state.topics) == ["good"]

    with_broker(scenario)


def test_only_the_first_of_two_colliding_topic_names_is_created() -> None:
    async def scenario(broker: Broker) -> None:
        first, second = await create(broker, topic("a.b"), topic("a_b"))
        assert (first.error_code, second.error_code) == (
            ErrorCode.none,
            ErrorCode.invalid_topic_exception,
        )

    with_broker(scenario)


def test_topics_beyond_the_request_partition_limit_are_rejected() -> None:
    async def scenario(broker: Broker) -> None:
        half = PARTITION_COUNT_MAX // 2 + 1
        created = await create(broker, topic("a", half), topic("b", half), validate_only=True)
        assert [result.error_code for result in created] == [
            ErrorCode.none,
            ErrorCode.policy_violation,
        ]

    with_broker(scenario)


async def delete(broker: Broker, *topics: Values, version: int = 6) -> Any:
    response = await call(broker, "delete_topics", version, topics=topics)
    return response.responses


@pytest.mark.parametrize("version", range(1, 6))
def test_delete_topics_by_name_before_v6(version: int) -> None:
    async def scenario(broker: Broker) -> None:
        await create(broker, topic("a"), topic("b"), topic("c"))
        response = await call(broker, "delete_topics", version, topic_names=["b", "nope", "a"])
        assert {result.name: result.error_code for result in response.responses} == {
            "a": ErrorCode.none,
            "b": ErrorCode.none,
            "nope": ErrorCode.unknown_topic_or_partition,
        }
        assert list(broker.log.state.topics) == ["c"]

    with_broker(scenario)


def test_delete_topic_by_id_removes_it_and_returns_its_name() -> None:
    async def scenario(broker: Broker) -> None:
        created = await create_one(broker, topic("a"))
        (deleted,) = await delete(broker, {"name": None, "topic_id": created.topic_id})
        assert deleted.error_code == ErrorCode.none
        assert (deleted.name, deleted.topic_id) == ("a", created.topic_id)
        assert not broker.log.state.topics

    with_broker(scenario)


def test_delete_of_an_unknown_topic_returns_the_kafka_error_code() -> None:
    async def scenario(broker: Broker) -> None:
        unknown = uuid.UUID(int=99)
        by_name, by_id, unnamed = sorted(
            await delete(
                broker, {"name": "nope"}, {"name": None, "topic_id": unknown}, {"name": None}
            ),
            key=lambda result: (result.name is None, result.topic_id is None),
        )
        assert by_name.error_code == ErrorCode.unknown_topic_or_partition
        assert (by_id.error_code, by_id.topic_id) == (ErrorCode.unknown_topic_id, unknown)
        assert unnamed.error_code == ErrorCode.invalid_request

    with_broker(scenario)


def test_duplicate_or_ambiguous_topic_in_delete_is_rejected() -> None:
    async def scenario(broker: Broker) -> None:
        topic_id = (await create_one(broker, topic("a"))).topic_id
        (both,) = await delete(broker, {"name": "a", "topic_id": topic_id})
        assert both.error_code == ErrorCode.invalid_request
        (duplicate,) = await delete(broker, {"name": "a"}, {"name": "a"})
        assert duplicate.error_code == ErrorCode.invalid_request
        assert list(broker.log.state.topics) == ["a"]
        results = await delete(broker, {"name": "a"}, {"name": None, "topic_id": topic_id})
        codes = sorted(result.error_code for result in results)
        assert codes == [ErrorCode.none, ErrorCode.invalid_request]

    with_broker(scenario)


def test_recreated_topic_has_a_new_topic_id() -> None:
    async def scenario(broker: Broker) -> None:
        old = await create_one(broker, topic("a"))
        await delete(broker, {"name": "a"})
        new = await create_one(broker, topic("a"))
        assert old.topic_id != new.topic_id
        (stale,) = await delete(broker, {"name": None, "topic_id": old.topic_id})
        assert stale.error_code == ErrorCode.unknown_topic_id

    with_broker(scenario)


def partition_increase(
    count: int, *assignments: list[int], name: str = "a", **values: Any
) -> Values:
    replicas = [{"broker_ids": ids} for ids in assignments] or None
    return {"name": name, "count": count, "assignments": replicas, **values}


async def create_partitions(
    broker: Broker, *topics: Values, version: int = 3, **values: Any
) -> Any:
    response = await call(broker, "create_partitions", version, topics=topics, **values)
    return response.results


@pytest.mark.parametrize("version", range(4))
def test_create_partitions_in_every_version(version: int) -> None:
    async def scenario(broker: Broker) -> None:
        await create(broker, topic("a", 2))
        (grown,) = await create_partitions(broker, partition_increase(4), version=version)
        assert (grown.name, grown.error_code) == ("a", ErrorCode.none)
        assert broker.log.state.topics["a"].partition_count == 4

    with_broker(scenario)


@pytest.mark.parametrize(
    ("increase", "code"),
    [
        (partition_increase(3), ErrorCode.none),
        (partition_increase(3, [1]), ErrorCode.none),
        (partition_increase(2), ErrorCode.invalid_partitions),
        (partition_increase(1), ErrorCode.invalid_partitions),
        (partition_increase(-1), ErrorCode.invalid_partitions),
        (partition_increase(PARTITION_COUNT_MAX + 1), ErrorCode.invalid_partitions),
        (partition_increase(3, name="nope"), ErrorCode.unknown_topic_or_partition),
        (partition_increase(4, [1]), ErrorCode.invalid_replica_assignment),
        ({**partition_increase(4), "assignments": []}, ErrorCode.invalid_replica_assignment),
        (partition_increase(3, [2]), ErrorCode.invalid_replica_assignment),
        (partition_increase(3, [1, 1]), ErrorCode.invalid_replica_assignment),
    ],
)
def test_validate_only_create_partitions_returns_the_kafka_error_code(
    increase: Values, code: ErrorCode
) -> None:
    async def scenario(broker: Broker) -> None:
        await create(broker, topic("a", 2))
        (result,) = await create_partitions(broker, increase, validate_only=True)
        assert result.error_code == code
        assert (result.error_message is None) == (code == ErrorCode.none)
        assert broker.log.state.topics["a"].partition_count == 2

    with_broker(scenario)


def test_manual_replica_assignment_is_kept() -> None:
    async def scenario(broker: Broker) -> None:
        broker.brokers = TwoBrokers(1)
        await create(broker, assigned((0, [1])))
        (grown,) = await create_partitions(broker, partition_increase(3, [2], [1], name="t"))
        assert grown.error_code == ErrorCode.none
        assignment = broker.assignments.of(broker.log.state.topics["t"])
        assert assignment == {0: [1], 1: [2], 2: [1]}

    with_broker(scenario)


def test_create_partitions_rejects_only_duplicate_topics() -> None:
    async def scenario(broker: Broker) -> None:
        await create(broker, topic("a"), topic("b"))
        results = await create_partitions(
            broker, partition_increase(3), partition_increase(2, name="b"), partition_increase(4)
        )
        assert [(entry.name, entry.error_code) for entry in results] == [
            ("a", ErrorCode.invalid_request),
            ("b", ErrorCode.none),
        ]
        counts = [entry.partition_count for entry in broker.log.state.topics.values()]
        assert counts == [1, 2]

    with_broker(scenario)

"""API versions that kio does not define. tests/programs/clients compares them with Kafka's."""

import uuid
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import CLUSTER_ID, PEER, call
from tests.support.kafka.guarded_broker import guarded_broker
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.broker import Broker
from tidings.protocol.security.acls import Operation, PatternType, Permission, ResourceType

NONE = ErrorCode.none


async def create_topic(broker: Broker, **configs: str) -> None:
    entries = [{"name": name.replace("_", "."), "value": value} for name, value in configs.items()]
    topic = {"name": "a", "num_partitions": 1, "replication_factor": 1, "configs": entries}
    response = await call(broker, "create_topics", 0, topics=[topic])
    assert response.topics[0].error_code is NONE


async def committed_offset(broker: Broker) -> tuple[int, str]:
    topics = [{"name": "a", "partition_indexes": [0]}]
    response = await call(broker, "offset_fetch", 1, group_id="g", topics=topics)
    (partition,) = response.topics[0].partitions
    return partition.committed_offset, partition.metadata


@on_virtual_time
async def test_offset_commit_v1_stores_offset_and_metadata() -> None:
    async with guarded_broker(super_users=()) as broker:
        await create_topic(broker)
        partition = {"committed_offset": 7, "commit_timestamp": 5, "committed_metadata": "m"}
        topics = [{"name": "a", "partitions": [partition]}]
        response = await call(broker, "offset_commit", 1, group_id="g", topics=topics)
        assert response.topics[0].partitions[0].error_code is NONE
        assert await committed_offset(broker) == (7, "m")


@on_virtual_time
async def test_delete_topics_v0_deletes_topic_then_reports_it_unknown() -> None:
    async with single_broker() as broker:
        await create_topic(broker)
        for expected in (NONE, ErrorCode.unknown_topic_or_partition):
            response = await call(broker, "delete_topics", 0, topic_names=["a"])
            assert response.responses[0].error_code is expected


@on_virtual_time
async def test_describe_configs_v0_marks_defaults() -> None:
    async with single_broker() as broker:
        await create_topic(broker, retention_ms="5")
        keys = ["retention.ms", "cleanup.policy"]
        resource = {"resource_type": 2, "resource_name": "a", "configuration_keys": keys}
        (result,) = (await call(broker, "describe_configs", 0, resources=[resource])).results
        configs = {config.name: (config.value, config.is_default) for config in result.configs}
        assert configs == {"retention.ms": ("5", False), "cleanup.policy": ("delete", True)}


@pytest.mark.parametrize(
    ("topic", "timestamp", "max_num_offsets", "expected"),
    [
        ("a", -2, 1, (NONE, (0,))),
        ("a", -1, 10, (NONE, (2,))),
        ("a", -1, 0, (NONE, ())),
        ("a", 15, 1, (NONE, (1,))),
        ("a", 99, 1, (NONE, (2,))),
        ("a", -3, 1, (ErrorCode.unsupported_version, ())),
        ("b", -1, 1, (ErrorCode.unknown_topic_or_partition, ())),
    ],
)
@on_virtual_time
async def test_list_offsets_v0_returns_a_list(
    topic: str, timestamp: int, max_num_offsets: int, expected: tuple[ErrorCode, tuple[int, ...]]
) -> None:
    async with single_broker() as broker:
        await create_topic(broker, retention_ms="-1")
        records = batch_of([SampleRecord(10), SampleRecord(20)])
        data = [{"name": "a", "partition_data": [{"records": records}]}]
        await call(broker, "produce", 3, acks=-1, timeout=5000, topic_data=data)
        partition = {"timestamp": timestamp, "max_num_offsets": max_num_offsets}
        topics = [{"name": topic, "partitions": [partition]}]
        response = await call(broker, "list_offsets", 0, replica_id=-1, topics=topics)
        (result,) = response.topics[0].partitions
        assert (result.error_code, result.old_style_offsets) == expected


@on_virtual_time
async def test_acls_v0_create_and_match_only_literal_patterns() -> None:
    """A v0 response has no pattern type, so a prefixed ACL in it would look like a literal one."""
    acl = {
        "resource_type": ResourceType.TOPIC,
        "principal": "User:alice",
        "host": "*",
        "operation": Operation.READ,
        "permission_type": Permission.ALLOW,
    }
    every_acl: dict[str, Any] = {
        "resource_type_filter": ResourceType.ANY,
        "pattern_type_filter": PatternType.ANY,
        "operation": Operation.ANY,
        "permission_type": Permission.ANY,
        **dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter")),
    }

    async def names(version: int) -> list[str]:
        response = await call(broker, "describe_acls", version, **every_acl)
        return [resource.resource_name for resource in response.resources]

    async with single_broker(super_users=(PEER.client.principal,)) as broker:
        for version, name in ((0, "literal"), (1, "prefixed")):
            creation = {**acl, "resource_name": name, "resource_pattern_type": PatternType.PREFIXED}
            await call(broker, "create_acls", version, creations=[creation])
        assert await names(0) == ["literal"]
        assert await names(1) == ["literal", "prefixed"]
        await call(broker, "delete_acls", 0, filters=[every_acl])
        assert await names(1) == ["prefixed"]


@pytest.mark.parametrize(
    ("cluster_id", "node_id", "expected"),
    [
        (None, -1, NONE),
        (CLUSTER_ID, 1, NONE),
        (CLUSTER_ID, 2, NONE),
        ("another", 1, ErrorCode.rebootstrap_required),
        (CLUSTER_ID, -1, ErrorCode.invalid_request),
        (None, 1, ErrorCode.invalid_request),
    ],
)
@on_virtual_time
async def test_api_versions_v5_checks_the_cluster_id(
    cluster_id: str | None, node_id: int, expected: ErrorCode
) -> None:
    request = {"client_software_name": "java", "client_software_version": "4.4.0"}
    async with single_broker() as broker:
        response = await call(
            broker, "api_versions", 5, cluster_id=cluster_id, node_id=node_id, **request
        )
        assert response.error_code is expected


@on_virtual_time
async def test_txn_offset_commit_v6_names_topics_by_id() -> None:
    async with guarded_broker(super_users=()) as broker:
        await create_topic(broker)
        initialized = await call(
            broker, "init_producer_id", 5, transactional_id="t", transaction_timeout=60_000
        )
        producer = {
            "transactional_id": "t",
            "producer_id": initialized.producer_id,
            "producer_epoch": initialized.producer_epoch,
        }
        ids = [uuid.UUID(bytes=broker.log.state.topics["a"].topic_id), uuid.UUID(int=7)]
        topics = [{"topic_id": id_, "partitions": [{"committed_offset": 7}]} for id_ in ids]

        async def commit(**member: Any) -> list[tuple[uuid.UUID, ErrorCode]]:
            request = {"group_id": "g", "topics": topics, **producer, **member}
            response = await call(broker, "txn_offset_commit", 6, **request)
            return [(topic.topic_id, topic.partitions[0].error_code) for topic in response.topics]

        by_unknown_member = await commit(member_id="m", generation_id_or_member_epoch=3)
        assert by_unknown_member[0] == (ids[0], ErrorCode.group_id_not_found)
        assert await commit() == [(ids[0], NONE), (ids[1], ErrorCode.unknown_topic_id)]
        await call(broker, "end_txn", 5, committed=True, **producer)
        assert await committed_offset(broker) == (7, "")

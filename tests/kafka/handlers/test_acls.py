"""ACL admin requests, and the effect of ACLs on the visibility of topics and groups."""

import asyncio
import logging
import pickle
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import call_as
from tests.support.kafka.guarded_broker import ADMIN, ALICE, allow, guarded_broker
from tests.support.virtual_time import on_virtual_time
from tidings.core.limits import DOCUMENT_BYTES_MAX
from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker
from tidings.kafka.handlers import acls
from tidings.kafka.security import authorizer
from tidings.kafka.security.rights import READ_GROUP
from tidings.kafka.state.refusals import INTERVAL_S, NAMED_MAX
from tidings.protocol.security.acls import OPERATIONS_OF, Operation, ResourceType, operations

NONE = ErrorCode.none
ANY = {
    "resource_type_filter": 1,
    "resource_name_filter": None,
    "pattern_type_filter": 1,
    "principal_filter": None,
    "host_filter": None,
    "operation": 1,
    "permission_type": 1,
}


def creation(name: str = "news", **changes: Any) -> dict[str, Any]:
    values = {
        "resource_type": ResourceType.TOPIC,
        "resource_name": name,
        "resource_pattern_type": 3,
        "principal": "User:alice",
        "host": "*",
        "operation": Operation.READ,
        "permission_type": 3,
    }
    return values | changes


async def create(broker: Broker, *creations: dict[str, Any]) -> list[ErrorCode]:
    response = await call_as(ADMIN, broker, "create_acls", 3, creations=creations)
    return [result.error_code for result in response.results]


async def describe_acls(broker: Broker, **filters: Any) -> list[tuple[str, str]]:
    response = await call_as(ADMIN, broker, "describe_acls", 3, **{**ANY, **filters})
    assert response.error_code == NONE
    return [
        (resource.resource_name, acl.principal)
        for resource in response.resources
        for acl in resource.acls
    ]


@on_virtual_time
async def test_acls_are_deduplicated_filtered_and_deleted():
    async with guarded_broker() as broker:
        valid = [
            creation(),
            creation(),
            creation("ne", resource_pattern_type=4, principal="User:bob"),
            creation("*", permission_type=2, principal="User:*"),
            creation("kafka-cluster", resource_type=ResourceType.CLUSTER),
        ]
        invalid = [
            creation(""),
            creation(principal="alice"),
            creation("cluster", resource_type=ResourceType.CLUSTER),
            creation(operation=Operation.ANY),
        ]
        assert (
            await create(broker, *invalid, *valid) == [ErrorCode.invalid_request] * 4 + [NONE] * 5
        )
        news, prefixed, wildcard = (
            ("news", "User:alice"),
            ("ne", "User:bob"),
            ("*", "User:*"),
        )
        cluster = ("kafka-cluster", "User:alice")
        assert await describe_acls(broker) == [wildcard, prefixed, news, cluster]
        topics = {"resource_type_filter": 2, "resource_name_filter": "news"}
        assert await describe_acls(broker, **topics) == [news]
        assert await describe_acls(broker, **topics, pattern_type_filter=2) == [
            wildcard,
            prefixed,
            news,
        ]
        assert await describe_acls(broker, principal_filter="User:bob") == [prefixed]
        response = await call_as(
            ADMIN,
            broker,
            "delete_acls",
            3,
            filters=[{**ANY, "principal_filter": "User:alice"}, ANY],
        )
        assert [len(result.matching_acls) for result in response.filter_results] == [2, 4]
        assert await describe_acls(broker) == []


@on_virtual_time
async def test_request_with_too_many_acls_is_rejected(monkeypatch):
    monkeypatch.setattr(acls, "ACLS_MAX", 2)
    monkeypatch.setattr(acls, "SAVED_TOGETHER", 1)
    async with guarded_broker() as broker:
        three = [creation(name) for name in "abc"]
        assert await create(broker, *three) == [ErrorCode.invalid_request] * 3
        assert await create(broker, *three[:2]) == [NONE] * 2
        assert await create(broker, three[2]) == [NONE]
        response = await call_as(ADMIN, broker, "delete_acls", 3, filters=[ANY])
        assert response.filter_results[0].error_code == ErrorCode.invalid_request
        assert len(await describe_acls(broker)) == 3


@on_virtual_time
async def test_long_resource_names_use_bounded_memory(caplog):
    caplog.set_level(logging.INFO, authorizer.__name__)
    async with guarded_broker() as broker:
        for number in range(10):
            name = "x" * 30_000 + str(number)
            assert not broker.authorizer.allows(ALICE, READ_GROUP, name)
            assert broker.authorizer.allows(ADMIN, READ_GROUP, name)
        cached = pickle.dumps([broker.authorizer._decisions, broker.authorizer._grants])
        assert len(cached) < 1000
        assert len(caplog.records) == 1
        assert len(caplog.text) < 1000
        oversized = creation("y" * (DOCUMENT_BYTES_MAX + 1))
        assert await create(broker, oversized, creation()) == [ErrorCode.invalid_request, NONE]


@on_virtual_time
async def test_invalid_enum_value_closes_the_connection():
    async with guarded_broker() as broker:
        with pytest.raises(InvalidRequest, match="99 is not a valid Operation"):
            await create(broker, creation(operation=99))
        with pytest.raises(InvalidRequest, match="99 is not a valid PatternType"):
            await describe_acls(broker, pattern_type_filter=99)


@on_virtual_time
async def test_acl_requests_without_an_authorizer_report_security_disabled():
    async with guarded_broker(super_users=()) as broker:
        disabled = ErrorCode.security_disabled
        assert (await call_as(ALICE, broker, "describe_acls", 3, **ANY)).error_code == disabled
        assert await create(broker, creation()) == [disabled]
        response = await call_as(ALICE, broker, "delete_acls", 3, filters=[ANY])
        assert response.filter_results[0].error_code == disabled
        response = await call_as(
            ALICE, broker, "describe_cluster", 0, include_cluster_authorized_operations=True
        )
        assert response.cluster_authorized_operations == OPERATIONS_OF[ResourceType.CLUSTER]


@on_virtual_time
async def test_metadata_lists_only_authorized_topics_and_operations():
    async with guarded_broker() as broker:
        await broker.log.create_topic("news")
        await broker.log.create_topic("secret")
        await allow(broker, Operation.READ, ResourceType.TOPIC, "news")
        flags = {
            "include_cluster_authorized_operations": True,
            "include_topic_authorized_operations": True,
        }
        response = await call_as(ALICE, broker, "metadata", 9, topics=None, **flags)
        (news,) = response.topics
        assert news.name == "news"
        allowed = operations(Operation.READ, Operation.DESCRIBE)
        assert news.topic_authorized_operations == allowed
        assert response.cluster_authorized_operations == 0
        await allow(broker, Operation.DESCRIBE, ResourceType.CLUSTER)
        response = await call_as(ALICE, broker, "metadata", 9, topics=None, **flags)
        assert response.cluster_authorized_operations == operations(Operation.DESCRIBE)


@on_virtual_time
async def test_unauthorized_topic_is_indistinguishable_from_a_missing_one():
    async with guarded_broker() as broker:
        await broker.log.create_topic("secret")
        topic_id = broker.log.state.topics["secret"].topic_id
        for module, version, values in [
            ("metadata", 12, {"topics": [{"name": "{}", "topic_id": None}]}),
            ("delete_topics", 5, {"topic_names": ["{}"], "timeout": 1000}),
            (
                "describe_topic_partitions",
                0,
                {"topics": [{"name": "{}"}], "response_partition_limit": 9, "cursor": None},
            ),
        ]:
            answers = [
                repr(await call_as(ALICE, broker, module, version, **substitute(values, name)))
                for name in ("secret", "absent")
            ]
            assert answers[0].replace("secret", "absent") == answers[1]
        response = await call_as(
            ALICE,
            broker,
            "delete_topics",
            6,
            topics=[{"name": None, "topic_id": topic_id}],
            timeout=1000,
        )
        assert response.responses[0].error_code == ErrorCode.topic_authorization_failed
        assert "secret" not in repr(response)


def substitute(values: Any, name: str) -> Any:
    """Return the values with each `{}` replaced by `name`."""
    match values:
        case dict():
            return {key: substitute(value, name) for key, value in values.items()}
        case list():
            return [substitute(value, name) for value in values]
        case "{}":
            return name
        case _:
            return values


@on_virtual_time
async def test_topic_name_collision_does_not_reveal_the_existing_topic():
    async with guarded_broker() as broker:
        await broker.log.create_topic("my.secret")
        await allow(broker, Operation.CREATE, ResourceType.CLUSTER)
        topic = {
            "name": "my_secret",
            "num_partitions": 1,
            "replication_factor": 1,
            "assignments": [],
            "configs": [],
        }
        values = {"topics": [topic], "timeout": 1000, "validate_only": False}
        response = await call_as(ALICE, broker, "create_topics", 7, **values)
        assert response.topics[0].error_code == ErrorCode.invalid_topic_exception
        assert "my.secret" not in str(response.topics[0].error_message)
        topic["name"] = "other"
        response = await call_as(ALICE, broker, "create_topics", 7, **values)
        (other,) = response.topics
        assert other.error_code == NONE
        # Alice may create topics but not describe their configs.
        assert other.topic_config_error_code == ErrorCode.topic_authorization_failed
        assert other.num_partitions == -1


@on_virtual_time
async def test_acl_takes_effect_immediately():
    async with guarded_broker() as broker:
        await broker.log.create_topic("news")

        async def code() -> ErrorCode:
            response = await call_as(ALICE, broker, "metadata", 9, topics=[{"name": "news"}])
            return response.topics[0].error_code

        denied = ErrorCode.topic_authorization_failed
        assert await code() == denied
        await create(broker, creation())
        assert await code() == NONE
        await call_as(ADMIN, broker, "delete_acls", 3, filters=[ANY])
        assert await code() == denied


@on_virtual_time
async def test_consumer_group_member_needs_access_to_its_topics():
    async with guarded_broker() as broker:
        await broker.log.create_topic("news")
        await allow(broker, Operation.READ, ResourceType.GROUP, "readers")
        heartbeat = {
            "group_id": "readers",
            "member_id": "",
            "member_epoch": 0,
            "instance_id": None,
            "rack_id": None,
            "rebalance_timeout": 1000,
            "subscribed_topic_names": ["news"],
            "server_assignor": None,
            "topic_partitions": [],
        }

        async def codes() -> tuple[ErrorCode, ErrorCode]:
            heartbeat_response = await call_as(
                ALICE, broker, "consumer_group_heartbeat", 0, **heartbeat
            )
            response = await call_as(
                ALICE, broker, "consumer_group_describe", 0, group_ids=["readers"]
            )
            return heartbeat_response.error_code, response.groups[0].error_code

        denied = ErrorCode.topic_authorization_failed
        assert await codes() == (denied, ErrorCode.group_id_not_found)
        await allow(broker, Operation.DESCRIBE, ResourceType.TOPIC, "news")
        assert await codes() == (NONE, NONE)
        await call_as(ADMIN, broker, "delete_acls", 3, filters=[{**ANY, "resource_type_filter": 2}])
        assert await codes() == (denied, denied)


@on_virtual_time
async def test_subscription_pattern_matches_only_authorized_topics():
    async with guarded_broker() as broker:
        await allow(broker, Operation.READ, ResourceType.GROUP, "readers")
        for name in ("news", "new-secret"):
            await broker.log.create_topic(name)
        ids = {name: topic.topic_id for name, topic in broker.log.state.topics.items()}
        request = {
            "group_id": "readers",
            "member_id": "a",
            "instance_id": None,
            "rack_id": None,
            "server_assignor": None,
            "rebalance_timeout": 1000,
            "subscribed_topic_names": [],
            "subscribed_topic_regex": "new.*",
            "topic_partitions": [],
        }

        async def assigned(epoch: int) -> tuple[int, list[bytes]]:
            response = await call_as(
                ALICE, broker, "consumer_group_heartbeat", 1, **request, member_epoch=epoch
            )
            assert response.error_code == NONE
            assigned_topics = response.assignment.topic_partitions if response.assignment else ()
            return response.member_epoch, [topic.topic_id.bytes for topic in assigned_topics]

        epoch, topics = await assigned(0)
        assert topics == []
        await allow(broker, Operation.DESCRIBE, ResourceType.TOPIC, "news")
        while not topics:
            await asyncio.sleep(1)
            epoch, topics = await assigned(epoch)
        assert topics == [ids["news"]]


@on_virtual_time
async def test_idempotent_producer_needs_write_on_at_least_one_topic():
    async with guarded_broker() as broker:
        values = {"transactional_id": None, "transaction_timeout": 0}

        async def code() -> ErrorCode:
            return (await call_as(ALICE, broker, "init_producer_id", 0, **values)).error_code

        assert await code() == ErrorCode.cluster_authorization_failed
        await allow(broker, Operation.READ, ResourceType.TOPIC, "news")
        assert await code() == ErrorCode.cluster_authorization_failed
        await allow(broker, Operation.WRITE, ResourceType.TOPIC, "not-there-yet")
        assert await code() == NONE


@on_virtual_time
async def test_allow_everyone_if_no_acl_found_opens_resources_without_acls():
    async with guarded_broker(allow_everyone_if_no_acl_found=True) as broker:
        await broker.log.create_topic("open")
        await broker.log.create_topic("closed")
        await create(broker, creation("closed", principal="User:bob"))
        response = await call_as(ALICE, broker, "metadata", 9, topics=None)
        assert [topic.name for topic in response.topics] == ["open"]


@on_virtual_time
async def test_denial_logging_is_rate_limited(caplog):
    async with guarded_broker() as broker:
        topics = [{"name": f"guess-{number}"} for number in range(3 * NAMED_MAX)]
        with caplog.at_level(logging.INFO):
            for _ in range(2):
                response = await call_as(ALICE, broker, "metadata", 9, topics=topics)
                codes = {topic.error_code for topic in response.topics}
                assert codes == {ErrorCode.topic_authorization_failed}
            assert sum("guess" in message for message in caplog.messages) == NAMED_MAX
            await asyncio.sleep(INTERVAL_S)
            await call_as(ALICE, broker, "metadata", 9, topics=[{"name": "another"}])
        assert any("'another'" in message for message in caplog.messages)
        assert caplog.messages[-1] == "500 denials of 'User:alice' were not logged"

"""Streams group requests (group.protocol=streams), encoded in full and run on a real log."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import call, call_as
from tests.support.kafka.guarded_broker import ALICE, allow, guarded_broker
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.core.membership.topology import TOPICS_MAX, TOPOLOGY_BYTES_MAX, StatusCode
from tidings.kafka.broker import Broker
from tidings.kafka.handlers.consumer_groups import WAITING_INTERVAL_MS
from tidings.protocol.security.acls import Operation, ResourceType

GROUP_CONFIG = 32


def internal_topic(name: str, partitions: int = 0, **configs: str) -> dict[str, Any]:
    topic_configs = [
        {"key": key.replace("_", "."), "value": value} for key, value in configs.items()
    ]
    return {
        "name": name,
        "partitions": partitions,
        "replication_factor": 0,
        "topic_configs": topic_configs,
    }


def subtopology(name: str, **values: Any) -> dict[str, Any]:
    defaults: dict[str, Any] = {
        "state_changelog_topics": [],
        "repartition_source_topics": [],
        "copartition_groups": [],
    }
    return {"subtopology_id": name, **defaults, **values}


def topology(*subtopologies: dict[str, Any]) -> dict[str, Any]:
    return {"epoch": 0, "subtopologies": list(subtopologies)}


WORD_COUNT = topology(
    subtopology("0", source_topics=["lines"], repartition_sink_topics=["words"]),
    subtopology(
        "1",
        repartition_source_topics=[internal_topic("words")],
        state_changelog_topics=[internal_topic("counts", cleanup_policy="compact")],
    ),
)


@asynccontextmanager
async def running_coordinator(broker: Broker) -> AsyncIterator[Broker]:
    """Run the broker's group coordinator until the block ends. The log keeps running."""
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.run())
        yield broker
        running.cancel()


@asynccontextmanager
async def serving(**settings: Any) -> AsyncIterator[Broker]:
    async with single_broker(**settings) as broker, running_coordinator(broker):
        await broker.log.create_topic("lines", 2)
        yield broker


def heartbeat_fields(member_epoch: int = 0, **values: Any) -> dict[str, Any]:
    is_joining = member_epoch == 0
    return {
        "group_id": "app",
        "member_id": "m1",
        "member_epoch": member_epoch,
        "endpoint_information_epoch": -1,
        "rebalance_timeout": 30_000 if is_joining else -1,
        "topology": WORD_COUNT if is_joining else None,
        "process_id": "p1" if is_joining else None,
        "client_tags": [] if is_joining else None,
        **dict.fromkeys(
            ("active_tasks", "standby_tasks", "warmup_tasks"), [] if is_joining else None
        ),
        "task_offsets": None,
        "task_end_offsets": None,
        **values,
    }


async def heartbeat(broker: Broker, member_epoch: int = 0, **values: Any) -> Any:
    return await call(
        broker, "streams_group_heartbeat", 0, **heartbeat_fields(member_epoch, **values)
    )


def tasks_of(response: Any) -> dict[str, tuple[int, ...]]:
    assert response.error_code is ErrorCode.none, response.error_message
    return {tasks.subtopology_id: tasks.partitions for tasks in response.active_tasks}


@on_virtual_time
async def test_first_heartbeat_creates_internal_topics_and_assigns_tasks() -> None:
    async with serving() as broker:
        response = await heartbeat(broker)
        assert tasks_of(response) == {"0": (0, 1), "1": (0, 1)}
        assert (response.status, response.standby_tasks, response.warmup_tasks) == ((), (), ())
        assert response.heartbeat_interval == timedelta(seconds=5)
        topics = broker.log.state.topics
        assert {name: topics[name].partition_count for name in ("words", "counts")} == {
            "words": 2,
            "counts": 2,
        }
        assert topics["counts"].configs["cleanup.policy"] == "compact"
        response = await heartbeat(broker, response.member_epoch)
        assert (response.error_code, response.active_tasks) == (ErrorCode.none, None)
        assert (await heartbeat(broker, -1)).member_epoch == -1


@on_virtual_time
async def test_missing_source_topic_is_reported_until_it_exists() -> None:
    async with serving() as broker:
        await broker.log.delete_topic("lines")
        response = await heartbeat(broker)
        (status,) = response.status
        assert status.status_code == StatusCode.MISSING_SOURCE_TOPICS
        assert "lines" in status.status_detail
        assert response.heartbeat_interval == timedelta(milliseconds=WAITING_INTERVAL_MS)
        await broker.log.create_topic("lines", 1)
        assert tasks_of(await heartbeat(broker, response.member_epoch)) == {"0": (0,), "1": (0,)}


@on_virtual_time
async def test_tasks_are_split_between_processes() -> None:
    async with serving() as broker:
        first = await heartbeat(broker)
        second = await heartbeat(broker, member_id="m2", process_id="p2")
        assert tasks_of(second) == {}
        first = await heartbeat(broker, first.member_epoch)
        retained = [{"subtopology_id": name, "partitions": [0]} for name in ("0", "1")]
        owned = {"active_tasks": retained, "standby_tasks": [], "warmup_tasks": []}
        await heartbeat(broker, first.member_epoch, **owned)
        second = await heartbeat(broker, second.member_epoch, member_id="m2")
        assert tasks_of(second) == {"0": (1,), "1": (1,)}


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"group_id": ""}, "GroupId"),
        ({"member_id": ""}, "MemberId"),
        ({"rack_id": ""}, "RackId"),
        ({"instance_id": "i"}, "static members"),
        ({"member_epoch": -2}, "MemberEpoch"),
        ({"rebalance_timeout": -1}, "RebalanceTimeoutMs"),
        ({"topology": None}, "Topology"),
        ({"member_epoch": 1, "topology": WORD_COUNT}, "Topology"),
        ({"active_tasks": [{"subtopology_id": "0", "partitions": [0]}]}, "must be empty"),
        ({"standby_tasks": None}, "all null or all set"),
        (
            {"topology": topology(subtopology("0", source_topic_regex=["a.*"]))},
            "regular-expression",
        ),
    ],
)
def test_invalid_heartbeat_field_is_named_in_the_error(
    values: dict[str, Any], message: str
) -> None:
    @on_virtual_time
    async def test() -> None:
        async with serving() as broker:
            response = await heartbeat(broker, **values)
            assert response.error_code is ErrorCode.invalid_request
            assert message in response.error_message

    test()


@pytest.mark.parametrize(
    ("invalid", "message"),
    [
        (topology(subtopology("0"), subtopology("0")), "duplicate subtopology id 0"),
        (topology(subtopology("0", source_topics=["a b"])), "characters"),
        (
            topology(subtopology("0", state_changelog_topics=[internal_topic("c", 3)])),
            "the changelog c",
        ),
        (
            topology(subtopology("0", copartition_groups=[{"source_topics": [-1]}])),
            "refers to topic index -1, but there are 0",
        ),
        (
            topology(
                subtopology("0", source_topics=[f"t{index}" for index in range(TOPICS_MAX + 1)])
            ),
            f"at most {TOPICS_MAX} topics",
        ),
        (
            topology(
                subtopology(
                    "0", state_changelog_topics=[internal_topic("c", x="y" * TOPOLOGY_BYTES_MAX)]
                )
            ),
            f"at most {TOPOLOGY_BYTES_MAX} bytes",
        ),
    ],
)
def test_invalid_topology_is_rejected_with_the_reason(
    invalid: dict[str, Any], message: str
) -> None:
    @on_virtual_time
    async def test() -> None:
        async with serving() as broker:
            response = await heartbeat(broker, topology=invalid)
            assert response.error_code is ErrorCode.streams_invalid_topology
            assert message in response.error_message
            assert "app" not in broker.log.state.groups

    test()


@on_virtual_time
async def test_topology_comparison_ignores_topic_order() -> None:
    copartitioned = {"source_topics": [0, 1], "repartition_source_topics": [0, 1]}
    swapped = {"source_topics": [1, 0], "repartition_source_topics": [1, 0]}
    original = subtopology(
        "0",
        source_topics=["lines", "more"],
        repartition_source_topics=[internal_topic("r"), internal_topic("s")],
        copartition_groups=[copartitioned],
    )
    reordered = subtopology(
        "0",
        source_topics=["more", "lines"],
        repartition_source_topics=[internal_topic("s"), internal_topic("r")],
        copartition_groups=[swapped],
    )
    writer = subtopology("1", source_topics=["lines"], repartition_sink_topics=["r", "s"])
    async with serving() as broker:
        await broker.log.create_topic("more", 2)
        assert tasks_of(await heartbeat(broker, topology=topology(original, writer)))
        response = await heartbeat(broker, member_id="m2", topology=topology(writer, reordered))
        assert response.error_code is ErrorCode.none, response.error_message


@on_virtual_time
async def test_missing_create_permission_is_reported_in_the_status() -> None:
    async with guarded_broker() as broker:
        await broker.log.create_topic("lines", 2)
        await allow(broker, Operation.READ, ResourceType.GROUP, "app")
        response = await call_as(ALICE, broker, "streams_group_heartbeat", 0, **heartbeat_fields())
        assert response.error_code is ErrorCode.topic_authorization_failed
        for name in ("lines", "words", "counts"):
            await allow(broker, Operation.DESCRIBE, ResourceType.TOPIC, name)
        await allow(broker, Operation.CREATE, ResourceType.TOPIC, "words")
        response = await call_as(ALICE, broker, "streams_group_heartbeat", 0, **heartbeat_fields())
        (status,) = response.status
        assert status.status_code == StatusCode.MISSING_INTERNAL_TOPICS
        assert "counts: you need CREATE on TOPIC counts" in status.status_detail
        assert ("words" in broker.log.state.topics, tasks_of(response)) == (True, {})
        await allow(broker, Operation.CREATE, ResourceType.TOPIC, "counts")
        values = heartbeat_fields(response.member_epoch)
        response = await call_as(ALICE, broker, "streams_group_heartbeat", 0, **values)
        assert tasks_of(response) == {"0": (0, 1), "1": (0, 1)}


@on_virtual_time
async def test_group_survives_a_coordinator_restart() -> None:
    async with single_broker() as broker:
        await broker.log.create_topic("lines", 2)
        async with running_coordinator(broker):
            epoch = (await heartbeat(broker)).member_epoch
        async with running_coordinator(broker):
            response = await heartbeat(broker, epoch)
            assert (response.error_code, response.member_epoch) == (ErrorCode.none, epoch)
            assert (await broker.coordinator.list_groups())["app"].state.value == "Stable"


# Admin requests ---------------------------------------------------------------------------------


@on_virtual_time
async def test_group_is_described_with_its_topology_and_members() -> None:
    async with serving() as broker:
        endpoint = {"host": "h", "port": 1234}
        tags = [{"key": "zone", "value": "a"}]
        response = await heartbeat(broker, user_endpoint=endpoint, client_tags=tags)
        (endpoint_info,) = response.partitions_by_user_endpoint
        assert (endpoint_info.user_endpoint.port, len(endpoint_info.active_partitions)) == (1234, 2)
        described = await call(broker, "streams_group_describe", 0, group_ids=["app", "none", ""])
        group, missing, unnamed = described.groups
        assert (missing.error_code, unnamed.error_code) == (
            ErrorCode.group_id_not_found,
            ErrorCode.invalid_group_id,
        )
        assert (group.group_state, group.assignment_epoch) == ("Stable", response.member_epoch)
        reader, counter = group.topology.subtopologies
        assert (reader.source_topics, reader.repartition_sink_topics) == (("lines",), ("words",))
        assert counter.state_changelog_topics[0].partitions == 2
        (member,) = group.members
        assert (member.process_id, member.user_endpoint.host) == ("p1", "h")
        assert member.client_tags[0].value == "a"
        assert member.assignment == member.target_assignment
        assert [tasks.partitions for tasks in member.assignment.active_tasks] == [(0, 1), (0, 1)]


@on_virtual_time
async def test_group_is_listed_by_type_and_deleted_when_empty() -> None:
    async with serving() as broker:
        await heartbeat(broker)
        for group_type, expected in (("Streams", ["app"]), ("consumer", [])):
            listed = await call(
                broker, "list_groups", 5, states_filter=[], types_filter=[group_type]
            )
            assert [group.group_id for group in listed.groups] == expected
        (described,) = (await call(broker, "describe_groups", 5, groups=["app"])).groups
        assert (described.protocol_type, len(described.members)) == ("streams", 1)
        for expected_code in (ErrorCode.non_empty_group, ErrorCode.none):
            (deleted,) = (await call(broker, "delete_groups", 2, groups_names=["app"])).results
            assert deleted.error_code is expected_code
            await heartbeat(broker, -1)


async def commit(broker: Broker, member_id: str, epoch: int) -> ErrorCode:
    partition = {"partition_index": 0, "committed_offset": 7, "committed_metadata": ""}
    response = await call(
        broker,
        "offset_commit",
        9,
        group_id="app",
        member_id=member_id,
        generation_id_or_member_epoch=epoch,
        topics=[{"name": "lines", "partitions": [partition]}],
    )
    code: ErrorCode = response.topics[0].partitions[0].error_code
    return code


async def fetch_offset(broker: Broker, member_id: str | None, epoch: int) -> tuple[ErrorCode, int]:
    topics = [{"name": "lines", "partition_indexes": [0]}]
    groups = [{"group_id": "app", "member_id": member_id, "member_epoch": epoch, "topics": topics}]
    (group,) = (await call(broker, "offset_fetch", 9, groups=groups)).groups
    offset = group.topics[0].partitions[0].committed_offset if group.topics else -1
    return group.error_code, offset


@on_virtual_time
async def test_offset_commit_and_fetch_check_the_member_epoch() -> None:
    async with serving() as broker:
        epoch = (await heartbeat(broker)).member_epoch
        assert await commit(broker, "m2", epoch) is ErrorCode.unknown_member_id
        assert await commit(broker, "m1", epoch + 1) is ErrorCode.stale_member_epoch
        assert await commit(broker, "m1", epoch) is ErrorCode.none
        assert await fetch_offset(broker, "m1", epoch) == (ErrorCode.none, 7)
        assert (await fetch_offset(broker, "m1", epoch + 1))[0] is ErrorCode.stale_member_epoch


@on_virtual_time
async def test_empty_group_can_change_its_protocol() -> None:
    join_fields: dict[str, Any] = {
        "group_id": "app",
        "session_timeout": 10_000,
        "rebalance_timeout": 10_000,
        "member_id": "",
        "protocol_type": "consumer",
        "protocols": [{"name": "stream", "metadata": b""}],
    }
    async with serving() as broker:
        joined = await call(broker, "join_group", 3, **join_fields)
        rejected = await heartbeat(broker)
        assert rejected.error_code is ErrorCode.group_id_not_found
        await call(broker, "leave_group", 0, group_id="app", member_id=joined.member_id)
        assert await commit(broker, "", -1) is ErrorCode.none
        response = await heartbeat(broker)
        assert tasks_of(response)
        assert await fetch_offset(broker, None, -1) == (ErrorCode.none, 7)
        rejected = await call(broker, "join_group", 3, **join_fields)
        assert rejected.error_code is ErrorCode.inconsistent_group_protocol
        await heartbeat(broker, -1)
        joined = await call(broker, "join_group", 3, **join_fields)
        assert joined.error_code is ErrorCode.none
        assert joined.generation_id > response.member_epoch, "the generation must keep increasing"
        assert await fetch_offset(broker, None, -1) == (ErrorCode.none, 7)


@on_virtual_time
async def test_streams_group_configs_take_effect() -> None:
    async with serving() as broker:

        async def configure(name: str, value: str) -> ErrorCode:
            config = {"name": f"streams.{name}", "config_operation": 0, "value": value}
            resource = {
                "resource_type": GROUP_CONFIG,
                "resource_name": "app",
                "configs": [config],
            }
            values = {"resources": [resource], "validate_only": False}
            response = await call(broker, "incremental_alter_configs", 1, **values)
            code: ErrorCode = response.responses[0].error_code
            return code

        assert await configure("session.timeout.ms", "5000") is ErrorCode.invalid_config
        assert await configure("heartbeat.interval.ms", "2000") is ErrorCode.none
        assert await configure("session.timeout.ms", "5000") is ErrorCode.none
        assert await configure("num.standby.replicas", "1") is ErrorCode.none
        assert await configure("initial.rebalance.delay.ms", "1000") is ErrorCode.none
        first = await heartbeat(broker)
        assert first.status[0].status_code == StatusCode.ASSIGNMENT_DELAYED
        second = await heartbeat(broker, member_id="m2", process_id="p2")
        await asyncio.sleep(1)
        first = await heartbeat(broker, first.member_epoch)
        second = await heartbeat(broker, second.member_epoch, member_id="m2")
        assert first.heartbeat_interval == timedelta(seconds=2)
        assert [tasks.subtopology_id for tasks in first.standby_tasks] == ["1"]
        assert [tasks.subtopology_id for tasks in second.standby_tasks] == ["1"]
        await asyncio.sleep(4)
        await heartbeat(broker, first.member_epoch)
        await asyncio.sleep(2)
        response = await heartbeat(broker, second.member_epoch, member_id="m2")
        assert response.error_code is ErrorCode.unknown_member_id


@pytest.mark.parametrize(("is_requested", "status"), [(False, 0), (True, 1)])
@on_virtual_time
async def test_v1_reports_the_assignor_but_no_topology_description(
    is_requested: bool, status: int
) -> None:
    async with serving() as broker:
        joined = await call(broker, "streams_group_heartbeat", 1, **heartbeat_fields())
        assert joined.active_tasks
        assert (joined.acceptable_recovery_lag, joined.topology_description_required) == (-1, False)
        fields = {"group_ids": ["app", "none"], "include_topology_description": is_requested}
        group, missing = (await call(broker, "streams_group_describe", 1, **fields)).groups
        assert (group.topology_description, group.topology_description_status) == (None, status)
        assert (group.assignor_name, missing.assignor_name) == ("sticky", None)

"""KIP-848 consumer group requests in every version, with full encoding and decoding."""

import asyncio
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.group_requests import (
    T_ID,
    TopicsAndGroupsLog,
    commit,
    fetch,
    in_every_version,
    join,
    run_once,
    serving,
    sync,
    topic_of,
)
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.core.membership.document import _CHAIN_START
from tidings.core.membership.subscription import write_assignment, write_subscription
from tidings.errors import Unavailable
from tidings.kafka.broker import Broker
from tidings.kafka.handlers.consumer_groups import WAITING_INTERVAL_MS
from tidings.testing.loop import run

MEMBER = "AAAAAAAAAAAAAAAAAAAAAA"


async def heartbeat(broker: Broker, version: int = 1, **values: Any) -> Any:
    is_joining = values.get("member_epoch", 0) == 0
    defaults = {
        "group_id": "g",
        "member_id": MEMBER,
        "member_epoch": 0,
        "rebalance_timeout": 30_000 if is_joining else -1,
        "subscribed_topic_names": ["t"] if is_joining else None,
        "topic_partitions": [] if is_joining else None,
    }
    return await call(broker, "consumer_group_heartbeat", version, **{**defaults, **values})


def partitions_of(response: Any) -> dict[Any, tuple[int, ...]]:
    assert response.error_code is ErrorCode.none, response.error_message
    return {topic.topic_id: topic.partitions for topic in response.assignment.topic_partitions}


@on_virtual_time
async def test_group_of_several_members_is_saved_incrementally() -> None:
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.run())
        await broker.log.create_topic("t", 2)
        for number in range(6):
            response = await heartbeat(broker, member_id=f"member {number}")
            assert response.error_code is ErrorCode.none
        assert broker.log.state.groups["g"].document.startswith(_CHAIN_START)
        running.cancel()


@in_every_version(68)
async def test_consumer_group_heartbeat_in_every_version(version: int) -> None:
    async with serving() as broker:
        response = await heartbeat(broker, version, member_id="" if version == 0 else MEMBER)
        assert partitions_of(response) == {T_ID: (0, 1)}
        assert (response.member_epoch, response.heartbeat_interval) == (1, timedelta(seconds=5))
        assert response.member_id == MEMBER if version else len(response.member_id) > 30
        member_id = response.member_id
        response = await heartbeat(broker, version, member_id=member_id, member_epoch=1)
        assert (response.error_code, response.assignment) == (ErrorCode.none, None)
        response = await heartbeat(broker, version, member_id=member_id, member_epoch=-1)
        assert (response.error_code, response.member_epoch) == (ErrorCode.none, -1)
        assert (await broker.coordinator.list_groups())["g"].state.value == "Empty"


@run_once
async def test_member_awaiting_partitions_gets_a_shorter_heartbeat_interval() -> None:
    async with serving() as broker:
        await heartbeat(broker)
        response = await heartbeat(broker, member_id="other")
        assert partitions_of(response) == {}
        assert response.heartbeat_interval == timedelta(milliseconds=WAITING_INTERVAL_MS)
        owned = [{"topic_id": T_ID, "partitions": [0]}]
        await heartbeat(broker, member_epoch=1)
        await heartbeat(broker, member_epoch=1, topic_partitions=owned)
        assert partitions_of(await heartbeat(broker, member_id="other", member_epoch=2)) == {
            T_ID: (1,)
        }


@pytest.mark.parametrize(
    ("values", "field"),
    [
        ({"group_id": ""}, "GroupId"),
        ({"member_id": ""}, "MemberId"),
        ({"member_epoch": -3}, "MemberEpoch"),
        ({"instance_id": ""}, "InstanceId"),
        ({"rack_id": ""}, "RackId"),
        ({"member_epoch": -2}, "requires an InstanceId"),
        ({"rebalance_timeout": -1}, "RebalanceTimeoutMs"),
        ({"subscribed_topic_names": None}, "SubscribedTopicNames or SubscribedTopicRegex"),
        ({"topic_partitions": None}, "TopicPartitions"),
        ({"topic_partitions": [{"topic_id": T_ID, "partitions": [0]}]}, "TopicPartitions"),
    ],
)
def test_invalid_heartbeat_field_is_named_in_the_error(values: dict[str, Any], field: str) -> None:
    async def main() -> None:
        async with serving() as broker:
            response = await heartbeat(broker, **values)
            assert response.error_code is ErrorCode.invalid_request
            assert field in response.error_message

    run(main())


@run_once
async def test_heartbeat_rejects_invalid_regex_assignor_and_unknown_member() -> None:
    async with serving() as broker:
        response = await heartbeat(broker, subscribed_topic_regex="(")
        assert response.error_code is ErrorCode.invalid_regular_expression
        assert "missing" in response.error_message
        response = await heartbeat(broker, server_assignor="fair")
        assert response.error_code is ErrorCode.unsupported_assignor
        response = await heartbeat(broker, member_epoch=1)
        assert response.error_code is ErrorCode.unknown_member_id


@run_once
async def test_m8_assignment_is_sent_only_after_it_is_saved() -> None:
    log = TopicsAndGroupsLog()
    async with serving(log) as broker:
        log.failure = Unavailable("a full disk")
        response = await heartbeat(broker)
        assert response.error_code is ErrorCode.coordinator_not_available
        log.failure = None
        assert partitions_of(await heartbeat(broker)) == {T_ID: (0, 1)}


@in_every_version(69)
async def test_consumer_group_describe_in_every_version(version: int) -> None:
    async with serving() as broker:
        await heartbeat(broker, instance_id="i1", rack_id="r1", subscribed_topic_regex="t+")
        await join(broker, 0, group_id="classic")
        names = ["g", "classic", "x", ""]
        response = await call(broker, "consumer_group_describe", version, group_ids=names)
        codes = [group.error_code for group in response.groups]
        unknown = ErrorCode.group_id_not_found
        assert codes == [ErrorCode.none, unknown, unknown, ErrorCode.invalid_group_id]
        group = response.groups[0]
        assert (group.group_state, group.assignor_name) == ("Stable", "uniform")
        assert (group.group_epoch, group.assignment_epoch) == (1, 1)
        (member,) = group.members
        assert (member.member_id, member.instance_id, member.rack_id) == (MEMBER, "i1", "r1")
        assert (member.subscribed_topic_names, member.subscribed_topic_regex) == (("t",), "t+")
        (topic,) = member.assignment.topic_partitions
        assert (topic.topic_id, topic.topic_name, topic.partitions) == (T_ID, "t", (0, 1))
        assert member.target_assignment == member.assignment
        if version >= 1:
            assert member.member_type == 1


@in_every_version(15)
async def test_describe_groups_shows_a_consumer_group_only_before_v6(version: int) -> None:
    async with serving() as broker:
        await heartbeat(broker)
        (group,) = (await call(broker, "describe_groups", version, groups=["g"])).groups
        if version >= 6:
            assert group.error_code is ErrorCode.group_id_not_found
            return
        assert (group.group_state, group.protocol_type) == ("Stable", "consumer")
        (member,) = group.members
        assert (
            member.member_assignment == b"\0\0\0\0\0\1\0\1t\0\0\0\2\0\0\0\0\0\0\0\1\xff\xff\xff\xff"
        )


@run_once
async def test_list_groups_filters_by_group_type() -> None:
    async with serving() as broker:
        await heartbeat(broker)
        await join(broker, 0, group_id="classic")
        for group_type, name in (("Consumer", "g"), ("Classic", "classic")):
            response = await call(broker, "list_groups", 5, types_filter=[group_type])
            assert [group.group_id for group in response.groups] == [name]


@in_every_version(8)
async def test_offset_commit_requires_the_current_member_epoch(version: int) -> None:
    async with serving() as broker:
        await heartbeat(broker)
        for epoch, expected in ((1, ErrorCode.none), (2, ErrorCode.stale_member_epoch)):
            response = await commit(
                broker, version, member_id=MEMBER, generation_id_or_member_epoch=epoch
            )
            code = ErrorCode.unsupported_version if version < 9 else expected
            assert response.topics[0].partitions[0].error_code is code


class RacingLog(TopicsAndGroupsLog):
    """A log that runs a callback once, just before the next commit is applied."""

    before_commit: Callable[[], Awaitable[Any]] | None = None

    async def commit_offsets(self, group: str, *args: Any, **values: Any) -> None:
        if self.before_commit is not None:
            hook, self.before_commit = self.before_commit, None
            await hook()
        await super().commit_offsets(group, *args, **values)


@run_once
async def test_commit_racing_with_a_group_change_is_retried() -> None:
    log = RacingLog()
    async with serving(log) as broker:
        await heartbeat(broker)
        log.before_commit = lambda: heartbeat(broker, member_id="other")
        response = await commit(broker, 9, member_id=MEMBER, generation_id_or_member_epoch=1)
        assert response.topics[0].partitions[0].error_code is ErrorCode.none
        # The member is not fenced, because this broker saved the group.
        assert (await heartbeat(broker, member_epoch=1)).error_code is ErrorCode.none


@run_once
async def test_offset_fetch_requires_the_current_member_epoch() -> None:
    async with serving() as broker:
        await heartbeat(broker)
        topics = [topic_of(9, "t", [0], "partition_indexes")]
        for member_id, epoch, code in (
            (MEMBER, 1, ErrorCode.none),
            (MEMBER, 0, ErrorCode.stale_member_epoch),
            ("x", 1, ErrorCode.unknown_member_id),
            (None, -1, ErrorCode.none),
        ):
            group = {"group_id": "g", "member_id": member_id, "member_epoch": epoch}
            response = await call(broker, "offset_fetch", 9, groups=[{**group, "topics": topics}])
            assert response.groups[0].error_code is code
        assert (await fetch(broker, 9, topics)).error_code is ErrorCode.none


@pytest.mark.parametrize("policy", ["bidirectional", "upgrade", "downgrade", "disabled"])
def test_protocol_change_follows_the_migration_policy(policy: str) -> None:
    async def main() -> None:
        async with serving(group_consumer_migration_policy=policy) as broker:

            async def group_types() -> list[str]:
                return [group.group_type for group in (await call(broker, "list_groups", 5)).groups]

            protocols = [{"name": "range", "metadata": write_subscription(["t"])}]
            member_id = (await join(broker)).member_id
            await join(broker, member_id=member_id, protocols=protocols)
            assigned = {"member_id": member_id, "assignment": write_assignment({"t": [0, 1]})}
            await sync(broker, member_id=member_id, assignments=[assigned])
            response = await heartbeat(broker)
            if policy in ("bidirectional", "upgrade"):
                assert response.error_code is ErrorCode.none
                assert await group_types() == ["consumer"]
            else:
                assert response.error_code is ErrorCode.group_id_not_found
                assert "migration.policy" in response.error_message
                assert await group_types() == ["classic"]
                # An empty group can change its protocol.
                members = [{"member_id": member_id}]
                await call(broker, "leave_group", 5, group_id="g", members=members)
                assert (await heartbeat(broker)).error_code is ErrorCode.none
                member_id = (await join(broker, protocols=protocols)).member_id
                await join(broker, member_id=member_id, protocols=protocols)
            await heartbeat(broker, member_epoch=-1)
            stays_consumer = policy in ("upgrade", "disabled")
            assert await group_types() == ["consumer" if stays_consumer else "classic"]

    run(main())

"""Classic group requests in every version, with full encoding and decoding."""

import asyncio
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.group_requests import (
    SUBSCRIPTION,
    TopicsAndGroupsLog,
    become_stable,
    commit,
    in_every_version,
    join,
    run_once,
    serving,
    sync,
)
from tidings.errors import Indeterminate, TidingsError, Unavailable
from tidings.protocol.security.acls import OPERATIONS_OF, ResourceType
from tidings.testing.loop import run

# Members ----------------------------------------------------------------------------------------


@in_every_version(11)
async def test_join_group_in_every_version(version: int) -> None:
    async with serving() as broker:
        joined = await join(broker, version)
        if version >= 4:
            assert joined.error_code is ErrorCode.member_id_required
            assert joined.generation_id == -1
            assert joined.protocol_name == (None if version >= 7 else "")
            joined = await join(broker, version, member_id=joined.member_id)
        assert joined.error_code is ErrorCode.none
        assert (joined.generation_id, joined.protocol_name) == (1, "range")
        assert joined.leader == joined.member_id
        assert joined.member_id.startswith("tests-")
        assert [member.metadata for member in joined.members] == [SUBSCRIPTION]
        if version >= 7:
            assert joined.protocol_type == "consumer"


@in_every_version(14)
async def test_sync_group_in_every_version(version: int) -> None:
    async with serving() as broker:
        joined = await join(broker, 0)
        response = await sync(broker, version, member_id=joined.member_id)
        assert (response.error_code, response.assignment) == (ErrorCode.none, b"all")
        if version >= 5:
            assert (response.protocol_type, response.protocol_name) == ("consumer", "range")
        rejected = await sync(broker, version, member_id="x")
        assert (rejected.error_code, rejected.assignment) == (ErrorCode.unknown_member_id, b"")


@run_once
async def test_sync_group_without_protocol_name_is_rejected_from_v5() -> None:
    async with serving() as broker:
        joined = await join(broker, 0)
        for version, code in ((4, ErrorCode.none), (5, ErrorCode.inconsistent_group_protocol)):
            response = await sync(broker, version, member_id=joined.member_id, protocol_name=None)
            assert response.error_code is code


@in_every_version(12)
async def test_heartbeat_in_every_version(version: int) -> None:
    async with serving() as broker:
        member_id = await become_stable(broker, None)
        for generation, code in ((1, ErrorCode.none), (0, ErrorCode.illegal_generation)):
            response = await call(
                broker,
                "heartbeat",
                version,
                group_id="g",
                generation_id=generation,
                member_id=member_id,
            )
            assert response.error_code is code


@run_once
async def test_heartbeat_of_a_replaced_static_member_is_fenced() -> None:
    async with serving() as broker:
        member_id = await become_stable(broker)
        rejoined = await join(broker, group_instance_id="i1")
        assert (rejoined.error_code, rejoined.generation_id) == (ErrorCode.none, 1)
        assert rejoined.skip_assignment
        response = await call(
            broker,
            "heartbeat",
            3,
            group_id="g",
            generation_id=1,
            member_id=member_id,
            group_instance_id="i1",
        )
        assert response.error_code is ErrorCode.fenced_instance_id


@in_every_version(13)
async def test_leave_group_in_every_version(version: int) -> None:
    async with serving() as broker:
        member_id = await become_stable(broker, None)
        for expected in (ErrorCode.none, ErrorCode.unknown_member_id):
            identity = {"member_id": member_id}
            values: dict[str, Any] = identity if version < 3 else {"members": [identity]}
            response = await call(broker, "leave_group", version, group_id="g", **values)
            if version < 3:
                assert response.error_code is expected
            else:
                assert response.error_code is ErrorCode.none
                assert [(member.member_id, member.error_code) for member in response.members] == [
                    (member_id, expected)
                ]


@run_once
async def test_leave_group_by_instance_id() -> None:
    async with serving() as broker:
        await become_stable(broker)
        members = [{"member_id": "", "group_instance_id": name} for name in ("i1", "i2")]
        response = await call(broker, "leave_group", 5, group_id="g", members=members)
        assert [(member.group_instance_id, member.error_code) for member in response.members] == [
            ("i1", ErrorCode.none),
            ("i2", ErrorCode.unknown_member_id),
        ]


@pytest.mark.parametrize("module", ["join_group", "sync_group", "heartbeat", "leave_group"])
def test_empty_group_id_is_rejected(module: str) -> None:
    async def main() -> None:
        async with serving() as broker:
            timeouts = {"session_timeout": 10_000, "rebalance_timeout": 10_000}
            response = await call(broker, module, 4, group_id="", **timeouts)
            assert response.error_code is ErrorCode.invalid_group_id

    run(main())


@pytest.mark.parametrize("error", [Unavailable("full"), Indeterminate("slow")])
def test_failed_save_returns_coordinator_not_available(
    error: TidingsError,
) -> None:
    async def main() -> None:
        log = TopicsAndGroupsLog()
        log.failure = error
        async with serving(log) as broker:
            assert (await join(broker, 0)).error_code is ErrorCode.coordinator_not_available

    run(main())


@run_once
async def test_session_timeout_size_and_delay_settings_apply_to_groups() -> None:
    async with serving(group_size_max=1, group_session_timeout_min_ms=10_001) as broker:
        assert (await join(broker)).error_code is ErrorCode.invalid_session_timeout
    async with serving(group_size_max=1) as broker:
        await become_stable(broker)
        full = await join(broker)
        assert full.error_code is ErrorCode.group_max_size_reached
    async with serving(group_initial_rebalance_delay_ms=3_000) as broker:
        await join(broker, 0)
        assert asyncio.get_running_loop().time() == 3


# Group administration ---------------------------------------------------------------------------


@in_every_version(15)
async def test_describe_groups_in_every_version(version: int) -> None:
    async with serving() as broker:
        member_id = await become_stable(broker)
        response = await call(
            broker,
            "describe_groups",
            version,
            groups=["g", "x"],
            include_authorized_operations=True,
        )
        group, missing = response.groups
        assert (group.error_code, group.group_state) == (ErrorCode.none, "Stable")
        assert (group.protocol_type, group.protocol_data) == ("consumer", "range")
        (member,) = group.members
        assert (member.member_id, member.client_id) == (member_id, "tests")
        assert member.client_host == "/127.0.0.1"
        assert (member.member_metadata, member.member_assignment) == (SUBSCRIPTION, b"all")
        if version >= 3:
            assert group.authorized_operations == OPERATIONS_OF[ResourceType.GROUP]
        if version >= 4:
            assert member.group_instance_id == "i1"
        assert missing.group_state == "Dead"
        expected = ErrorCode.group_id_not_found if version >= 6 else ErrorCode.none
        assert missing.error_code is expected


@run_once
async def test_describe_groups_during_a_rebalance_has_no_protocol() -> None:
    async with serving() as broker:
        await join(broker, 0)
        response = await call(broker, "describe_groups", 5, groups=["g"])
        (group,) = response.groups
        assert (group.group_state, group.protocol_data) == ("CompletingRebalance", "")
        assert [member.member_metadata for member in group.members] == [b""]
        assert group.authorized_operations == -(2**31)


@in_every_version(16)
async def test_list_groups_in_every_version(version: int) -> None:
    async with serving() as broker:
        await become_stable(broker)
        await commit(broker, 9, group_id="empty")
        filters: dict[str, Any] = {"states_filter": ["stable"]} if version >= 4 else {}
        response = await call(broker, "list_groups", version, **filters)
        assert response.error_code is ErrorCode.none
        names = [group.group_id for group in response.groups]
        assert names == (["g"] if version >= 4 else ["empty", "g"])
        assert response.groups[-1].protocol_type == "consumer"
        if version >= 5:
            assert response.groups[0].group_type == "classic"


@run_once
async def test_list_groups_of_an_unknown_type_is_empty() -> None:
    async with serving() as broker:
        await become_stable(broker)
        for kind, count in (("consumer", 0), ("Classic", 1)):
            response = await call(broker, "list_groups", 5, types_filter=[kind])
            assert len(response.groups) == count


@in_every_version(42)
async def test_delete_groups_in_every_version(version: int) -> None:
    async with serving() as broker:
        await become_stable(broker)
        await commit(broker, 9, group_id="empty")
        names = ["g", "empty", "x"]
        response = await call(broker, "delete_groups", version, groups_names=names)
        assert [(result.group_id, result.error_code) for result in response.results] == [
            ("g", ErrorCode.non_empty_group),
            ("empty", ErrorCode.none),
            ("x", ErrorCode.group_id_not_found),
        ]
        assert list(broker.log.state.groups) == ["g"]

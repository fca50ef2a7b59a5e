"""A group exists until it is deleted or expires, even if it has no offsets."""

import asyncio

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.group_requests import join
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.groups.turnstile import ARRIVALS_PER_TURN
from tidings.kafka.server import request_handler
from tidings.stores.memory import MemoryOrderStore


def topics(**fields):
    return [{"name": "a", "partitions": [{"partition_index": 0, **fields}]}]


async def delete_group(broker):
    return (await call(broker, "delete_groups", 2, groups_names=["g"])).results[0].error_code


@pytest.mark.parametrize(
    ("module", "version", "values"),
    [
        ("delete_topics", 5, {"topic_names": ["a"], "timeout": 1000}),
        ("offset_delete", 0, {"group_id": "g", "topics": topics()}),
    ],
)
@on_virtual_time
async def test_empty_group_outlives_its_last_offset(module, version, values) -> None:
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.run())
        await broker.log.create_topic("a")
        await call(broker, "offset_commit", 8, group_id="g", topics=topics(committed_offset=1))
        assert broker.log.state.groups["g"].committed
        await call(broker, module, version, **values)
        (group,) = (await call(broker, "list_groups", 4)).groups
        assert (group.group_id, group.group_state) == ("g", "Empty")
        assert not broker.log.state.groups["g"].committed
        assert await delete_group(broker) is ErrorCode.none
        assert await delete_group(broker) is ErrorCode.group_id_not_found
        running.cancel()


@on_virtual_time
async def test_group_with_only_a_pending_member_can_be_deleted() -> None:
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.run())
        pending = await join(broker)
        assert pending.error_code is ErrorCode.member_id_required
        assert await delete_group(broker) is ErrorCode.none
        late = await join(broker, member_id=pending.member_id)
        assert late.error_code is ErrorCode.unknown_member_id
        running.cancel()


@on_virtual_time
async def test_first_commit_of_a_group_writes_one_journal_entry() -> None:
    order = MemoryOrderStore(is_exclusive=True)
    async with single_broker(order=order) as broker, asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.run())
        await broker.log.create_topic("a")
        await asyncio.sleep(1)
        slot = broker.log.state.next_slot
        await call(broker, "offset_commit", 8, group_id="g", topics=topics(committed_offset=1))
        group = broker.log.state.groups["g"]
        assert group.committed
        assert group.document
        assert broker.log.state.next_slot == slot + 1
        running.cancel()


@on_virtual_time
async def test_concurrent_first_commits_of_a_group_all_succeed() -> None:
    async def commit(broker, turns, partition):
        for _ in range(turns):
            await asyncio.sleep(0)
        offsets = [{"name": "a", "partitions": [{"partition_index": partition}]}]
        response = await call(broker, "offset_commit", 8, group_id="g", topics=offsets)
        assert response.topics[0].partitions[0].error_code is ErrorCode.none

    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.run())
        await broker.log.create_topic("a", 12)
        async with asyncio.TaskGroup() as commits:
            for partition in range(12):
                commits.create_task(commit(broker, partition // 2, partition))
        assert len(broker.log.state.groups["g"].committed) == 12
        running.cancel()


@on_virtual_time
async def test_concurrent_joins_are_decoded_over_several_loop_iterations(monkeypatch) -> None:
    decoded, decode = [], request_handler.decode
    monkeypatch.setattr(request_handler, "decode", lambda *a: decoded.append(a) or decode(*a))
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.run())
        joins = [tasks.create_task(join(broker)) for _ in range(4 * ARRIVALS_PER_TURN)]
        while len(decoded) < len(joins):
            before = len(decoded)
            await asyncio.sleep(0)
            assert len(decoded) - before <= ARRIVALS_PER_TURN
        for joining in joins:
            assert (await joining).error_code is ErrorCode.member_id_required
        running.cancel()


@pytest.mark.parametrize("delay_turns", range(1, 8))
@on_virtual_time
async def test_member_can_join_during_the_first_commit(delay_turns) -> None:
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.run())
        await broker.log.create_topic("a")
        await asyncio.sleep(1)
        offsets = topics(committed_offset=1)
        commit = tasks.create_task(call(broker, "offset_commit", 8, group_id="g", topics=offsets))
        for _ in range(delay_turns):
            await asyncio.sleep(0)
        pending = await join(broker)
        joined = await join(broker, member_id=pending.member_id)
        assert joined.error_code is ErrorCode.none
        assert (await commit).topics[0].partitions[0].error_code is ErrorCode.none
        assert broker.log.state.groups["g"].committed
        running.cancel()

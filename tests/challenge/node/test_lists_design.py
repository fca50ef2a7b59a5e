"""The `naive` and `offset-list` designs: lost responses, concurrent writers and stale reads."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random
from typing import Any

import pytest

from tests.support.challenge.scripted_services import Loss, ScriptedNetwork, Services, lose_first
from tests.support.virtual_time import on_virtual_time
from tidings.challenge.node.design import Body, Design
from tidings.challenge.node.designs import load
from tidings.challenge.node.freshness import RENEWAL_INTERVAL_S
from tidings.errors import Indeterminate, Unavailable

both_designs = pytest.mark.parametrize("design_name", ["naive", "offset-list"])


@asynccontextmanager
async def running_nodes(
    design_name: str, count: int = 2
) -> AsyncIterator[tuple[Services, list[Design]]]:
    services = Services()
    designs = [
        load(design_name)(ScriptedNetwork(services, f"n{number}"), Random(number))
        for number in range(count)
    ]
    async with asyncio.TaskGroup() as tasks:
        node_tasks = [tasks.create_task(design.run()) for design in designs]
        await asyncio.sleep(0)
        yield services, designs
        for task in node_tasks:
            task.cancel()


async def poll_fresh(design: Design) -> list[tuple[int, Any]]:
    """Return the poll result once the view of seq-kv is fresh."""
    for _ in range(3):
        await design.poll({"k": 0})
        await asyncio.sleep(2 * RENEWAL_INTERVAL_S)
    return (await design.poll({"k": 0})).get("k", [])


@pytest.mark.guarantee(name="other-designs")
@both_designs
@pytest.mark.parametrize("loss", [Loss.REQUEST, Loss.REPLY])
@pytest.mark.parametrize("type_", ["cas", "read", "write"])
@on_virtual_time
async def test_lost_kv_message_does_not_duplicate_record(
    design_name: str, type_: str, loss: Loss
) -> None:
    async with running_nodes(design_name) as (services, [first, second]):
        services.networks["n0"].lose = lose_first("seq-kv", type_, loss)
        await first.send("k", "a")
        await second.send("k", "b")
        for design in (first, second):
            assert sorted(message for _, message in await poll_fresh(design)) == ["a", "b"]


def lose_cas_replies(service: str, body: Body) -> Loss:
    del service
    return Loss.REPLY if body["type"] == "cas" else Loss.NOTHING


@on_virtual_time
async def test_naive_recovers_from_lost_cas_reply_by_reading() -> None:
    async with running_nodes("naive") as (services, [first, second]):
        services.networks["n0"].lose = lose_cas_replies
        assert await first.send("k", "a") == 0
        assert await second.send("k", "b") == 1
        assert await poll_fresh(first) == [(0, "a"), (1, "b")]


@on_virtual_time
async def test_offset_list_send_with_lost_cas_replies_is_indeterminate() -> None:
    async with running_nodes("offset-list") as (services, [first, second]):
        services.networks["n0"].lose = lose_cas_replies
        with pytest.raises(Indeterminate):
            await first.send("k", "a")
        assert await second.send("k", "b") == 1
        assert await poll_fresh(second) == [(0, "a"), (1, "b")]


@both_designs
@on_virtual_time
async def test_concurrent_sends_on_several_nodes_are_totally_ordered(
    design_name: str,
) -> None:
    async with running_nodes(design_name, 3) as (_, designs):
        offsets: dict[int, int] = {}

        async def send(number: int) -> None:
            offsets[number] = await designs[number % 3].send("k", number)

        async with asyncio.TaskGroup() as tasks:
            for number in range(30):
                tasks.create_task(send(number))
        expected = sorted((offset, number) for number, offset in offsets.items())
        assert [offset for offset, _ in expected] == list(range(30))
        for design in designs:
            assert await poll_fresh(design) == expected


@both_designs
@on_virtual_time
async def test_batched_messages_share_one_cas(design_name: str) -> None:
    async with running_nodes(design_name, 1) as (services, [design]):
        async with asyncio.TaskGroup() as tasks:
            for number in range(40):
                tasks.create_task(design.send("k", number))
        list_swaps = [body for _, body in services.networks["n0"].calls if is_list_swap(body)]
        assert len(list_swaps) <= 2


def is_list_swap(body: Body) -> bool:
    return body["type"] == "cas" and isinstance(body["to"], list)


@both_designs
@on_virtual_time
async def test_poll_is_unavailable_while_seq_kv_is_down(design_name: str) -> None:
    async with running_nodes(design_name, 1) as (services, [design]):
        services.networks["n0"].lose = lambda *_: Loss.REQUEST
        with pytest.raises(Unavailable):
            await design.poll({"k": 0})
        assert await design.poll({}) == {}


@on_virtual_time
async def test_offset_list_record_is_stored_before_it_is_listed() -> None:
    async with running_nodes("offset-list", 1) as (services, [design]):
        services.networks["n0"].lose = lose_first("seq-kv", "cas", Loss.REQUEST)
        await design.send("k", "a")
        cas_keys = [
            body["key"] for _, body in services.networks["n0"].calls if body["type"] == "cas"
        ]
        assert cas_keys == ["k_0", "k_0", "ol_k"]


@on_virtual_time
async def test_offset_list_next_writer_lists_orphaned_record() -> None:
    async with running_nodes("offset-list", 2) as (services, [first, second]):
        await first.send("k", "a")
        services.put("seq-kv", "k_1", {"msg": "b", "by": "a node that is dead"})
        assert await second.send("k", "c") == 2
        assert services.value("seq-kv", "ol_k") == [0, 1, 2]
        assert await poll_fresh(first) == [(0, "a"), (1, "b"), (2, "c")]


@on_virtual_time
async def test_offset_list_poll_stops_at_missing_record() -> None:
    async with running_nodes("offset-list", 1) as (services, [design]):
        services.put("seq-kv", "ol_k", [0, 1, 2])
        services.put("seq-kv", "k_0", {"msg": "a"})
        services.put("seq-kv", "k_2", {"msg": "c"})
        assert await poll_fresh(design) == [(0, "a")]
        services.put("seq-kv", "k_1", {"msg": "b"})
        assert await poll_fresh(design) == [(0, "a"), (1, "b"), (2, "c")]


@on_virtual_time
async def test_naive_key_does_not_collide_with_nonce_key() -> None:
    async with running_nodes("naive", 1) as (_, [design]):
        await design.send("nonce_n0", "a")
        await design.poll({"nonce_n0": 0})
        await asyncio.sleep(2 * RENEWAL_INTERVAL_S)
        assert await design.poll({"nonce_n0": 0}) == {"nonce_n0": [(0, "a")]}

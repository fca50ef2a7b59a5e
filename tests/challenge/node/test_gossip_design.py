"""Tests for the `gossip` design: holes, tombstones, pruning and lost messages."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random
from typing import Any

import pytest

from tests.support.challenge.scripted_services import Loss, ScriptedNetwork, Services, lose_first
from tests.support.virtual_time import on_virtual_time
from tidings.challenge.node.design import Body
from tidings.challenge.node.designs.gossip import (
    DIGEST_INTERVAL_S,
    PROBE_INTERVAL_S,
    Gossip,
    create,
)
from tidings.challenge.node.offset_index import HOLE_TIMEOUT_S
from tidings.challenge.node.polls import POLL_RECORDS_MAX

TOMBSTONE = {"tombstone": True}
GOSSIP_DELAY_S = 0.5
"""An upper bound on the time for gossip to reach the other nodes."""


@asynccontextmanager
async def gossip_cluster(count: int = 1) -> AsyncIterator[tuple[Services, list[Gossip]]]:
    services = Services()
    names = tuple(f"n{number}" for number in range(count))
    async with asyncio.TaskGroup() as tasks:
        designs = [start_node(tasks, services, name, names) for name in names]
        await asyncio.sleep(0)
        yield services, [design for design, _ in designs]
        for _, task in designs:
            task.cancel()


def start_node(
    tasks: asyncio.TaskGroup, services: Services, name: str, names: tuple[str, ...]
) -> tuple[Gossip, asyncio.Task[None]]:
    network = ScriptedNetwork(services, name, names)
    design = create(network, Random(name))
    network.design = design
    return design, tasks.create_task(design.run())


async def send_all(design: Gossip, *messages: Any) -> list[int]:
    return [await design.send("k", message) for message in messages]


async def poll_after_hole_timeout(design: Gossip, start_offset: int = 0) -> Any:
    """Poll repeatedly until all holes have timed out, and return the last result."""
    await design.poll({"k": start_offset})
    await asyncio.sleep(PROBE_INTERVAL_S)
    await design.poll({"k": start_offset})
    await asyncio.sleep(HOLE_TIMEOUT_S)
    return (await design.poll({"k": start_offset})).get("k", [])


@on_virtual_time
async def test_send_is_stored_before_it_is_acknowledged() -> None:
    async with gossip_cluster() as (services, [design]):
        assert await send_all(design, "a", {"b": None}) == [0, 1]
        assert services.value("seq-kv", "k_0") == {"msg": "a"}
        assert services.value("seq-kv", "k_1") == {"msg": {"b": None}}
        assert services.value("lin-kv", "next_k") == 2


@on_virtual_time
async def test_hole_blocks_poll_until_filled_with_tombstone() -> None:
    async with gossip_cluster() as (services, [design]):
        services.put("lin-kv", "next_k", 2)  # another node allocated 0 and 1, and died
        assert await send_all(design, "c") == [2]
        assert await design.poll({"k": 0}) == {}
        await asyncio.sleep(HOLE_TIMEOUT_S - 0.3)
        assert await design.poll({"k": 0}) == {}
        assert services.value("seq-kv", "k_0") is None
        await asyncio.sleep(0.6)
        assert await design.poll({"k": 0}) == {"k": [(2, "c")]}
        assert services.value("seq-kv", "k_0") == TOMBSTONE
        assert services.value("seq-kv", "k_1") == TOMBSTONE


@on_virtual_time
async def test_poll_stops_at_a_hole() -> None:
    async with gossip_cluster() as (services, [design]):
        await send_all(design, "a", "b")
        services.put("lin-kv", "next_k", 3)
        await send_all(design, "d")
        assert await design.poll({"k": 0}) == {"k": [(0, "a"), (1, "b")]}
        assert await design.poll({"k": 2}) == {}


@on_virtual_time
async def test_late_record_in_hole_is_not_skipped() -> None:
    async with gossip_cluster() as (services, [design]):
        services.put("lin-kv", "next_k", 1)
        await send_all(design, "b")
        assert await design.poll({"k": 0}) == {}
        services.put("seq-kv", "k_0", {"msg": "a"})
        assert await poll_after_hole_timeout(design) == [(0, "a"), (1, "b")]
        assert services.value("seq-kv", "k_0") == {"msg": "a"}


@on_virtual_time
async def test_poll_continues_past_consecutive_tombstones() -> None:
    async with gossip_cluster() as (services, [design]):
        for offset in range(POLL_RECORDS_MAX + 1):
            services.put("seq-kv", f"k_{offset}", TOMBSTONE)
        services.put("lin-kv", "next_k", POLL_RECORDS_MAX + 1)
        assert await poll_after_hole_timeout(design) == []
        # Another node allocates the next offset, stores a record, and dies before gossiping.
        services.put("seq-kv", f"k_{POLL_RECORDS_MAX + 1}", {"msg": "a"})
        services.put("lin-kv", "next_k", POLL_RECORDS_MAX + 2)
        assert await poll_after_hole_timeout(design) == [(POLL_RECORDS_MAX + 1, "a")]


@on_virtual_time
async def test_send_retries_at_new_offset_after_tombstone() -> None:
    async with gossip_cluster() as (services, [design]):
        services.put("seq-kv", "k_0", TOMBSTONE)
        assert await send_all(design, "a") == [1]
        assert services.value("seq-kv", "k_0") == TOMBSTONE
        assert await design.poll({"k": 0}) == {"k": [(1, "a")]}


@pytest.mark.parametrize("loss", [Loss.REQUEST, Loss.REPLY])
@pytest.mark.parametrize("service", ["lin-kv", "seq-kv"])
@on_virtual_time
async def test_lost_cas_request_or_reply_does_not_duplicate_record(
    service: str, loss: Loss
) -> None:
    async with gossip_cluster(2) as (services, [design, other]):
        services.networks["n0"].lose = lose_first(service, "cas", loss)
        await send_all(design, "a")
        await send_all(design, "b")
        for reader in (design, other):
            messages = [message for _, message in await poll_after_hole_timeout(reader)]
            assert messages == ["a", "b"]


@on_virtual_time
async def test_gossiped_record_is_polled_without_a_store_call() -> None:
    async with gossip_cluster(2) as (services, [design, other]):
        await send_all(design, "a", "b")
        await asyncio.sleep(GOSSIP_DELAY_S)
        services.networks["n1"].calls.clear()
        assert await other.poll({"k": 0}) == {"k": [(0, "a"), (1, "b")]}
        assert services.networks["n1"].calls == []


@on_virtual_time
async def test_lost_gossip_is_recovered_by_reading_the_store() -> None:
    async with gossip_cluster(2) as (services, [design, other]):
        services.networks["n1"].receives_peer_messages = False
        assert await other.poll({"k": 0}) == {}
        await send_all(design, "a")
        await asyncio.sleep(PROBE_INTERVAL_S)
        await other.poll({"k": 0})  # learns the end offset; the view may be stale
        await asyncio.sleep(GOSSIP_DELAY_S)
        assert await other.poll({"k": 0}) == {"k": [(0, "a")]}


@on_virtual_time
async def test_gossip_lost_in_a_partition_is_repaired_by_digests() -> None:
    async with gossip_cluster(2) as (services, [design, other]):
        services.networks["n1"].receives_peer_messages = False
        await send_all(design, "a")
        await asyncio.sleep(GOSSIP_DELAY_S)
        services.networks["n1"].receives_peer_messages = True
        await asyncio.sleep(2 * DIGEST_INTERVAL_S)
        services.networks["n1"].calls.clear()
        polled = await other.poll({"k": 0}) or await other.poll({"k": 0})
        assert not [body for service, body in services.networks["n1"].calls if "lin" in service]
        assert polled == {"k": [(0, "a")]}


@on_virtual_time
async def test_digest_from_lagging_peer_is_answered_with_end_offsets() -> None:
    async with gossip_cluster(2) as (services, [design, _]):
        await send_all(design, "a", "b")
        outbox = services.networks["n0"].sent
        outbox.clear()
        design.handle_message("n1", {"type": "gossip_digest", "ends": {"k": 1, "x": 4}})
        design.handle_message("n1", {"type": "gossip_digest", "ends": {"k": 2, "x": 4}})
        assert outbox == [("n1", {"type": "gossip", "ends": {"k": 2}})]


@on_virtual_time
async def test_restarted_node_polls_records_from_the_store() -> None:
    async with gossip_cluster() as (services, [design]), asyncio.TaskGroup() as tasks:
        await send_all(design, *range(20))
        restarted, task = start_node(tasks, services, "n0", ("n0",))
        await restarted.poll({"k": 0})  # refreshes its possibly stale view of seq-kv
        await asyncio.sleep(GOSSIP_DELAY_S)
        assert await restarted.poll({"k": 3}) == {"k": [(o, o) for o in range(3, 20)]}
        task.cancel()


@on_virtual_time
async def test_commit_prunes_indexes_without_losing_records() -> None:
    async with gossip_cluster(2) as (_, [design, other]):
        await send_all(design, *range(50))
        await asyncio.sleep(GOSSIP_DELAY_S)
        assert [len(node._index("k")) for node in (design, other)] == [50, 50]
        await design.commit_offsets({"k": 47})
        await asyncio.sleep(GOSSIP_DELAY_S)
        assert [len(node._index("k")) for node in (design, other)] == [3, 3]
        assert await other.poll({"k": 0}) == {"k": [(o, o) for o in range(50)]}
        assert [len(node._index("k")) for node in (design, other)] == [3, 3]


@on_virtual_time
async def test_commit_beyond_end_offset_prunes_no_future_record() -> None:
    async with gossip_cluster() as (_, [design]):
        await design.commit_offsets({"k": 2**62})
        await send_all(design, "a")
        assert await design.poll({"k": 0}) == {"k": [(0, "a")]}
        assert await design.list_committed_offsets(["k", "x"]) == {"k": 2**62}


@pytest.mark.parametrize("body", [{"type": "unknown"}, {"type": "gossip"}, {}])
@on_virtual_time
async def test_invalid_gossip_message_is_ignored(body: Body) -> None:
    async with gossip_cluster() as (services, [design]):
        design.handle_message("n9", body)
        assert services.networks["n0"].sent == []
        assert await design.poll({"k": 0}) == {}

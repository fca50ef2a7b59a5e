"""Tests for refreshing a node's view of seq-kv, whose reads can otherwise stay stale."""

import asyncio
from random import Random

from tests.support.challenge.scripted_services import Loss, ScriptedNetwork, Services
from tests.support.virtual_time import on_virtual_time
from tidings.challenge.node.freshness import RENEWAL_INTERVAL_S, Freshness
from tidings.stores.maelstrom_kv import KeyValue


def create_freshness() -> tuple[Services, ScriptedNetwork, KeyValue, Freshness]:
    services = Services()
    network = ScriptedNetwork(services)
    kv = KeyValue(network, "seq-kv", timeout_s=1)
    return services, network, kv, Freshness(network, kv, Random(0))


@on_virtual_time
async def test_refreshed_view_always_shows_the_newest_state() -> None:
    services, _, kv, freshness = create_freshness()
    for newest in range(100):
        services.put("seq-kv", "k", newest)
        await freshness.try_renew()
        assert await kv.read("k") == newest


@on_virtual_time
async def test_restarted_node_writes_a_unique_refresh_value() -> None:
    services, network, kv, _ = create_freshness()
    values = []
    for seed in range(3):
        await Freshness(network, kv, Random(seed)).try_renew()
        values.append(services.value("seq-kv", "nonce_n0"))
    assert len({str(value) for value in values}) == 3


@on_virtual_time
async def test_refreshes_are_coalesced_and_on_demand() -> None:
    _, network, _, freshness = create_freshness()
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(freshness.run())
        for _ in range(100):
            freshness.want()
            await asyncio.sleep(RENEWAL_INTERVAL_S / 10)
        writes = len(network.calls)
        assert 9 <= writes <= 11
        await asyncio.sleep(10 * RENEWAL_INTERVAL_S)
        assert len(network.calls) <= writes + 1
        task.cancel()


@on_virtual_time
async def test_refresh_is_retried_on_demand_after_an_outage() -> None:
    _, network, _, freshness = create_freshness()
    network.lose = lambda *_: Loss.REQUEST
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(freshness.run())
        for _ in range(2):
            freshness.want()
            await asyncio.sleep(3)
        assert len(network.calls) == 2
        task.cancel()

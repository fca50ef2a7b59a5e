"""Nothing starts beside a broker before 0.7.0. `make restores` tests that with real releases."""

import asyncio
from random import Random

import pytest

from tests.support.cluster.admitted_brokers import BEFORE_0_7, machines, new_stores
from tests.support.virtual_time import on_virtual_time
from tidings.core.levels import BASE_LEVEL
from tidings.deployment.generation import read_generation
from tidings.deployment.store_check import adopt, check_source
from tidings.errors import InvalidRequest


@on_virtual_time
async def test_running_older_broker_is_named_and_nothing_is_changed():
    message = "Broker 1 at host:7 runs a version of Tidings before 0.7.0. Stop all such"
    stores = new_stores()
    async with machines() as hosts:
        await hosts.start(stores, port=7, version=BEFORE_0_7)
        with pytest.raises(InvalidRequest, match=message):
            await hosts.start(stores)
        for command in (adopt, check_source):
            with pytest.raises(InvalidRequest, match=message):
                await command(stores, Random(0))
    assert not stores.blobs.contents
    assert not (await read_generation(stores.order)).id


@on_virtual_time
async def test_running_broker_of_the_last_release_prevents_no_start():
    stores = new_stores()
    async with machines() as hosts:
        await hosts.start(stores, version=BEFORE_0_7 | {"release": (0, 7)})
        assert (await hosts.start(stores)).presence.oldest_release == (0, 7)


@pytest.mark.parametrize("port", [7, 8])
@on_virtual_time
async def test_registration_of_a_killed_older_broker_prevents_no_start(port):
    stores = new_stores()
    async with machines() as hosts:
        (await hosts.start(stores, port=7, version=BEFORE_0_7 | {"newest_level": 8})).halt()
        brokers = [await hosts.start(stores, port=port), await hosts.start(stores, port=9)]
        for broker in brokers:
            await broker.blobs.put("data", b"x")
            assert broker.presence.agreed_level.level >= BASE_LEVEL


@on_virtual_time
async def test_placeholder_of_an_unregistered_broker_is_no_older_broker():
    stores = new_stores()
    async with machines() as hosts, asyncio.TaskGroup() as tasks:
        first = await hosts.start(stores)
        killed = await hosts.start(stores, version=BEFORE_0_7)
        killed.halt()
        starting = tasks.create_task(hosts.start(stores))
        await asyncio.sleep(1)
        await first.presence.unregister(killed.presence.own.node_id)
        assert (await starting).admission.generation_id == first.admission.generation_id

"""`--hold-format-level`. `make restores` tests the way back with the previous release itself."""

import asyncio
from contextlib import closing

import pytest

from tests.support.cluster.started_brokers import Cluster
from tests.support.kafka.single_broker import working_broker
from tests.support.next_level import pretend_next_level
from tests.support.virtual_time import on_virtual_time
from tidings.core.levels import NEWEST_LEVEL
from tidings.deployment.standalone import new_memory
from tidings.errors import InvalidRequest
from tidings.simulator.brokers.process import new_process_loop

HELD, NEXT_LEVEL = NEWEST_LEVEL, NEWEST_LEVEL + 1
HOLD = {"hold_format_level": HELD}


@pytest.fixture(autouse=True)
def next_version(monkeypatch):
    pretend_next_level(monkeypatch)


@on_virtual_time
async def test_single_broker_raises_the_level_only_without_the_hold():
    stores = new_memory()
    for options, level in ((HOLD, HELD), ({}, NEXT_LEVEL)):
        async with working_broker(stores, **options) as broker:
            await broker.log.create_topic(f"level-{level}")
            assert broker.log.state.level == level
    with pytest.raises(ExceptionGroup) as raised:
        async with working_broker(stores, **HOLD):
            await asyncio.sleep(1)
    assert raised.group_contains(InvalidRequest, match="cannot be lowered")


def test_one_broker_holds_the_level_of_a_cluster(monkeypatch):
    async def level_after_a_while(server):
        await asyncio.sleep(65)
        await server.broker.log.allocate_producer_id()
        return server.broker.log.state.level

    async def main():
        cluster = Cluster(monkeypatch)
        async with cluster.broker("a", HOLD):
            pass
        async with cluster.broker("b") as other:
            async with cluster.broker("a", HOLD):
                assert await level_after_a_while(other) == HELD
            assert await level_after_a_while(other) == NEXT_LEVEL

    with closing(new_process_loop()) as loop:
        loop.run_until_complete(main())

"""`--hold-format-level`. `make restores` tests the way back with the previous release itself."""

import asyncio
from contextlib import closing

import pytest

from tests.support.cluster.started_brokers import Cluster
from tests.support.kafka.copied_cluster import client_of
from tests.support.kafka.single_broker import working_broker
from tests.support.virtual_time import on_virtual_time
from tidings.client import admin
from tidings.client.configs import ConfigResourceType, change_configs
from tidings.client.errors import BrokerRefused
from tidings.core.levels import NEWEST_LEVEL
from tidings.deployment.standalone import new_memory
from tidings.errors import InvalidRequest
from tidings.inputs.config_type import InvalidConfig
from tidings.kafka.configs import held_format
from tidings.kafka.settings import BrokerSettings
from tidings.simulator.brokers.process import new_process_loop

HELD = NEWEST_LEVEL - 1
HOLD = {"hold_format_level": HELD}


@on_virtual_time
async def test_single_broker_raises_the_level_only_without_the_hold():
    stores = new_memory()
    for options, level in ((HOLD, HELD), ({}, NEWEST_LEVEL)):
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
            assert await level_after_a_while(other) == NEWEST_LEVEL

    with closing(new_process_loop()) as loop:
        loop.run_until_complete(main())


@on_virtual_time
async def test_config_that_the_previous_version_lacks_can_only_be_removed(monkeypatch):
    monkeypatch.setattr(held_format, "_PREVIOUS_CONFIGS", ("table.interval",))
    topic, new = (ConfigResourceType.TOPIC, "orders"), {"blob.linger.ms": "5"}
    async with working_broker(new_memory(), **HOLD) as broker:
        client = await client_of(broker)
        await admin.create_topic(
            client, "orders", 1, 1, {"table.interval": "5m", "segment.ms": "9"}
        )
        await change_configs(client, *topic, dict.fromkeys(new))
        for request in (
            admin.create_topic(client, "other", 1, 1, new),
            change_configs(client, *topic, new),
            change_configs(client, ConfigResourceType.BROKER, "", {"log.blob.linger.ms": "5"}),
        ):
            with pytest.raises(BrokerRefused, match="without --hold-format-level"):
                await request


@pytest.mark.parametrize(
    "formats", ["key:string", "key:windowed( string )", "value:schema(a@2)", "key:schema(a@2, B)"]
)
def test_record_format_that_the_previous_version_misreads_is_refused(formats):
    held = BrokerSettings(**HOLD)
    held_format.check_held(BrokerSettings(), {"record.formats": formats})
    held_format.check_held(held, {"record.formats": "key:schema(string), header.string:int"})
    with pytest.raises(InvalidConfig, match="does not support"):
        held_format.check_held(held, {"record.formats": formats})

"""The initial rebalance delay for clients that join a group before they have metadata."""

import asyncio

import pytest

from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.group_requests import join, serving
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.state import early_joiners
from tidings.kafka.state.early_joiners import INITIAL_DELAY_MS, EarlyJoiners


@pytest.mark.parametrize(
    ("software_names", "delay_ms"),
    [
        (["kafka-python"], INITIAL_DELAY_MS),
        (["librdkafka"], 0),
        (["kafka-python", "librdkafka"], 0),
    ],
)
@on_virtual_time
async def test_initial_rebalance_delay_depends_on_the_client_software(software_names, delay_ms):
    async with serving() as broker:
        for name in software_names:
            software = {"client_software_name": name, "client_software_version": "3.0"}
            await call(broker, "api_versions", 3, **software)
        loop = asyncio.get_running_loop()
        start_s = loop.time()
        assert (await join(broker, 3)).generation_id == 1
        assert (loop.time() - start_s) * 1000 == pytest.approx(delay_ms, abs=20)


def test_least_recent_client_is_evicted_at_the_limit(monkeypatch):
    monkeypatch.setattr(early_joiners, "CLIENTS_MAX", 2)
    joiners = EarlyJoiners()
    for client_id in "abac":
        joiners.note("host", client_id, "kafka-python")
    assert [name for name in "abc" if joiners.initial_delay_ms("host", name)] == ["a", "c"]
    assert not joiners.initial_delay_ms("other", "a")

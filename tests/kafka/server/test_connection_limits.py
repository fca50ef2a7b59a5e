"""`max.connections` and the related configs, changed on a running broker."""

import asyncio
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.connection_harness import (
    ConnectionHarness,
    frame,
    run_with_connection,
    settle,
)
from tidings.kafka.server.connections import ADMISSION_DELAY_S_MAX


async def alter(scene: ConnectionHarness, configs: dict[str, str]) -> Any:
    changes = [{"name": name, "config_operation": 0, "value": configs[name]} for name in configs]
    resource = {"resource_type": 4, "resource_name": "", "configs": changes}
    response = await call(scene.broker, "incremental_alter_configs", 1, resources=[resource])
    return response.responses[0]


@pytest.mark.parametrize(
    ("configs", "limit", "count"),
    [
        ({"max.connections": "3"}, "connections_max", 3),
        ({"max.connections.per.ip": "2"}, "per_ip", 2),
        (
            {"max.connections.per.ip": "0", "max.connections.per.ip.overrides": "HOST:4"},
            "per_ip",
            4,
        ),
        (
            {"max.connections.per.ip": "2", "max.connections.per.ip.overrides": "[::9]:4"},
            "per_ip",
            2,
        ),
    ],
)
def test_connections_above_a_limit_are_rejected_until_one_closes(configs, limit, count) -> None:
    async def scenario(scene: ConnectionHarness) -> None:
        host = scene.transport.get_extra_info("peername")[0]
        changes = {name: value.replace("HOST", host) for name, value in configs.items()}
        assert (await alter(scene, changes)).error_code is ErrorCode.none
        for _ in range(5):
            scene.connect()
        await settle()
        assert (scene.connections.count, scene.connections.refusals[limit]) == (count, 6 - count)
        scene.transport.close()
        await settle()
        scene.connect()
        assert scene.connections.count == count

    run_with_connection(scenario)


def test_connection_rate_limit_delays_and_then_rejects() -> None:
    async def scenario(scene: ConnectionHarness) -> None:
        await alter(scene, {"max.connection.creation.rate": "2"})
        await asyncio.sleep(5)
        transports = []
        for _ in range(30):
            connection, transport = scene.connect()
            connection.data_received(frame("api_versions", 0))
            transports.append(transport)
        await asyncio.sleep(0.1)
        assert sum(bool(transport.sent) for transport in transports) == 2
        await asyncio.sleep(2)
        assert sum(bool(transport.sent) for transport in transports) == 6
        assert scene.connections.refusals["rate"] == 30 - 2 * (1 + ADMISSION_DELAY_S_MAX)

    run_with_connection(scenario)


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("max.connections", "0", "lock out"),
        ("max.connections.per.ip", "0", "overrides"),
        ("max.connections.per.ip.overrides", "db.example:5", "IP address"),
        ("max.connections.per.ip.overrides", "10.0.0.1", "IP address"),
    ],
)
def test_invalid_connection_limit_is_rejected(name, value, message) -> None:
    async def scenario(scene: ConnectionHarness) -> None:
        result = await alter(scene, {name: value})
        assert (result.error_code, scene.broker.configs.changed) == (ErrorCode.invalid_request, {})
        assert message in result.error_message

    run_with_connection(scenario)


@pytest.mark.parametrize(("idle_s", "count"), [(-0.001, 1), (60, 0)])
def test_negative_idle_timeout_disables_idle_disconnects(idle_s: float, count: int) -> None:
    async def scenario(scene: ConnectionHarness) -> None:
        scene.connection.check_timeouts(10**6)
        await settle()
        assert scene.connections.count == count

    run_with_connection(scenario, idle_patience_s=idle_s)

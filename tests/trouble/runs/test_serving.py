"""Tests for `tidings serve --trouble`, a development broker with continuous trouble."""

import asyncio
import logging

import aiokafka
import pytest
from click.testing import CliRunner

from tidings.cli import main
from tidings.deployment.standalone import in_memory
from tidings.kafka.serve import serving
from tidings.kafka.server.listeners import open_listeners
from tidings.kafka.settings import BrokerSettings
from tidings.trouble.cluster.moments import At
from tidings.trouble.planning.plan import Plan
from tidings.trouble.planning.schedule import RATES
from tidings.trouble.runs.continuous_mode import EndlessTrouble

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 60.0


def test_served_trouble_has_no_event_limit(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO, "tidings.trouble")

    async def run() -> None:
        settings = BrokerSettings(port=0, shutdown_patience_s=0)
        async with (
            asyncio.timeout(WAIT_TIMEOUT_S),
            in_memory() as storage,
            serving(
                storage, settings, open_listeners(settings), between=EndlessTrouble(Plan(3))
            ) as running,
            aiokafka.AIOKafkaProducer(
                bootstrap_servers=f"127.0.0.1:{running.listening[0].advertised.port}"
            ) as producer,
        ):
            while trouble_count() <= 2 * RATES[At.PRODUCE].events_max:
                await producer.send_and_wait("orders", b"apples")

    def trouble_count() -> int:
        """Return the number of trouble events logged so far."""
        return sum(message.startswith("trouble: ") for message in caplog.messages)

    asyncio.run(run())


def test_trouble_option_is_rejected_in_cluster_mode() -> None:
    arguments = ["serve", "--trouble", "3", "--store", "postgresql://127.0.0.1/tidings"]
    result = CliRunner().invoke(main, arguments)
    assert "--trouble works only with a single broker" in result.output
    assert result.exit_code == 2

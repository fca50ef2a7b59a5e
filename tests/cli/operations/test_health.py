"""Tests for the commands that health checks and init containers run repeatedly."""

import socket

import pytest
from click.testing import CliRunner

from tidings.cli import main
from tidings.cli.operations import health
from tidings.errors import Unavailable

pytestmark = pytest.mark.real


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    return module_broker


def test_health_check_passes_repeatedly_and_changes_nothing(run, kafka) -> None:
    for _ in range(2):
        assert run("health").stdout == f"healthy: {kafka.bootstrap_servers} (1 broker)\n"
    assert run("topics", "list", "--json").stdout == "[]\n"


def test_health_check_times_out_on_unresponsive_broker() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        result = CliRunner().invoke(main, ["health", "-b", address, "--timeout", "50ms"])
    assert result.exit_code == 1
    assert "did not respond within 0.05 s" in result.stderr


def test_health_check_retries_only_with_wait(run, monkeypatch) -> None:
    probe, failures = health._probe, [Unavailable("starting")] * 2

    async def probe_starting_broker(*arguments):
        if failures:
            raise failures.pop()
        return await probe(*arguments)

    monkeypatch.setattr(health, "_probe", probe_starting_broker)
    assert "starting" in run("health", status=1).stderr
    assert '"healthy":true' in run("health", "--wait", "10m", "--json").stdout


def test_topic_is_created_and_deleted_idempotently(run) -> None:
    run("topics", "create", "news", "--if-not-exists", "--partitions", "2")
    repeated = run("topics", "create", "news", "--if-not-exists", "--partitions", "3")
    assert repeated.stdout == "news already exists\n"
    assert "has 2 partitions, not 3" in repeated.stderr
    run("topics", "create", "no spaces", "--if-not-exists", status=1)
    assert run("topics", "delete", "news", "--if-exists", "--yes").stdout == "deleted news\n"
    assert run("topics", "delete", "news", "--if-exists").stdout == "news does not exist\n"

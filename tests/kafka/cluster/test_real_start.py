"""Broker startup when the store is down or rejects the connection."""

import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.support.servers import databases
from tests.support.servers.skipping import start_or_skip

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 60.0


@pytest.fixture(scope="module")
def server() -> Iterator[databases.Server]:
    """A PostgreSQL server that tests can stop and start."""
    with start_or_skip(databases.postgres) as postgres:
        yield postgres


@contextmanager
def started_broker(store: str) -> Iterator["subprocess.Popen[str]"]:
    """Start a broker without waiting for it."""
    command = [sys.executable, "-m", "tidings", "serve", "--port", "0", "--store", store]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as broker:
        try:
            yield broker
        finally:
            broker.kill()


@contextmanager
def waiting_broker(server: databases.Server) -> Iterator["subprocess.Popen[str]"]:
    """Start a broker while its store is down; yield it once it logs that it is waiting."""
    server.kill()
    with started_broker(databases.postgres_url(server.address)) as broker:
        assert broker.stderr
        assert "is waiting for its stores: cannot connect to PostgreSQL" in broker.stderr.readline()
        yield broker


def test_broker_waits_for_an_unavailable_store(server: databases.Server) -> None:
    with waiting_broker(server) as broker:
        server.start()
        assert broker.stdout
        assert "listens on" in broker.stdout.readline()


def test_sigterm_stops_a_broker_waiting_for_its_store(server: databases.Server) -> None:
    with waiting_broker(server) as broker:
        broker.send_signal(signal.SIGTERM)
        assert broker.wait(WAIT_TIMEOUT_S) == 0
    server.start()


def test_missing_database_stops_the_broker_with_the_store_error(server: databases.Server) -> None:
    url = databases.postgres_url(server.address).replace("/postgres?", "/nowhere?")
    with started_broker(url) as broker:
        _, stderr = broker.communicate(timeout=WAIT_TIMEOUT_S)
        assert 'database "nowhere" does not exist' in stderr
        assert broker.returncode == 1

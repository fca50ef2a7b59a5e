"""Broker startup when the store is down or rejects the connection."""

import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import pytest

from tests.support.cluster.real_cluster import wait_until
from tests.support.servers import databases
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import start_or_skip

pytestmark = [pytest.mark.extended, pytest.mark.real]

WAIT_TIMEOUT_S = 60.0


@pytest.fixture(scope="module")
def server() -> Iterator[databases.Server]:
    """A PostgreSQL server that tests can stop and start."""
    with start_or_skip(databases.postgres) as postgres:
        yield postgres


@contextmanager
def started_broker(store: str, *options: str) -> Iterator[subprocess.Popen[str]]:
    """Start a broker without waiting for it."""
    command = [sys.executable, "-m", "tidings", "serve", "--port", "0", "--store", store]
    command += options
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as broker:
        try:
            yield broker
        finally:
            broker.kill()


@contextmanager
def waiting_broker(server: databases.Server, *options: str) -> Iterator[subprocess.Popen[str]]:
    """Start a broker while its store is down; yield it once it logs that it is waiting."""
    server.kill()
    with started_broker(databases.postgres_url(server.address), *options) as broker:
        assert broker.stderr
        assert "is waiting for its stores: cannot connect to PostgreSQL" in broker.stderr.readline()
        yield broker


def get(port: int, path: str) -> tuple[int, str]:
    """Return the status and body of a page; status 0 if there is no response."""
    try:
        with closing(HTTPConnection("127.0.0.1", port, timeout=WAIT_TIMEOUT_S)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
    except OSError:
        return 0, ""


def test_broker_waits_for_an_unavailable_store_and_stays_healthy(server: databases.Server) -> None:
    port = free_port()
    # The broker that is being replaced holds the port at first.
    with (
        socket.create_server(("127.0.0.1", port)) as predecessor,
        waiting_broker(server, "--metrics-port", str(port)) as broker,
    ):
        predecessor.close()
        wait_until(lambda: get(port, "/healthz")[0] == 200)
        for path in ("/readyz", "/servingz", "/metrics"):
            status, reason = get(port, path)
            assert status == 503
            assert "waiting for the stores: cannot connect to PostgreSQL" in reason
        server.start()
        assert broker.stdout
        assert "listens on" in broker.stdout.readline()
        wait_until(lambda: get(port, "/readyz")[0] == 200)
        server.kill()
        wait_until(lambda: get(port, "/readyz")[0] == 503)
        assert get(port, "/servingz") == get(port, "/healthz") == (200, "ok\n")
    server.start()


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

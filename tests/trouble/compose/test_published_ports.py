"""A suite reaches the test's services, but not the stack that its user is running."""

import socket
import sys
from contextlib import ExitStack
from functools import partial

import pytest

from tests.support.servers.ports import free_port
from tidings.errors import InvalidRequest
from tidings.system import fence
from tidings.system.process import Process
from tidings.trouble.compose.published_ports import PublishedPorts
from tidings.trouble.supervision.guards.protection import Protection


def connect(ports: PublishedPorts, server: socket.socket | int) -> int | None:
    port = server if isinstance(server, int) else server.getsockname()[1]
    script = f"import socket; socket.create_connection(('localhost', {port}))"
    process = ports.launch(partial(Process, [sys.executable, "-c", script], {}, None))
    try:
        return process.wait(120)
    finally:
        process.stop(0)


@pytest.fixture
def own_database():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server


@pytest.mark.skipif(sys.platform != "linux", reason="the fence needs Linux")
def test_suite_is_denied_only_the_ports_of_the_running_stack(own_database, capfd):
    ports = PublishedPorts(print)
    ports.claim(own_database.getsockname()[1], "DB_5432", pytest.fail)
    with socket.create_server(("127.0.0.1", 0)) as other:
        assert (connect(ports, own_database), connect(ports, other)) == (1, 0)
    assert "let the command read $DB_5432" in capfd.readouterr().out


@pytest.mark.skipif(sys.platform != "linux", reason="the fence needs Linux")
def test_service_on_the_host_is_guarded_except_at_the_published_ports(own_database):
    ports = PublishedPorts(print)
    protection = ports.protection = Protection()
    protection.guard_service = lambda target: not isinstance(target, fence.Server)
    port = free_port()
    with ExitStack() as stack:
        ports.claim(
            port,
            "DB_5432",
            lambda _: stack.enter_context(socket.create_server(("127.0.0.1", port))),
        )
        assert (connect(ports, own_database), connect(ports, port)) == (1, 0)


def test_suite_is_refused_beside_the_running_stack_without_a_fence(own_database, monkeypatch):
    monkeypatch.setattr(fence, "KERNEL_MIN", (999, 0))
    ports = PublishedPorts(print)
    assert connect(ports, own_database) == 0
    ports.claim(own_database.getsockname()[1], "DB_5432", pytest.fail)
    with pytest.raises(InvalidRequest, match="Stop the program that listens there"):
        connect(ports, own_database)

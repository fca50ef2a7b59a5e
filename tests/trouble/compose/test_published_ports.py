"""A suite reaches the test's services, but not the stack that its user is running."""

import socket
import sys
from functools import partial

import pytest

from tests.support.servers import document_stores
from tests.support.servers.skipping import start_or_skip
from tidings.errors import InvalidRequest
from tidings.system import fence
from tidings.system.process import Process
from tidings.trouble.compose.published_ports import PublishedPorts
from tidings.trouble.supervision.protection import Protection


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


@pytest.mark.extended
@pytest.mark.skipif(sys.platform != "linux", reason="the fence needs Linux")
def test_service_is_denied_a_database_that_the_file_lacks():
    ports = PublishedPorts(print)
    protection = ports.protection = Protection()
    with socket.create_server(("127.0.0.1", 0)) as other:
        assert (connect(ports, other), protection.denial) == (0, "")
    with start_or_skip(document_stores.redis) as server:
        assert connect(ports, int(server.address.rpartition(":")[2])) == 1
    assert "second --compose file" in protection.denial


def test_suite_is_refused_beside_the_running_stack_without_a_fence(own_database, monkeypatch):
    monkeypatch.setattr(fence, "KERNEL_MIN", (999, 0))
    ports = PublishedPorts(print)
    assert connect(ports, own_database) == 0
    ports.claim(own_database.getsockname()[1], "DB_5432", pytest.fail)
    with pytest.raises(InvalidRequest, match="Stop the program that listens there"):
        connect(ports, own_database)

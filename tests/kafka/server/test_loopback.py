"""A listener on 127.0.0.1 also serves ::1, and the two count as one address."""

import asyncio
import errno
import socket
import urllib.request
from contextlib import ExitStack

import pytest
from starlette.responses import PlainTextResponse

from tests.support.kafka.secure_broker import LOOPS, Authority, Client, secure_broker, with_timeout
from tests.support.servers.private_network import private_network
from tidings.kafka.server import listeners
from tidings.kafka.server.listeners import listen, listen_for_clients, open_listeners
from tidings.kafka.settings import BrokerSettings, ListenerSettings
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.system.local_ports import is_local
from tidings.system.loopback import sockets_of
from tidings.testing import broker
from tidings.web.lazy_server import serving

pytestmark = [
    pytest.mark.extended,
    pytest.mark.real,
    pytest.mark.skipif(not is_local("::1"), reason="this machine has no IPv6 loopback"),
]


def hosts_of(listening):
    return [bound.getsockname()[0] for bound in sockets_of(listening)]


async def advertised_hosts(port, tls=None):
    client = Client(*await asyncio.open_connection("::1", port, ssl=tls))
    metadata = await client.request("metadata", 1, topics=[])
    client.writer.transport.abort()
    return [node.host for node in metadata.brokers]


@pytest.mark.parametrize("loop_factory", LOOPS)
def test_client_on_ipv6_gets_the_ipv4_address_and_has_it_for_acls(tmp_path, loop_factory):
    authority = Authority(tmp_path)
    tls = authority.client_context()
    tls.check_hostname = False

    async def scenario():
        async with secure_broker(SecurityProtocol.SSL, tls=authority.settings()) as running:
            for name, context in (("", None), ("SSL", tls)):
                port = running.address_of(name).port
                assert await advertised_hosts(port, context) == ["127.0.0.1"]
            assert [peer.client.host for peer in running.request_peers] == ["127.0.0.1"] * 2

    with asyncio.Runner(loop_factory=loop_factory) as runner:
        runner.run(with_timeout(scenario()))


@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
def test_http_client_has_the_address_on_which_the_server_listens(host):
    async def application(scope, receive, send):
        await PlainTextResponse(scope["client"][0])(scope, receive, send)

    async def scenario():
        listening = listen_for_clients(host, 0)
        async with serving(listening, lambda: application):
            reader, writer = await asyncio.open_connection("::1", listening.getsockname()[1])
            writer.write(b"GET / HTTP/1.0\r\n\r\n")
            assert (await reader.read()).endswith(b"\n" + host.encode())
            writer.close()

    asyncio.run(with_timeout(scenario()))


def test_test_broker_serves_ipv6_across_resets_and_then_frees_the_port():
    with private_network():
        with broker() as kafka:
            for _ in range(2):
                assert asyncio.run(advertised_hosts(kafka.thread.port)) == ["127.0.0.1"]
                url = f"http://[::1]:{kafka.thread.registry_port()}/subjects"
                with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as page:
                    assert page.read() == b"[]"
                kafka.reset()
        listen("::1", kafka.thread.port).close()


def test_port_that_another_program_has_on_ipv6_gets_a_warning(caplog):
    with private_network(), listen("::1", 9092), listen_for_clients("127.0.0.1", 9092) as own:
        assert hosts_of(own) == ["127.0.0.1"]
    assert "another program listens on [::1]:9092" in caplog.text


def test_explicit_ipv6_listener_keeps_its_address(caplog):
    settings = BrokerSettings(port=9092, listeners=(ListenerSettings("SIX", "::1", 9092),))
    with private_network(), ExitStack() as stack:
        opened = [stack.enter_context(listener.socket) for listener in open_listeners(settings)]
        assert list(map(hosts_of, opened)) == [["127.0.0.1"], ["::1"]]
    assert not caplog.text


@pytest.mark.parametrize(
    ("code", "hosts"),
    [
        (errno.EAFNOSUPPORT, ["127.0.0.1"]),
        (errno.EADDRNOTAVAIL, ["127.0.0.1"]),
        (errno.EADDRINUSE, ["127.0.0.1", "::1"]),
    ],
)
def test_free_port_is_found_without_ipv6_and_after_a_collision(monkeypatch, caplog, code, hosts):
    errors = [OSError(code, "refused")]

    def fail_once(host, port) -> socket.socket:
        if host == "::1" and errors:
            raise errors.pop()
        return listen(host, port)

    monkeypatch.setattr(listeners, "listen", fail_once)
    with listen_for_clients("127.0.0.1", 0) as listening:
        assert (hosts_of(listening), caplog.text) == (hosts, "")

"""Tests for the ports on which a broker serves its HTTP services."""

import asyncio
import socket
from contextlib import ExitStack

import pytest
from starlette.responses import PlainTextResponse

from tidings.deployment.standalone import new_memory
from tidings.errors import InvalidRequest
from tidings.kafka.serve import serving
from tidings.kafka.server.listeners import open_listeners
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.web.parts import WebPart, listen_for, serving_parts
from tidings.web import supervision
from tidings.web.server import HttpServer

pytestmark = pytest.mark.real


def node_id_of(broker, _listeners):
    """Return a factory for an ASGI app that responds with the broker's node id."""
    return lambda: PlainTextResponse(f"node {broker.settings.node_id}")


def part(port: int = 0, **options) -> WebPart:
    return WebPart("page", "127.0.0.1", port, "--page-port", node_id_of, **options)


def test_each_part_serves_on_its_own_port() -> None:
    async def main() -> None:
        settings = BrokerSettings(node_id=7, port=0)
        parts = listen_for([part(), part()._replace(name="other")])
        async with (
            serving(new_memory(), settings, open_listeners(settings)) as running,
            serving_parts(parts, running.broker, running.listening) as addresses,
        ):
            assert list(addresses) == ["page", "other"]
            for address in addresses.values():
                reader, writer = await asyncio.open_connection(*address[:2])
                writer.write(b"GET / HTTP/1.0\r\n\r\n")
                assert (await reader.read()).endswith(b"node 7")
                writer.close()

    asyncio.run(main())


def test_busy_port_is_an_error_only_when_requested_explicitly() -> None:
    with ExitStack() as stack:
        occupied = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        port = occupied.getsockname()[1]
        (opened,) = listen_for([part(port, takes_any_port=True)])
        stack.enter_context(opened.socket)
        assert opened.socket.getsockname()[1] != port
        with pytest.raises(InvalidRequest, match="--page-port"):
            listen_for([part(), part(port)])


def test_failed_part_restarts_while_broker_keeps_running(monkeypatch) -> None:
    """The part's background task fails first, then its HTTP server."""
    monkeypatch.setattr(supervision, "RESTART_DELAY_S", 0)
    run_server, failures = HttpServer.run, []

    async def main() -> None:
        restarted = asyncio.Event()

        async def background(_broker, _address) -> None:
            if not failures:
                failures.append("background")
                raise RuntimeError("a bug")
            restarted.set()

        async def run(server, listening, tls) -> None:
            if "server" not in failures:
                failures.append("server")
                listening.close()
                raise RuntimeError("another bug")
            await run_server(server, listening, tls)

        monkeypatch.setattr(HttpServer, "run", run)
        settings = BrokerSettings(node_id=7, port=0)
        parts = listen_for([part(beside=background)])
        async with (
            serving(new_memory(), settings, open_listeners(settings)) as running,
            serving_parts(parts, running.broker, running.listening) as addresses,
        ):
            await restarted.wait()
            reader, writer = await asyncio.open_connection(*addresses["page"][:2])
            writer.write(b"GET / HTTP/1.0\r\n\r\n")
            assert (await reader.read()).endswith(b"node 7")
            writer.close()

    asyncio.run(main())
    assert failures == ["background", "server"]

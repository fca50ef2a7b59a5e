"""Tests for the relay between an application and its dependency."""

import asyncio
import math
import random
from contextlib import closing, suppress
from unittest.mock import Mock, patch

import pytest

from tests.support.trouble.forced_trouble import kind_named
from tidings.trouble.cluster.model import Cluster, Interruption
from tidings.trouble.cluster.moments import At
from tidings.trouble.cluster.scope import UNLIMITED
from tidings.trouble.kinds import dependencies
from tidings.trouble.relays import link
from tidings.trouble.relays.addresses import HOST, read_dependency
from tidings.trouble.relays.channel import Channel
from tidings.trouble.relays.deadlocks import postgres_message
from tidings.trouble.relays.relay import REPEATS_MAX, Relay


async def relay_requests(requests: list[bytes], kind=None) -> tuple[list, list, list, list]:
    """Send requests through the relay to an echo server, with trouble at the second moment.

    Return the executed requests, the responses, the moments and the interruptions.
    """
    executed, responses, moments, interruptions = [], [], [], []
    served = asyncio.Event()

    async def echo(reader, writer) -> None:
        with suppress(ConnectionError):
            while data := await reader.read(65536):
                executed.append(data)
                writer.write(data)
        writer.close()
        served.set()

    async def inject(call, moment) -> None:
        moments.append(moment.first)
        if kind is not None and moment.first == 2:
            await kind.apply(call)

    cluster = Cluster(UNLIMITED, print)
    cluster.interrupt = lambda how, _: interruptions.append(how)
    async with await asyncio.start_server(echo, HOST, 0) as server:
        dependency = read_dependency("DATABASE", str(server.sockets[0].getsockname()[1]))
        relay = Relay(cluster, dependency, inject, follows_delivery=False)
        reader, writer = await asyncio.open_connection(HOST, await relay.listen(0))
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            for request in requests:
                writer.write(request)
                responses.append(await reader.readexactly(len(request)))
        writer.close()
        await served.wait()
        relay.close()
    return executed, responses, moments, interruptions


@pytest.mark.parametrize(
    ("name", "variant", "executed", "responses", "interruptions"),
    [
        ("cut dependency", "executed: False", b"a", b"a", []),
        ("cut dependency", "executed: True", b"ab", b"a", []),
        ("killed application", "executed: False", b"a", b"a", [Interruption.KILL]),
        ("killed application", "executed: True", b"ab", b"a", [Interruption.KILL]),
        ("dependency outage", None, b"a", b"a", []),
        ("slow dependency", None, b"abc", b"abc", []),
        ("paused instance", None, b"abc", b"abc", [Interruption.PAUSE]),
    ],
)
def test_trouble_affects_one_request(name, variant, executed, responses, interruptions) -> None:
    result = asyncio.run(
        relay_requests([b"a", b"b", b"c"], kind_named(name, variant, At.DEPENDENCY))
    )
    assert (b"".join(result[0]), b"".join(result[1]), result[3]) == (
        executed,
        responses,
        interruptions,
    )


@pytest.mark.parametrize(("variant", "responses"), [("", []), ("logins work", [b"HELLO"])])
def test_outage_fails_all_work_but_may_spare_new_connections(variant, responses) -> None:
    async def echo(reader, writer) -> None:
        with suppress(ConnectionError), closing(writer):
            while data := await reader.read(65536):
                writer.write(data)

    async def inject(call, moment) -> None:
        if not moment.is_startup and not cluster.outages.kinds:
            await kind_named("dependency outage", variant).apply(call)

    async def converse(port, *requests):
        reader, writer = await asyncio.open_connection(HOST, port)
        received = []
        with suppress(asyncio.IncompleteReadError, ConnectionError), closing(writer):
            for request in requests:
                writer.write(request)
                received.append(await reader.readexactly(len(request)))
        return received

    async def main():
        async with await asyncio.start_server(echo, HOST, 0) as server:
            dependency = read_dependency("DATABASE", str(server.sockets[0].getsockname()[1]))
            with closing(Relay(cluster, dependency, inject, follows_delivery=False)) as relay:
                port = await relay.listen(0)
                assert await converse(port, b"HELLO") == [b"HELLO"]
                cluster.instances.working.add(0)
                assert await converse(port, b"INSERT") == []
                assert await converse(port, b"HELLO", b"INSERT") == responses
                assert await converse(port, b"UPDATE") == []

    cluster = Cluster(UNLIMITED, print)
    with patch.object(dependencies, "OUTAGE_S", math.inf):
        asyncio.run(main())


def test_repeated_polling_is_not_progress() -> None:
    moments = asyncio.run(relay_requests([b"poll"] * 20 + [b"work"]))[2]
    assert len(moments) == 1 + REPEATS_MAX + 1


def test_large_request_passes_unchanged() -> None:
    request = random.Random(1).randbytes(3_000_000)
    assert asyncio.run(relay_requests([request]))[1] == [request]


@pytest.mark.parametrize(
    ("statement", "timeout_s", "step"),
    [
        pytest.param(b"delete from outbox", 600, "BEGIN; delete from outbox", id="pipelined"),
        pytest.param(b"", 0.001, "BEGIN", id="client awaits the response"),
    ],
)
def test_step_of_a_begin_does_not_depend_on_packets(monkeypatch, statement, timeout_s, step):
    monkeypatch.setattr(link, "STATEMENT_TIMEOUT_S", timeout_s)
    begin = postgres_message(b"Q", b"BEGIN\0")
    rest = statement and postgres_message(b"Q", statement + b"\0")

    async def read() -> link.Link:
        client = asyncio.StreamReader()
        connection = link.Link(Channel(client, Mock()), Mock(), None, print)
        client.feed_data(postgres_message(b"", b"\0\3\0\0user\0shop\0\0"))
        await connection.read_request()
        client.feed_data(begin)
        asyncio.get_running_loop().call_soon(client.feed_data, rest)
        await connection.read_request()
        return connection

    connection = asyncio.run(read())
    assert (connection.shape.key, connection.request) == (step, begin + rest)

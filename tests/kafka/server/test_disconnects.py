"""Real sockets that clients close early, or that a forked process keeps open."""

import asyncio
import fcntl
import multiprocessing
import socket
import struct
import termios
import time
from collections.abc import Callable, Coroutine, Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import request_frame
from tests.support.servers.private_network import private_network
from tidings.deployment.standalone import new_memory
from tidings.engine.log import Log
from tidings.kafka import serve
from tidings.kafka.server.connections import CLOSED_AT_ONCE
from tidings.kafka.server.listeners import Listening, open_listeners
from tidings.kafka.settings import BrokerSettings
from tidings.system.event_loop import loop_factory
from tidings.types import TopicPartition

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 60.0
REQUEST_COUNT = 200
"""More requests than a connection can queue."""

PARTITION = TopicPartition("a", 0)


@pytest.fixture(params=["asyncio", "uvloop"])
def run_on_loop(request: pytest.FixtureRequest) -> Callable[[Coroutine[Any, Any, None]], None]:
    """Run a scenario on one of the two event loops that brokers use."""
    factory = asyncio.new_event_loop if request.param == "asyncio" else loop_factory()

    def run(coroutine: Coroutine[Any, Any, None]) -> None:
        with asyncio.Runner(loop_factory=factory) as runner:
            runner.run(coroutine)

    return run


@pytest.fixture
def listeners() -> Iterator[Sequence[Listening]]:
    opened = open_listeners(BrokerSettings(port=0))
    yield opened
    opened[0].socket.close()


def with_size_prefix(frame: bytes) -> bytes:
    return len(frame).to_bytes(4, "big") + frame


def produce(acks: int) -> bytes:
    partition = {"index": 0, "records": batch_of([SampleRecord(value=b"1")])}
    topics = [{"name": "a", "partition_data": [partition]}]
    return with_size_prefix(
        request_frame("produce", 9, {"acks": acks, "timeout": 30_000, "topic_data": topics})
    )


def wait_until_arrived(client: socket.socket) -> None:
    """Wait until the peer's kernel has received all sent bytes."""
    unacknowledged = b"unknown"
    while any(unacknowledged):
        unacknowledged = fcntl.ioctl(client, termios.TIOCOUTQ, bytes(4))


async def wait_for_end_offset(log: Log, count: int) -> None:
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        with log.watch([PARTITION]) as watch:
            while log.state.end_offset(PARTITION) < count:
                await watch.wait()


@pytest.mark.parametrize("acks", [0, -1])
def test_requests_run_if_the_client_closes_without_reading(
    acks: int, run_on_loop: Callable[..., None], listeners: Sequence[Listening]
) -> None:
    async def main() -> None:
        async with serve.serving(new_memory(), BrokerSettings(), listeners) as server:
            log = server.broker.log
            await log.create_topic("a", 1)
            with socket.create_connection(listeners[0].address) as client:
                client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                for number in range(REQUEST_COUNT):
                    client.sendall(produce(acks))
                    if number % 20 == 0:
                        # Let the broker start responding.
                        await asyncio.sleep(0)
                wait_until_arrived(client)
            await wait_for_end_offset(log, REQUEST_COUNT)

    run_on_loop(main())


def test_half_closed_client_gets_all_responses(
    run_on_loop: Callable[..., None], listeners: Sequence[Listening]
) -> None:
    async def main() -> None:
        async with serve.serving(new_memory(), BrokerSettings(), listeners) as server:
            await server.broker.log.create_topic("a", 1)
            reader, client = await asyncio.open_connection(*listeners[0].address)
            client.write(produce(-1) * REQUEST_COUNT)
            client.write_eof()
            async with asyncio.timeout(WAIT_TIMEOUT_S):
                received = await reader.read()
            client.close()
            size = 4 + int.from_bytes(received[:4], "big")
            assert len(received) == REQUEST_COUNT * size, (
                "expected one equally sized response per request"
            )

    run_on_loop(main())


def test_mass_disconnect_is_handled_over_several_loop_iterations(
    run_on_loop: Callable[..., None], listeners: Sequence[Listening]
) -> None:
    async def main() -> None:
        async with (
            serve.serving(new_memory(), BrokerSettings(), listeners) as server,
            asyncio.timeout(WAIT_TIMEOUT_S),
        ):
            clients = []
            for _ in range(4 * CLOSED_AT_ONCE):
                clients.append(socket.create_connection(listeners[0].address))
                while server.connections.count < len(clients):  # noqa: ASYNC110 -- no event
                    await asyncio.sleep(0)
            for client in clients:
                client.close()
            counts = [len(clients)]
            while counts[-1]:
                await asyncio.sleep(0)
                counts.append(server.connections.count)
            assert max(before - after for before, after in pairwise(counts)) <= 2 * CLOSED_AT_ONCE

    run_on_loop(main())


def test_requests_received_before_shutdown_are_executed(
    run_on_loop: Callable[..., None], listeners: Sequence[Listening]
) -> None:
    async def main() -> None:
        settings = BrokerSettings(shutdown_patience_s=WAIT_TIMEOUT_S)
        async with serve.serving(new_memory(), settings, listeners) as server:
            log = server.broker.log
            await log.create_topic("a", 1)
            for _ in range(40):
                with socket.create_connection(listeners[0].address) as client:
                    client.sendall(produce(0))
        assert log.state.end_offset(PARTITION) == 40

    run_on_loop(main())


def test_health_checks_with_tcp_reset_leak_no_file_descriptors(
    run_on_loop: Callable[..., None],
    listeners: Sequence[Listening],
    caplog: pytest.LogCaptureFixture,
) -> None:
    def open_files() -> int:
        return len(list(Path("/dev/fd").iterdir()))

    async def main() -> None:
        async with serve.serving(new_memory(), BrokerSettings(), listeners) as server:
            await server.broker.log.barrier()
            before = open_files()
            for _ in range(50):
                with socket.create_connection(listeners[0].address) as check:
                    reset = struct.pack("ii", 1, 0)
                    check.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, reset)
            reader, last = await asyncio.open_connection(*listeners[0].address)
            last.write(with_size_prefix(request_frame("api_versions", 2, {})))
            assert await reader.read(4)
            last.close()
            await last.wait_closed()
            assert open_files() <= before + 1

    run_on_loop(main())
    assert "Traceback" not in caplog.text
    assert not [record for record in caplog.records if record.exc_info]


def test_close_reaches_the_client_despite_a_forked_socket_copy(
    run_on_loop: Callable[..., None], listeners: Sequence[Listening]
) -> None:
    async def main() -> None:
        async with serve.serving(new_memory(), BrokerSettings(), listeners) as server:
            await server.broker.log.barrier()
            reader, client = await asyncio.open_connection(*listeners[0].address)
            client.write(with_size_prefix(request_frame("api_versions", 2, {})))
            assert await reader.read(4)
            worker = multiprocessing.get_context("fork").Process(target=time.sleep, args=(60,))
            worker.start()
            try:
                client.write(b"\xff\xff\xff\xff")
                async with asyncio.timeout(WAIT_TIMEOUT_S / 2):
                    await reader.read()
            finally:
                worker.kill()
                worker.join()
                client.close()

    run_on_loop(main())


@pytest.mark.extended
@private_network()
def test_ipv6_wildcard_listener_accepts_ipv4() -> None:
    try:
        (listener,) = open_listeners(BrokerSettings(host="::", port=0))
    except Exception:  # noqa: BLE001 -- any failure means that IPv6 is unavailable
        pytest.skip("IPv6 is not available")
    with listener.socket, socket.create_connection(("127.0.0.1", listener.address.port)) as client:
        assert client.getpeername()[0] == "127.0.0.1"

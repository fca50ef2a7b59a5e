"""The PostgreSQL stores on a server whose round trips take much of the timeout."""

import asyncio
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from functools import partial
from random import Random

import pytest

from tests.support.servers import databases
from tests.support.servers.relay import CHUNK_BYTES, Connection, Relay
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.real_loop import run_real
from tests.support.stores.remote_stores import (
    LONG_TIMEOUT_S,
    append_with_retries,
    fill_first,
    new_journal,
    postgres_stores,
    read,
    with_retries,
)
from tidings.deployment.shared import open_shared
from tidings.errors import Unavailable
from tidings.stores import postgres
from tidings.stores.postgres.bootstrap import ORDER_CONNECTIONS_MAX
from tidings.stores.postgres.pool import ATTEMPTS_MAX

pytestmark = [pytest.mark.extended, pytest.mark.real]

TIMEOUT_S = 0.5

ROUND_TRIP_S = 0.3
"""One round trip fits into the timeout, but two do not."""


class Network(Relay):
    """A relay whose new connections can begin late, as after the round trips of TLS, or never."""

    handshake_s = 0.0

    async def carry(self, connection: Connection) -> None:
        await asyncio.sleep(self.handshake_s)
        await super().carry(connection)


@pytest.fixture(scope="module")
def server() -> Iterator[databases.Server]:
    with start_or_skip(databases.postgres) as started:
        yield started


@pytest.mark.parametrize("has_pooler", [False, True])
def test_calls_succeed_after_all_connections_were_closed(server, *, has_pooler) -> None:
    async def main(address: str) -> None:
        async with (
            Network(address).listening() as network,
            postgres_stores(network.address, 1, timeout_s=TIMEOUT_S) as (stores,),
        ):
            await fill_first(stores.order)
            network.round_trip_s, network.handshake_s = ROUND_TRIP_S, 3 * TIMEOUT_S
            network.close_connections()
            await append_with_retries(stores.order, 1)
            assert await read(stores.order) == [b"0", b"1"]

    pooler = lambda: databases.pgbouncer(server.address, size=10, mode="transaction")  # noqa: E731
    with start_or_skip(pooler) if has_pooler else nullcontext(server) as entrance:
        run_real(main(entrance.address))


def test_broker_opens_its_stores_although_a_connection_outlasts_its_call(
    server, monkeypatch
) -> None:
    timeouts = {"order_timeout_s": TIMEOUT_S, "blob_timeout_s": TIMEOUT_S}
    monkeypatch.setattr(postgres, "open_postgres", partial(postgres.open_postgres, **timeouts))

    async def main() -> None:
        async with Network(server.address, round_trip_s=ROUND_TRIP_S / 3).listening() as network:
            url = databases.postgres_url(network.address)
            async with open_shared(url, url) as storage:
                assert storage.cluster_id

    run_real(main())


async def try_to_read(stores) -> None:
    with suppress(Unavailable):
        await stores.order.read_cell("cell")


@pytest.mark.parametrize("handshake_s", [0.0, 3 * TIMEOUT_S])
def test_dead_handshakes_end_once_a_younger_one_has_completed(server, handshake_s) -> None:
    """As after a silent failover, in which the connection for notifications is back first."""

    async def main() -> None:
        async with Network(server.address).listening() as network, patient(network) as stores:
            pool = stores.order._connections.pool
            network.handshake_s = 3600
            network.close_connections()
            opened_before = network.connection_count
            while network.connection_count - opened_before < 2 * ATTEMPTS_MAX:
                async with asyncio.TaskGroup() as tasks:
                    for _ in range(ORDER_CONNECTIONS_MAX):
                        tasks.create_task(try_to_read(stores))
                assert len(pool._attempts) <= ATTEMPTS_MAX + 1
            dead = list(pool._attempts)
            assert dead
            network.handshake_s = handshake_s
            assert await with_retries(lambda: stores.order.read_cell("cell")) is None
            await asyncio.wait(dead)  # noqa: TID251 -- the order does not matter

    run_real(main())


def patient(network: Relay, timeout_s: float = TIMEOUT_S):
    """Open stores whose handshakes never time out by themselves."""
    url = f"{databases.postgres_url(network.address)}&connect_timeout=3600"
    timeouts = {"order_timeout_s": timeout_s, "blob_timeout_s": timeout_s}
    return postgres.open_postgres(url, Random(1), new_journal(), **timeouts)


class CountingRelay(Relay):
    """Counts round trips, as the requests that follow a response."""

    round_trip_count = 0

    async def carry(self, connection: Connection) -> None:
        is_answered = True

        async def forward(source, sink, *, is_request: bool) -> None:
            nonlocal is_answered
            while data := await source.read(CHUNK_BYTES):
                self.round_trip_count += is_request and is_answered
                is_answered = not is_request
                sink.write(data)
            raise EOFError

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(forward(connection.requests, connection.server, is_request=True))
            tasks.create_task(forward(connection.responses, connection.client, is_request=False))


@pytest.mark.parametrize("has_pooler", [False, True])
def test_call_takes_one_round_trip(server, *, has_pooler) -> None:
    async def main(address: str) -> None:
        async with (
            CountingRelay(address).listening() as network,
            patient(network, LONG_TIMEOUT_S) as stores,
        ):
            # The first use of a statement on each connection takes another one.
            for _ in range(2 * ORDER_CONNECTIONS_MAX):
                before = network.round_trip_count
                assert await stores.order.read_cell("cell") is None
                read_count = network.round_trip_count - before
            for number in range(2 * ORDER_CONNECTIONS_MAX):
                before = network.round_trip_count
                assert await stores.order.swap_cell(f"cell {number}", None, b"value")
                write_count = network.round_trip_count - before
            assert (read_count, write_count) == (1, 1)

    pooler = lambda: databases.pgbouncer(server.address, size=10, mode="transaction")  # noqa: E731
    with start_or_skip(pooler) if has_pooler else nullcontext(server) as entrance:
        run_real(main(entrance.address))


def test_restart_checks_both_stores_over_one_connection(server) -> None:
    async def main() -> None:
        async with CountingRelay(server.address).listening() as network:
            url = databases.postgres_url(network.address)
            for _ in range(2):
                network.connection_count = network.round_trip_count = 0
                async with open_shared(url, url) as storage:
                    assert storage.admission.generation_id
            assert network.connection_count == 1
            assert network.round_trip_count <= 16

    run_real(main())


def test_busy_blob_store_leaves_connections_to_the_order_store(server) -> None:
    async def main() -> None:
        async with (
            Relay(server.address).listening() as network,
            patient(network, LONG_TIMEOUT_S) as stores,
        ):
            pool, release = stores.order._connections.pool, asyncio.Event()
            held: list[object] = []

            async def hold(session) -> None:
                held.append(session)
                await release.wait()

            async with asyncio.TaskGroup() as tasks:
                for _ in range(2):
                    tasks.create_task(stores.blobs._connections.read(hold))
                while len(held) < 2:  # noqa: ASYNC110 -- no event to await
                    await asyncio.sleep(0.01)
                assert len(pool._idle) >= ORDER_CONNECTIONS_MAX
                release.set()

    run_real(main())

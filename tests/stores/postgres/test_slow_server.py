"""The PostgreSQL stores on a server whose round trips take much of the timeout."""

import asyncio
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from functools import partial

import pytest

from tests.support.servers import databases
from tests.support.servers.relay import Connection, Relay
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.real_loop import run_real
from tests.support.stores.remote_stores import (
    append_with_retries,
    fill_first,
    postgres_stores,
    read,
    with_retries,
)
from tidings.deployment.shared import open_shared
from tidings.errors import Unavailable
from tidings.stores import postgres
from tidings.stores.postgres.bootstrap import ORDER_CONNECTIONS_MAX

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


def test_hung_handshakes_do_not_keep_the_pool_from_reconnecting(server) -> None:
    async def try_to_read(stores) -> None:
        with suppress(Unavailable):
            await stores.order.read_cell("cell")

    async def main() -> None:
        async with (
            Network(server.address).listening() as network,
            postgres_stores(network.address, 1, timeout_s=TIMEOUT_S) as (stores,),
        ):
            network.handshake_s = 3600
            async with asyncio.TaskGroup() as tasks:
                for _ in range(2 * ORDER_CONNECTIONS_MAX):
                    tasks.create_task(try_to_read(stores))
            openings = stores.order._connections._openings
            oldest = next(iter(openings))
            network.handshake_s = 0.0
            assert await with_retries(lambda: stores.order.read_cell("cell")) is None
            assert not oldest.done()

    run_real(main())

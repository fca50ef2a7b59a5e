"""What the PostgreSQL stores ask of a pooler, and reads that a proxy sends to a replica."""

import re

import asyncpg
import pytest

from tests.support.servers import databases
from tests.support.servers.relay import Relay
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.real_loop import run_real
from tests.support.stores.remote_stores import fill_first, postgres_stores, read
from tidings.errors import Unavailable
from tidings.stores.postgres.servers import Opened
from tidings.stores.postgres.statements import TO_PRIMARY

pytestmark = [pytest.mark.extended, pytest.mark.real]


@pytest.fixture(scope="module")
def server():
    with start_or_skip(databases.postgres) as started:
        yield started


def test_transaction_pooler_sends_the_server_no_notify_and_no_encoding(server):
    sent = bytearray()

    async def main():
        relay = Relay(server.address, alter=lambda data: sent.extend(data) or data)
        async with relay.listening():
            with start_or_skip(lambda: databases.pgbouncer(relay.address)) as pooler:
                async with postgres_stores(pooler.address, 1) as (stores,):
                    sent.clear()
                    await fill_first(stores.order)
                    assert await read(stores.order) == [b"0"]

    run_real(main())
    assert b"INSERT INTO tidings.slot" in sent
    assert b"pg_notify" not in sent
    assert b"SET client_encoding" not in sent
    queries = re.findall(rb"P\0\0..\w*\0([^\0]+)", sent, re.DOTALL)
    assert {query.startswith(TO_PRIMARY.encode()) for query in queries} == {True}


def test_read_that_reaches_a_lagging_replica_fails_and_can_be_repeated(server):
    async def main(replica):
        async def connect():
            url = databases.postgres_url(replica.address)
            return await asyncpg.connect(url, statement_cache_size=0)

        administrator = await connect()
        await administrator.execute("SELECT pg_wal_replay_pause()")
        await administrator.close()
        async with postgres_stores(server.address, 1) as (stores,):
            order, blobs = stores.order, stores.blobs
            await fill_first(order)
            await order.swap_cell("cell", None, b"value")
            await blobs.put("blob", b"data")
            connections = order._connections
            for call, expected in [
                (lambda: order.read(0, 1), [b"0"]),
                (lambda: order.read_cell("cell"), b"value"),
                (lambda: blobs.get("blob"), b"data"),
                (lambda: blobs.get_range("blob", 1, 2), b"at"),
                (blobs.is_empty, False),
                (lambda: connections.read(lambda session: session.progress_of(1)), (False, False)),
            ]:
                # As behind a proxy that had sent the connection's first query to the primary.
                connections.pool.close_idle()
                connections.pool.adopt(Opened(await connect(), 0, True, {}, 0, 0))
                with pytest.raises(Unavailable, match="a replica has responded"):
                    await call()
                assert await call() == expected

    async def create_tables():
        async with postgres_stores(server.address, 1):
            pass

    run_real(create_tables())
    with start_or_skip(lambda: databases.postgres_replica(server)) as replica:
        run_real(main(replica))

"""The PostgreSQL stores during a failover to a replica."""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from functools import partial

import asyncpg
import pytest

from tests.support.servers import databases
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.real_loop import run_real
from tests.support.stores.remote_stores import (
    append_until_settled,
    append_with_retries,
    fill_first,
    postgres_stores,
    read,
    with_retries,
)
from tidings.errors import Unavailable
from tidings.ports import Appended, Occupied, Unsettled
from tidings.stores.postgres.bootstrap import BLOB_CONNECTIONS_MAX, ORDER_CONNECTIONS_MAX
from tidings.types import Slot

pytestmark = [pytest.mark.extended, pytest.mark.real]

Pair = tuple[databases.Server, databases.Server]


@pytest.fixture
def pair() -> Iterator[Pair]:
    """A primary and a caught-up replica."""
    with (
        start_or_skip(databases.postgres) as primary,
        start_or_skip(lambda: databases.postgres_replica(primary)) as replica,
    ):
        yield primary, replica


def host_list(servers: Pair) -> str:
    return ",".join(server.address for server in servers)


async def fetch_value(server: databases.Server, query: str) -> object:
    connection = await asyncpg.connect(databases.postgres_url(server.address))
    try:
        return await connection.fetchval(query)
    finally:
        await connection.close()


async def wait_until(server: databases.Server, query: str) -> None:
    """Wait until a query returns true."""
    while not await fetch_value(server, query):  # noqa: ASYNC110 -- no event to await
        await asyncio.sleep(0.01)


async def wait_for_replica(pair: Pair) -> None:
    """Wait until the replica has caught up."""
    position = await fetch_value(pair[0], "SELECT pg_current_wal_lsn()::text")
    await wait_until(pair[1], f"SELECT pg_last_wal_replay_lsn() >= '{position}'")


def test_client_fails_over_from_hung_primary_to_promoted_replica(pair: Pair) -> None:
    async def main() -> None:
        primary, replica = pair
        async with postgres_stores(host_list(pair), 1, timeout_s=2.0) as (stores,):
            await fill_first(stores.order)
            await wait_for_replica(pair)
            primary.pause()
            try:
                await fetch_value(replica, "SELECT pg_promote()")
                for slot in range(1, 9):
                    assert await append_with_retries(stores.order, slot) in (
                        Appended(),
                        Occupied(b"%d" % slot),
                    )
                    await with_retries(partial(stores.blobs.put, f"{slot}", b"data"))
                # A new client also finds the promoted replica.
                async with postgres_stores(host_list(pair), 1):
                    pass
            finally:
                primary.resume()

    run_real(main())


def test_old_primary_is_not_used_after_it_restarts(pair: Pair) -> None:
    async def main() -> None:
        primary, replica = pair
        async with postgres_stores(host_list(pair), 1, timeout_s=2.0) as (stores,):
            await fill_first(stores.order)
            await wait_for_replica(pair)
            primary.kill()
            await fetch_value(replica, "SELECT pg_promote()")
            assert await append_with_retries(stores.order, 1) == Appended()
            primary.start()
            # Force a reconnect. Both old and new clients must choose the promoted replica.
            await fetch_value(
                replica,
                "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity"
                " WHERE application_name = 'tidings'",
            )
            assert await append_with_retries(stores.order, 2) in (Appended(), Occupied(b"2"))
            async with postgres_stores(host_list(pair), 1):
                pass
            replica.kill()
            with pytest.raises(Unavailable, match="was replaced"):
                await append_until_settled(stores.order, Slot(3), b"3")
            assert await fetch_value(primary, "SELECT max(end_slot) FROM tidings.journal") == 1

    run_real(main())


def test_lost_synchronous_replica_bounds_connections_and_hides_unreplicated_writes(
    pair: Pair,
) -> None:
    async def main() -> None:
        primary, replica = pair
        async with postgres_stores(primary.address, 2, timeout_s=0.5) as clients:
            await fill_first(clients[0].order)
            await fetch_value(primary, "ALTER SYSTEM SET synchronous_standby_names = '*'")
            await fetch_value(primary, "SELECT pg_reload_conf()")
            await wait_until(primary, "SELECT sync_state = 'sync' FROM pg_stat_replication")
            replica.kill()
            await wait_until(primary, "SELECT count(*) = 0 FROM pg_stat_replication")

            async def keep_writing(number: int) -> None:
                stores = clients[number % 2]
                for attempt in range(6):
                    with pytest.raises(Unavailable):
                        await stores.blobs.put(f"{number} {attempt}", b"data")
                    with suppress(Unavailable):
                        assert isinstance(await stores.order.append(Slot(1), b"1"), Unsettled)

            async with asyncio.TaskGroup() as tasks:
                for number in range(8):
                    tasks.create_task(keep_writing(number))
            processes = await fetch_value(
                primary, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'tidings'"
            )
            assert processes <= len(clients) * (ORDER_CONNECTIONS_MAX + BLOB_CONNECTIONS_MAX)
            assert await read(clients[1].order) == [b"0"]
            assert await with_retries(lambda: clients[1].blobs.get("0 0")) is None

            replica.start()
            # An append that waited for the row does not learn what filled the slot.
            outcome = await append_with_retries(clients[0].order, 1)
            assert outcome in (Appended(), Occupied(b"1"), Occupied())
            assert await read(clients[1].order) == [b"0", b"1"]

    run_real(main())

"""The PostgreSQL order and blob stores, tested against a real server."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from itertools import count
from random import Random
from typing import Any

import asyncpg
import pytest

from tests.support.servers import databases
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.real_loop import run_real
from tests.support.stores.remote_stores import (
    LONG_TIMEOUT_S,
    NotificationRecorder,
    append_until_settled,
    append_with_retries,
    fill_first,
    new_journal,
    postgres_blobs,
    postgres_order,
    postgres_stores,
    read,
    with_retries,
)
from tests.support.stores.server_faults import (
    TIMEOUT_S,
    FaultyBlobStore,
    FaultyOrderStore,
    with_faults,
)
from tidings.errors import Corrupt, Indeterminate, InvalidRequest, TidingsError, Unavailable
from tidings.ports import (
    Appended,
    BlobsLost,
    Occupied,
    Trimmed,
    Unsettled,
    append_with_blobs,
)
from tidings.stores.postgres import open_postgres
from tidings.stores.postgres.address import PostgresAddress, check_default_user
from tidings.stores.postgres.connections import Connections, Session
from tidings.stores.postgres.order import READ_SLOTS_MAX, TRIM_STEP_SLOTS
from tidings.stores.postgres.pool import Pool
from tidings.stores.postgres.schema import MIGRATIONS
from tidings.stores.postgres.servers import Servers
from tidings.stores.space import StoreFull
from tidings.testing.contract import blob_store_checks, order_store_checks
from tidings.testing.contract.order_assertions import fill
from tidings.trouble.databases.postgres.session import Session as TroubleSession
from tidings.types import Slot

pytestmark = pytest.mark.real

ORDER_CHECKS = order_store_checks()
BLOB_CHECKS = blob_store_checks()


@pytest.fixture(scope="module")
def postgres_server() -> Iterator[databases.Server]:
    """A healthy PostgreSQL server."""
    with start_or_skip(databases.postgres) as server:
        yield server


@pytest.mark.extended
@pytest.mark.parametrize("name", ORDER_CHECKS)
def test_order_store_passes_contract_check(name: str, postgres_server: databases.Server) -> None:
    run_real(ORDER_CHECKS[name](postgres_order(postgres_server.address)))


@pytest.mark.extended
@pytest.mark.parametrize("name", BLOB_CHECKS)
def test_blob_store_passes_contract_check(name: str, postgres_server: databases.Server) -> None:
    run_real(BLOB_CHECKS[name](postgres_blobs(postgres_server.address)))


# Faults -------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def restartable_server() -> Iterator[databases.Server]:
    """A PostgreSQL server that tests may kill and pause."""
    with start_or_skip(databases.postgres) as server:
        yield server


@pytest.mark.extended
@pytest.mark.parametrize("name", [name for name in ORDER_CHECKS if name.endswith("linearizable")])
def test_order_store_is_linearizable_under_kills_and_pauses(
    name: str, restartable_server: databases.Server
) -> None:
    store_factory, faults = with_faults(
        postgres_order(restartable_server.address, TIMEOUT_S),
        FaultyOrderStore,
        restartable_server,
    )
    run_real(ORDER_CHECKS[name](store_factory))
    assert faults


@pytest.mark.extended
@pytest.mark.parametrize("name", [name for name in BLOB_CHECKS if name.endswith("linearizable")])
def test_blob_store_is_linearizable_under_kills_and_pauses(
    name: str, restartable_server: databases.Server
) -> None:
    store_factory, faults = with_faults(
        postgres_blobs(restartable_server.address, TIMEOUT_S), FaultyBlobStore, restartable_server
    )
    run_real(BLOB_CHECKS[name](store_factory))
    assert faults


@pytest.mark.extended
def test_append_to_hung_server_is_unsettled_and_can_be_retried(
    restartable_server: databases.Server,
) -> None:
    async def main() -> None:
        async with postgres_stores(restartable_server.address, 1, timeout_s=0.2) as (stores,):
            await fill_first(stores.order)
            restartable_server.pause()
            try:
                assert isinstance(await stores.order.append(Slot(1), b"b"), Unsettled)
                with pytest.raises(Unavailable):
                    await stores.order.read(Slot(0), 1)
                with pytest.raises(Unavailable):
                    await stores.blobs.get("x")
            finally:
                restartable_server.resume()
            # On a busy machine, a new connection can take longer than the short timeout.
            outcome = await with_retries(lambda: append_until_settled(stores.order, Slot(1), b"b"))
            assert outcome in (Appended(), Occupied(b"b"))

    run_real(main())


@pytest.mark.extended
def test_stores_are_unavailable_while_server_is_down_then_reconnect(
    restartable_server: databases.Server,
) -> None:
    async def main() -> None:
        async with postgres_stores(restartable_server.address, 1) as (stores,):
            assert await stores.order.append(Slot(0), b"a") == Appended()
            restartable_server.kill()
            # Pooled connections are found to be broken only when they are used.
            with pytest.raises(Unavailable):
                await append_until_settled(stores.order, Slot(1), b"b")
            with pytest.raises(Unavailable):
                await stores.order.swap_cell("x", None, b"1")
            with pytest.raises(Unavailable):
                await stores.blobs.put("x", b"1")
            restartable_server.start()
            assert await stores.order.read(Slot(0), 9) == [b"a"]
            assert await stores.order.append(Slot(1), b"b") == Appended()

    run_real(main())


@pytest.mark.extended
@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (asyncpg.AdminShutdownError, Indeterminate),
        (asyncpg.CrashShutdownError, Indeterminate),
        (asyncpg.InternalServerError, Indeterminate),
        (asyncpg.StatementCompletionUnknownError, Indeterminate),
        (asyncpg.ConnectionDoesNotExistError, Indeterminate),
        (asyncpg.InterfaceError, Indeterminate),
        (asyncpg.InternalClientError, Indeterminate),
        (ConnectionResetError, Indeterminate),
        (asyncpg.DiskFullError, StoreFull),
        (asyncpg.ReadOnlySQLTransactionError, Unavailable),
        (asyncpg.SerializationError, Unavailable),
        (asyncpg.QueryCanceledError, Indeterminate),
    ],
)
def test_write_error_is_definite_only_if_statement_was_not_applied(
    error: type[Exception], expected: type[TidingsError], postgres_server: databases.Server
) -> None:
    async def fail(_session: Session) -> None:
        raise error("a reason")

    async def main() -> None:
        async with pool(postgres_server.address) as connections:
            for _ in range(2):  # This would use up the pool if a failure kept its permit.
                with pytest.raises(expected):
                    await connections.write(fail)
                with pytest.raises(Unavailable):
                    await connections.read(fail)
            assert await connections.write(lambda session: session.fetch("SELECT 1"))

    run_real(main())


@pytest.mark.extended
def test_fatal_error_is_indeterminate(
    postgres_server: databases.Server,
) -> None:
    async def fail(_session: Session) -> None:
        error = asyncpg.TooManyConnectionsError("a reason")
        error.severity_en = "FATAL"
        raise error

    async def main() -> None:
        async with pool(postgres_server.address) as connections:
            with pytest.raises(Indeterminate):
                await connections.write(fail)

    run_real(main())


@asynccontextmanager
async def pool(address: str, count_max: int = 2) -> AsyncIterator[Connections]:
    """Yield a connection pool for one or more comma-separated servers."""
    servers = Servers(PostgresAddress.parse(databases.postgres_url(address)))
    async with asyncio.TaskGroup() as tasks:
        shared = Pool(servers, Random(1), tasks, count_max=count_max, timeout_s=LONG_TIMEOUT_S)
        connections = Connections(shared, count_max=count_max, timeout_s=LONG_TIMEOUT_S)
        yield connections
        connections.close()


# PostgreSQL-specific behavior ---------------------------------------------------------------------


@pytest.mark.extended
def test_large_trim_deletes_all_rows_below_boundary(postgres_server: databases.Server) -> None:
    async def main() -> None:
        end = TRIM_STEP_SLOTS + 5
        async with postgres_stores(postgres_server.address, 1) as (stores,):
            for slot in range(end):
                assert await stores.order.append(Slot(slot), b"x") == Appended()
            await stores.order.trim(Slot(end - 1))
            assert await stores.order.read(Slot(end - 2), 9) == Trimmed()
            assert await stores.order.read(Slot(end - 1), 9) == [b"x"]
            journal = stores.order._journal
            assert await fetch_column(
                postgres_server, "SELECT count(*) FROM tidings.slot WHERE journal = $1", journal
            ) == [1]

    run_real(main())


@pytest.mark.extended
def test_read_spanning_several_statements_returns_all_entries(
    postgres_server: databases.Server,
) -> None:
    async def main() -> None:
        entries = [b"%d" % slot for slot in range(2 * READ_SLOTS_MAX + 3)]
        async with postgres_stores(postgres_server.address, 1) as (stores,):
            for slot, entry in enumerate(entries):
                await stores.order.append(Slot(slot), entry)
            assert await stores.order.read(Slot(0), 1000) == entries

    run_real(main())


@pytest.mark.extended
def test_missing_slot_raises_corrupt(postgres_server: databases.Server) -> None:
    async def main() -> None:
        async with postgres_stores(postgres_server.address, 1) as (stores,):
            for slot in range(3):
                await stores.order.append(Slot(slot), b"x")
            await fetch_column(
                postgres_server,
                "DELETE FROM tidings.slot WHERE journal = $1 AND slot = 1 RETURNING 1",
                stores.order._journal,
            )
            with pytest.raises(Corrupt):
                await stores.order.read(Slot(0), 9)
            with pytest.raises(Corrupt):
                await stores.order.append(Slot(1), b"y")

    run_real(main())


@pytest.mark.extended
def test_append_past_end_of_journal_raises_corrupt(
    postgres_server: databases.Server,
) -> None:
    async def main() -> None:
        async with postgres_stores(postgres_server.address, 1) as (stores,):
            await fill(stores.order, b"a", b"b")
            with pytest.raises(Corrupt, match="backup"):
                await stores.order.append(Slot(3), b"d")
            assert await stores.order.read(Slot(0), 9) == [b"a", b"b"]

    run_real(main())


@pytest.mark.extended
def test_append_referencing_missing_blob_is_rejected(postgres_server: databases.Server) -> None:
    """This happens after a failover to a replica that lacks the newest blob."""

    async def main() -> None:
        url = databases.postgres_url(postgres_server.address)
        for has_blobs in (True, False):
            journal = new_journal()
            async with open_postgres(url, Random(1), journal, has_blobs=has_blobs) as stores:
                order, blobs = stores.order, stores.blobs
                await blobs.put("a", b"1")
                assert await append_with_blobs(order, Slot(0), b"x", b"", ["a"]) == Appended()
                outcome = await append_with_blobs(order, Slot(1), b"y", b"x", ["a", "b", "c"])
                # Blobs that are kept in another store cannot be checked.
                assert outcome == (BlobsLost(["b", "c"]) if has_blobs else Appended())
                assert await order.read(Slot(0), 9) == [b"x", b"y"][: 1 if has_blobs else 2]
                occupied = await append_with_blobs(order, Slot(0), b"z", b"", ["b"])
                assert occupied == Occupied(b"x")

    run_real(main())


@pytest.mark.extended
def test_modified_blob_raises_corrupt(postgres_server: databases.Server) -> None:
    async def main() -> None:
        async with postgres_stores(postgres_server.address, 1) as (stores,):
            await stores.blobs.put("x", b"data")
            await fetch_column(
                postgres_server,
                "UPDATE tidings.blob SET data = 'dada' WHERE journal = $1 RETURNING 1",
                stores.order._journal,
            )
            with pytest.raises(Corrupt):
                await stores.blobs.get("x")

    run_real(main())


@pytest.mark.extended
def test_follower_receives_the_latest_slot_and_new_ones(
    postgres_server: databases.Server,
) -> None:
    async def main() -> None:
        async with postgres_stores(postgres_server.address, 2) as (writer, reader):
            for slot in range(3):
                await writer.order.append(Slot(slot), b"x")
            listener = NotificationRecorder()
            async with asyncio.TaskGroup() as tasks:
                following = tasks.create_task(reader.order.follow(listener))
                await listener.wait_for(2)
                await writer.order.append(Slot(3), b"x")
                await listener.wait_for(3)
                assert sorted({*listener.slots}) == [2, 3]
                following.cancel()

    run_real(main())


@pytest.mark.extended
def test_follower_resumes_after_a_server_restart(
    restartable_server: databases.Server,
) -> None:
    async def main() -> None:
        async with postgres_stores(restartable_server.address, 2) as (writer, reader):
            await writer.order.append(Slot(0), b"x")
            listener = NotificationRecorder()
            async with asyncio.TaskGroup() as tasks:
                following = tasks.create_task(reader.order.follow(listener))
                await listener.wait_for(0)
                restartable_server.kill()
                restartable_server.start()
                await append_until_settled(writer.order, Slot(1), b"x")
                await listener.wait_for(1)
                following.cancel()

    run_real(main())


# Through a pooler ---------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def pooler(postgres_server: databases.Server) -> Iterator[databases.Server]:
    """A PgBouncer that uses a different server connection for each transaction."""
    with start_or_skip(lambda: databases.pgbouncer(postgres_server.address)) as server:
        yield server


@pytest.mark.extended
@pytest.mark.parametrize("name", [name for name in ORDER_CHECKS if name.endswith("linearizable")])
def test_order_store_is_linearizable_through_pgbouncer(name: str, pooler: databases.Server) -> None:
    run_real(ORDER_CHECKS[name](postgres_order(pooler.address)))


@pytest.mark.extended
@pytest.mark.parametrize("name", [name for name in BLOB_CHECKS if name.endswith("linearizable")])
def test_blob_store_is_linearizable_through_pgbouncer(name: str, pooler: databases.Server) -> None:
    run_real(BLOB_CHECKS[name](postgres_blobs(pooler.address)))


@pytest.mark.extended
def test_follow_returns_immediately_through_pgbouncer(pooler: databases.Server) -> None:
    async def main() -> None:
        async with postgres_stores(pooler.address, 1) as (stores,):
            await stores.order.follow(NotificationRecorder())

    run_real(main())


@pytest.mark.extended
def test_store_opens_through_pgbouncer_with_pool_size_1(
    postgres_server: databases.Server,
) -> None:
    async def main(address: str) -> None:
        async with postgres_stores(address, 1) as (stores,):
            assert await stores.order.append(Slot(0), b"a") == Appended()

    with start_or_skip(lambda: databases.pgbouncer(postgres_server.address, size=1)) as server:
        run_real(main(server.address))


@pytest.mark.extended
def test_prepared_statement_survives_pgbouncer_backend_switch(
    pooler: databases.Server,
) -> None:
    async def main() -> None:
        async with pool(pooler.address) as connections:
            query = "SELECT pg_backend_pid()"
            (first,) = await connections.write(lambda session: session.fetch(query))
            other = await asyncpg.connect(databases.postgres_url(pooler.address))
            try:
                # Another transaction occupies the backend that has the prepared statement.
                await other.execute("BEGIN")
                busy_pid = await other.fetchval(query)
                assert busy_pid == first[0]
                for _ in range(3):
                    (row,) = await connections.write(lambda session: session.fetch(query))
                    assert row[0] != busy_pid
            finally:
                other.terminate()

    run_real(main())


# Opening ------------------------------------------------------------------------------------------


@pytest.fixture
def empty_server(restartable_server: databases.Server) -> Iterator[databases.Server]:
    """A server without tables, whose settings a test may change."""
    drop = "DROP SCHEMA IF EXISTS tidings CASCADE"
    run_real(execute(restartable_server, drop))
    yield restartable_server
    run_real(execute(restartable_server, drop, "ALTER SYSTEM RESET ALL"))
    run_real(configure(restartable_server))


async def execute(server: databases.Server, *statements: str) -> None:
    for statement in statements:
        await fetch_column(server, statement)


async def configure(server: databases.Server, *settings: str) -> None:
    """Apply settings of the form NAME=VALUE, and wait until new connections get them."""
    await execute(server, *(f"ALTER SYSTEM SET {setting}" for setting in settings))
    loaded_at = await fetch_column(server, "SELECT pg_conf_load_time()")
    await execute(server, "SELECT pg_reload_conf()")
    while await fetch_column(server, "SELECT pg_conf_load_time()") == loaded_at:
        pass


@pytest.mark.extended
def test_concurrent_opens_create_the_tables_once(empty_server: databases.Server) -> None:
    async def main(address: str) -> None:
        url = databases.postgres_url(address)

        async def open_once(number: int) -> None:
            async with open_postgres(url, Random(number)) as stores:
                await stores.order.read(Slot(0), 1)

        async with asyncio.TaskGroup() as tasks:
            for number in range(8):
                tasks.create_task(open_once(number))

    run_real(main(empty_server.address))


@pytest.mark.extended
def test_newer_schema_version_is_refused(empty_server: databases.Server) -> None:
    async def main(server: databases.Server) -> None:
        async with postgres_stores(server.address, 1):
            pass
        version = len(MIGRATIONS) + 1
        await fetch_column(server, "INSERT INTO tidings.layout VALUES ($1) RETURNING 1", version)
        with pytest.raises(Corrupt, match="use a newer Tidings"):
            async with postgres_stores(server.address, 1):
                pass

    run_real(main(empty_server))


@pytest.mark.extended
@pytest.mark.parametrize(
    "setting",
    [
        "fsync=off",
        "full_page_writes=off",
        "synchronous_commit=off",
        "default_transaction_isolation=serializable",
    ],
)
def test_unsafe_server_settings_are_rejected(setting: str, empty_server: databases.Server) -> None:
    async def main(address: str) -> None:
        # The server is also rejected as one of several hosts.
        for hosts in (address, f"127.0.0.1:1,{address}"):
            with pytest.raises(InvalidRequest, match=setting.partition("=")[0]):
                async with postgres_stores(hosts, 1):
                    pass

    run_real(configure(empty_server, setting))
    run_real(main(empty_server.address))


@pytest.mark.extended
def test_trust_storage_option_allows_fsync_off(empty_server: databases.Server) -> None:
    async def main(address: str) -> None:
        url = f"{databases.postgres_url(address)}&trust_storage=true"
        async with open_postgres(url, Random(1)) as stores:
            assert await stores.order.append(Slot(0), b"a") == Appended()
            await stores.blobs.put("x", b"data")

    run_real(configure(empty_server, "fsync=off", "full_page_writes=off"))
    run_real(main(empty_server.address))


@pytest.mark.extended
@pytest.mark.parametrize("setting", ["synchronous_commit", "fsync"])
def test_writes_are_refused_after_settings_become_unsafe(
    setting: str, empty_server: databases.Server
) -> None:
    async def main(server: databases.Server) -> None:
        async with postgres_stores(server.address, 1) as (stores,):
            assert await stores.order.append(Slot(0), b"a") == Appended()
            slots = count(1)
            await stores.blobs.put("x", b"data")

            # Backends reload the setting at different times, so write until one refuses.
            async def append_forever() -> None:
                for slot in slots:
                    assert await stores.order.append(Slot(slot), b"a") == Appended()

            async def put_forever() -> None:
                for number in count():
                    await stores.blobs.put(f"{number}", b"data")
                    await stores.blobs.delete(f"{number}")

            assert await stores.order.swap_cell("cell", None, b"old")
            await fetch_column(server, f"ALTER SYSTEM SET {setting} = off")
            await fetch_column(server, "SELECT pg_reload_conf()")
            with pytest.raises(Unavailable, match="would lose"):
                await append_forever()
            with pytest.raises(Unavailable, match="would lose"):
                await put_forever()
            end = next(slots) - 1
            for name, old in (("cell", b"old"), ("other", None)):
                with pytest.raises(Unavailable, match="would lose"):
                    await stores.order.swap_cell(name, old, b"new")
            with pytest.raises(Unavailable, match="would lose"):
                await stores.order.load(Slot(end), [b"b"])
            assert await fetch_column(server, "SELECT value FROM tidings.cell") == [b"old"]
            assert await read(stores.order) == [b"a"] * end
            assert await fetch_column(server, "SELECT name FROM tidings.blob") == ["x"]
            await fetch_column(server, f"ALTER SYSTEM RESET {setting}")
            await fetch_column(server, "SELECT pg_reload_conf()")
            assert await append_with_retries(stores.order, end) == Appended()

    run_real(main(empty_server))


@pytest.mark.parametrize(
    "bad_url", ["etcd://a", "postgres://a:b:c", "postgres://a/b?sslmode=maybe"]
)
def test_invalid_postgres_url_is_refused(bad_url: str) -> None:
    async def main() -> None:
        with pytest.raises(InvalidRequest):
            async with open_postgres(bad_url, Random(1)):
                pass

    run_real(main())


def test_url_without_a_user_is_refused_if_the_user_id_has_no_name(monkeypatch) -> None:
    def getuser() -> str:
        raise OSError("No username set")

    async def main() -> None:
        with pytest.raises(InvalidRequest, match="or set PGUSER"):
            async with open_postgres("postgres://:secret@127.0.0.1:1/log", Random(1)):
                pass

    monkeypatch.setattr("getpass.getuser", getuser)
    for variable in ("PGUSER", "PGSERVICE"):
        monkeypatch.delenv(variable, raising=False)
    run_real(main())
    with pytest.raises(InvalidRequest, match="or set PGUSER"):
        TroubleSession(host="127.0.0.1", port=1, user=None)
    assert PostgresAddress.parse("postgres://me@db/log").has_user
    assert PostgresAddress.parse("postgres://db/log?user=me").has_user
    monkeypatch.setenv("PGUSER", "me")
    check_default_user()


@pytest.mark.extended
def test_permission_error_suggests_working_grants(
    postgres_server: databases.Server,
) -> None:
    async def main() -> None:
        await fetch_column(postgres_server, "CREATE ROLE nobody LOGIN")
        await fetch_column(postgres_server, "CREATE DATABASE theirs")
        admin_url = databases.postgres_url(postgres_server.address).replace("/postgres", "/theirs")
        url = admin_url.replace("tidings@", "nobody@")

        async def apply_suggested_grants() -> None:
            with pytest.raises(Unavailable) as raised:
                async with open_postgres(url, Random(1)):
                    pass
            advice = str(raised.value).partition("As an administrator, ")[2].partition(". ")[0]
            administrator = await asyncpg.connect(admin_url)
            await administrator.execute(advice)
            await administrator.close()
            async with open_postgres(url, Random(1), "theirs") as stores:
                assert isinstance(await stores.order.append(Slot(0), b"a"), Appended | Occupied)
                await stores.blobs.put("x", b"data")

        # First case: the role cannot create the schema.
        await apply_suggested_grants()
        # Second case: another role owns the tables.
        administrator = await asyncpg.connect(admin_url)
        await administrator.execute("DROP SCHEMA tidings CASCADE")
        await administrator.close()
        async with open_postgres(admin_url, Random(1), "theirs"):
            pass
        await apply_suggested_grants()

    run_real(main())


async def fetch_column(server: databases.Server, query: str, *arguments: object) -> list[Any]:
    """Run a query on a separate connection, and return the first column."""
    connection = await asyncpg.connect(databases.postgres_url(server.address))
    try:
        return [row[0] for row in await connection.fetch(query, *arguments)]
    finally:
        await connection.close()


@pytest.mark.extended
def test_append_reads_few_blocks_while_a_snapshot_is_held() -> None:
    appends = 2500
    statistics = """
    SELECT n_tup_upd, heap_blks_hit + heap_blks_read FROM pg_statio_user_tables
    JOIN pg_stat_user_tables USING (relid) WHERE relid = 'tidings.journal'::regclass
    """

    async def main(url: str) -> None:
        dump = await asyncpg.connect(url)
        async with open_postgres(url, Random(1)) as stores:
            await dump.execute("VACUUM ANALYZE tidings.journal")
            await dump.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
            for slot in range(appends):
                assert await stores.order.append(Slot(slot), b"entry") == Appended()
            # The shortcut must notice another client's trim and append.
            async with open_postgres(url, Random(2)) as rival:
                await rival.order.trim(Slot(1))
                assert await stores.order.append(Slot(appends), b"own") == Appended()
                assert await rival.order.append(Slot(appends + 1), b"rival") == Appended()
                assert await stores.order.append(Slot(appends + 1), b"own") == Occupied(b"rival")
        await dump.execute("COMMIT")
        # A server process reports its counts when it ends.
        while (counts := await dump.fetchrow(statistics))[0] < appends:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        await dump.close()
        assert counts[1] / appends < 8, "a lookup by name reads about 18"

    with start_or_skip(databases.postgres) as running:
        run_real(main(databases.postgres_url(running.address)))

"""An injected deadlock is the error, and has the effect, that the database's own would have."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, closing
from dataclasses import replace
from urllib.parse import urlsplit

import asyncpg
import pytest

from tests.support.servers import databases
from tests.support.servers.mysql import mysql
from tests.support.servers.skipping import skip_if_missing, start_or_skip
from tests.support.trouble.forced_trouble import kind_named
from tests.support.trouble.own_databases import own_server, shell
from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.scope import UNLIMITED
from tidings.trouble.databases.variables import engine_of
from tidings.trouble.relays.addresses import read_dependency
from tidings.trouble.relays.deadlocks import MySqlDeadlocks
from tidings.trouble.relays.relay import Relay

pytestmark = pytest.mark.real


@pytest.fixture(scope="module")
def postgres_url() -> Iterator[str]:
    with ExitStack() as stack:
        with skip_if_missing():
            server = stack.enter_context(databases.postgres("fsync=off"))
        yield databases.postgres_url(server.address)


@asynccontextmanager
async def relayed(url: str, *, victim: int, has_gate: bool = False) -> AsyncIterator[str]:
    """Yield the address of a relay that fails the write with this number."""
    cluster, kind, writes = Cluster(UNLIMITED, print), kind_named("deadlock"), []

    async def inject(call, moment) -> None:
        if kind.fits(cluster, moment):
            writes.append(moment)
            if len(writes) == victim:
                await kind.apply(call)

    dependency = read_dependency("DATABASE", url)
    with closing(Relay(cluster, dependency, inject, follows_delivery=False)) as relay:
        relay.gate = engine_of(dependency).gate() if has_gate else None
        yield dependency.value(await relay.listen(0), {})


@pytest.mark.extended
@pytest.mark.parametrize("is_prepared", [False, True], ids=["simple", "extended"])
@pytest.mark.parametrize(
    ("begin", "error", "stored"),
    [
        ("select 1", asyncpg.DeadlockDetectedError, [1, 3]),
        ("begin", asyncpg.DeadlockDetectedError, [3]),
        ("begin isolation level serializable", asyncpg.SerializationError, [3]),
    ],
)
def test_postgres_aborts_the_transaction_and_keeps_the_connection(
    postgres_url, is_prepared, begin, error, stored
) -> None:
    async def main() -> list[int]:
        async with relayed(postgres_url, victim=2) as url:
            database = await asyncpg.connect(url, ssl=False)

            async def insert(value: int) -> None:
                statement = f"/* a */ insert into t values ({'$1' if is_prepared else value})"
                await database.execute(statement, *[value] * is_prepared)

            await database.execute("create temporary table t (n int)")
            await database.execute(begin)
            await insert(1)
            await database.fetch("select n from t")
            with pytest.raises(error):
                await insert(2)
            await database.execute("commit")
            await insert(3)
            rows = await database.fetch("select n from t order by n")
            await database.close()
        return [row[0] for row in rows]

    assert asyncio.run(main()) == stored


@pytest.mark.extended
@pytest.mark.parametrize("clause", ["update skip locked", "no key update of t nowait", "share"])
def test_postgres_query_that_locks_rows_gets_a_deadlock(postgres_url, clause) -> None:
    async def main() -> None:
        async with relayed(postgres_url, victim=1) as url:
            database = await asyncpg.connect(url, ssl=False)
            await database.execute("create temporary table t (n int)")
            await database.fetch("select 'isolation level serializable' -- for update")
            with pytest.raises(asyncpg.DeadlockDetectedError):
                await database.fetch(f"select n from t for {clause}")
            await database.close()

    asyncio.run(main())


def packet(payload: bytes, sequence: int = 0) -> bytes:
    return len(payload).to_bytes(3, "little") + bytes([sequence]) + payload


PING, EXECUTE = b"\x0e", b"\x17\x2a\0\0\0\0\1\0\0\0"


@pytest.mark.parametrize(
    ("is_in_transaction", "attributes", "commands"),
    [
        (True, b"", [PING, EXECUTE, b"\3ROLLBACK"]),
        (False, b"\0\1", [PING, b"\3\0\1BEGIN", EXECUTE, b"\3\0\1ROLLBACK"]),
    ],
)
def test_mysql_executes_a_prepared_write_inside_a_transaction_that_is_rolled_back(
    is_in_transaction: bool, attributes: bytes, commands: list[bytes]
) -> None:
    accepted = []

    async def server(request: bytes) -> bytes:
        command = request[4:]
        if command.startswith(b"\3") and not command.startswith(b"\3" + attributes):
            return packet(b"\xff", 1)
        accepted.append(command)
        return packet(bytes([0, 0, 0, is_in_transaction, 0, 0, 0]), 1)

    deadlocks = MySqlDeadlocks()
    deadlocks.note_request(packet(EXECUTE))
    assert not deadlocks.error_name
    deadlocks.note_request(packet(b"\x16insert into t values (?)"))
    deadlocks.response(packet(b"\0\x2a\0\0\0", 1))
    deadlocks.note_request(packet(EXECUTE))
    assert deadlocks.error_name == "a deadlock"
    response = asyncio.run(deadlocks.fail(packet(EXECUTE), server))
    assert (accepted, response[3:13]) == (commands, b"\1\xff\xbd\x04#40001")


@pytest.mark.parametrize(
    ("statement", "error_name"), [(b"delete from t", "a deadlock"), (b"select 1", "")]
)
def test_mariadb_statement_with_a_timeout_is_a_victim_if_it_writes(statement, error_name) -> None:
    deadlocks = MySqlDeadlocks()
    deadlocks.note_request(packet(b"\3SET STATEMENT max_statement_time=30 FOR " + statement))
    assert deadlocks.error_name == error_name


@pytest.mark.extended
def test_mysql_rolls_back_the_transaction_and_keeps_the_connection() -> None:
    pymysql = pytest.importorskip("pymysql")

    def work(port: int) -> list[int]:
        login = {"host": "127.0.0.1", "port": port, "user": "root", "ssl_disabled": True}
        with pymysql.connect(**login) as database, database.cursor() as cursor:
            cursor.execute("create database shop")
            cursor.execute("create table shop.t (n int)")
            cursor.execute("insert into shop.t values (1)")
            with pytest.raises(pymysql.OperationalError, match="1213"):
                cursor.execute("insert into shop.t values (2)")
            cursor.execute("insert into shop.t values (3)")
            database.commit()
            cursor.execute("select n from shop.t")
            return [row[0] for row in cursor.fetchall()]

    async def main(port: str) -> list[int]:
        async with relayed(port, victim=2) as relay_port:
            return await asyncio.get_running_loop().run_in_executor(None, work, int(relay_port))

    with ExitStack() as stack:
        with skip_if_missing():
            server = stack.enter_context(mysql())
        assert asyncio.run(main(server.address.rpartition(":")[2])) == [3]


@pytest.mark.extended
@pytest.mark.parametrize("engine", ["postgres", "mysql"])
def test_client_with_tls_gets_a_deadlock_behind_a_gate(engine: str) -> None:
    async def delete() -> str:
        async with relayed(server.url(), victim=1, has_gate=True) as url:
            client = replace(server, port=urlsplit(url).port).client(has_tls=True)
            line = f"echo 'delete from t' | {client} shop 2>&1 || true"
            return await asyncio.get_running_loop().run_in_executor(None, shell, line)

    with start_or_skip(lambda: own_server(engine)) as server:
        server.reset()
        assert "deadlock" in asyncio.run(delete()).lower()
        assert server.execute("select id from t", "shop") == "1"

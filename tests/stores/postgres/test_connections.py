"""The bound on server processes and the replacement of lost connections, in each kind of setup."""

import asyncio
import types
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import count
from random import Random
from typing import Any

import asyncpg
import pytest

from tests.support.servers import databases
from tests.support.servers.relay import Relay
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.real_loop import run_real
from tests.support.stores.remote_stores import (
    LONG_TIMEOUT_S,
    append_with_retries,
    new_journal,
    read,
    with_retries,
)
from tidings.errors import Indeterminate, Unavailable
from tidings.ports import Anchor, Appended, CellSwap, Unsettled
from tidings.stores.postgres import PostgresStores, connections, limits, open_postgres, pool
from tidings.stores.postgres.address import PostgresAddress
from tidings.stores.postgres.bootstrap import BLOB_CONNECTIONS_MAX, CONNECTIONS_MAX
from tidings.stores.postgres.servers import Servers
from tidings.stores.postgres.statements import TO_PRIMARY
from tidings.types import Slot

pytestmark = pytest.mark.real

SYNC = b"S\0\0\0\4"
"""The last message of a statement. The server commits when it arrives."""

TIMEOUT_S = 0.4

SETUPS = {
    # The database, options of the URL, and the pooler's mode.
    "direct": ("open", "", None),
    "switched role": ("open", "&role=owner", None),
    "no activity view": ("hardened", "", None),
    "session pooler": ("open", "", "session"),
    "transaction pooler": ("open", "", "transaction"),
    "transaction pooler and no activity view": ("hardened", "", "transaction"),
}


@dataclass(frozen=True)
class Setup:
    """A way for the unprivileged role `broker` to reach a database."""

    server: databases.Server
    address: str
    database: str
    options: str

    def url(self, address: str = "") -> str:
        location = f"{address or self.address}/{self.database}"
        return f"postgres://broker@{location}?sslmode=disable{self.options}"

    def open(
        self, address: str = "", timeout_s: float = TIMEOUT_S
    ) -> AbstractAsyncContextManager[PostgresStores]:
        timeouts = {"order_timeout_s": timeout_s, "blob_timeout_s": timeout_s}
        journal = new_journal()
        return open_postgres(self.url(address), Random(journal), journal, **timeouts)

    def administrator(self) -> AbstractAsyncContextManager[Any]:
        return superuser(self.server, self.database)


@asynccontextmanager
async def superuser(server: databases.Server, database: str) -> AsyncIterator[Any]:
    connection = await asyncpg.connect(databases.postgres_url(server.address), database=database)
    try:
        yield connection
    finally:
        connection.terminate()


@pytest.fixture(scope="module")
def server() -> Iterator[databases.Server]:
    async def prepare(server: databases.Server) -> None:
        async with superuser(server, "postgres") as administrator:
            await administrator.execute("CREATE ROLE owner; CREATE ROLE broker LOGIN IN ROLE owner")
            await administrator.execute("CREATE DATABASE open OWNER owner")
            await administrator.execute("CREATE DATABASE hardened OWNER owner")
        async with superuser(server, "hardened") as administrator:
            await administrator.execute("REVOKE SELECT ON pg_stat_activity FROM PUBLIC")
        async with Setup(server, server.address, *SETUPS["switched role"][:2]).open():
            pass

    with start_or_skip(databases.postgres) as started:
        run_real(prepare(started))
        yield started


@pytest.fixture(params=SETUPS)
def setup(request, server, monkeypatch) -> Iterator[Setup]:
    monkeypatch.setattr(connections, "CHECK_INTERVAL_S", TIMEOUT_S)
    database, options, mode = SETUPS[request.param]
    with (
        start_or_skip(
            lambda: databases.pgbouncer(server.address, size=50, mode=mode, role="broker")
        )
        if mode
        else nullcontext(server)
    ) as entrance:
        yield Setup(server, entrance.address, database, options)


def only(*names: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("setup", names, indirect=True)


async def process_ids(administrator: Any, condition: str = "true") -> set[int]:
    query = f"SELECT pid FROM pg_stat_activity WHERE usename = 'broker' AND {condition}"
    return {row["pid"] for row in await administrator.fetch(query)}


async def wait_until_gone(administrator: Any, ids: set[int]) -> None:
    assert ids
    while ids & await process_ids(administrator):  # noqa: ASYNC110 -- no event to await
        await asyncio.sleep(0.02)


@asynccontextmanager
async def missing_replica(administrator: Any) -> AsyncIterator[None]:
    """Make commits wait for a synchronous replica until the block ends."""

    async def require(names: str) -> None:
        await administrator.execute(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
        await administrator.execute("SELECT pg_reload_conf()")
        while await administrator.fetchval("SHOW synchronous_standby_names") != names:
            pass
        # The checkpointer applies the setting, and reloads it before it takes a checkpoint.
        await administrator.execute("CHECKPOINT")

    try:
        # The checkpointer is signalled after the sessions. A second reload proves that it has been.
        await require("down")
        await require("absent")
        yield
    finally:
        await require("")


async def put_on_all_connections(stores: PostgresStores, prefix: str = "blob") -> None:
    async def put(name: str) -> None:
        with suppress(Unavailable):
            await stores.blobs.put(name, b"data")

    async with asyncio.TaskGroup() as tasks:
        for number in range(BLOB_CONNECTIONS_MAX):
            tasks.create_task(put(f"{prefix} {number}"))


async def fill_with_waiting_commits(stores: PostgresStores, administrator: Any) -> set[int]:
    """Put blobs until every connection for writes waits for the replica; return the processes."""
    waiting: set[int] = set()
    rounds = 0
    while len(waiting) < BLOB_CONNECTIONS_MAX - 1:
        await put_on_all_connections(stores, f"round {rounds}")
        waiting = await process_ids(administrator, "wait_event = 'SyncRep'")
        rounds += 1
    return waiting


@pytest.mark.extended
def test_locked_tables_do_not_exceed_the_process_bound(setup: Setup, monkeypatch) -> None:
    # Here the server gives up first, as it normally does. The next test has reads that time out.
    monkeypatch.setattr(limits, "LOCK_SHARE", TIMEOUT_S / limits.OVERDUE_S)
    counts: list[int] = []

    async def call_impatiently(stores: PostgresStores, number: int) -> None:
        """Give up before the server does, as a caller that had to queue does."""
        calls = (
            lambda: stores.blobs.get("blob"),
            lambda: stores.blobs.put("blob", b"data"),
            lambda: stores.order.read(Slot(0), 1),
            lambda: stores.order.swap_cell("cell", None, b"value"),
        )
        rounds = 0
        while rounds < 8:
            # On a busy machine, the first callers give up before they have connected.
            rounds += any(counts)
            with pytest.raises((Unavailable, Indeterminate, TimeoutError)):
                async with asyncio.timeout(TIMEOUT_S / 2):
                    await calls[number % len(calls)]()

    async def main() -> None:
        async with setup.open(timeout_s=LONG_TIMEOUT_S) as stores, setup.administrator() as locker:
            # The server is shared, and a process of the previous test may not have woken up yet.
            while await process_ids(locker, "wait_event_type = 'Lock'"):
                pass
            await locker.execute("BEGIN; LOCK tidings.journal, tidings.cell, tidings.blob")
            async with setup.administrator() as observer, asyncio.TaskGroup() as tasks:
                callers = [tasks.create_task(call_impatiently(stores, n)) for n in range(20)]
                while not all(caller.done() for caller in callers):
                    counts.append(len(await process_ids(observer, "wait_event_type = 'Lock'")))
                    await asyncio.sleep(0.05)
            await locker.execute("COMMIT")
            assert 0 < max(counts) <= CONNECTIONS_MAX
            await append_with_retries(stores.order, 0)

    run_real(main())


@pytest.mark.extended
@only("direct", "session pooler", "transaction pooler")
def test_only_reads_that_timed_out_exceed_the_bound_and_their_processes_end(
    setup: Setup, monkeypatch
) -> None:
    monkeypatch.setattr(limits, "LOCK_SHARE", 3600)
    sessions: dict[str, Any] = {}

    async def read_locked_table(session: Any) -> None:
        query = f"SELECT {session.key} FROM tidings.blob"
        sessions[TO_PRIMARY + query] = session
        await session.fetch(query)

    async def time_out_repeatedly(calls: Any) -> None:
        while len(sessions) < 3 * CONNECTIONS_MAX:
            with pytest.raises(Unavailable, match="in time"):
                await calls.read(read_locked_table)

    async def main() -> None:
        blocked = "SELECT pid, query FROM pg_stat_activity WHERE wait_event_type = 'Lock'"
        seen: set[int] = set()
        async with (
            setup.open() as stores,
            setup.administrator() as locker,
            setup.administrator() as observer,
        ):
            await locker.execute("BEGIN; LOCK tidings.blob")
            async with asyncio.TaskGroup() as tasks:
                callers = [
                    tasks.create_task(time_out_repeatedly(store._connections))
                    for store in (stores.order, stores.blobs) * CONNECTIONS_MAX
                ]
                while not all(caller.done() for caller in callers):
                    rows = [
                        row for row in await observer.fetch(blocked) if row["query"] in sessions
                    ]
                    seen.update(row["pid"] for row in rows)
                    is_open = [not sessions[row["query"]].connection.is_closed() for row in rows]
                    assert sum(is_open) <= CONNECTIONS_MAX
                    await asyncio.sleep(0.05)
            assert len(seen) > CONNECTIONS_MAX
            await wait_until_gone(observer, seen)

    run_real(main())


@pytest.mark.extended
@only("direct", "transaction pooler")
def test_write_to_a_locked_table_is_refused_by_the_server(setup: Setup, monkeypatch) -> None:
    monkeypatch.setattr(limits, "LOCK_SHARE", 0.01)

    async def main() -> None:
        async with setup.open(timeout_s=LONG_TIMEOUT_S) as stores, setup.administrator() as locker:
            await locker.execute("BEGIN; LOCK tidings.journal")
            with pytest.raises(Unavailable, match="lock timeout"):
                await stores.order.append(Slot(0), b"refused")
            await locker.execute("COMMIT")
            assert await stores.order.append(Slot(0), b"0") == Appended()

    run_real(main())


@pytest.mark.extended
@only("direct")
def test_server_ends_a_blocked_process_whose_client_left(setup: Setup) -> None:
    async def main() -> None:
        patient = replace(setup, options="&lock_timeout=0")
        async with patient.open(timeout_s=1.0) as stores, setup.administrator() as locker:
            await with_retries(stores.blobs.is_empty)
            await locker.execute("BEGIN; LOCK tidings.blob")
            async with setup.administrator() as observer:
                while not (ids := await process_ids(observer, "wait_event_type = 'Lock'")):
                    with suppress(Unavailable, TimeoutError):
                        async with asyncio.timeout(0.1):
                            await stores.blobs.is_empty()
                await wait_until_gone(observer, ids)

    run_real(main())


@pytest.mark.extended
def test_commits_that_wait_for_a_replica_are_counted_and_never_cancelled(setup: Setup) -> None:
    async def main() -> None:
        async with setup.open() as stores, setup.administrator() as administrator:
            async with missing_replica(administrator):
                waiting = await fill_with_waiting_commits(stores, administrator)
                for number in range(3):
                    await put_on_all_connections(stores, f"later {number}")
                assert await process_ids(administrator, "wait_event = 'SyncRep'") == waiting
                assert len(waiting) == BLOB_CONNECTIONS_MAX - 1
                assert await with_retries(stores.blobs.is_empty)
            await with_retries(lambda: stores.blobs.put("after", b"data"))

    run_real(main())


@pytest.mark.extended
@only("direct", "transaction pooler and no activity view")
def test_waiting_commits_count_after_a_proxy_has_closed_their_connections(setup: Setup) -> None:
    async def main() -> None:
        async with (
            Relay(setup.address).listening() as proxy,
            setup.open(proxy.address) as stores,
            setup.administrator() as administrator,
        ):
            async with missing_replica(administrator):
                waiting = await fill_with_waiting_commits(stores, administrator)
                for number in range(3):
                    proxy.close_connections()
                    await put_on_all_connections(stores, f"later {number}")
                assert await process_ids(administrator, "wait_event = 'SyncRep'") == waiting
            await with_retries(lambda: stores.blobs.put("after", b"data"))

    run_real(main())


WRITES = {
    "append": lambda stores: stores.order.append(Slot(2), b"2"),
    "load": lambda stores: stores.order.load(Slot(2), [b"2"]),
    "create cell": lambda stores: stores.order.swap_cell("other", None, b"new"),
    "swap cell": lambda stores: stores.order.swap_cell("cell", b"old", b"new"),
    "trim": lambda stores: stores.order.trim(Slot(1)),
    "delete trimmed": lambda stores: stores.order._delete_trimmed(),
    "swap and trim": lambda stores: stores.order.swap_and_trim(
        CellSwap("cell", b"old", b"new"), Slot(1), Anchor(Slot(1), b"1")
    ),
    "put": lambda stores: stores.blobs.put("other", b"data"),
    "delete": lambda stores: stores.blobs.delete("blob"),
}


@pytest.mark.extended
@only("direct")
@pytest.mark.parametrize("name", WRITES)
def test_every_write_is_marked_while_it_commits(setup: Setup, name: str) -> None:
    async def main() -> None:
        async with setup.open(timeout_s=LONG_TIMEOUT_S) as stores, setup.administrator() as admin:
            await stores.order.load(Slot(0), [b"0", b"1"])
            await stores.order.swap_cell("cell", None, b"old")
            await stores.blobs.put("blob", b"data")
            if name == "delete trimmed":
                move = "UPDATE tidings.journal SET below = 1 WHERE name = $1"
                await admin.execute(move, stores.order._journal)
            async with asyncio.TaskGroup() as tasks, missing_replica(admin):
                write = tasks.create_task(WRITES[name](stores))
                while not (waiting := await process_ids(admin, "wait_event = 'SyncRep'")):
                    assert not write.done(), write
                marked = await admin.fetch("SELECT pid FROM pg_locks WHERE locktype = 'advisory'")
                assert {row["pid"] for row in marked} == waiting

    run_real(main())


@pytest.mark.extended
@only("direct", "transaction pooler")
def test_connection_that_is_closed_at_any_step_of_a_call_fails_only_the_call(setup: Setup) -> None:
    @types.coroutine
    def close_at(closing_step: int, session: Any) -> Any:
        for step, response in enumerate(session.fetch("SELECT 1").__await__()):
            yield response
            if step == closing_step:
                session.close()

    async def main() -> None:
        async with setup.open(timeout_s=LONG_TIMEOUT_S) as stores:
            calls = stores.order._connections
            for step in count():
                with suppress(Unavailable):
                    await calls.read(partial(close_at, step))
                    break
            assert step > 0
            assert await read(stores.order) == []

    run_real(main())


@pytest.mark.extended
def test_writes_continue_after_every_connection_is_lost(setup: Setup) -> None:
    async def main() -> None:
        async with (
            Relay(setup.address).listening() as firewall,
            setup.open(firewall.address) as stores,
        ):
            for _ in range(2):
                await put_on_all_connections(stores)
                firewall.lose_connections()
                await put_on_all_connections(stores)
                await with_retries(lambda: stores.blobs.put("after", b"data"))

    run_real(main())


@pytest.mark.extended
@only("direct", "session pooler")
def test_server_ends_the_processes_of_lost_connections(setup: Setup, monkeypatch) -> None:
    monkeypatch.setattr(limits, "IDLE_S", TIMEOUT_S)

    async def main() -> None:
        async with (
            Relay(setup.address).listening() as firewall,
            setup.open(firewall.address) as stores,
            setup.administrator() as administrator,
        ):
            ids: set[int] = set()
            while not ids:
                await put_on_all_connections(stores)
                ids = await process_ids(administrator, "query LIKE '%tidings.blob%'")
            firewall.lose_connections()
            await wait_until_gone(administrator, ids)

    run_real(main())


@pytest.mark.extended
@only("direct", "switched role", "no activity view")
def test_lock_of_a_half_sent_append_is_released(setup: Setup) -> None:
    async def main() -> None:
        async with (
            Relay(setup.address).listening() as firewall,
            setup.open(firewall.address, 1.0) as stores,
        ):
            await append_with_retries(stores.order, 0)
            firewall.lose_connections_at(SYNC)
            assert isinstance(await stores.order.append(Slot(1), b"lost"), Unsettled)
            await append_with_retries(stores.order, 1)
            assert await read(stores.order) == [b"0", b"1"]

    run_real(main())


@pytest.mark.extended
@only("direct")
def test_idle_connections_are_closed(setup: Setup, monkeypatch) -> None:
    monkeypatch.setattr(pool, "IDLE_S", TIMEOUT_S)
    # Otherwise the server would end them.
    monkeypatch.setattr(limits, "IDLE_S", 3600)

    async def main() -> None:
        async with setup.open(timeout_s=LONG_TIMEOUT_S) as stores, setup.administrator() as admin:
            await put_on_all_connections(stores)
            # Calls that do not overlap keep one connection in use.
            while len(await process_ids(admin)) > 1:
                await stores.blobs.get("blob")
            await stores.blobs.get("blob")
            while await process_ids(admin):  # noqa: ASYNC110 -- no event to await
                await asyncio.sleep(0.02)
            assert await stores.blobs.get("blob 0") == b"data"

    run_real(main())


@pytest.mark.extended
@only("transaction pooler")
def test_other_clients_of_a_pooler_keep_their_settings(setup: Setup) -> None:
    async def main() -> None:
        async with setup.open(timeout_s=LONG_TIMEOUT_S) as stores:
            await stores.blobs.put("blob", b"data")
            application = await asyncpg.connect(setup.url(), statement_cache_size=0)
            changed = await application.fetch(
                "SELECT name FROM pg_settings WHERE source = 'session'"
            )
            await application.close()
            assert not [name for (name,) in changed if name in limits.CURRENT_LIMITS]

    run_real(main())


@pytest.mark.extended
@only("direct")
@pytest.mark.parametrize(("configured", "expected"), [("0", "4s"), ("1s", "1s"), ("1min", "4s")])
def test_lock_timeout_of_the_role_is_kept_if_stricter(setup, configured, expected) -> None:
    async def main() -> None:
        async with setup.administrator() as administrator:
            await administrator.execute(f"ALTER ROLE broker SET lock_timeout = '{configured}'")
            servers = Servers(PostgresAddress.parse(setup.url()))
            connection = (await servers.connect(LONG_TIMEOUT_S)).connection
            lock_timeout = await connection.fetchval("SHOW lock_timeout")
            await connection.close()
            await administrator.execute("ALTER ROLE broker RESET ALL")
        assert lock_timeout == expected

    run_real(main())


@pytest.mark.parametrize(("lock_timeout_s", "needs_settings"), [(0, True), (5, True), (4, False)])
def test_lock_timeout_of_the_role_saves_the_settings(lock_timeout_s, needs_settings) -> None:
    current = {
        "is_linux": True,
        "lock_timeout": lock_timeout_s,
        "idle_in_transaction_session_timeout": 0,
        # As before PostgreSQL 14.
        "client_connection_check_interval": None,
    }
    settings = limits.transaction_limits(current, 5.0)
    assert settings.get("lock_timeout") == (4000 if needs_settings else None)
    assert bool(settings) == needs_settings
    assert "client_connection_check_interval" not in settings

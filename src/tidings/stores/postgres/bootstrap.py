"""Opens both stores of a journal in one database: checks the server, and creates the tables."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from random import Random

import asyncpg

from tidings.errors import InvalidRequest, Unavailable
from tidings.stores.postgres.address import PostgresAddress
from tidings.stores.postgres.blobs import PostgresBlobStore
from tidings.stores.postgres.connections import Connections
from tidings.stores.postgres.limits import migration_limits, set_statements
from tidings.stores.postgres.order import PostgresOrderStore
from tidings.stores.postgres.pool import Pool
from tidings.stores.postgres.schema import OPEN_JOURNAL, migrate
from tidings.stores.postgres.servers import (
    FAILURES,
    NO_RESPONSE,
    Misconfigured,
    Opened,
    Servers,
    error_text,
)
from tidings.stores.postgres.statements import DriverConnection, UnnamedStatements, preamble_of

ORDER_CONNECTIONS_MAX = 4
"""The publisher, the follower and maintenance each need one connection.

This many stay open. A broker needs them all as soon as the server slows down, and opening one would
then take up to ten round trips.
"""

BLOB_CONNECTIONS_MAX = 6

CONNECTIONS_MAX = ORDER_CONNECTIONS_MAX + BLOB_CONNECTIONS_MAX

ORDER_TIMEOUT_S = 5.0
"""The timeout of a round trip to the order store; a busy server takes half a second."""

BLOB_TIMEOUT_S = 15.0
"""The timeout of a round trip to the blob store; blobs can exceed 16 MiB."""

OPENING_TIMEOUT_S = 60.0
"""The timeout for migrations, including those of another starting broker."""

_UNPREPARED = (
    asyncpg.InvalidSchemaNameError,
    asyncpg.SyntaxOrAccessError,
    asyncpg.LockNotAvailableError,
)
"""The errors for tables that are missing, not granted, or locked by a migration."""

POOLER_PROBES = 10
"""How many times to check whether a proxy switches the server process of a connection."""


@dataclass(frozen=True, slots=True)
class PostgresStores:
    """Both stores of one journal."""

    order: PostgresOrderStore
    blobs: PostgresBlobStore


@asynccontextmanager
async def open_postgres(
    url: str,
    rng: Random,
    journal: str = "journal",
    *,
    has_blobs: bool = False,
    is_order_only: bool = False,
    order_timeout_s: float = ORDER_TIMEOUT_S,
    blob_timeout_s: float = BLOB_TIMEOUT_S,
) -> AsyncIterator[PostgresStores]:
    """Open both stores of a journal, and create them if needed.

    Set `has_blobs` if both stores are used together; an entry whose blobs are lost is then
    rejected. Set `is_order_only` if the blob store will not be used. The order store then gets its
    connections too, so that on a slow server the calls that renew the lease on blobs do not queue.

    `url` is a libpq URL with additional options; see `tidings.stores.postgres.address`.

    Raises:
        Unavailable: The server is unreachable or refuses the connection.
        InvalidRequest: The URL is invalid, or the server's settings could lose acknowledged data.
        Corrupt: The tables were created by a later version.
    """
    servers = Servers(PostgresAddress.parse(url))
    timeout_s = order_timeout_s if is_order_only else max(order_timeout_s, blob_timeout_s)
    connections, is_pooled = await _prepare(servers, journal, timeout_s)
    error: BaseException | None = None
    async with asyncio.TaskGroup() as tasks:
        pool = Pool(servers, rng, tasks, count_max=CONNECTIONS_MAX, timeout_s=timeout_s)
        for opened in connections:
            pool.adopt(opened)
        order = Connections(
            pool,
            count_max=CONNECTIONS_MAX if is_order_only else ORDER_CONNECTIONS_MAX,
            timeout_s=order_timeout_s,
            warm_count=ORDER_CONNECTIONS_MAX,
        )
        blobs = Connections(
            pool,
            count_max=BLOB_CONNECTIONS_MAX,
            timeout_s=blob_timeout_s,
            reserved_count=ORDER_CONNECTIONS_MAX,
        )
        try:
            yield PostgresStores(
                PostgresOrderStore(order, journal, can_follow=not is_pooled, has_blobs=has_blobs),
                PostgresBlobStore(blobs, journal),
            )
        except BaseException as raised:  # noqa: BLE001 -- raised below: a group would wrap it
            error = raised
        finally:
            order.close()
            blobs.close()
    if error is not None:
        raise error


async def _prepare(servers: Servers, journal: str, timeout_s: float) -> tuple[list[Opened], bool]:
    """Create missing tables. Return open connections, and whether a transaction pooler is in use.

    Raises:
        Unavailable, InvalidRequest, Corrupt: See `open_postgres`.
    """
    with ExitStack() as cleanup:

        async def connect() -> Opened:
            opened = await servers.connect(timeout_s)
            cleanup.callback(opened.connection.terminate)
            return opened

        try:
            connections, is_pooled = [first := await connect()], False
            async with asyncio.timeout(OPENING_TIMEOUT_S):
                await _open_journal(first, journal)
            if first.is_proxied:
                connections.append(second := await connect())
                is_pooled = await _is_pooled(first.connection, second.connection)
                servers.keeps_sessions = not is_pooled
        except Misconfigured as error:
            raise InvalidRequest(str(error)) from error
        except TimeoutError as error:
            raise Unavailable(NO_RESPONSE) from error
        except FAILURES as error:
            raise Unavailable(f"PostgreSQL cannot be opened: {error_text(error)}") from error
        if servers.keeps_sessions:
            # These two lack the limits of a session, which all later connections get.
            return [], False
        cleanup.pop_all()
    return connections, is_pooled


async def _open_journal(opened: Opened, journal: str) -> None:
    connection, preamble = opened.connection, preamble_of(opened.limits)
    # If the statement is refused, the migration creates the tables or explains the refusal.
    with suppress(*_UNPREPARED):
        (row,) = await UnnamedStatements(connection).fetch(OPEN_JOURNAL, journal, preamble=preamble)
        if row["is_current"]:
            return
    limits = {**opened.limits, **migration_limits(OPENING_TIMEOUT_S)}
    await connection.execute(f"BEGIN; {set_statements('SET LOCAL', limits)}")
    await migrate(connection, journal)
    await connection.execute("COMMIT")


async def _is_pooled(first: DriverConnection, second: DriverConnection) -> bool:
    """Whether a proxy may assign a different server process to each transaction.

    The test is whether one connection can take over the process of the other. While other clients
    use the pool, the two may get separate processes by chance, but not for long.
    """
    owners: dict[int, UnnamedStatements] = {}
    clients = [UnnamedStatements(first), UnnamedStatements(second)]
    for client in clients * POOLER_PROBES:
        async with asyncio.timeout(OPENING_TIMEOUT_S):
            ((process,),) = await client.fetch("SELECT pg_backend_pid()")
        if owners.setdefault(process, client) is not client or len(owners) > len(clients):
            return True
    return False

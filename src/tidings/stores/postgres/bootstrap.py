"""Opens both stores of a journal in one database: checks the server, and creates the tables."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from random import Random

from tidings.errors import InvalidRequest, Unavailable
from tidings.stores.postgres.address import PostgresAddress
from tidings.stores.postgres.blobs import PostgresBlobStore
from tidings.stores.postgres.connections import Connections
from tidings.stores.postgres.limits import LOCK_SHARE
from tidings.stores.postgres.order import PostgresOrderStore
from tidings.stores.postgres.schema import migrate
from tidings.stores.postgres.servers import (
    FAILURES,
    DriverConnection,
    Misconfigured,
    Servers,
    error_text,
    in_transaction,
)

ORDER_CONNECTIONS_MAX = 4
"""The publisher, the follower and maintenance each need one connection.

This many stay open. A broker needs them all as soon as the server slows down, and opening one would
then take seven round trips.
"""

BLOB_CONNECTIONS_MAX = 6

ORDER_TIMEOUT_S = 5.0
"""The timeout of a round trip to the order store; a busy server takes half a second."""

BLOB_TIMEOUT_S = 15.0
"""The timeout of a round trip to the blob store; blobs can exceed 16 MiB."""

OPENING_TIMEOUT_S = 60.0
"""The timeout for migrations, including those of another starting broker."""

_OPENING_LOCK_TIMEOUT = f"SET LOCAL lock_timeout = '{OPENING_TIMEOUT_S * LOCK_SHARE}s'"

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
    is_pooled = await _prepare(servers, journal)
    error: BaseException | None = None
    async with asyncio.TaskGroup() as tasks:
        count_max = ORDER_CONNECTIONS_MAX + (BLOB_CONNECTIONS_MAX if is_order_only else 0)
        order = Connections(
            servers,
            rng,
            tasks,
            count_max=count_max,
            timeout_s=order_timeout_s,
            warm_count=ORDER_CONNECTIONS_MAX,
        )
        blobs = Connections(
            servers, rng, tasks, count_max=BLOB_CONNECTIONS_MAX, timeout_s=blob_timeout_s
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


async def _prepare(servers: Servers, journal: str) -> bool:
    """Create missing tables; return whether the server is behind a transaction pooler.

    Raises:
        Unavailable, InvalidRequest, Corrupt: See `open_postgres`.
    """
    try:
        opened = await servers.connect(OPENING_TIMEOUT_S)
    except Misconfigured as error:
        raise InvalidRequest(str(error)) from error
    connection = opened.connection
    try:
        async with asyncio.timeout(OPENING_TIMEOUT_S):
            # Another broker may hold the lock for a migration, which takes longer than a call.
            await connection.execute(f"BEGIN; {opened.limits} {_OPENING_LOCK_TIMEOUT}")
            await migrate(connection, journal)
            await connection.execute("COMMIT")
        is_pooled = opened.is_proxied and await _is_pooled(connection, servers)
    except TimeoutError as error:
        raise Unavailable("PostgreSQL did not respond in time") from error
    except FAILURES as error:
        raise Unavailable(f"PostgreSQL cannot be opened: {error_text(error)}") from error
    finally:
        connection.terminate()
    servers.keeps_sessions = opened.is_proxied and not is_pooled
    return is_pooled


async def _is_pooled(first: DriverConnection, servers: Servers) -> bool:
    """Whether a proxy may assign a different server process to each transaction.

    The test is whether a second connection can take over the process of `first`. While other
    clients use the pool, the two may get separate processes by chance, but not for long.
    """
    second = (await servers.connect(OPENING_TIMEOUT_S)).connection
    try:
        async with asyncio.timeout(OPENING_TIMEOUT_S) as deadline:
            process = await _process_of(first)
            for _ in range(POOLER_PROBES):
                deadline.reschedule(asyncio.get_running_loop().time() + OPENING_TIMEOUT_S)
                await second.execute("BEGIN")
                second_process = await second.fetchval(_PROCESS)
                # Commit before querying on `first`, because the pool may have no other process.
                await second.execute("COMMIT")
                if second_process == process or await _process_of(first) != process:
                    return True
        return False
    finally:
        second.terminate()


_PROCESS = "SELECT pg_backend_pid()"


async def _process_of(connection: DriverConnection) -> int:
    (row,) = await in_transaction(connection, _PROCESS)
    process: int = row[0]
    return process

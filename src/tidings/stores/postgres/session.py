"""One connection, and the mark by which others can tell that its write is still in progress.

A write takes an advisory lock on its session's random key. PostgreSQL releases the lock when the
transaction has ended, which is after any wait for a synchronous replica. Every role can test the
lock, and a pooler does not hide it.
"""

import asyncio
from contextlib import suppress
from typing import Any

import asyncpg

from tidings.stores.postgres.progress import Progress
from tidings.stores.postgres.servers import Opened, Servers
from tidings.stores.postgres.statements import TO_PRIMARY, Statement, UnnamedStatements, preamble_of

_KEY = "$key"

MARKED = f"(SELECT pg_try_advisory_xact_lock({_KEY}::bigint)) IS NOT NULL"
"""An SQL condition that sets the mark, and is always true. Every write must depend on it."""

_PROGRESS = """
SELECT NOT pg_try_advisory_xact_lock($1) AS is_open,
  current_setting('synchronous_standby_names') <> '' AS needs_replica,
  pg_is_in_recovery() AS is_replica
"""

_END_HOLDER = """
SELECT pg_terminate_backend(pid) FROM pg_locks
WHERE locktype = 'advisory' AND objsubid = 1 AND (classid::bigint << 32 | objid::bigint) = $1
  AND {condition}
"""

_ENDINGS = tuple(
    _END_HOLDER.format(condition=condition)
    for condition in (
        "pid IN (SELECT pid FROM pg_stat_activity WHERE wait_event_type = 'Client')",
        "current_setting('synchronous_standby_names') = ''",
    )
)
"""Statements that end a marked process unless it may be waiting for a replica, best first."""


class Session:
    """One connection with its prepared statements."""

    def __init__(self, opened: Opened, servers: Servers, key: int) -> None:
        """Wrap a connection.

        `key` is a random number of 63 bits. It is also part of the names of prepared statements,
        so that a pooler cannot execute another client's statement.
        """
        self.connection = opened.connection
        self.place = opened.place
        self.key = key
        self.used_at = 0.0
        """Loop time at which the last call ended."""
        self.progress = Progress(asyncio.get_running_loop())
        """The progress of the current call."""
        self._limits = opened.limits
        self._preamble = preamble_of(opened.limits)
        self._servers = servers
        self._named: dict[str, Statement] = {}
        self._unnamed = UnnamedStatements(opened.connection, self.progress.note)

    def close(self) -> None:
        """Close the connection immediately, whether or not the server can be told."""
        self.connection.terminate()

    async def fetch(self, query: str, *arguments: object) -> list[Any]:
        """Run one statement in a separate transaction; return its rows."""
        if _KEY in query:
            arguments = (*arguments, self.key)
        if self._servers.keeps_statements and not self._limits:
            try:
                statement = self._named.get(query)
                if statement is None:
                    name = f"tidings_{self.key:016x}_{len(self._named)}"
                    statement = await self.connection.prepare(
                        TO_PRIMARY + _text(query, arguments), name=name
                    )
                    self._named[query] = statement
                    self.progress.note()
                rows: list[Any] = await statement.fetch(*arguments)
            except asyncpg.InvalidSQLStatementNameError:
                # A pooler sent this call to another server process, which does not know the
                # statement and did nothing. This will keep happening.
                self._servers.keeps_statements = False
                self.progress.note()
            else:
                self.progress.note()
                return rows
        text = _text(query, arguments)
        return await self._unnamed.fetch(text, *arguments, preamble=self._preamble)

    async def read(self, query: str, *arguments: object) -> list[Any]:
        """Run a query that always returns a row, with `pg_is_in_recovery() AS is_replica`.

        A proxy may send any single read to a replica. Such a read fails as a write would, because
        its result could look like lost data.
        """
        rows = await self.fetch(query, *arguments)
        if rows[0]["is_replica"]:
            raise asyncpg.ReadOnlySQLTransactionError(
                "a replica has responded. Make the proxy send this role's reads to the primary"
            )
        return rows

    async def progress_of(self, key: int) -> tuple[bool, bool]:
        """Return whether another session's write is open, and whether commits need a replica."""
        (row,) = await self.read(_PROGRESS, key)
        return row["is_open"], row["needs_replica"]

    async def end_if_stuck(self, key: int) -> None:
        """End the process of another session's write if it waits for its client, and if permitted.

        That happens when a connection is lost between a statement and its commit. The process then
        holds its rows, and none of the server's timeouts applies.
        """
        # Only the role that logged in may see and end its processes.
        preamble = preamble_of({**self._limits, "role": "none"})
        for query in _ENDINGS:
            if query not in self._servers.denied_queries:
                with suppress(asyncpg.InsufficientPrivilegeError):
                    await self._unnamed.fetch(query, key, preamble=preamble)
                    return
                self._servers.denied_queries.add(query)


def _text(query: str, arguments: tuple[object, ...]) -> str:
    """Return a query in which the key is the last parameter."""
    return query.replace(_KEY, f"${len(arguments)}")

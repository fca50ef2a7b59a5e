"""Runs a statement in one round trip, also through a pooler in transaction mode.

Such a pooler may give each transaction to another server process, which has neither the client's
prepared statements nor its settings. So the request for an *unnamed* statement carries everything:

    Parse, Bind, Execute    the *preamble*, which calls `set_config` for this transaction only
    Parse, Bind, Execute    the statement
    Sync                    the commit

PostgreSQL runs all messages up to a Sync in one transaction, and a pooler keeps them together.
"""

import asyncio
import struct
from collections.abc import Callable, Mapping
from typing import Any

import asyncpg

type DriverConnection = "asyncpg.Connection[Any]"

type Statement = "asyncpg.prepared_stmt.PreparedStatement[Any]"

type OnResponse = Callable[[], None]
"""Called after each round trip."""

TO_PRIMARY = "/*NO LOAD BALANCE*/"
"""Begins every query, because Pgpool-II would otherwise send reads to a replica."""


def transport_of(connection: DriverConnection) -> asyncio.Transport:
    """Return the transport. It is private, so pyproject.toml bounds asyncpg's version."""
    transport: asyncio.Transport = connection._transport  # noqa: SLF001
    return transport


def preamble_of(settings: Mapping[str, object]) -> bytes:
    """Encode the messages that apply settings until the end of the transaction.

    The driver has no pipeline mode. But the query returns no row, so the responses to these
    messages are only acknowledgements, which the driver skips.
    """
    if not settings:
        return b""
    calls = ", ".join(f"set_config('{name}', '{value}', true)" for name, value in settings.items())
    query = f"{TO_PRIMARY}SELECT WHERE concat({calls}) IS NULL"
    # The zero bytes are empty names for the statement and the portal, and counts of zero.
    parse, bind, execute = b"\0" + query.encode() + bytes(3), bytes(8), bytes(5)
    return b"".join(
        struct.pack("!cI", kind, 4 + len(body)) + body
        for kind, body in ((b"P", parse), (b"B", bind), (b"E", execute))
    )


class UnnamedStatements:
    """Runs statements on one connection, without relying on any state of its server process."""

    def __init__(
        self, connection: DriverConnection, on_response: OnResponse = lambda: None
    ) -> None:
        """The driver must have no statement cache. It then sends the text with each execution."""
        self._connection = connection
        self._on_response = on_response
        self._described: dict[str, Statement] = {}

    async def fetch(self, query: str, *arguments: object, preamble: bytes = b"") -> list[Any]:
        """Run a statement in its own transaction, and return its rows.

        The first use of a query takes a second round trip, in which the driver learns its types.
        """
        statement = self._described.get(query)
        if statement is None:
            # Parsing already waits for locked tables, so it needs the settings too.
            self._send(preamble)
            statement = await self._connection.prepare(TO_PRIMARY + query, name="")
            self._described[query] = statement
            self._on_response()
        self._send(preamble)
        rows: list[Any] = await statement.fetch(*arguments)
        self._on_response()
        return rows

    def _send(self, preamble: bytes) -> None:
        # If the connection is closed, the driver raises the error.
        if preamble and not self._connection.is_closed():
            transport_of(self._connection).write(preamble)

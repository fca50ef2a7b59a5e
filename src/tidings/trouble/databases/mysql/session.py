"""A blocking connection to MySQL."""

import ssl
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import pymysql

from tidings.errors import InvalidRequest
from tidings.trouble.databases.engine import (
    CONNECT_TIMEOUT_S,
)
from tidings.trouble.relays.addresses import Dependency
from tidings.trouble.relays.tls import Tls
from tidings.trouble.server_types import COPYABLE, MYSQL

SYSTEM_SCHEMAS = COPYABLE[MYSQL].system_databases

_TABLES = """
select table_name from information_schema.tables
where table_schema = database() and table_type in %s order by 1
"""


class _Connection(pymysql.Connection):  # type: ignore[misc]  # PyMySQL declares no types
    def _create_ssl_ctx(self, context: object) -> ssl.SSLContext:
        # For optional TLS, PyMySQL would spend 50 ms on loading authorities that it never checks.
        if isinstance(context, ssl.SSLContext):
            return context
        assert not context, "a session passes either a context or no TLS options"
        unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE
        return unverified


class Session:
    """A connection whose errors are `InvalidRequest`."""

    def __init__(self, server: Dependency, database: str | None = None) -> None:
        tls = tls_of(server)
        has_context = tls.has_root_file or tls.certificate or tls.is_required
        with _translated_errors():
            self._connection = _Connection(
                host=server.host,
                port=server.port,
                user=server.user or None,
                password=server.password.encode(),
                database=database,
                connect_timeout=CONNECT_TIMEOUT_S,
                autocommit=True,
                ssl=tls.context if has_context else None,
            )
        self.columns: list[str] = []
        """The names of the columns of the latest result."""

    @property
    def is_mariadb(self) -> bool:
        """Whether the server is MariaDB."""
        return "MariaDB" in self._connection.get_server_info()

    def fetch(self, statement: str, *arguments: object) -> list[Any]:
        """Return the rows of a statement."""
        with _translated_errors(), self._connection.cursor() as cursor:
            cursor.execute(statement, arguments or None)
            self.columns = [column[0] for column in cursor.description or ()]
            return list(cursor.fetchall())

    def column(self, statement: str, *arguments: object) -> list[Any]:
        """Return the first column of a statement's rows."""
        return [row[0] for row in self.fetch(statement, *arguments)]

    def tables(self) -> list[str]:
        """Return the names of the database's tables."""
        return self.column(_TABLES, ("BASE TABLE", "SYSTEM VERSIONED"))

    def sequences(self) -> list[str]:
        """Return the names of the database's sequences, which only MariaDB has."""
        return self.column(_TABLES, ("SEQUENCE",))

    def close(self) -> None:
        """Close the connection."""
        with suppress(pymysql.Error):
            self._connection.close()


def tls_of(server: Dependency) -> Tls:
    """Return how to encrypt the connections to a server."""
    tls = Tls(server.value(None, {}))
    if tls.is_required and not tls.has_root_file:
        tls.mode = "require"  # The authority may be in a trust store that only the service reads.
    return tls


@contextmanager
def _translated_errors() -> Iterator[None]:
    try:
        yield
    except pymysql.Error as error:
        raise InvalidRequest(f"MySQL: {error.args[-1] or 'the connection is closed'}") from error


def quoted(identifier: str) -> str:
    """Quote the name of a database, table or column."""
    return "`" + identifier.replace("`", "``") + "`"

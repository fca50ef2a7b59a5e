"""Finds the primary among the servers of a URL, and rejects a primary that was replaced.

Connections normally go to the server that accepted the previous connection. After an error, all
servers are tried concurrently, so that a hung server causes no delay. Among the writable servers,
the one with the newest timeline is chosen, because PostgreSQL begins a new timeline whenever a
replica is promoted. A server whose timeline is older than one already seen is a replaced primary
that came back, and writes to it would be lost.

The driver reports no progress during its handshake, which takes up to seven round trips. So a
handshake that outlasts the timeout continues if the server responds on other connections. The
oldest handshake with each server always continues, because there may be no other connection.
"""

import asyncio
import math
import socket
import ssl
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeAlias

import asyncpg

from tidings.errors import InvalidRequest, Unavailable
from tidings.ports import AccessDenied
from tidings.stores.postgres.address import PostgresAddress
from tidings.stores.postgres.limits import CURRENT_LIMITS, session_limits, transaction_limits
from tidings.stores.postgres.progress import Progress
from tidings.stores.postgres.schema import find_danger

DriverConnection: TypeAlias = "asyncpg.Connection[Any]"

OnResponse: TypeAlias = Callable[[], None]
"""Called after each round trip."""

FAILURES = (OSError, asyncpg.PostgresError, asyncpg.InterfaceError, asyncpg.InternalClientError)
"""The exceptions that asyncpg raises for failed calls.

`InternalClientError` also occurs if the server closed a connection and asyncpg has not noticed yet.
"""

FIRST_SHARE = 0.25
"""The fraction of the timeout given to the last known primary, if there are other servers."""

RIVAL_S = 0.3
"""How long to wait for the other servers after finding a server that accepts writes."""

_BEGIN = "BEGIN; SET LOCAL idle_in_transaction_session_timeout = '15s'"
"""Behind a pooler, only the server can end the transaction of a lost connection."""

_ABOUT = f"""
SELECT
  current_setting('transaction_read_only') = 'on' AS is_read_only,
  current_setting('synchronous_commit') AS synchronous_commit,
  current_setting('fsync') AS fsync,
  current_setting('full_page_writes') AS full_page_writes,
  current_setting('default_transaction_isolation') AS default_transaction_isolation,
  pg_backend_pid() AS process,
  {CURRENT_LIMITS}
"""

_ABOUT_WITH_HISTORY = f"""{_ABOUT},
  system_identifier, CASE WHEN pg_is_in_recovery() THEN NULL
    ELSE substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8) END AS timeline
FROM pg_control_system()
"""
"""WAL file names begin with the timeline. Some managed services do not allow this query."""


_DENIALS = (
    asyncpg.InvalidAuthorizationSpecificationError,
    asyncpg.InvalidCatalogNameError,
    asyncpg.InsufficientPrivilegeError,
)
"""Errors for a wrong user or password, an unknown database, and a missing CONNECT privilege."""


_INVALID_SETTINGS = (
    asyncpg.UndefinedObjectError,
    asyncpg.InvalidParameterValueError,
    asyncpg.CantChangeRuntimeParamError,
    asyncpg.PostgresSyntaxError,
)
"""Errors for an option that the server does not accept as a setting."""

_MISMATCHES = ("unsupported startup parameter", "rejected SSL upgrade")
"""The messages of errors without a class of their own: PgBouncer's for an unknown option, and
asyncpg's for a server without TLS."""


class Misconfigured(Unavailable):
    """The server's settings could lose acknowledged data, or do not match the URL.

    A starting broker exits. A running one keeps retrying, because the server may be repaired.
    """


@dataclass(frozen=True, slots=True)
class Opened:
    """A connection to a server that accepts writes."""

    connection: DriverConnection
    place: int
    """The index of the server in the address."""
    is_proxied: bool
    """Whether a proxy is in between, which may assign a different process to each transaction."""
    limits: str
    """The settings that each transaction needs; empty if the connection already has them."""
    system: int
    """The system identifier, which replicas share; 0 if it is unknown."""
    timeline: int


class Servers:
    """The servers listed in an address, and their state."""

    def __init__(self, address: PostgresAddress) -> None:
        """Nothing is opened yet."""
        self.address = address
        self.keeps_statements = True
        """Whether prepared statements survive between calls on a connection."""
        self.keeps_sessions = False
        """Whether a proxy is known to give each connection a server process of its own."""
        self.denied_queries: set[str] = set()
        """The optional queries for which this role lacks a privilege."""
        # The server of the last connection; None if it may not be the primary any more.
        self._current: int | None = None
        # The newest timeline so far, and its system identifier.
        self._seen = (0, 0)
        self.doubt_count = 0
        """How often `doubt` was called. Connections that are older may be lost."""
        self.responded_at = [-math.inf] * len(address.urls)
        """The loop time of each server's latest response."""
        # The handshakes that are in progress with each server, the oldest first.
        self._handshakes: list[list[Progress]] = [[] for _ in address.urls]

    def doubt(self) -> None:
        """After an error, make the next connection try all servers."""
        self._current = None
        self.doubt_count += 1

    async def connect(self, timeout_s: float) -> Opened:
        """Connect to the primary. The caller must close the connection.

        `timeout_s` applies to each round trip, and also determines the connection's `limits`.

        Raises:
            InvalidRequest: The URL is invalid.
            Misconfigured: The server's settings are unsafe, or do not match the URL.
            Unavailable: No primary can be reached, or it refuses the credentials.
        """
        opened = await self._connect(timeout_s)
        self._current = opened.place
        if opened.timeline:
            self._seen = (opened.system, opened.timeline)
        return opened

    async def _connect(self, timeout_s: float) -> Opened:
        if len(self.address.urls) == 1:
            return await self._open(0, timeout_s)
        if self._current is not None:
            try:
                async with asyncio.timeout(timeout_s * FIRST_SHARE):
                    return await self._open(self._current, timeout_s)
            except (TimeoutError, Unavailable):
                self._current = None
        return await self._choose(timeout_s)

    async def _choose(self, timeout_s: float) -> Opened:
        """Probe all servers concurrently, and connect to the server with the newest timeline."""
        results: asyncio.Queue[Opened | Unavailable | InvalidRequest] = asyncio.Queue()
        opened: list[Opened] = []
        errors: list[Unavailable | InvalidRequest] = []
        chosen: Opened | None = None

        async def ask(place: int) -> None:
            try:
                results.put_nowait(await self._open(place, timeout_s))
            except (Unavailable, InvalidRequest) as error:
                results.put_nowait(error)

        try:
            async with asyncio.TaskGroup() as tasks:
                attempts = [
                    tasks.create_task(ask(place)) for place in range(len(self.address.urls))
                ]
                try:
                    async with asyncio.timeout(None) as deadline:
                        for _ in attempts:
                            result = await results.get()
                            if not isinstance(result, Opened):
                                errors.append(result)
                                continue
                            opened.append(result)
                            if len(opened) == 1:
                                deadline.reschedule(asyncio.get_running_loop().time() + RIVAL_S)
                except TimeoutError:
                    pass
                for task in attempts:
                    task.cancel()
            if opened:
                chosen = max(opened, key=self._rank)
        finally:
            while not results.empty():
                result = results.get_nowait()
                if isinstance(result, Opened):
                    opened.append(result)
            for server in opened:
                if server is not chosen:
                    server.connection.terminate()
        if chosen is None:
            raise _worst(errors)
        return chosen

    def _rank(self, opened: Opened) -> tuple[bool, int, int]:
        """Return the sort key of a server: the known system first, then the newest timeline."""
        return opened.system == self._seen[0], opened.timeline, -opened.place

    async def _open(self, index: int, timeout_s: float) -> Opened:
        """Open a connection to one server, if it accepts writes and its settings are safe.

        Raises:
            InvalidRequest, Misconfigured, Unavailable: See `connect`.
        """
        loop, handshakes = asyncio.get_running_loop(), self._handshakes[index]
        progress, deadline = Progress(loop), asyncio.timeout(None)

        def note_response() -> None:
            progress.note()
            self.responded_at[index] = progress.noted_at

        def on_stall() -> None:
            is_responsive = loop.time() - self.responded_at[index] < timeout_s
            is_worth_waiting = progress in (handshakes if is_responsive else handshakes[:1])
            if is_worth_waiting and self._current in (None, index):
                progress.note()
                progress.watch(timeout_s, on_stall)
            else:
                deadline.reschedule(loop.time())

        progress.watch(timeout_s, on_stall)
        try:
            async with deadline:
                handshakes.append(progress)
                try:
                    connection = await self._shake_hands(index)
                finally:
                    handshakes.remove(progress)
                note_response()
                return await self._adopt(connection, index, timeout_s, note_response)
        except TimeoutError as error:
            raise Unavailable("PostgreSQL did not respond in time") from error
        finally:
            progress.stop_watching()

    async def _shake_hands(self, index: int) -> DriverConnection:
        host, timeout_s = self.address.hosts[index], self.address.options.connect_timeout_s
        try:
            return await asyncpg.connect(
                self.address.urls[index],
                statement_cache_size=0,
                timeout=timeout_s,
                # If hosts are not in the URL, the library chooses one.
                target_session_attrs="any" if host else "read-write",
            )
        except TimeoutError as error:
            raise Unavailable(
                f"cannot connect to PostgreSQL at {host}: no response within {timeout_s} s"
            ) from error
        except (ValueError, *FAILURES) as error:
            raise _connection_failure(host, error) from error

    async def _adopt(
        self, connection: DriverConnection, index: int, timeout_s: float, on_response: OnResponse
    ) -> Opened:
        """Check and configure a new connection. It is closed if that fails."""
        try:
            self._set_socket_options(connection)
            return await self._look_at(connection, index, timeout_s, on_response)
        except FAILURES as error:
            connection.terminate()
            raise Unavailable(
                f"PostgreSQL at {self.address.hosts[index]} does not respond: {error_text(error)}"
            ) from error
        except BaseException:
            connection.terminate()
            raise

    def _set_socket_options(self, connection: DriverConnection) -> None:
        # asyncpg has no public access to its socket, so pyproject.toml bounds its version.
        handle = connection._transport.get_extra_info("socket")  # noqa: SLF001
        if handle is not None and handle.family in (socket.AF_INET, socket.AF_INET6):
            for arguments in self.address.options.socket_options:
                handle.setsockopt(*arguments)

    async def _look_at(
        self, connection: DriverConnection, index: int, timeout_s: float, on_response: OnResponse
    ) -> Opened:
        host = self.address.hosts[index]
        status = await _read_status(connection, on_response)
        if status["is_read_only"]:
            raise Unavailable(
                f"PostgreSQL at {host} does not accept writes: it is a replica, or read-only"
            )
        if danger := find_danger(status, trusts_storage=self.address.options.trusts_storage):
            raise Misconfigured(danger)
        is_proxied = status["process"] != connection.get_server_pid()
        limits = settings = ""
        if is_proxied and not self.keeps_sessions:
            # A setting for the session would reach the pooler's other clients, and miss this one.
            limits = transaction_limits(status, timeout_s)
        else:
            settings = session_limits(status, timeout_s, self.address.options)
        await connection.execute(f"COMMIT; {settings}")
        on_response()
        system = status.get("system_identifier", 0)
        timeline = int(status.get("timeline") or "0", 16)
        if system == self._seen[0] and timeline < self._seen[1]:
            raise Unavailable(
                f"PostgreSQL at {host} was replaced: it is on timeline {timeline}, and a replica"
                f" that was promoted is on {self._seen[1]}. Stop it, or make it a replica of"
                " that server"
            )
        return Opened(connection, index, is_proxied, limits, system, timeline)


async def _read_status(connection: DriverConnection, on_response: OnResponse) -> Mapping[str, Any]:
    """Return a server's settings, and its history unless it hides that. The caller must commit."""
    status: Mapping[str, Any]
    try:
        (status,) = await _begin_with(connection, _ABOUT_WITH_HISTORY, (), "", on_response)
    except asyncpg.PostgresError as error:
        if isinstance(error, asyncpg.PostgresConnectionError):
            raise
        (status,) = await _begin_with(connection, _ABOUT, (), "", on_response)
    return status


def _connection_failure(host: str, error: Exception) -> Unavailable | InvalidRequest:
    """Translate an error of `asyncpg.connect`."""
    text = f"cannot connect to PostgreSQL at {host}: {error_text(error)}"
    if isinstance(error, ssl.SSLCertVerificationError):
        return Misconfigured(f"{text}. Check the host name and sslrootcert.")
    if isinstance(error, PermissionError) and (error.filename or _is_home_closed()):
        return Misconfigured(
            f"{text}. The driver looks for certificates in ~/.postgresql. Set HOME to a folder "
            "that this user can read."
        )
    if isinstance(error, ValueError):
        return InvalidRequest(f"invalid PostgreSQL URL: {error_text(error)}")
    if isinstance(error, _INVALID_SETTINGS) or any(part in text for part in _MISMATCHES):
        return Misconfigured(f"{text}. Correct or remove that option of the URL.")
    return (AccessDenied if isinstance(error, _DENIALS) else Unavailable)(text)


def _is_home_closed() -> bool:
    """Whether the driver's default files are out of reach. OpenSSL's errors name no file."""
    try:
        for file in Path("~/.postgresql").expanduser().iterdir():
            file.open().close()
    except (OSError, RuntimeError) as error:
        return isinstance(error, PermissionError)
    return False


def _worst(errors: Sequence[Unavailable | InvalidRequest]) -> Unavailable | InvalidRequest:
    """Return the error that best explains why there is no primary."""
    for error in errors:
        if isinstance(error, InvalidRequest | Misconfigured):
            return error
    is_denied = all(isinstance(error, AccessDenied) for error in errors)
    return (AccessDenied if is_denied else Unavailable)("; ".join(map(str, errors)))


async def in_transaction(
    connection: DriverConnection,
    query: str,
    *arguments: object,
    settings: str = "",
    on_response: OnResponse = lambda: None,
) -> list[Any]:
    """Execute one statement and return its rows. Cancellation closes the connection.

    Preparing and executing a statement are two requests. Outside a transaction, a pooler may send
    them to different server processes. `settings` are `SET LOCAL` statements.
    """
    rows = await _begin_with(connection, query, arguments, settings, on_response)
    await connection.execute("COMMIT")
    on_response()
    return rows


async def _begin_with(
    connection: DriverConnection,
    query: str,
    arguments: Sequence[object],
    settings: str,
    on_response: OnResponse,
) -> list[Any]:
    """Begin a transaction with one statement. Roll it back if the server refuses the statement."""
    await connection.execute(f"{_BEGIN}; {settings}")
    on_response()
    try:
        statement = await connection.prepare(query, name="")
        on_response()
        rows: list[Any] = await statement.fetch(*arguments)
    except asyncpg.PostgresError:
        on_response()
        await connection.execute("ROLLBACK")
        on_response()
        raise
    on_response()
    return rows


def error_text(error: BaseException) -> str:
    """Return an error's message, or its type if the message is empty."""
    return str(error) or type(error).__name__

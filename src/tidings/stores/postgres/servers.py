"""Finds the primary among the servers of a URL, and rejects a primary that was replaced.

Connections normally go to the server that accepted the previous connection. After an error, all
servers are tried concurrently, so that a hung server causes no delay. Among the writable servers,
the one with the newest timeline is chosen, because PostgreSQL begins a new timeline whenever a
replica is promoted. A server whose timeline is older than one already seen is a replaced primary
that came back, and writes to it would be lost.

The driver reports no progress during its handshake, which takes up to seven round trips. So the
handshake has only the URL's `connect_timeout`. But once a younger attempt to connect has succeeded,
an older attempt is dead rather than slow, and it ends five seconds later.

A pooler that has no server connection lets a client log in, and queues its first query. It may not
notice that such a client has left, and then wastes a server connection on it. So an attempt that
has logged in is kept, and further attempts to that server wait for it.
"""

import asyncio
import socket
import ssl
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import asyncpg

from tidings.errors import InvalidRequest, Unavailable
from tidings.ports import AccessDenied
from tidings.stores.postgres.address import PostgresAddress, check_default_user
from tidings.stores.postgres.limits import (
    CURRENT_LIMITS,
    OVERDUE_S,
    Limits,
    session_limits,
    set_statements,
    transaction_limits,
)
from tidings.stores.postgres.schema import find_danger
from tidings.stores.postgres.statements import (
    DriverConnection,
    UnnamedStatements,
    transport_of,
)

FAILURES = (OSError, asyncpg.PostgresError, asyncpg.InterfaceError, asyncpg.InternalClientError)
"""The exceptions that asyncpg raises for failed calls.

`InternalClientError` also occurs if the server closed a connection and asyncpg has not noticed yet.
"""

NO_RESPONSE = "PostgreSQL did not respond in time"

FIRST_SHARE = 0.25
"""The fraction of the timeout given to the last known primary, if there are other servers."""

RIVAL_S = 0.3
"""How long to wait for the other servers after finding a server that accepts writes."""

ATTEMPT_INTERVAL_S = 2.0
"""The pause between additional attempts, and so the delay after a silent failover."""

QUEUED_INTERVAL_S = 15.0
"""The pause instead, if the last attempt has logged in. Its connection may have been lost since."""

QUEUED_S_MAX = 130.0
"""How long an attempt may take after its login. PgBouncer ends the wait itself after 120 s."""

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


class Queued(Unavailable):
    """No attempt was made, because an earlier one has logged in and waits for a response."""


@dataclass(frozen=True, slots=True)
class Opened:
    """A connection to a server that accepts writes."""

    connection: DriverConnection
    place: int
    """The index of the server in the address."""
    is_proxied: bool
    """Whether a proxy is in between, which may assign a different process to each transaction."""
    limits: Limits
    """The settings that each transaction needs; empty if the connection already has them."""
    system: int
    """The system identifier, which replicas share; 0 if it is unknown."""
    timeline: int


class _Login(NamedTuple):
    at: float
    has_ended: asyncio.Event
    """Is set when the attempt has succeeded or failed."""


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
        # The deadlines of the attempts to connect that no younger one has overtaken, oldest first.
        self._attempts: list[asyncio.Timeout] = []
        # The latest login to each server, by its index.
        self._logins: dict[int, _Login] = {}

    def doubt(self) -> None:
        """After an error, make the next connection try all servers."""
        self._current = None

    async def connect(self, timeout_s: float) -> Opened:
        """Connect to the primary. The caller must close the connection.

        `timeout_s` is the timeout of the connection's calls, which determines its `limits`.

        Raises:
            InvalidRequest: The URL is invalid.
            Misconfigured: The server's settings are unsafe, or do not match the URL.
            Unavailable: No primary can be reached, or it refuses the credentials.
        """
        deadline = asyncio.timeout(None)
        try:
            async with deadline:
                self._attempts.append(deadline)
                opened = await self._connect(timeout_s)
            self._overtake(deadline, min(timeout_s, OVERDUE_S))
        except TimeoutError as error:
            raise Unavailable(NO_RESPONSE) from error
        finally:
            if deadline in self._attempts:
                self._attempts.remove(deadline)
        self._current = opened.place
        if opened.timeline:
            self._seen = (opened.system, opened.timeline)
        return opened

    def _overtake(self, winner: asyncio.Timeout, timeout_s: float) -> None:
        """Limit the older attempts. Those that began only just earlier can still succeed."""
        while winner in self._attempts[1:]:
            self._attempts.pop(0).reschedule(asyncio.get_running_loop().time() + timeout_s)

    async def _connect(self, timeout_s: float) -> Opened:
        if len(self.address.urls) == 1:
            return await self._open(0, timeout_s)
        if self._current is not None:
            try:
                async with asyncio.timeout(min(timeout_s, OVERDUE_S) * FIRST_SHARE):
                    return await self._open(self._current, timeout_s)
            except TimeoutError, Unavailable:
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
        await self._wait_for_turn(index)
        connection = await self._shake_hands(index)
        login = self._logins[index] = _Login(asyncio.get_running_loop().time(), asyncio.Event())
        try:
            self._set_socket_options(connection)
            async with asyncio.timeout(QUEUED_S_MAX):
                return await self._look_at(connection, index, timeout_s)
        except TimeoutError as error:
            connection.terminate()
            raise Unavailable(NO_RESPONSE) from error
        except FAILURES as error:
            connection.terminate()
            raise Unavailable(
                f"PostgreSQL at {self.address.hosts[index]} does not respond: {error_text(error)}"
            ) from error
        except BaseException:
            connection.terminate()
            raise
        finally:
            login.has_ended.set()

    async def _wait_for_turn(self, index: int) -> None:
        """Wait briefly for the end of a recent attempt that has logged in, or raise `Queued`."""
        login = self._logins.get(index)
        if login is None or asyncio.get_running_loop().time() - login.at >= QUEUED_INTERVAL_S:
            return
        try:
            async with asyncio.timeout(ATTEMPT_INTERVAL_S):
                await login.has_ended.wait()
        except TimeoutError:
            raise Queued(f"{NO_RESPONSE} after a login: is a pooler paused or full?") from None

    async def _shake_hands(self, index: int) -> DriverConnection:
        host, timeout_s = self.address.hosts[index], self.address.options.connect_timeout_s
        if not self.address.has_user:
            check_default_user()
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

    def _set_socket_options(self, connection: DriverConnection) -> None:
        handle = transport_of(connection).get_extra_info("socket")
        if handle is not None and handle.family in (socket.AF_INET, socket.AF_INET6):
            for arguments in self.address.options.socket_options:
                handle.setsockopt(*arguments)

    async def _look_at(self, connection: DriverConnection, index: int, timeout_s: float) -> Opened:
        host = self.address.hosts[index]
        status = await _read_status(connection)
        if status["is_read_only"]:
            raise Unavailable(
                f"PostgreSQL at {host} does not accept writes: it is a replica, or read-only"
            )
        if danger := find_danger(status, trusts_storage=self.address.options.trusts_storage):
            raise Misconfigured(danger)
        is_proxied = status["process"] != connection.get_server_pid()
        limits: Limits = {}
        if is_proxied and not self.keeps_sessions:
            # A setting for the session would reach the pooler's other clients, and miss this one.
            limits = transaction_limits(status, timeout_s)
        elif settings := session_limits(status, timeout_s, self.address.options):
            await connection.execute(set_statements("SET", settings))
        system = status.get("system_identifier", 0)
        timeline = int(status.get("timeline") or "0", 16)
        if system == self._seen[0] and timeline < self._seen[1]:
            raise Unavailable(
                f"PostgreSQL at {host} was replaced: it is on timeline {timeline}, and a replica"
                f" that was promoted is on {self._seen[1]}. Stop it, or make it a replica of"
                " that server"
            )
        return Opened(connection, index, is_proxied, limits, system, timeline)


async def _read_status(connection: DriverConnection) -> Mapping[str, Any]:
    """Return a server's settings, and its history unless it hides that."""
    statements = UnnamedStatements(connection)
    try:
        rows = await statements.fetch(_ABOUT_WITH_HISTORY)
    except asyncpg.PostgresError as error:
        if isinstance(error, asyncpg.PostgresConnectionError):
            raise
        rows = await statements.fetch(_ABOUT)
    status: Mapping[str, Any] = rows[0]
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
        if isinstance(error, InvalidRequest | Misconfigured | Queued):
            return error
    is_denied = all(isinstance(error, AccessDenied) for error in errors)
    return (AccessDenied if is_denied else Unavailable)("; ".join(map(str, errors)))


def error_text(error: BaseException) -> str:
    """Return an error's message, or its type if the message is empty."""
    return str(error) or type(error).__name__

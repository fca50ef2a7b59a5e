"""A connection pool for the primary, and the classification of its errors.

A call is sent once. If it times out, or the connection ends first, its outcome is unknown. Idle
connections are then closed, because another server may have become the primary.

While a synchronous replica is down, commits block, and the server does not notice that a client has
left. So a write without a response keeps its connection, and counts against `count_max`, until the
server responds or its process exits. It is never cancelled, because PostgreSQL would then expose a
commit that no replica has.

A firewall may also drop a connection without telling either end. So a connection that was idle is
tested before use, and another connection asks the server whether it is working on an overdue write.
If the write's process is waiting for its client, the connection is lost, and is closed.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from random import Random
from typing import Any, TypeAlias, TypeVar

import asyncpg

from tidings.errors import Indeterminate, InvalidRequest, Unavailable
from tidings.stores.postgres.servers import (
    FAILURES,
    Backend,
    Opened,
    Servers,
    error_text,
    in_transaction,
)

logger = logging.getLogger(__name__)

T = TypeVar("T")

UNSETTLED_CLASSES = ("08", "57", "58", "F0", "XX")
"""SQLSTATE classes after which a statement may still have been committed.

They mean a connection failure, a shutdown or cancellation, or an internal error.
"""

UNSETTLED_CODES = ("40003",)
"""Statement completion unknown."""

STALE_CLASSES = ("25", "26", "0A", "42")
"""SQLSTATE classes raised by a former primary, or after tables or statements have changed."""

IDLE_S = 10.0
"""A connection that was idle for longer must respond to a ping before it is used."""

PING_TIMEOUT_S = 1.0

OVERDUE_S = 5.0
"""A small write is overdue after this long, or after its timeout if that is shorter."""

SLOW_LINK_BYTES_PER_S = 100_000
"""A large write is overdue only once a link of this speed would have carried it."""

CHECK_INTERVAL_S = 2.0
"""How often the server is asked about an overdue write."""

_PROGRESS = """
SELECT
  coalesce(bool_or(wait_event = 'SyncRep'), false) AS waits_for_replica,
  coalesce(bool_or(
    pid = $1 AND extract(epoch FROM backend_start)::text = $2
    AND wait_event_type IS DISTINCT FROM 'Client'
  ), false) AS is_working
FROM pg_stat_activity WHERE usename = current_user
"""


class Session:
    """One connection with its prepared statements."""

    def __init__(self, opened: Opened, servers: Servers, name: str) -> None:
        """Wrap a connection.

        `name` is part of the names of prepared statements and must be unique. Otherwise a pooler
        could execute another client's statement.
        """
        self.connection = opened.connection
        self.place = opened.place
        self.process = opened.process
        self.used_at = 0.0
        """Loop time at which the last call ended."""
        self.doubt_count = servers.doubt_count
        """The value of `Servers.doubt_count` when the last call ended."""
        self._servers = servers
        self._name = name
        self._statements: dict[str, asyncpg.prepared_stmt.PreparedStatement[Any]] = {}

    def close(self) -> None:
        """Close the connection immediately, whether or not the server can be told."""
        self.connection.terminate()
        self._servers.abandon(self.process)

    async def responds(self) -> bool:
        """Return whether the server responds to a ping. If not, the connection is closed."""
        try:
            async with asyncio.timeout(PING_TIMEOUT_S):
                await self.connection.execute("SELECT")
        except BaseException as error:
            self.close()
            if not isinstance(error, FAILURES):
                raise
            return False
        return True

    async def fetch(self, query: str, *arguments: object) -> list[Any]:
        """Run one statement in a separate transaction; return its rows."""
        rows: list[Any]
        if self._servers.keeps_statements:
            try:
                statement = self._statements.get(query)
                if statement is None:
                    name = f"{self._name}_{len(self._statements)}"
                    statement = await self.connection.prepare(query, name=name)
                    self._statements[query] = statement
                rows = await statement.fetch(*arguments)
            except asyncpg.InvalidSQLStatementNameError:
                # A pooler sent this call to another server process, which does not know the
                # statement and did nothing. This will keep happening.
                self._servers.keeps_statements = False
            else:
                return rows
        return await in_transaction(self.connection, query, *arguments)


SessionCall: TypeAlias = Callable[[Session], Awaitable[T]]


class Connections:
    """A pool of at most `count_max` connections, opened on demand."""

    def __init__(
        self,
        servers: Servers,
        rng: Random,
        tasks: asyncio.TaskGroup,
        *,
        count_max: int,
        timeout_s: float,
    ) -> None:
        """Nothing is opened yet.

        Args:
            servers: Finds the primary.
            rng: Generates unique names for prepared statements.
            tasks: Runs writes, even after their caller is cancelled; `close` ends them.
            count_max: The maximum number of connections; further calls wait for one.
            timeout_s: How long a call may take, including the time to get a connection.
        """
        self._servers = servers
        self._rng = rng
        self._tasks = tasks
        self._timeout_s = timeout_s
        # Cached, because Python 3.11 makes a `getpid` system call on every lookup.
        self._loop = asyncio.get_running_loop()
        self._permits = asyncio.Semaphore(count_max)
        # One connection is reserved for reads, which also notice a new primary.
        self._write_permits = asyncio.Semaphore(max(count_max - 1, 1))
        self._idle: list[Session] = []
        self._writing: list[Session] = []
        # Whether a commit was waiting for a replica at the last check of an overdue write.
        self._waits_for_replica = False
        self._is_closed = False

    @property
    def trusts_storage(self) -> bool:
        """See `Options`."""
        return self._servers.address.options.trusts_storage

    async def connect(self) -> Session:
        """Open a connection. The caller must close it.

        Raises:
            InvalidRequest, Unavailable: See `Servers.connect`.
        """
        opened = await self._servers.connect(self._timeout_s)
        for writer in self._writing:
            if writer.place != opened.place:
                # That server is no longer the primary.
                writer.close()
        return Session(opened, self._servers, f"tidings_{self._rng.getrandbits(64):016x}")

    async def read(self, call: SessionCall[T]) -> T:
        """Run a read-only call.

        Raises:
            Unavailable: The call timed out or was rejected.
        """
        session: Session | None = None
        try:
            async with asyncio.timeout(self._timeout_s), self._permits:
                session = await self._take() or await self.connect()
                result = await call(session)
        except FAILURES as error:
            self._keep_or_close(error, session)
            raise _failure(error, Unavailable) from error
        except BaseException:
            # The caller was cancelled, and the next call would receive this one's response.
            if session is not None:
                session.close()
            raise
        self._keep(session)
        return result

    async def write(self, call: SessionCall[T], size_bytes: int = 0) -> T:
        """Run a write, exactly once. `size_bytes` is the size of its arguments, if large.

        Raises:
            Unavailable: The server refused it, or it was never sent.
            Indeterminate: Its outcome is unknown.
        """
        outcome: asyncio.Future[T] = self._loop.create_future()
        is_sent = False
        try:
            async with asyncio.timeout(self._timeout_s):
                session = await self._session_for_write()
                is_sent = True
                self._writing.append(session)
                self._tasks.create_task(self._carry_out(session, call, outcome, size_bytes))
                return await outcome
        except TimeoutError as error:
            self._close_idle()
            if is_sent:
                raise Indeterminate("PostgreSQL did not respond in time") from error
            if not self._writing:
                raise Unavailable("connecting to PostgreSQL timed out") from error
            cause = ": is a synchronous replica down?" if self._waits_for_replica else ""
            raise Unavailable(
                f"PostgreSQL has not acknowledged {len(self._writing)} earlier writes{cause}"
            ) from error
        except FAILURES as error:
            raise _failure(error, Indeterminate) from error

    async def change(self, call: SessionCall[T], size_bytes: int = 0) -> T:
        """Run a write that the caller can safely retry.

        Raises:
            Unavailable: It was refused, or its outcome is unknown.
        """
        try:
            return await self.write(call, size_bytes)
        except Indeterminate as error:
            raise Unavailable(str(error)) from error

    async def _session_for_write(self) -> Session:
        """Return a connection, with the permits that `_carry_out` releases."""
        await self._write_permits.acquire()
        try:
            await self._permits.acquire()
            try:
                return await self._take() or await self.connect()
            except BaseException:
                self._permits.release()
                raise
        except BaseException:
            self._write_permits.release()
            raise

    async def _carry_out(
        self, session: Session, call: SessionCall[T], outcome: asyncio.Future[T], size_bytes: int
    ) -> None:
        """Run a call to completion, even if its caller was cancelled."""
        watching: list[asyncio.Task[None]] = []
        overdue = self._loop.call_later(
            min(max(OVERDUE_S, size_bytes / SLOW_LINK_BYTES_PER_S), self._timeout_s),
            lambda: watching.append(self._tasks.create_task(self._close_if_lost(session))),
        )
        try:
            result = await call(session)
        except FAILURES as error:
            self._keep_or_close(error, session)
            if not outcome.done():
                outcome.set_exception(error)
        except BaseException as error:
            session.close()
            if outcome.done() or not isinstance(error, Exception):
                raise
            outcome.set_exception(error)
        else:
            self._keep(session)
            if not outcome.done():
                outcome.set_result(result)
        finally:
            overdue.cancel()
            for task in watching:
                task.cancel()
            self._writing.remove(session)
            self._permits.release()
            self._write_permits.release()

    async def _close_if_lost(self, session: Session) -> None:
        """Close the connection of an overdue write, once the server is not working on it."""
        # The question must not be sent over a connection that was lost at the same time.
        self._close_idle()
        while not self._is_closed:
            with suppress(Unavailable, InvalidRequest):
                if not await self._is_working(session.process):
                    logger.warning("replacing a connection to PostgreSQL that was silently lost")
                    session.close()
                    return
            await asyncio.sleep(CHECK_INTERVAL_S)

    async def _is_working(self, process: Backend | None) -> bool:
        number, started = (0, "") if process is None else (process.number, process.started)
        (row,) = await self.read(lambda session: session.fetch(_PROGRESS, number, started))
        self._waits_for_replica = row["waits_for_replica"]
        # Behind a pooler the process is unknown, so any waiting commit may be this write.
        return self._waits_for_replica if process is None else bool(row["is_working"])

    async def _take(self) -> Session | None:
        """Return an idle connection that is probably alive, or None."""
        while self._idle:
            session = self._idle.pop()
            if session.connection.is_closed():
                continue
            idle_s = self._loop.time() - session.used_at
            is_recent = idle_s <= IDLE_S and session.doubt_count == self._servers.doubt_count
            if is_recent or await session.responds():
                return session
            self._close_idle()
        return None

    def _keep(self, session: Session) -> None:
        if self._is_closed:
            session.close()
            return
        session.used_at = self._loop.time()
        session.doubt_count = self._servers.doubt_count
        self._idle.append(session)

    def _keep_or_close(self, error: Exception, session: Session | None) -> None:
        """Keep a connection after a statement error; close it after any other error."""
        if session is None:
            return
        code = getattr(error, "sqlstate", None) or ""
        if _is_unsettled(error) or code.startswith(STALE_CLASSES):
            session.close()
            self._close_idle()
        else:
            self._keep(session)

    def _close_idle(self) -> None:
        """Close idle connections, because another server may be the primary by now."""
        self._servers.doubt()
        while self._idle:
            self._idle.pop().close()

    def close(self) -> None:
        """Close all connections, aborting any writes that are waiting for a response."""
        self._is_closed = True
        self._close_idle()
        for session in self._writing:
            session.close()


def _failure(error: Exception, kind: type[Unavailable | Indeterminate]) -> Exception:
    """Translate an error into the port's error type; use `kind` if the outcome is unknown."""
    verb = "refused" if isinstance(error, asyncpg.PostgresError) else "did not respond"
    return (kind if _is_unsettled(error) else Unavailable)(
        f"PostgreSQL {verb}: {error_text(error)}"
    )


def _is_unsettled(error: Exception) -> bool:
    """Whether a statement may have been committed, or may still commit.

    An ERROR proves that the statement was rolled back, unless its code says otherwise. A FATAL
    error only ends the connection, possibly after the commit.
    """
    if not isinstance(error, asyncpg.PostgresError):
        return True
    code = error.sqlstate or ""
    is_fatal = getattr(error, "severity_en", None) in {"FATAL", "PANIC"}
    return is_fatal or code.startswith(UNSETTLED_CLASSES) or code in UNSETTLED_CODES

"""A connection pool for the primary, and the classification of its errors.

A call is sent once. If one of its round trips times out, or the connection ends first, its outcome
is unknown. Idle connections are then closed, because another server may have become the primary.

Connections are opened in the background. A caller takes the first connection that becomes free, and
one that is opened too late for its caller serves the next. One overdue opening is not counted
against `count_max`: its server may be dead, and the pool must still be able to find another.

Closing a connection does not end a server process that is waiting. So a call keeps its connection,
and counts against `count_max`, even after its caller has left. `limits` makes the server respond in
time to a statement that waits for a lock. That leaves two reasons for a missing response:

- The connection was lost, perhaps by a firewall that told neither end. It is closed.
- A commit is slow, or waits for a synchronous replica that is down. It is never cancelled, because
  PostgreSQL would then expose a commit that no replica has.

The mark of a write (see `session`) tells them apart. A waiting commit also outlives a connection
that a proxy closes, and still counts until its mark is gone.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from random import Random
from typing import TypeAlias, TypeVar

import asyncpg

from tidings.errors import Indeterminate, InvalidRequest, Unavailable
from tidings.stores.postgres.limits import IDLE_S, OVERDUE_S
from tidings.stores.postgres.servers import FAILURES, Servers, error_text
from tidings.stores.postgres.session import Session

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

SLOW_LINK_BYTES_PER_S = 100_000
"""A large write is overdue only once a link of this speed would have carried it."""

CHECK_INTERVAL_S = 2.0
"""How often the server is asked about an overdue write."""

CHECK_RETRY_S = 0.25
"""The pause after that question has failed. Writes may be waiting for it after a failover."""

_NO_RESPONSE = "PostgreSQL did not respond in time"
_NO_CONNECTION = f"{_NO_RESPONSE}: no connection is ready"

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
        warm_count: int = 1,
    ) -> None:
        """Nothing is opened yet.

        Args:
            servers: Finds the primary.
            rng: Generates the keys of sessions.
            tasks: Runs calls, even after their caller is cancelled; `close` ends them.
            count_max: The maximum number of connections; further calls wait for one.
            timeout_s: How long a call waits for a connection, and then for each response.
            warm_count: How many of the open connections take calls in turn, and so stay open.
        """
        self._servers = servers
        self._rng = rng
        self._tasks = tasks
        self._timeout_s = timeout_s
        # Cached, because Python 3.11 makes a `getpid` system call on every lookup.
        self._loop = asyncio.get_running_loop()
        self._count_max = count_max
        self._warm_count = warm_count
        self._permits = asyncio.Semaphore(count_max)
        # One connection is reserved for reads, which also notice a new primary.
        assert count_max > 1, "an interrupted write keeps its permit until a read has checked it"
        self._write_permits = asyncio.Semaphore(count_max - 1)
        # The most recently used connection is last. Calls take the last few, so the rest expire.
        self._idle: list[Session] = []
        self._expiry: asyncio.TimerHandle | None = None
        # The tasks that open connections, each with the loop time at which it becomes overdue.
        self._openings: dict[asyncio.Task[Exception | None], float] = {}
        # While callers wait: is set when a connection or room for one may have become available.
        self._changed: asyncio.Event | None = None
        self._reading: list[Session] = []
        self._writing: list[Session] = []
        # Whether a commit seemed to wait for a replica at the last check of an overdue write.
        self._waits_for_replica = False
        # The tasks that ask the server about overdue or interrupted writes.
        self._watches: dict[Session, asyncio.Task[None]] = {}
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
        for session in (*self._reading, *self._writing):
            if session.place != opened.place:
                # That server is no longer the primary.
                session.close()
        return Session(opened, self._servers, self._rng.getrandbits(63))

    async def read(self, call: SessionCall[T]) -> T:
        """Run a read-only call.

        Raises:
            Unavailable: The call timed out or was rejected.
        """
        try:
            session = await self._acquire(self._loop.time() + self._timeout_s)
        except TimeoutError as error:
            raise Unavailable(_NO_CONNECTION) from error
        try:
            return await self._start(session, call, self._reading, 0)
        except TimeoutError as error:
            raise Unavailable(_NO_RESPONSE) from error
        except FAILURES as error:
            raise _failure(error, Unavailable) from error

    async def write(self, call: SessionCall[T], size_bytes: int = 0) -> T:
        """Run a write, exactly once. `size_bytes` is the size of its arguments, if large.

        Its statement must contain `MARKED`.

        Raises:
            Unavailable: The server refused it, or it was never sent.
            Indeterminate: Its outcome is unknown.
        """
        try:
            session = await self._acquire_for_write(self._loop.time() + self._timeout_s)
        except TimeoutError as error:
            if not self._writing:
                raise Unavailable(_NO_CONNECTION) from error
            cause = ": is a synchronous replica down?" if self._waits_for_replica else ""
            raise Unavailable(
                f"PostgreSQL has not acknowledged {len(self._writing)} earlier writes{cause}"
            ) from error
        try:
            return await self._start(session, call, self._writing, size_bytes)
        except TimeoutError as error:
            raise Indeterminate(_NO_RESPONSE) from error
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

    async def _acquire(self, deadline_s: float) -> Session:
        """Return a connection, with the permit that `_carry_out` releases.

        Raises:
            TimeoutError: No connection was free at the loop time `deadline_s`.
        """
        await _acquire_permit(self._permits, deadline_s)
        try:
            if session := self._take():
                return session
            async with asyncio.timeout_at(deadline_s):
                return await self._wait_for_connection()
        except BaseException:
            self._permits.release()
            raise

    async def _wait_for_connection(self) -> Session:
        """Open a connection if there is room, and return the first one that becomes idle."""
        opening: asyncio.Task[Exception | None] | None = None
        while not self._is_closed:
            if opening is not None and opening.done() and (error := opening.result()):
                raise error
            if (opening is None or opening.done()) and self._has_room():
                opening = self._tasks.create_task(self._open())
                self._openings[opening] = self._loop.time() + self._timeout_s
                opening.add_done_callback(self._end_opening)
            self._changed = self._changed or asyncio.Event()
            await self._changed.wait()
            if session := self._take():
                return session
        raise Unavailable("the connections to PostgreSQL are closed")

    @property
    def _open_count(self) -> int:
        return len(self._idle) + len(self._reading) + len(self._writing)

    def _has_room(self) -> bool:
        count = self._open_count + len(self._openings)
        if any(overdue_at <= self._loop.time() for overdue_at in self._openings.values()):
            count -= 1
        return count < self._count_max

    async def _open(self) -> Exception | None:
        """Add a connection to the idle ones, or return the reason why none could be opened."""
        try:
            session = await self.connect()
        except (Unavailable, InvalidRequest) as error:
            return error
        if self._open_count < self._count_max:
            self._keep(session)
        else:
            session.close()
        return None

    def _end_opening(self, opening: asyncio.Task[Exception | None]) -> None:
        del self._openings[opening]
        self._wake_waiters()

    def _wake_waiters(self) -> None:
        if self._changed is not None:
            self._changed.set()
            self._changed = None

    async def _acquire_for_write(self, deadline_s: float) -> Session:
        await _acquire_permit(self._write_permits, deadline_s)
        try:
            return await self._acquire(deadline_s)
        except BaseException:
            self._write_permits.release()
            raise

    def _start(
        self, session: Session, call: SessionCall[T], busy: list[Session], size_bytes: int
    ) -> asyncio.Future[T]:
        """Start a call, and list its session in `busy` until it ends."""
        outcome: asyncio.Future[T] = self._loop.create_future()
        busy.append(session)
        self._tasks.create_task(self._carry_out(session, call, outcome, busy, size_bytes))
        return outcome

    async def _carry_out(
        self,
        session: Session,
        call: SessionCall[T],
        outcome: asyncio.Future[T],
        busy: list[Session],
        size_bytes: int,
    ) -> None:
        """Run a call to completion, even if its caller was cancelled."""

        def time_out() -> None:
            self._close_idle()
            if not outcome.done():
                outcome.set_exception(TimeoutError())
            if busy is self._reading:
                session.close()

        def become_overdue() -> None:
            _ = self._watch(session)
            # A write is overdue before it times out, so it needs only one timer at a time.
            session.progress.watch(self._timeout_s, time_out)

        may_be_open = False
        session.progress.note()
        if busy is self._writing:
            overdue_s = min(max(OVERDUE_S, size_bytes / SLOW_LINK_BYTES_PER_S), self._timeout_s)
            session.progress.watch(overdue_s, become_overdue)
        else:
            session.progress.watch(self._timeout_s, time_out)
        try:
            result = await _run(call, session)
        except FAILURES as error:
            self._keep_or_close(error, session)
            may_be_open = busy is self._writing and _is_unsettled(error)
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
            session.progress.stop_watching()
            if watch := self._watches.pop(session, None):
                may_be_open &= not watch.done()
                watch.cancel()
            if may_be_open and not self._is_closed:
                self._watch(session).add_done_callback(lambda _: self._release(session, busy))
            else:
                self._release(session, busy)

    def _release(self, session: Session, busy: list[Session]) -> None:
        self._watches.pop(session, None)
        busy.remove(session)
        self._permits.release()
        if busy is self._writing:
            self._write_permits.release()
        self._wake_waiters()

    def _watch(self, session: Session) -> asyncio.Task[None]:
        watch = self._watches[session] = self._tasks.create_task(self._wait_for_end(session))
        return watch

    async def _wait_for_end(self, session: Session) -> None:
        """Wait until the server has no transaction for a write, and close its connection."""
        # The question must not be sent over a connection that was lost at the same time.
        self._close_idle()
        while not self._is_closed:
            try:
                if not await self.read(lambda other: self._is_open(session.key, other)):
                    break
            except (Unavailable, InvalidRequest):
                await asyncio.sleep(CHECK_RETRY_S)
            else:
                await asyncio.sleep(CHECK_INTERVAL_S)
        if not session.connection.is_closed():
            logger.warning("replacing a connection to PostgreSQL that was silently lost")
            session.close()

    async def _is_open(self, key: int, other: Session) -> bool:
        is_open, needs_replica = await other.progress_of(key)
        self._waits_for_replica = is_open and needs_replica
        if is_open:
            await other.end_if_stuck(key)
        return is_open

    def _take(self) -> Session | None:
        """Return an idle connection that is probably alive, or None."""
        while self._idle:
            session = self._idle.pop(-min(self._warm_count, len(self._idle)))
            # The expiry timer is late if this process was paused.
            is_recent = self._loop.time() - session.used_at < IDLE_S
            is_trusted = session.doubt_count == self._servers.doubt_count
            if is_recent and is_trusted and not session.connection.is_closed():
                return session
            session.close()
        return None

    def _keep(self, session: Session) -> None:
        if self._is_closed:
            session.close()
            return
        session.used_at = self._loop.time()
        session.doubt_count = self._servers.doubt_count
        self._idle.append(session)
        if self._expiry is None:
            self._close_expired()

    def _close_expired(self) -> None:
        """Close connections that have been idle for `IDLE_S`, and set a timer for the next one."""
        while self._idle and self._loop.time() - self._idle[0].used_at >= IDLE_S:
            self._idle.pop(0).close()
        self._expiry = None
        if self._idle:
            self._expiry = self._loop.call_at(self._idle[0].used_at + IDLE_S, self._close_expired)

    def _keep_or_close(self, error: Exception, session: Session) -> None:
        """Keep a connection after a statement error; close it after any other error."""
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
        """Close all connections, aborting any calls that are waiting for a response."""
        self._is_closed = True
        self._close_idle()
        if self._expiry is not None:
            self._expiry.cancel()
        for task in (*self._watches.values(), *self._openings):
            task.cancel()
        self._wake_waiters()
        for session in (*self._reading, *self._writing):
            session.close()


async def _acquire_permit(permits: asyncio.Semaphore, deadline_s: float) -> None:
    if not permits.locked():  # Most calls find a permit, and a timer would cost them time.
        await permits.acquire()
        return
    async with asyncio.timeout_at(deadline_s):
        await permits.acquire()


async def _run(call: SessionCall[T], session: Session) -> T:
    """Run a call, which raises one of `FAILURES` if another task closes its connection."""
    try:
        return await call(session)
    except AttributeError as error:
        # asyncpg does not check the connection between the requests of one statement.
        if session.connection.is_closed():
            raise ConnectionAbortedError("the connection was closed") from error
        raise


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

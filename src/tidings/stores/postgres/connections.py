"""Runs the calls of one store on the connections of a `pool`, and classifies their errors.

A call is sent once. If one of its round trips times out, or the connection ends first, its outcome
is unknown. Idle connections are then closed, because another server may have become the primary.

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

import asyncpg

from tidings.errors import Indeterminate, InvalidRequest, Unavailable
from tidings.stores.postgres.limits import OVERDUE_S
from tidings.stores.postgres.pool import Pool
from tidings.stores.postgres.servers import FAILURES, NO_RESPONSE, error_text
from tidings.stores.postgres.session import Session
from tidings.stores.space import StoreFull

logger = logging.getLogger(__name__)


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

_NO_CONNECTION = f"{NO_RESPONSE}: no connection is ready"

type SessionCall[T] = Callable[[Session], Awaitable[T]]


class Connections:
    """One store's share of a pool: at most `count_max` calls at a time."""

    def __init__(
        self,
        pool: Pool,
        *,
        count_max: int,
        timeout_s: float,
        warm_count: int = 1,
        reserved_count: int = 0,
    ) -> None:
        """Nothing is opened yet.

        Args:
            pool: Has the connections.
            count_max: The maximum number of calls in progress; further calls wait.
            timeout_s: How long a call waits for a connection, and then for each response.
            warm_count: See `Pool.take`.
            reserved_count: How many open connections concurrent calls leave to the other store.
        """
        self.pool = pool
        self._tasks = pool.tasks
        self._timeout_s = timeout_s
        self._loop = asyncio.get_running_loop()
        self._warm_count = warm_count
        self._reserved_count = reserved_count
        self._permits = asyncio.Semaphore(count_max)
        # One connection is reserved for reads, which also notice a new primary.
        assert count_max > 1, "an interrupted write keeps its permit until a read has checked it"
        self._write_permits = asyncio.Semaphore(count_max - 1)
        self._reading: list[Session] = []
        self._writing: list[Session] = []
        # Whether a commit seemed to wait for a replica at the last check of an overdue write.
        self._waits_for_replica = False
        # The tasks that ask the server about overdue or interrupted writes.
        self._watches: dict[Session, asyncio.Task[None]] = {}

    @property
    def trusts_storage(self) -> bool:
        """See `Options`."""
        return self.pool.servers.address.options.trusts_storage

    async def read[T](self, call: SessionCall[T]) -> T:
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
            raise Unavailable(NO_RESPONSE) from error
        except FAILURES as error:
            raise _failure(error, Unavailable) from error

    async def write[T](self, call: SessionCall[T], size_bytes: int = 0) -> T:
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
            raise Indeterminate(NO_RESPONSE) from error
        except FAILURES as error:
            raise _failure(error, Indeterminate) from error

    async def change[T](self, call: SessionCall[T], size_bytes: int = 0) -> T:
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
                return await self.pool.wait(self._take)
        except BaseException:
            self._permits.release()
            raise

    def _take(self) -> Session | None:
        # Overdue writes may be lost, and must not delay the reads that find that out.
        busy_count = len(self._reading) + len(self._writing) - len(self._watches)
        if busy_count and self.pool.open_count - busy_count <= self._reserved_count:
            return None
        return self.pool.take(self._warm_count)

    async def _acquire_for_write(self, deadline_s: float) -> Session:
        await _acquire_permit(self._write_permits, deadline_s)
        try:
            return await self._acquire(deadline_s)
        except BaseException:
            self._write_permits.release()
            raise

    def _start[T](
        self, session: Session, call: SessionCall[T], busy: list[Session], size_bytes: int
    ) -> asyncio.Future[T]:
        """Start a call, and list its session in `busy` until it ends."""
        outcome: asyncio.Future[T] = self._loop.create_future()
        busy.append(session)
        self._tasks.create_task(self._carry_out(session, call, outcome, busy, size_bytes))
        return outcome

    async def _carry_out[T](
        self,
        session: Session,
        call: SessionCall[T],
        outcome: asyncio.Future[T],
        busy: list[Session],
        size_bytes: int,
    ) -> None:
        """Run a call to completion, even if its caller was cancelled."""

        def time_out() -> None:
            self.pool.close_idle()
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
            self._close_if_unusable(error, session)
            may_be_open = busy is self._writing and _is_unsettled(error)
            if not outcome.done():
                outcome.set_exception(error)
        except BaseException as error:
            session.close()
            if outcome.done() or not isinstance(error, Exception):
                raise
            outcome.set_exception(error)
        else:
            if not outcome.done():
                outcome.set_result(result)
        finally:
            session.progress.stop_watching()
            if watch := self._watches.pop(session, None):
                may_be_open &= not watch.done()
                watch.cancel()
            if may_be_open and not self.pool.is_closed:
                self._watch(session).add_done_callback(lambda _: self._release(session, busy))
            else:
                self._release(session, busy)

    def _release(self, session: Session, busy: list[Session]) -> None:
        self._watches.pop(session, None)
        busy.remove(session)
        self._permits.release()
        if busy is self._writing:
            self._write_permits.release()
        self.pool.release(session)

    def _watch(self, session: Session) -> asyncio.Task[None]:
        watch = self._watches[session] = self._tasks.create_task(self._wait_for_end(session))
        return watch

    async def _wait_for_end(self, session: Session) -> None:
        """Wait until the server has no transaction for a write, and close its connection."""
        # The question must not be sent over a connection that was lost at the same time.
        self.pool.close_idle()
        while not self.pool.is_closed:
            try:
                if not await self.read(lambda other: self._is_open(session.key, other)):
                    break
            except Unavailable, InvalidRequest:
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

    def _close_if_unusable(self, error: Exception, session: Session) -> None:
        """Close a connection after any error but that of a statement."""
        code = getattr(error, "sqlstate", None) or ""
        if _is_unsettled(error) or code.startswith(STALE_CLASSES):
            session.close()
            self.pool.close_idle()

    def close(self) -> None:
        """Close the pool, and stop asking about writes."""
        self.pool.close()
        for watch in self._watches.values():
            watch.cancel()


async def _acquire_permit(permits: asyncio.Semaphore, deadline_s: float) -> None:
    if not permits.locked():  # Most calls find a permit, and a timer would cost them time.
        await permits.acquire()
        return
    async with asyncio.timeout_at(deadline_s):
        await permits.acquire()


async def _run[T](call: SessionCall[T], session: Session) -> T:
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
    if isinstance(error, asyncpg.DiskFullError) and not _is_unsettled(error):
        return StoreFull(f"PostgreSQL is full: {error_text(error)}")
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

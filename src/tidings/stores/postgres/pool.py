"""The idle connections to the primary, which the order store and the blob store share.

Connections are opened in the background. A caller takes the first connection that becomes free, and
a connection that is opened too late for its caller serves the next caller.

Connections are opened one at a time, because a login costs both sides much CPU time. But an attempt
that takes long may be slow or dead, and only another attempt can tell. So while callers wait, the
pool begins an additional attempt every `ATTEMPT_INTERVAL_S`, and keeps the earlier ones.
"""

import asyncio
from collections.abc import Callable
from random import Random

from tidings.errors import InvalidRequest, Unavailable
from tidings.stores.postgres.limits import IDLE_S
from tidings.stores.postgres.servers import ATTEMPT_INTERVAL_S, Opened, Queued, Servers
from tidings.stores.postgres.session import Session

ATTEMPTS_MAX = 10
"""The maximum number of attempts in progress. Each lasts long enough for round trips of 1.5 s."""

_Attempt = asyncio.Task[Exception | None]


class Pool:
    """At most `count_max` connections, opened on demand."""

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
            rng: Generates the keys of sessions.
            tasks: Runs attempts and calls, even after their caller is cancelled.
            count_max: The maximum number of connections.
            timeout_s: The longest timeout of a call; see `Servers.connect`.
        """
        self.servers = servers
        self.tasks = tasks
        self._rng = rng
        self._count_max = count_max
        self._timeout_s = timeout_s
        self._attempt_interval_s = min(ATTEMPT_INTERVAL_S, timeout_s)
        self._loop = asyncio.get_running_loop()
        # The most recently used connection is last. Calls take the last few, so the rest expire.
        self._idle: list[Session] = []
        self._taken: list[Session] = []
        self._expiry: asyncio.TimerHandle | None = None
        # The attempts in progress, oldest first, each with whether it is overdue.
        self._attempts: dict[_Attempt, bool] = {}
        # While callers wait: is set when a connection or room for one may have become available.
        self._changed: asyncio.Event | None = None
        self.is_closed = False

    @property
    def open_count(self) -> int:
        """The number of idle and taken connections."""
        return len(self._idle) + len(self._taken)

    async def connect(self) -> Session:
        """Open a connection outside the pool. The caller must close it.

        Raises:
            InvalidRequest, Unavailable: See `Servers.connect`.
        """
        opened = await self.servers.connect(self._timeout_s)
        for session in self._taken:
            if session.place != opened.place:
                # That server is no longer the primary.
                session.close()
        return self._session_of(opened)

    def adopt(self, opened: Opened) -> None:
        """Add a connection that was opened before the pool existed."""
        self._keep(self._session_of(opened))

    def _session_of(self, opened: Opened) -> Session:
        return Session(opened, self.servers, self._rng.getrandbits(63))

    def take(self, warm_count: int) -> Session | None:
        """Return an idle connection that is probably alive, or None. Call `release` afterwards.

        The `warm_count` most recently used connections are taken in turn, and so stay open.
        """
        while self._idle:
            session = self._idle.pop(-min(warm_count, len(self._idle)))
            # The expiry timer is late if this process was paused.
            is_recent = self._loop.time() - session.used_at < IDLE_S
            if is_recent and not session.connection.is_closed():
                self._taken.append(session)
                return session
            session.close()
        return None

    def release(self, session: Session) -> None:
        """Undo `take`. The connection is used again unless it is closed."""
        self._taken.remove(session)
        if not session.connection.is_closed():
            self._keep(session)
        self._wake_waiters()

    async def wait(self, take: Callable[[], Session | None]) -> Session:
        """Open connections until `take` returns one.

        Raises:
            InvalidRequest, Unavailable: See `Servers.connect`.
        """
        while not self.is_closed:
            if self.open_count < self._count_max and all(self._attempts.values()):
                self._begin_attempt()
            youngest = next(reversed(self._attempts), None)
            self._changed = self._changed or asyncio.Event()
            await self._changed.wait()
            if session := take():
                return session
            if (
                youngest
                and youngest.done()
                and not youngest.cancelled()
                and (error := youngest.result())
            ):
                raise error
        raise Unavailable("the connections to PostgreSQL are closed")

    def _begin_attempt(self) -> None:
        if len(self._attempts) >= ATTEMPTS_MAX:
            # The oldest attempt stays, in case the server is slower than the others allow.
            _, second, *_ = self._attempts
            second.cancel()
        attempt = self.tasks.create_task(self._open())
        self._attempts[attempt] = False
        timer = self._loop.call_later(self._attempt_interval_s, self._note_overdue, attempt)

        def end(_attempt: object) -> None:
            timer.cancel()
            del self._attempts[attempt]
            self._wake_waiters()

        attempt.add_done_callback(end)

    def _note_overdue(self, attempt: _Attempt) -> None:
        self._attempts[attempt] = True
        self._wake_waiters()

    async def _open(self) -> Exception | None:
        """Add a connection to the idle ones, or return the reason why none could be opened."""
        try:
            session = await self.connect()
        except Queued:
            return None
        except (Unavailable, InvalidRequest) as error:
            return error
        if self.open_count < self._count_max:
            self._keep(session)
        else:
            session.close()
        return None

    def _wake_waiters(self) -> None:
        if self._changed is not None:
            self._changed.set()
            self._changed = None

    def _keep(self, session: Session) -> None:
        if self.is_closed:
            session.close()
            return
        session.used_at = self._loop.time()
        self._idle.append(session)
        if self._expiry is None:
            self._close_expired()

    def _close_expired(self) -> None:
        """Close connections that have been idle for `IDLE_S`, and set a timer for the next one."""
        while self._idle and self._loop.time() >= self._idle[0].used_at + IDLE_S:
            self._idle.pop(0).close()
        self._expiry = None
        if self._idle:
            self._expiry = self._loop.call_at(self._idle[0].used_at + IDLE_S, self._close_expired)

    def close_idle(self) -> None:
        """Close idle connections, because they may be lost, or lead to a former primary."""
        self.servers.doubt()
        while self._idle:
            self._idle.pop().close()

    def close(self) -> None:
        """Close all connections, aborting any calls that are waiting for a response."""
        self.is_closed = True
        self.close_idle()
        if self._expiry is not None:
            self._expiry.cancel()
        for attempt in self._attempts:
            attempt.cancel()
        self._wake_waiters()
        for session in self._taken:
            session.close()

"""An event that is cheap enough for tasks that wake for every entry of the journal."""

import asyncio
import math


class Wakeup:
    """Like `asyncio.Event`, but a wait needs no coroutine, and a timeout no timer of its own."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self._is_set = False
        # Waiters that were cancelled stay here until the next `set`.
        self._waiters: list[asyncio.Future[None]] = []
        # The loop time at which the current `wait_for` ends, and a timer that is due no later.
        self._deadline_s = math.inf
        self._timer: asyncio.TimerHandle | None = None
        self._timer_s = math.inf

    def set(self) -> None:
        """Wake the tasks that wait. Later waits end at once, until `clear` is called."""
        self._is_set = True
        if self._waiters:
            self._wake()

    def clear(self) -> None:
        """Undo `set`."""
        self._is_set = False

    def wait(self) -> asyncio.Future[None]:
        """Return a future that is done once the event is set."""
        waiter = (self._loop or self._bind()).create_future()
        if self._is_set:
            waiter.set_result(None)
        else:
            self._waiters.append(waiter)
        return waiter

    async def wait_for(self, timeout_s: float) -> bool:
        """Like `wait`, but return False after a timeout. No other task may wait meanwhile."""
        self._deadline_s = (self._loop or self._bind()).time() + timeout_s
        if self._deadline_s < self._timer_s:
            self._start_timer()
        try:
            await self.wait()
        except asyncio.CancelledError:
            self._stop_timer()
            raise
        finally:
            self._deadline_s = math.inf
        return self._is_set

    def _bind(self) -> asyncio.AbstractEventLoop:
        self._loop = asyncio.get_running_loop()
        return self._loop

    def _wake(self) -> None:
        for waiter in self._waiters:
            if not waiter.cancelled():
                waiter.set_result(None)
        self._waiters.clear()

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer, self._timer_s = None, math.inf

    def _start_timer(self) -> None:
        self._stop_timer()
        self._timer_s = self._deadline_s
        self._timer = (self._loop or self._bind()).call_at(self._timer_s, self._expire)

    def _expire(self) -> None:
        due_s, self._timer_s, self._timer = self._timer_s, math.inf, None
        if self._deadline_s <= due_s:
            self._wake()
        elif self._deadline_s < math.inf:
            # The timer was started for an earlier wait.
            self._start_timer()

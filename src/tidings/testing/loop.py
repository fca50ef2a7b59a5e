"""An asyncio event loop with virtual time, which advances only when no callback is ready.

`asyncio.timeout`, `sleep`, `TaskGroup`, queues, locks and events behave as in a real loop. Sockets,
threads, subprocesses and signals are not supported. Runs are deterministic, even across processes:
callbacks run in the order in which they became ready, timers run in time order, and tasks hash by
creation order, because `asyncio.TaskGroup` keeps its tasks in a set and cancels them in set order.
"""

import asyncio
import contextlib
import contextvars
import heapq
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Generator
from types import CoroutineType
from typing import Any, Final, cast

import msgspec

Context = dict[str, Any]


TASKS_KEPT_MIN: Final = 1_000
"""The number of tasks that a loop keeps before it drops the finished ones."""


STEPS_MAX: Final = 100_000
"""The maximum number of callbacks at one instant. A cluster runs a few thousand."""


class LivelockError(RuntimeError):
    """Too many callbacks ran without any time passing."""


class DeadlockError(RuntimeError):
    """No callback is ready and no timer is set, but the awaited future is not done."""


class SimTask[T](asyncio.Task[T]):
    """A task that hashes by its number, so that sets of tasks have a reproducible order."""

    def __init__(
        self,
        coro: Coroutine[Any, Any, T],
        *,
        number: int,
        loop: asyncio.AbstractEventLoop,
        name: str,
        context: contextvars.Context | None,
    ) -> None:
        self._number = number
        super().__init__(coro, loop=loop, name=name, context=context)

    def __hash__(self) -> int:
        return self._number


class SimHandle(msgspec.Struct, eq=False):
    """A callback, with the subset of `asyncio.Handle` that asyncio itself uses.

    It is a struct, because a run creates hundreds of thousands of them.
    """

    do: Callable[..., object]
    arguments: tuple[Any, ...]
    variables: contextvars.Context
    is_cancelled: bool = False

    def __repr__(self) -> str:
        return f"<SimHandle {self.do!r}>"

    def cancel(self) -> None:
        """Cancel the callback; a timer stays in the heap until its time comes."""
        self.is_cancelled = True

    def cancelled(self) -> bool:
        """Whether the callback was cancelled."""
        return self.is_cancelled


class SimLoop(asyncio.AbstractEventLoop):
    """The virtual-time loop. Use `run`, or `run_until_complete` for several runs on one clock."""

    def __init__(self) -> None:
        self._now = 0.0
        self._ready: deque[SimHandle] = deque()
        # (time, number, handle): the number keeps simultaneous timers in FIFO order.
        self._timers: list[tuple[float, int, SimHandle]] = []
        self._timer_count = 0
        # The callbacks that have run since the clock last advanced.
        self._steps = 0
        self._task_count = 0
        # All unfinished tasks, and a bounded number of finished ones.
        self._tasks: list[SimTask[Any]] = []
        self._tasks_max = TASKS_KEPT_MIN
        self._running = False
        self._closed = False
        # Errors from `call_exception_handler`, which no task can raise.
        self.unhandled: list[Context] = []
        # Runs after each callback. `run_until_complete` raises its errors.
        self.after_step: Callable[[], None] | None = None

    def time(self) -> float:
        """Return the virtual time in seconds since the loop was created."""
        return self._now

    def run_until_complete[T](self, future: Generator[Any, None, T] | Awaitable[T]) -> T:
        """Run until `future` is done and return its result.

        Raises:
            DeadlockError: No progress is possible. The message lists where each task waits.
            LivelockError: `STEPS_MAX` callbacks ran and no time passed.
            RuntimeError: An error was reported that no task could raise.
        """
        if isinstance(future, asyncio.Future):
            target: asyncio.Future[T] = future
        elif isinstance(future, Generator | Coroutine):
            target = self.create_task(future)
        else:
            raise TypeError(f"expected a coroutine or a future, got {future!r}")
        asyncio._set_running_loop(self)  # noqa: SLF001 -- how a loop announces itself
        self._running, self._steps = True, 0
        try:
            self._run_until_done(target)
        finally:
            self._running = False
            asyncio._set_running_loop(None)  # noqa: SLF001
        if self.unhandled:
            raise RuntimeError(f"unhandled errors in the event loop: {self.unhandled}")
        return target.result()

    def _run_until_done[T](self, target: asyncio.Future[T]) -> None:
        ready = self._ready
        while not target.done():
            handle = ready.popleft() if ready else self._next_timer()
            self._steps += 1
            if self._steps > STEPS_MAX:
                # The tasks must still be able to end when they are cancelled.
                ready.appendleft(handle)
                self._steps = 0
                raise LivelockError(f"time stands still at {self._now} s; next {handle!r}")
            if handle.is_cancelled or self._holds_back(handle):
                continue
            try:
                handle.variables.run(handle.do, *handle.arguments)
            except SystemExit, KeyboardInterrupt:
                raise
            except BaseException as error:  # noqa: BLE001 -- reported to the exception handler
                self.call_exception_handler({"message": repr(handle), "exception": error})
            if self.after_step is not None:
                self.after_step()

    def _holds_back(self, handle: SimHandle) -> bool:
        """Whether to postpone a callback. A subclass that returns True must run it later."""
        del handle
        return False

    def _next_timer(self) -> SimHandle:
        """Advance the clock to the next timer, and return it."""
        while self._timers:
            when, _, timer = heapq.heappop(self._timers)
            if not timer.is_cancelled:
                if when > self._now:
                    self._now, self._steps = when, 0
                return timer
        waiting = "\n  ".join(_describe_wait(task) for task in self._unfinished())
        raise DeadlockError(f"at {self._now} s all tasks are waiting:\n  {waiting}")

    def _unfinished(self) -> list[SimTask[Any]]:
        return [task for task in self._tasks if not task.done()]

    def cancel_all(self) -> None:
        """Cancel every task and run until all have ended."""
        self.after_step = None
        while unfinished := self._unfinished():
            unfinished[0].cancel()
            with contextlib.suppress(asyncio.CancelledError, Exception):
                self.run_until_complete(unfinished[0])

    # The event loop interface ------------------------------------------------------------------

    def call_soon[*Ts](
        self,
        callback: Callable[[*Ts], object],
        *args: *Ts,
        context: contextvars.Context | None = None,
    ) -> asyncio.Handle:
        """Schedule `callback` after the callbacks that are already ready."""
        variables = contextvars.copy_context() if context is None else context
        handle = SimHandle(callback, args, variables)
        self._ready.append(handle)
        return handle  # type: ignore[return-value]  # see SimHandle

    def call_later[*Ts](
        self,
        delay: float,
        callback: Callable[[*Ts], object],
        *args: *Ts,
        context: contextvars.Context | None = None,
    ) -> asyncio.TimerHandle:
        """Run `callback` in `delay` seconds."""
        variables = contextvars.copy_context() if context is None else context
        timer = SimHandle(callback, args, variables)
        # Duplicates `call_at` for speed: a run sets tens of thousands of timers.
        self._timer_count += 1
        heapq.heappush(self._timers, (self._now + delay, self._timer_count, timer))
        return timer  # type: ignore[return-value]  # see SimHandle

    def call_at[*Ts](
        self,
        when: float,
        callback: Callable[[*Ts], object],
        *args: *Ts,
        context: contextvars.Context | None = None,
    ) -> asyncio.TimerHandle:
        """Run `callback` at the virtual time `when`."""
        variables = contextvars.copy_context() if context is None else context
        timer = SimHandle(callback, args, variables)
        self._timer_count += 1
        heapq.heappush(self._timers, (when, self._timer_count, timer))
        return timer  # type: ignore[return-value]  # see SimHandle

    def create_future(self) -> asyncio.Future[Any]:
        """Return a future of this loop."""
        return asyncio.Future(loop=self)

    def create_task[T](
        self,
        coro: Generator[Any, None, T] | Coroutine[Any, Any, T],
        *,
        name: str | None = None,
        context: contextvars.Context | None = None,
        **_options: object,
    ) -> SimTask[T]:
        """Return a task of this loop that runs `coro`."""
        self._task_count += 1
        number = self._task_count
        # Tasks reject generators, and nothing here passes one.
        coroutine = cast("Coroutine[Any, Any, T]", coro)
        task: SimTask[T] = SimTask(
            coroutine, number=number, loop=self, name=name or f"task-{number}", context=context
        )
        if len(self._tasks) >= self._tasks_max:
            self._tasks = self._unfinished()
            self._tasks_max = TASKS_KEPT_MIN + 2 * len(self._tasks)
        self._tasks.append(task)
        return task

    def call_exception_handler(self, context: Context) -> None:
        """Record an error that nobody awaits, for `run_until_complete` to raise."""
        self.unhandled.append(context)

    def get_debug(self) -> bool:
        """Return False, because asyncio's debug mode would read real clocks."""
        return False

    def is_running(self) -> bool:
        """Whether the loop is running."""
        return self._running

    def is_closed(self) -> bool:
        """Whether `close` was called."""
        return self._closed

    def close(self) -> None:
        """Drop all remaining callbacks."""
        self._ready.clear()
        self._timers.clear()
        self._closed = True


def _describe_wait(task: SimTask[Any]) -> str:
    """Describe a task and its await chain, from the outermost call to the innermost."""
    frames: list[str] = []
    awaited: Any = task.get_coro()
    while isinstance(awaited, CoroutineType) and (frame := awaited.cr_frame) is not None:
        file = frame.f_code.co_filename.rpartition("/")[2]
        frames.append(f"{frame.f_code.co_qualname} ({file}:{frame.f_lineno})")
        awaited = awaited.cr_await
    return f"{task.get_name()}: {' > '.join(frames)}"


def new_loop() -> SimLoop:
    """Return a loop at time 0."""
    # Unimplemented methods deliberately raise NotImplementedError.
    return SimLoop()  # type: ignore[abstract]  # typeshed marks them as abstract


def run[T](main: Coroutine[Any, Any, T]) -> T:
    """Run `main` in virtual time, cancel any remaining tasks, and return its result."""
    loop = new_loop()
    try:
        return loop.run_until_complete(main)
    finally:
        loop.cancel_all()
        loop.close()

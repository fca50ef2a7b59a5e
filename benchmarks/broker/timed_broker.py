"""Runs `tidings`, and records the CPU time of every step of its tasks and garbage collections.

For each line on standard input, it prints the times since the previous line as JSON.
"""

import asyncio
import gc
import json
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Coroutine, Generator, Mapping
from typing import Any

import uvloop

from tidings.cli import main

GARBAGE_COLLECTION = "garbage collection"

_new_event_loop = uvloop.new_event_loop


class StepTimes:
    """The CPU seconds of each step, by the name of its task. Garbage collections count apart."""

    def __init__(self) -> None:
        self._times = defaultdict[str, list[float]](list)
        self._collection_begun_s = self._collections_s = 0.0

    def take(self) -> dict[str, list[float]]:
        """Return the times since the previous call."""
        times, self._times = self._times, defaultdict(list)
        return times

    def time(self, name: str, step: Callable[..., object], *arguments: object) -> object:
        """Call `step`, and record its time."""
        begun_s = time.thread_time() - self._collections_s
        try:
            return step(*arguments)
        finally:
            self._times[name].append(time.thread_time() - self._collections_s - begun_s)

    def note_collection(self, phase: str, _info: Mapping[str, int]) -> None:
        """See `gc.callbacks`."""
        if phase == "start":
            self._collection_begun_s = time.thread_time()
        else:
            duration_s = time.thread_time() - self._collection_begun_s
            self._collections_s += duration_s
            self._times[GARBAGE_COLLECTION].append(duration_s)


class TimedCoroutine(Coroutine[Any, Any, Any]):
    """A coroutine whose steps are timed."""

    def __init__(self, coroutine: Coroutine[Any, Any, Any], times: StepTimes) -> None:
        self._coroutine = coroutine
        self._times = times

    def send(self, value: object) -> object:
        """See `Coroutine`."""
        return self._times.time(self._coroutine.__qualname__, self._coroutine.send, value)

    def throw(self, *error: object) -> object:
        """See `Coroutine`."""
        return self._times.time(self._coroutine.__qualname__, self._coroutine.throw, *error)

    def __await__(self) -> Generator[Any, Any, Any]:
        return self._coroutine.__await__()


def install(times: StepTimes) -> None:
    """Time the tasks of all event loops that are created from now on."""

    def new_task(
        loop: asyncio.AbstractEventLoop, coroutine: Coroutine[Any, Any, Any], **options: object
    ) -> asyncio.Task[Any]:
        return asyncio.Task(TimedCoroutine(coroutine, times), loop=loop, **options)

    def new_event_loop() -> asyncio.AbstractEventLoop:
        loop = _new_event_loop()
        loop.set_task_factory(new_task)
        return loop

    uvloop.new_event_loop = new_event_loop
    gc.callbacks.append(times.note_collection)


def _report_on_demand(times: StepTimes) -> None:
    for _ in sys.stdin:
        print(json.dumps(times.take()), flush=True)


if __name__ == "__main__":
    step_times = StepTimes()
    install(step_times)
    threading.Thread(target=_report_on_demand, args=[step_times], daemon=True).start()
    main()

"""Records the promises of an application under test, waits for it, and judges them."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any

import msgspec

from tidings.errors import InvalidRequest
from tidings.system.real_time import time
from tidings.trouble.history import Event, Recorder
from tidings.trouble.history.listings import Listing, Rows
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.promises import Promise, PromiseBroken, Verdict, judge
from tidings.trouble.runs.idle_detection import Waiter

TIME_LIMIT_S = 120.0
"""The overall limit, added to the idle timeout, for an application that is never idle."""

CONNECT_TIMEOUT_S = 2.0
"""How long the judge waits for an application that has not connected yet."""

LISTING_TIMEOUT_S = 30.0
"""How long a coroutine function may take to list a source or sink in the test's event loop."""

IDLE_OPTION = "expect(idle_timeout_s=…)"

WHOLE_ROW = "row"
"""The column name for a listed line that is not a JSON object, if no key was given."""

_POLL_S = 0.1

_BLOCKED_LOOP = (
    "judge() blocked this thread's event loop. If the application runs in that loop, use "
    "`await judge_async()`."
)

Function = Callable[[], Iterable[Any] | Awaitable[Iterable[Any]]]
"""Lists the keys of a source or sink outside Kafka."""

SourceOrSink = str | Function


def names_of(
    stated: SourceOrSink | Sequence[SourceOrSink] | None,
    thread: HostedBroker,
    functions: dict[str, Rows],
) -> list[str]:
    """Return the names of sources or sinks, and add those that are functions to `functions`."""
    names = []
    for entry in [stated] if isinstance(stated, str) or callable(stated) else stated or ():
        if not callable(entry):
            names.append(entry)
            continue
        number = len(thread.record().listings) + len(functions) + 1
        name = f"{getattr(entry, '__name__', 'function')}()"
        if number > 1:
            name += f" #{number}"
        functions[name] = _synchronous(entry)
        names.append(name)
    return names


def _synchronous(function: Function) -> Rows:
    """Wrap a function whose result may have to be awaited, in the current event loop if any."""
    loop = running_loop()

    async def wait(result: Awaitable[Iterable[Any]]) -> Iterable[Any]:
        return await result

    def rows() -> Iterable[Any]:
        result = function()
        if not isinstance(result, Awaitable):
            return result
        if running_loop() is not None:
            if inspect.iscoroutine(result):
                result.close()
            raise InvalidRequest("it is a coroutine function, so use `await judge_async()`")
        if loop is None or not loop.is_running():
            return asyncio.run(wait(result))
        return asyncio.run_coroutine_threadsafe(wait(result), loop).result(LISTING_TIMEOUT_S)

    return rows


def running_loop() -> asyncio.AbstractEventLoop | None:
    """Return the asyncio event loop that runs in this thread, if any."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def record_promise(
    promise: Promise, thread: HostedBroker, functions: Mapping[str, Rows], *, is_unused: bool
) -> None:
    """Start recording what a promise needs.

    `functions` list its sources and sinks outside Kafka. `is_unused` means that the application has
    not run yet, so that outputs in them are left over from an earlier run.
    """
    recorder = thread.record()
    recorder.note_expected(msgspec.to_builtins(promise))
    for name, rows in functions.items():
        is_sink = name in promise.sinks or name not in promise.sources
        key_names = promise.keys_of_sink if is_sink else promise.key
        listing = Listing(name, rows, (WHOLE_ROW,) if is_sink and not promise.sinks else key_names)
        recorder.add_listing(listing, is_sink=is_sink, is_unused=is_unused)


def check_sources(promises: Sequence[Promise], thread: HostedBroker) -> None:
    """Raise InvalidRequest if a source does not exist, since its name may be misspelled."""
    topics = thread.with_log(lambda log: log.topics())
    listings = [listing.name for listing in thread.record().listings]
    for source in (name for promise in promises for name in promise.origins):
        if source not in topics and source not in listings:
            names = ", ".join(topics) or "none"
            raise InvalidRequest(
                f"there is no topic {source}; there are: {names}. "
                "Correct the source's name, or create the topic."
            )


def wait_until_done(
    promises: Sequence[Promise],
    recorder: Recorder,
    idle_timeout_s: float | None = None,
    has_clients: Callable[[], bool] = lambda: True,
    is_busy: Callable[[], bool] = lambda: False,
) -> float | None:
    """Wait until an application has finished its work, is idle, or has disconnected.

    Returns:
        The timeout that expired while the application had work left, if any.
    """
    waiter = Waiter(promises, recorder, is_busy, idle_timeout_s=idle_timeout_s)
    limit_s = TIME_LIMIT_S + (idle_timeout_s or 0)
    deadline_s = recorder.now() + limit_s
    while has_clients():
        steps = recorder.steps
        if waiter.is_over():
            break
        if recorder.now() > deadline_s:
            return limit_s
        recorder.wait(steps, _POLL_S)
    return waiter.timed_out_after_s


def judge_all(
    promises: Sequence[Promise], thread: HostedBroker, *, reads_listings: bool = True
) -> tuple[list[Verdict], list[Event]]:
    """Return the verdicts on what has happened so far, and the history.

    Raises:
        InvalidRequest: A promise cannot be judged.
    """
    recorder = thread.record()
    if reads_listings:
        recorder.read_listings()
    if recorder.is_full:
        raise InvalidRequest("the history is too long to judge: use fewer records in one run")
    history = thread.history()
    return [judge(part, history) for promise in promises for part in promise.parts], history


def wait_and_judge(
    promises: Sequence[Promise], thread: HostedBroker, idle_timeout_s: float | None
) -> None:
    """Wait for an application that the test runs itself, and check its promises.

    Raises:
        PromiseBroken: The application broke a promise.
        InvalidRequest: A promise cannot be judged.
    """
    check_sources(promises, thread)
    deadline_s = time.perf_counter() + CONNECT_TIMEOUT_S

    def has_clients() -> bool:
        is_starting = not thread.has_had_clients() and time.perf_counter() < deadline_s
        return is_starting or thread.has_clients()

    timed_out_after_s = wait_until_done(
        promises,
        thread.record(),
        idle_timeout_s,
        has_clients,
        lambda: thread.trouble.cluster.is_busy,
    )
    verdicts, _ = judge_all(promises, thread)
    for verdict in verdicts:
        if not verdict.inputs:
            raise InvalidRequest(
                f"nothing was judged: {verdict.source} has no committed records. Write the input "
                "to it before the promise is judged."
            )
        if timed_out_after_s is not None:
            verdict.note_timeout(timed_out_after_s, IDLE_OPTION)
        if verdict.has_missing_outputs and running_loop() is not None:
            verdict.remarks.append(_BLOCKED_LOOP)
    if not all(verdict.is_kept for verdict in verdicts):
        raise PromiseBroken(verdicts)

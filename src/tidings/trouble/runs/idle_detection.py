"""Decides when to stop waiting for an application that made promises.

The history tells how much work is left. Only the absence of events needs a timeout, and each
timeout grows with the pauses that the application has made while it worked, so that a slow machine
gets the same verdict as a fast one.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import chain, dropwhile, takewhile

from tidings.errors import InvalidRequest
from tidings.trouble.history import Event, Recorder, What
from tidings.trouble.history.events import is_empty_fetch
from tidings.trouble.history.outputs import output_of
from tidings.trouble.promises import Promise
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.progress import Progress, progress_of
from tidings.trouble.promises.promise import Commits
from tidings.trouble.promises.rows import facts_of

WORK_TIMEOUT_S = 60.0
"""The default idle timeout while records are unprocessed."""

COMMIT_TIMEOUT_S = 10.0
"""The default idle timeout once only commits are missing, or records that the group has passed."""

BROKEN_TIMEOUT_S = 1.5
"""The default idle timeout once the promise is certain to be broken."""

PAUSES_PER_TIMEOUT = 3
"""A default timeout lasts for at least this many of the application's longest pauses."""

LISTING_INTERVAL_S = 0.2
"""The shortest interval between readings of the listings. It grows with their cost, and while the
application is idle."""

SETTLE_S = 6.0
"""How long a baseline waits for further outputs. An outbox may be polled every 5 s."""

RESTLESS_S = 20.0
"""An output that still changes this long after the last commit is a heartbeat, or the like."""

_WRITES = (What.PRODUCED, What.APPEARED, What.REQUESTED)

_CHECK_COST_S = 20e-6
"""Roughly what a check costs per event. Between checks, the application gets as much time."""


def longest_pause_s(promises: Sequence[Promise], events: Sequence[Event]) -> float:
    """Return the longest time that the application took for an output in a run without trouble."""
    origins = {name for promise in promises for name in promise.origins}
    writes = _WRITES if any(p.commits is not Commits.REQUIRED for p in promises) else _WRITES[:2]
    longest_s, since_s = 0.0, None
    # Migrations and connectors write long before the application is sent its first input.
    sent = [promise.source for promise in promises if not promise.source_traits.is_polled]
    work = dropwhile(lambda event: sent and event.topic not in sent, events)
    for event in takewhile(lambda event: event.what is not What.STOPPED, work):
        is_output = event.what in writes and event.topic not in origins
        if since_s is not None and (is_output or event.what is What.TROUBLE):
            longest_s = max(longest_s, event.at - since_s)
        if event.what in (What.TROUBLE, What.REFUSED, What.RESTARTED):
            since_s = None
        elif is_output or (event.what is What.FETCHED and not is_empty_fetch(event)):
            since_s = event.at
    return longest_s


def keeps_repeating_commit(events: Sequence[Event], now_s: float) -> bool:
    """Whether a member still retries a refused commit, instead of rejoining its group.

    Such a member may have written all outputs, but it would never read another record.
    """
    recoveries = What.COMMITTED, What.JOINED, What.LEFT, What.RESTARTED
    times_s: set[float] = set()
    for event in takewhile(lambda event: event.what not in recoveries, reversed(events)):
        if event.what is What.REFUSED and event.words.startswith("OffsetCommit"):
            times_s.add(event.at)
    first_s, last_s = min(times_s, default=0.0), max(times_s, default=0.0)
    return now_s - last_s < min(PAUSES_PER_TIMEOUT * (last_s - first_s), COMMIT_TIMEOUT_S)


def restless_outputs(promise: Promise, events: Sequence[Event], now_s: float) -> list[str]:
    """Return the outputs that keep changing, although the application has no input left."""
    first_times_s = {
        (event.what, event.topic, event.partition, event.first): event.at
        for event in reversed(events)
        if event.topic in promise.origins and not is_empty_fetch(event)
    }
    idle_s = now_s - max(first_times_s.values(), default=now_s)
    if idle_s < RESTLESS_S:
        return []
    flow = Flow(promise, events)
    # Without commits, it may be working through a large batch.
    if idle_s < 2 * WORK_TIMEOUT_S and not all(map(flow.has_passed, flow.inputs)):
        return []
    since_s = now_s - RESTLESS_S / 2
    if max(_last_result_s(flow), _last_removal_s(flow, now_s - idle_s)) > since_s:
        return []
    return list(dict.fromkeys(output_of(e) for e in events if e.what in _WRITES and e.at > since_s))


def _last_result_s(flow: Flow) -> float:
    """Return the last time at which an output received input values that it did not have before."""
    inputs = set(chain.from_iterable(map(facts_of, flow.inputs)))
    first_times_s: dict[object, float] = {}
    for name in flow.topics.names:
        for record in flow.topics.records_of(name):
            if facts := frozenset(facts_of(record) & inputs):
                at_s = flow.events[record.event].at
                first_times_s[name, facts] = min(at_s, first_times_s.get((name, facts), at_s))
    return max(first_times_s.values(), default=0.0)


def _last_removal_s(flow: Flow, last_input_s: float) -> float:
    """Return the last time at which a row that the input had created was deleted.

    An outbox relay deletes such rows. Rows that were created long after the input do not count, so
    a heartbeat that replaces its own rows cannot delay this time forever.
    """
    return max(
        (
            flow.events[record.removed].at
            for name in flow.topics.names
            for record in flow.topics.records_of(name)
            if record.removed and flow.events[record.event].at < last_input_s + RESTLESS_S / 4
        ),
        default=0.0,
    )


class Waiter:
    """Watches a history until the application is done, or has been idle for too long."""

    def __init__(
        self,
        promises: Sequence[Promise],
        recorder: Recorder,
        is_busy: Callable[[], bool],
        *,
        idle_timeout_s: float | None = None,
        quiet_s: float = 0.0,
        is_running: bool = False,
        pause_s: float = 0.0,
        work_timeout_s: float | None = None,
        start_timeout_s: Callable[[], float] = float,
        now_s: Callable[[], float] | None = None,
    ) -> None:
        """Start the idle timer.

        Args:
            promises: What the application has to do.
            recorder: Its history.
            is_busy: Whether trouble is in progress, during which the application is not idle.
            idle_timeout_s: Replaces all default timeouts.
            quiet_s: How long the application must be idle before it counts as done.
            is_running: See `progress_of`.
            pause_s: The application's longest pause in an earlier run.
            work_timeout_s: Replaces `WORK_TIMEOUT_S`.
            start_timeout_s: While the application is starting, how long it may be idle; else 0.
            now_s: Replaces the clock of the recorder.
        """
        self._promises = promises
        self._recorder = recorder
        self._is_busy = is_busy
        self._idle_timeout_s = idle_timeout_s
        self._quiet_s = quiet_s
        self._pause_s = pause_s
        self._work_timeout_s = work_timeout_s or WORK_TIMEOUT_S
        self._start_timeout_s = start_timeout_s
        self._is_running = is_running
        self._steps = recorder.steps
        self._now_s = now_s or recorder.now
        self._idle_since_s = self._now_s()
        self._next_check_s = self._next_reading_s = 0.0
        self.progress: Progress | None = None
        """The application's progress, if that was determined since its last step."""
        self.timed_out_after_s: float | None = None
        """The timeout that expired while the application had work left, if any."""

    def is_over(self) -> bool:
        """Whether the application is done or has timed out. Poll this periodically."""
        if self._recorder.listings and self._now_s() >= self._next_reading_s:
            self._read_listings()
        steps, now_s = self._recorder.steps, self._now_s()
        if steps != self._steps:
            self._steps, self._idle_since_s, self.progress = steps, now_s, None
        if self._is_busy():
            self._idle_since_s = now_s
            return False
        idle_s = now_s - self._idle_since_s
        start_timeout_s = self._start_timeout_s()
        if idle_s < max(self._quiet_s, start_timeout_s) or now_s < self._next_check_s:
            return False
        if self.progress is None:
            events = self._recorder.events
            self._next_check_s = now_s + _CHECK_COST_S * len(events)
            self.progress = min(
                progress_of(p, events, is_running=self._is_running) for p in self._promises
            )
            self._pause_s = max(self._pause_s, longest_pause_s(self._promises, events))
        if self.progress is Progress.DONE:
            return True
        timeout_s = self._idle_timeout_s
        if timeout_s is None:
            timeout_s = {
                Progress.WORKING: self._work_timeout_s,
                Progress.SETTLING: COMMIT_TIMEOUT_S,
                Progress.BROKEN: BROKEN_TIMEOUT_S,
            }[self.progress]
            timeout_s = max(timeout_s, round(PAUSES_PER_TIMEOUT * self._pause_s, 1))
        timeout_s = max(timeout_s, start_timeout_s)
        if idle_s < timeout_s:
            return False
        # Only a current reading shows that outputs are still missing.
        is_current = self._read_listings() or idle_s >= (self._idle_timeout_s or COMMIT_TIMEOUT_S)
        if is_current and self._recorder.steps == steps:
            self.timed_out_after_s = timeout_s
        return self.timed_out_after_s is not None

    def _read_listings(self) -> bool:
        """Read the listings, and return whether that succeeded.

        If an error persists, the final reading reports it.
        """
        started_s, is_read = self._now_s(), False
        with suppress(InvalidRequest):
            self._recorder.read_listings()
            is_read = True
        now_s = self._now_s()
        pause_s = max(LISTING_INTERVAL_S, 3 * (now_s - started_s), (now_s - self._idle_since_s) / 4)
        self._next_reading_s = now_s + pause_s
        return is_read

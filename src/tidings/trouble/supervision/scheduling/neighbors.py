"""Decides when a run may begin, and whether it has *neighbors*: runs that overlap it.

With `--jobs`, the user has said that runs cannot interfere with each other, and a run only waits
for a broker. Otherwise a search begins with one run at a time, and watches the `footprint` of each
run. Once a whole baseline has used no shared resource, runs overlap as far as the machine has room.
If a run then uses a shared resource, all overlapping runs are repeated, one at a time.
"""

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from enum import IntEnum

from tidings.system.headroom import Headroom
from tidings.trouble.hosted_broker import HostedBroker

CONNECTIONS_USED_UP = "together they use up the connections of the database server"

_POLL_S = 0.1


class Cancelled(Exception):
    """The result of a run is no longer needed."""


class Priority(IntEnum):
    """The order in which waiting runs begin."""

    ALONE = 0
    """The run must have no neighbors. Runs that have already begun are restarted after it."""
    BASELINE = 1
    ORDINARY = 2


@dataclass(eq=False, slots=True)
class Ticket:
    """A request for a run. Any thread may cancel it, or raise its priority."""

    priority: Priority
    name: str = "a baseline"
    """The name of the run in the progress line."""
    has_short_waits: bool = False
    """Whether the run gives up on an idle application early, as runs that shrink a failure do."""
    is_cancelled: bool = False
    has_begun: bool = False
    is_likely_to_fail: bool = False
    """Whether the run has ended with a failure that further baselines will probably confirm."""


@dataclass(eq=False, slots=True)
class Turn:
    """The reservation of a broker for one attempt at a run."""

    ticket: Ticket
    broker: HostedBroker
    may_overlap: bool = False
    """Whether the run has to keep clear of neighbors, which may join it at any time."""
    has_overlapped: bool = False
    """Whether the run overlapped another run, or had its ports replaced to allow that."""
    is_void: bool = False
    """Whether the run has to end at once, and begin again."""


class Neighbors:
    """Hands the brokers of a search to its runs. It is thread-safe."""

    def __init__(
        self, brokers: Sequence[HostedBroker], instance_count: int, *, is_automatic: bool
    ) -> None:
        """Unless `is_automatic`, as many runs overlap as there are brokers."""
        self.capacity = len(brokers)
        self.is_automatic = is_automatic
        self.obstacle = ""
        """Why runs could interfere with each other; empty if no reason is known."""
        self.on_change: Callable[[], None] = lambda: None
        """Is called when a run begins or ends."""
        self._idle_brokers = list(brokers)
        self._instance_count = instance_count
        self._is_open = self._is_stopped = False
        self._waiting: list[Ticket] = []
        # The runs that have ended, and may yet need baselines before they have a verdict.
        self._unjudged: set[Ticket] = set()
        self._running: list[Turn] = []
        self._changed = threading.Condition()
        self._headroom = Headroom()

    @property
    def is_watching(self) -> bool:
        """Whether the footprints of runs must be watched."""
        return self.is_automatic and not self.obstacle

    @property
    def is_open(self) -> bool:
        """Whether runs are currently allowed to overlap automatically, without `--jobs`."""
        return self._is_open and self.is_watching

    @property
    def running(self) -> list[str]:
        """The names of the runs that have begun."""
        return [turn.ticket.name for turn in list(self._running)]

    def open(self) -> None:
        """Allow runs to overlap, unless the baseline has used a resource that runs would share."""
        self._is_open = True

    def close(self, obstacle: str) -> None:
        """Allow only one run at a time from now on. `obstacle` says why."""
        with self._changed:
            self.obstacle = self.obstacle or obstacle
            for turn in self._running:
                turn.is_void |= turn.may_overlap

    def stop(self) -> None:
        """Cancel all runs, including future runs."""
        self._is_stopped = True

    def is_cancelled(self, ticket: Ticket) -> bool:
        """Whether the result of a run is no longer needed."""
        return ticket.is_cancelled or self._is_stopped

    def note_verdict(self, ticket: Ticket) -> None:
        """Note that a run has its verdict.

        New runs wait for that, so that they do not delay the baselines which the verdict may need.
        """
        with self._changed:
            self._unjudged.discard(ticket)
            self._changed.notify_all()

    @contextmanager
    def turn(self, ticket: Ticket) -> Iterator[Turn]:
        """Wait until a run may begin, and reserve a broker for it until the block ends.

        Raises:
            Cancelled: The run was cancelled while it waited.
        """
        turn = self._begin(ticket)
        try:
            self.on_change()
            yield turn
        finally:
            with self._changed:
                self._running.remove(turn)
                self._idle_brokers.append(turn.broker)
                if self.is_automatic and ticket.priority is Priority.ORDINARY and not turn.is_void:
                    self._unjudged.add(ticket)
                self._changed.notify_all()

    def _begin(self, ticket: Ticket) -> Turn:
        with self._changed:
            self._waiting.append(ticket)
            try:
                while not self.is_cancelled(ticket) and not self._admits(ticket):
                    self._changed.wait(_POLL_S)
            finally:
                self._waiting.remove(ticket)
            if self.is_cancelled(ticket):
                raise Cancelled
            may_overlap = self.is_open and ticket.priority is not Priority.ALONE
            self._running.append(Turn(ticket, self._idle_brokers.pop(), may_overlap))
            for running in self._running:
                running.has_overlapped |= self.is_automatic and len(self._running) > 1
            ticket.has_begun = True
            if may_overlap:
                self._headroom.restart()
            return self._running[-1]

    def _admits(self, ticket: Ticket) -> bool:
        eligible = self._waiting
        if self._unjudged and not self._running:
            # A new run would take the only room from the baselines that a verdict may need.
            eligible = [
                waiting
                for waiting in eligible
                if waiting.priority < Priority.ORDINARY or waiting in self._unjudged
            ]
        if ticket is not min(eligible, key=lambda waiting: waiting.priority, default=None):
            return False
        if not (self.is_automatic and self._running):
            return bool(self._idle_brokers)
        if ticket.priority is Priority.ALONE:
            for running in self._running:
                running.is_void |= running.may_overlap
            return False
        count = self._instance_count
        return (
            self.is_open
            and bool(self._idle_brokers)
            and all(running.may_overlap for running in self._running)
            and self._headroom.has_room(len(self._running) * count, count)
        )

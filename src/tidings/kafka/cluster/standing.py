"""A broker's own *standing* in its cluster, as a state machine without I/O.

The state decides whether the broker's heartbeats register it as serving, whether it accepts
non-idempotent batches, and whether it sends its clients away. `presence` supplies the events.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from enum import Enum, auto
from typing import Final

from tidings.deployment.registrations import Registration


class State(Enum):
    """What the other brokers make of this one, as far as it knows."""

    STARTING = auto()
    """It has stored no heartbeat yet."""
    STANDBY = auto()
    """It cannot upload and another broker can, so it leads no partition or group."""
    JOINING = auto()
    """It serves, but some brokers may not have seen that yet."""
    SERVING = auto()
    """All brokers list it, for as long as its heartbeats arrive in time."""
    REJOINING = auto()
    """Its heartbeats have resumed, but some brokers may not have seen that yet."""
    DROPPED = auto()
    """A broker that has the order store has taken over, so this one sends its clients away."""
    STRANDED = auto()
    """It was dropped, but the other brokers have lost the store too. It serves what it knows."""


class Event(Enum):
    """What changes the state."""

    STANDBY_BEAT = auto()
    """A heartbeat was stored that registers the broker as not serving."""
    BEAT = auto()
    """A heartbeat was stored that registers the broker as serving."""
    LATE_BEAT = auto()
    """The same, after the broker's session may have ended."""
    SEEN = auto()
    """Every live broker has stored a heartbeat since this one began to join or rejoin."""
    NOTICE = auto()
    """Another broker has sent a notice that it has dropped this one."""
    NOTICES_ENDED = auto()
    """No such notice has arrived for a session."""


_FIRST_BEAT: Final = {
    Event.STANDBY_BEAT: State.STANDBY,
    Event.BEAT: State.JOINING,
    Event.LATE_BEAT: State.JOINING,
}
_RETURN: Final = {
    Event.STANDBY_BEAT: State.STANDBY,
    Event.BEAT: State.REJOINING,
    Event.LATE_BEAT: State.REJOINING,
}
_DEMOTION: Final = {Event.NOTICE: State.DROPPED}

TRANSITIONS: Final[Mapping[State, Mapping[Event, State]]] = {
    State.STARTING: {**_FIRST_BEAT, **_DEMOTION},
    State.STANDBY: {**_FIRST_BEAT, **_DEMOTION},
    State.JOINING: {Event.SEEN: State.SERVING, Event.LATE_BEAT: State.JOINING, **_DEMOTION},
    State.SERVING: {Event.LATE_BEAT: State.REJOINING, **_DEMOTION},
    State.REJOINING: {Event.SEEN: State.SERVING, Event.LATE_BEAT: State.REJOINING, **_DEMOTION},
    State.DROPPED: {**_RETURN, Event.NOTICES_ENDED: State.STRANDED},
    State.STRANDED: {**_RETURN, Event.NOTICE: State.DROPPED},
}
"""The next state for each state and event. Other events change nothing."""

NEW: Final = (State.STARTING, State.STANDBY, State.JOINING)
"""The states in which other brokers may not know yet that they should connect to this one."""

UNSEEN: Final = (State.JOINING, State.REJOINING)
"""The states in which only some brokers may list this one."""

UNLISTED: Final = (State.STANDBY, State.DROPPED, State.STRANDED)
"""The states in which other brokers lead all partitions."""


class Standing:
    """Turns a broker's observations into events, and keeps its state."""

    def __init__(self, session_s: float, on_change: Callable[[State, State], None]) -> None:
        """`on_change` gets the former state and the new state."""
        self.state = State.STARTING
        self._session_s = session_s
        self._on_change = on_change
        # The incarnation and beat of each broker that may not have seen this one join.
        self._unaware: set[tuple[str, int]] = set()
        self._notified_at = -math.inf

    def _handle(self, event: Event) -> bool:
        """Make a transition, and return whether the table has one."""
        former = self.state
        self.state = TRANSITIONS[former].get(event, former)
        if self.state is not former:
            self._on_change(former, self.state)
        return event in TRANSITIONS[former]

    def choose_role(self, *, was_serving: bool, may_upload: bool, has_uploader: bool) -> bool:
        """Return whether the next heartbeat registers this broker as serving."""
        return was_serving or may_upload or not has_uploader

    def note_beat(
        self, own: Registration, brokers: Sequence[Registration], *, is_late: bool
    ) -> None:
        """Handle a stored heartbeat. `brokers` is the cell as that heartbeat has left it."""
        if not own.is_serving:
            self._handle(Event.STANDBY_BEAT)
        elif self._handle(Event.LATE_BEAT if is_late else Event.BEAT):
            self._unaware = _beats(brokers) - _beats([own])

    def note_running(self, running: Sequence[Registration]) -> None:
        """Handle a read of the cell. A broker whose beat has increased has read this one's."""
        self._unaware &= _beats(running)
        if not self._unaware:
            self._handle(Event.SEEN)

    def note_notice(self, now_s: float) -> None:
        """Handle a peer's notice that it has dropped this broker."""
        self._notified_at = now_s
        self._handle(Event.NOTICE)

    def review_notices(self, now_s: float) -> None:
        """Handle the passing of time."""
        if now_s - self._notified_at >= self._session_s:
            self._handle(Event.NOTICES_ENDED)


def _beats(brokers: Sequence[Registration]) -> set[tuple[str, int]]:
    return {(broker.incarnation, broker.beat) for broker in brokers}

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

    STEP_DOWN = auto()
    """The broker is about to register as not serving. Others may see that before it does."""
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
    NOTIFIERS_SILENT = auto()
    """The senders of such notices are all connected, but have sent none for a session."""
    NOTIFIER_GONE = auto()
    """A sender has disconnected. It may be back with the store, and unable to say so."""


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
_DEMOTION: Final = {Event.NOTICE: State.DROPPED, Event.STEP_DOWN: State.STANDBY}

TRANSITIONS: Final[Mapping[State, Mapping[Event, State]]] = {
    State.STARTING: {**_FIRST_BEAT, **_DEMOTION},
    State.STANDBY: {**_FIRST_BEAT, **_DEMOTION},
    State.JOINING: {Event.SEEN: State.SERVING, Event.LATE_BEAT: State.JOINING, **_DEMOTION},
    State.SERVING: {Event.LATE_BEAT: State.REJOINING, **_DEMOTION},
    State.REJOINING: {Event.SEEN: State.SERVING, Event.LATE_BEAT: State.REJOINING, **_DEMOTION},
    State.DROPPED: {**_RETURN, Event.NOTIFIERS_SILENT: State.STRANDED},
    State.STRANDED: {**_RETURN, Event.NOTICE: State.DROPPED, Event.NOTIFIER_GONE: State.DROPPED},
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
        # The incarnations that have sent notices since this broker's last heartbeat.
        self._notifiers: set[str] = set()
        self._notified_at = -math.inf

    def _handle(self, event: Event) -> bool:
        """Make a transition, and return whether the table has one."""
        former = self.state
        self.state = TRANSITIONS[former].get(event, former)
        if self.state is not former:
            self._on_change(former, self.state)
        return event in TRANSITIONS[former]

    def choose_role(
        self, others: Sequence[Registration], *, is_admitted: bool, witness: str | None
    ) -> bool:
        """Return whether the next heartbeat registers this broker as serving.

        The heartbeat replaces the cell from which `others` come, so the last two serving brokers
        cannot both step down.

        Args:
            others: The other live brokers.
            is_admitted: Whether this broker has joined a generation, or serves already.
            witness: The incarnation of a peer that could use the blob store while this broker
                could not. None if there was no such peer, or if this broker has the store again.
        """
        uploaders = [one.incarnation for one in others if one.is_serving and one.generation != ""]
        lacks_blobs = witness in uploaders or (witness is not None and self.state is State.STANDBY)
        if not uploaders or (is_admitted and not lacks_blobs):
            return True
        self._handle(Event.STEP_DOWN)
        return False

    def note_beat(
        self, own: Registration, brokers: Sequence[Registration], *, is_late: bool
    ) -> None:
        """Handle a stored heartbeat. `brokers` is the cell as that heartbeat has left it."""
        self._notifiers.clear()
        if not own.is_serving:
            self._handle(Event.STANDBY_BEAT)
        elif self._handle(Event.LATE_BEAT if is_late else Event.BEAT):
            self._unaware = _beats(brokers) - _beats([own])

    def note_running(self, running: Sequence[Registration]) -> None:
        """Handle a read of the cell. A broker whose beat has increased has read this one's."""
        self._unaware &= _beats(running)
        if not self._unaware:
            self._handle(Event.SEEN)

    def note_notice(self, peer: Registration, now_s: float) -> None:
        """Handle a peer's notice that it has dropped this broker."""
        self._notifiers.add(peer.incarnation)
        self._notified_at = now_s
        self._handle(Event.NOTICE)

    def review_notices(self, linked: Sequence[Registration], now_s: float) -> None:
        """Handle the passing of time. `linked` are the brokers that are connected to this one."""
        if not self._notifiers <= {broker.incarnation for broker in linked}:
            self._handle(Event.NOTIFIER_GONE)
        elif now_s - self._notified_at >= self._session_s:
            self._handle(Event.NOTIFIERS_SILENT)


def _beats(brokers: Sequence[Registration]) -> set[tuple[str, int]]:
    return {(broker.incarnation, broker.beat) for broker in brokers}

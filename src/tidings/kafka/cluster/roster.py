"""Which brokers are alive, as one broker concludes from its reads of the cell. It does no I/O.

A broker considers another one dead if it sees no heartbeat (*beat*) for a session timeout. Time
does not count while the order store is unreachable or this process is suspended. While the store
rejects writes, as a full etcd does, no broker can write a heartbeat, so brokers that are connected
to each other stay listed.
"""

import math
from collections.abc import Callable, Sequence

from tidings.deployment.liveness import Life, Liveness
from tidings.deployment.registrations import Registration
from tidings.kafka.cluster.dropped_brokers import DroppedBrokers
from tidings.kafka.cluster.settings import TURN_ROUND_TRIPS, PresenceSettings

TimeOf = Callable[[str], float]
"""Returns the time of a peer's latest message of some kind, given the peer's incarnation."""


class Roster:
    """The sessions of all brokers, including this broker's estimate of its own session."""

    def __init__(
        self,
        own: Registration,
        settings: PresenceSettings,
        is_linked: Callable[[int], bool],
        now_s: float,
    ) -> None:
        """`is_linked` returns whether the broker with a given node id is connected to this one."""
        self._settings = settings
        self.is_linked = is_linked
        self.own = own
        self.beaten_at = now_s
        """When the cell was read for the last stored heartbeat."""
        self.can_beat = True
        """Whether the store accepts writes, as far as this broker's newest beat has shown."""
        self.round_trip_s = 0.0
        """The duration of the latest read of the cell."""
        self.is_leaving = False
        self.liveness = Liveness(now_s, settings.gap_s_max)
        self.registered: Sequence[Registration] = ()
        """The contents of the cell when it was last read or written."""
        self.running: tuple[Registration, ...] = (own,)
        """The live brokers by node id. If there is none, this broker is listed."""
        self.serving: tuple[Registration, ...] = (own,)
        """The same, without the brokers on standby."""
        self.dropped = DroppedBrokers(settings.absent_s, is_linked)
        # Each broker's last registration (None if it never moved) and when it was last seen, in
        # case it comes back.
        self._listed: dict[int, tuple[Registration | None, float]] = {}
        # Brokers that have just begun to run, and until when they need not confirm a heartbeat.
        # They accept no clients before they have been introduced, but need a moment to connect.
        self._newcomers: dict[str, float] = {}

    # Observations -------------------------------------------------------------------------------

    def note(self, brokers: Sequence[Registration], now_s: float) -> None:
        """Record the cell's contents."""
        has_own = any(broker.incarnation == self.own.incarnation for broker in brokers)
        # If both registrations are in the cell, each broker has read a fresh write of the other.
        self.liveness.note(brokers, now_s, is_current=has_own, can_write=self.can_beat)
        self._note_newcomers(brokers, now_s)
        self.registered = brokers
        for broker in brokers:
            has_moved = self.liveness.has_moved(broker.node_id)
            self._listed[broker.node_id] = (broker if has_moved else None, now_s)
            # A connection counts as a heartbeat, which gives a broken one time to be reestablished.
            if not self.can_beat and self.is_linked(broker.node_id):
                self.liveness.note_linked(broker.node_id)
        departed = [broker.node_id for broker in brokers if broker.is_unregistered]
        self._listed = {
            node_id: (broker, at)
            for node_id, (broker, at) in self._listed.items()
            if at >= now_s - self._settings.absent_s and node_id not in departed
        }

    def _note_newcomers(self, brokers: Sequence[Registration], now_s: float) -> None:
        waiting = [broker.incarnation for broker in self.registered if not broker.is_running]
        self._newcomers = {name: until for name, until in self._newcomers.items() if until >= now_s}
        for broker in brokers:
            if broker.is_running and broker.incarnation in waiting:
                self._newcomers[broker.incarnation] = now_s + self._settings.beat_interval_s

    def set_running(self, running: Sequence[Registration], now_s: float) -> None:
        """List the brokers that `alive` has returned, and drop the others."""
        former = {broker.incarnation for broker in self.running}
        for broker in self.registered:
            is_listed = broker in running or broker.node_id == self.own.node_id
            if is_listed or self.liveness.has_ended(broker.node_id):
                self.dropped.discard(broker.node_id)
            elif broker.incarnation in former:
                self.dropped.add(broker, now_s)
        self.dropped.update(self.registered, now_s)
        self.running = tuple(running) or (self.own,)
        self.serving = tuple(broker for broker in running if broker.is_serving) or (self.own,)

    # The other brokers --------------------------------------------------------------------------

    def alive(self, brokers: Sequence[Registration], *, is_new: bool) -> list[Registration]:
        """Return those brokers whose session lasts, by node id. For `is_new`, see `NEW`."""

        def is_alive(broker: Registration) -> bool:
            if broker.node_id == self.own.node_id:
                return not self.is_leaving
            timeout_s, needs_writes = self._session_s(broker), self.is_linked(broker.node_id)
            if is_new:
                timeout_s, needs_writes = self._settings.session_s + self.round_s, True
            life = self.liveness.judge(broker.node_id, timeout_s, needs_writes=needs_writes)
            return life is Life.ALIVE

        return sorted(filter(is_alive, brokers), key=lambda broker: broker.node_id)

    def others(self, brokers: Sequence[Registration]) -> list[Registration]:
        """Return the registrations without that of this broker."""
        return [broker for broker in brokers if broker.node_id != self.own.node_id]

    def absent(self) -> dict[int, Registration | None]:
        """Return the brokers that may come back, by node id; None if the address is in doubt."""
        node_ids = self._listed.keys() - {broker.node_id for broker in self.serving}
        return {node_id: self._listed[node_id][0] for node_id in sorted(node_ids)}

    def is_forgotten(self, broker: Registration) -> bool:
        """Whether a registration is old enough to be deleted."""
        life = self.liveness.judge(broker.node_id, self._settings.forget_s, needs_writes=True)
        return life is Life.DEAD

    def is_registered(self, node_id: int, incarnation: str) -> bool:
        """Whether a process is registered in this order store, or was until it was dropped.

        A clone's brokers have the secret and may have the node id, but never the incarnation.
        """
        return any(
            broker.incarnation == incarnation and not broker.is_unregistered
            for broker in (*self.registered, *self.dropped.registrations)
            if broker.node_id == node_id
        )

    def _session_s(self, broker: Registration) -> float:
        settings = self._settings
        return settings.session_s if self.is_linked(broker.node_id) else settings.unlinked_session_s

    @property
    def round_s(self) -> float:
        """The time that the store needs for one heartbeat of every broker."""
        return TURN_ROUND_TRIPS * len(self.registered) * self.round_trip_s

    # This broker's session ----------------------------------------------------------------------

    def is_overdue(self, now_s: float) -> bool:
        """Whether the stored heartbeat is so old that other brokers may consider this one dead."""
        if now_s - self.beaten_at <= self._settings.unlinked_session_s:
            return False
        others = self.others(self.running)
        if not all(self.is_linked(broker.node_id) for broker in others):
            return True
        # While the store rejects all writes, connected brokers ignore missed heartbeats.
        seen_at = self.beaten_at if self.can_beat else self.liveness.noted_at
        return bool(others) and now_s - seen_at > self._settings.session_s

    def is_confirmed(self, confirmed_at: TimeOf, now_s: float, *, excuses_newcomers: bool) -> bool:
        """Whether every broker that may be running has confirmed a recent peer heartbeat."""
        return all(
            now_s - confirmed_at(broker.incarnation) <= self._session_s(broker)
            or (excuses_newcomers and now_s <= self._newcomers.get(broker.incarnation, -math.inf))
            for broker in self.others(self.registered)
            if broker.is_running and not self.liveness.has_ended(broker.node_id)
        )

    def is_turn_of_another(self, own: Registration, asked_at: TimeOf) -> bool:
        """Whether a broker that has an older heartbeat asks for its turn at the cell.

        The broker with the oldest heartbeat never gives way, so some heartbeat is always stored.
        A member of a generation gives way only to another, or the generation could look ended.
        """
        if not self.can_beat or not all(
            self.is_linked(broker.node_id) for broker in self.others(self.running)
        ):
            return False
        changed_at = self.liveness.changed_at
        recent_at = self.liveness.noted_at - self._settings.gap_s_max - self.round_trip_s
        return any(
            changed_at(broker.node_id) < changed_at(own.node_id)
            and asked_at(broker.incarnation) > max(recent_at, changed_at(broker.node_id))
            for broker in self.running
            if own.generation in ("", broker.generation)
        )

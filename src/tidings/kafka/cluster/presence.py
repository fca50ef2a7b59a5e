"""A broker's cluster presence: heartbeats and failure detection.

A broker considers another one dead if it sees no heartbeat (*beat*) for a session timeout. Time
does not count while the order store is unreachable or this process is suspended. While the store
rejects writes, as a full etcd does, no broker can write a heartbeat, so brokers that are connected
to each other stay listed.
"""

import asyncio
import logging
import math
from collections.abc import Callable, Sequence
from contextlib import suppress

import msgspec

from tidings.deployment.liveness import Life, Liveness
from tidings.deployment.registrations import (
    CELL,
    Registration,
    decode_brokers,
    registered,
    update_brokers,
)
from tidings.engine.log import Log
from tidings.errors import Fenced, Unavailable
from tidings.kafka.cluster.agreed_level import AgreedLevel
from tidings.kafka.cluster.preferences import Preferences
from tidings.kafka.cluster.settings import DISCOVERY_BEATS, PresenceSettings
from tidings.kafka.known_brokers import KnownBroker, KnownBrokers, Listener
from tidings.ports import OrderStore
from tidings.types import TopicPartition

logger = logging.getLogger(__name__)


class Presence:
    """A registered broker's view of the cluster."""

    def __init__(
        self,
        order: OrderStore,
        own: Registration,
        *,
        settings: PresenceSettings,
        is_linked: Callable[[int], bool],
        generation_id: Callable[[], str] = str,
    ) -> None:
        """Start with no known peers.

        `is_linked` returns whether the broker with a given node id is connected to this broker.
        `generation_id` returns the value of `Registration.generation` for a heartbeat.
        """
        self._order = order
        self.own = own
        self._settings = settings
        self._is_linked = is_linked
        self._generation_id = generation_id
        self._liveness = Liveness(asyncio.get_running_loop().time(), settings.gap_s_max)
        # The contents of the cell when it was last read or written.
        self._registered: Sequence[Registration] = ()
        self._hurry_until = -math.inf
        self._hurried = asyncio.Event()
        # Whether the store has accepted this broker's newest beat.
        self._can_beat = True
        # Live brokers by node id, this one included.
        self._live: tuple[Registration, ...] = (own,)
        # Each broker's last registration (None if it never moved) and when it was last seen, in
        # case it comes back.
        self._listed: dict[int, tuple[Registration | None, float]] = {}
        self._preferences = Preferences(self._node_ids_on)
        # Brokers that may not know yet that this one is serving, each with its heartbeat number
        # when this one started.
        self._unaware: dict[str, int] | None = None
        self._is_away = False
        self._is_leaving = False
        self._beaten_at = self._liveness.noted_at
        self.agreed_level = AgreedLevel(own.newest_level, settings.forget_s)
        # Called when another broker joins, moves or dies.
        self.observers: list[Callable[[], None]] = []

    # What is known ------------------------------------------------------------------------------

    @property
    def registrations(self) -> Sequence[Registration]:
        """The registrations of the live, serving brokers.

        If there are no other brokers, only this broker is listed.
        """
        return self._live

    @property
    def node_ids(self) -> Sequence[int]:
        """See `KnownBrokers`."""
        return [broker.node_id for broker in self._live]

    @property
    def absent_ids(self) -> Sequence[int]:
        """See `KnownBrokers`."""
        return sorted(set(self._listed) - set(self.node_ids))

    @property
    def beat_age_s(self) -> float:
        """The time since this broker's last stored heartbeat."""
        return asyncio.get_running_loop().time() - self._beaten_at

    @property
    def may_count_as_dead(self) -> bool:
        """See `KnownBrokers`. Stays true until all other brokers have seen a new heartbeat."""
        return bool(self._unaware) or self._is_overdue()

    @property
    def lowest_level(self) -> int:
        """See `KnownBrokers`."""
        return self.agreed_level.lowest_level

    def _is_overdue(self) -> bool:
        """Whether other brokers may have missed enough heartbeats to consider this one dead."""
        settings = self._settings
        now = asyncio.get_running_loop().time()
        if now - self._beaten_at <= settings.unlinked_session_s:
            return False
        others = [broker.node_id for broker in self._live if broker.node_id != self.own.node_id]
        if not all(self._is_linked(node_id) for node_id in others):
            return True
        # While the store rejects all writes, connected brokers ignore missed heartbeats.
        seen_at = self._beaten_at if self._can_beat else self._liveness.noted_at
        return bool(others) and now - seen_at > settings.session_s

    def live(self, listener: Listener) -> Sequence[KnownBroker]:
        """See `KnownBrokers`."""
        return _on_listener(self._live, listener)

    def absent(self, listener: Listener) -> Sequence[KnownBroker]:
        """See `KnownBrokers`."""
        brokers = [self._listed[node_id][0] for node_id in self.absent_ids]
        return _on_listener([broker for broker in brokers if broker is not None], listener)

    def preferred(
        self,
        thing: str | TopicPartition,
        listener: Listener | None = None,
        among: tuple[int, ...] = (),
    ) -> int:
        """See `KnownBrokers`. Falls back to this broker if no broker has the listener."""
        return self._preferences.of(thing, listener, among)

    def follow(self, log: Log) -> None:
        """Start using the journal's state, now that this broker has read it."""
        self._preferences.follow(log)
        self.agreed_level.note_journal(lambda: log.state.level, is_empty=log.state.next_slot == 0)

    def _node_ids_on(self, listener: Listener | None) -> Sequence[int]:
        if listener is None:
            return self.node_ids
        return [broker.node_id for broker in self.live(listener)] or [self.own.node_id]

    # Beating ------------------------------------------------------------------------------------

    async def serve(self) -> None:
        """Register this broker as serving, and send heartbeats until cancelled.

        Raises:
            Fenced: Another broker has taken the node id.
            Corrupt: The cell's contents are invalid.
        """
        while not self._is_leaving:
            try:
                await self._beat()
            except Unavailable as error:
                self._log_heartbeat_health(error)
            else:
                self._log_heartbeat_health(None)
            await self._wait_for_next_beat()

    def hurry(self) -> None:
        """Expect a starting broker, which waits for a heartbeat after each of its steps."""
        self._hurry_until = asyncio.get_running_loop().time() + self._settings.hurry_s
        self._hurried.set()

    async def _wait_for_next_beat(self) -> None:
        """Wait for one interval, or in a hurry until a broker has registered or begun to serve."""
        loop, settings = asyncio.get_running_loop(), self._settings
        due_at, stages = loop.time() + settings.beat_interval_s, _stages(self._registered)
        while loop.time() < due_at and _stages(self._registered) <= stages:
            if loop.time() < self._hurry_until:
                await asyncio.sleep(settings.introduction_poll_s)
                with suppress(Unavailable):
                    await self.look()
                continue
            self._hurried.clear()
            try:
                async with asyncio.timeout_at(due_at):
                    await self._hurried.wait()
            except TimeoutError:
                return

    async def discover(self) -> None:
        """Wait, up to a timeout, until the registrations of all serving brokers have moved.

        A broker that started without them would take over all groups.

        Raises:
            Unavailable, Corrupt: See `OrderStore.read_cell`.
        """
        loop, settings = asyncio.get_running_loop(), self._settings
        await self.look()
        deadline = loop.time() + DISCOVERY_BEATS * settings.beat_interval_s
        while loop.time() < deadline and not all(
            self._liveness.has_moved(broker.node_id)
            for broker in self._registered
            if broker.is_serving
        ):
            await asyncio.sleep(settings.introduction_poll_s)
            with suppress(Unavailable):
                await self.look()

    async def is_peer(self, node_id: int, incarnation: str) -> bool:
        """Return whether a process that has connected is registered in this order store.

        A clone's brokers have the secret and may have the node id, but never the incarnation.
        Older versions name none.
        """

        def is_registered() -> bool:
            return any(
                broker.incarnation == incarnation
                if broker.proves_stores or incarnation
                else self._liveness.has_moved(node_id) and not broker.is_unregistered
                for broker in self._registered
                if broker.node_id == node_id
            )

        if not is_registered():
            with suppress(Unavailable):
                await self.look()
        return is_registered()

    async def look(self) -> None:
        """Read the registrations without sending a heartbeat.

        Raises:
            Unavailable, Corrupt: See `OrderStore.read_cell`.
        """
        self._note(decode_brokers(await self._order.read_cell(CELL)))

    async def introduce(self) -> None:
        """Wait, up to a timeout, until all other brokers have seen that this one is serving.

        If brokers disagree on whether this one is listed, clients close their connections to it.
        librdkafka 2.16 may then lose a pending request, and its consumer gets no records for five
        minutes.

        Raises:
            Corrupt: The cell's contents are invalid.
        """
        try:
            async with asyncio.timeout(self._settings.introduction_s):
                while self._unaware is None or self._unaware:
                    await asyncio.sleep(self._settings.introduction_poll_s)
                    with suppress(Unavailable):
                        await self.look()
        except TimeoutError:
            timeout_s = self._settings.introduction_s
            logger.info("some brokers may not list this one yet, after %s s", timeout_s)

    async def _beat(self) -> None:
        could_beat, beaten_at = self._can_beat, self._beaten_at
        own = self.own
        previous: Sequence[Registration] | None = None

        def with_beat(brokers: Sequence[Registration]) -> Sequence[Registration]:
            nonlocal own, previous, beaten_at
            self._check_own(brokers)
            if previous is not None and brokers != previous:
                # Some swap has won, so the store does accept writes.
                self._can_beat = could_beat
            self._note(brokers)
            if self._is_leaving:
                return brokers
            own = msgspec.structs.replace(
                self.own,
                beat=self._next_beat(brokers),
                is_serving=True,
                generation=self._generation_id(),
            )
            previous, beaten_at, self._can_beat = brokers, self._liveness.noted_at, False
            return registered([broker for broker in brokers if not self._is_forgotten(broker)], own)

        updated = await update_brokers(self._order, with_beat)
        if self._is_leaving:
            return
        self.own, self._can_beat = own, True
        if self._unaware is None or self._is_overdue():
            self._unaware = {broker.incarnation: broker.beat for broker in updated if broker != own}
        self._note(updated)
        self._beaten_at = beaten_at

    def _next_beat(self, brokers: Sequence[Registration]) -> int:
        """Return the next heartbeat number, allowing for a last write with an unknown outcome."""
        stored = (broker.beat for broker in brokers if broker.incarnation == self.own.incarnation)
        return max(self.own.beat, *stored, 0) + 1

    def _check_own(self, brokers: Sequence[Registration]) -> None:
        for broker in brokers:
            if broker.node_id != self.own.node_id or broker.incarnation == self.own.incarnation:
                continue
            if broker.is_unregistered:
                # This broker was unregistered prematurely: it was only silent, not dead.
                continue
            if broker.address == self.own.address:
                raise Fenced(
                    f"another broker has the same address, {broker.host}:{broker.port}, and has"
                    " taken the node id of this one. Give each broker a different address with"
                    " --host or --advertise"
                )
            raise Fenced(
                f"the broker at {broker.host}:{broker.port} has taken node id {broker.node_id}."
                " Give each broker a different --node-id, or omit the option"
            )

    def note_ended(self, node_id: int) -> None:
        """Record that a broker's process has exited.

        The broker counts as dead until its next heartbeat.
        """
        self._liveness.note_ended(node_id)
        live = [broker for broker in self._live if self._is_alive(broker)]
        self._replace(live or [self.own])

    def _log_heartbeat_health(self, error: Exception | None) -> None:
        """Log when heartbeats start failing and when they recover."""
        if error is not None and not self._is_away:
            logger.warning(
                "the heartbeat failed, so other brokers may consider this one dead: %s", error
            )
        if error is None and self._is_away:
            logger.info("heartbeats have resumed")
        self._is_away = error is not None

    def _note(self, brokers: Sequence[Registration]) -> None:
        now = asyncio.get_running_loop().time()
        has_own = any(broker.incarnation == self.own.incarnation for broker in brokers)
        # If both registrations are in the cell, each broker has read a fresh write of the other.
        self._liveness.note(brokers, now, is_current=has_own, can_write=self._can_beat)
        if any(not is_serving for _, is_serving in _stages(brokers) - _stages(self._registered)):
            self.hurry()
        self._registered = brokers
        for broker in brokers:
            has_moved = self._liveness.has_moved(broker.node_id)
            self._listed[broker.node_id] = (broker if has_moved else None, now)
        absent_since = now - self._settings.absent_s
        departed = [
            registration.node_id for registration in brokers if registration.is_unregistered
        ]
        self._listed = {
            node_id: (broker, at)
            for node_id, (broker, at) in self._listed.items()
            if at >= absent_since and node_id not in departed
        }
        if not self._can_beat:
            # A connection counts as a heartbeat, which gives a broken one time to be reestablished.
            for broker in filter(
                lambda registration: self._is_linked(registration.node_id), brokers
            ):
                self._liveness.note_linked(broker.node_id)
        self.agreed_level.note([*brokers, self.own], self._liveness.now.readable_s)
        live = [broker for broker in brokers if broker.is_serving and self._is_alive(broker)]
        if self._unaware:
            # A broker whose heartbeat number has increased has read this one's registration.
            beats = {broker.incarnation: broker.beat for broker in live}
            still = {item for item in self._unaware.items() if beats.get(item[0]) == item[1]}
            self._unaware = dict(still)
        self._replace(sorted(live, key=lambda broker: broker.node_id) or [self.own])

    def _is_alive(self, broker: Registration) -> bool:
        settings = self._settings
        if broker.node_id == self.own.node_id:
            return not self._is_leaving
        is_linked = self._is_linked(broker.node_id)
        timeout_s = settings.session_s if is_linked else settings.unlinked_session_s
        return self._liveness.judge(broker.node_id, timeout_s, needs_writes=is_linked) is Life.ALIVE

    def _is_forgotten(self, broker: Registration) -> bool:
        life = self._liveness.judge(broker.node_id, self._settings.forget_s, needs_writes=True)
        return life is Life.DEAD

    def _replace(self, live: Sequence[Registration]) -> None:
        previous, self._live = self._live, tuple(live)
        if _lives(previous) == _lives(self._live):
            return
        self._preferences.clear()
        fields = {"brokers": [broker.node_id for broker in self._live]}
        logger.info("live brokers: %s", _listed(self._live), extra={"fields": fields})
        for observe in self.observers:
            observe()

    async def unregister(self, node_id: int) -> None:
        """See `KnownBrokers`."""
        placeholder = Registration.unregistered(node_id, self.own.newest_level)
        self._note(await update_brokers(self._order, lambda old: registered(old, placeholder)))

    # Leaving ------------------------------------------------------------------------------------

    async def leave(self) -> None:
        """Remove this broker's registration. If that fails, the registration eventually expires."""
        self._is_leaving = True
        try:
            async with asyncio.timeout(self._settings.leave_timeout_s):
                await update_brokers(self._order, self._without_own)
        except (TimeoutError, Unavailable) as error:
            logger.warning("cannot remove the registration of this broker: %s", error)

    def _without_own(self, brokers: Sequence[Registration]) -> Sequence[Registration]:
        self._note(brokers)
        return [broker for broker in brokers if broker.incarnation != self.own.incarnation]


def _lives(brokers: Sequence[Registration]) -> list[Registration]:
    """Return registrations without the fields that heartbeats change."""
    return [
        msgspec.structs.replace(broker, beat=0, is_serving=True, generation=None)
        for broker in brokers
    ]


def _stages(brokers: Sequence[Registration]) -> set[tuple[str, bool]]:
    """Return each broker's incarnation, and whether it serves."""
    return {(broker.incarnation, broker.is_serving) for broker in brokers}


def _listed(brokers: Sequence[Registration]) -> str:
    return ", ".join(f"{broker.node_id} at {broker.host}:{broker.port}" for broker in brokers)


_known_brokers: type[KnownBrokers] = Presence


def _on_listener(brokers: Sequence[Registration], listener: Listener) -> list[KnownBroker]:
    return [
        KnownBroker(broker.node_id, address.host, address.port, broker.rack)
        for broker in brokers
        if (address := broker.listener_named(listener.name)) is not None
    ]

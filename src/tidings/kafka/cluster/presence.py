"""A broker's cluster presence: the loop that stores its heartbeats, and what that loop has learned.

This module does the I/O. `roster` decides which brokers are alive, and `standing` what this broker
may do.

On a slow store, heartbeats keep losing the race for their cell. Brokers then also send them
directly (`peer_heartbeats`), and take turns at the cell, the one with the oldest heartbeat first.
"""

import asyncio
import logging
import math
from collections.abc import Callable, Sequence
from contextlib import suppress

import msgspec

from tidings.deployment.registrations import (
    CELL,
    Registration,
    Release,
    decode_brokers,
    registered,
    update_brokers,
)
from tidings.engine.log import Log
from tidings.errors import Unavailable
from tidings.kafka.cluster.agreed_level import AgreedLevel
from tidings.kafka.cluster.dropped_brokers import DroppedBrokers
from tidings.kafka.cluster.node_ids import check_node_id
from tidings.kafka.cluster.peer_heartbeats import PeerHeartbeats
from tidings.kafka.cluster.preferences import Preferences
from tidings.kafka.cluster.roster import Roster
from tidings.kafka.cluster.settings import (
    DISCOVERY_BEATS,
    REVIEW_INTERVAL_S,
    STOPPING_SLACK_S_MAX,
    PresenceSettings,
)
from tidings.kafka.cluster.standing import NEW, UNLISTED, UNSEEN, Standing, State
from tidings.kafka.known_brokers import KnownBroker, KnownBrokers, Listener
from tidings.ports import OrderStore
from tidings.system.outage_log import OutageLog
from tidings.types import TopicPartition

logger = logging.getLogger(__name__)


class Presence:
    """A registered broker's view of the cluster."""

    hides_leader_epochs = True

    def __init__(
        self,
        order: OrderStore,
        own: Registration,
        *,
        settings: PresenceSettings,
        is_linked: Callable[[int], bool],
        generation_id: Callable[[], str] = lambda: "",
        send: Callable[[int, bytes], None] = lambda _node_id, _message: None,
        blob_witness: Callable[[], str | None] = lambda: None,
    ) -> None:
        """Start with no known peers.

        `is_linked` returns whether the broker with a given node id is connected to this broker.
        `generation_id` returns the value of `Registration.generation` for a heartbeat.
        `send` sends a message to the `peer_heartbeats` of another broker.
        `blob_witness` returns `BlobProbe.witness`.
        """
        self._order = order
        self._settings = settings
        self._generation_id = generation_id
        self._blob_witness = blob_witness
        self._loop = asyncio.get_running_loop()
        self._roster = Roster(own, settings, is_linked, self._loop.time())
        self._standing = Standing(settings.session_s, self._announce)
        self._hurry_until = -math.inf
        self._hurried = asyncio.Event()
        self._review: asyncio.TimerHandle | None = None
        self.peer_heartbeats = PeerHeartbeats(
            own.incarnation, send, self._renew_session, self._note_dropped
        )
        self._preferences = Preferences(self._node_ids_on)
        self.agreed_level = AgreedLevel(own.newest_level, settings.forget_s)
        # Called when another broker joins, moves or dies.
        self.observers: list[Callable[[], None]] = []
        # Called when `is_dropped` becomes true.
        self.drop_observers: list[Callable[[], None]] = []

    # What is known ------------------------------------------------------------------------------

    @property
    def own(self) -> Registration:
        """This broker's registration, as it was last stored."""
        return self._roster.own

    @property
    def dropped(self) -> DroppedBrokers:
        """The brokers that this one has dropped."""
        return self._roster.dropped

    @property
    def registrations(self) -> Sequence[Registration]:
        """The registrations of the live, serving brokers.

        If there are no other brokers, only this broker is listed.
        """
        return self._roster.serving

    @property
    def peers(self) -> Sequence[Registration]:
        """The registrations of the live brokers, including those on standby."""
        return self._roster.running

    @property
    def node_ids(self) -> Sequence[int]:
        """See `KnownBrokers`."""
        return [broker.node_id for broker in self._roster.serving]

    @property
    def absent_ids(self) -> Sequence[int]:
        """See `KnownBrokers`."""
        return list(self._roster.absent())

    @property
    def oldest_release(self) -> Release:
        """See `KnownBrokers`."""
        brokers = self.own, *self._roster.registered
        return min(broker.release for broker in brokers if not broker.is_unregistered)

    @property
    def beat_age_s(self) -> float:
        """The time since this broker's last stored heartbeat."""
        return self._loop.time() - self._roster.beaten_at

    @property
    def read_age_s(self) -> float:
        """The time since the order store has last responded with the registrations."""
        return self._loop.time() - self._roster.liveness.noted_at

    @property
    def round_trip_s(self) -> float:
        """The duration of the latest read of the registrations."""
        return self._roster.round_trip_s

    @property
    def is_dropped(self) -> bool:
        """See `KnownBrokers`."""
        return self._standing.state is State.DROPPED

    @property
    def may_count_as_dead(self) -> bool:
        """See `KnownBrokers`. Stays true until all other brokers have seen a new heartbeat."""
        state = self._standing.state
        if state in UNLISTED:
            return True
        is_in_doubt = state in UNSEEN or self._roster.is_overdue(self._loop.time())
        return is_in_doubt and not self._is_confirmed(excuses_newcomers=True)

    def _is_confirmed(self, *, excuses_newcomers: bool) -> bool:
        confirmed_at, now_s = self.peer_heartbeats.confirmed_at, self._loop.time()
        return self._roster.is_confirmed(confirmed_at, now_s, excuses_newcomers=excuses_newcomers)

    def live(self, listener: Listener) -> Sequence[KnownBroker]:
        """See `KnownBrokers`."""
        return _on_listener(self._roster.serving, listener)

    def absent(self, listener: Listener) -> Sequence[KnownBroker]:
        """See `KnownBrokers`."""
        brokers = self._roster.absent().values()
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
        if log.state.next_slot == 0:
            self.agreed_level.note_empty_journal()

    def _node_ids_on(self, listener: Listener | None) -> Sequence[int]:
        if listener is None:
            return self.node_ids
        return [broker.node_id for broker in self.live(listener)] or [self.own.node_id]

    # Beating ------------------------------------------------------------------------------------

    async def serve(self) -> None:
        """Send heartbeats until cancelled. They register this broker as serving, or on standby.

        Raises:
            Fenced: Another broker has taken the node id.
            Corrupt: The cell's contents are invalid.
        """
        interval_s = self._settings.beat_interval_s
        outage = OutageLog(
            logger,
            "the heartbeat failed, so other brokers may consider this one dead",
            "heartbeats have resumed",
        )
        while not self._roster.is_leaving:
            begun_at = self._loop.time()
            try:
                await self._beat()
            except Unavailable as error:
                outage.note_failure(error)
            else:
                outage.note_success()
            # Even after a slow heartbeat there is a pause, in which a newcomer can win the cell.
            is_slow = self._loop.time() - begun_at > interval_s
            await self._wait_for_next_beat(interval_s / 2 if is_slow else interval_s)

    def hurry(self) -> None:
        """Expect a starting broker, which waits for a heartbeat after each of its steps."""
        self._hurry_until = self._loop.time() + self._settings.hurry_s
        self._hurried.set()

    async def _wait_for_next_beat(self, pause_s: float) -> None:
        """Wait for `pause_s`, or in a hurry until a broker has registered or begun to serve."""
        settings = self._settings
        due_at, stages = self._loop.time() + pause_s, _stages(self._roster.registered)
        while self._loop.time() < due_at and _stages(self._roster.registered) <= stages:
            if self._loop.time() < self._hurry_until:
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
        settings = self._settings
        await self.look()
        deadline = (
            self._loop.time() + DISCOVERY_BEATS * settings.beat_interval_s + self._roster.round_s
        )
        while self._loop.time() < deadline and not all(
            self._roster.liveness.has_moved(broker.node_id)
            for broker in self._roster.registered
            if broker.is_serving
        ):
            await asyncio.sleep(settings.introduction_poll_s)
            with suppress(Unavailable):
                await self.look()

    async def is_peer(self, node_id: int, incarnation: str) -> bool:
        """Return whether a process that has connected is registered in this order store."""
        if not self._roster.is_registered(node_id, incarnation):
            with suppress(Unavailable):
                await self.look()
        return self._roster.is_registered(node_id, incarnation)

    async def look(self) -> None:
        """Read the registrations without sending a heartbeat.

        Raises:
            Unavailable, Corrupt: See `OrderStore.read_cell`.
        """
        begun_at = self._loop.time()
        cell = await self._order.read_cell(CELL)
        self._roster.round_trip_s = self._loop.time() - begun_at
        self._note(decode_brokers(cell))

    async def introduce(self) -> None:
        """Wait, up to a timeout, until all other brokers have seen that this one is serving.

        If brokers disagree on whether this one is listed, clients close their connections to it.
        librdkafka 2.16 may then lose a pending request, and its consumer gets no records for five
        minutes.

        Raises:
            Corrupt: The cell's contents are invalid.
        """
        timeout_s = self._settings.introduction_s + self._roster.round_s
        try:
            async with asyncio.timeout(timeout_s):
                while not self._is_introduced():
                    await asyncio.sleep(self._settings.introduction_poll_s)
                    with suppress(Unavailable):
                        await self.look()
        except TimeoutError:
            logger.info("some brokers may not list this one yet, after %.0f s", timeout_s)

    def _is_introduced(self) -> bool:
        state = self._standing.state
        if state in UNSEEN:
            # A newcomer is excused only briefly, and this broker would then refuse its new clients.
            return self._is_confirmed(excuses_newcomers=False)
        return state is State.SERVING

    async def _beat(self) -> None:
        roster = self._roster
        could_beat, begun_at = roster.can_beat, self._loop.time()
        beaten_at = roster.beaten_at
        own: Registration | None = None
        # The cell's contents before the latest swap, as long as that swap has no response.
        unanswered: Sequence[Registration] | None = None

        def with_beat(brokers: Sequence[Registration]) -> Sequence[Registration]:
            nonlocal own, unanswered, beaten_at
            check_node_id(self.own, brokers)
            if own is None:
                roster.round_trip_s = self._loop.time() - begun_at
            if unanswered is not None:
                # If some swap has won, the store does accept writes.
                roster.can_beat = could_beat and brokers != unanswered
            self._note(brokers)
            own = self._next_registration(brokers)
            if roster.is_leaving or self._gives_way(own):
                own = None
                return brokers
            unanswered, beaten_at = brokers, roster.liveness.noted_at
            return registered(
                [broker for broker in brokers if not roster.is_forgotten(broker)], own
            )

        def note_conflict() -> None:
            nonlocal unanswered
            unanswered, roster.can_beat = None, True
            self._tell_peers()

        try:
            updated = await update_brokers(self._order, with_beat, note_conflict)
        except Unavailable:
            roster.can_beat &= unanswered is None
            raise
        if own is None or roster.is_leaving:
            return
        roster.own, roster.can_beat = own, True
        self._standing.note_beat(own, updated, is_late=roster.is_overdue(self._loop.time()))
        roster.beaten_at = beaten_at
        self._note(updated)
        if own.is_serving:
            for broker in self.dropped.registrations:
                if roster.is_linked(broker.node_id):
                    self.peer_heartbeats.tell_dropped(broker)

    def _next_registration(self, brokers: Sequence[Registration]) -> Registration:
        generation = self._generation_id()
        # A beat with an unknown outcome may have been stored, so `self.own` can be outdated.
        was_serving = any(
            broker.is_serving and broker.incarnation == self.own.incarnation
            for broker in (self.own, *brokers)
        )
        is_serving = self._standing.choose_role(
            self._roster.others(self._roster.running),
            is_admitted=was_serving or generation != "",
            witness=self._blob_witness(),
        )
        return msgspec.structs.replace(
            self.own, beat=self._next_beat(brokers), is_serving=is_serving, generation=generation
        )

    def _gives_way(self, own: Registration) -> bool:
        """Whether to skip a heartbeat, so that another broker can win the cell."""
        has_news = msgspec.structs.replace(own, beat=own.beat - 1) not in self._roster.registered
        if has_news or (own.is_serving and self.may_count_as_dead):
            return False
        return self._roster.is_turn_of_another(own, self.peer_heartbeats.asked_at)

    def _tell_peers(self) -> None:
        """After a response from the store, send a peer heartbeat if the stored one may not do."""
        # A leaving broker asks for its turn at once.
        is_late = self.beat_age_s > self._settings.gap_s_max or self._roster.is_leaving
        # The next response comes a round trip from now at the earliest.
        will_be_late = self.beat_age_s + self._roster.round_trip_s > self._settings.gap_s_max
        if (is_late or will_be_late or self._standing.state in UNSEEN) and self._roster.can_beat:
            self.peer_heartbeats.send(is_late=is_late)

    def _renew_session(self, peer: Registration) -> bool:
        """Handle a peer heartbeat, and return whether this broker lists its sender."""
        self._roster.liveness.note_heard(peer.node_id, self._loop.time())
        return any(broker.incarnation == peer.incarnation for broker in self._roster.serving)

    def _note_dropped(self, peer: Registration, beat: int) -> None:
        """Handle a peer's message that it has dropped this broker, whose last beat was `beat`."""
        if beat < self.own.beat:
            return  # The peer is about to see a newer heartbeat.
        self._standing.note_notice(peer, self._loop.time())
        if self._review is None:
            self._review_notices()

    def _review_notices(self) -> None:
        # The heartbeat loop cannot do this, because it may be waiting for the store.
        self._review = None
        if self._standing.state in (State.DROPPED, State.STRANDED):
            linked = [broker for broker in self.peers if self._roster.is_linked(broker.node_id)]
            self._standing.review_notices(linked, self._loop.time())
            self._review = self._loop.call_later(REVIEW_INTERVAL_S, self._review_notices)

    def _announce(self, former: State, state: State) -> None:
        if state is State.DROPPED:
            logger.warning(
                "a broker that has the order store has dropped this broker: sending all clients "
                "away until a heartbeat succeeds"
            )
            for observe in self.drop_observers:
                observe()
        elif state is State.STRANDED:
            logger.info("the other brokers have lost the order store too: accepting clients")
        elif former is State.DROPPED:
            logger.info("this broker has the order store again, and accepts clients")
        elif state is State.STANDBY and self.own.is_serving:
            logger.warning(
                "another broker can use the blob store, but this one cannot: leaving all "
                "partitions and groups to the other brokers until it can"
            )

    def _next_beat(self, brokers: Sequence[Registration]) -> int:
        """Return the next heartbeat number, allowing for a last write with an unknown outcome."""
        stored = (broker.beat for broker in brokers if broker.incarnation == self.own.incarnation)
        return max(self.own.beat, *stored, 0) + 1

    def note_ended(self, node_id: int) -> None:
        """Record that a broker's process has exited.

        The broker counts as dead until its next heartbeat.
        """
        self._roster.liveness.note_ended(node_id)
        self._replace(self._roster.alive(self._roster.running, is_new=self._standing.state in NEW))

    def _note(self, brokers: Sequence[Registration]) -> None:
        roster = self._roster
        if any(not is_serving for _, is_serving in _stages(brokers) - _stages(roster.registered)):
            self.hurry()
        roster.note(brokers, self._loop.time())
        self.agreed_level.note([*brokers, self.own], roster.liveness.now.readable_s)
        started = [broker for broker in brokers if broker.is_running]
        running = roster.alive(started, is_new=self._standing.state in NEW)
        self._standing.note_running(running)
        self._replace(running)
        self._tell_peers()

    def _replace(self, running: Sequence[Registration]) -> None:
        roster = self._roster
        former_serving = _lives(roster.serving)
        former_peers = _lives(roster.running), self.dropped.registrations
        roster.set_running(running, self._loop.time())
        self.peer_heartbeats.set_peers(running)
        if former_serving != _lives(roster.serving):
            self._preferences.clear()
            fields = {"brokers": self.node_ids}
            logger.info("live brokers: %s", _listed(roster.serving), extra={"fields": fields})
        elif former_peers == (_lives(roster.running), self.dropped.registrations):
            return
        for observe in self.observers:
            observe()

    async def unregister(self, node_id: int) -> None:
        """See `KnownBrokers`."""
        placeholder = Registration.unregistered(node_id, self.own.newest_level)
        self._note(await update_brokers(self._order, lambda old: registered(old, placeholder)))

    # Leaving ------------------------------------------------------------------------------------

    async def leave(self) -> None:
        """Remove this broker's registration. If that fails, the registration eventually expires."""
        self._roster.is_leaving = True
        timeout_s = self._settings.leave_timeout_s + min(self._roster.round_s, STOPPING_SLACK_S_MAX)
        try:
            async with asyncio.timeout(timeout_s):
                await update_brokers(self._order, self._without_own, self._tell_peers)
        except (TimeoutError, Unavailable) as error:
            reason = str(error) or f"the order store did not accept that within {timeout_s:.0f} s"
            logger.warning("cannot remove the registration of this broker: %s", reason)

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

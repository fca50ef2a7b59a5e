"""The state of the simulated cluster during one run."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import Enum
from functools import partial

from tidings.inputs.topic_configs import KAFKA_DEFAULTS, TopicConfig
from tidings.kafka.broker import Broker
from tidings.kafka.state.encoded_topics import EncodedTopics
from tidings.trouble.cluster.commit_activity import CommitActivity
from tidings.trouble.cluster.epochs import LeaderEpochs
from tidings.trouble.cluster.instances import Instances
from tidings.trouble.cluster.libraries import Libraries
from tidings.trouble.cluster.members import (
    ConsumerGroup,
    Members,
    Subscriber,
    expire_clients,
)
from tidings.trouble.cluster.moments import Moments
from tidings.trouble.cluster.nodes import ThreeNodes
from tidings.trouble.cluster.outages import Outages
from tidings.trouble.cluster.redeliveries import Redeliveries
from tidings.trouble.cluster.rejoins import Rejoins
from tidings.trouble.cluster.scope import Scope
from tidings.trouble.cluster.second_member import CLIENT_ID, SecondMember
from tidings.trouble.cluster.topic_requests import TopicRequests
from tidings.trouble.history import Event, Recorder, What
from tidings.types import TopicPartition


class Interruption(Enum):
    """A fault that affects a process of the application."""

    KILL = "kill"
    """SIGKILL, which simulates a machine failure."""
    STOP = "stop"
    """SIGTERM, as during a deployment."""
    ROLL = "roll"
    """SIGTERM for one instance after the other."""
    PAUSE = "pause"
    """SIGSTOP until another instance has taken over, as during a long garbage collection."""


Interrupt = Callable[[Interruption, int], None]
"""Interrupts an instance. It runs in the broker's thread, so it must not block."""


class Cluster:
    """The cluster state that trouble reads and modifies."""

    broker: Broker
    """The current broker. It is updated with each request, because a restart replaces it."""

    def __init__(self, scope: Scope, disconnect_node: Callable[[int], None]) -> None:
        self.scope = scope
        self.is_suspended = False
        """Whether all requests are exempt for now."""
        self.disconnect_node = disconnect_node
        """Closes all connections to a port."""
        self.nodes = ThreeNodes()
        self.epochs = LeaderEpochs()
        self.libraries = Libraries(triggers_known_bugs=scope.triggers_known_bugs)
        self.topic_requests = TopicRequests()
        self.members = Members()
        self.rejoins = Rejoins()
        self.moments = Moments()
        self.recorder: Recorder | None = None
        self.outages = Outages()
        self.instances = Instances(1)
        self.interrupt: Interrupt | None = None
        """Interrupts an instance; None unless a supervisor can restart the application."""
        self.has_relays = False
        self.relayed_count = 0
        """The number of moments at all relays."""
        self.commits = CommitActivity()
        self.redeliveries = Redeliveries(self.commits)
        self.announce: Callable[[str], None] | None = None
        """Writes an event to the application's log."""
        self._pending_interruptions = 0
        self._delayed_requests = 0
        self.ports_with_exemptions: set[int] = set()
        """Nodes that have served exempt requests, and therefore must not restart."""
        self.ports_down: set[int] = set()
        """Restarting nodes, which drop the next write that expects a response."""
        self.second_members: dict[str, SecondMember] = {}
        """The active second members, by group id."""
        self._tasks: set[asyncio.Task[None]] = set()

    def config_of(self, topic: str) -> TopicConfig:
        """Return a topic's effective config; Kafka's defaults if the topic does not exist."""
        stored = self.broker.log.state.topics.get(topic)
        return KAFKA_DEFAULTS if stored is None else self.broker.log.config_of(stored)

    def elect_leader(self, partition: TopicPartition, *, moves: bool = True) -> None:
        """Start a new leader epoch, on the next node if `moves` is true."""
        self.epochs.elect(self.broker.log.state, partition)
        if moves:
            self.nodes.move(partition)
            # This cache contains the leaders.
            self.broker.encoded_topics = EncodedTopics()

    def is_application(self, instance: int) -> bool:
        """Whether a request comes from the application, rather than from a command around it."""
        return instance < self.instances.count and not self.is_suspended

    def exempts_group(self, group_id: str) -> bool:
        """Whether a group is exempt, either by its name or because it reads only exempt topics."""
        subscriber = self.members.subscribers.get(group_id)
        topics = subscriber.topics if subscriber else ()
        return self.scope.exempts_group(group_id) or (
            bool(topics) and all(map(self.scope.exempts_topic, topics))
        )

    def groups(self) -> Iterator[tuple[str, Subscriber, ConsumerGroup]]:
        """Yield the non-empty groups that are not exempt and have no exempt member."""
        for group_id, subscriber, group in self.members.active(self.broker):
            if not self.exempts_group(group_id) and not any(
                self.scope.exempts_client(member.client_id) for member in group.members
            ):
                yield group_id, subscriber, group

    def add_second_member(
        self, group_id: str, *, sorts_first: bool, stays: bool = True
    ) -> SecondMember:
        """Start a background task in which a second member joins a group and leaves it again."""
        subscriber = self.members.subscribers[group_id]
        member = SecondMember(self.broker, group_id, subscriber, sorts_first=sorts_first)
        self.second_members[group_id] = member

        def finish(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            del self.second_members[group_id]

        # The visit outlives the request that starts it; `close` cancels it.
        task = asyncio.get_running_loop().create_task(
            member.run(self._note_membership, stays=stays)
        )
        self._tasks.add(task)
        task.add_done_callback(finish)
        return member

    def begin_supervision(
        self,
        interrupt: Interrupt | None,
        announce: Callable[[str], None] | None,
        *,
        may_commit_early: bool,
    ) -> None:
        """Let trouble interrupt the application's processes, and write events to their log."""
        self.interrupt, self.announce = interrupt, announce
        self.commits.may_be_early = may_commit_early

    def end_supervision(self) -> None:
        """Leave the processes and their log alone from now on."""
        self.interrupt = self.announce = None

    def interrupt_now(self, how: Interruption, instance: int) -> None:
        """Interrupt an instance, unless the run is about to end."""
        if self.interrupt is not None:
            self.interrupt(how, instance)

    def interrupt_later(self, delay_s: float, how: Interruption, instance: int) -> None:
        """Interrupt an instance after a delay."""

        def add_pending(count: int) -> None:
            self._pending_interruptions += count
            if self.recorder is not None:
                # Otherwise the application would spend most of the delay waiting for commits.
                self.recorder.commit_checks.is_enabled = not self._pending_interruptions

        def interrupt() -> None:
            self.interrupt_now(how, instance)
            add_pending(-1)

        add_pending(1)
        asyncio.get_running_loop().call_later(delay_s, interrupt)

    async def expire(self, instance: int) -> None:
        """Time out the group members and open transactions of an instance."""
        expired = await expire_clients(self.broker, partial(self.instances.may_own, instance))
        if self.recorder is not None:
            self.recorder.note_expired(expired)

    @contextmanager
    def busy(self) -> Iterator[None]:
        """Mark a delay during which the application does not count as idle."""
        self._delayed_requests += 1
        try:
            yield
        finally:
            self._delayed_requests -= 1

    @property
    def is_busy(self) -> bool:
        """Whether an event is still in progress. Any thread may read this."""
        is_waiting = bool(self._pending_interruptions or self._delayed_requests)
        is_waiting |= self.redeliveries.is_holding_back
        return is_waiting or bool(self.second_members) or self.outages.is_in_progress

    def close(self) -> None:
        """Cancel the tasks of all second members."""
        for task in self._tasks:
            task.cancel()

    def _note_membership(self, what: What, group_id: str, member_id: str) -> None:
        if self.recorder is not None:
            now = self.recorder.now()
            event = Event(at=now, what=what, client=CLIENT_ID, group=group_id, member=member_id)
            self.recorder.note(event)

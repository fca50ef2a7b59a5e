"""Tracks what each instance of the application reads, and its group members and transactions."""

import asyncio
from collections.abc import Collection
from contextlib import suppress
from weakref import WeakSet

from tidings.core.state import State
from tidings.kafka.broker import Turn
from tidings.trouble.wire import fetches
from tidings.trouble.wire.messages import ClientRequest, requested
from tidings.types import TopicPartition

OWNERS_MAX = 10_000
"""The maximum number of tracked member ids and transactional ids."""

START_DELAY_MAX_S = 10.0
"""How long the first instance that joins a group waits for the others."""

_JOIN_APIS = ("join_group", "consumer_group_heartbeat", "share_group_heartbeat")


class Instances:
    """The application's processes, numbered from 0, as the broker sees them."""

    def __init__(self, count: int) -> None:
        self.count = count
        self.names: dict[int, str] = {}
        """The name of each instance, if the application has several services."""
        self.connected: set[int] = set()
        """The instances whose current process has connected to the broker. If there is no source
        topic, a connection to a relay counts too."""
        self.working: set[int] = set()
        """The instances whose current process has received or written records."""
        self.sources: Collection[str] = ()
        self.sinks: Collection[str] = ()
        self.working_connections: WeakSet[Turn] = WeakSet()
        """The connections that have read one of the `sources`, or written to one of the `sinks`."""
        # The instances whose current process has fetched a partition, for all that were fetched.
        self._readers: dict[TopicPartition, set[int]] = {}
        self._read_by_others: set[str] = set()
        self._owners: dict[str, int] = {}
        self._joining: set[int] = set()
        self._all_joining = asyncio.Event()

    def note_request(self, instance: int, request: ClientRequest, state: State) -> None:
        """Note the ids that an instance uses, and the partitions that it reads."""
        self.connected.add(instance)
        if request.module == "produce":
            self.working.add(instance)
        for partition in fetches.partitions_read(state, request):
            self._readers.setdefault(partition, set()).add(instance)
        for name in ("member_id", "transactional_id"):
            if (id_ := getattr(request.body, name, "")) and len(self._owners) < OWNERS_MAX:
                self._owners[id_] = instance

    def note_connection(self, turn: Turn, request: ClientRequest, state: State) -> None:
        """Add a connection to `working_connections` if its request qualifies it."""
        if request.module == "produce":
            partitions, topics = [name for name, _ in requested(state, request)], self.sinks
        else:
            partitions, topics = fetches.partitions_read(state, request), self.sources
        if any(partition.topic in topics for partition in partitions):
            self.working_connections.add(turn)

    def note_outside_request(self, request: ClientRequest, state: State) -> None:
        """Note the topics that a client outside the application reads."""
        self._read_by_others.update(name.topic for name in fetches.partitions_read(state, request))

    def is_stage_ready(self, topic: str) -> bool:
        """Whether a topic has a reader: the application, or a dependency such as Kafka Connect."""
        is_own = any(name.topic == topic for name in self._readers.copy())
        return self.is_reading(topic) if is_own else topic in self._read_by_others

    def note_exit(self, instance: int) -> None:
        """Forget the requests of an instance's process."""
        for instances in (self.connected, self.working, *self._readers.values()):
            instances.discard(instance)

    def is_reading(self, topic: str) -> bool:
        """Whether a topic has been fetched, and no partition has lost its reader. Thread-safe."""
        readers = [entry for name, entry in self._readers.copy().items() if name.topic == topic]
        return bool(readers) and all(readers)

    def has_reader(self, partition: TopicPartition) -> bool:
        """Whether a current process has fetched a partition. Thread-safe."""
        return bool(self._readers.get(partition))

    def has_fetched(self, instance: int) -> bool:
        """Whether an instance's current process has sent a fetch. Thread-safe."""
        return any(instance in readers for readers in self._readers.copy().values())

    def topics_of(self, instance: int) -> set[str]:
        """Return the topics that an instance's current process has fetched. Thread-safe."""
        return {name.topic for name, readers in self._readers.copy().items() if instance in readers}

    def may_own(self, instance: int, id_: str) -> bool:
        """Whether a member id or transactional id belongs to an instance, or has no known owner."""
        return self._owners.get(id_, instance) == instance

    def start_alone(self) -> None:
        """Let the first instance join its group without waiting for the others."""
        self._all_joining.set()

    def expect_no_join(self, instance: int) -> None:
        """Let the other instances join their groups without waiting for this instance."""
        self._joining.add(instance)

    async def start_together(self, instance: int, request: ClientRequest) -> None:
        """Delay the first joins until all instances join, so that the instances share the work.

        Kafka's `group.initial.rebalance.delay.ms` has the same purpose.
        """
        # One of several services may read without a group, and so never join.
        has_no_group = request.module == "fetch" and bool(self.names)
        if not (request.module in _JOIN_APIS or has_no_group) or self._all_joining.is_set():
            return
        self._joining.add(instance)
        if len(self._joining) < self.count:
            if has_no_group:
                return
            with suppress(TimeoutError):
                async with asyncio.timeout(START_DELAY_MAX_S):
                    await self._all_joining.wait()
        self._all_joining.set()

"""Several coordinators of one simulated group, which can disagree about its owner.

Each coordinator has its own view of the journal and of the preferred broker. Both views lag, either
briefly or for as long as the process is paused. A consumer asks a random broker for the
coordinator, and uses that one until it is redirected.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence

from tests.support.kafka.groups_log import State, StoredGroup
from tests.support.kafka.simulated_group import GroupSimulation, LostError, UnsettledLog
from tidings.core.entry import ANY_VERSION
from tidings.core.membership.messages import GroupError
from tidings.kafka.groups.group_coordinator import GroupCoordinator
from tidings.testing.clock import SimClock
from tidings.types import Offset, TopicPartition

BROKERS = 3
LAG_S_MAX = 2.0
"""The maximum lag of a running broker."""

PAUSE_S_MAX = 40.0
"""The maximum lag of a partitioned or paused broker."""

PAUSE_PROBABILITY = 0.2

REDIRECT_ERRORS = (GroupError.NOT_COORDINATOR, GroupError.COORDINATOR_NOT_AVAILABLE)


class Fold:
    """One broker's possibly stale view of the journal; implements `GroupLog`."""

    def __init__(self, shared: UnsettledLog, rng: random.Random) -> None:
        self._shared = shared
        self._rng = rng
        self.state = State()

    def catch_up(self) -> None:
        """Fold all entries."""
        self.state = State(
            {
                name: StoredGroup(dict(group.committed), group.version, group.document)
                for name, group in self._shared.state.groups.items()
            }
        )

    def ids_of(self, names: Iterable[TopicPartition]) -> dict[str, bytes]:
        return {name.topic: b"" for name in names}

    async def barrier(self) -> None:
        await asyncio.sleep(self._rng.uniform(0, 0.05))
        self.catch_up()

    async def save_group(
        self, group: str, version: int, document: bytes, *, is_amendment: bool = False, **_: object
    ) -> int:
        saved_version = await self._shared.save_group(
            group, version, document, is_amendment=is_amendment
        )
        self.catch_up()
        return saved_version

    async def commit_offsets(
        self,
        group: str,
        offsets: Mapping[TopicPartition, Offset],
        *,
        may_move_back: bool = False,
        details: Mapping[TopicPartition, tuple[int, str]] | None = None,
        version: int = ANY_VERSION,
        transaction: None = None,
        topic_ids: Mapping[str, bytes] | None = None,
        retention_ms: int = 0,
    ) -> None:
        del topic_ids, retention_ms
        assert transaction is None, "transactions are tested on a real log"
        await asyncio.sleep(self._rng.uniform(0, 0.2))
        await self._shared.commit_offsets(
            group, offsets, may_move_back=may_move_back, details=details, version=version
        )
        self.catch_up()

    async def delete_offsets(
        self,
        group: str,
        partitions: Sequence[TopicPartition],
        *,
        version: int = ANY_VERSION,
        topic_ids: Mapping[str, bytes] | None = None,
    ) -> None:
        del topic_ids
        await self._shared.delete_offsets(group, partitions, version=version)
        self.catch_up()

    async def delete_group(self, group: str, *, version: int = ANY_VERSION) -> bool:
        existed = await self._shared.delete_group(group, version=version)
        self.catch_up()
        return existed


class Broker:
    """A broker and its view of the preferred coordinator."""

    def __init__(self, world: Coordinators, number: int) -> None:
        self._rng = random.Random(f"{world.seed}/broker {number}")
        self._number = number
        self._world = world
        self.fold = Fold(world.log, self._rng)
        # The broker that this one believes to be the coordinator.
        self.preferred = 0
        self.coordinator = GroupCoordinator(
            self.fold,
            SimClock(asyncio.get_running_loop().time),
            self._rng,
            is_own=lambda _: self.preferred == self._number,
        )

    async def run(self) -> None:
        """Run the coordinator, and periodically update its view."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.coordinator.run())
            while True:
                is_paused = self._rng.random() < PAUSE_PROBABILITY
                await asyncio.sleep(self._rng.uniform(0, PAUSE_S_MAX if is_paused else LAG_S_MAX))
                self.fold.catch_up()
                if self.preferred != self._world.preferred:
                    self._world.observations.count("moved late" if is_paused else "moved")
                    self.preferred = self._world.preferred
                    self.coordinator.refresh_ownership()


def _task_name() -> str:
    task = asyncio.current_task()
    assert task is not None
    return task.get_name()


class Coordinators(GroupSimulation):
    """A simulation with several brokers, of which one is the preferred coordinator."""

    def __init__(self, seed: str) -> None:
        super().__init__(seed)
        self.seed = seed
        self.preferred = 0
        self.brokers = [Broker(self, number) for number in range(BROKERS)]
        self._rng = random.Random(f"{seed}/whims")
        # Each consumer's cached coordinator, by task name, kept until a redirect or a timeout.
        self._discovered: dict[str, GroupCoordinator] = {}

    def find_coordinator(self) -> GroupCoordinator:
        """Return the coordinator that this consumer last discovered."""
        name = _task_name()
        if name not in self._discovered:
            bootstrap_broker = self._rng.choice(self.brokers)
            self._discovered[name] = self.brokers[bootstrap_broker.preferred].coordinator
        return self._discovered[name]

    async def call[T](self, request: Callable[[GroupCoordinator], Awaitable[T]]) -> T:
        try:
            response = await super().call(request)
        except LostError:
            self._discovered.pop(_task_name(), None)
            raise
        if getattr(response, "error", response) in REDIRECT_ERRORS:
            self._discovered.pop(_task_name(), None)
        return response

    async def run(self, lifetimes_s: list[float]) -> None:
        """Change the preferred broker after each of these intervals."""
        async with asyncio.TaskGroup() as tasks:
            for broker in self.brokers:
                tasks.create_task(broker.run())
            for lifetime_s in lifetimes_s:
                await asyncio.sleep(lifetime_s)
                self.preferred = self._rng.randrange(BROKERS)

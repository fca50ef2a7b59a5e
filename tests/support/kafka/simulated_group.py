"""Simulated consumers and their coordinator, on an unreliable network and journal.

One seed determines the run, which uses virtual time. Ownership is recorded per generation, so two
owners of a partition are detected even if they never overlap in time.
"""

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from tests.support.kafka.groups_log import GroupsLog, StoredGroup
from tidings.core.membership.document import MemberProtocol, decode_group
from tidings.core.membership.messages import (
    Claim,
    GroupError,
    JoinAnswer,
    JoinRequest,
    SyncRequest,
)
from tidings.errors import Fenced, Indeterminate, Unavailable
from tidings.kafka.groups.group_coordinator import GroupCoordinator
from tidings.testing.clock import SimClock
from tidings.types import Offset, TopicPartition

GROUP = "g"
PARTITIONS = [TopicPartition("t", number) for number in range(6)]
SESSION_MS = 6_000
REBALANCE_MS = 10_000
HEARTBEAT_S = 1.0
REQUEST_S_MAX = 15.0
"""The consumers' request timeout."""


class LostError(Exception):
    """A request or its response was lost or timed out."""


class UnsettledLog(GroupsLog):
    """A log whose saves are slow, can fail, and can apply after their coordinator has died."""

    def __init__(self, rng: random.Random) -> None:
        super().__init__()
        self._rng = rng
        # The percentage of saves that fail.
        self.failures_percent = 0

    async def save_group(
        self, group: str, version: int, document: bytes, *, is_amendment: bool = False, **_: object
    ) -> int:
        roll = self._rng.randrange(100)
        if roll < self.failures_percent // 2:
            raise Unavailable("a full disk")
        if is_amendment:
            document = self.state.groups[group].document + document
        loop = asyncio.get_running_loop()
        applied: asyncio.Future[bool] = loop.create_future()
        loop.call_later(
            self._rng.uniform(0, 0.2), self._apply_save, group, version, document, applied
        )
        if roll < self.failures_percent:
            raise Indeterminate("no answer")
        if not await applied:
            raise Fenced("another coordinator saved this group")
        return version

    def _apply_save(
        self, group: str, version: int, document: bytes, applied: asyncio.Future[bool]
    ) -> None:
        stored = self.state.groups.setdefault(group, StoredGroup())
        is_next_version = version == stored.version + 1
        if is_next_version:
            before = decode_group(stored.document) if stored.document else None
            after = decode_group(document)
            assert before is None or after.generation >= before.generation, (
                "M2: the generation decreased"
            )
            stored.version, stored.document = version, document
        if not applied.done():
            applied.set_result(is_next_version)


@dataclass
class Observations:
    """The partition owners and event counts of a run."""

    owners: dict[tuple[int, TopicPartition], str] = field(default_factory=dict)
    counts: dict[str, int] = field(default_factory=dict)

    def count(self, event: str) -> None:
        self.counts[event] = self.counts.get(event, 0) + 1

    def record_ownership(
        self, member: str, generation: int, partitions: list[TopicPartition]
    ) -> None:
        for name in partitions:
            owner = self.owners.setdefault((generation, name), member)
            assert owner == member, f"{owner} and {member} own {name} in generation {generation}"


class GroupSimulation:
    """A simulation of one coordinator that restarts, with its network and log."""

    def __init__(self, seed: str) -> None:
        self.network = random.Random(f"{seed}/network")
        self.log = UnsettledLog(random.Random(f"{seed}/journal"))
        self.observations = Observations()
        # The percentage of lost responses, and the message latency.
        self.loss_percent = 0
        self.latency_s_max = 0.01
        self._ids = random.Random(f"{seed}/ids")
        self._coordinator: GroupCoordinator | None = None

    async def run(self, lifetimes_s: list[float]) -> None:
        """Restart the coordinator after each of these durations, then leave it running."""
        for lifetime_s in [*lifetimes_s, 1e9]:
            clock = SimClock(asyncio.get_running_loop().time)
            self._coordinator = GroupCoordinator(self.log, clock, self._ids)
            try:
                async with asyncio.timeout(lifetime_s):
                    await self._coordinator.run()
            except TimeoutError:
                self.observations.count("restart")
            self._coordinator = None
            await asyncio.sleep(self.network.uniform(0, 3))

    def find_coordinator(self) -> GroupCoordinator | None:
        """Return the coordinator, or None while it is down."""
        return self._coordinator

    async def call[T](self, request: Callable[[GroupCoordinator], Awaitable[T]]) -> T:
        """Send a request over the network; raise `LostError` if no response arrives."""
        try:
            async with asyncio.timeout(REQUEST_S_MAX):
                await self._network_delay()
                coordinator = self.find_coordinator()
                if coordinator is None:
                    raise LostError
                response = await request(coordinator)
                await self._network_delay()
        except TimeoutError:
            self.observations.count("time-out")
            raise LostError from None
        if self.network.randrange(100) < self.loss_percent:
            self.observations.count("lost answer")
            raise LostError
        return response

    async def _network_delay(self) -> None:
        await asyncio.sleep(self.network.uniform(0, self.latency_s_max))

    def stored_generation(self) -> int:
        return decode_group(self.log.state.groups[GROUP].document).generation


class Consumer:
    """A model consumer that joins, assigns partitions as leader, heartbeats and commits."""

    def __init__(self, world: GroupSimulation, name: str, instance_id: str | None = None) -> None:
        self.name = name
        self._world = world
        self._rng = random.Random(f"{world.observations.counts}/{name}")
        self._instance_id = instance_id
        self._member_id = ""
        # The generation and the assigned partitions; None without an assignment.
        self.owned: tuple[int, list[TopicPartition]] | None = None

    @property
    def _claim(self) -> Claim:
        return Claim(self._member_id, self._instance_id)

    @property
    def _identity(self) -> str:
        return self._instance_id or self._member_id

    async def run(self) -> None:
        """Run until cancelled, or until another member takes its instance id."""
        while True:
            try:
                error = await self._rejoin()
                if error is GroupError.NONE:
                    error = await self._stay_in_group()
            except LostError:
                error = GroupError.COORDINATOR_NOT_AVAILABLE
            finally:
                self.owned = None
            self._world.observations.count(error.name)
            if error is GroupError.FENCED_INSTANCE_ID:
                return
            if error is GroupError.UNKNOWN_MEMBER_ID:
                self._member_id = ""
            if error is not GroupError.MEMBER_ID_REQUIRED:
                await asyncio.sleep(self._rng.uniform(0, 0.3))

    async def _rejoin(self) -> GroupError:
        join_response = await self._world.call(
            lambda broker: broker.join(GROUP, self._request(broker))
        )
        if join_response.error is GroupError.MEMBER_ID_REQUIRED:
            self._member_id = join_response.member_id
        if join_response.error is not GroupError.NONE:
            return join_response.error
        self._member_id = join_response.member_id
        sync = SyncRequest(
            claim=self._claim,
            generation=join_response.generation,
            protocol_type=join_response.protocol_type,
            protocol=join_response.protocol,
            assignments=self._assign(join_response),
        )
        response = await self._world.call(lambda broker: broker.sync(GROUP, sync))
        if response.error is GroupError.NONE:
            partitions = [PARTITIONS[number] for number in response.assignment]
            self.owned = join_response.generation, partitions
            self._world.observations.record_ownership(
                self._identity, join_response.generation, partitions
            )
            self._world.observations.count("assigned")
        return response.error

    def _request(self, broker: GroupCoordinator) -> JoinRequest:
        return JoinRequest(
            member_id=self._member_id,
            new_member_id=broker.new_member_id(self.name),
            instance_id=self._instance_id,
            session_timeout_ms=SESSION_MS,
            rebalance_timeout_ms=REBALANCE_MS,
            protocol_type="consumer",
            protocols=(MemberProtocol("any", b""),),
        )

    def _assign(self, join_response: JoinAnswer) -> tuple[tuple[str, bytes], ...]:
        """Assign the partitions randomly, so that every assignment differs."""
        if join_response.leader != self._member_id or join_response.skip_assignment:
            return ()
        assignments: dict[str, list[int]] = {
            member.member_id: [] for member in join_response.members
        }
        for number in range(len(PARTITIONS)):
            assignments[self._rng.choice(list(assignments))].append(number)
        return tuple((name, bytes(numbers)) for name, numbers in assignments.items())

    async def _stay_in_group(self) -> GroupError:
        assert self.owned is not None, "the consumer has no assignment"
        generation, partitions = self.owned
        while True:
            await asyncio.sleep(self._rng.uniform(0.5, 1.5) * HEARTBEAT_S)
            try:
                error = await self._heartbeat_or_commit(generation, partitions)
            except LostError:
                continue
            if error is not GroupError.NONE:
                return error

    async def _heartbeat_or_commit(
        self, generation: int, partitions: list[TopicPartition]
    ) -> GroupError:
        if partitions and self._rng.random() < 0.5:
            offsets = {name: Offset(generation) for name in partitions}
            return await self._world.call(lambda broker: self._commit(broker, generation, offsets))
        claim = self._claim
        return await self._world.call(lambda broker: broker.heartbeat(GROUP, claim, generation))

    async def _commit(
        self, broker: GroupCoordinator, generation: int, offsets: Mapping[TopicPartition, Offset]
    ) -> GroupError:
        newest = max(generation for generation, _ in self._world.observations.owners)
        error = await broker.commit(GROUP, self._claim, generation, offsets, {})
        if error is GroupError.NONE:
            assert newest == generation, f"committed in {generation} when {newest} had owners"
            self._world.observations.count("commit")
        return error


@asynccontextmanager
async def running(consumer: Consumer) -> AsyncIterator[asyncio.Task[None]]:
    """Run a consumer. Leaving the block kills it."""
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(consumer.run(), name=consumer.name)
        yield task
        task.cancel()

"""A member of a share group that calls a single broker directly, and dies, freezes or is slow."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from random import Random
from typing import Final, NamedTuple

from kio.schema.errors import ErrorCode

from tidings.core.membership.messages import JOINS, ConsumerHeartbeat, GroupError
from tidings.core.sharing import Acknowledgement, AcknowledgeType, Acquired
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker
from tidings.kafka.groups.share_delivery import FetchLimits
from tidings.kafka.groups.share_sessions import SessionKey, ShareSession
from tidings.protocol.security.principal import Client
from tidings.simulator.brokers.single_broker import NoResponse, SingleBrokerWorld
from tidings.simulator.judges.lock_judge import LockJudge
from tidings.simulator.judges.queue_judge import QueueJudge
from tidings.topics.share_documents import PARTS

SESSION_S: Final = 45.0
HEARTBEAT_S: Final = 5.0

SLOW_S_MAX: Final = 100.0
"""The longest job, and the longest time for which a member freezes and then continues."""

RETRY_S: Final = 0.5


class Workplace(NamedTuple):
    """What the members of a run have in common."""

    world: SingleBrokerWorld
    name: str
    """Of the group, and of its topic."""
    lock_s: float
    mishap_share: float
    """The probability per delivery that something happens to its member, while faults last."""
    outcomes: QueueJudge
    locks: LockJudge


class QueueWorker:
    """A share consumer that is replaced by a new member whenever it dies."""

    def __init__(self, place: Workplace, number: int) -> None:
        self._place = place
        self._world = place.world
        self._number = number
        self._rng = Random(f"{place.world.plan.seed}/member {number}")
        self._begin()

    def _begin(self) -> None:
        self._member_id = f"m{self._number}-{self._rng.getrandbits(32):08x}"
        self._client = Client("127.0.0.1")
        self._epoch = JOINS
        self._is_frozen = False
        self._held: dict[int, None] = {}
        self._until_s = 0.0

    async def run(self) -> None:
        """Read and acknowledge until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._keep_beating())
            while True:
                await asyncio.sleep(self._rng.uniform(0, 4 * self._world.plan.latency_s))
                try:
                    await self._work()
                except NoResponse:
                    await asyncio.sleep(self._rng.uniform(0, RETRY_S))

    async def _work(self) -> None:
        if self._epoch == JOINS:
            raise NoResponse
        await self._read()
        if (
            self._held
            and not self._world.is_healed
            and self._rng.random() < self._place.mishap_share
        ):
            await self._have_mishap()
        await self._acknowledge()

    async def _have_mishap(self) -> None:
        mishap = self._rng.choice(("dies", "hangs", "freezes", "is slow", "fetches ahead"))
        self._world.trace.count(f"member {mishap}")
        self._world.trace.add(self._member_id, mishap)
        if mishap == "dies":
            client = self._client
            self._place.locks.lets_go(self._member_id, self._held)
            self._begin()

            async def disconnect(broker: Broker) -> None:
                broker.sharing.keeper.note_departure(client)

            await self._world.execute(disconnect)
        elif mishap == "hangs":
            # Its connection stays open.
            self._begin()
        elif mishap == "fetches ahead":
            await self._read()
        else:
            self._is_frozen = mishap == "freezes"
            await asyncio.sleep(self._rng.uniform(0, SLOW_S_MAX))
            self._is_frozen = False

    async def _keep_beating(self) -> None:
        while True:
            if not self._is_frozen:
                with suppress(NoResponse):
                    await self._beat()
            await asyncio.sleep(RETRY_S if self._epoch == JOINS else HEARTBEAT_S)

    async def _beat(self) -> None:
        request = ConsumerHeartbeat(
            member_id=self._member_id,
            epoch=self._epoch,
            session_timeout_ms=int(1000 * SESSION_S),
            topics=(self._place.name,),
        )

        async def beat(broker: Broker) -> tuple[GroupError, int]:
            try:
                answer = await broker.coordinator.share_heartbeat(self._place.name, request)
            except TidingsError:
                return GroupError.COORDINATOR_NOT_AVAILABLE, 0
            return answer.error, answer.epoch

        asked_s = asyncio.get_running_loop().time()
        error, epoch = await self._world.execute(beat)
        if request.member_id != self._member_id:
            return
        if error is GroupError.NONE:
            self._epoch = epoch
            self._place.locks.beats(self._member_id, asked_s + SESSION_S)
        elif error is not GroupError.COORDINATOR_NOT_AVAILABLE:
            self._epoch = JOINS

    async def _read(self) -> None:
        place, loop = self._place, asyncio.get_running_loop()
        key, before = SessionKey(place.name, self._member_id), place.outcomes.accepted_count
        limits = FetchLimits(self._rng.randint(1, 10), 10_000, wait_ms=500, is_strict=False)

        async def fetch(broker: Broker) -> Sequence[Acquired]:
            keeper = broker.sharing.keeper
            if (session := keeper.sessions.get(key)) is None:
                opened = await keeper.begin(key, self._client)
                assert isinstance(opened, ShareSession), opened
                session, self._held = opened, {}
            topic_id = broker.log.state.topics[place.name].topic_id
            session.partitions[topic_id, 0] = None
            fetched = await broker.sharing.delivery.fetch(session, [*session.partitions], limits)
            return [span for share in fetched.values() for span in share.acquired]

        asked_s, life = loop.time(), self._world.node.life_count
        try:
            acquired = await self._world.execute(fetch)
        except NoResponse:
            place.outcomes.lost_response([0])
            raise
        if acquired:
            self._held |= dict.fromkeys(place.outcomes.handed(key.member_id, 0, acquired, before))
            place.locks.handed(key.member_id, acquired, life, asked_s)
            self._until_s = loop.time() + place.lock_s

    async def _acknowledge(self) -> None:
        """Accept, release or reject the held records, and retry if the response is lost."""
        place, world, offsets = self._place, self._world, sorted(self._held)
        accepts = world.is_healed or self._rng.random() < 0.6
        failure = self._rng.choice((*[AcknowledgeType.RELEASE] * 3, AcknowledgeType.REJECT))
        verdict = AcknowledgeType.ACCEPT if accepts else failure
        if verdict is AcknowledgeType.REJECT:
            place.outcomes.rejects(0, offsets)
        key = SessionKey(place.name, self._member_id)
        is_late = asyncio.get_running_loop().time() > self._until_s
        place.locks.lets_go(key.member_id, offsets)

        async def acknowledge(broker: Broker) -> ErrorCode:
            if broker.log.state.shared.size_of(PARTS):
                world.trace.count("share partition in parts")
            name = broker.log.state.topics[place.name].topic_id, 0
            batches = [Acknowledgement(offset, offset, [verdict]) for offset in offsets]
            return (await broker.sharing.acknowledge(key, {name: batches}))[name]

        while offsets:
            if accepts:
                place.outcomes.tries(0, offsets)
            # A client that times out retries on another connection.
            life, timeout_s = world.node.life_count, self._rng.choice((world.plan.latency_s, 60.0))
            try:
                async with asyncio.timeout(timeout_s):
                    code = await world.execute(acknowledge)
            except TimeoutError:
                world.trace.count("asked again")
                continue
            self._held = {}
            if code is ErrorCode.kafka_storage_error:
                world.trace.count("acknowledgement not stored")
                if world.storage.order.is_full:
                    place.locks.finds_store_full(life)
            elif accepts and code is ErrorCode.none:
                place.outcomes.accepted(key.member_id, 0, offsets, is_late=is_late)
            elif accepts and code in (ErrorCode.invalid_record_state, ErrorCode.invalid_request):
                place.outcomes.refused(0, offsets)
            return

"""A member of a simulated consumer group, which joins, reads its partitions and commits.

If the outcome of a commit is unknown, the consumer rejoins as a new member: the commit may still
arrive, and only a new generation is guaranteed to fence it.
"""

import asyncio
import contextlib
from random import Random
from typing import TYPE_CHECKING, Final

from kio.schema.errors import ErrorCode

from tidings.challenge.workbench.settings import CLIENT_TIMEOUT_S
from tidings.core.membership.subscription import (
    read_assignment,
    write_assignment,
    write_subscription,
)
from tidings.protocol.wire.schema import Entity
from tidings.simulator.brokers.cluster_world import TOPIC, ClusterWorld
from tidings.simulator.clients.kafka_caller import KafkaCaller, NoResponse
from tidings.simulator.clients.kafka_process import fetch
from tidings.simulator.judges.group_judge import GroupJudge

if TYPE_CHECKING:
    from tidings.client.messages import (
        JoinGroupResponse,
        OffsetCommitRequest,
        OffsetCommitRequestPartition,
        OffsetCommitRequestTopic,
        OffsetCommitResponse,
        OffsetFetchRequestGroupTopic,
        SyncGroupRequestAssignment,
    )

GROUP: Final = "readers"

RETRY_S: Final = 0.1

ROUND_S: Final = 0.4
"""The longest pause between two rounds of fetch, heartbeat and commit."""

SLEEP_SHARE: Final = 0.02
"""The fraction of rounds in which a member stalls, often beyond its session timeout."""

COMMIT_AGAIN_SHARE: Final = 0.7
"""The probability that a member commits unchanged offsets again."""

BURST_EVERY: Final = 3
"""About one in this many commits is the last of a burst."""

POLL_S: Final = 1.5
"""The longest pause between an observer's requests."""

OBSERVER_TIMEOUT_S: Final = 10.0
"""An observer's request timeout, which outlasts most pauses of a broker."""

COORDINATOR_SHARE: Final = 0.7
"""The fraction of OffsetFetch requests sent to the coordinator; any broker can serve them."""


class GroupRequestError(Exception):
    """The request was rejected with this error code."""

    def __init__(self, code: ErrorCode) -> None:
        super().__init__(code.name)
        self.code = code


class GroupMember:
    """A consumer that uses the classic protocol, and rejoins whenever it loses its membership."""

    def __init__(self, world: ClusterWorld, judge: GroupJudge, host: str) -> None:
        plan = world.plan
        self.host = host
        self._world = world
        self._judge = judge
        self._rng = Random(f"{plan.seed}/{host}")
        self._session_s = plan.session_ms / 1000
        self._calls = KafkaCaller(plan.client_timeout_s)
        # Fetches use separate connections, as in Kafka's clients. Otherwise a heartbeat would wait
        # for the preceding fetch.
        self._fetches = KafkaCaller(plan.client_timeout_s)
        self._coordinator: str | None = None
        self._member_id = ""
        self._generation = -1
        # The position and the committed offset of each owned partition.
        self._positions: dict[int, int] = {}
        self._committed: dict[int, int] = {}

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            try:
                await self._join()
                await self._consume()
            except NoResponse:
                self._coordinator = None
            except GroupRequestError as away:
                self._world.trace.count(f"sent away: {away.code.name}")
                self._handle_error(away.code)
            await asyncio.sleep(self._rng.uniform(0, RETRY_S))

    def _handle_error(self, code: ErrorCode) -> None:
        match code:
            case ErrorCode.not_coordinator | ErrorCode.coordinator_not_available:
                self._coordinator = None
            case ErrorCode.unknown_member_id:
                self._member_id = ""
            case (
                ErrorCode.rebalance_in_progress
                | ErrorCode.illegal_generation
                | ErrorCode.fenced_member_epoch
                | ErrorCode.stale_member_epoch
            ):
                pass
            case _:
                raise AssertionError(f"{self.host} was refused: {code.name}")

    async def _ask(self, module: str, timeout_s: float = 0, **values: object) -> Entity:
        """Send a request for the group to its coordinator."""
        coordinator = await self._find_coordinator()
        return await self._calls.ask(
            coordinator, module, timeout_s, group_id=GROUP, member_id=self._member_id, **values
        )

    async def _find_coordinator(self) -> str:
        if self._coordinator is None:
            any_broker = self._rng.choice(self._world.node_ids)
            response = await self._calls.ask(any_broker, "find_coordinator", key=GROUP, key_type=0)
            self._coordinator = response.host
        return self._coordinator

    # Joining ------------------------------------------------------------------------------------

    async def _join(self) -> None:
        joined = await self._ask(
            "join_group",
            3 * self._session_s + 1,
            session_timeout=round(1000 * self._session_s),
            rebalance_timeout=round(1000 * self._session_s),
            protocol_type="consumer",
            protocols=[{"name": "any", "metadata": write_subscription([TOPIC])}],
        )
        code = ErrorCode(joined.error_code)
        if code is ErrorCode.member_id_required:
            self._member_id = joined.member_id
            await self._join()
            return
        _check(code)
        self._member_id = joined.member_id
        assignments = self._assign(joined) if joined.leader == joined.member_id else []
        synced = await self._ask(
            "sync_group",
            2 * self._session_s + 1,
            generation_id=joined.generation_id,
            protocol_type="consumer",
            protocol_name="any",
            assignments=assignments,
        )
        _check(ErrorCode(synced.error_code))
        self._generation = joined.generation_id
        owned = [partition for _, partition in read_assignment(synced.assignment) or []]
        self._judge.owns(self._member_id, self._generation, owned)
        self._positions = await self._committed_offsets(owned)
        self._committed = dict(self._positions)

    def _assign(self, place: JoinGroupResponse) -> list[SyncGroupRequestAssignment]:
        """Assign the partitions at random, differently each time."""
        assigned: dict[str, list[int]] = {member.member_id: [] for member in place.members}
        for partition in range(self._world.plan.partition_count):
            assigned[self._rng.choice(list(assigned))].append(partition)
        return [
            {"member_id": name, "assignment": write_assignment({TOPIC: partitions})}
            for name, partitions in assigned.items()
        ]

    async def _committed_offsets(self, partitions: list[int]) -> dict[int, int]:
        host = await self._find_coordinator()
        if self._rng.random() > COORDINATOR_SHARE:
            host = self._rng.choice(self._world.node_ids)
        if not partitions:
            return {}
        return await _committed_offsets(self._calls, self._judge, self._member_id, host, partitions)

    # Reading ------------------------------------------------------------------------------------

    async def _consume(self) -> None:
        """Read and commit until a request is refused, or the outcome of a commit is unknown."""
        while True:
            await asyncio.sleep(self._rng.uniform(0, ROUND_S))
            if not self._world.is_healed and self._rng.random() < SLEEP_SHARE:
                self._world.trace.count("member slept")
                await asyncio.sleep(self._rng.uniform(0, 3 * self._session_s))
            await self._read()
            try:
                await self._beat()
                await self._commit()
            except GroupRequestError as away:
                if away.code not in (
                    ErrorCode.not_coordinator,
                    ErrorCode.coordinator_not_available,
                ):
                    raise
                # The coordinator has moved, but the generation continues.
                self._coordinator = None

    async def _read(self) -> None:
        if not self._positions:
            return
        if self._world.is_healed:
            # A shorter timeout is a fault too, because a broker may read for `READING_S_MAX`.
            self._fetches.timeout_s = CLIENT_TIMEOUT_S
        positions = {str(partition): offset for partition, offset in self._positions.items()}
        async with asyncio.TaskGroup() as tasks:
            beats = tasks.create_task(self._beat_meanwhile())
            try:
                fetched = await fetch(
                    self._fetches, self._rng.choice(self._world.node_ids), positions
                )
            except NoResponse:
                fetched = {}
            finally:
                beats.cancel()
        if not beats.cancelled():
            raise beats.result()
        for key, pairs in fetched.items():
            # A heartbeat may have revoked the partition meanwhile, and even reassigned it.
            if self._positions.get(int(key)) == positions[key]:
                self._positions[int(key)] = pairs[-1][0] + 1

    async def _beat_meanwhile(self) -> GroupRequestError | NoResponse:
        """Send heartbeats during a slow fetch; return the error that ends them."""
        while True:
            await asyncio.sleep(self._session_s / 3)
            try:
                await self._beat()
            except (GroupRequestError, NoResponse) as error:
                return error

    async def _beat(self) -> None:
        try:
            response = await self._ask("heartbeat", generation_id=self._generation)
        except NoResponse:
            self._coordinator = None
            return
        _check(ErrorCode(response.error_code))

    async def _commit(self) -> None:
        if self._positions == self._committed and self._rng.random() > COMMIT_AGAIN_SHARE:
            return
        offsets = dict(self._positions)
        if not offsets:
            return
        newest = self._judge.snapshot()
        self._judge.tries(offsets)
        code = await self._try_to_commit(offsets)
        if code is ErrorCode.coordinator_not_available:
            self._world.trace.count("commit unknown")
            self._member_id = ""
            raise GroupRequestError(ErrorCode.unknown_member_id)
        _check(code)
        self._committed |= offsets
        self._judge.committed(self._member_id, self._generation, offsets, newest)

    async def _try_to_commit(self, offsets: dict[int, int]) -> ErrorCode:
        coordinator = await self._find_coordinator()
        try:
            if sum(offsets.values()) % BURST_EVERY:
                responses = [await self._ask("offset_commit", **self._commit_fields(offsets))]
            else:
                responses = await self._commit_in_burst(coordinator, offsets)
        except NoResponse as error:
            self._coordinator = None
            refused = ErrorCode.not_coordinator
            return ErrorCode.coordinator_not_available if error.was_sent else refused
        codes = [_code_of_commit(response) for response in responses]
        unknown = ErrorCode.coordinator_not_available
        return unknown if unknown in codes else codes[-1]

    async def _commit_in_burst(
        self, coordinator: str, offsets: dict[int, int]
    ) -> list[OffsetCommitResponse]:
        """Commit earlier offsets first, as a client does that commits asynchronously."""
        self._world.trace.count("commit burst")
        halfway = {
            partition: (self._committed[partition] + offset) // 2
            for partition, offset in offsets.items()
        }
        steps = [halfway, *({partition: offset} for partition, offset in halfway.items()), offsets]
        requests: list[OffsetCommitRequest] = [
            {**self._commit_fields(step), "group_id": GROUP, "member_id": self._member_id}
            for step in steps
        ]
        return await self._calls.ask_at_once(coordinator, "offset_commit", requests)

    def _commit_fields(self, offsets: dict[int, int]) -> OffsetCommitRequest:
        partitions: list[OffsetCommitRequestPartition] = [
            {"partition_index": partition, "committed_offset": offset, "committed_metadata": ""}
            for partition, offset in offsets.items()
        ]
        topics: list[OffsetCommitRequestTopic] = [{"name": TOPIC, "partitions": partitions}]
        return {"generation_id_or_member_epoch": self._generation, "topics": topics}


def _code_of_commit(response: OffsetCommitResponse) -> ErrorCode:
    codes = [result.error_code for topic in response.topics for result in topic.partitions]
    assert codes.count(codes[0]) == len(codes), f"a commit had several outcomes: {codes}"
    return ErrorCode(codes[0])


async def observe(world: ClusterWorld, judge: GroupJudge, host: str) -> None:
    """Repeatedly ask one broker for the committed offsets, until cancelled."""
    rng = Random(f"{world.plan.seed}/observer of {host}")
    calls = KafkaCaller(OBSERVER_TIMEOUT_S)
    partitions = list(range(world.plan.partition_count))
    while True:
        await asyncio.sleep(rng.uniform(0, POLL_S))
        with contextlib.suppress(NoResponse, GroupRequestError):
            await _committed_offsets(calls, judge, f"observer of {host}", host, partitions)


async def _committed_offsets(
    calls: KafkaCaller, judge: GroupJudge, caller: str, host: str, partitions: list[int]
) -> dict[int, int]:
    """Fetch committed offsets from a broker, which need not be the coordinator.

    Raises:
        NoResponse, GroupRequestError: The broker did not respond, or returned an error.
    """
    floor = dict(judge.known)
    topics: list[OffsetFetchRequestGroupTopic] = [{"name": TOPIC, "partition_indexes": partitions}]
    response = await calls.ask(host, "offset_fetch", groups=[{"group_id": GROUP, "topics": topics}])
    [group] = getattr(response, "groups", ())
    _check(ErrorCode(group.error_code))
    [topic] = group.topics
    for result in topic.partitions:
        _check(ErrorCode(result.error_code))
    offsets = {
        result.partition_index: max(0, result.committed_offset) for result in topic.partitions
    }
    judge.check_fetched(caller, offsets, floor)
    return offsets


def _check(code: ErrorCode) -> None:
    """Raise an error unless the code means success."""
    if code is not ErrorCode.none:
        raise GroupRequestError(code)

"""A member of a simulated consumer group with server-side assignment (KIP-848).

It reads, commits and fails like a `GroupMember`, but joins and leaves with heartbeats.
"""

import uuid
from random import Random
from typing import TYPE_CHECKING, Final

from kio.schema.errors import ErrorCode

from tidings.simulator.brokers.cluster_world import TOPIC, ClusterWorld
from tidings.simulator.clients.group_member import GroupMember, GroupRequestError
from tidings.simulator.clients.kafka_caller import NoResponse
from tidings.simulator.judges.group_judge import GroupJudge

if TYPE_CHECKING:
    from tidings.client.messages import (
        ConsumerGroupHeartbeatRequestTopicPartition,
        ConsumerGroupHeartbeatResponse,
        StreamsGroupHeartbeatResponse,
    )

_JOINS: Final = 0

SLOW_SHARE: Final = 0.2
"""The probability that a heartbeat delays reporting the partitions that a member has given up."""


def joins(epoch: int) -> bool:
    """Whether a heartbeat with this member epoch is a join request."""
    return epoch == _JOINS


type HeartbeatResult = ConsumerGroupHeartbeatResponse | StreamsGroupHeartbeatResponse


class ConsumerMember(GroupMember):
    """A consumer that uses the KIP-848 protocol, and rejoins whenever it loses its membership."""

    def __init__(self, world: ClusterWorld, judge: GroupJudge, host: str) -> None:
        super().__init__(world, judge, host)
        self._delays = Random(f"{world.plan.seed}/{host}/whims")
        self._new_ids = Random(f"{world.plan.seed}/{host}/ids")
        # Whether the next heartbeat includes all fields, and whether it lists the owned partitions.
        self._sends_all_fields = True
        self._sends_owned = True
        self._topic_id: uuid.UUID | None = None

    async def _join(self) -> None:
        if not self._member_id:
            self._member_id = str(uuid.UUID(int=self._new_ids.getrandbits(128), version=4))
        self._generation = _JOINS
        self._positions, self._committed = {}, {}
        self._sends_all_fields = self._sends_owned = True
        await self._take(await self._heartbeat())

    async def _beat(self) -> None:
        try:
            response = await self._heartbeat()
        except NoResponse:
            self._coordinator = None
            self._sends_all_fields = self._sends_owned = True
            return
        await self._take(response)

    async def _heartbeat(self) -> HeartbeatResult:
        sends_owned = self._sends_owned_now()
        owned: list[ConsumerGroupHeartbeatRequestTopicPartition] = [
            {"topic_id": self._topic_id, "partitions": list(self._positions)}
        ]
        response = await self._ask(
            "consumer_group_heartbeat",
            member_epoch=self._generation,
            rebalance_timeout=round(1000 * self._session_s) if self._sends_all_fields else -1,
            subscribed_topic_names=[TOPIC] if self._sends_all_fields else None,
            topic_partitions=(owned if self._positions else []) if sends_owned else None,
        )
        code = ErrorCode(response.error_code)
        if code is not ErrorCode.none:
            raise GroupRequestError(code)
        self._sends_all_fields = False
        self._sends_owned = self._sends_owned and not sends_owned
        return response

    def _sends_owned_now(self) -> bool:
        """Whether this heartbeat lists the owned partitions. Slow members report them later."""
        is_slow = not joins(self._generation) and self._delays.random() < SLOW_SHARE
        return self._sends_owned and not is_slow

    def _assigned(self, response: HeartbeatResult) -> list[int] | None:
        """Return the member's new assignment, or None if it is unchanged."""
        if (assignment := getattr(response, "assignment", None)) is None:
            return None
        assigned: list[int] = []
        for topic in assignment.topic_partitions:
            self._topic_id = topic.topic_id
            assigned += topic.partitions
        return assigned

    async def _take(self, response: HeartbeatResult) -> None:
        """Stop reading revoked partitions, and begin to read new ones."""
        self._generation = response.member_epoch
        assigned = self._assigned(response)
        if assigned is None:
            return
        self._judge.owns(self._member_id, self._generation, assigned)
        new = [partition for partition in assigned if partition not in self._positions]
        self._positions = {key: at for key, at in self._positions.items() if key in assigned}
        self._committed = {key: at for key, at in self._committed.items() if key in assigned}
        # Until the member has the committed offsets, it reads none of the new partitions and keeps
        # requesting the assignment.
        self._sends_all_fields = self._sends_owned = True
        begins = await self._committed_offsets(new)
        self._sends_all_fields = False
        self._positions |= begins
        self._committed |= begins

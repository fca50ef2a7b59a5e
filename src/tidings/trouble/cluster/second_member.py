"""A second instance of the application, which joins its consumer group and leaves again.

The second member subscribes as the application does and receives partitions from the application's
own assignor, or from the broker's assignor. It reads and commits nothing, like an instance that is
stopped right after it started. The application thus sees two ordinary rebalances.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress

import msgspec

from tidings.core.membership.classic_group import GroupState
from tidings.core.membership.messages import (
    JOINS,
    LEAVES,
    Claim,
    ConsumerHeartbeat,
    GroupError,
    JoinRequest,
    SyncRequest,
)
from tidings.core.membership.subscription import PROTOCOL_TYPE
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker
from tidings.trouble.cluster.members import Subscriber
from tidings.trouble.history.events import What

CLIENT_ID = "second member"

STAY_S = 0.5
"""How long the member keeps its partitions."""

MEMBERSHIP_MAX_S = 10.0
"""The member leaves after this time even if the rebalance has not finished."""

HEARTBEAT_MAX_S = 3.5
"""The longest wait for the application's next heartbeat. Most clients send one every 3 s."""

_BRIEF_MEMBERSHIP_S = 0.005
_HEAD_START_S = 0.02
_POLL_S = 0.05
_SESSION_TIMEOUT_MS = 45_000

Note = Callable[[What, str, str], None]
"""Adds an event with a group id and a member id to the history."""


class SecondMember:
    """A simulated consumer that joins a group once and then leaves it."""

    def __init__(
        self, broker: Broker, group_id: str, subscriber: Subscriber, *, sorts_first: bool
    ) -> None:
        """Create the member. With `sorts_first`, most assignors give it the lowest partitions."""
        self._coordinator = broker.coordinator
        self._group_id = group_id
        self._subscriber = subscriber
        self._member_id = broker.coordinator.new_member_id("!second" if sorts_first else "~second")
        self._noticed = asyncio.Event()
        self._notice_delay_s = 0.0

    async def notify(self) -> None:
        """Note that the next response will tell the application about the rebalance."""
        delay_s, self._notice_delay_s = self._notice_delay_s, 0.0
        self._noticed.set()
        await asyncio.sleep(delay_s)

    async def wait_until_about_to_be_noticed(self) -> None:
        """Wait until the application's next heartbeat arrives, which will reveal the rebalance.

        The response to the heartbeat is delayed briefly, so that the caller's response reaches the
        application first.
        """
        self._notice_delay_s = _HEAD_START_S
        with suppress(TimeoutError):
            async with asyncio.timeout(HEARTBEAT_MAX_S):
                await self._noticed.wait()

    async def wait_until_noticed(self) -> None:
        """Wait until the application has had time to react to the rebalance."""
        with suppress(TimeoutError):
            async with asyncio.timeout(HEARTBEAT_MAX_S):
                await self._noticed.wait()
                await asyncio.sleep(_POLL_S)

    async def run(self, note: Note, *, stays: bool) -> None:
        """Join the group, stay and leave; return when the group is stable again.

        If `stays` is false, this member leaves before the other members have rejoined, and is never
        assigned a partition.
        """
        is_classic = bool(self._subscriber.protocols)
        note(What.JOINED, self._group_id, self._member_id)
        with suppress(TidingsError):  # The broker is stopping, or its disk is full.
            with suppress(TimeoutError):
                async with asyncio.timeout(MEMBERSHIP_MAX_S if stays else _BRIEF_MEMBERSHIP_S):
                    await (self._stay_in_classic_group() if is_classic else self._stay_in_group())
            if is_classic:
                await self._coordinator.leave(self._group_id, [Claim(self._member_id)])
            else:
                await self._coordinator.consumer_heartbeat(self._group_id, self._heartbeat(LEAVES))
            note(What.LEFT, self._group_id, self._member_id)
            with suppress(TimeoutError):
                async with asyncio.timeout(HEARTBEAT_MAX_S):
                    while not await self._is_settled():  # noqa: ASYNC110 -- groups have no event
                        await asyncio.sleep(_POLL_S)

    async def _is_settled(self) -> bool:
        description = await self._coordinator.describe(self._group_id)
        return description is None or description.state in (GroupState.STABLE, GroupState.EMPTY)

    async def _stay_in_classic_group(self) -> None:
        """Rejoin at each rebalance, until the group has stayed in one generation for a while.

        One join is not enough, because a cooperative rebalance takes two rounds.
        """
        coordinator, group_id, claim = self._coordinator, self._group_id, Claim(self._member_id)
        join = JoinRequest(
            new_member_id=self._member_id,
            client_id=CLIENT_ID,
            session_timeout_ms=_SESSION_TIMEOUT_MS,
            # The group uses the longest timeout of its members, which remains the application's.
            rebalance_timeout_ms=0,
            protocol_type=PROTOCOL_TYPE,
            protocols=self._subscriber.protocols,
            must_know_id=False,
        )
        error = GroupError.REBALANCE_IN_PROGRESS
        while error is GroupError.REBALANCE_IN_PROGRESS:
            joined = await coordinator.join(group_id, join)
            if joined.error is not GroupError.NONE or joined.leader == self._member_id:
                return  # Only the application has the assignor that a leader needs.
            join = msgspec.structs.replace(join, member_id=self._member_id)
            sync = SyncRequest(claim=claim, generation=joined.generation)
            error = (await coordinator.sync(group_id, sync)).error
            for _ in range(round(STAY_S / _POLL_S)):
                if error is not GroupError.NONE:
                    break
                await asyncio.sleep(_POLL_S)
                error = await coordinator.heartbeat(group_id, claim, joined.generation)

    async def _stay_in_group(self) -> None:
        """Send heartbeats of the new protocol until the assignment has been stable for `STAY_S`."""
        heartbeat = self._heartbeat(JOINS)
        settled_s = 0.0
        while settled_s < STAY_S:
            reply = await self._coordinator.consumer_heartbeat(self._group_id, heartbeat)
            if reply.error is not GroupError.NONE:
                return
            owned = heartbeat.owned if reply.assignment is None else reply.assignment
            heartbeat = msgspec.structs.replace(heartbeat, epoch=reply.epoch, owned=owned)
            await asyncio.sleep(_POLL_S)
            settled_s = 0.0 if reply.is_waiting else settled_s + _POLL_S

    def _heartbeat(self, epoch: int) -> ConsumerHeartbeat:
        return ConsumerHeartbeat(
            member_id=self._member_id,
            epoch=epoch,
            client_id=CLIENT_ID,
            session_timeout_ms=_SESSION_TIMEOUT_MS,
            rebalance_timeout_ms=_SESSION_TIMEOUT_MS,
            topics=self._subscriber.topics,
            pattern=self._subscriber.pattern,
            owned=(),
        )

"""Measures many groups, and one group with many members."""

import asyncio
import contextlib
from collections.abc import Sequence

import assigned_group
from admin_requests import (
    POLL_INTERVAL_S,
    TIMEOUT_MS,
    Target,
    await_coordinators,
    connected,
    create_topic,
)
from costs import BrokerRunner, MeasuredBroker
from kio.schema.errors import ErrorCode
from sizes import Sizes

from tidings.client.connection import Connection
from tidings.client.errors import check

CONCURRENCY = 100
"""Clients that commit at the same time."""

TOPIC = "read"
LARGE_GROUP = "large"

SUBSCRIPTIONS = (b"\0\0\0\0\0\0\0\0\0\0", b"\0\0\0\0\0\0\0\0\0\1.")
"""Encoded ConsumerProtocolSubscription values without topics, which differ in their user data."""

ASSIGNMENT = SUBSCRIPTIONS[0]
"""An empty assignment has the same encoding."""

HEARTBEAT_INTERVAL_S = 0.5


def run(runner: BrokerRunner, sizes: Sizes) -> None:
    """Commit for each group, list all groups, fill one group with members, and restart."""
    with runner.running() as broker:
        asyncio.run(_commit_and_list(broker, [f"group-{n:05}" for n in range(sizes.groups)]))
        asyncio.run(_join(broker, sizes.members))
        asyncio.run(assigned_group.join(broker, sizes.members))
    runner.measure_restart(f"start with {sizes.groups:,} groups", _first_requests)


async def _commit_and_list(broker: MeasuredBroker, names: Sequence[str]) -> None:
    async with connected(broker.target) as connection:
        await create_topic(connection, TOPIC, 1)
    await await_coordinators(broker.target, names[:CONCURRENCY])
    async with contextlib.AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(connected(broker.target)) for _ in range(CONCURRENCY)
        ]
        with broker.step(f"{len(names):,} groups: each commits"):
            async with asyncio.TaskGroup() as tasks:
                for number, client in enumerate(clients):
                    tasks.create_task(_commit(client, names[number::CONCURRENCY]))
        with broker.step(f"{len(names):,} groups: list all"):
            listed = await clients[0].ask("list_groups", states_filter=[], types_filter=[])
        assert len(listed.groups) >= len(names), "groups are missing"


async def _commit(connection: Connection, groups: Sequence[str]) -> None:
    partition = {"partition_index": 0, "committed_offset": 0, "committed_metadata": ""}
    for group in groups:
        response = await connection.ask(
            "offset_commit",
            group_id=group,
            generation_id_or_member_epoch=-1,
            member_id="",
            topics=[{"name": TOPIC, "partitions": [partition]}],
        )
        check("commit", response.topics[0].partitions[0].error_code)


class _Member:
    """A member of a group with the classic protocol."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._identity: dict[str, object] = {"group_id": LARGE_GROUP, "member_id": ""}
        self.generation = 0
        """The generation of the member's assignment."""
        self.metadata = SUBSCRIPTIONS[0]
        """Rejoining with different metadata causes a rebalance."""

    async def run(self) -> None:
        """Join, and join again whenever the group rebalances."""
        while True:
            generation = await self._join()
            joined_with = self.metadata
            while generation and self.metadata == joined_with:
                self.generation = generation
                await asyncio.sleep(HEARTBEAT_INTERVAL_S)
                response = await self._connection.ask(
                    "heartbeat", generation_id=generation, **self._identity
                )
                if response.error_code == ErrorCode.rebalance_in_progress:
                    break
                check("heartbeat", response.error_code)

    async def _join(self) -> int:
        """Return the generation, or 0 if the next rebalance began meanwhile."""
        response = await self._connection.ask(
            "join_group",
            session_timeout=TIMEOUT_MS,
            rebalance_timeout=TIMEOUT_MS,
            protocol_type="consumer",
            protocols=[{"name": "range", "metadata": self.metadata}],
            **self._identity,
        )
        self._identity["member_id"] = response.member_id
        if response.error_code == ErrorCode.member_id_required:
            return await self._join()
        check("join", response.error_code)
        # Only the leader receives the member list.
        assignments = [
            {"member_id": member.member_id, "assignment": ASSIGNMENT} for member in response.members
        ]
        synced = await self._connection.ask(
            "sync_group",
            generation_id=response.generation_id,
            protocol_type="consumer",
            protocol_name="range",
            assignments=assignments,
            **self._identity,
        )
        if synced.error_code == ErrorCode.rebalance_in_progress:
            return 0
        check("sync", synced.error_code)
        generation: int = response.generation_id
        return generation


async def _join(broker: MeasuredBroker, count: int) -> None:
    """Join many members to one group, then change the subscription of all of them."""
    await await_coordinators(broker.target, [LARGE_GROUP])
    async with contextlib.AsyncExitStack() as stack, asyncio.TaskGroup() as tasks:
        members = [
            _Member(await stack.enter_async_context(connected(broker.target))) for _ in range(count)
        ]
        with broker.step(f"{count:,} members join a group"):
            member_tasks = [tasks.create_task(member.run()) for member in members]
            generation = await _await_stable(members, 0)
        with broker.step(f"{count:,} members rebalance"):
            for member in members:
                member.metadata = SUBSCRIPTIONS[1]
            await _await_stable(members, generation)
        for task in member_tasks:
            task.cancel()


async def _await_stable(members: Sequence[_Member], previous_generation: int) -> int:
    """Wait until all members are stable in the same new generation, and return it."""
    while True:
        generations = {member.generation for member in members}
        if len(generations) == 1 and min(generations) > previous_generation:
            await asyncio.sleep(2 * HEARTBEAT_INTERVAL_S)
            if {member.generation for member in members} == generations:
                return generations.pop()
        await asyncio.sleep(POLL_INTERVAL_S)


async def _first_requests(target: Target) -> None:
    await await_coordinators(target, [LARGE_GROUP])
    async with connected(target) as connection:
        await connection.ask("list_groups", states_filter=[], types_filter=[])

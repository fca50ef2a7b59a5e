"""One large group with `group.protocol=consumer`, in which the broker assigns the partitions."""

import asyncio
import contextlib
from collections.abc import Sequence

from admin_requests import POLL_INTERVAL_S, TIMEOUT_MS, await_coordinators, connected, create_topic
from costs import MeasuredBroker

from tidings.client.connection import Connection
from tidings.client.errors import check

TOPIC = "assigned"
GROUP = "assigned"

HEARTBEAT_INTERVAL_S = 0.5


class _Member:
    """A group member that only sends heartbeats."""

    def __init__(self, connection: Connection, member_id: str) -> None:
        self._connection = connection
        self._member_id = member_id
        self.epoch = 0
        self.has_partition = False
        """Whether the member has acknowledged its assignment."""

    async def run(self) -> None:
        """Join the group and accept the broker's assignments."""
        owned: list[object] = []
        confirmed: list[object] | None = None
        while True:
            is_new, has_changed = self.epoch == 0, owned is not confirmed
            response = await self._connection.ask(
                "consumer_group_heartbeat",
                group_id=GROUP,
                member_id=self._member_id,
                member_epoch=self.epoch,
                rebalance_timeout=TIMEOUT_MS if is_new else -1,
                subscribed_topic_names=[TOPIC] if is_new else None,
                topic_partitions=owned if has_changed else None,
            )
            check("heartbeat", response.error_code, response.error_message)
            self.epoch, confirmed = response.member_epoch, owned
            if response.assignment is None:
                self.has_partition = bool(owned)
                await asyncio.sleep(HEARTBEAT_INTERVAL_S)
                continue
            self.has_partition = False
            owned = [
                {"topic_id": topic.topic_id, "partitions": list(topic.partitions)}
                for topic in response.assignment.topic_partitions
            ]


async def join(broker: MeasuredBroker, count: int) -> None:
    """Start many members, and wait until each has a partition."""
    async with connected(broker.target) as connection:
        await create_topic(connection, TOPIC, count)
    await await_coordinators(broker.target, [GROUP])
    async with contextlib.AsyncExitStack() as stack, asyncio.TaskGroup() as tasks:
        members = [
            _Member(await stack.enter_async_context(connected(broker.target)), f"member-{n:05}")
            for n in range(count)
        ]
        with broker.step(f"{count:,} members join a group whose broker assigns"):
            member_tasks = [tasks.create_task(member.run()) for member in members]
            await _await_stable(members)
        for task in member_tasks:
            task.cancel()


async def _await_stable(members: Sequence[_Member]) -> None:
    while True:
        epochs = {member.epoch for member in members}
        if len(epochs) == 1 and all(member.has_partition for member in members):
            return
        await asyncio.sleep(POLL_INTERVAL_S)

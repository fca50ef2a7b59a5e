"""Finds the share partitions that requests name, if this broker leads them."""

import asyncio
from collections.abc import Callable, Collection, Coroutine
from typing import Any

from kio.schema.errors import ErrorCode

from tidings.core.membership.assignors import TopicIdPartition
from tidings.engine.log import Log
from tidings.errors import Conflict, Corrupt, TidingsError, UnknownTopicOrPartition
from tidings.kafka.configs.group_configs import GroupSettings
from tidings.kafka.errors import code_of
from tidings.kafka.groups.live_share_partition import LiveSharePartition
from tidings.kafka.groups.share_partitions import SharePartitions
from tidings.ports import Clock
from tidings.topics.offsets_by_time import NOTHING, first_at
from tidings.topics.share_documents import ShareKey
from tidings.topics.workers import Workers
from tidings.types import TopicPartition


class LedPartitions:
    """The share partitions that this broker leads."""

    def __init__(
        self,
        log: Log,
        partitions: SharePartitions,
        leads: Callable[[TopicPartition], bool],
        clock: Clock,
        workers: Workers,
    ) -> None:
        self._log = log
        self.in_memory = partitions
        self.leads = leads
        self._clock = clock
        self._workers = workers

    def name_of(self, name: TopicIdPartition) -> TopicPartition | None:
        """Resolve a partition's topic id to its name; None if the id is unknown."""
        topic = self._log.state.topic_ids.get(name[0])
        return None if topic is None else TopicPartition(topic, name[1])

    def ready(self, group_id: str, name: TopicIdPartition) -> LiveSharePartition | None:
        """Return the result of `find`, if that is a partition in memory."""
        live = self.in_memory.loaded((group_id, name[0], name[1]))
        return live if live and self.is_usable(live) and self.leads(live.name) else None

    async def find(
        self, group_id: str, name: TopicIdPartition, settings: GroupSettings
    ) -> LiveSharePartition | ErrorCode:
        """Return a share partition, or an error code if it is missing or has another leader."""
        topic_partition = self.name_of(name)
        if topic_partition is None:
            return ErrorCode.unknown_topic_id
        if not self._log.state.has_partition(topic_partition):
            return ErrorCode.unknown_topic_or_partition
        if not self.leads(topic_partition):
            return ErrorCode.not_leader_or_follower

        async def first_offset() -> int:
            lookback_ms = settings.share_looks_back_ms
            if lookback_ms is None:
                return self._log.state.log_start_offset(topic_partition)
            if lookback_ms > 0:
                from_ms = max(0, self._clock.now_ms() - lookback_ms)
                first = await first_at(self._log, topic_partition, from_ms, self._workers)
                if first != NOTHING:
                    return first.offset
            return await self._log.end_offset(topic_partition)

        try:
            key = ShareKey(group_id, *name)
            return await self.in_memory.find(key, topic_partition, settings.sharing, first_offset)
        except TidingsError as error:
            return error_code(error)

    def is_usable(self, live: LiveSharePartition) -> bool:
        """Whether no other broker has taken a partition over, and its topic still exists."""
        is_current = not live.is_given_up and not live.is_outdated
        return is_current and self._log.state.topic_ids.get(live.key.topic_id) == live.name.topic


async def for_each[T](
    names: Collection[TopicIdPartition], work: Callable[[TopicIdPartition], Coroutine[Any, Any, T]]
) -> dict[TopicIdPartition, T]:
    """Work on partitions concurrently, so that their saves share one write."""
    if len(names) <= 1:
        return {name: await work(name) for name in names}
    async with asyncio.TaskGroup() as tasks:
        results = {name: tasks.create_task(work(name)) for name in names}
    return {name: task.result() for name, task in results.items()}


def error_code(error: TidingsError) -> ErrorCode:
    """Return a partition's error code. Java's `poll` throws for most codes other than these."""
    if isinstance(error, Conflict):
        return ErrorCode.not_leader_or_follower
    if isinstance(error, Corrupt | UnknownTopicOrPartition):
        return code_of(error)
    return ErrorCode.kafka_storage_error

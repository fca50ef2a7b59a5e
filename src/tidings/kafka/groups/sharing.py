"""Puts the parts of a broker's share groups together, and processes acknowledgements.

Each broker serves the partitions that it leads.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence

from kio.schema.errors import ErrorCode

from tidings.core.membership.assignors import TopicIdPartition
from tidings.core.sharing import Acknowledgement, AcknowledgeType
from tidings.engine.log import Log
from tidings.errors import TidingsError
from tidings.kafka.configs.cluster_configs import ClusterConfigs
from tidings.kafka.configs.group_configs import GroupConfigs
from tidings.kafka.groups.dead_letters import DeadLetters
from tidings.kafka.groups.job_ages import JobAges
from tidings.kafka.groups.led_partitions import LedPartitions, error_code, for_each
from tidings.kafka.groups.live_group import loop_now_ms
from tidings.kafka.groups.session_keeper import SessionKeeper
from tidings.kafka.groups.share_delivery import ShareDelivery
from tidings.kafka.groups.share_incidents import ShareIncidents
from tidings.kafka.groups.share_partitions import SharePartitions
from tidings.kafka.groups.share_reads import ShareReader
from tidings.kafka.groups.share_sessions import SessionKey
from tidings.kafka.groups.share_upkeep import ShareUpkeep
from tidings.ports import Clock
from tidings.topics.workers import NO_THREADS, Workers
from tidings.types import TopicPartition


class Sharing:
    """The share groups of a broker."""

    def __init__(
        self,
        log: Log,
        configs: GroupConfigs,
        cluster_configs: ClusterConfigs,
        clock: Clock,
        *,
        leads: Callable[[TopicPartition], bool] | None,
        workers: Workers = NO_THREADS,
    ) -> None:
        """`leads` returns whether this broker leads a partition; None means all partitions."""
        self._configs = configs
        self.ages = JobAges(log, clock)
        self.incidents = ShareIncidents(log)
        self.keeper = SessionKeeper(log, configs, workers)
        self._dead_letters = DeadLetters(log, configs, cluster_configs, clock, workers)
        self.partitions = SharePartitions(
            log,
            has_rivals=leads is not None,
            on_incidents=self.incidents.add,
            on_failed=self._dead_letters.write_soon,
        )
        self._led = LedPartitions(log, self.partitions, leads or (lambda _: True), clock, workers)
        self.name_of = self._led.name_of
        reader = ShareReader(log, workers)
        self.delivery = ShareDelivery(log, configs, self._led, reader)
        self._upkeep = ShareUpkeep(log, configs, self._led, reader, self._dead_letters)

    async def run(self) -> None:
        """Do the background work until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._upkeep.clean_up(), name="share groups")
            tasks.create_task(self._upkeep.sweep(), name="share sweeps")
            tasks.create_task(self.partitions.run(), name="share partitions")
            tasks.create_task(self.keeper.run(), name="share sessions")
            tasks.create_task(self._dead_letters.run(), name="dead letters")

    async def acknowledge(
        self,
        session_key: SessionKey,
        acknowledgements: Mapping[TopicIdPartition, Sequence[Acknowledgement]],
    ) -> dict[TopicIdPartition, ErrorCode]:
        """Apply a member's acknowledgements; return the result for each partition."""
        return await for_each(
            acknowledgements,
            lambda name: self._acknowledge(session_key, name, acknowledgements[name]),
        )

    async def _acknowledge(
        self,
        session_key: SessionKey,
        name: TopicIdPartition,
        acknowledgements: Sequence[Acknowledgement],
    ) -> ErrorCode:
        group_id, settings = session_key.group_id, self._configs.of(session_key.group_id)
        live = self._led.ready(group_id, name) or await self._led.find(group_id, name, settings)
        if isinstance(live, ErrorCode):
            return live
        partition, rules = live.partition, settings.sharing
        verdicts = {verdict for run in acknowledgements for verdict in run.verdicts}
        if AcknowledgeType.RENEW in verdicts and not settings.share_may_renew:
            return ErrorCode.invalid_record_state
        available = live.line and partition.first_available(rules)
        if not partition.acknowledge(session_key.member_id, acknowledgements, loop_now_ms(), rules):
            # As in Kafka, an offset after those in flight makes the request itself invalid.
            is_beyond = (
                acknowledgements[-1].last >= partition.runs.end_offset > partition.start_offset
            )
            return ErrorCode.invalid_request if is_beyond else ErrorCode.invalid_record_state
        if live.line and (
            AcknowledgeType.RELEASE in verdicts or partition.first_available(rules) != available
        ):
            live.wake()
        if verdicts == {AcknowledgeType.RENEW}:
            # Locks are not stored.
            return ErrorCode.none
        try:
            await live.save()
        except TidingsError as error:
            return error_code(error)
        return ErrorCode.none

"""Keeps share partitions current while no member fetches from them."""

import asyncio
import logging
from functools import cache

from tidings.core.sharing import SharingRules, decode_share_partition
from tidings.engine.log import Log
from tidings.errors import Corrupt, TidingsError
from tidings.kafka.configs.group_configs import GroupConfigs, GroupSettings
from tidings.kafka.groups.dead_letters import DeadLetters
from tidings.kafka.groups.led_partitions import LedPartitions
from tidings.kafka.groups.live_group import loop_now_ms
from tidings.kafka.groups.live_share_partition import LiveSharePartition
from tidings.kafka.groups.share_reads import ShareReader
from tidings.pacing import Pace
from tidings.topics.share_documents import DOCUMENTS, ShareKey, forget_partitions, stored_keys
from tidings.types import TopicPartition

CLEANUP_INTERVAL_S = 600.0
"""The interval between sweeps for the partitions of deleted topics."""

SWEEP_INTERVAL_S = 10.0
"""The interval between sweeps for expired locks, deleted records and unwritten letters."""

logger = logging.getLogger(__name__)


class ShareUpkeep:
    """The periodic work on share partitions."""

    def __init__(
        self,
        log: Log,
        configs: GroupConfigs,
        partitions: LedPartitions,
        reader: ShareReader,
        dead_letters: DeadLetters,
    ) -> None:
        self._log = log
        self._configs = configs
        self._partitions = partitions
        self._reader = reader
        self._dead_letters = dead_letters

    async def clean_up(self) -> None:
        """Drop the partitions of deleted topics, until cancelled."""
        log = self._log
        while True:
            await asyncio.sleep(CLEANUP_INTERVAL_S)
            try:
                await forget_partitions(log, lambda key: key.topic_id not in log.state.topic_ids)
            except TidingsError as error:
                logger.warning("cannot remove share state of deleted topics yet: %s", error)

    async def sweep(self) -> None:
        """Do what no request comes across, until cancelled."""
        while True:
            await asyncio.sleep(SWEEP_INTERVAL_S)
            self._dead_letters.resume()
            if not self._log.has_recovered or not self._log.state.shared.size_of(DOCUMENTS):
                continue
            settings_of, pace = cache(self._configs.of), Pace()
            async for key in stored_keys(self._log):
                name = self._partitions.name_of(key[1:])
                if name is not None and self._partitions.leads(name):
                    await self._sweep(key, name, settings_of(key.group_id))
                await pace.step()

    async def _sweep(self, key: ShareKey, name: TopicPartition, settings: GroupSettings) -> None:
        live = self._partitions.in_memory.loaded(key)
        if live is None or live.is_outdated:
            if not self._needs_leader(key, name, settings.sharing):
                return
            found = await self._partitions.find(key.group_id, key[1:], settings)
            if not isinstance(found, LiveSharePartition):
                return
            live = found
        live.update_limit()
        await catch_up(self._log, live, name, settings.sharing)
        if live.partition.start_offset >= self._log.state.end_offset(name):
            self._reader.forget(key)

    def _needs_leader(self, key: ShareKey, name: TopicPartition, rules: SharingRules) -> bool:
        """Whether a partition that is not in memory has work that must not wait for a fetch."""
        in_memory = self._partitions.in_memory
        if (stored := in_memory.stored(key)) is None:
            return False
        try:
            head = decode_share_partition(stored.content)
        except Corrupt:
            # A fetch reports this.
            return False
        if head.start_offset < self._log.state.log_start_offset(name) or head.tally(rules).failed:
            return True
        # Delivered records may have had their last attempt, or their delay must begin.
        return bool(head.runs or head.parts) and in_memory.has_room


async def catch_up(
    log: Log, live: LiveSharePartition, name: TopicPartition, rules: SharingRules
) -> None:
    """End all locks and delays that are over, and give up the records that were deleted."""
    now_ms = loop_now_ms()
    while log.state.topic_ids.get(live.key.topic_id) == name.topic:
        if live.partition.drop_below(log.state.log_start_offset(name)):
            live.note_change()
        elif not live.expire(now_ms, rules):
            return
        await asyncio.sleep(0)

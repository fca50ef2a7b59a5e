"""Deletes the committed offsets of groups that have been empty for a long time.

This implements Kafka's `offsets.retention.minutes`. The period starts when the last member leaves
(KIP-211), so a group on an idle topic keeps its offsets. For groups that never had members, it
starts at the commit. An offset stays longer if its commit asked for that.
"""

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from itertools import batched

from tidings.core.membership.classic_group import GroupState
from tidings.core.membership.document import ShareGroupDocument, decode_group
from tidings.errors import TidingsError
from tidings.kafka.groups.group_coordinator import Expired, GroupCoordinator
from tidings.kafka.groups.group_log import GroupLog, StoredGroup
from tidings.ports import Clock

CHECK_INTERVAL_S = 600.0
"""How often all groups are checked (offsets.retention.check.interval.ms).

A shorter retention period replaces it. Otherwise most groups in memory would be expired ones.
"""

GROUPS_AT_ONCE = 100
"""The number of groups that are checked concurrently, so that their deletions share an entry.

One after the other, they would expire more slowly than many clients can create them.
"""

logger = logging.getLogger(__name__)


class OffsetRetention:
    """Periodically checks all groups for expired offsets."""

    def __init__(
        self,
        coordinator: GroupCoordinator,
        log: GroupLog,
        clock: Clock,
        retention_ms: Callable[[], int],
    ) -> None:
        self._coordinator = coordinator
        self._log = log
        self._clock = clock
        self._retention_ms = retention_ms

    async def run(self) -> None:
        """Check until cancelled."""
        while True:
            await asyncio.sleep(min(CHECK_INTERVAL_S, self._retention_ms() / 1000))
            await self.expire()

    async def expire(self) -> None:
        """Delete expired offsets. Failed deletions are retried in the next round."""
        group_ids = list(self._log.state.groups)
        for some in batched(group_ids, GROUPS_AT_ONCE, strict=False):
            async with asyncio.TaskGroup() as tasks:
                for group_id in some:
                    tasks.create_task(self._expire_group(group_id))

    async def _expire_group(self, group_id: str) -> None:
        find = partial(find_expired, now_ms=self._clock.now_ms(), retention_ms=self._retention_ms())
        try:
            description = await self._coordinator.describe(group_id)
            if description is not None and description.state is GroupState.EMPTY:
                await self._coordinator.expire(group_id, find)
        except TidingsError as error:
            logger.warning("cannot delete the expired offsets of group %s yet: %s", group_id, error)


def find_expired(stored: StoredGroup, now_ms: int, retention_ms: int) -> Expired | None:
    """Return the expired parts of an empty group, or None."""
    if stored.document and isinstance(decode_group(stored.document), ShareGroupDocument):
        # A share group keeps its offsets.
        return None
    if stored.pending or empty_since_ms(stored) > now_ms - retention_ms:
        # An open transaction may commit more offsets, or the group was active recently.
        return None
    expired = [
        name
        for name, commit in stored.committed.items()
        if commit.committed_ms + max(retention_ms, commit.retention_ms) <= now_ms
    ]
    if len(expired) == len(stored.committed):
        return Expired(is_whole_group=True)
    return Expired(is_whole_group=False, partitions=expired) if expired else None


def empty_since_ms(stored: StoredGroup) -> int:
    """Return when a group became empty, or 0 if it never had members."""
    return decode_group(stored.document).saved_ms if stored.document else 0

"""Expires the state that partitions keep for idle producers (`producer.id.expiration.ms`).

A partition remembers a producer's last batches to detect its retries, which takes about 400 bytes.
If there are too many such entries, those that have been idle for longest expire early.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress

from tidings.core.entry import ExpireProducers
from tidings.core.idle_producers import EARLY_EXPIRY_MS, PRODUCER_IDLE_MS_MAX
from tidings.engine.journal import Journal
from tidings.engine.upkeep.deletion_ban import DeletionBan
from tidings.engine.write.preference import Preference
from tidings.engine.write.submitter import Submitter
from tidings.errors import TidingsError
from tidings.pacing import Pace
from tidings.ports import Clock

logger = logging.getLogger(__name__)

PRODUCERS_MAX = 100_000
"""The number of pairs of producer and partition beyond which idle ones expire early."""

INTERVAL_S_MIN = 1.0
INTERVAL_S_MAX = 60.0
"""The time between two checks is the expiration time, within these limits."""

EXPIRED_AT_ONCE = 500
"""The number of producers from which a further operation is used, to keep each fold short."""

SCANNED_AT_ONCE = 1_000
"""The number of producers and partitions after which a scan yields to other tasks."""


class ProducerExpiry:
    """Submits `ExpireProducers` when it is needed, if this node is the preferred publisher."""

    def __init__(
        self,
        journal: Journal,
        clock: Clock,
        *,
        submitter: Submitter,
        preference: Preference,
        ban: DeletionBan,
    ) -> None:
        self._journal = journal
        self._clock = clock
        self._submitter = submitter
        self._preference = preference
        self._ban = ban
        self._expiration_ms = PRODUCER_IDLE_MS_MAX
        self._is_changed = asyncio.Event()

    def set_expiration(self, expiration_ms: int) -> None:
        """Set how long a producer may be idle."""
        if expiration_ms != self._expiration_ms:
            self._expiration_ms = expiration_ms
            self._is_changed.set()

    async def run(self) -> None:
        """Check at intervals, until cancelled."""
        await self._journal.recovered.wait()
        while True:
            self._is_changed.clear()
            interval_s = min(max(self._expiration_ms / 1000, INTERVAL_S_MIN), INTERVAL_S_MAX)
            with suppress(TimeoutError):
                async with asyncio.timeout(interval_s):
                    await self._is_changed.wait()
            if self._preference.is_own and not self._ban.reason:
                try:
                    for idle_ms in _steps(await self._count_by_idle_s(), self._expiration_ms):
                        await self._submitter.submit([ExpireProducers(idle_ms)])
                except TidingsError as error:
                    logger.warning("could not expire idle producers yet: %s", error)

    async def _count_by_idle_s(self) -> Counter[int]:
        """Count the producers without an open transaction, by whole seconds since their append."""
        counts: Counter[int] = Counter()
        now_ms, pace = self._clock.now_ms(), Pace()
        for name in list(self._journal.state.partitions):
            partition = self._journal.state.partitions.get(name)
            if partition is None:
                continue
            for cohort in list(partition.producers.cohorts):
                members = partition.producers.members(cohort)
                counts.update(
                    (now_ms - producer.placed_ms) // 1000
                    for producer_id, producer in members.items()
                    if producer_id not in partition.isolation.open_since
                )
                await pace.add(len(members), per_turn=SCANNED_AT_ONCE)
            await pace.add(1, per_turn=SCANNED_AT_ONCE)
        return counts


def _steps(count_by_idle_s: Mapping[int, int], expiration_ms: int) -> Iterator[int]:
    """Yield decreasing idle times beyond which producers are to expire."""
    remaining, due, limit_ms = sum(count_by_idle_s.values()), 0, 0
    for idle_s in sorted(count_by_idle_s, reverse=True):
        allowed_ms = (
            min(expiration_ms, EARLY_EXPIRY_MS) if remaining > PRODUCERS_MAX else expiration_ms
        )
        if 1000 * idle_s < allowed_ms:
            break
        # A crowded second is divided evenly, because its producers were not counted more finely.
        part_count = min(count_by_idle_s[idle_s] // EXPIRED_AT_ONCE, 1000)
        for part in reversed(range(1, part_count)):
            yield 1000 * idle_s + 1000 * part // part_count
        # The operation expires those that are idle for longer than its limit.
        limit_ms = max(allowed_ms, 1000 * idle_s - 1)
        remaining -= count_by_idle_s[idle_s]
        due += count_by_idle_s[idle_s]
        if due >= EXPIRED_AT_ONCE:
            due = 0
            yield limit_ms
    if due:
        yield limit_ms

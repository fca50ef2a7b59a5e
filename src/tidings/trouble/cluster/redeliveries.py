"""Delivers records again, in different portions than the first time.

A consumer that fetches a backlog forms the same batches after a restart, which hides any reliance
on the bounds of those batches. In production, the bounds depend on which records have arrived when
the consumer polls.
"""

import asyncio
from collections.abc import Sequence

from tidings.system.real_time import time
from tidings.trouble.cluster.commit_activity import CommitActivity
from tidings.types import Offset, TopicPartition

PARTITIONS_MAX = 3
"""The most partitions whose redelivery is split in a run, since each takes time."""

GAP_MAX_S = 2.0
"""How long the other records are held back, unless the application commits the first portion."""

_POLL_S = 0.02


class Redeliveries:
    """Detects fetches that read records again, and splits such a redelivery into two parts."""

    def __init__(self, commits: CommitActivity) -> None:
        self.is_splitting = False
        self._commits = commits
        self._offsets: dict[TopicPartition, Offset] = {}
        self._split: set[TopicPartition] = set()
        self._gap_end_s = 0.0
        self._commit_count = 0

    @property
    def is_holding_back(self) -> bool:
        """Whether fetches have to wait. Any thread may read this."""
        has_committed = self._commits.finished_count > self._commit_count
        return not has_committed and time.perf_counter() < self._gap_end_s

    async def admit(self, offsets: Sequence[tuple[TopicPartition, Offset]]) -> bool:
        """Decide whether a fetch at these offsets is split, and so returns only one batch.

        After a split, later fetches wait here until the application commits, or `GAP_MAX_S` has
        passed.
        """
        while self.is_holding_back:  # noqa: ASYNC110 -- commits have no event
            await asyncio.sleep(_POLL_S)
        partition, offset = offsets[0]
        is_repeated = offset <= self._offsets.get(partition, -1)
        may_split = partition not in self._split and len(self._split) < PARTITIONS_MAX
        is_split = self.is_splitting and is_repeated and may_split
        self._offsets.update(offsets[:1] if is_split else offsets)
        if is_split:
            self._split.add(partition)
            self._gap_end_s = time.perf_counter() + GAP_MAX_S
            self._commit_count = self._commits.finished_count
        return is_split

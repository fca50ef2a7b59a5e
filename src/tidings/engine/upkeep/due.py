"""The rules that say when retention and compaction are due for a partition.

No other module compares a partition with these limits. The planner applies the rules to choose and
order its jobs. A job applies them to its target when it runs, because the configs may have changed
since the plan, and then finds the batches in the index.
"""

import enum

import msgspec

from tidings.core.extents import compacted_part
from tidings.core.pages import IndexEnd, IndexEntry
from tidings.core.partition import Partition
from tidings.core.state import State
from tidings.inputs.topic_configs import UNLIMITED, TopicConfig, TopicDefaults
from tidings.types import TopicPartition

FOREVER_MS = 2**63 - 1

EMPTY_BATCH_BYTES = 61
"""The size of a Kafka batch without records."""


class Thresholds(msgspec.Struct, frozen=True):
    """The thresholds below which a partition's records have expired."""

    before_ms: int
    """Batches whose newest record is older than this timestamp have expired; -1 for no limit."""
    below_bytes: int
    """Batches that end at or before this byte position have expired; -1 for no limit."""
    excess_bytes: int
    """The size by which the partition exceeds `retention.bytes`, or 0."""

    def includes(self, earlier: Thresholds) -> bool:
        """Whether everything that has expired by earlier thresholds has expired by these too."""
        return earlier.before_ms <= self.before_ms and earlier.below_bytes <= self.below_bytes

    def may_keep(self, part: IndexEnd) -> bool:
        """Whether the index may have reached a batch that has not expired."""
        return part.highest_ms >= self.before_ms and part.end_bytes > self.below_bytes

    def keeps(self, entry: IndexEntry) -> bool:
        """Whether a batch that passes `may_keep` is kept.

        That test is not enough, because the highest timestamp so far may be a deleted batch's.
        """
        return entry.max_timestamp_ms >= self.before_ms

    def is_recent_gap(self, entry: IndexEntry) -> bool:
        """Whether a batch only stands for a gap, and was appended within the retention time.

        Compaction leaves such batches without a timestamp, and a copy from Kafka with timestamp 0.
        """
        is_filler = entry.max_timestamp_ms == 0 and entry.where.size_bytes == EMPTY_BATCH_BYTES
        return (is_filler or entry.max_timestamp_ms < 0) and entry.appended_ms >= self.before_ms


def retention_thresholds(
    state: State,
    name: TopicPartition,
    defaults: TopicDefaults,
    now_ms: int,
    *,
    applies_defaults: bool,
) -> Thresholds | None:
    """Return the thresholds of a partition, or None if none of its records can have expired.

    Without `applies_defaults`, only the limits that the topic sets itself count.
    """
    topic, partition = state.topics.get(name.topic), state.partitions.get(name)
    if topic is None or partition is None or not partition.size_bytes:
        return None
    config = defaults.resolve(topic.configs)
    retention_ms, retention_bytes = config.retention_ms, config.retention_bytes
    if not applies_defaults:
        retention_ms = retention_ms if "retention.ms" in topic.configs else UNLIMITED
        retention_bytes = retention_bytes if "retention.bytes" in topic.configs else UNLIMITED
    excess_bytes = 0 if retention_bytes < 0 else max(0, partition.size_bytes - retention_bytes)
    if not config.deletes or (retention_ms < 0 and not excess_bytes):
        return None
    return Thresholds(
        UNLIMITED if retention_ms < 0 else now_ms - retention_ms,
        UNLIMITED if retention_bytes < 0 else partition.end_bytes - retention_bytes,
        excess_bytes,
    )


class CompactionDue(enum.Enum):
    """Whether the configs call for the compaction of a partition's oldest records."""

    NO = enum.auto()
    IF_LATE = enum.auto()
    """It is due if the oldest dirty record is older than `max.compaction.lag.ms`. Only the index
    knows that age.
    """
    YES = enum.auto()


def compaction_due(config: TopicConfig, share: float) -> CompactionDue:
    """Return whether a range of a compacted topic with this `dirty_share` is due."""
    if share > config.min_cleanable_dirty_ratio:
        return CompactionDue.YES
    has_deadline = config.max_compaction_lag_ms < FOREVER_MS
    return CompactionDue.IF_LATE if share and has_deadline else CompactionDue.NO


def dirty_share(partition: Partition, end_bytes: int) -> float:
    """Return the fraction of the bytes below a position that is not compacted yet."""
    start_bytes, extents = partition.start_bytes, compacted_part(partition.extents)
    clean_bytes = max(start_bytes, extents[-1].end_bytes if extents else start_bytes)
    return (end_bytes - clean_bytes) / (end_bytes - start_bytes) if end_bytes > clean_bytes else 0.0

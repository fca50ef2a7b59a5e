"""The results of verifying stored data."""

from dataclasses import dataclass, field

from tidings.protocol.batches.compression import DECOMPRESSED_BYTES_MAX
from tidings.types import Offset, TopicPartition

LostRange = tuple[Offset, Offset, str]
"""The first and last offset of unreadable records, and the reason."""

OVERSIZED = (
    f"the batch is larger than {DECOMPRESSED_BYTES_MAX // 2**20} MiB when decompressed. Kafka "
    "clients can read it, but queries and tables cannot, and compaction keeps all of its records "
    "and all later tombstones"
)


@dataclass(slots=True)
class Report:
    """The verification results: the amount of data read, the damage found and the records lost."""

    slot_count: int = 0
    blob_count: int = 0
    partition_count: int = 0
    damages: list[str] = field(default_factory=list)
    lost: dict[TopicPartition, list[LostRange]] = field(default_factory=dict)
    """The unreadable ranges of each partition, in ascending order."""
    oversized: dict[TopicPartition, list[tuple[Offset, Offset]]] = field(default_factory=dict)
    """The first and last offset of intact batches that are too large to decompress."""
    orphan_count: int = 0
    """The number of unreferenced blobs, intact or torn. They are harmless crash leftovers."""

    @property
    def is_sound(self) -> bool:
        """Whether verification found no damage or data loss."""
        return not self.damages and not self.lost

    def lose(self, name: TopicPartition, first: Offset, last: Offset, reason: str) -> None:
        """Record a range as unreadable. Each partition's ranges must be added in offset order."""
        ranges = self.lost.setdefault(name, [])
        if ranges and ranges[-1][1] + 1 == first and ranges[-1][2] == reason:
            first = ranges.pop()[0]
        ranges.append((first, last, reason))

    def lines(self) -> list[str]:
        """Return the report as text."""
        lines = [f"DAMAGED  {damage}" for damage in self.damages]
        for (topic, partition), ranges in self.lost.items():
            lines += [
                f"LOST     {topic} {partition}: offsets {first} to {last}: {reason}"
                for first, last, reason in ranges
            ]
        for (topic, partition), batches in self.oversized.items():
            lines += [
                f"SKIPPED  {topic} {partition}: offsets {first} to {last}: {OVERSIZED}"
                for first, last in batches
            ]
        verdict = "sound" if self.is_sound else f"damaged in {len(self.damages)} places"
        if self.is_sound and self.oversized:
            verdict = "intact, but not all records were checked"
        read = (
            f"{self.slot_count} slots, {self.blob_count} blobs and the index of"
            f" {self.partition_count} partitions were read"
        )
        orphans = f"; {self.orphan_count} blobs are unreferenced" if self.orphan_count else ""
        return [*lines, f"{verdict}: {read}{orphans}"]

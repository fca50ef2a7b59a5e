"""The account of a copy: what was copied, what was left out, and what the first start will delete.

The fields are those of the JSON form, which docs/reference/copy-account.md describes.
"""

from collections.abc import Iterator

import msgspec

from tidings.maintenance.kafka_copy.snapshot import describe, listed
from tidings.protocol.batches.compression import DECOMPRESSED_BYTES_MAX
from tidings.types import TopicPartition


class OpenTransaction(msgspec.Struct, frozen=True, kw_only=True):
    """The transaction before which the copy of a partition ends."""

    transactional_id: str | None
    """None if no coordinator lists the producer."""
    producer_id: int
    age_ms: int
    """By the coordinator, or else by the timestamp of the first batch."""
    timeout_ms: int | None = None
    is_hanging: bool = False
    """Whether the partition still waits for a transaction that no coordinator lists as open."""
    abort_command: str | None = None
    """Set only if the transaction is past its timeout."""
    missing_right: str | None = None
    """The right without which the user cannot tell whether the transaction is hanging."""

    def describe(self) -> str:
        """Name the transaction and its age, and say what ends it."""
        name = f"producer {self.producer_id}"
        if self.transactional_id is not None:
            name = f"{self.transactional_id} ({name})"
        if self.missing_right:
            return (
                f"The transaction of {name} is open. To see its age and whether it is still "
                f"running, this user needs {self.missing_right}."
            )
        if self.timeout_ms is None:
            # The age comes from a record's timestamp, which can be an event time.
            age = _duration(self.age_ms)
            return f"The transaction of {name} is open. Its first record is dated {age} ago."
        text = f"The transaction of {name} has been open for {_duration(self.age_ms)}"
        if self.abort_command is None:
            return f"{text}, within its timeout of {_duration(self.timeout_ms)}."
        text += f", past its timeout of {_duration(self.timeout_ms)}."
        if self.is_hanging:
            text += (
                " No coordinator lists it as open, so it will not end by itself. Confirm that with "
                "`kafka-transactions.sh find-hanging`."
            )
        return f"{text} This command aborts it, which discards its records: {self.abort_command}"


class Remainder(msgspec.Struct, frozen=True, kw_only=True):
    """The records of a partition from its first open transaction on, which are not copied."""

    end_offset: int
    acknowledged_records: int
    """Those that are committed, or belong to no transaction."""
    uncommitted_records: int
    """Those of open and aborted transactions."""
    is_fully_counted: bool
    """False if the counting stopped early, after it had found acknowledged records."""
    transaction: OpenTransaction | None

    @property
    def is_loss(self) -> bool:
        """Whether the source has promised a producer to keep some of these records."""
        return self.acknowledged_records > 0


class Run(msgspec.Struct, kw_only=True):
    """The records that this process has read of a partition. An interrupted run read the others."""

    from_offset: int
    to_offset: int
    copied_records: int = 0
    aborted_records: int = 0


class PartitionAccount(msgspec.Struct, frozen=True, kw_only=True):
    """The account of one partition. End offsets are exclusive."""

    topic: str
    partition: int
    start_offset: int
    end_offset: int
    size_bytes: int
    this_run: Run
    remainder: Remainder | None
    moved_groups: dict[str, int]
    """The source's offset for each group that was moved back to `end_offset`."""
    repeated_jobs: dict[str, int]
    """For each share group, the most finished records that the copy delivers again."""
    lost_schema_writes: list[int]
    """The offsets of the records that Redpanda's registry ignores, which are left out."""
    first_retained_offset: int
    """The first start deletes the records before this offset."""
    unread_by: dict[str, int]
    """The offset of each group that has not read all records that the first start deletes."""
    is_compacted: bool
    oversized_batches: list[int]
    """The last offset of each batch that compaction cannot decode."""
    unknown_configs: tuple[str, ...]

    @property
    def loses_records_at_start(self) -> bool:
        """Whether retention deletes records when a broker starts."""
        return self.first_retained_offset > self.start_offset

    def findings(self) -> Iterator[str]:
        """Describe how the partition differs from the source, now or after the first start."""
        remainder = self.remainder
        transaction = remainder.transaction if remainder else None
        has_advice = transaction and (transaction.abort_command or transaction.missing_right)
        if remainder and (remainder.is_loss or has_advice):
            count = _counted(remainder.acknowledged_records, "acknowledged record")
            yield (
                f"Left out: {_offsets(self.end_offset, remainder.end_offset)}, with "
                f"{count if remainder.is_fully_counted else f'at least {count}'}, behind an open "
                f"transaction. {transaction.describe() if transaction else ''}"
            ).rstrip()
        for group, offset in self.moved_groups.items():
            yield f"Group {group} moves back from offset {offset} to {self.end_offset}."
        for group, jobs in self.repeated_jobs.items():
            yield (
                f"Share group {group} may get up to {_counted(jobs, 'finished job')} again. To "
                "avoid that, let it finish all jobs at the source."
            )
        if self.lost_schema_writes:
            yield (
                "Left out: the writes that Redpanda's registry ignores, at offset "
                f"{', '.join(map(str, self.lost_schema_writes))}."
            )
        if self.loses_records_at_start:
            deleted = _offsets(self.start_offset, self.first_retained_offset)
            yield f"The first start deletes {deleted}."
        for group, offset in self.unread_by.items():
            unread = _offsets(max(offset, self.start_offset), self.first_retained_offset)
            yield f"Group {group} has not read {unread}."
        if self.oversized_batches:
            yield (
                f"Compaction cannot decode {_counted(len(self.oversized_batches), 'batch', 'es')}, "
                f"the first of which ends at offset {self.oversized_batches[0]}. It keeps such "
                f"batches (malformed, or above {DECOMPRESSED_BYTES_MAX // 2**20} MiB when "
                "decompressed), and all later tombstones."
            )


class Account(msgspec.Struct, frozen=True, kw_only=True):
    """The account of a whole copy, as of one snapshot of the source."""

    is_move: bool
    """False for a snapshot, during which the clients may keep running."""
    is_final: bool
    """False while the operator is asked for confirmation."""
    is_complete: bool
    """Whether the copy has all topics, acknowledged records and groups, and keeps unread ones."""
    is_released: bool = False
    """Whether brokers can start on the copy."""
    visibility_gap: str | None = None
    """Why the source may hide topics and groups from this user."""
    selects_topics: bool = False
    """Whether the user has named the topics to copy, so that a `visibility_gap` is no loss."""
    estimated_pause_s: int | None = None
    partitions: list[PartitionAccount]
    group_count: int
    hidden_groups: list[str]
    active_groups: list[str]
    excluded_topics: list[str]
    notes: list[str]

    @property
    def deletions(self) -> set[tuple[str, str | None]]:
        """The topics that lose records at the first start, alone and with each lagging group."""
        return {
            (partition.topic, group)
            for partition in self.partitions
            if partition.loses_records_at_start
            for group in (None, *partition.unread_by)
        }

    @property
    def lagging_groups(self) -> set[str]:
        """The groups that have not read some records that the first start deletes."""
        return {group for partition in self.partitions for group in partition.unread_by}

    def describe_losses(self) -> str:
        """Say what an incomplete copy lacks."""
        remainders = [p.remainder for p in self.partitions if p.remainder and p.remainder.is_loss]
        losses = []
        if remainders:
            count = sum(remainder.acknowledged_records for remainder in remainders)
            is_exact = all(remainder.is_fully_counted for remainder in remainders)
            losses.append(
                f"{'' if is_exact else 'at least '}{_counted(count, 'acknowledged record')} behind "
                "open transactions"
            )
        if self.hidden_groups:
            losses.append(f"the offsets of {_counted(len(self.hidden_groups), 'group')}")
        if self.is_move and self.active_groups:
            losses.append(
                f"what the members of {listed(self.active_groups)} still write and commit"
            )
        if self.visibility_gap and not self.selects_topics:
            losses.append("any topics and groups that ACLs hide")
        if groups := self.lagging_groups:
            losses.append(f"the retention to keep records that {listed(groups)} must still read")
        return ", and ".join(losses)

    def lines(self) -> Iterator[str]:
        """Yield the account as text. Partitions without findings are only counted."""
        yield "Account of the copy:" if self.is_final else "Account of the copy so far:"
        for note in self.notes:
            yield f"  {note}"
        for partition in self.partitions:
            if findings := list(partition.findings()):
                name = describe(TopicPartition(partition.topic, partition.partition))
                copied = _offsets(partition.start_offset, partition.end_offset)
                yield f"  In {name}, the copy has {copied}."
                yield from (f"    {finding}" for finding in findings)
        yield from (f"  {line}" for line in (*self._totals(), *self._warnings()))

    def _totals(self) -> Iterator[str]:
        partitions = self.partitions
        topics = {partition.topic for partition in partitions}
        runs = [partition.this_run for partition in partitions]
        yield (
            f"The copy has {_counted(len(partitions), 'partition')} of "
            f"{_counted(len(topics), 'topic')}, and {_counted(self.group_count, 'group')}. "
            f"This run has copied {_counted(sum(run.copied_records for run in runs), 'record')}, "
            f"and left out {_counted(sum(run.aborted_records for run in runs), 'aborted record')}."
        )
        if self.excluded_topics:
            yield f"Left out by --topic or --exclude-topic: {listed(self.excluded_topics)}."
        if count := sum(1 for partition in partitions if partition.remainder):
            yield f"Open transactions end the copy of {_counted(count, 'partition')}. " + (
                "To get what is behind them, copy again after they have ended."
                if self.is_final
                else "The copy will wait until they have ended."
            )
        if count := sum(1 for partition in partitions if partition.is_compacted):
            yield (
                f"Compaction continues in {_counted(count, 'partition')}, and may remove "
                "superseded records sooner than the source would."
            )

    @property
    def _next(self) -> str:
        """The end of a sentence that says when a remedy at the source takes effect."""
        if not self.is_final:
            return "before you confirm"
        if self.is_released:
            return "and copy again to an empty destination"
        return "and run the same command again"

    def _warnings(self) -> Iterator[str]:
        unknown: dict[tuple[str, ...], set[str]] = {}
        for partition in self.partitions:
            if partition.unknown_configs:
                unknown.setdefault(partition.unknown_configs, set()).add(partition.topic)
        for configs, topics in unknown.items():
            yield (
                f"The source reports no valid {', '.join(configs)} for {listed(topics)}. The copy "
                "has values that delete nothing. Set them with `tidings topics alter`."
            )
        if self.visibility_gap:
            yield (
                f"ACLs may hide topics and groups from the copy, because {self.visibility_gap}. "
                "To be sure that nothing is missing, copy as a super user."
            )
        if self.hidden_groups:
            yield (
                f"Left out: the offsets of {listed(self.hidden_groups)}. Allow this user Describe "
                "on these groups."
            )
        if self.active_groups:
            yield (
                f"The source still lists members of {listed(self.active_groups)}. Offsets that "
                "they commit from now on are not copied."
                + (f" Stop them, {self._next}." if self.is_move else "")
            )
        if topics := {topic for topic, _ in self.deletions}:
            yield (
                f"Some records of {listed(topics)} are beyond their retention. Kafka keeps them "
                "until their whole segment has expired, but Tidings deletes them when it starts. "
                f"To keep them, raise retention.ms or retention.bytes at the source {self._next}."
            )
        if groups := self.lagging_groups:
            yield (
                f"The copy is incomplete, because {listed(groups)} would lose unread records. "
                "Raise the retention, let each group catch up, or delete a group that is no longer "
                f"needed. Do that at the source {self._next}."
            )
        if self.estimated_pause_s is not None:
            yield (
                f"The copy will need about {self.estimated_pause_s} s to finish after the clients "
                "have stopped."
            )


def _counted(count: int, noun: str, plural_suffix: str = "s") -> str:
    return f"{count:,} {noun}{'' if count == 1 else plural_suffix}"


def _offsets(start: int, end: int) -> str:
    if end <= start + 1:
        return f"offset {start}" if end > start else "no records"
    return f"offsets {start} to {end - 1}"


def _duration(time_ms: int) -> str:
    for unit, unit_ms in (("days", 86_400_000), ("h", 3_600_000), ("min", 60_000)):
        if time_ms >= 2 * unit_ms:
            return f"{time_ms // unit_ms} {unit}"
    return f"{time_ms // 1000} s"

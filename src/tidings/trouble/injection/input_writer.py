"""Writes an application's input, laid out as it could be in a real topic.

Every layout has the same distinct valid records, and keeps those with the same key in order.
Layouts differ in their partitions, offsets and times of arrival, and in what lies between records.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import count
from typing import NamedTuple

from tidings.embedded import NewRecord
from tidings.embedded.batches import header_pairs
from tidings.engine.log import NewBatch
from tidings.kafka.broker import Broker
from tidings.protocol.batches.partitioning import partition_of
from tidings.protocol.batches.record_batch import (
    HEADER_BYTES,
    TRANSACTIONAL,
    Compression,
    read_header,
    rewritten,
)
from tidings.protocol.batches.records import NO_PRODUCER, RecordFields, encode_batch
from tidings.protocol.batches.walk import RecordCursor
from tidings.topics.transactions.markers import marker
from tidings.trouble.cluster.transaction_writer import TransactionWriter
from tidings.trouble.history.events import BAD_RECORD_HEADER
from tidings.trouble.kinds import Kind
from tidings.trouble.kinds.inputs import (
    AbortedInput,
    CompactedInput,
    DuplicateInput,
    EmptyBatches,
    IdleRestart,
    LateBacklog,
    LateInput,
    MalformedInput,
    MorePartitions,
    NullInput,
    PacedInput,
    ReturningPartition,
    SingleRecords,
    TransactionalInput,
)
from tidings.types import TopicPartition

BATCH_RECORDS = 3
"""Records per batch, unless that would make more than `BATCHES_MAX` batches in a partition."""

BATCHES_MAX = 100

BATCH_BYTES_MAX = 256 * 1024
"""A batch ends with the record that reaches this size."""

_BAD_VALUES: dict[type[Kind], tuple[bytes | None, ...]] = {
    MalformedInput: (b'{"malformed": ', b"\xff\xfe malformed"),
    NullInput: (None,),
}

_REMOVED = RecordFields(0, None, None, ())
"""Stands in for a record that compaction has removed."""


class Input(NamedTuple):
    """The records that an application finds in its source topic."""

    topic: str
    records: Sequence[NewRecord]
    partition_count: int = 1
    may_add_partitions: bool = False
    may_repeat: bool = False
    """Whether the user has said that the input's producer may send a record twice."""
    may_restart: bool = False
    """Whether the application that reads the input may be killed."""
    may_scale: bool = False
    """Whether several instances read the input, and may be started and stopped."""

    def suits(self, kind: Kind) -> bool:
        """Whether this input can be written in the layout `kind`."""
        conditions: dict[type[Kind], bool] = {
            CompactedInput: self.has_keys,  # A compacted topic rejects records without a key.
            MorePartitions: self.may_add_partitions,
            DuplicateInput: self.may_repeat,
            IdleRestart: self.may_restart,
            ReturningPartition: self.may_scale,
        }
        return all(holds for layout, holds in conditions.items() if isinstance(kind, layout))

    @property
    def has_keys(self) -> bool:
        """Whether all records have a key, as in a compacted topic."""
        return all(record.key is not None for record in self.records)


class PendingRecord(NamedTuple):
    """A record that is written while the application runs."""

    partition: TopicPartition
    record: NewRecord


class PendingInput(NamedTuple):
    """The records that have yet to be written."""

    paced: list[PendingRecord]
    late: list[PendingRecord]
    """The records to write once the application is idle."""
    scaled_out: list[PendingRecord]
    """The records to write while all instances run, in `ReturningPartition`."""


def partition_count_of(source: Input, layout: Sequence[Kind]) -> int:
    """Return the number of partitions that an input's topic has in a layout."""
    has_more = source.may_add_partitions and MorePartitions in map(type, layout)
    return source.partition_count + (MorePartitions.extra_count if has_more else 0)


def partitions_of(source: Input, partition_count: int) -> list[int]:
    """Return the partition of each record. Records without a key use the partitions in turn."""
    turns = count()
    return [
        next(turns) % partition_count if key is None else partition_of(key, partition_count)
        for key in (record.key for record in source.records)
    ]


async def write_input(
    broker: Broker, source: Input, layout: Sequence[Kind], *, triggers_known_bugs: bool
) -> PendingInput:
    """Append the records to their topic, which must exist; return the held-back records."""
    now_ms, kinds = broker.clock.now_ms(), set(map(type, layout))
    numbers = partitions_of(source, partition_count_of(source, layout))
    last_indexes = {number: index for index, number in enumerate(numbers)}
    by_partition: dict[int, list[RecordFields]] = defaultdict(list)
    pending = PendingInput([], [], [])
    totals, seen = Counter(numbers), Counter[int]()
    for index, (number, record) in enumerate(zip(numbers, source.records, strict=True)):
        held_back = PendingRecord(TopicPartition(source.topic, number), record)
        half, third = (parts * seen[number] // totals[number] for parts in (2, 3))
        seen[number] += 1
        is_late = LateBacklog in kinds or (LateInput in kinds and index == last_indexes[number])
        if ReturningPartition in kinds and third:
            (pending.scaled_out if third == 1 else pending.late).append(held_back)
        elif IdleRestart in kinds and half:
            pending.late.append(held_back)
        elif kinds & {ReturningPartition, IdleRestart}:
            by_partition[number].append(_fields_of(record, now_ms))
        elif is_late and number in by_partition:
            pending.late.append(held_back)
        elif PacedInput in kinds and index >= len(numbers) / 2:
            pending.paced.append(held_back)
        else:
            by_partition[number].append(_fields_of(record, now_ms))
    layout = list(filter(source.suits, layout))
    bad_records = _bad_records(source, layout, now_ms)
    for number, records in by_partition.items():
        for index, bad_record in enumerate(bad_records, 1):
            # A good record follows each, so that an application that stops leaves work undone.
            records.insert(index * len(records) // (len(bad_records) + 1), bad_record)
        partition = TopicPartition(source.topic, number)
        writer = _PartitionWriter(
            broker, partition, layout, triggers_known_bugs=triggers_known_bugs
        )
        await writer.write(list(_batches(records, 1 if SingleRecords in kinds else BATCH_RECORDS)))
    return pending


def _bad_records(source: Input, layout: Sequence[Kind], now_ms: int) -> list[RecordFields]:
    """Return the malformed or null records that a layout adds to each partition.

    They share no key or id with a valid record. Otherwise a null value would be a legitimate
    deletion of that record.
    """
    values = [value for kind in layout for value in _BAD_VALUES.get(type(kind), ())]
    if not values:
        return []
    first, *others = source.records
    headers = [
        entry
        for entry in header_pairs(first.headers)
        if all(entry in header_pairs(other.headers) for other in others)
    ]
    key = BAD_RECORD_HEADER.encode() if source.has_keys else None
    return [
        RecordFields(now_ms, key, value, (*headers, (BAD_RECORD_HEADER, b""))) for value in values
    ]


def _fields_of(record: NewRecord, now_ms: int) -> RecordFields:
    time_ms = now_ms if record.timestamp_ms is None else record.timestamp_ms
    return RecordFields(time_ms, record.key, record.value, header_pairs(record.headers))


def _batches(records: Sequence[RecordFields], size: int) -> Iterator[list[RecordFields]]:
    records_max = max(size, -(-len(records) // BATCHES_MAX))
    batch: list[RecordFields] = []
    size_bytes = 0
    for record in records:
        batch.append(record)
        size_bytes += len(record.key or b"") + len(record.value or b"")
        if len(batch) >= records_max or size_bytes >= BATCH_BYTES_MAX:
            yield batch
            batch, size_bytes = [], 0
    if batch:
        yield batch


_BEFORE_EMPTY_BATCHES = (0, 2, 4, 6, 8)
"""librdkafka doubles its fetch size after a response with only an empty batch, and fails the 11th
time. A real broker would have sent more by then, but `small batches` never does."""


class _PartitionWriter:
    def __init__(
        self,
        broker: Broker,
        partition: TopicPartition,
        layout: Sequence[Kind],
        *,
        triggers_known_bugs: bool,
    ) -> None:
        self._triggers_known_bugs = triggers_known_bugs
        self._broker = broker
        self._partition = partition
        kinds = {type(kind) for kind in layout}
        self._is_transactional = TransactionalInput in kinds
        self._has_aborts = AbortedInput in kinds
        self._has_duplicates = DuplicateInput in kinds
        self._is_compacted = CompactedInput in kinds
        self._has_empty_batches = EmptyBatches in kinds

    async def write(self, batches: Sequence[Sequence[RecordFields]]) -> None:
        for index, records in enumerate(batches):
            is_last = index == len(batches) - 1
            if self._has_aborts and index % 2 == 0:
                await self._write_transaction(records, is_commit=False)
            # The last batch is in the active segment, which Kafka does not compact.
            has_gaps = self._is_compacted and not is_last
            if self._is_transactional:
                await self._write_transaction(records, is_commit=True, has_gaps=has_gaps)
            else:
                await self._append(_encode(records, NO_PRODUCER, has_gaps=has_gaps))
            if self._has_duplicates and index % 2 == 0:
                await self._append(_encode(records, NO_PRODUCER, has_gaps=False))
            if self._has_duplicates and is_last and index:
                # A producer that was restarted repeats a record long after the original.
                await self._append(_encode(batches[0][:1], NO_PRODUCER, has_gaps=False))
            if self._has_aborts and (index == 0 or is_last):
                await self._write_transaction(records if is_last else (), is_commit=False)
            if self._has_empty_batches and index in _BEFORE_EMPTY_BATCHES and not is_last:
                await self._write_empty_batches(records[-1].timestamp_ms)

    async def _write_transaction(
        self, records: Sequence[RecordFields], *, is_commit: bool, has_gaps: bool = False
    ) -> None:
        transaction = TransactionWriter(self._broker, self._partition)
        producer = await transaction.begin()
        if records:
            await transaction.append(_encode(records, producer, has_gaps=has_gaps))
        await transaction.end(is_commit=is_commit)

    async def _write_empty_batches(self, now_ms: int) -> None:
        """Write empty batches, as compaction leaves them to preserve a producer's last batch."""
        removed = [_REMOVED._replace(timestamp_ms=now_ms)] * (2 if self._triggers_known_bugs else 1)
        producer_id = await self._broker.log.allocate_producer_id()
        batches = [encode_batch(removed, Compression.NONE, (producer_id, 0, 0))]
        if self._is_transactional and self._triggers_known_bugs:
            producer_id = await self._broker.log.allocate_producer_id()
            batches.append(marker(producer_id, 0, is_commit=True, now_ms=now_ms))
        for data in batches:
            await self._append(_keep_records(data, ()))

    async def _append(self, data: bytes) -> None:
        header = read_header(data)
        batch = NewBatch(
            self._partition, data, header.last_offset_delta + 1, None, header.max_timestamp_ms
        )
        await self._broker.log.append_all([batch])


def _encode(
    records: Sequence[RecordFields], producer: tuple[int, int, int], *, has_gaps: bool
) -> bytes:
    """Encode a batch; with gaps, one offset is unused before, between and after its records."""
    flags = 0 if producer == NO_PRODUCER else TRANSACTIONAL
    if not has_gaps:
        return encode_batch(records, Compression.NONE, producer, flags)
    removed = _REMOVED._replace(timestamp_ms=records[0].timestamp_ms)
    padded = [removed, *(entry for record in records for entry in (record, removed))]
    data = encode_batch(padded, Compression.NONE, producer, flags)
    return _keep_records(data, range(1, len(padded), 2))


def _keep_records(data: bytes, offset_deltas: Sequence[int]) -> bytes:
    """Remove all other records from an uncompressed batch, which keeps its range of offsets."""
    header = read_header(data)
    kept = []
    cursor = RecordCursor(data, HEADER_BYTES)
    for delta in range(header.record_count):
        cursor.advance()
        if delta in offset_deltas:
            kept.append(data[cursor.start : cursor.end])
    return rewritten(
        data,
        header._replace(record_count=len(kept)),
        attributes=header.attributes,
        max_timestamp_ms=header.max_timestamp_ms,
        records=b"".join(kept),
    )

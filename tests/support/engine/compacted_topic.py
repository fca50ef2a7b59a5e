"""A compacted topic on one node, and a reference model of Kafka's compaction."""

import asyncio
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from random import Random
from typing import NamedTuple

from tests.support.engine.single_node import A, RecordingPeers, WatchedBlobs, WatchedOrder
from tidings.core.entry import InTransaction, ProducerStamp
from tidings.core.pages import PageFormat
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.ports import BlobStore
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression, read_header
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.topics.compaction_keys import KeyedBatches
from tidings.topics.transactions.transaction_coordinator import TransactionCoordinator
from tidings.types import Offset, TopicPartition

FORMAT = PageFormat(20, 1000, 10**6, has_segments=True)
ROUND_S = 15
SETTINGS = Settings(
    linger_s=0,
    checkpoint_pages=1,
    compaction_interval_s=ROUND_S,
    collect_interval_s=1,
    rewrite_dead_bytes_min=1,
)
EAGER_COMPACTION = {
    "cleanup.policy": "compact",
    "min.cleanable.dirty.ratio": "0",
    "segment.ms": "1",
}
"""Configs with which every pass compacts the whole topic."""


class LoopClock:
    """A wall clock that follows the event loop's time."""

    def now_ms(self) -> int:
        return int(asyncio.get_running_loop().time() * 1000)


class Stores:
    """Stores that outlive their nodes."""

    def __init__(self, settings: Settings = SETTINGS) -> None:
        self.order = WatchedOrder()
        self.blobs = WatchedBlobs(self.order)
        self.settings = settings
        self._node_count = 0

    def log(self, *, blobs: BlobStore | None = None, **settings: float) -> Log:
        """Create a node. `blobs` optionally replaces the blob store for that node."""
        self._node_count += 1
        return Log(
            self.order,
            blobs or self.blobs,
            peers=RecordingPeers(),
            clock=LoopClock(),
            rng=Random(f"life {self._node_count}"),
            settings=replace(self.settings, **settings),
            page_format=FORMAT,
            batch_format=KeyedBatches(),
        )

    @property
    def stored_bytes(self) -> int:
        """The total size of all blobs."""
        return sum(len(data) for data in self.blobs._blobs.values())


class SlowReads(WatchedBlobs):
    """A second client of the blobs, which gets the results of reads only while `is_open` is set."""

    def __init__(self, stores: Stores) -> None:
        super().__init__(stores.order, stores.blobs.inner)
        self.is_open, self.read_started = asyncio.Event(), asyncio.Event()
        self.is_open.set()
        self.after("get_range", lambda _get, _data: self.read_started.set() or self.is_open.wait())


class ConsumedRecord(NamedTuple):
    """A record as a consumer sees it."""

    offset: int
    timestamp_ms: int
    key: bytes | None
    value: bytes | None


KeyValue = tuple[bytes | None, bytes | None]


def batch_of(
    records: Sequence[KeyValue], time_ms: int = 0, compression: Compression = Compression.NONE
) -> bytes:
    """Return a batch whose record timestamps are one millisecond apart."""
    fields = [
        RecordFields(time_ms + delta, key, value, ()) for delta, (key, value) in enumerate(records)
    ]
    return encode_batch(fields, compression)


async def append(log: Log, *records: KeyValue, name: TopicPartition = A, **options: object) -> int:
    """Append records as one batch; return the first offset."""
    time_ms = LoopClock().now_ms()
    data = batch_of(records, time_ms, **options)  # type: ignore[arg-type]
    newest_ms = time_ms + len(records) - 1
    return await log.append(name, data, len(records), max_timestamp_ms=newest_ms)


async def read(log: Log, name: TopicPartition = A, start: int = 0) -> list[ConsumedRecord]:
    """Return the records that a consumer reads from an offset."""
    records: list[ConsumedRecord] = []
    offset = Offset(start)
    while offset < log.state.end_offset(name):
        batches = await log.fetch(name, offset, 300)
        assert batches, f"the consumer is stuck at offset {offset}"
        for batch in batches:
            assert batch.last_offset >= offset, "a batch ends before the fetch offset"
            if not read_header(batch.data).is_control:
                records += [
                    ConsumedRecord(
                        batch.base_offset + delta, fields.timestamp_ms, fields.key, fields.value
                    )
                    for delta, fields in decode_batch(batch.data)
                    if batch.base_offset + delta >= offset
                ]
            offset = Offset(batch.last_offset + 1)
    return records


async def write_in_transaction(log: Log, transactional_id: str, *, is_commit: bool) -> None:
    """Write two records to key `t` in a transaction."""
    coordinator = TransactionCoordinator(log, LoopClock())
    registration = await coordinator.register(transactional_id, 10**6)
    for sequence in range(2):
        stamp = ProducerStamp(registration.producer_id, registration.epoch, sequence)
        claim = InTransaction(
            transactional_id, registration.producer_id, registration.epoch, joins=True
        )
        fields = RecordFields(LoopClock().now_ms(), b"t", b"%d" % is_commit, ())
        producer = (registration.producer_id, registration.epoch, sequence)
        data = encode_batch([fields], Compression.NONE, producer, TRANSACTIONAL)
        await log.append_all([NewBatch(A, data, 1, stamp, transaction=claim)])
    await coordinator.end(
        transactional_id, (registration.producer_id, registration.epoch), is_commit=is_commit
    )


@dataclass
class Model:
    """A minimal model of Kafka's compaction, in which each pass covers the whole topic."""

    retention_ms: int
    records: list[ConsumedRecord] = field(default_factory=list)
    # The deletion time of each tombstone, by offset.
    horizons: dict[int, int] = field(default_factory=dict)

    def append(self, base: int, records: Iterable[KeyValue], time_ms: int) -> None:
        for delta, (key, value) in enumerate(records):
            self.records.append(ConsumedRecord(base + delta, time_ms + delta, key, value))

    def compact(self, now_ms: int) -> None:
        newest = {record.key: record.offset for record in self.records}
        self.records = [
            record
            for record in self.records
            if record.key is not None
            and newest[record.key] == record.offset
            and not (
                record.value is None and self.horizons.get(record.offset, now_ms + 1) <= now_ms
            )
        ]
        for record in self.records:
            if record.value is None:
                self.horizons.setdefault(record.offset, now_ms + self.retention_ms)

    def expire_tombstones(self, now_ms: int) -> None:
        """Unlike Kafka, compact without new records if a tombstone has stayed twice as long."""
        horizons = [self.horizons[each.offset] for each in self.records if each.value is None]
        if horizons and min(horizons) + self.retention_ms <= now_ms:
            self.compact(now_ms)

"""Finds out what lies behind the open transactions of a snapshot, and who has opened them."""

from collections import Counter
from functools import partial
from itertools import islice
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.client import transactions
from tidings.client.admin import LATEST
from tidings.client.consumer import Fetched
from tidings.client.errors import BrokerRefused
from tidings.client.transactions import TransactionInfo
from tidings.client.visibility import missing_right
from tidings.maintenance.kafka_copy.account import OpenTransaction, Remainder
from tidings.maintenance.kafka_copy.snapshot import Snapshot, SourcePartition
from tidings.maintenance.kafka_copy.source import (
    FETCH_BYTES_MAX,
    FETCHED_PARTITIONS_MAX,
    KafkaSource,
)
from tidings.protocol.batches.fetched import batches_of
from tidings.protocol.batches.record_batch import BatchHeader, read_header
from tidings.protocol.security.acls import ResourceType
from tidings.topics.transactions.markers import is_abort
from tidings.types import TopicPartition

COUNTED_BYTES_MAX = 16 * 1024 * 1024
"""How much of a partition is read to count acknowledged records, once there is one."""

_OPEN_STATES = ("Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence")

_STATE_TOPIC = "__transaction_state"
"""The leaders of this topic's partitions are Kafka's transaction coordinators."""

_NO_LEADER = -1


class _Listing(NamedTuple):
    """The transactions that the coordinators report, and why some may be missing."""

    infos: dict[int, TransactionInfo]
    """By producer id."""
    missing_right: str | None
    has_offline_coordinator: bool


class _Count:
    """Counts the records of a partition from its stable offset to its end."""

    def __init__(self, partition: SourcePartition) -> None:
        self.position: int = partition.stable
        self.end = partition.end
        self.first: BatchHeader | None = None
        """The first batch of the oldest open transaction."""
        self.total = self.acknowledged = self._size_bytes = 0
        self._undecided: Counter[int] = Counter()

    @property
    def is_done(self) -> bool:
        is_enough = self.acknowledged > 0 and self._size_bytes >= COUNTED_BYTES_MAX
        return is_enough or self.position >= self.end

    def add(self, fetched: Fetched) -> None:
        for base, batch in batches_of(fetched.data):
            header = read_header(batch)
            if base >= self.end:
                self.position = self.end
                return
            self.position = base + header.last_offset_delta + 1
            self._size_bytes += len(batch)
            if header.is_control:
                count = self._undecided.pop(header.producer_id, 0)
                self.acknowledged += 0 if is_abort(batch) else count
                continue
            self.total += header.record_count
            if header.is_transactional:
                self.first = self.first or header
                self._undecided[header.producer_id] += header.record_count
            else:
                self.acknowledged += header.record_count


async def find_remainders(
    source: KafkaSource, snapshot: Snapshot, now_ms: int, timeout_max_ms: int
) -> dict[TopicPartition, Remainder]:
    """Describe the records that open transactions hold back.

    `timeout_max_ms` is the longest timeout that the source allows a transaction.
    """
    partitions = {name: p for name, p in snapshot.partitions.items() if p.stable < p.end}
    counts = {name: _Count(partition) for name, partition in partitions.items()}
    leaders = {name: partition.leader for name, partition in partitions.items()}
    for leader in dict.fromkeys(leaders.values()):
        await _count(source, leader, {n: counts[n] for n in counts if leaders[n] == leader})
    producer_ids = sorted({count.first.producer_id for count in counts.values() if count.first})
    listing = None
    if producer_ids:
        describe = partial(_list_producers, source, producer_ids)
        listing = await source.optional("list_transactions", "transactions", describe)
    # Read AFTER the coordinators: if it has not moved, they have described the same transaction.
    stables = await source.offsets(leaders, LATEST)

    def transaction_of(name: TopicPartition, first: BatchHeader) -> OpenTransaction:
        info = listing.infos.get(first.producer_id) if listing else None
        transaction = partial(
            OpenTransaction,
            transactional_id=info.transactional_id if info else None,
            producer_id=first.producer_id,
        )
        age_ms = max(now_ms - first.max_timestamp_ms, 0) if first.max_timestamp_ms >= 0 else 0
        if listing is None or stables[name] > partitions[name].stable:
            return transaction(age_ms=age_ms)
        commands = source.cluster.commands
        is_hanging = info is None or info.state not in _OPEN_STATES or name not in info.partitions
        if info is None or is_hanging:
            if listing.missing_right or listing.has_offline_coordinator:
                return transaction(age_ms=age_ms, missing_right=listing.missing_right)
            place = "--topic", name.topic, "--partition", name.partition
            command = commands.kafka_line(
                "kafka-transactions.sh", "abort", *place, "--start-offset", first.base_offset
            )
        elif info.is_ongoing:
            age_ms = max(now_ms - info.started_ms, 0)
            command = commands.line("transactions abort", name=info.transactional_id)
        else:
            # Its outcome is decided, and the marker is on its way.
            return transaction(age_ms=age_ms)
        timeout_ms = info.timeout_ms if info else timeout_max_ms
        return transaction(
            age_ms=age_ms,
            timeout_ms=timeout_ms,
            is_hanging=is_hanging,
            abort_command=command if age_ms > timeout_ms else None,
        )

    return {
        name: Remainder(
            end_offset=count.end,
            acknowledged_records=count.acknowledged,
            uncommitted_records=count.total - count.acknowledged,
            is_fully_counted=count.position >= count.end,
            transaction=transaction_of(name, count.first) if count.first else None,
        )
        for name, count in counts.items()
    }


async def _count(source: KafkaSource, leader: int, counts: dict[TopicPartition, _Count]) -> None:
    while unfinished := [name for name, count in counts.items() if not count.is_done]:
        requests = {
            name: (counts[name].position, FETCH_BYTES_MAX)
            for name in islice(unfinished, FETCHED_PARTITIONS_MAX)
        }
        fetches = await source.fetch(leader, requests, committed=False)
        for name, start in fetches.starts.items():
            counts[name].position = start
        for name, fetched in fetches.records.items():
            counts[name].add(fetched)


async def _list_producers(source: KafkaSource, producer_ids: list[int]) -> _Listing:
    cluster, infos = source.cluster, {}
    for name, producer_id, _ in await transactions.transactional_ids(cluster, producer_ids):
        try:
            infos[producer_id] = await transactions.describe(cluster, name)
        except BrokerRefused as refused:
            # The id may have expired since. After any other error, its state is unknown.
            if refused.code is not ErrorCode.transactional_id_not_found:
                raise
    metadata = await cluster.first.ask(
        "metadata", topics=[{"name": _STATE_TOPIC}], allow_auto_topic_creation=False
    )
    leaders = [partition.leader_id for topic in metadata.topics for partition in topic.partitions]
    right = await missing_right(cluster, ResourceType.TRANSACTIONAL_ID)
    return _Listing(infos, right, _NO_LEADER in leaders)

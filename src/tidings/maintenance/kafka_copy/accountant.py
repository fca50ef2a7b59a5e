"""Computes the account of a copy from the destination and a snapshot of the source."""

from collections.abc import Mapping

from tidings.client.users import users
from tidings.engine.log import Log
from tidings.maintenance.copy.destination_log import concurrently
from tidings.maintenance.kafka_copy.account import Account, PartitionAccount, Remainder, Run
from tidings.maintenance.kafka_copy.destination_log import stored_batches
from tidings.maintenance.kafka_copy.leftovers import USERS, leftovers
from tidings.maintenance.kafka_copy.schema_writes import SCHEMAS, SchemaWrites
from tidings.maintenance.kafka_copy.snapshot import Snapshot
from tidings.maintenance.kafka_copy.source import KafkaSource
from tidings.maintenance.kafka_copy.transactions import find_remainders
from tidings.maintenance.kafka_copy.visibility import find_visibility_gap
from tidings.ports import Clock
from tidings.protocol.batches.record_batch import read_header
from tidings.topics.compaction_keys import KeyedBatches
from tidings.types import Offset, TopicPartition

TRANSACTION_TIMEOUT_MAX_MS = 900_000
"""Kafka's default for `transaction.max.timeout.ms`."""


class Accountant:
    """Collects what the account of one run needs. Its methods raise the errors of both sides."""

    def __init__(
        self, source: KafkaSource, clock: Clock, cluster_id: str, *, is_move: bool
    ) -> None:
        self._is_move = is_move
        self._source = source
        self._clock = clock
        self.broker_configs: dict[str, str] = {}
        self.runs: dict[TopicPartition, Run] = {}
        """Filled by the `RecordCopier`."""
        self.schema_writes = SchemaWrites(cluster_id)
        self._users: list[str] = []
        # By compacted partition: the end of the inspected batches, and the undecodable ones.
        self._inspected: dict[TopicPartition, int] = {}
        self._oversized: dict[TopicPartition, list[int]] = {}

    async def read_settings(self) -> None:
        """Read the source's broker configs and users."""
        source = self._source
        self.broker_configs = await source.broker_configs()
        api = "describe_user_scram_credentials"
        self._users = list(await source.optional(api, USERS, lambda: users(source.cluster)) or ())

    async def inspect(self, log: Log) -> None:
        """Find the new batches that compaction cannot decode. Call this after each round."""
        batch_format = KeyedBatches()
        for name in list(log.state.partitions):
            position = max(self._inspected.get(name, 0), log.state.log_start_offset(name))
            if position < log.state.end_offset(name) and _is_compacted(log, name):
                async for batch in stored_batches(log, name, position):
                    if batch_format.is_opaque(batch.data):
                        self._oversized.setdefault(name, []).append(batch.last_offset)
                    self._inspected[name] = batch.last_offset + 1

    async def remainders(self, snapshot: Snapshot) -> dict[TopicPartition, Remainder]:
        """Describe the records that open transactions hold back."""
        timeout = self.broker_configs.get("transaction.max.timeout.ms", "")
        timeout_ms = int(timeout) if timeout.isdecimal() else TRANSACTION_TIMEOUT_MAX_MS
        return await find_remainders(self._source, snapshot, self._clock.now_ms(), timeout_ms)

    async def account(self, log: Log, snapshot: Snapshot, *, is_final: bool) -> Account:
        """Return the account of a log that has been copied up to a snapshot."""
        remainders = await self.remainders(snapshot)
        groups = snapshot.groups | snapshot.share_groups
        offsets: dict[TopicPartition, dict[str, Offset]] = {}
        for group in sorted(groups):
            for name, (offset, _) in groups[group].items():
                offsets.setdefault(name, {})[group] = offset
        readers: dict[str, dict[str, None]] = {}
        for name, committed in offsets.items():
            readers.setdefault(name.topic, {}).update(dict.fromkeys(committed))
        retained: dict[TopicPartition, Offset] = {}
        unread: dict[TopicPartition, dict[str, int]] = {}

        async def find_retained(name: TopicPartition) -> None:
            start = log.state.log_start_offset(name)
            retained[name], unread[name] = await log.first_retained_offset(name), {}
            if retained[name] > start:
                # A group of the topic that has no offset in a partition has read none of it.
                positions = dict.fromkeys(readers.get(name.topic, ()), start)
                positions |= offsets.get(name, {})
                unread[name] = await _unread_by(log, name, positions, retained[name])

        def account_of(name: TopicPartition) -> PartitionAccount:
            start, end = log.state.log_start_offset(name), snapshot.partitions[name].stable
            stored, committed = log.state.partitions.get(name), offsets.get(name, {})
            lost_writes = self.schema_writes.lost_offsets if name == SCHEMAS else ()
            return PartitionAccount(
                topic=name.topic,
                partition=name.partition,
                start_offset=start,
                end_offset=end,
                size_bytes=stored.size_bytes if stored else 0,
                this_run=self.runs.get(name) or Run(from_offset=end, to_offset=end),
                remainder=remainders.get(name),
                moved_groups={
                    group: offset
                    for group, offset in committed.items()
                    if snapshot.stable_offset(name, offset) != offset
                },
                repeated_jobs={
                    group: count
                    for group in committed
                    if group in snapshot.share_groups
                    and (count := snapshot.repeated_jobs(group, name))
                },
                lost_schema_writes=sorted(offset for offset in lost_writes if offset >= start),
                first_retained_offset=retained[name],
                unread_by=unread[name],
                is_compacted=_is_compacted(log, name),
                oversized_batches=[last for last in self._oversized.get(name, ()) if last >= start],
                unknown_configs=snapshot.topics[name.topic].unknown_configs,
            )

        await concurrently(snapshot.partitions, find_retained)
        gap = await find_visibility_gap(self._source)
        selects_topics = bool(self._source.selection.included)
        active = sorted(snapshot.active_groups) if is_final else []
        has_losses = (
            any(remainder.is_loss for remainder in remainders.values())
            or any(unread.values())
            or bool(snapshot.hidden_groups)
            or (self._is_move and bool(active))
            or (gap is not None and not selects_topics)
        )
        return Account(
            is_move=self._is_move,
            is_final=is_final,
            is_complete=not has_losses,
            visibility_gap=gap,
            selects_topics=selects_topics,
            partitions=[account_of(name) for name in snapshot.partitions],
            group_count=len(groups),
            hidden_groups=sorted(snapshot.hidden_groups),
            active_groups=active,
            excluded_topics=sorted(snapshot.excluded_topics),
            notes=[*leftovers(snapshot, self._source.refusals, self.broker_configs, self._users)],
        )


async def _unread_by(
    log: Log, name: TopicPartition, positions: Mapping[str, Offset], retained: Offset
) -> dict[str, int]:
    """Return the groups that have a record between their position and `retained`.

    A group that has caught up may still be before a transaction marker, or before a gap.
    """
    start = log.state.log_start_offset(name)
    for position in sorted({p for p in positions.values() if p < retained}, reverse=True):
        if await _has_record(log, name, max(position, start), retained):
            return {group: offset for group, offset in positions.items() if offset <= position}
    return {}


async def _has_record(log: Log, name: TopicPartition, start: Offset, end: Offset) -> bool:
    async for batch in stored_batches(log, name, start):
        if batch.base_offset >= end:
            break
        header = read_header(batch.data)
        if header.record_count and not header.is_control:
            return True
    return False


def _is_compacted(log: Log, name: TopicPartition) -> bool:
    return log.config_of(log.state.topics[name.topic]).compacts

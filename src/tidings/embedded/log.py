"""`EmbeddedLog`: the in-process API for topics, records and consumer groups."""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Literal

from msgspec.structs import replace

from tidings.core.entry import CommitOffsets
from tidings.core.limits import TOPIC_PARTITIONS_MAX
from tidings.data.sql.async_session import open_session
from tidings.embedded.arguments import mapping, milliseconds, text, texts, whole
from tidings.embedded.batches import (
    PlannedBatch,
    add_new,
    appended_records,
    check_retention,
    plan_batches,
    size_bounds,
)
from tidings.embedded.lifetime import Lifetime
from tidings.embedded.reader import Reading
from tidings.embedded.records import Headers, NewRecord, Record, TopicInfo
from tidings.embedded.topic_source import LogSource
from tidings.embedded.transaction import Commit, CompressionName, NewRecords, Transaction
from tidings.engine.log import Log
from tidings.errors import (
    InvalidRequest,
    OffsetOutOfRange,
    TidingsError,
    Unavailable,
    UnknownTopicOrPartition,
)
from tidings.inputs.config_type import InvalidConfig
from tidings.inputs.quantities import plain_configs
from tidings.inputs.times import TimeRange
from tidings.ports import Clock
from tidings.protocol.batches.columns import RecordColumns
from tidings.protocol.batches.partitioning import JAVA, group_by_partition
from tidings.protocol.batches.record_batch import Compression
from tidings.system import extras
from tidings.topics.aborted import CommittedSnapshot
from tidings.topics.append_rules import rules_of
from tidings.topics.configs import own_configs, parse_configs
from tidings.topics.creation import create_topic
from tidings.topics.offsets_by_time import NOTHING, first_at
from tidings.topics.share_documents import start_added_partitions
from tidings.topics.transactions.transaction_coordinator import STATE_NAMES
from tidings.topics.workers import NoThreads
from tidings.types import Offset, TopicPartition

if TYPE_CHECKING:
    import pyarrow

    from tidings.topics.schema_validation import SchemaValidator

type Start = Literal["beginning", "end"] | int | Mapping[int, int]
"""Where to start reading: "beginning", "end", an offset (if a single partition is read), or offsets
by partition. Omitted partitions are read from the beginning.
"""

logger = logging.getLogger(__name__)

_CODECS = {codec.name.lower(): codec for codec in Compression}


class EmbeddedLog:
    """An in-process log. `tidings.open` creates and closes it.

    Use it on one event loop, with any number of concurrent tasks. Every call may also raise:
        InvalidRequest: The log was closed, or belongs to another event loop.
        Unavailable: The call had no effect, because the disk is full or too many calls are waiting.
            Try again later.
        Indeterminate: The outcome is unknown.
    """

    def __init__(self, log: Log, clock: Clock, lifetime: Lifetime) -> None:
        """Wrap an engine log, which must be recovered and have exclusive use of its stores."""
        self._log = log
        self._clock = clock
        self._lifetime = lifetime
        self._schema_validator: SchemaValidator | None = None
        # The next partition for records without keys, by topic.
        self._turns: defaultdict[str, int] = defaultdict(int)

    # Topics -------------------------------------------------------------------------------------

    async def create_topic(
        self, topic: str, partitions: int = 1, *, configs: Mapping[str, str] | None = None
    ) -> bool:
        """Create a topic. Return False if it already exists, even with different configs.

        `configs` are Kafka's topic configs, for example `{"retention.ms": "1h"}`.

        Raises:
            InvalidRequest: The name, the number of partitions or a config is invalid.
        """
        topic, partitions = text(topic, "a topic's name"), whole(partitions, "partitions")
        parsed = _parsed(texts(configs or {}, "config"))
        with self._lifetime:
            return await create_topic(self._log, topic, partitions, parsed)

    async def create_partitions(self, topic: str, partitions: int) -> None:
        """Increase the partition count to `partitions`. Keys may then map to other partitions.

        Raises:
            UnknownTopicOrPartition: There is no such topic.
            InvalidRequest: The topic already has that many partitions, or the count is too large.
        """
        topic, partitions = text(topic, "a topic's name"), whole(partitions, "partitions")
        with self._lifetime:
            await self._log.barrier()
            stored = self._log.state.topics.get(topic)
            if stored is not None and partitions <= TOPIC_PARTITIONS_MAX:
                await start_added_partitions(self._log, stored, partitions)
            await self._log.create_partitions(topic, partitions)

    async def delete_topic(self, topic: str) -> None:
        """Delete a topic, its records, and the offsets that groups committed for it.

        Raises:
            UnknownTopicOrPartition: There is no such topic.
        """
        topic = text(topic, "a topic's name")
        with self._lifetime:
            await self._log.delete_topic(topic)

    async def topics(self) -> dict[str, TopicInfo]:
        """Return all topics by name."""
        self._lifetime.check()
        await self._log.barrier()
        return {
            name: TopicInfo(topic.partition_count, own_configs(topic.configs))
            for name, topic in self._log.state.topics.items()
        }

    async def offsets(self, topic: str) -> dict[int, range]:
        """Return the range of readable offsets for each partition.

        Raises:
            UnknownTopicOrPartition: There is no such topic.
        """
        self._lifetime.check()
        await self._log.barrier()
        names = self._names(topic, None)
        state = self._log.state
        return {
            name.partition: range(state.log_start_offset(name), state.end_offset(name))
            for name in names
        }

    async def offsets_at(self, topic: str, time: datetime) -> dict[int, int]:
        """Return, for each partition, the offset of the first record at or after `time`.

        A partition without such a record gets its end offset. If records are not ordered by time,
        older ones may follow.

        Raises:
            UnknownTopicOrPartition: There is no such topic.
            InvalidRequest: The time has no time zone.
        """
        self._lifetime.check()
        timestamp_ms = milliseconds(time)
        await self._log.barrier()
        starts: dict[int, int] = {}
        for name in self._names(topic, None):
            first = await first_at(self._log, name, timestamp_ms)
            exists = first != NOTHING
            starts[name.partition] = first.offset if exists else self._log.state.end_offset(name)
        return starts

    # Writing ------------------------------------------------------------------------------------

    async def append(
        self,
        topic: str,
        value: bytes | None,
        *,
        key: bytes | None = None,
        headers: Headers = (),
        timestamp_ms: int | None = None,
        partition: int | None = None,
        commit: Commit | None = None,
        expected_offset: int | None = None,
        topic_id: bytes | None = None,
        ignore_retention: bool = False,
    ) -> Record:
        """Append a record; return it with its offset once it is durable. See `append_many`."""
        (record,) = await self.append_many(
            topic,
            [NewRecord(value, key, headers, timestamp_ms)],
            partition=partition,
            commit=commit,
            expected_offset=expected_offset,
            topic_id=topic_id,
            ignore_retention=ignore_retention,
        )
        return record

    async def append_many(
        self,
        topic: str,
        records: Iterable[NewRecord | bytes],
        *,
        partition: int | None = None,
        compression: CompressionName = "none",
        commit: Commit | None = None,
        expected_offset: int | None = None,
        topic_id: bytes | None = None,
        ignore_retention: bool = False,
    ) -> list[Record]:
        """Append records atomically, and return them in order once they are durable.

        Without `partition`, a record with a key goes to the same partition as with Kafka's Java
        client. All records without a key go to one partition, which rotates with each call.
        `commit` is a (group, records) pair. Their offsets are committed in the same atomic write;
        see the `commit` method.

        With `expected_offset`, the records are appended only if the first one gets that offset, so
        two tasks that have read the same records cannot both act on them. The records must fit into
        one batch, and `commit` is not allowed.

        With `topic_id`, taken from a record that was read, the append fails if the topic has been
        deleted and recreated since.

        A record whose timestamp is so old that the topic's retention would delete it at once is
        refused, unless `ignore_retention` is true.

        Raises:
            Conflict: The next offset is not `expected_offset`.
            UnknownTopicOrPartition: There is no such topic or partition, or the topic id differs.
            InvalidRequest: A record is invalid, too large, too old or too far in the future for the
                topic, or the records exceed the size limit per call (64 MiB).
        """
        topic = text(topic, "a topic's name")
        partition = None if partition is None else whole(partition, "partition")
        with self._lifetime:
            now_ms = self._clock.now_ms()
            if topic_id is not None:
                self._check_id(topic, topic_id)
            change = NewRecords(topic, records, partition, compression, ignore_retention)
            batches = self._plan([change], now_ms)
            if expected_offset is not None:
                batches = [_on_condition(batches, expected_offset, commit)]
            committing = _commit_of(*commit) if commit else None
            if committing is not None:
                self._check_commit(committing)
            if not batches and committing is None:
                return []
            await self._check_schemas(batches)
            outcomes = await self._log.append_all(
                [batch.new for batch in batches], commits=[committing] if committing else []
            )
        for outcome in outcomes:
            if isinstance(outcome, TidingsError):
                raise outcome
        return appended_records(batches, outcomes)

    async def _check_schemas(self, batches: Sequence[PlannedBatch]) -> None:
        """Raise InvalidRequest if a batch lacks a schema that its topic requires."""
        for batch in batches:
            if not batch.schema_rules:
                continue
            if self._schema_validator is None:
                from tidings.topics.schema_validation import SchemaValidator  # noqa: PLC0415

                self._schema_validator = SchemaValidator(self._log, NoThreads())
            topic = batch.new.partition.topic
            refusal = await self._schema_validator.refusal(
                topic, batch.schema_rules, batch.new.data
            )
            if refusal is not None:
                kind = InvalidRequest if refusal.record_errors else Unavailable
                raise kind(f"topic {topic} rejected the records: {refusal.text}")

    def _plan(self, changes: Iterable[NewRecords], now_ms: int) -> list[PlannedBatch]:
        """Choose a partition for each record, and build as few batches as possible."""
        planned: list[tuple[TopicPartition, CompressionName, list[int]]] = []
        # The latest batch of each partition.
        last: dict[TopicPartition, tuple[CompressionName, list[int]]] = {}
        columns = RecordColumns()
        topics = self._log.state.topics
        for change in changes:
            topic, compression = change.topic, change.compression
            numbers = self._numbers(topic, change.partition)
            without_key = numbers[self._turns[topic] % len(numbers)]
            self._turns[topic] += 1
            start = len(columns.keys)
            oldest_ms = add_new(columns, change.records, now_ms)
            if oldest_ms < now_ms and not change.ignores_retention:
                config = self._log.config_of(topics[topic])
                check_retention(topic, config, oldest_ms, now_ms)
            added = range(start, len(columns.keys))
            groups = group_by_partition(columns.keys, added, JAVA, numbers, without_key)
            for number, indexes in groups.items():
                name = TopicPartition(topic, number)
                if (latest := last.get(name)) is not None and latest[0] == compression:
                    latest[1].extend(indexes)
                else:
                    last[name] = compression, indexes
                    planned.append((name, compression, indexes))
        sizes = size_bounds(columns)
        batches: list[PlannedBatch] = []
        for name, compression, indexes in planned:
            stored = topics[name.topic]
            rules, codec = rules_of(self._log.config_of(stored)), _compression(compression)
            batches += plan_batches(
                name, columns, indexes, sizes, codec, rules, now_ms, topic_id=stored.topic_id
            )
        return batches

    def transaction(self) -> Transaction:
        """Return a transaction, which appends to several topics and commits offsets atomically.

            async with log.transaction() as transaction:
                transaction.append("payments", b"paid")
                transaction.commit("billing", order)

        The transaction is written in one step when the block ends, and discarded if the block
        raises. Readers see all of it or nothing.
        """
        return Transaction(self._carry_out)

    async def _carry_out(
        self, changes: Sequence[NewRecords], commits: Sequence[Commit]
    ) -> list[Record]:
        """Write a transaction's records and offset commits with a single journal write."""
        with self._lifetime:
            now_ms = self._clock.now_ms()
            batches = self._plan(changes, now_ms)
            committing = [_commit_of(*commit) for commit in commits]
            for commit in committing:
                self._check_commit(commit)
            if not batches and not committing:
                return []
            await self._check_schemas(batches)
            outcomes = await self._log.append_all(
                [batch.new for batch in batches], commits=committing
            )
        # This skips a topic that was deleted concurrently: its records are gone.
        return appended_records(batches, outcomes)

    # Reading ------------------------------------------------------------------------------------

    def read(
        self,
        topic: str,
        *,
        partition: int | None = None,
        start: Start | datetime = "beginning",
        group: str | None = None,
        committed: bool = True,
    ) -> Reading:
        """Return an iterator over the records currently in the topic.

        Transactional records of Kafka clients are omitted until they are committed. A partition
        ends at its first open transaction, with a warning, so that a commit of the records cannot
        skip that transaction. `committed=False` includes all records.

        The iterator reads `partition`, or all partitions, each in order. With `group`, it starts at
        the group's committed offsets; partitions with no committed offset start at `start`. A
        datetime stands for the offsets that `offsets_at` would return.

        Raises:
            UnknownTopicOrPartition: There is no such topic or partition.
            OffsetOutOfRange: The start offset is beyond the end, or its record was deleted.
            InvalidRequest: The start time has no time zone.
        """
        reading = self._reading(topic, partition, start, group, committed=committed, follows=False)
        state = self._log.state
        for name in self._names(topic, partition) if committed else ():
            if (stable := state.stable_offset(name)) < state.end_offset(name):
                logger.warning(
                    "reading partition %d of %s ends at offset %d, where an open transaction "
                    "starts. `table` and `sql` include the committed records after it.",
                    name.partition,
                    topic,
                    stable,
                )
        return reading

    def read_past_transactions(self, topic: str) -> Reading:
        """Like `read`, but include the committed records after open transactions."""
        starts = self._starts(topic, None, "beginning", None)
        snapshot = CommittedSnapshot(self._log, self._names(topic, None))
        ends = {name.partition: end for name, end in snapshot.ends.items()}
        return Reading(
            self._log,
            self._lifetime,
            topic,
            starts=starts,
            ends=ends,
            committed=True,
            snapshot=snapshot,
        )

    def follow(
        self,
        topic: str,
        *,
        partition: int | None = None,
        start: Start | datetime = "beginning",
        group: str | None = None,
        committed: bool = True,
    ) -> Reading:
        """Like `read`, but wait for new records until the log is closed.

        The start position is resolved when this method is called, so all later records are
        included.

        Raises:
            UnknownTopicOrPartition, OffsetOutOfRange: See `read`.
        """
        return self._reading(topic, partition, start, group, committed=committed, follows=True)

    def _reading(
        self,
        topic: str,
        partition: int | None,
        start: Start | datetime,
        group: str | None,
        *,
        committed: bool,
        follows: bool,
    ) -> Reading:
        state = self._log.state
        starts = self._starts(
            topic, partition, "end" if isinstance(start, datetime) else start, group
        )
        names = [TopicPartition(topic, number) for number in starts]
        times_ms = {}
        if isinstance(start, datetime):
            start_ms = milliseconds(start)
            times_ms = {
                name.partition: start_ms
                for name in names
                if group is None or state.committed_offset(group, name) is None
            }
        end_of = state.stable_offset if committed else state.end_offset
        ends = None if follows else {name.partition: end_of(name) for name in names}
        return Reading(
            self._log,
            self._lifetime,
            topic,
            starts=starts,
            ends=ends,
            committed=committed,
            start_times_ms=times_ms,
        )

    def _starts(
        self, topic: str, partition: int | None, start: Start, group: str | None
    ) -> dict[int, int]:
        """Return the start offset of each partition."""
        self._lifetime.check()
        state = self._log.state
        starts: dict[int, int] = {}
        names = self._names(topic, partition)
        if isinstance(start, int) and len(names) > 1:
            raise InvalidRequest(
                f"{topic} has {len(names)} partitions: choose one with `partition`, or pass "
                "offsets by partition as `start`"
            )
        for name in names:
            first, end = state.log_start_offset(name), state.end_offset(name)
            committed = state.committed_offset(group, name) if group is not None else None
            start_offset = (
                _start_of(name.partition, start, first, end) if committed is None else committed
            )
            if not first <= start_offset <= end:
                raise OffsetOutOfRange(
                    f"offset {start_offset} is out of range: partition {name.partition} of {topic} "
                    f"starts at {first} and its end offset is {end}"
                )
            starts[name.partition] = start_offset
        return starts

    async def table(
        self,
        topic: str,
        *,
        partition: int | None = None,
        start: Start | datetime = "beginning",
        end: Start | datetime = "end",
        committed: bool = True,
    ) -> pyarrow.Table:
        """Return records as an in-memory Arrow table, for use with DuckDB, Polars or pandas.

        Its columns are partition, offset, time, key, headers and value. If all values are JSON
        objects or have registered schemas, value is a struct with their fields; likewise for keys.
        `end` is an exclusive offset or time; partitions with no `end` are read to their end offset.
        Times select records by their own timestamps. Records that are appended later are never in
        the table.

        Raises:
            UnknownTopicOrPartition, OffsetOutOfRange: See `read`.
            InvalidRequest: The extra `tables` is not installed, or a time has no time zone.
        """
        extras.ARROW.require("Reading a topic as a table")
        times = TimeRange(
            *(milliseconds(t) if isinstance(t, datetime) else None for t in (start, end))
        )
        source = LogSource(self._log, self._lifetime, committed=committed)
        starts = await self._spots(topic, partition, start)
        ends = {number: stop for number, (_, stop) in (await source.spans(topic)).items()}
        if not isinstance(end, datetime):
            stop = {n: end.get(n, ends[n]) for n in starts} if isinstance(end, Mapping) else end
            ends = self._starts(topic, partition, stop, None)
        spans = {number: range(first, ends[number]) for number, first in starts.items()}
        from tidings.embedded.tables import table_of  # noqa: PLC0415 -- pyarrow is slow to import

        return await table_of(source, topic, spans, times)

    async def sql(
        self, query: str, parameters: Sequence[object] | Mapping[str, object] | None = None
    ) -> pyarrow.Table:
        """Run a DuckDB query in which topics are tables, and return the result.

            await log.sql("select value.status, count(*) from orders group by 1")
            await log.sql("from orders where value.customer = ?", [name])

        `parameters` is a list for the placeholders `?` or `$1`, or a dictionary for `$name`.

        A topic has the same columns as in `table`, plus `raw`, which holds the original bytes of
        any value with a field that does not fit its column. A query that uses such a value fails,
        and its error has a hint to begin the query with, such as `/*+ types(value.id:string) */`.

        Raises:
            UnknownTopicOrPartition: There is no such topic.
            InvalidRequest: The query is invalid, or the extra `sql` is not installed.
        """
        extras.SQL.require("SQL")
        self._lifetime.check()
        session = await open_session(self.source())
        try:
            result = await session.execute_async(
                query, lambda rows: rows.read_all(), parameters=parameters
            )
            for warning in session.warnings():
                logger.warning("%s", warning)
            return result
        finally:
            session.close()

    def source(self) -> LogSource:
        """Return a source for a `tidings.data.sql` session, which can run several queries."""
        return LogSource(self._log, self._lifetime)

    async def _spots(
        self, topic: str, partition: int | None, at: Start | datetime
    ) -> dict[int, int]:
        """Resolve a position or time to an offset in each partition."""
        if not isinstance(at, datetime):
            return self._starts(topic, partition, at, None)
        numbers = [name.partition for name in self._names(topic, partition)]
        offsets = await self.offsets_at(topic, at)
        return {number: offsets[number] for number in numbers}

    # Groups -------------------------------------------------------------------------------------

    async def commit(self, group: str, *records: Record) -> None:
        """Commit a group's offsets, marking these records and all earlier ones as processed.

        This never moves a committed offset backwards.

        Raises:
            UnknownTopicOrPartition: There is no such partition, or a record's topic was deleted.
                Nothing was committed.
        """
        committing = _commit_of(group, records)
        with self._lifetime:
            self._check_commit(committing)
            await self._log.commit_offsets(
                group, dict(committing.offsets), topic_ids=committing.topic_ids
            )

    async def commit_offsets(self, group: str, topic: str, offsets: Mapping[int, int]) -> None:
        """Set a group's committed offsets for the given partitions. Offsets may move backwards.

        Raises:
            UnknownTopicOrPartition: There is no such partition; nothing was committed.
            InvalidRequest: An offset is negative.
        """
        group, topic = _group_name(group), text(topic, "a topic's name")
        names = {
            TopicPartition(topic, whole(number, "a partition")): Offset(whole(offset, "an offset"))
            for number, offset in mapping(offsets, "offsets").items()
        }
        with self._lifetime:
            await self._log.commit_offsets(group, names, may_move_back=True)

    async def transactional_ids(self) -> dict[str, str]:
        """Return the state of each Kafka client's transactional id, using Kafka's state names."""
        self._lifetime.check()
        await self._log.barrier()
        by_id = self._log.state.transactions.by_id
        return {name: STATE_NAMES[transaction.status] for name, transaction in by_id.items()}

    async def committed(self, group: str, topic: str) -> dict[int, int]:
        """Return a group's committed offsets (the next offsets to read), by partition.

        Raises:
            UnknownTopicOrPartition: There is no such topic.
        """
        self._lifetime.check()
        await self._log.barrier()
        offsets = await self._log.committed_offsets(group, self._names(topic, None))
        return {name.partition: offset for name, offset in offsets.items()}

    # Names --------------------------------------------------------------------------------------

    def _names(self, topic: str, partition: int | None) -> list[TopicPartition]:
        return [TopicPartition(topic, number) for number in self._numbers(topic, partition)]

    def _numbers(self, topic: str, partition: int | None) -> Sequence[int]:
        """Return the given partition, or all partitions of the topic if `partition` is None.

        Raises:
            UnknownTopicOrPartition: There is no such topic or partition.
        """
        stored = self._log.state.topics.get(topic)
        if stored is None:
            raise UnknownTopicOrPartition(
                f"topic {topic} does not exist: create it with create_topic({topic!r})"
            )
        if partition is None:
            return range(stored.partition_count)
        self._check_known([TopicPartition(topic, partition)])
        return [partition]

    def _check_known(self, names: Iterable[TopicPartition]) -> None:
        for name in names:
            if not self._log.state.has_partition(name):
                raise UnknownTopicOrPartition(
                    f"partition {name.partition} of {name.topic} does not exist"
                )

    def _check_commit(self, commit: CommitOffsets) -> None:
        self._check_known(name for name, _ in commit.offsets)
        for topic, topic_id in commit.topic_ids.items():
            self._check_id(topic, topic_id)

    def _check_id(self, topic: str, topic_id: bytes) -> None:
        stored = self._log.state.topics.get(topic)
        if stored is None or stored.topic_id != topic_id:
            raise UnknownTopicOrPartition(
                f"the topic {topic} was deleted, and may have been recreated"
            )


def _start_of(partition: int, start: Start, first: int, end: int) -> int:
    match start:
        case "beginning":
            return first
        case "end":
            return end
        case int():
            return start
        case Mapping():
            return whole(start.get(partition, first), f"the start of partition {partition}")
        case _:
            raise InvalidRequest(
                f"start must be 'beginning', 'end', offsets or a datetime, not {start!r}"
            )


def _commit_of(group: str, records: Record | Sequence[Record]) -> CommitOffsets:
    group = _group_name(group)
    offsets: dict[TopicPartition, Offset] = {}
    topic_ids: dict[str, bytes] = {}
    several = records if isinstance(records, Sequence) else [records]
    for record in several:
        if not isinstance(record, Record):
            raise InvalidRequest(f"commit expects records, not {type(record).__name__}")
        name = TopicPartition(text(record.topic, "topic"), whole(record.partition, "partition"))
        offsets[name] = Offset(max(whole(record.offset, "offset") + 1, offsets.get(name, 0)))
        if record.topic_id and topic_ids.setdefault(name.topic, record.topic_id) != record.topic_id:
            raise UnknownTopicOrPartition(f"the topic {name.topic} of some records was deleted")
    return CommitOffsets(group, list(offsets.items()), topic_ids=topic_ids)


def _on_condition(
    batches: Sequence[PlannedBatch], expected_offset: int, commit: Commit | None
) -> PlannedBatch:
    """Return the single batch in `batches`, to be appended only at `expected_offset`."""
    expected = whole(expected_offset, "expected_offset")
    if expected < 0:
        raise InvalidRequest(f"expected_offset must be 0 or more, not {expected}")
    if len(batches) != 1 or commit is not None:
        raise InvalidRequest(
            "expected_offset requires that all records go to one partition and fit in one batch, "
            "and cannot be combined with a commit"
        )
    (batch,) = batches
    return replace(batch, new=replace(batch.new, expected_offset=expected))


def _group_name(group: object) -> str:
    name = text(group, "a group's name")
    if not name:
        raise InvalidRequest("the group name must not be empty")
    return name


def _compression(name: str) -> Compression:
    try:
        return _CODECS[name.lower()]
    except KeyError:
        supported = ", ".join(_CODECS)
        raise InvalidRequest(
            f"{name!r} is not a compression type: use one of {supported}"
        ) from None


def _parsed(configs: Mapping[str, str]) -> dict[str, str]:
    try:
        return parse_configs(plain_configs(configs))
    except InvalidConfig as error:
        raise InvalidRequest(str(error)) from error

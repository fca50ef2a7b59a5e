"""Delivers records to the members of share groups, and processes their acknowledgements.

Each broker does this for the partitions that it leads. `share_partitions` keeps each group's
progress in those partitions.
"""

import asyncio
import logging
import math
from bisect import bisect_left
from collections.abc import Callable, Collection, Coroutine, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache
from itertools import chain, islice
from operator import attrgetter
from typing import Any, NamedTuple

import msgspec
from kio.schema.errors import ErrorCode

from tidings.core.isolation import AbortedTransaction
from tidings.core.membership.assignors import TopicIdPartition
from tidings.core.sharing import (
    Acknowledgement,
    AcknowledgeType,
    Acquired,
    RecordState,
    decode_share_partition,
)
from tidings.engine.calls.base import reader_of
from tidings.engine.log import Log
from tidings.engine.read.batches import RecordBatch
from tidings.engine.read.shared_walks import PARTY_MAX, Upcoming
from tidings.errors import Conflict, InvalidRequest, TidingsError
from tidings.kafka.configs.cluster_configs import ClusterConfigs
from tidings.kafka.configs.group_configs import GroupConfigs, GroupSettings
from tidings.kafka.errors import code_of
from tidings.kafka.groups.dead_letters import DeadLetters
from tidings.kafka.groups.exhausted_records import ExhaustedRecords
from tidings.kafka.groups.job_ages import JobAges
from tidings.kafka.groups.live_group import loop_now_ms
from tidings.kafka.groups.share_partitions import LiveSharePartition, SharePartitions
from tidings.kafka.groups.share_reads import ShareReader
from tidings.kafka.groups.share_sessions import SessionKey, ShareSessions
from tidings.pacing import ITEMS_PER_SLICE, slices
from tidings.ports import Clock
from tidings.protocol.batches.record_batch import read_header
from tidings.protocol.batches.record_times import record_times
from tidings.protocol.security.principal import Client
from tidings.topics.aborted import is_aborted
from tidings.topics.offsets_by_time import NOTHING, first_at
from tidings.topics.share_documents import DOCUMENTS, SAVED_AT_ONCE, ShareKey, stored_keys
from tidings.topics.workers import NO_THREADS, Workers
from tidings.types import Offset, TopicPartition

CLEANUP_INTERVAL_S = 600.0
"""The interval between sweeps for deleted partitions."""

FAILURE_SWEEP_INTERVAL_S = 10.0
"""The interval between sweeps for records that need a dead letter, although no member fetches."""

GAP_OFFSETS_MAX = 100
"""A batch is acquired without decoding it if at most this many of its offsets have no record."""

FEW_PARTITIONS = 32
"""Every fetch checks all partitions of a member that has at most this many."""

SESSION_SWEEP_INTERVAL_MS = 5_000
"""The interval between sweeps for idle sessions."""


logger = logging.getLogger(__name__)


class FetchLimits(NamedTuple):
    """The limits of a ShareFetch request."""

    records_max: int
    bytes_max: int
    wait_ms: int
    is_strict: bool
    """Whether `records_max` is a strict limit; otherwise batches are delivered whole."""
    min_bytes: int = 1
    reading_s_max: float = math.inf
    """After this time, a response that has a result leaves out the remaining partitions."""


class FetchedShare(msgspec.Struct, frozen=True):
    """The result of a ShareFetch for one partition."""

    error: ErrorCode = ErrorCode.none
    acquired: Sequence[Acquired] = ()
    batches: Sequence[RecordBatch] = ()

    @property
    def record_count(self) -> int:
        """The number of records that are locked for the member."""
        return sum(run.last - run.first + 1 for run in self.acquired)

    @property
    def size_bytes(self) -> int:
        """The size of the batches."""
        return sum(len(batch.data) for batch in self.batches)


class _NeedsAll(Exception):
    """A partition must be loaded, or has an error."""


class _Queued(NamedTuple):
    name: TopicIdPartition
    live: LiveSharePartition
    topic_partition: TopicPartition


class Sharing:
    """The share groups of a broker."""

    def __init__(
        self,
        log: Log,
        configs: GroupConfigs,
        cluster_configs: ClusterConfigs,
        clock: Clock,
        *,
        leads: Callable[[TopicPartition], bool] | None,
        workers: Workers = NO_THREADS,
    ) -> None:
        """`leads` returns whether this broker leads a partition; None means all partitions."""
        self._log = log
        self._configs = configs
        self._clock = clock
        self._workers = workers
        self._leads = leads or (lambda _: True)
        self.ages = JobAges(log, clock)
        self.exhausted = ExhaustedRecords(log)
        self.dead_letters = DeadLetters(log, configs, cluster_configs, clock, workers)
        self.partitions = SharePartitions(
            log,
            has_rivals=leads is not None,
            on_exhausted=self.exhausted.add,
            on_failed=self.dead_letters.write_soon,
        )
        self.sessions = ShareSessions(configs.share_sessions_max)
        self._reader = ShareReader(log)
        self._next_sweep_ms = 0

    async def _find(
        self, group_id: str, name: TopicIdPartition, settings: GroupSettings
    ) -> LiveSharePartition | ErrorCode:
        """Return a share partition, or an error code if it is missing or has another leader."""
        topic_partition = self.name_of(name)
        if topic_partition is None:
            return ErrorCode.unknown_topic_id
        if not self._log.state.has_partition(topic_partition):
            return ErrorCode.unknown_topic_or_partition
        if not self._leads(topic_partition):
            return ErrorCode.not_leader_or_follower

        async def first_offset() -> int:
            lookback_ms = settings.share_looks_back_ms
            if lookback_ms is None:
                return self._log.state.log_start_offset(topic_partition)
            if lookback_ms > 0:
                from_ms = max(0, self._clock.now_ms() - lookback_ms)
                first = await first_at(self._log, topic_partition, from_ms, self._workers)
                if first != NOTHING:
                    return first.offset
            return await self._log.end_offset(topic_partition)

        try:
            return await self.partitions.find(
                ShareKey(group_id, *name), settings.sharing, first_offset
            )
        except TidingsError as error:
            return _error_code(error)

    def name_of(self, name: TopicIdPartition) -> TopicPartition | None:
        """Resolve a partition's topic id to its name; None if the id is unknown."""
        topic = self._log.state.topic_ids.get(name[0])
        return None if topic is None else TopicPartition(topic, name[1])

    # Acknowledging ------------------------------------------------------------------------------

    async def acknowledge(
        self,
        session_key: SessionKey,
        acknowledgements: Mapping[TopicIdPartition, Sequence[Acknowledgement]],
    ) -> dict[TopicIdPartition, ErrorCode]:
        """Apply a member's acknowledgements; return the result for each partition."""
        return await _for_each(
            acknowledgements,
            lambda name: self._acknowledge(session_key, name, acknowledgements[name]),
        )

    async def _acknowledge(
        self,
        session_key: SessionKey,
        name: TopicIdPartition,
        acknowledgements: Sequence[Acknowledgement],
    ) -> ErrorCode:
        settings = self._configs.of(session_key.group_id)
        live = await self._find(session_key.group_id, name, settings)
        if isinstance(live, ErrorCode):
            return live
        if not live.partition.acknowledge(
            session_key.member_id, acknowledgements, loop_now_ms(), settings.sharing
        ):
            return ErrorCode.invalid_record_state
        live.wake()
        if all(set(run.verdicts) == {AcknowledgeType.RENEW} for run in acknowledgements):
            # Locks are not stored.
            return ErrorCode.none
        return await _save(live)

    def end_session(self, session_key: SessionKey) -> None:
        """Close a session, and unlock the member's records."""
        self.sessions.end(session_key)
        self.partitions.release(
            session_key.group_id,
            session_key.member_id,
            self._configs.of(session_key.group_id).sharing,
        )

    def note_departure(self, client: Client) -> None:
        """Close the sessions of a connection that has ended.

        Their locked records become available to other members immediately.
        """
        for session_key in self.sessions.of(client):
            self.end_session(session_key)
            # Wake its waiting fetch, which needs no response now.
            self.partitions.wake(session_key.group_id)

    def end_idle_sessions(self) -> None:
        """Close the sessions that have been idle for longer than their timeout."""
        now_ms = loop_now_ms()
        if now_ms < self._next_sweep_ms:
            return
        self._next_sweep_ms = now_ms + SESSION_SWEEP_INTERVAL_MS
        for session_key, used_ms in self.sessions.last_uses():
            if now_ms - used_ms > self._configs.of(session_key.group_id).share_session_timeout_ms:
                self.end_session(session_key)

    # Cleanup ------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Drop partitions of deleted topics, until cancelled."""
        while True:
            await asyncio.sleep(CLEANUP_INTERVAL_S)
            try:
                await self.forget(lambda key: key.topic_id not in self._log.state.topic_ids)
            except TidingsError as error:
                logger.warning("cannot remove share state of deleted topics yet: %s", error)

    async def sweep_failures(self) -> None:
        """Find the failed records that no request comes across, until cancelled."""
        while True:
            await asyncio.sleep(FAILURE_SWEEP_INTERVAL_S)
            self.dead_letters.resume()
            if not self._log.has_recovered or not self._log.state.shared.size_of(DOCUMENTS):
                continue
            settings_of = cache(self._configs.of)
            async for key in stored_keys(self._log):
                if (settings := settings_of(key.group_id)).dead_letter_topic:
                    await self._sweep(key, settings)

    async def _sweep(self, key: ShareKey, settings: GroupSettings) -> None:
        """End a partition's expired locks, if a record has failed or has had its last delivery."""
        stored = self.partitions.stored(key)
        if stored is None:
            return
        document = decode_share_partition(stored.content)
        if document.failed or any(
            state == RecordState.AVAILABLE and count >= settings.sharing.deliveries_max
            for _, state, count in document.runs
        ):
            live = await self._find(key.group_id, (key.topic_id, key.partition), settings)
            if isinstance(live, LiveSharePartition):
                live.partition.expire(loop_now_ms(), settings.sharing)
                self.partitions.save_soon(live)

    async def forget(self, is_obsolete: Callable[[ShareKey], bool]) -> None:
        """Remove the stored state of partitions.

        Raises:
            Unavailable, Indeterminate: Some of the state may remain.
        """
        keys = stored_keys(self._log)
        await self.replace({key.document: None async for key in keys if is_obsolete(key)})

    async def replace(self, documents: Mapping[str, bytes | None]) -> None:
        """Overwrite the state of partitions unconditionally; None removes it.

        Raises:
            Unavailable, Indeterminate: Some partitions may be unchanged.
        """
        items = list(documents.items())
        for first in range(0, len(items), SAVED_AT_ONCE):
            await self._log.save_documents(dict(items[first : first + SAVED_AT_ONCE]))

    # Fetching -----------------------------------------------------------------------------------

    async def fetch(
        self, session_key: SessionKey, names: Sequence[TopicIdPartition], limits: FetchLimits
    ) -> dict[TopicIdPartition, FetchedShare]:
        """Acquire records for a member, waiting while fewer than `min_bytes` are available.

        Partitions without records or errors are left out.
        """
        settings = self._configs.of(session_key.group_id)
        if limits.records_max <= 0 or limits.bytes_max <= 0:
            return {}
        live, fetched = await self._find_all(session_key.group_id, names, settings)
        partitions = {
            name: topic_partition
            for name in live
            if (topic_partition := self.name_of(name)) is not None
        }
        queue = [_Queued(name, live[name], partitions[name]) for name in partitions]
        end_ms = loop_now_ms() + limits.wait_ms
        watched = partitions if limits.wait_ms > 0 else {}
        with self._log.watch(list(watched.values())) as watch:
            for name, topic_partition in watched.items():
                live[name].watches[watch] = topic_partition
            try:
                while True:
                    if session_key not in self.sessions:
                        return fetched
                    now_ms = loop_now_ms()
                    if now_ms >= end_ms or self._has_enough(live, partitions, limits, settings):
                        fetched |= await self._acquire_all(
                            session_key, len(queue), queue.__getitem__, limits, settings
                        )
                    if fetched:
                        return fetched
                    if now_ms >= end_ms:
                        return await self._save_moved(live)
                    due_ms = [live[name].partition.next_expiry_ms or end_ms for name in partitions]
                    try:
                        async with asyncio.timeout((min([end_ms, *due_ms]) - loop_now_ms()) / 1000):
                            await watch.wait()
                    except TimeoutError:
                        pass
            finally:
                for name in watched:
                    del live[name].watches[watch]

    async def fetch_backlog(
        self,
        session_key: SessionKey,
        names: Sequence[TopicIdPartition],
        limits: FetchLimits,
        may_read: Callable[[TopicIdPartition], bool],
    ) -> dict[TopicIdPartition, FetchedShare]:
        """Like `fetch`, but check only the partitions up to those that fill the response.

        The result is empty if the member needs `fetch`, which waits, and reports all errors.
        """
        if len(names) <= FEW_PARTITIONS or limits.min_bytes > 1:
            return {}

        def queued_at(place: int) -> _Queued | None:
            name = names[place]
            live = self.partitions.loaded(ShareKey(session_key.group_id, *name))
            if live is None or (topic_partition := self.name_of(name)) is None:
                raise _NeedsAll
            if live.partition.start_offset >= self._log.state.end_offset(topic_partition):
                return None
            if live.is_outdated or not (self._leads(topic_partition) and may_read(name)):
                raise _NeedsAll
            return _Queued(name, live, topic_partition)

        settings = self._configs.of(session_key.group_id)
        return await self._acquire_all(session_key, len(names), queued_at, limits, settings)

    def _has_enough(
        self,
        live: Mapping[TopicIdPartition, LiveSharePartition],
        partitions: Mapping[TopicIdPartition, TopicPartition],
        limits: FetchLimits,
        settings: GroupSettings,
    ) -> bool:
        """Whether a fetch should acquire records now, instead of waiting for more.

        As in Kafka, all bytes after the first available record count, even those of locked records.
        """
        missing_bytes: float = min(limits.min_bytes, limits.bytes_max)
        if missing_bytes <= 1:
            return True
        now_ms = loop_now_ms()
        for name, topic_partition in partitions.items():
            partition = live[name].partition
            expiry_ms = partition.next_expiry_ms
            if not self._is_usable(live[name], topic_partition) or 0 < (expiry_ms or 0) <= now_ms:
                return True
            offset = partition.first_available(settings.sharing)
            if offset is not None:
                missing_bytes -= self._log.backlog_bytes(
                    topic_partition, Offset(offset), is_committed=settings.share_reads_committed
                )
        return missing_bytes <= 0

    async def _save_moved(
        self, live: Mapping[TopicIdPartition, LiveSharePartition]
    ) -> dict[TopicIdPartition, FetchedShare]:
        """Save start offsets that advanced without a delivery, such as past a transaction marker.

        Otherwise the group would seem to lag behind until the next record. Return the errors.
        """
        moved = [name for name in live if live[name].has_moved]
        codes = await _for_each(moved, lambda name: _save(live[name]))
        return {
            name: FetchedShare(code) for name, code in codes.items() if code is not ErrorCode.none
        }

    async def _find_all(
        self, group_id: str, names: Sequence[TopicIdPartition], settings: GroupSettings
    ) -> tuple[dict[TopicIdPartition, LiveSharePartition], dict[TopicIdPartition, FetchedShare]]:
        live: dict[TopicIdPartition, LiveSharePartition] = {}
        refused: dict[TopicIdPartition, FetchedShare] = {}
        async for chunk in slices(names):
            missing = [name for name in chunk if not self._is_loaded(group_id, name)]
            found = await _for_each(missing, lambda name: self._find(group_id, name, settings))
            for name in chunk:
                outcome = found.get(name) or await self._find(group_id, name, settings)
                if isinstance(outcome, ErrorCode):
                    refused[name] = FetchedShare(outcome)
                else:
                    live[name] = outcome
        return live, refused

    def _is_loaded(self, group_id: str, name: TopicIdPartition) -> bool:
        live = self.partitions.loaded(ShareKey(group_id, *name))
        return live is not None and not live.is_outdated

    async def _acquire_all(
        self,
        session_key: SessionKey,
        count: int,
        queued_at: Callable[[int], _Queued | None],
        limits: FetchLimits,
        settings: GroupSettings,
    ) -> dict[TopicIdPartition, FetchedShare]:
        """Acquire records from a queue of `count` partitions, until the limits are reached."""
        results: dict[TopicIdPartition, FetchedShare] = {}
        remaining = limits
        deadline_ms = loop_now_ms() + 1000 * limits.reading_s_max

        def upcoming(first: int) -> Iterator[Upcoming]:
            with suppress(_NeedsAll):
                for place in islice(chain(range(first, count), range(first)), PARTY_MAX):
                    if queued := queued_at(place):
                        offset = queued.live.partition.first_available(settings.sharing)
                        if offset is not None:
                            yield Upcoming(queued.topic_partition, Offset(offset), 0)

        for place in range(count):
            if not (place + 1) % ITEMS_PER_SLICE:
                await asyncio.sleep(0)
            try:
                if (queued := queued_at(place)) is None:
                    continue
            except _NeedsAll:
                break
            is_overdue = bool(results) and loop_now_ms() > deadline_ms
            if is_overdue or remaining.records_max <= 0 or remaining.bytes_max <= 0:
                break
            name, live, topic_partition = queued
            offset = live.partition.first_available(settings.sharing)
            reader = reader_of(self._log)
            if offset is not None and reader.needs_party(topic_partition, Offset(offset)):
                reader.form_party(upcoming(place))
            try:
                fetched = await self._acquire(
                    session_key, live, topic_partition, remaining, settings
                )
            except TidingsError as error:
                fetched = FetchedShare(_error_code(error))
            if fetched.acquired or fetched.error is not ErrorCode.none:
                results[name] = fetched
                remaining = remaining._replace(
                    records_max=remaining.records_max - fetched.record_count,
                    bytes_max=remaining.bytes_max - fetched.size_bytes,
                )
        return results

    async def _acquire(
        self,
        session_key: SessionKey,
        live: LiveSharePartition,
        topic_partition: TopicPartition,
        limits: FetchLimits,
        settings: GroupSettings,
    ) -> FetchedShare:
        """Acquire records from one partition, skipping transaction markers and aborted records."""
        rules, partition = settings.sharing, live.partition
        if partition.expire(loop_now_ms(), rules):
            # The number of deliveries must be durable.
            await live.save()
        tried_offset = None
        while self._is_usable(live, topic_partition):
            state = self._log.state
            partition.drop_below(state.log_start_offset(topic_partition))
            is_committed = settings.share_reads_committed
            end = (
                state.stable_offset(topic_partition)
                if is_committed
                else state.end_offset(topic_partition)
            )
            offset = partition.first_available(rules)
            if offset is None or offset >= end or offset == tried_offset:
                return FetchedShare()
            last = partition.last_needed(min(limits.records_max, rules.records_max))
            stored = await self._reader.read(
                live.key, topic_partition, range(offset, last + 1), limits.bytes_max
            )
            batches = [batch for batch in stored if batch.base_offset < end]
            aborted: Sequence[AbortedTransaction] = ()
            if is_committed and batches:
                end_read = Offset(batches[-1].base_offset + 1)
                aborted = self._log.state.aborted_between(topic_partition, Offset(offset), end_read)
            readable = [batch for batch in batches if not _is_hidden(batch, aborted)]
            if batches and self._is_usable(live, topic_partition) and session_key in self.sessions:
                acquired = partition.acquire(
                    session_key.member_id,
                    chain.from_iterable(_record_ranges(batch, offset) for batch in readable),
                    limits.records_max,
                    loop_now_ms(),
                    rules,
                    looked_from=offset,
                    looked_to=batches[-1].last_offset,
                    is_strict=limits.is_strict,
                )
                if any(run.delivery_count > 1 for run in acquired):
                    # A restart must not give a poison record more attempts (M12).
                    await live.save()
                elif acquired:
                    self.partitions.save_soon(live)
                if acquired:
                    return FetchedShare(
                        ErrorCode.none, acquired, _batches_containing(readable, acquired)
                    )
            tried_offset = offset
        return FetchedShare(ErrorCode.not_leader_or_follower)

    def _is_usable(self, live: LiveSharePartition, topic_partition: TopicPartition) -> bool:
        """Whether this broker still leads a partition, and its topic still exists."""
        is_current = not live.is_given_up and not live.is_outdated
        return (
            is_current and self._log.state.topic_ids.get(live.key.topic_id) == topic_partition.topic
        )


async def _for_each[T](
    names: Collection[TopicIdPartition], work: Callable[[TopicIdPartition], Coroutine[Any, Any, T]]
) -> dict[TopicIdPartition, T]:
    """Work on partitions concurrently, so that their saves share one write."""
    if len(names) <= 1:
        return {name: await work(name) for name in names}
    async with asyncio.TaskGroup() as tasks:
        results = {name: tasks.create_task(work(name)) for name in names}
    return {name: task.result() for name, task in results.items()}


async def _save(live: LiveSharePartition) -> ErrorCode:
    try:
        await live.save()
    except TidingsError as error:
        return _error_code(error)
    return ErrorCode.none


def _record_ranges(batch: RecordBatch, from_offset: int) -> list[tuple[int, int]]:
    """Return the first and last offset of each range of a batch that may have records.

    A client acknowledges every offset that it acquires, so large gaps within a batch are left out.
    """
    base, whole = batch.base_offset, [(int(batch.base_offset), int(batch.last_offset))]
    if batch.last_offset + 1 - base - read_header(batch.data).record_count <= GAP_OFFSETS_MAX:
        return whole
    ranges: list[tuple[int, int]] = []
    try:
        for offset in (base + record.offset_delta for record in record_times(batch.data)):
            if ranges and ranges[-1][1] + 1 == offset:
                ranges[-1] = ranges[-1][0], offset
            elif offset >= from_offset:
                ranges.append((offset, offset))
    except InvalidRequest:
        return whole
    return ranges


def _batches_containing(
    batches: Sequence[RecordBatch], acquired: Sequence[Acquired]
) -> list[RecordBatch]:
    """Return the batches that contain any of these records."""
    last_offset_of = attrgetter("last_offset")
    indexes = (bisect_left(batches, run.first, key=last_offset_of) for run in acquired)
    return [batches[index] for index in dict.fromkeys(indexes)]


def _is_hidden(batch: RecordBatch, aborted: Sequence[AbortedTransaction]) -> bool:
    """Whether a batch must not be delivered, because it is a marker, is empty or was aborted."""
    header = read_header(batch.data)
    # Compaction may leave a batch without records.
    return header.is_control or header.record_count == 0 or is_aborted(batch, aborted)


def _error_code(error: TidingsError) -> ErrorCode:
    """Return a partition's error code. After a conflict, the client must find the new leader."""
    if isinstance(error, Conflict):
        return ErrorCode.not_leader_or_follower
    return code_of(error)

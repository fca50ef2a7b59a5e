"""Delivers records to the members of share groups, and processes their acknowledgements.

Each broker does this for the partitions that it leads. `share_partitions` keeps a group's progress
in them.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.core.isolation import AbortedTransaction
from tidings.core.membership.assignors import TopicIdPartition
from tidings.core.sharing import Acknowledgement, Acquired, Verdict
from tidings.engine.log import Log
from tidings.engine.read.reader import RecordBatch
from tidings.errors import Conflict, OffsetOutOfRange, TidingsError
from tidings.kafka.configs.group_configs import GroupConfigs, GroupSettings
from tidings.kafka.errors import code_of
from tidings.kafka.groups.live_group import loop_now_ms
from tidings.kafka.groups.share_partitions import (
    DOCUMENTS,
    LiveSharePartition,
    ShareKey,
    SharePartitions,
    key_of,
)
from tidings.kafka.groups.share_sessions import SessionKey, ShareSessions
from tidings.ports import Clock
from tidings.protocol.batches.record_batch import read_header
from tidings.protocol.security.principal import Client
from tidings.protocol.wire.pacing import slices
from tidings.topics.aborted import is_aborted
from tidings.topics.offsets_by_time import NOTHING, first_at
from tidings.topics.workers import NO_THREADS, Workers
from tidings.types import Offset, TopicPartition

TIDY_INTERVAL_S = 600.0
"""The interval between sweeps for deleted partitions."""

SAVED_AT_ONCE = 500
"""The maximum number of documents in one operation, so that it fits an entry."""

LOOK_INTERVAL_MS = 5_000
"""The interval between sweeps for idle sessions."""


logger = logging.getLogger(__name__)


class Wish(NamedTuple):
    """The limits of a ShareFetch request."""

    records_max: int
    bytes_max: int
    wait_ms: int
    is_strict: bool
    """Whether `records_max` is a strict limit; otherwise batches are delivered whole."""


class FetchedShare(NamedTuple):
    """The result of a ShareFetch for one partition."""

    error: ErrorCode = ErrorCode.none
    acquired: Sequence[Acquired] = ()
    batches: Sequence[RecordBatch] = ()

    @property
    def record_count(self) -> int:
        """The number of records that are locked for the member."""
        return sum(each.last - each.first + 1 for each in self.acquired)

    @property
    def size_bytes(self) -> int:
        """The size of the batches."""
        return sum(len(batch.data) for batch in self.batches)


class Sharing:
    """The share groups of a broker."""

    def __init__(
        self,
        log: Log,
        configs: GroupConfigs,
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
        self.partitions = SharePartitions(log, has_rivals=leads is not None)
        self.sessions = ShareSessions(configs.share_sessions_max)
        self._look_ms = 0

    async def _find(
        self, group_id: str, name: TopicIdPartition, settings: GroupSettings
    ) -> LiveSharePartition | ErrorCode:
        """Return a partition if it exists and this broker leads it."""
        place = self.name_of(name)
        if place is None:
            return ErrorCode.unknown_topic_id
        if not self._log.state.has_partition(place):
            return ErrorCode.unknown_topic_or_partition
        if not self._leads(place):
            return ErrorCode.not_leader_or_follower

        async def first_offset() -> int:
            back_ms = settings.share_looks_back_ms
            if back_ms is None:
                return self._log.state.log_start_offset(place)
            if back_ms > 0:
                from_ms = max(0, self._clock.now_ms() - back_ms)
                found = await first_at(self._log, place, from_ms, self._workers)
                if found != NOTHING:
                    return found.offset
            return await self._log.end_offset(place)

        try:
            return await self.partitions.find(
                ShareKey(group_id, *name), settings.sharing, first_offset
            )
        except TidingsError as error:
            return _code(error)

    def name_of(self, name: TopicIdPartition) -> TopicPartition | None:
        """Resolve a partition's topic id to its name; None if the id is unknown."""
        topic = self._log.state.topic_ids.get(name[0])
        return None if topic is None else TopicPartition(topic, name[1])

    # Acknowledging ------------------------------------------------------------------------------

    async def acknowledge(
        self, who: SessionKey, said: Mapping[TopicIdPartition, Sequence[Acknowledgement]]
    ) -> dict[TopicIdPartition, ErrorCode]:
        """Apply a member's acknowledgements; return the result for each partition."""
        async with asyncio.TaskGroup() as tasks:
            # Concurrent saves share one write.
            outcomes = {
                name: tasks.create_task(self._acknowledge(who, name, each))
                for name, each in said.items()
            }
        return {name: task.result() for name, task in outcomes.items()}

    async def _acknowledge(
        self, who: SessionKey, name: TopicIdPartition, said: Sequence[Acknowledgement]
    ) -> ErrorCode:
        settings = self._configs.of(who.group_id)
        live = await self._find(who.group_id, name, settings)
        if isinstance(live, ErrorCode):
            return live
        if not live.partition.acknowledge(who.member_id, said, loop_now_ms(), settings.sharing):
            return ErrorCode.invalid_record_state
        live.stir()
        if all(set(each.verdicts) == {Verdict.RENEW} for each in said):
            # Locks are not stored.
            return ErrorCode.none
        return await _save(live)

    def end_session(self, who: SessionKey) -> None:
        """Close a session, and unlock the member's records."""
        self.sessions.end(who)
        self.partitions.release(who.group_id, who.member_id, self._configs.of(who.group_id).sharing)

    def note_departure(self, client: Client) -> None:
        """Close the sessions of a connection that has ended.

        Their locked records become available to other members immediately.
        """
        for who in self.sessions.of(client):
            self.end_session(who)
            # Wake its waiting fetch, which needs no response now.
            self.partitions.stir(who.group_id)

    def end_idle_sessions(self) -> None:
        """Close the sessions of clients that disappeared."""
        now_ms = loop_now_ms()
        if now_ms < self._look_ms:
            return
        self._look_ms = now_ms + LOOK_INTERVAL_MS
        for who in self.sessions.idle(now_ms):
            patience_ms = self._configs.of(who.group_id).share_session_timeout_ms
            if who in self.sessions.idle(now_ms - patience_ms):
                self.end_session(who)

    # Cleanup ------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Drop partitions of deleted topics, until cancelled."""
        while True:
            await asyncio.sleep(TIDY_INTERVAL_S)
            try:
                await self.forget(lambda key: key.topic_id not in self._log.state.topic_ids)
            except TidingsError as error:
                logger.warning("cannot remove share state of deleted topics yet: %s", error)

    async def stored(self) -> AsyncIterator[ShareKey]:
        """Yield the partitions of all groups whose state is stored."""
        async for some in slices(list(self._log.state.shared.by_name)):
            for name in some:
                if name.startswith(DOCUMENTS):
                    yield key_of(name)

    async def forget(self, is_gone: Callable[[ShareKey], bool]) -> None:
        """Remove the stored state of partitions.

        Raises:
            Unavailable, Indeterminate: Some of the state may remain.
        """
        await self.replace({key.document: None async for key in self.stored() if is_gone(key)})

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
        self, who: SessionKey, names: Sequence[TopicIdPartition], wish: Wish
    ) -> dict[TopicIdPartition, FetchedShare]:
        """Lock records for a member; wait for records if there are none.

        Partitions without records or errors are left out.
        """
        settings = self._configs.of(who.group_id)
        if wish.records_max <= 0 or wish.bytes_max <= 0:
            return {}
        live, handed = await self._find_all(who.group_id, names, settings)
        places = {name: place for name in live if (place := self.name_of(name)) is not None}
        end_ms = loop_now_ms() + wish.wait_ms
        with self._log.watch(list(places.values())) as watch:
            for name, place in places.items():
                live[name].watches[watch] = place
            try:
                while True:
                    if who not in self.sessions:
                        return handed
                    handed |= await self._acquire_all(who, live, places, wish, settings)
                    now_ms = loop_now_ms()
                    if not handed and now_ms >= end_ms:
                        return await self._save_moved(live)
                    if handed:
                        return handed
                    due_ms = [live[name].partition.next_expiry_ms or end_ms for name in places]
                    try:
                        async with asyncio.timeout((min(end_ms, *due_ms, end_ms) - now_ms) / 1000):
                            await watch.wait()
                    except TimeoutError:
                        pass
            finally:
                for name in places:
                    del live[name].watches[watch]

    async def _save_moved(
        self, live: Mapping[TopicIdPartition, LiveSharePartition]
    ) -> dict[TopicIdPartition, FetchedShare]:
        """Save start offsets that advanced without a delivery, such as past a transaction marker.

        Otherwise the group would seem to lag behind until the next record. Return the errors.
        """
        moved = {name: each for name, each in live.items() if each.has_moved}
        async with asyncio.TaskGroup() as tasks:
            saving = {name: tasks.create_task(_save(each)) for name, each in moved.items()}
        codes = {name: task.result() for name, task in saving.items()}
        return {
            name: FetchedShare(code) for name, code in codes.items() if code is not ErrorCode.none
        }

    async def _find_all(
        self, group_id: str, names: Sequence[TopicIdPartition], settings: GroupSettings
    ) -> tuple[dict[TopicIdPartition, LiveSharePartition], dict[TopicIdPartition, FetchedShare]]:
        live: dict[TopicIdPartition, LiveSharePartition] = {}
        refused: dict[TopicIdPartition, FetchedShare] = {}
        async for some in slices(names):
            async with asyncio.TaskGroup() as tasks:
                finding = {
                    name: tasks.create_task(self._find(group_id, name, settings)) for name in some
                }
            for name, task in finding.items():
                found = task.result()
                if isinstance(found, ErrorCode):
                    refused[name] = FetchedShare(found)
                else:
                    live[name] = found
        return live, refused

    async def _acquire_all(
        self,
        who: SessionKey,
        live: Mapping[TopicIdPartition, LiveSharePartition],
        places: Mapping[TopicIdPartition, TopicPartition],
        wish: Wish,
        settings: GroupSettings,
    ) -> dict[TopicIdPartition, FetchedShare]:
        """Acquire records partition by partition until the request's limits are reached."""
        results: dict[TopicIdPartition, FetchedShare] = {}
        left = wish
        for name, place in places.items():
            if left.records_max <= 0 or left.bytes_max <= 0:
                break
            try:
                handed = await self._acquire(who, live[name], place, left, settings)
            except TidingsError as error:
                handed = FetchedShare(_code(error))
            if handed.acquired or handed.error is not ErrorCode.none:
                results[name] = handed
                left = left._replace(
                    records_max=left.records_max - handed.record_count,
                    bytes_max=left.bytes_max - handed.size_bytes,
                )
        return results

    async def _acquire(
        self,
        who: SessionKey,
        live: LiveSharePartition,
        place: TopicPartition,
        wish: Wish,
        settings: GroupSettings,
    ) -> FetchedShare:
        """Lock records of one partition. Markers and aborted records are skipped."""
        rules, partition = settings.sharing, live.partition
        if partition.expire(loop_now_ms(), rules):
            # The number of deliveries must be durable.
            await live.save()
        passed = None
        while self._is_usable(live, place):
            state = self._log.state
            partition.drop_below(state.log_start_offset(place))
            is_committed = settings.share_reads_committed
            end = state.stable_offset(place) if is_committed else state.end_offset(place)
            offset = partition.first_available(rules)
            if offset is None or offset >= end or offset == passed:
                return FetchedShare()
            found = await self._read(place, Offset(offset), wish.bytes_max)
            batches = [batch for batch in found if batch.base_offset < end]
            aborted: Sequence[AbortedTransaction] = ()
            if is_committed and batches:
                end_read = Offset(batches[-1].base_offset + 1)
                aborted = self._log.state.aborted_between(place, Offset(offset), end_read)
            readable = [batch for batch in batches if not _is_hidden(batch, aborted)]
            if batches and self._is_usable(live, place) and who in self.sessions:
                acquired = partition.acquire(
                    who.member_id,
                    [(batch.base_offset, batch.last_offset) for batch in readable],
                    wish.records_max,
                    loop_now_ms(),
                    rules,
                    looked_from=offset,
                    looked_to=batches[-1].last_offset,
                    is_strict=wish.is_strict,
                )
                if acquired:
                    return FetchedShare(ErrorCode.none, acquired, _with_any(readable, acquired))
            passed = offset
        return FetchedShare(ErrorCode.not_leader_or_follower)

    def _is_usable(self, live: LiveSharePartition, place: TopicPartition) -> bool:
        """Whether this broker still leads a partition and its topic still exists."""
        is_led = not live.is_given_up and not live.is_outdated
        return is_led and self._log.state.topic_ids.get(live.key.topic_id) == place.topic

    async def _read(
        self, place: TopicPartition, offset: Offset, size_bytes_max: int
    ) -> list[RecordBatch]:
        try:
            return await self._log.fetch(place, offset, size_bytes_max)
        except OffsetOutOfRange:
            # The offset was just deleted. The next attempt starts at the new log start offset.
            return []


async def _save(live: LiveSharePartition) -> ErrorCode:
    try:
        await live.save()
    except TidingsError as error:
        return _code(error)
    return ErrorCode.none


def _with_any(batches: Sequence[RecordBatch], acquired: Sequence[Acquired]) -> list[RecordBatch]:
    """Return the batches that contain any of these records."""
    return [
        batch
        for batch in batches
        if any(
            each.first <= batch.last_offset and batch.base_offset <= each.last for each in acquired
        )
    ]


def _is_hidden(batch: RecordBatch, aborted: Sequence[AbortedTransaction]) -> bool:
    """Whether a batch must not be delivered: a marker, an empty batch, or an aborted one."""
    header = read_header(batch.data)
    # Compaction may leave a batch without records.
    return header.is_control or header.record_count == 0 or is_aborted(batch, aborted)


def _code(error: TidingsError) -> ErrorCode:
    """Return a partition's error code. After a conflict, the client must find the new leader."""
    if isinstance(error, Conflict):
        return ErrorCode.not_leader_or_follower
    return code_of(error)

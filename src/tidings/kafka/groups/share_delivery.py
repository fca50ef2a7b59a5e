"""Delivers records to the members of share groups, from the partitions that this broker leads."""

import asyncio
import math
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from itertools import chain

import msgspec
from kio.schema.errors import ErrorCode
from msgspec.structs import replace

from tidings.core.isolation import AbortedRanges
from tidings.core.membership.assignors import TopicIdPartition
from tidings.core.sharing import Acquired
from tidings.core.space import Space
from tidings.engine.calls.base import cursors_of
from tidings.engine.log import Log
from tidings.engine.read.cursor import Position, ReadPlan, RecordBatch, size_of_batches
from tidings.errors import Conflict, TidingsError
from tidings.kafka.configs.group_configs import GroupConfigs, GroupSettings
from tidings.kafka.groups.led_partitions import LedPartitions, error_code, for_each
from tidings.kafka.groups.live_group import loop_now_ms
from tidings.kafka.groups.live_share_partition import LiveSharePartition
from tidings.kafka.groups.share_read_ahead import Turn
from tidings.kafka.groups.share_reads import ShareReader, containing, deliverable_count
from tidings.kafka.groups.share_sessions import ShareSession
from tidings.kafka.groups.waiting_line import WaitingLine
from tidings.pacing import ITEMS_PER_SLICE, slices
from tidings.topics.aborted import is_aborted
from tidings.types import Offset

FEW_PARTITIONS = 32
"""Every fetch checks all partitions of a member that has at most this many."""


class FetchLimits(msgspec.Struct, frozen=True):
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


_NOTHING = FetchedShare()


class _NeedsAll(Exception):
    """A partition must be loaded, or has an error."""


class ShareDelivery:
    """Serves the fetches of all share groups."""

    def __init__(
        self, log: Log, configs: GroupConfigs, partitions: LedPartitions, reader: ShareReader
    ) -> None:
        self._log = log
        self._configs = configs
        self._partitions = partitions
        self._reader = reader
        self._lines: dict[LiveSharePartition, WaitingLine] = {}

    async def fetch(
        self, session: ShareSession, names: Sequence[TopicIdPartition], limits: FetchLimits
    ) -> dict[TopicIdPartition, FetchedShare]:
        """Acquire records for a member, waiting while fewer than `min_bytes` are available.

        Partitions without records or errors are left out.
        """
        settings = self._configs.of(session.key.group_id)
        if limits.records_max <= 0 or limits.bytes_max <= 0:
            return {}
        queue, fetched = await self._find_all(session.key.group_id, names, settings)
        is_over = limits.wait_ms <= 0
        end_ms = 0 if is_over else loop_now_ms() + limits.wait_ms
        wakeup = session.wakeup = asyncio.Event()
        joined: list[LiveSharePartition] = []
        try:
            while session.is_open:
                if is_over or self._has_enough(queue, limits, settings):
                    fetched |= await self._acquire_all(
                        session, len(queue), queue.__getitem__, limits, settings
                    )
                if fetched or is_over:
                    break
                if not joined:
                    async for chunk in slices(queue):
                        for live in chunk:
                            self._line_of(live, settings).join(wakeup, settings)
                            joined.append(live)
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(end_ms / 1000):
                        await wakeup.wait()
                wakeup.clear()
                is_over = loop_now_ms() >= end_ms
            return fetched
        finally:
            session.wakeup, session.used_ms = None, loop_now_ms()
            for live in joined:
                line = self._lines[live]
                line.leave(wakeup)
                if not line:
                    self._lines.pop(live).close()

    def _line_of(self, live: LiveSharePartition, settings: GroupSettings) -> WaitingLine:
        if live not in self._lines:
            self._lines[live] = WaitingLine(self._log, self._partitions, live, settings)
        return self._lines[live]

    async def fetch_backlog(
        self,
        session: ShareSession,
        names: Sequence[TopicIdPartition],
        limits: FetchLimits,
        may_read: Callable[[TopicIdPartition], bool],
    ) -> dict[TopicIdPartition, FetchedShare]:
        """Like `fetch`, but check only the partitions up to those that fill the response.

        The result is empty if the member needs `fetch`, which waits, and reports all errors.
        """
        if limits.min_bytes > 1:
            return {}
        group_id, partitions = session.key.group_id, self._partitions

        def live_at(place: int) -> LiveSharePartition | None:
            name = names[place]
            live = partitions.in_memory.loaded((group_id, name[0], name[1]))
            if live is None or name[0] not in self._log.state.topic_ids:
                raise _NeedsAll
            if live.partition.start_offset >= self._log.state.end_offset(live.name):
                return None
            if live.is_outdated or not (partitions.leads(live.name) and may_read(name)):
                raise _NeedsAll
            return live

        settings = self._configs.of(group_id)
        return await self._acquire_all(session, len(names), live_at, limits, settings)

    def _has_enough(
        self, queue: Sequence[LiveSharePartition], limits: FetchLimits, settings: GroupSettings
    ) -> bool:
        """Whether a fetch should acquire records now, instead of waiting for more.

        As in Kafka, all bytes after the first available record count, even those of locked records.
        """
        missing_bytes: float = min(limits.min_bytes, limits.bytes_max)
        if missing_bytes <= 1:
            return True
        for live in queue:
            if not self._partitions.is_usable(live):
                return True
            offset = live.partition.first_available(settings.sharing)
            if offset is not None:
                missing_bytes -= self._log.backlog_bytes(
                    live.name, Offset(offset), is_committed=settings.share_reads_committed
                )
        return missing_bytes <= 0

    async def _find_all(
        self, group_id: str, names: Sequence[TopicIdPartition], settings: GroupSettings
    ) -> tuple[list[LiveSharePartition], dict[TopicIdPartition, FetchedShare]]:
        partitions = self._partitions
        queue: list[LiveSharePartition] = []
        refused: dict[TopicIdPartition, FetchedShare] = {}
        for start in range(0, len(names), ITEMS_PER_SLICE):
            if start:
                await asyncio.sleep(0)
            chunk = names[start : start + ITEMS_PER_SLICE]
            ready = [live for name in chunk if (live := partitions.ready(group_id, name))]
            if len(ready) == len(chunk):
                queue += ready
                continue
            missing = [name for name in chunk if not partitions.ready(group_id, name)]
            found = await for_each(missing, lambda name: partitions.find(group_id, name, settings))
            for name in chunk:
                outcome = found.get(name) or await partitions.find(group_id, name, settings)
                if isinstance(outcome, ErrorCode):
                    refused[name] = FetchedShare(outcome)
                elif name[0] in self._log.state.topic_ids:
                    queue.append(outcome)
        return queue, refused

    async def _acquire_all(
        self,
        session: ShareSession,
        count: int,
        live_at: Callable[[int], LiveSharePartition | None],
        limits: FetchLimits,
        settings: GroupSettings,
    ) -> dict[TopicIdPartition, FetchedShare]:
        """Acquire records from a queue of `count` partitions, until the limits are reached."""
        results: dict[TopicIdPartition, FetchedShare] = {}
        if locks_max := settings.sharing.member_locks_max:
            # A client may fetch while its application is busy. That job would wait for an hour.
            room = min(limits.records_max, locks_max - session.held_count())
            limits = replace(limits, records_max=room, is_strict=True)

        def position_at(place: int) -> Position | None:
            with suppress(_NeedsAll):
                if live := live_at(place):
                    offset = live.partition.first_available(settings.sharing)
                    if offset is not None:
                        return Position(live.name, Offset(offset), 0)
            return None

        plan = ReadPlan(count, position_at, reading_s_max=limits.reading_s_max)
        cursor = cursors_of(self._log).open(plan)
        for place in range(count):
            if not (place + 1) % ITEMS_PER_SLICE:
                await asyncio.sleep(0)
            try:
                if (live := live_at(place)) is None:
                    continue
            except _NeedsAll:
                break
            if limits.records_max <= 0 or limits.bytes_max <= 0 or (results and cursor.is_overdue):
                break
            turn = Turn(live.name, cursor, place)
            try:
                fetched = await self._deliver(session, live, turn, limits, settings)
            except TidingsError as error:
                fetched = FetchedShare(error_code(error))
            if fetched is _NOTHING:
                continue
            results[live.key[1:]] = fetched
            if place + 1 < count:
                limits = replace(
                    limits,
                    records_max=limits.records_max - fetched.record_count,
                    bytes_max=limits.bytes_max - size_of_batches(fetched.batches),
                )
        return results

    async def _deliver(
        self,
        session: ShareSession,
        live: LiveSharePartition,
        turn: Turn,
        limits: FetchLimits,
        settings: GroupSettings,
    ) -> FetchedShare:
        """Acquire records from one partition, if the outcome of their delivery can be stored."""
        live.expire(loop_now_ms(), settings.sharing)
        if self._readable(live, settings) is None or live.has_failed:
            return _NOTHING
        if not await self._log.has_space_for(Space.DRAINING):
            return _NOTHING
        try:
            async with live.reading:
                fetched = await self._acquire(session, live, turn, limits, settings)
        finally:
            if live.line is not None:
                live.line.resume()
        if [run for run in fetched.acquired if run.delivery_count > 1]:
            try:
                # A restart must not give a poison record more attempts (M12).
                await live.save()
            except BaseException:
                live.partition.revoke(session.key.member_id, fetched.acquired)
                live.note_change()
                raise
        elif not live.is_saved:
            self._partitions.in_memory.save_soon(live)
        return fetched

    def _readable(
        self, live: LiveSharePartition, settings: GroupSettings
    ) -> tuple[int, int] | None:
        """Return the first available offset and the end of the readable ones, if there are any.

        Raises:
            Conflict: Another broker has taken the partition over, or its topic was deleted.
        """
        if not self._partitions.is_usable(live):
            raise Conflict("another broker has become the leader of the partition")
        if (stored := self._log.state.partitions.get(live.name)) is None:
            return None
        partition, log_start = live.partition, stored.log_start_offset
        if partition.runs.start_offset < log_start and partition.drop_below(log_start):
            live.note_change()
        end = stored.stable_offset if settings.share_reads_committed else stored.end_offset
        offset = partition.first_available(settings.sharing)
        return (offset, end) if offset is not None and log_start <= offset < end else None

    async def _acquire(
        self,
        session: ShareSession,
        live: LiveSharePartition,
        turn: Turn,
        limits: FetchLimits,
        settings: GroupSettings,
    ) -> FetchedShare:
        """Lock the next records, skipping transaction markers and aborted records."""
        rules, partition, tried_offset = settings.sharing, live.partition, None
        while (span := self._readable(live, settings)) and span[0] != tried_offset:
            tried_offset, end = offset, _ = span
            last = partition.last_needed(min(limits.records_max, rules.records_max), rules)
            is_retry = offset < partition.runs.end_offset
            stored = await self._reader.read(
                live.key, turn, range(offset, last + 1), limits.bytes_max, is_retry=is_retry
            )
            batches = [batch for batch in stored if batch.base_offset < end]
            readable, ranges = await self._deliverable(live, batches, offset, settings)
            if not session.is_open or live.has_failed:
                break
            if not batches or not self._partitions.is_usable(live):
                continue
            acquired = partition.acquire(
                session.key.member_id,
                chain.from_iterable(ranges),
                limits.records_max,
                loop_now_ms(),
                rules,
                looked_from=offset,
                looked_to=batches[-1].last_offset,
                is_strict=limits.is_strict,
            )
            if acquired:
                session.note_acquired(live)
                if limits.is_strict:
                    own = await self._reader.only(live.key, readable, acquired)
                else:
                    own = containing(readable, acquired)
                return FetchedShare(ErrorCode.none, acquired, own)
            # Reads from memory never wait, and there may be any number of aborted records.
            await asyncio.sleep(0)
        return _NOTHING

    async def _deliverable(
        self,
        live: LiveSharePartition,
        batches: list[RecordBatch],
        offset: int,
        settings: GroupSettings,
    ) -> tuple[list[RecordBatch], list[Iterable[tuple[int, int]]]]:
        """Leave out markers, empty and aborted batches. Also return the offsets with records."""
        aborted = None
        if settings.share_reads_committed and batches:
            end = Offset(batches[-1].base_offset + 1)
            aborted = AbortedRanges(self._log.state.aborted_between(live.name, Offset(offset), end))
        readable: list[RecordBatch] = []
        ranges: list[Iterable[tuple[int, int]]] = []
        for batch in batches:
            record_count = deliverable_count(batch.data)
            if not record_count or (aborted and is_aborted(batch, aborted)):
                continue
            readable.append(batch)
            if record_count > batch.last_offset - batch.base_offset:
                ranges.append(((batch.base_offset, batch.last_offset),))
            else:
                ranges.append(await self._reader.record_ranges(live.key, batch, offset))
                await asyncio.sleep(0)
        return readable, ranges

"""Copies the records of all partitions up to the stable offsets of a snapshot.

The end of a partition at the destination is the only record of progress, and each append names the
offset that it expects. So no interruption can duplicate or skip a batch.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator
from itertools import chain, islice

from tidings.client.consumer import Fetched
from tidings.client.errors import BrokerRefused
from tidings.core.limits import RECORD_COUNT_MAX
from tidings.engine.log import Log, NewBatch
from tidings.engine.read.batches import RecordBatch
from tidings.errors import InvalidRequest, Unavailable
from tidings.maintenance.copy.destination_log import concurrently
from tidings.maintenance.copy.stores import CONCURRENT_BLOBS_MAX, for_each
from tidings.maintenance.kafka_copy.account import Run
from tidings.maintenance.kafka_copy.accountant import Accountant
from tidings.maintenance.kafka_copy.batches import (
    SourceBatch,
    fillers,
    placed,
    records_by_offset,
    source_batches,
    without,
)
from tidings.maintenance.kafka_copy.destination_log import (
    append_and_compare,
    stored_batches,
)
from tidings.maintenance.kafka_copy.schema_writes import SCHEMAS
from tidings.maintenance.kafka_copy.snapshot import Diverged, Snapshot, describe
from tidings.maintenance.kafka_copy.source import (
    FETCH_BYTES_MAX,
    FETCHED_PARTITIONS_MAX,
    KafkaSource,
)
from tidings.protocol.batches.record_batch import read_header
from tidings.topics.compaction_keys import KeyedBatches
from tidings.types import Offset, TopicPartition

TAIL_SLACK_BYTES = 1024
"""By how much a batch may exceed its copy, and still share a response with other partitions."""


class RecordCopier:
    """Brings the partitions of a log in line with the source."""

    def __init__(
        self,
        source: KafkaSource,
        log: Log,
        accountant: Accountant,
        check_claim: Callable[[], Awaitable[None]],
    ) -> None:
        self._runs = accountant.runs
        self._schema_writes = accountant.schema_writes
        self._source = source
        self._log = log
        self._check_claim = check_claim
        # The leader epoch of each partition's last batch. Kafka truncates only between epochs.
        self._epochs: dict[TopicPartition, int] = {}
        # The offset up to which each partition has no run of empty batches.
        self._closed: dict[TopicPartition, int] = {}
        self.thinned: set[TopicPartition] = set()
        """The partitions in which compaction had removed records before they were read."""

    async def copy(self, snapshot: Snapshot) -> None:
        """Copy the new records, and delete those that the source has deleted.

        If the source deletes records before they are read, `snapshot` gets its new start offset.

        Raises:
            Diverged: A partition was truncated.
        """
        log, partitions = self._log, snapshot.partitions
        self._check_ends(snapshot)
        await self._schema_writes.read(self._source, snapshot)
        behind = [
            name for name in partitions if log.state.end_offset(name) < partitions[name].stable
        ]
        errors: list[Exception] = []

        async def copy_share(names: list[TopicPartition]) -> None:
            positions = {
                name: max(log.state.end_offset(name), partitions[name].start) for name in names
            }
            unfinished: dict[TopicPartition, int] = {
                name: offset
                for name, offset in positions.items()
                if offset < partitions[name].stable
            }
            try:
                while unfinished and not errors:
                    await self._copy_step(snapshot, unfinished)
            except (BrokerRefused, Unavailable) as error:
                # Raising it would cancel other shares between an append and its comparison.
                errors.append(error)

        await for_each(_shares(snapshot, behind), copy_share)
        if errors:
            raise errors[0]
        starts = {
            name: partition.start
            for name, partition in partitions.items()
            if partition.start > log.state.log_start_offset(name)
        }
        await self.extend(starts)
        await concurrently(starts, lambda name: log.delete_records(name, starts[name]))
        for name in partitions:
            await self._close_gaps(name)

    async def extend(self, ends: dict[TopicPartition, Offset]) -> None:
        """Let partitions reach offsets before which nothing is left to copy."""
        await self._append(
            fillers(name, self._log.state.end_offset(name), end) for name, end in ends.items()
        )

    async def compare_tails(self, snapshot: Snapshot) -> None:
        """Check that each partition's last batch is still the source's, or raise `Diverged`."""
        self._check_ends(snapshot)
        shares = _shares(snapshot, snapshot.partitions)
        await for_each(shares, lambda names: self._compare_tails(snapshot, names))

    async def _close_gaps(self, name: TopicPartition) -> None:
        """Remove the empty batches of gaps that no batch can absorb. kafka-go panics on them."""
        log = self._log
        start = max(log.state.log_start_offset(name), self._closed.get(name, 0))
        end = log.state.end_offset(name)
        # Such a gap is longer than this step, so one of its empty batches is found.
        step = RECORD_COUNT_MAX // 2
        for offset in range(start + step, end, step):
            batches = stored_batches(log, name, offset)
            if not read_header((await anext(batches)).data).record_count:
                async for batch in batches:
                    if read_header(batch.data).record_count:
                        await log.remove_empty_batches(name, batch.base_offset, KeyedBatches())
                        break
        self._closed[name] = end

    def _check_ends(self, snapshot: Snapshot) -> None:
        for name, partition in snapshot.partitions.items():
            end = self._log.state.end_offset(name)
            if end > partition.end:
                raise _truncated(name, end)
            if partition.stable < end == self._log.state.log_start_offset(name):
                # A new leader may still have records that its predecessor had deleted.
                snapshot.note_start(name, end)
            elif end > partition.stable:
                raise Unavailable(f"the last stable offset of {describe(name)} has gone back")

    async def _copy_step(self, snapshot: Snapshot, positions: dict[TopicPartition, int]) -> None:
        """Copy one response, advance `positions`, and remove the partitions that are done."""
        names = list(islice(positions, FETCHED_PARTITIONS_MAX))
        requests = {name: (positions[name], FETCH_BYTES_MAX) for name in names}
        responses, starts = await self._source.fetch(snapshot.partitions[names[0]].leader, requests)
        for name, start in starts.items():
            snapshot.note_start(name, start)
            positions[name] = start
        doubtful = [
            name
            for name, fetched in responses.items()
            if read_header(fetched.data).leader_epoch != self._epochs.get(name)
            or not snapshot.topics[name.topic].topic_id
        ]
        await self._compare_tails(snapshot, doubtful)
        await self._append(
            self._appends(snapshot, name, fetched, positions) for name, fetched in responses.items()
        )
        for name in (*responses, *starts):
            if positions[name] >= snapshot.partitions[name].stable:
                del positions[name]

    async def _append(self, ranges: Iterable[Iterable[NewBatch]]) -> None:
        await self._check_claim()
        await append_and_compare(self._log, chain.from_iterable(ranges))

    def _appends(
        self,
        snapshot: Snapshot,
        name: TopicPartition,
        fetched: Fetched,
        positions: dict[TopicPartition, int],
    ) -> Iterator[NewBatch]:
        partition = snapshot.partitions[name]
        end: int = self._log.state.end_offset(name)
        start = max(partition.start, self._log.state.log_start_offset(name))
        run = self._runs.setdefault(
            name, Run(from_offset=positions[name], to_offset=positions[name])
        )
        for batch in self._batches(name, fetched):
            header, base = batch.header, batch.header.base_offset
            if base > positions[name] or header.record_count <= header.last_offset_delta:
                self.thinned.add(name)
            positions[name] = batch.end_offset
            if base < partition.stable:
                _count(run, batch)
            if header.record_count and not batch.is_aborted and base < partition.stable:
                # The source can delete a part of a batch before its transaction has ended.
                if base < end and end > start:
                    raise _truncated(name, end)
                if end < (deleted_end := min(base, partition.start)):
                    yield from fillers(name, end, deleted_end)
                    end = deleted_end
                yield from placed(name, batch, end)
                end, self._epochs[name] = batch.end_offset, header.leader_epoch
            if batch.end_offset >= partition.stable:
                return

    def _batches(self, name: TopicPartition, fetched: Fetched) -> Iterator[SourceBatch]:
        batches = source_batches(name, fetched)
        if name != SCHEMAS:
            return batches
        return (without(batch, self._schema_writes.lost_offsets) for batch in batches)

    async def _compare_tails(self, snapshot: Snapshot, names: list[TopicPartition]) -> None:
        """Compare the last batches of partitions that have one leader."""
        log, remaining = self._log, {}

        async def plan(name: TopicPartition) -> None:
            last = Offset(log.state.end_offset(name) - 1)
            if last >= max(snapshot.partitions[name].start, log.state.log_start_offset(name)):
                (stored,) = await log.fetch(name, last, 0)
                remaining[name] = last, len(stored.data) + TAIL_SLACK_BYTES

        async def compare(response: tuple[TopicPartition, Fetched]) -> None:
            name, fetched = response
            last, _ = remaining.pop(name)
            (stored,) = await log.fetch(name, last, 0)
            if not _is_copy_of(stored, next(self._batches(name, fetched))):
                raise _truncated(name, last + 1)

        await for_each(names, plan)
        while remaining:
            requests = dict(islice(remaining.items(), FETCHED_PARTITIONS_MAX))
            fetches = await self._source.fetch(snapshot.partitions[names[0]].leader, requests)
            for name, start in fetches.starts.items():
                # The batch has been deleted, so it will be deleted in the copy too.
                snapshot.note_start(name, start)
                del remaining[name]
            await concurrently(fetches.records.items(), compare)


def _count(run: Run, batch: SourceBatch) -> None:
    """Add a batch to a run, unless a failed step has read it already."""
    if batch.end_offset <= run.to_offset:
        return
    run.to_offset = batch.end_offset
    if batch.is_aborted:
        run.aborted_records += batch.header.record_count
    elif not batch.header.is_control:
        run.copied_records += batch.header.record_count


def _shares(snapshot: Snapshot, names: Iterable[TopicPartition]) -> list[list[TopicPartition]]:
    """Split partitions by leader, and further so that reads overlap with writes."""
    led: dict[int, list[TopicPartition]] = {}
    for name in names:
        led.setdefault(snapshot.partitions[name].leader, []).append(name)
    step = CONCURRENT_BLOBS_MAX
    return [own[first::step] for first in range(step) for own in led.values() if first < len(own)]


def _is_copy_of(stored: RecordBatch, batch: SourceBatch) -> bool:
    """Whether a stored batch matches what the source returns for its last offset.

    The source may have compacted the batch since, in part or entirely.
    """
    base = batch.header.base_offset
    if base > stored.last_offset:
        return True
    if batch.is_aborted:
        return not read_header(stored.data).record_count
    if (stored.base_offset, stored.data) == (base, batch.data):
        return True
    try:
        copied = records_by_offset(stored.data, stored.base_offset)
    except InvalidRequest:
        # Such a batch is stored unchanged, and compaction would have removed records from it.
        header = read_header(stored.data)
        has_same_offsets = (base, batch.end_offset) == (stored.base_offset, stored.last_offset + 1)
        return has_same_offsets and batch.header.record_count < header.record_count
    try:
        return records_by_offset(batch.data, base, stored.base_offset).items() <= copied.items()
    except InvalidRequest:
        return False


def _truncated(name: TopicPartition, end_offset: int) -> Diverged:
    return Diverged(
        name.topic,
        f"{describe(name)} was truncated or recreated at the source, which no longer has the "
        f"records that were copied before offset {end_offset}",
    )

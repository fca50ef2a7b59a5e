"""A fake log that keeps partitions in lists, with injectable failures."""

import asyncio
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from types import SimpleNamespace

from msgspec.structs import replace

from tests.support.kafka.configured_log import ConfiguredLog
from tidings.core.entry import Append
from tidings.core.isolation import AbortedTransaction
from tidings.core.partition import Partition
from tidings.core.results import Placed, Result
from tidings.core.shared_documents import SharedDocuments
from tidings.core.transactions import Transactions
from tidings.engine.log import NewBatch
from tidings.engine.read.batches import RecordBatch
from tidings.engine.read.cursor import Cursors
from tidings.engine.watch import Watch, Watchers
from tidings.errors import OffsetOutOfRange, TidingsError
from tidings.protocol.batches.record_batch import read_header
from tidings.types import Offset, TopicPartition


@dataclass
class Topic:
    topic_id: bytes
    partition_count: int
    configs: dict[str, str] = field(default_factory=dict)


def data_of(batch: NewBatch | Append) -> bytes:
    return batch.payload.data if isinstance(batch, Append) else batch.data


class RecordsState(dict):
    """A fake state. It doubles as its own `partitions` mapping, whose `get` builds them."""

    def __init__(self) -> None:
        self.shared = SharedDocuments()
        self.transactions = Transactions(new_producer_id=lambda: 0)
        self.topics: dict[str, Topic] = {}
        self.topic_ids: dict[bytes, str] = {}
        self.batches: dict[TopicPartition, list[RecordBatch]] = {}
        self.log_starts: dict[TopicPartition, Offset] = {}
        self.partitions = self
        self.next_slot = 0
        # The number of end offset lookups per partition.
        self.end_offset_lookups: Counter[TopicPartition] = Counter()

    def get(self, name: TopicPartition, default: Partition | None = None) -> Partition | None:
        """Return the partition state that a fetch reads."""
        if name not in self.batches and name not in self.log_starts:
            return default
        partition = Partition(self.end_offset(name))
        partition.log_start_offset = self.log_start_offset(name)
        return partition

    def has_partition(self, name: TopicPartition) -> bool:
        topic = self.topics.get(name.topic)
        return topic is not None and 0 <= name.partition < topic.partition_count

    def end_offset(self, name: TopicPartition) -> Offset:
        self.end_offset_lookups[name] += 1
        batches = self.batches.get(name)
        return Offset(batches[-1].last_offset + 1) if batches else Offset(0)

    def stable_offset(self, name: TopicPartition) -> Offset:
        batches = self.batches.get(name)
        return Offset(batches[-1].last_offset + 1) if batches else Offset(0)

    def aborted_between(self, *_range: object) -> Sequence[AbortedTransaction]:
        return ()

    def log_start_offset(self, name: TopicPartition) -> Offset:
        return self.log_starts.get(name, Offset(0))


def _do_nothing(*_arguments: object, **_options: object) -> None:
    """Stand in for read-ahead, which this log lacks."""


class RecordsLog(ConfiguredLog):
    """A fake log with the topics `a`, `b`, … and the given partition counts."""

    def __init__(self, **partition_counts: int) -> None:
        self.state = RecordsState()
        self.watchers = Watchers()
        reader = SimpleNamespace(
            **dict.fromkeys(("expect", "prefetch", "note_sent", "needs_party"), _do_nothing),
            fetch_current=self.fetch,
            held=self.held,
            searches=SimpleNamespace(search_by_time=lambda _: asyncio.sleep(0)),
        )
        self._parts = SimpleNamespace(**vars(self._parts), cursors=Cursors(reader))
        self.inline_bytes_max = 64 * 1024
        self.appended: list[Sequence[NewBatch]] = []
        # The error that reads and appends raise, if any.
        self.error: TidingsError | None = None
        # The results that the next batches get instead of offsets.
        self.refusals: list[Result] = []
        # The result future of each append.
        self.waiting: list[asyncio.Future[list[Result]]] = []
        # Whether a failing append raises synchronously.
        self.refuses_at_once = False
        self.is_stuck = False
        self.fetches = 0
        self.barriers = 0
        self.next_producer_id = 1000
        # Called before each read.
        self.before_fetch: Callable[[], None] = lambda: None
        for number, (name, partition_count) in enumerate(partition_counts.items()):
            topic_id = (number + 1).to_bytes(16, "big")
            self.state.topics[name] = Topic(topic_id, partition_count)
            self.state.topic_ids[topic_id] = name

    def add(self, name: TopicPartition, data: bytes) -> Offset:
        """Append a batch synchronously."""
        base = self.state.end_offset(name)
        last = Offset(base + read_header(data).last_offset_delta)
        self.state.batches.setdefault(name, []).append(RecordBatch(base, last, 0, data))
        self.state.next_slot += 1
        self.watchers.stir(name)
        return base

    def has_room_to_linger(self) -> bool:
        return False

    def note_refused(self, *_batch: object) -> None:
        """Do nothing: this log has no producer state."""

    def append_soon(self, batches: Sequence[NewBatch], **_: object) -> asyncio.Future[list[Result]]:
        self.appended.append(batches)
        results: asyncio.Future[list[Result]] = asyncio.get_running_loop().create_future()
        self.waiting.append(results)
        if self.error and self.refuses_at_once:
            raise self.error
        if self.error:
            results.set_exception(self.error)
        elif not self.is_stuck:
            results.set_result([self._result(batch) for batch in batches])
        return results

    def _result(self, batch: NewBatch) -> Result:
        if self.refusals:
            return self.refusals.pop(0)
        return Placed(self.add(batch.partition, data_of(batch)))

    async def fetch(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int, **_joins: bool
    ) -> list[RecordBatch]:
        self.fetches += 1
        self.before_fetch()
        if self.error:
            raise self.error
        if not self.state.log_start_offset(name) <= offset <= self.state.end_offset(name):
            raise OffsetOutOfRange(f"{offset}")
        batches: list[RecordBatch] = []
        for batch in self._batches_from(name, offset):
            size_bytes_max -= len(batch.data)
            if batches and size_bytes_max < 0:
                break
            batches.append(batch)
        return batches

    def backlog_bytes(self, name: TopicPartition, offset: Offset, **_isolation: bool) -> float:
        return sum(len(batch.data) for batch in self._batches_from(name, offset))

    def held(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int, **_joins: bool
    ) -> list[RecordBatch] | None:
        """Run `fetch` synchronously, since all records are in memory."""
        try:
            self.fetch(name, offset, size_bytes_max).send(None)
        except StopIteration as stop:
            batches: list[RecordBatch] = stop.value
            return batches
        except TidingsError:
            self.fetches -= 1
        return None

    async def batch_for_time(
        self, name: TopicPartition, timestamp_ms: int, start: int = 0
    ) -> RecordBatch | None:
        batches = self._batches_from(name, start)
        return next((batch for batch in batches if batch.max_timestamp_ms >= timestamp_ms), None)

    async def newest_batch_by_time(
        self, name: TopicPartition, start: int = 0
    ) -> RecordBatch | None:
        batches = self._batches_from(name, start)
        return max(batches, key=lambda batch: batch.max_timestamp_ms, default=None)

    def _batches_from(self, name: TopicPartition, start: int) -> list[RecordBatch]:
        start = max(start, self.state.log_start_offset(name))
        return [
            replace(batch, max_timestamp_ms=read_header(batch.data).max_timestamp_ms)
            for batch in self.state.batches.get(name, [])
            if batch.last_offset >= start
        ]

    def watch(self, names: Sequence[TopicPartition]) -> Watch:
        return Watch(self.watchers, names)

    async def barrier(self) -> None:
        self.barriers += 1
        if self.error:
            raise self.error

    async def delete_records(
        self, name: TopicPartition, before: Offset, **_values: bytes
    ) -> Offset:
        if self.is_stuck:
            await asyncio.Event().wait()
        start = max(before, self.state.log_start_offset(name))
        self.state.log_starts[name] = start
        return start

    async def allocate_producer_id(self) -> int:
        if self.error:
            raise self.error
        self.next_producer_id += 1
        return self.next_producer_id

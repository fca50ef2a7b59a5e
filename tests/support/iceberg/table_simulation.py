"""Brokers that write a topic's table on virtual time, under store and broker faults.

At the end, every state that the table ever had must contain each committed record below its offsets
exactly once.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import pairwise
from random import Random

from tests.support.iceberg.plain_format import PlainFormat
from tests.support.stores.scripted import ScriptedBlobs, ScriptedOrder
from tidings.core.entry import InTransaction, ProducerStamp
from tidings.core.table_documents import FOLDER, TableDocument, decode_table, table_name
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.errors import TidingsError, Unavailable
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.services.iceberg.lag import behind
from tidings.services.iceberg.writer import Writer
from tidings.system.shielding import shielded
from tidings.testing.clock import SimClock
from tidings.topics.transactions.transaction_coordinator import TransactionCoordinator
from tidings.types import Offset, TopicPartition

TOPIC = "orders"
PARTITIONS = 2
CONFIGS = {"table.enable": "true", "table.interval": "1s"}

DAY_S = 86_400.0


class SilentPeers:
    """Peers without gossip, so that nodes learn everything from the stores."""

    def __init__(self, node_id: str) -> None:
        self.node_id = node_id
        self.node_ids = ["n0", "n1", "driver"]

    def send(self, _node_id: str, _message: bytes) -> None:
        return


class ArchivingBlobs(ScriptedBlobs):
    """A blob store that keeps deleted blobs and their deletion times for the final check."""

    def __init__(self) -> None:
        super().__init__()
        self.all: dict[str, bytes] = {}
        self.deleted_s: dict[str, float] = {}
        self.before("put", lambda put: self.all.update({put.subject: put.data}))
        self.before("delete", lambda call: self.deleted_s.setdefault(call.subject, call.at_s))

    def names(self) -> list[str]:
        return list(self._blobs)


class FaultSchedule:
    """The faults of one broker process: lost calls, and a crash at call number `last_call`."""

    def __init__(self, rng: Random, failure_rate: float, last_call: int | None) -> None:
        self.rng = rng
        self.failure_rate = failure_rate
        self.calls_left = last_call
        self.crash: Callable[[], object] = lambda: None

    async def call(self, operation: Callable[[], Awaitable[object]]) -> object:
        """Run a call, possibly dropping the request or the response."""
        await asyncio.sleep(self.rng.uniform(0, 0.01))
        is_last = self.calls_left == 0
        if self.calls_left is not None:
            self.calls_left -= 1
        if is_last and self.rng.random() < 0.5:
            await self._crash()
        if self.rng.random() < self.failure_rate:
            raise Unavailable("the request was lost")
        result = await operation()
        if is_last:
            await self._crash()
        if self.rng.random() < self.failure_rate:
            raise Unavailable("the response was lost")
        return result

    async def _crash(self) -> None:
        self.crash()
        await asyncio.Event().wait()


def faulty_order(inner: ScriptedOrder, faults: FaultSchedule) -> ScriptedOrder:
    async def call(request, send):
        try:
            return await faults.call(send)
        except Unavailable as error:
            return request.kind.without_response(str(error), send)

    order = ScriptedOrder(inner)
    order.on("append read trim read_cell", call)
    return order


def faulty_blobs(inner: ArchivingBlobs, faults: FaultSchedule) -> ScriptedBlobs:
    async def acknowledge_late(put, _result):
        if put.subject.startswith(FOLDER) and faults.rng.random() < faults.failure_rate:
            # Long enough for cleanup to treat the file as unreferenced.
            await asyncio.sleep(faults.rng.uniform(0, 20))

    blobs = ScriptedBlobs(inner)
    blobs.after("put", acknowledge_late)
    blobs.on("*", lambda _request, send: faults.call(send))
    return blobs


class TableWorld:
    """The stores, a fault-free producer, and the brokers that write the table."""

    def __init__(self, seed: int, tasks: asyncio.TaskGroup) -> None:
        self.seed = seed
        self.rng = Random(f"tables {seed}")
        self.order, self.blobs = ScriptedOrder(disk_bytes=10**12), ArchivingBlobs()
        self.clock = SimClock(asyncio.get_running_loop().time)
        self.log = self._log("driver", self.order, self.blobs)
        self.lives = 0
        self.width = 0
        """See `PlainFormat`."""
        self._tasks = tasks
        # The committed records of every topic incarnation, by topic id.
        self.committed: dict[bytes, dict[tuple[int, int], str]] = {}
        # The offset below which each partition's records were deleted, by topic id.
        self.deleted: dict[bytes, dict[int, int]] = {}
        # Every state of the table, with its time.
        self.states: list[tuple[float, TableDocument]] = []
        self._number = 0
        # The number of records deleted before each table's first commit, by topic id.
        self._lost_before: dict[bytes, int] = {}
        self.log.journal.observers.append(lambda *_: self._observe())

    def _log(self, node: str, order: object, blobs: object) -> Log:
        return Log(
            order,
            blobs,
            peers=SilentPeers(node),
            clock=self.clock,
            rng=Random(f"{self.seed}/{node}/{getattr(self, 'lives', 0)}"),
            settings=Settings(retention_interval_s=DAY_S, compaction_interval_s=DAY_S),
        )

    def _observe(self) -> None:
        stored = self.log.state.shared.by_name.get(table_name(TOPIC))
        if stored is not None:
            document = decode_table(stored.content)
            if not self.states or self.states[-1][1] != document:
                self.states.append((asyncio.get_running_loop().time(), document))

    @property
    def topic_id(self) -> bytes:
        return self.log.state.topics[TOPIC].topic_id

    # Brokers ------------------------------------------------------------------------------------

    async def keep_writing(self, node: str, failure_rate: float, until_s: float) -> None:
        """Run a broker that crashes repeatedly, until a deadline."""
        loop = asyncio.get_running_loop()
        while loop.time() < until_s:
            await self.write(node, failure_rate, self.rng.randint(5, 400), until_s)
            await asyncio.sleep(self.rng.uniform(0, 1))

    async def write(
        self,
        node: str,
        failure_rate: float,
        last_call: int | None,
        until_s: float | None,
        *,
        is_preferred: bool = True,
    ) -> None:
        """Run one broker process."""
        self.lives += 1
        faults = FaultSchedule(
            Random(f"{self.seed}/{node}/{self.lives}/fate"), failure_rate, last_call
        )
        blobs = faulty_blobs(self.blobs, faults)
        log = self._log(node, faulty_order(self.order, faults), blobs)
        rng = Random(f"{self.seed}/{node}/{self.lives}/writer")
        writer = Writer(
            log,
            blobs,
            self.clock,
            PlainFormat(blobs.get, self.width),
            lambda _: is_preferred,
            rng=rng,
        )

        async def run_process() -> None:
            with suppress(TimeoutError):
                async with asyncio.timeout_at(until_s), asyncio.TaskGroup() as tasks:
                    tasks.create_task(log.run())
                    tasks.create_task(writer.run())

        process = self._tasks.create_task(run_process())
        faults.crash = process.cancel
        try:
            await shielded(process)
        except asyncio.CancelledError:
            if not process.done():
                process.cancel()
                raise

    # Producing ----------------------------------------------------------------------------------

    async def create(self) -> None:
        await self.log.create_topic(TOPIC, PARTITIONS, configs=CONFIGS)
        self.committed[self.topic_id] = {}
        self.deleted[self.topic_id] = {}

    async def produce(self, partition: int, count: int) -> None:
        values = self._values(count)
        data = encode_batch(
            [RecordFields(0, None, v.encode(), ()) for v in values], Compression.NONE
        )
        base = await self.log.append(TopicPartition(TOPIC, partition), data, count)
        self._record_committed(partition, base, values)

    def _values(self, count: int) -> list[str]:
        self._number += count
        return [str(number) for number in range(self._number - count, self._number)]

    def _record_committed(self, partition: int, base: int, values: list[str]) -> None:
        for delta, value in enumerate(values):
            self.committed[self.topic_id][partition, base + delta] = value

    async def transact(self, *, is_commit: bool) -> None:
        """Write to all partitions in one slow transaction."""
        coordinator = TransactionCoordinator(self.log, self.clock)
        producer = await coordinator.register("loop", 60_000)
        claim = InTransaction("loop", producer.producer_id, producer.epoch, joins=True)
        written: list[tuple[int, int, list[str]]] = []
        for partition in range(PARTITIONS):
            values = self._values(2)
            data = encode_batch(
                [RecordFields(0, None, value.encode(), ()) for value in values],
                Compression.NONE,
                (producer.producer_id, producer.epoch, 0),
                TRANSACTIONAL,
            )
            stamp = ProducerStamp(producer.producer_id, producer.epoch, 0)
            name = TopicPartition(TOPIC, partition)
            batch = NewBatch(name, data, 2, stamp, transaction=claim)
            (base,) = await self.log.append_all([batch])
            assert not isinstance(base, TidingsError), base
            written.append((partition, base, values))
            await asyncio.sleep(self.rng.uniform(0, 2))
        identity = producer.producer_id, producer.epoch
        await coordinator.end("loop", identity, is_commit=is_commit, raises_epoch=True)
        if is_commit:
            for write in written:
                self._record_committed(*write)

    async def delete_records(self) -> None:
        """Delete old records as retention does, without waiting for the table."""
        name = TopicPartition(TOPIC, self.rng.randrange(PARTITIONS))
        before = self.log.state.stable_offset(name) // 2
        self.deleted[self.topic_id][name.partition] = before
        await self.log.delete_records(name, Offset(before))

    async def recreate_topic(self) -> None:
        await self.log.delete_topic(TOPIC)
        await self.create()

    async def churn(self, until_s: float) -> None:
        """Run a mix of writes until a deadline."""
        while asyncio.get_running_loop().time() < until_s:
            chance = self.rng.random()
            if chance < 0.8:
                await self.produce(self.rng.randrange(PARTITIONS), self.rng.randint(1, 5))
            elif chance < 0.95:
                await self.transact(is_commit=self.rng.random() < 0.5)
            elif chance < 0.98:
                await self.delete_records()
            else:
                await self.recreate_topic()
            await asyncio.sleep(self.rng.expovariate(5))

    # Checks -------------------------------------------------------------------------------------

    async def wait_until_written(self) -> TableDocument:
        """Wait until the table has all records; return its document."""
        while True:
            await self.log.barrier()
            document = self.states[-1][1] if self.states else None
            is_newest = document is not None and document.topic_id == self.topic_id
            if is_newest and not behind(self.log.state, TOPIC, document):
                return document
            await asyncio.sleep(0.5)

    def check_history(self) -> None:
        """Check every state that the table had."""
        for (_, before), (_, after) in pairwise(self.states):
            moved_back = any(a < b for a, b in zip(after.offsets, before.offsets, strict=False))
            assert before.topic_id != after.topic_id or not moved_back, f"{before} became {after}"
        ends = [time_s for time_s, _ in self.states[1:]] + [asyncio.get_running_loop().time()]
        for (_, document), end_s in zip(self.states, ends, strict=True):
            snapshots = json.loads(self.blobs.all[document.metadata])
            for name in [name for snapshot in snapshots for name in snapshot]:
                assert self.blobs.deleted_s.get(name, end_s) >= end_s, f"{name} was deleted in use"
            assert document.files == len(snapshots[-1])
            rows = [row for name in snapshots[-1] for row in json.loads(self.blobs.all[name])]
            self._check_rows(document, rows)

    def _check_rows(self, document: TableDocument, rows: list[list[object]]) -> None:
        actual = {(partition, offset): value for partition, offset, value in rows}
        assert len(actual) == len(rows), f"duplicate rows in {document}"
        offsets = document.offsets
        expected = {
            key: value
            for key, value in self.committed[document.topic_id].items()
            if key[0] < len(offsets) and key[1] < offsets[key[0]]
        }
        deleted = self.deleted[document.topic_id]
        lost = {key: expected[key] for key in expected if key not in actual}
        assert all(offset < deleted.get(partition, 0) for partition, offset in lost), (
            f"{lost} are missing in {document}"
        )
        # Records deleted before the table existed are not expected.
        before = self._lost_before.setdefault(document.topic_id, len(lost))
        assert len(lost) <= document.missed + before, f"{document} does not count {lost}"
        assert actual == {key: expected[key] for key in expected if key in actual}, document

    def stored_files(self) -> list[str]:
        """Return the names of all stored table files."""
        return sorted(name for name in self.blobs.names() if name.startswith(FOLDER))

    def referenced_files(self) -> list[str]:
        """Return the names of all files that the latest table state references."""
        document = self.states[-1][1]
        snapshots = json.loads(self.blobs.all[document.metadata])
        return sorted({document.metadata, *(name for snapshot in snapshots for name in snapshot)})

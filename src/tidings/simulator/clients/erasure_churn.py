"""Writes marked records, deletes them in every way, and then searches all stored bytes for them.

A28  once two erasure passes have followed its deletion, no slot or blob has a record's bytes,
     except a blob that a late put has stored again (A7). Every other record stays readable. A copy
     that began before a pass does not bring a deleted batch back after it.
"""

import asyncio
from contextlib import suppress
from random import Random
from typing import Final

from tidings.core.blob_numbers import DATA_BLOBS
from tidings.engine.calls.base import eraser_of
from tidings.engine.log import Log, NewBatch
from tidings.errors import TidingsError
from tidings.ports import BlobStore
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.simulator.clients.recording import within
from tidings.simulator.judges.backup_judge import MARK
from tidings.simulator.nodes.node_world import EngineNode, NodeWorld
from tidings.store_wrappers import BlobStoreWrapper
from tidings.topics.compaction_keys import KeyedBatches
from tidings.types import Offset, Slot, TopicPartition

KEPT: Final = TopicPartition("marks-kept", 0)
TRUNCATED: Final = TopicPartition("marks-truncated", 0)
KEYED: Final = TopicPartition("marks-keyed", 0)
DROPPED: Final = TopicPartition("marks-dropped", 0)
NAMES: Final = (KEPT, TRUNCATED, KEYED, DROPPED)
OVERLAPPED: Final = TopicPartition("marks-overlapped", 0)

COMPACTS: Final = {
    "cleanup.policy": "compact",
    "min.cleanable.dirty.ratio": "0",
    "segment.bytes": "200",
}

OPERATIONS_PER_S: Final = 20.0
CALL_S: Final = 3.0

RECORDS_MAX: Final = 3
"""The number of records in a batch, so that many purges end within one."""

LAST_OPERATIONS: Final = 12
"""The number of operations after the faults, so that the last passes have work to do."""

KILLS: Final = 3
ERASE_S: Final = 300.0
POLL_S: Final = 0.1

OVERLAPPED_COUNT: Final = 6
HELD_S_MAX: Final = 8.0
"""A held copy goes on after this time, because a pass may wait for it."""


class _HeldCopies(BlobStoreWrapper):
    """A blob store that holds up the data blobs with some mark."""

    def __init__(self, inner: BlobStore, mark: bytes) -> None:
        super().__init__(inner)
        self._mark = mark
        self.has_begun, self.may_go_on = asyncio.Event(), asyncio.Event()

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        if name.startswith(DATA_BLOBS) and self._mark in data:
            self.has_begun.set()
            with suppress(TimeoutError):
                async with asyncio.timeout(HELD_S_MAX):
                    await self.may_go_on.wait()
            self.may_go_on.set()
        await self.inner.put(name, data)


class MarkedRecords:
    """The marked records of one run."""

    def __init__(self, world: NodeWorld) -> None:
        self._world = world
        self._count = 0
        # The offsets of acknowledged marks that only a new log start offset deletes.
        self._offsets: dict[bytes, tuple[TopicPartition, Offset]] = {}

    async def churn(self, node: EngineNode) -> None:
        """Write and delete through one node, until cancelled."""
        rng = Random(f"{self._world.plan.seed}/marks/{node.node_id}")
        while True:
            await self._operate(await node.turn(rng, OPERATIONS_PER_S), rng)

    async def _operate(self, log: Log, rng: Random) -> None:
        with suppress(TidingsError, TimeoutError):
            async with asyncio.timeout(CALL_S):
                await self._append(log, rng)
                if rng.random() < 0.1:
                    await log.delete_topic(DROPPED.topic)
                if rng.random() < 0.3:
                    name = rng.choice((TRUNCATED, KEYED))
                    start, end = log.state.log_start_offset(name), log.state.end_offset(name)
                    await log.delete_records(name, Offset(rng.randint(start, end)))

    async def _append(self, log: Log, rng: Random) -> None:
        """Append to all topics at once, so that they share blobs."""
        for name in NAMES:
            if name.topic not in log.state.topics:
                await log.create_topic(name.topic, configs=COMPACTS if name == KEYED else {})
        names = rng.choices(NAMES, k=8)
        batches = [self._new_batch(name, rng, rng.randint(1, RECORDS_MAX)) for name in names]
        for batch, result in zip(batches, await log.append_all(batches), strict=True):
            if batch.partition in (KEPT, TRUNCATED) and not isinstance(result, Exception):
                for offset, mark in enumerate(MARK.findall(batch.data), result):
                    self._offsets[mark] = batch.partition, Offset(offset)

    def _new_batch(self, name: TopicPartition, rng: Random, count: int) -> NewBatch:
        marks = [b"<mark %d>" % (self._count + index) for index in range(count)]
        self._count += count
        records = [RecordFields(0, b"%d" % rng.randrange(20), mark, ()) for mark in marks]
        return NewBatch(name, encode_batch(records, Compression.NONE), count)

    async def _overlap(self, node: EngineNode, rng: Random) -> None:
        """Delete a record and erase it while a node is copying it."""
        log, storage = node.running_log, self._world.storage
        batches = [self._new_batch(OVERLAPPED, rng, 1) for _ in range(OVERLAPPED_COUNT)]
        await log.append_all(batches, create_topics=True)
        (deleted,), last = MARK.findall(batches[0].data), Offset(OVERLAPPED_COUNT - 1)
        log.blobs.inner = held = _HeldCopies(log.blobs.inner, deleted)

        async def copy() -> None:
            with suppress(TidingsError):
                await log.remove_empty_batches(OVERLAPPED, last, KeyedBatches())
            held.has_begun.set()

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(copy())
            await held.has_begun.wait()
            await log.delete_records(OVERLAPPED, Offset(OVERLAPPED_COUNT // 2))
            await self._await_pass(node)
            self._world.trace.count("pass waited" if held.may_go_on.is_set() else "pass overtook")
            held.may_go_on.set()
        log.blobs.inner = held.inner
        for extent in log.state.partitions[OVERLAPPED].extents:
            blob = extent.document.name
            assert deleted not in storage.blob_ever(blob), f"A28: {blob} brought {deleted!r} back"

    async def check(self) -> None:
        """Kill nodes during passes, check A28, and then disable the passes."""
        world, rng = self._world, Random(f"{self._world.plan.seed}/marks")
        node = world.nodes[0]
        async with within(ERASE_S, "deleted records are erased"):
            for _ in range(LAST_OPERATIONS):
                await self._operate(node.running_log, rng)
            for _ in range(KILLS):
                await asyncio.sleep(rng.uniform(0, 2))
                world.crash(rng.choice(world.nodes))
                world.start_all()
            await self._await_pass(node)
            # A jump, or a submission that expires, interrupts it.
            with suppress(TidingsError):
                await self._overlap(rng.choice(world.nodes), rng)
            await node.running_log.barrier()
            # Compaction may go on deleting, so this must precede the two passes.
            readable = await self._read(node.running_log)
            await self._await_pass(node)
            await self._await_pass(node)
        for mark, (name, offset) in self._offsets.items():
            is_live = offset >= node.running_log.state.log_start_offset(name)
            assert (mark in readable) == is_live, f"A28: {mark!r} at {offset} of {name} is lost"
        for place, data in self._stored().items():
            left = [mark for mark in MARK.findall(data) if mark not in readable]
            assert not left, f"A28: {place} still has {left}"
        world.trace.count("erasure judged")
        world.end_erasure()

    async def _await_pass(self, node: EngineNode) -> None:
        """Wait until a pass that starts after this call is complete."""
        now_ms = max(other.clock.now_ms() for other in self._world.nodes)
        while True:
            await asyncio.sleep(POLL_S)
            last = eraser_of(node.log).last_pass if node.log else None
            if last is not None and last.started_ms > now_ms:
                return

    async def _read(self, log: Log) -> set[bytes]:
        marks: set[bytes] = set()
        for name in (*NAMES, OVERLAPPED):
            offset = log.state.log_start_offset(name)
            while offset < log.state.end_offset(name):
                for batch in await log.fetch(name, offset, 10_000):
                    marks.update(
                        record.value or b""
                        for delta, record in decode_batch(batch.data)
                        if batch.base_offset + delta >= offset
                    )
                    offset = Offset(batch.last_offset + 1)
        return marks

    def _stored(self) -> dict[str, bytes]:
        storage, first = self._world.storage, 0
        while (entries := storage.entries(Slot(first))) is None:
            first += 1
        names = [name for name in storage.blob_names() if not storage.has_come_back(name)]
        return {"the journal": b"".join(entries)} | {
            name: storage.blob_ever(name) for name in names
        }

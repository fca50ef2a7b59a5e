"""Simulates an operator's mistakes: restores, wrong blob stores, clones and damaged blobs.

Nodes write and are killed, the operator makes a mistake, and a new node reads every record.

    A17  a read returns the bytes that were acknowledged at that offset, or an error. A record may
         be unreadable only if a blob was lost or damaged after it was written, and `tidings verify`
         lists exactly the unreadable records;
    A18  a blob store that is not the cluster's is refused and left unchanged, and a clone of the
         order store deletes nothing. A cluster that needs no blob yet accepts an empty store at
         its usual address.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field, replace
from itertools import count
from random import Random
from typing import Final

from tidings.core.blob_names import named_checkpoint
from tidings.core.levels import AMENDED_LEVEL, NEWEST_LEVEL, VERIFIED_LEVEL
from tidings.deployment.admission import Admission, is_admission_blob
from tidings.deployment.contents import inspect_contents
from tidings.deployment.decision import Blobs
from tidings.deployment.ownership import Owner, StorePair, WrongBlobStore
from tidings.deployment.standalone import NoPeers
from tidings.engine.journal import CHECKPOINT_CELL, Journal
from tidings.engine.log import Log
from tidings.engine.read.reader import Reader
from tidings.engine.read.readers import new_reader
from tidings.errors import Corrupt, TidingsError
from tidings.maintenance.verify.cluster import verify_cluster
from tidings.maintenance.verify.index import Checks
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.simulator.faults.bucket import CALL_S_MAX, Bucket
from tidings.simulator.plan import Plan, draw_settings
from tidings.simulator.simulation import Outcome
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.topics.compaction_keys import KeyedBatches
from tidings.types import Offset, TopicPartition

MISTAKES: Final = "mistakes"
"""The name of these runs for `tidings sim --design`."""

MISTAKES_EXPECTED: Final = (
    *("order restored", "order and deleted blobs restored", "blobs restored"),
    *("wrong blob store", "second cluster", "clone"),
    *("bit flipped", "blob truncated", "blob replaced"),
    *("read refused", "start refused"),
)
"""The events that a batch of runs must contain."""

TOPIC_CONFIGS: Final[dict[str, dict[str, str]]] = {
    "kept": {},
    "expiring": {"retention.bytes": "300"},
    # Keys are unique, so compaction moves every record to an extent.
    "compacted": {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"},
}
PARTITIONS: Final = tuple(TopicPartition(topic, 0) for topic in TOPIC_CONFIGS)

MISTAKES_PER_RUN: Final = 3

UNCHECKED_BYTES: Final = 16
"""The start of a batch that is not compared. Kafka's CRC omits it, and a fetch overwrites it."""

RecordPosition = tuple[TopicPartition, int]


def draw_mistakes(seed: int) -> Plan:
    """Return the plan for a seed."""
    rng = Random(f"{seed}/mistakes")
    settings = replace(
        draw_settings(rng),
        gossip=False,
        checkpoint_pages=rng.choice((1, 2, 100)),
        retention_interval_s=0.3,
        collect_interval_s=rng.choice((0.3, 100.0)),
        compaction_interval_s=rng.choice((0.5, 100.0)),
        rewrite_dead_bytes_min=rng.choice((1, 10**6)),
    )
    return Plan(
        design=MISTAKES,
        seed=seed,
        on_services=False,
        node_count=rng.choice((1, 2)),
        time_limit_s=rng.uniform(1, 3),
        operation_interval_s=0.05,
        settings=settings,
        inline_bytes_max=rng.choice((-1, 4096, 4096)),
        former_level=rng.choice((AMENDED_LEVEL, VERIFIED_LEVEL, NEWEST_LEVEL)),
        trims=True,
        page_slots=rng.choice((8, 16)),
    )


@dataclass(slots=True)
class _History:
    """An order store, and what clients know about the records in it."""

    order: MemoryOrderStore
    acknowledged: dict[RecordPosition, bytes] = field(default_factory=dict)
    unconfirmed: dict[bytes, None] = field(default_factory=dict)
    """The batches that were sent without a response. They may be at any other offset."""
    at_risk: dict[bytes, None] = field(default_factory=dict)
    """The batches that were sent before a blob was lost or damaged."""

    def lose_blobs(self) -> None:
        self.at_risk |= dict.fromkeys([*self.acknowledged.values(), *self.unconfirmed])


class _Operator:
    """Runs one cluster, and makes mistakes with its stores."""

    def __init__(self, plan: Plan, outcome: Outcome) -> None:
        self._plan = plan
        self._trace = outcome.trace
        self._rng = Random(f"{plan.seed}/operator")
        self._numbers = count()
        self._owner = Owner("production", "s3://production", ("production",))
        self._history = self._new_history()
        self._bucket = self._new_bucket()
        self._backups: list[tuple[_History, dict[str, bytes]]] = []

    def _new_history(self) -> _History:
        return _History(MemoryOrderStore(inline_bytes_max=self._plan.inline_bytes_max))

    def _new_bucket(self) -> Bucket:
        return Bucket(self._rng, {}, overwrites=self._rng.random() < 0.5)

    async def run(self) -> None:
        await self._serve_and_back_up()
        for _ in range(MISTAKES_PER_RUN):
            name, mistake = self._rng.choice(list(self._mistakes().items()))
            self._trace.count(name)
            self._trace.add("operator", name)
            before = deepcopy(self._history), dict(self._bucket.contents)
            await mistake()
            if not await self._judge():
                self._trace.count("start refused")
                self._history, contents = before
                self._bucket.restore(contents)
            await self._serve_and_back_up()

    def _mistakes(self) -> dict[str, Callable[[], Awaitable[None]]]:
        mistakes: dict[str, Callable[[], Awaitable[None]]] = {
            "order restored": self._restore_order,
            "order and deleted blobs restored": self._restore_as_documented,
            "blobs restored": self._restore_blobs,
            "wrong blob store": self._use_wrong_store,
            "second cluster": self._start_second_cluster,
            "bit flipped": lambda: self._damage(self._flipped),
            "blob truncated": lambda: self._damage(lambda data: data[: self._position_in(data)]),
        }
        if self._plan.former_level >= VERIFIED_LEVEL:
            # Earlier levels cannot tell one intact blob from another.
            mistakes["clone"] = self._start_clone
            mistakes["blob replaced"] = lambda: self._damage(self._another_blob)
        return mistakes

    # Serving ------------------------------------------------------------------------------------

    async def _serve_and_back_up(self) -> None:
        async def back_up() -> None:
            await asyncio.sleep(self._rng.uniform(CALL_S_MAX, self._plan.time_limit_s))
            self._backups.append((deepcopy(self._history), dict(self._bucket.contents)))

        await self._admit(self._history, self._bucket, self._owner)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(back_up())
            await self._serve(self._history, self._bucket, self._owner)
        assert await self._judge(), "A17: no node can start, although the last ones could"

    async def _admit(self, history: _History, bucket: Bucket, user: Owner) -> Admission:
        stores = StorePair(history.order, bucket, user, user.store)
        admission = Admission(stores, self._rng, page_format=self._plan.page_format)
        await admission.start()
        return admission

    async def _serve(self, history: _History, bucket: Bucket, user: Owner) -> None:
        """Run nodes and their clients for the plan's time limit, then kill them."""
        admission = await self._admit(history, bucket, user)
        async with asyncio.TaskGroup() as tasks:
            running = [tasks.create_task(admission.run())]
            for number in range(self._plan.node_count):
                log = Log(
                    history.order,
                    admission.blobs,
                    peers=NoPeers(f"n{number}"),
                    clock=SimClock(asyncio.get_running_loop().time),
                    rng=Random(self._rng.random()),
                    settings=self._plan.settings,
                    page_format=self._plan.page_format,
                    known_level=lambda: self._plan.former_level,
                    batch_format=KeyedBatches(),
                )
                running += map(tasks.create_task, (log.run(), self._write(log, history)))
            await asyncio.sleep(self._plan.time_limit_s)
            for task in running:
                task.cancel()

    async def _write(self, log: Log, history: _History) -> None:
        for topic, configs in TOPIC_CONFIGS.items():
            with suppress(TidingsError):
                await log.create_topic(topic, configs=configs)
        while True:
            await asyncio.sleep(self._rng.expovariate(1 / self._plan.operation_interval_s))
            # Batches have one size, so that those of another history lie at the same positions.
            key, name = b"%06d" % next(self._numbers), self._rng.choice(PARTITIONS)
            batch = encode_batch([RecordFields(0, key, key, ())], Compression.NONE)
            history.unconfirmed[batch] = None
            with suppress(TidingsError):
                history.acknowledged[name, await log.append(name, batch)] = batch
                del history.unconfirmed[batch]
                self._trace.count("append acknowledged")

    # Mistakes -----------------------------------------------------------------------------------

    def _backup(self) -> tuple[_History, dict[str, bytes]]:
        number = self._rng.randrange(len(self._backups))
        backup = deepcopy(self._backups[number])
        if self._plan.former_level < VERIFIED_LEVEL:
            # The new history takes the blob names of the later backups.
            del self._backups[number + 1 :]
        return backup

    async def _restore_order(self) -> None:
        self._history, _ = self._backup()
        self._history.lose_blobs()

    async def _restore_as_documented(self) -> None:
        self._history, blobs = self._backup()
        self._bucket.restore(self._bucket.deleted | self._bucket.contents | blobs)

    async def _restore_blobs(self) -> None:
        history, blobs = self._rng.choice(self._backups)
        if self._plan.former_level < VERIFIED_LEVEL:
            # The backup's other checkpoints may be those of a lost history. That cannot be
            # detected, because the cell holds only their slot. Pages of that history are detected.
            own = named_checkpoint(await history.order.read_cell(CHECKPOINT_CELL)).blob
            blobs = {n: data for n, data in blobs.items() if n == own or "checkpoint/" not in n}
        self._bucket.restore(blobs)
        self._history.lose_blobs()

    async def _use_wrong_store(self) -> None:
        bucket = self._new_bucket()
        if self._rng.random() < 0.5:
            await self._serve(self._new_history(), bucket, _staging())
        elif await self._needs_no_blobs():
            # This is the same as an expiry rule in its own bucket. It must lose nothing (A17).
            self._bucket = bucket
            return
        await self._check_refused(self._history, bucket, self._owner)

    async def _needs_no_blobs(self) -> bool:
        order, page_format = self._history.order, self._plan.page_format
        contents = await inspect_contents(order, MemoryBlobStore(), page_format)
        return contents.kind is Blobs.NONE_NEEDED

    async def _start_second_cluster(self) -> None:
        await self._check_refused(self._new_history(), self._bucket, _staging())

    async def _check_refused(self, history: _History, bucket: Bucket, user: Owner) -> None:
        before = dict(bucket.contents)
        with suppress(WrongBlobStore):
            await self._serve(history, bucket, user)
            raise AssertionError("A18: nodes ran on a blob store that is not their cluster's")
        assert bucket.contents == before, "A18: a blob store that was refused has changed"

    async def _start_clone(self) -> None:
        before = dict(self._bucket.contents)
        user = Owner(self._owner.cluster_id, self._owner.store, ("clone",))
        await self._serve(deepcopy(self._history), self._bucket, user)
        changed = [name for name, data in before.items() if self._bucket.contents.get(name) != data]
        assert not changed, f"A18: a clone has deleted or replaced {changed}"

    async def _damage(self, change: Callable[[bytes], bytes]) -> None:
        contents = self._bucket.contents
        names = [name for name in contents if not is_admission_blob(name)]
        for name in self._rng.sample(names, min(len(names), self._rng.choice((1, 3)))):
            contents[name] = change(contents[name])
            self._trace.add("operator", "damages", name)
        self._history.lose_blobs()

    def _position_in(self, data: bytes) -> int:
        return self._rng.randrange(len(data) or 1)

    def _flipped(self, data: bytes) -> bytes:
        at, bit = self._position_in(data), 1 << self._rng.randrange(8)
        return data and data[:at] + bytes([data[at] ^ bit]) + data[at + 1 :]

    def _another_blob(self, data: bytes) -> bytes:
        """Return the blob whose size is closest, so that as many ranges as possible exist."""
        others = [other for other in self._bucket.contents.values() if other != data]
        return min(others, key=lambda other: abs(len(other) - len(data)))

    # Judging ------------------------------------------------------------------------------------

    async def _judge(self) -> bool:
        """Read every record through a new node (A17); return False if no node can start."""
        history, plan = self._history, self._plan
        stores = StorePair(history.order, self._bucket, self._owner, self._owner.store)
        is_intact = KeyedBatches().is_intact
        report = await verify_cluster(stores, Checks(is_intact=is_intact), plan.page_format)
        journal = Journal(history.order, self._bucket, plan.settings, plan.page_format)
        try:
            await journal.catch_up()
        except Corrupt as error:
            assert history.at_risk, f"A17: no blob was lost, but {error}"  # noqa: PT017
            assert any(str(error) in damage for damage in report.damages), "A17: verify missed it"  # noqa: PT017
            return False
        # The index entries of durable pages leave a node's memory sooner or later.
        journal.state.prune(index_entries_max=0)
        reader = new_reader(journal, self._bucket, plan.settings, is_intact)
        async with asyncio.TaskGroup() as tasks:
            following = tasks.create_task(journal.run())
            for name in PARTITIONS:
                lost = await self._unreadable(journal, reader, name)
                ranges = report.lost.get(name, ())
                listed = [at for first, last, _ in ranges for at in range(first, last + 1)]
                assert lost == listed, f"A17: {name} has lost {lost}, but verify lists {listed}"
            following.cancel()
        return True

    async def _unreadable(
        self, journal: Journal, reader: Reader, name: TopicPartition
    ) -> list[int]:
        """Check every record of a partition; return the offsets whose reads fail."""
        history, state = self._history, journal.state
        end = state.end_offset(name)
        beyond = [at for partition, at in history.acknowledged if partition == name and at >= end]
        assert not beyond, f"A17: {name} ends before the acknowledged offsets {beyond}"
        lost = []
        for offset in range(state.log_start_offset(name), end):
            acknowledged = history.acknowledged.get((name, offset))
            expected = history.unconfirmed if acknowledged is None else {acknowledged: None}
            try:
                batch, *_ = await reader.fetch(name, Offset(offset), 0)
            except Corrupt as error:
                is_at_risk = any(batch in history.at_risk for batch in expected)
                assert is_at_risk, f"A17: no blob of {name} {offset} was lost, but {error}"  # noqa: PT017
                self._trace.count("read refused")
                lost.append(offset)
            else:
                data = batch.data[UNCHECKED_BYTES:]
                assert any(data == batch[UNCHECKED_BYTES:] for batch in expected), (
                    f"A17: {name} {offset} reads as other bytes than were acknowledged"
                )
        return lost


def _staging() -> Owner:
    return Owner("staging", "s3://staging", ("staging",))


async def run_mistakes(plan: Plan, outcome: Outcome) -> None:
    """Execute a run."""
    await _Operator(plan, outcome).run()

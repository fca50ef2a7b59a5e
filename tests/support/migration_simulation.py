"""Simulates clients of a log during its migration between in-memory stores, on virtual time."""

import asyncio
from collections.abc import Awaitable, Callable
from random import Random

import msgspec

from tidings.core.entry import (
    EndTransaction,
    Inline,
    InTransaction,
    ProducerStamp,
    RegisterProducer,
)
from tidings.core.pages import PageFormat
from tidings.core.table_documents import ReservedFiles, reserved_name
from tidings.deployment.identity import read_or_make_identity
from tidings.deployment.standalone import NoPeers
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.errors import Corrupt, Indeterminate, Unavailable
from tidings.maintenance.copy.copier import Copier
from tidings.simulator.faults.copy_faults import CopyEndpoint, CopyFaults, MemoryStores
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.types import Offset, TopicPartition

SMALL_PAGES = PageFormat(12, 1000, 10**6, has_segments=True)
SETTINGS = Settings(
    checkpoint_pages=1,
    collect_interval_s=0.3,
    rewrite_dead_bytes_min=1,
    index_entries_max=20,
    linger_s=0.002,
    gossip=False,
)
WAIT_TIMEOUT_S = 3.0
"""The timeout after which a client retries."""


def new_stores() -> MemoryStores:
    return MemoryStores(MemoryOrderStore(inline_bytes_max=100), MemoryBlobStore())


def copier_between(
    source: MemoryStores,
    destination: MemoryStores,
    faults: CopyFaults,
    rng: Random,
    source_name="old",
) -> Copier:
    old, new = CopyEndpoint(source_name, source, faults), CopyEndpoint("new", destination, faults)
    return Copier(
        old,
        new,
        SimClock(asyncio.get_running_loop().time),
        rng,
        lambda _text: None,
        page_format=SMALL_PAGES,
    )


class MigrationSimulation:
    """Two nodes on the old stores, one node that waits for the new stores, and their clients."""

    def __init__(self, seed: str) -> None:
        self.rng = Random(seed)
        self.old, self.new = new_stores(), new_stores()
        # The nodes that are serving.
        self.logs: list[Log] = []
        # The acknowledged records, by partition.
        self.sent: dict[TopicPartition, list[bytes]] = {}
        self.committed: dict[TopicPartition, Offset] = {}
        # The errors with which nodes have stopped.
        self.stop_errors: list[str] = []
        self.should_stop = False

    def copier(self, faults: CopyFaults) -> Copier:
        return copier_between(self.old, self.new, faults, self.rng)

    async def await_claim(self) -> None:
        """Wait until a copy has claimed the new stores."""
        while not self.new.order._cells:  # noqa: ASYNC110 -- time is virtual
            await asyncio.sleep(0.001)

    async def node(self, stores: MemoryStores, name: str) -> None:
        """Start a node once the stores are available, and run it until their journal is closed."""
        while True:
            try:
                await read_or_make_identity(stores.order, self.rng)
                break
            except Unavailable:
                await asyncio.sleep(0.05)
        log = Log(
            stores.order,
            stores.blobs,
            peers=NoPeers(name),
            clock=SimClock(asyncio.get_running_loop().time),
            rng=Random(f"{name} {self.rng.random()}"),
            settings=SETTINGS,
            page_format=SMALL_PAGES,
        )
        self.logs.append(log)
        try:
            await log.run()
        except* Corrupt as group:
            self.logs.remove(log)
            self.stop_errors.append(repr(group))

    async def retry[T](self, call: Callable[[Log], Awaitable[T]]) -> T:
        """Retry a request until a node responds, as an idempotent client does."""
        while True:
            if self.logs:
                try:
                    async with asyncio.timeout(WAIT_TIMEOUT_S):
                        return await call(self.rng.choice(self.logs))
                except TimeoutError, Unavailable, Indeterminate:
                    pass
            await asyncio.sleep(0.05)

    async def store_table_file(self) -> None:
        """Store a file as a table writer does, leaving most reserved names unused."""
        await self.old.blobs.put("table/writer/1", b"rows")
        content = msgspec.msgpack.encode(ReservedFiles(0, [0, 1, 2]))
        name = reserved_name(self.logs[0].state.topics["kept"].topic_id, "writer")
        await self.retry(lambda log: log.save_documents({name: content}))

    async def write(self, name: TopicPartition, *, retained: int = 10**9) -> None:
        """Append records with an idempotent producer, retaining only the newest `retained`."""
        await self.retry(lambda log: log.create_topic(name.topic))
        producer_id = await self.retry(lambda log: log.allocate_producer_id())
        sent = self.sent[name] = []
        while not self.should_stop:
            number = len(sent)
            data = b"%s %d " % (name.topic.encode(), number) + b"." * self.rng.choice([0, 30, 300])
            stamp = ProducerStamp(producer_id, 0, number)
            offset = await self.retry(lambda log: log.append(name, data, producer=stamp))  # noqa: B023
            assert offset == number, f"{name} returned offset {offset}, not {number}"
            sent.append(data)
            if number % 20 == 19 and number > retained:
                before = Offset(number - retained)
                await self.retry(lambda log: log.delete_records(name, before))  # noqa: B023
            await asyncio.sleep(self.rng.uniform(0, 0.05))

    async def create_and_delete(self, topic: str) -> None:
        """Repeatedly create a topic, append large records, and delete it."""
        log = self.logs[0]
        while not self.should_stop:
            await log.create_topic(topic)
            for _ in range(5):
                await log.append(TopicPartition(topic, 0), b"." * 300)
            await log.delete_topic(topic)
            await asyncio.sleep(0.05)

    async def consume(self, name: TopicPartition) -> None:
        """Commit the offsets of the acknowledged records."""
        while not self.should_stop:
            offset = Offset(len(self.sent.get(name, ())))
            if offset:
                await self.retry(lambda log: log.commit_offsets("readers", {name: offset}))  # noqa: B023
                self.committed[name] = offset
            await asyncio.sleep(0.03)

    async def transact(self, name: TopicPartition) -> None:
        """Commit and abort transactions of several records."""
        await self.retry(lambda log: log.create_topic(name.topic))
        sent = self.sent[name] = []
        while not self.should_stop:
            producer = await self.retry(
                lambda log: log.register_producer(RegisterProducer("t", 60_000))
            )
            claim = InTransaction("t", producer.producer_id, producer.epoch, joins=True)
            for sequence in range(4):
                stamp = ProducerStamp(producer.producer_id, producer.epoch, sequence)
                batch = NewBatch(name, b"%d" % len(sent), producer=stamp, transaction=claim)
                (offset,) = await self.retry(lambda log: log.append_all([batch]))  # noqa: B023
                assert offset == len(sent), f"{name} returned offset {offset}, not {len(sent)}"
                sent.append(batch.data)
                await asyncio.sleep(self.rng.uniform(0, 0.1))
            is_commit = self.rng.random() < 0.5
            end = EndTransaction(
                "t", producer.producer_id, producer.epoch, is_commit, Inline(b"end")
            )
            await self.retry(lambda log: log.end_transaction(end))  # noqa: B023
            sent.append(b"end")

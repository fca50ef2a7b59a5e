"""The engine on real store servers, with nodes that communicate only through them."""

import asyncio
import contextlib
import gc
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from random import Random

import pytest
import uvloop

from tests.support.entry_limit import check_entry_limit
from tests.support.servers import databases
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.remote_stores import etcd_url, new_journal, open_with_retries
from tidings.clock import SystemClock
from tidings.core.entry import ProducerStamp
from tidings.core.pages import PageFormat
from tidings.deployment.standalone import NoPeers
from tidings.engine.journal import Journal
from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.errors import Indeterminate, Unavailable
from tidings.ports import BlobStore, Trimmed
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.stores.etcd import EtcdOrderStore, open_etcd
from tidings.stores.postgres import PostgresOrderStore, open_postgres
from tidings.stores.s3 import open_s3
from tidings.topics.compaction_keys import KeyedBatches
from tidings.types import Offset, Slot, TopicPartition

pytestmark = [pytest.mark.extended, pytest.mark.real]

NEWS = TopicPartition("news", 0)
SMALL_PAGES = PageFormat(10, 1000, 10**6, has_segments=True)
SETTINGS = Settings(
    linger_s=0,
    gossip=False,
    checkpoint_pages=1,
    index_entries_max=0,
    entry_cache_bytes=1,
    page_cache_bytes=1,
    anti_entropy_s=0.05,
    anti_entropy_idle_s=0.05,
    retry_max_s=0.1,
    compaction_interval_s=0.1,
    collect_interval_s=0.1,
)
TIMEOUT_S = 2.0
RECORDS_PER_NODE = 60
"""Every tenth record is too large to be stored inline."""

LARGE_BYTES = 100_000

WAIT_TIMEOUT_S = 120
"""A safety timeout. No assertion depends on it."""


Stores = tuple[PostgresOrderStore | EtcdOrderStore, BlobStore]


@dataclass(frozen=True, slots=True)
class Backend:
    """The servers behind a cluster's order store and blob store."""

    servers: list[databases.Server]
    open: Callable[[str], AbstractAsyncContextManager[Stores]]
    """Opens the stores of a journal, as one node does."""


@pytest.fixture(params=["postgres", "etcd and s3"])
def backend(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Backend]:
    if request.param == "postgres":
        with start_or_skip(databases.postgres) as server:
            yield Backend([server], partial(on_postgres, server))
    else:
        for name, value in databases.S3_ENVIRONMENT.items():
            monkeypatch.setenv(name, value)
        with start_or_skip(databases.etcd) as order, start_or_skip(databases.s3) as blobs:
            yield Backend([order, blobs], partial(on_etcd_and_s3, order, blobs))


@asynccontextmanager
async def on_postgres(server: databases.Server, journal: str) -> AsyncIterator[Stores]:
    url = databases.postgres_url(server.address)
    timeouts = {"order_timeout_s": TIMEOUT_S, "blob_timeout_s": TIMEOUT_S}
    async with open_postgres(url, Random(), journal, **timeouts) as stores:
        yield stores.order, stores.blobs


@asynccontextmanager
async def on_etcd_and_s3(
    order: databases.Server, blobs: databases.Server, journal: str
) -> AsyncIterator[Stores]:
    open_order = partial(open_etcd, etcd_url([order]), journal, timeout_s=TIMEOUT_S)
    open_blobs = partial(open_s3, databases.s3_url(blobs.address), journal, timeout_s=TIMEOUT_S)
    async with AsyncExitStack() as stack:
        yield await open_with_retries(stack, open_order), await open_with_retries(stack, open_blobs)


@asynccontextmanager
async def node(
    backend: Backend, journal: str, name: str, settings: Settings = SETTINGS, batch_format=None
) -> AsyncIterator[Log]:
    """Run a cluster node that learns of new slots from its order store.

    With a `batch_format`, upkeep parses the appended bytes, so they must be real batches.
    """
    async with backend.open(journal) as (order, blobs), asyncio.TaskGroup() as tasks:
        log = Log(
            order,
            blobs,
            peers=NoPeers(name),
            clock=SystemClock(),
            rng=Random(),
            settings=settings,
            journal=journal,
            page_format=SMALL_PAGES,
            batch_format=batch_format,
        )
        running = [
            tasks.create_task(log.run()),
            tasks.create_task(order.follow(partial(notify_journal, log.journal))),
        ]
        yield log
        for task in running:
            task.cancel()


def notify_journal(journal: Journal, slot: Slot, entry: bytes | None) -> None:
    """Pass a store notification to the journal."""
    if entry is None:
        journal.note_filled(slot, urgent=True)
    else:
        journal.learn(slot, [entry])


HOUR_S = 3600.0


def test_engine_learns_of_records_from_store_notifications(backend: Backend) -> None:
    async def main() -> None:
        # Disable polling on both nodes.
        no_polling = replace(SETTINGS, anti_entropy_s=HOUR_S, anti_entropy_idle_s=HOUR_S)
        journal = new_journal()
        async with (
            asyncio.timeout(WAIT_TIMEOUT_S),
            node(backend, journal, "n0", no_polling) as first,
            node(backend, journal, "n1", no_polling) as second,
        ):
            for writer, reader in ((first, second), (second, first)):
                with reader.watch([NEWS]) as watch:
                    offset = await writer.append(NEWS, b"news", create_topic=True)
                    while await reader.known_end_offset(NEWS) <= offset:
                        await watch.wait()

    uvloop.run(main())


def test_operations_at_entry_size_limit_succeed(backend: Backend) -> None:
    async def main() -> None:
        async with asyncio.timeout(WAIT_TIMEOUT_S), node(backend, new_journal(), "n0") as log:
            await check_entry_limit(log)

    uvloop.run(main())


def record(name: str, number: int) -> bytes:
    return f"{name} {number} ".encode().ljust(LARGE_BYTES if number % 10 == 0 else 1, b".")


async def append_all(log: Log, name: str) -> None:
    for number in range(RECORDS_PER_NODE):
        stamp = ProducerStamp(ord(name), 0, number)
        while True:
            # Retrying an indeterminate append is safe, because the producer stamp deduplicates it.
            # It happens when a disconnected node skips to a checkpoint.
            with contextlib.suppress(Unavailable, Indeterminate):
                await log.append(NEWS, record(name, number), producer=stamp, create_topic=True)
                break


async def read_all(log: Log) -> list[bytes]:
    await log.barrier()
    records: list[bytes] = []
    while batches := await log.fetch(NEWS, Offset(len(records)), 10**6):
        records += [batch.data for batch in batches]
    return records


def test_appends_leave_no_reference_cycles(backend: Backend) -> None:
    """A cycle for each append would make a busy broker pause for garbage collections."""
    append_count = 1_000  # Opening a connection leaves about 100 objects.

    async def count_garbage() -> int:
        settings = Settings(linger_s=0, gossip=False)
        async with (
            asyncio.timeout(WAIT_TIMEOUT_S),
            node(backend, new_journal(), "n0", settings) as log,
        ):
            await log.append(NEWS, b"first", create_topic=True)
            gc.collect()
            for _ in range(append_count):
                await log.append(NEWS, b"news")
            return gc.collect()

    gc.disable()
    try:
        garbage_count = uvloop.run(count_garbage())
    finally:
        gc.enable()
    assert garbage_count < append_count


async def restart_servers(servers: list[databases.Server], log: Log) -> None:
    """Kill and restart each server during the run."""
    for number, server in enumerate(servers, 1):
        with log.watch([NEWS]) as watch:
            while await log.known_end_offset(NEWS) < number * RECORDS_PER_NODE // 2:
                await watch.wait()
        server.kill()
        await asyncio.get_running_loop().run_in_executor(None, server.start)


def test_server_kills_cause_no_loss_duplication_or_reordering(backend: Backend) -> None:
    async def main() -> None:
        journal = new_journal()
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            await check(journal)

    async def check(journal: str) -> None:
        async with node(backend, journal, "n0") as first, node(backend, journal, "n1") as second:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(append_all(first, "a"))
                tasks.create_task(append_all(second, "b"))
                tasks.create_task(restart_servers(backend.servers, first))
            records = await read_all(first)
            assert await read_all(second) == records
            for name in ("a", "b"):
                own = [value for value in records if value.startswith(name.encode())]
                assert own == [record(name, number) for number in range(RECORDS_PER_NODE)]
            assert len(records) == 2 * RECORDS_PER_NODE
            await wait_until_trimmed(first)
        async with node(backend, journal, "n2") as new_node:
            assert await read_all(new_node) == records

    uvloop.run(main())


async def wait_until_trimmed(log: Log) -> None:
    """Wait until upkeep has trimmed the first slots."""
    while await log.journal.store.read(Slot(0), 1) != Trimmed():  # noqa: ASYNC110 -- no event to await
        await asyncio.sleep(0.01)


STATE = TopicPartition("state", 0)
EAGER = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "segment.ms": "1"}
KEYS, UPDATES = 5, 20


def test_compacted_topic_reads_the_same_on_both_nodes(backend: Backend) -> None:
    async def main() -> None:
        journal = new_journal()
        async with (
            asyncio.timeout(WAIT_TIMEOUT_S),
            node(backend, journal, "n0", batch_format=KeyedBatches()) as first,
            node(backend, journal, "n1", batch_format=KeyedBatches()) as second,
        ):
            await first.create_topic("state", configs=EAGER)
            for number in range(KEYS * UPDATES):
                fields = RecordFields(0, b"%d" % (number % KEYS), b"%d" % number, ())
                await first.append(STATE, encode_batch([fields], Compression.NONE))
            with first.watch([]) as watch:
                # Both nodes compact, and both delete obsolete blobs.
                first.journal.observers.append(lambda *_folded: watch.stir())
                while first.state.partitions[STATE].compacted_offset < KEYS * UPDATES:
                    await watch.wait()
            for log in (first, second):
                await log.barrier()
                assert await values(log) == [b"%d" % n for n in range(KEYS * UPDATES)][-KEYS:]

    uvloop.run(main())


async def values(log: Log) -> list[bytes | None]:
    """Return the values that remain in the topic "state"."""
    result: list[bytes | None] = []
    offset = Offset(0)
    while offset < log.state.end_offset(STATE):
        for batch in await log.fetch(STATE, offset, 10**6):
            result += [fields.value for _, fields in decode_batch(batch.data)]
            offset = Offset(batch.last_offset + 1)
    return result

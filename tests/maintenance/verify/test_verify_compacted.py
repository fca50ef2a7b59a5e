"""`tidings verify` on compacted topics, and on transactions whose markers are in the journal."""

import asyncio
import random
from pathlib import Path

import pytest

from tests.maintenance.verify.test_verify import PAGES, RecordingOrderStore, store
from tidings.core.entry import InTransaction, ProducerStamp
from tidings.core.steps import ENTRIES_PER_STEP
from tidings.deployment.standalone import NoPeers
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.maintenance.verify import verify_folder
from tidings.maintenance.verify.index import Checks
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.stores.files.blob_files import BlobFiles
from tidings.stores.memory import MemoryBlobStore
from tidings.testing.clock import SimClock
from tidings.testing.loop import run
from tidings.topics.append_rules import find_malformed
from tidings.topics.compaction_keys import KeyedBatches
from tidings.topics.transactions.transaction_coordinator import TransactionCoordinator
from tidings.types import TopicPartition

STATE = TopicPartition("state", 0)
KEYS = 5
CONFIGS = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}


def batch(key: int, producer: tuple[int, int, int] = (-1, -1, -1), flags: int = 0) -> bytes:
    records = [RecordFields(0, b"%d" % key, b"value", ())]
    return encode_batch(records, Compression.NONE, producer, flags)


async def fill(order: RecordingOrderStore, blobs: MemoryBlobStore, keys: int = KEYS) -> str:
    """Write each key twice, compact, and commit a transaction. Return the extent's blob name."""
    clock = SimClock(asyncio.get_running_loop().time)
    log = Log(
        order,
        blobs,
        peers=NoPeers("n0"),
        clock=clock,
        rng=random.Random("log"),
        settings=Settings(linger_s=0, courtesy=0, compaction_interval_s=10),
        page_format=PAGES,
        batch_format=KeyedBatches(),
    )
    async with asyncio.TaskGroup() as tasks:
        node = tasks.create_task(log.run())
        await log.create_topic("state", configs=CONFIGS)
        for number in range(2 * keys):
            await log.append(STATE, batch(number % keys))
        await asyncio.sleep(15)
        (extent,) = log.state.partitions[STATE].extents
        coordinator = TransactionCoordinator(log, clock)
        registration = await coordinator.register("writer", 10_000)
        producer = (registration.producer_id, registration.epoch, 0)
        transaction = InTransaction(
            "writer", registration.producer_id, registration.epoch, joins=True
        )
        data = batch(1, producer, TRANSACTIONAL)
        await log.append_all(
            [NewBatch(STATE, data, 1, ProducerStamp(*producer), transaction=transaction)]
        )
        await coordinator.end(
            "writer", (registration.producer_id, registration.epoch), is_commit=True
        )
        node.cancel()
    return extent.document.name


@pytest.fixture
def compacted(tmp_path: Path) -> tuple[Path, str]:
    order, blobs = RecordingOrderStore(), MemoryBlobStore()
    extent = run(fill(order, blobs))
    asyncio.run(store(tmp_path / "data", order, blobs))
    return tmp_path / "data", extent


def test_compacted_topic_with_transaction_marker_is_sound(compacted: tuple[Path, str]) -> None:
    path, _ = compacted
    report = verify_folder(path, Checks(find_malformed))
    assert report.is_sound, report.lines()
    assert report.partition_count == 1
    assert report.orphan_count == 0


def test_extent_that_is_decoded_in_several_steps_is_sound(tmp_path: Path) -> None:
    order, blobs = RecordingOrderStore(), MemoryBlobStore()
    run(fill(order, blobs, keys=ENTRIES_PER_STEP + 1))
    asyncio.run(store(tmp_path / "data", order, blobs))
    report = verify_folder(tmp_path / "data", Checks(find_malformed))
    assert report.is_sound, report.lines()


def test_missing_extent_blob_loses_its_records(compacted: tuple[Path, str]) -> None:
    path, extent = compacted
    BlobFiles(path / "blobs").delete(extent)
    report = verify_folder(path, Checks(find_malformed))
    ((first, last, reason),) = report.lost.pop(STATE)
    assert (first, last, report.lost) == (0, 9, {})
    assert "the index of compacted records is missing: there is no blob data/" in reason

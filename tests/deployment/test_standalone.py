"""A broker on a data folder spills batches into blobs, which topics of any retention share."""

import asyncio
import socket
from contextlib import asynccontextmanager
from dataclasses import replace
from random import Random

import pytest

from tests.support import batch_builders
from tests.support.batch_builders import SampleRecord
from tests.support.engine.single_node import make_log, running
from tests.support.kafka.broker_in_memory import request_frame
from tests.support.servers import brokers
from tests.support.stores.real_loop import open_file_blobs
from tests.support.stores.scripted import ScriptedBlobs
from tidings.core.entry import Append, InBlob, decode_entry
from tidings.core.pages import IN_SEGMENTS, PageFormat
from tidings.deployment.standalone import FOLDER_ENGINE
from tidings.engine.log import NewBatch
from tidings.engine.settings import KIB, MIB
from tidings.errors import Corrupt
from tidings.stores.memory import MemoryOrderStore
from tidings.types import Offset, TopicPartition

KEPT, EXPIRING = TopicPartition("kept", 0), TopicPartition("expiring", 0)
UNCACHED = replace(FOLDER_ENGINE, fresh_blob_bytes=0)


@asynccontextmanager
async def log_on_files(folder, settings=UNCACHED, page_format=IN_SEGMENTS):
    order = MemoryOrderStore(is_exclusive=True)
    async with open_file_blobs(folder, "data/") as files:
        files.verifies_ranges = False
        blobs = ScriptedBlobs(files)
        log = make_log(order, blobs, settings=settings, page_format=page_format)
        async with running(log):
            for name in (KEPT, EXPIRING):
                await log.create_topic(name.topic)
            yield log, order, blobs


def batch_of(number, size_bytes=16 * KIB):
    return Random(number).randbytes(size_bytes)


async def append(log, *batches):
    await log.append_soon([NewBatch(name, data, 1) for name, data in batches])


async def read(log, name):
    batches = []
    while len(batches) < log.state.end_offset(name):
        batches += await log.fetch(name, Offset(len(batches)), MIB)
    return [batch.data for batch in batches]


def disk_bytes(folder):
    return sum(path.stat().st_blocks * 512 for path in folder.rglob("*") if path.is_file())


@pytest.mark.parametrize(
    ("size_bytes", "count", "is_spilled"),
    [(16 * KIB, 17, True), (16 * KIB, 15, False), (KIB, 300, False)],
)
def test_only_many_bytes_in_sizable_batches_spill(tmp_path, size_bytes, count, is_spilled):
    async def main():
        async with log_on_files(tmp_path) as (log, order, _):
            batches = [batch_of(number, size_bytes) for number in range(count)]
            await append(log, *((KEPT, data) for data in batches))
            assert await read(log, KEPT) == batches
            entries = map(decode_entry, await order.read(0, 100))
            operations = [op for e in entries for part in e.submissions for op in part.operations]
            return [type(op.payload) is InBlob for op in operations if type(op) is Append]

    assert asyncio.run(main()) == [is_spilled] * count


def test_records_that_fit_into_a_submission_stay_inline_after_a_burst(tmp_path):
    async def main():
        async with log_on_files(tmp_path) as (log, _, blobs):
            puts = []
            blobs.before("put", puts.append)
            await append(log, *[(KEPT, batch_of(0))] * 17)
            assert len(puts) == 1
            # Java's default producer has this much in flight for three partitions.
            async with asyncio.TaskGroup() as tasks:
                for _ in range(5):
                    tasks.create_task(append(log, *[(KEPT, batch_of(1))] * 3))
            assert len(puts) == 1

    asyncio.run(main())


def test_pieces_of_many_blobs_are_read_in_one_call_and_verified(tmp_path):
    async def main():
        async with log_on_files(tmp_path) as (log, _, blobs):
            batches = [batch_of(number) for number in range(20)]
            for data in batches:
                await append(log, (KEPT, data), *[(EXPIRING, data[::-1])] * 16)
            single_reads = []
            blobs.before("get_range", single_reads.append)
            assert await read(log, KEPT) == batches
            assert not single_reads

            (pack,) = (tmp_path / "packs").iterdir()
            pack.write_bytes(pack.read_bytes().replace(batches[7][::-1], bytes(16 * KIB)))
            with pytest.raises(Corrupt, match="checksum"):
                await read(log, EXPIRING)

    asyncio.run(main())


def test_disk_space_follows_the_retained_topic(tmp_path):
    settings = replace(UNCACHED, collect_interval_s=0.01, checkpoint_pages=1)

    async def main():
        pages = PageFormat(4096, 400, 16 * MIB, has_segments=True)
        async with log_on_files(tmp_path, settings, pages) as (log, _, _):
            kept = []
            for number in range(40):
                # Some blobs have only retained records, and would keep their pack alive.
                kept += (new := [batch_of(number)] * (2 if number % 10 else 20))
                expiring = [(EXPIRING, new[0])] * (20 - len(new))
                await append(log, *((KEPT, data) for data in new), *expiring)
            assert disk_bytes(tmp_path) < 1.1 * 800 * 16 * KIB
            await log.delete_records(EXPIRING, log.state.end_offset(EXPIRING))
            collection = log.state.collection
            while len(collection.rewritten) < 2 or collection.unswept:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            assert await read(log, KEPT) == kept
            return len(kept) * 16 * KIB

    kept_bytes = asyncio.run(main())
    assert disk_bytes(tmp_path) < 1.1 * kept_bytes


@pytest.mark.real
def test_serve_spills_on_a_data_folder(tmp_path):
    with brokers.tidings("--data", str(tmp_path), "--topic", "events:8") as broker:
        batch = batch_builders.batch_of([SampleRecord(value=bytes(40 * KIB))])
        topic = {
            "name": "events",
            "partition_data": [{"index": n, "records": batch} for n in range(8)],
        }
        frame = request_frame("produce", 9, {"acks": -1, "timeout": 60_000, "topic_data": [topic]})
        host, _, port = broker.address.partition(":")
        with socket.create_connection((host, int(port))) as connection:
            connection.sendall(len(frame).to_bytes(4) + frame)
            assert connection.recv(1)
    assert disk_bytes(tmp_path / "blobs" / "packs") > 320 * KIB

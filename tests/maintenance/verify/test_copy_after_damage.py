"""`tidings copy` of a data folder in which a blob has both deleted and live records."""

import asyncio
import random
from pathlib import Path

import pytest
from click.testing import CliRunner

import tidings
from tests.maintenance.verify.test_verify import RecordingOrderStore, flip, store
from tidings.cli.operations.copy import copy
from tidings.core.pages import IN_SEGMENTS
from tidings.deployment.standalone import NoPeers
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.maintenance.verify import verify_folder
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.stores.memory import MemoryBlobStore
from tidings.testing.clock import SimClock
from tidings.testing.loop import run
from tidings.topics.compaction_keys import KeyedBatches
from tidings.types import Offset, TopicPartition

NEWS = TopicPartition("news", 0)
VALUES = [random.Random(number).randbytes(4000) for number in range(30)]
DELETED = 10
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}


async def fill(order: RecordingOrderStore, blobs: MemoryBlobStore, layout: str) -> None:
    """Store `VALUES` in one blob of the given kind, and delete the first records."""
    log = Log(
        order,
        blobs,
        peers=NoPeers("n0"),
        clock=SimClock(asyncio.get_running_loop().time),
        rng=random.Random("log"),
        settings=Settings(checkpoint_pages=1, linger_s=0, courtesy=0, compaction_interval_s=10),
        page_format=IN_SEGMENTS,
        batch_format=KeyedBatches(),
    )
    batches = [
        encode_batch([RecordFields(0, value[:8], value, ())], Compression.NONE) for value in VALUES
    ]
    small = encode_batch([RecordFields(0, None, b"", ())], Compression.NONE)
    async with asyncio.TaskGroup() as tasks:
        node = tasks.create_task(log.run())
        await log.create_topic("news", configs=COMPACTED if layout == "extent" else {})
        if layout == "data blob":
            await log.append_all([NewBatch(NEWS, batch, 1) for batch in batches])
        else:
            for batch in batches:
                await log.append(NEWS, batch)
        if layout == "segment":
            await log.create_topic("filler")
            filler = NewBatch(TopicPartition("filler", 0), small, 1)
            while not log.state.durable_pages:
                await log.append_all([filler] * 1000)
        await asyncio.sleep(15)
        assert bool(log.state.partitions[NEWS].extents) == (layout == "extent")
        await log.delete_records(NEWS, Offset(DELETED))
        node.cancel()


def damaged_folder(path: Path, layout: str, offset: int) -> Path:
    order, blobs = RecordingOrderStore(), MemoryBlobStore()
    if layout == "data blob":
        order.inline_bytes_max = 1000
    run(fill(order, blobs, layout))
    asyncio.run(store(path, order, blobs))
    files = (file for file in (path / "blobs").rglob("*") if file.is_file())
    (file,) = (file for file in files if VALUES[offset] in file.read_bytes())
    assert VALUES[0] in file.read_bytes()
    assert VALUES[-1] in file.read_bytes()
    flip(file, file.read_bytes().index(VALUES[offset]))
    return path


async def values_in(folder: Path) -> list[bytes | None]:
    async with tidings.open(folder) as log:
        return [record.value async for record in log.read("news")]


@pytest.mark.parametrize(
    ("layout", "options"),
    [("data blob", ["--yes"]), ("segment", ["--keep-source"]), ("extent", ["--keep-source"])],
)
def test_copy_ignores_damage_to_deleted_records(tmp_path, layout, options) -> None:
    source, target = damaged_folder(tmp_path / "data", layout, 1), tmp_path / "copy"
    result = CliRunner().invoke(copy, [*options, "--from", str(source), "--to", str(target)])
    assert result.exit_code == 0, result.output
    assert "lost" not in result.output
    assert verify_folder(target).is_sound
    assert asyncio.run(values_in(target)) == VALUES[DELETED:]


@pytest.mark.parametrize(
    ("layout", "offset"), [("data blob", DELETED - 1), ("segment", 20), ("extent", 20)]
)
def test_copy_fails_on_damage_to_block_with_live_records(tmp_path, layout, offset) -> None:
    source, target = damaged_folder(tmp_path / "data", layout, offset), tmp_path / "copy"
    result = CliRunner().invoke(copy, ["--keep-source", "--from", str(source), "--to", str(target)])
    assert result.exit_code != 0
    assert "has lost data" in result.output

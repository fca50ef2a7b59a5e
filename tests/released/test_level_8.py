"""Stores at format level 8, which has no history in blobs and no checksums in the index.

Commit c6c2f1be wrote `level_8.msgpack.xz` with pages of 16 slots. It contains segments, data blobs,
a checkpoint, rewritten pages and an extent. The record at offset n starts with `amount=n`.
"""

import asyncio
import lzma
from contextlib import suppress
from pathlib import Path
from random import Random

import msgspec
import pytest

from tests.support.engine.single_node import ALL, running
from tests.support.virtual_time import on_virtual_time
from tidings.core.levels import AMENDED_LEVEL, NEWEST_LEVEL
from tidings.core.pages import PageFormat
from tidings.deployment.ownership import Owner, StorePair, claim_store
from tidings.deployment.standalone import NoPeers
from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.errors import Corrupt
from tidings.maintenance.verify.cluster import verify_cluster
from tidings.maintenance.verify.index import Checks
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.topics.compaction_keys import KeyedBatches
from tidings.types import Offset, Slot, TopicPartition

PAGES = PageFormat(16, 1000, 10**6, has_segments=True)
KEPT, COMPACTED = TopicPartition("kept", 0), TopicPartition("compacted", 0)
COUNTS = {KEPT: 40, COMPACTED: 15}
CHECKS = Checks(is_intact=KeyedBatches().is_intact)


async def load(replacement: tuple[bytes, bytes] = (b"", b""), level: int = 8) -> StorePair:
    """Load the recorded stores, applying the `(old, new)` replacement to every blob."""
    archive = lzma.decompress(Path(__file__).with_name(f"level_{level}.msgpack.xz").read_bytes())
    start, slots, cells, blobs = msgspec.msgpack.decode(archive)
    order, blob_store = MemoryOrderStore(inline_bytes_max=100), MemoryBlobStore()
    await order.load(Slot(start), slots)
    for name, value in cells.items():
        await order.swap_cell(name, None, value)
    for name, data in blobs.items():
        await blob_store.put(name, data.replace(*replacement))
    return StorePair(order, blob_store, Owner("released", "s3://bucket", ("db",)))


def node(stores: StorePair, seed: int, level: int = NEWEST_LEVEL) -> Log:
    return Log(
        stores.order,
        stores.blobs,
        peers=NoPeers("n1"),
        clock=SimClock(asyncio.get_running_loop().time),
        rng=Random(seed),
        settings=Settings(linger_s=0, checkpoint_pages=2, collect_interval_s=1),
        page_format=PAGES,
        known_level=lambda: level,
        batch_format=KeyedBatches(),
    )


async def amount_at(log: Log, name: TopicPartition, offset: int) -> int:
    batch, *_ = await log.fetch(name, Offset(offset), ALL)
    (record,) = decode_batch(batch.data)
    assert record.fields.value is not None
    return int(record.fields.value.removeprefix(b"amount=").rstrip(b"."))


@on_virtual_time
async def test_records_survive_upgrade_and_old_blobs_are_collected() -> None:
    stores = await load()
    await claim_store(stores, PAGES)
    for seed, level in enumerate((AMENDED_LEVEL, NEWEST_LEVEL)):
        async with running(log := node(stores, seed, level)):
            for _ in range(40):
                value = b"amount=%d" % log.state.end_offset(KEPT)
                batch = encode_batch([RecordFields(0, None, value, ())], Compression.NONE)
                await log.append(KEPT, batch)
            await asyncio.sleep(5)
            assert (log.state.level, bool(log.state.history)) == (level, level == NEWEST_LEVEL)
    assert (await verify_cluster(stores, CHECKS, PAGES)).is_sound
    async with running(log := node(stores, seed=2)):
        for name, count in (COUNTS | {KEPT: 120}).items():
            assert [await amount_at(log, name, offset) for offset in range(count)] == list(
                range(count)
            )
            await log.delete_topic(name.topic)
        for _ in range(40):
            await log.allocate_producer_id()
            await asyncio.sleep(1)
    assert [name for name in vars(stores.blobs)["_blobs"] if "-" not in name] == ["owner"]


@pytest.mark.guarantee(name="verified-reads")
@pytest.mark.parametrize("amount", [12, 13, 30, 31])
@on_virtual_time
async def test_damaged_batch_without_index_checksum_is_not_served(amount: int) -> None:
    stores = await load((b"amount=%d" % amount, b"amount=99"))
    report = await verify_cluster(stores, CHECKS, PAGES)
    assert [(first, last) for first, last, _ in report.lost[KEPT]] == [(amount, amount)]
    async with running(log := node(stores, seed=1)):
        for name, count in COUNTS.items():
            amounts = []
            for offset in range(count):
                with suppress(Corrupt):
                    amounts.append(await amount_at(log, name, offset))
            assert amounts == [offset for offset in range(count) if offset != amount]

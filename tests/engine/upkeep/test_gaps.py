"""Retention and compaction on partitions that have gaps, or batches that cannot be decoded."""

import asyncio

import pytest

from tests.support.engine.compacted_topic import (
    EAGER_COMPACTION,
    ROUND_S,
    LoopClock,
    Stores,
    append,
    batch_of,
    read,
)
from tests.support.engine.single_node import A, running
from tests.support.virtual_time import on_virtual_time
from tidings.engine.upkeep.due import EMPTY_BATCH_BYTES
from tidings.protocol.batches.compression import DECOMPRESSED_BYTES_MAX
from tidings.protocol.batches.gaps import empty_batch
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import decode_batch
from tidings.topics.compaction_keys import KeyedBatches

RETENTION_S = 200
EXPIRING = {"retention.ms": str(RETENTION_S * 1000)}
COMPACTED = EAGER_COMPACTION | EXPIRING | {"cleanup.policy": "compact,delete"}


async def create(log, configs):
    """Create the topic at a time when timestamp 0 has expired."""
    await asyncio.sleep(RETENTION_S + 1)
    await log.create_topic(A.topic, configs=configs)


@pytest.mark.parametrize("limit", [{}, {"retention.bytes": "100000"}])
@on_virtual_time
async def test_start_moves_only_to_the_end_of_an_expired_batch(limit):
    log = Stores().log(retention_interval_s=1)
    async with running(log):
        await create(log, COMPACTED | limit)
        for key in (b"new", b"new", b"old"):
            await append(log, (key, b"1"))
        await asyncio.sleep(RETENTION_S / 2)
        for _ in range(5):
            await append(log, (b"new", b"2"))
        await asyncio.sleep(2 * ROUND_S)
        assert [record.offset for record in await read(log)] == [2, 7]
        assert log.state.log_start_offset(A) == 0
        await asyncio.sleep(RETENTION_S / 2)
        assert log.state.log_start_offset(A) == 3
        await asyncio.sleep(RETENTION_S / 2)
        assert (log.state.log_start_offset(A), log.state.partitions[A].size_bytes) == (8, 0)


@pytest.mark.parametrize("has_records", [False, True])
@on_virtual_time
async def test_empty_batches_of_a_copy_expire_by_their_append_time(has_records):
    log = Stores().log(retention_interval_s=1)
    async with running(log):
        await create(log, EXPIRING)
        for _ in range(2):
            await log.append(A, empty_batch(50), 50, max_timestamp_ms=0)
        await asyncio.sleep(RETENTION_S / 2)
        if has_records:
            await append(log, (b"a", b"1"))
        assert log.state.log_start_offset(A) == 0
        await asyncio.sleep(RETENTION_S / 2 + 5)
        assert log.state.log_start_offset(A) == 100
    assert len(empty_batch(50)) == EMPTY_BATCH_BYTES


@on_virtual_time
async def test_empty_batch_does_not_keep_expired_records_after_it():
    log = Stores().log(retention_interval_s=1)
    async with running(log):
        await create(log, EXPIRING)
        for _ in range(2):
            await log.append(A, batch_of([(b"a", b"1")]), max_timestamp_ms=0)
            await log.append(A, empty_batch(50), 50, max_timestamp_ms=0)
        await asyncio.sleep(5)
        assert log.state.log_start_offset(A) == 52


@on_virtual_time
async def test_batch_that_compaction_has_emptied_does_not_move_the_start():
    log = Stores().log(retention_interval_s=1)
    async with running(log):
        await create(log, COMPACTED)
        await append(log, (None, b"without a key"))
        await asyncio.sleep(2 * ROUND_S)
        assert await read(log) == []
        assert log.state.log_start_offset(A) == 0


@on_virtual_time
async def test_compacted_record_without_a_timestamp_ages_from_its_append():
    log = Stores().log(retention_interval_s=1)
    async with running(log):
        await create(log, COMPACTED)
        await log.append(A, batch_of([(b"a", b"1")], time_ms=-1))
        await log.append(A, batch_of([(b"b", b"1")]), max_timestamp_ms=0)
        await log.append(A, batch_of([(b"c", b"1")]), max_timestamp_ms=LoopClock().now_ms())
        await asyncio.sleep(2 * ROUND_S)
        assert (log.state.partitions[A].compacted_offset, log.state.log_start_offset(A)) == (3, 0)


@pytest.mark.parametrize("fault", ["oversized", "malformed"])
@on_virtual_time
async def test_p9_tombstone_stays_after_an_undecodable_batch(fault):
    if fault == "oversized":
        data = batch_of([(b"erased", bytes(DECOMPRESSED_BYTES_MAX))], 1, Compression.ZSTD)
    else:
        data = batch_of([(b"erased", b"1")], 1)[:-1]
    log = Stores().log(extent_batches_max=1)

    async def tombstones():
        for _ in range(3):
            await append(log, (b"other", b"1"))
            await asyncio.sleep(ROUND_S + 1)
        batches = await log.fetch(A, log.state.log_start_offset(A), 10**6)
        records = (r for batch in batches if batch.data != data for r in decode_batch(batch.data))
        return [fields.key for _, fields in records if fields.value is None]

    async with running(log):
        await create(log, EAGER_COMPACTION | {"delete.retention.ms": "0"})
        await append(log, (b"earlier", None))
        await log.append(A, data)
        await append(log, (b"erased", None))
        assert await tombstones() == [b"erased"]
        await log.delete_records(A, 2)
        assert await tombstones() == []


@on_virtual_time
async def test_removed_empty_batches_leave_a_gap_and_all_records():
    log = Stores().log()
    async with running(log):
        await create(log, {"retention.ms": "-1"})
        for _ in range(2):
            await append(log, (b"a", b"1"))
            await log.append(A, empty_batch(50), 50, max_timestamp_ms=0)
        await log.remove_empty_batches(A, 51, KeyedBatches())
        assert [batch.base_offset for batch in await log.fetch(A, 0, 10**6)] == [0, 51, 52]

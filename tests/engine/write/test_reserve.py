"""A nearly full disk rejects records, but accepts operations that free space."""

import asyncio
from contextlib import suppress
from dataclasses import replace

import pytest

from tests.core.test_entry import EVERY_OPERATION
from tests.support.engine.single_node import A, WatchedBlobs, WatchedOrder, make_log, running
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import (
    AddToTransaction,
    AllocateProducerId,
    Append,
    CommitOffsets,
    CreatePartitions,
    CreateTopic,
    Operation,
    RegisterProducer,
    SaveDocuments,
    SaveGroup,
)
from tidings.core.pages import IN_SEGMENTS, PageFormat
from tidings.engine.settings import Settings
from tidings.engine.write.reserve import Reserve
from tidings.errors import Unavailable
from tidings.types import Offset

SETTINGS = Settings(linger_s=0, checkpoint_pages=1, collect_interval_s=1)
PAGE_SLOTS = 50
TOTAL_BYTES = 100_000_000


USES_PERMANENT_SPACE = (Append, CreateTopic, CreatePartitions)
USES_TEMPORARY_SPACE = (
    CommitOffsets,
    SaveGroup,
    SaveDocuments,
    AllocateProducerId,
    RegisterProducer,
    AddToTransaction,
)


DOCUMENT_REMOVAL = SaveDocuments({"acl": None, "quota": None})


@pytest.mark.parametrize(
    "operation", [*EVERY_OPERATION, DOCUMENT_REMOVAL], ids=lambda value: type(value).__name__
)
@on_virtual_time
async def test_each_operation_is_rejected_at_its_free_space_threshold(operation: Operation) -> None:
    order = WatchedOrder(disk_bytes=TOTAL_BYTES)
    reserve = Reserve(order)

    async def is_refused(free_bytes: int) -> bool:
        order.free_bytes = free_bytes
        await asyncio.sleep(1)
        await reserve.look()
        return reserve.refusal_of([operation.space]) is not None

    uses_permanent_space = isinstance(operation, USES_PERMANENT_SPACE)
    uses_space = uses_permanent_space or isinstance(operation, USES_TEMPORARY_SPACE)
    if operation is DOCUMENT_REMOVAL:
        uses_space = False
    assert not await is_refused(TOTAL_BYTES // 4)
    assert await is_refused(TOTAL_BYTES // 4 - 1) == uses_permanent_space
    assert await is_refused(TOTAL_BYTES // 8 - 1) == uses_space


@on_virtual_time
async def test_auxiliary_blobs_do_not_use_the_reserve() -> None:
    order = WatchedOrder(disk_bytes=TOTAL_BYTES)
    reserve = Reserve(order)
    await reserve.check(TOTAL_BYTES * 3 // 4)
    with pytest.raises(Unavailable, match="reserved for deletions"):
        await reserve.check(TOTAL_BYTES * 3 // 4 + 1)


@pytest.mark.guarantee(name="full-disk")
@on_virtual_time
async def test_filling_disk_rejects_records_then_commits_but_never_deletes() -> None:
    order = WatchedOrder(disk_bytes=TOTAL_BYTES)
    log = make_log(order, WatchedBlobs(order), settings=SETTINGS)
    async with running(log):
        for _ in range(3):
            await log.append(A, b"x", create_topic=True)
        await asyncio.sleep(10)
        order.free_bytes = 20_000_000
        with pytest.raises(Unavailable, match="nearly full, and its last 25000000 bytes"):
            await log.append(A, b"x")
        with pytest.raises(Unavailable):
            await log.create_topic("another")
        await log.commit_offsets("g", {A: Offset(1)})
        assert await log.delete_records(A, Offset(1)) == 1
        order.free_bytes = 10_000_000
        with pytest.raises(Unavailable):
            await log.commit_offsets("g", {A: Offset(2)})
        with pytest.raises(Unavailable):
            await log.save_documents({"users/x": b""})
        with pytest.raises(Unavailable):
            await log.register_producer(RegisterProducer("t", 60_000))
        await log.alter_topic("a", {"retention.ms": "1"})
        assert await log.delete_records(A, Offset(2)) == 2
        order.free_bytes = 30_000_000
        assert await log.append(A, b"x") == 3


@on_virtual_time
async def test_nearly_full_disk_and_its_recovery_are_logged_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level("INFO", "tidings.engine")
    order = WatchedOrder(disk_bytes=TOTAL_BYTES)
    log = make_log(order, WatchedBlobs(order), settings=SETTINGS, page_format=IN_SEGMENTS)

    def take_log_lines() -> list[str]:
        lines = [record.getMessage() for record in caplog.records if "disk" in record.message]
        caplog.clear()
        return lines

    async def append_for(seconds: int) -> None:
        for _ in range(seconds):
            with suppress(Unavailable):
                await log.append(A, b"x")
            await asyncio.sleep(1)

    async with running(log):
        await log.create_topic("a")
        await append_for(10)
        assert not take_log_lines()
        order.free_bytes = 20_000_000
        await append_for(100)
        line, reason = take_log_lines()
        assert "no deleted records are left" in reason
        assert "new records and topics are refused: 20000000 bytes are free" in line
        for free_bytes in (30_000_000, 20_000_000) * 20:
            order.free_bytes = free_bytes
            await append_for(3)
        assert not take_log_lines()
        order.free_bytes = 10_000_000
        await append_for(10)
        (line,) = take_log_lines()
        assert "and the progress of share groups are refused: 10000000 bytes are free" in line
        order.free_bytes = 30_000_000
        await append_for(100)
        (line,) = take_log_lines()
        assert line == "the disk has space again, and all writes are accepted"
        order.free_bytes = 20_000_000
        await asyncio.sleep(10)
        assert len(take_log_lines()) == 1, "an idle broker must warn too"


@on_virtual_time
async def test_partial_page_is_sealed_when_the_disk_is_full() -> None:
    """On a small disk the page might never fill, and only sealed pages can be deleted."""
    order = WatchedOrder(disk_bytes=TOTAL_BYTES, inline_bytes_max=1000)
    blobs = WatchedBlobs(order)
    page_format = PageFormat(PAGE_SLOTS, 10**6, 10**9, has_segments=True)
    settings = replace(SETTINGS, collect_orphans_after_s=10)
    log = make_log(order, blobs, settings=settings, page_format=page_format)
    async with running(log):
        await log.create_topic("a")
        for _ in range(5):
            await log.append(A, bytes(500_000))
        await log.delete_records(A, Offset(5))
        await asyncio.sleep(10)
        assert log.state.open_page == 0
        assert len(blobs.names()) == 5
        order.free_bytes = 1_000_000
        await asyncio.sleep(10)
        assert log.state.open_page == 1
        assert not [name for name in blobs.names() if name.startswith("data/")]

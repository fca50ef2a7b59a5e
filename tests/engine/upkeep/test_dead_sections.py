"""Sections next to damaged pages are still released and deleted."""

import asyncio
from dataclasses import replace
from itertools import groupby

import pytest

from tests.support.engine.compacted_topic import Stores
from tests.support.engine.single_node import (
    A,
    WatchedBlobs,
    WatchedOrder,
    make_log,
    running,
    without_history,
)
from tests.support.stores.scripted import Request
from tests.support.virtual_time import on_virtual_time
from tidings.core.pages import PageFormat, covers
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.engine.upkeep.dead_sections import DeadSections
from tidings.errors import Corrupt
from tidings.testing.clock import SimClock
from tidings.types import Offset, TopicPartition

FORMAT = PageFormat(10, 1000, 10**6, has_segments=True)
SETTINGS = Settings(
    linger_s=0,
    checkpoint_pages=1,
    index_entries_max=0,
    page_cache_bytes=1,
    retention_interval_s=1,
    collect_interval_s=1000,
)
QUIET = TopicPartition("quiet", 0)
PAGE_COUNT = 12


class DamagedBlobs(WatchedBlobs):
    """Raises `Corrupt` when a blob listed in `damaged` is read."""

    def __init__(self, order: WatchedOrder) -> None:
        super().__init__(order)
        self.damaged: tuple[str, ...] = ()
        self.before("get", self._check)

    def _check(self, request: Request) -> None:
        if without_history(request.subject) in self.damaged:
            raise Corrupt(f"blob {request.subject} is damaged")


def damaged_log(blobs: DamagedBlobs, order: WatchedOrder, settings: Settings = SETTINGS) -> Log:
    clock = SimClock(asyncio.get_running_loop().time)
    return make_log(order, blobs, settings=settings, page_format=FORMAT, clock=clock)


async def fill(log: Log) -> None:
    """Fill pages. Topic "a" has a section in every page, and "quiet" in every third."""
    await log.create_topic("a")
    await log.create_topic("quiet")
    while log.state.open_page < PAGE_COUNT:
        is_third = log.state.open_page % 3 == 0
        await log.append_all([NewBatch(A, b"x"), *([NewBatch(QUIET, b"y")] if is_third else [])])
    await asyncio.sleep(0.01)
    assert log.state.durable_pages == PAGE_COUNT


@pytest.mark.extended
@pytest.mark.parametrize("name", [A, QUIET])
@pytest.mark.parametrize("damaged", [*((page,) for page in range(PAGE_COUNT)), (1, 4, 7), (2, 9)])
@on_virtual_time
async def test_sections_are_found_past_damaged_pages(
    name: TopicPartition, damaged: tuple[int, ...]
) -> None:
    order = WatchedOrder()
    blobs = DamagedBlobs(order)
    log = damaged_log(blobs, order)
    async with running(log):
        await fill(log)
        scans: list[list[tuple[int, Offset]]] = []
        for blobs.damaged in ((), tuple(f"index/{page}" for page in damaged)):
            sections = DeadSections(log.journal, log._reader)
            partition = log.state.partitions[name]
            positions, offset = [], Offset(0)
            while offset < partition.durable_offset:
                section = await sections.find(name, partition.spine, offset, 0)
                assert section is not None
                positions.append((section.page, section.end_offset))
                offset = section.end_offset
            scans.append(positions)
        assert scans[0] == scans[1]
        assert len(scans[0]) == (PAGE_COUNT if name == A else PAGE_COUNT // 3)


@on_virtual_time
async def test_section_in_one_of_several_damaged_pages_has_no_page() -> None:
    order = WatchedOrder()
    blobs = DamagedBlobs(order)
    log = damaged_log(blobs, order)
    async with running(log):
        await fill(log)
        partition = log.state.partitions[QUIET]
        root = partition.spine[-1]
        assert root.weight > 1
        blobs.damaged = (f"index/{root.page}", "index/0", "index/1")
        sections = DeadSections(log.journal, log._reader)
        lost = await sections.find(QUIET, partition.spine, Offset(0), 0)
        assert lost.page is None
        following = await sections.find(QUIET, partition.spine, lost.end_offset, 0)
        assert following.page == 3


@on_virtual_time
async def test_search_passes_more_lost_pages_than_one_search_reads(monkeypatch) -> None:
    monkeypatch.setattr("tidings.engine.upkeep.dead_sections.PAGES_MAX", 2)
    order = WatchedOrder()
    blobs = DamagedBlobs(order)
    log = damaged_log(blobs, order)
    async with running(log):
        await fill(log)
        spine = log.state.partitions[A].spine
        blobs.damaged = tuple(f"index/{page}" for page in (0, 1, 2, 3, 4, spine[-1].page))
        sections = DeadSections(log.journal, log._reader)
        *unfinished, lost = [await sections.find(A, spine, Offset(0), 0) for _ in range(3)]
        assert unfinished == [None, None]
        assert (await sections.find(A, spine, lost.end_offset, 0)).page == 5


@pytest.mark.parametrize("damaged", [(), ("index/0",)])
@on_virtual_time
async def test_retention_continues_past_a_damaged_page(damaged: tuple[str, ...]) -> None:
    order = WatchedOrder()
    blobs = DamagedBlobs(order)
    log = damaged_log(blobs, order, replace(SETTINGS, collect_interval_s=1))
    async with running(log):
        await log.create_topic("quiet", configs={"retention.bytes": "1000"})
        await log.create_topic("a", configs={"retention.ms": "20000"})
        await log.append(QUIET, b"once")
        for _ in range(20):
            await log.append(A, b"x")
        await asyncio.sleep(0.5)
        blobs.damaged = damaged
        for _ in range(200):
            await log.append(A, bytes(500))
            await asyncio.sleep(0.5)
        assert log.state.log_start_offset(A) > 100
        assert len(blobs.names()) < 40
        assert len(log.state.collection.dead_pages) <= 3


@on_virtual_time
async def test_fetch_from_damaged_page_raises_but_other_pages_stay_readable() -> None:
    order = WatchedOrder()
    blobs = DamagedBlobs(order)
    log = damaged_log(blobs, order)
    async with running(log):
        await fill(log)
        spine = log.state.partitions[A].spine
        blobs.damaged = ("index/0",)
        with pytest.raises(Corrupt, match=r"index/0-\w+ is damaged"):
            await log.fetch(A, Offset(0), 1)
        assert await log._reader.sections.search(A, spine, covers(Offset(30)))


@on_virtual_time
async def test_pages_are_read_a_few_times_however_many_partitions_share_them() -> None:
    stores, partition_count, page_count = Stores(), 200, 10
    async with running(log := stores.log(rewrite_dead_bytes_min=10**9)):
        await log.create_topic("a", partition_count)
        batches = [NewBatch(TopicPartition("a", n), b"x") for n in range(partition_count)]
        while log.state.open_page < page_count:
            await log.append_all(batches)
        await asyncio.sleep(5)
        lookups = []
        in_page = log._reader.sections.in_page
        log._reader.sections.in_page = lambda page, name: (
            lookups.append(page) or in_page(page, name)
        )
        await log.delete_topic("a")
        await asyncio.sleep(5)
        assert not log.state.collection.live_sections
        visit_count = len(list(groupby(lookups)))
        assert visit_count <= 3 * page_count

"""A full disk recovers after deletions, and an idle one holds at most twice its records."""

import asyncio
from contextlib import suppress
from dataclasses import replace

import pytest

from tests.support.engine.compacted_topic import (
    EAGER_COMPACTION,
    ROUND_S,
    SETTINGS,
    Stores,
    append,
    batch_of,
    read,
    write_in_transaction,
)
from tests.support.engine.single_node import A, running
from tests.support.virtual_time import on_virtual_time
from tidings.engine.log import NewBatch
from tidings.engine.upkeep.delete_delay import LOOKUP_S
from tidings.engine.upkeep.free_space import JOURNAL_SHARE
from tidings.engine.write import reserve
from tidings.errors import Unavailable
from tidings.ports import Room
from tidings.topics.compaction_keys import KeyedBatches
from tidings.types import TopicPartition

KEPT = TopicPartition("kept", 0)
BLOB_BYTES = 100_000
RESERVE_BYTES = 1_000_000


@pytest.fixture(autouse=True)
def small_reserve(monkeypatch):
    monkeypatch.setattr(reserve, "RESERVE_BYTES", RESERVE_BYTES)


class Disk(Stores):
    """Stores whose blobs fill a disk."""

    def __init__(self):
        super().__init__(replace(SETTINGS, collect_interval_s=5, rewrite_copied_bytes_max=400_000))
        self.order.is_exclusive = True
        self.order.room = self._room
        self.capacity_bytes = self.lowest_free_bytes = 10**9
        self.blobs.after("put", self._note_put)

    async def _room(self):
        return Room(self.free_bytes, 10**9)

    def _note_put(self, *_):
        self.lowest_free_bytes = min(self.lowest_free_bytes, self.free_bytes)

    @property
    def free_bytes(self):
        return self.capacity_bytes - self.stored_bytes

    def leave_free(self, size_bytes=RESERVE_BYTES - 50_000):
        self.capacity_bytes = self.stored_bytes + size_bytes


async def fill(log, count, percent):
    """Write blobs of which topic "a" has some percent."""
    shares = {KEPT: 100 - percent, A: percent}
    batches = [
        NewBatch(name, batch_of([(None, bytes(BLOB_BYTES * share // 100))]))
        for name, share in shares.items()
        if share
    ]
    for _ in range(count):
        await log.append_all(batches, create_topics=True)
    await asyncio.sleep(1)


@pytest.mark.parametrize("count", [15, 100], ids=["open page", "complete pages"])
@pytest.mark.parametrize("deletes_topic", [True, False])
@on_virtual_time
async def test_writes_resume_after_a_tenth_is_deleted(count, deletes_topic):
    disk = Disk()
    async with running(log := disk.log()):
        await fill(log, count, 10)
        disk.leave_free()
        with pytest.raises(Unavailable, match="nearly full"):
            await fill(log, 1, 10)
        await (log.delete_topic("a") if deletes_topic else log.delete_records(A, count - 1))
        await asyncio.sleep(30)
        await fill(log, 1, 10)
        assert len(await read(log, KEPT)) == count + 1
        assert disk.lowest_free_bytes > RESERVE_BYTES / 2, "each copy must free its space first"


@on_virtual_time
async def test_best_yield_comes_first_until_twice_the_reserve_is_free():
    disk = Disk()
    async with running(log := disk.log()):
        await fill(log, 60, 10)
        first_rich_page = log.state.open_page
        await fill(log, 100, 40)
        await log.delete_topic("a")
        await asyncio.sleep(30)
        assert not log.state.collection.rewritten
        disk.leave_free()
        await asyncio.sleep(30)
        assert 2 * RESERVE_BYTES <= disk.free_bytes < 2.3 * RESERVE_BYTES
        assert min(log.state.collection.rewritten) >= first_rich_page


@on_virtual_time
async def test_copies_do_not_interrupt_writes_once_they_have_resumed():
    disk = Disk()
    async with running(log := disk.log()):
        await fill(log, 100, 10)
        disk.blobs.delay("delete", 2)
        disk.leave_free()
        await log.delete_topic("a")
        accepted = []
        for attempt in range(100):
            await asyncio.sleep(0.5)
            with suppress(Unavailable):
                await log.append(KEPT, b"x")
                accepted.append(attempt)
        assert accepted[0] > 0
        assert accepted == list(range(accepted[0], 100))


@pytest.mark.parametrize(
    ("percent", "free_bytes", "reason"),
    [(3, 900_000, "less than a twentieth"), (30, 100_000, "does not fit. Free 2 MiB")],
)
@on_virtual_time
async def test_useless_copy_is_not_started_and_the_log_says_why(
    percent, free_bytes, reason, caplog
):
    disk = Disk()
    async with running(log := disk.log()):
        await fill(log, 50, percent)
        await log.delete_topic("a")
        disk.leave_free(free_bytes)
        await asyncio.sleep(60)
        assert not log.state.collection.rewritten
        assert caplog.text.count("cannot free space") == caplog.text.count(reason) == 1
        read_count = disk.blobs.count("get get_range")
        await asyncio.sleep(60)
        assert disk.blobs.count("get get_range") == read_count
        await log.delete_records(KEPT, 12)
        await asyncio.sleep(30)
        assert not log.is_short_of_space


@pytest.mark.parametrize("place", ["open page", "complete page", "extent"])
@on_virtual_time
async def test_idle_disk_holds_at_most_twice_the_retained_records(place):
    disk = Disk()
    async with running(log := disk.log()):
        batch = NewBatch(A, batch_of([(None, bytes(BLOB_BYTES))]))
        await log.append_all([batch] * 50, create_topics=True)
        while place != "open page" and not log.state.open_page:
            await log.create_topic("a")
        if place == "extent":
            await log.remove_empty_batches(A, 49, KeyedBatches())
        await log.delete_records(A, 20)
        await asyncio.sleep(60)
        assert disk.stored_bytes > 50 * BLOB_BYTES, "a copy is not worth it yet"
        await log.delete_records(A, 40)
        await asyncio.sleep(60)
        assert disk.stored_bytes < 11 * BLOB_BYTES
        assert len(await read(log, A, 40)) == 10


async def fill_one_section(log, keys):
    """Write a batch for each key to topic "a", all in one complete page."""
    await log.create_topic("a")
    await log.create_topic("kept")
    for start in range(0, len(keys), 10):
        values = [(b"%d" % key, bytes(BLOB_BYTES // 2)) for key in keys[start : start + 10]]
        await log.append_all([NewBatch(A, batch_of([value])) for value in values])
    assert not log.state.open_page
    while not log.state.open_page:
        await log.create_topic("a")
    await asyncio.sleep(1)


@on_virtual_time
async def test_compaction_of_more_records_than_fit_on_the_disk_refuses_no_write():
    disk = Disk()
    async with running(log := disk.log(extent_bytes_max=RESERVE_BYTES // 4)):
        await fill_one_section(log, range(100))
        disk.leave_free(3 * RESERVE_BYTES)
        await log.alter_topic("a", EAGER_COMPACTION)
        for _ in range(30 * ROUND_S):
            await log.append(KEPT, b"x")
            await asyncio.sleep(1)
        assert log.state.partitions[A].compacted_offset == 100
        assert len(await read(log)) == 100
        assert disk.lowest_free_bytes > 1.4 * RESERVE_BYTES


@on_virtual_time
async def test_compaction_that_frees_nothing_leaves_the_reserve_and_the_log_says_why(caplog):
    disk = Disk()
    async with running(log := disk.log(extent_bytes_max=RESERVE_BYTES // 4)):
        await fill_one_section(log, range(100))
        disk.leave_free(RESERVE_BYTES + BLOB_BYTES)
        await log.alter_topic("a", EAGER_COMPACTION)
        await asyncio.sleep(10 * ROUND_S)
        assert not log.state.partitions[A].extents
        assert caplog.text.count("no room for a copy of the remaining records of partition 0") == 1
        disk.leave_free(10 * RESERVE_BYTES)
        await asyncio.sleep(3 * ROUND_S)
        assert log.state.partitions[A].compacted_offset == 100


@on_virtual_time
async def test_compaction_that_frees_space_ends_a_shortage():
    disk = Disk()
    async with running(log := disk.log(extent_bytes_max=RESERVE_BYTES // 4)):
        await fill_one_section(log, [number // 3 for number in range(120)])
        await log.alter_topic("a", EAGER_COMPACTION)
        disk.leave_free(RESERVE_BYTES * 3 // 4)
        await asyncio.sleep(20 * ROUND_S)
        assert len(await read(log)) == 40
        assert not log.is_short_of_space
        assert disk.lowest_free_bytes > JOURNAL_SHARE * RESERVE_BYTES


@on_virtual_time
async def test_compaction_replaces_extents_on_a_full_disk():
    disk = Disk()
    async with running(log := disk.log(extent_bytes_max=RESERVE_BYTES // 4)):
        await fill_one_section(log, range(20))
        await log.alter_topic("a", EAGER_COMPACTION)
        await asyncio.sleep(2 * ROUND_S)
        await log.append_all([NewBatch(A, batch_of([(b"0", bytes(BLOB_BYTES // 2))]))] * 40)
        disk.leave_free()
        await asyncio.sleep(10 * ROUND_S)
        assert len(await read(log)) == 20
        assert not log.is_short_of_space


@on_virtual_time
async def test_compacted_batches_are_purged_only_after_lookups_have_had_their_time():
    disk = Disk()
    log = disk.log(extent_bytes_max=RESERVE_BYTES // 4, collect_interval_s=LOOKUP_S / 10)
    async with running(log):
        await fill_one_section(log, [number // 3 for number in range(120)])
        await log.alter_topic("a", EAGER_COMPACTION)
        disk.leave_free(RESERVE_BYTES * 3 // 4)
        is_copied = asyncio.Event()
        disk.blobs.after("put", lambda *_: is_copied.set())
        await is_copied.wait()
        await asyncio.sleep(0.9 * LOOKUP_S)
        assert log.state.partitions[A].extents
        assert not log.state.collection.rewritten
        await asyncio.sleep(ROUND_S)
        assert 0 not in log.state.collection.live_sections or log.state.collection.rewritten


@pytest.mark.parametrize("limit", ["set before", "lowered", "default lowered"])
@on_virtual_time
async def test_full_disk_applies_retention_without_waiting_for_its_check(limit):
    disk, configs = Disk(), {"retention.bytes": str(5 * BLOB_BYTES)}
    async with running(log := disk.log(retention_interval_s=300)):
        await log.create_topic("a", configs=configs if limit == "set before" else {})
        await fill(log, 50, 100)
        await asyncio.sleep(40)
        disk.leave_free()
        with pytest.raises(Unavailable, match="nearly full"):
            await fill(log, 1, 100)
        if limit == "lowered":
            await log.alter_topic("a", configs)
        elif limit == "default lowered":
            log.set_topic_defaults(configs)
        await asyncio.sleep(2)
        await fill(log, 1, 100)
        assert log.state.log_start_offset(A) == 45


@on_virtual_time
async def test_full_disk_does_not_apply_default_retention_right_after_a_start():
    disk = Disk()
    async with running(log := disk.log()):
        await fill(log, 50, 100)
    disk.leave_free()
    async with running(log := disk.log(retention_interval_s=300, retention_bytes=BLOB_BYTES)):
        await asyncio.sleep(25)
        assert not log.state.log_start_offset(A)
        await asyncio.sleep(15)
        assert not log.is_short_of_space


@pytest.mark.parametrize(
    "keys",
    [list(range(30)) * 4, [*range(30), *[30] * 90]],
    ids=["keys in turns", "first keys are never replaced"],
)
@on_virtual_time
async def test_full_disk_is_compacted_although_the_first_keys_have_no_duplicates(keys):
    disk = Disk()
    async with running(log := disk.log(compaction_keys_max=25)):
        await fill_one_section(log, keys)
        await log.alter_topic("a", EAGER_COMPACTION)
        disk.leave_free()
        await asyncio.sleep(60)
        newest = {b"%d" % key: offset for offset, key in enumerate(keys)}
        assert {record.key: record.offset for record in await read(log)} == newest
        assert len(await read(log)) == len(newest)
        assert not log.is_short_of_space
        assert disk.lowest_free_bytes > JOURNAL_SHARE * RESERVE_BYTES


@on_virtual_time
async def test_recovery_goes_on_when_space_was_briefly_scarce():
    disk = Disk()
    disk.order.inline_bytes_max = -1
    async with running(log := disk.log()):
        # Small batches make the index so large that a small copy does not pay for it.
        batches = [NewBatch(name, batch_of([(None, bytes(1900))])) for name in [KEPT] * 4 + [A]]
        for _ in range(40):
            await log.append_all(batches * 10, create_topics=True)
        while log.state.open_batches:
            await log.create_topic("a")
        await log.delete_topic("a")
        disk.leave_free(330_000)
        await asyncio.sleep(60)
        assert log.is_short_of_space
        disk.leave_free()
        await asyncio.sleep(10)
        assert not log.is_short_of_space


@on_virtual_time
async def test_two_copies_are_not_admitted_against_the_same_free_bytes():
    disk = Disk()
    async with running(log := disk.log()), asyncio.TaskGroup() as tasks:
        await fill(log, 10, 50)
        disk.blobs.delay("put", 1)
        # Either copy fits beside the reserve, but not both.
        disk.leave_free(RESERVE_BYTES + 7 * BLOB_BYTES)

        async def gather(name):
            with suppress(Unavailable):
                await log.remove_empty_batches(name, 9, KeyedBatches())

        for task in [tasks.create_task(gather(name)) for name in (A, KEPT)]:
            await task
        assert log.state.partitions[A].extents
        assert disk.lowest_free_bytes > RESERVE_BYTES


@on_virtual_time
async def test_p8_looking_ahead_ignores_aborted_and_young_records():
    disk = Disk()
    async with running(log := disk.log(compaction_keys_max=2)):
        await log.create_topic("a")
        for key in b"t", b"young", b"other":
            await append(log, (key, b"kept"))
        await write_in_transaction(log, "aborted", is_commit=False)
        await asyncio.sleep(1000)
        await append(log, (b"young", b"newer"))
        await log.alter_topic("a", {**EAGER_COMPACTION, "min.compaction.lag.ms": "500000"})
        disk.leave_free(RESERVE_BYTES * 3 // 2)
        await asyncio.sleep(2 * ROUND_S)
        assert log.state.partitions[A].extents
        assert [record.value for record in await read(log)] == [b"kept"] * 3 + [b"newer"]

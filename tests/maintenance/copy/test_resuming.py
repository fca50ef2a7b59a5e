"""Resuming an interrupted copy: only from the same history, and despite rewritten pages."""

import asyncio
from contextlib import asynccontextmanager, suppress
from copy import deepcopy
from random import Random

import pytest

from tests.maintenance.copy.test_copying import read_all
from tests.support.migration_simulation import SETTINGS, SMALL_PAGES, copier_between, new_stores
from tidings.core.levels import AMENDED_LEVEL, NEWEST_LEVEL
from tidings.deployment.standalone import NoPeers
from tidings.engine.log import Log
from tidings.errors import Conflict, InvalidRequest
from tidings.maintenance.copy.claim import decode_mark
from tidings.maintenance.copy.copier import Copier
from tidings.simulator.faults.copy_faults import CopyFaults, Killed, MemoryStores
from tidings.simulator.judges.backup_judge import verify_stores
from tidings.stores.transfer import CELL
from tidings.testing.clock import SimClock
from tidings.testing.loop import run
from tidings.types import Slot, TopicPartition

ORDERS, CLICKS = TopicPartition("orders", 0), TopicPartition("clicks", 0)


@asynccontextmanager
async def running(stores: MemoryStores, level: int = NEWEST_LEVEL):
    clock = SimClock(asyncio.get_running_loop().time)
    log = Log(
        *stores,
        peers=NoPeers("a"),
        clock=clock,
        rng=Random(clock.now_ms()),
        settings=SETTINGS,
        page_format=SMALL_PAGES,
        known_level=lambda: level,
    )
    async with asyncio.TaskGroup() as tasks:
        node = tasks.create_task(log.run())
        await log.wait_until_recovered()
        yield log
        await asyncio.sleep(2)
        node.cancel()


async def clone_and_append(
    stores: MemoryStores, count: int, value: bytes, level: int = NEWEST_LEVEL
) -> MemoryStores:
    """Return a clone of the stores with `count` more records."""
    clone = deepcopy(stores)
    async with running(clone, level) as log:
        for _ in range(count):
            await log.append(ORDERS, value, create_topic=True)
    return clone


async def read_orders(stores: MemoryStores) -> list[bytes]:
    async with running(deepcopy(stores)) as log:
        return await read_all(log, ORDERS)


def new_copier(source: MemoryStores, destination: MemoryStores, source_name: str) -> Copier:
    rng = Random(asyncio.get_running_loop().time())
    return copier_between(source, destination, CopyFaults(rng), rng, source_name)


async def interrupted_copy(
    source: MemoryStores, source_name: str, step: str = "_end_copying"
) -> MemoryStores:
    """Return the destination of a copy that was killed, by default once it had copied all."""

    async def kill(*_, **__) -> None:
        raise Killed

    destination = new_stores()
    victim = new_copier(source, destination, source_name)
    setattr(victim, step, kill)
    with pytest.raises(Killed):
        await victim.back_up()
    return destination


def contents(stores: MemoryStores) -> object:
    return deepcopy((vars(stores.order), vars(stores.blobs)))


async def assert_refused(source: MemoryStores, destination: MemoryStores, source_name: str) -> None:
    before = contents(destination), contents(source)
    for method in (Copier.back_up, Copier.move):
        with pytest.raises(InvalidRequest, match="holds an interrupted copy of tuesday"):
            await method(new_copier(source, destination, source_name))
    assert (contents(destination), contents(source)) == before


async def assert_resumes(source: MemoryStores, destination: MemoryStores, source_name: str) -> None:
    await new_copier(source, destination, source_name).back_up()
    assert verify_stores(destination, SMALL_PAGES).is_sound
    assert await read_orders(destination) == await read_orders(source)


@pytest.mark.parametrize("source_name", ["monday", "tuesday"])
@pytest.mark.parametrize("count", [1, 60])
def test_interrupted_restore_refuses_to_resume_from_older_backup(
    source_name: str, count: int
) -> None:
    async def main() -> None:
        monday = await clone_and_append(new_stores(), 15, b"monday")
        tuesday = await clone_and_append(monday, count, b"tuesday")
        destination = await interrupted_copy(tuesday, "tuesday")
        await assert_refused(monday, destination, source_name)
        await assert_resumes(tuesday, destination, "tuesday")

    run(main())


@pytest.mark.parametrize(("count", "source_name"), [(2, "tuesday"), (3, "tuesday"), (60, "other")])
def test_interrupted_copy_refuses_to_resume_from_diverged_history(
    count: int, source_name: str
) -> None:
    async def main() -> None:
        monday = await clone_and_append(new_stores(), 15, b"monday")
        destination = await interrupted_copy(
            await clone_and_append(monday, 2, b"tuesday"), "tuesday"
        )
        await assert_refused(
            await clone_and_append(monday, count, b"diverged"), destination, source_name
        )

    run(main())


def test_diverged_trimmed_source_with_same_name_replaces_partial_copy() -> None:
    async def main() -> None:
        monday = await clone_and_append(new_stores(), 15, b"monday")
        destination = await interrupted_copy(
            await clone_and_append(monday, 30, b"tuesday"), "tuesday"
        )
        await assert_resumes(
            await clone_and_append(monday, 90, b"diverged"), destination, "tuesday"
        )

    run(main())


def test_diverged_trimmed_source_below_level_9_raises_conflict() -> None:
    async def main() -> None:
        monday = await clone_and_append(new_stores(), 15, b"monday", AMENDED_LEVEL)
        tuesday = await clone_and_append(monday, 30, b"tuesday", AMENDED_LEVEL)
        destination = await interrupted_copy(tuesday, "tuesday")
        diverged = await clone_and_append(monday, 90, b"diverged", AMENDED_LEVEL)
        # Try twice, because the first attempt leaves slots of this source in the destination.
        for _ in range(2):
            with pytest.raises(Conflict, match="differs between source and destination"):
                await new_copier(diverged, destination, "tuesday").back_up()

    run(main())


@pytest.mark.parametrize(
    ("count", "source_name"), [(0, "renamed"), (2, "renamed"), (60, "tuesday")]
)
def test_copy_resumes_after_its_source_has_grown(count: int, source_name: str) -> None:
    async def main() -> None:
        source = await clone_and_append(new_stores(), 15, b"before")
        destination = await interrupted_copy(source, "tuesday")
        await assert_resumes(
            await clone_and_append(source, count, b"after"), destination, source_name
        )

    run(main())


@pytest.mark.parametrize("step", ["_finish", "_open_destination"])
@pytest.mark.parametrize(("count", "source_name"), [(2, "renamed"), (60, "tuesday")])
def test_backup_that_was_interrupted_in_its_pass_finishes_its_snapshot(step, count, source_name):
    async def main() -> None:
        source = await clone_and_append(new_stores(), 15, b"before")
        destination = await interrupted_copy(source, "tuesday", step)
        grown = await clone_and_append(source, count, b"after")
        before = contents(destination), contents(grown)
        with pytest.raises(InvalidRequest, match="finish it with --keep-source"):
            await new_copier(grown, destination, source_name).move()
        assert (contents(destination), contents(grown)) == before
        result = await new_copier(grown, destination, source_name).back_up()
        assert result.earlier_snapshot_ms is not None
        assert verify_stores(destination, SMALL_PAGES).is_sound
        assert await read_orders(destination) == [b"before"] * 15

    run(main())


@pytest.mark.parametrize("counts", [(15, 16), (16, 15), (15, 90), (90, 15)])
def test_restore_that_was_interrupted_in_its_last_step_refuses_another_backup(counts):
    async def main() -> None:
        first = await clone_and_append(new_stores(), min(counts), b"monday")
        second = await clone_and_append(first, max(counts) - min(counts), b"tuesday")
        backups = {min(counts): new_stores(), max(counts): new_stores()}
        for source, backup in zip((first, second), backups.values(), strict=True):
            await new_copier(source, backup, "live").back_up()
        wanted, other = (backups[count] for count in counts)
        destination = await interrupted_copy(wanted, "tuesday", "_open_destination")
        await assert_refused(other, destination, "tuesday")
        await assert_resumes(wanted, destination, "tuesday")

    run(main())


def test_backup_that_is_killed_anywhere_keeps_no_record_that_is_deleted_later() -> None:
    async def main() -> None:
        source = await clone_and_append(new_stores(), 30, b"secret" * 30)
        later = deepcopy(source)
        async with running(later) as log:
            await log.delete_topic(ORDERS.topic)
        leaks, kill_count = [], 0
        for kill_at in range(10, 400, 13):
            destination, rng = new_stores(), Random(kill_at)
            with suppress(Killed):
                await copier_between(
                    source, destination, CopyFaults(rng, 0, kill_at), rng
                ).back_up()
            mark = decode_mark(await destination.order.read_cell(CELL))
            if mark and not mark.snapshot:
                kill_count += 1
                await new_copier(later, destination, "old").back_up()
                leaks += [name for name, data in destination.blobs._blobs.items() if b"sec" in data]
        assert (leaks, kill_count > 5) == ([], True)

    run(main())


def test_copy_fails_if_destination_receives_slots_from_another_copier() -> None:
    async def main() -> None:
        source, destination = await clone_and_append(new_stores(), 15, b"monday"), new_stores()
        backup_copier = new_copier(source, destination, "monday")
        delete_unneeded = backup_copier.blobs.delete_unneeded

        async def inject_slot() -> None:
            await destination.order.load(Slot(source.order._end), [b"of a longer backup"])
            await delete_unneeded()

        backup_copier.blobs.delete_unneeded = inject_slot
        with pytest.raises(Conflict, match="more slots than the source"):
            await backup_copier.back_up()

    run(main())


@pytest.mark.parametrize("deletes_topic", [True, False], ids=["deleted", "expired"])
def test_copy_includes_pages_rewritten_after_the_checkpoint(deletes_topic: bool) -> None:
    async def main() -> None:
        source = new_stores()
        async with running(source) as log:
            while not log.state.open_page:
                await log.append(ORDERS, b"order", create_topic=True)
                await log.append(CLICKS, b"." * 90, create_topic=True)
            if deletes_topic:
                await log.delete_topic(CLICKS.topic)
            else:
                await log.delete_records(CLICKS, log.state.end_offset(CLICKS))
        assert list(log.state.collection.rewritten) == [0]
        assert await source.blobs.get(log.state.collection.segment_of(0)) is None
        assert log.state.open_page == 1, "a later checkpoint would hide the old index entries"
        assert verify_stores(source, SMALL_PAGES).is_sound
        await assert_resumes(source, new_stores(), "source")

    run(main())

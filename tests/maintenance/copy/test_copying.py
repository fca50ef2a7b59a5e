"""Moving and backing up a log under client load, on virtual time."""

import asyncio
from collections.abc import Awaitable, Callable
from itertools import count
from random import Random

import pytest

from tests.support.migration_simulation import SMALL_PAGES, MigrationSimulation
from tests.support.sweeps import sample
from tidings.engine.log import Log
from tidings.errors import Corrupt, Fenced, InvalidRequest, Unavailable
from tidings.maintenance.verify.report import Report
from tidings.ports import AppendOutcome, RangeIgnored, Trimmed
from tidings.simulator.faults.copy_faults import CopyFaults, Killed, MemoryStores
from tidings.simulator.judges.backup_judge import verify_stores
from tidings.testing.loop import run
from tidings.types import Offset, Slot, TopicPartition

KEPT, SHORT_LIVED, TRANSACTIONAL = (
    TopicPartition(name, 0) for name in ("kept", "short", "transactions")
)
NO_BYTE_LIMIT = 10**9


def verify_copy(stores: MemoryStores) -> Report:
    assert stores.order._cells.get("checkpoint"), "there was no checkpoint to copy"
    return verify_stores(stores, SMALL_PAGES)


async def move(
    world: MigrationSimulation, rng: Random, failing: float, kill_after: int | None
) -> int:
    """Restart the copier until it finishes; return the number of kills."""
    kill_count = 0
    while True:
        kill_at = None if kill_after is None else round(kill_after * 1.3**kill_count)
        errors: list[Exception] = []
        try:
            await world.copier(CopyFaults(rng, failing, kill_at)).move()
        except* (Killed, InvalidRequest) as group:
            errors += group.exceptions
        if not any(isinstance(error, Killed) for error in errors):
            # The previous copier may have been killed after it had completed the move.
            assert all(kill_count and "has already moved to new" in str(error) for error in errors)
            return kill_count
        kill_count += 1


async def run_move(seed: int, *, failing: float, kill_after: int | None) -> None:
    world = MigrationSimulation(f"{seed}/{failing}/{kill_after}")
    async with asyncio.timeout(600), asyncio.TaskGroup() as tasks:
        nodes = [tasks.create_task(world.node(world.old, name)) for name in ("a", "b")]
        clients = [
            tasks.create_task(world.write(KEPT)),
            tasks.create_task(world.write(SHORT_LIVED, retained=30)),
            tasks.create_task(world.transact(TRANSACTIONAL)),
            tasks.create_task(world.consume(KEPT)),
        ]
        await asyncio.sleep(4)
        await world.store_table_file()
        move_task = tasks.create_task(move(world, Random(seed), failing, kill_after))
        await world.await_claim()
        nodes.append(tasks.create_task(world.node(world.new, "c")))
        kill_count = await move_task
        sent_at_move = {name: len(sent) for name, sent in world.sent.items()}
        await asyncio.sleep(4)
        world.should_stop = True
        for client in clients:
            await client
        assert kill_after is None or kill_count > 0, "no copier was killed"
        assert all(len(sent) > sent_at_move[name] for name, sent in world.sent.items())
        await check_records(world)
        progress_blobs = [name for name in world.new.blobs._blobs if name.startswith("copied/")]
        assert not progress_blobs or kill_count, "the copier left progress blobs behind"
        for node in nodes:
            node.cancel()
    assert len(world.stop_errors) == 2, "both old nodes must stop"
    assert all("has moved it to other stores" in message for message in world.stop_errors)
    report = verify_copy(world.new)
    assert report.is_sound, report.lines()


async def read_all(log: Log, name: TopicPartition) -> list[bytes]:
    """Return a partition's records, assuming one record per batch."""
    records: list[bytes] = []
    start = log.state.log_start_offset(name)
    while batches := await log.fetch(name, Offset(start + len(records)), NO_BYTE_LIMIT):
        records += [batch.data for batch in batches]
    return records


async def check_records(world: MigrationSimulation) -> None:
    """Compare the stored records with the acknowledged ones."""
    (log,) = world.logs
    assert world.new.blobs._blobs["table/writer/1"] == b"rows"
    for name, sent in world.sent.items():
        start = log.state.log_start_offset(name)
        assert log.state.end_offset(name) == len(sent)
        assert await read_all(log, name) == sent[start:], name
        assert log.state.stable_offset(name) == len(sent)
    assert log.state.log_start_offset(SHORT_LIVED) > 0
    assert log.state.committed_offset("readers", KEPT) == world.committed[KEPT]


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(sample(1, sweep=3)))
def test_move_under_client_load_keeps_all_records(seed: int) -> None:
    run(run_move(seed, failing=0, kill_after=None))


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(sample(1, sweep=3)))
def test_move_survives_store_failures(seed: int) -> None:
    run(run_move(seed, failing=0.03, kill_after=None))


@pytest.mark.extended
@pytest.mark.parametrize("kill_after", sample([2, 30], sweep=[1, 2, 30]))
def test_copier_resumes_after_a_kill_at_any_step(kill_after: int) -> None:
    run(run_move(0, failing=0.02, kill_after=kill_after))


async def run_backup(seed: int) -> None:
    """Back up a log under write load, and compare the copy with the sent records."""
    world = MigrationSimulation(f"backup {seed}")
    async with asyncio.timeout(600), asyncio.TaskGroup() as tasks:
        nodes = [tasks.create_task(world.node(world.old, name)) for name in ("a", "b")]
        clients = [
            tasks.create_task(world.write(KEPT)),
            tasks.create_task(world.write(SHORT_LIVED, retained=30)),
            tasks.create_task(world.transact(TRANSACTIONAL)),
        ]
        await asyncio.sleep(8)
        before = {name: len(sent) for name, sent in world.sent.items()}
        clients.append(tasks.create_task(world.create_and_delete("gone")))
        await world.copier(CopyFaults(Random(seed))).back_up()
        world.should_stop = True
        for client in clients:
            await client
        for node in nodes:
            node.cancel()
        world.logs.clear()
        node = tasks.create_task(world.node(world.new, "c"))
        await world.retry(lambda log: log.create_topic("more"))
        (log,) = world.logs
        for name, sent in world.sent.items():
            start, end = log.state.log_start_offset(name), log.state.end_offset(name)
            assert before[name] <= end <= len(sent), name
            assert await read_all(log, name) == sent[start:end], name
        node.cancel()
    report = verify_copy(world.new)
    assert report.is_sound, report.lines()


@pytest.mark.extended
@pytest.mark.parametrize("seed", sample([24], sweep=[0, 1, 24]))
def test_backup_of_a_busy_log_is_a_consistent_snapshot(seed: int) -> None:
    run(run_backup(seed))


def test_restored_backup_does_not_reuse_producer_ids() -> None:
    async def main() -> None:
        world = MigrationSimulation("restored")
        async with asyncio.TaskGroup() as tasks:
            old = tasks.create_task(world.node(world.old, "a"))
            await world.retry(lambda log: log.allocate_producer_id())
            await world.copier(CopyFaults(Random(1))).back_up()
            later_id = await world.retry(lambda log: log.allocate_producer_id())
            old.cancel()
            world.logs.clear()
            new = tasks.create_task(world.node(world.new, "c"))
            assert await world.retry(lambda log: log.allocate_producer_id()) > later_id
            new.cancel()

    run(main())


def test_full_source_disk_error_names_the_source() -> None:
    async def refuse(_slot: Slot, _entry: bytes) -> AppendOutcome:
        raise Unavailable("the disk is full")

    async def main() -> None:
        world = MigrationSimulation("full")
        async with asyncio.TaskGroup() as tasks:
            node = tasks.create_task(world.node(world.old, "a"))
            await world.retry(lambda log: log.create_topic("kept"))
            copier = world.copier(CopyFaults(Random(1)))
            async with copier._source.acquire() as source:
                source.order.append = refuse  # type: ignore[method-assign]
            with pytest.raises(Unavailable, match="cannot write to old: the disk is full"):
                await copier.move()
            # The source keeps working.
            await world.retry(lambda log: log.append(KEPT, b"more"))
            node.cancel()

    run(main())


class StallingFaults(CopyFaults):
    """Blocks the copier at its nth store call until released."""

    def __init__(self, at_call: int) -> None:
        super().__init__(Random(1))
        self._at_call = at_call
        self.stalled = asyncio.Event()
        self.released = asyncio.Event()

    async def call[T](self, function: Callable[[], Awaitable[T]]) -> T:
        if self.call_count == self._at_call:
            self.stalled.set()
            await self.released.wait()
        return await super().call(function)


async def back_up_expecting_fenced(world: MigrationSimulation, faults: CopyFaults) -> None:
    with pytest.raises(Fenced, match="another `tidings copy` has taken over"):
        await world.copier(faults).back_up()


@pytest.mark.parametrize("at_call", range(25, 100, 15))
def test_stalled_copier_is_fenced_after_another_finishes(at_call: int) -> None:
    async def main() -> None:
        world = MigrationSimulation("stalled")
        async with asyncio.TaskGroup() as tasks:
            old = tasks.create_task(world.node(world.old, "a"))
            await world.retry(lambda log: log.create_topic("kept"))
            for _ in range(40):
                await world.retry(lambda log: log.append(KEPT, b"." * 300))
            await asyncio.sleep(1)
            stalled = StallingFaults(at_call)
            first = tasks.create_task(back_up_expecting_fenced(world, stalled))
            await stalled.stalled.wait()
            await world.copier(CopyFaults(Random(2))).back_up()
            for _ in range(40):
                await world.retry(lambda log: log.append(KEPT, b"old" * 100))
            old.cancel()
            world.logs.clear()
            new = tasks.create_task(world.node(world.new, "c"))
            await world.retry(lambda log: log.append(KEPT, b"new" * 100))
            stalled.released.set()
            await first
            for _ in range(40):
                await world.retry(lambda log: log.append(KEPT, b"new" * 100))
            await asyncio.sleep(1)
            (log,) = world.logs
            assert await read_all(log, KEPT) == [b"." * 300] * 40 + [b"new" * 100] * 41
            new.cancel()
        assert verify_copy(world.new).is_sound

    run(main())


@pytest.mark.parametrize("count", [3, 30])
def test_move_fails_on_missing_blob_until_its_records_are_deleted(count: int) -> None:
    async def main() -> None:
        world = MigrationSimulation("lost")
        async with asyncio.TaskGroup() as tasks:
            node = tasks.create_task(world.node(world.old, "a"))
            await world.retry(lambda log: log.create_topic("kept"))
            for _ in range(count):
                await world.retry(lambda log: log.append(KEPT, b"." * 300))
            await asyncio.sleep(1)
            (log,) = world.logs
            blobs = world.old.blobs._blobs
            lost = next(name for name in blobs if name.startswith("data/"))
            del blobs[lost]
            with pytest.raises(Corrupt, match=f"{lost} is missing"):
                await world.copier(CopyFaults(Random(1))).move()
            await log.delete_records(KEPT, Offset(2))
            await world.copier(CopyFaults(Random(1))).move()
            assert world.new.order._end == world.old.order._end - 1
            node.cancel()

    run(main())


def test_backup_finishes_while_log_grows_as_fast_as_it_is_read() -> None:
    async def main() -> None:
        world = MigrationSimulation("growing")
        async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
            node = tasks.create_task(world.node(world.old, "a"))
            await world.retry(lambda log: log.create_topic("kept"))
            node.cancel()
            order = world.old.order
            read = order.read

            async def read_one_more(start: Slot, count_max: int) -> list[bytes] | Trimmed:
                # Grow the journal by repeating the last entry, which the fold ignores.
                await order.append(order._end, order._slots[Slot(order._end - 1)])
                return await read(start, count_max)

            order.read = read_one_more  # type: ignore[method-assign]
            await world.copier(CopyFaults(Random(1))).back_up()

    run(main())


def test_backup_gives_up_if_retention_always_outruns_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def main() -> None:
        monkeypatch.setattr("tidings.maintenance.copy.copier.INCOMPLETE_ROUNDS_MAX", 3)
        world = MigrationSimulation("deleting")
        async with asyncio.timeout(600), asyncio.TaskGroup() as tasks:
            node = tasks.create_task(world.node(world.old, "a"))
            await world.retry(lambda log: log.create_topic("kept"))
            client = tasks.create_task(replace_topics(world))
            await asyncio.sleep(1)
            copier = world.copier(CopyFaults(Random(1)))
            blobs = copier._source.stores.blobs
            get = blobs.get

            async def slow_get(name: str) -> bytes | None:
                # Delay the read until the blob's topic has been deleted.
                await asyncio.sleep(1 if name.startswith("data/") else 0)
                return await get(name)

            blobs.get = slow_get  # type: ignore[method-assign]
            with pytest.raises(Unavailable, match="deletes records faster than they can be copied"):
                await copier.back_up()
            world.should_stop = True
            await client
            node.cancel()

    run(main())


async def replace_topics(world: MigrationSimulation) -> None:
    """Keep replacing short-lived topics, each with one large record."""
    (log,) = world.logs
    for number in count():
        await log.create_topic(f"topic-{number}")
        await log.append(TopicPartition(f"topic-{number}", 0), b"." * 300)
        if number:
            await log.delete_topic(f"topic-{number - 1}")
        if world.should_stop:
            return
        await asyncio.sleep(0.05)


def test_move_to_a_store_that_ignores_ranges_leaves_the_source_running() -> None:
    class IgnoredRanges(CopyFaults):
        async def around(self, call, send):
            if call == "get_range":
                raise RangeIgnored("no ranges")
            return await send()

    async def main() -> None:
        world = MigrationSimulation("ranges")
        async with asyncio.TaskGroup() as tasks:
            node = tasks.create_task(world.node(world.old, "a"))
            await asyncio.sleep(1)
            with pytest.raises(InvalidRequest, match="no ranges"):
                await world.copier(IgnoredRanges(Random(0))).move()
            await asyncio.sleep(10)
            assert not world.stop_errors
            await world.copier(CopyFaults(Random(0))).move()
            assert not [name for name in world.new.blobs._blobs if name.startswith("probe")]
            node.cancel()

    run(main())

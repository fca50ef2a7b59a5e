"""The table commit protocol under writer crashes, lost responses and concurrent writers."""

import asyncio
import json
from contextlib import suppress
from random import Random
from types import SimpleNamespace

import pytest

from tests.support.iceberg.plain_format import BATCHES_MAX, PlainFormat
from tests.support.iceberg.table_simulation import CONFIGS, DAY_S, TOPIC, TableWorld
from tests.support.stores.scripted import ScriptedBlobs
from tests.support.sweeps import sample
from tidings.core.table_documents import committed_files
from tidings.engine.write.reserve import RESERVE_BYTES
from tidings.errors import Corrupt, UnknownTopicOrPartition
from tidings.kafka.table_retention import TableRetention
from tidings.maintenance.copy.blobs import BlobCopier
from tidings.services.iceberg import cleanup, files, writer
from tidings.services.iceberg.table import Table
from tidings.stores.memory import MemoryBlobStore
from tidings.testing.loop import run
from tidings.types import TopicPartition

FAULTS_S = 40.0

CLEANUP_S = 30.0
"""Enough time for all cleanup steps."""


def with_a_late_put(inner) -> ScriptedBlobs:
    """Return a store that acknowledges its first put only after that blob has been deleted."""
    blobs = ScriptedBlobs(inner)
    blobs.after("put", lambda _put, _result: asyncio.sleep(2 * CLEANUP_S), times=1)
    return blobs


@pytest.fixture(autouse=True)
def short_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the retry and deletion delays to fit a short run."""
    monkeypatch.setattr(writer, "PAUSE_S", 0.5)
    monkeypatch.setattr(files, "RESERVED_MS_MAX", 2_000)
    monkeypatch.setattr(cleanup, "STEP_MS", 4_000)
    monkeypatch.setattr(cleanup, "CHECK_INTERVAL_S", 1.0)


async def check_files_are_verified(world: TableWorld) -> None:
    """Check that `verify` and `copy` cover every live file, and that reads detect damage."""
    assert sorted(dict(committed_files(world.log.state))) == sorted(world.referenced_files())
    copier = BlobCopier(MemoryBlobStore(), check_claim=lambda: asyncio.sleep(0))
    assert set(await copier.copy(MemoryBlobStore(), world.log.state)) >= set(
        world.referenced_files()
    )
    for name in world.referenced_files():
        damaged = MemoryBlobStore()
        await damaged.put(name, b"other bytes")
        with pytest.raises(Corrupt, match=f"blob {name} is damaged"):
            await files.read_file(world.log, damaged, name)


@pytest.mark.parametrize("seed", range(sample(2, sweep=8)))
def test_table_has_each_committed_record_once_under_faults(seed: int) -> None:
    async def main() -> None:
        async with asyncio.timeout(3600), asyncio.TaskGroup() as tasks:
            world = TableWorld(seed, tasks)
            driver = tasks.create_task(world.log.run())
            await world.create()
            async with asyncio.TaskGroup() as faults:
                faults.create_task(world.churn(FAULTS_S))
                for node in ("n0", "n1"):
                    faults.create_task(world.keep_writing(node, 0.03, FAULTS_S))
            healthy_writer = tasks.create_task(world.write("n0", 0, None, None))
            document = await world.wait_until_written()
            assert len(document.offsets) == 2
            await asyncio.sleep(CLEANUP_S)
            world.check_history()
            assert world.stored_files() == world.referenced_files()
            await check_files_are_verified(world)
            assert len(world.states) > 10, f"too few commits to the table of {TOPIC}"
            healthy_writer.cancel()
            driver.cancel()

    run(main())


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(2))
def test_rebuilds_lose_no_row_under_faults(seed: int) -> None:
    async def request_rebuilds(world: TableWorld) -> None:
        for _ in range(int(FAULTS_S / 4)):
            await asyncio.sleep(4)
            with suppress(UnknownTopicOrPartition):
                await world.log.alter_topic(TOPIC, {"table.rebuild": "true"})

    async def main() -> None:
        async with asyncio.timeout(3600), asyncio.TaskGroup() as tasks:
            world = TableWorld(seed, tasks)
            driver = tasks.create_task(world.log.run())
            await world.create()
            async with asyncio.TaskGroup() as faults:
                faults.create_task(world.churn(FAULTS_S))
                faults.create_task(request_rebuilds(world))
                for node in ("n0", "n1"):
                    faults.create_task(world.keep_writing(node, 0.03, FAULTS_S))
            healthy_writer = tasks.create_task(world.write("n0", 0, None, None))
            await world.produce(0, 1)
            before = await world.wait_until_written()
            await world.log.alter_topic(TOPIC, {"table.rebuild": "true"})
            await asyncio.sleep(CLEANUP_S)
            assert "table.rebuild" not in world.log.state.topics[TOPIC].configs
            old, new = (
                json.loads(world.blobs.all[document.metadata])[-1]
                for document in (before, await world.wait_until_written())
            )
            assert new
            assert not {*old} & {*new}, "some files were not rewritten"
            world.check_history()
            assert world.stored_files() == world.referenced_files()
            healthy_writer.cancel()
            driver.cancel()

    run(main())


def test_file_cleaned_up_before_slow_writer_commits_is_rewritten() -> None:
    async def main() -> None:
        async with asyncio.timeout(3600), asyncio.TaskGroup() as tasks:
            world = TableWorld(0, tasks)
            driver = tasks.create_task(world.log.run())
            await world.create()
            await world.produce(0, 3)
            table_files = files.Files(
                world.log, with_a_late_put(world.blobs), world.clock, Random(1), world.topic_id
            )
            format_ = PlainFormat(world.blobs.get)
            table = Table(world.log, world.blobs, world.clock, table_files, format_, topic=TOPIC)
            slow_append = tasks.create_task(table.append())
            cleaner = cleanup.Cleaner(world.log, world.blobs, world.clock, format_)
            for _ in range(int(CLEANUP_S)):
                await asyncio.sleep(1)
                await cleaner.look(lambda _: True)
            assert not world.stored_files()
            await slow_append
            await table.append()
            assert (await world.wait_until_written()).offsets == [3, 0]
            world.check_history()
            driver.cancel()

    run(main())


def test_partial_commit_is_followed_immediately_by_next_commit() -> None:
    async def main() -> None:
        async with asyncio.timeout(600), asyncio.TaskGroup() as tasks:
            world = TableWorld(0, tasks)
            driver = tasks.create_task(world.log.run())
            await world.create()
            await world.log.alter_topic(TOPIC, {"table.interval": "1h"})
            for _ in range(3 * BATCHES_MAX):
                await world.produce(0, 1)
            writer_task = tasks.create_task(world.write("n0", 0, None, None))
            assert (await world.wait_until_written()).offsets == [3 * BATCHES_MAX, 0]
            writer_task.cancel()
            driver.cancel()

    run(main())


def test_other_broker_writes_table_if_preferred_broker_does_not() -> None:
    async def main() -> None:
        async with asyncio.timeout(3600), asyncio.TaskGroup() as tasks:
            world = TableWorld(0, tasks)
            driver = tasks.create_task(world.log.run())
            await world.create()
            await world.produce(0, 3)
            writer_task = tasks.create_task(world.write("n0", 0, None, None, is_preferred=False))
            assert (await world.wait_until_written()).offsets == [3, 0]
            await world.log.delete_topic(TOPIC)
            await asyncio.sleep(CLEANUP_S)
            await world.log.barrier()
            assert not world.stored_files()
            assert not [name for name in world.log.state.shared.by_name if "table" in name]
            writer_task.cancel()
            driver.cancel()

    run(main())


def test_table_writes_pause_when_disk_is_nearly_full() -> None:
    async def main() -> None:
        async with asyncio.timeout(3600), asyncio.TaskGroup() as tasks:
            world = TableWorld(0, tasks)
            driver = tasks.create_task(world.log.run())
            await world.create()
            await world.produce(0, 3)
            format_ = PlainFormat(world.blobs.get)
            table_writer = writer.Writer(
                world.log, world.blobs, world.clock, format_, lambda _: True, rng=Random(1)
            )
            world.order.free_bytes = RESERVE_BYTES - 1
            writer_task = tasks.create_task(table_writer.run())
            await asyncio.sleep(10)
            assert not world.stored_files()
            # Retention may free space even though the records are not in the table yet.
            assert TableRetention(world.log, lambda: 0).first(TopicPartition(TOPIC, 0)) is None
            world.order.free_bytes = 10**12
            assert (await world.wait_until_written()).offsets == [3, 0]
            writer_task.cancel()
            driver.cancel()

    run(main())


def test_table_retention_drops_nothing_in_a_backup(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "DROP_INTERVAL_S", CLEANUP_S)
    monkeypatch.setattr(writer, "ban_of", lambda _: SimpleNamespace(reason="this is a backup"))

    async def main() -> None:
        async with asyncio.timeout(DAY_S), asyncio.TaskGroup() as tasks:
            world = TableWorld(0, tasks)
            driver = tasks.create_task(world.log.run())
            await world.create()
            await world.log.alter_topic(TOPIC, {**CONFIGS, "table.retention": "20s"})
            await world.produce(0, 3)
            writer_task = tasks.create_task(world.write("n0", 0, None, None))
            await world.wait_until_written()
            await asyncio.sleep(writer.DROP_INTERVAL_S + 1)
            await world.log.barrier()
            assert world.states[-1][1].files == 1
            writer_task.cancel()
            driver.cancel()

    run(main())


def test_records_dropped_by_table_retention_are_not_added_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(writer, "DROP_INTERVAL_S", CLEANUP_S)

    async def main() -> None:
        async with asyncio.timeout(DAY_S), asyncio.TaskGroup() as tasks:
            world = TableWorld(0, tasks)
            driver = tasks.create_task(world.log.run())
            await world.create()
            await world.log.alter_topic(TOPIC, {**CONFIGS, "table.retention": "20s"})
            await world.produce(0, 3)
            writer_task = tasks.create_task(world.write("n0", 0, None, None))
            assert (await world.wait_until_written()).files == 1
            await asyncio.sleep(writer.DROP_INTERVAL_S + 1)
            await world.log.barrier()
            dropped = world.states[-1][1]
            # SQL queries read the topic, which still has these records.
            assert (dropped.offsets, dropped.files, dropped.data_files) == ([3, 0], 0, None)
            await world.produce(0, 2)
            document = await world.wait_until_written()
            assert (document.offsets, document.files) == ([5, 0], 1)
            writer_task.cancel()
            driver.cancel()

    run(main())

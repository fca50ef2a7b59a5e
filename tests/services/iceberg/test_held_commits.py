"""A commit waits for its table to widen, while other tables go on."""

import asyncio
import json
from contextlib import asynccontextmanager
from random import Random

import msgspec
import pytest

from tests.support.iceberg import plain_format
from tests.support.iceberg.plain_format import PlainFormat, PlainWidening, level_of
from tests.support.iceberg.table_simulation import CONFIGS, TOPIC, TableWorld
from tests.support.sweeps import sample
from tests.support.virtual_time import on_virtual_time
from tidings.core.table_documents import newest_table, table_name
from tidings.engine.write.reserve import RESERVE_BYTES
from tidings.errors import Unavailable
from tidings.kafka.table_retention import PROTECTION_S_MAX, TableRetention
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.services.iceberg import metrics, writer
from tidings.services.iceberg.format import RebuildRefused
from tidings.services.iceberg.table import WIDENING_S_MAX
from tidings.types import TopicPartition

WIDTH = 20


@asynccontextmanager
async def running_world(seed=0):
    async with asyncio.timeout(3 * WIDENING_S_MAX), asyncio.TaskGroup() as tasks:
        world = TableWorld(seed, tasks)
        world.width = WIDTH
        running = [tasks.create_task(world.log.run())]
        world.start = lambda work: running.append(tasks.create_task(work))
        await world.create()
        yield world
        for task in running:
            task.cancel()


def start_writer(world):
    format_ = PlainFormat(world.blobs.get, WIDTH)
    own = writer.Writer(world.log, world.blobs, world.clock, format_, lambda _: True, rng=Random(1))
    world.start(own.run())
    return own


async def append(world, topic):
    data = encode_batch([RecordFields(0, None, b"0", ())], Compression.NONE)
    await world.log.append(TopicPartition(topic, 0), data, 1)


async def change_document(world, topic, **fields):
    document = msgspec.structs.replace(newest_table(world.log.state, topic), **fields)
    await world.log.save_documents({table_name(topic): msgspec.msgpack.encode(document)})


def too_narrow(world):
    """Return the states that had a value for which the table was not wide enough."""
    return [
        document
        for _, document in world.states
        for metadata in [world.blobs.all[document.metadata]]
        for name in json.loads(metadata)[-1]
        for *_, value in json.loads(world.blobs.all[name])
        if int(value) // WIDTH > level_of(metadata)
    ]


@pytest.mark.parametrize("seed", range(sample(2, sweep=30)))
@on_virtual_time
async def test_no_snapshot_is_too_narrow_under_faults(monkeypatch, seed):
    monkeypatch.setattr(writer, "PAUSE_S", 0.5)
    async with running_world(seed) as world:
        async with asyncio.TaskGroup() as faults:
            first_writer = faults.create_task(world.write("n0", 0, None, None))
            await world.wait_until_written()
            first_writer.cancel()
            for node in "n0", "n1":
                faults.create_task(world.keep_writing(node, 0.03, 60))
            for _ in range(100):
                await world.produce(world.rng.randrange(2), 2)
                await asyncio.sleep(0.5)
        world.start(world.write("n0", 0, None, None))
        document = await world.wait_until_written()
        world.check_history()
        assert (too_narrow(world), level_of(world.blobs.all[document.metadata])) == ([], 9)


@on_virtual_time
async def test_slow_widening_keeps_the_records_and_holds_up_nothing_else(monkeypatch):
    monkeypatch.setattr(plain_format, "STEP_S", 40)
    async with running_world() as world:
        await world.log.create_topic("other", configs=CONFIGS)
        start_writer(world)
        for _ in range(3):
            await world.produce(0, 1)
            await world.wait_until_written()
        world.start(world.write("n1", 0, None, None, is_preferred=False))
        await world.produce(0, WIDTH)
        await asyncio.sleep(5)
        await append(world, "other")
        await asyncio.sleep(100)
        assert newest_table(world.log.state, "other").offsets == [1]
        assert newest_table(world.log.state, TOPIC).offsets == [3, 0]
        assert TableRetention(world.log, lambda: 0).first(TopicPartition(TOPIC, 0)) == 3
        await world.wait_until_written()
        assert too_narrow(world) == []
        assert len({document.held_ms for _, document in world.states}) == 2, "it was taken over"
    assert 2 * WIDENING_S_MAX < PROTECTION_S_MAX


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (RebuildRefused("it would change values"), "must widen, but it would change values"),
        (Unavailable("the worker died"), "the worker died"),
        (None, "no room for a second copy"),
    ],
)
@on_virtual_time
async def test_table_that_cannot_widen_waits_and_counts_failures(
    monkeypatch, caplog, error, reason
):
    attempts = []

    async def fail(*_):
        attempts.append(error)
        raise error

    async with running_world() as world:
        own = start_writer(world)
        await world.wait_until_written()
        with monkeypatch.context() as patch:
            patch.setattr(PlainWidening, "step", fail)
            free_bytes = world.order.free_bytes
            if error is None:
                world.order.free_bytes = RESERVE_BYTES + 10**6
                await change_document(world, TOPIC, size_bytes=10**7)
            await world.produce(0, WIDTH + 1)
            await asyncio.sleep(WIDENING_S_MAX + 60)
            failures = own.failures
            await asyncio.sleep(60)
            assert own.failures > failures, "the alert needs a count that keeps rising"
            assert newest_table(world.log.state, TOPIC).offsets[0] <= WIDTH
        world.order.free_bytes = free_bytes
        if isinstance(error, RebuildRefused):
            assert len(attempts) == 1
            await world.log.alter_topic(TOPIC, {"table.types": "value.other:long"})
        assert (await world.wait_until_written()).held_ms == 0
        world.check_history()
        assert too_narrow(world) == []
    assert reason in caplog.text


@pytest.mark.parametrize("error", [RebuildRefused("it would change values"), Unavailable("no")])
@on_virtual_time
async def test_repair_that_fails_lets_new_records_in(monkeypatch, caplog, error):
    async def raw_rows(*_):
        return 7

    async def fail(*_):
        raise error

    monkeypatch.setattr(PlainFormat, "raw_rows", raw_rows)
    monkeypatch.setattr(PlainWidening, "step", fail)
    async with running_world() as world:
        start_writer(world)
        await world.wait_until_written()
        await change_document(world, TOPIC, is_repaired=False)
        await asyncio.sleep(5)
        await world.produce(0, 1)
        assert (await world.wait_until_written()).is_repaired
    assert "was not repaired" in caplog.text


@on_virtual_time
async def test_old_tables_are_repaired_one_at_a_time(monkeypatch):
    async def raw_rows(*_):
        return 7

    monkeypatch.setattr(PlainFormat, "raw_rows", raw_rows)
    monkeypatch.setattr(plain_format, "STEP_S", 5)
    topics, held = [TOPIC, "b", "c"], []
    async with running_world() as world:
        own = start_writer(world)
        for topic in topics[1:]:
            await world.log.create_topic(topic, configs=CONFIGS)
            await append(world, topic)
        await asyncio.sleep(10)
        for topic in topics:
            await change_document(world, topic, is_repaired=False, raw_rows=None)

        def documents():
            return [newest_table(world.log.state, topic) for topic in topics]

        def counts():
            families = {
                family.name: family for family in metrics.families(world.log, world.clock, own)
            }
            return [sample.value for sample in families["tidings_table_raw_rows"].samples]

        assert counts() == []
        while not all(document.is_repaired for document in documents()):
            held.append((sum(bool(document.held_ms) for document in documents()), sum(counts())))
            await asyncio.sleep(0.1)
        assert (max(held), counts()) == ((1, 7), [0, 0, 0])

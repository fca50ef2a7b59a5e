"""A backup has no deleted records and loses no others, and a copy of it is a restore."""

import asyncio
from copy import deepcopy
from random import Random

import msgspec
import pytest

from tests.support.engine.compacted_topic import EAGER_COMPACTION, batch_of, read
from tests.support.engine.erasure import mark, marks_in
from tests.support.kafka.single_broker import working_broker
from tests.support.stores.scripted import ScriptedBlobs, ScriptedOrder
from tests.support.virtual_time import on_virtual_time
from tidings.cli.operations.copy_result import describe_result
from tidings.core.membership.document import (
    ConsumerGroupDocument,
    ConsumerMemberDocument,
    GroupDocument,
    MemberDocument,
    ShareGroupDocument,
    decode_group,
    encode_group,
)
from tidings.core.table_documents import ReservedFiles, reserved_name
from tidings.deployment.standalone import Stores, new_memory
from tidings.deployment.stored_retention import (
    RETENTION_CELL,
    StoredRetention,
    decode_retention,
    encode_retention,
)
from tidings.engine.upkeep.erasure_pass import Progress
from tidings.errors import InvalidRequest, Unavailable
from tidings.maintenance.copy import copier, finishing
from tidings.maintenance.copy.claim import decode_mark
from tidings.maintenance.copy.copier import Copier
from tidings.maintenance.copy.finishing import FirstStart
from tidings.ports import Unsettled
from tidings.protocol.batches.record_batch import read_header, rewritten
from tidings.simulator.faults.copy_faults import CopyEndpoint, CopyFaults, MemoryStores
from tidings.stores.transfer import CELL
from tidings.testing.clock import SimClock
from tidings.types import TopicPartition

ORDERS, BRIEF, PRICES, GONE = (TopicPartition(n, 0) for n in ("orders", "brief", "prices", "gone"))
HOUR_S = 3600
SHORT = {"retention_ms": 1000 * HOUR_S, "offsets_retention_minutes": 60}

CLASSIC = MemberDocument("m", None, "c", "host", 1_800_000, 60_000, [], b"")
MODERN = ConsumerMemberDocument(
    "m", None, None, "c", "host", 60_000, ["orders"], "", None, 3, 2, {}, {}, {}, 1_800_000, []
)
GROUPS = {
    "classic": GroupDocument(3, "consumer", "range", "m", is_assigned=True, members=[CLASSIC]),
    "modern": ConsumerGroupDocument(3, 3, {}, [MODERN]),
    "workers": ShareGroupDocument(3, 3, {}, [MODERN]),
}


def new_copier(source: Stores, destination: Stores) -> Copier:
    clock, faults = SimClock(asyncio.get_running_loop().time), CopyFaults(Random(0))
    old, new = (
        CopyEndpoint(place, MemoryStores(stores.order, stores.blobs), faults)
        for place, stores in (("old", source), ("new", destination))
    )
    return Copier(old, new, clock, Random(clock.now_ms()), lambda _: None)


async def copy_of(source: Stores) -> tuple[Stores, copier.Result]:
    destination = new_memory()
    return destination, await new_copier(source, destination).back_up()


async def live_data(**settings) -> Stores:
    """Marks 0 and 1 of `orders` are purged, and the topic `gone` is deleted with its table."""
    stores = new_memory()
    async with working_broker(stores, **SHORT, **settings) as broker:
        log, now_ms = broker.log, broker.clock.now_ms()
        configs = {BRIEF: {"retention.ms": str(1000 * HOUR_S)}, PRICES: EAGER_COMPACTION}
        for name in (ORDERS, BRIEF, PRICES, GONE):
            await log.create_topic(name.topic, configs=configs.get(name))
            data = batch_of([(b"key", mark(name.topic, n)) for n in range(5)], now_ms)
            await log.append(name, data, 5, max_timestamp_ms=now_ms)
            await stores.blobs.put(f"table/{name.topic}/0", mark(f"row-of-{name.topic}", 0))
            reservation = reserved_name(log.state.topics[name.topic].topic_id, name.topic)
            await log.save_documents({reservation: msgspec.msgpack.encode(ReservedFiles(0, [0]))})
        await log.delete_records(ORDERS, 2)
        await log.delete_topic(GONE.topic)
        for group, document in GROUPS.items():
            await log.save_group(group, 1, encode_group(document))
        for group in ("classic", "modern", "simple"):
            await log.commit_offsets(group, {ORDERS: 3})
    return stores


def stored(stores: Stores, label: str) -> set[int]:
    return marks_in(b"".join([*stores.blobs._blobs.values(), *stores.order._slots.values()]), label)


async def counts(log) -> list[int]:
    names = ORDERS, BRIEF, PRICES
    return [len(await read(log, name, log.state.log_start_offset(name))) for name in names]


async def mark_of(stores: Stores) -> bool | None:
    return decode_retention(await stores.order.read_cell(RETENTION_CELL)).is_backup


@on_virtual_time
async def test_backup_has_all_that_can_be_read_and_nothing_else():
    source = await live_data()
    before = deepcopy((vars(source.order), vars(source.blobs)))
    await asyncio.sleep(2 * HOUR_S)
    backup, result = await copy_of(source)
    assert result == copier.Result()
    assert (vars(source.order), vars(source.blobs)) == before
    assert (stored(source, "gone"), stored(source, "row-of-gone")) == (set(range(5)), {0})
    assert not stored(backup, "gone") | stored(backup, "row-of-gone")
    assert (stored(backup, "orders"), stored(backup, "row-of-orders")) == ({2, 3, 4}, {0})
    assert stored(backup, "brief") == stored(backup, "prices") == set(range(5))


@on_virtual_time
async def test_broker_deletes_nothing_in_a_backup_but_does_in_its_restore(caplog):
    backup, _ = await copy_of(await live_data())
    await asyncio.sleep(2 * HOUR_S)
    for _ in range(2):
        async with working_broker(backup, **SHORT) as broker:
            log = broker.log
            await asyncio.sleep(1000)
            assert await counts(log) == [3, 5, 5]
            assert log.state.committed_offset("simple", ORDERS) == 3
            for deletion in (
                log.delete_topic("orders"),
                log.delete_records(ORDERS, 4),
                log.delete_group("simple"),
                log.delete_offsets("simple", [ORDERS]),
            ):
                with pytest.raises(InvalidRequest, match=r"is a backup.*tidings copy"):
                    await deletion
    assert [record.message[:21] for record in caplog.records] == ["this data is a backup"] * 2

    restored, result = await copy_of(backup)
    assert result.first_start == FirstStart({"brief": 5, "orders": 3}, ["prices"])
    assert (await mark_of(backup), await mark_of(restored)) == (True, False)
    async with working_broker(restored, **SHORT) as broker:
        await asyncio.sleep(1000)
        assert await counts(broker.log) == [0, 0, 1]
        # The offsets were committed hours ago, but their retention has begun anew.
        groups = "classic", "modern", "simple"
        assert [broker.log.state.committed_offset(group, ORDERS) for group in groups] == [3] * 3
        await asyncio.sleep(HOUR_S)
        assert list(broker.log.state.groups) == ["workers"]


@pytest.mark.parametrize("is_backup", [True, False])
@on_virtual_time
async def test_only_a_move_of_a_live_log_keeps_the_members(is_backup):
    source, destination = await live_data(), new_memory()
    if is_backup:
        source, _ = await copy_of(source)
    result = await new_copier(source, destination).move()
    assert (result.first_start is not None, await mark_of(destination)) == (is_backup, False)
    async with working_broker(destination) as broker:
        documents = [decode_group(broker.log.state.groups[name].document) for name in GROUPS]
        assert [len(each.members) for each in documents] == [0 if is_backup else 1] * 3
        assert [*map(type, documents)] == [*map(type, GROUPS.values())]


@on_virtual_time
async def test_backup_of_a_restored_copy_is_marked_even_before_its_first_start():
    stores = await live_data()
    marks = []
    for _ in range(3):
        stores, _ = await copy_of(stores)
        marks.append(await mark_of(stores))
    assert marks == [True, False, True]


@on_virtual_time
async def test_copy_of_an_earlier_versions_backup_is_an_erased_restore():
    backup = await live_data()
    cell = await backup.order.read_cell(RETENTION_CELL)
    older = encode_retention(StoredRetention(decode_retention(cell).values))
    await backup.order.swap_cell(RETENTION_CELL, cell, older)
    restored, result = await copy_of(backup)
    assert (result.first_start, await mark_of(restored)) == (FirstStart({}, ["prices"]), False)
    assert not stored(restored, "gone")


@on_virtual_time
async def test_backup_keeps_a_held_format_level():
    backup, _ = await copy_of(await live_data(hold_format_level=10))
    async with working_broker(backup, hold_format_level=10) as broker:
        assert broker.log.state.level == 10


@on_virtual_time
async def test_backup_whose_pass_fails_stays_closed_unless_it_is_not_strict(monkeypatch):
    async def fail(_log):
        return Progress(0, 0, failure="a blob cannot be deleted")

    monkeypatch.setattr(copier, "erase", fail)
    source, backup = await live_data(), new_memory()
    for is_strict in (True, False):
        result = await new_copier(source, backup).back_up(is_strict=is_strict)
        assert result.erasure_failure == "a blob cannot be deleted"
        assert (decode_mark(await backup.order.read_cell(CELL)) is not None) == is_strict


@on_virtual_time
async def test_backup_names_the_purged_records_that_it_has_to_keep():
    source, whole = new_memory(), batch_of([(b"key", mark("orders", n)) for n in range(3)])
    async with working_broker(source) as broker:
        await broker.log.create_topic("orders", configs={"retention.ms": "-1"})
        # The records are not what the codec in the header says.
        opaque = rewritten(whole, read_header(whole), attributes=1, max_timestamp_ms=0)
        await broker.log.append(ORDERS, opaque, 3)
        await broker.log.delete_records(ORDERS, 1)
    backup, result = await copy_of(source)
    assert 0 in stored(backup, "orders")
    assert (
        "In orders, purged records share a batch that cannot be decoded with live ones; purge the "
        "rest of that batch, and make a new backup."
    ) in describe_result(result, "backup", keeps_source=True)


@pytest.mark.parametrize("method", ["blobs.put", "order.append", "order.trim"])
@on_virtual_time
async def test_backup_stops_if_its_destination_fails_during_the_pass_and_resumes(
    method, monkeypatch
):
    source, backup = await live_data(), new_memory()
    store, name = method.split(".")

    async def fail(*_, **__):
        if name == "append":
            return Unsettled("the disk is full")
        raise Unavailable("the disk is full")

    async def erase_on_a_full_disk(log):
        patch.setattr(getattr(backup, store), name, fail)
        return await finishing.erase(log)

    with (
        monkeypatch.context() as patch,
        pytest.RaisesGroup(
            pytest.RaisesExc(Unavailable, match="disk is full. Run the same command"),
            flatten_subgroups=True,
        ),
    ):
        patch.setattr(copier, "erase", erase_on_a_full_disk)
        async with asyncio.timeout(HOUR_S):
            await new_copier(source, backup).back_up()
    assert not (await new_copier(source, backup).back_up()).erasure_failure
    assert (stored(backup, "gone"), stored(backup, "orders")) == (set(), {2, 3, 4})


@on_virtual_time
async def test_backup_to_a_slow_destination_has_no_deleted_records():
    source, backup = await live_data(), new_memory()
    slow = Stores(ScriptedOrder(backup.order), ScriptedBlobs(backup.blobs), backup.cluster_id)
    slow.order.delay("*", 0.5)
    slow.blobs.delay("*", 2)
    assert await new_copier(source, slow).back_up() == copier.Result()
    assert (stored(backup, "gone"), stored(backup, "orders")) == (set(), {2, 3, 4})

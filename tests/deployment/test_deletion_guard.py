"""A clone of the order store deletes no blobs, and a healthy cluster always comes to delete."""

import asyncio
from random import Random

import msgspec
import pytest

from tests.support.cluster.admitted_brokers import (
    BEFORE_0_7,
    BUCKET_URL,
    machines,
    new_stores,
    reached_at,
    with_cloned_order,
)
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.deletion_guard import LOOK_INTERVAL_S, OWNER_INTERVAL_S, QUIET_LOOKS
from tidings.deployment.ownership import Owner, claim_store
from tidings.deployment.proof import SILENCE_S
from tidings.deployment.store_check import adopt
from tidings.ports import AccessDenied

WATCH_S = (QUIET_LOOKS + 2) * LOOK_INTERVAL_S


async def deletes(broker) -> bool:
    await broker.stores.blobs.put("garbage", b"x")
    try:
        await broker.blobs.delete("garbage")
    except AccessDenied as error:
        assert "this broker deletes no blobs" in str(error)  # noqa: PT017
    return "garbage" not in broker.stores.blobs.contents


@pytest.mark.parametrize(
    ("original", "other", "may_delete"),
    [
        ("etcd://a:2379,b:2379/log", "etcds://user:password@c:2379,b:2379/log?ca=file", True),
        ("etcd://a:2379,b:2379/log", "etcd://a:2379,b:2379/clone", False),
        ("etcd://a:2379,b:2379/log", "etcd://c:2379/log", False),
        ("postgres:///log?host=a", "postgres:///log?host=a&sslmode=require", True),
        ("postgres:///log?host=a", "postgres:///log?host=b", False),
        ("postgres://db/log", "postgres://db/log?port=5433", False),
        ("postgres://db/log?port=5433", "postgres://db/log", False),
        ("postgres://db?dbname=log", "postgres://db?dbname=clone", False),
        ("postgres://log@db", "postgres://clone@db", False),
    ],
)
@on_virtual_time
async def test_stopped_original_is_protected_by_its_address(original, other, may_delete) -> None:
    stores = new_stores(order=original)
    async with machines() as hosts:
        await (await hosts.start(stores)).stop()
        stores.blobs.expire_admission_blobs()
        clone = await hosts.start(with_cloned_order(stores, other))
        assert await deletes(clone) == may_delete
        await adopt(clone.stores, Random(0))
        await asyncio.sleep(LOOK_INTERVAL_S)
        assert await deletes(clone)


@pytest.mark.parametrize("is_backup_of_stopped_cluster", [False, True])
@pytest.mark.parametrize("delay_s", [0, 7])
@on_virtual_time
async def test_nobody_deletes_while_a_clone_runs_at_the_same_address(
    *, is_backup_of_stopped_cluster, delay_s
) -> None:
    stores = new_stores()
    async with machines() as hosts:
        original = await hosts.start(stores, port=9092)
        if is_backup_of_stopped_cluster:
            await original.stop()
        backup = with_cloned_order(stores)
        if is_backup_of_stopped_cluster:
            original = await hosts.start(stores, port=9092)
        clones = []
        for port in (9092, 9093, 9094):
            await asyncio.sleep(delay_s)
            clones.append(await hosts.start(backup, port=port))

        async def keep_trying(clone) -> None:
            while True:
                assert not await deletes(clone)
                await asyncio.sleep(1)

        attempts = [hosts.tasks.create_task(keep_trying(clone)) for clone in clones]
        await asyncio.sleep(2 * WATCH_S)
        for attempt in attempts:
            attempt.cancel()
        assert not await deletes(original)
        for clone in clones:
            clone.halt()
        await asyncio.sleep(WATCH_S)
        assert await deletes(original)


@on_virtual_time
async def test_clone_at_another_address_does_not_stop_the_deletions_of_the_original() -> None:
    stores = new_stores()
    async with machines() as hosts:
        original = await hosts.start(stores)
        clone = await hosts.start(with_cloned_order(stores, "postgres://clone/production"))
        await asyncio.sleep(WATCH_S)
        assert await deletes(original)
        assert not await deletes(clone)


@pytest.mark.parametrize("is_crash", [False, True])
@on_virtual_time
async def test_restarted_cluster_deletes_at_once_or_after_watching(*, is_crash, caplog) -> None:
    stores, loop = new_stores(), asyncio.get_running_loop()
    async with machines() as hosts:
        broker = await hosts.start(stores)
        broker.halt() if is_crash else await broker.stop()
        brokers = [await hosts.start(stores) for _ in range(2)]
        start_s = loop.time()
        assert all([await deletes(broker) for broker in brokers])
        assert loop.time() - start_s < (WATCH_S if is_crash else 1)
    assert "deletes no blobs" not in caplog.text


@on_virtual_time
async def test_proof_extends_deletion_to_another_name_of_the_order_store() -> None:
    stores = new_stores()
    async with machines() as hosts:
        await hosts.start(stores)
        assert await deletes(await hosts.start(reached_at(stores, order="postgres://pooler/log")))


ORDER_NAMES = [f"postgres://{host}/production" for host in ("db", "pooler", "10.0.0.7")]


@pytest.mark.extended
@pytest.mark.parametrize("gap_s", [0, 0.004, 0.012, 0.03, 0.5, 3])
@pytest.mark.parametrize("recorded", [None, *ORDER_NAMES], ids=["new", "first", "second", "third"])
@on_virtual_time
async def test_brokers_that_start_together_under_three_names_all_delete(gap_s, recorded) -> None:
    stores = new_stores()
    async with machines() as hosts:
        if recorded is not None:
            await (await hosts.start(reached_at(stores, order=recorded))).stop()
        starting = []
        async with asyncio.TaskGroup() as tasks:
            for url in ORDER_NAMES:
                starting.append(tasks.create_task(hosts.start(reached_at(stores, order=url))))
                await asyncio.sleep(gap_s)
        await asyncio.sleep(2 * SILENCE_S)
        brokers = [task.result() for task in starting]
        assert [await deletes(broker) for broker in brokers] == [True] * 3
        for broker in brokers:
            await broker.stop()
        for url in ORDER_NAMES:
            alone = await hosts.start(reached_at(stores, order=url))
            assert await deletes(alone)
            await alone.stop()


@on_virtual_time
async def test_adopted_address_outlasts_a_second_restore() -> None:
    stores = new_stores()
    async with machines() as hosts:
        await (await hosts.start(stores)).stop()
        first, second = (with_cloned_order(stores, "postgres://new/log") for _ in range(2))
        await adopt(first, Random(0))
        assert await deletes(await hosts.start(second))


@on_virtual_time
async def test_brokers_of_a_clone_do_not_vouch_for_each_other() -> None:
    stores = new_stores()
    async with machines() as hosts:
        await hosts.start(stores)
        await asyncio.sleep(LOOK_INTERVAL_S)
        clone = with_cloned_order(stores)
        hosts.brokers[0].halt()
        brokers = [
            await hosts.start(reached_at(clone, order=f"postgres://{host}/clone")) for host in "ab"
        ]
        await asyncio.sleep(WATCH_S)
        assert [await deletes(broker) for broker in brokers] == [False] * 2


@on_virtual_time
async def test_new_address_of_a_database_with_both_stores_is_not_called_a_clone(caplog) -> None:
    stores = new_stores()
    async with machines() as hosts:
        for url in ORDER_NAMES:
            broker = await hosts.start(reached_at(stores, order=url, blobs=url))
            assert await deletes(broker)
            await broker.stop()
    assert "clone" not in caplog.text


@pytest.mark.parametrize("is_clone", [False, True])
@on_virtual_time
async def test_ambiguous_address_of_an_older_version_counts_only_after_a_clean_stop(
    *, is_clone
) -> None:
    stores = new_stores(order="postgres:///log?host=a")
    await claim_store(stores._replace(user=Owner("first", BUCKET_URL, ("/log",))))
    async with machines() as hosts:
        old = await hosts.start(stores, version=BEFORE_0_7)
        other = with_cloned_order(stores, "postgres:///log?host=b") if is_clone else stores
        await old.stop()
        assert await deletes(await hosts.start(other)) != is_clone


@on_virtual_time
async def test_cluster_cannot_delete_blobs_after_losing_ownership_race() -> None:
    stores = new_stores()
    async with machines() as hosts:
        broker = await hosts.start(stores)
        stores.blobs.contents["owner"] = msgspec.json.encode(Owner("second"))
        await asyncio.sleep(OWNER_INTERVAL_S)
        with pytest.raises(AccessDenied, match="belongs to cluster second"):
            await broker.blobs.delete("anything")

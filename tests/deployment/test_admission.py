"""`serve`, `adopt` and `copy` accept the cluster's blob store under any name, and no other."""

import asyncio
from itertools import count
from random import Random

import pytest

from tests.support.cluster.admitted_brokers import (
    BUCKET_URL,
    CURRENT,
    ORDER_URL,
    Bucket,
    machines,
    new_stores,
    reached_at,
    read_only_view,
    with_cloned_order,
    with_copied_bucket,
    write_record,
)
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.admission import Admission
from tidings.deployment.deletion_guard import OWNER_INTERVAL_S
from tidings.deployment.generation import ProofRequest, read_generation, update_generation
from tidings.deployment.ownership import WrongBlobStore, check_store
from tidings.deployment.proof import LEASE_S, REQUEST_LIFETIME_S, SILENCE_S
from tidings.deployment.store_check import adopt, check_source
from tidings.errors import Unavailable
from tidings.ports import RangeIgnored
from tidings.stores.transfer import Transfer, encode_end

ALIAS = "s3a://bucket/log/?endpoint=http://gateway"


def now_s() -> float:
    return asyncio.get_running_loop().time()


async def run_check(command: str, stores, hosts) -> None:
    if command == "serve":
        await hosts.start(stores)
    else:
        await (adopt if command == "adopt" else check_source)(stores, Random(0))


COMMANDS = pytest.mark.parametrize("command", ["serve", "adopt", "copy"])


@pytest.mark.guarantee(name="cloned-stores")
@COMMANDS
@pytest.mark.parametrize("url", ["s3://copy/log", BUCKET_URL], ids=["other URL", "same URL"])
@pytest.mark.parametrize("replication", ["none", "into the copy", "from the copy"])
@on_virtual_time
async def test_copy_of_the_bucket_is_refused_while_brokers_run(command, url, replication) -> None:
    stores = new_stores()
    async with machines() as hosts:
        first = await hosts.start(stores)
        await write_record(stores)
        copy = with_copied_bucket(stores, url)
        stores.blobs.replica = copy.blobs if replication == "into the copy" else None
        copy.blobs.replica = stores.blobs if replication == "from the copy" else None
        before = dict(copy.blobs.contents)
        with pytest.raises(WrongBlobStore, match=f"store {url} is not that of the running brokers"):
            await run_check(command, copy, hosts)
        await asyncio.sleep(10)
        assert copy.blobs.contents == before
        assert first.presence.node_ids == [1]
        assert first.presence.absent_ids == []
        await first.blobs.put("data", b"still a member")


@COMMANDS
@on_virtual_time
async def test_mistyped_empty_path_is_refused_while_brokers_run(command) -> None:
    stores = new_stores()
    async with machines() as hosts:
        await hosts.start(stores)
        typo = reached_at(stores._replace(blobs=Bucket()), blobs="s3://bucket/lgo")
        with pytest.raises(WrongBlobStore, match="s3://bucket/lgo is not that of the running"):
            await run_check(command, typo, hosts)
        assert typo.blobs.contents == {}


@COMMANDS
@on_virtual_time
async def test_other_spelling_is_accepted_even_if_blobs_are_lost(command) -> None:
    stores = new_stores()
    async with machines() as hosts:
        first = await hosts.start(stores)
        await write_record(stores)
        stores.blobs.contents.clear()
        await run_check(command, reached_at(stores, blobs=ALIAS), hosts)
        assert (await read_generation(stores.order)).id == first.admission.generation_id
        await asyncio.sleep(10)
        assert not [name for name in stores.blobs.contents if name.startswith("proof")]


@pytest.mark.parametrize("phase_s", [0.01, 0.3, 0.6, 0.99])
@pytest.mark.parametrize("blobs", [BUCKET_URL, ALIAS, ORDER_URL])
@on_virtual_time
async def test_broker_joins_within_one_and_a_half_seconds(phase_s, blobs) -> None:
    stores = reached_at(new_stores(), blobs=ORDER_URL if blobs == ORDER_URL else BUCKET_URL)
    async with machines() as hosts:
        for size in range(1, 5):
            start_s = now_s()
            await hosts.start(reached_at(stores, blobs=blobs) if size > 1 else stores)
            assert now_s() - start_s < 1.5
            assert {len(broker.presence.node_ids) for broker in hosts.brokers} == {size}
            await asyncio.sleep(5 + phase_s)


@on_virtual_time
async def test_brokers_that_start_together_agree_on_one_generation() -> None:
    stores = new_stores()
    async with machines() as hosts:
        for _ in range(2):
            async with asyncio.TaskGroup() as tasks:
                starting = [tasks.create_task(hosts.start(stores)) for _ in range(8)]
            brokers = [task.result() for task in starting]
            start_s = now_s()
            for broker in brokers:
                await broker.blobs.put("data", b"x")
            assert now_s() - start_s < SILENCE_S
            assert len({broker.admission.generation_id for broker in brokers}) == 1
            for broker in brokers:
                broker.halt()


@on_virtual_time
async def test_only_one_store_survives_if_brokers_start_together_on_two() -> None:
    stores = new_stores()
    async with machines() as hosts:
        await (await hosts.start(stores)).stop()
        refused = []

        async def start(pair) -> None:
            try:
                await hosts.start(pair)
            except WrongBlobStore:
                refused.append(pair)

        async with asyncio.TaskGroup() as tasks:
            for pair in (stores, with_copied_bucket(stores)):
                tasks.create_task(start(pair))
        assert len(refused) == 1


@on_virtual_time
async def test_restart_at_the_same_address_waits_for_nothing() -> None:
    stores = new_stores()
    async with machines() as hosts:
        (await hosts.start(stores, port=9092)).halt()
        start_s = now_s()
        await (await hosts.start(stores, port=9092)).blobs.put("data", b"x")
        assert now_s() - start_s < 0.2


@on_virtual_time
async def test_moved_bucket_is_accepted_and_the_outdated_one_refused() -> None:
    old = new_stores()
    async with machines() as hosts:
        broker = await hosts.start(old)
        incomplete = with_copied_bucket(old)
        await write_record(old)
        await broker.stop()
        with pytest.raises(WrongBlobStore, match="incomplete copy: it lacks blob data/"):
            await hosts.start(incomplete)
        new = with_copied_bucket(old)
        broker = await hosts.start(new)
        await write_record(new)
        await broker.stop()
        with pytest.raises(WrongBlobStore, match="incomplete copy"):
            await hosts.start(old)
        await adopt(old, Random(0))
        await hosts.start(old)


@on_virtual_time
async def test_journal_that_has_moved_can_be_copied_under_another_spelling() -> None:
    stores = new_stores()
    async with machines() as hosts:
        await (await hosts.start(stores)).stop()
    await write_record(stores)
    end = len(await stores.order.read(0, 100))
    await stores.order.append(end, encode_end(Transfer("copy", "elsewhere", b"", is_source=True)))
    await check_source(reached_at(stores, blobs=ALIAS), Random(0))


@pytest.mark.parametrize("is_copy", [False, True])
@on_virtual_time
async def test_paused_broker_stores_blobs_only_after_a_new_proof(*, is_copy) -> None:
    stores = new_stores()
    async with machines() as hosts:
        paused = await hosts.start(stores)
        paused.halt()
        start_s = now_s()
        other = with_copied_bucket(stores) if is_copy else reached_at(stores, blobs=ALIAS)
        successor = await hosts.start(other)
        assert now_s() - start_s > LEASE_S
        if is_copy:
            with pytest.raises(Unavailable, match="not that of the running brokers"):
                await paused.blobs.put("data", b"x")
        else:
            await paused.blobs.put("data", b"x")
        paused.resume()
        await asyncio.sleep(10)
        assert bool(paused.exit_reason) == is_copy
        assert successor.presence.node_ids == ([2] if is_copy else [1, 2])
        await successor.blobs.put("data", b"x")


@on_virtual_time
async def test_broker_that_cannot_write_blobs_starts_and_disturbs_no_other() -> None:
    stores = new_stores()
    async with machines() as hosts:
        first = await hosts.start(stores)
        generation_id = first.admission.generation_id
        read_only = stores._replace(blobs=read_only_view(stores.blobs))
        await hosts.start(read_only)
        await check_source(reached_at(read_only, blobs=ALIAS), Random(0))
        with pytest.raises(Unavailable, match=r"have not confirmed .* access denied"):
            await hosts.start(reached_at(read_only, blobs=ALIAS))
        await asyncio.sleep(100)
        assert first.presence.node_ids == [1]
        assert (await read_generation(stores.order)).id == generation_id


@on_virtual_time
async def test_broker_that_starts_while_puts_are_refused_becomes_a_member_afterwards() -> None:
    stores = new_stores()
    async with machines() as hosts:
        first = await hosts.start(stores)
        stores.blobs.refuses_puts = True
        second = await hosts.start(stores)
        await asyncio.sleep(100)
        stores.blobs.refuses_puts = False
        await second.blobs.put("data", b"x")
        assert second.admission.generation_id == first.admission.generation_id


@on_virtual_time
async def test_check_completes_although_every_third_call_fails() -> None:
    stores, calls = new_stores(), count()

    def failing(call):
        async def fail_sometimes(*arguments):
            if next(calls) % 3 == 0:
                raise Unavailable("slow down")
            return await call(*arguments)

        return fail_sometimes

    async with machines() as hosts:
        first = await hosts.start(stores)
        for store, names in (
            (stores.order, ("read_cell", "swap_cell")),
            (stores.blobs, ("get", "put", "delete")),
        ):
            for name in names:
                setattr(store, name, failing(getattr(store, name)))
        second = Admission(reached_at(stores, blobs=ALIAS), Random(0))
        await second.start()
        assert second.generation_id == first.admission.generation_id


@on_virtual_time
async def test_brokers_continue_after_the_generation_is_rolled_back() -> None:
    stores = new_stores()
    async with machines() as hosts:
        await (await hosts.start(stores)).stop()
        earlier = await read_generation(stores.order)
        brokers = [await hosts.start(stores) for _ in range(3)]
        await update_generation(stores.order, lambda _: earlier)
        await asyncio.sleep(2 * SILENCE_S)
        current = (await read_generation(stores.order)).id
        assert [broker.admission.generation_id for broker in brokers] == [current] * 3


@on_virtual_time
async def test_request_of_a_dead_process_is_removed_with_its_blobs() -> None:
    stores = new_stores()
    async with machines() as hosts:
        await hosts.start(stores)
        request = ProofRequest("dead")
        await stores.blobs.put(request.blobs[0], b"x")
        await update_generation(stores.order, lambda old: old.with_request(request))
        await asyncio.sleep(REQUEST_LIFETIME_S + 5)
        assert (await read_generation(stores.order)).requests == ()
        assert sorted(stores.blobs.contents) == ["in-use", "owner"]


# Expiry rules -----------------------------------------------------------------------------------


@pytest.mark.parametrize("record_count", [0, 1])
@on_virtual_time
async def test_intact_cluster_starts_after_its_owner_has_expired(record_count) -> None:
    stores = new_stores()
    async with machines() as hosts:
        broker = await hosts.start(stores)
        owner = stores.blobs.contents["owner"]
        for _ in range(record_count):
            await write_record(stores)
        stores.blobs.expire_admission_blobs()
        await asyncio.sleep(OWNER_INTERVAL_S + 5)
        assert stores.blobs.contents["owner"] == owner
        await broker.stop()
        del stores.blobs.contents["owner"]
        await check_store(stores)
        await (await hosts.start(stores)).blobs.delete("garbage")
        assert stores.blobs.contents["owner"] == owner


@on_virtual_time
async def test_emptied_bucket_is_refused_until_adopted() -> None:
    stores = new_stores()
    async with machines() as hosts:
        await (await hosts.start(stores)).stop()
        await write_record(stores)
        stores.blobs.contents.clear()
        with pytest.raises(WrongBlobStore, match="belongs to no cluster, and it lacks blob data/"):
            await hosts.start(stores)
        await adopt(stores, Random(0))
        await hosts.start(stores)


# Adoption ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("has_own_bucket", [False, True])
@on_virtual_time
async def test_adopt_takes_unknown_blobs_only_by_force_and_can_be_undone(*, has_own_bucket) -> None:
    production, staging = new_stores(), new_stores("second", "postgres://db/staging")
    async with machines() as hosts:
        await (await hosts.start(production)).stop()
        await write_record(production)
        if has_own_bucket:
            staging = reached_at(staging, order="postgres://db/staging", blobs="s3://staging/log")
            await (await hosts.start(staging)).stop()
            await write_record(staging)
        production.blobs.expire_admission_blobs()
        mistaken = reached_at(staging._replace(blobs=production.blobs))
        with pytest.raises(WrongBlobStore, match="may belong to another cluster"):
            await adopt(mistaken, Random(0))
        assert "owner" not in production.blobs.contents

        await adopt(mistaken, Random(0), is_forced=True)
        with pytest.raises(WrongBlobStore, match="belongs to cluster second"):
            await adopt(production, Random(0))
        await adopt(production, Random(0), is_forced=True)
        await hosts.start(production)
        with pytest.raises(WrongBlobStore, match="belongs to cluster first"):
            await adopt(mistaken, Random(0), is_forced=True)


@on_virtual_time
async def test_adopt_refuses_an_empty_path_beside_brokers_that_do_not_respond() -> None:
    stores = new_stores()
    await write_record(stores)
    async with machines() as hosts:
        await hosts.start(stores, version=CURRENT)
        with pytest.raises(WrongBlobStore, match="does not seem to be their blob store"):
            await adopt(stores._replace(blobs=Bucket()), Random(0))
        await adopt(stores, Random(0))


# Clones of the order store ----------------------------------------------------------------------


@pytest.mark.guarantee(name="cloned-stores")
@on_virtual_time
async def test_clone_lists_none_of_the_copied_registrations() -> None:
    stores = new_stores()
    async with machines() as hosts:
        originals = [await hosts.start(stores) for _ in range(2)]
        clone = await hosts.start(with_cloned_order(stores))
        listener = clone.presence.own.every_listener[0]
        for _ in range(100):
            assert [broker.node_id for broker in clone.presence.live(listener)] == [3]
            assert clone.presence.absent(listener) == []
            await asyncio.sleep(0.1)
        first, second = (broker.presence for broker in originals)
        assert await first.is_peer(2, second.own.incarnation)
        for incarnation in (clone.presence.own.incarnation, ""):
            assert not await first.is_peer(2, incarnation)
            assert not await first.is_peer(3, incarnation)


def fail_ranged_reads(stores, error) -> None:
    async def get_range(*_):
        if error is None:
            await asyncio.Event().wait()
        raise error

    stores.blobs.get_range = get_range


@on_virtual_time
async def test_blob_store_that_ignores_ranges_is_refused_at_the_start() -> None:
    fail_ranged_reads(stores := new_stores(), RangeIgnored("no ranges"))
    for _ in range(2):
        with pytest.raises(WrongBlobStore, match="no ranges"):
            await Admission(stores, Random(0)).start()


@pytest.mark.parametrize("error", [Unavailable("down"), None], ids=["refused", "hung"])
@pytest.mark.parametrize("ignores_ranges", [False, True])
@on_virtual_time
async def test_ranges_are_checked_once_an_outage_has_ended(error, ignores_ranges) -> None:
    fail_ranged_reads(stores := new_stores(), error)
    async with machines() as hosts:
        broker = await hosts.start(stores)
        await asyncio.sleep(60)
        assert not broker.exit_reason
        del stores.blobs.get_range
        if ignores_ranges:
            fail_ranged_reads(stores, RangeIgnored("no ranges"))
        await asyncio.sleep(60)
        assert ("no ranges" in broker.exit_reason) == ignores_ranges

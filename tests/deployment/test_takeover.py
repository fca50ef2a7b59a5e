"""A broker at a new address of the blob store, beside brokers that have lost the old one."""

import asyncio
from contextlib import suppress
from random import Random

import pytest

from tests.support.cluster.admitted_brokers import (
    BUCKET_URL,
    HostName,
    machines,
    new_stores,
    reached_at,
    with_copied_bucket,
    write_record,
)
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.generation import read_generation
from tidings.deployment.ownership import WrongBlobStore, check_store
from tidings.deployment.proof import SILENCE_S, UNANSWERED_S
from tidings.deployment.store_check import adopt, check_source
from tidings.errors import Unavailable

NEW_NAME = f"{BUCKET_URL}?endpoint=http://renamed"


def now_s() -> float:
    return asyncio.get_running_loop().time()


async def start_cluster(hosts):
    """Start two brokers, store a record, and return the stores and the brokers' host name."""
    stores = new_stores()
    name = HostName(stores.blobs)
    for _ in range(2):
        await hosts.start(stores._replace(blobs=name))
    await write_record(stores)
    return stores, name


@pytest.mark.parametrize("surge", [1, 2])
@on_virtual_time
async def test_rolling_update_replaces_brokers_whose_host_name_is_dead(surge) -> None:
    async with machines() as hosts:
        stores, name = await start_cluster(hosts)
        old, renamed = list(hosts.brokers), reached_at(stores, blobs=NEW_NAME)
        name.is_dead, start_s = True, now_s()
        async with asyncio.TaskGroup() as tasks:
            for _ in range(surge):
                tasks.create_task(hosts.start(renamed))
        assert UNANSWERED_S + SILENCE_S <= now_s() - start_s < 30
        await old[0].stop()
        start_s = now_s()
        await hosts.start(renamed)
        assert now_s() - start_s < 2
        await old[1].stop()
        for broker in hosts.brokers[2:]:
            await broker.blobs.put("data", b"x")
            await broker.blobs.delete("data")


@pytest.mark.parametrize("is_empty", [False, True], ids=["stale copy", "mistyped path"])
@on_virtual_time
async def test_wrong_store_is_refused_during_an_outage_and_fences_nobody(*, is_empty) -> None:
    async with machines() as hosts:
        stores, name = await start_cluster(hosts)
        copy = with_copied_bucket(stores)
        if is_empty:
            copy.blobs.contents.clear()
        await write_record(stores)
        generation_id = (await read_generation(stores.order)).id
        name.is_dead = True
        with pytest.raises(WrongBlobStore, match="it lacks blob data/"):
            await hosts.start(copy)
        assert (await read_generation(stores.order)).id == generation_id


@pytest.mark.parametrize("is_copy", [False, True])
@on_virtual_time
async def test_old_name_comes_back_and_its_brokers_need_a_proof(*, is_copy) -> None:
    async with machines() as hosts:
        stores, name = await start_cluster(hosts)
        old = list(hosts.brokers)
        name.is_dead = True
        other = with_copied_bucket(stores) if is_copy else reached_at(stores, blobs=NEW_NAME)
        successor = await hosts.start(other)
        name.is_dead = False
        for broker in old:
            if is_copy:
                with pytest.raises(Unavailable):
                    await broker.blobs.put("data", b"x")
            else:
                await broker.blobs.put("data", b"x")
        await asyncio.sleep(10)
        refused = ["is not that of the running brokers" in broker.exit_reason for broker in old]
        assert refused == [is_copy] * 2
        await successor.blobs.put("data", b"x")


@pytest.mark.extended
@pytest.mark.parametrize("url", ["s3://copy/log", BUCKET_URL], ids=["other URL", "same URL"])
@pytest.mark.parametrize("outage_s", [15, 19.6, 20.1, 20.6, 21.5, 22.8, 23.9, 24.3, 26])
@on_virtual_time
async def test_upload_at_any_moment_is_never_left_behind(outage_s, url) -> None:
    """The copy is complete when the outage begins, and the old brokers upload when it ends."""
    async with machines() as hosts:
        stores, name = await start_cluster(hosts)
        copy, name.is_dead = with_copied_bucket(stores, url), True

        async def upload_after_outage() -> None:
            await asyncio.sleep(outage_s)
            name.is_dead = False
            with suppress(Unavailable):
                await hosts.brokers[0].blobs.put("upload", b"x")
                await write_record(stores)

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(upload_after_outage())
            with suppress(WrongBlobStore):
                await hosts.start(copy)
        await asyncio.sleep(60)
        uploading = []
        for broker in hosts.brokers:
            with suppress(Unavailable):
                await broker.blobs.put("data", b"x")
                uploading.append(broker.stores.blobs)
        assert uploading in ([name, name], [copy.blobs])
        # No generation has used this address, so the newest blobs are looked up.
        await check_store(reached_at(stores._replace(blobs=uploading[0]), blobs=NEW_NAME))


@on_virtual_time
async def test_fenced_brokers_resume_if_their_successor_dies() -> None:
    async with machines() as hosts:
        stores, name = await start_cluster(hosts)
        name.is_dead = True
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(UNANSWERED_S + SILENCE_S / 2):
                await hosts.start(with_copied_bucket(stores))
        assert (await read_generation(stores.order)).blob_addresses == ()
        name.is_dead = False
        for broker in hosts.brokers[:2]:
            await broker.blobs.put("data", b"x")


@pytest.mark.parametrize("command", [adopt, check_source])
@on_virtual_time
async def test_commands_fence_nobody(command) -> None:
    async with machines() as hosts:
        stores, name = await start_cluster(hosts)
        before, name.is_dead = await read_generation(stores.order), True
        with pytest.raises(Unavailable, match=r"have not confirmed .* they do not respond"):
            await command(with_copied_bucket(stores), Random(0))
        assert await read_generation(stores.order) == before

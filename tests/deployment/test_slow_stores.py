"""Admission while a store is slow: proofs finish, nobody is fenced, and the lease still holds."""

import asyncio
from random import Random

import pytest

from tests.support.cluster.admitted_brokers import (
    BUCKET_URL,
    HostName,
    machines,
    new_stores,
    reached_at,
    with_copied_bucket,
)
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.generation import read_generation
from tidings.deployment.ownership import WrongBlobStore
from tidings.deployment.proof import LEASE_S, RESPONSE_TIMEOUT_S, UNANSWERED_S
from tidings.deployment.store_check import check_source
from tidings.errors import Unavailable

ALIAS = f"{BUCKET_URL}?endpoint=http://gateway"


class Delay:
    """Delays the responses of some methods of a store, for all its clients."""

    def __init__(self, store, names=("get", "put", "delete"), *, delay_s: float) -> None:
        self.delay_s = delay_s
        for name in names:
            setattr(store, name, self._delayed(getattr(store, name)))

    def _delayed(self, call):
        async def call_and_wait(*arguments):
            result = await call(*arguments)
            await asyncio.sleep(self.delay_s)
            return result

        return call_and_wait


def proof_blobs(stores) -> list[str]:
    return [name for name in stores.blobs.contents if name.startswith("proof")]


@pytest.mark.parametrize("delay_s", [6.0, RESPONSE_TIMEOUT_S - 0.5])
@pytest.mark.parametrize("url", [BUCKET_URL, ALIAS])
@on_virtual_time
async def test_brokers_join_the_running_generation_on_a_slow_blob_store(url, delay_s) -> None:
    stores = new_stores()
    async with machines() as hosts:
        first = await hosts.start(stores)
        generation_id = first.admission.generation_id
        Delay(stores.blobs, delay_s=delay_s)
        async with asyncio.TaskGroup() as tasks:
            for _ in range(2):
                tasks.create_task(hosts.start(reached_at(stores, blobs=url)))
                await asyncio.sleep(delay_s / 2)
        for _ in range(12):
            await first.blobs.put("data", b"x")
        assert [broker.admission.generation_id for broker in hosts.brokers] == [generation_id] * 3
        assert first.presence.node_ids == [1, 2, 3]
        assert not [name for name in proof_blobs(stores) if name.endswith("response")]


@on_virtual_time
async def test_copy_of_a_slow_bucket_is_refused() -> None:
    stores = new_stores()
    async with machines() as hosts:
        await hosts.start(stores)
        copy = with_copied_bucket(stores)
        for bucket in (stores.blobs, copy.blobs):
            Delay(bucket, delay_s=6.0)
        with pytest.raises(WrongBlobStore, match="is not that of the running brokers"):
            await hosts.start(copy)
        assert proof_blobs(copy) == []


@pytest.mark.parametrize("slow_from_s", [0.0, 1.0])
@pytest.mark.parametrize("slow_calls", [("get",), ("put",)])
@on_virtual_time
async def test_silent_members_are_fenced_only_once_the_store_is_quick(
    slow_calls, slow_from_s
) -> None:
    """Members of version 0.3.0 are silent for as long as the blob store is slow."""
    stores = new_stores()
    name = HostName(stores.blobs)
    async with machines() as hosts:
        first = await hosts.start(stores._replace(blobs=name))
        generation_id, name.is_dead = first.admission.generation_id, True
        delay = Delay(stores.blobs, slow_calls, delay_s=0.0 if slow_from_s else 6.0)
        asyncio.get_running_loop().call_later(slow_from_s, setattr, delay, "delay_s", 6.0)
        second = await hosts.start(stores)
        await asyncio.sleep(10 * UNANSWERED_S)
        assert (await read_generation(stores.order)).id == generation_id
        delay.delay_s = 0.0
        await asyncio.sleep(4 * UNANSWERED_S)
        assert second.admission.generation_id not in ("", generation_id)


@on_virtual_time
async def test_command_reports_silent_members_on_a_slow_store() -> None:
    stores = new_stores()
    name = HostName(stores.blobs)
    async with machines() as hosts:
        await hosts.start(stores._replace(blobs=name))
        name.is_dead = True
        Delay(stores.blobs, delay_s=6.0)
        with pytest.raises(Unavailable, match="Is it too slow for them"):
            await check_source(reached_at(stores, blobs=ALIAS), Random(0))
        assert proof_blobs(stores) == []


@pytest.mark.parametrize("delay_s", [LEASE_S - 0.5, LEASE_S + 0.5])
@pytest.mark.parametrize("call", ["put", "delete"])
@on_virtual_time
async def test_read_that_outlives_the_lease_allows_no_put_or_deletion(call, delay_s) -> None:
    stores = new_stores()
    async with machines() as hosts:
        broker = await hosts.start(stores)
        Delay(stores.order, ("read_cell",), delay_s=delay_s)
        await asyncio.sleep(2 * LEASE_S)
        request = broker.blobs.put("data", b"x") if call == "put" else broker.blobs.delete("data")
        if delay_s < LEASE_S:
            await request
        else:
            with pytest.raises(Unavailable, match="does not respond within the lease"):
                await request


# Standby ----------------------------------------------------------------------------------------


@on_virtual_time
async def test_starting_broker_is_on_standby_until_it_may_upload() -> None:
    stores = new_stores()
    async with machines() as hosts:
        first = await hosts.start(stores)
        stores.blobs.refuses_puts = True
        second = await hosts.start(stores)
        await asyncio.sleep(100)
        assert first.presence.node_ids == second.presence.node_ids == [1]
        assert second.presence.may_count_as_dead
        assert not first.presence.may_count_as_dead
        stores.blobs.refuses_puts = False
        await asyncio.sleep(10)
        assert first.presence.node_ids == second.presence.node_ids == [1, 2]
        assert not second.presence.may_count_as_dead


@on_virtual_time
async def test_brokers_on_standby_serve_once_no_other_broker_can_upload() -> None:
    stores = new_stores()
    async with machines() as hosts:
        first = await hosts.start(stores)
        stores.blobs.refuses_puts = True
        waiting = [await hosts.start(stores) for _ in range(2)]
        first.halt()
        await asyncio.sleep(15)
        assert [broker.presence.node_ids for broker in waiting] == [[2, 3]] * 2
        assert not any(broker.presence.may_count_as_dead for broker in waiting)

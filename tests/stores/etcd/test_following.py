"""Following the journal with an etcd watch, including under faults."""

import asyncio
from collections.abc import Iterator

import pytest

from tests.support.servers import databases
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.real_loop import run_real
from tests.support.stores.remote_stores import (
    NotificationRecorder,
    append_with_retries,
    etcd_stores,
    etcd_url,
    hang_member,
)
from tests.support.sweeps import IS_SWEEPING
from tidings.stores.etcd import EtcdOrderStore
from tidings.stores.etcd.messages import RANGE, RangeResponse, _number, range_request
from tidings.stores.etcd.watcher import Follower
from tidings.types import Slot

pytestmark = [pytest.mark.extended, pytest.mark.real]


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """The URL of an etcd server without faults."""
    with start_or_skip(databases.etcd) as server:
        yield f"etcd://{server.address}"


@pytest.fixture(scope="module")
def restartable_server() -> Iterator[databases.Server]:
    """An etcd server that tests may kill and restart."""
    with start_or_skip(databases.etcd) as server:
        yield server


@pytest.fixture(scope="module")
def cluster() -> Iterator[list[databases.Server]]:
    """An etcd cluster of three members."""
    with start_or_skip(lambda: databases.etcd_cluster(3, is_current=IS_SWEEPING)) as members:
        yield members


def test_follower_receives_the_latest_slot_and_new_entries(url: str) -> None:
    async def main() -> None:
        async with etcd_stores(url, 2) as (writer, reader):
            for slot in range(3):
                await writer.append(Slot(slot), b"x")
            listener = NotificationRecorder()
            async with asyncio.TaskGroup() as tasks:
                following = tasks.create_task(reader.follow(listener))
                await listener.wait_for(2)
                for slot in (3, 4):
                    await writer.append(Slot(slot), b"%d" % slot)
                    await listener.wait_for(slot)
                await writer.trim(Slot(2))
                following.cancel()
            assert listener.slots == [2, 3, 4]
            assert listener.entries == [None, b"3", b"4"]

    run_real(main())


def test_follower_misses_no_slot_after_a_server_restart(
    restartable_server: databases.Server,
) -> None:
    async def main() -> None:
        async with etcd_stores(f"etcd://{restartable_server.address}", 2) as (writer, reader):
            await writer.append(Slot(0), b"x")
            listener = NotificationRecorder()
            async with asyncio.TaskGroup() as tasks:
                following = tasks.create_task(reader.follow(listener))
                await listener.wait_for(0)
                restartable_server.kill()
                restartable_server.start()
                for slot in (1, 2):
                    await append_with_retries(writer, slot)
                    await listener.wait_for(slot)
                following.cancel()

    run_real(main())


def test_follower_resumes_at_the_last_slot_after_a_compaction(url: str) -> None:
    async def main() -> None:
        async with etcd_stores(url, 2) as (writer, reader):
            listener = NotificationRecorder()
            follower = Follower(reader._client, reader._slots, listener)
            await writer.append(Slot(0), b"x")
            async with asyncio.TaskGroup() as tasks:
                following = tasks.create_task(follower.run())
                await listener.wait_for(0)
                following.cancel()
            for slot in range(1, 6):
                await writer.append(Slot(slot), b"x")
            await compact(writer)
            async with asyncio.TaskGroup() as tasks:
                following = tasks.create_task(follower.run())
                await listener.wait_for(5)
                await writer.append(Slot(6), b"6")
                await listener.wait_for(6)
                following.cancel()
            assert listener.slots == [0, 5, 6]

    run_real(main())


@pytest.mark.parametrize("index", range(3))
def test_follower_switches_member_when_a_call_times_out(
    index: int, cluster: list[databases.Server]
) -> None:
    async def main() -> None:
        async with (
            etcd_stores(etcd_url(cluster), 1) as (writer,),
            etcd_stores(etcd_url(cluster), 1) as (reader,),
        ):
            reader._slots = writer._slots
            writer._client._members.move_to((index + 1) % 3)
            reader._client._members.move_to(index)
            await append_with_retries(writer, 0)
            listener = NotificationRecorder()
            # Disable the follower's own health check, so that only a call can detect the hang.
            follower = Follower(reader._client, reader._slots, listener, check_s=3600)
            async with asyncio.TaskGroup() as tasks:
                following = tasks.create_task(follower.run())
                await listener.wait_for(0)
                assert reader._client._members.current == index
                hang_member(reader, cluster, index)
                try:
                    await reader.read_cell("any")
                    for slot in (1, 2):
                        await append_with_retries(writer, slot)
                        await listener.wait_for(slot)
                finally:
                    cluster[index].resume()
                following.cancel()

    run_real(main())


def test_follower_detects_hung_member_by_health_check(
    cluster: list[databases.Server],
) -> None:
    async def main() -> None:
        async with (
            etcd_stores(etcd_url(cluster), 1) as (writer,),
            etcd_stores(etcd_url(cluster), 1) as (reader,),
        ):
            reader._slots = writer._slots
            writer._client._members.move_to(1)
            await append_with_retries(writer, 0)
            listener = NotificationRecorder()
            follower = Follower(reader._client, reader._slots, listener, check_s=0.1)
            async with asyncio.TaskGroup() as tasks:
                following = tasks.create_task(follower.run())
                await listener.wait_for(0)
                hang_member(reader, cluster, 0)
                try:
                    for slot in (1, 2):
                        await append_with_retries(writer, slot)
                        await listener.wait_for(slot)
                finally:
                    cluster[0].resume()
                following.cancel()

    run_real(main())


async def compact(store: EtcdOrderStore) -> None:
    """Compact etcd's history up to the current revision."""
    response = await store._client.call(RANGE, range_request(b"x"))
    revision = RangeResponse.decode(response).revision
    await store._client.call("/etcdserverpb.KV/Compact", _number(1, revision) + _number(2, 1))

"""Failover between etcd members that are dead or hung, and the resulting errors.

The deadlines are long, so a call that waits for a failed member fails the test.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager

import pytest

from tests.support.servers import databases
from tests.support.servers.relay import Relay
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.real_loop import run_real
from tests.support.stores.remote_stores import (
    LONG_TIMEOUT_S,
    append_until_settled,
    append_with_retries,
    etcd_stores,
    etcd_url,
    fill_first,
    hang_member,
    new_journal,
    with_retries,
)
from tests.support.sweeps import IS_SWEEPING
from tidings.errors import Indeterminate, Unavailable
from tidings.ports import Appended, Occupied, Unsettled
from tidings.stores.etcd import EtcdAddress, EtcdOrderStore, open_etcd
from tidings.stores.etcd.channels import CHANNEL_OPTIONS
from tidings.stores.etcd.client import ROUNDS, EtcdClient
from tidings.types import Slot

pytestmark = [pytest.mark.extended, pytest.mark.real]


class RecordingClient(EtcdClient):
    """A client that records the member of each request."""

    def __init__(self, address: EtcdAddress, *, timeout_s: float = LONG_TIMEOUT_S) -> None:
        super().__init__(address, timeout_s=timeout_s)
        self.called: list[int] = []

    async def _send_once(self, index: int, method: str, request: bytes) -> bytes:
        self.called.append(index)
        return await super()._send_once(index, method, request)

    def pop_calls(self) -> list[int]:
        """Return the members called so far, and clear the list."""
        called, self.called = self.called, []
        return called


@pytest.fixture(scope="module")
def cluster() -> Iterator[list[databases.Server]]:
    """An etcd cluster of three members."""
    with start_or_skip(lambda: databases.etcd_cluster(3, is_current=IS_SWEEPING)) as members:
        yield members


@asynccontextmanager
async def open_store(
    cluster: Sequence[databases.Server], *, first: int = 0, timeout_s: float = LONG_TIMEOUT_S
) -> AsyncIterator[tuple[EtcdOrderStore, RecordingClient]]:
    """Open a store whose journal has one slot, connected to the member at index `first`."""
    client = RecordingClient(EtcdAddress.parse(etcd_url(cluster)), timeout_s=timeout_s)
    store = EtcdOrderStore(client, new_journal())
    try:
        await with_retries(store.prepare)
        assert await append_until_settled(store, Slot(0), b"a") in (Appended(), Occupied(b"a"))
        # Repeat if the client has moved away from a briefly slow member.
        while client.pop_calls()[-1:] != [first]:
            client._members.note_response(first, 0)
            client._members.move_to(first)
            await with_retries(lambda: store.read_cell("any"))
        yield store, client
    finally:
        await client.close()


@pytest.mark.parametrize("index", range(3))
def test_client_fails_over_from_killed_member(index: int, cluster: list[databases.Server]) -> None:
    async def main() -> None:
        async with open_store(cluster, first=index) as (store, client):
            cluster[index].kill()
            try:
                await wait_for_leader(store)
                assert client._members.current != index
                client.pop_calls()
                assert await append_until_settled(store, Slot(1), b"b") in (
                    Appended(),
                    Occupied(b"b"),
                )
                assert await store.read(Slot(0), 9) == [b"a", b"b"]
                assert index not in client.pop_calls()
            finally:
                cluster[index].begin_start()
                cluster[index].await_ready()

    run_real(main())


async def wait_for_leader(store: EtcdOrderStore) -> None:
    while True:
        try:
            await store.read_cell("any")
        except Unavailable:
            await asyncio.sleep(0.01)
        else:
            return


@pytest.mark.parametrize("index", range(3))
def test_hung_member_is_called_once_and_then_avoided(
    index: int, cluster: list[databases.Server]
) -> None:
    async def main() -> None:
        async with open_store(cluster, first=index) as (store, client):
            hang_member(store, cluster, index)
            try:
                assert await store.read(Slot(0), 9) == [b"a"]
                called = client.pop_calls()
                assert called[0] == index
                assert called[1] != index
                assert client._members.current != index
                assert await append_until_settled(store, Slot(1), b"b") in (
                    Appended(),
                    Occupied(b"b"),
                )
                assert client.pop_calls()[0] != index
            finally:
                cluster[index].resume()

    run_real(main())


@pytest.mark.parametrize("index", range(3))
def test_append_to_a_hung_member_is_indeterminate_and_sent_once(
    index: int, cluster: list[databases.Server]
) -> None:
    async def main() -> None:
        async with open_store(cluster, first=index) as (store, client):
            hang_member(store, cluster, index)
            try:
                assert isinstance(await store.append(Slot(1), b"b"), Unsettled)
                assert client.pop_calls() == [index]
                client._members.note_response(index, 0)
                client._members.move_to(index)
                with pytest.raises(Indeterminate):
                    await store.swap_cell("any", None, b"x")
                assert client.pop_calls() == [index]
                assert await append_until_settled(store, Slot(1), b"b") in (
                    Appended(),
                    Occupied(b"b"),
                )
                assert client.pop_calls()[0] != index
            finally:
                cluster[index].resume()
                del client._members.timeout_s
            # The resumed member processes the delayed request, which must have no effect.
            assert await store.append(Slot(1), b"c") == Occupied(b"b")
            assert await store.append(Slot(2), b"d") == Appended()
            assert await store.read(Slot(0), 9) == [b"a", b"b", b"d"]

    run_real(main())


def test_quorum_loss_fails_reads_and_leaves_appends_unsettled(
    cluster: list[databases.Server],
) -> None:
    async def main() -> None:
        async with open_store(cluster, first=1, timeout_s=2.0) as (store, client):
            cluster[0].kill()
            cluster[1].pause()
            try:
                # The third member has no quorum.
                with pytest.raises(Unavailable):
                    await store.read(Slot(0), 9)
                called = client.pop_calls()
                assert called[:2] == [1, 2]
                assert set(called) == {1, 2}
                assert len(called) <= ROUNDS * len(cluster)
                outcome = await store.append(Slot(1), b"b")
                assert isinstance(outcome, Unsettled)
                assert len(client.pop_calls()) == 1
            finally:
                cluster[1].resume()
                cluster[0].begin_start()
                cluster[0].await_ready()
            await wait_for_leader(store)
            assert await append_until_settled(store, Slot(1), b"b") in (Appended(), Occupied(b"b"))
            assert await store.read(Slot(0), 9) == [b"a", b"b"]

    run_real(main())


def test_member_that_hangs_during_handshake_is_skipped(
    cluster: list[databases.Server],
) -> None:
    async def main() -> None:
        client = RecordingClient(EtcdAddress.parse(etcd_url(cluster)))
        store = EtcdOrderStore(client, new_journal())
        hang_member(store, cluster, 0)
        try:
            # The paused member never completes the handshake, so no request reaches it.
            await store.prepare()
            assert await append_until_settled(store, Slot(0), b"a") in (Appended(), Occupied(b"a"))
            assert 0 not in client.pop_calls()
            await client.close()
        finally:
            cluster[0].resume()

    run_real(main())


def test_silently_lost_connection_to_the_only_address_is_replaced(
    cluster: list[databases.Server], monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("grpc.keepalive_timeout_ms", "grpc.http2.ping_timeout_ms"):
        monkeypatch.setitem(CHANNEL_OPTIONS, name, CHANNEL_OPTIONS[name] // 5)

    async def main() -> None:
        async with (
            Relay(cluster[0].address).listening() as balancer,
            etcd_stores(f"etcd://{balancer.address}", 1, timeout_s=2.0) as (store,),
        ):
            await fill_first(store)
            balancer.lose_connections()
            assert await append_with_retries(store, 1) in (Appended(), Occupied(b"1"))

    run_real(main())


def test_store_opens_although_a_round_trip_outlasts_the_first_timeouts() -> None:
    async def main() -> None:
        async with Relay(server.address, round_trip_s=1.5).listening() as network:
            url = f"etcd://{network.address},{network.address},{network.address}"
            async with open_etcd(url, new_journal()) as store:
                assert await with_retries(lambda: store.read_cell("cell")) is None

    with start_or_skip(lambda: databases.etcd_cluster(1)) as (server,):
        run_real(main())

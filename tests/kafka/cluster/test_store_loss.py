"""What clients and operators see of a broker whose order store is lost or slow."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.cluster.started_brokers import Cluster, Failing, run
from tests.support.kafka.connection_harness import frame
from tests.support.kafka.produce_requests import produce_frame
from tests.support.stores.scripted import ScriptedOrder
from tidings.kafka.cluster.settings import PresenceSettings
from tidings.kafka.metrics.service import SLOW_STORE_S, readiness, serving_status
from tidings.simulator.brokers.process import SimulatedProcess
from tidings.types import TopicPartition

SESSION_S = PresenceSettings().session_s


class Client(asyncio.Protocol):
    """Records what happens on one connection."""

    received = b""
    is_closed = False

    def data_received(self, data: bytes) -> None:
        self.received += data

    def connection_lost(self, _error) -> None:
        self.is_closed = True


async def send(host: str, request: bytes) -> Client:
    async def connect() -> Client:
        transport, client = await loop.create_connection(Client, host, 9092)
        transport.write(request)
        return client

    loop = asyncio.get_running_loop()
    return await loop.create_task(connect(), context=SimulatedProcess("client").context)


async def gets_metadata(host: str) -> bool:
    client = await send(host, frame("metadata", 4, topics=[]))
    await asyncio.sleep(3)
    return bool(client.received)


@asynccontextmanager
async def broker_on(cluster: Cluster, host: str):
    """Yield a broker, and its own path to the order store."""
    link = ScriptedOrder(cluster.stores["order"])
    async with cluster.broker(host, order=Failing(link, -1, "")) as serving:
        yield serving, link


@pytest.mark.parametrize("lost_index", [0, 1], ids=["dialing", "accepting"])
def test_broker_that_alone_loses_the_store_sends_its_clients_away(lost_index, monkeypatch) -> None:
    async def main() -> None:
        cluster, hosts = Cluster(monkeypatch), ("one", "two")
        async with broker_on(cluster, "one") as one, broker_on(cluster, "two") as two:
            host, links = hosts[lost_index], (one[1], two[1])
            idle = await send(host, b"")
            own_outage = links[lost_index].refuse("*")
            await asyncio.sleep(SESSION_S + 3)
            assert idle.is_closed
            assert await gets_metadata(hosts[1 - lost_index])
            for _ in range(30):  # for longer than its registration stays
                assert not await gets_metadata(host)

            other_outage = links[1 - lost_index].refuse("*")
            await asyncio.sleep(SESSION_S + 1)
            assert await gets_metadata(host)

            other_outage.is_active = False
            await asyncio.sleep(3)
            assert not await gets_metadata(host)

            own_outage.is_active = False
            await asyncio.sleep(3)
            assert await gets_metadata(host)
            assert one[0].broker.brokers.node_ids == two[0].broker.brokers.node_ids == [1, 2]

    run(main())


@pytest.mark.parametrize("silence_s", [0, 2 * SESSION_S], ids=["at once", "after an outage"])
def test_dropped_broker_keeps_clients_away_after_its_peer_restarts(silence_s, monkeypatch) -> None:
    async def main() -> None:
        cluster = Cluster(monkeypatch)
        async with broker_on(cluster, "one") as (lost, link):
            async with broker_on(cluster, "two") as (_, peer_link):
                outage = link.refuse("*")
                await asyncio.sleep(SESSION_S + 3)
                peer_outage = peer_link.refuse("*")
                await asyncio.sleep(silence_s)
                assert serving_status(lost.broker).status == (200 if silence_s else 503)
                peer_outage.is_active = False
            async with broker_on(cluster, "two"):
                for _ in range(30):
                    assert not await gets_metadata("one")
                    assert serving_status(lost.broker).status == 503
                outage.is_active = False
                await asyncio.sleep(10)
                assert await gets_metadata("one")
                assert serving_status(lost.broker).status == 200
                assert lost.broker.brokers.node_ids == [1, 2]

    run(main())


def test_requests_without_acks_keep_their_order_while_the_broker_catches_up(monkeypatch) -> None:
    def request(value: bytes) -> bytes:
        data = produce_frame(9, [("new", [(0, batch_of([SampleRecord(value=value)]))])], acks=0)
        return len(data).to_bytes(4) + data

    async def main() -> None:
        async with broker_on(Cluster(monkeypatch), "one") as (serving, _):
            log = serving.broker.log
            monkeypatch.setattr(type(serving.broker), "catch_up", lambda _: asyncio.sleep(1))
            await send("one", request(b"1") + request(b"2"))
            await asyncio.sleep(0.2)
            await log.create_topic("new", 1)
            await send("one", request(b"3"))
            await asyncio.sleep(3)
            batches = await log.fetch(TopicPartition("new", 0), 0, 10_000)
            assert bytes(batch.data[-2] for batch in batches) == b"123"

    run(main())


@pytest.mark.parametrize(("linger_ms", "appends"), [(None, 100), (20, 25)])
def test_journal_linger_combines_appends(linger_ms, appends, monkeypatch) -> None:
    async def main() -> None:
        options = {"journal_linger_ms": linger_ms}
        async with Cluster(monkeypatch).broker("one", options) as serving:
            log = serving.broker.log
            first_slot = log.state.next_slot
            async with asyncio.TaskGroup() as tasks:
                for number in range(100):
                    tasks.create_task(log.create_topic(f"topic-{number}", 1))
                    await asyncio.sleep(0.005)
            assert log.state.next_slot - first_slot == pytest.approx(appends, abs=2)

    run(main())


@pytest.mark.parametrize("round_trip_s", [1.0, 1.5, 3.0])
def test_broker_is_ready_on_a_slow_store_until_it_hangs(round_trip_s, monkeypatch) -> None:
    async def main() -> None:
        async with broker_on(Cluster(monkeypatch), "one") as (serving, link):

            async def status() -> int:
                return (await readiness(serving.broker, presence=serving.around.known)).status

            link.delay("*", round_trip_s)
            assert {await status() for _ in range(30)} == {200}
            link.hang("*")
            await asyncio.sleep(round_trip_s + SLOW_STORE_S)
            assert await status() == 503

    run(main())


@pytest.mark.parametrize("round_trip_s", [0.4, 1.0])
def test_stopping_broker_finishes_its_writes_on_a_slow_store(round_trip_s, monkeypatch) -> None:
    request = produce_frame(9, [("one", [(0, batch_of([SampleRecord(value=b"x")]))])])

    async def main() -> None:
        async with broker_on(Cluster(monkeypatch), "one") as (_, link):
            link.delay("*", round_trip_s)
            await asyncio.sleep(10)
            link.delay("append", 4 * round_trip_s)  # It loses several races.
            client = await send("one", len(request).to_bytes(4) + request)
            await asyncio.sleep(0.1)
        await asyncio.sleep(1)
        assert client.received

    run(main())

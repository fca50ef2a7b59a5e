"""Which brokers lead partitions while some or all of them cannot use the blob store."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from random import Random

import pytest

from tests.support.cluster.started_brokers import Cluster, Failing, run
from tests.support.stores.scripted import ScriptedBlobs
from tidings.errors import Unavailable
from tidings.kafka.metrics.service import readiness, serving_status

SETTLING_S = 60


class Member:
    """A broker without a metrics port, with its own path to the blob store."""

    async def start(self, cluster: Cluster, host: str) -> None:
        self.link, self.stack = ScriptedBlobs(cluster.stores["blobs"]), AsyncExitStack()
        broker = cluster.broker(host, blobs=Failing(self.link, -1, ""))
        self.serving = await self.stack.enter_async_context(broker)
        self.presence = self.serving.around.known
        self.changes = []
        self.presence.observers.append(lambda: self.changes.append(self.presence.node_ids))

    async def upload(self) -> None:
        with suppress(Unavailable, TimeoutError):
            async with asyncio.timeout(3):
                await self.serving.broker.log.blobs.put("records", b"x")


@asynccontextmanager
async def members(monkeypatch, count=2):
    cluster, started = Cluster(monkeypatch), [Member() for _ in range(count)]
    async with AsyncExitStack() as stack:
        for number, member in enumerate(started):
            await member.start(cluster, f"host{number}")
            stack.push_async_exit(member.stack)
        await asyncio.sleep(5)
        for member in started:
            assert len(member.presence.node_ids) == count
            member.changes.clear()
        yield started


@pytest.mark.parametrize("calls", ["*", "put", "get get_range"])
@pytest.mark.parametrize("fault", ["refuse", "hang"])
def test_broker_that_alone_loses_the_store_stands_by_until_it_is_back(fault, calls, monkeypatch):
    async def main():
        async with members(monkeypatch) as (lost, healthy):
            generation = lost.presence.own.generation
            outage = getattr(lost.link, fault)(calls)
            await lost.upload()
            for _ in range(10 * SETTLING_S):
                await asyncio.sleep(0.1)
                assert 1 in healthy.presence.node_ids or lost.presence.may_count_as_dead
            assert lost.changes == healthy.changes == [[2]]
            broker = lost.serving.broker
            assert serving_status(broker).status == 200
            assert (await readiness(broker, lost.serving.around.blob_probe)).status == 503

            outage.is_active = False
            await asyncio.sleep(SETTLING_S)
            assert lost.changes == healthy.changes == [[2], [1, 2]]
            assert not lost.presence.may_count_as_dead
            assert lost.presence.own.generation == generation

    run(main())


def test_standby_serves_again_once_no_peer_serves(monkeypatch):
    async def main():
        async with members(monkeypatch, 3) as (lost, second, third):
            lost.link.refuse("*")
            for stopping in (third, second):
                await asyncio.sleep(SETTLING_S)
                assert not lost.presence.own.is_serving
                await stopping.stack.aclose()
            await asyncio.sleep(3)
            assert lost.presence.own.is_serving
            assert not lost.presence.may_count_as_dead

    run(main())


def test_brokers_swap_roles_when_the_outage_moves(monkeypatch):
    async def main():
        async with members(monkeypatch) as (first, second):
            outage = first.link.refuse("*")
            await asyncio.sleep(SETTLING_S)
            second.link.refuse("*")
            await asyncio.sleep(SETTLING_S)
            assert second.changes == [[2]]
            outage.is_active = False
            await asyncio.sleep(SETTLING_S)
            assert first.presence.node_ids == second.presence.node_ids == [1]

    run(main())


@pytest.mark.parametrize("calls", ["*", "put", "get get_range"])
@pytest.mark.parametrize("fault", ["refuse", "hang"])
def test_outage_for_all_moves_no_partition_at_its_start_or_end(fault, calls, monkeypatch):
    async def main():
        async with members(monkeypatch) as brokers:
            for duration_s in (4, 17.3, 29.9, 41.5):
                outages = [getattr(broker.link, fault)(calls) for broker in brokers]
                await brokers[0].upload()
                await asyncio.sleep(duration_s)
                for outage in outages:
                    outage.is_active = False
                await asyncio.sleep(25)
            assert [broker.changes for broker in brokers] == [[], []]

    run(main())


@pytest.mark.parametrize(("fault", "share"), [("refuse", 0.05), ("hang", 0.05), ("hang", 0.25)])
def test_store_that_fails_some_requests_moves_no_partition(fault, share, monkeypatch):
    async def main():
        rng = Random(1)
        async with members(monkeypatch) as brokers:
            for broker in brokers:
                getattr(broker.link, fault)("*", when=lambda _: rng.random() < share)
            for _ in range(100):
                await rng.choice(brokers).upload()
                await asyncio.sleep(5)
            assert [broker.changes for broker in brokers] == [[], []]

    run(main())

"""The blob store health probe: the requests it sends and the status it reports."""

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.support.stores.scripted import ScriptedBlobs
from tests.support.virtual_time import on_virtual_time
from tidings.clock import SystemClock
from tidings.deployment.admission import is_admission_blob
from tidings.deployment.standalone import NoPeers, new_memory
from tidings.engine.log import Log
from tidings.errors import Unavailable
from tidings.kafka.broker import Broker
from tidings.kafka.cluster.blob_probe import (
    CONFIRMING_PROBES,
    INTERVAL_S,
    RETRY_S,
    TIMEOUT_S,
    BlobProbe,
)
from tidings.kafka.cluster.peer_heartbeats import PeerHeartbeats
from tidings.kafka.metrics.http import PlainResponse
from tidings.kafka.metrics.service import readiness
from tidings.kafka.metrics.stores import CountedBlobStore, StoreMetrics
from tidings.kafka.settings import BrokerSettings
from tidings.store_wrappers import HUNG_PUT_S
from tidings.testing.loop import run

PROBE_BLOB = "probe/1-0"
GET_ERROR, PUT_ERROR = "away", "no space"


class Harness:
    """A probe, and the broker's instrumented client for the same blob store."""

    def __init__(self) -> None:
        self.blobs = ScriptedBlobs()
        self.probe = BlobProbe(self.blobs, 1, random.Random(1))
        self.watched = self.probe.watch(self.blobs)

    async def statuses_after(self, *failures: bool) -> list[str | None]:
        """Run one probe per argument, failing it if true; return the status after each."""
        statuses = []
        for fails in failures:
            self.blobs.is_down = fails
            await self.probe.look()
            statuses.append(self.probe.trouble)
        return statuses


@asynccontextmanager
async def running_probe() -> AsyncIterator[Harness]:
    """Run the probe in the background."""
    harness = Harness()
    async with asyncio.TaskGroup() as tasks:
        probing = tasks.create_task(harness.probe.run(PeerHeartbeats("alone", None, None, None)))
        yield harness
        probing.cancel()


@on_virtual_time
async def test_healthy_store_is_probed_with_periodic_gets() -> None:
    async with running_probe() as harness:
        await asyncio.sleep(2.5 * INTERVAL_S)
        assert [(call.kind, call.at_s) for call in harness.blobs.requests] == [
            ("get", 0),
            ("get", INTERVAL_S),
            ("get", 2 * INTERVAL_S),
        ]
        assert harness.probe.trouble is None


@on_virtual_time
async def test_status_changes_after_two_consecutive_failures_or_successes() -> None:
    statuses = await Harness().statuses_after(False, True, True, False, False)
    assert statuses == [None, None, GET_ERROR, GET_ERROR, None]


@on_virtual_time
async def test_isolated_failures_do_not_change_the_status() -> None:
    harness = Harness()
    assert not any(await harness.statuses_after(*[True, False] * 5))
    assert (await harness.statuses_after(True, True))[-1] == GET_ERROR
    assert all(await harness.statuses_after(*[False, True] * 5))


@on_virtual_time
async def test_hung_store_is_reported_unhealthy_and_probed_more_often() -> None:
    async with running_probe() as harness:
        hanging = harness.blobs.hang("*")
        await asyncio.sleep(2 * TIMEOUT_S + 2 * RETRY_S + 1)
        assert harness.probe.trouble == "no response within 10 s"
        assert [call.at_s for call in harness.blobs.requests] == [
            0,
            TIMEOUT_S + RETRY_S,
            2 * (TIMEOUT_S + RETRY_S),
        ]
        hanging.is_active = False
        await asyncio.sleep(TIMEOUT_S + 3 * RETRY_S)
        assert harness.probe.trouble is None


@on_virtual_time
async def test_failed_put_triggers_probe_puts_until_one_succeeds() -> None:
    async with running_probe() as harness:
        harness.blobs.is_full = True
        with pytest.raises(Unavailable):
            await harness.watched.put("of the broker", b"x")
        await asyncio.sleep(INTERVAL_S + 1.5 * RETRY_S)
        statuses = [harness.probe.trouble]
        harness.blobs.is_full = False
        call_count = harness.blobs.count()
        await asyncio.sleep(2.5 * RETRY_S)
        statuses.append(harness.probe.trouble)
        assert statuses == [PUT_ERROR, None]
        assert [call.kind for call in harness.blobs.requests[call_count:]] == ["put", "get"]
        assert await harness.blobs.get(PROBE_BLOB)


@on_virtual_time
async def test_successful_broker_put_cancels_the_probe_puts() -> None:
    async with running_probe() as harness:
        harness.blobs.is_full = True
        with pytest.raises(Unavailable):
            await harness.watched.put("of the broker", b"x")
        harness.blobs.is_full = False
        await harness.watched.put("of the broker", b"x")
        await asyncio.sleep(2 * INTERVAL_S)
        assert await harness.blobs.get(PROBE_BLOB) is None


def test_unhealthy_blob_store_fails_the_readiness_check() -> None:
    async def main() -> list[PlainResponse]:
        memory, clock = new_memory("cluster"), SystemClock()
        rng = random.Random("probe")
        log = Log(memory.order, memory.blobs, peers=NoPeers("n1"), clock=clock, rng=rng)
        broker = Broker(log, clock, BrokerSettings(), "cluster")
        harness = Harness()
        async with asyncio.TaskGroup() as tasks:
            node = tasks.create_task(log.run())
            await log.barrier()
            pages = [await readiness(broker, harness.probe)]
            await harness.statuses_after(True, True)
            pages.append(await readiness(broker, harness.probe))
            node.cancel()
        return pages

    healthy, unhealthy = run(main())
    assert healthy.status == 200
    assert unhealthy == PlainResponse(503, b"the blob store is unavailable: away\n")


@pytest.mark.parametrize(("waited_s", "failures"), [(HUNG_PUT_S / 2, 0), (HUNG_PUT_S, 1)])
@on_virtual_time
async def test_cancelled_put_counts_as_a_failure_only_if_it_hung(waited_s, failures) -> None:
    blobs, metrics = ScriptedBlobs(), StoreMetrics(asyncio.get_running_loop().time, lambda: 0)
    probe = BlobProbe(blobs, 1, random.Random(1))
    blobs.hang("*")
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(waited_s):
            await probe.watch(CountedBlobStore(blobs, metrics)).put("blob", b"x")
    assert metrics.failures["blob", "put"] == failures
    assert probe.has_put_failed == failures


@on_virtual_time
async def test_slow_store_that_responds_is_healthy() -> None:
    async with running_probe() as harness:
        harness.blobs.delay("*", 6.0)
        for _ in range(100):
            await asyncio.sleep(1)
            assert harness.probe.trouble is None


@on_virtual_time
async def test_probes_that_run_together_write_different_blobs() -> None:
    blobs = ScriptedBlobs()
    async with asyncio.TaskGroup() as tasks:
        for node_id in range(8):
            probe = BlobProbe(blobs, node_id, random.Random(node_id))
            probe.has_put_failed = True
            tasks.create_task(probe.look("a peer"))
            tasks.create_task(probe._can_put_and_get())
    names = [call.subject for call in blobs.requests if call.kind == "put"]
    assert len(set(names)) == len(names) == 8 * (CONFIRMING_PROBES + 1)
    assert all(map(is_admission_blob, names))

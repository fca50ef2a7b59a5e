"""A starting broker survives the failure of any request to its stores."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from itertools import count
from pathlib import Path
from random import Random

import pytest

from tidings.deployment import shared
from tidings.deployment.location import ClusterLocation
from tidings.deployment.registrations import CELL, decode_brokers
from tidings.errors import Indeterminate, Unavailable
from tidings.kafka.cluster.joining import join
from tidings.kafka.serve import Serving, serving
from tidings.kafka.server.listeners import Listening
from tidings.kafka.server.runtime import Runtime
from tidings.kafka.settings import BrokerSettings, DeclaredTopic
from tidings.ports import Unsettled
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.simulator.brokers.process import SimulatedProcess, new_process_loop
from tidings.simulator.brokers.tcp import TcpNetwork
from tidings.simulator.clone_simulation import draw_clones
from tidings.simulator.faults.tcp_fault_model import TcpFaultModel
from tidings.simulator.trace import Trace
from tidings.stores import credential_files
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.topics.workers import NoThreads
from tidings.types import TopicPartition

OUTAGE_S = 5.0
"""Longer than the retries of a single request."""

BATCH = encode_batch([RecordFields(0, None, b"stored in a blob", ())], Compression.NONE)


class Failing:
    """A store whose request with a given number fails, in one of three ways."""

    def __init__(self, store, number: int, failure: str) -> None:
        self._store = store
        self._number = number
        self._failure = failure
        self._requests = count()
        self.down_until = 0.0
        self.has_failed = False

    async def follow(self, _on_entry) -> None:
        await asyncio.Event().wait()

    def __getattr__(self, name: str):
        value = getattr(self._store, name)
        return partial(self._request, name, value) if callable(value) else value

    async def _request(self, name: str, call, *arguments):
        now_s = asyncio.get_running_loop().time()
        if next(self._requests) == self._number:
            self.has_failed = True
            if self._failure == "response lost":
                await call(*arguments)
                if name.startswith("append"):
                    return Unsettled("timed out")
                raise (Indeterminate if name.startswith("swap") else Unavailable)("timed out")
            self.down_until = now_s + OUTAGE_S * (self._failure == "outage")
            raise Unavailable("connection closed")
        if now_s < self.down_until:
            raise Unavailable("connection refused")
        return await call(*arguments)


class Cluster:
    """Runs brokers as `tidings serve` does, on stores in memory and a simulated network."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.stores = {"order": MemoryOrderStore(inline_bytes_max=-1), "blobs": MemoryBlobStore()}
        self.secret_file: Path | None = None
        self._monkeypatch = monkeypatch
        self._loop = asyncio.get_running_loop()
        trace = Trace(is_kept=False)
        self._network = TcpNetwork(self._loop, TcpFaultModel(draw_clones(0), trace), trace)

    @asynccontextmanager
    async def broker(self, host: str, **failing: Failing) -> AsyncIterator[Serving]:
        started, stop = self._loop.create_future(), asyncio.Event()
        async with asyncio.TaskGroup() as tasks:
            running = self._run(host, failing, started, stop)
            tasks.create_task(running, context=SimulatedProcess(host).context)
            yield await started
            stop.set()

    async def _run(self, host: str, failing, started, stop: asyncio.Event) -> None:
        async def open_stores(*_):
            return [
                failing.get(name) or Failing(store, -1, "") for name, store in self.stores.items()
            ]

        rng = Random(host)
        self._monkeypatch.setattr(shared, "open_stores", open_stores)
        self._monkeypatch.setattr(shared, "SystemRandom", lambda: rng)
        runtime = Runtime(
            clock=SimClock(self._loop.time),
            rng=rng,
            secret_rng=rng,
            listen=self._network.listen,
            now_s=self._loop.time,
            make_workers=NoThreads,
        )
        location = ClusterLocation(
            order="postgres://db/log",
            blobs=f"s3://log?endpoint=http://{host}",
            gossip_port=9093,
            secret_file=self.secret_file,
        )
        settings = BrokerSettings(
            host=host, port=9092, declared_topics=(DeclaredTopic(host, None, 1, ()),)
        )
        listening = [Listening(settings.every_listener[0], self._network.listen(host, 9092))]
        async with shared.open_shared(location.order, location.blobs, (host, 9092)) as storage:
            joining = partial(join, storage, location, runtime=runtime)
            async with serving(
                storage, settings, listening, join_cluster=joining, runtime=runtime
            ) as server:
                started.set_result(server)
                await stop.wait()


async def start_with_failure(cluster: Cluster, other: str, store: str, failing: Failing) -> bool:
    """Start a broker and check that it works. Return whether the request was part of its start."""
    async with AsyncExitStack() as stack:
        if other != "none":
            first = (await stack.enter_async_context(cluster.broker("first"))).broker
            await first.log.append(TopicPartition("first", 0), BATCH)
            await first.configs.change(lambda _: {"num.partitions": "3"})
        if other == "stopped":
            await stack.aclose()
        async with asyncio.timeout(60):
            broker = (
                await stack.enter_async_context(cluster.broker("new", **{store: failing}))
            ).broker
        if not failing.has_failed:
            return False
        assert broker.log.state.topics["new"].partition_count == (1 if other == "none" else 3)
        await asyncio.sleep(failing.down_until - asyncio.get_running_loop().time())
        assert await broker.log.append(TopicPartition("new", 0), BATCH) == 0
        registered = decode_brokers(await cluster.stores["order"].read_cell(CELL))
        assert len(registered) == 1 + (other == "running")
    return True


@pytest.mark.parametrize("store", ["order", "blobs"])
@pytest.mark.parametrize(
    ("other", "failure"),
    [
        *(("none", failure) for failure in ("refused", "response lost", "outage")),
        ("running", "response lost"),
        ("running", "outage"),
        ("stopped", "outage"),
    ],
)
def test_broker_starts_although_the_nth_request_fails(other, store, failure, monkeypatch) -> None:
    async def attempt(number: int) -> bool:
        cluster = Cluster(monkeypatch)
        failing = Failing(cluster.stores[store], number, failure)
        return await start_with_failure(cluster, other, store, failing)

    for number in count():
        loop = new_process_loop()
        try:
            if not loop.run_until_complete(attempt(number)):
                break
        except BaseException as error:
            error.add_note(f"request {number} has failed")
            raise
        finally:
            loop.cancel_all()
            loop.close()
    assert number > (20 if store == "order" else 4)


def test_running_broker_accepts_a_peer_with_the_renewed_secret(tmp_path, monkeypatch) -> None:
    async def peers_with(cluster: Cluster, host: str, secret: str) -> list[str]:
        cluster.secret_file = tmp_path / host
        cluster.secret_file.write_text(secret)
        async with cluster.broker(host) as server:
            await asyncio.sleep(5)
            return list(server.around.peers.connected())

    async def main() -> None:
        cluster, old, new = Cluster(monkeypatch), "old" * 8, "new" * 8
        file = cluster.secret_file = tmp_path / "first"
        file.write_text(old)
        async with cluster.broker("first"):
            file.write_text("half written")
            assert await peers_with(cluster, "second", old) == ["n1"]
            file.write_text(f"{new}\n")
            assert await peers_with(cluster, "third", new) == ["n1"]
            assert await peers_with(cluster, "fourth", old) == []

    monkeypatch.setattr(credential_files, "CHECK_INTERVAL_S", 0)
    loop = new_process_loop()
    try:
        loop.run_until_complete(main())
    finally:
        loop.cancel_all()
        loop.close()

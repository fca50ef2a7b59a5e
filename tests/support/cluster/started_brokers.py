"""Brokers that start as `tidings serve` does, on stores in memory and a simulated network."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from itertools import count
from pathlib import Path
from random import Random

import pytest

from tidings.deployment import shared
from tidings.deployment.location import ClusterLocation
from tidings.errors import Indeterminate, Unavailable
from tidings.kafka.cluster.joining import join
from tidings.kafka.serve import Serving, serving
from tidings.kafka.server.listeners import Listening
from tidings.kafka.server.runtime import Runtime
from tidings.kafka.settings import BrokerSettings, DeclaredTopic
from tidings.ports import Unsettled
from tidings.simulator.brokers.process import SimulatedProcess, new_process_loop
from tidings.simulator.brokers.tcp import TcpNetwork
from tidings.simulator.clone_simulation import draw_clones
from tidings.simulator.faults.tcp_fault_model import TcpFaultModel
from tidings.simulator.trace import Trace
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.topics.workers import NoThreads

OUTAGE_S = 5.0
"""Longer than the retries of a single request."""


def run(main) -> None:
    """Run a coroutine on virtual time, with simulated processes."""
    loop = new_process_loop()
    try:
        loop.run_until_complete(main)
    finally:
        loop.cancel_all()
        loop.close()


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
    """The stores and the network. Each broker declares a topic with the name of its host."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.stores = {"order": MemoryOrderStore(inline_bytes_max=-1), "blobs": MemoryBlobStore()}
        self.secret_file: Path | None = None
        self._monkeypatch = monkeypatch
        self._loop = asyncio.get_running_loop()
        trace = Trace(is_kept=False)
        self._network = TcpNetwork(self._loop, TcpFaultModel(draw_clones(0), trace), trace)

    @asynccontextmanager
    async def broker(self, host: str, options=None, **failing: Failing) -> AsyncIterator[Serving]:
        started, stop = self._loop.create_future(), asyncio.Event()
        async with asyncio.TaskGroup() as tasks:
            running = self._run(host, options or {}, failing, started, stop)
            tasks.create_task(running, context=SimulatedProcess(host).context)
            yield await started
            stop.set()

    async def _run(self, host: str, options, failing, started, stop: asyncio.Event) -> None:
        async def open_stores(*_):
            return [
                failing.get(name) or Failing(store, -1, "") for name, store in self.stores.items()
            ]

        rng = Random(f"{host}/{self._loop.time()}")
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
            host=host, port=9092, declared_topics=(DeclaredTopic(host, None, 1, ()),), **options
        )
        listening = [Listening(settings.every_listener[0], self._network.listen(host, 9092))]
        async with shared.open_shared(location.order, location.blobs, (host, 9092)) as storage:
            joining = partial(join, storage, location, runtime=runtime)
            async with serving(
                storage, settings, listening, join_cluster=joining, runtime=runtime
            ) as server:
                started.set_result(server)
                await stop.wait()

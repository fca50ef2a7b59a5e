"""Simulates copies of a running cluster's stores, with complete brokers on one network.

While records are written, the operator starts a clone of the order store, starts a broker on a copy
of the bucket or under another name of it, moves the bucket, or lets its oldest objects expire.

    A21  a clone's brokers list no broker of the original, add no record to it, and delete none of
         its blobs;
    A22  no broker serves from a copy of the bucket while another serves from the original;
    A23  a broker with the cluster's intact stores starts within two seconds and keeps running.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count
from random import Random
from typing import Any, Final, cast

from tidings.deployment.admission import is_admission_blob
from tidings.deployment.location import ClusterLocation
from tidings.deployment.ownership import WrongBlobStore
from tidings.deployment.shared import ENGINE, OnEntry, SharedStorage, admit
from tidings.engine.log import Log
from tidings.errors import UnknownTopicOrPartition
from tidings.kafka.cluster.joining import join
from tidings.kafka.serve import Serving, serving
from tidings.kafka.server.listeners import Listening
from tidings.kafka.server.runtime import Runtime
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.simulator.brokers.cluster_world import BROKER_PORT, CLIENT_PORT
from tidings.simulator.brokers.process import ProcessLoop, SimulatedProcess
from tidings.simulator.brokers.tcp import TcpNetwork
from tidings.simulator.faults.bucket import Bucket
from tidings.simulator.faults.tcp_fault_model import TcpFaultModel
from tidings.simulator.plan import Plan
from tidings.simulator.simulation import Outcome
from tidings.stores.memory import MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.topics.workers import NoThreads
from tidings.types import Offset, TopicPartition

CLONES: Final = "clones"
"""The name of these runs for `tidings sim --design`."""

CLONES_EXPECTED: Final = (
    *("live clone", "clone on the same bucket", "copied bucket"),
    *("another spelling", "moved bucket", "oldest objects expired"),
)
"""The events that a batch of runs must contain."""

STEPS_PER_RUN: Final = 2
JOIN_S_MAX: Final = 2.0

SHARED_BUCKET_S: Final = 50.0
"""How long a clone runs on the original's bucket: longer than any wait before deletions."""

ORDER_URL: Final = "postgres://db/production"
PARTITION: Final = TopicPartition("orders", 0)


def draw_clones(seed: int) -> Plan:
    """Return the plan for a seed."""
    rng = Random(f"{seed}/clones")
    return Plan(
        design=CLONES,
        seed=seed,
        on_services=False,
        node_count=rng.choice((1, 2, 3)),
        time_limit_s=rng.uniform(1, 4),
        operation_interval_s=0.3,
        settings=replace(ENGINE, checkpoint_pages=1, collect_interval_s=2.0),
        inline_bytes_max=-1,
        trims=True,
        page_slots=rng.choice((8, 64)),
    )


class _Order(MemoryOrderStore):
    """An order store without notifications, so that entries travel over the network."""

    async def follow(self, _on_entry: OnEntry) -> None:
        await asyncio.Event().wait()


@dataclass(slots=True)
class _Cluster:
    """The stores with which brokers are started, and the records that they have acknowledged."""

    name: bytes
    order: _Order
    bucket: Bucket
    location: ClusterLocation
    acknowledged: dict[int, bytes] = field(default_factory=dict)


@dataclass(slots=True)
class _Broker:
    process: SimulatedProcess
    started: asyncio.Future[Serving | WrongBlobStore]
    stop: asyncio.Event = field(default_factory=asyncio.Event)
    task: asyncio.Task[None] = field(init=False)

    @property
    def server(self) -> Serving:
        server = self.started.result()
        assert isinstance(server, Serving), f"A23: {self.process.host} was refused: {server}"
        return server


class _Operator:
    """Runs one cluster, and copies its stores."""

    def __init__(self, plan: Plan, outcome: Outcome, tasks: asyncio.TaskGroup) -> None:
        self._loop = cast("ProcessLoop", asyncio.get_running_loop())
        self._plan = plan
        self._trace = outcome.trace
        self._tasks = tasks
        self._rng = Random(f"{plan.seed}/operator")
        self._numbers = count()
        self._network = TcpNetwork(self._loop, TcpFaultModel(plan, self._trace), self._trace)
        location = ClusterLocation(order=ORDER_URL, blobs="s3://first/log", gossip_port=BROKER_PORT)
        order = _Order(inline_bytes_max=plan.inline_bytes_max)
        self._production = _Cluster(b"production", order, Bucket(self._rng, {}), location)
        self._brokers: list[_Broker] = []

    async def run(self) -> None:
        steps: dict[str, Callable[[], Awaitable[None]]] = {
            "live clone": partial(self._run_clone, shares_bucket=False),
            "clone on the same bucket": partial(self._run_clone, shares_bucket=True),
            "copied bucket": self._start_on_copy,
            "another spelling": self._start_under_alias,
            "moved bucket": self._move_bucket,
            "oldest objects expired": self._expire_oldest,
        }
        for _ in range(self._plan.node_count):
            await self._add_broker(self._production)
        # Drawn apart, so that a seed keeps its steps when the brokers' timing changes.
        for name in Random(f"{self._plan.seed}/steps").choices(list(steps), k=STEPS_PER_RUN):
            await asyncio.sleep(self._plan.time_limit_s)
            self._trace.count(name)
            self._trace.add("operator", name)
            await steps[name]()
        await asyncio.sleep(self._plan.time_limit_s)
        await self._stop(self._brokers)
        await self._add_broker(self._production)
        await self._check_records(self._brokers[0].server.broker.log)
        await self._stop(self._brokers)

    # Brokers ------------------------------------------------------------------------------------

    async def _add_broker(self, cluster: _Cluster) -> None:
        began_s = self._loop.time()
        broker = await self._start(cluster, "b")
        self._brokers.append(broker)
        listed = broker.server.broker.brokers.node_ids
        assert len(listed) == len(self._brokers), f"A23: {broker.process.host} lists {listed}"
        assert self._loop.time() - began_s < JOIN_S_MAX, f"A23: {broker.process.host} was late"

    async def _start(self, cluster: _Cluster, prefix: str) -> _Broker:
        broker = _Broker(
            SimulatedProcess(f"{prefix}{next(self._numbers)}"), self._loop.create_future()
        )
        broker.task = self._tasks.create_task(
            self._live(broker, cluster), context=broker.process.context
        )
        await broker.started
        return broker

    async def _stop(self, brokers: list[_Broker]) -> None:
        while brokers:
            broker = brokers.pop()
            broker.stop.set()
            await broker.task
            broker.process.is_over = True
            self._network.end(broker.process, vanishes=False)

    async def _open(self, cluster: _Cluster, rng: Random) -> SharedStorage:
        """Open the stores; see `tidings.deployment.shared.open_shared`."""
        storage = await admit(
            cluster.order, cluster.bucket, cluster.location, rng, page_format=self._plan.page_format
        )
        return replace(storage, engine=self._plan.settings)

    async def _live(self, broker: _Broker, cluster: _Cluster) -> None:
        """Run a broker and its producer. A broker that exits by itself fails the run (A23)."""
        host, rng = broker.process.host, Random(self._rng.random())
        runtime = Runtime(
            clock=SimClock(self._loop.time),
            rng=rng,
            secret_rng=rng,
            listen=cast("Any", self._network.listen),
            now_s=self._loop.time,
            make_workers=NoThreads,
            page_format=self._plan.page_format,
        )
        try:
            storage = await self._open(cluster, rng)
        except WrongBlobStore as refusal:
            broker.started.set_result(refusal)
            return
        settings = BrokerSettings(host=host, port=CLIENT_PORT)
        client_socket = cast("Any", self._network.listen(host, CLIENT_PORT))
        async with serving(
            storage,
            settings,
            [Listening(settings.every_listener[0], client_socket)],
            join_cluster=partial(join, storage, cluster.location, runtime=runtime),
            runtime=runtime,
        ) as server:
            broker.started.set_result(server)
            while not broker.stop.is_set():
                await self._produce(server, cluster)
                await asyncio.sleep(rng.expovariate(1 / self._plan.operation_interval_s))

    async def _produce(self, server: Serving, cluster: _Cluster) -> None:
        broker = server.broker
        hosts = [known.host for known in broker.brokers.live(server.listening[0].advertised)]
        assert len({host[0] for host in hosts}) == 1, f"A21: one broker lists {hosts}"
        value = b"%s %06d" % (cluster.name, next(self._numbers))
        batch = encode_batch([RecordFields(0, None, value, ())], Compression.NONE)
        # A clone deletes the topic.
        with suppress(UnknownTopicOrPartition):
            offset = await broker.log.append(PARTITION, batch, create_topic=True)
            cluster.acknowledged[offset] = value
            self._trace.count("append acknowledged")

    async def _check_records(self, log: Log) -> None:
        acknowledged = dict(self._production.acknowledged)
        for offset in range(max(acknowledged) + 1):
            batch, *_ = await log.fetch(PARTITION, Offset(offset), 0)
            assert acknowledged.get(offset, b"nothing") in batch.data, (
                f"A21: offset {offset} holds a record that the cluster has not acknowledged"
            )

    # Steps --------------------------------------------------------------------------------------

    def _with_bucket(self, contents: dict[str, bytes], url: str) -> _Cluster:
        location = replace(self._production.location, blobs=url)
        return replace(self._production, bucket=Bucket(self._rng, contents), location=location)

    async def _run_clone(self, *, shares_bucket: bool) -> None:
        production, order_url = self._production, self._rng.choice((ORDER_URL, "postgres://x/copy"))
        contents = production.bucket.contents
        clone = _Cluster(
            b"clone",
            deepcopy(production.order),
            Bucket(self._rng, contents if shares_bucket else dict(contents)),
            replace(production.location, order=order_url),
        )
        before = {name: data for name, data in contents.items() if not is_admission_blob(name)}
        clone.bucket.retained = before
        brokers = [await self._start(clone, "c") for _ in range(self._rng.choice((1, 2)))]
        await asyncio.sleep(self._plan.time_limit_s)
        if shares_bucket:
            await brokers[0].server.broker.log.delete_topic(PARTITION.topic)
            await asyncio.sleep(SHARED_BUCKET_S)
            lost = [name for name in clone.bucket.deleted if name in before]
            assert not lost, f"A21: a clone has deleted {lost}"
        await self._stop(brokers)

    async def _start_on_copy(self) -> None:
        url = self._rng.choice(("s3://copy/log", self._production.location.blobs))
        copy = self._with_bucket(dict(self._production.bucket.contents), url)
        broker = await self._start(copy, "b")
        assert isinstance(broker.started.result(), WrongBlobStore), "A22: a copy was accepted"

    async def _start_under_alias(self) -> None:
        url = f"{self._production.location.blobs}?endpoint=http://gateway"
        await self._add_broker(self._with_bucket(self._production.bucket.contents, url))

    async def _move_bucket(self) -> None:
        broker_count = len(self._brokers)
        await self._stop(self._brokers)
        url = f"s3://moved-{next(self._numbers)}/log"
        self._production = self._with_bucket(dict(self._production.bucket.contents), url)
        for _ in range(broker_count):
            await self._add_broker(self._production)

    async def _expire_oldest(self) -> None:
        """Delete the objects that are older than every blob of the journal; restart brokers."""
        contents = self._production.bucket.contents
        while is_admission_blob(oldest := next(iter(contents))):
            del contents[oldest]
        if self._rng.random() < 0.5:
            await self._stop(self._brokers)
        await self._add_broker(self._production)


async def run_clones(plan: Plan, outcome: Outcome) -> None:
    """Execute a run."""
    async with asyncio.TaskGroup() as tasks:
        await _Operator(plan, outcome, tasks).run()

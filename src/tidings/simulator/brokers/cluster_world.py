"""A simulated cluster of brokers, with their stores and their network.

The brokers run the production code from the listening socket to the stores, including
`tidings.kafka.serve` and `tidings.kafka.cluster.joining`. Sockets, stores, time and randomness
are simulated.
"""

import asyncio
import contextvars
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any, Final, cast

from tidings.deployment.location import ClusterLocation
from tidings.deployment.shared import SharedStorage, admit
from tidings.deployment.waiting import wait_for_stores
from tidings.engine.log import Log
from tidings.kafka.broker import Broker
from tidings.kafka.cluster.joining import join
from tidings.kafka.cluster.membership import ClusterMembership, StandaloneMembership
from tidings.kafka.known_brokers import Listener
from tidings.kafka.serve import Serving, serving
from tidings.kafka.server.listeners import Listening
from tidings.kafka.server.runtime import Runtime
from tidings.kafka.settings import BrokerSettings
from tidings.simulator.brokers.process import ProcessLoop, SimulatedProcess
from tidings.simulator.brokers.tcp import TcpNetwork
from tidings.simulator.brokers.watched_order import WatchedOrderStore, WatchedSlots, Watches
from tidings.simulator.cluster_plan import ClusterPlan
from tidings.simulator.faults.tcp_fault_model import TcpFaultModel
from tidings.simulator.nodes.incarnation import Callback, Crash, Execute, Incarnation
from tidings.simulator.nodes.storage import MemoryStorage
from tidings.simulator.trace import Trace
from tidings.simulator.world import SimNode, World
from tidings.topics.workers import NoThreads

CLIENT_PORT: Final = 9092
BROKER_PORT: Final = 9093

TOPIC: Final = "log"
"""The topic that holds all records."""


class BrokerIncarnation(Incarnation):
    """One run of a broker process, from its start to its exit."""

    def __init__(
        self, process: SimulatedProcess, number: int, world: ClusterWorld, crash: Crash
    ) -> None:
        super().__init__(
            process.host, number, fault_model=world.fault_model, trace=world.trace, crash=crash
        )
        self.process = process
        self.has_local_stores = world.plan.is_standalone
        self._loop = world.loop
        # Set to request a graceful shutdown.
        self.shutdown_requested = asyncio.Event()
        # Set once clients can connect.
        self.server: Serving | None = None
        # Whether the host goes down together with the broker.
        self.vanishes = False

    def pause(self) -> None:
        """See `Incarnation`."""
        self.process.is_stopped = not self.is_over

    def resume(self) -> None:
        """See `Incarnation`."""
        if not self.is_over:
            self._loop.resume(self.process)

    def call_store(
        self, kind: str, execute: Execute, refuse: Callback | None = None, round_trip_s: float = 0.0
    ) -> None:
        """See `Incarnation`. The store keeps working while the process is paused."""
        begin = super().call_store
        self._loop.call_soon(begin, kind, execute, refuse, round_trip_s, context=self._loop.outside)


class SimBroker(SimNode):
    """A broker. Its host has the same name."""

    life: BrokerIncarnation | None

    @property
    def log(self) -> Log | None:
        """See `SimNode`."""
        server = None if self.life is None else self.life.server
        return None if server is None else server.broker.log


class ClusterWorld(World[SimBroker]):
    """The brokers, their network and their stores."""

    plan: ClusterPlan

    def __init__(self, plan: ClusterPlan, tasks: asyncio.TaskGroup, trace: Trace) -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, ProcessLoop), "it runs on a loop of processes"
        fault_model = TcpFaultModel(plan, trace)
        brokers = [SimBroker(f"b{number}") for number in range(plan.node_count)]
        super().__init__(plan, tasks, trace, fault_model, brokers)
        self.loop = loop
        self.network: TcpNetwork = TcpNetwork(loop, fault_model, trace)
        self.storage: MemoryStorage = MemoryStorage(plan)
        self.storage.order.is_exclusive = plan.is_standalone
        self.watches = Watches(plan, loop, trace)
        WatchedSlots(self.storage, self.watches)

    def context(self, client: str) -> contextvars.Context:
        """See `World`: each client is a process on a host with its name."""
        return SimulatedProcess(client).context

    @property
    def client_hosts(self) -> list[str]:
        """The hosts of all clients."""
        clients = [f"c{number}" for number in range(self.plan.client_count)]
        return clients + self.member_hosts + self.sharer_hosts

    @property
    def member_hosts(self) -> list[str]:
        """The hosts of the consumer group's members; a subset of `client_hosts`."""
        return [f"g{number}" for number in range(self.plan.consumer_count)]

    @property
    def sharer_hosts(self) -> list[str]:
        """The hosts of the share group's members; a subset of `client_hosts`."""
        return [f"s{number}" for number in range(self.plan.sharer_count)]

    def zone_of(self, broker: SimBroker) -> str | None:
        """Return a broker's rack."""
        count = self.plan.zone_count
        return f"zone-{self.node_ids.index(broker.node_id) % count}" if count else None

    # Lives --------------------------------------------------------------------------------------

    def _begin(self, node: SimBroker) -> BrokerIncarnation:
        self.network.come_back(node.node_id)
        process = SimulatedProcess(node.node_id)
        life = BrokerIncarnation(process, node.life_count, self, self.crash_in_call)
        name = f"{node.node_id}/{life.number}"
        life.task = self.loop.create_task(
            self._live(node, life), name=name, context=process.context
        )
        self._tasks.create_task(self._watch(node, life), name=f"watch {name}")
        return life

    async def _live(self, broker: SimBroker, life: BrokerIncarnation) -> None:
        """Run a broker, as `tidings.kafka.serve.serve` does."""
        plan = self.plan
        rng = Random(f"{plan.seed}/{broker.node_id}/{life.number}")
        runtime = Runtime(
            clock=broker.clock,
            rng=rng,
            secret_rng=Random(rng.random()),
            listen=cast("Any", self.network.listen),
            now_s=self.loop.time,
            make_workers=NoThreads,
            page_format=plan.page_format,
        )
        settings = self._settings(broker)
        location = self._location(broker)
        storage = await self._open(life, runtime, location)

        async def join_cluster(
            settings: BrokerSettings, listeners: Sequence[Listener]
        ) -> ClusterMembership:
            if plan.is_standalone:
                standalone = StandaloneMembership(settings)
                standalone.engine = plan.settings
                return cast("ClusterMembership", _WatchedMembership(standalone, watch))
            member = await join(
                storage,
                location,
                settings,
                listeners,
                runtime=runtime,
                presence_settings=plan.presence,
                peer_settings=plan.peers,
                on_wait=self._note_wait,
            )
            return cast("ClusterMembership", _WatchedMembership(member, watch))

        def watch(log: Log) -> None:
            self.auditor.watch(broker.node_id, log)
            log.journal.jump_observers.append(lambda: self.storage.disown(life))

        client_socket = cast("Any", self.network.listen(broker.node_id, CLIENT_PORT))
        listening = [Listening(settings.every_listener[0], client_socket)]
        async with serving(
            storage, settings, listening, join_cluster=join_cluster, runtime=runtime
        ) as server:
            life.server = server
            await life.shutdown_requested.wait()
            self.trace.add(broker.node_id, "ends in peace")
        self.trace.count("ended in peace")

    def _settings(self, broker: SimBroker) -> BrokerSettings:
        return BrokerSettings(
            rack=self.zone_of(broker),
            host=broker.node_id,
            port=CLIENT_PORT,
            auto_create_topics=False,
            retention_check_interval_ms=1_000,
            blob_delete_delay_ms=0,
            cache_bytes_max=self.plan.cache_bytes,
            group_session_timeout_min_ms=500,
            group_consumer_session_timeout_ms=self.plan.session_ms,
            group_consumer_heartbeat_interval_ms=self.plan.session_ms // 3,
        )

    def _location(self, broker: SimBroker) -> ClusterLocation:
        """Return a broker's store URLs. Brokers may spell the same blob store differently."""
        order = "postgres://db/log"
        spellings = (order, "s3://bucket/log", f"s3://bucket/log?endpoint=http://{broker.node_id}")
        blobs = order if self.plan.is_standalone else spellings[self.plan.seed % len(spellings)]
        return ClusterLocation(
            order=order, blobs=blobs, gossip_port=BROKER_PORT, rack=self.zone_of(broker)
        )

    async def _open(
        self, life: BrokerIncarnation, runtime: Runtime, location: ClusterLocation
    ) -> SharedStorage:
        """Open the stores; see `tidings.deployment.shared.open_shared`."""
        order = WatchedOrderStore(
            self.storage.order, life, self.trace, process=life.process, watches=self.watches
        )
        blobs = self.storage.blobs_of(life, self.trace)
        attempt = partial(
            admit,
            order,
            blobs,
            location,
            runtime.secret_rng,
            advertised=(life.node_id, CLIENT_PORT),
            page_format=self.plan.page_format,
        )
        return replace(await wait_for_stores(attempt, self._note_wait), engine=self.plan.settings)

    def _note_wait(self, _reason: str) -> None:
        self.trace.count("start delayed")

    async def _watch(self, broker: SimBroker, life: BrokerIncarnation) -> None:
        """Wait until the process ends, and restart the broker if it exited by itself."""
        ended = asyncio.Event()
        life.task.add_done_callback(lambda _: ended.set(), context=self.loop.outside)
        await ended.wait()
        if life.is_over:
            # The broker was killed, so errors during cancellation do not matter.
            if not life.task.cancelled():
                life.task.exception()
            return
        error = None if life.task.cancelled() else life.task.exception()
        if error is not None:
            raise AssertionError(f"{broker.node_id} exited unexpectedly: {error!r}") from error
        self._end_life(broker, life)
        await self._restart(broker)

    def vanish(self, broker: SimBroker) -> None:
        """Kill a broker together with its host, which leaves connections to it half open."""
        if broker.life is not None:
            broker.life.vanishes = True
        self.crash(broker)

    def _end_life(self, node: SimBroker, life: Incarnation) -> None:
        assert isinstance(life, BrokerIncarnation), "brokers only have broker incarnations"
        super()._end_life(node, life)
        life.process.is_over = True
        life.server = None
        self.loop.resume(life.process)
        self.watches.end(life.process)
        self.network.end(life.process, vanishes=life.vanishes)

    def heal(self) -> None:
        """See `World`."""
        self.network.vanished.clear()
        super().heal()
        self.watches.heal()


class _WatchedMembership:
    """Wraps a broker's cluster membership, to pass the log to a callback before first use."""

    def __init__(self, membership: ClusterMembership, watch: Callable[[Log], None]) -> None:
        self._membership = membership
        self._watch = watch

    def running(self, log: Log, broker: Broker) -> Sequence[Coroutine[Any, Any, None]]:
        """See `ClusterMembership`."""
        self._watch(log)
        return self._membership.running(log, broker)

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401 -- whatever it is there
        return getattr(self._membership, name)

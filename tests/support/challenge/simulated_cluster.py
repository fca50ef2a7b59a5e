"""Runs Tidings nodes in the test's event loop, with the workbench's network and workload.

The nodes, designs, services, clients, nemeses and checker are the real ones, but run on virtual
time and without subprocesses. The seed determines the whole run.
"""

import asyncio
import contextlib
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import cast

import msgspec

from tidings.challenge.checker.kafka import check
from tidings.challenge.checker.verdict import Verdict
from tidings.challenge.node.designs import load
from tidings.challenge.node.node import Node
from tidings.challenge.workbench.client import NodeConnection
from tidings.challenge.workbench.cluster import NodeCluster, NodeState
from tidings.challenge.workbench.network import Envelope, Latency, Network, default_services
from tidings.challenge.workbench.replies import InitOk
from tidings.challenge.workbench.runner import Run, RunOutcome
from tidings.challenge.workbench.settings import Fault, LatencyDistribution, Settings
from tidings.testing import loop as virtual_time

RECOVERY_S = 5.0
"""The quiet period before the final polls."""

FINAL_POLLS_S = 10.0
"""The time limit for the final polls, which includes timeouts for lost replies."""

Intercept = Callable[["SimulatedCluster", Envelope], bool]
"""Called with each message that a node sends; returns False to drop it."""


class Incarnation:
    """One lifetime of a node, from start to crash."""

    def __init__(self, node_id: str, node: Node) -> None:
        self.node_id = node_id
        self.node = node
        self.task: asyncio.Task[None] | None = None
        self.dead = False
        # While the node is paused, input is queued with its arrival time, and output with its
        # deadline.
        self.paused = False
        self.queued_input: list[tuple[Envelope, float]] = []
        self.queued_output: list[tuple[Envelope, float]] = []

    def receive(self, message: Envelope) -> None:
        now_s = asyncio.get_running_loop().time()
        if self.paused:
            self.queued_input.append((message, now_s))
        else:
            self.deliver(message, now_s)

    def deliver(self, message: Envelope, sent_s: float) -> None:
        if not self.dead:
            self.node.receive(msgspec.json.encode(message), sent_s)


class SimulatedCluster:
    """Stands in for `tidings.challenge.workbench.cluster.NodeCluster`."""

    def __init__(
        self, settings: Settings, design: str, network: Network, intercept: Intercept | None = None
    ) -> None:
        self._settings = settings
        self._make_design = load(design)
        self._network = network
        self._intercept = intercept
        self._tasks: asyncio.TaskGroup | None = None
        self._incarnations: dict[str, Incarnation] = {}
        self._start_count = 0
        self.states = dict.fromkeys(settings.node_ids, NodeState.DOWN)
        # Required by the `NodeCluster` interface. Simulated nodes are never muted.
        self.muted: dict[str, str] = {}
        self.on_muted: Callable[[], None] | None = None

    async def __aenter__(self) -> SimulatedCluster:
        self._tasks = await asyncio.TaskGroup().__aenter__()
        return self

    async def __aexit__(self, *failure: object) -> None:
        assert self._tasks is not None
        for incarnation in self._incarnations.values():
            self._stop(incarnation)
        await self._tasks.__aexit__(None, None, None)

    def in_state(self, *states: NodeState) -> list[str]:
        return [node_id for node_id, state in self.states.items() if state in states]

    async def start(self) -> None:
        for node_id in self.in_state(NodeState.DOWN):
            await self._start(node_id)

    async def _start(self, node_id: str) -> None:
        assert self._tasks is not None
        self._start_count += 1
        rng = Random(f"{self._settings.seed}/node/{self._start_count}")

        def write_line(line: bytes, until_s: float) -> None:
            self._send(incarnation, msgspec.json.decode(line, type=Envelope), until_s)

        incarnation = Incarnation(node_id, Node(self._make_design, rng, write_line))
        incarnation.task = self._tasks.create_task(self._run_node(incarnation))
        await asyncio.sleep(0)
        self._incarnations[node_id] = incarnation
        self._network.attach_node(node_id, incarnation.receive)
        connection = NodeConnection(self._network, node_id)
        node_ids = list(self._settings.node_ids)
        init = {"type": "init", "node_id": node_id, "node_ids": node_ids}
        await connection.request(init, InitOk, timeout_s=1)
        connection.close()
        self._network.deliver_backlog(node_id)
        self.states[node_id] = NodeState.RUNNING

    async def _run_node(self, incarnation: Incarnation) -> None:
        with contextlib.suppress(asyncio.CancelledError):
            await incarnation.node.run()

    def _send(self, incarnation: Incarnation, message: Envelope, until_s: float) -> None:
        if incarnation.dead or until_s <= asyncio.get_running_loop().time():
            return
        if incarnation.paused:
            incarnation.queued_output.append((message, until_s))
        elif self._intercept is None or self._intercept(self, message):
            self._network.send(message)

    async def kill(self, node_id: str) -> None:
        self.crash(node_id)

    def crash(self, node_id: str) -> None:
        self.states[node_id] = NodeState.DOWN
        self._network.detach_node(node_id)
        self._stop(self._incarnations[node_id])

    def _stop(self, incarnation: Incarnation) -> None:
        incarnation.dead = True
        if incarnation.task is not None:
            incarnation.task.cancel()

    def pause(self, node_id: str) -> None:
        self.states[node_id] = NodeState.PAUSED
        self._incarnations[node_id].paused = True

    def resume(self, node_id: str) -> None:
        self.states[node_id] = NodeState.RUNNING
        incarnation = self._incarnations[node_id]
        incarnation.paused = False
        for message, until_s in incarnation.queued_output:
            self._send(incarnation, message, until_s)
        for message, sent_s in incarnation.queued_input:
            incarnation.deliver(message, sent_s)
        incarnation.queued_output.clear()
        incarnation.queued_input.clear()


def simulate(
    design: str,
    seed: int,
    *,
    node_count: int = 3,
    workers_per_node: int = 2,
    time_limit_s: float = 10.0,
    rate: float = 25.0,
    latency_ms: float = 0.0,
    distribution: LatencyDistribution = LatencyDistribution.CONSTANT,
    faults: tuple[Fault, ...] = (),
    nemesis_interval_s: float = 3.0,
    txn: bool = False,
    intercept: Intercept | None = None,
    handling_s: float = 0.0,
) -> tuple[Verdict, RunOutcome]:
    """Run the Kafka workload on `design`; return the checker's verdict and the outcome."""
    settings = Settings(
        command=(),
        store=Path(),
        node_count=node_count,
        concurrency=workers_per_node * node_count,
        time_limit_s=time_limit_s,
        rate=rate,
        latency_ms=latency_ms,
        latency_distribution=distribution,
        faults=faults,
        nemesis_interval_s=nemesis_interval_s,
        txn=txn,
        recovery_s=RECOVERY_S,
        final_polls_s=FINAL_POLLS_S,
        seed=seed,
    )
    outcome = virtual_time.run(_simulate(settings, design, intercept, handling_s))
    return check(outcome.history), outcome


async def _simulate(
    settings: Settings, design: str, intercept: Intercept | None, handling_s: float
) -> RunOutcome:
    seed = settings.seed
    network = Network(
        services=default_services(seed),
        latency=Latency(
            Random(f"{seed}/latency"), settings.latency_distribution, settings.latency_ms
        ),
        rng=Random(f"{seed}/network"),
        # Even without latency, delivery happens on a later turn of the loop.
        call_later=asyncio.get_running_loop().call_later,
        handling_s=handling_s,
    )
    outcome = RunOutcome(traffic=network.traffic)
    async with SimulatedCluster(settings, design, network, intercept) as cluster:
        run = Run(settings, network, cast("NodeCluster", cluster), outcome, _ignore_progress)
        await run.execute()
    return outcome


def _ignore_progress(line: str) -> None:
    """Discard progress updates."""
    del line

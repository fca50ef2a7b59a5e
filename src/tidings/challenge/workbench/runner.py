"""Executes one run.

    start nodes → main phase (workload and nemesis) → heal → recover → final polls → audit → stop

A worker performs one operation at a time, on the node determined by its index. After an operation
with an unknown outcome (info), the worker continues as process + concurrency, with a new client.
The old client is closed only when the next operation begins. Until then, a late reply is harmless.

The audit is not part of Maelstrom's test, so it affects neither the verdict nor the figures. It
lists committed offsets on every node, and looks for the cause of any timeouts.

Source: jepsen.generator.interpreter and Maelstrom's core.clj.
"""

import asyncio
import contextlib
import copy
import math
import selectors
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Final, Protocol

from tidings.challenge.checker.history import Event
from tidings.challenge.workbench.client import KafkaClient, NodeConnection, RequestFailed
from tidings.challenge.workbench.cluster import NodeCluster
from tidings.challenge.workbench.diagnostics import Diagnostics, ProtocolError
from tidings.challenge.workbench.message_log import MESSAGES, MessageEcho, MessageLog
from tidings.challenge.workbench.nemesis import make_nemesis, run_nemesis
from tidings.challenge.workbench.network import (
    Latency,
    MessageCounts,
    Network,
    Tap,
    default_services,
)
from tidings.challenge.workbench.operations import Completion, Recorder, WorkloadOperation
from tidings.challenge.workbench.processes import NodeFailed, first_failure
from tidings.challenge.workbench.progress import describe_target
from tidings.challenge.workbench.schedule import plan_fault
from tidings.challenge.workbench.settings import CLIENT_TIMEOUT_S, Settings
from tidings.challenge.workbench.workload import FinalPolls, KafkaWorkload
from tidings.types import Json

FINAL_POLL_INTERVAL_S: Final = 0.2
"""The mean time between two final polls of one worker."""

HANDLING_S: Final = 0.0003
"""The extra time that Maelstrom takes to relay a message, compared with the workbench."""

OPERATION_S: Final = 0.0002
"""How long Jepsen takes to choose the next operation. Jepsen does not catch up after a delay."""

AUDIT_KEYS_MAX: Final = 8
"""The number of keys in the audit's list request. A node may read them one at a time."""

PrintLine = Callable[[str], None]
"""Prints a line of output."""


class Display(Protocol):
    """Shows the progress of a run."""

    def say(self, line: str) -> None:
        """Show a progress message, or part of the run's summary."""

    def echo(self, line: str) -> None:
        """Show a line of a node's stderr."""

    def begin(self, settings: Settings, traffic: MessageCounts) -> None:
        """Called when operations begin. `traffic` continues to be updated."""

    def observe(self, event: Event) -> None:
        """Called with each event of the history as it happens."""

    def end(self) -> None:
        """Called after the last event."""


class Interrupted(Exception):
    """The user interrupted the run."""


@dataclass(slots=True)
class RunOutcome:
    """The outcome of a run."""

    history: list[Event] = field(default_factory=list)
    commit_history: list[Event] = field(default_factory=list)
    """See `tidings.challenge.checker.commits`."""
    protocol_errors: list[ProtocolError] = field(default_factory=list)
    traffic: MessageCounts = field(default_factory=MessageCounts)
    main_phase_s: float = 0.0
    """The duration of the main phase, without the recovery period and final polls."""
    main_phase_operations: int = 0
    is_interrupted: bool = False
    """Whether the user ended the run early, before the final polls."""
    failure: str | None = None
    """The reason why the run failed, or None."""


def precise_loop() -> asyncio.AbstractEventLoop:
    """Return an event loop with precise timers for `run`. epoll rounds them up to milliseconds."""
    return asyncio.SelectorEventLoop(selectors.SelectSelector())


async def run(settings: Settings, *, display: Display, interrupt: asyncio.Event) -> RunOutcome:
    """Execute one run. All of its processes have exited when this returns or raises.

    Args:
        settings: The options. Every message is logged to `MESSAGES` in the store.
        display: Shows the progress.
        interrupt: Set it to end the run immediately.
    """
    outcome = RunOutcome()
    messages = MessageLog(settings.store / MESSAGES, asyncio.get_running_loop().time)
    diagnostics = Diagnostics(
        lambda error: display.say(f"protocol error: {error.node} {error.problem}")
    )
    network = _make_network(settings, _make_tap(settings, messages, display.echo), diagnostics)
    cluster = NodeCluster(settings, network, display.echo if settings.log_stderr else None)

    def begin() -> None:
        messages.begin()
        display.begin(settings, network.traffic)

    phases = Run(
        settings, network, cluster, outcome, display.say, begin=begin, observe=display.observe
    )
    try:
        await _supervise(phases, cluster, interrupt, outcome)
        outcome.traffic = copy.deepcopy(network.traffic)
        is_complete = outcome.failure is None and not outcome.is_interrupted
        if is_complete:
            await phases.audit_commits()
        # Read before the drain, because a closed stdin may cause an error of its own.
        logs = cluster.read_logs()
        if diagnostics.unanswered:
            await cluster.drain()
        if outcome.failure is None:  # A failure already shows the node's stderr.
            diagnostics.report_node_errors(logs, has_faults=bool(settings.faults or cluster.muted))
        if is_complete:  # This comes last, because an empty key explains no timeout.
            diagnostics.report_empty_keys(outcome.history, phases.node_of)
    finally:
        display.end()
        await cluster.stop()
        messages.close()
    outcome.protocol_errors = diagnostics.errors
    return outcome


async def _supervise(
    phases: Run, cluster: NodeCluster, interrupt: asyncio.Event, outcome: RunOutcome
) -> None:
    """Execute the phases until they finish, a node fails or the user interrupts."""
    try:
        async with asyncio.TaskGroup() as group:
            guards = [
                group.create_task(cluster.watch()),
                group.create_task(_raise_when_set(interrupt)),
            ]
            await phases.execute()
            for guard in guards:
                guard.cancel()
    except* Interrupted:
        outcome.is_interrupted = True
    except* NodeFailed as failures:
        outcome.failure = str(first_failure(failures))
    finally:
        cluster.on_muted = None  # The history is complete.


def _make_tap(settings: Settings, messages: MessageLog, echo: PrintLine) -> Tap:
    if not (settings.log_net_send or settings.log_net_recv):
        return messages
    return MessageEcho(messages, echo, sent=settings.log_net_send, received=settings.log_net_recv)


def _make_network(settings: Settings, tap: Tap, diagnostics: Diagnostics) -> Network:
    seed = settings.seed
    return Network(
        services=default_services(seed),
        latency=Latency(
            Random(f"{seed}/latency"), settings.latency_distribution, settings.latency_ms
        ),
        rng=Random(f"{seed}/network"),
        call_later=asyncio.get_running_loop().call_later,
        handling_s=HANDLING_S,
        tap=tap,
        diagnostics=diagnostics,
    )


async def _raise_when_set(interrupt: asyncio.Event) -> None:
    await interrupt.wait()
    raise Interrupted


class _Worker:
    """Performs one operation at a time, under its current process number."""

    def __init__(self, index: int, make_client: Callable[[], KafkaClient]) -> None:
        self.process = index
        self._make_client = make_client
        self._client = make_client()
        # The process that `_client` belongs to.
        self._client_process = index

    async def perform(self, operation: WorkloadOperation) -> Completion:
        if self._client_process != self.process:
            self._client.close()
            self._client = self._make_client()
            self._client_process = self.process
        return await self._client.perform(operation)


class Run:
    """Executes the phases of a run on a cluster that has not been started yet.

    Args:
        settings: The options.
        network: Connects the cluster and the clients.
        cluster: The nodes.
        outcome: Filled in during the run.
        say: Prints a line for each step.
        begin: Called when the nodes are up and operations begin.
        observe: Called with every event of the history.
    """

    def __init__(
        self,
        settings: Settings,
        network: Network,
        cluster: NodeCluster,
        outcome: RunOutcome,
        say: PrintLine,
        *,
        begin: Callable[[], None] | None = None,
        observe: Callable[[Event], None] | None = None,
    ) -> None:
        self._settings = settings
        self._network = network
        self._cluster = cluster
        self._outcome = outcome
        self._say = say
        self._begin = begin
        self._observe = observe
        self._loop = asyncio.get_running_loop()
        # Separate generators, because the number of idle workers depends on the nodes' speed.
        self._gap_rng = Random(f"{settings.seed}/gaps")
        self._worker_rng = Random(f"{settings.seed}/workers")
        self._workload = KafkaWorkload(
            Random(f"{settings.seed}/workload"),
            concurrency=settings.concurrency,
            max_writes_per_key=settings.max_writes_per_key,
            key_count=settings.key_count,
            txn=settings.txn,
            max_txn_length=settings.max_txn_length,
        )
        self._idle: list[_Worker] = []
        self._has_idle = asyncio.Event()
        # The number of muted nodes in the last mute event.
        self._muted_count = 0

    async def execute(self) -> None:
        """Execute all phases up to the final polls. The nodes keep running."""
        settings = self._settings
        command = " ".join(settings.command)
        self._say(f"starting {settings.node_count} nodes, seed {settings.seed}: {command}")
        await self._cluster.start()
        self._recorder = Recorder(self._loop.time, self._observe)
        self._outcome.history = self._recorder.events
        self._commit_recorder = Recorder(self._loop.time)
        self._outcome.commit_history = self._commit_recorder.events
        self._cluster.on_muted = self._note_muted
        if self._cluster.muted:
            self._note_muted()
        if self._begin is not None:
            self._begin()
        self._idle = [
            _Worker(index, self._client_factory(index)) for index in range(settings.concurrency)
        ]
        workers = list(self._idle)
        self._say(f"{settings.time_limit_s:g} s of operations")
        await self._main_phase()
        self._say(f"{settings.recovery_s:g} s of recovery, then final polls")
        await asyncio.sleep(settings.recovery_s)
        await self._final_phase(workers)

    async def audit_commits(self) -> None:
        """List committed offsets on every node. Call this after `execute`.

        The workload itself lists offsets rarely, and mostly for keys that have no commits yet.
        """
        commits = [
            event.value
            for event in self._commit_recorder.events
            if event.f == "commit" and event.type == "ok"
        ]
        keys = list(dict.fromkeys(key for offsets in commits for key in offsets))
        if not keys:
            return
        sample = keys[:: math.ceil(len(keys) / AUDIT_KEYS_MAX)]

        async def audit(node_id: str) -> None:
            with contextlib.suppress(RequestFailed):  # The commit history records it.
                await self._connect(node_id).list_committed_offsets(sample)

        async with asyncio.TaskGroup() as group:
            for node_id in self._settings.node_ids:
                if node_id not in self._cluster.muted:
                    group.create_task(audit(node_id))

    def node_of(self, event: Event) -> str:
        """Return the node to which the client of an operation was connected."""
        assert isinstance(event.process, int), "only the nemesis has a name"
        node_ids = self._settings.node_ids
        return node_ids[event.process % self._settings.concurrency % len(node_ids)]

    def _client_factory(self, index: int) -> Callable[[], KafkaClient]:
        node_ids = self._settings.node_ids
        return partial(self._connect, node_ids[index % len(node_ids)])

    def _connect(self, node_id: str) -> KafkaClient:
        return KafkaClient(
            NodeConnection(self._network, node_id, self._network.diagnostics),
            timeout_s=CLIENT_TIMEOUT_S,
            commit_recorder=self._commit_recorder,
        )

    async def _main_phase(self) -> None:
        finished = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            started_s = self._loop.time()
            for fault in self._settings.faults:
                nemesis = make_nemesis(
                    fault, network=self._network, cluster=self._cluster, note=self._note
                )
                periods = plan_fault(fault, self._settings)
                group.create_task(run_nemesis(nemesis, periods, started_s, finished))
            try:
                await self._dispatch_operations(group, started_s)
            finally:
                self._outcome.main_phase_s = self._loop.time() - started_s
            finished.set()

    async def _dispatch_operations(self, group: asyncio.TaskGroup, started_s: float) -> None:
        """Dispatch operations to idle workers at the configured rate until the time limit."""
        end_s = started_s + self._settings.time_limit_s
        next_s = started_s
        try:
            async with asyncio.timeout_at(end_s):
                while self._settings.rate:
                    await asyncio.sleep(next_s - self._loop.time())
                    worker = await self._take_idle()
                    now_s = self._loop.time()
                    operation = self._workload.next_operation(now_s - started_s)
                    group.create_task(self._perform_and_return(worker, operation))
                    gap_s = self._gap_rng.uniform(0, 2 / self._settings.rate)
                    next_s = now_s + OPERATION_S + gap_s
                await asyncio.sleep(self._settings.time_limit_s)
        except TimeoutError:
            return

    async def _take_idle(self) -> _Worker:
        while not self._idle:
            self._has_idle.clear()
            await self._has_idle.wait()
        return self._idle.pop(self._worker_rng.randrange(len(self._idle)))

    async def _perform_and_return(self, worker: _Worker, operation: WorkloadOperation) -> None:
        self._outcome.main_phase_operations += 1
        self._workload.observe(await self._perform(worker, operation))
        self._idle.append(worker)
        self._has_idle.set()

    async def _perform(self, worker: _Worker, operation: WorkloadOperation) -> Event:
        self._recorder.invoke(worker.process, operation)
        completion = await worker.perform(operation)
        event = self._recorder.complete(worker.process, operation, completion)
        if event.type == "info":
            worker.process += self._settings.concurrency
        return event

    async def _final_phase(self, workers: list[_Worker]) -> None:
        targets = self._workload.highest_offsets
        end_s = self._loop.time() + self._settings.final_polls_s
        async with asyncio.TaskGroup() as group:
            for worker in workers:
                group.create_task(self._poll_until_done(worker, FinalPolls(targets), end_s))

    async def _poll_until_done(self, worker: _Worker, polls: FinalPolls, end_s: float) -> None:
        rng = Random(f"{self._settings.seed}/final/{worker.process}")
        opening = iter(polls.opening)
        while not polls.is_done and self._loop.time() < end_s:
            operation = next(opening, WorkloadOperation("poll", [["poll"]]))
            polls.observe(await self._perform(worker, operation))
            if operation.f == "poll":
                await asyncio.sleep(rng.uniform(0, 2 * FINAL_POLL_INTERVAL_S))

    def _note(self, f: str, value: Json, reason: str | None = None) -> None:
        event = self._recorder.note(f, value, reason)
        line = f"{event.time / 1e9:6.1f} s  {f} {describe_target(value)}".rstrip()
        self._say(f"{line}: {reason}" if reason else line)

    def _note_muted(self) -> None:
        """Record the muted nodes in the history, with the reason if a node was newly muted."""
        muted = self._cluster.muted
        count_before, self._muted_count = self._muted_count, len(muted)
        if count_before:
            self._note("stop-mute", None)
        if len(muted) > count_before:
            node_id, client = list(muted.items())[-1]
            reason = (
                f"{node_id} replied to {client} after that client was closed (clients wait for "
                f"{CLIENT_TIMEOUT_S:g} s). As in Maelstrom, all further output of {node_id} is "
                "ignored"
            )
            self._note("start-mute", list(muted), reason)
        elif muted:
            self._note("start-mute", list(muted))

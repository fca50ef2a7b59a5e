"""Carries out one run.

    start the nodes → main phase: workload and nemesis → heal → quiet → final polls → audit → stop

A worker performs one operation at a time, on the node that its number gives it. After an operation
of unknown outcome (info) its process ends: the worker continues as process + concurrency, with a
new client. The old client is closed only when the next operation begins; until then a late answer
does no harm.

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
from tidings.challenge.workbench.client import Connection, KafkaClient, RequestFailed
from tidings.challenge.workbench.cluster import Cluster
from tidings.challenge.workbench.diagnostics import Diagnostics, ProtocolError
from tidings.challenge.workbench.message_log import MESSAGES, MessageEcho, MessageLog
from tidings.challenge.workbench.nemesis import haunt, make_nemesis
from tidings.challenge.workbench.network import Latency, Network, Tap, Traffic, default_services
from tidings.challenge.workbench.operations import Completion, Operation, Recorder
from tidings.challenge.workbench.processes import NodeFailed, first_failure
from tidings.challenge.workbench.progress import tell_target
from tidings.challenge.workbench.schedule import plan_fault
from tidings.challenge.workbench.settings import CLIENT_TIMEOUT_S, Settings
from tidings.challenge.workbench.workload import FinalPolls, KafkaWorkload
from tidings.types import Json

FINAL_POLL_INTERVAL_S: Final = 0.2
"""The mean time between two final polls of one worker."""

HANDLING_S: Final = 0.0003
"""How much longer Maelstrom takes to pass on a message than this program."""

OPERATION_S: Final = 0.0002
"""How long Jepsen takes to choose the next operation. It does not catch up after a delay."""

AUDIT_KEYS_MAX: Final = 8
"""The number of keys in the audit's list request. A node may read them one at a time."""

Say = Callable[[str], None]
"""Takes a line of output."""


class Spectator(Protocol):
    """Shows the progress of a run."""

    def say(self, line: str) -> None:
        """Show a step of the run, or a part of its report."""

    def echo(self, line: str) -> None:
        """Show a line of a node's stderr."""

    def begin(self, settings: Settings, traffic: Traffic) -> None:
        """Called when operations begin; `traffic` keeps counting."""

    def observe(self, event: Event) -> None:
        """Take an event of the history, as it happens."""

    def end(self) -> None:
        """Called after the last event."""


class Interrupted(Exception):
    """The user interrupted the run."""


@dataclass(slots=True)
class Outcome:
    """The outcome of a run."""

    history: list[Event] = field(default_factory=list)
    commit_history: list[Event] = field(default_factory=list)
    """See `tidings.challenge.checker.commits`."""
    protocol_errors: list[ProtocolError] = field(default_factory=list)
    traffic: Traffic = field(default_factory=Traffic)
    main_phase_s: float = 0.0
    """How long the main phase lasted, without the quiet time and the final polls."""
    main_phase_operations: int = 0
    is_interrupted: bool = False
    """Whether it was ended early: then there were no final polls."""
    failure: str | None = None
    """Why the run could not be carried out, if it could not."""


def precise_loop() -> asyncio.AbstractEventLoop:
    """Return a loop for `run`: with epoll, timers would be rounded up to milliseconds."""
    return asyncio.SelectorEventLoop(selectors.SelectSelector())


async def run(settings: Settings, *, spectator: Spectator, interrupt: asyncio.Event) -> Outcome:
    """Carry out one run. Every process it started is gone when it returns or raises.

    Args:
        settings: What to do; every message is written to `MESSAGES` in its store.
        spectator: Watches.
        interrupt: Ends the run at once when it is set.
    """
    outcome = Outcome()
    messages = MessageLog(settings.store / MESSAGES, asyncio.get_running_loop().time)
    diagnostics = Diagnostics(
        lambda error: spectator.say(f"protocol error: {error.node} {error.problem}")
    )
    network = _make_network(settings, _make_tap(settings, messages, spectator.echo), diagnostics)
    cluster = Cluster(settings, network, spectator.echo if settings.log_stderr else None)

    def begin() -> None:
        messages.begin()
        spectator.begin(settings, network.traffic)

    phases = Run(
        settings, network, cluster, outcome, spectator.say, begin=begin, observe=spectator.observe
    )
    try:
        await _supervise(phases, cluster, interrupt, outcome)
        outcome.traffic = copy.deepcopy(network.traffic)
        if outcome.failure is None and not outcome.is_interrupted:
            await phases.audit_commits()
        if diagnostics.unanswered:
            await cluster.drain()
            if not settings.faults and not cluster.muted:
                diagnostics.report_unexplained_timeout()
    finally:
        spectator.end()
        await cluster.stop()
        messages.close()
    outcome.protocol_errors = diagnostics.errors
    return outcome


async def _supervise(
    phases: "Run", cluster: Cluster, interrupt: asyncio.Event, outcome: Outcome
) -> None:
    """Execute the phases until they finish, a node fails or the user interrupts."""
    try:
        async with asyncio.TaskGroup() as group:
            guards = [
                group.create_task(cluster.watch()),
                group.create_task(_raise_when_set(interrupt)),
            ]
            await phases.carry_out()
            for guard in guards:
                guard.cancel()
    except* Interrupted:
        outcome.is_interrupted = True
    except* NodeFailed as failures:
        outcome.failure = str(first_failure(failures))
    finally:
        cluster.on_muted = None  # The history is complete.


def _make_tap(settings: Settings, messages: MessageLog, echo: Say) -> Tap:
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
    """Performs operations, one at a time, under the number of its process."""

    def __init__(self, index: int, make_client: Callable[[], KafkaClient]) -> None:
        self.process = index
        self._make_client = make_client
        self._client = make_client()
        # The process that `_client` belongs to.
        self._client_process = index

    async def perform(self, operation: Operation) -> Completion:
        if self._client_process != self.process:
            self._client.close()
            self._client = self._make_client()
            self._client_process = self.process
        return await self._client.perform(operation)


class Run:
    """The phases of a run on a cluster that is not started yet.

    Args:
        settings: What to do.
        network: What the cluster and the clients use.
        cluster: The nodes.
        outcome: Filled in during the run.
        say: Takes a line for each step.
        begin: Called when the nodes are up and operations begin.
        observe: Takes every event of the history.
    """

    def __init__(
        self,
        settings: Settings,
        network: Network,
        cluster: Cluster,
        outcome: Outcome,
        say: Say,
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
        # Separate, because the number of choices among workers depends on the nodes.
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
        # How many nodes the last event about muted ones named.
        self._muted_count = 0

    async def carry_out(self) -> None:
        """Carry out all phases, but do not stop the nodes."""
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
            _Worker(index, self._client_maker(index)) for index in range(settings.concurrency)
        ]
        workers = list(self._idle)
        self._say(f"{settings.time_limit_s:g} s of operations")
        await self._main_phase()
        self._say(f"{settings.recovery_s:g} s of quiet, then final polls")
        await asyncio.sleep(settings.recovery_s)
        await self._final_phase(workers)

    async def audit_commits(self) -> None:
        """List committed offsets on every node. Call it after the phases.

        The workload lists rarely, and mostly keys that have no commits yet.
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

    def _client_maker(self, index: int) -> Callable[[], KafkaClient]:
        node_ids = self._settings.node_ids
        return partial(self._connect, node_ids[index % len(node_ids)])

    def _connect(self, node_id: str) -> KafkaClient:
        return KafkaClient(
            Connection(self._network, node_id, self._network.diagnostics),
            timeout_s=CLIENT_TIMEOUT_S,
            commit_recorder=self._commit_recorder,
        )

    async def _main_phase(self) -> None:
        over = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            started_s = self._loop.time()
            for fault in self._settings.faults:
                nemesis = make_nemesis(
                    fault, network=self._network, cluster=self._cluster, note=self._note
                )
                spells = plan_fault(fault, self._settings)
                group.create_task(haunt(nemesis, spells, started_s, over))
            try:
                await self._ask(group, started_s)
            finally:
                self._outcome.main_phase_s = self._loop.time() - started_s
            over.set()

    async def _ask(self, group: asyncio.TaskGroup, started_s: float) -> None:
        """Let idle workers perform operations at the configured rate until the time is over."""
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

    async def _perform_and_return(self, worker: _Worker, operation: Operation) -> None:
        self._outcome.main_phase_operations += 1
        self._workload.observe(await self._perform(worker, operation))
        self._idle.append(worker)
        self._has_idle.set()

    async def _perform(self, worker: _Worker, operation: Operation) -> Event:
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
                group.create_task(self._poll_finally(worker, FinalPolls(targets), end_s))

    async def _poll_finally(self, worker: _Worker, polls: FinalPolls, end_s: float) -> None:
        rng = Random(f"{self._settings.seed}/final/{worker.process}")
        opening = iter(polls.opening)
        while not polls.is_done and self._loop.time() < end_s:
            operation = next(opening, Operation("poll", [["poll"]]))
            polls.observe(await self._perform(worker, operation))
            if operation.f == "poll":
                await asyncio.sleep(rng.uniform(0, 2 * FINAL_POLL_INTERVAL_S))

    def _note(self, f: str, value: Json, why: str | None = None) -> None:
        event = self._recorder.note(f, value, why)
        told = f"{event.time / 1e9:6.1f} s  {f} {tell_target(value)}".rstrip()
        self._say(f"{told}: {why}" if why else told)

    def _note_muted(self) -> None:
        """Note which nodes are muted now, and why, if there is another one."""
        muted = self._cluster.muted
        count_before, self._muted_count = self._muted_count, len(muted)
        if count_before:
            self._note("stop-mute", None)
        if len(muted) > count_before:
            node_id, client = list(muted.items())[-1]
            why = (
                f"{node_id} answered {client} after that client was closed (clients wait for "
                f"{CLIENT_TIMEOUT_S:g} s). As in Maelstrom, nothing that {node_id} prints is read "
                "any more"
            )
            self._note("start-mute", list(muted), why)
        elif muted:
            self._note("start-mute", list(muted))

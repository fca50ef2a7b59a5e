"""One simulated run, from its plan to its verdict.

start → anything may happen → heal → every node serves → late calls land → every node has
everything, and all have the same → the checker judges the history

`node_simulation`, `cluster_simulation` and `group_simulation` fill these phases.
"""

import asyncio
import contextlib
import gc
import logging
import traceback
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from tidings.challenge.checker.history import Event
from tidings.challenge.checker.kafka import check
from tidings.simulator.clients.clients import Clients, Records
from tidings.simulator.clients.recording import within
from tidings.simulator.faults.nemesis import haunt
from tidings.simulator.judges.audit import digest
from tidings.simulator.judges.reference import Held, Reference
from tidings.simulator.plan import Plan
from tidings.simulator.trace import Trace
from tidings.simulator.world import N, World
from tidings.testing.loop import SimLoop, new_loop

CONVERGE_S: Final = 30.0
"""Within this time after the last request, all nodes have folded the whole journal."""

QUIET_S: Final = 1.0
"""Pauses at the end."""


@dataclass(slots=True)
class Outcome:
    """The result of a run."""

    plan: Plan
    trace: Trace
    failure: str | None = None
    """Why it failed, with the place in the code; None if it did not."""
    history: list[Event] = field(default_factory=list)
    events_before: int = 0
    """How many events of the history are records from before the start of the nodes."""
    simulated_s: float = 0.0

    @property
    def operation_count(self) -> int:
        """How many operations clients invoked."""
        events = self.history[self.events_before :]
        return sum(1 for event in events if event.type == "invoke")

    @property
    def counts(self) -> Counter[str]:
        """How often each kind of operation, fault and outcome happened."""
        return self.trace.counts


Run = Callable[[Any, Outcome], Coroutine[Any, Any, None]]
"""Carries out a plan, of the type that belongs to it."""


def carry_out(
    plan: Plan, run: Run, *, make_loop: Callable[[], SimLoop] = new_loop, keep_trace: bool = False
) -> Outcome:
    """Carry out a plan and judge the history; whatever goes wrong is in the outcome."""
    outcome = Outcome(plan, Trace(is_kept=keep_trace))
    with _without_collector():
        _carry_out(outcome, make_loop, run)
    return outcome


def _carry_out(outcome: Outcome, make_loop: Callable[[], SimLoop], run: Run) -> None:
    # Separate from `carry_out`, so that nothing keeps the loop when garbage is collected.
    loop = make_loop()
    trace = outcome.trace
    trace.now_s = loop.time
    with _logs_into(trace) as complaints:
        try:
            loop.run_until_complete(run(outcome.plan, outcome))
            _judge(outcome)
            assert not complaints, f"a node logged an error:\n{complaints[0]}"
        except Exception as error:  # noqa: BLE001 -- whatever went wrong is the outcome
            outcome.failure = "".join(traceback.format_exception(_single(error)))
            if complaints:
                outcome.failure = f"{complaints[0]}\n{outcome.failure}"
        finally:
            ended_s = outcome.simulated_s = loop.time()
            loop.cancel_all()
            loop.close()
            # The trace must not keep the loop, and with it the whole run, in memory.
            trace.now_s = lambda: ended_s


def _single(error: BaseException) -> BaseException:
    """Return the error without the exception groups of one that task groups add."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error


class _Listener(logging.Handler):
    """Writes the logs of nodes into the trace. A logged error fails the run."""

    def __init__(self, trace: Trace) -> None:
        super().__init__()
        self._trace = trace
        self.complaints: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        if self._trace.is_kept:
            self._trace.add("log", record.levelname.lower(), record.getMessage())
        if record.levelno >= logging.ERROR:
            self.complaints.append(self.format(record))


@contextlib.contextmanager
def _without_collector() -> Iterator[None]:
    """Turn Python's garbage collector off: a run leaves a megabyte, and collecting costs a tenth.

    At the end it collects only the youngest generation; a full collection would cost as much again.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        gc.collect(0)
        if was_enabled:
            gc.enable()


@contextlib.contextmanager
def _logs_into(trace: Trace) -> Iterator[list[str]]:
    logger = logging.getLogger("tidings")
    listener = _Listener(trace)
    propagates, logger.propagate = logger.propagate, False
    logger.addHandler(listener)
    try:
        yield listener.complaints
    finally:
        logger.removeHandler(listener)
        logger.propagate = propagates


def _judge(outcome: Outcome) -> None:
    verdict = check(outcome.history)
    sentences = [f"{name}: {verdict.anomalies[name][0].sentence}" for name in verdict.bad]
    assert verdict.valid, "; ".join(sentences)
    if outcome.trace.is_kept:
        outcome.trace.add("checker", "valid", f"{verdict.event_count} events")


# The phases of a run ------------------------------------------------------------------------------

Beside = Callable[[asyncio.TaskGroup], Sequence[asyncio.Task[None]]]
"""Starts what else happens during the faults."""


async def trouble(world: World[N], beside: Beside = lambda _: ()) -> None:
    """Let the faults of the plan happen for the time of the plan, and end them."""
    plan = world.plan
    async with asyncio.TaskGroup() as tasks:
        happening = [
            tasks.create_task(haunt(world, kind, interval_s), name=kind)
            for kind, interval_s in plan.intervals_s.items()
        ]
        happening += beside(tasks)
        if plan.trims:
            happening.append(tasks.create_task(world.backups.watch(), name="backups"))
        await asyncio.sleep(plan.time_limit_s)
        for task in happening:
            task.cancel()
    world.heal()


async def main_phase(world: World[N], clients: Clients[N], beside: Beside = lambda _: ()) -> None:
    """Let clients work under the faults of the plan."""
    async with asyncio.TaskGroup() as workers:
        for number in range(world.plan.client_count):
            context = world.context(f"c{number}")
            workers.create_task(clients.work(number), name=f"client {number}", context=context)
        await trouble(world, beside)
        clients.is_over = True


async def prove_service(world: World[N], clients: Clients[N]) -> None:
    """Check that every node accepts a record, and wait for the last late call."""
    async with asyncio.TaskGroup() as proofs:
        for node in world.nodes:
            name = f"proof {node.node_id}"
            context = world.context(name)
            proofs.create_task(clients.prove_service(node), name=name, context=context)
    # Late calls still bring records; the judge wants them seen before the last operation.
    await asyncio.sleep(max(0, world.weather.calm_s - asyncio.get_running_loop().time()) + QUIET_S)


async def read_everywhere(world: World[N], clients: Clients[N]) -> Records:
    """Read everything through every node; return it.

    Raises:
        AssertionError: A node has other records than the first one, or none in time.
    """
    async with asyncio.TaskGroup() as readers:
        reading = [
            readers.create_task(clients.read_all(node), context=world.context("reader"))
            for node in world.nodes
        ]
    first, *others = [task.result() for task in reading]
    for node, found in zip(world.nodes[1:], others, strict=True):
        check_same(node.node_id, found, first)
    return first


def check_same(who: str, found: Records, expected: Records) -> None:
    """Check that no offset has another record than before."""
    for key, there in found.items():
        before = expected[key]
        differing = [at for at in there if at in before and there[at] != before[at]]
        assert not differing, f"{who} has other records in {key} at {differing}"


async def converge(world: World[N], judge: type[Reference] = Reference) -> None:
    """Wait until all nodes have folded the present journal, and compare their states.

    Nodes without gossip and with tiny pages may keep collecting garbage of each other's collecting.
    The journal grows meanwhile, and nodes have folded more or less of it.
    """
    await asyncio.sleep(QUIET_S)
    auditor = world.auditor
    known = len(auditor.entries(world.storage))
    async with within(CONVERGE_S, "all nodes know the whole journal"):
        while True:
            if all(node.running_log.journal.state.next_slot >= known for node in world.nodes):
                break
            await asyncio.sleep(QUIET_S)
    assert not auditor.lost, f"A5: {auditor.lost[0]}"
    states = [(node.node_id, node.running_log.journal.state) for node in world.nodes]
    held = [Held(node_id, state.next_slot, digest(state)) for node_id, state in states]
    reference = judge(world.storage, world.trace, world.plan.page_format)
    reference.check(
        auditor.entries(world.storage), auditor.read, held, compacted=auditor.read_compacted
    )

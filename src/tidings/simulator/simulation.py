"""One simulated run, from its plan to its verdict.

A run has these phases:

- Nodes start, and clients work under faults.
- All faults end. Every node must accept a record, and delayed calls arrive.
- Every node must return all records, and all must have the same state.
- The stores are verified and copied, and the checker judges the history.

The `*_simulation` modules combine these phases for their kinds of runs.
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
from tidings.engine.write.uploader import SPARE_S
from tidings.simulator.clients.clients import Clients, Records
from tidings.simulator.clients.linger_churn import switch_lingering
from tidings.simulator.clients.recording import within
from tidings.simulator.faults.nemesis import inject_faults
from tidings.simulator.faults.tiny_steps import tiny_steps
from tidings.simulator.judges.audit import digest
from tidings.simulator.judges.reference import NodeState, Reference
from tidings.simulator.plan import Plan
from tidings.simulator.trace import Trace
from tidings.simulator.world import SimNode, World
from tidings.testing.loop import SimLoop, new_loop

CONVERGE_S: Final = 30.0
"""The time limit for all nodes to fold the whole journal after the last request."""

QUIET_S: Final = 1.0
"""The length of pauses in the final phases."""


@dataclass(slots=True)
class Outcome:
    """The result of a run."""

    plan: Plan
    trace: Trace
    failure: str | None = None
    """The failure with its traceback; None if the run passed."""
    history: list[Event] = field(default_factory=list)
    events_before: int = 0
    """The number of history events for records that were stored before the nodes started."""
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


RunFunction = Callable[[Any, Outcome], Coroutine[Any, Any, None]]
"""Executes a plan of the matching type."""


def execute(
    plan: Plan,
    run: RunFunction,
    *,
    make_loop: Callable[[], SimLoop] = new_loop,
    keep_trace: bool = False,
) -> Outcome:
    """Execute a plan and judge the history. Failures are reported in the outcome, not raised."""
    outcome = Outcome(plan, Trace(is_kept=keep_trace))
    with _without_collector(), tiny_steps(plan):
        _execute(outcome, make_loop, run)
    return outcome


def _execute(outcome: Outcome, make_loop: Callable[[], SimLoop], run: RunFunction) -> None:
    # Separate from `execute`, so that no local variable holds the loop when garbage is collected.
    loop = make_loop()
    trace = outcome.trace
    trace.now_s = loop.time
    with _logs_into(trace) as errors:
        try:
            loop.run_until_complete(run(outcome.plan, outcome))
            _judge(outcome)
            assert not errors, f"a node logged an error:\n{errors[0]}"
        except Exception as error:  # noqa: BLE001 -- whatever went wrong is the outcome
            outcome.failure = "".join(traceback.format_exception(_unwrap(error)))
            if errors:
                outcome.failure = f"{errors[0]}\n{outcome.failure}"
        finally:
            ended_s = outcome.simulated_s = loop.time()
            loop.cancel_all()
            loop.close()
            # The trace must not keep the loop, and with it the whole run, in memory.
            trace.now_s = lambda: ended_s


def _unwrap(error: BaseException) -> BaseException:
    """Unwrap an error from the single-member exception groups that task groups add."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error


class _LogHandler(logging.Handler):
    """Writes the logs of nodes into the trace. A logged error fails the run."""

    def __init__(self, trace: Trace) -> None:
        super().__init__()
        self._trace = trace
        self.errors: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        if self._trace.is_kept:
            self._trace.add("log", record.levelname.lower(), record.getMessage())
        if record.levelno >= logging.ERROR:
            self.errors.append(self.format(record))


@contextlib.contextmanager
def _without_collector() -> Iterator[None]:
    """Disable Python's garbage collector, which takes 10 % of the run time to free a megabyte.

    At the end only the youngest generation is collected. A full collection would cost another 10 %.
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
    listener = _LogHandler(trace)
    propagates, logger.propagate = logger.propagate, False
    logger.addHandler(listener)
    try:
        yield listener.errors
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

ExtraTasks = Callable[[asyncio.TaskGroup], Sequence[asyncio.Task[None]]]
"""Starts additional tasks for the fault phase."""


async def trouble[N: SimNode](world: World[N], extra_tasks: ExtraTasks = lambda _: ()) -> None:
    """Inject the plan's faults for its time limit, and then end them."""
    plan = world.plan
    async with asyncio.TaskGroup() as tasks:
        happening = [
            tasks.create_task(inject_faults(world, kind, interval_s), name=kind)
            for kind, interval_s in plan.intervals_s.items()
        ]
        happening += extra_tasks(tasks)
        if plan.blob_linger_ms:
            happening.append(tasks.create_task(switch_lingering(world), name="linger"))
        if plan.trims:
            happening.append(tasks.create_task(world.backups.watch(), name="backups"))
        await asyncio.sleep(plan.time_limit_s)
        for task in happening:
            task.cancel()
    world.heal()


async def main_phase[N: SimNode](
    world: World[N], clients: Clients[N], extra_tasks: ExtraTasks = lambda _: ()
) -> None:
    """Run the client workload under the plan's faults."""
    async with asyncio.TaskGroup() as workers:
        for number in range(world.plan.client_count):
            context = world.context(f"c{number}")
            workers.create_task(clients.work(number), name=f"client {number}", context=context)
        await trouble(world, extra_tasks)
        clients.is_over = True


async def prove_service[N: SimNode](world: World[N], clients: Clients[N]) -> None:
    """Check that every node accepts a record, and wait until all delayed calls have arrived."""
    async with asyncio.TaskGroup() as proofs:
        for node in world.nodes:
            name = f"proof {node.node_id}"
            context = world.context(name)
            proofs.create_task(clients.prove_service(node), name=name, context=context)
    # Delayed calls can still store records, which the checker must see in the final reads.
    await asyncio.sleep(
        max(0, world.fault_model.calm_s - asyncio.get_running_loop().time()) + QUIET_S
    )


async def read_everywhere[N: SimNode](world: World[N], clients: Clients[N]) -> Records:
    """Read all records through every node, and return them.

    Raises:
        AssertionError: A node returns different records than the first, or times out.
    """
    async with asyncio.TaskGroup() as readers:
        reading = [
            readers.create_task(clients.read_all(node), context=world.context("reader"))
            for node in world.nodes
        ]
    first, *others = [task.result() for task in reading]
    for node, records in zip(world.nodes[1:], others, strict=True):
        check_same(node.node_id, records, first)
    return first


def check_same(reader: str, actual: Records, expected: Records) -> None:
    """Check that every offset still has the same record."""
    for key, records in actual.items():
        previous = expected[key]
        differing = [at for at in records if at in previous and records[at] != previous[at]]
        assert not differing, f"{reader} has different records in {key} at {differing}"


async def converge[N: SimNode](world: World[N], judge: type[Reference] = Reference) -> None:
    """Wait until all nodes have folded the current journal, and compare their states.

    Without gossip and with tiny pages, one node's garbage collection may keep creating garbage for
    the others. The journal then keeps growing, so each node is compared at its own slot.
    """
    await asyncio.sleep(QUIET_S)
    storage = world.storage
    if any(
        storage.has_come_back(name) and storage.has_owner(name) for name in storage.blob_names()
    ):
        # Its writer may be keeping it for a resend, and deletes it only afterwards.
        await asyncio.sleep(2 * SPARE_S)
    auditor = world.auditor
    entry_count = len(auditor.entries(world.storage))
    async with within(CONVERGE_S, "all nodes know the whole journal"):
        while True:
            if all(node.running_log.journal.state.next_slot >= entry_count for node in world.nodes):
                break
            await asyncio.sleep(QUIET_S)
    assert not auditor.lost, f"A5: {auditor.lost[0]}"
    states = [(node.node_id, node.running_log.journal.state) for node in world.nodes]
    node_states = [NodeState(node_id, state.next_slot, digest(state)) for node_id, state in states]
    reference = judge(world.storage, world.trace, world.plan.page_format)
    reference.check(
        auditor.entries(world.storage), auditor.read, node_states, compacted=auditor.read_compacted
    )

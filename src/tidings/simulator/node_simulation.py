"""One simulated run of Maelstrom nodes, with the engine or another design."""

import asyncio
import re
from collections.abc import Coroutine
from typing import Any, Final

from tidings.engine.journal import CHECKPOINT_CELL, checkpoint_slot
from tidings.engine.log import Log
from tidings.simulator.clients.churn import CHURNERS, churn, read_all_retained, read_retained
from tidings.simulator.clients.compaction_churn import (
    COMPACTION_CHURNERS,
    churn_compacted,
    read_compacted,
)
from tidings.simulator.clients.conditional_churn import churn_conditionally
from tidings.simulator.clients.erasure_churn import MarkedRecords
from tidings.simulator.clients.group_churn import churn_groups
from tidings.simulator.clients.node_clients import NodeClients
from tidings.simulator.clients.recording import within
from tidings.simulator.clients.steady_producers import produce_steadily
from tidings.simulator.clients.transaction_churn import check_transactions, churn_transactions
from tidings.simulator.faults.damage import PAGE_SLOTS_MAX, collect_despite_damage
from tidings.simulator.faults.hardship import endure, short_lives
from tidings.simulator.nodes.node_world import NodeWorld
from tidings.simulator.plan import Plan
from tidings.simulator.simulation import (
    QUIET_S,
    Outcome,
    check_same,
    converge,
    main_phase,
    prove_service,
    read_everywhere,
)

COLLECT_S: Final = 600.0
"""The time limit for deleting all garbage, including orphans, unless the collector's limits are
tiny. Nodes that restart every two seconds and compact one key per life need this long.
"""


async def run_nodes(plan: Plan, outcome: Outcome) -> None:
    """Run one node simulation according to `plan`."""
    async with asyncio.TaskGroup() as tasks:
        world = NodeWorld(plan, tasks, outcome.trace)
        clients = NodeClients(world)
        outcome.history = clients.recorder.events
        if plan.design == "journal":
            for record in world.fill():
                clients.note_sent(*record)
            outcome.events_before = len(outcome.history)
        marks = MarkedRecords(world) if plan.erasure_lag_ms >= 0 else None
        world.start_all()
        await main_phase(world, clients, lambda tasks: _extra_tasks(world, marks, tasks))
        await prove_service(world, clients)
        records = await read_everywhere(world, clients)
        if plan.design == "journal":
            if marks is not None:
                await marks.check()
            if plan.collects_at_once:
                await _collect_under_hardship(world)
                # Collecting and rewriting must not have deleted any record.
                check_same("the cluster", await read_everywhere(world, clients), records)
                for node in world.nodes:
                    await read_all_retained(world, node)
                    await read_compacted(world, node.running_log)
            for node in world.nodes:
                await check_transactions(world, node)
            await converge(world)
        world.end()
        if plan.design == "journal":
            await world.backups.check_final()


def _extra_tasks(
    world: NodeWorld, marks: MarkedRecords | None, tasks: asyncio.TaskGroup
) -> list[asyncio.Task[None]]:
    """Start the clients that use the log alongside the workload."""
    clients: list[Coroutine[Any, Any, None]] = []
    if world.plan.trims:
        numbered = ((churn, CHURNERS), (churn_compacted, COMPACTION_CHURNERS))
        for client, count in numbered:
            clients += [
                client(world, node, number) for node in world.nodes for number in range(count)
            ]
        for extra in (churn_groups, churn_transactions, churn_conditionally, read_retained):
            clients += [extra(world, node) for node in world.nodes]
    if marks is not None:
        clients += map(marks.churn, world.nodes)
    started = [tasks.create_task(client) for client in clients]
    return started + (produce_steadily(world, tasks) if world.plan.steady_producers else [])


async def _collect_under_hardship(world: NodeWorld) -> None:
    """Collect garbage under further faults, unless the run is part of a fault sweep."""
    if world.plan.failing_call is not None:
        await _collect(world)
        return
    if world.plan.page_slots <= PAGE_SLOTS_MAX:
        await endure(world)
        await collect_despite_damage(world)
    async with short_lives(world):
        await _collect(world)


async def _collect(world: NodeWorld) -> None:
    """Wait until all garbage is deleted (A7)."""
    async with within(COLLECT_S, "all garbage is collected"):
        while True:
            logs = [node.log for node in world.nodes]
            if all(log is not None and _is_collected(log) for log in logs) and (
                not world.plan.collects_orphans_soon or _has_no_orphans(world)
            ):
                return
            await asyncio.sleep(QUIET_S)


def _is_collected(log: Log) -> bool:
    collection = log.state.collection
    dead = [page for page in collection.dead_pages if page < log.state.durable_pages]
    return log.has_recovered and not dead and not collection.condemned


def _has_no_orphans(world: NodeWorld) -> bool:
    """Whether no orphan or superseded checkpoint is stored, or can still be stored."""
    numbers = [node.log.state.blob_numbers for node in world.nodes if node.log is not None]
    if any(view.reserved or view.doomed or view.unneeded for view in numbers):
        return False
    named = checkpoint_slot(world.storage.cell(CHECKPOINT_CELL))
    checkpoints = [name for name in world.storage.blob_names() if name.startswith("checkpoint/")]
    older = [name for name in checkpoints if int(re.split("[/-]", name)[1]) < named]
    return all(map(world.storage.has_come_back, older))

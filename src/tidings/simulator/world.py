"""The base class of simulated worlds, whose nodes crash and restart until all faults end.

`nodes.node_world` has Maelstrom nodes, and `brokers.cluster_world` has complete brokers.
"""

import asyncio
import contextvars
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from functools import cached_property
from random import Random
from typing import Final

from tidings.core.pages import PageFormat
from tidings.engine.log import Log
from tidings.simulator.faults.fault_model import FaultModel
from tidings.simulator.judges.audit import Auditor
from tidings.simulator.judges.backup_judge import BackupJudge
from tidings.simulator.nodes.incarnation import Incarnation
from tidings.simulator.nodes.storage import Storage
from tidings.simulator.plan import Plan
from tidings.simulator.trace import Trace
from tidings.testing.clock import SimClock

RESTART_S_MAX: Final = 2.0
"""The longest downtime of a node after an unplanned exit."""

Repair = Callable[[], None]
"""Ends a fault."""


Pairs = Sequence[tuple[str, str]]
"""Pairs of hosts (sender, receiver) whose link is cut."""


def between(one: Sequence[str], other: Sequence[str]) -> Pairs:
    """Return all (sender, receiver) pairs between two groups of hosts, in both directions."""
    pairs = [(a, b) for a in one for b in other]
    return pairs + [(b, a) for a, b in pairs]


class SimNode:
    """A node or broker: its current life, and the state that survives restarts."""

    def __init__(self, node_id: str) -> None:
        self.node_id = node_id
        self.clock = SimClock(asyncio.get_running_loop().time)
        self.life_count = 0
        # None while the node is down.
        self.life: Incarnation | None = None

    @property
    def log(self) -> Log | None:
        """The node's log, or None while the node is not serving."""
        raise NotImplementedError

    @property
    def running_log(self) -> Log:
        """The node's log. Once all faults have ended, every node must have one."""
        assert self.log is not None, f"{self.node_id} is down although all faults have ended"
        return self.log

    @property
    def running_life(self) -> Incarnation:
        """The node's current life. Once all faults have ended, every node must have one."""
        assert self.life is not None, f"{self.node_id} is down although all faults have ended"
        return self.life


class Links:
    """The network between nodes."""

    def __init__(self) -> None:
        # The links that are currently cut.
        self.cut: dict[tuple[str, str], None] = {}

    def repair(self) -> None:
        """Deliver held-back messages over repaired links. By default, cut links lose messages."""


class World[N: SimNode](ABC):
    """The nodes, their network and their stores."""

    network: Links
    storage: Storage

    def __init__(
        self,
        plan: Plan,
        tasks: asyncio.TaskGroup,
        trace: Trace,
        fault_model: FaultModel,
        nodes: list[N],
    ) -> None:
        self.plan = plan
        self.trace = trace
        self.fault_model = fault_model
        self.nodes = nodes
        self.auditor = Auditor(trace)
        self.is_healed = False
        # Whether the run is over, so that even pending restarts are skipped.
        self._is_over = False
        self._tasks = tasks
        self._restarts = Random(f"{plan.seed}/restarts")

    @property
    def node_ids(self) -> list[str]:
        """The ids of all nodes."""
        return [node.node_id for node in self.nodes]

    @property
    def page_format(self) -> PageFormat:
        """The format of the journal's pages."""
        return self.plan.page_format

    @cached_property
    def backups(self) -> BackupJudge:
        """The judge that verifies and backs up the stores."""
        return BackupJudge(self.storage, self.page_format, self.trace, self.plan.seed)

    def others(self, node: N) -> list[str]:
        """Return the ids of all other nodes."""
        return [name for name in self.node_ids if name != node.node_id]

    def context(self, _client: str) -> contextvars.Context | None:
        """Return the context for a client's tasks; None for the default."""
        return None

    # Lives --------------------------------------------------------------------------------------

    def start(self, node: N) -> None:
        """Start a node with empty memory, unless it is up or the run is over."""
        if node.life is not None or self._is_over:
            return
        node.life_count += 1
        node.life = self._begin(node)
        self.trace.add(node.node_id, "starts", f"life {node.life_count}")

    @abstractmethod
    def _begin(self, node: N) -> Incarnation:
        """Create a new life of a node, and start its task."""

    def _new_life(self, node: N) -> Incarnation:
        return Incarnation(
            node.node_id,
            node.life_count,
            fault_model=self.fault_model,
            trace=self.trace,
            crash=self.crash_in_call,
        )

    def crash(self, node: N) -> None:
        """Kill a node if it is up. Its in-flight store calls still arrive."""
        life = node.life
        if life is not None:
            self.trace.add(node.node_id, "dies")
            self._end_life(node, life)
            life.task.cancel()

    def _end_life(self, node: N, life: Incarnation) -> None:
        """Mark a life as ended, and its node as down."""
        node.life = None
        life.is_over = True

    def crash_in_call(self, life: Incarnation, fault: str) -> None:
        """Kill a node during a store call, and restart it later."""
        node = next(node for node in self.nodes if node.node_id == life.node_id)
        if node.life is life:
            self.trace.add(node.node_id, fault)
            self.crash(node)
            self._tasks.create_task(self._restart(node))

    async def _restart(self, node: N) -> None:
        await asyncio.sleep(self._restarts.uniform(0, RESTART_S_MAX))
        self.start(node)

    def start_all(self) -> None:
        """Start every node that is down."""
        for node in self.nodes:
            self.start(node)

    def end(self) -> None:
        """Kill all nodes permanently."""
        self._is_over = True
        for node in self.nodes:
            self.crash(node)

    # Faults -------------------------------------------------------------------------------------

    def cut(self, pairs: Pairs) -> Repair:
        """Cut the links between pairs of hosts."""
        self.network.cut.update(dict.fromkeys(pairs))

        def repair() -> None:
            for pair in pairs:
                self.network.cut.pop(pair, None)
            self.network.repair()

        return repair

    def heal(self) -> None:
        """End all faults."""
        self.is_healed = True
        self.trace.add("world", "heals")
        self.fault_model.heal()
        self.network.cut.clear()
        self.storage.fill_up(order=False, blobs=False)
        for node in self.nodes:
            if node.life is not None:
                node.life.reach_stores()
                node.life.resume()
        self.network.repair()
        self.start_all()

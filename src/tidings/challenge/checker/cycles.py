"""Finds dependency cycles, in which an operation transitively precedes itself.

An operation precedes another for one of three reasons:

    wr          it sent a message that the other polled
    ww          it sent the message just before the other's in the version order (optional)
    realtime    it completed successfully before the other began

As in Elle, a cycle is named after its edges: G0 has only ww, and G1c has ww and wr. G0-realtime and
G1c-realtime also have realtime edges. Each is reported with the consistency level that it violates
(PL-1, PL-2, strong-PL-1, strong-PL-2), as `…-cycle-exists`. Only the strongest anomalies of each
strongly connected component are reported. Real-time order implies process order, so there are no
`-process` variants. Anti-dependencies (rw) do not apply to this workload.

Real-time order would need a quadratic number of edges. Instead, time is a chain of nodes, one per
event. An operation has an edge to the moment of its successful completion, each moment to the next
one, and the moment of an invocation to its operation.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from tidings.challenge.checker.components import Successors, components, shortest_cycle
from tidings.challenge.checker.evidence import Evidence
from tidings.challenge.checker.operations import TRANSFERS, Operation, describe
from tidings.challenge.checker.verdict import Anomaly, Findings

_EVENTS_SHOWN_MAX = 64
"""How many events of a strongly connected component an anomaly lists."""


def check_cycles(evidence: Evidence, findings: Findings, *, ww_deps: bool) -> None:
    """Report the cycles of each strongly connected component."""
    if not ww_deps and not _has_transactions(evidence) and not _contradicts_time(evidence):
        return
    graph = _build_graph(evidence, ww_deps=ww_deps)
    for component in components(graph.time_nodes(), graph.successors):
        _Component(graph, component).check(findings)


def _has_transactions(evidence: Evidence) -> bool:
    """Whether any operation both sends and polls. If none does, wr edges alone form no cycle."""
    return any(operation.sends and operation.polls for operation in evidence.operations)


def _contradicts_time(evidence: Evidence) -> bool:
    """Whether a cycle exists, given that no operation both sends and polls.

    One exists if and only if a poll succeeded before the send of one of its messages began.
    Otherwise each send can be placed between its invocation and the first poll that saw it, and
    every dependency points forward in time.
    """
    return any(
        sender is not None and operation.completed_at < sender.invoked_at
        for operation in evidence.operations
        if operation.type == "ok"
        for key, batch in operation.polls.items()
        for sender in map(evidence.sender_of.get(key, {}).get, batch.messages)
    )


@dataclass(slots=True)
class _Graph:
    """The dependency graph, whose nodes are operations and moments.

    Nodes are integers. 2p is the moment of the event at position p in the history, and 2p + 1 is
    the operation that completed there. An operation that never completed has a position past the
    end.
    """

    evidence: Evidence
    events_end: int
    """The position after the last invocation."""
    operation_of: dict[int, Operation] = field(default_factory=dict)
    invoked: dict[int, list[int]] = field(default_factory=dict)
    """The operation that was invoked at each moment."""
    wr: dict[int, list[int]] = field(default_factory=dict)
    ww: dict[int, list[int]] = field(default_factory=dict)

    def time_nodes(self) -> Sequence[int]:
        """Return all moment nodes. Every operation is reachable from one of them."""
        return range(0, 2 * self.events_end, 2)

    def successors(self, node: int) -> list[int]:
        """Return the successors of `node` along all edges."""
        if node & 1:
            return self.data_successors(node) + self._end_of(node)
        return self._moments_after(node)

    def data_successors(self, node: int) -> list[int]:
        """Return the successors of `node` along ww and wr edges."""
        return self.ww_successors(node) + self.wr.get(node, [])

    def ww_successors(self, node: int) -> list[int]:
        """Return the successors of `node` along ww edges."""
        return self.ww.get(node, [])

    def ww_and_time_successors(self, node: int) -> list[int]:
        """Return the successors of `node` along ww and realtime edges."""
        if node & 1:
            return self.ww_successors(node) + self._end_of(node)
        return self._moments_after(node)

    def _end_of(self, node: int) -> list[int]:
        return [node - 1] if self.operation_of[node].type == "ok" else []

    def _moments_after(self, node: int) -> list[int]:
        following = [node + 2] if node + 2 < 2 * self.events_end else []
        return self.invoked.get(node, []) + following


def _node_of(operation: Operation) -> int:
    return 2 * operation.completed_at + 1


def _build_graph(evidence: Evidence, *, ww_deps: bool) -> _Graph:
    transfers = [operation for operation in evidence.operations if operation.f in TRANSFERS]
    events_end = 1 + max((operation.invoked_at for operation in transfers), default=0)
    graph = _Graph(evidence, events_end)
    for operation in transfers:
        node = _node_of(operation)
        graph.operation_of[node] = operation
        graph.invoked[2 * operation.invoked_at] = [node]
        for sender in _senders_to(evidence, operation):
            graph.wr.setdefault(_node_of(sender), []).append(node)
    if ww_deps:
        _link_versions(graph)
    return graph


def _senders_to(evidence: Evidence, reader: Operation) -> list[Operation]:
    """Return the other operations that sent the messages polled by `reader`, without duplicates."""
    senders: dict[Operation, None] = {}
    for key, batch in reader.polls.items():
        for sender in map(evidence.sender_of.get(key, {}).get, batch.messages):
            if sender is not None and sender is not reader:
                senders[sender] = None
    return list(senders)


def _link_versions(graph: _Graph) -> None:
    for key, order in graph.evidence.orders.items():
        sender_of = graph.evidence.sender_of.get(key, {})
        for message, sender in sender_of.items():
            rank = order.rank_of.get(message, 0)
            before = sender_of.get(order.messages[rank - 1]) if rank > 0 else None
            if before is not None and before is not sender:
                graph.ww.setdefault(_node_of(before), []).append(_node_of(sender))


@dataclass(slots=True)
class _Component:
    """A strongly connected component: operations, and moments between them."""

    graph: _Graph
    nodes: list[int]

    def check(self, findings: Findings) -> None:
        """Report the strongest anomalies in this component."""
        graph = self.graph
        if self._report(graph.ww_successors, "G0", "PL-1", findings):
            return
        reported = self._report(graph.data_successors, "G1c", "PL-2", findings)
        reported |= self._report(
            graph.ww_and_time_successors, "G0-realtime", "strong-PL-1", findings
        )
        if not reported:
            self._report(graph.successors, "G1c-realtime", "strong-PL-2", findings)

    def _report(self, follow: Successors, cycle_name: str, level: str, findings: Findings) -> bool:
        """If the `follow` edges form a cycle, report it and the consistency level it violates."""
        members = dict.fromkeys(self.nodes)
        narrowed = components(members, lambda node: [to for to in follow(node) if to in members])
        if not narrowed:
            return False
        smallest = min(narrowed, key=len)
        operations = [node for node in sorted(smallest) if node & 1]
        if findings.admit(cycle_name):
            cycle = shortest_cycle(operations[0], smallest, follow)
            findings.keep(_describe_cycle(self.graph, cycle_name, cycle))
        name = f"{level}-cycle-exists"
        if findings.admit(name):
            indexes = [self.graph.operation_of[node].completion.index for node in operations]
            findings.keep(
                Anomaly(
                    name=name,
                    sentence=f"{len(operations)} operations depend on each other in a cycle, "
                    f"which {level} forbids",
                    event_indexes=indexes[:_EVENTS_SHOWN_MAX],
                )
            )
        return True


def _describe_cycle(graph: _Graph, name: str, cycle: list[int]) -> Anomaly:
    operations = [graph.operation_of[node] for node in cycle if node & 1]
    direct = dict.fromkeys(zip(cycle, [*cycle[1:], cycle[0]], strict=True))
    steps = []
    indexes: list[int] = []
    for before, after in zip(operations, [*operations[1:], operations[0]], strict=True):
        if (_node_of(before), _node_of(after)) in direct:
            steps.append(_describe_dependency(graph, before, after))
            indexes += [before.completion.index, after.completion.index]
        else:
            began = after.invocation.index
            steps.append(
                f"event {before.completion.index} completed before the operation of event "
                f"{after.completion.index} began (event {began})"
            )
            indexes += [before.completion.index, began, after.completion.index]
    return Anomaly(
        name=name,
        sentence=f"{'; '.join(steps)}: a cycle",
        event_indexes=list(dict.fromkeys(indexes)),
    )


def _describe_dependency(graph: _Graph, before: Operation, after: Operation) -> str:
    sender_of = graph.evidence.sender_of
    first, second = before.completion.index, after.completion.index
    if _node_of(after) in graph.ww_successors(_node_of(before)):
        return f"event {first} sent a message just before event {second} sent the next"
    for key, batch in after.polls.items():
        for message in batch.messages:
            if sender_of.get(key, {}).get(message) is before:
                sent = f"message {describe(message)} to key {describe(key)}"
                return f"event {first} sent {sent}, which event {second} polled"
    raise AssertionError("every dependency comes from a message or the version order")

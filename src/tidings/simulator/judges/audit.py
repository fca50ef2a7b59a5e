"""The invariants that the simulator checks, and the auditor that watches nodes fold.

A1  all nodes that fold a slot see the same bytes and get the same results;
A2  at the end the state of each node is the fold of the stored journal up to its slot;
A3  offsets are dense: each applied append gets the next offsets of its partition;
A4  a committed offset never moves backward, in the state or in responses;
A5  every blob that an applied operation, a durable page or the checkpoint cell refers to is stored,
    unless its page is dead;
A6  reads return the records appended at those offsets, and retention deletes no more than allowed;
A7  if the stores support deletion: in the end there is no dead blob, no orphan and no superseded
    checkpoint, except those that the state still lists for deletion. A blob may also remain if its
    put arrived after its deletion, and its writer crashed or timed out before deleting it again.
    Pages and segments that reappear in this way always remain;
A8  a request for a topic or group never changes a later one of the same name;
A9  the committed records of a read-process-write loop appear exactly once, in all its
        partitions, together with its committed offset;
A10  a conditional change happens only if its condition holds;
A11  a reader of a compacted topic gets the latest committed record of each key, or sees that it was
        removed, and nothing that was aborted. A gap does not move the log start offset;
A12  a record that a producer reports as delivered is in the log exactly once, unless its
        transaction was aborted. Clients also infer delivery from the success of a later batch;
A13  the records of one producer and partition are stored in the order in which they were sent, and
        before the end of their transaction;
A14  a waiting consumer receives a committed record before its `max_wait_ms` expires;
A15  the stores are consistent at all times, because all nodes can be killed at any moment;
A16  a backup is consistent, however often it was interrupted and resumed. If the source has
        stopped, clients see the same state and records in it. It has no deleted record;
A19  while stores keep failing a little, records are delivered, the journal stays short, garbage is
        deleted, and each store gets at most twice the requests that it would get without faults;
A20  a failover or restore of the order store costs only the slots that it lacks: every node serves
        the records of all others, and retention deletes no more than allowed;
A24  a non-idempotent producer with one request in flight may store a record twice, but never after
        a newer one. What it sent with `acks=0` before it closed its connection is stored.
"""

import asyncio
from collections.abc import Callable

import msgspec

from tidings.core.entry import Entry, RegisterProducer
from tidings.core.pages import encode_page
from tidings.core.results import ProducerRegistered
from tidings.core.state import Applied, State
from tidings.engine.calls.base import submitter_of
from tidings.engine.log import Log
from tidings.simulator.judges.compacted_topic import CompactedRead
from tidings.simulator.nodes.storage import Storage
from tidings.simulator.trace import Trace
from tidings.testing.loop import SimLoop
from tidings.types import Slot


class Auditor:
    """Watches all nodes of the `journal` design, across restarts."""

    def __init__(self, trace: Trace) -> None:
        self._trace = trace
        # Failed reads of records that must exist.
        self.lost: list[str] = []
        # The records read from the topics of `churn`, by topic id and offset.
        self.read: dict[tuple[bytes, int], bytes] = {}
        # The counter values whose writes were acknowledged in `conditional_churn`.
        self.counted: set[int] = set()
        # The entry and results of each slot, from the first node that folded it.
        self._folded: dict[Slot, tuple[bytes, list[Applied]]] = {}
        # The reads of the topic of `compaction_churn`.
        self.read_compacted: list[CompactedRead] = []
        # By topic id: the highest offset before which a client asked to delete its records.
        self.requested_starts: dict[bytes, int] = {}
        # Checks the request queue of each node's latest life.
        self._queue_checks: dict[str, Callable[[], None]] = {}

    def watch(self, node_id: str, log: Log) -> None:
        """Check every entry that this log folds (A1), and its queue after each step (B10)."""
        loop = asyncio.get_running_loop()
        assert isinstance(loop, SimLoop), "only a simulated loop has steps"
        self._queue_checks[node_id] = submitter_of(log).check_queue
        loop.after_step = self._check_queues

        def observe(slot: Slot, entry: Entry, applied: list[Applied]) -> None:
            cached = log.journal.entries.get(slot)
            assert cached is not None, f"slot {slot} was folded, but is not cached"
            seen = self._folded.setdefault(slot, (cached[0], applied))
            assert seen[0] == cached[0], f"A1: {node_id} read different bytes in slot {slot}"
            assert seen[1] == applied, f"A1: {node_id} got different results for slot {slot}"
            if self._trace.is_kept:
                self._trace.add(node_id, "folded", f"slot {slot} of {entry.publisher}")

        def observe_jump() -> None:
            self._trace.count("jumped to a checkpoint")
            self._trace.add(node_id, "jumped", f"to slot {log.journal.state.next_slot}")

        log.journal.observers.insert(0, observe)
        log.journal.jump_observers.append(observe_jump)

    def _check_queues(self) -> None:
        for check in self._queue_checks.values():
            check()

    def was_replaced(self, transactional_id: str, epoch: int) -> bool:
        """Whether a transactional id was registered again after this epoch."""
        return any(
            isinstance(operation, RegisterProducer)
            and operation.transactional_id == transactional_id
            and isinstance(result, ProducerRegistered)
            and result.epoch > epoch
            for _, applied in self._folded.values()
            for submission, results in applied
            for operation, result in zip(submission.operations, results or (), strict=False)
        )

    def entries(self, storage: Storage) -> list[bytes]:
        """Return the whole journal, trimmed slots included."""
        collected: list[bytes] = []
        while (seen := self._folded.get(Slot(len(collected)))) is not None:
            collected.append(seen[0])
        rest = storage.entries(Slot(len(collected)))
        assert rest is not None, f"slot {len(collected)} was trimmed before anybody folded it"
        return collected + rest


def digest(state: State) -> bytes:
    """Return a digest that is equal for nodes that folded the same slots."""
    partitions = [
        (
            name,
            part.end_offset,
            part.log_start_offset,
            part.collected_offset,
            part.size_bytes,
            part.spine,
            part.extents,
            part.isolation.aborted,
        )
        for name, part in state.partitions.items()
    ]
    origins = list(state.origins.items())
    pages = [encode_page(page) for page in state.unwritten.values()]
    slots = (state.level, state.next_slot, state.durable_pages)
    groups = (list(state.groups.items()), state.deleted_group_version)
    shared = list(state.shared.by_name.items())
    transactions = list(state.transactions.by_id.items())
    contents = (list(state.topics.items()), groups, origins, shared, transactions)
    unneeded = (state.collection, state.blob_numbers)
    return msgspec.msgpack.encode((slots, contents, partitions, pages, unneeded))

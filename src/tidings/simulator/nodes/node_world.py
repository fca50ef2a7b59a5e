"""A simulated cluster of Maelstrom nodes, with the log's engine or another design.

Every node runs the production `Node` class with its design. The world supplies stores, messages and
time.
"""

import asyncio
from collections.abc import Mapping
from random import Random
from typing import Final

import msgspec

from tidings.challenge.node.design import Design, Network, Polled
from tidings.challenge.node.designs import load
from tidings.challenge.node.designs.journal import JournalDesign, MaelstromPeers
from tidings.challenge.node.node import Node
from tidings.challenge.workbench.network import Envelope
from tidings.core.blob_numbers import data_blob
from tidings.core.entry import (
    Append,
    BlobRange,
    CreateTopic,
    Entry,
    InBlob,
    Inline,
    ReserveBlobs,
    Submission,
    encode_entry,
)
from tidings.core.limits import TOPIC_ID_BYTES
from tidings.engine.calls.base import eraser_of
from tidings.engine.log import Log
from tidings.errors import Corrupt
from tidings.ports import BlobStore, OrderStore
from tidings.simulator.faults.fault_model import FaultModel
from tidings.simulator.judges.audit import Auditor
from tidings.simulator.nodes.batches import SimulatedBatches
from tidings.simulator.nodes.faulty_stores import FaultyOrderStore
from tidings.simulator.nodes.incarnation import Incarnation
from tidings.simulator.nodes.network import SimNetwork
from tidings.simulator.nodes.storage import JOURNAL, MemoryStorage, ServiceStorage, history_rng
from tidings.simulator.plan import Plan
from tidings.simulator.trace import Trace
from tidings.simulator.world import SimNode, World
from tidings.stores.maelstrom_kv import MaelstromBlobStore, MaelstromOrderStore
from tidings.testing.clock import EPOCH_MS
from tidings.types import Slot, TopicPartition

RECORDS_SHARE: Final = 0.25
"""The share of prefilled slots that hold a record."""

OLD: Final = "old/1"
"""The origin of the prefilled slots."""


class EngineNode(SimNode):
    """A simulated Maelstrom node. Only nodes of the `journal` design have a log."""

    def __init__(self, node_id: str) -> None:
        super().__init__(node_id)
        self.peers: MaelstromPeers | None = None
        self._log: Log | None = None

    @property
    def log(self) -> Log | None:
        """See `SimNode`."""
        return self._log

    @property
    def reachable_log(self) -> Log | None:
        """The node's log, or None while the node is down or paused."""
        return None if self.life is None or self.life.gate.is_shut else self._log

    async def turn(self, rng: Random, turns_per_s: float) -> Log:
        """Sleep for random intervals until the node is up and not paused; return its log."""
        while True:
            await asyncio.sleep(rng.expovariate(turns_per_s))
            if (log := self.reachable_log) is not None:
                return log

    def equip(self, log: Log | None, peers: MaelstromPeers | None) -> None:
        """Set the log and peers when a life begins, or clear them when it ends."""
        self._log, self.peers = log, peers

    def forget(self, node_id: str) -> None:
        """Remove a node from the peers, as if it had left."""
        if self.peers is not None and node_id in self.peers.node_ids:
            self.peers.node_ids.remove(node_id)

    def meet(self, node_ids: list[str]) -> None:
        """Set the peers to these nodes."""
        if self.peers is not None:
            self.peers.node_ids[:] = node_ids


class _AuditedJournal(JournalDesign):
    """The journal design, with corrupt reads reported: the simulated stores never lose data."""

    def __init__(self, log: Log, auditor: Auditor) -> None:
        super().__init__(log)
        self._auditor = auditor

    async def poll(self, offsets: Mapping[str, int]) -> Polled:
        try:
            return await super().poll(offsets)
        except Corrupt as error:
            self._auditor.lost.append(str(error))
            raise


class NodeWorld(World[EngineNode]):
    """The nodes, their network and their stores."""

    def __init__(self, plan: Plan, tasks: asyncio.TaskGroup, trace: Trace) -> None:
        nodes = [EngineNode(f"n{number}") for number in range(plan.node_count)]
        super().__init__(plan, tasks, trace, FaultModel(plan, trace), nodes)
        self.memory = None if plan.on_services else MemoryStorage(plan)
        self.services = ServiceStorage(plan, trace)
        self.storage = self.memory or self.services
        self.network: SimNetwork = SimNetwork(self.services.services, self.fault_model, trace)
        self._erasure_lag_ms = plan.erasure_lag_ms
        self._create = load(plan.design)
        # The sender of `init`, which ignores the reply.
        self._operator = self.network.attach_client(lambda _: None)

    # Lives --------------------------------------------------------------------------------------

    def _begin(self, node: EngineNode) -> Incarnation:
        life = self._new_life(node)
        rng = Random(f"{self.plan.seed}/{node.node_id}/{life.number}")
        life.node = Node(
            lambda network, rng: self._make_design(node, life, network, rng),
            rng,
            lambda line, _: self.network.take_line(life, line),
        )
        life.task = self._tasks.create_task(self._live(life), name=f"{node.node_id}/{life.number}")
        self.network.attach(life)
        self.network.send(Envelope(self._operator, node.node_id, self._init(node.node_id)))
        return life

    def _init(self, node_id: str) -> msgspec.Raw:
        init = {"type": "init", "node_id": node_id, "node_ids": self.node_ids, "msg_id": 1}
        return msgspec.Raw(msgspec.json.encode(init))

    async def _live(self, life: Incarnation) -> None:
        try:
            await life.node.run()
        except asyncio.CancelledError:
            if not life.is_over:
                raise

    def _make_design(
        self, node: EngineNode, life: Incarnation, network: Network, rng: Random
    ) -> Design:
        if self.plan.design != "journal":
            return self._create(network, rng)
        order: OrderStore
        blobs: BlobStore
        memory = self.memory
        if memory is None:
            order = MaelstromOrderStore(network, JOURNAL)
            blobs = MaelstromBlobStore(network, JOURNAL, network.node_id, rng)
        else:
            order = FaultyOrderStore(memory.order, life, self.trace)
            blobs = memory.blobs_of(life, self.trace)
        peers = MaelstromPeers(network)
        log = Log(
            order,
            blobs,
            peers=peers,
            clock=node.clock,
            rng=rng,
            settings=self.plan.settings,
            journal=JOURNAL,
            page_format=self.plan.page_format,
            batch_format=SimulatedBatches(),
        )
        eraser_of(log).set_max_lag(self._erasure_lag_ms)
        node.equip(log, peers)
        self.auditor.watch(node.node_id, log)
        if memory is not None:
            log.journal.jump_observers.append(lambda: memory.disown(life))
        return _AuditedJournal(log, self.auditor)

    def end_erasure(self) -> None:
        """Let no node start a further erasure pass, so that the journal comes to rest."""
        self._erasure_lag_ms = -1
        for node in self.nodes:
            eraser_of(node.running_log).set_max_lag(-1)

    def _end_life(self, node: EngineNode, life: Incarnation) -> None:
        super()._end_life(node, life)
        node.equip(None, None)

    def heal(self) -> None:
        """See `World`."""
        for node in self.nodes:
            node.meet(self.node_ids)
        super().heal()

    # Before the nodes start ---------------------------------------------------------------------

    def fill(self) -> list[tuple[str, int, int]]:
        """Fill the first slots of the journal; return the (key, offset, message) of its records."""
        rng = history_rng(self.plan)
        records: list[tuple[str, int, int]] = []
        ends: dict[str, int] = {}
        for slot in range(self.plan.filled_slots):
            submissions: list[Submission] = []
            if rng.random() < RECORDS_SHARE:
                key, message = str(rng.randrange(10)), -len(records) - 1
                offset = ends.get(key, 0)
                ends[key] = offset + 1
                records.append((key, offset, message))
                submissions = self._submissions(slot, key, message)
            entry = encode_entry(Entry(OLD, EPOCH_MS, submissions))
            self.storage.fill(Slot(slot), entry)
        return records

    def _submissions(self, slot: int, key: str, message: int) -> list[Submission]:
        """Return submissions that append a record, after reserving its blob number if needed."""
        number, last_slot = slot + 1, Slot(slot)
        data = str(message).encode()
        payload: Inline | InBlob = Inline(data)
        if len(data) > self.storage.inline_bytes_max:
            payload = InBlob(data_blob(OLD, number), 0, len(data))
            self.storage.put(payload.name, data)
        append = Append(TopicPartition(key, 0), 1, payload)
        create = CreateTopic(key, 1, key.encode().ljust(TOPIC_ID_BYTES))
        if isinstance(payload, Inline) or not self.plan.trims:
            return [Submission(OLD, 2 * number, last_slot, [create, append])]
        reserve = ReserveBlobs(BlobRange(OLD, number, number + 1))
        return [
            Submission(OLD, 2 * number - 1, last_slot, [reserve]),
            Submission(OLD, 2 * number, last_slot, [create, append], number),
        ]

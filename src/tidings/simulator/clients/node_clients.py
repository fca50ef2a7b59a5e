"""Clients of simulated nodes: the workbench's clients, with additional checks of the replies."""

import asyncio
from random import Random
from typing import Final

from tidings.challenge.checker.history import Event
from tidings.challenge.workbench.client import KafkaClient, NodeConnection, RequestFailed
from tidings.challenge.workbench.operations import Completion, WorkloadOperation
from tidings.challenge.workbench.replies import CommitOk, CommittedOk, Reply
from tidings.challenge.workbench.settings import CLIENT_TIMEOUT_S
from tidings.challenge.workbench.workload import LIVE_KEYS, sent_offsets
from tidings.errors import Unavailable
from tidings.simulator.clients.clients import Clients
from tidings.simulator.clients.recording import RecordedClient
from tidings.simulator.nodes.node_world import EngineNode, NodeWorld
from tidings.types import Json, TopicPartition

ASK_END_SHARE: Final = 0.02
"""The fraction of operations before which a client queries a partition's end offset."""

MESSAGES_PER_KEY: Final = 64


class Promises:
    """Earlier replies that no later reply may contradict."""

    def __init__(self) -> None:
        self.committed: dict[str, int] = {}
        # The offset after the last acknowledged record of each key.
        self.ends: dict[str, int] = {}


class _CheckedConnection(NodeConnection):
    """Checks the committed offsets in replies (A4), and counts requests by their outcome."""

    def __init__(self, world: NodeWorld, node_id: str, promises: Promises) -> None:
        super().__init__(world.network, node_id)
        self._trace = world.trace
        self._committed = promises.committed

    async def request[AnyReply: Reply](
        self, body: dict[str, Json], reply_type: type[AnyReply], *, timeout_s: float
    ) -> AnyReply:
        floor = dict(self._committed)
        kind = body["type"]
        try:
            reply = await super().request(body, reply_type, timeout_s=timeout_s)
        except RequestFailed as failed:
            self._trace.count(f"{kind} {'fail' if failed.definite else 'info'}")
            raise
        self._trace.count(f"{kind} ok")
        if isinstance(reply, CommitOk):
            for key, offset in body["offsets"].items():
                self._committed[key] = max(offset, self._committed.get(key, -1))
        elif isinstance(reply, CommittedOk):
            for key in body["keys"]:
                reported, before = reply.offsets.get(key, -1), floor.get(key, -1)
                assert reported >= before, (
                    f"A4: the committed offset of {key} went back from {before} to {reported}"
                )
        return reply


class NodeClients(Clients[EngineNode]):
    """See `Clients`."""

    def __init__(self, world: NodeWorld) -> None:
        super().__init__(world, key_count=LIVE_KEYS, messages_per_key=MESSAGES_PER_KEY)
        self._world = world
        self.promises = Promises()

    def note_sent(self, key: str, offset: int, message: int) -> None:
        """Record a send from before the run."""
        operation = WorkloadOperation("send", [["send", key, message]])
        process = self.next_process()
        self.recorder.invoke(process, operation)
        completion = Completion("ok", [["send", key, [offset, message]]])
        self.observe(self.recorder.complete(process, operation, completion))

    def observe(self, event: Event) -> None:
        """See `Clients`."""
        super().observe(event)
        if event.type == "ok":
            for key, offset in sent_offsets(event).items():
                self.promises.ends[key] = max(offset + 1, self.promises.ends.get(key, 0))

    def _connect(self, rng: Random, timeout_s: float, node: EngineNode | None = None) -> _Client:
        if node is None:
            up = [candidate for candidate in self._world.nodes if candidate.life is not None]
            node = rng.choice(up or self._world.nodes)
        return _Client(self, self._world, node, timeout_s)

    def _first_keys(self, rng: Random) -> list[str]:
        # The workload alone would leave most clients without keys.
        keys = [str(number) for number in range(self._key_count)]
        newest = [key for key in self._workload.highest_offsets if key not in keys]
        return rng.sample(keys, rng.randint(1, len(keys))) + newest

    async def _check_before_operation(self, client: RecordedClient, rng: Random) -> None:
        assert isinstance(client, _Client), "it is one of these clients"
        if rng.random() < ASK_END_SHARE:
            await self._ask_end(client.node, str(rng.randrange(10)))

    async def _ask_end(self, node: EngineNode, key: str) -> None:
        """Check that a barrier covers every acknowledged record, without adding to the history."""
        floor = self.promises.ends.get(key, 0)
        log = node.reachable_log
        if log is None:
            return
        try:
            async with asyncio.timeout(CLIENT_TIMEOUT_S):
                end = await log.end_offset(TopicPartition(key, 0))
        except TimeoutError, Unavailable:
            self._world.trace.count("end_offset info")
        else:
            self._world.trace.count("end_offset ok")
            assert end >= floor, f"{key} ends at {end}, but {floor} records were acknowledged"


class _Client(RecordedClient):
    """A client of one node, which appears as one process in the history."""

    def __init__(
        self,
        clients: NodeClients,
        world: NodeWorld,
        node: EngineNode,
        timeout_s: float,
    ) -> None:
        connection = _CheckedConnection(world, node.node_id, clients.promises)
        client = KafkaClient(connection, timeout_s=timeout_s)
        super().__init__(clients, world.trace, client, prefix=f"{node.node_id} ")
        self.node = node

    def can_continue_after(self, event: Event) -> bool:
        """See `RecordedClient`."""
        # A poll advances the position even if its commit is refused, so records would look skipped.
        return event.type == "ok" or (event.type == "fail" and event.f != "poll")

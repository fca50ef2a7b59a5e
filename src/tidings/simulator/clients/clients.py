"""The clients of a simulated run, which run the kafka workload and the final liveness checks.

The workload comes from the workbench and is modeled on Maelstrom's. `node_clients` use the
Maelstrom protocol, and `cluster_clients` use the Kafka protocol.
"""

import asyncio
from abc import ABC, abstractmethod
from random import Random
from typing import Final

from tidings.challenge.checker.history import Event
from tidings.challenge.workbench.operations import Recorder, WorkloadOperation
from tidings.challenge.workbench.settings import CLIENT_TIMEOUT_S
from tidings.challenge.workbench.workload import KafkaWorkload, polled_offsets
from tidings.simulator.clients.recording import RecordedClient, within
from tidings.simulator.world import SimNode, World
from tidings.types import Json

SERVE_S: Final = 30.0
"""After all faults have ended, every node accepts a record within this time."""

READ_S: Final = 60.0
"""In the final read, every node returns all acknowledged records within this time."""

RETRY_S: Final = 0.1

FIRST_PROOF: Final = 1_000_000
"""Messages that are sent after all faults have ended are numbered from this value."""

Records = dict[str, dict[int, Json]]
"""Messages by key and offset."""


class Clients[N: SimNode](ABC):
    """All clients of a world, and the history that they write."""

    def __init__(self, world: World[N], *, key_count: int, messages_per_key: int) -> None:
        plan = world.plan
        self._plan = plan
        self._key_count = key_count
        self._loop = asyncio.get_running_loop()
        self.recorder = Recorder(self._loop.time)
        self._workload = KafkaWorkload(
            Random(f"{plan.seed}/workload"),
            concurrency=plan.client_count,
            max_writes_per_key=messages_per_key,
        )
        self._process = plan.client_count
        self._proof = FIRST_PROOF
        self.is_over = False

    def next_process(self) -> int:
        """Return the number of a new process."""
        self._process += 1
        return self._process

    def observe(self, event: Event) -> None:
        """Update the workload with the result of a completed operation."""
        self._workload.observe(event)

    @abstractmethod
    def _connect(self, rng: Random, timeout_s: float, node: N | None = None) -> RecordedClient:
        """Return a new client for `node`, or for any node if it is None."""

    # The main phase -----------------------------------------------------------------------------

    @abstractmethod
    def _first_keys(self, rng: Random) -> list[str]:
        """Return the keys that a new client reads."""

    def _next_operation(self) -> WorkloadOperation:
        return self._workload.next_operation(self._loop.time())

    async def _check_before_operation(self, client: RecordedClient, rng: Random) -> None:  # noqa: B027 -- a subclass may add a check
        """Run the additional checks of a subclass before an operation."""

    async def work(self, number: int) -> None:
        """Run one client after another until `is_over` is set."""
        plan = self._plan
        rng = Random(f"{plan.seed}/client/{number}")
        while not self.is_over:
            client = self._connect(rng, plan.client_timeout_s)
            await client.perform(WorkloadOperation("assign", self._first_keys(rng)))
            while client.is_sound and not self.is_over:
                await asyncio.sleep(rng.expovariate(1 / plan.operation_interval_s))
                await self._check_before_operation(client, rng)
                await client.perform(self._next_operation())
            client.close()

    # The end ------------------------------------------------------------------------------------

    async def prove_service(self, node: N) -> None:
        """Append a record through a node, with as many attempts as necessary.

        Raises:
            AssertionError: No attempt succeeded within `SERVE_S`.
        """
        rng = Random(f"{self._plan.seed}/proof/{node.node_id}")
        async with within(SERVE_S, f"{node.node_id} accepts a record"):
            while True:
                self._proof += 1
                send = ["send", str(self._proof % self._key_count), self._proof]
                client = self._connect(rng, CLIENT_TIMEOUT_S, node)
                event = await client.perform(WorkloadOperation("send", [send]))
                client.close()
                if event.type == "ok":
                    return
                await asyncio.sleep(RETRY_S)

    async def read_all(self, node: N) -> Records:
        """Read everything from the beginning through a node.

        Raises:
            AssertionError: The node did not return every acknowledged record within `READ_S`.
        """
        rng = Random(f"{self._plan.seed}/reader/{node.node_id}")
        async with within(READ_S, f"{node.node_id} returns all acknowledged records"):
            while True:
                client = self._connect(rng, CLIENT_TIMEOUT_S, node)
                records = await self._read_through(client)
                client.close()
                if client.is_sound:
                    return records

    async def _read_through(self, client: RecordedClient) -> Records:
        """Read until all records have arrived, or the client becomes unusable."""
        targets = self._workload.highest_offsets
        received: Records = {key: {} for key in targets}
        await client.perform(WorkloadOperation("assign", list(targets), seek_to_beginning=True))
        while client.is_sound and any(
            max(received[key], default=-1) < targets[key] for key in received
        ):
            event = await client.perform(WorkloadOperation("poll", [["poll"]]))
            if event.type == "ok":
                [[_, polled]] = event.value
                for key, records in polled.items():
                    received[key].update(records)
                if polled_offsets(event):
                    continue
            await asyncio.sleep(RETRY_S)
        return received

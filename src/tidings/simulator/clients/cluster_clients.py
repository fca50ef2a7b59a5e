"""Clients of simulated brokers, which speak Kafka's protocol."""

import asyncio
from random import Random
from typing import TYPE_CHECKING

from tidings.challenge.workbench.operations import WorkloadOperation
from tidings.challenge.workbench.settings import CLIENT_TIMEOUT_S
from tidings.inputs.topic_configs import BLOB_LINGER, BLOB_MERGE_AGE
from tidings.simulator.brokers.cluster_world import TOPIC, ClusterWorld, SimBroker
from tidings.simulator.clients.clients import RETRY_S, Clients
from tidings.simulator.clients.kafka_caller import KafkaCaller, NoResponse
from tidings.simulator.clients.kafka_process import KafkaProcess
from tidings.simulator.clients.recording import RecordedClient

if TYPE_CHECKING:
    from tidings.client.messages import CreateTopicsRequestTopic


async def create_topic(world: ClusterWorld) -> None:
    """Create the topic before any faults begin."""
    calls = KafkaCaller(CLIENT_TIMEOUT_S)
    linger_ms = world.plan.zone_linger_ms
    configs = {BLOB_LINGER: str(linger_ms), BLOB_MERGE_AGE: "500"} if linger_ms else {}
    topic: CreateTopicsRequestTopic = {
        "name": TOPIC,
        "num_partitions": world.plan.partition_count,
        "replication_factor": 1,
        "assignments": [],
        "configs": [{"name": name, "value": value} for name, value in configs.items()],
    }
    while True:
        try:
            response = await calls.ask(
                world.node_ids[0], "create_topics", topics=[topic], timeout=5_000
            )
        except NoResponse:
            await asyncio.sleep(RETRY_S)
            continue
        if response.topics[0].error_code in (0, 36):
            calls.close()
            return


class ClusterClients(Clients[SimBroker]):
    """See `Clients`."""

    def __init__(self, world: ClusterWorld) -> None:
        super().__init__(world, key_count=world.plan.partition_count, messages_per_key=2**31)
        self._world = world
        self._message = 0

    @property
    def ends(self) -> dict[str, int]:
        """For each key, the offset after the highest known record."""
        return {key: at + 1 for key, at in self._workload.highest_offsets.items()}

    def _connect(
        self, rng: Random, timeout_s: float, node: SimBroker | None = None
    ) -> RecordedClient:
        only = None if node is None else node.node_id
        return RecordedClient(
            self, self._world.trace, KafkaProcess(self._world, rng, timeout_s, only)
        )

    def _first_keys(self, rng: Random) -> list[str]:
        keys = [str(number) for number in range(self._key_count)]
        return rng.sample(keys, rng.randint(1, len(keys)))

    def _next_operation(self) -> WorkloadOperation:
        # The workload keeps introducing keys, but the number of partitions is fixed.
        operation, count = super()._next_operation(), self._key_count
        if operation.f == "send":
            [[_, key, _]] = operation.value
            self._message += 1
            return WorkloadOperation("send", [["send", str(int(key) % count), self._message]])
        if operation.f == "assign":
            keys = dict.fromkeys(str(int(key) % count) for key in operation.value)
            return WorkloadOperation("assign", list(keys))
        return operation

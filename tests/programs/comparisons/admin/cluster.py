"""Three brokers of either kind, and a client that routes requests as an admin client does."""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any

from kio.schema.errors import ErrorCode

from tests.support.kafka.secure_broker import Client
from tests.support.servers import brokers, databases
from tests.support.servers.ports import free_port

NODE_IDS = (1, 2, 3)
TIMEOUT_S = 120.0
POLL_S = 0.05

MARKER = "marker"
"""The user whose quota shows that a broker has applied all earlier changes."""

_NOT_READY = {
    ErrorCode.coordinator_load_in_progress,
    ErrorCode.coordinator_not_available,
    ErrorCode.not_coordinator,
    ErrorCode.not_leader_or_follower,
    ErrorCode.leader_not_available,
    ErrorCode.offset_not_available,
}


@contextmanager
def kafka_brokers() -> Iterator[list[str]]:
    """Run three Apache Kafka brokers, and yield their addresses."""
    settings = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
        # Otherwise leaders would move between steps.
        "auto.leader.rebalance.enable=false",
        "broker.session.timeout.ms=60000",
        "replica.fetch.wait.max.ms=100",
    ]
    options = {"settings": settings, "controller_port": free_port(), "is_measured": False}
    with ExitStack() as stack:
        yield [
            stack.enter_context(brokers.kafka(node_id=node_id, **options)).address
            for node_id in NODE_IDS
        ]


@contextmanager
def tidings_brokers() -> Iterator[list[str]]:
    """Run three Tidings brokers on PostgreSQL, and yield their addresses."""
    with databases.postgres() as postgres, ExitStack() as stack:
        options = ["--store", databases.postgres_url(postgres.address)]
        options += ["--super-users", "User:ANONYMOUS"]
        options += ["--no-console", "--no-schema-registry", "--no-tables"]
        yield [
            stack.enter_context(brokers.tidings(*options, "--node-id", str(node_id))).address
            for node_id in NODE_IDS
        ]


def error_codes(value: object, name: str = "") -> Iterator[ErrorCode]:
    """Yield every error code of a response."""
    if isinstance(value, tuple):
        for item in value:
            yield from error_codes(item, name)
    elif hasattr(value, "__dataclass_fields__"):
        for field in value.__dataclass_fields__:
            yield from error_codes(getattr(value, field), field)
    elif name == "error_code":
        yield ErrorCode(value)


class Cluster:
    """A connection to each broker of a cluster."""

    def __init__(self, clients: Sequence[Client]) -> None:
        self._clients = dict(zip(NODE_IDS, clients, strict=True))
        self._marker = 0
        self._coordinators: dict[str, int] = {}

    @classmethod
    async def connect(cls, addresses: Sequence[str]) -> Cluster:
        """Connect, and wait until all brokers know each other."""
        pairs = [address.split(":") for address in addresses]
        cluster = cls([Client(*await asyncio.open_connection(*pair)) for pair in pairs])
        async with asyncio.timeout(TIMEOUT_S):
            for node_id in NODE_IDS:
                while len((await cluster.metadata(node_id)).brokers) < len(NODE_IDS):  # noqa: ASYNC110
                    await asyncio.sleep(POLL_S)
        return cluster

    async def metadata(self, node_id: int = 1) -> Any:
        return await self.send(node_id, "metadata", 12, topics=None)

    async def send(self, target: int | str | tuple[str, int], api: str, version: int, **values):
        """Send a request to a broker, a group's coordinator or a partition's leader."""
        async with asyncio.timeout(TIMEOUT_S):
            while True:
                client = self._clients[await self._node_id(target)]
                response = await client.request(api, version, **values)
                if _NOT_READY.isdisjoint(error_codes(response)):
                    return response
                await asyncio.sleep(POLL_S)

    async def _node_id(self, target: int | str | tuple[str, int]) -> int:
        if isinstance(target, int):
            return target
        if isinstance(target, str):
            if target not in self._coordinators:
                response = await self.send(1, "find_coordinator", 3, key=target, key_type=0)
                self._coordinators[target] = response.node_id
            return self._coordinators[target]
        leaders = {
            (topic.name, partition.partition_index): partition.leader_id
            for topic in (await self.metadata()).topics
            for partition in topic.partitions
        }
        return leaders.get(target, 1)

    async def settle(self) -> None:
        """Wait until no reassignment is in progress, and every broker has applied all changes."""
        self._marker += 1
        entity = [{"entity_type": "user", "entity_name": MARKER}]
        change = {"key": "producer_byte_rate", "value": float(self._marker), "remove": False}
        component = {"entity_type": "user", "match_type": 0, "match": MARKER}
        async with asyncio.timeout(TIMEOUT_S):
            listing = {"timeout": 30_000, "topics": None}
            api = "list_partition_reassignments"
            while (await self.send(1, api, 0, **listing)).topics:  # noqa: ASYNC110
                await asyncio.sleep(POLL_S)
            entries = [{"entity": entity, "ops": [change]}]
            await self.send(1, "alter_client_quotas", 1, entries=entries)
            for node_id in NODE_IDS:
                while True:
                    quotas = await self.send(
                        node_id, "describe_client_quotas", 1, components=[component], strict=True
                    )
                    if any(entry.values[0].value == self._marker for entry in quotas.entries):
                        break
                    await asyncio.sleep(POLL_S)

"""Finds the brokers of a cluster, the leaders of partitions and the coordinators of groups."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from functools import partial
from typing import NamedTuple, TypeVar

from kio.schema.errors import ErrorCode

from tidings.client.connection import Connection, connect
from tidings.client.coordinated import CheckedCoordinator, Coordinator
from tidings.client.errors import BrokerRefused, check
from tidings.client.security import OPEN, ClientSecurity
from tidings.errors import Unavailable, UnknownTopicOrPartition
from tidings.protocol.wire.schema import Entity

RETRY_PAUSE_S = 0.2
RETRY_PATIENCE_S = 15.0
"""How long the client retries after a temporary error, such as a missing leader."""

T = TypeVar("T")


class Broker(NamedTuple):
    """The address of a broker, from metadata."""

    host: str
    port: int


class Cluster:
    """Connections to the brokers of a cluster; made by `join`."""

    def __init__(
        self, first: Connection, security: ClientSecurity = OPEN, home: int | None = None
    ) -> None:
        """Use a connection.

        `home` is the node id of its broker if this runs inside that broker. It serves every
        partition and lists all groups, so others are asked only to change a group.
        """
        self.first = first
        self.security = security
        """The settings of all connections."""
        self._home = home
        self._connections: dict[Broker, Connection] = {}
        self._brokers: dict[int, Broker] = {}

    async def metadata(self, topics: Iterable[str] | None, *, creates: bool = False) -> Entity:
        """Ask for topics, None for all; `creates` lets a broker create those that are missing.

        Raises:
            Unavailable: No answer.
        """
        named = None if topics is None else [{"name": name} for name in topics]
        found = await self.first.ask("metadata", topics=named, allow_auto_topic_creation=creates)
        self._brokers = {one.node_id: Broker(one.host, one.port) for one in found.brokers}
        return found

    async def leaders(
        self, topic: str, *, partition: int | None = None, creates: bool = False
    ) -> dict[int, int]:
        """Return the leader of each partition of a topic, or of one, by node id.

        Raises:
            BrokerRefused: There is no such topic, or it has no leader.
            UnknownTopicOrPartition: It has no such partition.
            Unavailable: No answer.
        """

        async def find() -> dict[int, int]:
            (found,) = (await self.metadata([topic], creates=creates)).topics
            check(f"topic {topic}", found.error_code)
            for one in found.partitions:
                check(f"partition {one.partition_index} of {topic}", one.error_code)
            return {one.partition_index: one.leader_id for one in found.partitions}

        waits_for = [ErrorCode.leader_not_available]
        if creates:
            waits_for.append(ErrorCode.unknown_topic_or_partition)
        leaders = dict(sorted((await patiently(find, waits_for)).items()))
        if partition is None:
            return leaders
        if partition not in leaders:
            raise UnknownTopicOrPartition(f"{topic} has no partition {partition}")
        return {partition: leaders[partition]}

    async def broker(self, node_id: int) -> Connection:
        """Return a connection to a broker from metadata, which may be that of another `Cluster`.

        Raises:
            Unavailable: There is no such broker any more, or it cannot be reached.
        """
        if self._home is not None:
            return self.first
        if node_id not in self._brokers:
            await self.metadata([])
        if node_id not in self._brokers:
            raise Unavailable(f"broker {node_id} is not there any more")
        return await self._connection(self._brokers[node_id])

    async def controller(self) -> Connection:
        """Return a connection to the broker that changes topics and configs."""
        return await self.broker((await self.metadata([])).controller_id)

    async def brokers(self) -> list[Connection]:
        """Return connections to all brokers whose lists make a whole together."""
        if self._home is not None:
            return [self.first]
        await self.metadata([])
        return [await self._connection(broker) for broker in self._brokers.values()]

    async def coordinator(self, name: str, *, is_transaction: bool = False) -> Coordinator:
        """Return the coordinator of a group, or of a transactional id."""
        called = f"transactional id {name}" if is_transaction else f"group {name}"

        async def find() -> Coordinator:
            found = await self.first.ask("find_coordinator", key=name, key_type=int(is_transaction))
            check(called, found.error_code)
            if found.node_id == self._home:
                return self.first
            connect_to = partial(self._connection, Broker(found.host, found.port))
            if self._home is None:
                return await connect_to()
            return CheckedCoordinator(self.first, connect_to, called)

        return await patiently(find, [ErrorCode.coordinator_not_available])

    async def _connection(self, broker: Broker) -> Connection:
        if broker not in self._connections:
            self._connections[broker] = await connect(broker.host, broker.port, self.security)
        return self._connections[broker]

    @property
    def is_open(self) -> bool:
        """Whether all connections are, as far as is known."""
        return all(each.is_open for each in [self.first, *self._connections.values()])

    def close(self) -> None:
        """Close all connections."""
        for connection in [self.first, *self._connections.values()]:
            connection.close()


async def patiently(ask: Callable[[], Awaitable[T]], passing: Iterable[ErrorCode]) -> T:
    """Retry while the broker answers with one of the temporary errors `passing`."""
    codes = list(passing)
    loop = asyncio.get_running_loop()
    until_s = loop.time() + RETRY_PATIENCE_S
    while True:
        try:
            return await ask()
        except BrokerRefused as refused:
            if refused.code not in codes or loop.time() > until_s:
                raise
        await asyncio.sleep(RETRY_PAUSE_S)


async def reach(*addresses: tuple[str, int], security: ClientSecurity = OPEN) -> Cluster:
    """Find a cluster through the first of these brokers that answers. The caller closes it.

    Raises:
        Unavailable: None can be reached.
        BrokerRefused, InvalidRequest: One refuses the login.
    """
    return Cluster(await _connect_to_any(addresses, security), security)


@asynccontextmanager
async def join(
    *addresses: tuple[str, int], security: ClientSecurity = OPEN
) -> AsyncIterator[Cluster]:
    """Find a cluster, as `reach` does, and close it with the block.

    Raises:
        Unavailable: None can be reached.
        BrokerRefused, InvalidRequest: One refuses the login.
    """
    cluster = await reach(*addresses, security=security)
    try:
        yield cluster
    finally:
        cluster.close()


async def _connect_to_any(
    addresses: Iterable[tuple[str, int]], security: ClientSecurity
) -> Connection:
    failures = []
    for host, port in addresses:
        try:
            return await connect(host, port, security)
        except Unavailable as error:
            failures.append(str(error))
    raise Unavailable("; ".join(failures))

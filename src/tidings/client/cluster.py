"""Discovers a cluster's brokers, partition leaders and group coordinators."""

import asyncio
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Mapping,
    Sequence,
)
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from kio.schema.errors import ErrorCode

from tidings.client.checked_coordinator import CheckedCoordinator, Coordinator
from tidings.client.connection import Connection, connect
from tidings.client.errors import BrokerRefused, check
from tidings.client.fetch_order import FetchOrder
from tidings.client.printed_commands import PrintedCommands
from tidings.client.security import OPEN, ClientSecurity
from tidings.errors import Unavailable, UnknownTopicOrPartition

if TYPE_CHECKING:
    from tidings.client.messages import MetadataRequest, MetadataResponse

RETRY_PAUSE_S = 0.2
RETRY_TIMEOUT_S = 15.0
"""How long the client retries after a temporary error, such as a missing leader."""

_LEADER_CHANGED = (
    ErrorCode.not_leader_or_follower,
    ErrorCode.leader_not_available,
    ErrorCode.offset_not_available,
    ErrorCode.unknown_topic_or_partition,
)
"""The errors returned by a broker that is no longer, or not yet, the leader of a partition."""


class Broker(NamedTuple):
    """The address of a broker, from metadata."""

    host: str
    port: int


class Cluster:
    """Connections to the brokers of a cluster. Use `join` to create one."""

    def __init__(
        self, first: Connection, security: ClientSecurity = OPEN, home: int | None = None
    ) -> None:
        """Wrap the bootstrap connection.

        `home` is the bootstrap broker's node id, if this client runs inside that broker. The home
        broker serves every partition and lists all groups, so other brokers are contacted only to
        change a group.
        """
        self.first = first
        self.security = security
        """The security settings for all connections."""
        self.bootstrap: Sequence[tuple[str, int]] = ()
        """The addresses at which `reconnect` looks for the cluster first."""
        self.commands = PrintedCommands(())
        """Builds the commands that act on this cluster."""
        self.fetch_order = FetchOrder()
        self._home = home
        self._connections: dict[tuple[Broker, int], Connection] = {}
        """The open connections, by broker and channel."""
        self._brokers: dict[int, Broker] = {}
        self._new_leaders: dict[str, dict[int, int]] = {}
        """The leaders that `on_leaders` found for each topic, until `leaders` is called again."""

    async def metadata(
        self, topics: Iterable[str] | None, *, creates: bool = False
    ) -> MetadataResponse:
        """Request metadata for `topics` (None for all). `creates` allows topic auto-creation.

        Raises:
            Unavailable: The broker did not respond.
        """
        fields: MetadataRequest = {
            "topics": None if topics is None else [{"name": name} for name in topics],
            "allow_auto_topic_creation": creates,
        }
        try:
            response = await self.first.ask("metadata", **fields)
        except Unavailable:
            if not self._can_fail_over:
                raise
            self.first.close()
            self.first = await _connect_to_any(self._brokers.values(), self.security)
            response = await self.first.ask("metadata", **fields)
        self._brokers = {
            broker.node_id: Broker(broker.host, broker.port) for broker in response.brokers
        }
        return response

    @property
    def _can_fail_over(self) -> bool:
        """Whether another broker can take the place of one that is unreachable."""
        return self._home is None and len(self._brokers) > 1

    async def leaders(
        self, topic: str, *, partition: int | Collection[int] | None = None, creates: bool = False
    ) -> dict[int, int]:
        """Return the leader's node id for each partition of a topic, or only for some.

        `partition` is one number or several. None and an empty collection select all.

        Raises:
            BrokerRefused: There is no such topic, or it has no leader.
            UnknownTopicOrPartition: The topic has no such partition.
            Unavailable: A broker did not respond.
        """

        async def find() -> dict[int, int]:
            (topic_metadata,) = (await self.metadata([topic], creates=creates)).topics
            check(f"topic {topic}", topic_metadata.error_code)
            for partition_metadata in topic_metadata.partitions:
                check(
                    f"partition {partition_metadata.partition_index} of {topic}",
                    partition_metadata.error_code,
                )
            return {row.partition_index: row.leader_id for row in topic_metadata.partitions}

        waits_for = [ErrorCode.leader_not_available]
        if creates:
            waits_for.append(ErrorCode.unknown_topic_or_partition)
        leaders = dict(sorted((await with_retries(find, waits_for)).items()))
        self._new_leaders.pop(topic, None)
        numbers = {partition} if isinstance(partition, int) else {*(partition or leaders)}
        if missing := numbers - leaders.keys():
            raise UnknownTopicOrPartition(f"{topic} has no partition {min(missing)}")
        return {number: leader for number, leader in leaders.items() if number in numbers}

    async def on_leaders[T](
        self,
        topic: str,
        leaders: Mapping[int, int],
        request: Callable[[Mapping[int, int]], Awaitable[T]],
    ) -> T:
        """Call `request` with the given partition leaders, and retry if a leader changes or fails.

        The request must be safe to repeat. It may raise its errors in an exception group.
        """
        loop = asyncio.get_running_loop()
        until_s = 0.0
        while True:
            newer = self._new_leaders.get(topic, {})
            try:
                return await request({n: newer.get(n, leader) for n, leader in leaders.items()})
            except (BrokerRefused, Unavailable, ExceptionGroup) as error:
                # The request may have waited for a quota or a timeout, so the time starts now.
                until_s = until_s or loop.time() + RETRY_TIMEOUT_S
                if not self._is_leader_change(error) or loop.time() > until_s:
                    raise
                for key, connection in list(self._connections.items()):
                    if not connection.is_open:
                        self._connections.pop(key).close()
                current = self._new_leaders[topic] = await self.leaders(topic)
                if not current.keys() >= leaders.keys():
                    raise
            await asyncio.sleep(RETRY_PAUSE_S)

    def _is_leader_change(self, error: BaseException) -> bool:
        if isinstance(error, ExceptionGroup):
            return all(map(self._is_leader_change, error.exceptions))
        if isinstance(error, Unavailable):
            return self._can_fail_over
        return isinstance(error, BrokerRefused) and error.code in _LEADER_CHANGED

    async def broker(self, node_id: int, channel: int = 0) -> Connection:
        """Return a connection to a broker. Its node id may come from another `Cluster`'s metadata.

        Each `channel` is a separate connection, so that requests to one broker can overlap.

        Raises:
            Unavailable: The broker no longer exists, or is unreachable.
        """
        if self._home is not None:
            return self.first
        return await self._connection(await self._address_of(node_id), channel)

    async def connect_to(self, node_id: int) -> Connection:
        """Open a connection to a broker, even from inside another one. The caller closes it.

        Raises:
            Unavailable: See `broker`.
        """
        return await connect(*await self._address_of(node_id), self.security)

    async def _address_of(self, node_id: int) -> Broker:
        if node_id not in self._brokers:
            await self.metadata([])
        if node_id not in self._brokers:
            raise Unavailable(f"broker {node_id} is no longer available")
        return self._brokers[node_id]

    async def controller(self) -> Connection:
        """Return a connection to the controller, which handles topic and config changes."""
        return await self.broker((await self.metadata([])).controller_id)

    async def brokers(self) -> list[Connection]:
        """Return connections to all brokers that must be queried for a complete listing."""
        if self._home is not None:
            return [self.first]
        await self.metadata([])
        return [await self._connection(broker) for broker in self._brokers.values()]

    async def coordinator(self, name: str, *, is_transaction: bool = False) -> Coordinator:
        """Return the coordinator of a group, or of a transactional id."""
        called = f"transactional id {name}" if is_transaction else f"group {name}"

        async def find() -> Coordinator:
            response = await self.first.ask(
                "find_coordinator", key=name, key_type=int(is_transaction)
            )
            check(called, response.error_code)
            if response.node_id == self._home:
                return self.first
            connect_to = partial(self._connection, Broker(response.host, response.port))
            if self._home is None:
                return await connect_to()
            return CheckedCoordinator(self.first, connect_to, called)

        return await with_retries(find, [ErrorCode.coordinator_not_available])

    async def _connection(self, broker: Broker, channel: int = 0) -> Connection:
        key = broker, channel
        if key not in self._connections:
            connection = await connect(broker.host, broker.port, self.security)
            # Another task may have connected meanwhile.
            if self._connections.setdefault(key, connection) is not connection:
                connection.close()
        return self._connections[key]

    async def reconnect(self) -> None:
        """Replace all connections. No request may be in progress.

        Raises:
            Unavailable: No broker is reachable.
            BrokerRefused, InvalidRequest: Authentication failed.
        """
        self.close()
        self._connections.clear()
        addresses = dict.fromkeys([*self.bootstrap, *self._brokers.values()])
        self.first = await _connect_to_any(addresses, self.security)

    @property
    def is_open(self) -> bool:
        """Whether all connections are still open, as far as the client knows."""
        return all(connection.is_open for connection in [self.first, *self._connections.values()])

    @property
    def is_throttled(self) -> bool:
        """Whether a quota delays the next request on a connection to a partition's leader."""
        return any(connection.is_throttled for connection in self._connections.values())

    def close(self) -> None:
        """Close all connections."""
        for connection in [self.first, *self._connections.values()]:
            connection.close()


async def with_retries[T](ask: Callable[[], Awaitable[T]], retriable: Iterable[ErrorCode]) -> T:
    """Call `ask`, retrying while the broker returns a transient error listed in `retriable`."""
    codes = list(retriable)
    loop = asyncio.get_running_loop()
    until_s = loop.time() + RETRY_TIMEOUT_S
    while True:
        try:
            return await ask()
        except BrokerRefused as refused:
            if refused.code not in codes or loop.time() > until_s:
                raise
        await asyncio.sleep(RETRY_PAUSE_S)


async def reach(*addresses: tuple[str, int], security: ClientSecurity = OPEN) -> Cluster:
    """Connect to a cluster through the first reachable address. The caller must close the result.

    Raises:
        Unavailable: No broker is reachable.
        BrokerRefused, InvalidRequest: Authentication failed.
    """
    cluster = Cluster(await _connect_to_any(addresses, security), security)
    cluster.bootstrap = addresses
    cluster.commands = PrintedCommands(addresses, security.options)
    return cluster


@asynccontextmanager
async def join(
    *addresses: tuple[str, int], security: ClientSecurity = OPEN
) -> AsyncIterator[Cluster]:
    """Like `reach`, but as a context manager that closes the cluster.

    Raises:
        Unavailable: No broker is reachable.
        BrokerRefused, InvalidRequest: Authentication failed.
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

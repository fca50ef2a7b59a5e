"""Makes one broker look like a cluster of three, so that leaders and coordinators can move.

Each node has its own port, because some clients identify brokers by address. Clients also treat the
loss of their only broker as an outage of the whole cluster, rather than as one lost connection.

Each instance of the application has its own three ports, which identify the sender of a request.
"""

import zlib
from collections.abc import Sequence

from tidings.deployment.registrations import RELEASE
from tidings.kafka.known_brokers import KnownBroker, KnownBrokers, Listener, transaction_key
from tidings.kafka.server.listeners import Listening, listen_for_clients
from tidings.types import TopicPartition

NODES = 3


def with_nodes(first: Listening, instance_count: int) -> Sequence[Listening]:
    """Return a listener for each combination of node and instance.

    The first listener is `first`, and the others are opened on free ports.

    Raises:
        OSError: There is no free port.
    """
    sockets = [
        listen_for_clients(first.settings.host, 0) for _ in range(NODES * instance_count - 1)
    ]
    return [first, *(first._replace(socket=socket) for socket in sockets)]


class ThreeNodes:
    """A `KnownBrokers` implementation that presents one broker as a three-node cluster."""

    absent_ids = ()
    may_count_as_dead = False
    is_dropped = False
    hides_leader_epochs = False
    oldest_release = RELEASE

    def __init__(self) -> None:
        self._first_id = 0
        self._ports: Sequence[int] = ()
        self.hosts: dict[int, str] = {}
        """The host name to advertise to an instance in a container."""
        self.outside_ports: set[int] = set()
        """The ports of named listeners whose clients are not part of the application."""
        # The number of times that each leader or coordinator has moved.
        self._moves: dict[str | TopicPartition, int] = {}

    def bind(self, first_id: int, ports: Sequence[int]) -> None:
        """Assign consecutive node ids to these ports. Leaders and coordinators stay in place."""
        self._first_id, self._ports = first_id, ports

    def ports_of(self, instance: int) -> Sequence[int]:
        """Return the ports at which an instance reaches the nodes."""
        return self._ports[NODES * instance : NODES * (instance + 1)]

    def instance_at(self, port: int) -> int:
        """Return the instance that connects to a port."""
        if port in self.outside_ports:
            return len(self._ports)
        return self._ports.index(port) // NODES if port in self._ports else 0

    @property
    def node_ids(self) -> Sequence[int]:
        """See `KnownBrokers`."""
        return range(self._first_id, self._first_id + NODES)

    def live(self, listener: Listener) -> Sequence[KnownBroker]:
        """See `KnownBrokers`."""
        # On a named listener, all nodes share its port.
        is_named = listener.port not in self._ports
        ports = (
            [listener.port] * NODES if is_named else self.ports_of(self.instance_at(listener.port))
        )
        host = "" if is_named else self.hosts.get(self.instance_at(listener.port))
        return [
            KnownBroker(node_id, host or listener.host, port)
            for node_id, port in zip(self.node_ids, ports, strict=True)
        ]

    def absent(self, listener: Listener) -> Sequence[KnownBroker]:
        """See `KnownBrokers`."""
        del listener
        return ()

    def preferred(
        self,
        thing: str | TopicPartition,
        listener: Listener | None = None,
        among: tuple[int, ...] = (),
    ) -> int:
        """See `KnownBrokers`. All nodes are in one zone."""
        del listener, among
        if isinstance(thing, str) and thing.startswith(transaction_key("")):
            # The broker times out only the transactions that it coordinates itself.
            return self._first_id
        start = zlib.crc32(str(thing).encode())
        return self.node_ids[(start + self._moves.get(thing, 0)) % NODES]

    def move(self, key: str | TopicPartition) -> None:
        """Move a partition's leader, or a group's coordinator, to the next node."""
        self._moves[key] = self._moves.get(key, 0) + 1

    def has_moved_from(self, key: str | TopicPartition, port: int) -> bool:
        """Whether a leader or coordinator has been moved, and is not at the node with `port`."""
        if key not in self._moves or port not in self._ports:
            return False
        return self.node_ids[self._ports.index(port) % NODES] != self.preferred(key)

    async def unregister(self, node_id: int) -> None:
        """See `KnownBrokers`."""
        raise AssertionError(f"broker {node_id} cannot be absent: all nodes are one broker")


_three_nodes: type[KnownBrokers] = ThreeNodes

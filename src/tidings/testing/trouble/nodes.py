"""Lets one broker look like a cluster of three, so that leaders and coordinators can move.

Each has a port: some clients take brokers with the same address for one. Clients also treat the
loss of their only broker as an outage of the whole cluster, which is another thing than the loss of
a connection.
"""

import zlib
from collections.abc import Sequence

from tidings.core.levels import NEWEST_LEVEL
from tidings.kafka.known_brokers import KnownBroker, KnownBrokers, Listener, transaction_key
from tidings.kafka.server.listening import Listening, listen
from tidings.types import TopicPartition

NODES = 3


def with_nodes(first: Listening) -> Sequence[Listening]:
    """Return a listener, and one on a free port for each other node.

    Raises:
        OSError: There is no free port.
    """
    more = [listen(first.settings.host, 0) for _ in range(NODES - 1)]
    return [first, *(first._replace(socket=each) for each in more)]


class ThreeNodes:
    """The `KnownBrokers` of a broker that also plays two others."""

    absent_ids = ()
    may_count_as_dead = False
    lowest_level = NEWEST_LEVEL

    def __init__(self, node_id: int, ports: Sequence[int]) -> None:
        """Be `node_id` and those after it, at these ports."""
        self._node_id = node_id
        self._ports = ports
        # How often the leader of a partition, or the coordinator of a group, has changed.
        self._moves: dict[str | TopicPartition, int] = {}

    @property
    def node_ids(self) -> Sequence[int]:
        """See `KnownBrokers`."""
        return range(self._node_id, self._node_id + NODES)

    def live(self, listener: Listener) -> Sequence[KnownBroker]:
        """See `KnownBrokers`."""
        # Clients of a listener with a name reach all at its port.
        ports = self._ports if listener.port in self._ports else [listener.port] * NODES
        return [
            KnownBroker(node_id, listener.host, port)
            for node_id, port in zip(self.node_ids, ports, strict=True)
        ]

    def preferred(self, thing: str | TopicPartition, listener: Listener | None = None) -> int:
        """See `KnownBrokers`."""
        del listener
        if isinstance(thing, str) and thing.startswith(transaction_key("")):
            # The broker itself asks as well, to know whose time-outs are its own.
            return self._node_id
        first = zlib.crc32(str(thing).encode())
        return self.node_ids[(first + self._moves.get(thing, 0)) % NODES]

    def move(self, thing: str | TopicPartition) -> None:
        """Let another broker lead a partition, or coordinate a group."""
        self._moves[thing] = self._moves.get(thing, 0) + 1

    async def unregister(self, node_id: int) -> None:
        """See `KnownBrokers`."""
        raise AssertionError(f"broker {node_id} is not absent: all of them are this one")


_three_nodes: type[KnownBrokers] = ThreeNodes

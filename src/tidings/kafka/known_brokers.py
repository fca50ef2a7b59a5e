"""The brokers that clients learn of, and the one that each partition and group prefers."""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

from tidings.core.levels import NEWEST_LEVEL
from tidings.types import TopicPartition


class Address(NamedTuple):
    """A host and a port."""

    host: str
    port: int


class Listener(NamedTuple):
    """Where the clients of one of a broker's listeners connect."""

    host: str
    port: int
    name: str = ""
    """The same on all brokers; empty for the listener without a name."""


class KnownBroker(NamedTuple):
    """A broker, as clients see it."""

    node_id: int
    host: str
    port: int
    rack: str | None = None


class KnownBrokers(Protocol):
    """The brokers of a cluster as this one knows them; at least one is alive."""

    @property
    def node_ids(self) -> Sequence[int]:
        """The node ids of those that are alive, in order."""

    @property
    def absent_ids(self) -> Sequence[int]:
        """Node ids of brokers that are not alive and may come back, as after a restart."""

    @property
    def may_count_as_dead(self) -> bool:
        """Whether other brokers may consider this one dead, and lead its partitions."""

    @property
    def lowest_level(self) -> int:
        """The lowest of the highest format levels that they know."""

    def live(self, listener: Listener) -> Sequence[KnownBroker]:
        """Return the live brokers that have this listener, by node id, with their addresses."""

    def absent(self, listener: Listener) -> Sequence[KnownBroker]:
        """Return the brokers of `absent_ids` that had this listener, with their last addresses."""

    def preferred(self, thing: str | TopicPartition, listener: Listener | None = None) -> int:
        """Return the node id of the broker that clients should use for a partition or group.

        `thing` is a `partition_key` or `group_key`. With a listener, only brokers with it count.
        """

    async def unregister(self, node_id: int) -> None:
        """Have all brokers forget one of `absent_ids`.

        Raises:
            Unavailable, Indeterminate: They may still expect it.
        """


class OneBroker:
    """A broker that is its whole cluster."""

    absent_ids = ()
    may_count_as_dead = False
    lowest_level = NEWEST_LEVEL

    def __init__(self, node_id: int, rack: str | None = None) -> None:
        self._node_id = node_id
        self._rack = rack

    @property
    def node_ids(self) -> Sequence[int]:
        """See `KnownBrokers`."""
        return [self._node_id]

    def live(self, listener: Listener) -> Sequence[KnownBroker]:
        """See `KnownBrokers`."""
        return [KnownBroker(self._node_id, listener.host, listener.port, self._rack)]

    def absent(self, listener: Listener) -> Sequence[KnownBroker]:
        """See `KnownBrokers`."""
        del listener
        return ()

    def preferred(self, thing: str | TopicPartition, listener: Listener | None = None) -> int:
        """See `KnownBrokers`."""
        del thing, listener
        return self._node_id

    async def unregister(self, node_id: int) -> None:
        """See `KnownBrokers`."""
        raise AssertionError(f"broker {node_id} is not absent: there never was another one")


_one_broker: type[KnownBrokers] = OneBroker


class Replicas(NamedTuple):
    """The brokers that clients are told to have a partition."""

    alive: Sequence[int]
    """The leader comes first."""
    offline: Sequence[int]


def replicas(brokers: KnownBrokers, leader_id: int, factor: int) -> Replicas:
    """Return as many brokers as a replication factor says, or all that there are.

    Every broker serves every partition, so that any choice is true. This one is the same on all
    brokers, and spreads: the leader, then those that follow it by node id, in a ring.
    """
    if factor == 1:
        return Replicas([leader_id], [])
    others = (node_id for node_id in brokers.node_ids if node_id != leader_id)
    ring = sorted(others, key=lambda node_id: (node_id < leader_id, node_id))
    alive = [leader_id, *ring][:factor]
    return Replicas(alive, list(brokers.absent_ids)[: factor - len(alive)])


def broker_count(brokers: KnownBrokers) -> int:
    """Return how many brokers the cluster has, with those that may come back."""
    return len(brokers.node_ids) + len(brokers.absent_ids)


def partition_key(topic: str, partition: int) -> TopicPartition:
    """Return the name of a partition for `KnownBrokers.preferred`."""
    return TopicPartition(topic, partition)


def group_key(group_id: str) -> str:
    """Return the name of a consumer group for `KnownBrokers.preferred`."""
    return f"group/{group_id}"


def transaction_key(transactional_id: str) -> str:
    """Return what names a transactional id to `KnownBrokers.preferred`."""
    return f"transaction/{transactional_id}"


def preferred_broker(brokers: KnownBrokers, listener: Listener, thing: str) -> KnownBroker | None:
    """Return the broker that all clients should use for a thing; None if it lacks the listener."""
    node_id = brokers.preferred(thing)
    return next((each for each in brokers.live(listener) if each.node_id == node_id), None)

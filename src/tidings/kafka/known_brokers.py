"""The brokers advertised to clients, and the preferred broker of each partition and group."""

from collections import Counter
from collections.abc import Sequence
from functools import lru_cache
from typing import NamedTuple, Protocol

from tidings.deployment.location import Listener as Listener  # noqa: PLC0414 -- part of this API
from tidings.deployment.registrations import RELEASE, Release
from tidings.types import TopicPartition

REPLICA_ORDERS_MAX = 256
"""The maximum number of cached replica orderings. There is one ordering per leader."""


class Address(NamedTuple):
    """A host and a port."""

    host: str
    port: int


class KnownBroker(NamedTuple):
    """A broker as it is advertised to clients."""

    node_id: int
    host: str
    port: int
    rack: str | None = None


class KnownBrokers(Protocol):
    """This broker's view of the cluster. At least one broker is alive."""

    @property
    def node_ids(self) -> Sequence[int]:
        """The node ids of the live brokers, in ascending order."""

    @property
    def absent_ids(self) -> Sequence[int]:
        """The node ids of brokers that are down but may come back, for example after a restart."""

    @property
    def may_count_as_dead(self) -> bool:
        """Whether other brokers may consider this one dead and take over its partitions."""

    @property
    def is_dropped(self) -> bool:
        """Whether a broker that has the order store has taken over, so that clients must leave."""

    @property
    def hides_leader_epochs(self) -> bool:
        """Whether leaders can change, so that some clients must not see the constant epoch."""

    @property
    def oldest_release(self) -> Release:
        """The oldest release among the registered brokers."""

    def live(self, listener: Listener) -> Sequence[KnownBroker]:
        """Return the addresses of the live brokers that have this listener, sorted by node id."""

    def absent(self, listener: Listener) -> Sequence[KnownBroker]:
        """Return the ids and last known addresses of the absent brokers that had this listener."""

    def preferred(
        self,
        thing: str | TopicPartition,
        listener: Listener | None = None,
        among: tuple[int, ...] = (),
    ) -> int:
        """Return the node id of the broker that clients should use for a partition or group.

        `thing` is a `partition_key` or `group_key`. `listener` limits the choice to brokers that
        have that listener. `among` limits it to some of those, if it is not empty.
        """

    async def unregister(self, node_id: int) -> None:
        """Remove an absent broker (one listed in `absent_ids`) from the cluster.

        Raises:
            Unavailable, Indeterminate: The broker may still be registered.
        """


class OneBroker:
    """A cluster that consists of a single broker."""

    absent_ids = ()
    may_count_as_dead = False
    is_dropped = False
    hides_leader_epochs = False
    oldest_release = RELEASE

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

    def preferred(
        self,
        thing: str | TopicPartition,
        listener: Listener | None = None,
        among: tuple[int, ...] = (),
    ) -> int:
        """See `KnownBrokers`."""
        del thing, listener, among
        return self._node_id

    async def unregister(self, node_id: int) -> None:
        """See `KnownBrokers`."""
        raise AssertionError(f"a single broker cannot have an absent broker {node_id}")


_one_broker: type[KnownBrokers] = OneBroker


class Replicas(NamedTuple):
    """The brokers that clients see as a partition's replicas."""

    alive: Sequence[int]
    """The live replicas, leader first."""
    offline: Sequence[int]


def replicas(brokers: KnownBrokers, listener: Listener, leader_id: int, factor: int) -> Replicas:
    """Return `factor` brokers as replicas, or all brokers if there are fewer.

    Every broker serves every partition, so any choice is valid. The choice made here is
    deterministic, evenly spread, and covers as many racks as possible.
    """
    if factor == 1:
        return Replicas([leader_id], [])
    racks: dict[int, str | None] = dict.fromkeys([*brokers.node_ids, leader_id])
    racks |= {broker.node_id: broker.rack for broker in brokers.live(listener)}
    alive = list(_replica_order(tuple(racks.items()), leader_id)[:factor])
    return Replicas(alive, list(brokers.absent_ids)[: factor - len(alive)])


@lru_cache(REPLICA_ORDERS_MAX)
def _replica_order(racks: tuple[tuple[int, str | None], ...], leader_id: int) -> Sequence[int]:
    """Return all node ids in a ring that alternates between racks, starting with the leader."""
    ring = _alternating(sorted(racks, key=lambda broker: (broker[1] or "", broker[0])))
    start = [node_id for node_id, _ in ring].index(leader_id)
    # If the racks differ in size, the ring has neighbors in the same rack.
    return [node_id for node_id, _ in _alternating(ring[start:] + ring[:start])]


def _alternating(brokers: list[tuple[int, str | None]]) -> list[tuple[int, str | None]]:
    """Interleave the racks: the first broker of each rack, then the second of each, and so on."""
    counts: Counter[str | None] = Counter()
    ranks = {}
    for node_id, rack in brokers:
        ranks[node_id] = counts[rack]
        counts[rack] += 1
    return sorted(brokers, key=lambda broker: ranks[broker[0]])


def broker_count(brokers: KnownBrokers) -> int:
    """Return the number of brokers, including absent brokers that may come back."""
    return len(brokers.node_ids) + len(brokers.absent_ids)


def partition_key(topic: str, partition: int) -> TopicPartition:
    """Return the key of a partition for `KnownBrokers.preferred`."""
    return TopicPartition(topic, partition)


def group_key(group_id: str) -> str:
    """Return the key of a consumer group for `KnownBrokers.preferred`."""
    return f"group/{group_id}"


def transaction_key(transactional_id: str) -> str:
    """Return the key of a transactional id for `KnownBrokers.preferred`."""
    return f"transaction/{transactional_id}"


def preferred_broker(brokers: KnownBrokers, listener: Listener, thing: str) -> KnownBroker | None:
    """Return the preferred broker for a key, or None if that broker does not have the listener."""
    node_id = brokers.preferred(thing)
    return next((broker for broker in brokers.live(listener) if broker.node_id == node_id), None)

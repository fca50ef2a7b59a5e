"""The cluster membership interface, and a trivial implementation for a single broker."""

from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from tidings.core.levels import NEWEST_LEVEL
from tidings.deployment.standalone import ENGINE, NoPeers
from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.kafka.broker import Broker
from tidings.kafka.known_brokers import Listener
from tidings.kafka.settings import BrokerSettings
from tidings.ports import Peers
from tidings.protocol.erasure import StoreKind
from tidings.web.prometheus import Family

if TYPE_CHECKING:
    from tidings.kafka.cluster.blob_probe import BlobProbe
    from tidings.kafka.cluster.presence import Presence


class ClusterMembership(Protocol):
    """A broker's view of the other brokers, and its connections to them."""

    @property
    def settings(self) -> BrokerSettings:
        """The broker's settings, with its assigned node id."""

    @property
    def engine(self) -> Settings:
        """The engine settings."""

    @property
    def peers(self) -> Peers:
        """The connections to other brokers."""

    @property
    def known(self) -> Presence | None:
        """The brokers of the cluster; None for a single broker."""

    @property
    def blob_probe(self) -> BlobProbe | None:
        """The probe of the shared blob store; None for a single broker."""

    @property
    def store_kinds(self) -> Sequence[StoreKind]:
        """The servers that hold the data. A single broker has none."""

    @property
    def may_upload(self) -> bool:
        """Whether the broker has been admitted to the cluster's blob store since its start."""

    @property
    def drain_slack_s(self) -> float:
        """How much longer requests in flight may take at a stop, because the store is slow."""

    def known_level(self) -> int:
        """Return the highest format level that every broker of the cluster supports."""

    def running(self, log: Log, broker: Broker) -> Sequence[Coroutine[Any, Any, None]]:
        """Return the coroutines that must run while the broker is serving."""

    async def introduce(self) -> None:
        """Wait until the other brokers list this broker, after which clients may connect."""

    def families(self) -> Iterable[Family]:
        """Return the cluster metrics."""

    async def leave(self) -> None:
        """Deregister this broker, which is about to stop."""


JoinCluster = Callable[[BrokerSettings, Sequence[Listener]], Awaitable[ClusterMembership]]
"""Joins a broker to its cluster and returns the membership. The broker must have a listener."""


class StandaloneMembership:
    """The trivial membership of a standalone broker."""

    known = None
    blob_probe = None
    store_kinds = ()
    may_upload = True
    drain_slack_s = 0.0

    def __init__(self, settings: BrokerSettings, engine: Settings = ENGINE) -> None:
        self.settings = settings
        self.engine = engine
        self.peers = NoPeers(f"n{settings.node_id}")

    def known_level(self) -> int:
        """See `ClusterMembership`."""
        return self.settings.hold_format_level or NEWEST_LEVEL

    def running(self, log: Log, broker: Broker) -> Sequence[Coroutine[Any, Any, None]]:
        """See `ClusterMembership`."""
        del log, broker
        return ()

    async def introduce(self) -> None:
        """See `ClusterMembership`."""

    def families(self) -> Iterable[Family]:
        """See `ClusterMembership`."""
        return ()

    async def leave(self) -> None:
        """See `ClusterMembership`."""


async def alone(
    settings: BrokerSettings, _listeners: Sequence[Listener], engine: Settings = ENGINE
) -> ClusterMembership:
    """Return the trivial membership of a standalone broker."""
    return StandaloneMembership(settings, engine)

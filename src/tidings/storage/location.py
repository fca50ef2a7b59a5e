"""The stores of a cluster, and the addresses of one broker in it."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterPlace:
    """The options of a broker that shares its stores with others."""

    order: str = field(repr=False)
    """The URL of the order store."""
    blobs: str = field(repr=False)
    """The URL of the blob store, which may equal that of the order store."""
    node_id: int | None = None
    """The node id, or None to choose a free one."""
    rack: str | None = None
    gossip_port: int = 0
    """The port for other brokers, on the listener's host. 0 selects a free port."""
    gossip_advertised: tuple[str, int] | None = None
    """The address that other brokers connect to. Defaults to the advertised host and
    `gossip_port`."""
    secret: bytes | None = field(default=None, repr=False)
    """The cluster secret, or None to use the one in the order store."""

    def __str__(self) -> str:
        """Return the URLs of the stores without passwords."""
        if self.order == self.blobs:
            return without_credentials(self.order)
        return f"{without_credentials(self.order)} and {without_credentials(self.blobs)}"


def without_credentials(url: str) -> str:
    """Return a URL without user, password and options, which may contain a password."""
    scheme, _, rest = url.partition("?")[0].partition("://")
    authority, slash, path = rest.partition("/")
    return f"{scheme}://{authority.rpartition('@')[2]}{slash}{path}"

"""The cell in which all brokers of a cluster are registered.

Every broker rewrites the cell each second, including registrations written by newer versions, and
preserves the fields that it does not know.
"""

from collections.abc import Callable, Iterable, Sequence

import msgspec

from tidings.core.levels import FIRST_LEVEL
from tidings.deployment.cells import update_cell
from tidings.deployment.location import Listener
from tidings.errors import Corrupt, Unavailable
from tidings.ports import OrderStore

CELL = "brokers"
"""The name of the cell."""

BROKERS_MAX = 1000
"""The maximum number of registrations."""

type Release = tuple[int, int]
"""The first two numbers of a version of Tidings."""

RELEASE: Release = (0, 8)
"""The release of this code."""

_NOBODY = ""
"""The placeholder incarnation of an unregistered broker."""


class Registration(msgspec.Struct, frozen=True, array_like=True):
    """The registration of a broker. Fields may be added at the end, with defaults."""

    node_id: int
    incarnation: str
    """Identifies one run of the broker process."""
    host: str
    port: int
    """The client port."""
    gossip_host: str
    gossip_port: int
    rack: str | None
    beat: int
    is_serving: bool = False
    """Whether the broker leads partitions and coordinates groups."""
    metrics_port: int | None = None
    """The metrics port on the advertised host; None if metrics are disabled."""
    listeners: tuple[Listener, ...] = ()
    """The advertised addresses of the broker's other listeners."""
    newest_level: int = FIRST_LEVEL
    """The highest supported format level."""
    listener: str = ""
    """The name of the listener at `host` and `port`; empty for the unnamed listener."""
    generation: str | None = None
    """The generation that the broker last joined, or an empty string."""
    has_peer_heartbeats: bool = True
    """No broker reads this field. It stays because the later fields are stored by position."""
    tests_blob_store: bool = True
    """Version 0.7.0 refuses to start beside a broker that does not set this."""
    release: Release = (0, 6)
    """The broker's release. Those before 0.7.0 do not store it, and get the default."""

    @classmethod
    def unregistered(cls, node_id: int, newest_level: int) -> Registration:
        """Return the placeholder registration for a broker that is permanently gone.

        Like any registration without a heartbeat, it is eventually deleted. `newest_level` must be
        the level of a live broker.
        """
        return cls(node_id, _NOBODY, "", 0, "", 0, None, 0, newest_level=newest_level)

    @property
    def is_unregistered(self) -> bool:
        """Whether this is the placeholder of an unregistered broker."""
        return self.incarnation == _NOBODY

    @property
    def is_running(self) -> bool:
        """Whether the broker has read the journal. Until then, it only reserves its node id."""
        return self.is_serving or self.beat > 0

    @property
    def address(self) -> tuple[str, int]:
        """The advertised host and port of the first listener."""
        return self.host, self.port

    @property
    def every_listener(self) -> tuple[Listener, ...]:
        """The advertised addresses of all listeners."""
        return Listener(self.host, self.port, self.listener), *self.listeners

    def listener_named(self, name: str) -> Listener | None:
        """Return the advertised address of the named listener, or None."""
        return next((listener for listener in self.every_listener if listener.name == name), None)


_decode_cell = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode
_decode = msgspec.msgpack.Decoder(Registration).decode


def decode_brokers(cell: bytes | None) -> list[Registration]:
    """Return the registrations in the cell, by node id.

    Raises:
        Corrupt: The cell's contents are invalid.
    """
    return list(_stored(cell))


def encode_brokers(brokers: Iterable[Registration], former: bytes | None = None) -> bytes:
    """Encode registrations as the cell's contents.

    Registrations found in `former` keep all their fields, including unknown ones.
    """
    stored = _stored(former)
    by_node_id = sorted(brokers, key=lambda broker: broker.node_id)
    return msgspec.msgpack.encode(
        [stored.get(registration, registration) for registration in by_node_id]
    )


async def update_brokers(
    order: OrderStore,
    change: Callable[[Sequence[Registration]], Sequence[Registration]],
    on_conflict: Callable[[], None] = lambda: None,
) -> list[Registration]:
    """Change the registrations as `update_cell` does, and return them."""

    def change_cell(cell: bytes | None) -> bytes | None:
        old = decode_brokers(cell)
        new = change(old)
        return None if new == old else encode_brokers(new, cell)

    return decode_brokers(await update_cell(order, CELL, change_cell, on_conflict))


def _stored(cell: bytes | None) -> dict[Registration, msgspec.Raw]:
    """Return a mapping from each registration in the cell to its stored form."""
    if cell is None:
        return {}
    try:
        return {_decode(raw): raw for raw in _decode_cell(cell)}
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Corrupt(f"the cell {CELL} holds no valid broker registrations: {error}") from error


def registered(brokers: Sequence[Registration], own: Registration) -> list[Registration]:
    """Add `own` to the registrations, replacing any with the same node id, and return the result.

    Raises:
        Unavailable: The cluster already has the maximum number of brokers.
    """
    others = [broker for broker in brokers if broker.node_id != own.node_id]
    if len(others) >= BROKERS_MAX:
        raise Unavailable(f"the cluster already has the maximum of {BROKERS_MAX} brokers")
    return [*others, own]

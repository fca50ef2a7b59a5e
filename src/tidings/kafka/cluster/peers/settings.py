"""Every bound and interval of the connections between nodes."""

from dataclasses import dataclass
from typing import NamedTuple

from tidings.ports import MESSAGE_BYTES_MAX

SECRET_BYTES_MIN = 16
"""A stranger who poses as a node can test secrets offline, so they must be too long to guess."""

NODE_ID_CHARACTERS_MAX = 200
"""The longest name of a node."""

HANDSHAKE_FRAME_BYTES_MAX = 2048
"""The longest frame that is read before the handshake has succeeded."""

QUEUE_MESSAGES_MAX = 1000
"""The most messages that wait for one node; the oldest are dropped."""

QUEUE_BYTES_MAX = 2 * MESSAGE_BYTES_MAX
"""The most bytes, likewise: room for the longest message and some usual ones."""

HANDSHAKES_MAX = 64
"""The most concurrent handshakes. If another node connects, the oldest connection is closed."""


class PeerAddress(NamedTuple):
    """Where a node listens for others."""

    host: str
    port: int


@dataclass(frozen=True, slots=True)
class PeerSettings:
    """Intervals."""

    handshake_s: float = 5
    """The time for connecting and the handshake."""

    beat_interval_s: float = 1
    """Each side of a connection sends something this often."""

    silence_s_max: float = 10
    """A connection without a whole frame for this time is closed."""

    retry_min_s: float = 0.1
    """The pause before reconnecting; it doubles with each failure."""

    retry_max_s: float = 5
    """The longest such pause."""

    complaint_interval_s: float = 10
    """The least time between two log messages about refused connections."""

"""Limits and intervals for connections between nodes."""

from dataclasses import dataclass
from typing import NamedTuple

from tidings.ports import MESSAGE_BYTES_MAX

SECRET_BYTES_MIN = 16
"""The minimum secret length. An attacker can test guesses offline, so the secret must be long."""

NODE_ID_CHARACTERS_MAX = 200
"""The maximum length of a node name."""

HANDSHAKE_FRAME_BYTES_MAX = 2048
"""The maximum frame size during the handshake."""

QUEUE_MESSAGES_MAX = 1000
"""The maximum number of queued messages per node; the oldest are dropped."""

QUEUE_BYTES_MAX = 2 * MESSAGE_BYTES_MAX
"""The maximum number of queued bytes per node: the largest message plus several ordinary ones."""

HANDSHAKES_MAX = 64
"""The maximum number of concurrent handshakes. Beyond this, the oldest handshake is aborted."""


class PeerAddress(NamedTuple):
    """The address on which a node accepts peer connections."""

    host: str
    port: int


@dataclass(frozen=True, slots=True)
class PeerSettings:
    """Timeouts and intervals."""

    handshake_s: float = 5
    """The timeout for connecting and for the handshake."""

    beat_interval_s: float = 1
    """The keepalive interval on each side of a connection."""

    silence_s_max: float = 10
    """A connection is closed after this long without a complete frame."""

    retry_min_s: float = 0.1
    """The pause before reconnecting; it doubles with each failure."""

    retry_max_s: float = 5
    """The maximum pause before reconnecting."""

    warning_interval_s: float = 10
    """The minimum interval between log messages about rejected connections."""

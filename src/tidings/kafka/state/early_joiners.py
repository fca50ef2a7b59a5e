"""Recognizes clients that join a group before they have the metadata of their topics.

kafka-python requests that metadata about 100 ms after it joins. A leader without metadata assigns
nothing and joins again, and version 3.0 loses that second assignment if a poll times out meanwhile.
Kafka's default initial rebalance delay of 3 seconds hides this. Ours is 0, so only these clients
get a delay.
"""

SOFTWARE_NAMES = ("kafka-python",)
"""The affected clients, by the name that they send in ApiVersions."""

INITIAL_DELAY_MS = 300
"""The shortest initial rebalance delay for these clients."""

CLIENTS_MAX = 10_000
"""The maximum number of remembered clients. The least recently connected is evicted first."""


class EarlyJoiners:
    """Tracks the clients that join a group before they have metadata, by host and client id."""

    def __init__(self) -> None:
        # Hashes, because a client id can be long. A collision only delays one rebalance.
        self._clients: dict[int, None] = {}

    def note(self, host: str, client_id: str | None, software_name: str) -> None:
        """Record the software of a client that has just connected."""
        key = hash((host, client_id))
        self._clients.pop(key, None)
        if software_name in SOFTWARE_NAMES:
            if len(self._clients) >= CLIENTS_MAX:
                del self._clients[next(iter(self._clients))]
            self._clients[key] = None

    def initial_delay_ms(self, host: str, client_id: str | None) -> int:
        """Return how long a group must delay its first rebalance for a client."""
        return INITIAL_DELAY_MS if hash((host, client_id)) in self._clients else 0

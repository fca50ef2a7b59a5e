"""The brokers that this one has dropped, but that may still run and have clients.

Such a broker has probably lost the order store, and would keep its clients waiting. So the others
stay connected to it, and tell it after each of their own heartbeats (`peer_heartbeats`).
"""

from collections.abc import Callable, Sequence

from tidings.deployment.registrations import Registration


class DroppedBrokers:
    """Remembers each dropped broker, even after its registration is deleted."""

    def __init__(self, timeout_s: float, is_linked: Callable[[int], bool]) -> None:
        """A broker is forgotten once it has not been connected for `timeout_s`."""
        self._timeout_s = timeout_s
        self._is_linked = is_linked
        # By node id: the last registration, and the loop time at which it is forgotten.
        self._brokers: dict[int, tuple[Registration, float]] = {}

    @property
    def registrations(self) -> list[Registration]:
        """The last registration of each dropped broker."""
        return [broker for broker, _ in self._brokers.values()]

    def add(self, broker: Registration, now_s: float) -> None:
        """Remember a broker whose session has ended."""
        self._brokers[broker.node_id] = broker, now_s + self._timeout_s

    def discard(self, node_id: int) -> None:
        """Forget a broker that is listed again, or whose process has exited."""
        self._brokers.pop(node_id, None)

    def update(self, registered: Sequence[Registration], now_s: float) -> None:
        """Forget the brokers that were replaced or are gone. `registered` is the cell's content."""
        incarnations = {broker.node_id: broker.incarnation for broker in registered}
        for node_id, (broker, until_s) in list(self._brokers.items()):
            is_replaced = incarnations.get(node_id, broker.incarnation) != broker.incarnation
            if is_replaced or now_s > until_s:
                del self._brokers[node_id]
            elif self._is_linked(node_id):
                self.add(broker, now_s)

"""The ports that stand in for a service's fixed TCP ports, for overlapping runs and for instances.

In production, each instance has a host of its own. Here the first instance that binds a port keeps
it, and gets the requests for that port. The `fence` gives each other instance a port of its own.
"""

import secrets
import threading
from collections.abc import Iterable

from tidings.system.fence import Binding, OtherPort, Server, Target
from tidings.system.local_ports import is_local, is_taken

OWN_PORTS = range(10_000, 20_000)
"""The ports that stand in for fixed ports. The system never picks them for a connection."""

_PORT_ATTEMPTS_MAX = 100


class PortPool:
    """The ports that the runs of one search have reserved. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._reserved: set[int] = set()

    def reserve(self) -> int | None:
        """Reserve a free port; None if none was found."""
        with self._lock:
            for _ in range(_PORT_ATTEMPTS_MAX):
                port = secrets.choice(OWN_PORTS)
                if port not in self._reserved and not is_taken(port):
                    self._reserved.add(port)
                    return port
        return None

    def release(self, ports: Iterable[int]) -> None:
        """End the reservations of a run."""
        with self._lock:
            self._reserved.difference_update(ports)


class InstancePorts:
    """Keeps the instances of one run from binding the same port. Only one thread may use it."""

    def __init__(self, pool: PortPool) -> None:
        self._pool = pool
        self._owners: dict[int, int] = {}
        # By instance and fixed port. An instance keeps its ports across restarts.
        self._stand_ins: dict[tuple[int, int], int] = {}

    def replacement(self, target: Target, instance: int) -> OtherPort | None:
        """Return the port that an instance gets instead of the target's port, if any."""
        match target:
            case Binding(port, is_tcp=True) if port:
                is_taken_by_other = self._owners.setdefault(port, instance) != instance
                is_new = is_taken_by_other and (instance, port) not in self._stand_ins
                if is_new and (own := self._pool.reserve()) is not None:
                    self._stand_ins[instance, port] = own
            case Server(address, port) if is_local(address):
                pass
            case _:
                return None
        own = self._stand_ins.get((instance, port))
        return None if own is None else OtherPort(own)

    def close(self) -> None:
        """Release the ports at the end of the run."""
        self._pool.release(list(self._stand_ins.values()))

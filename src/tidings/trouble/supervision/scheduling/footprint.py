"""Watches what an application touches, to find out whether two of its runs could interfere.

The `fence` shows each file that a process writes, each server that it connects to, and each address
that it listens on. A run may use its own folder, its broker, its relays, and temporary files with
new names. Anything else is an *obstacle*. A fixed TCP port is no obstacle, since a run with
neighbors gets a port of its own instead.
"""

import re
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tidings.inputs.addresses import write_address
from tidings.system.fence import (
    Binding,
    Creation,
    Decision,
    Hidden,
    OtherPort,
    Overwrite,
    Server,
    Target,
    WriteLock,
)
from tidings.system.local_ports import is_local, is_taken
from tidings.trouble.supervision.guards.disposable_files import generated_entry, temporary_folders
from tidings.trouble.supervision.scheduling.ports import PortPool

TEMPORARY_NAMES_MAX = 100_000

_STATELESS = re.compile(
    r"^/dev/(null|zero|u?random|tty|pts/\d+|log)$|^/proc/|\.pyc(\.\d+)?$|/hsperfdata_[^/]+/\d+$"
    r"|^(/var)?/run/(nscd|nslcd|avahi-daemon|samba/winbindd|systemd/(journal|resolve|userdb))/"
    r"|^/var/lib/sss/pipes/nss$"
)


def is_stateless(path: Path) -> bool:
    """Whether a path is a device, a cache or a service of the system, which no run can change."""
    return bool(_STATELESS.search(str(path)))


class Footprints:
    """The files, ports and servers that the runs of one search have used. Thread-safe."""

    def __init__(self, on_obstacle: Callable[[str], None], pool: PortPool) -> None:
        """`on_obstacle` is called with the reason why runs could interfere with each other.

        It is called before the system call in question takes effect.
        """
        self.on_obstacle = on_obstacle
        self._lock = threading.Lock()
        self.pool = pool
        self._temporary_folders = temporary_folders()
        # The run that has each entry of a temporary folder; None for those older than the search.
        self._owners: dict[Path, Path | None] = {}
        for folder in self._temporary_folders:
            with suppress(OSError):
                self._owners |= dict.fromkeys(folder.iterdir())

    @contextmanager
    def watching(self, folder: Path, *, moves_ports: bool) -> Iterator[Footprint]:
        """Yield the footprint of the run whose own files are in `folder`."""
        footprint = Footprint(self, folder.resolve(), moves_ports=moves_ports)
        try:
            yield footprint
        finally:
            self.pool.release(list(footprint.ports.values()))

    def is_private(self, path: Path, folder: Path) -> bool:
        """Whether a file belongs only to the run with this folder."""
        if path.is_relative_to(folder) or is_stateless(path):
            return True
        if path in self._temporary_folders:  # It creates a file without a name.
            return True
        if (entry := generated_entry(path, self._temporary_folders)) is None:
            return False
        with self._lock:
            has_room = len(self._owners) < TEMPORARY_NAMES_MAX
            return has_room and self._owners.setdefault(entry, folder) == folder


class Footprint:
    """The files, ports and servers that one run uses."""

    def __init__(self, search: Footprints, folder: Path, *, moves_ports: bool) -> None:
        self._search = search
        self._folder = folder
        self._moves_ports = moves_ports
        self._lock = threading.Lock()
        self._listened: set[int] = set()
        self.ports: dict[int, int] = {}
        """The port that stands in for each fixed port."""
        self.note_obstacle = search.on_obstacle

    def port_of(self, port: int) -> int:
        """Return the private port that replaces a fixed port of the application in this run."""
        with self._lock:
            if self._moves_ports and port not in (*self.ports, *self.ports.values()):
                if (own := self._search.pool.reserve()) is None:
                    self.note_obstacle(f"no port was free to stand in for {port}")
                else:
                    self.ports[port] = own
            return self.ports.get(port, port)

    def decide(self, target: Target, is_own_port: Callable[[int], bool]) -> Decision:
        """Allow a system call, possibly with another port.

        Report an obstacle if the call could affect other runs. `is_own_port` tells whether a port
        belongs to one of the run's own servers.
        """
        match target:
            case Binding(0, _) | Creation() | Overwrite():
                pass
            case Binding(port, is_tcp=True):
                self._listened.add(port)
                return self._moved(port)
            case Binding(port, _):
                self.note_obstacle(f"the application listens on UDP port {port}")
            case Server(address, port) if is_local(address) and self._is_listened(port):
                return self._moved(port)
            case Server(address, port):
                # A connection to a closed port is refused, as one to an absent collector is.
                if not is_local(address) or (not is_own_port(port) and is_taken(port)):
                    self.note_obstacle(
                        f"the application connects to {write_address(address, port)}"
                    )
            case Hidden():
                self.note_obstacle("a process of the application has changed its user")
            case WriteLock(path, _, _) | (Path() as path):
                if not self._search.is_private(path, self._folder):
                    self.note_obstacle(f"the application writes to {path}")
        return True

    def _is_listened(self, port: int) -> bool:
        return port in self._listened or port in list(self.ports.values())

    def _moved(self, port: int) -> Decision:
        own = self.port_of(port)
        return True if own == port else OtherPort(own)

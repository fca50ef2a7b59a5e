"""Starts the brokers that a benchmark measures."""

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from tests.support.servers import brokers, old_versions
from tests.support.servers.brokers import Broker
from tidings.client.metrics_client import ask_page
from tidings.errors import Unavailable

TIDINGS = "Tidings"


@dataclass(frozen=True, slots=True)
class Peer:
    """A broker that can be started."""

    name: str
    start: Callable[[Path], AbstractContextManager[Broker]]
    """Starts the broker with the given data folder."""
    package: Path | None = None
    """The installation folder, if this is Tidings at an earlier commit."""
    is_jvm: bool = False
    """Whether the broker gets faster as it runs, and so needs a long warm-up."""

    @property
    def is_tidings(self) -> bool:
        """Whether this peer is a version of Tidings."""
        return self.name == TIDINGS or self.package is not None


class Tidings(Broker):
    """A running broker that serves metrics."""

    def __init__(self, broker: Broker, metrics_port: int) -> None:
        super().__init__(broker.address, broker.process, broker.started_s)
        self.metrics_url = f"http://127.0.0.1:{metrics_port}/metrics"

    def process_ids(self) -> list[int]:
        """Return the id of the process, in the form that store servers use."""
        return [self.process.pid]


@contextmanager
def tidings(*options: str, timeout_s: float | None = None) -> Iterator[Tidings]:
    """Run Tidings as in production, with metrics. The options name its stores."""
    port = brokers.free_port()
    with brokers.tidings(*options, "--metrics-port", str(port), timeout_s=timeout_s) as broker:
        yield Tidings(broker, port)


def await_ready(broker: Tidings, timeout_s: float) -> None:
    """Wait until a broker has loaded its journal."""
    deadline_s = time.perf_counter() + timeout_s
    while time.perf_counter() < deadline_s:
        with suppress(Unavailable):
            if ask_page(broker.metrics_url.replace("/metrics", "/readyz")).is_ok:
                return
        time.sleep(0.1)
    raise TimeoutError(f"{broker.address} was not ready within {timeout_s} s")


def tidings_on(
    folder: Path, *options: str, timeout_s: float | None = None
) -> AbstractContextManager[Tidings]:
    """Run Tidings with a data folder below `folder`."""
    return tidings("--data", str(folder / "data"), *options, timeout_s=timeout_s)


def at_commit(current: Peer, commit: str) -> Peer:
    """Return Tidings as it was at a commit, started with the same options."""
    package = old_versions.install(commit)

    @contextmanager
    def start(folder: Path) -> Iterator[Broker]:
        with ExitStack() as stack:
            with old_versions.importing_from_path(package):
                broker = stack.enter_context(current.start(folder))
            yield broker

    return Peer(commit, start, package)

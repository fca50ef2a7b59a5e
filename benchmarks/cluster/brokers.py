"""Starts, stops and scrapes the brokers of a cluster."""

import contextlib
import itertools
import time
from collections.abc import Iterator, Sequence

import clients
from harness.brokers import Tidings, tidings

from tidings.client.metrics_client import read_page
from tidings.errors import TidingsError

WAIT_TIMEOUT_S = 60.0

_POLL_INTERVAL_S = 0.02

_topic_numbers = itertools.count()


class Brokers:
    """The brokers of one cluster."""

    def __init__(
        self,
        stack: contextlib.ExitStack,
        urls: tuple[str, str],
        options: Sequence[str],
    ) -> None:
        """Start without brokers. `stack` stops the remaining brokers when it exits."""
        order, blobs = urls
        self._options = ["--order", order, "--blobs", blobs, *options]
        self._stack = stack
        self._metrics_urls: dict[Tidings, str] = {}

    @property
    def servers(self) -> list[Tidings]:
        """The running brokers."""
        return list(self._metrics_urls)

    @property
    def address(self) -> str:
        """The comma-separated bootstrap servers."""
        return ",".join(server.address for server in self._metrics_urls)

    def add_broker(self) -> Tidings:
        """Start another broker, and wait until all brokers list it."""
        broker = self._stack.enter_context(tidings(*self._options))
        self._metrics_urls[broker] = broker.metrics_url
        self._await_discovery()
        return broker

    def _await_discovery(self) -> None:
        deadline = time.perf_counter() + WAIT_TIMEOUT_S
        while not all(self._lists_all_brokers(url) for url in self._metrics_urls.values()):
            if time.perf_counter() > deadline:
                raise clients.MeasurementError("the brokers did not discover each other")
            time.sleep(_POLL_INTERVAL_S)

    def _lists_all_brokers(self, url: str) -> bool:
        try:
            samples = read_page(url).get("tidings_cluster_brokers", [])
        except OSError, TidingsError:  # The broker is still starting.
            return False
        return [sample.value for sample in samples] == [len(self._metrics_urls)]

    def kill(self, broker: Tidings) -> None:
        """Kill one broker."""
        del self._metrics_urls[broker]
        broker.process.kill()
        broker.process.wait()

    def published_entries(self, broker: Tidings) -> float:
        """Return how many entries a broker has published."""
        samples = read_page(self._metrics_urls[broker]).get("tidings_publishes_total", [])
        return sum(sample.value for sample in samples if sample.labels["outcome"] == "appended")

    def store_counters(self) -> dict[tuple[str, str, str], float]:
        """Return store metrics by measure (`calls`, `seconds` or `bytes`), store and call."""
        counters: dict[tuple[str, str, str], float] = {}
        for page in map(read_page, self._metrics_urls.values()):
            for measure, series in _SERIES.items():
                for sample in page.get(series, []):
                    key = (measure, sample.labels["store"], sample.labels["call"])
                    counters[key] = counters.get(key, 0.0) + sample.value
        return counters

    def new_topic(self, partitions: int) -> str:
        """Create a topic with a unique name."""
        topic = f"benchmark-{next(_topic_numbers)}"
        clients.create_topic(self.address, topic, partitions)
        return topic


_SERIES = {
    "calls": "tidings_store_call_duration_seconds_count",
    "seconds": "tidings_store_call_duration_seconds_sum",
    "bytes": "tidings_store_call_bytes_total",
}


@contextlib.contextmanager
def brokers_on(
    urls: tuple[str, str],
    count: int = 0,
    options: Sequence[str] = (),
) -> Iterator[Brokers]:
    """Start a cluster, and stop all of its brokers on exit."""
    with contextlib.ExitStack() as stack:
        brokers = Brokers(stack, urls, options)
        for _ in range(count):
            brokers.add_broker()
        yield brokers

"""Measures brokers at ten times the usual size: `python benchmarks/scale --brokers tidings kafka`.

Each part scales one dimension on a broker with an empty folder. Meanwhile a probe client sends
records sequentially; its highest latency shows how long a step blocks other clients.

100 GB of records take 10 GB on disk, because each batch is compressed once and sent many times. The
simulated year has as many writes, commits, deletions and compactions as an application has in a
year. All data is removed at the end.
"""

import argparse
import resource
import sys
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

sys.path.insert(0, str(Path(__file__).parents[2]))
sys.path.append(str(Path(__file__).parents[1]))

import large_topic
import many_connections
import many_groups
import many_topics
import simulated_year
from costs import BrokerRunner, Report
from harness.brokers import tidings_on
from harness.session import Session, stopping_on_sigterm
from sizes import SMALL, Sizes

from tests.support.servers import brokers

PARTS: dict[str, Callable[[BrokerRunner, Sizes], None]] = {
    "topics": many_topics.run,
    "groups": many_groups.run,
    "connections": many_connections.run,
    "large": large_topic.run,
    "year": simulated_year.run,
}

WAIT_TIMEOUT_S = 600.0
"""The timeout for startup and shutdown. A killed broker must first recover its files."""

CHECK_INTERVAL_MS = 1000
"""The retention and compaction check interval of both brokers. The defaults are minutes."""

KAFKA_SETTINGS = [
    f"log.retention.check.interval.ms={CHECK_INTERVAL_MS}",
    f"log.cleaner.backoff.ms={CHECK_INTERVAL_MS}",
    "log.segment.delete.delay.ms=1000",
    # Restore Kafka's default, which the test helper lowers to speed up the first group.
    "offsets.topic.num.partitions=50",
]

HEAPS = {"topics": "-Xmx4g"}
"""The parts in which Kafka gets more than its default heap. A JVM fills the heap that it has."""


def _tidings(_part: str, folder: Path) -> AbstractContextManager[brokers.Broker]:
    intervals = [
        "--retention-check-interval-ms",
        str(CHECK_INTERVAL_MS),
        "--compaction-interval-ms",
        str(CHECK_INTERVAL_MS),
    ]
    return tidings_on(folder, *intervals, timeout_s=WAIT_TIMEOUT_S)


def _kafka(part: str, folder: Path) -> AbstractContextManager[brokers.Broker]:
    heap = HEAPS.get(part, brokers.HEAP)
    return brokers.kafka(
        data_folder=folder, settings=KAFKA_SETTINGS, heap=heap, timeout_s=WAIT_TIMEOUT_S
    )


BROKERS = {"tidings": _tidings, "kafka": _kafka}


def main() -> None:
    """Run the selected parts on each broker in turn."""
    options = _parse_arguments()
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    overrides = {name: getattr(options, name) for name in asdict(SMALL)}
    sizes = replace(
        SMALL if options.quick else Sizes(),
        **{name: value for name, value in overrides.items() if value is not None},
    )
    report, session = Report(options.brokers), Session(rounds=1)
    try:
        with stopping_on_sigterm():
            for part in options.parts:
                for name in session.turns(part, options.brokers):
                    with session.attempt(name, part, report.add_failure):
                        run(part, name, sizes, report, options.folder)
    finally:
        print(f"\n{report.markdown()}")
    if "tidings" in session.failed:
        sys.exit("A part failed on Tidings.")


def run(part: str, name: str, sizes: Sizes, report: Report, parent_folder: Path | None) -> None:
    """Run one part on a broker, and remove its data."""
    started_s = time.perf_counter()
    with TemporaryDirectory(prefix="tidings-scale-", dir=parent_folder) as folder:
        PARTS[part](BrokerRunner(name, partial(BROKERS[name], part), report, Path(folder)), sizes)
    print(f"{name}: {part} took {time.perf_counter() - started_s:,.0f} s", flush=True)


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="benchmarks/scale",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--brokers", nargs="+", choices=BROKERS, default=list(BROKERS))
    parser.add_argument(
        "--quick", action="store_true", help="use small sizes, for a one-minute run"
    )
    parser.add_argument("--folder", type=Path, help="parent folder for the brokers' data")
    defaults = asdict(Sizes())
    for name, size in defaults.items():
        parser.add_argument(f"--{name}", type=type(size), help=f"default: {size:,}")
    return parser.parse_args()


if __name__ == "__main__":
    main()

"""Benchmarks Tidings against other brokers: `.venv/bin/python benchmarks/broker --quick`.

Each row is warmed up, and then runs on each broker in turn, for several rounds. The table shows the
median and the worst round. `--perf-tools` measures throughput with Kafka's own tools instead. All
brokers stay up with their default settings, and are idle while another is measured. The first run
needs Java, Maven and Go, and caches its downloads; see `tests/support/servers/dependencies.py`.
"""

import argparse
import contextlib
import os
import platform
import sys
import sysconfig
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from fnmatch import fnmatch
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import instructions
import lifetime
import perf_rows
import queue_rows
from harness import processes
from harness.brokers import TIDINGS, Peer, at_commit
from harness.session import Session, stopping_on_sigterm
from harness.table import Table, format_figure, speed
from harness.warm_up import warm_up
from measures import LIMITS, QUICK, SCENARIOS, Figures, Load, RunningBroker, Scenario
from servers import OPTIONAL_PEERS, PEERS, SECURED, with_slow_syncs

from tests.support.servers import dependencies, old_versions

KAFKA, KAFKA_WITH_FLUSH = "Kafka", "Kafka, flush"

LIMIT = "limit"
"""The column for the upper bound that the disk or the load generator imposes."""

PERF_ROWS = perf_rows.ROWS | queue_rows.ROWS

LIFETIME = "lifetime"

INSTRUCTIONS = "instructions"
"""This scenario needs valgrind, and measures only Tidings."""

ONLY_ON_REQUEST = (INSTRUCTIONS, "typical-test", "typical-test-java")

SHORT_WARM_UP_READ_SHARE = 0.1
"""The part of a backlog that warms up a broker without a JVM."""


class Benchmark:
    """Runs the measurements and collects their results."""

    def __init__(self, peers: Sequence[Peer], load: Load, options: argparse.Namespace) -> None:
        """Store the brokers' data in `options.folder`, and the results in `options.markdown`."""
        bound = queue_rows.TABLE if queue_rows.WORKERS.keys() & options.perf_tools else LIMIT
        self.table = Table([*(peer.name for peer in peers), bound], TIDINGS)
        self.session = Session(options.rounds)
        self._peers = peers
        self._load = load
        self._folder: Path | None = options.folder
        self._markdown: Path | None = options.markdown
        # The generator's upper bound is measured only without TLS.
        self._limits = {} if options.secured else LIMITS
        self._unsettled: list[str] = []

    def measure_lifetimes(self) -> None:
        """Measure the startup and shutdown of every broker."""
        for peer in self.session.turns(LIFETIME, self._peers):
            with self._attempt(peer.name, LIFETIME):
                self._add(peer.name, lifetime.measure(peer, self._folder))

    def count_instructions(self) -> None:
        """Count the instructions per request, once for each version of Tidings."""
        for peer in self._peers:
            if peer.is_tidings:
                with (
                    self._attempt(peer.name, INSTRUCTIONS),
                    TemporaryDirectory(dir=self._folder) as data_folder,
                    old_versions.importing_from_path(peer.package),
                ):
                    for name, count in instructions.measure(Path(data_folder)):
                        self._add(peer.name, {f"{name}, thousand instructions": count / 1000})

    def measure_under_load(self, names: Sequence[str]) -> None:
        """Run scenarios on brokers that stay up."""
        with self._running(self._peers) as running:
            for name in names:
                self.measure_row(name, SCENARIOS[name], running)
                if name in self._limits:
                    with TemporaryDirectory(dir=self._folder) as folder:
                        for column in self.session.turns(name, [LIMIT]):
                            self._add(column, self._limits[name](self._load, Path(folder)))
            for peer, broker in running.items():
                self._add(peer.name, memory_figures(broker.process_id))

    def measure_with_perf_tools(self, names: Sequence[str]) -> None:
        """Run some of `PERF_ROWS`. Only brokers whose syncs can be delayed get slow syncs."""
        ordinary = [name for name in names if name != perf_rows.SLOW_SYNC_ROW]
        with self._running(self._peers if ordinary else []) as running:
            for name in ordinary:
                self.measure_row(name, PERF_ROWS[name], running, prefix=f"{name}, ")
                if name in queue_rows.WORKERS:
                    self._measure_table_of_jobs(name)
        if (name := perf_rows.SLOW_SYNC_ROW) in names:
            slow_peers = [
                with_slow_syncs(peer)
                for peer in self._peers
                if peer.is_tidings or peer.name == KAFKA_WITH_FLUSH
            ]
            with self._running(slow_peers) as running:
                self.measure_row(name, PERF_ROWS[name], running, prefix=f"{name}, ")

    def _measure_table_of_jobs(self, name: str) -> None:
        for column in self.session.turns(name, [queue_rows.TABLE]):
            with self._attempt(column, name):
                figures = queue_rows.on_table(queue_rows.WORKERS[name], self._load)
                self._add(column, {f"{name}, {label}": each for label, each in figures.items()})

    @contextlib.contextmanager
    def _running(self, peers: Sequence[Peer]) -> Iterator[dict[Peer, RunningBroker]]:
        with contextlib.ExitStack() as stack:
            running = {}
            for peer in peers:
                with self._attempt(peer.name, "start"):
                    folder = Path(stack.enter_context(TemporaryDirectory(dir=self._folder)))
                    broker = stack.enter_context(peer.start(folder))
                    running[peer] = RunningBroker.of(broker, folder)
            yield running

    def measure_row(
        self,
        title: str,
        scenario: Scenario,
        running: Mapping[Peer, RunningBroker],
        prefix: str = "",
    ) -> None:
        """Warm up each broker, and then measure the rounds. `prefix` begins each label."""

        def warm_up_pass(peer: Peer, load: Load) -> float:
            os.sync()
            name, figure = next(iter(scenario(running[peer], load).items()))
            print(f"  {peer.name}, warm-up: {prefix}{name}: {format_figure(figure)}", flush=True)
            return speed(name, figure)

        for peer in running:
            is_warm = not peer.is_jvm
            with self._attempt(peer.name, title):
                if is_warm:
                    warm_up_pass(peer, replace(self._load, read_share=SHORT_WARM_UP_READ_SHARE))
                else:
                    run_pass = partial(warm_up_pass, peer, self._load)
                    is_warm = warm_up(run_pass, self._load.warm_up_s_max)
            if not is_warm:
                self._unsettled.append(f"{peer.name}: {title}")
                print(f"  {peer.name}, warm-up: {title} did not settle", flush=True)
        for peer in self.session.turns(title, list(running)):
            with self._attempt(peer.name, title):
                figures = scenario(running[peer], self._load)
                self._add(peer.name, {prefix + name: figure for name, figure in figures.items()})

    def _add(self, column: str, figures: Figures) -> None:
        """Record, print and save a result at once, so that an interruption loses nothing."""
        self.table.add(column, figures)
        for name, figure in figures.items():
            print(f"  {column}: {name}: {format_figure(figure)}", flush=True)
        if self._markdown:
            self._markdown.write_text(self.page())

    def page(self) -> str:
        """Return the results so far as Markdown."""
        conditions = f"{self.session.conditions()}, {self._load}. {_describe_python()}."
        page = f"{conditions} Medians, with the worst round in brackets.\n\n{self.table.markdown()}"
        if self._unsettled:
            page += "\nThese warm-ups did not settle, so the broker may be faster than shown:\n\n"
            page += "".join(f"- {row}\n" for row in self._unsettled)
        return page

    def _attempt(self, column: str, scenario: str) -> AbstractContextManager[None]:
        return self.session.attempt(column, scenario, self.table.add_failure)


def _describe_python() -> str:
    """Describe the Python build. An optimized build executes 15 % fewer instructions."""
    is_optimized = "--enable-optimizations" in (sysconfig.get_config_var("CONFIG_ARGS") or "")
    build = "with" if is_optimized else "without"
    return f"Python {platform.python_version()}, built {build} --enable-optimizations"


def memory_figures(process_id: int) -> Figures:
    """Return a broker's memory use after the load, and its peak."""
    return {
        "resident memory after all scenarios, MB": processes.resident_mb(process_id),
        "most resident memory under load, MB": processes.peak_resident_mb(process_id),
    }


def main() -> None:
    """Run the measurements that the command line selects."""
    options = _parse_arguments()
    with stopping_on_sigterm(), TemporaryDirectory(dir=options.folder) as folder:
        available = (
            SECURED[options.secured](Path(folder)) if options.secured else (*PEERS, *OPTIONAL_PEERS)
        )
        peers = [peer for peer in available if peer.name in options.peers]
        current = peers[0] if peers and peers[0] in OPTIONAL_PEERS else available[0]
        peers += [at_commit(current, commit) for commit in options.commits]
        _measure(peers, options)


def _measure(peers: Sequence[Peer], options: argparse.Namespace) -> None:
    load = QUICK if options.quick else Load()
    if options.backlog_mb:
        load = replace(load, backlog_mb=options.backlog_mb)
    benchmark = Benchmark(peers, load, options)
    if INSTRUCTIONS in options.scenarios:
        benchmark.count_instructions()
    if set(options.scenarios) - {INSTRUCTIONS}:
        # Build the load generator now, so that the build does not count as broker startup time.
        dependencies.load_generator()
    if LIFETIME in options.scenarios:
        benchmark.measure_lifetimes()
    names = [name for name in SCENARIOS if name in options.scenarios]
    if names:
        benchmark.measure_under_load(names)
    if options.perf_tools:
        benchmark.measure_with_perf_tools(options.perf_tools)
    print(f"\n{benchmark.page()}")
    if options.markdown:
        options.markdown.write_text(benchmark.page())
    if TIDINGS in benchmark.session.failed:
        sys.exit("A scenario failed on Tidings.")
    if options.growth_max is not None:
        for commit in options.commits:
            if problems := benchmark.table.increases(commit, options.growth_max):
                sys.exit("\n".join([f"Regressions since {commit}:", *problems]))
            print(f"No row is more than {options.growth_max:g} % above {commit}.")


def select(names: Sequence[str], patterns: Sequence[str] | None) -> list[str]:
    """Return the names that match a shell pattern: all for an empty list, and none for None.

    Raises:
        ValueError: A pattern matches no name.
    """
    if patterns is None:
        return []
    for pattern in patterns:
        if not any(fnmatch(name, pattern) for name in names):
            raise ValueError(f"no row matches {pattern!r}; the rows are {', '.join(names)}")
    return [name for name in names if any(fnmatch(name, pattern) for pattern in patterns or ["*"])]


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="benchmarks/broker", description=__doc__)
    names = [peer.name for peer in PEERS]
    scenarios = [LIFETIME, *(name for name in SCENARIOS if name not in ONLY_ON_REQUEST)]
    parser.add_argument("--quick", action="store_true", help="use a small load, for a trial run")
    parser.add_argument("--rounds", type=int, default=3)
    choices = [*names, *(peer.name for peer in OPTIONAL_PEERS)]
    parser.add_argument("--peers", nargs="+", choices=choices)
    parser.add_argument(
        "--commits",
        nargs="+",
        default=[],
        help="also measure these commits, on a folder unless --peers names only a cluster store",
    )
    parser.add_argument("--scenarios", nargs="+", choices=[*scenarios, *ONLY_ON_REQUEST])
    parser.add_argument(
        "--perf-tools",
        nargs="*",
        metavar="ROW",
        help=f"measure these rows, such as 'read-*', or all: {', '.join(PERF_ROWS)}",
    )
    parser.add_argument(
        "--backlog-mb", type=int, help=f"for --perf-tools (default: {Load().backlog_mb})"
    )
    parser.add_argument("--secured", choices=SECURED, help="enable TLS or ACLs")
    parser.add_argument("--folder", type=Path, help="parent folder for the brokers' data")
    parser.add_argument("--markdown", type=Path, help="write the results to this file")
    parser.add_argument(
        "--growth-max",
        type=float,
        metavar="PERCENT",
        help="fail if a count of instructions exceeds that of a commit by more than this",
    )
    options = parser.parse_args()
    try:
        options.perf_tools = select(list(PERF_ROWS), options.perf_tools)
    except ValueError as error:
        parser.error(str(error))
    if options.perf_tools:
        names, scenarios = [TIDINGS, KAFKA], []
    options.peers, options.scenarios = options.peers or names, options.scenarios or scenarios
    if options.growth_max is not None and not (
        options.commits and TIDINGS in options.peers and options.scenarios == [INSTRUCTIONS]
    ):
        parser.error(
            "--growth-max requires --commits, --peers Tidings and --scenarios instructions"
        )
    return options


if __name__ == "__main__":
    main()

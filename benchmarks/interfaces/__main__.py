"""Compares the CPU time of each interface with what a user would otherwise run.

    python -m benchmarks.interfaces [--records N] [--shapes NAME ...] [--only REGEX] [--rounds 3]

It needs Linux, kcat and jq. A result is the lowest of the rounds, and includes the start of the
processes. It includes the broker only in the rows that use its HTTP services.
"""

import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import psutil

from benchmarks.interfaces.inputs import SHAPES, Shape, write_inputs
from benchmarks.interfaces.rows import PREPARATIONS, ROUND_TRIP_MS, Row, rows_of
from tests.support.servers import relay
from tests.support.servers.ports import free_port


class Bench:
    """A folder with inputs, and a broker."""

    def __init__(self, folder: str, broker: psutil.Process, variables: Mapping[str, str]) -> None:
        self._folder, self._broker = Path(folder), broker
        self._environment = os.environ | dict(variables)
        self._environment.pop("PYTHONDONTWRITEBYTECODE", None)
        self._prepared: set[str] = set()

    def run(self, command: str, *, with_broker: bool = False) -> tuple[float, float]:
        """Run a shell command, and return its CPU seconds and its duration."""
        broker_s, start_s = sum(self._broker.cpu_times()[:2]), time.perf_counter()
        errors = self._folder / "errors"
        with (self._folder / "output").open("wb") as stdout, errors.open("wb") as stderr:
            arguments = ["bash", "-o", "pipefail", "-c", command]
            streams = {"stdout": stdout, "stderr": stderr}
            process = subprocess.Popen(
                arguments, cwd=self._folder, env=self._environment, **streams
            )
            _, process.returncode, usage = os.wait4(process.pid, 0)
        if process.returncode:
            sys.exit(f"{command} failed:\n{errors.read_text()[-2000:]}")
        broker_s = sum(self._broker.cpu_times()[:2]) - broker_s if with_broker else 0
        return usage.ru_utime + usage.ru_stime + broker_s, time.perf_counter() - start_s

    def measure(self, row: Row, command: str) -> tuple[float, float, int]:
        """Like `run`, for one side of a row. Also return the number of printed lines."""
        if row.needs and row.needs not in self._prepared:
            self._prepared.add(row.needs)
            self.run(PREPARATIONS[row.needs])
        if "scratch" in command:
            self.run(PREPARATIONS["scratch"])
        cpu_s, duration_s = self.run(command, with_broker=row.with_broker)
        with (self._folder / "output").open("rb") as output:
            return cpu_s, duration_s, sum(1 for _ in output)


@contextmanager
def bench_for(shape: Shape, count: int) -> Iterator[Bench]:
    """Write the inputs, and start a broker."""
    with tempfile.TemporaryDirectory() as folder:
        write_inputs(Path(folder), shape, count)
        options = [f"--data={folder}/data", f"--partitions={shape.partitions}", "--log-format=json"]
        options += ["--console-port=0", "--schema-registry-port=0", "--no-tables"]
        options += ["--rest-proxy", "--rest-proxy-port=0"]
        far, behind = (f"127.0.0.1:{free_port()}" for _ in range(2))
        options += [f"--listen=127.0.0.1:0,FAR={behind}", f"--advertise=FAR={far}"]
        command = [sys.executable, "-m", "tidings", "serve", *options]
        delay = [sys.executable, "-m", relay.__name__, far, behind, str(ROUND_TRIP_MS / 1000)]
        with (
            psutil.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as broker,
            subprocess.Popen(delay, stdout=subprocess.PIPE) as link,
        ):
            try:
                link.stdout.readline()
                ready = json.loads(broker.stdout.readline())
                variables = {
                    "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
                    "PROGRAMS": str(Path(__file__).with_name("programs.py")),
                    "TIDINGS_BROKER": ready["address"],
                    "FAR": far,
                    "OPTIONS": shape.options,
                    **{name.upper(): ready[name] for name in ("console", "rest_proxy")},
                    "REGISTRY": ready["schema_registry"],
                }
                yield Bench(folder, broker, variables)
            finally:
                broker.terminate()
                link.terminate()


def compare(bench: Bench, row: Row, rounds: int) -> str:
    """Return the cells of a row's result. The two sides take turns."""
    results = [
        (bench.measure(row, row.command), bench.measure(row, row.peer_command))
        for _ in range(rounds)
    ]
    (cpu_s, duration_s, lines), (peer_s, peer_duration_s, peer_lines) = map(
        min, zip(*results, strict=True)
    )
    if row.prints_records and not 0 < lines == peer_lines:
        sys.exit(f"{row.name} printed {lines} lines, and {row.peer} printed {peer_lines}")
    return (
        f"{cpu_s:.2f} | {peer_s:.2f} | {cpu_s / peer_s:.1f} | "
        f"{duration_s:.1f} and {peer_duration_s:.1f} | {row.peer}"
    )


def main() -> None:
    """Print a table in Markdown."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--records", type=int, default=1_000_000)
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=list(SHAPES))
    parser.add_argument("--only", default="", help="a regular expression for the interfaces")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    print("| records | interface | CPU seconds | peer | ratio | elapsed | the peer or floor |")
    print("|---" * 7 + "|")
    for name in options.shapes:
        shape = SHAPES[name]
        with bench_for(shape, max(options.records // shape.divisor, 100)) as bench:
            for row in rows_of(is_complete=name == "usual"):
                if re.search(options.only, row.name):
                    cells = compare(bench, row, options.rounds)
                    print(f"| {name} | {row.name} | {cells} |", flush=True)


if __name__ == "__main__":
    main()

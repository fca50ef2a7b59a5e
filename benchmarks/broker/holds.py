"""Measures how long tasks hold the event loop under load: `python benchmarks/broker/holds.py`."""

import argparse
import json
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

sys.path.insert(0, str(Path(__file__).parents[2]))

from clients import MeasurementError
from measures import SCENARIOS, Load, RunningBroker, warm_up

from tests.support.servers import brokers

LOADS = ("connections-50", "connections-200", "end-to-end")

LIMIT_MS = 2.0
"""The goal for a step of background work."""

LISTED_MS_MIN = 0.5
"""Tasks without a step of this length are not listed."""


@contextmanager
def _timed_broker(folder: str) -> Iterator[brokers.Broker]:
    port = brokers.free_port()
    command = [sys.executable, str(Path(__file__).with_name("timed_broker.py")), "serve"]
    command += ["--data", f"{folder}/data", f"--port={port}", "--metrics-port=0"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            if not process.stdout.readline():
                raise MeasurementError("the broker did not start")
            yield brokers.Broker(f"127.0.0.1:{port}", process, 0.0)
        finally:
            process.terminate()


def _take_times(process: subprocess.Popen[bytes]) -> dict[str, list[float]]:
    process.stdin.write(b"\n")
    process.stdin.flush()
    return json.loads(next(line for line in process.stdout if line.startswith(b"{")))


def table_of(times: Mapping[str, list[float]]) -> str:
    """Return a Markdown table with the step times of each task."""
    lines = [
        f"| task | steps | total ms | p99 ms | longest ms | above {LIMIT_MS:g} ms |",
        "|---|---|---|---|---|---|",
    ]
    for name, times_s in sorted(times.items(), key=lambda item: -max(item[1])):
        times_ms = sorted(1000 * time_s for time_s in times_s)
        if times_ms[-1] >= LISTED_MS_MIN:
            lines.append(
                f"| {name} | {len(times_ms):,} | {sum(times_ms):,.0f} "
                f"| {times_ms[int(0.99 * len(times_ms))]:.1f} | {times_ms[-1]:.1f} "
                f"| {sum(time_ms > LIMIT_MS for time_ms in times_ms):,} |"
            )
    return "\n".join(lines)


def main() -> None:
    """Run each load on the same broker, and print a table for it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scenarios", nargs="+", choices=SCENARIOS, default=LOADS)
    parser.add_argument("--seconds", type=float, default=20)
    options = parser.parse_args()
    with TemporaryDirectory() as folder, _timed_broker(folder) as broker:
        running = RunningBroker.of(broker)
        warm_up(running, Load())
        for name in options.scenarios:
            _take_times(broker.process)
            figures = SCENARIOS[name](running, Load(seconds=options.seconds))
            for title, figure in figures.items():
                print(f"{title}: {figure:,.1f}")
            print(f"\n{table_of(_take_times(broker.process))}\n", flush=True)


if __name__ == "__main__":
    main()

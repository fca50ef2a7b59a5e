"""Measures how long tasks hold the event loop under load: `python benchmarks/broker/holds.py`."""

import argparse
import json
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

sys.path.insert(0, str(Path(__file__).parents[2]))
sys.path.append(str(Path(__file__).parents[1]))

from dataclasses import replace
from functools import partial

from clients import WAIT_TIMEOUT_S, MeasurementError, create_topic, new_producer
from harness.table import markdown_table
from measures import PARTITIONS, QUICK, SCENARIOS, Figures, Load, RunningBroker, busy_connections

from tests.support.servers import brokers

LOADS = ("connections-50", "connections-200", "end-to-end", "cleanup")

LIMIT_MS = 2.0
"""The goal for a step of background work."""

LISTED_MS_MIN = 0.5
"""Tasks without a step of this length are not listed."""

CLEANED_TOPICS = {
    "state": {"cleanup.policy": "compact", "segment.ms": "5000"},
    "events": {"retention.ms": "2000"},
}
CLEANUP_INTERVAL_MS = 1000
CLEANUP_RATE = 4000
CLEANUP_KEYS = 10_000


def cleanup(broker: RunningBroker, load: Load) -> Figures:
    """Produce single records at a steady rate to a compacted topic and to one that expires.

    Their batches share index pages, so retention also leads to page rewrites.
    """
    for topic, config in CLEANED_TOPICS.items():
        create_topic(broker.address, topic, PARTITIONS, config)
    producer = new_producer(broker.address, linger_ms=0, batch_records_max=1)
    begun_s, count = time.perf_counter(), 0
    while (elapsed_s := time.perf_counter() - begun_s) < load.seconds:
        while count < elapsed_s * CLEANUP_RATE:
            for topic in CLEANED_TOPICS:
                producer.produce(topic, bytes(100), b"%d" % (count % CLEANUP_KEYS))
                count += 1
        producer.poll(0.001)
    if producer.flush(WAIT_TIMEOUT_S):
        raise MeasurementError("the broker did not acknowledge all records")
    return {"cleanup, records/s": count / (time.perf_counter() - begun_s)}


ALL_SCENARIOS = {**SCENARIOS, "connections-200": partial(busy_connections, 200), "cleanup": cleanup}


@contextmanager
def _timed_broker(folder: str) -> Iterator[brokers.Broker]:
    port = brokers.free_port()
    command = [sys.executable, str(Path(__file__).with_name("timed_broker.py")), "serve"]
    command += ["--data", f"{folder}/data", f"--port={port}", "--metrics-port=0"]
    command += ["--log-level=warning"]
    command += [f"--retention-check-interval-ms={CLEANUP_INTERVAL_MS}"]
    command += [f"--compaction-interval-ms={CLEANUP_INTERVAL_MS}"]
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
    rows = []
    for name, times_s in sorted(times.items(), key=lambda item: -max(item[1])):
        times_ms = sorted(1000 * time_s for time_s in times_s)
        if times_ms[-1] >= LISTED_MS_MIN:
            p99_ms = times_ms[int(0.99 * len(times_ms))]
            late_count = sum(time_ms > LIMIT_MS for time_ms in times_ms)
            totals = [f"{len(times_ms):,}", f"{sum(times_ms):,.0f}"]
            rows.append([name, *totals, f"{p99_ms:.1f}", f"{times_ms[-1]:.1f}", f"{late_count:,}"])
    headings = ["task", "steps", "total ms", "p99 ms", "longest ms", f"above {LIMIT_MS:g} ms"]
    return markdown_table(headings, rows)


def main() -> None:
    """Run each load on the same broker, and print a table for it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scenarios", nargs="+", choices=ALL_SCENARIOS, default=LOADS)
    parser.add_argument("--seconds", type=float, default=20)
    parser.add_argument("--quick", action="store_true", help="use a small load, for a trial run")
    options = parser.parse_args()
    load = replace(QUICK if options.quick else Load(), seconds=options.seconds)
    with TemporaryDirectory() as folder, _timed_broker(folder) as broker:
        running = RunningBroker.of(broker, Path(folder))
        # The first request of each kind imports its modules.
        for name in ("connections-50", "end-to-end", "commits"):
            SCENARIOS[name](running, QUICK if options.quick else Load())
        for name in options.scenarios:
            _take_times(broker.process)
            figures = ALL_SCENARIOS[name](running, load)
            for title, figure in figures.items():
                print(f"{title}: {figure:,.1f}")
            print(f"\n{table_of(_take_times(broker.process))}\n", flush=True)


if __name__ == "__main__":
    main()

"""Measures the CPU time and memory of loading a CSV file, and of queries on its records.

    python benchmarks/data.py [--rows N] [--note-bytes N] [--no-queries]

The results cover the whole command, and exclude the broker.
"""

import argparse
import csv
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from random import Random

TIDINGS = [sys.executable, "-m", "tidings"]

QUERIES = [
    "from orders limit 10",
    "select count(*) from orders",
    "select value.status, count(*) from orders group by 1",
    "select count(*) from latest('orders')",
    "select sum(value.total) from orders where time > now() - interval 1 second",
]


def write_orders(file: Path, rows: int, note_bytes: int) -> None:
    """Write a CSV file in which a tenth of the rows have a quoted cell."""
    rng = Random(0)
    notes = ["".join(rng.choices("abcdefgh ", k=note_bytes)) for _ in range(1000)]
    with file.open("w", newline="") as output:
        writer = csv.writer(output)
        writer.writerow(["id", "customer", "status", "total", "city", "note"])
        for number in range(rows):
            status = rng.choice(["new", "paid", "sent"])
            city = "Ulm" if number % 10 else "Washington, DC"
            total = rng.randrange(100_000) / 100
            writer.writerow([number, rng.randrange(1000), status, total, city, rng.choice(notes)])


def measure(label: str, *arguments: str) -> None:
    """Run a command, and print its cost."""
    devnull = subprocess.DEVNULL
    with subprocess.Popen([*TIDINGS, *arguments], stdout=devnull, stderr=devnull) as command:
        _, status, usage = os.wait4(command.pid, 0)
    if status:
        sys.exit(f"{label} failed")
    print(f"{usage.ru_utime + usage.ru_stime:5.1f} s {usage.ru_maxrss // 1024:5} MiB  {label}")


def main() -> None:
    """Start a broker, load the file and run the queries."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--note-bytes", type=int, default=20)
    parser.add_argument("--no-queries", action="store_true")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "orders.csv")
        write_orders(file, options.rows, options.note_bytes)
        serve = ["serve", "--data", f"{folder}/data", "--port=0", "--log-format=json"]
        serve += ["--no-console", "--no-schema-registry", "--no-tables"]
        with subprocess.Popen(
            [*TIDINGS, *serve], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
        ) as broker:
            try:
                assert broker.stdout is not None
                address = "--broker=" + json.loads(broker.stdout.readline())["address"]
                load = f"load {file.stat().st_size // 10**6} MB"
                measure(load, "produce", "plain", f"--file={file}", address)
                if not options.no_queries:
                    measure("create", "topics", "create", "orders", "--partitions=3", address)
                    key_options = ["--key=customer", "--compression=lz4", f"--file={file}", address]
                    measure(f"{load} with keys and lz4", "produce", "orders", *key_options)
                    for query in QUERIES:
                        measure(query, "sql", query, "--json", address)
            finally:
                broker.terminate()


if __name__ == "__main__":
    main()

"""Measures how long default searches of `tidings trouble` take, from their start to their exit.

`guide` is the sound example of the guide. `go` and `spring` are sound services on PostgreSQL, and
`go-bug` and `spring-bug` each lose a record. They need Go, or Java and Maven. Runs overlap only as
far as the machine has room, so use an idle machine, and add load with `--busy`.

    python -m benchmarks.trouble_speed [--beside OTHER/bin/tidings] [--busy 4] [--only NAME]
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from tests import ROOT
from tests.programs.trouble.frameworks import builds, catalog
from tests.programs.trouble.searches import SOUND
from tests.programs.trouble.services import run_services
from tests.support.cli.defaults import with_defaults
from tests.support.servers import databases
from tests.support.servers.ports import free_port

INPUT_COUNT = 20

VERDICTS = {0: "passed", 1: "failed", 3: "inconclusive"}


@contextmanager
def guide(folder: Path) -> Iterator[list[str]]:
    """Yield the arguments for the guide's example."""
    shutil.copytree(ROOT / "examples" / "billing", folder, dirs_exist_ok=True)
    yield ["--input=orders.jsonl", "--database=DATABASE_FILE=shop.db", sys.executable, "billing.py"]


@contextmanager
def go(variant: str, folder: Path) -> Iterator[list[str]]:
    """Yield the arguments for a Go service that inserts a row for each record."""
    orders = (json.dumps({"order_id": 100 + 7 * number}) + "\n" for number in range(INPUT_COUNT))
    (folder / "orders.jsonl").write_text("".join(orders))
    command = [*run_services.command_of("Go"), "failed-insert-skipped", variant]
    with databases.postgres("fsync=off") as server:
        url = f"postgres://tidings@{server.address}/postgres?sslmode=disable"
        psql = Path(databases.postgres_bin_folder(), "psql")
        subprocess.run([psql, "-qc", "create table invoices (order_id int)", url], check=True)
        yield ["--input=orders.jsonl", f"--database=DATABASE_URL={url}", "--", *command]


@contextmanager
def spring(variant: str, folder: Path) -> Iterator[list[str]]:
    """Yield the arguments for a Spring service with an outbox, which gets a request file."""
    port = free_port()
    request = 'POST http://localhost:{}/orders\n\n{{"order_id": {}}}\n'
    requests = (request.format(port, 100 + 7 * number) for number in range(INPUT_COUNT))
    (folder / "orders.http").write_text("###\n".join(requests))
    service = next(service for service in catalog.SERVICES if service.name == "spring-outbox")
    command = builds.command_of(service, f"api,{variant}")
    with databases.postgres("fsync=off") as server:
        url = f"jdbc:postgresql://{server.address}/postgres?user=tidings"
        options = ["--input=orders.http", f"--database=SPRING_DATASOURCE_URL={url}"]
        yield [*options, "--", *command, f"--api.port={port}"]


SEARCHES = {
    "guide": guide,
    "go": partial(go, "fixed"),
    "go-bug": partial(go, "faulty"),
    "spring": partial(spring, SOUND),
    "spring-bug": partial(spring, "unawaited-send"),
}


def measure(tidings: Sequence[str], name: str, options: Sequence[str]) -> str:
    """Run a search with further options, and return a row of the table."""
    with tempfile.TemporaryDirectory() as folder, SEARCHES[name](Path(folder)) as arguments:
        command = [
            *tidings,
            "trouble",
            *with_defaults(("--strict", "--output=runs"), options),
            *arguments,
        ]
        began_s = time.perf_counter()
        result = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
        elapsed_s = time.perf_counter() - began_s
    verdict = VERDICTS.get(result.returncode, result.stderr)
    return f"| {name} | {tidings[-1]} | {verdict} | {elapsed_s:.0f} s | {os.getloadavg()[0]:.1f} |"


@contextmanager
def busy_loops(count: int) -> Iterator[None]:
    """Run processes that each use all the CPU time that they can get."""
    with ExitStack() as stack:
        for _ in range(count):
            loop = stack.enter_context(subprocess.Popen([sys.executable, "-c", "while True: pass"]))
            stack.callback(loop.kill)
        yield


def main() -> None:
    """Print a table with a row for each search and each version."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--beside", help="the `tidings` command of another version")
    parser.add_argument("--busy", type=int, default=0, help="number of busy loops to run meanwhile")
    parser.add_argument(
        "--only", choices=SEARCHES, action="append", help="measure only this search"
    )
    options, search_options = parser.parse_known_args()
    versions = [[sys.executable, "-m", "tidings"], *([[options.beside]] if options.beside else [])]
    print("| search | version | verdict | time | load |\n|---|---|---|---|---|")
    with busy_loops(options.busy):
        for name in options.only or SEARCHES:
            for tidings in versions:
                print(measure(tidings, name, search_options), flush=True)


if __name__ == "__main__":
    main()

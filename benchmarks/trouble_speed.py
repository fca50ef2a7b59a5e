"""Measures how long two searches of `tidings trouble` take until their verdict.

One is the sound example of the guide. The other is a Spring service that gets a request file, and
whose outbox does not wait for its sends; it needs Java, Maven and PostgreSQL. Runs overlap only as
far as the machine has room, so use an idle machine.

    python -m benchmarks.trouble_speed [--beside OTHER/bin/tidings]
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests import ROOT
from tests.programs.trouble.frameworks import builds, catalog
from tests.support.servers import databases
from tests.support.servers.ports import free_port

REQUEST_COUNT = 20


@contextmanager
def guide(folder: Path) -> Iterator[list[str]]:
    """Yield the arguments for the guide's example, which has to pass."""
    shutil.copytree(ROOT / "examples" / "billing", folder, dirs_exist_ok=True)
    yield ["--input=orders.jsonl", "--database=DATABASE_FILE=shop.db", sys.executable, "billing.py"]


@contextmanager
def spring(folder: Path) -> Iterator[list[str]]:
    """Yield the arguments for the Spring service, which has to fail."""
    port = free_port()
    request = 'POST http://localhost:{}/orders\n\n{{"order_id": {}}}\n'
    requests = (request.format(port, 100 + 7 * number) for number in range(REQUEST_COUNT))
    (folder / "orders.http").write_text("###\n".join(requests))
    service = next(service for service in catalog.SERVICES if service.name == "spring-outbox")
    command = builds.command_of(service, "api,unawaited-send")
    with databases.postgres("fsync=off") as server:
        url = f"jdbc:postgresql://{server.address}/postgres?user=tidings"
        options = ["--input=orders.http", f"--database=SPRING_DATASOURCE_URL={url}"]
        yield [*options, "--", *command, f"--api.port={port}"]


SEARCHES = {"guide": guide, "spring": spring}


def measure(tidings: Sequence[str], name: str) -> str:
    """Run a search without shrinking, and return a row of the table."""
    with tempfile.TemporaryDirectory() as folder, SEARCHES[name](Path(folder)) as arguments:
        command = [*tidings, "trouble", "--no-shrink", "--strict", "--output=runs", *arguments]
        began_s = time.perf_counter()
        result = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
        elapsed_s = time.perf_counter() - began_s
    verdict = {0: "passed", 1: "failed", 3: "inconclusive"}.get(result.returncode, result.stderr)
    return f"| {name} | {tidings[-1]} | {verdict} | {elapsed_s:.0f} s | {os.getloadavg()[0]:.1f} |"


def main() -> None:
    """Print a table with a row for each search and each version."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--beside", help="the `tidings` command of another version")
    parser.add_argument("--only", choices=SEARCHES, help="measure only this search")
    options = parser.parse_args()
    versions = [[sys.executable, "-m", "tidings"], *([[options.beside]] if options.beside else [])]
    print("| search | version | verdict | time | load |\n|---|---|---|---|---|")
    for name in [options.only] if options.only else SEARCHES:
        for tidings in versions:
            print(measure(tidings, name), flush=True)


if __name__ == "__main__":
    main()

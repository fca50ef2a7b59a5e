"""Measures what containers add to a run of trouble: `python -m tests.programs.image.run_cost`.

The same service is killed with the same seeds, first as a process with `--database`, then with
`--compose`. A run lasts from one line of the search to the next, which includes set-up and removal.
Arguments are further options for both searches.
"""

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from statistics import mean

from tests.programs.image.run import any_engine
from tests.programs.image.shop_checks import TIDINGS, python_packages
from tests.support.servers import databases

SHOP = Path(__file__).with_name("shop")

SEARCH = ["trouble", "--input=invoices=invoices.jsonl", "--only=killed-application", "--runs=6"]

EXTRA_MAX_S = 3.0


def mean_run_s(title: str, arguments: Sequence[str], environment: Mapping[str, str]) -> float:
    """Print the duration of each run with trouble, and return the mean."""
    with tempfile.TemporaryDirectory() as folder:
        records = (json.dumps({"order_id": n, "total": 10 * n}) + "\n" for n in range(1, 9))
        Path(folder, "invoices.jsonl").write_text("".join(records))
        command = [*TIDINGS, *SEARCH, "--output=runs", *sys.argv[1:], *arguments]
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        started_s = time.perf_counter()
        with subprocess.Popen(command, cwd=folder, env=environment, **output) as search:
            lines = [(line, time.perf_counter()) for line in search.stdout]
    if search.returncode:
        sys.exit("".join(line for line, _ in lines))
    ends_s = [at_s for line, at_s in lines if line.startswith("seed ")]
    runs_s = [end_s - start_s for start_s, end_s in pairwise(ends_s)]
    listed = ", ".join(f"{run_s:.1f}" for run_s in runs_s)
    sys.stdout.write(
        f"{title}: {ends_s[0] - started_s:.0f} s until seed 0 passed, then {listed} s\n"
    )
    return mean(runs_s)


def main() -> int:
    with any_engine(python_packages) as (base, environment):
        with databases.postgres() as server:
            url = f"postgres://tidings@{server.address}"
            psql = [databases.postgres_bin_folder() / "psql", "--quiet"]
            subprocess.run([*psql, f"{url}/postgres", "-c", "create database shop"], check=True)
            subprocess.run([*psql, f"{url}/shop", "-f", SHOP / "schema.sql"], check=True)
            ledger = [sys.executable, str(SHOP / "ledger.py"), "alone"]
            local = [f"--database=DATABASE_URL={url}/shop", "--", *ledger]
            local_s = mean_run_s("processes", local, environment)
        variables = {"BASE": base or "python:3.14-slim", "PACKAGES": str(python_packages())}
        compose = [f"--compose={SHOP / 'ledger.yaml'}"]
        extra_s = mean_run_s("containers", compose, {**environment, **variables}) - local_s
    sys.stdout.write(f"Containers add {extra_s:.1f} s to a run (goal: {EXTRA_MAX_S:g} s).\n")
    return extra_s > EXTRA_MAX_S


if __name__ == "__main__":
    sys.exit(main())

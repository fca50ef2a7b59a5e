"""Searches the services of `catalog`, with stated promises. This is part of `make trouble`."""

import argparse
import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.programs.trouble.searches import SOUND, Search, run_if_selected, search
from tests.programs.trouble.selection import RESULTS
from tests.programs.trouble.services.catalog import BUGS, ORDER_COUNT, SCHEMA, Bug
from tests.programs.trouble.verdicts import Result
from tests.support.servers import databases, dependencies

HERE = Path(__file__).parent
FOLDER = RESULTS / "services"

_ORDERS = ({"order_id": number, "customer": number % 5} for number in range(ORDER_COUNT))
INPUTS = {"orders.jsonl": "".join(json.dumps(order) + "\n" for order in _ORDERS)}

START_DELAY_S = float(os.environ.get("START_DELAY_S", "0"))
"""Delays each start and restart, to check that no verdict depends on the speed of a service."""


def command_of(language: str) -> list[str]:
    """Return the command that runs the services written in a language.

    Raises:
        Missing: It cannot be built.
    """
    if language == "Go":
        return [str(dependencies.go_program("go-services", HERE / "go"))]
    if language == "JavaScript":
        script = dependencies._npm_program("javascript-services", HERE / "javascript")
        return [dependencies.find_program("node"), str(script)]
    return [sys.executable, str(HERE / "with_python.py")]


def bug_command(bug: Bug, variant: str) -> list[str]:
    return [*command_of(bug.language), bug.service, "fixed" if variant == SOUND else variant]


def _search_variant(bug: Bug, variant: str, folder: Path, run_count: int) -> Search:
    """Search one variant of a service, with a database of its own."""
    database = folder.name.replace("-", "_")
    subprocess.run(["psql", "-qc", f"create database {database}", "postgres"], check=True)
    subprocess.run(["psql", "-qc", SCHEMA, database], check=True)
    url = f"postgres://tidings@127.0.0.1:{os.environ['PGPORT']}/{database}?sslmode=disable"
    options = [f"--runs={run_count}", *(option.format(url=url) for option in bug.options)]
    command = bug_command(bug, variant)
    if START_DELAY_S:
        command = ["sh", "-c", f'sleep {START_DELAY_S} && exec "$@"', "sh", *command]
    return search(folder, INPUTS, [*options, "--", *command], {"PGDATABASE": database})


def run(options: argparse.Namespace) -> list[Result]:
    def run_variant(variant: str, bug: Bug) -> Result | None:
        folder = FOLDER / f"{bug.service}-{variant}"
        start = partial(_search_variant, bug, variant, folder)
        return run_if_selected(bug.service, variant, folder, options, start)

    variants = [(variant, bug) for variant in ("faulty", SOUND) for bug in BUGS]
    with databases.postgres("fsync=off", "max_connections=200") as server:
        # Debian's /usr/bin/psql is a script, which takes longer to start than the client itself.
        os.environ["PATH"] = f"{databases.postgres_bin_folder()}{os.pathsep}{os.environ['PATH']}"
        host, _, port = server.address.rpartition(":")
        os.environ.update(PGHOST=host, PGPORT=port, PGUSER="tidings", PGSSLMODE="disable")
        with ThreadPoolExecutor(options.jobs) as pool:
            return list(filter(None, pool.map(lambda entry: run_variant(*entry), variants)))

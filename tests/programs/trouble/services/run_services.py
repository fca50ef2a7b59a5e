"""Runs the services of `catalog`, and writes their table into the README of these programs.

This is part of `make trouble`.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache, partial
from pathlib import Path

from tests.programs.trouble.series import (
    Runner,
    Series,
    run_all,
    runner_of,
    task_of_arguments,
)
from tests.programs.trouble.services.catalog import BUGS, ORDER_COUNT, SCHEMA, Bug
from tests.programs.trouble.verdicts import Result
from tests.support.servers import databases, dependencies
from tidings.testing import broker

HERE = Path(__file__).parent

START_DELAY_S = float(os.environ.get("START_DELAY_S", "0"))
"""Delays each start and restart, which must not change a verdict. The table is left alone."""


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


@cache
def database_url() -> str:
    """Create a database for this process and the commands that it runs; return its URL."""
    name = f"shop{os.getpid()}"
    psql = partial(subprocess.run, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    psql(["psql", "-c", f"create database {name}", "postgres"])
    psql(["psql", "-c", SCHEMA, name])
    os.environ["PGDATABASE"] = name
    return f"postgres://tidings@127.0.0.1:{os.environ['PGPORT']}/{name}?sslmode=disable"


@contextmanager
def start(bug: Bug, variant: str) -> Iterator[Runner]:
    """Yield a runner for the task that `tidings trouble` builds from the bug's options."""
    with tempfile.TemporaryDirectory() as folder, broker() as kafka:
        orders = Path(folder, "orders.jsonl")
        lines = (json.dumps({"order_id": n, "customer": n % 5}) + "\n" for n in range(ORDER_COUNT))
        orders.write_text("".join(lines))
        options = [option.format(orders=orders, url=database_url()) for option in bug.options]
        command = [*command_of(bug.language), bug.service, variant]
        if START_DELAY_S:
            command = ["sh", "-c", f'sleep {START_DELAY_S} && exec "$@"', "sh", *command]
        yield runner_of(*task_of_arguments([*options, "--output", folder, *command]), kafka)


def series_of(bug: Bug, variant: str) -> Series:
    name = f"service {bug.service} {variant}" + " with a slow start" * bool(START_DELAY_S)
    return Series(name, partial(start, bug, variant), variant == "faulty")


def table() -> Iterator[str]:
    yield from ("| bug | service | faulty | fixed |", "|---|---|---|---|")
    for bug in BUGS:
        service = bug.language + ", PostgreSQL" * bug.uses_database
        results = " | ".join(series_of(bug, variant).summary() for variant in ("faulty", "fixed"))
        yield f"| {bug.link}: {bug.summary} | {service} | {results} |"


def run(options: argparse.Namespace) -> list[Result]:
    all_series = [series_of(bug, variant) for variant in ("faulty", "fixed") for bug in BUGS]
    with databases.postgres("fsync=off", "max_connections=200") as server:
        # Debian's /usr/bin/psql is a script, which takes longer to start than the client itself.
        os.environ["PATH"] = f"{databases.postgres_bin_folder()}{os.pathsep}{os.environ['PATH']}"
        host, _, port = server.address.rpartition(":")
        os.environ.update(PGHOST=host, PGPORT=port, PGUSER="tidings", PGSSLMODE="disable")
        return run_all(all_series, options)

"""Runs the short form on bugs that trouble was not tuned for, and writes their table into the docs.

This is part of `make trouble`.
"""

import argparse
import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple
from xml.etree import ElementTree as ET

from tests import ROOT
from tests.programs.trouble.series import RESULTS, selected_runs
from tests.programs.trouble.verdicts import Result, Verdict
from tests.support.servers import databases

FOLDER = RESULTS / "first-verdicts"

SCHEMA = """
create table invoices (order_id int primary key);
create table totals (customer int primary key, orders int);
create table batches (name text primary key);
create table ledger (order_id int);
"""

ORDER_SCHEMA = {
    "type": "record",
    "name": "Order",
    "fields": [{"name": "order_id", "type": "int"}, {"name": "customer", "type": "int"}],
}

ORDER_COUNT = 24

_DATABASE = "--database=DATABASE_URL={database}"


class Bug(NamedTuple):
    """A bug, and the service that has it."""

    service: str
    summary: str
    thread: str = ""
    """The issue or pull request on GitHub; empty for a bug of our own."""
    options: tuple[str, ...] = (_DATABASE,)

    @property
    def title(self) -> str:
        if not self.thread:
            return f"Planted: {self.summary}"
        _, project, _, number = self.thread.split("/")
        return f"[{project} {number}](https://github.com/{self.thread}): {self.summary}"


BUGS = (
    Bug(
        "status-ignored",
        "Commits although its POST got an error status",
        "knative/eventing-contrib/issues/304",
        ("--relay=SINK_URL={api}",),
    ),
    Bug(
        "transient-error-committed",
        "Commits after a transient database error",
        "getlago/lago/pull/499",
    ),
    Bug(
        "one-partition-rewound",
        "After a failure, does not rewind the other partitions of the poll",
        "spring-projects/spring-kafka/pull/986",
    ),
    Bug(
        "undecodable-skipped",
        "Skips a record while the registry is down",
        "platformatic/kafka/issues/344",
        (_DATABASE, "--input-schema=order.avsc"),
    ),
    Bug(
        "revoked-partition-stays-paused",
        "Never resumes a partition that was revoked and reassigned",
        "atleon/atleon/issues/422",
    ),
    Bug(
        "stale-local-offsets",
        "Resumes a returning partition from its own old offset",
        "getsentry/sentry/pull/10897",
        (_DATABASE, "--instances=2"),
    ),
    Bug(
        "null-value-crashes",
        "Crashes at a null value",
        "apache/paimon/pull/3113",
        (_DATABASE, "--bad-records"),
    ),
    Bug(
        "commits-stop-at-bad-record",
        "Stops committing after a malformed record",
        "opensearch-project/data-prepper/issues/3247",
        (_DATABASE, "--bad-records"),
    ),
    Bug(
        "second-aggregate-unguarded",
        "Guards only one of two tables against redelivery",
        "JiRaska/open-bank-oss/issues/5716",
    ),
    Bug(
        "last-offset-committed",
        "Commits a record's own offset instead of the next",
        "Azure/kafka-sink-azure-kusto/pull/33",
    ),
    Bug("earlier-revocation-repeated", "Applies an old revocation in a rebalance that has none"),
    Bug(
        "batch-named-by-bounds",
        "Recognizes a redelivered batch by its bounds",
        options=(_DATABASE, "--once"),
    ),
)


class Api(BaseHTTPRequestHandler):
    """Accepts every request."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def dependencies() -> Iterator[dict[str, str]]:
    """Start the database and the API, and yield their URLs."""
    with (
        databases.postgres("fsync=off", "max_connections=200") as postgres,
        ThreadingHTTPServer(("127.0.0.1", 0), Api) as api,
    ):
        url = f"postgres://tidings@{postgres.address}"
        psql = [databases.postgres_bin_folder() / "psql", "-qc"]
        subprocess.run([*psql, "create database shop", f"{url}/postgres"], check=True)
        subprocess.run([*psql, SCHEMA, f"{url}/shop"], check=True)
        threading.Thread(target=api.serve_forever, daemon=True).start()
        yield {"database": f"{url}/shop", "api": f"http://127.0.0.1:{api.server_port}"}
        api.shutdown()


def search(bug: Bug, variant: str, run_count: int, urls: dict[str, str]) -> None:
    """Run `tidings trouble` as a user would, and save its output and its results."""
    name = f"{bug.service}-{variant}"
    options = [option.format(**urls) for option in bug.options]
    reports = ["--no-shrink", f"--junit={name}.xml", f"--output={name}"]
    service = [sys.executable, "-m", f"{__package__}.services", bug.service, variant]
    (FOLDER / f"{name}.xml").unlink(missing_ok=True)
    with (FOLDER / f"{name}.txt").open("w") as output:
        status = subprocess.run(
            [
                sys.executable,
                "-m",
                "tidings",
                "trouble",
                "--input=orders.jsonl",
                f"--runs={run_count}",
                *options,
                *reports,
                "--",
                *service,
            ],
            cwd=FOLDER,
            env={**os.environ, "PYTHONPATH": str(ROOT)},
            stdout=output,
            stderr=subprocess.STDOUT,
            check=False,
        ).returncode
    verdict, _ = outcome(bug, variant)
    if status != int(verdict is Verdict.FAILED):  # The search crashed, or was interrupted.
        (FOLDER / f"{name}.xml").unlink(missing_ok=True)
    sys.stdout.write(f"{name}: {result(bug, variant)}\n")
    sys.stdout.flush()


def outcome(bug: Bug, variant: str) -> tuple[Verdict, str]:
    """Return the verdict of the saved search, and its description."""
    path = FOLDER / f"{bug.service}-{variant}.xml"
    cases = list(ET.parse(path).iter("testcase")) if path.exists() else []
    if not cases:
        return Verdict.NOT_RUN, "not run"
    for number, case in enumerate(cases, 1):
        for failure in case.iter("failure"):
            alarm = "**alarm**: " * (variant == "fixed")
            return Verdict.FAILED, f"{alarm}{failure.get('message')} in run {number}"
    if any(case.find("skipped") is not None for case in cases):
        return Verdict.INCONCLUSIVE, f"inconclusive after {len(cases)} runs"
    words = "**missed** in" if variant == "faulty" else "passed"
    return Verdict.PASSED, f"{words} {len(cases)} runs"


def result(bug: Bug, variant: str) -> str:
    return outcome(bug, variant)[1]


def table() -> Iterator[str]:
    yield from ("| bug | options besides `--input` | faulty | fixed |", "|---|---|---|---|")
    for bug in BUGS:
        options = ", ".join(f"`{option.partition('=')[0]}`" for option in bug.options)
        yield f"| {bug.title} | {options} | {result(bug, 'faulty')} | {result(bug, 'fixed')} |"


def run(options: argparse.Namespace) -> list[Result]:
    FOLDER.mkdir(parents=True, exist_ok=True)
    orders = (json.dumps({"order_id": n, "customer": n % 5}) + "\n" for n in range(ORDER_COUNT))
    (FOLDER / "orders.jsonl").write_text("".join(orders))
    (FOLDER / "order.avsc").write_text(json.dumps(ORDER_SCHEMA))

    def run_variant(variant: str, bug: Bug) -> Result | None:
        name, is_faulty = f"{bug.service} {variant}", variant == "faulty"
        if not (run_count := selected_runs(options, name, is_faulty=is_faulty)):
            return None
        if not options.resume or outcome(bug, variant)[0] is Verdict.NOT_RUN:
            search(bug, variant, run_count, urls)
        return Result(name, is_faulty, outcome(bug, variant)[0])

    variants = [(variant, bug) for variant in ("faulty", "fixed") for bug in BUGS]
    with dependencies() as urls, ThreadPoolExecutor(options.jobs) as pool:
        return list(filter(None, pool.map(lambda entry: run_variant(*entry), variants)))

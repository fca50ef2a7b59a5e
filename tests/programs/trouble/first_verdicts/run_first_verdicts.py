"""Searches for bugs that trouble was not tuned for. This is part of `make trouble`.

The ten public bugs were chosen before baselines and the newer faults were built, by searching for
those classes of faults. The planning of runs was designed for the two planted bugs.
"""

import argparse
import json
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import NamedTuple

from tests import ROOT
from tests.programs.trouble.api import accepting_api
from tests.programs.trouble.searches import SOUND, Search, run_if_selected, search
from tests.programs.trouble.selection import RESULTS
from tests.programs.trouble.verdicts import Result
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

_ORDERS = ({"order_id": number, "customer": number % 5} for number in range(24))
INPUTS = {
    "orders.jsonl": "".join(json.dumps(order) + "\n" for order in _ORDERS),
    "order.avsc": json.dumps(ORDER_SCHEMA),
}

_DATABASE = "--database=DATABASE_URL={database}"


class Bug(NamedTuple):
    """A bug, and the service that has it."""

    service: str
    summary: str
    thread: str = ""
    """The issue or pull request on GitHub; empty for a bug of our own."""
    options: tuple[str, ...] = (_DATABASE,)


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


@contextmanager
def dependencies() -> Iterator[dict[str, str]]:
    """Start the database and the API, and yield their URLs."""
    with (
        databases.postgres("fsync=off", "max_connections=200") as postgres,
        accepting_api() as api,
    ):
        url = f"postgres://tidings@{postgres.address}"
        psql = [databases.postgres_bin_folder() / "psql", "-qc"]
        subprocess.run([*psql, "create database shop", f"{url}/postgres"], check=True)
        subprocess.run([*psql, SCHEMA, f"{url}/shop"], check=True)
        yield {"database": f"{url}/shop", "api": f"http://{api}"}


def run(options: argparse.Namespace) -> list[Result]:
    def run_variant(variant: str, bug: Bug) -> Result | None:
        folder = FOLDER / f"{bug.service}-{variant}"

        def start(run_count: int) -> Search:
            arguments = ["--input=orders.jsonl", f"--runs={run_count}"]
            arguments += [option.format(**urls) for option in bug.options]
            form = "fixed" if variant == SOUND else variant
            service = [sys.executable, "-m", f"{__package__}.services", bug.service, form]
            return search(folder, INPUTS, [*arguments, "--", *service], {"PYTHONPATH": str(ROOT)})

        return run_if_selected(bug.service, variant, folder, options, start)

    variants = [(variant, bug) for variant in ("faulty", SOUND) for bug in BUGS]
    with dependencies() as urls, ThreadPoolExecutor(options.jobs) as pool:
        return list(filter(None, pool.map(lambda entry: run_variant(*entry), variants)))

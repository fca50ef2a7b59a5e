"""Searches services whose results `tidings trouble` has to learn.

This is part of `make trouble`. The services are those of `service.py`, which tempt a false alarm,
those of `holding.py`, and those of the other catalogs, with only the options that cannot be
learned. The output of each search is in build/trouble/learned.
"""

import argparse
import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pymysql

from tests.programs.trouble.api import accepting_api
from tests.programs.trouble.applications import collection
from tests.programs.trouble.bugs import catalog as libraries
from tests.programs.trouble.frameworks import builds
from tests.programs.trouble.frameworks import catalog as frameworks
from tests.programs.trouble.searches import SOUND, Search, run_if_selected, search
from tests.programs.trouble.selection import RESULTS
from tests.programs.trouble.services import catalog as services
from tests.programs.trouble.services.run_services import bug_command
from tests.programs.trouble.verdicts import Result
from tests.support.servers import databases
from tests.support.servers.mysql import mysql

FOLDER = RESULTS / "learned"

ORDERS = [
    {"order_id": n, "customer": n % 5, "product": n % 4, "amount": 10 + 7 * n % 23, "time": 17 * n}
    for n in range(20)
]
INPUTS = dict.fromkeys(
    ("orders.jsonl", "payments.jsonl"), "".join(json.dumps(order) + "\n" for order in ORDERS)
)

_INPUT = "--input=orders.jsonl"
_REQUESTS = (
    '--input-command=cd "$TROUBLE_FOLDER"; for n in $(seq 20); do '
    "curl -fsS -X POST --unix-socket api http://localhost/item$n || sleep 2; done"
)
_KEYS = "--input-key=customer"
_POSTGRES = "--database=DATABASE_URL=postgres://tidings@{postgres}/postgres"
_MYSQL = "--database=DATABASE_URL=mysql://root@{mysql}/shop"
_SQLITE = "--database=DATABASE_URL=shop.db"

TEMPTING = {
    "random-ids": (_POSTGRES,),
    "batch-inserts": (_MYSQL,),
    "balances": (_SQLITE,),
    "invoice-numbers": (_MYSQL,),
    "windows": (_SQLITE,),
    "join": (_SQLITE, "--input=payments.jsonl"),
    "soft-deletes": (_POSTGRES,),
    "outbox": (_SQLITE,),
    "dead-letters": (_POSTGRES,),
    "requests": ("--relay=API_URL=http://{api}",),
    "heartbeats": (_POSTGRES,),
    "declined-payments": (_SQLITE,),
    "loyalty-points": (_SQLITE,),
    "refunds": (_SQLITE,),
    "invoice-references": (_SQLITE,),
    "order-lines": (_POSTGRES,),
    "row-numbers": (_SQLITE,),
    "latest-status": (_SQLITE, _KEYS),
    "sold-out": (_POSTGRES, "--input-key=order_id"),
    "shared-stock": (_POSTGRES, _KEYS, "--instances=2"),
    "subtotals": (_SQLITE,),
    "inbox": (_SQLITE,),
    "ledger": (_SQLITE, _KEYS),
}

HOLDING = {
    "held-at-an-assignment": (),
    "held-at-a-revocation": (),
    "held-at-a-restart": (),
    "held-after-a-pause": (),
    "held-at-a-return": ("--instances=2",),
}

_UNLEARNABLE = (
    "--input=",
    "--input-schema",
    "--input-header",
    "--once",
    "--instances",
    "--source-",
)
"""The options that describe the input or a requirement, rather than what a baseline shows."""


class Case(NamedTuple):
    """A service, with its short command line."""

    name: str
    options: Sequence[str]
    command: Callable[[str], Sequence[str]]
    """Returns the command of a variant."""
    variants: Sequence[str] = (SOUND, "faulty")
    inputs: Mapping[str, str] = INPUTS

    def folder(self, variant: str) -> Path:
        return FOLDER / f"{self.name}-{variant}"


def _own_command(name: str, variant: str, file: str = "service.py") -> list[str]:
    return [sys.executable, str(Path(__file__).with_name(file)), name, variant]


def _framework_command(service: frameworks.Service, variant: str) -> Sequence[str]:
    return builds.command_of(service, variant, "-Xshare:auto")


def _app_command(application: collection.Application, _variant: str) -> list[str]:
    return collection.service_command(application)


def _library_command(bug: libraries.Bug, _variant: str) -> list[str]:
    return [*bug.buggy.command(), *bug.trial.arguments]


def cases() -> Iterator[Case]:
    for name, options in TEMPTING.items():
        yield Case(name, (_INPUT, *options), partial(_own_command, name))
    for name, options in HOLDING.items():
        yield Case(name, (_INPUT, *options), partial(_own_command, name, file="holding.py"))
    yield Case("api", (_REQUESTS, _POSTGRES), partial(_own_command, "api"))
    for bug in services.BUGS:
        options = _unlearnable(bug.options)
        shop = "--database=DATABASE_URL=postgres://tidings@{postgres}/shop?sslmode=disable"
        yield Case(bug.service, options + [shop] * bug.uses_database, partial(bug_command, bug))
    for service in frameworks.SERVICES:
        relays = [o for o in service.options if o.startswith("--relay")]
        url = "jdbc:postgresql://{postgres}/postgres"
        copies = [o.replace("relay", "database").replace("{jdbc_url}", url) for o in relays]
        options = [*_unlearnable(service.options), *copies]
        if "no-deduplication" in service.bugs:  # Unlike its rows, its dead letters may repeat.
            options += [option for option in service.options if option.startswith("--check")]
        command = partial(_framework_command, service)
        yield Case(service.name, options, command, (SOUND, *service.bugs), frameworks.INPUTS)
    for app in collection.ALL:
        options = [_INPUT, _KEYS, *["--once"] * app.once]
        variants = ["faulty" if app.mistake else SOUND]
        yield Case(f"{app.client}.{app.name}", options, partial(_app_command, app), variants)
    for bug in libraries.BUGS:
        trial = bug.trial
        flags = {"--once": trial.once, "--no-restart": trial.no_restart}
        flags |= {"--known-bugs": trial.known_bugs, "--any-order": not trial.ordered}
        # These programs test a library, and leave failed writes to it.
        excluded = (*trial.exclude, *trial.buggy_exclude, "outage", "failed delivery")
        kinds = [f"--only={k}" for k in trial.only] or [f"--exclude={k}" for k in excluded]
        options = [_INPUT, _KEYS, *filter(flags.get, flags), *kinds]
        if bug.name == "kafka-go 686":  # That writer never names a topic that does not exist.
            options.append("--topic=invoices")
        yield Case(bug.name.replace(" ", "-"), options, partial(_library_command, bug), ["faulty"])


def _unlearnable(options: Sequence[str]) -> list[str]:
    return [option for option in options if option.startswith(_UNLEARNABLE)]


@contextmanager
def dependencies() -> Iterator[dict[str, str]]:
    """Run the servers that the services need, and yield their addresses."""
    with ExitStack() as stack:
        postgres = stack.enter_context(
            databases.postgres("fsync=off", "max_connections=200")
        ).address
        folders = Path(sys.executable).parent, databases.postgres_bin_folder(), os.environ["PATH"]
        os.environ.update(PATH=os.pathsep.join(map(str, folders)), PGUSER="tidings")
        for database, statements in (
            ("postgres", "create database shop"),
            ("shop", services.SCHEMA + services.RESET),
        ):
            url = f"postgres://{postgres}/{database}"
            subprocess.run(["psql", "-q", "-c", statements, url], check=True)
        server = stack.enter_context(mysql()).address
        host, _, port = server.rpartition(":")
        with pymysql.connect(host=host, port=int(port), user="root") as connection:
            connection.cursor().execute("create database shop")
        api = stack.enter_context(accepting_api())
        yield {"postgres": postgres, "mysql": server, "api": api}


def run_variant(
    case: Case, variant: str, options: argparse.Namespace, addresses: Mapping[str, str]
) -> Result | None:
    """Run one search if the options select it."""

    def start(run_count: int) -> Search:
        arguments = [f"--runs={run_count}", *(o.format(**addresses) for o in case.options)]
        if variant != SOUND:  # Later runs would take the CPUs from other searches, for nothing.
            arguments.append("--jobs=1")
        return search(case.folder(variant), case.inputs, [*arguments, "--", *case.command(variant)])

    return run_if_selected(case.name, variant, case.folder(variant), options, start)


def run(options: argparse.Namespace) -> list[Result]:
    variants = [(case, variant) for case in cases() for variant in case.variants]
    with dependencies() as addresses, ThreadPoolExecutor(options.jobs) as pool:
        results = pool.map(lambda entry: run_variant(*entry, options, addresses), variants)
        return list(filter(None, results))

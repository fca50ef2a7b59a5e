"""Runs applications on libraries with and without a bug. This is part of `make trouble`."""

import argparse
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from tests.programs.trouble.bugs.catalog import BUGS, CURRENT, Trial
from tests.programs.trouble.bugs.releases import Release
from tests.programs.trouble.series import (
    Details,
    Runner,
    Series,
    run_all,
)
from tests.programs.trouble.verdicts import Result
from tidings.embedded import NewRecord
from tidings.testing import broker
from tidings.trouble.cluster.scope import Scope
from tidings.trouble.injection.input_writer import Input
from tidings.trouble.kinds import excluded_kinds
from tidings.trouble.planning.plan import Plan
from tidings.trouble.promises import promise
from tidings.trouble.runs.search import Run
from tidings.trouble.supervision.commands import CommandRunner
from tidings.trouble.supervision.inputs.records import RecordInput
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.task import Application, Task

ORDERS = [(b"customer %d" % (number % 5), b'{"order_id": %d}' % number) for number in range(24)]


def task_of(release: Release, trial: Trial, folder: Path) -> Task:
    """Return a task that checks only the promise, which is all that a library has to keep.

    Raises:
        Missing: The release cannot be installed.
    """
    # Outages and failed deliveries test applications rather than libraries.
    excluded = excluded_kinds((*trial.exclude, "outage", "failed delivery"), trial.only)
    application = Application(
        [*release.command(), *trial.arguments],
        is_restarted=not trial.no_restart,
    )
    records = [NewRecord(value, key) for key, value in ORDERS]
    return Task(
        application,
        folder,
        promise("orders", "invoices", "order_id", once=trial.once, ordered=trial.ordered),
        Scope(excluded_kinds=excluded, triggers_known_bugs=trial.known_bugs),
        RecordInput(topics=[Input("orders", records, trial.partitions)]),
        topics={"invoices": trial.partitions},
    )


@contextmanager
def start(release: Release, trial: Trial) -> Iterator[Runner]:
    with tempfile.TemporaryDirectory() as logs, broker() as kafka:
        runner = CommandRunner(task_of(release, trial, Path(logs)), Resources(), kafka.thread)

        def run_plan(plan: Plan) -> Run[Details]:
            run = runner.run(plan)
            result = run.details
            return run._replace(details=Details(result.symptom, result.history, result.output))

        yield run_plan


def series_of(release: Release, trial: Trial, *, is_faulty: bool = False) -> Series:
    trial = trial._replace(
        exclude=trial.exclude + trial.buggy_exclude * is_faulty, buggy_exclude=()
    )
    words = [release.name, release.version, *trial.arguments, options_of(trial)]
    return Series(" ".join(words).strip(), partial(start, release, trial), is_faulty)


def options_of(trial: Trial) -> str:
    flags = {"once": trial.once, "any-order": not trial.ordered, "known-bugs": trial.known_bugs}
    flags["no-restart"] = trial.no_restart
    options = [f"--{name}" for name, is_set in flags.items() if is_set]
    for name, kinds in (("only", trial.only), ("without", trial.exclude)):
        options += [f"{name} {', '.join(kinds)}"] if kinds else []
    return "; ".join(options)


def all_series() -> list[Series]:
    faulty = [series_of(bug.buggy, bug.trial, is_faulty=True) for bug in BUGS]
    fixed = [series_of(bug.fixed, bug.trial) for bug in BUGS if bug.fixed]
    current = [series_of(release, trial) for release, trial in CURRENT]
    # Some releases fix several bugs.
    return list({series.name: series for series in (*faulty, *fixed, *current)}.values())


def run(options: argparse.Namespace) -> list[Result]:
    return run_all(all_series(), options)

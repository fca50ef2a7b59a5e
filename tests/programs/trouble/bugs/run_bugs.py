"""Runs the historical bugs and writes their tables into the README: `make trouble`."""

import argparse
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from tests.programs.trouble.bugs.catalog import BUGS, CURRENT, Trial
from tests.programs.trouble.bugs.releases import Release
from tests.programs.trouble.series import (
    Runner,
    Series,
    run_all,
    runner_of,
)
from tests.programs.trouble.verdicts import Result
from tidings.embedded import NewRecord
from tidings.testing import broker
from tidings.trouble.cluster.scope import Scope
from tidings.trouble.injection.input_writer import Input
from tidings.trouble.kinds import excluded_kinds
from tidings.trouble.promises import promise
from tidings.trouble.supervision.inputs.records import RecordInput
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.task import Application, PromiseTask

ORDERS = [(b"customer %d" % (number % 5), b'{"order_id": %d}' % number) for number in range(24)]


def task_of(release: Release, trial: Trial, folder: Path) -> PromiseTask:
    """Return what `tidings trouble --input` would run.

    Raises:
        Missing: The release cannot be installed.
    """
    excluded = excluded_kinds((*trial.exclude, "outage", "failed delivery"), trial.only)
    application = Application(
        [*release.command(), *trial.arguments],
        is_restarted=not trial.no_restart,
    )
    records = [NewRecord(value, key) for key, value in ORDERS]
    return PromiseTask(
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
        yield runner_of(task_of(release, trial, Path(logs)), Resources(), kafka)


def series_of(release: Release, trial: Trial, *, is_faulty: bool = False) -> Series:
    trial = trial._replace(
        exclude=trial.exclude + trial.buggy_exclude * is_faulty, buggy_exclude=()
    )
    words = [release.name, release.version, *trial.arguments, options_of(trial).replace("`", "")]
    return Series(
        " ".join(words).strip(), partial(start, release, trial), is_faulty, is_targeted=False
    )


def cell(release: Release | None, trial: Trial, *, is_faulty: bool = False) -> str:
    if release is None:
        return "no fix yet"
    return f"{release.version}: {series_of(release, trial, is_faulty=is_faulty).summary()}"


def options_of(trial: Trial) -> str:
    flags = {"once": trial.once, "any-order": not trial.ordered, "known-bugs": trial.known_bugs}
    flags["no-restart"] = trial.no_restart
    options = [f"`--{name}`" for name, is_set in flags.items() if is_set]
    for name, kinds in (("only", trial.only), ("without", trial.exclude)):
        options += [f"{name} {', '.join(kinds)}"] if kinds else []
    if trial.buggy_exclude:
        options.append(f"the buggy release also without {', '.join(trial.buggy_exclude)}")
    return "; ".join(options)


def tables() -> Iterator[str]:
    yield from ("| bug | buggy release | fixed release | options |", "|---|---|---|---|")
    for bug in BUGS:
        results = cell(bug.buggy, bug.trial, is_faulty=True), cell(bug.fixed, bug.trial)
        title = f"[{bug.name}]({bug.url}): {bug.summary}"
        yield f"| {title} | {' | '.join(results)} | {options_of(bug.trial)} |"
    yield from ("", "| recent release | result | options |", "|---|---|---|")
    for release, trial in CURRENT:
        name = " ".join([release.name, *trial.arguments])
        yield f"| {name} | {cell(release, trial)} | {options_of(trial)} |"


def all_series() -> list[Series]:
    faulty = [series_of(bug.buggy, bug.trial, is_faulty=True) for bug in BUGS]
    fixed = [series_of(bug.fixed, bug.trial) for bug in BUGS if bug.fixed]
    current = [series_of(release, trial) for release, trial in CURRENT]
    # Some releases fix several bugs.
    return list({series.name: series for series in (*faulty, *fixed, *current)}.values())


def run(options: argparse.Namespace) -> list[Result]:
    return run_all(all_series(), options)

"""Runs the common mistakes and summarizes them in the README: `make trouble`."""

import argparse
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from tests.programs.trouble.applications import harness
from tests.programs.trouble.applications.collection import ALL
from tests.programs.trouble.series import (
    Details,
    Runner,
    Series,
    run_all,
)
from tests.programs.trouble.verdicts import Result, is_expected
from tidings.testing import broker
from tidings.trouble.planning.plan import Plan
from tidings.trouble.runs.search import Run


@contextmanager
def start(index: int) -> Iterator[Runner]:
    application = ALL[index]
    with broker() as kafka:

        def run_plan(plan: Plan) -> Run[Details]:
            verdict = harness.run(kafka, application, plan)
            failure = ", ".join(breach.value for breach in verdict.counts)
            details = Details(failure, kafka.history())
            return Run(plan, bool(failure), kafka.trouble(), details, kafka.opportunities())

        yield run_plan


def all_series() -> list[Series]:
    return [
        Series(
            f"{app.language}, {app.client}: `{app.name}`",
            partial(start, i),
            bool(app.mistake),
            is_targeted=False,
        )
        for i, app in enumerate(ALL)
    ]


def tables() -> list[str]:
    """Summarize the results and list those that were not as expected."""
    faulty = [series for series in all_series() if series.is_faulty]
    correct = [series for series in all_series() if not series.is_faulty]
    runs = [outcome.number for series in faulty for outcome in series.outcomes() if outcome.failure]
    passed = [len(series.outcomes()) for series in correct if is_as_expected(series)]
    last_run, run_count = max(runs, default=0), min(passed, default=0)
    return [
        f"{len(runs)} of {len(faulty)} mistakes were found, the last in run {last_run}.",
        f"{len(passed)} of {len(correct)} correct applications passed {run_count} runs.",
        *(f"{s.name}: {s.summary()}." for s in all_series() if not is_as_expected(s)),
    ]


def is_as_expected(series: Series) -> bool:
    return is_expected("applications", series.result())


def run(options: argparse.Namespace) -> list[Result]:
    return run_all(all_series(), options)

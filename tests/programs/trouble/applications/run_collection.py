"""Runs the common mistakes and their correct twins. This is part of `make trouble`."""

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
from tests.programs.trouble.verdicts import Result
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
        Series(f"{app.language}, {app.client}: `{app.name}`", partial(start, i), bool(app.mistake))
        for i, app in enumerate(ALL)
    ]


def run(options: argparse.Namespace) -> list[Result]:
    return run_all(all_series(), options)

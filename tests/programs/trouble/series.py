"""Runs each application with many random seeds, in parallel. An interrupted run can be resumed.

A series is the runs of one application. Its folder has the plans, one line per finished run, and
the history of each failed run. Delete the folder to restart the series.
"""

import argparse
import json
import logging
import re
import shutil
import sys
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import AbstractContextManager
from itertools import chain
from multiprocessing import get_context
from pathlib import Path
from typing import NamedTuple

from tests.programs.trouble.selection import RESULTS, selected_runs
from tests.programs.trouble.verdicts import Result, Verdict
from tests.support.servers.dependencies import Missing
from tidings.trouble.history import Event, save_events
from tidings.trouble.planning.plan import BASELINE, Plan, read_plan
from tidings.trouble.runs.search import Run, plans_after

RUNS_PER_TURN = 5
"""Series take turns, so that all have about the same number of runs after an interruption."""


class Details(NamedTuple):
    """What a runner reports about one run."""

    failure: str
    """Empty if the run passed."""
    history: Sequence[Event]
    log: Path | None = None


Runner = Callable[[Plan], Run[Details]]


class Outcome(NamedTuple):
    """The saved result of one run."""

    number: int
    """The baseline is run 1."""
    plan: str
    failure: str
    events: list[str]


class Series(NamedTuple):
    """The runs of one application."""

    name: str
    start: Callable[[], AbstractContextManager[Runner]]
    """Starts a broker and provides a runner for it. It must be picklable."""
    is_faulty: bool
    """Whether a failure is expected. The series then ends at the first one."""

    @property
    def folder(self) -> Path:
        return RESULTS / re.sub(r"[^\w.]+", "-", self.name).strip("-")

    def outcomes(self) -> list[Outcome]:
        """Return the finished runs, in order."""
        path = self.folder / "runs.jsonl"
        lines = path.read_text().splitlines() if path.exists() else []
        return sorted(Outcome(**json.loads(line)) for line in lines)

    def result(self) -> Result:
        """Return the verdict of the finished runs."""
        outcomes = self.outcomes()
        failures = [outcome.failure for outcome in outcomes if outcome.failure]
        verdict = Verdict.FAILED if failures else Verdict.PASSED if outcomes else Verdict.NOT_RUN
        symptoms = frozenset(symptom for failure in failures for symptom in failure.split(", "))
        return Result(self.name, self.is_faulty, verdict, symptoms)

    def summary(self) -> str:
        """Describe the finished runs."""
        outcomes = self.outcomes()
        failed = [outcome for outcome in outcomes if outcome.failure]
        if not outcomes:
            return "not run"
        if not failed:
            return f"passed after {len(outcomes)} runs"
        if self.is_faulty:
            return f"{failed[0].failure} in run {failed[0].number}"
        counts = Counter(outcome.failure for outcome in failed)
        failures = "; ".join(f"{failure} ({count})" for failure, count in counts.most_common())
        return f"failed in {len(failed)} of {len(outcomes)} runs: {failures}"


def run_all(all_series: Sequence[Series], options: argparse.Namespace) -> list[Result]:
    """Run the series that the options select, and return their results."""
    counts = {
        series: selected_runs(options, series.name, is_faulty=series.is_faulty)
        for series in all_series
    }
    counts = {series: count for series, count in counts.items() if count}
    for series in counts:
        if not options.resume:
            shutil.rmtree(series.folder, ignore_errors=True)
        series.folder.mkdir(parents=True, exist_ok=True)
    with ProcessPoolExecutor(options.jobs, get_context("spawn")) as pool:
        all_plans = pool.map(_run_baseline, counts, counts.values())
        turns = [_turns(series, plans) for series, plans in zip(counts, all_plans, strict=True)]
        interleaved = sorted(chain.from_iterable(turns), key=lambda turn: turn[1][0])
        for future in [pool.submit(_run_turn, *turn) for turn in interleaved]:
            future.result()
    for series in counts:
        sys.stdout.write(f"{series.name}: {series.summary()}\n")
    return [series.result() for series in counts]


def _run_baseline(series: Series, run_count: int) -> list[str]:
    """Run the baseline unless it is done, and return the plans of the runs after it."""
    logging.disable(logging.WARNING)
    path = series.folder / "plans.json"
    plans = json.loads(path.read_text()) if path.exists() else None
    if plans is None or len(plans) < run_count - 1:
        try:
            with series.start() as runner:
                baseline = runner(BASELINE)
                if not series.outcomes():
                    _save(series, 1, baseline)
        except Missing as error:
            sys.stdout.write(f"{series.name}: {error}\n")
            return []
        plans = plans or []
        new_plans = plans_after(baseline, run_count - 1)
        plans += [plan for plan in map(str, new_plans) if plan not in plans]
        path.write_text(json.dumps(plans))
    return plans[: run_count - 1]


def _turns(series: Series, plans: Sequence[str]) -> list[tuple[Series, list[tuple[int, str]]]]:
    """Divide the remaining runs, each a number and a plan, into turns."""
    finished = {outcome.number for outcome in series.outcomes()}
    runs = [(number, plan) for number, plan in enumerate(plans, 2) if number not in finished]
    size = max(1, len(runs)) if series.is_faulty else RUNS_PER_TURN
    return [(series, runs[start : start + size]) for start in range(0, len(runs), size)]


def _run_turn(series: Series, runs: Sequence[tuple[int, str]]) -> None:
    logging.disable(logging.WARNING)
    with series.start() as runner:
        for number, plan in runs:
            if series.is_faulty and any(outcome.failure for outcome in series.outcomes()):
                return
            _save(series, number, runner(read_plan(plan)))


def _save(series: Series, number: int, run: Run[Details]) -> None:
    failure, history, log = run.details
    seed = run.plan.seed
    if failure:
        save_events(series.folder / f"seed-{seed}.jsonl", history)
        if log is not None:
            shutil.copy(log, series.folder / f"seed-{seed}.log")
        sys.stdout.write(f"{series.name}: {failure} in run {number}, with seed {run.plan}\n")
        sys.stdout.flush()
    events = [f"{event.name} {event.kind}: {event.words}" for event in run.events]
    with (series.folder / "runs.jsonl").open("a") as file:
        file.write(json.dumps(Outcome(number, str(run.plan), failure, events)._asdict()) + "\n")

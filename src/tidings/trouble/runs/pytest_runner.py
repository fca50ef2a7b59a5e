"""Runs one pytest test many times with trouble, each time with new function-scoped fixtures."""

import copy
import re
import shlex
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from _pytest.runner import runtestprotocol  # private; see PYTEST_MAJOR_MAX in `pytest_plugin`

from tidings.inputs.file_permissions import make_private
from tidings.system.real_time import time
from tidings.trouble.cluster.scope import Scope
from tidings.trouble.history import Event
from tidings.trouble.planning.plan import BASELINE, Plan
from tidings.trouble.promises import PromiseBroken, Verdict
from tidings.trouble.report import write_report
from tidings.trouble.runs.active_brokers import ACTIVE_BROKERS
from tidings.trouble.runs.passing import Conclusion, Outcome, conclude
from tidings.trouble.runs.search import Run, Search, plans_after
from tidings.trouble.runs.summary import describe_finding

PAGE_NAME_CHARS_MAX = 100

NOTHING_TRIED = (
    "No trouble could happen in this test: no client that is not exempt wrote, read or joined a "
    "group on the test broker, or all applicable kinds are excluded. Check that the application "
    "connects to the fixture's bootstrap_servers."
)
_ONE_RUN = "The first run has no trouble, so a test needs at least two runs."
_SEARCH_ANEW = "To search anew, run the test without --kafka-trouble-seed."

Reports = list[pytest.TestReport]


class _Details(NamedTuple):
    """The results of one run."""

    reports: Reports
    """The reports of the test and its subtests."""
    history: Sequence[Event]
    verdicts: Sequence[Verdict]
    failed_subtests: dict[Any, int]


class TroubleRunner:
    """Runs one test."""

    def __init__(
        self,
        item: pytest.Item,
        command: Sequence[str],
        scope: Scope,
        *,
        declares_broker: bool,
        is_marked: bool,
    ) -> None:
        """`command` is the command line that selects the test.

        A test that declares no broker, and in which no client uses one, is reported as usual. A
        marked test fails unless it meets trouble. Other tests are judged with their session.
        """
        self._is_marked = is_marked
        self._declares_broker = declares_broker
        self._item = item
        self._command = command
        self._scope = scope
        self._started_s = time.perf_counter()
        self._search = Search(self._run, time.perf_counter)
        self._reports: Reports = []
        self._verdicts: Sequence[Verdict] = ()
        # As the next test, a copy with the same parents keeps fixtures of a wider scope alive.
        self._next_run = copy.copy(item)
        hooks = item.config.pluginmanager.hook
        if hasattr(hooks, "pytest_timeout_cancel_timer"):
            # pytest-timeout has started a timer for all runs together. Each run gets its own.
            hooks.pytest_timeout_cancel_timer(item=item)

    def explore(self, run_count: int, share: slice) -> Reports:
        """Run a baseline and then a share of the other runs; return the reports to log."""
        baseline = self._run(BASELINE)
        has_broker = self._declares_broker or baseline.opportunities
        if baseline.has_failed or baseline.details.reports[-2].skipped or not has_broker:
            return self._finish(baseline)
        failure = self._search.first_failure(plans_after(baseline, run_count - 1)[share])
        if failure is None:
            advice = _ONE_RUN if run_count == 1 else "" if self._search.events else NOTHING_TRIED
            self._conclude(baseline, conclude(self._search.events), advice)
        return self._finish(failure or baseline, is_counted=True)

    def replay(self, plan: Plan) -> Reports:
        """Run one plan; return the reports to log."""
        run = self._run(plan)
        self._search.events += run.events
        is_counted = self._declares_broker or bool(run.events)
        if is_counted and not (run.has_failed or run.details.reports[-2].skipped):
            self._conclude(run, conclude(run.events, replayed=plan), _SEARCH_ANEW)
        return self._finish(run, is_counted=is_counted)

    def _conclude(self, run: Run[_Details], conclusion: Conclusion, advice: str) -> None:
        """Note in the reports of a run that has not failed whether the test has been tested."""
        *_, call, teardown = run.details.reports
        is_tested = conclusion.outcome is Outcome.PASSED
        text = "" if is_tested else f"{conclusion.reason} {advice}".strip()
        vars(teardown)["kafka_trouble_shortfall"] = text
        if self._is_marked and not is_tested:
            call.outcome, call.longrepr = "failed", text

    def _finish(self, run: Run[_Details], *, is_counted: bool = False) -> Reports:
        is_debugged = self._item.config.getoption("usepdb", default=False)
        if run.has_failed and run.plan.seed and is_counted and not is_debugged:
            finding = self._search.shrink(run)
            run = finding.smallest
            text = describe_finding(finding, self._replay_command, run.details.verdicts)
            page = self._write_page(run, text)
            if page is not None:
                text += f"\nWhat happened:\n  {page}"
            for report in run.details.reports:
                if report.failed:
                    # Subtests share this list with their parent.
                    report.sections = [*report.sections, ("Kafka trouble", text)]
        ACTIVE_BROKERS.begin_run(None)
        self._subtest_failures().update(run.details.failed_subtests)
        reports = run.details.reports
        elapsed_s = time.perf_counter() - self._started_s
        reports[-1].duration += elapsed_s - sum(report.duration for report in reports)
        if is_counted:
            # pytest-xdist passes extra attributes on to the controller, which prints the summary.
            vars(reports[-1])["kafka_trouble"] = dict(Counter(e.kind for e in self._search.events))
        return reports

    def _run(self, plan: Plan) -> Run[_Details]:
        item = self._item
        if isinstance(item, pytest.Function) and item.cls is not None:
            # A method gets a new instance of its class each time.
            vars(item).pop("_instance", None)
            vars(item).pop("_obj", None)
        # Otherwise the last report would contain the output of all runs.
        vars(item)["_report_sections"] = []
        self._verdicts = ()
        counts = self._subtest_failures()
        earlier_counts = dict(counts)
        ACTIVE_BROKERS.begin_run(plan, self._scope)
        item.ihook.pytest_runtest_protocol(item=item, nextitem=self._next_run)
        seen = ACTIVE_BROKERS.end_run()
        details = _Details(self._reports, seen.history, self._verdicts, dict(counts))
        counts.clear()
        counts.update(earlier_counts)
        has_failed = any(report.failed for report in self._reports)
        return Run(plan, has_failed, seen.events, details, seen.opportunities)

    def _subtest_failures(self) -> dict[Any, int]:
        """Return pytest's counts of failed subtests, by test.

        Only one of a test's runs may add to the test's count.
        """
        key = getattr(sys.modules.get("_pytest.subtests"), "failed_subtests_key", None)
        counts: dict[Any, int] = {} if key is None else self._item.config.stash.get(key, {})
        return counts

    def run_protocol(self, nextitem: pytest.Item | None) -> None:
        """Set up, call and tear down the test once, without logging any report."""
        with _withheld_reports(self._item) as subtest_reports:
            setup, *others = runtestprotocol(self._item, log=False, nextitem=nextitem)
        self._reports = [setup, *subtest_reports, *others]

    def note_error(self, error: BaseException) -> None:
        """Note an exception of the current run."""
        # For a broken promise, pytest's own exception replaces the original one.
        for cause in (error, error.__context__):
            if isinstance(cause, PromiseBroken):
                self._verdicts = cause.verdicts

    def _write_page(self, run: Run[_Details], summary: str) -> Path | None:
        """Write the HTML report of a run to pytest's cache; return its path."""
        cache = getattr(self._item.config, "cache", None)
        if cache is None or not run.details.history:
            return None
        name = re.sub(r"[^\w.-]+", "-", self._command[1])[-PAGE_NAME_CHARS_MAX:]
        path: Path = cache.mkdir("kafka-trouble") / f"{name}.html"
        make_private(path.parent)
        write_report(path, run.details.history, run.details.verdicts, summary)
        return path

    def _replay_command(self, plan: Plan) -> str:
        return shlex.join([*self._command, f"--kafka-trouble-seed={plan}"])

    def close(self, nextitem: pytest.Item | None) -> Reports:
        """Tear down the fixtures that the next test does not need; report a failure to do so."""
        state: Any = self._item.session._setupstate  # noqa: SLF001 -- as pytest-rerunfailures does
        call = pytest.CallInfo.from_call(lambda: state.teardown_exact(nextitem), when="teardown")
        if call.excinfo is None:
            return []
        return [self._item.ihook.pytest_runtest_makereport(item=self._item, call=call)]


class _WithholdingHooks:
    """A test's hooks, except that reports are collected instead of logged."""

    def __init__(self, hooks: object) -> None:
        self._hooks = hooks
        self.reports: Reports = []

    def __getattr__(self, name: str) -> object:
        return getattr(self._hooks, name)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.reports.append(report)


@contextmanager
def _withheld_reports(item: pytest.Item) -> Iterator[Reports]:
    """Collect the reports that a test logs while it runs, which are those of its subtests."""
    original = type(item)
    hooks = _WithholdingHooks(item.ihook)
    item.__class__ = type(original.__name__, (original,), {"ihook": hooks})
    try:
        yield hooks.reports
    finally:
        item.__class__ = original

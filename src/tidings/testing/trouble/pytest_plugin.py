"""Runs tests with trouble; `tidings.testing.pytest_plugin` loads it.

A test with trouble is one test with one result, however often it runs. Each run has new fixtures,
as if it were a test of its own. Every run of pytest loads this module, so it imports nothing
before a test wants trouble.
"""

import copy
import re
import shlex
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest
from _pytest.runner import runtestprotocol

if TYPE_CHECKING:
    from tidings.testing.trouble.history import Event
    from tidings.testing.trouble.plan import Plan
    from tidings.testing.trouble.search import Run

MARK = "kafka_trouble"
RUNS = 20
"""How often a test runs whose mark says nothing else. The first run has no trouble."""

PAGE_NAME_MAX = 100
"""The longest name of a page about a test."""

BROKER_FIXTURE = "kafka_broker"


class _Share(NamedTuple):
    """Which runs of a test a worker has."""

    node_id: str
    number: int
    workers: int


_RUNNER = pytest.StashKey["_Runner"]()
_SHARE = pytest.StashKey[_Share]()


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options."""
    group = parser.getgroup("tidings", "Kafka (tidings)")
    group.addoption(
        "--kafka-trouble",
        metavar="N",
        type=_count,
        help="run each test with a Kafka broker N times: once without trouble, then with other "
        "trouble each time, as real clusters cause it",
    )
    group.addoption(
        "--kafka-trouble-seed",
        metavar="SEED",
        help="run each test with a Kafka broker once, with the trouble of this seed",
    )


def _count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise ValueError("a number of runs is 1 or more")
    return int(text)


def pytest_configure(config: pytest.Config) -> None:
    """Declare the mark, and check the seed."""
    config.addinivalue_line(
        "markers",
        f"{MARK}(runs={RUNS}): run the test this often, each time with other trouble of Kafka, and "
        "report the least trouble with which it fails",
    )
    if config.getoption("kafka_trouble_seed") is not None:
        _chosen_plan(config)


def _chosen_plan(config: pytest.Config) -> "Plan | None":
    text = config.getoption("kafka_trouble_seed")
    if text is None:
        return None
    from tidings.errors import InvalidRequest  # noqa: PLC0415 -- see above
    from tidings.testing.trouble.plan import read_plan  # noqa: PLC0415

    try:
        return read_plan(text)
    except InvalidRequest as error:
        raise pytest.UsageError(f"--kafka-trouble-seed: {error}") from error


def _runs_of(item: pytest.Item) -> int:
    """Return how often a test runs; 0 if trouble is not its concern."""
    mark = item.get_closest_marker(MARK)
    everywhere = item.config.getoption("kafka_trouble")
    if mark is None:
        has_broker = BROKER_FIXTURE in getattr(item, "fixturenames", ())
        is_chosen = item.config.getoption("kafka_trouble_seed") is not None
        return (everywhere or int(is_chosen)) if has_broker else 0
    runs = mark.kwargs.get("runs", mark.args[0] if mark.args else RUNS)
    if not isinstance(runs, int) or runs < 1 or len(mark.args) > 1 or set(mark.kwargs) - {"runs"}:
        raise pytest.UsageError(f"{item.nodeid}: @pytest.mark.{MARK}(runs=N) takes a number from 1")
    return everywhere or runs


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Check the marks. With pytest-xdist, let several workers share the runs of a test."""
    runs = [_runs_of(item) for item in items]
    worker = getattr(config, "workerinput", None)
    if worker is None or config.getoption("kafka_trouble_seed") is not None:
        return
    shared = []
    for item, run_count in zip(items, runs, strict=True):
        # The first run, which has no trouble, is in each share.
        count = min(worker["workercount"], run_count - 1)
        shared += [_share_of(item, number, count) for number in range(count)] or [item]
    items[:] = shared


def _share_of(item: pytest.Item, number: int, count: int) -> pytest.Item:
    """Return a test that has some of the runs of another one."""
    if count == 1:
        return item
    node_id = f"{item.nodeid}[trouble {number + 1} of {count}]"
    share = copy.copy(item)
    # Only the id differs, which reports take from either attribute. The name is that of the
    # function, for which unittest looks.
    ids = {"nodeid": node_id, "id": node_id}
    share.__class__ = type(type(item).__name__, (type(item),), ids)
    share.stash = pytest.Stash()
    share.stash[_SHARE] = _Share(item.nodeid, number, count)
    if isinstance(share, pytest.Function):
        share._initrequest()  # noqa: SLF001 -- as pytest does before it runs a test again
    return share


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    """Run a test with trouble in its own way.

    Each of its runs passes this hook again, so that what other plugins do around a test, such as a
    time limit, is done around each run.
    """
    runner = item.stash.get(_RUNNER, None)
    if runner is not None:
        runner.reports = runtestprotocol(item, log=False, nextitem=nextitem)
        return True
    runs = _runs_of(item)
    if not runs:
        return None
    from tidings.testing.trouble.plan import Plan  # noqa: PLC0415 -- see above

    chosen = _chosen_plan(item.config)
    share = item.stash.get(_SHARE, _Share(item.nodeid, 0, 1))
    seeds = [0, *range(1 + share.number, runs, share.workers)]
    plans = [chosen] if chosen else [Plan(seed) for seed in seeds]
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    item.stash[_RUNNER] = runner = _Runner(item, share.node_id)
    for report in runner.run(plans, nextitem):
        item.ihook.pytest_runtest_logreport(report=report)
    del item.stash[_RUNNER]
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    return True


def pytest_exception_interact(
    node: "pytest.Item | pytest.Collector", call: "pytest.CallInfo[Any]"
) -> None:
    """Note why a run failed."""
    runner = node.stash.get(_RUNNER, None)
    if runner is not None and call.excinfo is not None:
        runner.error = call.excinfo.value


class _Runner:
    """Runs one test."""

    def __init__(self, item: pytest.Item, node_id: str) -> None:
        """`node_id` is how a user names it."""
        self._item = item
        self._node_id = node_id
        self.reports: list[pytest.TestReport] = []
        """Those of the last run, …"""
        self.error: BaseException | None = None
        """… and why it failed."""
        # The history of the last run that failed with less trouble, and why it did.
        self._events: Sequence[Event] = ()
        self._error: BaseException | None = None
        # Has the same parents, so that fixtures of a wider scope stay between the runs.
        self._next_run = copy.copy(item)
        limits = item.config.pluginmanager.hook
        if hasattr(limits, "pytest_timeout_cancel_timer"):
            # The one of pytest-timeout for all runs together: each has its own.
            limits.pytest_timeout_cancel_timer(item=item)

    def run(self, plans: "list[Plan]", nextitem: pytest.Item | None) -> list[pytest.TestReport]:
        """Run it with each plan; return the reports of what counts."""
        from tidings.testing.trouble.search import Run, Search  # noqa: PLC0415 -- see above
        from tidings.testing.trouble.started import STARTED  # noqa: PLC0415
        from tidings.testing.trouble.telling import describe  # noqa: PLC0415

        begun_s = time.perf_counter()
        search = Search(self._run, time.perf_counter)
        failed: Run[list[pytest.TestReport]] | None = self._run(plans[0])
        if failed is not None and not failed.has_failed:
            is_skipped = any(report.skipped for report in self.reports)
            failed = None if is_skipped else search.first_failure(plans[1:])
        reports = self.reports
        if failed is not None and failed.plan.seed and not self._item.config.getoption("usepdb"):
            finding = search.make_smaller(failed)
            reports = finding.smallest.details
            text = describe(finding, len(plans), self._repeat)
            page = self._page()
            if page is not None:
                text += f"\nWhat happened:\n  {page}"
            for report in reports:
                if report.failed:
                    report.sections.append(("Kafka trouble", text))
        reports[-1].duration += (
            time.perf_counter() - begun_s - sum(report.duration for report in reports)
        )
        STARTED.begin_run(None)
        return [*reports, *self._close(nextitem)]

    def _run(self, plan: "Plan") -> "Run[list[pytest.TestReport]]":
        from tidings.testing.trouble.search import Run  # noqa: PLC0415 -- see above
        from tidings.testing.trouble.started import STARTED  # noqa: PLC0415

        item = self._item
        if isinstance(item, pytest.Function) and item.cls is not None:
            # A test of a class gets a new instance each time.
            vars(item).pop("_instance", None)
            vars(item).pop("_obj", None)
        # Else the output of all runs would be in the last report.
        vars(item)["_report_sections"] = []
        STARTED.begin_run(plan)
        item.ihook.pytest_runtest_protocol(item=item, nextitem=self._next_run)
        reports = self.reports
        happened, events = STARTED.end_run()
        has_failed = any(report.failed for report in reports)
        if has_failed and events:
            self._events, self._error = events, self.error
        return Run(plan, has_failed, happened, reports)

    def _page(self) -> Path | None:
        """Write a page about the last run that failed with less trouble; return where it is."""
        cache = getattr(self._item.config, "cache", None)
        if cache is None or not self._events:
            return None
        from tidings.testing.trouble.promises import PromiseBroken  # noqa: PLC0415 -- see above
        from tidings.testing.trouble.report import write_report  # noqa: PLC0415

        name = re.sub(r"[^\w.-]+", "-", self._node_id)[-PAGE_NAME_MAX:]
        path: Path = cache.mkdir("kafka-trouble") / f"{name}.html"
        # Pytest's own exception, which has no traceback, replaces one of a broken promise.
        errors = (self._error, getattr(self._error, "__context__", None))
        verdicts = next((each.verdicts for each in errors if isinstance(each, PromiseBroken)), [])
        write_report(path, self._events, verdicts)
        return path

    def _repeat(self, plan: "Plan") -> str:
        """Return the command that repeats a run."""
        return f"pytest {shlex.quote(self._node_id)} --kafka-trouble-seed={plan}"

    def _close(self, nextitem: pytest.Item | None) -> Iterable[pytest.TestReport]:
        """End the fixtures that the next test does not need."""
        state: Any = self._item.session._setupstate  # noqa: SLF001 -- as pytest-rerunfailures does
        ended = pytest.CallInfo.from_call(lambda: state.teardown_exact(nextitem), when="teardown")
        if ended.excinfo is None:
            return []
        return [self._item.ihook.pytest_runtest_makereport(item=self._item, call=ended)]

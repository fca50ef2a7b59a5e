"""The mark and options that run tests with trouble. `tidings.pytest_plugin` loads them.

Every pytest session loads this module, so it imports the rest of the package only when needed.
"""

from __future__ import annotations

import copy
from collections import Counter
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from tidings.trouble.cluster.scope import Scope
    from tidings.trouble.planning.plan import Plan
    from tidings.trouble.runs.pytest_runner import TroubleRunner

MARK = "kafka_trouble"

RUNS = 20
"""The default number of runs. The first is a baseline without trouble."""

BROKER_FIXTURE = "kafka_broker"

PYTEST_MAJOR_MAX = 9
"""The newest pytest that is tested. It has no public way to repeat a test with new fixtures, so
`pytest_runner` uses the private parts that pytest-rerunfailures does, and a few more."""

NOTHING_TESTED = "Kafka trouble tested nothing in this session."

NO_BROKER = (
    "No test has used a test broker. Check that the application connects to the broker's "
    "bootstrap_servers."
)

_LIMITS = {
    "exempt_clients": ("exempt-client", "PATTERN", "spare clients whose client.id matches"),
    "exempt_topics": ("exempt-topic", "PATTERN", "spare topics whose name matches"),
    "exempt_groups": ("exempt-group", "PATTERN", "spare consumer groups whose id matches"),
    "exclude": ("exclude", "KIND", "leave out this kind of trouble"),
    "only": ("only", "KIND", "cause only this kind of trouble"),
}
"""The mark's arguments that limit trouble, each with the name, value and help of its option."""

_KNOWN_BUGS = "--kafka-trouble-known-bugs"

_RUNNER: pytest.StashKey[TroubleRunner] = pytest.StashKey()
_SHARE = pytest.StashKey[tuple[str, int, int]]()
"""The test's original node id, the shard index, and the shard count."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options."""
    group = parser.getgroup("tidings", "Kafka (tidings)")
    group.addoption(
        "--kafka-trouble",
        metavar="N",
        type=_run_count,
        help="run each test that uses a Kafka broker N times: once without trouble, then with "
        "different trouble each time",
    )
    group.addoption(
        "--kafka-trouble-seed",
        metavar="SEED",
        help="run each test that uses a Kafka broker once, with the trouble of this seed",
    )
    group.addoption(
        _KNOWN_BUGS,
        action="store_true",
        help="also cause trouble that triggers known bugs in client libraries",
    )
    for name, (option, metavar, text) in _LIMITS.items():
        group.addoption(
            f"--kafka-trouble-{option}",
            dest=f"kafka_trouble_{name}",
            metavar=metavar,
            action="append",
            default=[],
            help=f"{text}; can be repeated",
        )


def _run_count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise ValueError("the number of runs must be at least 1")
    return int(text)


def pytest_configure(config: pytest.Config) -> None:
    """Declare the mark, and validate the seed."""
    config.addinivalue_line(
        "markers",
        f"{MARK}(runs={RUNS}, {', '.join(f'{name}=()' for name in _LIMITS)}, known_bugs=False, "
        "outage_s=0): run the test repeatedly with different Kafka trouble, and shrink a failure",
    )
    _replayed_plan(config)
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Summary())


def _replayed_plan(config: pytest.Config) -> Plan | None:
    text = config.getoption("kafka_trouble_seed")
    if text is None:
        return None
    from tidings.errors import InvalidRequest  # noqa: PLC0415 -- see above
    from tidings.trouble.planning.plan import read_plan  # noqa: PLC0415

    try:
        return read_plan(text)
    except InvalidRequest as error:
        raise pytest.UsageError(f"--kafka-trouble-seed: {error}") from error


def _runs_of(item: pytest.Item) -> int:
    """Return how many times a test runs; 0 if the test runs without trouble."""
    mark = item.get_closest_marker(MARK)
    override = item.config.getoption("kafka_trouble")
    if mark is None:
        # Any test may start a broker. Its baseline shows whether further runs make sense.
        return override or int(item.config.getoption("kafka_trouble_seed") is not None)
    runs = mark.kwargs.get("runs", mark.args[0] if mark.args else RUNS)
    has_unknown = len(mark.args) > 1 or set(mark.kwargs) - {
        "runs",
        "known_bugs",
        "outage_s",
        *_LIMITS,
    }
    if not isinstance(runs, int) or runs < 1 or has_unknown:
        raise pytest.UsageError(
            f"{item.nodeid}: @pytest.mark.{MARK}(runs=N) takes a positive integer, and optionally "
            f"{', '.join(_LIMITS)}, known_bugs and outage_s"
        )
    return override or runs


def _declares_broker(item: pytest.Item) -> bool:
    """Whether a test is known to use a broker before it runs."""
    is_marked = item.get_closest_marker(MARK) is not None
    return is_marked or BROKER_FIXTURE in getattr(item, "fixturenames", ())


def _scope_of(item: pytest.Item) -> Scope:
    """Return the limits from a test's mark, together with those from the command line."""
    from tidings.errors import InvalidRequest  # noqa: PLC0415 -- see above
    from tidings.trouble.cluster.scope import OUTAGE_S, Scope  # noqa: PLC0415
    from tidings.trouble.kinds import excluded_kinds  # noqa: PLC0415

    mark = item.get_closest_marker(MARK)
    limits = {}
    for name in _LIMITS:
        value = mark.kwargs.get(name, ()) if mark else ()
        values = [value] if isinstance(value, str) else value
        if not isinstance(values, list | tuple | set) or not all(
            isinstance(v, str) for v in values
        ):
            raise pytest.UsageError(f"{item.nodeid}: {name} takes a string or a list of strings")
        limits[name] = (*values, *item.config.getoption(f"kafka_trouble_{name}"))
    try:
        excluded = excluded_kinds(limits["exclude"], limits["only"])
    except InvalidRequest as error:
        raise pytest.UsageError(f"{item.nodeid}: {error}") from error
    known_bugs = mark.kwargs.get("known_bugs", False) if mark else False
    if not isinstance(known_bugs, bool):
        raise pytest.UsageError(f"{item.nodeid}: known_bugs takes True or False")
    is_named = "outage" in limits["only"]
    outage_s = (mark.kwargs if mark else {}).get("outage_s", OUTAGE_S if is_named else 0)
    if isinstance(outage_s, bool) or not isinstance(outage_s, int | float) or not outage_s >= 0:
        raise pytest.UsageError(f"{item.nodeid}: outage_s takes a number of seconds")
    return Scope(
        limits["exempt_clients"],
        limits["exempt_topics"],
        limits["exempt_groups"],
        excluded,
        triggers_known_bugs=known_bugs or item.config.getoption("kafka_trouble_known_bugs"),
        outage_s=outage_s,
    )


def _limit_options(config: pytest.Config) -> list[str]:
    """Return the limits on the command line, which a replay needs too."""
    options = [
        f"--kafka-trouble-{option}={value}"
        for name, (option, _, _) in _LIMITS.items()
        for value in config.getoption(f"kafka_trouble_{name}")
    ]
    return [*options, _KNOWN_BUGS] if config.getoption("kafka_trouble_known_bugs") else options


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Validate the marks. With pytest-xdist, split the runs of each test among the workers."""
    run_counts = [_runs_of(item) for item in items]
    for item, run_count in zip(items, run_counts, strict=True):
        if run_count:
            _scope_of(item)
    worker = getattr(config, "workerinput", None)
    if worker is None or config.getoption("kafka_trouble_seed") is not None:
        return
    shares = []
    for item, run_count in zip(items, run_counts, strict=True):
        # Each share starts with its own baseline run.
        count = min(worker["workercount"], run_count - 1) if _declares_broker(item) else 0
        shares += [_share_of(item, number, count) for number in range(count)] or [item]
    items[:] = shares


def _share_of(item: pytest.Item, number: int, count: int) -> pytest.Item:
    """Return a copy of a test that performs one shard of the test's runs."""
    if count == 1:
        return item
    node_id = f"{item.nodeid}[trouble {number + 1} of {count}]"
    share = copy.copy(item)
    # Reports take the id from either attribute. The name stays, because unittest looks it up.
    ids = {"nodeid": node_id, "id": node_id}
    share.__class__ = type(type(item).__name__, (type(item),), ids)
    share.stash = pytest.Stash()
    share.stash[_SHARE] = item.nodeid, number, count
    if isinstance(share, pytest.Function):
        share._initrequest()  # noqa: SLF001 -- as pytest does before it reruns a test
    return share


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    """Run a test many times, and report it once.

    Each run passes through this hook again, so that other plugins' wrappers, such as a time limit,
    apply to each run.
    """
    runner = item.stash.get(_RUNNER, None)
    if runner is not None:
        runner.run_protocol(nextitem)
        return True
    run_count = _runs_of(item)
    if not run_count:
        return None
    from tidings.trouble.runs.pytest_runner import TroubleRunner  # noqa: PLC0415 -- see above

    node_id, number, count = item.stash.get(_SHARE, (item.nodeid, 0, 1))
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    command = ["pytest", node_id, *_limit_options(item.config)]
    item.stash[_RUNNER] = runner = TroubleRunner(
        item,
        command,
        _scope_of(item),
        declares_broker=_declares_broker(item),
        is_marked=item.get_closest_marker(MARK) is not None,
    )
    plan = _replayed_plan(item.config)
    if plan is None:
        reports = runner.explore(run_count, slice(number, None, count))
    else:
        reports = runner.replay(plan)
    for report in (*reports, *runner.close(nextitem)):
        item.ihook.pytest_runtest_logreport(report=report)
    del item.stash[_RUNNER]
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    return True


def pytest_exception_interact(
    node: pytest.Item | pytest.Collector, call: pytest.CallInfo[Any]
) -> None:
    """Note the exception of a failed run."""
    runner = node.stash.get(_RUNNER, None)
    if runner is not None and call.excinfo is not None:
        runner.note_error(call.excinfo.value)


class _Summary:
    """Sums up the trouble of a session, in the process that controls pytest-xdist's workers."""

    def __init__(self) -> None:
        self._tallies: list[dict[str, int]] = []
        # For each test without a failure, why it has not been tested; empty if it has.
        self._shortfalls: list[str] = []
        self._has_tested_nothing = False

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Note the trouble of a test."""
        if (tally := getattr(report, "kafka_trouble", None)) is not None:
            self._tallies.append(tally)
        if (shortfall := getattr(report, "kafka_trouble_shortfall", None)) is not None:
            self._shortfalls.append(shortfall)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Fail a session that asked for trouble, and passed without meeting any."""
        option = session.config.getoption
        is_dry = option("collectonly", default=False) or option("setuponly", default=False)
        has_passed = session.exitstatus == pytest.ExitCode.OK and session.testscollected
        is_requested = option("kafka_trouble") or option("kafka_trouble_seed") is not None
        if is_requested and has_passed and not is_dry:
            self._has_tested_nothing = all(self._shortfalls)
        if self._has_tested_nothing:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """List the kinds of trouble that occurred."""
        write, tallies = terminalreporter.write_line, self._tallies
        if self._has_tested_nothing:
            reason = next(iter(self._shortfalls), NO_BROKER)
            write(f"FAILED: {NOTHING_TESTED} {reason}", red=True, bold=True)
        elif tallies:
            from tidings.trouble.runs.summary import describe_kinds  # noqa: PLC0415 -- see above

            kinds = sum(map(Counter, tallies), Counter[str]())
            write(f"Kafka trouble that occurred: {describe_kinds(kinds)}")
            if spared := sum(not tally for tally in tallies):
                write(f"{spared} of {len(tallies)} tests met no trouble.")
        if tallies and int(pytest.version_tuple[0]) > PYTEST_MAJOR_MAX:
            write(f"Kafka trouble is tested only up to pytest {PYTEST_MAJOR_MAX}.", yellow=True)

"""Runs without a failure are a pass only if their trouble has met work."""

import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.support.trouble.remedies import shell_words
from tests.support.trouble.table_service import run_trouble, service, shorten_runs
from tests.trouble.runs.test_plugin import TESTS
from tidings.cli import main
from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.planning.plan import Plan, read_plan
from tidings.trouble.runs.passing import Outcome, conclude
from tidings.trouble.runs.search import Run
from tidings.trouble.runs.summary import describe_run
from tidings.trouble.supervision import feeder, phases

LAYOUT = TroubleEvent("aaaa", "more partitions", "")
FAULT = TroubleEvent("bbbb", "deadlock", "", step="a request")
MASKED = FAULT._replace(has_met_work=False)


@pytest.mark.parametrize(
    ("events", "facts", "outcome"),
    [
        ([], {}, Outcome.UNTESTED),
        ([], {"has_doubts": True}, Outcome.UNTESTED),
        ([MASKED], {}, Outcome.UNTESTED),
        ([LAYOUT], {}, Outcome.PASSED),
        ([LAYOUT, MASKED], {"has_planned_faults": True}, Outcome.UNTESTED),
        ([LAYOUT, FAULT], {"has_planned_faults": True}, Outcome.PASSED),
        ([FAULT], {"has_doubts": True}, Outcome.IN_DOUBT),
        ([LAYOUT], {"replayed": read_plan("1:aaaa,bbbb")}, Outcome.UNTESTED),
        ([LAYOUT, MASKED], {"replayed": read_plan("1:aaaa,bbbb")}, Outcome.UNTESTED),
        ([LAYOUT, FAULT], {"replayed": read_plan("1:aaaa,bbbb")}, Outcome.PASSED),
    ],
)
def test_pass_needs_trouble_that_met_work_and_no_doubt(events, facts, outcome) -> None:
    conclusion = conclude(events, **facts)
    assert (conclusion.outcome, bool(conclusion.reason)) == (outcome, outcome is Outcome.UNTESTED)


@pytest.mark.parametrize("plan", [Plan(7), read_plan("7:aaaa,bbbb,cccc")])
def test_printed_repeat_names_exactly_the_events_that_happened(plan: Plan) -> None:
    assert describe_run(Run(plan, True, [LAYOUT, FAULT], None), str).endswith(" 7:aaaa,bbbb")


@pytest.fixture
def short_runs(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    shorten_runs(monkeypatch, tmp_path)
    monkeypatch.setattr(phases, "SETTLE_S", 0)
    monkeypatch.setattr(feeder, "PACE_S", 0)


SEND = "send(order); commit(order)"


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.usefixtures("short_runs")
def test_search_passes_only_with_a_second_run() -> None:
    options = "--only=slow-answer", "--no-strict", "--junit=ci.xml"
    first = run_trouble("--runs=1", *options, step=SEND)
    assert (first.exit_code, "needs --runs 2" in first.output) == (3, True), first.output
    assert "<skipped" in Path("ci.xml").read_text()
    assert run_trouble("--runs=2", *options, step=SEND).exit_code == 0


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.usefixtures("short_runs")
def test_skipped_last_record_is_a_loss_whose_repeat_does_not_pass_a_wrong_fix(monkeypatch) -> None:
    def follow(heading: str, output: str) -> tuple[int, str]:
        line = output.split(f"{heading}\n")[1].splitlines()[0]
        result = CliRunner().invoke(main, shell_words(line)[1:])
        return result.exit_code, result.output

    step = (
        "producer = Producer(common); errors = []; "
        "producer.produce('invoices', order.value(), on_delivery=lambda e, _: errors.append(e)); "
        "producer.flush(); time.sleep(3.5) if any(errors) else commit(order)"
    )
    with monkeypatch.context() as patch:  # Only the runs for the last input are left.
        patch.setattr(
            "tidings.trouble.runs.search.plan_runs", lambda *_, **__: [Plan(1, frozenset())] * 3
        )
        options = "--only=failed-delivery", "--idle-timeout=6", "--no-shrink", "--jobs=1"
        first = run_trouble(*options, "--runs=4", step=step)
    assert (first.exit_code, "lost: " in first.output) == (1, True), first.output
    assert ("unprocessed" in first.output, "needs longer" in first.output) == (False, False)
    service(step.replace("invoices", "bills"))
    status, output = follow("Repeat it with:", first.output)
    assert (status, "did not occur" in output) == (3, True), output
    assert follow("Search anew with:", output)[0] == 1


PYTEST_TESTS = (
    TESTS[: TESTS.index("@pytest.fixture")]
    + """
@pytest.mark.kafka_trouble(runs=1)
def test_marked(fresh_kafka):
    send(fresh_kafka)

def test_plain(fresh_kafka):
    send(fresh_kafka)

def test_idle(fresh_kafka):
    pass
"""
)


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize(
    ("options", "status", "words"),
    [
        ("-kmarked", 1, "at least two runs"),
        ("-kmarked --kafka-trouble-seed=1:0000", 1, "did not occur: 0000"),
        ("-kplain --kafka-trouble-seed=1:0000", 1, "did not occur: 0000"),
        ("-kplain --kafka-trouble=1", 1, "at least two runs"),
        ("--deselect=test_it.py::test_marked --kafka-trouble=2", 0, "1 of 2 tests met no trouble"),
    ],
)
def test_pytest_passes_by_the_same_rule(tmp_path, options: str, status: int, words: str) -> None:
    (tmp_path / "test_it.py").write_text(PYTEST_TESTS)
    command = [sys.executable, "-m", "pytest", "--assert=plain", *options.split()]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (result.returncode, words in result.stdout) == (status, True), result.stdout

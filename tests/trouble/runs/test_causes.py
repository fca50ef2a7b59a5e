"""Tests for grouping failures by cause and for JUnit XML output."""

from pathlib import Path
from xml.etree import ElementTree as ET

from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.planning.plan import Plan
from tidings.trouble.runs.causes import group_by_cause
from tidings.trouble.runs.junit import Case, write_junit
from tidings.trouble.runs.search import Run, Search

SEEDS = {1: ["harmless", "kill"], 2: ["kill"], 3: ["kill", "outage"], 4: ["outage", "harmless"]}


def run(plan: Plan) -> Run[None]:
    events = [TroubleEvent(kind, kind, kind) for kind in SEEDS[plan.seed] if plan.allows(kind)]
    return Run(plan, any(event.kind != "harmless" for event in events), events, None)


def test_two_causes_in_one_run_are_both_reported() -> None:
    causes = group_by_cause([run(Plan(seed)) for seed in SEEDS], run, Search(run, float).shrink)
    assert [(cause.kinds, cause.seeds) for cause in causes] == [
        ({"kill"}, [1, 2, 3]),
        ({"outage"}, [3, 4]),
    ]


def test_junit_file_is_valid_with_control_characters_in_output(tmp_path: Path) -> None:
    path = tmp_path / "new" / "results.xml"
    write_junit(path, [Case("seed 0", 1), Case("seed 1", 2, "<lost>", "\x1b[1m]]>\0\udc80")])
    suite = ET.parse(path).find("testsuite")
    assert (suite.get("tests"), suite.get("failures"), suite.get("time")) == ("2", "1", "3.000")
    (failure,) = suite.iter("failure")
    assert (failure.get("message"), failure.text) == ("<lost>", "\ufffd[1m]]>\ufffd\ufffd")

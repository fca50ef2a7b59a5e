"""Comparing the results of Kafka's tests with the expected failures in expectations.toml."""

import json
import re
from pathlib import Path

import pytest

from tests import ROOT
from tests.programs.kafka_suite.suite_results import KINDS, Expectations, Results, summary_table

NAME = "kafka.server.ATest"

FAILURE = """
[[failures]]
kind = "design"
reason = "No replicas."
tests = ["ATest.listed"]
"""


def load(folder: Path, failures: str = FAILURE) -> Expectations:
    path = folder / "expectations.toml"
    path.write_text(f'classes = ["{NAME}"]\n{failures}')
    return Expectations.load(path)


def results_with(folder: Path, **has_passed: bool) -> Results:
    results = Results(folder / "results")
    lines = [
        json.dumps(
            {
                "method": method,
                "failures": [] if passed else ["name\nmessage\n\tat …"],
                "reaches_broker": method != "offline",
            }
        )
        for method, passed in has_passed.items()
    ]
    results.path(NAME).write_text("".join(f"{line}\n" for line in lines))
    results.mark_complete(NAME)
    return results


@pytest.mark.parametrize(
    ("has_passed", "problems"),
    [
        ({"listed": False, "other": True}, []),
        ({"listed": False, "other": False}, ["FAILED"]),
        ({"listed": True, "other": True}, ["PASSED"]),
        ({"other": True}, ["MISSING"]),
        ({}, ["INCOMPLETE"]),
    ],
)
def test_results_differing_from_expectations_are_reported(tmp_path, has_passed, problems) -> None:
    lines = load(tmp_path).problems(NAME, results_with(tmp_path, **has_passed))
    assert [line.split()[0] for line in lines] == problems


def test_expected_failure_must_match_its_error_text(tmp_path) -> None:
    methods = results_with(tmp_path, listed=False).of(NAME)
    assert load(tmp_path, FAILURE + 'error = "message"').unexpected(NAME, methods) == []
    assert load(tmp_path, FAILURE + 'error = "another"').unexpected(NAME, methods) == ["listed"]


def test_expected_failure_with_may_pass_is_allowed_to_pass(tmp_path) -> None:
    expectations = load(tmp_path, FAILURE + "may_pass = true")
    assert expectations.unexpected(NAME, {"listed": []}) == []


def test_forget_removes_one_result_and_marks_class_incomplete(tmp_path) -> None:
    results = results_with(tmp_path, listed=False, other=False)
    results.forget(NAME, load(tmp_path).unexpected(NAME, results.of(NAME)))
    assert (list(results.of(NAME)), results.is_complete(NAME)) == (["listed"], False)


def test_summary_excludes_tests_without_broker_requests(tmp_path) -> None:
    results = results_with(tmp_path, listed=False, other=True, broken=False, offline=True)
    rows = summary_table([NAME], results, load(tmp_path)).splitlines()
    assert rows[-1] == "| total | 3 | 1 | 1 |  |  |  | 1 |"


@pytest.mark.parametrize(
    "failures", [FAILURE * 2, FAILURE.replace("design", "luck"), FAILURE.replace("ATest", "BTest")]
)
def test_invalid_expectations_are_rejected(tmp_path, failures) -> None:
    with pytest.raises(LookupError):
        load(tmp_path, failures)


def test_differences_page_totals_match_expected_failures() -> None:
    expectations = Expectations.load(ROOT / "tests/programs/kafka_suite/expectations.toml")
    page = (ROOT / "docs" / "reference" / "differences.md").read_text()
    (total,) = re.findall(r"^\| total \|(.*)\|$", page, re.MULTILINE)
    tests, passed, *failed = (int(cell.strip() or 0) for cell in total.split("|"))
    kinds = [
        failure.kind
        for by_method in expectations.failures.values()
        for failure in by_method.values()
    ]
    assert failed == [kinds.count(kind) for kind in KINDS]
    assert f"{passed} of {tests} tests" in page

"""The client compatibility matrix and its page, docs/reference/clients.md."""

import pytest

from tests import ROOT
from tests.programs.clients.matrix_page import page
from tests.programs.clients.run_software import section
from tests.support.clients.matrix import KAFKA_VERSIONS, Results
from tests.support.clients.releases import RELEASES
from tests.support.clients.scenarios import NOT_REPORTED

PASSED = {"observed": {"read": ["v7", "v8", "v9"]}}
MISMATCH = {"observed": {"read": ["v7", "v8"]}}
ERROR = {"error": "timed out"}


def rows(text: str) -> list[list[str]]:
    lines = [line for line in text.splitlines() if line.count("|") == 6]
    return [[cell.strip() for cell in line.strip("|").split("|")] for line in lines[2:]]


@pytest.mark.parametrize(
    ("on_tidings", "on_kafka", "expected"),
    [
        (PASSED, [], ["-", "-", "-"]),
        ({"observed": {"read": ["v7", NOT_REPORTED, "v9"]}}, [], ["-", "-", "-"]),
        ({"unsupported": "no seek"}, [], ["8", "-", "-"]),
        (ERROR, [], ["-", "-", "8"]),
        (MISMATCH, [MISMATCH], ["-", "-", "8"]),
        (MISMATCH, [PASSED, MISMATCH], ["-", "-", "8"]),
        (MISMATCH, [ERROR, ERROR], ["-", "-", "8"]),
        (MISMATCH, [MISMATCH, ERROR], ["-", "8", "-"]),
    ],
)
def test_failure_counts_as_client_bug_only_if_every_kafka_version_fails(
    on_tidings: dict, on_kafka: list[dict], expected: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tests.programs.clients.matrix_page.CLIENT_SCENARIOS", ["offset"])
    controls = {
        version: {"offset": result}
        for version, result in zip(KAFKA_VERSIONS, on_kafka, strict=False)
    }
    text = page({"Java-3.4.1": Results({"offset": on_tidings}, controls)})
    assert rows(text) == [["Java", "3.4.1", *expected]]


def test_page_lists_every_client_release() -> None:
    """To update the page, run: make clients OPTIONS=--resume."""
    text = (ROOT / "docs" / "reference" / "clients.md").read_text()
    listed = [(row[0], version) for row in rows(text) for version in row[1].split(", ")]
    assert listed == [(release.client, release.version) for release in RELEASES.values()]


def test_page_lists_every_framework():
    """To update the page, run: make clients."""
    assert section() in (ROOT / "docs" / "reference" / "clients.md").read_text()

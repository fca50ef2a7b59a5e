"""Each documented guarantee has a name, and at least one test has a marker with that name."""

import re

from tests import ROOT

PAGES = [(ROOT / "docs/explanation" / name).read_text() for name in ("guarantees.md", "designs.md")]

NAME = re.compile(r"<!-- guarantee: ([a-z-]+) -->")
MARKER = re.compile(r'^@pytest\.mark\.guarantee\(name="(.+)"\)', re.MULTILINE)
NUMBERED_RULE = re.compile(r"^\d+\. .*(?:\n +.*)*", re.MULTILINE)


def test_every_numbered_guarantee_has_a_name():
    rules = [rule for page in PAGES for rule in NUMBERED_RULE.findall(page)]
    assert rules
    assert [rule for rule in rules if not NAME.search(rule)] == []


def test_documented_guarantees_are_exactly_those_that_tests_are_marked_with():
    sources = (path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    marked = {name for source in sources for name in MARKER.findall(source)}
    assert sorted(name for page in PAGES for name in NAME.findall(page)) == sorted(marked)

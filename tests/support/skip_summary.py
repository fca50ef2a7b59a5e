"""Summarizes skipped tests by cause, each with its remedy. In CI, an avoidable skip fails."""

import os
import re
import sys
from collections import defaultdict
from collections.abc import Iterable

import pytest

Skip = tuple[str, str]
"""The file of a skipped test, and the reason."""

DEBIAN_INSTALLER = "tests/support/servers/install_from_debian"

REMEDIES = {
    r"^go is not installed": "Install Go 1.27 or newer.",
    r"^micromamba is not installed": "Install micromamba, which fetches servers from conda-forge.",
    r"^systemd is not installed": "Install systemd. It need not run.",
    r"^initdb failed": "Set POSTGRES_BIN to the `bin` folder of a working PostgreSQL.",
    r"… failed|did not finish": "Check the package registry; `pytest -rs` has details.",
    r"is (not )?installed": f"Install it. On Debian: sudo {DEBIAN_INSTALLER}",
    r"\broot\b|^cannot (create|mount)|privileges": "Run as root; a container needs --privileged.",
    r"C extension|not compiled": "Install a C compiler, then run `make clean setup`.",
    r"could not import|make setup": "Run `make setup`.",
    r"^IPv6": "Enable IPv6 on the loopback interface.",
}
"""The first pattern that matches a reason gives its remedy."""

NO_REMEDY = "Nothing to install: this needs another system or server."

EXCUSED_IN_CI = r"^IPv6|^systemd|can gain privileges"
"""The causes that have a remedy, but are usual in a container."""


def _cause(reason: str) -> str:
    return reason.removeprefix("Skipped: ").partition("\n")[0].removesuffix(":")


def _remedy(cause: str) -> str:
    remedies = (remedy for pattern, remedy in REMEDIES.items() if re.search(pattern, cause))
    return next(remedies, NO_REMEDY)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """With CI=true on Linux, fail an extended test that was skipped for a cause with a remedy."""
    report = yield
    is_strict = os.environ.get("CI") == "true" and sys.platform == "linux"
    is_skipped = report.skipped and isinstance(report.longrepr, tuple)
    if is_strict and is_skipped and item.get_closest_marker("extended"):
        cause = _cause(report.longrepr[2])
        if _remedy(cause) != NO_REMEDY and not re.search(EXCUSED_IN_CI, cause):
            report.outcome = "failed"
            report.longrepr = f"With CI=true, this test must run, but {cause}. {_remedy(cause)}"
    return report


def summarize(skips: Iterable[Skip]) -> list[str]:
    """Return a line for each cause, and one remedy below all the causes that share it."""
    groups: dict[str, dict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
    for file, reason in sorted(skips):
        cause = _cause(reason)
        groups[_remedy(cause)][cause].append(file)
    lines = []
    for remedy, causes in groups.items():
        for cause, files in causes.items():
            others = len(set(files)) - 1
            more = f" and {others} more" if others else ""
            lines.append(f"{len(files):5} skipped: {cause} ({files[0]}{more})")
        lines.append(f"      -> {remedy}")
    return lines


def pytest_terminal_summary(terminalreporter, config):
    reports = terminalreporter.stats.get("skipped", [])
    skips = [(report.nodeid.partition("::")[0], report.longrepr[2]) for report in reports]
    if skips and not hasattr(config, "workerinput"):
        terminalreporter.section("skipped tests")
        terminalreporter.line("\n".join(summarize(skips)))

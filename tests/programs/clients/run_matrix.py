"""Runs the matrix of client releases and writes docs/reference/clients.md.

Each release gets a new Tidings broker. Scenarios that fail are then repeated on Apache Kafka. The
exit status is 1 if a scenario fails only on Tidings, or if a release cannot be fetched.

Results are stored per release in build/clients, and the page shows all that are stored. Arguments
such as 'Java-3.*' select releases, and `--resume` selects those without a result.

The matrix needs Java, Maven, Go, Node.js, kcat, and Python 3.8 and 3.11. To add a release, edit
tests/support/clients/releases.py.
"""

import argparse
import fnmatch
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import msgspec

from tests import ROOT
from tests.programs.clients.matrix_page import page
from tests.support.clients import matrix
from tests.support.clients.releases import RELEASES, Release
from tests.support.servers.dependencies import Missing

RESULTS = ROOT / "build" / "clients"
PAGE = ROOT / "docs" / "reference" / "clients.md"

KAFKA_ATTEMPTS = 10
"""Kafka may briefly report a new topic as unknown, so a failure that differs is retried."""


def main() -> None:
    """Run the selected releases."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("patterns", nargs="*", default=["*"], help="releases, such as 'Java-3.*'")
    parser.add_argument("--resume", action="store_true", help="skip releases that have results")
    parser.add_argument("--jobs", type=int, default=2, help="releases to run at the same time")
    options = parser.parse_args()
    names = [name for pattern in options.patterns for name in fnmatch.filter(RELEASES, pattern)]
    if not names:
        parser.error(f"no release matches; choose from {', '.join(RELEASES)}")
    selected = [RELEASES[name] for name in dict.fromkeys(names)]
    pending = [release for release in selected if not (options.resume and _load(release))]
    with ThreadPoolExecutor(options.jobs) as pool:
        list(pool.map(_run_on_tidings, pending))
        for version in matrix.KAFKA_VERSIONS:
            _run_on_kafka(version, selected, pool)
    stored = {name: results for name in RELEASES if (results := _load(RELEASES[name]))}
    PAGE.write_text(page(stored))
    sys.exit(not all(_is_acceptable(release) for release in selected))


def _run_on_tidings(release: Release) -> None:
    _file(release).unlink(missing_ok=True)
    try:
        release.command()
    except Missing as missing:
        sys.stderr.write(f"{release.name}: skipped: {missing}\n")
        return
    with matrix.tidings() as target:
        lines = matrix.run_release(release, target, release.scenarios)
    _store(release, matrix.Results(lines))
    failed = matrix.failures(release, lines)
    details = "".join(f"  {scenario}: {lines[scenario]}\n" for scenario in failed)
    sys.stderr.write(f"{release.name}: {len(failed)} failed\n{details}")


def _run_on_kafka(version: str, releases: Sequence[Release], pool: ThreadPoolExecutor) -> None:
    pending = [
        release
        for release in releases
        if (results := _load(release))
        and matrix.failures(release, results.tidings)
        and version not in results.kafka
    ]
    if pending:
        with matrix.kafka(version) as target:
            list(pool.map(partial(_repeat_failures, version, target), pending))


def _repeat_failures(version: str, target: matrix.Target, release: Release) -> None:
    results = _load(release)
    assert results is not None
    pending = matrix.failures(release, results.tidings)
    lines = {}
    for _ in range(KAFKA_ATTEMPTS):
        lines |= matrix.run_release(release, target, pending)
        failed = matrix.failures(release, lines)
        pending = [
            name for name in failed if not matrix.is_same(lines[name], results.tidings[name])
        ]
    results.kafka[version] = lines
    _store(release, results)
    details = "".join(f"  {scenario}: {line}\n" for scenario, line in lines.items())
    sys.stderr.write(f"{release.name} on Kafka {version}:\n{details}")


def _is_acceptable(release: Release) -> bool:
    results = _load(release)
    return results is not None and all(
        matrix.fails_on_kafka(release, results, scenario)
        for scenario in matrix.failures(release, results.tidings)
    )


def _file(release: Release) -> Path:
    return RESULTS / f"{release.name}.json"


def _load(release: Release) -> matrix.Results | None:
    if not _file(release).exists():
        return None
    return msgspec.json.decode(_file(release).read_bytes(), type=matrix.Results)


def _store(release: Release, results: matrix.Results) -> None:
    RESULTS.mkdir(parents=True, exist_ok=True)
    _file(release).write_bytes(msgspec.json.encode(results))


if __name__ == "__main__":
    main()

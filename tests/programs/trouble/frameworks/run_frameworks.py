"""Runs `tidings trouble` on the services of `catalog`, and updates the README.

This is part of `make trouble`. One search runs at a time, as a user would start it, and ends at its
first failure. Its output, logs and report are in build/trouble/frameworks.
"""

import argparse
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tests.programs.chaos.command import print_line
from tests.programs.trouble.frameworks.builds import class_archive, command_of
from tests.programs.trouble.frameworks.catalog import INPUTS, SERVICES, SOUND, Service
from tests.programs.trouble.series import RESULTS, selected_runs
from tests.programs.trouble.verdicts import Result, Verdict
from tests.support.servers import databases
from tests.support.servers.dependencies import Missing
from tidings.cli.applications.trouble.session import FAILED, INCONCLUSIVE, PASSED

FOLDER = RESULTS / "frameworks"

_RUN_LINE = re.compile(r"^seed \S+, .* s: (.*)", re.MULTILINE)
_REMEDY = re.compile(r"^If that is intended, add: (.*)", re.MULTILINE)


class Search(NamedTuple):
    """The saved result of one search."""

    verdicts: list[str]
    """The verdict of each run, starting with the baseline."""
    seconds: float
    status: int
    remedy: str = ""
    """The options that an inconclusive search has printed."""
    is_settled: bool = False
    """Whether a search with these options has passed."""

    @property
    def has_failed(self) -> bool:
        return self.status == FAILED

    @property
    def verdict(self) -> Verdict:
        if self.status == INCONCLUSIVE:
            return Verdict.SETTLED if self.is_settled else Verdict.INCONCLUSIVE
        return Verdict.FAILED if self.has_failed else Verdict.PASSED


class NoVerdict(Exception):
    """A search crashed, or was interrupted."""


def saved_search(folder: Path) -> Search | None:
    path = folder / "search.json"
    return Search(**json.loads(path.read_text())) if path.exists() else None


def search(folder: Path, inputs: Mapping[str, str], arguments: Sequence[str]) -> Search:
    """Run `tidings trouble` in a new folder, and if it is inconclusive, again with its remedy."""
    result = _search_once(folder, inputs, arguments)
    if result.status == INCONCLUSIVE and result.remedy and folder.name.endswith(SOUND):
        again = _search_once(folder / "again", inputs, [*shlex.split(result.remedy), *arguments])
        result = result._replace(is_settled=again.status == PASSED)
    (folder / "search.json").write_text(json.dumps(result._asdict()))
    return result


def _search_once(folder: Path, inputs: Mapping[str, str], arguments: Sequence[str]) -> Search:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    for file, text in inputs.items():
        (folder / file).write_text(text)
    command = [
        sys.executable,
        "-m",
        "tidings",
        "trouble",
        "--output=runs",
        "--strict",
        "--no-shrink",
        *arguments,
    ]
    started_s = time.perf_counter()
    with (folder / "output.txt").open("w", buffering=1) as output:
        output.write(f"{shlex.join(command)}\n")
        status = subprocess.call(command, cwd=folder, stdout=output, stderr=subprocess.STDOUT)
    path = folder / "runs/search.log"
    log = path.read_text() if status in (PASSED, FAILED, INCONCLUSIVE) and path.exists() else ""
    verdicts = _RUN_LINE.findall(log)
    if not verdicts or (status == FAILED and verdicts[-1] in ("ok", "inconclusive")):
        raise NoVerdict(f"the search ended without a verdict; see {folder / 'output.txt'}")
    return Search(verdicts, time.perf_counter() - started_s, status, "".join(_REMEDY.findall(log)))


def search_variant(service: Service, variant: str, jdbc_url: str, run_count: int) -> Search:
    options = [option.replace("{jdbc_url}", jdbc_url) for option in service.options]
    archive = class_archive(service)
    if archive is not None and not archive.exists():
        training = command_of(service, SOUND, f"-XX:ArchiveClassesAtExit={archive}")
        arguments = ["--runs=1", "--stop-timeout=10m", *options, "--", *training]
        search(FOLDER / "training", INPUTS, arguments)
    command = command_of(service, variant, f"-XX:SharedArchiveFile={archive}")
    arguments = [f"--runs={run_count}", *options, "--", *command]
    return search(FOLDER / f"{service.name}-{variant}", INPUTS, arguments)


def summary(result: Search | None, variant: str) -> str:
    if result is None:
        return "not run"
    count = len(result.verdicts)
    if result.status == INCONCLUSIVE:
        remedy = f"{'passed' if result.is_settled else '**not settled**'} with `{result.remedy}`"
        return f"inconclusive after {count} runs" + f"; {remedy}" * (variant == SOUND)
    if not result.has_failed:
        return f"{'passed' if variant == SOUND else '**missed** in'} {count} run{'s' * (count > 1)}"
    return f"{'**alarm**: ' * (variant == SOUND)}{result.verdicts[-1]} in run {count}"


def table() -> Iterator[str]:
    yield from ("| service | variant | result |", "|---|---|---|")
    for service in SERVICES:
        for variant, text in {SOUND: SOUND, **service.bugs}.items():
            title = service.title if variant == SOUND else ""
            result = saved_search(FOLDER / f"{service.name}-{variant}")
            yield f"| {title} | {text} | {summary(result, variant)} |"


def run_if_selected(
    service: str,
    variant: str,
    folder: Path,
    options: argparse.Namespace,
    start: Callable[[int], Search],
) -> Result | None:
    """Call `start` with the number of runs, unless a finished search in `folder` is resumed."""
    name, is_faulty = f"{service} {variant}", variant != SOUND
    if not (run_count := selected_runs(options, name, is_faulty=is_faulty)):
        return None
    result = saved_search(folder) if options.resume else None
    if result is None or not (result.has_failed or len(result.verdicts) >= run_count):
        try:
            result = start(run_count)
        except (Missing, NoVerdict) as error:
            print_line(f"{name}: {error}")
            return Result(name, is_faulty, Verdict.NOT_RUN)
    print_line(f"{name}: {summary(result, variant)}, {result.seconds:.0f} s")
    return Result(name, is_faulty, result.verdict)


def run(options: argparse.Namespace) -> list[Result]:
    results = []
    with databases.postgres("fsync=off") as server:
        # Debian's /usr/bin/psql is a script, which takes longer to start than the client itself.
        folders = Path(sys.executable).parent, databases.postgres_bin_folder(), os.environ["PATH"]
        host, _, port = server.address.rpartition(":")
        os.environ.update(PGHOST=host, PGPORT=port, PGUSER="tidings", PGDATABASE="postgres")
        os.environ.update(PGSSLMODE="disable", PATH=os.pathsep.join(map(str, folders)))
        jdbc_url = f"jdbc:postgresql://{server.address}/postgres"
        for service, variant in [(s, variant) for s in SERVICES for variant in (SOUND, *s.bugs)]:
            folder = FOLDER / f"{service.name}-{variant}"
            start = partial(search_variant, service, variant, jdbc_url)
            results.append(run_if_selected(service.name, variant, folder, options, start))
    return list(filter(None, results))

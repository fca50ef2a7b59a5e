"""Runs `tidings trouble` on a service as a user would, and saves the verdict.

Each search has a folder with its inputs, output, logs and report. It ends at its first failure.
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
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.programs.chaos.command import print_line
from tests.programs.trouble.selection import selected_runs
from tests.programs.trouble.verdicts import Result, Verdict
from tests.support.servers.dependencies import Missing
from tests.support.trouble.remedies import with_last_values
from tidings.cli.applications.trouble.session import FAILED, INCONCLUSIVE, PASSED

SOUND = "sound"
"""The variant of a service that has no bug."""

_RUN_LINE = re.compile(r"^seed \S+, .* s: (.*)", re.MULTILINE)
_REMEDY = re.compile(r"^[A-Z][a-z ]+, add: (.*)", re.MULTILINE)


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


def _saved_search(folder: Path) -> Search | None:
    path = folder / "search.json"
    return Search(**json.loads(path.read_text())) if path.exists() else None


def search(
    folder: Path,
    inputs: Mapping[str, str],
    arguments: Sequence[str],
    variables: Mapping[str, str] | None = None,
) -> Search:
    """Search in a new folder with the files of `inputs`, and with additional `variables`.

    An inconclusive search of a sound service is repeated with the options that it has printed.
    """
    environment = {**os.environ, **(variables or {})}
    result = _search_once(folder, inputs, arguments, environment)
    if result.status == INCONCLUSIVE and result.remedy and folder.name.endswith(SOUND):
        remedied = [*shlex.split(result.remedy), *arguments]
        again = _search_once(folder / "again", inputs, remedied, environment)
        result = result._replace(is_settled=again.status == PASSED)
    (folder / "search.json").write_text(json.dumps(result._asdict()))
    return result


def _search_once(
    folder: Path,
    inputs: Mapping[str, str],
    arguments: Sequence[str],
    environment: Mapping[str, str],
) -> Search:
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
        "--no-shrink",
        *with_last_values(arguments),
    ]
    started_s = time.perf_counter()
    with (folder / "output.txt").open("w", buffering=1) as output:
        output.write(f"{shlex.join(command)}\n")
        status = subprocess.call(
            command, cwd=folder, env=environment, stdout=output, stderr=subprocess.STDOUT
        )
    path = folder / "runs/search.log"
    log = path.read_text() if status in (PASSED, FAILED, INCONCLUSIVE) and path.exists() else ""
    verdicts = _RUN_LINE.findall(log)
    if not verdicts or (status == FAILED and verdicts[-1] in ("ok", "inconclusive")):
        raise NoVerdict(f"the search ended without a verdict; see {folder / 'output.txt'}")
    doubts = log.split("Only you can judge this:")[1:]  # The last summary has all options.
    remedy = " ".join(_REMEDY.findall("".join(doubts[-1:])))
    return Search(verdicts, time.perf_counter() - started_s, status, remedy)


def _summary(result: Search) -> str:
    count = len(result.verdicts)
    if result.has_failed:
        return f"{result.verdicts[-1]} in run {count}"
    return f"{result.verdict} after {count} runs" + f" ({result.remedy})" * bool(result.remedy)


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
    result = _saved_search(folder) if options.resume else None
    if result is None or not (result.has_failed or len(result.verdicts) >= run_count):
        try:
            result = start(run_count)
        except (Missing, NoVerdict) as error:
            print_line(f"{name}: {error}")
            return Result(name, is_faulty, Verdict.NOT_RUN)
    print_line(f"{name}: {_summary(result)}, {result.seconds:.0f} s")
    return Result(name, is_faulty, result.verdict)

"""Runs `tidings trouble` on the services of `catalog`, and updates trouble-results.md.

This is part of `make trouble`. One search runs at a time, as a user would start it, and ends at its
first failure. Its output, logs and report are in build/trouble/frameworks. The exit status is 1
after a false alarm.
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
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.programs.trouble.frameworks.builds import class_archive, command_of
from tests.programs.trouble.frameworks.catalog import INPUTS, SERVICES, SOUND, Service
from tests.programs.trouble.series import RESULTS, write_section
from tests.support.servers import databases

FOLDER = RESULTS / "frameworks"

_RUN_LINE = re.compile(r"seed \S+, .* s: (?P<verdict>.*)")
_SHRINKING = "Repeating the failure with fewer events"


class Search(NamedTuple):
    """The saved result of one search."""

    verdicts: list[str]
    """The verdict of each run, starting with the baseline."""
    seconds: float

    @property
    def has_failed(self) -> bool:
        return self.verdicts[-1] != "passed"


def saved_search(folder: Path) -> Search | None:
    path = folder / "search.json"
    return Search(**json.loads(path.read_text())) if path.exists() else None


def search(folder: Path, inputs: Mapping[str, str], arguments: Sequence[str]) -> Search:
    """Run `tidings trouble` in a new folder, until it ends or starts to shrink a failure."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    for file, text in inputs.items():
        (folder / file).write_text(text)
    command = ["tidings", "trouble", "--output=runs", *arguments]
    verdicts, started_s = [], time.perf_counter()
    with (
        (folder / "output.txt").open("w", buffering=1) as output,
        subprocess.Popen(
            command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as process,
    ):
        output.write(f"{shlex.join(command)}\n")
        for line in process.stdout:
            output.write(line)
            if line.startswith(_SHRINKING):
                process.terminate()
                break
            if run := _RUN_LINE.match(line):
                verdicts.append(run["verdict"])
    if process.returncode and set(verdicts) <= {"passed"}:
        sys.exit(f"The search ended without a verdict; see {folder / 'output.txt'}")
    result = Search(verdicts, time.perf_counter() - started_s)
    (folder / "search.json").write_text(json.dumps(result._asdict()))
    return result


def search_variant(service: Service, variant: str, run_count: int, jdbc_url: str) -> Search:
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


def parse_options(description: str | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--runs", type=int, default=20, help="runs of each sound variant")
    parser.add_argument("--mistake-runs", type=int, default=20, help="maximum for a faulty one")
    parser.add_argument("--jobs", type=int, default=2, help="parallel searches in the short form")
    parser.add_argument("--only", default="", help="a regular expression, such as 'spring.* sound'")
    parser.add_argument("--resume", action="store_true", help="skip finished searches")
    return parser.parse_args()


def main() -> int:
    options, has_alarm = parse_options(__doc__), False
    with databases.postgres("fsync=off") as server:
        # Debian's /usr/bin/psql is a script, which takes longer to start than the client itself.
        folders = Path(sys.executable).parent, databases.postgres_bin_folder(), os.environ["PATH"]
        host, _, port = server.address.rpartition(":")
        os.environ.update(PGHOST=host, PGPORT=port, PGUSER="tidings", PGDATABASE="postgres")
        os.environ.update(PGSSLMODE="disable", PATH=os.pathsep.join(map(str, folders)))
        jdbc_url = f"jdbc:postgresql://{server.address}/postgres"
        for service, variant in [(s, variant) for s in SERVICES for variant in (SOUND, *s.bugs)]:
            run_count = options.runs if variant == SOUND else options.mistake_runs
            if not run_count or not re.search(options.only, f"{service.name} {variant}"):
                continue
            result = saved_search(FOLDER / f"{service.name}-{variant}") if options.resume else None
            if result is None or not (result.has_failed or len(result.verdicts) >= run_count):
                result = search_variant(service, variant, run_count, jdbc_url)
            has_alarm |= variant == SOUND and result.has_failed
            line = f"{service.name} {variant}: {summary(result, variant)}, {result.seconds:.0f} s"
            print(line, flush=True)  # noqa: T201
    write_section("frameworks", list(table()))
    return has_alarm


if __name__ == "__main__":
    sys.exit(main())

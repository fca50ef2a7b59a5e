"""Runs the collections of known bugs, judges them, and updates their README: `make trouble`.

The exit status is 1 if a selected program did not run, or lacks the verdict in verdicts.py.
"""

import argparse
import os
import sys
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from tests.programs.chaos.command import print_line
from tests.programs.trouble import run_spring_example
from tests.programs.trouble.applications import run_collection
from tests.programs.trouble.bugs import run_bugs
from tests.programs.trouble.first_verdicts import run_first_verdicts
from tests.programs.trouble.frameworks import run_frameworks
from tests.programs.trouble.services import run_services
from tests.programs.trouble.short_form import run_short_form
from tests.programs.trouble.verdicts import Result, is_expected

PAGE = Path(__file__).with_name("README.md")


class Collection(NamedTuple):
    """Programs that run in the same way, and their defaults for `--runs` and `--jobs`."""

    run: Callable[[argparse.Namespace], list[Result]]
    """Returns a result for each selected program, even if that could not run."""
    section: Callable[[], Iterable[str]] | None
    """Returns the lines for the README."""
    runs: int = 20
    jobs: int = 2


COLLECTIONS = {
    "first-verdicts": Collection(run_first_verdicts.run, run_first_verdicts.table),
    "services": Collection(run_services.run, run_services.table, runs=100, jobs=4),
    "applications": Collection(run_collection.run, run_collection.tables, runs=200, jobs=4),
    "bugs": Collection(run_bugs.run, run_bugs.tables, runs=200, jobs=4),
    "frameworks": Collection(run_frameworks.run, run_frameworks.table),
    "short-form": Collection(run_short_form.run, run_short_form.table),
    "spring-example": Collection(run_spring_example.run, None, runs=3),
}


def main(arguments: Sequence[str]) -> int:
    """Return the exit status."""
    options = _parse(arguments)
    count, problems = 0, []
    for name in options.collections:
        collection = COLLECTIONS[name]
        defaults = {"runs": collection.runs, "jobs": collection.jobs}
        # A collection puts the addresses of its servers into the environment.
        with mock.patch.dict(os.environ):
            results = collection.run(argparse.Namespace(**defaults | vars(options)))
        if results and collection.section and not (options.keep_page or run_services.START_DELAY_S):
            _write_section(name, collection.section())
        count += len(results)
        problems += [
            f"{name}: {result.name}: {result.verdict}"
            for result in results
            if not is_expected(name, result)
        ]
    for problem in problems:
        print_line(f"UNEXPECTED {problem}")
    print_line(f"{count - len(problems)} of {count} selected programs got their expected verdict.")
    return 1 if problems or not count else 0


def _write_section(name: str, lines: Iterable[str]) -> None:
    begin, end = f"<!-- {name} -->\n", f"<!-- end of {name} -->\n"
    before, rest = PAGE.read_text().split(begin)
    _, after = rest.split(end)
    PAGE.write_text("\n".join([before + begin, *lines, "", end + after]))


def _parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    by_collection = {"type": int, "default": argparse.SUPPRESS}
    parser.add_argument("--collections", nargs="+", choices=COLLECTIONS, default=list(COLLECTIONS))
    parser.add_argument("--runs", **by_collection, help="runs of each sound program")
    parser.add_argument("--mistake-runs", type=int, default=20, help="maximum for a faulty one")
    parser.add_argument("--jobs", **by_collection, help="number of parallel searches")
    parser.add_argument("--only", default="", help="a regular expression, such as 'null.*faulty'")
    parser.add_argument("--resume", action="store_true", help="skip finished runs")
    parser.add_argument("--keep-page", action="store_true", help="do not update the README")
    return parser.parse_args(arguments)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

"""Runs the collections of known bugs, and judges their verdicts: `make trouble`.

The exit status is 1 if a selected program did not run, or lacks the verdict in verdicts.py. Logs
and histories are saved in build/trouble.
"""

import argparse
import os
import sys
from collections import Counter
from collections.abc import Callable, Sequence
from typing import NamedTuple
from unittest import mock

from tests.programs.chaos.command import print_line
from tests.programs.trouble import run_spring_example
from tests.programs.trouble.applications import run_collection
from tests.programs.trouble.bugs import run_bugs
from tests.programs.trouble.first_verdicts import run_first_verdicts
from tests.programs.trouble.frameworks import run_frameworks
from tests.programs.trouble.learned import run_learned
from tests.programs.trouble.selection import Part, read_part
from tests.programs.trouble.services import run_services
from tests.programs.trouble.verdicts import Result, Verdict, is_expected


class Collection(NamedTuple):
    """Programs that run in the same way, and their defaults for `--runs` and `--jobs`."""

    run: Callable[[argparse.Namespace], list[Result]]
    """Returns a result for each selected program, even if that could not run."""
    runs: int = 20
    jobs: int = 2


COLLECTIONS = {
    "first-verdicts": Collection(run_first_verdicts.run),
    "services": Collection(run_services.run, runs=50, jobs=4),
    "applications": Collection(run_collection.run, runs=200, jobs=4),
    "bugs": Collection(run_bugs.run, runs=50, jobs=4),
    "frameworks": Collection(run_frameworks.run),
    "learned": Collection(run_learned.run),
    "spring-example": Collection(run_spring_example.run, runs=3),
}


def main(arguments: Sequence[str]) -> int:
    """Return the exit status."""
    options = _parse(arguments)
    count, totals, problems = 0, [], []
    for name in options.collections:
        collection = COLLECTIONS[name]
        defaults = {"runs": collection.runs, "jobs": collection.jobs}
        # A collection puts the addresses of its servers into the environment.
        with mock.patch.dict(os.environ):
            results = collection.run(argparse.Namespace(**defaults | vars(options)))
        count += len(results)
        totals.append(f"{name}: {totals_of(results)}")
        problems += [
            f"UNEXPECTED {name}: {result.name}: {result.verdict}"
            for result in results
            if not is_expected(name, result)
        ]
    for line in (*totals, *problems):
        print_line(line)
    print_line(f"{count - len(problems)} of {count} selected programs got their expected verdict.")
    return 1 if problems or not count else 0


def totals_of(results: Sequence[Result]) -> str:
    """Return how many bugs of a collection were found, and how many sound variants passed."""
    faulty = Counter(result.verdict for result in results if result.is_faulty)
    sound = Counter(result.verdict for result in results if not result.is_faulty)
    return (
        f"{faulty[Verdict.FAILED]} of {faulty.total()} bugs found, "
        f"{sound[Verdict.PASSED]} of {sound.total()} sound variants passed"
    )


def _parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    by_collection = {"type": int, "default": argparse.SUPPRESS}
    parser.add_argument("--collections", nargs="+", choices=COLLECTIONS, default=list(COLLECTIONS))
    parser.add_argument("--runs", **by_collection, help="runs of each sound program")
    parser.add_argument("--mistake-runs", type=int, default=20, help="maximum for a faulty one")
    parser.add_argument("--jobs", **by_collection, help="number of parallel searches")
    parser.add_argument("--only", default="", help="a regular expression, such as 'null.*faulty'")
    parser.add_argument("--part", type=read_part, default=Part(), help="a sample, such as 2/6")
    parser.add_argument("--resume", action="store_true", help="skip finished runs")
    return parser.parse_args(arguments)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

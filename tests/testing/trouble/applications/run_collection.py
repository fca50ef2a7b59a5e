"""Runs the common mistakes and writes their tables into docs/trouble-results.md: `make trouble`.

The tables have the latest result of each application, so applications can be run separately.
"""

import argparse
import json
import logging
import sys
import time
from collections.abc import Iterable
from concurrent.futures import ProcessPoolExecutor, as_completed
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[4]
HERE = Path(__file__).parent
sys.path[:0] = [str(HERE), str(ROOT / "tests" / "servers")]

import collection  # noqa: E402 -- found by the path above
import trying  # noqa: E402
from fetched import Missing  # noqa: E402
from trying import Application  # noqa: E402

import tidings.testing  # noqa: E402
from tidings.testing.trouble.history import save_events  # noqa: E402
from tidings.testing.trouble.plan import Plan  # noqa: E402
from tidings.testing.trouble.seeds import choose_seeds  # noqa: E402

PAGE = ROOT / "docs" / "trouble-results.md"
BEGIN, END = "<!-- collection -->\n", "<!-- end of collection -->\n"


class Tried(NamedTuple):
    """The result of running an application."""

    place: int
    """Its place in the collection."""
    runs: int
    seconds: float
    kinds: str = ""
    """How its promise was broken; nothing if it was kept in all runs."""
    problem: str = ""


def try_out(place: int, runs_if_right: int, runs_if_wrong: int, failures: Path) -> Tried:
    """Run an application until its promise is broken, or so often."""
    logging.disable(logging.WARNING)
    application = collection.ALL[place]
    runs = runs_if_wrong if application.mistake else runs_if_right
    timeout_s = trying.PATIENCE_S if application.mistake else trying.REJOIN_TIMEOUT_S
    begun_s = time.perf_counter()
    with tidings.testing.broker() as kafka:
        seeds = [0]
        for number, seed in enumerate(seeds, 1):
            try:
                verdict = trying.run(kafka, application, Plan(seed), timeout_s)
            except Missing as missing:
                return Tried(place, 0, 0.0, problem=str(missing))
            if not verdict.is_kept:
                name = f"{application.client}-{application.name}-{seed}.jsonl"
                save_events(failures / name, kafka.history())
                kinds = ", ".join(kind.value for kind in verdict.counts)
                return Tried(place, number, time.perf_counter() - begun_s, kinds)
            if not seed:
                seeds += choose_seeds(kafka.opportunities(), runs - 1)
    return Tried(place, runs, time.perf_counter() - begun_s)


def name_of(application: Application) -> str:
    """Return the name of an application in the docs."""
    return f"{application.language}, {application.client}: `{application.name}`"


def table(all_tried: Iterable[Tried]) -> str:
    """Return the rows for the docs."""
    right = ["| correct application | promise | runs |", "|---|---|---|"]
    wrong = ["| mistake | application | broken | in run |", "|---|---|---|---|"]
    for tried in sorted(all_tried):
        application = collection.ALL[tried.place]
        name = name_of(application)
        if not application.mistake:
            right.append(f"| {name} | {tried.kinds or tried.problem or 'kept'} | {tried.runs} |")
            continue
        found = (tried.kinds or tried.problem or "not found", str(tried.runs))
        wrong.append(f"| {application.mistake} | {name} | {' | '.join(found)} |")
    return "\n".join([*wrong, "", *right]) + "\n"


def main() -> int:
    """Run the collection; the exit status is 1 after a miss or a false alarm."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=200, help="of correct applications")
    parser.add_argument("--mistake-runs", type=int, default=20, help="at most, of the others")
    parser.add_argument("--jobs", type=int, default=2, help="how many run side by side")
    parser.add_argument("--only", default="", help="a part of their names")
    parser.add_argument("--failures", type=Path, default=ROOT / "build" / "trouble")
    arguments = parser.parse_args()
    arguments.failures.mkdir(parents=True, exist_ok=True)
    places = [place for place, each in enumerate(collection.ALL) if arguments.only in name_of(each)]
    results = arguments.failures / "results.json"
    known = json.loads(results.read_text()) if results.exists() else []
    newest = {name: Tried(*tried) for name, tried in known}
    with ProcessPoolExecutor(arguments.jobs, max_tasks_per_child=1) as pool:
        limits = arguments.runs, arguments.mistake_runs, arguments.failures
        running = [pool.submit(try_out, place, *limits) for place in places]
        for done in as_completed(running):
            tried = done.result()
            name = name_of(collection.ALL[tried.place])
            newest[name] = tried
            outcome = tried.kinds or tried.problem or "kept"
            sys.stdout.write(f"{name}: {outcome}, {tried.runs} runs, {tried.seconds:.0f} s\n")
            sys.stdout.flush()
            results.write_text(json.dumps(list(newest.items())))
    not_run = Tried(0, 0, 0.0, problem="not run")
    all_tried = [
        newest.get(name_of(application), not_run)._replace(place=place)
        for place, application in enumerate(collection.ALL)
    ]
    before, _, rest = PAGE.read_text().partition(BEGIN)
    _, _, after = rest.partition(END)
    PAGE.write_text(f"{before}{BEGIN}\n{table(all_tried)}\n{END}{after}")
    wrong = [
        tried
        for tried in all_tried
        if tried.place in places and bool(tried.kinds) != bool(collection.ALL[tried.place].mistake)
    ]
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())

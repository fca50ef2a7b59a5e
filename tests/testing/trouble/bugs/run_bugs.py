"""Runs the historical bugs and writes their tables into docs/trouble-results.md: `make trouble`.

Results are saved after each run, so that parts of the collection can be run separately.
"""

import argparse
import json
import logging
import re
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).parent
ROOT = HERE.parents[3]
sys.path[:0] = [str(HERE), str(ROOT / "tests" / "servers")]

from catalog import BUGS, CURRENT, Trial  # noqa: E402 -- found through the path above
from fetched import Missing  # noqa: E402
from releases import Release  # noqa: E402

from tidings.testing import broker  # noqa: E402
from tidings.testing.trouble.commands import CommandRunner, Task  # noqa: E402
from tidings.testing.trouble.history import save_events  # noqa: E402
from tidings.testing.trouble.input_writer import Input  # noqa: E402
from tidings.testing.trouble.kinds import excluded_kinds  # noqa: E402
from tidings.testing.trouble.plan import BASELINE  # noqa: E402
from tidings.testing.trouble.promises import promise  # noqa: E402
from tidings.testing.trouble.scope import Scope  # noqa: E402
from tidings.testing.trouble.search import plans_after  # noqa: E402

PAGE = ROOT / "docs" / "trouble-results.md"
RESULTS = ROOT / "build" / "trouble" / "bugs"

ORDERS = [(b"customer %d" % (number % 5), b'{"order_id": %d}' % number) for number in range(24)]

TIME_LIMIT_S = 180.0
IDLE_TIMEOUT_S = 25.0
"""Longer than the backoffs of these applications, and shorter than the default, to save time."""


def folder_of(release: Release, trial: Trial) -> Path:
    settings = [value for value in trial if isinstance(value, tuple)]
    words = [release.package.rpartition("/")[2], release.version, *sum(settings, ())]
    return RESULTS / "-".join([*words, *["known bugs"] * trial.known_bugs]).replace(" ", "-")


def run_trial(release: Release, trial: Trial, run_count: int) -> None:
    """Run an application until it fails, at most `run_count` times, and save the result."""
    folder = folder_of(release, trial)
    folder.mkdir(parents=True, exist_ok=True)
    try:
        command = [*release.command(), *trial.arguments]
    except Missing as error:
        sys.stdout.write(f"{folder.name}: {error}\n")
        return
    excluded = excluded_kinds(trial.exclude, trial.only)
    task = Task(
        command,
        TIME_LIMIT_S,
        folder,
        promise=promise("orders", "invoices", "order_id", once=trial.once, ordered=trial.ordered),
        input=Input("orders", ORDERS, trial.partitions),
        scope=Scope(excluded_kinds=excluded, triggers_known_bugs=trial.known_bugs),
        idle_timeout_s=IDLE_TIMEOUT_S,
        may_restart=not trial.no_restart,
        topics={"invoices": trial.partitions},
    )
    with broker() as kafka:
        runner = CommandRunner(task, kafka)
        run = runner.run(BASELINE)
        plans = plans_after(run, run_count - 1)
        for number in range(1, run_count + 1):
            result = run.details
            breaches = ", ".join(breach.value for breach in result.verdict.counts)
            failure = breaches if result.failure == "broke its promise" else result.failure
            summary = {"runs": number, "failure": failure, "seed": run.plan.seed}
            summary["events"] = [f"{event.name} {event.words}" for event in run.events]
            (folder / "result.json").write_text(json.dumps(summary, indent=1))
            if failure:
                save_events(folder / "history.jsonl", result.history)
            if failure or number > len(plans):
                break
            run = runner.run(plans[number - 1])
    sys.stdout.write(f"{folder.name}: {failure or 'passed'} (run {number}, seed {run.plan})\n")
    sys.stdout.flush()


def result_of(release: Release, trial: Trial) -> dict | None:
    path = folder_of(release, trial) / "result.json"
    return json.loads(path.read_text()) if path.exists() else None


def cell(release: Release | None, trial: Trial, *, is_buggy: bool = False) -> str:
    if release is None:
        return "no fix yet"
    result = result_of(release, trial)
    if result is None:
        outcome = "not run"
    elif result["failure"]:
        outcome = f"{'' if is_buggy else '**alarm**: '}{result['failure']} in run {result['runs']}"
    else:
        outcome = f"{'**missed** in' if is_buggy else 'passed'} {result['runs']} runs"
    return f"{release.version}: {outcome}"


def options_of(trial: Trial) -> str:
    flags = {"once": trial.once, "any-order": not trial.ordered, "known-bugs": trial.known_bugs}
    flags["no-restart"] = trial.no_restart
    options = [f"`--{name}`" for name, is_set in flags.items() if is_set]
    for name, kinds in (("only", trial.only), ("without", trial.exclude)):
        options += [f"{name} {', '.join(kinds)}"] if kinds else []
    return "; ".join(options)


def tables() -> Iterator[str]:
    yield from ("| bug | buggy release | fixed release | options |", "|---|---|---|---|")
    for bug in BUGS:
        results = cell(bug.buggy, bug.trial, is_buggy=True), cell(bug.fixed, bug.trial)
        title = f"[{bug.name}]({bug.url}): {bug.summary}"
        yield f"| {title} | {' | '.join(results)} | {options_of(bug.trial)} |"
    yield from ("", "| recent release | result | options |", "|---|---|---|")
    for release, trial in CURRENT:
        name = release.package.rpartition("/")[2]
        yield f"| {name} | {cell(release, trial)} | {options_of(trial)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=200, help="of fixed and recent releases")
    parser.add_argument("--mistake-runs", type=int, default=20, help="at most, of buggy releases")
    parser.add_argument("--jobs", type=int, default=2, help="applications that run at once")
    parser.add_argument("--only", default="", help="a regular expression, such as 'sarama-1.31'")
    arguments = parser.parse_args()
    logging.disable(logging.WARNING)
    trials = {(bug.buggy, bug.trial): arguments.mistake_runs for bug in BUGS}
    correct = [*((bug.fixed, bug.trial) for bug in BUGS if bug.fixed), *CURRENT]
    trials |= dict.fromkeys(correct, arguments.runs)
    with ThreadPoolExecutor(arguments.jobs) as pool:
        futures = [
            pool.submit(run_trial, *key, run_count)
            for key, run_count in trials.items()
            if run_count and re.search(arguments.only, folder_of(*key).name)
        ]
    for future in futures:
        future.result()
    before, begin, rest = PAGE.read_text().partition("<!-- bugs -->\n")
    _, end, after = rest.partition("<!-- end of bugs -->\n")
    PAGE.write_text("\n".join([before + begin, *tables(), "", end + after]))


if __name__ == "__main__":
    main()

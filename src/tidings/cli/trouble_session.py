"""Drives the runs of `tidings trouble`, and prints their results."""

import os
import shlex
import time
from collections.abc import Callable, Sequence

from tidings.cli.output import counted, say, say_text
from tidings.testing.trouble.commands import VARIABLES, End, Result, Task
from tidings.testing.trouble.history import What
from tidings.testing.trouble.plan import BASELINE, Plan
from tidings.testing.trouble.promises.judge import topics_with
from tidings.testing.trouble.report import write_report
from tidings.testing.trouble.search import Run, Search, plans_after
from tidings.testing.trouble.summary import describe_finding, describe_kinds

PASSED = 0
FAILED = 1

LOG_LINES_MAX = 20
LOG_BYTES_MAX = 16 * 1024
"""How much of the end of a failed run's output is printed."""

_NO_CLIENT = (
    f"No client has connected to the broker. Its address is in {VARIABLES[0]} and other variables: "
    "add one with --variable, or use --port for a fixed address."
)
_NO_TROUBLE = (
    "No trouble could happen: no non-exempt client produced, consumed or joined a group, or all "
    "applicable kinds are excluded."
)


class Session:
    """One invocation of the command. Its public methods return the exit status."""

    def __init__(
        self, task: Task, run: Callable[[Plan], Run[Result]], options: Sequence[str]
    ) -> None:
        """`options` are the command-line options that a replay needs besides the seed."""
        self._task = task
        self._run_quietly = run
        self._options = options
        self._search = Search(self._run, time.perf_counter)
        self._has_warned_of_kill = False
        self._logs_with_exits: list[str] = []

    def explore(self, run_count: int) -> int:
        """Run a baseline, then seeds chosen from its results, stopping at the first failure."""
        baseline = self._run(BASELINE)
        if baseline.has_failed or self._is_untested(baseline):
            return self._report_failure(baseline)
        plans = plans_after(baseline, run_count - 1)
        failure = self._search.first_failure(plans)
        if failure is not None:
            return self._report_failure(failure)
        if run_count > 1 and not self._search.kinds:
            say(f"Nothing was tested. {_NO_TROUBLE}")
            return FAILED
        return self._report_success(baseline, 1 + len(plans))

    def replay(self, plan: Plan) -> int:
        """Run one plan."""
        run = self._run(plan)
        self._search.kinds.update(event.kind for event in run.events)
        if run.has_failed or self._is_untested(run):
            return self._report_failure(run)
        return self._report_success(run, 1)

    def _run(self, plan: Plan) -> Run[Result]:
        run = self._run_quietly(plan)
        result = run.details
        facts = [
            f"seed {plan.seed}",
            counted(len(run.events), "event") if run.events else "no trouble",
            *([f"restarted after {counted(result.exits, 'exit')}"] if result.exits else []),
            f"{result.seconds:.1f} s",
        ]
        outcome = result.failure or ("tested nothing" if self._is_untested(run) else "passed")
        say(f"{', '.join(facts)}: {outcome}")
        if result.exits:
            self._logs_with_exits.append(result.output.name)
        if result.was_killed and not self._has_warned_of_kill:
            self._has_warned_of_kill = True
            timeout = f"{self._task.stop_timeout_s:g} s"
            say(f"The command was killed {timeout} after SIGTERM: see --stop-timeout.", err=True)
        return run

    @staticmethod
    def _is_untested(run: Run[Result]) -> bool:
        verdict = run.details.verdict
        return not run.details.had_clients or (verdict is not None and not verdict.inputs)

    def _report_success(self, run: Run[Result], run_count: int) -> int:
        verdict = run.details.verdict
        for note in verdict.notes if verdict else ():
            is_fixable = note.startswith("order") and self._task.input is not None
            say(f"Not judged: {note}." + (" Add --input-key or --any-order." if is_fixable else ""))
        if self._logs_with_exits:
            say(
                f"The application exited and was restarted in "
                f"{counted(len(self._logs_with_exits), 'run')}, first in "
                f"{self._logs_with_exits[0]}. Use --no-restart to treat that as a failure."
            )
        say(f"Trouble that occurred: {describe_kinds(self._search.kinds)}.")
        say(f"{counted(run_count, 'run')} passed. Their output is in {self._task.folder}.")
        return PASSED

    def _report_failure(self, run: Run[Result]) -> int:
        if not run.has_failed:
            summary = "Nothing was tested."
        elif not run.plan.seed:
            summary = "It fails without trouble."
        else:
            say("Repeating the failure with fewer events, to find a minimal set.")
            finding = self._search.shrink(run)
            run = finding.smallest
            verdicts = [run.details.verdict] if run.details.verdict else []
            summary = describe_finding(finding, self._replay_command, verdicts)
        result = run.details
        _print_log_tail(result)
        if result.verdict is not None and result.verdict.inputs:
            say_text(str(result.verdict))
        say_text("\n".join(filter(None, (summary, self._hint(result)))))
        if result.verdict is not None and run.has_failed:
            page = self._task.folder / "report.html"
            if "Repeat it with" not in summary:
                summary += f"\nRepeat it with:\n  {self._replay_command(run.plan)}"
            outcome = f"The application {result.failure}.\n"
            write_report(page, result.history, [result.verdict], outcome + summary)
            say(f"What happened: {page}")
        return FAILED

    def _hint(self, result: Result) -> str:
        """Return advice for fixing a command line that tests nothing, or an empty string."""
        if not result.had_clients:
            return _NO_CLIENT
        if result.verdict is not None and not result.verdict.inputs:
            topics = ", ".join(topics_with(What.PRODUCED, result.history))
            return f"The source {result.verdict.source} has no committed records. " + (
                f"Clients wrote to {topics}: check --source." if topics else "Add --input."
            )
        if result.end is End.TIME_LIMIT and self._task.promise is None:
            return (
                "A command that never exits needs --source and --sink, so that it can be stopped "
                "when it has nothing left to do."
            )
        return ""

    def _replay_command(self, plan: Plan) -> str:
        arguments = [f"--seed={plan}", *self._options, "--", *self._task.command]
        return shlex.join(["tidings", "trouble", *arguments])


def _print_log_tail(result: Result) -> None:
    with result.output.open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - LOG_BYTES_MAX))
        lines = file.read().decode(errors="replace").splitlines()
    if lines:
        say(f"The end of {result.output}:")
        say_text("\n".join(f"  {line}" for line in lines[-LOG_LINES_MAX:]))

"""Drives the runs of `tidings trouble`, and prints their results."""

import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from itertools import chain
from pathlib import Path

from tidings.cli.applications.trouble.coverage import describe_coverage
from tidings.cli.applications.trouble.diagnosis import (
    diagnose_baseline,
    diagnose_files,
    diagnose_trouble,
)
from tidings.cli.applications.trouble.doubts import DoubtPrinter
from tidings.cli.applications.trouble.learned import describe_learned
from tidings.cli.applications.trouble.transcript import Forecast, Transcript
from tidings.errors import TidingsError
from tidings.inputs.quantities import counted
from tidings.trouble.environment import BROKER_VARIABLES
from tidings.trouble.history.events import What, has_client
from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.kinds.produce import FailedDelivery
from tidings.trouble.passwords import shell_line
from tidings.trouble.planning.error_paths import ErrorPaths
from tidings.trouble.planning.last_input import last_input_plans
from tidings.trouble.planning.pairs import pairs_of
from tidings.trouble.planning.plan import BASELINE, Plan
from tidings.trouble.planning.retries import RETRIES_MAX, Retries, retry_budget
from tidings.trouble.promises.judge import topics_with
from tidings.trouble.promises.losses import SHARED_ROWS
from tidings.trouble.promises.names import is_internal
from tidings.trouble.promises.order import UNSORTED_LISTING
from tidings.trouble.promises.uncommitted import NEVER_COMMITTED
from tidings.trouble.report import write_report
from tidings.trouble.runs.causes import Cause, group_by_cause
from tidings.trouble.runs.junit import Case, write_junit
from tidings.trouble.runs.passing import Outcome, conclude
from tidings.trouble.runs.search import (
    Finding,
    Run,
    finding_by_suspect,
    plans_after,
    shrink_with_short_waits,
)
from tidings.trouble.runs.summary import describe_finding, describe_kinds, describe_run
from tidings.trouble.supervision.commands import CommandRunner
from tidings.trouble.supervision.learning.second_opinion import second_opinion
from tidings.trouble.supervision.result import TESTED_NOTHING, End, Result, amended
from tidings.trouble.supervision.services import SetUpFailed
from tidings.trouble.supervision.task import Task

PASSED = 0
FAILED = 1
INCONCLUSIVE = 3

KEPT_RUNS_MAX = 200
"""The most runs whose histories are kept for a second opinion."""

REPORT_LOG_LINES = 200
"""How much of the application's output a report has."""

_TIMEOUTS = (End.IDLE, End.STALLED, End.NOT_RESTARTED)

_NO_CLIENT = (
    f"No client has connected to the broker. Its address is in {BROKER_VARIABLES[0]} and other "
    "variables: add one with --variable NAME{}."
)
_SLOW = "If it is only slow, raise --time-limit."
_NO_TROUBLE = (
    "Nothing was tested. No trouble could happen: no non-exempt client produced, consumed or "
    "joined a group, or all applicable kinds are excluded."
)
_ONE_RUN = "The first run has no trouble, so a search needs --runs 2 or more."
_MORE_RUNS = "Raise --runs, or allow more kinds of trouble."
_POSITIONED = (
    "The application starts at the end of its input, as with auto.offset.reset=latest. Its group "
    "therefore gets committed offsets at the beginning, as if it had been deployed before."
)
_AWAITED = (
    "The application starts at the end of its input, and uses no committed offsets. The input is "
    "therefore written once it reads."
)


class Session:
    """One invocation of the command. Its public methods return the exit status."""

    def __init__(
        self,
        runner: CommandRunner,
        options: Sequence[str],
        junit: Path | None,
        *,
        shrinks: bool = True,
        accepts_doubts: bool = False,
    ) -> None:
        """`options` are the command-line options that a replay needs besides the seed."""
        self._runner = runner
        self._learns_sinks = runner.task.learns_sinks
        self._out = Transcript(runner.task.folder)
        runner.scheduler.announce, runner.scheduler.warn = self._out.save, self._out.warn
        self._protection = runner.resources.protection
        self._protection.say, self._protection.save = self._out.warn, self._out.save
        self._doubts = DoubtPrinter(runner, self._out)
        self._junit = junit
        self._forecast = Forecast()
        runner.neighbors.on_change = self._show_progress
        self._shrinks = shrinks
        self._accepts_doubts = accepts_doubts
        self._has_saved_failure = False
        self._options = options
        self._events: list[TroubleEvent] = []
        self._warnings: set[str] = set()
        self._learned: list[str] = []
        self._differences: dict[str, str] = {}
        self._logs_with_exits: list[str] = []
        # The result of each seed, not counting repeats.
        self._cases: dict[int, Case] = {}
        self._failures: list[Run[Result]] = []
        self._kept_runs: dict[int, list[Run[Result]]] = defaultdict(list)
        # The runs for the last input, which count only if they fail.
        self._additional: list[Plan] = []
        # Whether any attempt at a seed has had one of its faults.
        self._is_tested: dict[int, bool] = defaultdict(bool)
        self._has_planned_faults = False

    @property
    def _task(self) -> Task:
        return self._runner.task

    def explore(self, run_count: int, *, keep_going: bool) -> int:
        """Run a baseline, then seeds chosen from its results, by default until one fails."""
        try:
            with self._keeping_results():
                return self._explore(run_count, keep_going=keep_going)
        except SetUpFailed as error:
            if not self._failures:
                raise
            self._out.warn(f"The search cannot go on: {error}")
            self._list_failures(self._failures)
            return FAILED

    def _explore(self, run_count: int, *, keep_going: bool) -> int:
        baseline = self._count(self._run(BASELINE))
        if not baseline.has_failed:
            # The runs of a test suite are not alike enough for positions within classes.
            plans = plans_after(
                baseline,
                run_count - 1,
                is_targeted=self._task.promise is not None,
                has_request_file=bool(self._task.input.endpoints),
            )
            if self._task.promise is not None:
                pairs = pairs_of(baseline.classes, baseline.opportunities)
                self._additional = last_input_plans(pairs, plans)
                early = len(plans) // 4 + 1  # Only the most promising runs come first.
                plans[early:early] = self._additional
            budget = retry_budget(run_count)
            foreseen = [step.identity.subject for step in baseline.classes if step.is_foreseen]
            paths = ErrorPaths((*foreseen, *_written_topics(baseline.details)))
            for retries_left in reversed(range(1 + RETRIES_MAX)):
                plans = self._run_round(
                    plans, baseline, paths, budget if retries_left else 0, keep_going=keep_going
                )
                budget -= len(plans)
        self._protection.list_files()
        if self._failures:
            return self._report_failures(self._failures)
        if run_count > 1 and not self._events:
            self._out.say("\n".join(self._coverage(baseline)))
            self._out.say(_NO_TROUBLE)
            self._save(0, self._cases[0]._replace(failure=TESTED_NOTHING, details=_NO_TROUBLE))
            return FAILED
        return self._conclude(baseline, _ONE_RUN if run_count == 1 else _MORE_RUNS)

    def _run_round(
        self,
        plans: Sequence[Plan],
        baseline: Run[Result],
        paths: ErrorPaths,
        budget: int,
        *,
        keep_going: bool,
    ) -> list[Plan]:
        """Run some plans; return up to `budget` plans for the faults that have had no chance."""
        retries = Retries(pairs_of(baseline.classes, baseline.opportunities))
        finished: list[tuple[Plan, list[str]]] = []
        after_starved: list[Plan | None] = []
        further: list[Plan] = []
        self._forecast.begin(len(plans), baseline.details.seconds)
        with closing(self._runner.queue.run_all(plans)) as runs:
            for run in runs:
                events = self._count(self._print(run)).events
                if run.has_failed and not keep_going:
                    self._forecast.begin(0, 0)
                    return []
                may_retry = self._task.is_service and run.plan not in self._additional
                if may_retry and not run.has_failed:
                    tried = [e.name for e in events if e.has_met_work or not e.step]
                    self._is_tested[run.plan.seed] |= not retries.has_missed_all(run.plan, tried)
                    if FailedDelivery.name not in self._task.scope.excluded_kinds:
                        paths.note(run.plan, run.names, _written_topics(run.details))
                    if _is_starved(run.details, baseline.details):
                        after_starved.append(retries.after_starved(run.plan, run.names))
                        # Later faults have met only the requests that were bound to fail.
                        faults = [event for event in events if event.step]
                        events = [*(event for event in events if not event.step), *faults[:1]]
                    else:
                        finished.append((run.plan, tried))
                self._events += events
                self._has_planned_faults |= retries.has_faults(run.plan)
                covered = {event.pair for event in self._events if event.has_met_work}
                missed = (retries.after_missed(plan, names, covered) for plan, names in finished)
                kinds = {event.kind for event in self._events if event.has_met_work}
                candidates = filter(None, (*after_starved, *missed))
                further = retries.most_valuable(candidates, budget, kinds)
                self._forecast.retry_count = len(further)
        return [*paths.take_plans(), *further][:budget]

    def replay(self, plan: Plan) -> int:
        """Run one plan."""
        run = self._count(self._print(self._runner.queue.clarified(self._runner.run(plan))))
        self._events += run.events
        self._protection.list_files()
        if run.has_failed:
            return self._report_failures([run])
        return self._conclude(run, f"Search anew with:\n  {self._command()}", plan)

    def _run(self, plan: Plan, *, has_short_waits: bool = False) -> Run[Result]:
        return self._print(self._runner.run(plan, has_short_waits=has_short_waits))

    def _print(self, run: Run[Result]) -> Run[Result]:
        result = run.details
        learned = self._runner.baselines.learned
        self._doubts.print_missing_writes(result)
        if learned.starts_at_end:
            self._warn_once(_AWAITED if learned.awaits_reader else _POSITIONED)
        if self._learns_sinks and result.promises and result.promises[0].required_sinks:
            sinks = " and ".join(result.promises[0].required_sinks)
            self._warn_once(
                f"Without trouble, records have an output in {sinks}, so each of these is required."
            )
        lines = describe_learned(self._runner.baselines).splitlines()
        if news := [line for line in lines[1:] if line not in self._learned]:
            self._learned = lines
            self._out.say("\n".join((lines[0], *news)))
        facts = [
            f"seed {run.plan}",
            counted(len(run.events), "event") if run.events else "no trouble",
            *([f"restarted after {counted(result.exits, 'exit')}"] if result.exits else []),
            f"{result.seconds:.1f} s",
        ]
        outcome = result.failure or ("inconclusive" if result.doubts else "ok")
        is_shown = result.failure and not self._has_saved_failure
        (self._out.say if is_shown else self._out.save)(f"{', '.join(facts)}: {outcome}")
        if not (result.failure or self._has_saved_failure):
            self._doubts.print_new(result)
        if obstacle := self._runner.neighbors.obstacle:
            self._warn_once(describe_obstacle(obstacle))
        self._show_progress()
        for verdict in result.verdicts:
            self._differences = verdict.warnings | self._differences
        if result.exits:
            self._logs_with_exits.append(result.output.name)
        if result.was_killed:
            timeout = f"{self._task.application.stop_timeout_s:g} s"
            self._warn_once(f"The command was killed {timeout} after SIGTERM: see --stop-timeout.")
        return run

    def _show_progress(self) -> None:
        running, finished_count = self._runner.neighbors.running, self._runner.queue.finished_count
        self._out.progress(self._forecast.describe(running, finished_count))

    def _warn_once(self, text: str) -> None:
        if text not in self._warnings:
            self._warnings.add(text)
            self._out.warn(text)

    def _count(self, run: Run[Result]) -> Run[Result]:
        """Add a run to the totals. Report the first failure at once, in case we are stopped."""
        result, details = run.details, ""
        if run.plan in self._additional and not run.has_failed:
            self._kept_runs[BASELINE.seed].append(run)
            self._save(BASELINE.seed, self._cases[BASELINE.seed])  # It may have added a doubt.
            return run
        if len(self._kept_runs) < KEPT_RUNS_MAX:
            self._kept_runs[run.plan.seed].append(run)
        if run.has_failed:
            self._failures.append(run)
            command = self._replay_command(run.exact_plan)
            details = f"{result.describe()}\nRepeat it with:\n  {command}"
        self._save(run.plan.seed, Case(_case_name(run), result.seconds, result.symptom, details))
        if run.has_failed and run.plan.seed and not self._has_saved_failure:
            self._has_saved_failure = True
            self._report(run, describe_run(run, self._replay_command))
        return run

    def _save(self, seed: int, case: Case) -> None:
        self._cases[seed] = case
        self._write_junit()

    def _write_junit(self, shortfall: str = "") -> None:
        if self._junit is not None:
            doubts = f"{self._doubts.describe(self._doubts.current)}\n{shortfall}".strip()
            write_junit(self._junit, [c._replace(doubts=doubts) for c in self._cases.values()])

    def _conclude(self, run: Run[Result], advice: str, replayed: Plan | None = None) -> int:
        """End a search without a failure. `advice` is for one that has not met its trouble."""
        self._describe_runs(run)
        outcome, reason = conclude(
            self._events,
            replayed=replayed,
            has_planned_faults=self._has_planned_faults,
            has_doubts=bool(self._doubts.current),
        )
        runs = counted(len(self._cases), "run")
        details = f"What was tried, and what was not: {self._out.path}"
        if outcome is Outcome.PASSED:
            self._out.say(f"{runs} passed. {details}")
            return PASSED
        doubts, opinion = self._doubts.missing_topics, ""
        if self._doubts.current and not doubts:
            doubts, opinion = second_opinion(self._runner.examiner, self._kept_runs.values())
        if doubts:
            self._out.say_briefly(self._doubts.describe(doubts))
        self._out.say(f"The search is inconclusive after {runs}. {details}")
        if opinion and len(self._kept_runs) < len(self._cases):
            opinion += " The later runs were not judged again."
        if opinion:
            self._out.say(opinion)
        if outcome is Outcome.UNTESTED:
            self._out.say(f"{reason} {advice}")
            self._write_junit(reason)
            return INCONCLUSIVE
        return PASSED if self._accepts_doubts else INCONCLUSIVE

    def _describe_runs(self, run: Run[Result]) -> None:
        for note in dict.fromkeys(chain(*(verdict.notes for verdict in run.details.verdicts))):
            self._out.say(f"Not judged: {note}. {self._remedy(note)}".strip())
        for warning in self._differences.values():
            self._out.say_briefly(f"Warning: {warning}")
        for hint in run.details.hints:
            self._out.say(hint)
        if self._logs_with_exits:
            self._out.save(
                f"The application exited and was restarted in "
                f"{counted(len(self._logs_with_exits), 'run')}, first in "
                f"{self._logs_with_exits[0]}. Use --no-restart to treat that as a failure."
            )
        for line in self._coverage(run) if run.plan == BASELINE else ():
            (self._out.say if line.startswith("Covered") else self._out.save)(line)
        kinds = Counter(event.kind for event in self._events)
        self._out.say(f"Trouble that occurred: {describe_kinds(kinds)}.")
        if untested_count := list(self._is_tested.values()).count(False):
            runs = counted(len(self._cases), "run")
            self._out.say(f"{untested_count} of {runs} had none of the planned faults.")

    @contextmanager
    def _keeping_results(self) -> Iterator[None]:
        """Repeat the doubts so far if Ctrl-C or an error ends the search."""
        try:
            yield
        except KeyboardInterrupt, TidingsError, OSError:
            self._out.progress("")
            if self._cases and not self._failures:
                doubts = self._doubts.describe(self._doubts.current)
                ending = f"The search ended early, after {counted(len(self._cases), 'run')}"
                self._out.say_briefly(f"{doubts}\n{ending} without a failure.".strip())
            raise

    def _coverage(self, baseline: Run[Result]) -> Iterator[str]:
        tried = [event for event in self._events if event.has_met_work or not event.step]
        return describe_coverage(self._task, self._runner.resources, baseline, tried, self._options)

    def _remedy(self, note: str) -> str:
        if note == UNSORTED_LISTING:
            return "Add --listed-in-order or --any-order."
        if note.startswith("order") and not all(s.has_keys for s in self._task.input.topics):
            return "Add --input-key FIELD or --any-order."
        if note == SHARED_ROWS:
            other_way = "" if self._runner.resources.stack else ", or use --database,"
            return f"Print each row as a JSON object{other_way} to compare its values."
        if note == NEVER_COMMITTED:
            return "If it commits rarely, raise --idle-timeout."
        return ""

    def _report_failures(self, failures: Sequence[Run[Result]]) -> int:
        first = failures[0]
        if not first.plan.seed:
            is_untested = first.details.failure == TESTED_NOTHING
            self._report(
                first, "Nothing was tested." if is_untested else "It fails without trouble."
            )
            return FAILED
        if not self._shrinks:
            self._list_failures(failures)
            return FAILED
        self._out.say("\nRepeating the failure with fewer events, to find a minimal set.")
        causes = group_by_cause(failures, self._run, self._shrink)
        for number, cause in enumerate(causes, 1):
            run = cause.finding.smallest
            if run.details.waited_s:  # A repeat may have had short waits.
                waited_s = max(run.details.waited_s, cause.finding.first.details.waited_s)
                run = amended(run, waited_s=waited_s)
            summary = describe_finding(cause.finding, self._replay_command, run.details.verdicts)
            if len(failures) > 1:
                self._out.say(f"\nCause {number} of {len(causes)}")
            self._report(run, summary, number)
            for seed in cause.seeds:
                case = self._cases[seed]
                details = f"{case.details}\n\n{summary}"
                self._save(seed, case._replace(failure=_title(cause), details=details))
        if len(failures) > 1:
            self._list_causes(failures, causes)
        return FAILED

    def _shrink(self, failure: Run[Result]) -> Finding[Result]:
        for suspect in self._runner.queue.run_suspects(failure):
            run_control = None if self._task.is_service else self._run
            if finding := finding_by_suspect(failure, self._print(suspect), run_control):
                return finding
        return shrink_with_short_waits(
            failure,
            self._run,
            partial(self._run, has_short_waits=True),
            has_timed_out=lambda run: run.details.end in _TIMEOUTS,
            now_s=time.perf_counter,
        )

    def _list_failures(self, failures: Sequence[Run[Result]]) -> None:
        """List the failures after the first, which has been reported."""
        if len(failures) > 1:
            self._out.say(f"\n{len(failures)} of {counted(len(self._cases), 'run')} failed:")
            for run in failures:
                self._out.say(
                    f"  seed {run.plan}: {run.details.symptom} after {_describe_faults(run)}"
                )

    def _list_causes(
        self, failures: Sequence[Run[Result]], causes: Sequence[Cause[Result]]
    ) -> None:
        self._out.say(f"\n{len(failures)} of {counted(len(self._cases), 'run')} failed:")
        for number, cause in enumerate(causes, 1):
            self._out.say(f"  {number}. {_title(cause)}; seeds: {', '.join(map(str, cause.seeds))}")
        explained = {seed for cause in causes for seed in cause.seeds}
        if others := [str(run.plan.seed) for run in failures if run.plan.seed not in explained]:
            self._out.say(f"  not examined; seeds: {', '.join(others)}")

    def _report(self, run: Run[Result], summary: str, number: int = 1) -> None:
        result = run.details
        if self._doubts.missing_topics:
            diagnosis = [self._doubts.describe_missing_topics()]
        elif run.events:
            diagnosis = diagnose_trouble(result)
        else:
            diagnosis = [diagnose_files(self._runner.resources), *diagnose_baseline(result)]
        explanation = "\n".join(filter(None, (summary, *diagnosis, self._hint(result))))
        self._out.say_briefly("\n".join(filter(None, (result.describe(), explanation))))
        if self._task.promise is None or result.failure == TESTED_NOTHING:
            return
        if "Repeat it with" not in summary:
            explanation += f"\nRepeat it with:\n  {self._replay_command(run.exact_plan)}"
        outcome = f"The application {result.failure}."
        evidence = result.error, result.failed_check, result.describe_warnings(), *result.hints
        lines = (outcome, *evidence, explanation)
        page = self._task.folder / ("report.html" if number == 1 else f"report-{number}.html")
        text, log = "\n".join(filter(None, lines)), result.log_excerpt(REPORT_LOG_LINES).lines
        write_report(page, result.history, result.verdicts, text, log)
        self._out.say(f"What happened: {page}")

    def _hint(self, result: Result) -> str:
        """Return advice for fixing a command line that tests nothing, or an empty string."""
        had_input = all(verdict.inputs for verdict in result.verdicts)
        if not had_input and (advice := self._task.input.advice(result)) is not None:
            return "\n".join(filter(None, (advice, self._hint_at_variable(result))))
        for verdict in result.verdicts:
            if verdict.source in self._task.listings and not verdict.inputs:
                return f"Nothing was listed by {verdict.source}: create the inputs with --setup."
        if hint := self._hint_at_variable(result):
            return f"{hint}\n{self._hint_at_time_limit(result)}".strip()
        for verdict in result.verdicts:
            if not verdict.inputs:
                topics = ", ".join(topics_with(What.PRODUCED, result.history))
                return f"The source {verdict.source} has no committed records. " + (
                    f"Clients wrote to {topics}: check --source."
                    if topics
                    else "Add --input or --input-command."
                )
        return self._hint_at_time_limit(result)

    def _hint_at_time_limit(self, result: Result) -> str:
        if result.end is End.TIME_LIMIT and self._task.promise is None:
            return (
                "A command that never exits needs --source and --sink, so that it can be stopped "
                "when it has nothing left to do."
            )
        return _SLOW if result.end is End.TIME_LIMIT and not result.known_bugs else ""

    def _hint_at_variable(self, result: Result) -> str:
        if result.had_clients:
            return ""
        has_port = not self._runner.resources.services
        return _NO_CLIENT.format(", or use --port for a fixed address" if has_port else "")

    def _replay_command(self, plan: Plan) -> str:
        return self._command(f"--seed={plan}")

    def _command(self, *options: str) -> str:
        arguments = [*options, *self._options]
        if command := self._task.application.command:
            arguments += ("--", *command)
        return shell_line(["tidings", "trouble", *arguments])


def describe_obstacle(obstacle: str, *, allows_jobs: bool = True) -> str:
    """Say why runs do not overlap."""
    remedy = " If they cannot affect each other, add --jobs 2." if allows_jobs else ""
    return f"Runs wait for each other, because {obstacle}.{remedy}"


def _written_topics(result: Result) -> set[str]:
    topics = {e.topic for e in result.history if e.what is What.PRODUCED and has_client(e)}
    return {topic for topic in topics if not is_internal(topic)}


def _is_starved(run: Result, baseline: Result) -> bool:
    """Whether trouble has cost a run most of its input, or everything that it writes to Kafka."""
    has_written, had_written = (
        any(event.what is What.PRODUCED and has_client(event) for event in result.history)
        for result in (run, baseline)
    )
    return 2 * run.taken_count < baseline.taken_count or (had_written and not has_written)


def _describe_faults(run: Run[Result]) -> str:
    """Name each fault of a run with its step; without any, the layouts of its input."""
    faults = [f"{event.kind} at {event.step}" for event in run.events if event.step]
    return ", ".join(dict.fromkeys(faults or [event.kind for event in run.events])) or "no trouble"


def _case_name(run: Run[Result]) -> str:
    # CI systems merge cases that have the same name.
    return f"{_describe_faults(run)} [seed {run.plan.seed}]"


def _title(cause: Cause[Result]) -> str:
    symptom = cause.finding.smallest.details.symptom
    return f"{symptom} after {' and '.join(sorted(cause.kinds))}" if cause.kinds else symptom

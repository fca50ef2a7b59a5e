"""The result of one supervised run."""

from collections.abc import Collection, Mapping, Sequence
from enum import Enum
from pathlib import Path
from typing import NamedTuple

from tidings.trouble.history import Event
from tidings.trouble.promises import Promise, Verdict, judge
from tidings.trouble.promises.baseline import Column
from tidings.trouble.promises.verdict import Breach, Doubts
from tidings.trouble.report.log_excerpts import Excerpt, read_excerpt, read_warnings
from tidings.trouble.report.stories import describe_loss, loss_period
from tidings.trouble.runs.search import Run

LOG_LINES_MAX = 32
"""How many lines of a failed run's output are printed."""

TESTED_NOTHING = "tested nothing"

ONE_JOB = ("--jobs", "1")
"""The option that resolves a doubt caused by overlapping runs."""


class End(Enum):
    """Why a run ended."""

    EXITED = "exited"
    """The application exited on its own."""
    FINISHED = "finished"
    """The application finished its work."""
    IDLE = "idle"
    """The application made no progress within the idle timeout."""
    STALLED = "stalled"
    """The application finished its work, but blocked a rebalance of its group."""
    NOT_RESTARTED = "not restarted"
    """A new process never reached the records that the previous process had not committed."""
    SKIPPED_INPUT = "skipped input"
    """The application began to read at the end of its input."""
    CANCELLED = "cancelled"
    TIME_LIMIT = "the time limit"
    OUTPUT_LIMIT = "1 GiB of output"


class Timing(NamedTuple):
    """How fast an application is. Timeouts grow with these durations."""

    start_s: float = 0.0
    """The application's longest start."""
    pause_s: float = 0.0
    """The longest time that the application needed for an output."""


class Result(NamedTuple):
    """How a run ended, and its verdicts."""

    end: End
    status: int | None
    """The exit status, if the last process exited by itself."""
    seconds: float
    output: Path
    exits: int = 0
    """How often the application exited by itself and was restarted."""
    was_killed: bool = False
    """Whether a process outlasted the grace period after SIGTERM."""
    verdicts: Sequence[Verdict] = ()
    history: Sequence[Event] = ()
    """Recorded only if there is a promise."""
    had_clients: bool = True
    error: str = ""
    """Why the run could not be judged."""
    failed_check: str = ""
    """The output of the user's check, if that failed."""
    hints: Sequence[str] = ()
    known_bugs: Sequence[str] = ()
    """The bugs of client libraries whose signature a failed run has."""
    is_restarted: bool = False
    """Whether trouble could end the application's processes."""
    concurrent_requests: int = 0
    """The most requests that a relay had in progress at once."""
    promises: Sequence[Promise] = ()
    """The promises as they were judged, with the sinks that a baseline has shown to be required."""
    timing: Timing = Timing()
    judged_history: Sequence[Event] = ()
    """The history before the stop, if the verdicts ignore what the application wrote then."""
    restless: Sequence[str] = ()
    """The outputs that kept changing without input."""
    conflicts: Sequence[str] = ()
    """How the results of a baseline are incomplete, or contradict other baselines."""
    unshifted: Sequence[Column] = ()
    """The generated ids that a baseline could not skip."""
    unread_stores: Mapping[str, str] = {}
    """Why the writes to a dependency are not in the history, by its name."""
    log_sizes: Sequence[tuple[float, int]] = ()
    """The size of `output` at each time of the history at which it was seen to grow."""
    has_overlapped: bool = False
    """Whether the search has let another run overlap this one, or has moved its ports for that."""
    waited_s: float = 0.0
    """The idle timeout that has ended the run, if any."""
    lacks_topic: bool = False
    """Whether a baseline has listed all topics, and then reported an unknown topic."""
    has_idle_producer: bool = False
    """Whether the application seems to have a producer, but has stored no record in a baseline."""
    awaits_topic: bool = False
    """Whether a baseline has kept listing all topics, and has written results to none."""

    @property
    def doubts(self) -> Doubts:
        """The doubts of all verdicts."""
        return {option: text for v in self.verdicts for option, text in v.doubts.items()}

    @property
    def taken_count(self) -> int:
        """The number of inputs that have reached the application, without those that failed."""
        failures = {promise.source_traits.failures for promise in self.promises} - {""}
        failed_count = sum(event.topic in failures for event in self.history)
        return min((verdict.inputs for verdict in self.verdicts), default=0) - failed_count

    @property
    def has_only_differences(self) -> bool:
        """Whether the run has failed for no other reason than the comparison with a baseline."""
        violation_count = sum(sum(verdict.counts.values()) for verdict in self.verdicts)
        difference_count = sum(verdict.difference_count for verdict in self.verdicts)
        has_ended = self.end in (End.FINISHED, End.IDLE, End.EXITED) and not self.status
        return has_ended and violation_count == difference_count > 0

    @property
    def has_only_repeats(self) -> bool:
        """Whether the run's only violations are repeated outputs.

        In a baseline, the application may repeat outputs by design.
        """
        return self.symptoms == {Breach.REPEATED.value}

    def verdicts_by(self, promise: Promise) -> list[Verdict]:
        """Judge the run again, by a promise with another baseline."""
        verdicts = [judge(part, self.judged_history or self.history) for part in promise.parts]
        for verdict, earlier in zip(verdicts, self.verdicts, strict=False):
            if not verdict.is_kept:
                verdict.remarks = list(dict.fromkeys((*verdict.remarks, *earlier.remarks)))
        return verdicts

    @property
    def breaches(self) -> list[Breach]:
        """The kinds of violations, in the order of `Breach`."""
        return [kind for kind in Breach if any(kind in verdict.counts for verdict in self.verdicts)]

    @property
    def causes(self) -> set[Breach]:
        """See `Verdict.causes`."""
        return {cause for verdict in self.verdicts for cause in verdict.causes}

    @property
    def has_hung(self) -> bool:
        """Whether the run's only failure is that records stayed unprocessed."""
        return self.failure == "hung"

    @property
    def failure(self) -> str:
        """How the run failed; empty if it passed. Missing evidence is a failure too."""
        breaches = self.breaches
        if self.end in (End.TIME_LIMIT, End.OUTPUT_LIMIT):
            return f"stopped after {self.end.value}"
        if self.status:
            cause = f"signal {-self.status}" if self.status < 0 else f"exit status {self.status}"
            return (
                f"crashed with {cause}" if self.verdicts or self.error else f"failed with {cause}"
            )
        if self.error:
            return "could not be judged"
        if self.conflicts:
            return "has incomplete results"
        if self.end is End.STALLED and not breaches:
            return "hung in a rebalance"
        if self.end is End.NOT_RESTARTED and not breaches:
            return "hung in a restart"
        if breaches == [Breach.UNPROCESSED]:
            return "hung" if self.end is End.IDLE else "exited with records unprocessed"
        if breaches:
            return "broke its promise"
        if not self.had_clients or not all(verdict.inputs for verdict in self.verdicts):
            return TESTED_NOTHING
        return "failed its check" if self.failed_check else ""

    @property
    def symptoms(self) -> frozenset[str]:
        """The run's symptoms.

        Another run has the same failure if it shares at least one of these symptoms.
        """
        if self.failure != "broke its promise":
            return frozenset({self.failure})
        # Unprocessed records accompany many violations, since a broken run is ended early.
        return frozenset(kind.value for kind in self.breaches if kind is not Breach.UNPROCESSED)

    @property
    def symptom(self) -> str:
        """A short description of the failure.

        For a broken promise, the description lists the kinds of violations.
        """
        if self.failure == "broke its promise":
            return ", ".join(breach.value for breach in self.breaches)
        return self.failure

    def log_excerpt(self, line_count: int) -> Excerpt:
        """Return the application's output around the trouble, and before a crash or a limit."""
        has_ended_itself = self.end in (End.EXITED, End.TIME_LIMIT, End.OUTPUT_LIMIT)
        return read_excerpt(self.output, line_count, includes_end=has_ended_itself)

    def describe_warnings(self, shown: Collection[str] = ()) -> str:
        """Return the warnings that were logged while a record was lost, unless all are `shown`."""
        period = loss_period(self.verdicts, self.judged_history or self.history)
        warnings = read_warnings(self.output, self.log_sizes, *period) if period else []
        if all(line in shown for line in warnings):
            return ""
        return "\n  ".join(("Its warnings and errors from the fault until the loss:", *warnings))

    def describe(self) -> str:
        """Return the evidence: the verdicts, a lost record's steps, the log, errors and hints."""
        lines = [str(verdict) for verdict in self.verdicts if verdict.inputs]
        lines += (
            describe_loss(self.verdicts, self.judged_history or self.history),
            *self.conflicts,
        )
        log, is_around_trouble = self.log_excerpt(LOG_LINES_MAX)
        heading = f"{'Around the trouble in' if is_around_trouble else 'The end of'} {self.output}:"
        lines += [heading, *(f"  {line}" for line in log)] if log else []
        lines.append(self.describe_warnings(shown=log))
        return "\n".join(filter(None, (*lines, self.error, self.failed_check, *self.hints)))


def amended(run: Run[Result], **changes: object) -> Run[Result]:
    """Return a run with some fields of its result replaced."""
    result = run.details._replace(**changes)  # type: ignore[arg-type]
    return run._replace(details=result, has_failed=bool(result.failure), symptoms=result.symptoms)


def rejudged(run: Run[Result], promise: Promise) -> Run[Result]:
    """Return a run with the verdicts of another promise."""
    if not run.details.verdicts:
        return run
    return amended(run, verdicts=run.details.verdicts_by(promise), promises=[promise])

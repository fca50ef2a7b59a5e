"""Says what the passing runs of `tidings trouble` have tried, and why they did not try more."""

from collections.abc import Iterator, Sequence

from tidings.inputs.quantities import counted
from tidings.trouble.cluster.libraries import DELIVERS_MARKERS
from tidings.trouble.cluster.moments import At
from tidings.trouble.cluster.scope import OUTAGE_S
from tidings.trouble.history import What
from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.kinds.dependencies import CutDependency, Deadlock
from tidings.trouble.kinds.inputs import (
    BAD_RECORD_KINDS,
    AbortedInput,
    DuplicateInput,
    MalformedInput,
    TransactionalInput,
)
from tidings.trouble.kinds.produce import Outage
from tidings.trouble.kinds.rebalances import SecondMemberJoins
from tidings.trouble.kinds.restarts import KilledApplication, PausedInstance
from tidings.trouble.planning.moment_classes import describe_step
from tidings.trouble.planning.pairs import Pair, pairs_of
from tidings.trouble.promises.verdict import and_more
from tidings.trouble.runs.search import Run
from tidings.trouble.server_types import MYSQL, POSTGRESQL
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.result import Result
from tidings.trouble.supervision.task import Task

PAIRS_SHOWN_MAX = 5

INPUTS_MIN = 20
"""Fewer records do not fill a typical pool of workers, or a batch."""

INPUTS_PER_WORKER = 4
"""Each worker that was seen needs this many records, so that some wait while others are at work."""


def describe_coverage(
    task: Task,
    resources: Resources,
    baseline: Run[Result],
    events: Sequence[TroubleEvent],
    options: Sequence[str],
) -> Iterator[str]:
    """Yield the lines that end a search with some `options`, which has had these events."""
    pairs = pairs_of(baseline.classes, baseline.opportunities)
    applicable = dict.fromkeys(pair.kind.name for pair in pairs)
    if task.promise is not None and pairs:
        yield from _describe_pairs(pairs, events)
    occurred = {event.kind for event in events}
    if missed := [name for name in applicable if name not in occurred]:
        yield (
            f"Warning: these kinds apply, but never happened: {', '.join(missed)}. The runs were "
            "too few, or ended before the moment came: raise --runs."
        )
    for kind, omission, reason in _reasons(task, resources, baseline):
        if kind not in applicable and kind not in occurred:
            # Bad records are excluded by default, but --only refuses the option that adds them.
            is_excluded = kind in task.scope.excluded_kinds and (
                kind not in BAD_RECORD_KINDS or any(word.startswith("--only") for word in options)
            )
            yield f"{omission}, because {'that is excluded' if is_excluded else reason}."
    avoided = (kind for entry in baseline.opportunities if entry.is_avoided for kind in entry.kinds)
    if any(isinstance(kind, TransactionalInput | AbortedInput) for kind in avoided):
        yield (
            f"No transactional input, because {DELIVERS_MARKERS}. If your source is written in "
            "transactions, add --known-bugs."
        )
    # Other listeners' topics are foreseen too, but would only confuse here.
    sinks = task.promise.sinks if task.promise else ()
    foreseen = [observed.identity.subject for observed in baseline.classes if observed.is_foreseen]
    if unused := [name for name in foreseen if name in sinks or "retry" in name]:
        yield (
            f"Without trouble, nothing was written to {', '.join(unused[:PAIRS_SHOWN_MAX])}. For a "
            "full test of a retry or dead-letter topic, add a record that fails to the input."
        )
    if baseline.details.verdicts:
        yield from _describe_input_size(baseline.details)


def _describe_pairs(pairs: Sequence[Pair], events: Sequence[TroubleEvent]) -> Iterator[str]:
    covered = {event.pair for event in events}
    missed = [pair for pair in pairs if pair.key not in covered]
    step_count = len({pair.observed.identity for pair in pairs})
    yield (
        f"Covered {len(pairs) - len(missed)} of {counted(len(pairs), 'pair')} of a fault and a "
        f"step of the application, which has {counted(step_count, 'step')}."
    )
    if missed:
        shown = "; ".join(dict.fromkeys(map(_describe_pair, missed[:PAIRS_SHOWN_MAX])))
        more = and_more(len(missed) - PAIRS_SHOWN_MAX, "; ")
        yield f"Not covered: {shown}{more}."


def _describe_pair(pair: Pair) -> str:
    step = describe_step(pair.observed.identity, pair.observed.text)
    return f"{pair.kind.name} at {step}" if step else pair.kind.name


def _reasons(
    task: Task, resources: Resources, baseline: Run[Result]
) -> Iterator[tuple[str, str, str]]:
    """Yield important kinds, each with the words for its absence and the likely reason."""
    application, result = task.application, baseline.details
    has_written = any(c.identity.at is At.PRODUCE and not c.is_foreseen for c in baseline.classes)
    if task.promise is None:
        unkilled = "there is no promise: add --source, --sink and --input for a service"
    elif result.is_restarted:
        unkilled = "it made no request at which that could happen"
    else:
        unkilled = task.input.why_not_restarted(has_commands=bool(task.listings or task.setup))
    yield KilledApplication.name, "Never killed", unkilled
    if has_written and not task.scope.outage_s:
        reason = f"a test suite may time out in one. Add --outage {OUTAGE_S:g}"
        yield Outage.name, "No outages", reason
    if not result.is_restarted:
        return
    servers = [*application.dependencies, *(db.server for db in resources.databases if db.server)]
    if servers:
        yield CutDependency.name, "No dependency failed", "no relay saw a request for a record"
        is_database = any(server.protocol in (POSTGRESQL, MYSQL) for server in servers)
        if is_database:
            yield Deadlock.name, "No deadlocks", "no relay could read a write, as with TLS"
    elif (task.listings or task.check) and not (resources.databases or resources.stack):
        yield CutDependency.name, "No dependency failed", "there is no --relay"
    if any(event.what is What.FETCHED for event in result.history):
        yield SecondMemberJoins.name, "No rebalances", "no consumer group reads its input"
    if application.instance_count == 1:
        yield PausedInstance.name, "No zombies or moving partitions", "--instances is 1"
    if task.input.topics and task.scope.excluded_kinds >= BAD_RECORD_KINDS:
        yield MalformedInput.name, "No malformed or null records", "--bad-records is not set"
    if task.input.topics and task.promise is not None and task.promise.once:
        yield DuplicateInput.name, "No record was sent twice", "--duplicate-inputs is not set"


def _describe_input_size(result: Result) -> Iterator[str]:
    input_count = min(verdict.inputs for verdict in result.verdicts)
    needed = max(INPUTS_MIN, INPUTS_PER_WORKER * result.concurrent_requests)
    if result.is_restarted and input_count < needed:
        yield (
            f"The input has {counted(input_count, 'record')}, which may be too few to keep a pool "
            f"of workers busy or to fill a batch. Use at least {needed}."
        )

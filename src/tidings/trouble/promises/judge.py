"""Judges one promise."""

import shlex
from collections.abc import Callable, Sequence

from tidings.data.schemas.topic_records import TOPIC as SCHEMAS_TOPIC
from tidings.errors import InvalidRequest
from tidings.trouble.history.events import Content, Event, What
from tidings.trouble.history.keys import (
    RECORD_KEY,
    Key,
    fields_of,
    is_missing,
    key_of,
    wrapped_keys,
)
from tidings.trouble.history.listings import PREEXISTING
from tidings.trouble.history.outputs import Medium, medium_of
from tidings.trouble.promises.baseline import Baseline
from tidings.trouble.promises.commits import (
    judge_commits,
    judge_removals,
    processed_by_partition,
)
from tidings.trouble.promises.differences import judge_results
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.losses import judge_duplicates, judge_missing, name_of
from tidings.trouble.promises.matching import key_of_output
from tidings.trouble.promises.names import marks_giving_up
from tidings.trouble.promises.order import judge_order
from tidings.trouble.promises.promise import Promise
from tidings.trouble.promises.records import LoggedRecord
from tidings.trouble.promises.rows import rows_of
from tidings.trouble.promises.uncommitted import judge_uncommitted
from tidings.trouble.promises.verdict import Verdict, and_more

_NAMES_SHOWN_MAX = 10


def judge(promise: Promise, events: Sequence[Event]) -> Verdict:
    """Judge a promise, or one of its `parts` if it has several, by a complete history.

    Raises:
        InvalidRequest: No record has the promise's key, or a sink has outputs of an earlier run.
    """
    assert not promise.required_sinks, "each part has a verdict of its own"
    flow = Flow(promise, events)
    if promise.sinks and flow.inputs:
        _check_keys(flow.inputs, promise.key, lambda content: key_of(content, promise.key), "--key")
        _check_keys(
            flow.outputs, promise.keys_of_sink, lambda c: key_of_output(promise, c), "--sink-key"
        )
    _check_outputs_are_new(flow)
    verdict = verdict_of(flow)
    if verdict.has_missing_outputs:
        verdict.has_given_up = _has_given_up(flow)
        _remark_on_start(flow, verdict)
        if promise.source_traits.is_polled and not flow.outputs:
            _remark_on_topics(promise, events, verdict)
    return verdict


def verdict_of(flow: Flow) -> Verdict:
    """Return the violations so far, without validating the promise."""
    promise = flow.promise
    verdict = Verdict(
        source=", ".join(promise.origins),
        sink=" or ".join(promise.destinations) or "no sink",
        inputs=sum(not record.is_withdrawn for record in flow.inputs),
        outputs=sum(not record.is_withdrawn for record in flow.outputs),
    )
    verdict.may_catch_up = not promise.forbids_early_commits
    if promise.sinks:
        _judge_sinks(flow, verdict)
    elif promise.baseline is not None and promise.baseline.outputs:
        _judge_learned_outputs(flow, promise.baseline, verdict)
    else:
        judge_missing(flow, verdict)
        verdict.notes.append("outputs, because there is no sink")
        if not verdict.violations and not any(map(flow.has_passed, flow.inputs)):
            verdict.notes.append("processing, because the records were fetched but never committed")
    return verdict


def _judge_sinks(flow: Flow, verdict: Verdict) -> None:
    promise = flow.promise
    judge_missing(flow, verdict)
    judge_duplicates(promise, flow.matches, verdict)
    if promise.baseline is not None:
        judge_results(flow, verdict)
    if promise.ordered:
        judge_order(flow, verdict)
    _judge_sources(flow, verdict)


def _judge_learned_outputs(flow: Flow, baseline: Baseline, verdict: Verdict) -> None:
    names = [output.name for output in baseline.outputs]
    more = and_more(len(names) - _NAMES_SHOWN_MAX)
    verdict.sink = ", ".join(names[:_NAMES_SHOWN_MAX]) + more
    verdict.may_catch_up = False  # The wait has followed the pace of the baselines.
    judge_results(flow, verdict)
    if not verdict.has_missing_outputs:
        judge_missing(flow, verdict)
    for output in baseline.outputs:
        if output.is_ordered:
            judge_order(flow, verdict, output.name)
    if baseline.key:
        _judge_sources(flow, verdict)


def _judge_sources(flow: Flow, verdict: Verdict) -> None:
    for source in flow.promise.origins if flow.promise.offsets else ():
        if any(record.is_listed for record in flow.inputs if record.topic == source):
            judge_removals(flow, source, verdict)
        else:
            _judge_offsets(flow, source, verdict)


def _judge_offsets(flow: Flow, source: str, verdict: Verdict) -> None:
    group, groups = flow.promise.group, flow.positions[source].commits
    if group and group not in groups:
        verdict.notes.append(f"offsets, because the group {group} committed none")
    elif group or len(groups) == 1:
        group = group or next(iter(groups))
        for processed in processed_by_partition(flow, source):
            judge_commits(flow, processed, group, verdict)
            if flow.promise.forbids_late_commits:
                judge_uncommitted(flow, processed, group, verdict)
    elif groups:
        verdict.notes.append(
            f"offsets, because {len(groups)} groups read {source}: name the application's "
            f"group, one of {', '.join(sorted(groups)[:_NAMES_SHOWN_MAX])}"
        )


def _has_given_up(flow: Flow) -> bool:
    """Whether the application has marked a row as failed after a fault, as an outbox relay may."""
    troubles = (index for index, event in enumerate(flow.events) if event.what is What.TROUBLE)
    first_trouble = next(troubles, len(flow.events))
    return any(
        marks_giving_up(column, value)
        for name in flow.topics.names
        if medium_of(name) is Medium.TABLE
        for record in flow.topics.records_of(name)
        if record.event > first_trouble and record.removed is None
        for row in rows_of(record)
        for column, value in row.items()
    )


def _remark_on_start(flow: Flow, verdict: Verdict) -> None:
    for _, record in flow.missing():
        if flow.positions[record.topic].has_skipped(record):
            verdict.remarks.append(
                f"The application began to read {record.topic} after these records. A consumer "
                "without a committed offset starts at the end, unless auto.offset.reset=earliest."
            )
            return
    if any(flow.positions[record.topic].has_abandoned(record) for record in flow.inputs):
        verdict.may_catch_up = False
        verdict.remarks.append(
            "The application commits no offsets, and did not return to these records after its "
            "restart. If it may miss records while it is down, add --no-restart."
        )


def _remark_on_topics(promise: Promise, events: Sequence[Event], verdict: Verdict) -> None:
    """Add a remark if the source or sink seems misspelled, because clients used other topics."""
    read = [name for name in topics_with(What.FETCHED, events) if name not in promise.sinks]
    written = [name for name in topics_with(What.PRODUCED, events) if name not in promise.sources]
    if read and not set(promise.sources) & set(read):
        verdict.remarks.append(f"No client read {verdict.source}. Clients read {', '.join(read)}.")
    elif written and promise.sinks and not set(promise.sinks) & set(written):
        names = ", ".join(written)
        verdict.remarks.append(f"No client wrote to {verdict.sink}. Clients wrote to {names}.")


def topics_with(what: What, events: Sequence[Event]) -> list[str]:
    """Return the topics that have events of a given type, sorted and truncated."""
    topics = {event.topic for event in events if event.what is what}
    return sorted(topics - {SCHEMAS_TOPIC})[:_NAMES_SHOWN_MAX]


def _check_outputs_are_new(flow: Flow) -> None:
    for matched in flow.matches:
        for record, outputs in matched.pairs():
            if outputs and flow.events[outputs[0].event].words == PREEXISTING:
                raise InvalidRequest(
                    f"{outputs[0].topic} lists the output of "
                    f"{name_of(flow.promise, matched, record)} {PREEXISTING}, which would hide a "
                    "loss: delete the outputs before each run, with --setup or in a fixture"
                )


def _check_keys(
    records: Sequence[LoggedRecord],
    names: tuple[str, ...],
    key_of: Callable[[Content], Key],
    option: str,
) -> None:
    if not records or any(not is_missing(key_of(record.content)) for record in records):
        return
    topic = records[0].topic
    if names == (RECORD_KEY,):
        raise InvalidRequest(
            f"the records of {topic} have no key: name a field of their values, or header:NAME, "
            f"with {option} FIELD"
        )
    fields = sorted({name for record in records for name in fields_of(record.content)})
    headers = sorted({name for record in records for name, _ in record.content.headers})
    available = [*fields, *(f"header:{name}" for name in headers)][:_NAMES_SHOWN_MAX]
    paths = wrapped_keys(records[0].content, names) or ["FIELD"] * len(names)
    options = " ".join(f"{option} {shlex.quote(path)}" for path in paths)
    raise InvalidRequest(
        f"no record of {topic} has {' or '.join(names)}: there are "
        + (", ".join(available) or "no JSON objects or headers")
        + (f". Use {options} instead." if available else "")
    )

"""Learns an application's specification from the histories of its runs without trouble."""

from bisect import bisect
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import partial
from itertools import chain
from operator import itemgetter
from typing import NamedTuple

import msgspec

from tidings.testing.trouble.history.events import Event, What, is_empty_fetch
from tidings.testing.trouble.history.keys import FIELD, RECORD_KEY, key_of
from tidings.testing.trouble.history.outputs import TABLE_PREFIX, Medium, medium_of
from tidings.testing.trouble.promises import columns
from tidings.testing.trouble.promises.baseline import Baseline, Output, Reduction
from tidings.testing.trouble.promises.dead_letters import dead_letter_id, dead_letters, digest_of
from tidings.testing.trouble.promises.differences import find_differences, input_digest, output_rows
from tidings.testing.trouble.promises.flow import Flow
from tidings.testing.trouble.promises.judge import verdict_of
from tidings.testing.trouble.promises.losses import name_of
from tidings.testing.trouble.promises.order import judge_order
from tidings.testing.trouble.promises.promise import Promise
from tidings.testing.trouble.promises.records import LoggedRecord
from tidings.testing.trouble.promises.rows import KEY, rows_of, rows_without
from tidings.testing.trouble.promises.verdict import Breach, Verdict
from tidings.testing.trouble.promises.views import BY_OPTION, Conflict, Inputs, OutputLearner

History = Sequence[Event]


class Rules(NamedTuple):
    """What the user has said about the comparison."""

    is_strict: bool = True
    """See `Baseline`."""
    topics: Sequence[str] = ()
    """The sinks that the user has named without a key. No other topics are outputs then."""
    ignored: Sequence[str] = ()
    """Shell patterns for the names of outputs, and for `OUTPUT.COLUMN`."""
    has_fixed_input: bool = True
    """Whether every run gets the same records."""

    def ignores(self, output: str, column: str = "") -> bool:
        """Whether the user has excluded an output, or one of its columns."""
        name = output.removeprefix(TABLE_PREFIX) + f".{column}" * bool(column)
        return any(name == pattern or fnmatchcase(name, pattern) for pattern in self.ignored)


class Lesson(NamedTuple):
    """What some baselines show."""

    promise: Promise
    """The stated promise, with its baseline."""
    conflicts: Sequence[Conflict] = ()
    """What is wrong with the baselines themselves. The outputs concerned are not compared."""
    has_one_input: bool = True
    """Whether all baselines had the same input. Otherwise no output is compared."""


def learn(
    stated: Promise, histories: Sequence[History], rules: Rules, restless: Sequence[str] = ()
) -> Lesson:
    """Return what every run of an application must end with.

    Args:
        stated: The user's promise, without a baseline.
        histories: Runs without trouble. The first one had its whole input at the start.
        rules: The user's other options.
        restless: The outputs that keep changing while there is no input.
    """
    flows = [Flow(stated, history) for history in histories]
    generated = () if rules.has_fixed_input else _generated_fields(flows)
    if generated is None:
        return Lesson(stated, has_one_input=False)
    outputs, ignored, conflicts = _learn_outputs(flows, rules, restless, generated)
    # The application may write its own source, from an outbox.
    may_relay = stated.is_learned and not rules.has_fixed_input
    baseline = Baseline(
        outputs=tuple(outputs),
        ignored=tuple(ignored.items()),
        is_confirmed=len(flows) > 1,
        is_strict=rules.is_strict,
        once=stated.once,
        commits_all=all(
            record.is_withdrawn or flow.has_passed(record)
            for flow in flows
            for record in flow.inputs
        ),
        has_stages=len(outputs) + len(ignored) > 1 or not stated.offsets or may_relay,
        input_digest="" if rules.has_fixed_input else input_digest(flows[0], generated),
        generated_fields=generated,
    )
    promise = msgspec.structs.replace(stated, baseline=baseline)
    if stated.sinks:
        # A record may have several outputs by design, if they are not copies of each other.
        is_distinct = len(flows) > 1 and not ignored and all(map(_has_distinct_rows, outputs))
        is_plural = stated.once and is_distinct and _is_plural(flows[0])
        promise = msgspec.structs.replace(promise, once=stated.once and not is_plural)
        promise = _with(promise, once=stated.once and (is_plural or rules.is_strict))
    elif stated.is_learned:
        promise = _learn_habits(_learn_key(promise, flows[0]), histories)
        conflicts += _unfinished_work(promise, _before_stop(histories[0]))
        conflicts += _repeats(promise, flows[0])
    if not stated.sinks:
        ends_at_stop = any(find_differences(Flow(promise, _before_stop(h))) for h in histories)
        promise = _with(promise, ends_at_stop=ends_at_stop)
    flow = Flow(promise, histories[0])
    letters = [dead_letter_id(flow, *letter) for letter in dead_letters(flow)]
    return Lesson(_with(promise, dead_letters=tuple(letters)), conflicts)


def widen(promise: Promise, histories: Sequence[History]) -> Promise:
    """Return a promise that also accepts the results of baselines with a part of the input."""
    assert promise.baseline is not None
    flows = [Flow(promise, history) for history in histories]
    outputs = []
    for output in promise.baseline.outputs:
        samples = [[row for row, _ in output_rows(flow, output.name)] for flow in flows]
        views = tuple(view.expecting(samples) for view in output.views)
        outputs.append(msgspec.structs.replace(output, views=views))
    return _with(promise, outputs=tuple(outputs))


def compared_columns(lesson: Lesson) -> set[tuple[str, str]]:
    """Return the outputs and columns whose values are compared, other than generated ids."""
    return {
        (output.name, column)
        for output in (lesson.promise.baseline.outputs if lesson.promise.baseline else ())
        for view in output.views
        for column in (*view.columns, *[view.reduction.name] * (view.reduction is Reduction.LAST))
        if not columns.is_id(column)
    }


def in_order_of_processing(flow: Flow, records: Sequence[LoggedRecord]) -> list[LoggedRecord]:
    """Sort inputs as the application has most likely processed them: by commit, then by fetch."""
    # For each type of event and each partition: the growing end offsets, and when each was reached.
    ends: dict[tuple[What, str, int], list[tuple[int, int]]] = defaultdict(lambda: [(0, -1)])
    for index, event in enumerate(flow.events):
        if event.what in (What.COMMITTED, What.FETCHED):
            end = event.first if event.what is What.COMMITTED else event.last + 1
            reached = ends[event.what, event.topic, event.partition]
            reached += [(end, index)] * (end > reached[-1][0])

    def first_steps(record: LoggedRecord) -> list[int]:
        steps = []
        for what in (What.COMMITTED, What.FETCHED):
            reached = ends[what, record.topic, record.partition]
            position = bisect(reached, record.offset, key=itemgetter(0))
            steps.append(reached[position][1] if position < len(reached) else len(flow.events))
        return steps

    return sorted(records, key=first_steps)


def _before_stop(history: History) -> History:
    """Return a history without what the application did while it was being stopped."""
    stop = next((i for i, event in enumerate(history) if event.what is What.STOPPED), len(history))
    return [event for i, event in enumerate(history) if i < stop or event.what is What.WITHDRAWN]


def _with(promise: Promise, **changes: object) -> Promise:
    assert promise.baseline is not None
    baseline = msgspec.structs.replace(promise.baseline, **changes)
    return msgspec.structs.replace(promise, baseline=baseline)


def _generated_fields(flows: Sequence[Flow]) -> tuple[str, ...] | None:
    """Return the fields in which the baselines' inputs differ; None if they are other records.

    A service that turns requests into records adds ids and timestamps. The remaining fields must
    still tell each record from the others.
    """
    if len(set(map(input_digest, flows))) == 1:
        return ()
    inputs = [[record for record in flow.inputs if not record.is_withdrawn] for flow in flows]
    first, *others = (Inputs(list(map(rows_of, records))).values for records in inputs)
    names = tuple(name for name in first if any(first[name] != other[name] for other in others))
    identities = {record.content: digest_of([record], names) for record in inputs[0]}
    is_identified = len(names) < len(first) and len(set(identities.values())) == len(identities)
    is_same = len({input_digest(flow, names) for flow in flows}) == 1
    return names if flows[0].promise.is_learned and is_identified and is_same else None


def _learn_outputs(
    flows: Sequence[Flow], rules: Rules, restless: Sequence[str], generated: Sequence[str]
) -> tuple[list[Output], dict[str, str], list[Conflict]]:
    promise = flows[0].promise
    distinct = {record.content: record for record in flows[0].inputs if not record.is_withdrawn}
    records = distinct.values() if promise.duplicate_inputs else flows[0].inputs
    is_named = promise.sinks or promise.key != (RECORD_KEY,)
    inputs = Inputs(
        [rows_without(record, generated) for record in records if not record.is_withdrawn],
        [name.removeprefix(FIELD) or KEY for name in promise.key] if is_named else (),
    )
    read = {event.topic for flow in flows for event in flow.events if event.what is What.FETCHED}
    outputs, ignored, all_conflicts = [], {}, []
    for name in _output_names(flows, rules):
        samples = [[row for row, _ in output_rows(flow, name)] for flow in flows]
        if reason := _reason_to_ignore(name, flows, rules, restless):
            ignored[name] = reason
            continue
        if not any(samples):
            ignored[name] = "empty at the end"
            continue
        learner = OutputLearner(
            name,
            samples,
            inputs,
            primary_key=_primary_key(flows, name),
            is_ignored=partial(rules.ignores, name),
            is_strict=rules.is_strict,
        )
        output, conflicts = learner.learn(is_ordered=promise.ordered), learner.conflicts()
        is_linked = isinstance(output, Output) and output.link is not None
        if name in read and not is_linked and name not in (*promise.sinks, *rules.topics):
            ignored[name] = "the application reads it back"
        elif conflicts:
            ignored[name] = "its baselines disagree"
            all_conflicts += conflicts
        elif isinstance(output, str):
            ignored[name] = output
        else:
            is_unique = output.link is not None and output.link.is_unique
            is_mirror = is_unique and len(output.views[0].groups) == len(inputs.records)
            outputs.append(msgspec.structs.replace(output, mirrors_input=is_mirror))
    return outputs, ignored, all_conflicts


def _output_names(flows: Sequence[Flow], rules: Rules) -> Iterator[str]:
    promise = flows[0].promise
    named = (*promise.destinations, *rules.topics)
    has_named_topics = Medium.TOPIC in map(medium_of, named)
    for name in dict.fromkeys(chain(*(flow.topics.names for flow in flows), rules.topics)):
        is_topic = medium_of(name) is Medium.TOPIC
        is_implied = not (is_topic and (has_named_topics or name.startswith("_")))
        if name in named or (rules.is_strict and is_implied and name not in promise.sources):
            yield name


def _reason_to_ignore(
    name: str, flows: Sequence[Flow], rules: Rules, restless: Sequence[str]
) -> str:
    if rules.ignores(name):
        return BY_OPTION
    if name in (*flows[0].promise.sinks, *rules.topics):
        return ""
    if name in restless:
        return "changes even without input"
    if medium_of(name) is Medium.TOPIC and columns.is_internal(name):
        return "state of a stream processor"
    is_consumed = any(
        event.what is What.COMMITTED and event.topic == name for event in flows[0].events
    )
    if is_consumed and not columns.is_for_dead_letters(name):
        return "holds records in transit"
    counts = {len(output_rows(flow, name)) for flow in flows}
    if len(counts) == 1 and any(_precedes_input(flow, name) for flow in flows):
        return "written before any input"
    return ""


def _precedes_input(flow: Flow, name: str) -> bool:
    records = flow.topics.records_of(name)
    last = max((record.removed or record.event for record in records), default=len(flow.events))
    return bool(records) and not any(
        event.what in (What.FETCHED, What.APPEARED)
        and event.topic in flow.promise.origins
        and not is_empty_fetch(event)
        for event in flow.events[:last]
    )


def _primary_key(flows: Sequence[Flow], name: str) -> list[str]:
    """Return the columns of a table's primary key, which are the fields of its records' keys."""
    for record in flows[0].topics.records_of(name)[:1] if medium_of(name) is Medium.TABLE else ():
        with suppress(msgspec.DecodeError):
            return list(msgspec.json.decode(str(record.content.key), type=dict))
    return []


def _has_distinct_rows(output: Output) -> bool:
    return output.counts_repeats and all(row.most == 1 for row in output.views[0].rows)


def _is_plural(flow: Flow) -> bool:
    """Whether a run has several outputs of one record in a sink."""
    return any(
        Breach.REPEATED in verdict_of(Flow(part, flow.events)).counts for part in flow.promise.parts
    )


def _repeats(promise: Promise, flow: Flow) -> Iterator[Conflict]:
    """With `once`, a baseline must not repeat effects either."""
    assert promise.baseline is not None
    if len({record.content for record in flow.inputs}) < len(flow.inputs) or not promise.once:
        return
    for output in promise.baseline.outputs:
        is_plain = not any("[]" in column for column in output.views[0].names)
        if output.link and output.link.is_unique and output.counts_repeats and is_plain:
            for row in output.views[0].rows:
                if row.least > 1:
                    subject = f"{output.link.column} {row.values[0]}"
                    yield Conflict(0, f"{output.name} has {row.least} equal rows for {subject}")
                    break


def _learn_key(promise: Promise, flow: Flow) -> Promise:
    """Find the field by which the outputs identify their input record."""
    assert promise.baseline is not None
    for output in promise.baseline.outputs:
        if output.link is not None and output.link.is_unique:
            key = (RECORD_KEY if output.link.field == KEY else output.link.field,)
            if all(None not in key_of(record.content, key) for record in flow.inputs):
                return _with(msgspec.structs.replace(promise, key=key), key=output.link.field)
    return promise


def _learn_habits(promise: Promise, histories: Sequence[History]) -> Promise:
    """Require the order of outputs and commits that all baselines keep."""
    baseline = promise.baseline
    assert baseline is not None
    if not baseline.key:
        return _with(promise, has_stages=True)
    strictest = _with(promise, commits_after_output=True, commits_promptly=True)
    flows = [Flow(strictest, history) for history in histories]
    breaches = {kind for flow in flows for kind in verdict_of(flow).counts}
    outputs = [_with_order(output, flows) for output in baseline.outputs]
    # A record without an output yet, as in an open window, rightly holds back later commits.
    is_one_to_one = all(any(matched.outputs) for matched in flows[0].matches)
    has_commits = any(event.what is What.COMMITTED for event in histories[0])
    is_early = Breach.EARLY in breaches or not has_commits
    return _with(
        promise,
        outputs=tuple(outputs),
        commits_after_output=promise.offsets and not is_early,
        commits_promptly=promise.offsets
        and has_commits
        and (is_one_to_one or baseline.commits_all),
        has_stages=baseline.has_stages or is_early or not baseline.commits_all,
    )


def _with_order(output: Output, flows: Sequence[Flow]) -> Output:
    if not flows[0].promise.ordered or medium_of(output.name) is not Medium.TOPIC:
        return output
    verdict = Verdict(source="", sink="", inputs=2, outputs=2)
    for flow in flows:
        judge_order(flow, verdict, output.name)
    is_ordered = verdict.is_kept and len(verdict.notes) < len(flows)
    return msgspec.structs.replace(output, is_ordered=is_ordered, is_disordered=not verdict.is_kept)


def _unfinished_work(promise: Promise, history: History) -> Iterator[Conflict]:
    """Find the records at which a baseline got stuck, since their absence is no specification."""
    flow = Flow(promise, history)
    if not promise.offsets or not any(map(flow.has_passed, flow.inputs)):
        return
    pairs = [(matched, *pair) for matched in flow.matches for pair in matched.pairs()]
    stuck = [(m, r) for m, r, outputs in pairs if not outputs and not flow.has_passed(r)]
    is_one_to_one = all(outputs for _, record, outputs in pairs if flow.has_passed(record))
    if stuck and (is_one_to_one or 2 * len(stuck) > len(pairs)):
        more = f" and {len(stuck) - 1} more" * (len(stuck) > 1)
        yield Conflict(0, f"{name_of(promise, *stuck[0])}{more} got no output and no commit")

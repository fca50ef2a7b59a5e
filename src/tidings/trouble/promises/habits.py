"""Learns from the baselines when an application commits, and which order its outputs keep."""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import chain, starmap
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from tidings.trouble.history.events import Event, What, has_client, is_empty_fetch
from tidings.trouble.history.keys import RECORD_KEY, key_of
from tidings.trouble.history.outputs import Medium, is_expiring, medium_of
from tidings.trouble.promises import comparison
from tidings.trouble.promises.baseline import Baseline, Output
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.judge import verdict_of
from tidings.trouble.promises.losses import name_of
from tidings.trouble.promises.order import judge_order
from tidings.trouble.promises.promise import Commits, Promise
from tidings.trouble.promises.results import Results
from tidings.trouble.promises.rows import KEY
from tidings.trouble.promises.verdict import Breach, Doubts, Verdict, and_more


class Conflict(NamedTuple):
    """A broken promise or a disagreement in a run without trouble."""

    sample: int
    """The index of the baseline that is wrong."""
    sentence: str
    output: str = ""


class Lesson(msgspec.Struct):
    """The promise, conflicts and doubts that were learned from the baselines."""

    promise: Promise
    """The stated promise, with its baseline."""
    conflicts: list[Conflict] = []
    doubts: Doubts = {}
    disputed: list[str] = []
    """The outputs whose rows differ among the baselines, although they should not."""


def learn_habits(lesson: Lesson, histories: Sequence[Sequence[Event]]) -> None:
    """Add the application's habits, such as its order of outputs and commits, to a lesson."""
    promise, baseline = lesson.promise, lesson.promise.baseline
    assert baseline is not None
    flows = [Flow(promise, history) for history in histories]
    # An outbox may be ignored, or be the way in which the application writes its own source.
    may_relay = not (promise.offsets and baseline.rules.has_fixed_input) or baseline.rules.ignored
    has_stages = bool(may_relay) or any(_has_stages(flow, baseline) for flow in flows)
    lesson.promise = promise = promise.with_baseline(has_stages=has_stages)
    groups = [event.group for event in flows[0].events if event.what is What.JOINED]
    records = [(flow, r) for flow in flows for r in flow.inputs if not r.is_listed]
    if groups and records and promise.offsets and not any(starmap(Flow.has_passed, records)):
        lesson.doubts[("--any-offsets",)] = f"the group {groups[0]} never committed an offset"
    if promise.sinks:
        # A record may have several outputs by design, if they are not copies of each other.
        is_distinct = all(o.counts_repeats and _most_equal(o)[0] == 1 for o in baseline.outputs)
        verdicts = (verdict_of(Flow(part, histories[0])) for part in promise.parts)
        is_plural = len(flows) > 1 and any(Breach.REPEATED in v.counts for v in verdicts)
        if is_plural and is_distinct:
            lesson.promise = replace(promise, once=False)
        return
    stopped = [Flow(promise, _before_stop(history)) for history in histories]
    ends_at_stop = any(_differ(baseline, *pair) for pair in zip(flows, stopped, strict=True))
    lesson.promise = promise.with_baseline(ends_at_stop=ends_at_stop)
    if promise.source_traits.has_late_results:
        lesson.promise = lesson.promise.with_baseline(has_stages=True)
        if not any(event.what is What.PRODUCED and has_client(event) for event in histories[0]):
            lesson.doubts[()] = (
                f"no {promise.source_traits.noun} led to a record in Kafka: see the application's "
                "log. If it polls an outbox rarely, raise --idle-timeout"
            )
        if promise.offsets and (stuck := stuck_topics(histories).intersection(baseline.names)):
            lesson.doubts[("--any-offsets",)] = (
                f"the consumer of {min(stuck)} never committed an offset: see the application's log"
            )
    elif promise.commits is not Commits.REQUIRED:
        _learn_commits(lesson, baseline, flows)
        lesson.conflicts += _unfinished_work(Flow(lesson.promise, stopped[0].events))
        if promise.once and len({r.content for r in flows[0].inputs}) == len(flows[0].inputs):
            lesson.conflicts += _repeats(baseline)


def stuck_topics(histories: Sequence[Sequence[Event]]) -> set[str]:
    """Return the topics whose records a member of a group has read, but never committed."""
    events = list(chain(*histories))
    members = {event.client for event in events if event.what is What.JOINED}
    fetches = (e for e in events if e.what is What.FETCHED and not is_empty_fetch(e))
    committed = {event.topic for event in events if event.what is What.COMMITTED and event.first}
    return {event.topic for event in fetches if event.client in members} - committed


def _before_stop(history: Sequence[Event]) -> list[Event]:
    """Return a history without what the application did while it was being stopped."""
    stop = next((i for i, event in enumerate(history) if event.what is What.STOPPED), len(history))
    return [event for i, event in enumerate(history) if i < stop or event.what is What.WITHDRAWN]


def _differ(baseline: Baseline, flow: Flow, earlier: Flow) -> bool:
    rows, earlier_rows = (Results(entry, baseline.rules).rows for entry in (flow, earlier))
    certain = [o for o in baseline.outputs if o.name not in baseline.uncertain]
    return any(comparison.compare(o, rows[o.name], earlier_rows[o.name]) for o in certain)


def _has_stages(flow: Flow, baseline: Baseline) -> bool:
    """Whether the application works in stages, so that outputs may follow the last commit.

    That is assumed if an output did follow the last commit, or if records passed through an
    intermediate topic or table.
    """
    commits = {
        (e.topic, e.partition, e.first): i
        for i, e in reversed(list(enumerate(flow.events)))
        if e.what is What.COMMITTED
    }
    last = flow.topics.end_of(max(commits.values(), default=0)) or 0
    totals = [output.name for output in baseline.outputs if not output.is_per_record]
    return bool(flow.transit.topics or not commits) or any(
        record.absent >= last or (record.removed and name not in totals)
        for name in flow.topics.names
        for record in flow.topics.records_of(name)
    )


def _learn_commits(lesson: Lesson, baseline: Baseline, flows: Sequence[Flow]) -> None:
    """Add to the promise any order between outputs and commits that all baselines keep."""
    passed = [flow.has_passed(r) for flow in flows for r in flow.inputs if not r.is_withdrawn]
    commits = Commits.AWAITED if all(passed) else Commits.OPTIONAL
    promise = lesson.promise = replace(lesson.promise, commits=commits)
    lasting = [output for output in baseline.outputs if not is_expiring(output.name)]
    for field in (o.link.field for o in lasting if o.link and o.is_per_record):
        key = (RECORD_KEY if field == KEY else field,)
        if all(None not in key_of(record.content, key) for record in flows[0].inputs):
            promise = replace(promise, key=key).with_baseline(key=field)
            break
    else:
        return
    flows = [Flow(replace(promise, checks_early_commits=True), flow.events) for flow in flows]
    has_commits = any(event.what is What.COMMITTED for event in flows[0].events)
    is_early = not has_commits or any(Breach.EARLY in verdict_of(flow).counts for flow in flows)
    # A record without an output yet, as in an open window, rightly holds back later commits.
    is_prompt = has_commits and (all(passed) or all(any(m.outputs) for m in flows[0].matches))
    promise = replace(promise, checks_early_commits=not is_early, checks_late_commits=is_prompt)
    lesson.promise = promise.with_baseline(has_stages=True) if is_early else promise
    for output in baseline.outputs if promise.ordered else ():
        if medium_of(output.name) is Medium.TOPIC and output.name not in baseline.uncertain:
            verdict = Verdict(source="", sink="", inputs=2, outputs=2)
            for flow in flows:
                judge_order(flow, verdict, output.name)
            output.is_ordered = verdict.is_kept and len(verdict.notes) < len(flows)
            for violation in verdict.violations[:1]:
                lesson.doubts[("--any-order",)] = f"even without trouble, {violation.sentence}"


def _most_equal(output: Output) -> tuple[int, str]:
    """Return how often the most frequent row occurs, and its description."""
    counts = Counter(comparison.key_of(output, row) for row in output.rows)
    row = max(output.rows, key=lambda row: counts[comparison.key_of(output, row)], default={})
    return counts[comparison.key_of(output, row)], comparison.describe(output, row)


def _repeats(baseline: Baseline) -> Iterator[Conflict]:
    """Yield a conflict for each output that a baseline repeats although `once` was promised.

    Equal items within one list are not repeats.
    """
    for output in baseline.outputs:
        (count, row), has_items = _most_equal(output), "[]" in "".join(output.columns)
        is_effect = output.is_per_record and output.counts_repeats and not is_expiring(output.name)
        if count > 1 and is_effect and not has_items:
            yield Conflict(-1, f"{output.name} has {row} {count} times")


def _unfinished_work(flow: Flow) -> Iterator[Conflict]:
    """Yield a conflict if a baseline got stuck at records that have no output and no commit.

    Otherwise later runs would be allowed to omit the outputs of those records.
    """
    promise = flow.promise
    if not promise.offsets or not any(map(flow.has_passed, flow.inputs)):
        return
    pairs = [(matched, *pair) for matched in flow.matches for pair in matched.pairs()]
    stuck = [(m, r) for m, r, outputs in pairs if not outputs and not flow.has_passed(r)]
    is_one_to_one = all(outputs for _, record, outputs in pairs if flow.has_passed(record))
    if stuck and (is_one_to_one or 2 * len(stuck) > len(pairs)):
        more = and_more(len(stuck) - 1)
        yield Conflict(0, f"{name_of(promise, *stuck[0])}{more} got no output and no commit")

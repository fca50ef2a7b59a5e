"""Learns an application's specification from the histories of its runs without trouble."""

from collections.abc import Collection, Sequence
from itertools import chain
from typing import NamedTuple

from msgspec.structs import replace

from tidings.trouble.history.events import Event
from tidings.trouble.history.keys import FIELD, RECORD_KEY
from tidings.trouble.history.outputs import Medium, is_expiring, medium_of
from tidings.trouble.promises import columns, generated, habits, names
from tidings.trouble.promises.baseline import (
    EVERYTHING,
    Baseline,
    Column,
    Output,
    Rules,
    subject_of,
)
from tidings.trouble.promises.comparison import compare, reduced, total_of
from tidings.trouble.promises.dead_letters import find_dead_letters
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.habits import Conflict, Lesson
from tidings.trouble.promises.promise import Promise
from tidings.trouble.promises.reach import doubts_about_reach
from tidings.trouble.promises.results import Results, digest_of
from tidings.trouble.promises.rows import KEY, PATH, Row, rows_of
from tidings.trouble.promises.totals import find_directions
from tidings.trouble.promises.verdict import Breach, and_more, ignoring


class Evidence(NamedTuple):
    """The histories that the runs without trouble have left."""

    histories: Sequence[Sequence[Event]]
    """Runs with the same order of records: first all at once, and then one record at a time."""
    partial: Sequence[Event] = ()
    """A run that lacks the first records, if there is one."""
    unshifted: Collection[Column] = ()
    """The ids that a database generates, but with the same values in each run."""
    restless: Collection[str] = ()
    """The outputs that keep changing while there is no input."""


def learn(stated: Promise, rules: Rules, evidence: Evidence) -> Lesson:
    """Learn from the baselines which results every run must have.

    If the baselines had unrelated inputs, the promise gets no baseline to compare with.
    """
    samples = [Results(Flow(stated, history), rules) for history in evidence.histories]
    partial = Results(Flow(stated, evidence.partial), rules) if evidence.partial else None
    fields = () if rules.has_fixed_input else _generated_fields(samples)
    lesson, full = Lesson(stated), samples[-1]
    if fields is None:
        if not rules.ignores_all:
            doubt = "results were not compared, because the input differs between runs"
            lesson.doubts[ignoring(EVERYTHING)] = doubt
        return lesson
    outputs, uncertain = {}, {}
    for name in dict.fromkeys(chain(*(sample.rows for sample in samples))):
        known = dict.fromkeys(c for sample in samples for row in sample.rows[name] for c in row)
        outputs[name] = output = Output(name=name, columns=list(known))
        output.generated = generated.find_generated(output, samples, evidence.unshifted)
        output.precedes_input = _had_no_input(full, name)
        if reason := _uncertainty(output, full, rules, evidence.restless):
            uncertain[name] = reason
    generated.add_row_numbers(outputs, evidence.unshifted, full, partial)
    outputs = {name: _learn_output(output, samples, partial) for name, output in outputs.items()}
    for name, output in outputs.items():
        if name in evidence.restless and not output.link:  # Heartbeats come in any number.
            output.is_counted = output.counts_repeats = False
        if not output.precedes_input:
            is_certain = name not in uncertain
            _note_disorder(output, samples, lesson)
            _note_disagreement(output, samples, lesson, is_certain=is_certain)
        if ignoring(name) in lesson.doubts:
            uncertain[name] = "runs without trouble disagree about it too"
    generated.add_references(outputs, samples)
    for name, output in outputs.items():
        for reference in output.references:
            if (origin := reference.targets[0][0]) == name or medium_of(origin).is_stream:
                uncertain[subject_of(name, reference.column)] = "it may be no reference"
    baseline = Baseline(
        rules=rules,
        outputs=tuple(outputs.values()),
        uncertain=uncertain,
        once=stated.once,
        input_digest="" if rules.has_fixed_input else digest_of(full.inputs, fields),
        generated_fields=fields,
    )
    lesson.promise = expecting(replace(stated, baseline=baseline), evidence.histories[-1])
    habits.learn_habits(lesson, evidence.histories)
    _note_dead_letters(lesson, evidence.histories[-1])
    lesson.doubts |= doubts_about_reach(baseline, samples, evidence.restless)
    return lesson


def expecting(promise: Promise, history: Sequence[Event]) -> Promise:
    """Return a promise that expects the rows in `history`, such as a reordered baseline's."""
    assert promise.baseline is not None
    results = Results(Flow(promise, history), promise.baseline.rules)
    known = {output.name: output for output in promise.baseline.outputs}
    outputs = [
        replace(
            known.get(name) or Output(name=name),
            rows=results.rows[name],
            positions=columns.find_positions(name, results),
        )
        for name in dict.fromkeys((*known, *results.rows))
    ]
    return promise.with_baseline(outputs=tuple(outputs), names=tuple(o.name for o in outputs))


def _generated_fields(samples: Sequence[Results]) -> tuple[str, ...] | None:
    """Return the input fields that differ between baselines; None if the inputs are unrelated.

    A service that turns requests into records adds ids and timestamps, which differ. The remaining
    fields must still identify each record.
    """
    first = samples[0].fields
    others = [sample.fields for sample in samples[1:]]
    fields = tuple(f for f in first if any(set(first[f]) != set(o.get(f, ())) for o in others))
    identities = {record.content: digest_of([record], fields) for record in samples[0].inputs}
    is_identified = len(fields) < len(first) and len(set(identities.values())) == len(identities)
    is_same = len({digest_of(sample.inputs, fields) for sample in samples}) == 1
    return fields if is_same and (is_identified or not fields) else None


def _had_no_input(sample: Results, name: str) -> bool:
    first_input = min((record.event for record in sample.inputs), default=0)
    records = sample.flow.topics.records_of(name)
    return bool(records) and all(
        (record.removed or record.event) < first_input for record in records
    )


def _uncertainty(output: Output, sample: Results, rules: Rules, restless: Collection[str]) -> str:
    name, flow = output.name, sample.flow
    is_stage = name in flow.transit.topics and not flow.promise.source_traits.has_late_results
    reasons = (
        (name in (*flow.promise.sinks, *rules.topics), ""),
        (is_expiring(name), "its keys have an expiry, so it may be a cache"),
        (name in restless, "it changes even without input"),
        (output.precedes_input, "the application writes it while it starts"),
        (names.is_internal(name), "its name suggests the state of a stream processor"),
        (is_stage, "the application consumes it itself"),
        (name in sample.read & flow.topics.compacted, "the application reads it back"),
    )
    return next((reason for applies, reason in reasons if applies), "")


def _learn_output(output: Output, samples: Sequence[Results], partial: Results | None) -> Output:
    full, promise, name = samples[-1], samples[-1].flow.promise, output.name
    is_named, is_stream = promise.sinks or promise.key != (RECORD_KEY,), medium_of(name).is_stream
    keys = [key.removeprefix(FIELD) or KEY for key in promise.key] if is_named else []
    output.link = columns.find_link(output, [*samples, partial or full], keys)
    output.following = [
        c for c in output.columns if columns.follows_input(output, c, full, partial)
    ]
    if partial is not None and is_stream:
        output = columns.with_running_totals(output, full, partial)
    output = columns.with_batching(output, samples)
    output.directions = find_directions(output, samples)
    is_plain = not (output.is_per_record or output.summed or output.running)
    output.keeps_latest = bool(is_stream and output.link and promise.ordered and is_plain)
    output.contested = columns.find_contested(output, full) if output.keeps_latest else []
    if not (output.summed or output.has_updates):  # A repeat changes these results.
        output.identifiers = generated.find_identifiers(output, samples)
    has_effects = output.link or 2 * len(full.rows[name]) >= len(full.inputs)
    has_one_size = output.is_per_record or len({len(sample.rows[name]) for sample in samples}) == 1
    is_idempotent = name.startswith(("PUT ", "DELETE ")) or name in full.flow.transit.topics
    return replace(output, counts_repeats=bool(has_effects) and has_one_size and not is_idempotent)


def _note_disorder(output: Output, samples: Sequence[Results], lesson: Lesson) -> None:
    """Add a doubt if the baselines disagree about the latest record of a key."""
    if not (output.keeps_latest and output.link and columns.agree(output, samples)):
        return
    groups, rows = samples[0].fields[output.link.field].values(), samples[-1].rows[output.name]
    is_key = all(r.content.key == (group[0].content.key or "") for group in groups for r in group)
    for mismatch in chain(*(compare(output, rows, s.rows[output.name]) for s in samples)):
        output.keeps_latest = False
        if is_key:
            lesson.doubts[("--any-order",)] = f"even without trouble, {mismatch.sentence}"


def _note_disagreement(
    output: Output, samples: Sequence[Results], lesson: Lesson, *, is_certain: bool
) -> None:
    """Add a conflict for a missing row or a wrong sum of the input, and otherwise a doubt."""
    name, exact = output.name, replace(output, unstable=[], counts_repeats=False)
    records = [row for record in samples[0].inputs for row in rows_of(record)]
    totals = {total_of(records, field) for field in samples[0].fields} - {"0"}
    totals.add(str(len(samples[0].inputs)))
    right = max(reversed(samples), key=lambda sample: len(sample.rows[name]))
    has_rows = columns.agree(output, samples)
    for index, sample in enumerate(samples):
        mismatches = compare(exact, right.rows[name], sample.rows[name])
        lost = [mismatch for mismatch in mismatches if mismatch.kind is Breach.LOST]
        is_subset = len(lost) == len(mismatches) <= len(sample.rows[name])
        is_loss = lost and not has_rows and (output.link or is_subset)
        ours, theirs = (reduced(exact, entry.rows[name]) for entry in (sample, right))
        has_wrong_sum = not output.is_per_record and any(
            (total_of(ours, column) in totals) != (total_of(theirs, column) in totals)
            for column in {column for mismatch in mismatches for column in mismatch.columns}
            if _may_be_sum(column, ours, theirs)
        )
        more = and_more(len(mismatches) - 1, ", ")
        for sentence in (entry.sentence + more for entry in (lost if is_loss else mismatches)[:1]):
            lesson.disputed.append(name)
            if is_certain and (is_loss or has_wrong_sum):
                lesson.conflicts.append(Conflict(index, sentence, name))
            for column in output.unstable if has_rows else [""]:
                doubt = f"runs without trouble disagree: in one, {sentence}"
                lesson.doubts.setdefault(ignoring(subject_of(name, column)), doubt)
    output.counts_repeats &= output.is_per_record or not output.unstable


def _may_be_sum(column: str, *baselines: Sequence[Row]) -> bool:
    """Whether a column may add up the input, rather than name a resource or a run.

    A label that all rows of a run share, such as its number, adds up to any total by chance.
    """
    is_label = all(len(rows) > 1 == len({row.get(column) for row in rows}) for rows in baselines)
    return not (is_label or column.startswith(PATH) or names.describes_delivery(column))


def _note_dead_letters(lesson: Lesson, history: Sequence[Event]) -> None:
    """Accept the dead letters of a baseline. Add a doubt if the baseline has no other output."""
    promise, baseline = lesson.promise, lesson.promise.baseline
    assert baseline is not None
    letters = list(find_dead_letters(Results(Flow(promise, history), baseline.rules), baseline))
    lesson.promise = promise.with_baseline(dead_letters=tuple(entry.identity for entry in letters))
    results = [output.name for output in baseline.outputs if not output.precedes_input]
    is_stated = promise.sinks or baseline.rules.topics
    if results and all(map(names.is_for_dead_letters, results)) and not is_stated:
        option = ("--sink", results[0]) if medium_of(results[0]) is Medium.TOPIC else ()
        lesson.doubts[option] = f"the input led only to {results[0]}, which may have dead letters"

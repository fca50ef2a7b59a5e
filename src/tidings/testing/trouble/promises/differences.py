"""Compares the outputs of a run with those of the baselines.

A row that is missing is lost, a row with other values is different, and a row that occurs more
often is repeated. In a stream, a further record about a known subject also counts as a repeat: a
redelivered record may get another answer, and the views of final values show whether it did harm.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import chain, zip_longest
from typing import NamedTuple

from tidings.testing.trouble.history.events import What
from tidings.testing.trouble.history.keys import HEADER
from tidings.testing.trouble.history.outputs import Medium, medium_of
from tidings.testing.trouble.promises import columns
from tidings.testing.trouble.promises.baseline import (
    Baseline,
    Output,
    Reduction,
    Values,
    View,
    final_number,
)
from tidings.testing.trouble.promises.dead_letters import digest_of, new_dead_letters
from tidings.testing.trouble.promises.flow import Flow
from tidings.testing.trouble.promises.losses import location_of
from tidings.testing.trouble.promises.records import LoggedRecord
from tidings.testing.trouble.promises.rows import Row, describe_row, rows_of
from tidings.testing.trouble.promises.verdict import Breach, Verdict, Violation

NOT_COMPARED = "input"
"""The key of the warning that a run's results were not compared."""

_OTHER_INPUT = "The results of some runs were not compared, since their input was different."
_PART_OF_INPUT = "Some runs had other input, so only missing rows and records were looked for."

_IDEMPOTENCY_KEY = f"{HEADER}idempotency-key"


class Difference(NamedTuple):
    """A row in which an output differs from the baselines."""

    kind: Breach
    """`LOST` also stands for a row that may yet be written."""
    sentence: str
    inputs: Sequence[LoggedRecord]
    """The records that the row is about; empty if that is unknown."""
    record: LoggedRecord | None = None
    """The output that has the row."""


def output_rows(flow: Flow, name: str) -> list[tuple[Row, LoggedRecord]]:
    """Return the rows that an output ends with, in the order of writing."""
    records = flow.topics.records_of(name)
    if name in flow.promise.sinks:  # Other applications may write to a stated sink.
        matched = (chain(*match.outputs, match.surplus) for match in flow.matches)
        records = [record for record in chain(*matched) if record.topic == name]
    records = [record for record in records if not record.is_withdrawn and record.removed is None]
    records.sort(key=lambda record: (record.event, record.location))
    rows = [(row, record) for record in records for row in rows_of(record)]
    if medium_of(name) is not Medium.REQUESTS:
        return rows
    # A dependency applies only the first request with an idempotency key.
    first = {row.get(_IDEMPOTENCY_KEY): record for row, record in reversed(rows)}
    return [
        (row, record)
        for row, record in rows
        if _IDEMPOTENCY_KEY not in row or first[row[_IDEMPOTENCY_KEY]] is record
    ]


def input_digest(flow: Flow, generated: Sequence[str] = ()) -> str:
    """Identify the committed input of a run, without its `generated` fields."""
    return digest_of((record for record in flow.inputs if not record.is_withdrawn), generated)


def _has_other_input(flow: Flow, baseline: Baseline) -> bool:
    digest = baseline.input_digest
    return bool(digest) and digest != input_digest(flow, baseline.generated_fields)


def _mirrors(flow: Flow, baseline: Baseline) -> tuple[Output, ...]:
    """Return the outputs that can be judged with other input. A listing may have missed some."""
    media = set(map(medium_of, flow.promise.origins))
    is_certain = flow.promise.is_learned and media == {Medium.TOPIC}
    return tuple(output for output in baseline.outputs if output.mirrors_input and is_certain)


def find_differences(flow: Flow) -> list[Difference]:
    """Return the differences from the promise's baseline, except those of dead letters."""
    baseline = flow.promise.baseline
    if baseline is None or not baseline.outputs:
        return []
    outputs, compare = baseline.outputs, _Comparison.differences
    if _has_other_input(flow, baseline):
        outputs, compare = _mirrors(flow, baseline), _Comparison.unpaired
    differences = [
        difference
        for output in outputs
        for difference in compare(_Comparison(flow, baseline, output))
    ]
    given_up = {record.location for record, _ in new_dead_letters(flow)} if differences else ()
    return [d for d in differences if len(d.inputs) != 1 or d.inputs[0].location not in given_up]


def judge_results(flow: Flow, verdict: Verdict) -> None:
    """Add the differences from the promise's baseline, unless a violation already explains them."""
    baseline = flow.promise.baseline
    assert baseline is not None
    if _has_other_input(flow, baseline):
        if not _mirrors(flow, baseline):
            verdict.warnings[NOT_COMPARED] = _OTHER_INPUT
            return
        verdict.warnings["part of the input"] = _PART_OF_INPUT
    missing = {record.location for _, record in flow.missing()}
    pending = {record.location for record in flow.inputs if not flow.is_settled(record)}
    sinks, last_trouble = flow.promise.sinks, _last_trouble(flow)
    repeats: list[str] = []
    for kind, sentence, inputs, record in find_differences(flow):
        if kind is Breach.REPEATED and flow.promise.once and record and record.topic in sinks:
            continue
        if kind is Breach.REPEATED and not baseline.once:
            repeats.append(sentence)
            continue
        causes = {cause.location for cause in inputs}
        if sinks and (causes & missing if inputs else missing):
            continue
        is_pending = kind is not Breach.REPEATED and bool(causes & pending if inputs else pending)
        is_lost = kind is Breach.LOST
        shown = [*inputs[-1:], *filter(None, [record])]
        violation = Violation(
            kind=Breach.UNPROCESSED if is_pending and (is_lost or missing) else kind,
            sentence=sentence + (f" (input: {location_of(inputs[0])})" if len(inputs) == 1 else ""),
            locations=tuple(entry.location for entry in shown),
            events=tuple(entry.event for entry in shown) or (last_trouble,),
        )
        verdict.add(violation, is_difference=True)
    if not sinks:  # A stated promise allows all this.
        _warn(flow, baseline, repeats, verdict)


def _warn(flow: Flow, baseline: Baseline, repeats: Sequence[str], verdict: Verdict) -> None:
    if repeats:
        verdict.warnings["repeats"] = (
            f"Trouble caused repeats, which --once would make a failure. For example, {repeats[0]}."
        )
    explained = [name for _, name in new_dead_letters(flow)]
    if explained:
        verdict.warnings["dead letters"] = (
            f"Trouble sent valid records to {explained[0]}. They count as handled."
        )
    read = {event.topic for event in flow.events if event.what is What.FETCHED}
    known = {
        *explained,
        *read,
        *flow.promise.sources,
        *dict(baseline.ignored),
        *(o.name for o in baseline.outputs),
    }
    for name in flow.topics.names:
        if name not in known and not columns.is_internal(name) and output_rows(flow, name):
            verdict.warnings[name] = f"Only runs with trouble wrote {name}, which is not judged."


def _last_trouble(flow: Flow) -> int:
    troubles = (index for index, event in enumerate(flow.events) if event.what is What.TROUBLE)
    return max(troubles, default=len(flow.events) - 1)


class _Comparison:
    """The comparison of one output."""

    def __init__(self, flow: Flow, baseline: Baseline, output: Output) -> None:
        self._output = output
        self._rows = output_rows(flow, output.name)
        self._is_stream = medium_of(output.name).is_stream
        self._has_updates = any(r.removed for r in flow.topics.records_of(output.name))
        self._is_strict, self._is_confirmed = baseline.is_strict, baseline.is_confirmed
        # Malformed records and dead letters may add rows, but never take any away.
        self._may_grow = flow.has_bad_records or columns.is_for_dead_letters(output.name)
        self._has_bad_records = flow.has_bad_records
        self._inputs: dict[str | None, list[LoggedRecord]] = defaultdict(list)
        if (link := output.link) is not None:
            distinct = {record.content: record for record in flow.inputs if not record.is_withdrawn}
            for record in distinct.values():
                for value in dict.fromkeys(row.get(link.field) for row in rows_of(record)):
                    self._inputs[value].append(record)

    def differences(self) -> Iterator[Difference]:
        rows, *others = self._output.views
        found = list(self._compare(rows))
        yield from found
        # A row that differs explains its counters.
        if all(difference.kind is Breach.REPEATED for difference in found):
            for view in others:
                yield from self._compare(view)

    def unpaired(self) -> Iterator[Difference]:
        """Yield the inputs that lack their rows, and the rows that lack their input."""
        name, link, view = self._output.name, self._output.link, self._output.views[0]
        assert link is not None
        records = {row.get(link.column): record for row, record in self._rows}
        # A row with other values may say that its request has failed.
        actual = view.apply(row for row, _ in self._rows)
        complete = {row.values[0] for row in view.rows if row.values in actual}
        for (value,) in view.groups:
            row, inputs = describe_row({link.column: value}), self._inputs.get(value)
            if inputs and value not in records:
                yield Difference(Breach.LOST, f"{name} lacks {row}", inputs)
            elif value in complete and not inputs:
                sentence = f"{name} has {row}, but its record never reached the source topic"
                yield Difference(Breach.LOST, sentence, (), records[value])

    def _compare(self, view: View) -> Iterator[Difference]:
        actual = view.apply(row for row, _ in self._rows)
        records = {view.values_of(row): record for row, record in self._rows}
        allowed = {row.values: row.most for row in view.rows}
        lacking: dict[Values, list[Values]] = defaultdict(list)
        for row in view.rows:
            lacking[view.group_of(row.values)] += [row.values] * (row.least - actual[row.values])
        unexpected: dict[Values, list[Values]] = defaultdict(list)
        for values in actual:
            if values not in allowed:
                unexpected[view.group_of(values)].append(values)
        # A group needs one of its rows, even if the baselines do not agree on which.
        present = {view.group_of(values) for values in actual if values in allowed}
        examples = {view.group_of(values): values for values in reversed(allowed)}
        for group in view.groups:
            if group not in present and not lacking[group]:
                lacking[group].append(examples[group])
        for group in dict.fromkeys((*lacking, *unexpected)):
            is_known = group in examples
            for expected, values in zip_longest(lacking[group], unexpected[group]):
                if found := self._difference(view, expected, values, is_known=is_known):
                    inputs = self._inputs_of(view, expected or values)
                    yield Difference(*found, inputs, records.get(values))
        if view.reduction is Reduction.ROWS and self._output.counts_repeats:
            yield from self._repeats(view, actual, allowed, records)

    def _difference(
        self, view: View, expected: Values | None, values: Values | None, *, is_known: bool
    ) -> tuple[Breach, str] | None:
        """Classify a row that is missing, one that is unexpected, or a pair of them."""
        name, is_rows = self._output.name, view.reduction is Reduction.ROWS
        subject = name if is_rows else f"{name}, by its {view.reduction.value},"
        if values is None:
            assert expected is not None
            kind = Breach.LOST if is_rows else Breach.DIFFERENT
            return kind, f"{subject} lacks {_describe(view, expected)}"
        if expected is not None:
            if self._is_stream and self._is_confirmed and not self._is_strict:
                return None
            changed = {
                column: old
                for column, old, new in zip(view.names, expected, values, strict=True)
                if old != new
            }
            sentence = f"{subject} has {_describe(view, values, first=list(changed))}"
            # Rows with subtotals may be repeated like any others, unlike a balance that is updated.
            is_repeat = view.reduction is Reduction.SUM and not self._has_updates
            is_repeat &= final_number(values) > final_number(expected)
            return (
                Breach.REPEATED if is_repeat else Breach.DIFFERENT,
                f"{sentence} instead of {describe_row(changed)}",
            )
        if not self._is_strict or self._may_grow:
            return None
        sentence = f"{subject} has the additional {_describe(view, values)}"
        link, is_reduced = self._output.link, len(self._output.views) > 1
        if is_rows and self._is_stream and is_known and (link or is_reduced):
            return (Breach.REPEATED, sentence) if link and link.is_unique else None
        return Breach.DIFFERENT, sentence

    def _repeats(
        self,
        view: View,
        actual: Counter[Values],
        allowed: dict[Values, int],
        records: dict[Values, LoggedRecord],
    ) -> Iterator[Difference]:
        for values, most in allowed.items():
            if actual[values] > most and not self._has_bad_records:
                sentence = (
                    f"{self._output.name} has {_describe(view, values)} {actual[values]} times "
                    f"instead of {'once' if most == 1 else most}"
                )
                inputs = self._inputs_of(view, values)
                yield Difference(Breach.REPEATED, sentence, inputs, records[values])

    def _inputs_of(self, view: View, values: Values) -> list[LoggedRecord]:
        link = self._output.link
        if link is None or link.column not in view.group:
            return []
        return self._inputs.get(values[view.group.index(link.column)], [])


def _describe(view: View, values: Values, first: Sequence[str] = ()) -> str:
    """Format a row without its nulls. A long row is cut off, but not before the columns `first`."""
    row = dict(zip(view.names, values, strict=True))
    shown = (*view.group, *first, *(name for name in view.columns if row[name] is not None))
    return describe_row({name: row[name] for name in shown})

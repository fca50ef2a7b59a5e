"""Compares the results of a run with the baseline, and tells failures from doubts."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from tidings.trouble.history.events import What
from tidings.trouble.history.outputs import Medium, is_expiring, medium_of
from tidings.trouble.promises import names
from tidings.trouble.promises.baseline import Output, subject_of
from tidings.trouble.promises.comparison import Mismatch, compare, describe, key_of
from tidings.trouble.promises.dead_letters import DeadLetter, find_dead_letters
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.generated import follow
from tidings.trouble.promises.losses import location_of
from tidings.trouble.promises.records import LoggedRecord
from tidings.trouble.promises.results import Results, digest_of, last_number
from tidings.trouble.promises.rows import Row
from tidings.trouble.promises.totals import miscount_of
from tidings.trouble.promises.verdict import (
    SHOWN_MAX,
    Breach,
    Verdict,
    Violation,
    and_more,
    ignoring,
)

_ONLY_WITH_TROUBLE = "only runs with trouble leave anything there"
_NO_INPUT = "but its record never reached the source topic"
_NO_LETTER = "that may be a dead letter, or a wrong result"

_CAUSES = (What.TROUBLE, What.RESTARTED, What.JOINED)


class Difference(NamedTuple):
    """A row in which an output differs from the baseline."""

    kind: Breach
    """`LOST` also stands for a row that may yet be written."""
    sentence: str
    subjects: Sequence[str]
    doubt: str = ""
    """Why only the user can judge the difference; empty if it is certainly wrong."""
    inputs: Sequence[LoggedRecord] = ()
    """The records that the row is about, if that is known."""
    record: LoggedRecord | None = None
    """The output that has the row."""
    item_of: object = None
    """If the row is an item of a list, identifies the record that has the list."""
    miscount: Breach | None = None
    """Whether a repeat or a loss explains a wrong total."""


class Differences:
    """The comparison of one run with the baseline of its promise."""

    def __init__(self, flow: Flow) -> None:
        assert flow.promise.baseline is not None
        self._flow = flow
        self._baseline = baseline = flow.promise.baseline
        self._rules = baseline.rules
        self.results = results = Results(flow, baseline.rules)
        self._renamed = self._renamed_changelogs()
        self.letters = list(find_dead_letters(results, baseline))
        self._outputs = {output.name: self._in_layout(output) for output in baseline.outputs}
        self._letter_locations = {entry.letter.location for entry in self.letters}
        handled = {
            record.content
            for output in baseline.outputs
            # Neither a retry nor the entry of a cache is a result.
            if not (output.name in flow.transit.topics or is_expiring(output.name))
            for row in (self._actual(output.name) if output.is_per_record else ())
            for record in self._inputs_of(output, row)
        }
        self.unhandled = {entry.input.content for entry in self.letters} - handled
        """The dead letters to which no result can be traced."""
        digest = baseline.input_digest and digest_of(results.inputs, baseline.generated_fields)
        self.has_other_input = digest != baseline.input_digest
        self.all = list(self._find()) if baseline.outputs else []

    def _renamed_changelogs(self) -> dict[str, str]:
        """Map the baseline's changelog topics that this run lacks to those that only it has.

        A stream processor names a changelog after its topology, which may depend on the number of
        partitions: Quix Streams does not repartition a topic that has only one.
        """
        before, now = set(self._baseline.names), set(self.results.rows)
        old = sorted(filter(names.is_internal, before - now))
        new = sorted(filter(names.is_internal, (now - before) & self._flow.topics.compacted))
        return dict(zip(old, new, strict=True)) if len(old) == len(new) else {}

    def _in_layout(self, output: Output) -> Output:
        """Exclude the partition and offset columns of an output, if this run has moved records.

        Those columns depend on how the run's input was laid out.
        """
        moved, inputs = [], self.results.inputs
        # In a partition without gaps, a count of records cannot be told from an offset.
        is_spread = self.letters or any(r.offset != index for index, r in enumerate(inputs))
        for column, kind in output.positions.items() if is_spread else ():
            numbers = Counter(map(last_number, self.results.values(output.name, column)))
            positions = self.results.positions[kind]
            is_moved = set(numbers) != {last_number(row.get(column, "")) for row in output.rows}
            is_complete = (positions - numbers).total() <= len(self.letters)
            if is_moved and is_complete and numbers.keys() <= positions.keys():
                moved.append(column)
        link = None if output.link and output.link.column in moved else output.link
        return replace(output, unstable=[*output.unstable, *moved], link=link)

    def _actual(self, name: str) -> list[Row]:
        records, letters = self.results.records, self._letter_locations
        rows = self.results.rows[self._renamed.get(name, name)]
        return [row for row in rows if records[id(row)].location not in letters]

    def _inputs_of(self, output: Output, row: Row) -> list[LoggedRecord]:
        link = output.link
        if link is None or link.column not in row:
            return []
        return self.results.fields.get(link.field, {}).get(row[link.column], [])

    def _find(self) -> Iterator[Difference]:
        for name, output in self._outputs.items():
            if output.precedes_input and self.results.precedes_input(name):
                continue
            if self.has_other_input and name in self._flow.promise.sinks:
                continue  # The promise says what this input must lead to.
            mismatches = compare(output, output.rows, self._actual(name))
            for mismatch in (*mismatches, *self._wrong_references(output)):
                if not self._is_excused(output, mismatch):
                    yield self._classified(output, mismatch)
            if self.has_other_input and output.is_per_record:
                yield from self._rows_without_input(output)
        # A topic that the application consumes, such as one for retries, is judged by its results.
        known = {*self._baseline.names, *self.results.read, *self._flow.promise.sinks}
        known.update(self._renamed.values())
        for name in () if self._flow.has_bad_records else list(self.results.rows):
            for row in self._actual(name)[:1] if name not in known else ():
                sentence = f"{name} has {describe(Output(name=name), row)}"
                yield Difference(Breach.DIFFERENT, sentence, [name], _ONLY_WITH_TROUBLE)

    def _wrong_references(self, output: Output) -> Iterator[Mismatch]:
        outputs = self._outputs
        sides = {name: other.rows for name, other in outputs.items()}, self.results.rows
        for reference in output.references:
            source, wrong = (output.name, reference.column), []
            for target in (target for target in reference.targets if target[0] in outputs):
                expected, actual = (follow(outputs, rows, source, target) for rows in sides)
                # A row that differs by itself is reported by itself.
                name = target[0]
                old, new = ({key_of(outputs[name], row) for row in rows[name]} for rows in sides)
                relevant = {None, *(old & new if reference.is_exact else ())}
                shared = actual.keys() & expected.keys()
                wrong.append({key for key in shared if (actual[key] ^ expected[key]) & relevant})
            keys = min(wrong, key=len, default=set())
            for key, row in {key_of(output, r): r for r in self.results.rows[output.name]}.items():
                if key in keys:
                    sentence = (
                        f"{output.name} has {describe(output, row)}, whose {reference.column} does "
                        f"not lead to the same rows of {reference.targets[0][0]} as without trouble"
                    )
                    yield Mismatch(Breach.DIFFERENT, sentence, row, [reference.column])

    def _is_excused(self, output: Output, mismatch: Mismatch) -> bool:
        """Whether a row belongs to a malformed record, a dead letter or a missing input."""
        inputs = {record.content for record in self._inputs_of(output, mismatch.row)}
        if self._flow.has_bad_records and not inputs:
            return mismatch.is_additional or mismatch.kind is Breach.REPEATED
        if not output.is_per_record or mismatch.kind is not Breach.LOST:
            return False
        # Only a baseline without these records shows whether the totals lack them too.
        has_totals = not all(o.is_per_record or o.precedes_input for o in self._outputs.values())
        is_final = not (has_totals and self._rules.has_fixed_input)
        return is_final and (inputs <= self.unhandled if inputs else self.has_other_input)

    def _rows_without_input(self, output: Output) -> Iterator[Difference]:
        """Yield a difference for each row whose input record never reached the source topic.

        Sources outside Kafka are not checked, because a listing may miss short-lived records.
        """
        complete = {key_of(output, row) for row in output.rows}
        is_certain = set(map(medium_of, self._flow.promise.origins)) == {Medium.TOPIC}
        for row in self._actual(output.name) if is_certain else ():
            if key_of(output, row) in complete and not self._inputs_of(output, row):
                sentence = f"{output.name} has {describe(output, row)}, {_NO_INPUT}"
                record = self.results.records[id(row)]
                doubt = (
                    self._baseline.uncertain.get(output.name, "")
                    if is_expiring(output.name)
                    else ""
                )
                yield Difference(Breach.LOST, sentence, [output.name], doubt, record=record)

    def _classified(self, output: Output, mismatch: Mismatch) -> Difference:
        is_whole = output.name in self._baseline.uncertain or not mismatch.columns
        columns = [""] if is_whole else mismatch.columns
        subjects = [subject_of(output.name, column) for column in columns]
        doubt = min(self._doubt(output, column, mismatch) for column in columns)
        inputs = self._inputs_of(output, mismatch.row)
        record = self.results.records.get(id(mismatch.row))
        common = frozenset(entry for entry in mismatch.row.items() if "[]" not in entry[0])
        item_of = (output.name, common) if len(common) < len(mismatch.row) else None
        difference = Difference(
            mismatch.kind, mismatch.sentence, subjects, doubt, inputs, record, item_of
        )
        if miscount := miscount_of(output, mismatch):
            sentence = f"{mismatch.sentence}: {miscount.words}"
            return difference._replace(sentence=sentence, miscount=miscount.kind)
        return difference

    def _doubt(self, output: Output, column: str, mismatch: Mismatch) -> str:
        """Return why a difference may be harmless. Without a column, it concerns a whole row."""
        if reason := self._baseline.uncertain.get(subject_of(output.name, column)):
            return reason
        is_traced = output.is_per_record and mismatch.kind is not Breach.DIFFERENT
        lacks_input = self.has_other_input or (self.unhandled and not self._rules.has_fixed_input)
        if lacks_input and not is_traced:
            return "that run had other input than any baseline"
        if mismatch.kind is Breach.REPEATED:
            return ""
        if mismatch.kind is Breach.DIFFERENT and names.is_for_dead_letters(output.name):
            return "its name suggests a log of errors"
        if column in output.following if column else output.following or output.link:
            return ""
        is_further = mismatch.is_additional and column and medium_of(output.name).is_stream
        reasons = (
            (column and column not in output.columns, "without trouble, that is always null"),
            (names.describes_delivery(column), "its name suggests that it describes the delivery"),
            (is_further and not self._baseline.once, "that may only mark a repeat"),
        )
        return next((reason for applies, reason in reasons if applies), "")

    def is_doubtful(self, entry: DeadLetter) -> bool:
        """Whether an apparent dead letter could be a wrong result, such as a refused order."""
        name, promise = entry.letter.topic, self._flow.promise
        if self._rules.ignores(name) or name in (*promise.sinks, promise.source_traits.failures):
            return False
        # With all of its results, only a fault since its last delivery explains it.
        causes = [e.what for e in self._flow.events[: entry.letter.event] if e.what in _CAUSES]
        is_explained = entry.input.content in self.unhandled or causes[-1:] == [What.TROUBLE]
        return not (entry.is_evident and is_explained)


def _findings(differences: Sequence[Difference]) -> Iterator[Difference]:
    """Merge related differences, so that each is reported once.

    Differences are related if they concern the items of one list, or the missing outputs of one
    input.
    """
    lists: dict[object, list[Difference]] = {}
    for index, entry in enumerate(differences):
        is_item = entry.item_of is not None and not entry.doubt
        key = (entry.kind, entry.item_of, entry.record and entry.record.location)
        lists.setdefault(key if is_item else index, []).append(entry)
    losses: dict[object, list[Difference]] = {}
    for index, (first, *others) in enumerate(lists.values()):
        more = f" and {len(others)} more of that record's items" if others else ""
        is_loss = first.kind is Breach.LOST and len(first.inputs) == 1 and not first.doubt
        merged = losses.setdefault(first.inputs[0].location if is_loss else index, [])
        merged.append(first._replace(sentence=first.sentence + more))
    for merged in losses.values():
        sentences = "; ".join(entry.sentence for entry in merged[:SHOWN_MAX])
        yield merged[0]._replace(sentence=sentences + and_more(len(merged) - SHOWN_MAX, "; "))


def judge_results(flow: Flow, verdict: Verdict) -> None:
    """Add the differences from the promise's baseline, unless a violation already explains them."""
    promise, differences = flow.promise, Differences(flow)
    assert promise.baseline is not None
    if not promise.sinks:
        counts = {
            name: len({differences.results.records[id(row)].location for row in rows})
            for name, rows in differences.results.rows.items()
        }
        verdict.outputs = sum(counts.values())
        verdict.output_counts = counts if len(counts) > 1 else {}
    elif differences.has_other_input:
        verdict.warnings["input"] = "In runs with other input, only the promise judged the sinks."
    missing = {record.location for _, record in flow.missing()}
    pending = {record.location for record in flow.inputs if not flow.is_settled(record)}
    troubles = [index for index, event in enumerate(flow.events) if event.what is What.TROUBLE]
    for kind, sentence, subjects, doubt, inputs, record, _, miscount in _findings(differences.all):
        causes, is_repeat = {cause.location for cause in inputs}, kind is Breach.REPEATED
        is_judged = is_repeat and record and record.topic in promise.sinks
        is_missing = promise.sinks and (causes & missing if inputs else missing)
        if is_missing or (is_judged and (promise.once or not promise.baseline.once)):
            continue
        if is_repeat and not promise.baseline.once:
            warning = f"Trouble caused repeats, which --once would make a failure: {sentence}."
            verdict.warnings.setdefault("repeats", warning)
        elif doubt:
            for subject in subjects:
                verdict.doubts.setdefault(ignoring(subject), f"{sentence}; {doubt}")
            if miscount is Breach.REPEATED:
                verdict.overcounted.update(map(ignoring, subjects))
        else:
            is_pending = not is_repeat and bool(causes & pending if inputs else pending)
            # If several inputs may have led to a lost row, none of them is blamed.
            is_known = len(inputs) == 1 or kind is not Breach.LOST
            shown = [*(inputs[-1:] if is_known else ()), *filter(None, [record])]
            is_pending &= kind is Breach.LOST or (bool(missing) and miscount is not Breach.REPEATED)
            origin = f" (input: {location_of(inputs[0])})" if len(inputs) == 1 else ""
            violation = Violation(
                kind=Breach.UNPROCESSED if is_pending else kind,
                sentence=sentence + origin,
                locations=tuple(entry.location for entry in shown),
                events=tuple([entry.event for entry in shown] or troubles[-1:] or [0]),
            )
            verdict.add(violation, is_difference=True, cause=None if is_pending else miscount)
    for entry in differences.letters:
        name = entry.letter.topic
        if differences.is_doubtful(entry):
            sentence = f"{name} got the valid record at {location_of(entry.input)}; {_NO_LETTER}"
            verdict.doubts.setdefault(ignoring(name), sentence)
        elif name != promise.source_traits.failures:
            verdict.warnings["dead letters"] = f"Trouble sent valid records to {name}."

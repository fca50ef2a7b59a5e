"""Finds the input records that an application has given up, and set aside as dead letters."""

import base64
import hashlib
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Sequence

import msgspec

from tidings.testing.trouble.history.events import Binary, Content, What
from tidings.testing.trouble.history.keys import FIELD
from tidings.testing.trouble.history.outputs import Medium, medium_of
from tidings.testing.trouble.promises import columns
from tidings.testing.trouble.promises.flow import Flow
from tidings.testing.trouble.promises.records import LoggedRecord
from tidings.testing.trouble.promises.rows import KEY, Fact, facts_of, leaf_of, rows_without


def digest_of(records: Iterable[LoggedRecord], generated: Collection[str] = ()) -> str:
    """Identify distinct records, in whichever order, and without their `generated` fields."""
    encoded = sorted(
        msgspec.json.encode(
            rows_without(record, generated) if generated else (content.key, content.value),
            order="sorted",
        )
        for content, record in {record.content: record for record in records}.items()
    )
    return hashlib.sha256(b"".join(encoded)).hexdigest()[:16]


def dead_letter_outputs(flow: Flow) -> list[str]:
    """Return the outputs that hold dead letters.

    These are the sinks that the user has stated as alternatives, the outputs whose name says so,
    and the topics that nobody reads and that only trouble has filled. A retry topic is not among
    them, since its records still need their outputs.
    """
    promise, baseline = flow.promise, flow.promise.baseline
    usual = [output.name for output in baseline.outputs] if baseline else []
    usual += [name for name, _ in baseline.ignored] if baseline else []
    read = {event.topic for event in flow.events if event.what is What.FETCHED}
    is_learned = bool(usual) and not promise.sinks
    return [
        name
        for name in flow.topics.names
        if name not in promise.sources
        and (
            columns.is_for_dead_letters(name)
            or name in promise.other_sinks
            or (name == promise.sink and promise.other_sinks and not promise.parallel_sinks)
            or (is_learned and medium_of(name) is Medium.TOPIC and name not in (*usual, *read))
        )
    ]


def dead_letters(flow: Flow) -> list[tuple[LoggedRecord, str]]:
    """Return the inputs that are in an output for dead letters, each with the output's name."""
    letters = [
        (name, facts_of(letter))
        for name in dead_letter_outputs(flow)
        for letter in flow.topics.records_of(name)
        if not letter.is_withdrawn and letter.removed is None
    ]
    promise = flow.promise
    has_key = promise.sinks or (promise.baseline and promise.baseline.key)
    keys = [leaf_of(name.removeprefix(FIELD) or KEY) for name in promise.key] if has_key else []
    inputs = [(record, facts_of(record)) for record in flow.inputs] if letters else []
    by_value = _Index([(r, {fact for fact in facts if fact[0] != KEY}) for r, facts in inputs])
    by_key = _Index([(r, {fact for fact in facts if fact[0] in keys}) for r, facts in inputs])
    by_text = _Index([(r, {("", text)}) for r, _ in inputs for text in _encodings(r.content)])
    return [
        (record, name)
        for name, letter in letters
        for record in by_value.parts_of(letter)
        or by_text.parts_of({("", value) for _, value in letter})
        or by_key.parts_of(letter)
    ]


class _Index:
    """Finds the records whose facts are all among those of a dead letter."""

    def __init__(self, entries: Sequence[tuple[LoggedRecord, set[Fact]]]) -> None:
        counts = Counter(fact for _, facts in entries for fact in facts)
        self._by_rarest: dict[Fact, list[tuple[LoggedRecord, set[Fact]]]] = defaultdict(list)
        for record, facts in entries:
            if facts:
                self._by_rarest[min(facts, key=counts.__getitem__)].append((record, facts))

    def parts_of(self, letter: set[Fact]) -> list[LoggedRecord]:
        candidates = (entry for fact in sorted(letter) for entry in self._by_rarest.get(fact, ()))
        return [record for record, facts in candidates if facts <= letter]


def new_dead_letters(flow: Flow) -> list[tuple[LoggedRecord, str]]:
    """Return the `dead_letters` that the baselines do not have."""
    usual = flow.promise.baseline.dead_letters if flow.promise.baseline else ()
    return [
        (record, name)
        for record, name in dead_letters(flow)
        if not record.is_withdrawn and dead_letter_id(flow, record, name) not in usual
    ]


def dead_letter_id(flow: Flow, record: LoggedRecord, output: str) -> str:
    """Identify a dead letter across runs."""
    generated = flow.promise.baseline.generated_fields if flow.promise.baseline else ()
    return f"{output} {digest_of([record], generated)}"


def _encodings(content: Content) -> list[str]:
    """Return the strings as which a field of a dead letter may hold a record's value."""
    if isinstance(content.value, Binary):
        return [content.value.base64]
    value = content.value or ""
    return [value, base64.b64encode(value.encode()).decode()] if value else []

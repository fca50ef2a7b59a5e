"""Finds the input records that an application has given up, and set aside as dead letters."""

import base64
import hashlib
from collections.abc import Iterable

import msgspec

from tidings.testing.trouble.history.events import Binary, Content, What
from tidings.testing.trouble.history.keys import FIELD, HEADER
from tidings.testing.trouble.history.outputs import Medium, medium_of
from tidings.testing.trouble.promises import columns
from tidings.testing.trouble.promises.flow import Flow
from tidings.testing.trouble.promises.records import LoggedRecord
from tidings.testing.trouble.promises.rows import KEY, leaf_of, rows_of


def digest_of(contents: Iterable[Content]) -> str:
    """Identify some records by their keys and values, in whichever order."""
    encoded = sorted(msgspec.json.encode((content.key, content.value)) for content in contents)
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
        (name, _facts(letter))
        for name in dead_letter_outputs(flow)
        for letter in flow.topics.records_of(name)
        if not letter.is_withdrawn and letter.removed is None
    ]
    promise = flow.promise
    has_key = promise.sinks or (promise.baseline and promise.baseline.key)
    keys = [leaf_of(name.removeprefix(FIELD) or KEY) for name in promise.key] if has_key else []
    inputs = [(record, _facts(record)) for record in flow.inputs] if letters else []
    found = []
    for name, letter in letters:
        values = {value for _, value in letter}
        copied = [
            record
            for record, facts in inputs
            if _is_part({fact for fact in facts if fact[0] != KEY}, letter)
            or values.intersection(_encodings(record.content))
        ]
        named = (
            record
            for record, facts in inputs
            if _is_part({fact for fact in facts if fact[0] in keys}, letter)
        )
        found += [(record, name) for record in copied or named]
    return found


def _is_part(facts: set[tuple[str, str]], letter: set[tuple[str, str]]) -> bool:
    return bool(facts) and facts <= letter


def new_dead_letters(flow: Flow) -> list[tuple[LoggedRecord, str]]:
    """Return the `dead_letters` that the baselines do not have."""
    usual = flow.promise.baseline.dead_letters if flow.promise.baseline else ()
    return [
        (record, name)
        for record, name in dead_letters(flow)
        if not record.is_withdrawn and dead_letter_id(record, name) not in usual
    ]


def dead_letter_id(record: LoggedRecord, output: str) -> str:
    """Identify a dead letter across runs."""
    return f"{output} {digest_of([record.content])}"


def _facts(record: LoggedRecord) -> set[tuple[str, str]]:
    """Return a record's values by the last part of their names, which wrapping does not change."""
    return {
        (leaf_of(column), value)
        for row in rows_of(record)
        for column, value in row.items()
        if not column.startswith(HEADER)
    }


def _encodings(content: Content) -> list[str]:
    """Return the strings as which a field of a dead letter may hold a record's value."""
    if isinstance(content.value, Binary):
        return [content.value.base64]
    value = content.value or ""
    return [value, base64.b64encode(value.encode()).decode()] if value else []

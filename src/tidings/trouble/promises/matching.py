"""Pairs each input with its outputs.

An output belongs to an input with the same key. If several inputs share a key, the other fields
that inputs and outputs have in common may tell them apart. Otherwise only the numbers of inputs and
outputs are compared. If the sink is a table with one row for each key, the numbers mean nothing,
and the row's final value is compared with a baseline instead.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from typing import Any

import msgspec

from tidings.trouble.history.events import Content
from tidings.trouble.history.keys import (
    Key,
    fields_of,
    is_missing,
    key_of,
    text_of,
    wrapped_in,
)
from tidings.trouble.promises.promise import Promise
from tidings.trouble.promises.records import LoggedRecord

Fingerprint = Callable[[Content], Hashable]
"""Computes a value that identifies an input record and also appears in its outputs."""


class Matched(msgspec.Struct, kw_only=True):
    """The input records that share a key, and their outputs."""

    key: Key
    inputs: list[LoggedRecord]
    """The inputs by partition and offset. Includes uncommitted inputs, but no `aborted_copies`."""
    outputs: list[list[LoggedRecord]]
    """The outputs of each input, in the order in which they were produced."""
    surplus: list[LoggedRecord] = []
    """Outputs beyond the number of inputs, if the match is not exact."""
    aborted_copies: list[LoggedRecord] = []
    """Aborted inputs that equal a committed input. Their outputs count for the committed input."""
    is_exact: bool = True
    """Whether outputs were attributed to their inputs, rather than only counted."""

    @property
    def may_be_merged(self) -> bool:
        """Whether several inputs may share one output, as when they update one row of a table."""
        is_listed = any(output.is_listed for outputs in self.outputs for output in outputs)
        return is_listed and not self.is_exact

    def pairs(self) -> Iterator[tuple[LoggedRecord, list[LoggedRecord]]]:
        """Yield each input with its outputs."""
        return zip(self.inputs, self.outputs, strict=True)


def match(
    promise: Promise, inputs: Sequence[LoggedRecord], outputs: Sequence[LoggedRecord]
) -> list[Matched]:
    """Group inputs and outputs by key, in the order of each key's first input.

    An output is ignored if no input has its key, because other applications may write to the sink.
    """
    outputs_by_key: dict[Key, list[LoggedRecord]] = defaultdict(list)
    for output in sorted(outputs, key=lambda record: (record.event, record.location)):
        if not output.is_withdrawn:
            outputs_by_key[key_of_output(promise, output.content)].append(output)
    inputs_by_key: dict[Key, list[LoggedRecord]] = defaultdict(list)
    for record in inputs:
        inputs_by_key[key_of(record.content, promise.key)].append(record)
    if promise.duplicate_inputs:
        inputs_by_key = {key: _distinct(records) for key, records in inputs_by_key.items()}
    rows = Counter(
        (key, output.topic)
        for key, records in outputs_by_key.items()
        for output in records
        if output.is_listed
    )
    appended = {topic for (_, topic), count in rows.items() if count > 1}
    updated = {topic for _, topic in rows} - appended
    return [
        _match(key, records, outputs_by_key.get(key, []), updated)
        for key, records in inputs_by_key.items()
    ]


def key_of_output(promise: Promise, content: Content) -> Key:
    """Return the key that links an output to its input.

    An output without the sink's key may be a dead letter, which is a copy of its input. The input's
    key is then looked up in the output, and in any JSON object nested in the output.
    """
    key = key_of(content, promise.keys_of_sink)
    if not is_missing(key) or not (promise.other_sinks or promise.parallel_sinks):
        return key
    candidates = (key_of(copy, promise.key) for copy in (content, *wrapped_in(content).values()))
    return next((key for key in candidates if not is_missing(key)), key)


def _distinct(records: Sequence[LoggedRecord]) -> list[LoggedRecord]:
    """Return the records, leaving out each committed record that repeats an earlier one."""
    first = {record.content: record for record in reversed(records) if not record.is_withdrawn}
    return [record for record in records if record.is_withdrawn or first[record.content] is record]


def _match(
    key: Key, records: list[LoggedRecord], outputs: list[LoggedRecord], updated: Collection[str]
) -> Matched:
    """Assign the outputs of one key to the inputs with that key.

    `updated` are the listings in which a record may replace an earlier record with the same key.
    """
    committed = {record.content for record in records if not record.is_withdrawn}
    inputs: list[LoggedRecord] = []
    copies: list[LoggedRecord] = []
    for record in records:
        (copies if record.is_withdrawn and record.content in committed else inputs).append(record)
    matched = Matched(key=key, inputs=inputs, outputs=[[] for _ in inputs], aborted_copies=copies)
    if len(inputs) == 1:
        matched.outputs[0] = outputs
        return matched
    is_traceable = outputs and not any(output.topic in updated for output in outputs)
    fingerprint = _find_fingerprint(inputs, outputs) if is_traceable else None
    if fingerprint is not None:
        indexes = {fingerprint(record.content): index for index, record in enumerate(inputs)}
        for output in outputs:
            matched.outputs[indexes[fingerprint(output.content)]].append(output)
        return matched
    matched.is_exact = not outputs
    # In doubt, aborted inputs are assumed to have no output.
    eligible = [index for index, record in enumerate(inputs) if not record.is_withdrawn]
    for index, output in zip(eligible, outputs, strict=False):
        matched.outputs[index].append(output)
    matched.surplus = outputs[len(eligible) :]
    return matched


def _find_fingerprint(
    inputs: Sequence[LoggedRecord], outputs: Sequence[LoggedRecord]
) -> Fingerprint | None:
    """Return a function that distinguishes inputs with the same key; None if none is reliable.

    A function is reliable if all inputs differ, and each output has the value or all the fields of
    one input. Sharing only some fields is enough if there are fewer outputs than inputs, or if each
    input has an output.
    """
    input_fields = [fields_of(record.content) for record in inputs]
    output_fields = [fields_of(record.content) for record in outputs]
    if not any(input_fields):
        values = {record.content.value for record in inputs}
        is_copied = all(record.content.value in values for record in outputs)
        return (lambda content: content.value) if is_copied and len(values) == len(inputs) else None
    copied_names = [
        name
        for name in input_fields[0]
        if all(name in fields for fields in (*input_fields, *output_fields))
        and {text_of(fields[name]) for fields in output_fields}
        <= {text_of(fields[name]) for fields in input_fields}
    ]

    def project(fields: dict[str, Any]) -> Hashable:
        return tuple(text_of(fields[name]) for name in copied_names)

    expected, actual = set(map(project, input_fields)), set(map(project, output_fields))
    if len(expected) < len(inputs) or not actual <= expected:
        return None
    copies_all = all(len(fields) == len(copied_names) for fields in input_fields)
    if copies_all or len(outputs) < len(inputs) or len(actual) == len(inputs):
        return lambda content: project(fields_of(content))
    return None

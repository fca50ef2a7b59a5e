"""Finds the outputs of each input.

An output belongs to an input with the same key. Where several inputs have the same key, the other
fields that inputs and outputs share tell them apart, if they can; else only numbers count.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Sequence
from typing import Any

import msgspec

from tidings.testing.trouble.history.events import Content
from tidings.testing.trouble.promises.keys import Key, fields_of, key_of, text_of
from tidings.testing.trouble.promises.promise import Promise
from tidings.testing.trouble.promises.records import Placed

Tell = Callable[[Content], Hashable]
"""Returns what an input and its outputs have in common, and no other input has."""


class Matched(msgspec.Struct, kw_only=True):
    """The inputs with the same key, and their outputs."""

    key: Key
    inputs: list[Placed]
    """By partition and offset, also those that no transaction committed."""
    outputs: list[list[Placed]]
    """Of each input, in the order in which they were produced."""
    surplus: list[Placed]
    """Outputs that belong to none of the inputs. If it is not exact, there are more than inputs."""
    is_exact: bool
    """Whether each output was found to belong to its input, and is not just one of as many."""


def match(promise: Promise, inputs: Sequence[Placed], outputs: Sequence[Placed]) -> list[Matched]:
    """Return the inputs by key, in the order of the first of each.

    Outputs whose key no input has are left out: other applications may write to the sink.
    """
    by_key: dict[Key, list[Placed]] = defaultdict(list)
    for one in sorted(outputs, key=lambda record: (record.event, record.place)):
        if not one.is_withdrawn:
            by_key[key_of(one.content, promise.keys_of_sink)].append(one)
    asked: dict[Key, list[Placed]] = defaultdict(list)
    for each in inputs:
        asked[key_of(each.content, promise.key)].append(each)
    return [_match(key, found, by_key.get(key, [])) for key, found in asked.items()]


def _match(key: Key, inputs: list[Placed], outputs: list[Placed]) -> Matched:
    matched = Matched(
        key=key, inputs=inputs, outputs=[[] for _ in inputs], surplus=[], is_exact=True
    )
    if len(inputs) == 1:
        matched.outputs[0] = outputs
        return matched
    tell = _way_to_tell(inputs, outputs) if outputs else None
    if tell is not None:
        place = {tell(each.content): number for number, each in enumerate(inputs)}
        for one in outputs:
            matched.outputs[place[tell(one.content)]].append(one)
        return matched
    matched.is_exact = not outputs
    # Those of aborted transactions have none, as far as can be known.
    free = [number for number, each in enumerate(inputs) if not each.is_withdrawn]
    for number, one in zip(free, outputs, strict=False):
        matched.outputs[number].append(one)
    matched.surplus = outputs[len(free) :]
    return matched


def _way_to_tell(inputs: Sequence[Placed], outputs: Sequence[Placed]) -> Tell | None:
    """Return how inputs of the same key are told apart; None if that is not certain.

    It is certain if all inputs differ and each output has the value of one of them, or all of its
    fields. With fewer outputs than inputs, or one of each input at least, it is also certain if
    they share only some fields.
    """
    asked = [fields_of(each.content) for each in inputs]
    given = [fields_of(each.content) for each in outputs]
    if not any(asked):
        values = {each.content.value for each in inputs}
        is_copied = all(each.content.value in values for each in outputs)
        return _value if is_copied and len(values) == len(inputs) else None
    shared = [name for name in asked[0] if all(name in fields for fields in (*asked, *given))]
    useful = [
        name
        for name in shared
        if {text_of(fields[name]) for fields in given}
        <= {text_of(fields[name]) for fields in asked}
    ]
    tell = _teller(useful)
    expected, found = [tell(fields) for fields in asked], {tell(fields) for fields in given}
    if len(set(expected)) < len(inputs) or not found <= set(expected):
        return None
    copies_all = all(len(fields) == len(useful) for fields in asked)
    if copies_all or len(outputs) < len(inputs) or len(found) == len(inputs):
        return lambda content: tell(fields_of(content))
    return None


def _teller(names: Sequence[str]) -> Callable[[dict[str, Any]], Hashable]:
    return lambda fields: tuple(text_of(fields[name]) for name in names)


def _value(content: Content) -> Hashable:
    return content.value

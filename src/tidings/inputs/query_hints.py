"""Parses the hints at the start of a query or condition, and suggests them for a value.

    /*+ types(value.total:decimal(10,2)) allow_null('orders', value.customer) */

`types` takes the hints of `table.types`. `allow_null` names the fields whose values may be read as
null if they do not fit. Without a quoted topic, a hint applies to every topic.
`allow_incomplete('orders')` accepts what `latest` cannot know about a captured table.
"""

import re
from collections.abc import Sequence
from decimal import Decimal
from typing import NamedTuple

from tidings.errors import InvalidRequest
from tidings.inputs.conditions.comparison import as_string, read_number
from tidings.inputs.type_hints import PRECISION_MAX, Hint, ItemStep, Path, parse_hints

_QUOTED = r'"[^"]*+"'
_START, _END = r"\s*/\*\+", r"\s*\*/"
_CALL = (
    r"\s*(?P<name>types|allow_null|allow_incomplete)\s*\(\s*(?:'(?P<topic>[^']+)'\s*,)?"
    rf'(?P<arguments>(?>(?:{_QUOTED}|\([^()]*+\)|[^"()])+))\)'
)

_SHOWN_CHARACTERS = 40


class _Call(NamedTuple):
    topic: str | None
    types: Sequence[Hint] = ()
    nullable: Sequence[tuple[str, ...]] = ()
    allows_incomplete: bool = False


class QueryHints(NamedTuple):
    """The hints of one query or condition."""

    calls: Sequence[_Call] = ()

    @property
    def topics(self) -> list[str]:
        """The topics that the hints name."""
        return [call.topic for call in self.calls if call.topic is not None]

    def types(self, topic: str) -> list[Hint]:
        """Return the types for a topic. The first one in the text comes last, and so wins."""
        return [hint for call in self._calls(topic)[::-1] for hint in call.types]

    def allows_null(self, topic: str, path: Path) -> bool:
        """Whether the values of exactly this field may be read as null."""
        return any(names_in(path) in call.nullable for call in self._calls(topic))

    def allows_incomplete(self, topic: str) -> bool:
        """Whether `latest` may return rows that the topic's change events do not determine."""
        return any(call.allows_incomplete for call in self._calls(topic))

    def _calls(self, topic: str) -> list[_Call]:
        return [call for call in self.calls if call.topic in (None, topic)]


def read_hints(text: str) -> tuple[QueryHints, int]:
    """Return the hints at the start of a text, and the position after them.

    Raises:
        InvalidRequest: A hint is malformed.
    """
    calls: list[_Call] = []
    position = 0
    while start := re.compile(_START).match(text, position):
        position = start.end()
        while call := re.compile(_CALL, re.IGNORECASE).match(text, position):
            position, arguments = call.end(), call["arguments"]
            if call["name"].lower() == "types":
                calls.append(_Call(call["topic"], types=parse_hints(arguments)))
            elif call["name"].lower() == "allow_incomplete":
                calls.append(_Call(arguments.strip().strip("'"), allows_incomplete=True))
            else:
                fields = re.findall(rf'(?:{_QUOTED}|[^",])+', arguments)
                calls.append(_Call(call["topic"], nullable=[*map(_names_of, fields)]))
        if not (end := re.compile(_END).match(text, position)):
            raise InvalidRequest(
                "expected a hint such as /*+ types(value.total:double) allow_null(value.id) */, "
                f"but found {text[position:].strip()[:_SHOWN_CHARACTERS]!r}"
            )
        position = end.end()
    return QueryHints(calls), position


def _names_of(field: str) -> tuple[str, ...]:
    if field.strip() == "time":
        return ("time",)
    try:
        (hint,) = parse_hints(f"{field}:string")
    except InvalidRequest:
        raise InvalidRequest(
            f"allow_null takes fields such as value.id, not {field.strip()[:_SHOWN_CHARACTERS]!r}"
        ) from None
    return names_in(hint.path)


def names_in(path: Sequence[object]) -> tuple[str, ...]:
    """Return the names in a path, as SQL compares them."""
    return tuple(step.lower() for step in path if isinstance(step, str))


def field_name(path: Path) -> str:
    """Return a path as a hint spells it. It ends at a map, whose entries have no names."""
    column, *steps = path[: path.index(ItemStep.MAP)] if ItemStep.MAP in path else path
    return str(column) + "".join(map(_spelled, steps))


def hint_text(path: Path, type_name: str) -> str:
    """Return the hint that gives a field a type, or "" for a field inside the entries of a map."""
    inner = path[path.index(ItemStep.MAP) :] if ItemStep.MAP in path else ()
    for step in reversed(inner):
        if isinstance(step, str):
            return ""
        type_name = f"{step.value}<{type_name}>"
    return f"{field_name(path)}:{type_name}"


def _spelled(step: str | ItemStep) -> str:
    if isinstance(step, ItemStep):
        return "[]"
    return f".{step}" if step.isidentifier() else '."{}"'.format(step.replace('"', '""'))


def type_for(values: Sequence[object], scale: int = 0) -> str:
    """Return a type that holds some values: a decimal of at least `scale` for numbers."""
    numbers = [
        read_number(str(value)) if isinstance(value, str | int | float | Decimal) else None
        for value in values
    ]
    if None in numbers:
        return "string"
    finite = [number for number in numbers if number is not None]
    scale = max(scale, *(-int(number.as_tuple().exponent) for number in finite))
    digits = max(0, *(number.adjusted() + 1 for number in finite)) + scale
    return f"decimal({PRECISION_MAX},{scale})" if digits <= PRECISION_MAX else "string"


class UnfitValue(NamedTuple):
    """A value that the type of its field cannot hold."""

    path: Path
    value: object
    expected: str
    """What the field's values should be, such as `a number`."""
    remedy: str
    """A type that holds the value; empty if there is none."""
    usual_type: str = ""
    """The type to give the field before such values can be null, if it has none."""
    replaces_container: bool = False
    """Whether it stands in place of an object or a list."""

    @property
    def type_hint(self) -> str:
        """The field with its `remedy`. A map whose entries a hint cannot reach becomes a string."""
        return hint_text(self.path, self.remedy) or f"{field_name(self.path)}:string"

    def problem(self, topic: str, partition: int, offset: int) -> str:
        """Return a sentence about the value and its record."""
        shown = repr(self.value) if isinstance(self.value, str | bytes) else as_string(self.value)
        return (
            f"{field_name(self.path)} is not {self.expected} at offset {offset} in partition "
            f"{partition} of {topic}: "
            f"{shown[:_SHOWN_CHARACTERS]}{'…' * (len(shown) > _SHOWN_CHARACTERS)}."
        )

    def describe(self, topic: str, partition: int, offset: int) -> str:
        """Return a condition's error message, with the hints that avoid the error."""
        field = field_name(self.path)
        usual = f"types({field}:{self.usual_type}) " * bool(self.usual_type)
        typed = f"/*+ types({self.type_hint}) */" * bool(self.remedy)
        nullable = f"/*+ {usual}allow_null({field}) */"
        return with_remedies(self.problem(topic, partition, offset), typed, nullable)


def with_remedies(problem: str, typed: str, nullable: str) -> str:
    """Add the hints that use some values, if there are any, and those that read them as null."""
    using = f"To use such values, begin with {typed}. " * bool(typed)
    return f"{problem} {using}To read them as null, begin with {nullable}."


def wider_remedy(first: str, second: str) -> str:
    """Return the one of two `UnfitValue.remedy` types that holds more values."""

    def rank(remedy: str) -> tuple[bool, bool, int, str]:
        return remedy == "binary", remedy == "string", len(remedy), remedy

    return max(first, second, key=rank)

"""The syntax tree of a condition, and its evaluation.

As in SQL, a predicate is true, false or unknown (None). A missing field is null, a comparison with
null is unknown, and only records for which the whole condition is true are selected.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import tzinfo
from typing import Protocol

from tidings.errors import InvalidRequest
from tidings.inputs.conditions.comparison import BOOLEANS, as_string, compare, read_number
from tidings.inputs.query_hints import QueryHints

Fields = Mapping[str, object]
"""The columns of a record: key, value, headers (a mapping), partition, offset and time.

It may also have the value of a field, under the field's `text`.
"""

OPERATORS = {"=": (0,), "!=": (-1, 1), "<": (-1,), "<=": (-1, 0), ">": (1,), ">=": (0, 1)}
"""The results of `compare` for which each operator is true."""

_SHOWN_CHARACTERS = 40


@dataclass(slots=True)
class FieldReference:
    """A reference to a column or nested field. Tracks whether the field occurred in any record."""

    text: str
    column: str
    path: Sequence[str | int] = ()
    """Member names and array indexes."""
    was_read: bool = False
    was_present: bool = False

    def read(self, record: Fields) -> object:
        """Return the value in a record, or None if it is missing."""
        if self.text in record:
            value = record[self.text]
        else:
            value = record[self.column]
            for step in self.path:
                value = child_of(value, step, ignores_case=self.column != "headers")
        self.was_read = True
        self.was_present |= value is not None
        return value


@dataclass(frozen=True, slots=True)
class Constant:
    """A string, number, boolean or time."""

    text: str
    value: object

    def read(self, record: Fields) -> object:
        """Return the value."""
        del record
        return self.value


Operand = FieldReference | Constant


class Predicate(Protocol):
    """A node of the tree."""

    def evaluate(self, record: Fields) -> bool | None:
        """Return whether a record satisfies the predicate, or None if that is unknown."""


class Incomparable(InvalidRequest):
    """Neither value of a comparison can be cast to the type of the other."""


@dataclass(frozen=True, slots=True)
class Comparison:
    """`left OPERATOR right`."""

    left: Operand
    operator: str
    right: Operand
    zone: tzinfo | None

    def evaluate(self, record: Fields) -> bool | None:
        """See `Predicate`."""
        left, right = self.left.read(record), self.right.read(record)
        if left is None or right is None:
            return None
        order = compare(left, right, self.zone)
        if order is None:
            example = left if isinstance(self.left, FieldReference) else right
            raise Incomparable(
                f"{self.left.text} cannot be compared with {self.right.text}, because it is "
                f"{as_string(example)[:_SHOWN_CHARACTERS]}"
            )
        return order in OPERATORS[self.operator]


@dataclass(frozen=True, slots=True)
class Matches:
    """LIKE, ILIKE and `~`."""

    operand: FieldReference
    pattern: re.Pattern[str]

    def evaluate(self, record: Fields) -> bool | None:
        """See `Predicate`."""
        value = self.operand.read(record)
        return None if value is None else self.pattern.match(as_string(value)) is not None


@dataclass(frozen=True, slots=True)
class IsTest:
    """IS NULL, IS TRUE and IS FALSE, which are never unknown."""

    operand: FieldReference
    expected: bool | None

    def evaluate(self, record: Fields) -> bool | None:
        """See `Predicate`."""
        value = self.operand.read(record)
        if value is None or self.expected is None:
            return value is self.expected
        truth = bool(value) if isinstance(value, int | float) else value
        return compare(truth, self.expected, None) == 0


@dataclass(frozen=True, slots=True)
class Not:
    """NOT."""

    operand: Predicate

    def evaluate(self, record: Fields) -> bool | None:
        """See `Predicate`."""
        truth = self.operand.evaluate(record)
        return None if truth is None else not truth


@dataclass(frozen=True, slots=True)
class Junction:
    """AND or OR."""

    operands: Sequence[Predicate]
    is_or: bool = False

    def evaluate(self, record: Fields) -> bool | None:
        """See `Predicate`."""
        result: bool | None = not self.is_or
        for operand in self.operands:
            truth = operand.evaluate(record)
            if truth is self.is_or:
                return truth
            if truth is None:
                result = None
        return result


@dataclass(frozen=True, slots=True)
class Condition:
    """A parsed condition."""

    root: Predicate
    fields: Sequence[FieldReference] = field(repr=False)
    hints: QueryHints

    def matches(self, record: Fields) -> bool:
        """Return whether the condition is true for a record. Raises Incomparable."""
        return self.root.evaluate(record) is True

    def warnings(self) -> list[str]:
        """Return warnings about likely mistakes, such as a field that no record has had yet."""
        present = {field.text for field in self.fields if field.was_present}
        missing = [
            f"{field.text} is missing or null in every record that was examined."
            for field in self.fields
            if field.was_read and field.path and field.text not in present
        ]
        return list(dict.fromkeys(missing))

    def required_strings(self) -> list[str]:
        """Return strings that occur in the key, value or headers of every matching record."""
        return list(_required_strings(self.root))


def _required_strings(predicate: Predicate) -> Iterator[str]:
    match predicate:
        case Junction(operands, is_or=False):
            for operand in operands:
                yield from _required_strings(operand)
        case Comparison(
            FieldReference(column="key" | "value" | "headers"), "=", Constant(value=str(text))
        ):
            # A string that is cast to another type can equal a value with a different spelling.
            is_cast = read_number(text) is not None or text.strip().lower() in BOOLEANS
            if not is_cast and not text.startswith(("{", "[")):
                yield text
        case _:
            pass


def has_children(value: object, step: str | int) -> bool:
    """Whether a value is the object or the list that a step of a path expects."""
    is_index = isinstance(step, int) or step.isdecimal()
    return (
        is_index if isinstance(value, list) else isinstance(value, dict) and isinstance(step, str)
    )


def child_of(value: object, step: str | int, *, ignores_case: bool) -> object:
    """Return a member or an item, or None if the value has none."""
    match value, step:
        case dict(members), str(name):
            if name in members or not ignores_case:
                return members.get(name)
            lowered = name.lower()
            return next((members[key] for key in members if str(key).lower() == lowered), None)
        case list(items), str(digits) if re.fullmatch("[0-9]{1,9}", digits):
            return child_of(items, int(digits), ignores_case=ignores_case)
        case list(items), int(index) if -len(items) <= index < len(items):
            return items[index]
        case _:
            return None

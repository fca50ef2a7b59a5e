"""Builds the error for the values that a query would read as null, with hints that avoid it.

A type that holds such a value may not suit the query, as when it sums a field that has a word. So
the query is tried with a `types` hint before the error suggests one.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import duckdb

from tidings.data.columns.converter import LostValue
from tidings.errors import TidingsError
from tidings.inputs.query_hints import field_name, with_remedies
from tidings.inputs.type_hints import Path

TRIALS_MAX = 3
"""How often a query is tried with wider types, each of which may reveal further values."""


class TopicField(NamedTuple):
    """A field of a topic."""

    topic: str
    path: Path


class NullsUsed(Exception):
    """A query has used values that became null."""

    def __init__(self, lost: Mapping[TopicField, LostValue], *, names_topics: bool) -> None:
        """With `names_topics`, the query has several topics, so each hint must name its own."""
        super().__init__()
        self.lost = lost
        self.names_topics = names_topics


def explain(error: NullsUsed, try_with: Callable[[str], None]) -> str:
    """Describe the first value. `try_with` runs the query with more hints, without any effect."""
    field, (unfit, *position) = next(iter(error.lost.items()))
    nullable = _hint([_call(error, "allow_null", f, field_name(f.path)) for f in error.lost])
    typed = _tried_types(error, try_with) if unfit.remedy else ""
    return with_remedies(unfit.problem(field.topic, *position), typed, nullable)


def _tried_types(error: NullsUsed, try_with: Callable[[str], None]) -> str:
    """Return a hint with which the query uses the first field's values, or "" if there is none."""
    lost = dict(error.lost)
    first = next(iter(lost))
    for _ in range(TRIALS_MAX):
        hint = _hint(
            [
                # As a string, another object or list would lose the fields that the query names.
                _call(error, "types", field, unfit.type_hint)
                if unfit.remedy and (field == first or not unfit.replaces_container)
                else _call(error, "allow_null", field, field_name(field.path))
                for field, (unfit, *_) in lost.items()
            ]
        )
        try:
            try_with(hint)
        except NullsUsed as further:
            lost |= further.lost
        except TidingsError, duckdb.Error:
            break
        else:
            return hint
    return ""


def _call(error: NullsUsed, name: str, field: TopicField, argument: str) -> str:
    topic = f"'{field.topic}', " if error.names_topics else ""
    return f"{name}({topic}{argument})"


def _hint(calls: Sequence[str]) -> str:
    return f"/*+ {' '.join(dict.fromkeys(calls))} */"

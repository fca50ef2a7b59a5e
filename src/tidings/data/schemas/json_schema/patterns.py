"""Matches the regular expressions of JSON schemas in bounded time.

Python's `re` backtracks while holding the GIL, and patterns such as `^(a+)+$` take exponential
time. Patterns that may be slow are matched with an automaton instead, which does not support
lookahead, backreferences or non-ASCII characters.
"""

import re
from collections.abc import Iterator, Mapping
from functools import cache, lru_cache
from math import log2
from typing import Any, Final, NamedTuple

from jsonschema.exceptions import ValidationError
from jsonschema.validators import extend

from tidings.core.name_pattern import InvalidPattern, NamePattern, compile_pattern
from tidings.types import Json

PATHS_MAX: Final = 10_000_000
"""The maximum number of backtracking paths for which `re` is used. Exploring this many takes under
a second.
"""

_REPEATED_GROUP: Final = re.compile(r"\)[*+{]")


class _Compiled(NamedTuple):
    pattern: re.Pattern[str]
    repeats: int
    """The number of quantifiers; each multiplies the path count by the string length."""
    choices: float
    """The number of alternatives and optional items; each doubles the path count."""


def matches(pattern: str, text: str) -> bool:
    """Return whether a pattern matches anywhere in a string.

    Raises:
        re.error: The pattern is not supported.
    """
    compiled = _compiled(pattern)
    ways = compiled.choices + (compiled.repeats + 1) * log2(len(text) + 1)
    if ways <= log2(PATHS_MAX):
        return compiled.pattern.search(text) is not None
    return _table(pattern).matches(text)


@lru_cache(1000)
def _compiled(pattern: str) -> _Compiled:
    if _REPEATED_GROUP.search(pattern):
        return _Compiled(re.compile(pattern), 0, float("inf"))
    choices = sum(map(pattern.count, "?|")) - pattern.count("(?")
    return _Compiled(re.compile(pattern), sum(map(pattern.count, "*+{")), choices)


@lru_cache(100)
def _table(pattern: str) -> NamePattern:
    try:
        if pattern.isascii():
            return compile_pattern(f"(?s:.*)(?:{pattern})(?s:.*)")
    except InvalidPattern as error:
        raise re.error(f"the pattern may be slow, and {error}", pattern) from error
    raise re.error("the pattern may be slow, and has non-ASCII characters", pattern)


@cache
def with_patterns(validator: Any) -> Any:  # noqa: ANN401 -- jsonschema's classes have no type
    """Extend a jsonschema validator class so that it uses `matches`.

    `unevaluatedProperties` still uses `re`.
    """
    return extend(  # type: ignore[no-untyped-call]
        validator,
        {
            "pattern": _pattern,
            "patternProperties": _pattern_properties,
            "additionalProperties": _additional_properties,
        },
    )


def _pattern(_: Json, pattern: str, value: Json, __: Json) -> Iterator[ValidationError]:
    if isinstance(value, str) and not matches(pattern, value):
        yield ValidationError(f"{value!r} does not match {pattern!r}")


def _pattern_properties(
    validator: Json, patterns: Mapping[str, Json], value: Json, _: Json
) -> Iterator[ValidationError]:
    if not isinstance(value, dict):
        return
    for name, item in value.items():
        for pattern, schema in patterns.items():
            if matches(pattern, name):
                yield from validator.descend(item, schema, path=name, schema_path=pattern)


def _additional_properties(
    validator: Json, rest: Json, value: Json, schema: Mapping[str, Json]
) -> Iterator[ValidationError]:
    declared, patterns = schema.get("properties", {}), schema.get("patternProperties", {})
    if not isinstance(value, dict):
        return
    for name, item in value.items():
        if name in declared or any(matches(pattern, name) for pattern in patterns):
            continue
        if rest is False:
            yield ValidationError(f"the property {name!r} is not allowed")
        else:
            yield from validator.descend(item, rest, path=name)

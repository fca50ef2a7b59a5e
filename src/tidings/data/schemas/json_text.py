"""Reads and writes JSON within bounds, without spaces."""

import json
from collections.abc import Callable, Iterable
from typing import NoReturn

from tidings.data.schemas.parsed import InvalidSchema
from tidings.types import Json

DEPTH_MAX = 100
"""How deep objects and arrays may be nested.

The libraries of the formats recurse at each level, up to Python's limit.
"""


def parse_json(text: str) -> tuple[Json, str]:
    """Return a JSON value, and its text without spaces.

    Raises:
        InvalidSchema: It is malformed, too deeply nested, or holds a value that JSON cannot
            express.
    """
    return _read(lambda: json.loads(text, parse_constant=_refuse))


def first_json(text: str) -> tuple[Json, str]:
    """Return the first JSON value of a text, and its own text without spaces.

    Other registries do not look at what follows it.

    Raises:
        InvalidSchema: As `parse_json`.
    """
    decoder = json.JSONDecoder(parse_constant=_refuse)
    return _read(lambda: decoder.raw_decode(text.lstrip())[0])


def _read(read: Callable[[], Json]) -> tuple[Json, str]:
    try:
        value = read()
        written = compact(value)
        written.encode()
    except RecursionError as error:
        raise InvalidSchema(_TOO_DEEP) from error
    except ValueError as error:
        raise InvalidSchema(f"the schema is not JSON: {error}") from error
    check_depth(value)
    return value, written


def check_depth(value: Json) -> None:
    """Raise InvalidSchema if a value is nested too deeply."""
    level = [value]
    for _ in range(DEPTH_MAX):
        level = [inner for outer in level for inner in _parts(outer)]
        if not level:
            return
    raise InvalidSchema(_TOO_DEEP)


_TOO_DEEP = f"the schema is nested too deeply: {DEPTH_MAX} levels are allowed"


def _parts(value: Json) -> Iterable[Json]:
    if isinstance(value, dict):
        return value.values()
    return value if isinstance(value, list) else ()


def sorted_json(value: Json) -> Json:
    """Return a value with the names of its objects in order."""
    match value:
        case dict():
            return {key: sorted_json(value[key]) for key in sorted(value)}
        case list():
            return [sorted_json(each) for each in value]
        case _:
            return value


def compact(value: Json, *, is_sorted: bool = False) -> str:
    """Return a value as JSON without spaces; the order of names stays unless they are sorted."""
    return json.dumps(
        value, ensure_ascii=False, allow_nan=False, separators=(",", ":"), sort_keys=is_sorted
    )


def _refuse(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is not a number in JSON")

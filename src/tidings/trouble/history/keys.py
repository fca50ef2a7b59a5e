"""Extracts the key that links an input to its output.

Keys are compared as strings, because an application that copies the number 7 from a field into a
record key writes "7". A null value and a missing value both mean "no key". Records without a key
cannot be told apart, so only their number counts.
"""

from contextlib import suppress
from typing import Any

import msgspec

from tidings.trouble.history.events import Binary, Content, Data

RECORD_KEY = ""
"""The key name that stands for the Kafka record key."""

HEADER = "header:"
FIELD = "field:"

SHOWN_CHARS_MAX = 80
"""Reports truncate each part of a key to this length."""

WRAPPERS_MAX = 3
"""How deep a dead letter may wrap its input."""

Key = tuple[str | None, ...]
"""The parts of a key. A part that is null or missing is None."""


def key_of(content: Content, names: tuple[str, ...]) -> Key:
    """Return the key of a record."""
    fields = None
    parts = []
    for name in names:
        if name == RECORD_KEY:
            parts.append(_record_key(content))
        elif name.startswith(HEADER):
            parts.append(_header(content, name.removeprefix(HEADER)))
        else:
            fields = fields_of(content) if fields is None else fields
            parts.append(_field(fields, name.removeprefix(FIELD)))
    return tuple(parts)


def is_missing(key: Key) -> bool:
    """Whether all parts of a key are missing."""
    return all(part is None for part in key)


def fields_of(content: Content) -> dict[str, Any]:
    """Return the fields of a record's value; empty unless that is a JSON object."""
    value = content.value_json or content.value
    if not isinstance(value, str) or not value.lstrip().startswith("{"):
        return {}
    try:
        fields = msgspec.json.decode(value)
    except msgspec.DecodeError, RecursionError:
        return {}
    return fields if isinstance(fields, dict) else {}


def wrapped_in(content: Content, depth: int = WRAPPERS_MAX) -> dict[str, Content]:
    """Return the JSON objects that are nested in a record's fields, as records by field path.

    JSON that is encoded in a string counts too.
    """
    wrapped: dict[str, Content] = {}
    for name, value in fields_of(content).items() if depth else ():
        if isinstance(value, dict | str) and fields_of(inner := Content(value=text_of(value))):
            wrapped[name] = inner
            wrapped |= {f"{name}.{path}": c for path, c in wrapped_in(inner, depth - 1).items()}
    return wrapped


def wrapped_keys(content: Content, names: tuple[str, ...]) -> list[str]:
    """Return the paths at which a record has the key fields `names` inside a nested object.

    The list is empty if no nested object has all those fields.
    """
    for path, inner in wrapped_in(content).items():
        if None not in key_of(inner, names):
            return [f"{path}.{name.removeprefix(FIELD)}" for name in names]
    return []


def describe_key(names: tuple[str, ...], key: Key) -> str:
    """Format a key for a report, as in `order_id 7`."""
    parts = []
    for name, part in zip(names, key, strict=True):
        label = "key" if name == RECORD_KEY else name.removeprefix(HEADER).removeprefix(FIELD)
        parts.append(f"no {label}" if part is None else f"{label} {part:.{SHOWN_CHARS_MAX}}")
    return ", ".join(parts)


def text_of(value: object) -> str | None:
    """Return the canonical string of a JSON value: equal values have equal strings."""
    if value is None or isinstance(value, str):
        return value
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    return msgspec.json.encode(value, order="sorted").decode()


def _field(fields: dict[str, Any], name: str) -> str | None:
    """Look up a field. `customer.id` is a path, unless a field has exactly that name."""
    if name in fields:
        return text_of(fields[name])
    value: Any = fields
    for step in name.split("."):
        if isinstance(value, str):  # An envelope may hold its payload as a string.
            value = fields_of(Content(value=value))
        if not isinstance(value, dict):
            return None
        value = value.get(step)
    return text_of(value)


def _record_key(content: Content) -> str | None:
    if content.key_json:
        with suppress(msgspec.DecodeError, RecursionError):
            return text_of(msgspec.json.decode(content.key_json))
    return _text_of_data(content.key)


def _header(content: Content, name: str) -> str | None:
    """Return the last header with a name, as Kafka's clients do."""
    return _text_of_data(dict(content.headers).get(name))


def _text_of_data(data: Data) -> str | None:
    return data.base64 if isinstance(data, Binary) else data

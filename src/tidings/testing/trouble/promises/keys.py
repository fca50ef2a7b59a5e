"""The key of a record: what an input and its output have in common.

Values of keys are compared as text, because an application that copies the number 7 of a field into
a record's key writes "7". A null and a missing value are the same: no key. Records without a key
are not told apart, so only their number counts.
"""

from typing import Any

import msgspec

from tidings.testing.trouble.history.events import Binary, Content, Data
from tidings.testing.trouble.promises.promise import RECORD_KEY

HEADER = "header:"
FIELD = "field:"

SHOWN_CHARS_MAX = 80
"""How much of a key people are told."""

Key = tuple[str | None, ...]
"""The text of each part; None for one that is null or missing."""


def key_of(content: Content, names: tuple[str, ...]) -> Key:
    """Return the key of a record."""
    fields = None
    parts = []
    for name in names:
        if name == RECORD_KEY:
            parts.append(_text_of_data(content.key))
        elif name.startswith(HEADER):
            parts.append(_header(content, name.removeprefix(HEADER)))
        else:
            fields = fields_of(content) if fields is None else fields
            parts.append(_field(fields, name.removeprefix(FIELD)))
    return tuple(parts)


def is_missing(key: Key) -> bool:
    """Whether a record has no key at all."""
    return all(part is None for part in key)


def fields_of(content: Content) -> dict[str, Any]:
    """Return the fields of a record's value; none if it is no JSON object."""
    if not isinstance(content.value, str) or not content.value.lstrip().startswith("{"):
        return {}
    try:
        fields = msgspec.json.decode(content.value)
    except (msgspec.DecodeError, RecursionError):
        return {}
    return fields if isinstance(fields, dict) else {}


def describe_key(names: tuple[str, ...], key: Key) -> str:
    """Return a key for people, such as `order_id 7`."""
    parts = []
    for name, part in zip(names, key, strict=True):
        named = "key" if name == RECORD_KEY else name.removeprefix(HEADER).removeprefix(FIELD)
        parts.append(f"no {named}" if part is None else f"{named} {part:.{SHOWN_CHARS_MAX}}")
    return ", ".join(parts)


def text_of(value: object) -> str | None:
    """Return a value of JSON as text, the same for equal values."""
    if value is None or isinstance(value, str):
        return value
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    return msgspec.json.encode(value, order="sorted").decode()


def _field(fields: dict[str, Any], name: str) -> str | None:
    """Return a field; in `customer.id` the dot leads into an object, unless a field is so named."""
    if name in fields:
        return text_of(fields[name])
    value: Any = fields
    for step in name.split("."):
        if not isinstance(value, dict):
            return None
        value = value.get(step)
    return text_of(value)


def _header(content: Content, name: str) -> str | None:
    """Return the last header of a name, as Kafka's clients do."""
    return next(
        (_text_of_data(value) for each, value in reversed(content.headers) if each == name), None
    )


def _text_of_data(data: Data) -> str | None:
    return data.base64 if isinstance(data, Binary) else data

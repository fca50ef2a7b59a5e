"""Renders record keys and values as readable text."""

import re
from collections.abc import Callable
from typing import NamedTuple

from tidings.client.search import is_json, unescape
from tidings.services.console.schema_decoding import Registered

PREVIEW_CHARACTERS = 2000
"""The maximum length of a key or value in the record list."""

WHOLE_CHARACTERS = 1024 * 1024
"""The maximum length in the detail view. The full value can be downloaded."""

_BINARY = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")
"""Matches characters that indicate binary data rather than text."""


class Content(NamedTuple):
    """A key or value prepared for display."""

    kind: str
    """`json`, `text`, `hex` or `null`."""
    text: str
    size: int
    """The stored size in bytes."""
    is_cut: bool
    schema: str = ""
    """A description of the value's schema, if it has one."""
    subject: str = ""
    """The schema's subject."""
    version: int = 0
    has_format: bool = False
    """See `Registered`."""


def shown(
    data: bytes | None,
    characters: int = PREVIEW_CHARACTERS,
    decode: Callable[[bytes | None], Registered | None] = lambda _: None,
) -> Content:
    """Return a key or value for display, truncated to `characters`."""
    if data is None:
        return Content("null", "", 0, is_cut=False)
    registered = decode(data)
    if registered is not None and registered.text:
        text, is_cut = registered.text, len(registered.text) > characters
        return Content("json", text[:characters], len(data), is_cut, *registered[1:])
    plain = _text_of(data)
    if plain is None:
        digits = data[: characters // 2].hex(" ", 1)
        schema = registered.schema if registered is not None else ""
        return Content("hex", digits, len(data), len(data) > characters // 2, schema)
    kind = "text"
    if is_json(data):
        kind, plain = "json", unescape(plain)
    # If there is a schema at this point, it does not match the data or cannot be used.
    schema = registered.schema if registered is not None else ""
    return Content(kind, plain[:characters], len(data), len(plain) > characters, schema)


def _text_of(data: bytes) -> str | None:
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return None
    return None if _BINARY.search(text) else text

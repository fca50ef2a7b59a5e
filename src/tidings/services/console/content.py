"""Turns keys and values of records into readable text."""

import re
from collections.abc import Callable
from typing import NamedTuple

from tidings.client.search import is_json, unescape
from tidings.services.console.registered import Registered

PREVIEW_CHARACTERS = 2000
"""The maximum length of a key or value in a list."""

WHOLE_CHARACTERS = 1024 * 1024
"""The maximum length in the detail view. The full value can be downloaded."""

_BINARY = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")
"""Characters that do not occur in text."""


class Content(NamedTuple):
    """A key or value that can be shown."""

    kind: str
    """`json`, `text`, `hex` or `null`."""
    text: str
    size: int
    """In bytes, as it is stored."""
    is_cut: bool
    schema: str = ""
    """The schema that decoded it."""
    subject: str = ""
    """The subject of that schema."""
    version: int = 0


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
    # A schema that is named here does not fit, or cannot be used.
    schema = registered.schema if registered is not None else ""
    return Content(kind, plain[:characters], len(data), len(plain) > characters, schema)


def _text_of(data: bytes) -> str | None:
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return None
    return None if _BINARY.search(text) else text

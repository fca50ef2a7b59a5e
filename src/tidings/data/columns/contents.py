"""The keys or values of a topic as a column of one type, whatever comes.

The type is found in a sample. What most records have decides: objects, be they JSON or written with
a registered schema, or text, or bytes. A record that is something else does not fit; it costs the
others nothing.
"""

from collections.abc import Callable, Sequence
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.columns.batches import text_in
from tidings.data.columns.kinds import NOTHING, TEXT
from tidings.data.columns.objects import (
    UNFIT,
    Fitted,
    are_objects,
    fit_objects,
    fit_values,
    object_of,
    shape_of,
)
from tidings.data.columns.registered import Found
from tidings.data.schemas.decoding import header_name

Decode = Callable[[bytes, str, Sequence[tuple[str, bytes | None]]], Found | None]
"""Decodes a `key` or `value` by its registered schema; returns None without one."""

_BYTES = pa.binary()

ODD = 0.05
"""If so few values of a field have another type than the others, they do not fit."""


class Contents:
    """Makes columns of keys or values."""

    def __init__(self, part: str, decode: Decode) -> None:
        """Convert a `key` or `value`; `decode` knows the registered schemas."""
        self.part = part
        self._decode = decode
        self.kind: pa.DataType = NOTHING
        """What is known of the type; see `kinds`. A column has the type `settled(kind)`."""

    def learn(self, data: pa.BinaryArray, headers: pa.Array) -> None:
        """Choose the type by a sample."""
        most = (len(data) - data.null_count + 1) // 2
        if not most:
            return
        found = self._decoded(data, headers)
        if found is None and pc.any(are_objects(data)).as_py():
            found = [None if each is None else object_of(each) for each in data.to_pylist()]
        if (
            found is not None
            and sum(each is not None and each is not UNFIT for each in found) >= most
        ):
            self.kind = shape_of(found).kind(ODD)
        if self.kind == NOTHING:
            texts = as_text(data)
            # Small numbers of many clients are valid UTF-8, with NUL, and still no text.
            with_nul = pc.sum(pc.match_substring(texts, "\0")).as_py() or 0
            self.kind = TEXT if len(texts) - texts.null_count - with_nul >= most else _BYTES

    def column(self, data: pa.BinaryArray, headers: pa.Array) -> Fitted:
        """Return keys or values as a column; what it has `seen` may become the `kind`."""
        decoded = self._decoded(data, headers)
        if decoded is not None:
            return fit_values(decoded, self.kind)
        if pa.types.is_struct(self.kind):
            return fit_objects(data, self.kind)
        found = data if self.kind == _BYTES else as_text(data)
        fits = pc.if_else(data.is_valid(), found.is_valid(), pa.scalar(None, pa.bool_()))
        return Fitted(found, fits, TEXT if self.kind == NOTHING else self.kind)

    def _decoded(self, data: pa.BinaryArray, headers: pa.Array) -> list[Any] | None:
        """Return what registered schemas and JSON make of the data; None if there is no schema."""
        if not may_have_schema(self.part, data, headers):
            return None
        beside = headers.to_pylist()
        found = [
            None if each is None else self._decode(each, self.part, _pairs(around))
            for each, around in zip(data.to_pylist(), beside, strict=True)
        ]
        if not any(found):
            return None
        return [
            self._value_of(each, decoded)
            for each, decoded in zip(data.to_pylist(), found, strict=True)
        ]

    def _value_of(self, data: bytes | None, found: Found | None) -> Any:  # noqa: ANN401 -- see `UNFIT`
        if data is None:
            return None
        if found is not None:
            return UNFIT if found.value is None and found.reason else found.value
        text = text_in(data) if self.kind == TEXT else None
        return object_of(data) if text is None else text


def may_have_schema(part: str, data: pa.BinaryArray, headers: pa.Array) -> bool:
    """Return whether a `key` or `value` looks as if a registered schema wrote it."""
    if pc.any(pc.starts_with(data, b"\0")).as_py():
        return True
    return bool(pc.any(pc.equal(headers.flatten().field("key"), header_name(part))).as_py())


def _pairs(headers: Sequence[dict[str, Any]]) -> list[tuple[str, bytes | None]]:
    return [(each["key"], each["value"]) for each in headers]


def as_text(data: pa.BinaryArray, *, escaped: bool = False) -> pa.StringArray:
    """Return bytes as text. Others than UTF-8 are null, or `escaped` as in Python."""
    try:
        return data.cast(TEXT)
    except pa.ArrowInvalid:
        decode = _escaped if escaped else text_in
        return pa.array([decode(each) for each in data.to_pylist()], TEXT)


def _escaped(data: bytes | None) -> str | None:
    return None if data is None else data.decode(errors="backslashreplace")

"""Decodes entries that contain values of the wrong type.

Early versions of Tidings stored caller-supplied values without checking their types. Such an entry
was folded, but could not be decoded afterwards. It may also hold records of other callers, on which
later offsets depend. So everything valid is recovered, with its original meaning.
"""

import math

import msgspec

from tidings.core import documents
from tidings.core.entry import Entry, MarkPagesDurable, Operation, Submission
from tidings.core.levels import FIRST_LEVEL
from tidings.types import Json, Slot

NOTHING = MarkPagesDurable(-1)
"""A placeholder for an unreadable operation. The fold rejects it."""


class _Submission(msgspec.Struct, array_like=True):
    origin: str
    number: int
    last_slot: Slot
    operations: list[msgspec.Raw]
    blob_number: int = 0


class _Entry(msgspec.Struct, array_like=True):
    publisher: str
    published_ms: int
    submissions: list[_Submission]
    level: int = FIRST_LEVEL


_decoder = msgspec.msgpack.Decoder(_Entry)


def salvage_entry(data: bytes) -> Entry:
    """Decode the readable parts of an entry that has a valid checksum.

    An unreadable operation is replaced with a no-op, because the index locates the other operations
    by position.

    Raises:
        Corrupt: The data is damaged, comes from a later version, or is not an entry.
    """
    entry = documents.decode(documents.DocumentKind.ENTRY, data, _decoder)
    submissions = [
        Submission(
            submission.origin,
            submission.number,
            submission.last_slot,
            [_operation(raw) for raw in submission.operations],
            submission.blob_number,
        )
        for submission in entry.submissions
    ]
    return Entry(entry.publisher, entry.published_ms, submissions, entry.level)


def _operation(raw: msgspec.Raw) -> Operation:
    try:
        values = _rounded(msgspec.msgpack.decode(raw))
        operation: Operation = msgspec.convert(values, Operation, strict=False)
    except msgspec.MsgspecError, UnicodeDecodeError, TypeError:
        return NOTHING
    return operation


def _rounded(value: Json) -> Json:
    """Round floats up to integers: a topic created with 2.5 partitions had partitions 0 to 2."""
    if isinstance(value, float) and math.isfinite(value):
        return math.ceil(value)
    if isinstance(value, list):
        return [_rounded(item) for item in value]
    return value

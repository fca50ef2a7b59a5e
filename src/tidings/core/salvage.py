"""Decodes entries that contain values of the wrong type.

The first versions of Tidings stored values of a program without checking their types. Such an entry
was folded, but could not be decoded afterwards. It may also hold records of other callers, on which
later offsets depend. So everything valid is read, with the meaning that it had then.
"""

import math

import msgspec

from tidings.core import documents
from tidings.core.entry import Entry, MarkPagesDurable, Operation, Submission
from tidings.core.levels import FIRST_LEVEL
from tidings.types import Json, Slot

NOTHING = MarkPagesDurable(-1)
"""Replaces an operation that cannot be read: the fold refuses it."""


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
    """Return the readable part of an entry whose checksum is right.

    An unreadable operation is replaced by one that does nothing, because others are found by their
    position.

    Raises:
        Corrupt: The bytes are damaged, of a later version, or no entry at all.
    """
    entry = documents.decode(documents.Kind.ENTRY, data, _decoder)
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
    except (msgspec.MsgspecError, UnicodeDecodeError, TypeError):
        return NOTHING
    return operation


def _rounded(value: Json) -> Json:
    """Round floats to integers: a topic with 2.5 partitions had partitions 0 to 2."""
    if isinstance(value, float) and math.isfinite(value):
        return math.ceil(value)
    if isinstance(value, list):
        return [_rounded(item) for item in value]
    return value

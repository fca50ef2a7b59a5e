"""Estimates the memory use of cached objects. For small records, it far exceeds the payload."""

from collections.abc import Sized

from tidings.core.entry import Entry

HELD_BYTES = 300
"""The overhead of a key, its cache entry, and the bytes object."""

OPERATION_BYTES = 300
"""An operation and its nested objects, without the record bytes."""

SECTION_BYTES = 240
"""An undecoded section of a page, and its partition's name."""


def bytes_footprint(data: bytes) -> int:
    """Estimate the memory of a cached part of a blob."""
    return HELD_BYTES + len(data)


def entry_footprint(data: bytes, entry: Entry) -> int:
    """Estimate the memory of a cached entry, whose records exist both encoded and decoded."""
    operations = sum(len(submission.operations) for submission in entry.submissions)
    return 2 * (HELD_BYTES + len(data)) + OPERATION_BYTES * operations


def page_footprint(data: bytes, sections: Sized) -> int:
    """Estimate the memory of an index page that is split into sections."""
    return 2 * HELD_BYTES + len(data) + SECTION_BYTES * len(sections)

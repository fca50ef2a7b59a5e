"""Estimates the memory use of cached objects, which far exceeds the payload for small records."""

from collections.abc import Sized

from tidings.core.entry import Entry

HELD_BYTES = 300
"""The memory overhead of a cached value: its key, its cache entry and the bytes object."""

RANGE_BYTES = 500
"""The memory overhead of a cached range of a blob, with its lock."""

OPERATION_BYTES = 300
"""The memory used by an operation and its nested objects, excluding record bytes."""

SECTION_BYTES = 150
"""The memory used by an undecoded page section and its partition name."""

PASSED_SECTION_BYTES = 800
"""The memory used by a cached section without its entries, and by its key."""

RUN_BYTES = 450
"""The memory used by a run without its index entries, and by its place in the cache."""

UNDECODED_ENTRY_BYTES = 160
"""The memory used by a view of an undecoded index entry."""

DECODED_ENTRY_BYTES = 520
"""The memory used by an index entry with its numbers and its location."""


def section_footprint(data: Sized, entries: Sized) -> int:
    """Estimate the memory used by a section whose index entries are decoded, or will be."""
    if isinstance(entries, list):
        return 3 * HELD_BYTES + DECODED_ENTRY_BYTES * len(entries)
    return 3 * HELD_BYTES + len(data) + UNDECODED_ENTRY_BYTES * len(entries)


def entry_footprint(data: bytes, entry: Entry) -> int:
    """Estimate the memory used by a cached entry, which holds its records encoded and decoded."""
    size_bytes = 2 * (HELD_BYTES + len(data))
    for submission in entry.submissions:
        size_bytes += OPERATION_BYTES * len(submission.operations)
    return size_bytes


def page_footprint(data: bytes, sections: Sized) -> int:
    """Estimate the memory used by an index page that has been split into sections."""
    return 2 * HELD_BYTES + len(data) + SECTION_BYTES * len(sections)

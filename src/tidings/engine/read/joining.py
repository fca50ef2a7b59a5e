"""Joins the index entries of small adjacent batches, so that a read handles them as one batch.

If producers send one record at a time, each fetch has thousands of batches. Decoding, locating,
verifying and slicing each batch would take the broker several times as long as the client needs to
process the batch. A joined entry has the offsets and the byte range of many adjacent batches. The
checksum of a joined entry is computed from the checksums of its batches, so every byte is still
verified.

Joining has two stages. First, the entries of a section are joined into small entries. A fetch then
chooses the small entries that fit its limit, and these are joined into large entries.

Joined entries are never stored. Without compiled code, entries are not joined, because Python would
need as long to join the entries as to read their batches.
"""

from typing import Final

import msgspec

from tidings.compiled import IS_COMPILED
from tidings.core.pages import IndexEntry, InEntry, Section
from tidings.engine.read.joined_entries import join_encoded

JOINED_BYTES_MAX: Final = 16 * 1024
"""The maximum size of joined batches in a section. A fetch may end this far below its limit."""

CHOSEN_BYTES_MAX: Final = 256 * 1024
"""The maximum size of joined batches that a fetch has chosen."""

ENTRIES_MIN: Final = 4
"""Fewer entries are not worth joining."""

JOURNAL_ENTRIES_MIN: Final = 32
COPIED_BYTES_MAX: Final = 4096
"""Batches from the journal are joined by a copy if they are this many and this small on average."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(tuple[list[IndexEntry], None, None]).decode


def join_section(stored: msgspec.Raw) -> msgspec.Raw:
    """Return an encoded section with joined entries. The result does not refer to `stored`."""
    joined = join_encoded(memoryview(stored), JOINED_BYTES_MAX) if IS_COMPILED else None
    return stored.copy() if joined is None else msgspec.Raw(joined)


def join_entries(entries: list[IndexEntry]) -> list[IndexEntry]:
    """Join the consecutive entries that a fetch has chosen."""
    # If the oldest is still in the journal, so are the others.
    if not IS_COMPILED or len(entries) < ENTRIES_MIN or isinstance(entries[0].where, InEntry):
        return entries
    joined = join_encoded(_encode(Section(entries, None, None)), CHOSEN_BYTES_MAX)
    return entries if joined is None else _decode(joined)[0]


def unjoined_count(entries: list[IndexEntry]) -> int:
    """Return an upper bound for the number of batches in consecutive joined entries."""
    return entries[-1].last_offset + 1 - entries[0].base_offset if entries else 0

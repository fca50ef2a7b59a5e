"""Joined index entries describe the same bytes and offsets as the entries that they replace."""

from itertools import accumulate

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from tests.support.forms import agreed, needs_compiled
from tidings.core.entry import NO_CHECKSUM, InBlob
from tidings.core.pages import IndexEntry, InEntry, Section, SectionRef, decode_section
from tidings.crc import crc32c
from tidings.engine.read import joined_entries
from tidings.engine.read.joining import (
    CHOSEN_BYTES_MAX,
    JOINED_BYTES_MAX,
    join_entries,
    join_section,
)
from tidings.errors import Corrupt

pytestmark = [pytest.mark.extended, needs_compiled]

BLOB = memoryview(bytes(range(251)) * 11_000)
CHILD = SectionRef(3, 4, 5, 6, 1)
BREAKS = ("offset gap", "position gap", "other blob", "inline", "no checksum", "large")


def entries_of(sizes, breaks=None, start=0):
    """Return the entries of adjacent batches, except for the `breaks` at some indexes."""
    entries, offset, position = [], start, 0
    for index, (size, end_bytes) in enumerate(zip(sizes, accumulate(sizes), strict=True)):
        kind = (breaks or {}).get(index)
        offset += kind == "offset gap"
        position += kind == "position gap"
        size = 65537 if kind == "large" else size  # noqa: PLW2901
        checksum = NO_CHECKSUM if kind == "no checksum" else crc32c(BLOB[position:][:size])
        where = InBlob("b" * (41 if kind == "other blob" else 40), position, size, checksum)
        if kind == "inline":
            where = InEntry(start, 1, 2, size, checksum)
        entries.append(IndexEntry(offset, offset + 2, index, where, -index, start, end_bytes))
        offset, position = offset + 3, position + size
    return entries


def joined(entries):
    section = decode_section(join_section(encoded(entries)))
    assert (section.newer, section.older) == (CHILD, None)
    return list(section.entries)


def encoded(entries):
    return msgspec.Raw(msgspec.msgpack.encode(Section(entries, CHILD, None)))


@pytest.mark.parametrize(
    ("join", "size_max"), [(joined, JOINED_BYTES_MAX), (join_entries, CHOSEN_BYTES_MAX)]
)
@given(
    sizes=st.lists(st.integers(1, 4097) | st.integers(1, 65536), min_size=4, max_size=40),
    start=st.sampled_from([0, 2**31, 2**62]),
)
@example(sizes=[65536] * 20, start=0)
def test_joined_entries_cover_their_batches_and_have_their_checksum(join, size_max, sizes, start):
    entries = entries_of(sizes, start=start)
    remaining = entries
    for entry in join(entries):
        parts = [part for part in remaining if part.last_offset <= entry.last_offset]
        first, last, remaining = parts[0], parts[-1], remaining[len(parts) :]
        size = sum(part.where.size_bytes for part in parts)
        checksum = crc32c(BLOB[first.where.position :][:size])
        where = InBlob(first.where.name, first.where.position, size, checksum)
        changes = {"base_offset": first.base_offset, "max_timestamp_ms": first.max_timestamp_ms}
        assert entry == msgspec.structs.replace(last, where=where, **changes)
        assert size <= size_max or len(parts) == 1
        assert not remaining or size + remaining[0].where.size_bytes > size_max
    assert not remaining


@pytest.mark.parametrize("kind", BREAKS)
@pytest.mark.parametrize("join", [joined, join_entries])
def test_batch_that_does_not_continue_a_run_begins_a_new_entry(kind, join):
    entries = entries_of([10] * 5, {2: kind})
    starts = [0, 2] if kind.endswith("gap") else [0, 2, 3]
    assert [entry.base_offset for entry in join(entries)] == [
        entries[index].base_offset for index in starts
    ]


@given(st.data())
def test_damaged_section_is_joined_or_refused_without_a_crash(data):
    stored = bytearray(encoded(entries_of([10, 200, 3000, 10], {3: "inline"})))
    for _ in range(data.draw(st.integers(0, 3))):
        stored[data.draw(st.integers(0, len(stored) - 1))] = data.draw(st.integers(0, 255))
    raw = msgspec.Raw(bytes(stored[: data.draw(st.integers(1, len(stored) + 100))]))

    def totals(section):
        try:
            entries = list(decode_section(section).entries)
        except Corrupt, UnicodeDecodeError:
            return None
        return entries and (sum(entry.where.size_bytes for entry in entries), entries[-1].end_bytes)

    assert totals(join_section(raw)) == totals(raw)


@given(st.sampled_from([0, 2**31, 2**63 - 20, 2**64 - 20]), st.data())
def test_both_forms_agree_on_extreme_and_damaged_entries(start, data):
    section = bytearray(encoded(entries_of([10, 5000, 10, 10], start=start)))
    for position in data.draw(st.lists(st.integers(0, len(section) - 1), max_size=2)):
        section[position] = data.draw(st.integers(0, 255))
    agreed(joined_entries, lambda form: form.join_encoded(section, JOINED_BYTES_MAX))

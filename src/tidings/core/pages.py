r"""Index pages: the stored part of a partition's index.

A node must find the batch of any offset, in memory that does not grow with the log, on a store
whose blobs are written once. That rules out a B-tree, which is updated in place, and a directory
of all pages, which grows. A simple chain of pages would make a read from offset 0 walk all of it.

A page covers a range of slots, from the end of the previous page to the slot that fills it
(`PageFormat`). Folding that slot seals the page. For each partition with new records, the page has
one *section*: the partition's index entries from those slots. Every node that folds the journal
builds the same page, so any node may write it, even repeatedly. A page is shared by all partitions,
because a page for each would mean thousands of small blobs.

A partition's entries are sorted by offset, by cumulative size and by running maximum timestamp, all
at once. So the same search, with an `IndexPredicate`, works for any of the three.

The sections of one partition form a skew-binary random access list (Okasaki, "Purely functional
data structures", 9.3.2): a list of perfect binary trees, newest first. In memory a partition keeps
only the roots, its *spine*: about log2(sections) references. Any entry is found in about as many
page reads.

    spine   ●          ●                 ●            newest first; every tree is older than
            5 (1)      4 (3)             1 …          the one before it
                      /   \
                     3     2                          a root is newer than its children,
                                                      `newer` newer than `older`

    S1  the trees of a spine cover the partition's sealed offsets without gap or overlap, except for
        released offsets;
    S2  weights strictly increase along a spine, except that the first two may be equal.
"""

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from operator import attrgetter
from typing import Protocol

import msgspec

from tidings.core import documents
from tidings.core.blob_names import page_blob
from tidings.core.encoded_list import EncodedList
from tidings.core.entry import NO_CHECKSUM, InBlob
from tidings.core.steps import ENTRIES_PER_STEP, SECTION_COST, Steps, release
from tidings.errors import Corrupt
from tidings.types import Offset, Slot, TopicPartition

MIB = 1024 * 1024


class PageFormat(msgspec.Struct, frozen=True, array_like=True):
    """The size limits of a page, and whether its inline record bytes move to a segment.

    This is part of the stored format: all nodes of a journal must always use the same values, so
    that they end pages at the same slots. A page ends with the first slot that reaches a limit.
    """

    slots_max: int
    batches_max: int
    inline_bytes_max: int
    """The limit on inline record bytes in the page's journal entries."""
    has_segments: bool
    """Whether inline record bytes move to segments, so that entries can be trimmed."""
    stored_bytes_max: int = 2**62
    """The limit on the page's total size, including records in blobs.

    Nothing is deleted from a page until it is complete.
    """


IN_PLACE = PageFormat(256, 2**31, 2**31, has_segments=False)
"""The page format for stores that cannot trim. Record bytes stay in the journal."""

IN_SEGMENTS = PageFormat(4096, 8192, 16 * MIB, has_segments=True, stored_bytes_max=256 * MIB)
"""For stores that can trim. With these limits, writing a page takes a few milliseconds."""

PAGE_SLOTS = IN_PLACE.slots_max


class InEntry(msgspec.Struct, frozen=True, array_like=True, tag=0, gc=False):
    """Record bytes that are inline in a journal entry."""

    slot: Slot
    submission: int
    """The index of the submission within the entry."""
    operation: int
    """The index of the operation within the submission."""
    size_bytes: int
    checksum: int = NO_CHECKSUM
    """The CRC-32C of the bytes, with which they are verified once they are in a segment."""


class IndexEntry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One record batch of a partition, and the location of its bytes."""

    base_offset: Offset
    last_offset: Offset
    appended_ms: int
    where: InEntry | InBlob
    max_timestamp_ms: int
    """The highest timestamp of its records; `appended_ms` if the append had none."""
    highest_ms: int
    """The highest timestamp in this batch and all earlier batches."""
    end_bytes: int
    """The cumulative size of this batch and all earlier batches."""

    def at(self, where: InBlob) -> IndexEntry:
        """Return a copy with another location. Naming the fields is faster than `replace`."""
        return IndexEntry(
            self.base_offset,
            self.last_offset,
            self.appended_ms,
            where,
            self.max_timestamp_ms,
            self.highest_ms,
            self.end_bytes,
        )


class SectionRef(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The root of a tree of sections."""

    page: int
    """The page that holds the root's section, the newest of the tree."""
    last_offset: Offset
    highest_ms: int
    end_bytes: int
    """The `end_bytes` of the tree's last index entry."""
    weight: int
    """Number of sections in the tree."""

    def refers_to(self, section: Section) -> bool:
        """Whether a section is the root. Below format level 9, a page may be another journal's."""
        last = section.entries[-1]
        totals = last.last_offset, last.highest_ms, last.end_bytes
        return totals == (self.last_offset, self.highest_ms, self.end_bytes)


class IndexEnd(Protocol):
    """The running totals at an index entry, or at the end of a range of entries."""

    @property
    def last_offset(self) -> Offset:
        """The last offset so far."""

    @property
    def highest_ms(self) -> int:
        """The highest timestamp so far."""

    @property
    def end_bytes(self) -> int:
        """The cumulative size of the records so far."""


IndexPredicate = Callable[[IndexEnd], bool]
"""A monotonic search predicate: if it is true for an entry, it is true for all later entries."""


class Section(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One partition's part of a page, and its subtrees."""

    entries: Sequence[IndexEntry]
    """Ascending, without gaps, not empty."""
    newer: SectionRef | None
    older: SectionRef | None


class PageSection(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A section and the partition it belongs to."""

    partition: TopicPartition
    section: Section


class Page(msgspec.Struct, frozen=True, array_like=True):
    """All sections of one range of slots, in the order in which partitions appeared.

    A rewritten page has only the sections that were not released; see `core.rewriting`.
    """

    number: int
    end_slot: Slot
    """The first slot after the page."""
    sections: list[PageSection]
    blobs: list[str]
    """The data blobs that the page's slots refer to, even for rejected batches. Needs segments."""
    blob_bytes: list[int] = []
    """In a rewritten page: the number of the page's record bytes stored in each of `blobs`."""
    former: list[str] = []
    """In a rewritten page: the blobs of its previous version, which are now garbage."""
    history: str = ""
    """The history in the names of the page and its segment. Empty in a rewritten page."""


Spine = tuple[SectionRef, ...]


def push_section(spine: Spine, page: int, entries: list[IndexEntry]) -> tuple[Spine, Section]:
    """Put a partition's newest entries on its spine; return the new spine and the section."""
    last = entries[-1]
    weight, newer, older = 1, None, None
    if len(spine) >= 2 and spine[0].weight == spine[1].weight:
        newer, older, *spine_left = spine
        weight += newer.weight + older.weight
        spine = tuple(spine_left)
    root = SectionRef(page, last.last_offset, last.highest_ms, last.end_bytes, weight)
    return (root, *spine), Section(entries, newer, older)


OWN_BLOB = ""
"""A placeholder name for the document's own blob, whose real name is not yet known."""


ENTRY_BYTES = 64
"""The approximate size of an index entry in a page."""


last_offset_of = attrgetter("last_offset")
_end_bytes_of = attrgetter("end_bytes")


def size_of(entries: Sequence[IndexEntry]) -> int:
    """Return the size of one or more consecutive batches."""
    first, last = entries[0], entries[-1]
    return last.end_bytes - first.end_bytes + first.where.size_bytes


def end_within(entries: Sequence[IndexEntry], first: int, size_bytes_max: int) -> int:
    """Return the end of the consecutive batches from index `first` on that fit a size limit.

    The first batch is included even if it exceeds the limit.
    """
    end_bytes = entries[first].end_bytes - entries[first].where.size_bytes + size_bytes_max
    return bisect_right(entries, end_bytes, first + 1, key=_end_bytes_of)


def stored_size(entries: Sequence[IndexEntry]) -> int:
    """Estimate the stored size of a section: its index entries plus its record bytes."""
    return size_of(entries) + ENTRY_BYTES * len(entries)


def drop_trees(spine: Spine, below: Offset) -> Spine:
    """Return a spine without the trees that lie entirely below an offset."""
    return tuple(tree for tree in spine if tree.last_offset >= below)


def covers(offset: Offset) -> IndexPredicate:
    """Return the predicate that finds the entry containing `offset`."""
    return lambda part: part.last_offset >= offset


def from_offset(start: Offset, reaches: IndexPredicate) -> IndexPredicate:
    """Return a predicate that skips the entries below an offset."""
    return lambda part: part.last_offset >= start and reaches(part)


def first_reaching(entries: Sequence[IndexEntry], reaches: IndexPredicate) -> int:
    """Return the index of the first matching entry of a section, or the number of its entries."""
    # A reader enters most sections at their start, and each step of a search decodes an entry.
    return 0 if reaches(entries[0]) else bisect_left(entries, 1, 1, key=reaches)


def find_tree(spine: Spine, reaches: IndexPredicate) -> SectionRef | None:
    """Return the tree that contains the first matching entry, or None."""
    return next((tree for tree in reversed(spine) if reaches(tree)), None)


def step_down(section: Section, reaches: IndexPredicate) -> SectionRef | None:
    """Return the subtree with the first matching entry, or None if that entry is in the root."""
    for tree in section.older, section.newer:
        if tree is not None and reaches(tree):
            return tree
    return None


class _Part(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A `PageSection` that is not decoded."""

    partition: msgspec.Raw
    section: msgspec.Raw


class _Parts(msgspec.Struct, frozen=True, array_like=True):
    """A page whose sections are not decoded."""

    number: int
    end_slot: Slot
    sections: list[_Part]
    blobs: list[str]
    blob_bytes: list[int] = []
    former: list[str] = []
    history: str = ""


class _SectionParts(msgspec.Struct, frozen=True, array_like=True):
    """A section whose index entries are not decoded."""

    entries: list[msgspec.Raw]
    newer: SectionRef | None
    older: SectionRef | None


_decoder = msgspec.msgpack.Decoder(Page)
_parts_decoder = msgspec.msgpack.Decoder(_Parts)
_name_decoder = msgspec.msgpack.Decoder(TopicPartition)
_section_decoder = msgspec.msgpack.Decoder(_SectionParts)
_whole_section_decoder = msgspec.msgpack.Decoder(Section)


_encode = msgspec.msgpack.Encoder().encode


def encode_page(page: Page) -> bytes:
    """Serialize a page."""
    return documents.encode(documents.DocumentKind.PAGE, page)


def encode_page_in_steps(page: Page, count: int = ENTRIES_PER_STEP) -> Steps[bytes]:
    """Like `encode_page`, but yield after about `count` index entries."""
    sections = yield from encode_entries(deque(page.sections), count)
    return encode_page(msgspec.structs.replace(page, sections=sections))


def encode_entries(
    sections: deque[PageSection], count: int = ENTRIES_PER_STEP
) -> Steps[list[PageSection]]:
    """Empty a queue of sections, and return copies whose index entries are already encoded.

    The copies can only be encoded. A step handles about `count` index entries.
    """
    encoded = []
    since_step = 0
    while sections:
        part = sections.popleft()
        entries = part.section.entries
        pieces = [documents.array_header(len(entries))]
        for start in range(0, len(entries), count):
            chunk = entries[start : start + count]
            pieces.append(_encode(chunk)[len(documents.array_header(len(chunk))) :])
            since_step += len(chunk) + SECTION_COST
            if since_step >= count:
                since_step = 0
                yield
        section = msgspec.structs.replace(part.section, entries=msgspec.Raw(b"".join(pieces)))
        encoded.append(PageSection(part.partition, section))
    return encoded


def decode_page(data: bytes, blob: str | None = None) -> Page:
    """Decode a page. Raises `Corrupt` if it is invalid, or is not the page that `blob` names."""
    page = documents.decode(documents.DocumentKind.PAGE, data, _decoder)
    _check_name(page, blob)
    return page


class Sections:
    """The undecoded sections of a page.

    The names stay encoded too. Decoding thousands of them takes longer than the rest of the split,
    and makes the garbage collector run.
    """

    def __init__(self, parts: list[_Part]) -> None:
        self._by_name = {bytes(part.partition): part.section for part in parts}

    def __len__(self) -> int:
        return len(self._by_name)

    def get(self, name: TopicPartition) -> msgspec.Raw | None:
        """Return the section of a partition, or None if the page has none."""
        return self._by_name.get(_encode(name))


def split_page(data: bytes, blob: str | None = None) -> Sections:
    """Like `decode_page`, but return only the sections, undecoded.

    A page may hold many sections, and a reader usually needs to decode only one.
    """
    parts = documents.decode(documents.DocumentKind.PAGE, data, _parts_decoder)
    _check_name(parts, blob)
    return Sections(parts.sections)


def decode_page_in_steps(
    data: bytes, blob: str | None = None, *, with_sections: bool = True
) -> Steps[Page]:
    """Like `decode_page`, but in steps. Skip the sections if `with_sections` is false."""
    parts = documents.decode(documents.DocumentKind.PAGE, data, _parts_decoder)
    _check_name(parts, blob)
    sections: list[PageSection] = []
    since_step = 0
    if with_sections:
        for part in parts.sections:
            name, stored = _decode_with(_name_decoder, part.partition), part.section
            if len(stored) >= ENTRIES_PER_STEP * ENTRY_BYTES:
                yield
            section = decode_section(stored)
            entries: list[IndexEntry] = []
            for start in range(0, len(section.entries), ENTRIES_PER_STEP):
                since_step += min(len(section.entries) - start, ENTRIES_PER_STEP)
                if since_step >= ENTRIES_PER_STEP:
                    since_step = 0
                    yield
                entries += section.entries[start : start + ENTRIES_PER_STEP]
            sections.append(PageSection(name, Section(entries, section.newer, section.older)))
    number, end_slot, _, *others = msgspec.structs.astuple(parts)
    return Page(number, end_slot, sections, *others)


def release_page(page: Page) -> Steps[None]:
    """Free the index entries of a page that nothing else refers to. It is unusable afterwards."""
    sections = [part.section.entries for part in page.sections]
    return release(*[entries for entries in sections if isinstance(entries, list)])


def _check_name(page: Page | _Parts, blob: str | None) -> None:
    name = page_blob(page.number, page.history)
    if blob not in (None, name):
        raise Corrupt(f"it holds another page, {name}")


def decode_section(stored: msgspec.Raw) -> Section:
    """Decode one section from `split_page`. Its index entries are decoded on access.

    Raises:
        Corrupt: The section, or its first or last index entry, is invalid. Any other invalid entry
            raises this on access.
    """
    parts = _decode_with(_section_decoder, stored)
    entries = EncodedList(parts.entries, _decode_entries, _decode_entry)
    # The collector needs only these two, and can skip a section that fails here.
    if parts.entries:
        _first, _last = entries[0], entries[-1]
    return Section(entries, parts.newer, parts.older)


def decode_whole_section(stored: msgspec.Raw) -> Section:
    """Like `decode_section`, but decode all index entries at once, which is faster for a few."""
    return _decode_with(_whole_section_decoder, stored)


def _decode_with[T](decoder: msgspec.msgpack.Decoder[T], data: bytes | msgspec.Raw) -> T:
    try:
        return decoder.decode(data)
    except msgspec.MsgspecError as error:
        raise Corrupt(f"section is malformed: {error}") from error


_decode_entries = partial(_decode_with, msgspec.msgpack.Decoder(list[IndexEntry]))
_decode_entry = partial(_decode_with, msgspec.msgpack.Decoder(IndexEntry))

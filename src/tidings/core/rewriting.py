"""Rewrites a page without its released sections.

The new document keeps the unreleased sections, with the new locations of their record bytes. A data
blob is kept if more than a given fraction of it, such as half, is still live. The live bytes of
other blobs are copied into the document's blob, ahead of the document. So a page takes at most
about twice the size of its sections, and copied bytes are not copied again before half of them are
dead. On a data folder, small blobs are copied too, so that their packs can be deleted.

A *merge* copies chosen blobs instead, however much of them is live, and sorts the sections. Then
each partition's batches are adjacent, and so are the partitions of a topic.

A *purge* also drops the deleted batches at the start of each section, and chooses its blobs by
stricter rules. The fold does not learn of those batches, so `PageSize.live` stays too high by their
size.

Sections keep their place in the trees: a section is reached only through newer sections of its
partition, which are released after it.

    T2  a rewritten page keeps exactly the sections that are not released, with the same batches.
        It may lack deleted batches, except for the last of a section.
"""

from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from tidings.core.entry import InBlob
from tidings.core.pages import (
    ENTRY_BYTES,
    OWN_BLOB,
    IndexEntry,
    Page,
    PageSection,
    last_offset_of,
    stored_size,
)
from tidings.core.state import State
from tidings.core.steps import ENTRIES_PER_STEP, Steps
from tidings.types import Offset, TopicPartition

MERGED = ".merged"
"""The origin suffix of a blob that a merge wrote."""


class Rewriting(NamedTuple):
    """The plan for rewriting a page."""

    moved: list[IndexEntry]
    """The batches to copy into the new blob ahead of the document, in order."""
    page: Page
    """The new document."""
    stored_bytes: int
    """The approximate size of the rewritten page."""
    blob_bytes: int
    """The approximate size of the new blob."""


def unreleased_sections(state: State, page: Page) -> list[PageSection]:
    """Return a page's unreleased sections.

    Args:
        state: The state that records which sections are released.
        page: The current version of the stored page.
    """
    # The offset below which each partition's sections are released. If absent, all are.
    ends: dict[TopicPartition, Offset] = {}
    # Topics with the same name never overlap in time, so their pages do not either.
    for condemned in state.collection.condemned.values():
        if condemned.created_page <= page.number <= condemned.spine[0].page:
            ends.setdefault(condemned.name, condemned.collected_offset)
    for name in (part.partition for part in page.sections):
        topic = state.topics.get(name.topic)
        if topic is not None and topic.created_page <= page.number and name in state.partitions:
            ends[name] = state.partitions[name].collected_offset
    kept = [
        part
        for part in page.sections
        if part.partition in ends and part.section.entries[-1].last_offset >= ends[part.partition]
    ]
    count = state.collection.live_sections.get(page.number, 0)
    assert len(kept) == count, f"T2: {count} sections of page {page.number} live, not {len(kept)}"
    return kept


def trim(
    state: State,
    page: int,
    sections: Iterable[PageSection],
    dead_offsets: Mapping[TopicPartition, Offset],
) -> Steps[tuple[list[PageSection], bool]]:
    """Drop the deleted batches from a page's unreleased sections, except for the last of each.

    Also return whether a section awaits its release: its topic is deleted, or it ends below its
    partition's offset in `dead_offsets`.

    Compacted batches are dropped only below that offset, which must be from some time ago. A lookup
    that began before their compaction would miss them both in the extents and here.
    """
    trimmed: list[PageSection] = []
    awaits_release = False
    for part in sections:
        name, entries = part.partition, part.section.entries
        topic, partition = state.topics.get(name.topic), state.partitions.get(name)
        if topic is None or partition is None or topic.created_page > page:
            count, awaits_release = len(entries), True
        else:
            dead_offset = min(dead_offsets.get(name, 0), partition.dead_offset)
            start = max(partition.log_start_offset, dead_offset)
            count = bisect_left(entries, start, key=last_offset_of)
            awaits_release |= entries[-1].last_offset < dead_offset
        kept = entries[min(count, len(entries) - 1) :]
        trimmed.append(PageSection(name, replace(part.section, entries=kept)))
        if len(trimmed) % ENTRIES_PER_STEP == 0:
            yield
    return trimmed, awaits_release


def live_shares(page: Page, kept: Iterable[PageSection]) -> Steps[dict[str, float]]:
    """Return the live fraction of each blob that has dead bytes, oldest first."""
    held = yield from held_bytes(page)
    needed = yield from bytes_by_blob(kept)
    return {
        name: needed[name] / size if name in needed else 0.0
        for name, size in held.items()
        if name not in needed or needed[name] < size
    }


def sections_size(sections: Iterable[PageSection]) -> int:
    """Return the size of sections, as `PageSize` counts it."""
    return sum(stored_size(part.section.entries) for part in sections)


def is_merged(blob: str) -> bool:
    """Whether a merge wrote a blob."""
    return blob.rpartition("/")[0].endswith(MERGED)


def mergeable_blobs(
    page: Page, ages_ms: Mapping[str, int], blob_bytes_max: int
) -> Steps[tuple[Collection[str], int]]:
    """Return a page's small blobs that have batches of some topics, and when all are old enough.

    `ages_ms` has those topics, each with the age from which its batches may be merged.
    """
    sections = [part for part in page.sections if part.partition.topic in ages_ms]
    held = yield from held_bytes(page)
    blobs = {
        name: None
        for name in (yield from bytes_by_blob(sections))
        if held[name] <= blob_bytes_max and name.startswith("data/") and not is_merged(name)
    }
    times_ms = (
        part.section.entries[-1].appended_ms + ages_ms[part.partition.topic] for part in sections
    )
    return blobs, max(times_ms, default=0)


def rewrite(
    page: Page,
    kept: list[PageSection],
    document_blob: str,
    *,
    live_share: float,
    copied_bytes_max: int,
    small_blob_bytes: int = 0,
    merged: Collection[str] = (),
    purged: Iterable[str] | None = None,
) -> Steps[Rewriting]:
    """Return the new version of a page.

    Args:
        page: The page as it is stored.
        kept: The page's unreleased sections.
        document_blob: The name of the blob that holds the page's current document.
        live_share: Copy from blobs whose live fraction is at most this value.
        copied_bytes_max: The limit on copied bytes. The first blob to be copied may exceed it.
        small_blob_bytes: Also copy from blobs of at most this size.
        merged: The blobs to copy, if this is a merge.
        purged: The blobs to copy, in order, if this is a purge.
    """
    held = yield from held_bytes(page)
    needed = yield from bytes_by_blob(kept)
    copied: dict[str, None] = {}
    copied_bytes = 0
    if merged:
        # The page lists its blobs by age. A merge that cannot copy them all takes consecutive ones.
        candidates = [name for name in held if name in needed and name in merged]
    elif purged is not None:
        candidates = [name for name in purged if name in needed]
    else:
        # Sparse blobs come first, so that every rewrite frees space.
        candidates = [
            name
            for name, size in needed.items()
            if size <= live_share * held[name] and size < held[name]
        ]
        candidates += [name for name in needed if held[name] <= small_blob_bytes]
    for name in dict.fromkeys(candidates):
        if not copied or copied_bytes + needed[name] <= copied_bytes_max:
            copied[name] = None
            copied_bytes += needed[name]
    left = {name: size for name, size in held.items() if name in needed and name not in copied}
    if merged:
        kept = sorted(kept, key=lambda part: part.partition)
    moved: list[IndexEntry] = []
    sections = yield from _move(kept, copied, moved)
    stored_bytes = sum(left.values()) + copied_bytes
    if copied_bytes:
        left[OWN_BLOB] = copied_bytes
    former = [name for name in (*held, document_blob) if name not in left]
    index_bytes = ENTRY_BYTES * sum(len(part.section.entries) for part in kept)
    return Rewriting(
        moved,
        Page(
            page.number,
            page.end_slot,
            sections,
            blobs=list(left),
            blob_bytes=list(left.values()),
            former=list(dict.fromkeys(former)),
        ),
        stored_bytes + index_bytes,
        copied_bytes + index_bytes,
    )


def held_bytes(page: Page) -> Steps[dict[str, int]]:
    """Return the number of the page's record bytes, live or dead, in each of its blobs."""
    if page.blob_bytes:
        return dict(zip(page.blobs, page.blob_bytes, strict=True))
    return dict.fromkeys(page.blobs, 0) | (yield from bytes_by_blob(page.sections))


def bytes_by_blob(sections: Iterable[PageSection]) -> Steps[dict[str, int]]:
    """Return the size of the batches that some sections have in each blob."""
    sizes: dict[str, int] = {}
    entries = (entry for part in sections for entry in part.section.entries)
    for count, entry in enumerate(entries, start=1):
        assert isinstance(entry.where, InBlob), f"page with segments names {entry.where}"
        sizes[entry.where.name] = sizes.get(entry.where.name, 0) + entry.where.size_bytes
        if count % ENTRIES_PER_STEP == 0:
            yield
    return sizes


def _move(
    sections: list[PageSection], copied: dict[str, None], moved: list[IndexEntry]
) -> Steps[list[PageSection]]:
    """Relocate the batches in `copied` blobs, add them to `moved`, and return the new sections."""
    position = 0

    def new_place(entry: IndexEntry) -> IndexEntry:
        nonlocal position
        assert isinstance(entry.where, InBlob), f"page with segments names {entry.where}"
        if entry.where.name not in copied:
            return entry
        moved.append(entry)
        where = InBlob(OWN_BLOB, position, entry.where.size_bytes, entry.where.checksum)
        position += where.size_bytes
        return entry.at(where)

    return _with_changed_entries(sections, new_place)


def _with_changed_entries(
    sections: list[PageSection], change: Callable[[IndexEntry], IndexEntry]
) -> Steps[list[PageSection]]:
    changed: list[PageSection] = []
    count = 0
    for part in sections:
        entries: list[IndexEntry] = []
        for entry in part.section.entries:
            entries.append(change(entry))
            count += 1
            if count % ENTRIES_PER_STEP == 0:
                yield
        changed.append(PageSection(part.partition, replace(part.section, entries=entries)))
    return changed


def call_own_blob_in_page(page: Page, name: str) -> Steps[Page]:
    """Replace a rewritten page's own-blob references with the blob name `name`."""
    sections = yield from _with_changed_entries(page.sections, partial(call_own_blob, name))
    return replace(page, sections=sections, blobs=[blob or name for blob in page.blobs])


def call_own_blob(name: str, entry: IndexEntry) -> IndexEntry:
    """Replace an own-blob reference in a rewritten page's entry with the blob name `name`."""
    where = entry.where
    if not isinstance(where, InBlob) or where.name != OWN_BLOB:
        return entry
    return entry.at(InBlob(name, where.position, where.size_bytes, where.checksum))

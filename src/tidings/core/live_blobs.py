"""Finds the blobs that a state needs for its live records and tables.

The state must hold no index entries of durable pages, because a rewrite may have moved their
batches. The caller reads those pages instead.
"""

from collections.abc import Iterator
from typing import NamedTuple

from tidings.core.entry import InBlob
from tidings.core.pages import PageSection, SectionRef
from tidings.core.state import State
from tidings.core.table_documents import committed_files
from tidings.types import Offset, TopicPartition


class SectionBlobs(NamedTuple):
    """The blobs that one section of a page refers to."""

    page: int
    partition: TopicPartition
    last_offsets: dict[str, Offset]
    """The section's last offset in each blob, by blob name."""
    subtrees: list[SectionRef]

    @classmethod
    def of(cls, page: int, part: PageSection) -> SectionBlobs:
        """Summarize a section."""
        last_offsets = {
            entry.where.name: entry.last_offset
            for entry in part.section.entries
            if isinstance(entry.where, InBlob)
        }
        subtrees = [tree for tree in (part.section.older, part.section.newer) if tree is not None]
        return cls(page, part.partition, last_offsets, subtrees)


def first_live_offset(state: State, name: TopicPartition, page: int) -> Offset | None:
    """Return the first live offset of a partition's section, or None if it was deleted."""
    topic, partition = state.topics.get(name.topic), state.partitions.get(name)
    if topic is None or partition is None or page < topic.created_page:
        return None
    return partition.dead_offset


def blobs_of_sections(state: State, sections: list[SectionBlobs]) -> dict[str, bool]:
    """Return the blobs of the sections that have live records, and whether each blob has any."""
    is_live: dict[str, bool] = {}
    for section in sections:
        start = first_live_offset(state, section.partition, section.page)
        if start is not None and any(offset >= start for offset in section.last_offsets.values()):
            for name, last_offset in section.last_offsets.items():
                is_live[name] = last_offset >= start or is_live.get(name, False)
    return is_live


def live_pages(state: State) -> Iterator[int]:
    """Yield the live durable pages. If the format has no segments, all pages stay live."""
    collection = state.collection
    is_collected = state.page_format.has_segments
    for number in collection.live_sections if is_collected else range(state.durable_pages):
        if number < state.durable_pages:
            yield number


def live_trees(state: State, durable: list[SectionBlobs]) -> Iterator[SectionRef]:
    """Yield the trees with live records that a spine, or a section of any page, refers to."""
    for partition in state.partitions.values():
        yield from (tree for tree in partition.spine if tree.last_offset >= partition.dead_offset)
    unwritten = [
        SectionBlobs.of(page.number, part)
        for page in state.unwritten.values()
        for part in page.sections
    ]
    for section in (*durable, *unwritten):
        start = first_live_offset(state, section.partition, section.page)
        if start is not None:
            yield from (tree for tree in section.subtrees if tree.last_offset >= start)


def blobs_outside_pages(state: State) -> dict[str, bool]:
    """Return table files, and the blobs of extents and of records in no durable page.

    The value is False for a blob whose records were all replaced by extents.
    """
    is_needed = dict.fromkeys((name for name, _ in committed_files(state)), True)
    for partition in state.partitions.values():
        start = partition.log_start_offset
        for extent in partition.extents:
            if extent.last_offset >= start:
                is_needed[extent.document.name] = True
        for entry in partition.entries:
            if isinstance(entry.where, InBlob) and entry.last_offset >= start:
                is_live = entry.last_offset >= partition.compacted_offset
                is_needed[entry.where.name] = is_live or is_needed.get(entry.where.name, False)
    return is_needed

"""Compares a blob store with a journal, by the newest blobs that the journal refers to."""

from contextlib import suppress
from typing import NamedTuple

from tidings.core.blob_names import named_checkpoint, page_blob
from tidings.core.entry import Append, Entry, InBlob
from tidings.core.pages import PageFormat, decode_page
from tidings.core.results import Placed, Reason, Refused
from tidings.core.state import Applied, State
from tidings.deployment.decision import Blobs
from tidings.engine.journal import CHECKPOINT_CELL, Journal
from tidings.engine.read.index_pages import IndexPages, blob_of
from tidings.engine.settings import Settings
from tidings.errors import Corrupt
from tidings.ports import AccessDenied, BlobStore, OrderStore, SearchableBlobStore, Trimmed
from tidings.stores.transfer import decode_end
from tidings.types import Slot

DATA_BLOBS_MAX = 8
"""How many of the newest data blobs are looked up, and how many extents."""

_UNKNOWN_TOPIC = Refused(Reason.UNKNOWN_TOPIC_OR_PARTITION)


class Contents(NamedTuple):
    """The evidence for and against a blob store."""

    kind: Blobs = Blobs.NONE_NEEDED
    problem: str = "it holds none of this cluster's newest blobs"
    has_own: bool = False
    """Whether the store has any blob that the journal refers to."""


async def holds_blobs(blobs: BlobStore) -> bool:
    """Return whether a store is known to hold any blob."""
    # Brokers need no permission to list blobs otherwise.
    with suppress(AccessDenied):
        return isinstance(blobs, SearchableBlobStore) and not await blobs.is_empty()
    return False


async def inspect_contents(order: OrderStore, blobs: BlobStore, pages: PageFormat) -> Contents:
    """Look for evidence of whether a blob store is the one of a journal."""
    contents = await _inspect(order, blobs, pages)
    # A running broker may have deleted a blob since the journal was read.
    return await _inspect(order, blobs, pages) if contents.kind is Blobs.MISSING else contents


async def _inspect(order: OrderStore, blobs: BlobStore, pages: PageFormat) -> Contents:
    checkpoint = named_checkpoint(await order.read_cell(CHECKPOINT_CELL))
    if checkpoint.slot and await blobs.get_range(checkpoint.blob, 0, 1) is None:
        return _missing(checkpoint.blob)
    journal, appends = Journal(order, blobs, Settings(), pages), _Appends()
    journal.observers.append(appends.observe)
    try:
        await journal.catch_up()
    except Corrupt:
        # A journal that has moved ends with a marker.
        slots = await order.read(journal.state.next_slot, 1)
        if isinstance(slots, Trimmed) or not slots or decode_end(slots[0]) is None:
            raise
    if checkpoint.slot and appends.unknown_count and not appends.placed_count:
        return Contents(Blobs.FOREIGN, f"blob {checkpoint.blob} has none of the journal's topics")
    state = journal.state
    contents = await _inspect_page(state, blobs)
    if contents.kind is Blobs.FOREIGN:
        return contents
    names = _newest_data_blobs(state)
    lacking = [name for name in names if await blobs.get_range(name, 0, 1) is None]
    has_own = contents.has_own or bool(checkpoint.history) or lacking != names
    if contents.kind is not Blobs.MISSING:
        found = Contents(Blobs.FOUND) if has_own else contents
        contents = _missing(lacking[0]) if lacking else found
    return contents._replace(has_own=has_own)


class _Appends:
    """Counts the outcomes of appends. With another journal's checkpoint, no topic is known."""

    placed_count = 0
    unknown_count = 0

    def observe(self, _slot: Slot, _entry: Entry, applied: list[Applied]) -> None:
        for submission, results in applied:
            for operation, result in zip(submission.operations, results or (), strict=False):
                self.placed_count += isinstance(result, Placed)
                self.unknown_count += isinstance(operation, Append) and result == _UNKNOWN_TOPIC


async def _inspect_page(state: State, blobs: BlobStore) -> Contents:
    """Compare the newest durable page that a partition refers to with that reference."""
    roots = [
        (tree, name)
        for name, partition in state.partitions.items()
        for tree in partition.spine
        if tree.page < state.durable_pages
    ]
    if not roots:
        return await (_inspect_live_page if state.open_page else _inspect_first_page)(state, blobs)
    tree, name = max(roots, key=lambda root: root[0].page)
    document = state.collection.document_of(tree.page)
    try:
        page = await IndexPages(blobs).page(document)
    except Corrupt as error:
        return Contents(Blobs.MISSING, str(error))
    if page is None:
        return _missing(blob_of(document))
    if any(part.partition == name and tree.refers_to(part.section) for part in page.sections):
        return Contents(Blobs.FOUND, has_own=True)
    return _foreign(blob_of(document))


async def _inspect_live_page(state: State, blobs: BlobStore) -> Contents:
    """Look for the newest durable page in use, which only unwritten pages refer to.

    Its presence proves nothing, because pages of earlier format levels are named by number alone.
    """
    pages = [page for page in state.collection.live_sections if page < state.durable_pages]
    if not pages:
        return Contents()
    name = blob_of(state.collection.document_of(max(pages)))
    return _missing(name) if await blobs.get_range(name, 0, 1) is None else Contents()


async def _inspect_first_page(state: State, blobs: BlobStore) -> Contents:
    """Check a store's first page against a journal that has not completed that page.

    The journal may be a restored backup, of which the page is a continuation.
    """
    if (data := await blobs.get(blob := page_blob(0, ""))) is None:
        return Contents()
    sections = decode_page(data).sections
    starts = {part.partition: part.section.entries[0].appended_ms for part in sections}
    ours = {name: each.entries[0] for name, each in state.partitions.items() if each.entries}
    if ours:
        continues = any(starts.get(name) == entry.appended_ms for name, entry in ours.items())
    else:
        continues = any(map(state.has_partition, starts))
    return Contents() if continues else _foreign(blob)


def _newest_data_blobs(state: State) -> list[str]:
    """Return the blobs of the newest extents, and of readable batches in no durable page."""
    batches = [
        (entry.appended_ms, entry.where.name)
        for partition in state.partitions.values()
        for entry in partition.entries
        if isinstance(entry.where, InBlob)
        and entry.base_offset >= max(partition.durable_offset, partition.log_start_offset)
    ]
    extents = [
        (extent.highest_ms, extent.document.name)
        for partition in state.partitions.values()
        for extent in partition.extents[-1:]
        if extent.last_offset >= partition.log_start_offset
    ]
    return [*_newest(batches), *_newest(extents)]


def _newest(blobs: list[tuple[int, str]]) -> list[str]:
    return list(dict.fromkeys(name for _, name in sorted(blobs, reverse=True)))[:DATA_BLOBS_MAX]


def _missing(name: str) -> Contents:
    return Contents(Blobs.MISSING, f"it lacks blob {name}, which the journal refers to")


def _foreign(name: str) -> Contents:
    return Contents(Blobs.FOREIGN, f"blob {name} was written by another cluster")

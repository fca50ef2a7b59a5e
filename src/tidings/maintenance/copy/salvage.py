"""Salvages a damaged blob whose damage affects only deleted records.

A blob holds records of many partitions, so deleting the lost ones does not always free it. Only a
data folder has a checksum for each block, which shows where the damage is.
"""

from collections.abc import Iterable, Iterator

from tidings.core.entry import InBlob
from tidings.core.live_blobs import first_live_offset
from tidings.core.pages import IndexEntry, Page
from tidings.core.state import State
from tidings.core.steps import run_steps
from tidings.engine.read.index_pages import Document, blob_of, decode_stored_page
from tidings.errors import Corrupt
from tidings.maintenance.copy.stores import ReadableBlobs, SalvageableBlobs, with_retries
from tidings.stores.files.reader import Salvaged
from tidings.types import Offset


def decode_page_in(blob: bytes, document: Document) -> Page:
    """Decode a page, given the whole blob that holds it. Raises `Corrupt` if it is damaged."""
    if isinstance(document, InBlob):
        blob = blob[document.position : document.position + document.size_bytes]
    return run_steps(decode_stored_page(blob, document))


async def read_intact_page(source: ReadableBlobs, document: Document) -> Page | None:
    """Read a page from a partly damaged blob; return None if the page itself is unreadable."""
    blob = await _read(source, blob_of(document))
    if blob is None or (blob.damaged if isinstance(document, str) else _is_damaged(blob, document)):
        return None
    return decode_page_in(blob.data, document)


async def salvage(
    source: ReadableBlobs, state: State, name: str, pages: Iterable[Document]
) -> bytes | None:
    """Return the blob with damaged blocks zero-filled, or None if any of them holds live data.

    `pages` are the live pages that are stored in the blob or have records in it.
    """
    blob = await _read(source, name)
    if blob is None:
        return None
    needed: list[InBlob] = []
    for document in pages:
        if (page := await read_intact_page(source, document)) is None:
            return None
        for part in page.sections:
            if (start := first_live_offset(state, part.partition, page.number)) is not None:
                needed += _ranges(part.section.entries, start, name)
    for partition in state.partitions.values():
        start = partition.log_start_offset
        needed += _ranges(partition.entries, start, name)
        for extent in partition.extents:
            if extent.document.name == name and extent.last_offset >= start:
                if (page := await read_intact_page(source, extent.document)) is None:
                    return None
                for part in page.sections:
                    needed += _ranges(part.section.entries, start, name)
    return None if any(_is_damaged(blob, where) for where in needed) else blob.data


async def _read(source: ReadableBlobs, name: str) -> Salvaged | None:
    if not isinstance(source, SalvageableBlobs):
        return None
    try:
        return await with_retries(source.salvage, name)
    except Corrupt:
        return None


def _ranges(entries: Iterable[IndexEntry], start: Offset, name: str) -> Iterator[InBlob]:
    """Yield the blob's byte ranges that hold batches at or after an offset."""
    for entry in entries:
        where = entry.where
        if isinstance(where, InBlob) and where.name == name and entry.last_offset >= start:
            yield where


def _is_damaged(blob: Salvaged, where: InBlob) -> bool:
    end = where.position + where.size_bytes
    return any(block.start < end and where.position < block.stop for block in blob.damaged)

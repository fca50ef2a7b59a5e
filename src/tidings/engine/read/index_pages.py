"""Reads index pages from the blob store.

A page is read from its own blob or, if it was rewritten, from the blob of its latest rewrite.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Protocol

from tidings.core.entry import NO_CHECKSUM, InBlob
from tidings.core.pages import (
    ENTRY_BYTES,
    Page,
    Sections,
    decode_page_in_steps,
    release_page,
    split_page,
)
from tidings.core.rewriting import call_own_blob_in_page
from tidings.core.steps import Steps
from tidings.crc import crc32c
from tidings.engine.journal import Missing
from tidings.engine.read.footprint import page_footprint
from tidings.errors import Corrupt
from tidings.pacing import pause_after, with_pauses

Document = InBlob | str
"""The location of a page: the name of its own blob, or the end of a rewrite's or extent's blob."""


def blob_of(document: Document) -> str:
    """Return the name of the blob that holds a page."""
    return document if isinstance(document, str) else document.name


def decode_stored_page(
    data: bytes, document: Document, *, with_sections: bool = True
) -> Steps[Page]:
    """Decode a page that was read from a location, and resolve its references to that blob.

    If `with_sections` is false, the result only names the page's blobs.

    Raises:
        Corrupt: The page is damaged, or is not the one that was stored there.
    """
    with _verifying(data, document) as name:
        page = yield from decode_page_in_steps(data, name, with_sections=with_sections)
    if isinstance(document, str):
        return page
    resolved = yield from call_own_blob_in_page(page, document.name)
    yield from release_page(page)
    return resolved


@contextmanager
def _verifying(data: bytes, document: Document) -> Iterator[str | None]:
    """Verify the checksum of an index page, and name the blob in any `Corrupt` error.

    A page that is a blob of its own has no checksum in its location. In that case, yield the blob's
    name, which the caller must verify while it decodes the page. Otherwise yield None.
    """
    if isinstance(document, InBlob) and document.checksum not in (NO_CHECKSUM, crc32c(data)):
        raise Corrupt(f"blob {document.name} is damaged: its index page fails its checksum")
    try:
        yield document if isinstance(document, str) else None
    except Corrupt as error:
        raise Corrupt(f"blob {blob_of(document)} is damaged: {error}") from error


class BlobReader(Protocol):
    """The read methods of a blob store."""

    async def get(self, name: str) -> bytes | None:
        """See `BlobStore`."""

    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        """See `BlobStore`."""


class IndexPages:
    """Reads index pages from the blob store."""

    def __init__(self, blobs: BlobReader) -> None:
        self._blobs = blobs

    async def page(self, document: Document, *, with_sections: bool = True) -> Page | None:
        """Return a page; None if it was deleted. See `decode_stored_page`.

        Raises:
            Unavailable: The blob store did not respond.
            Corrupt: The stored page is damaged.
        """
        data = await self._get(document)
        if data is None:
            return None
        return await with_pauses(decode_stored_page(data, document, with_sections=with_sections))

    async def load_parts(self, document: Document) -> tuple[Sections, int]:
        """Return a page's sections (see `split_page`) and their size for cache accounting.

        Raises:
            Missing: The page was not found.
            Unavailable, Corrupt: See `page`.
        """
        data = await self._get(document)
        if data is None:
            raise Missing(f"an index page is durable, but blob {blob_of(document)} is missing")
        with _verifying(data, document) as name:
            sections = split_page(data, name)
        await pause_after(len(data) // ENTRY_BYTES)
        return sections, page_footprint(data, sections)

    async def _get(self, document: Document) -> bytes | None:
        if isinstance(document, str):
            return await self._blobs.get(document)
        return await self._blobs.get_range(document.name, document.position, document.size_bytes)

"""Reads index pages from the blob store.

A page is read from its own blob or, if it was rewritten, from the blob of its latest rewrite.
"""

import msgspec

from tidings.core.entry import InBlob
from tidings.core.pages import Page, decode_page, split_page
from tidings.core.rewriting import call_own_blob_in_page
from tidings.engine.journal import Missing
from tidings.engine.read.footprint import page_footprint
from tidings.ports import BlobStore
from tidings.types import TopicPartition

PageKey = tuple[int, InBlob | None]
"""A page number and, if the page was rewritten, the location of its document."""


def page_blob(number: int) -> str:
    """Return the blob name of an index page that has not been rewritten."""
    return f"index/{number}"


def decode_stored_page(data: bytes, blob: str) -> Page:
    """Decode a page that was read from a blob, and resolve its references to that blob.

    Raises:
        Corrupt: The page is damaged.
    """
    page = decode_page(data)
    return page if blob == page_blob(page.number) else call_own_blob_in_page(page, blob)


class IndexPages:
    """Reads index pages from the blob store."""

    def __init__(self, blobs: BlobStore) -> None:
        self._blobs = blobs

    async def page(self, number: int, document: InBlob | None) -> Page | None:
        """Return a page; None if it was deleted.

        Raises:
            Unavailable: The blob store did not respond.
            Corrupt: The stored page is damaged.
        """
        data = await self._get(number, document)
        if data is None:
            return None
        return decode_stored_page(data, document.name if document else page_blob(number))

    async def load_parts(self, key: PageKey) -> tuple[dict[TopicPartition, msgspec.Raw], int]:
        """Return a page's sections (see `split_page`) and their size for cache accounting.

        Raises:
            Missing: The page was not found. The message names the blob, because a page that is
                rewritten twice may be missing in one place and then in the next.
            Unavailable, Corrupt: See `page`.
        """
        number, document = key
        data = await self._get(number, document)
        if data is None:
            name = document.name if document else page_blob(number)
            raise Missing(f"page {number} is durable, but blob {name} is missing")
        sections = split_page(data)
        return sections, page_footprint(data, sections)

    async def _get(self, number: int, document: InBlob | None) -> bytes | None:
        if document is None:
            return await self._blobs.get(page_blob(number))
        return await self._blobs.get_range(document.name, document.position, document.size_bytes)

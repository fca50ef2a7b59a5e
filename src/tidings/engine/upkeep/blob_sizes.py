"""Finds the record bytes in a page's blobs that the page's index does not show.

A blob also holds the batches that the fold refused, and those whose topic was deleted or compacted
while the page was open. Stores do not report sizes, so the blob is read beyond its known end. For
most blobs, that read is empty.
"""

import asyncio
from collections.abc import Iterable

from msgspec.structs import replace

from tidings.core import documents
from tidings.core.blob_numbers import DATA_BLOBS
from tidings.core.pages import Page, PageSection
from tidings.core.rewriting import bytes_by_blob, held_bytes
from tidings.engine.journal import Missing
from tidings.engine.settings import MIB
from tidings.errors import TidingsError
from tidings.pacing import with_pauses
from tidings.ports import BlobStore

READ_BYTES_MAX = 4 * MIB
"""The size of one read. It exceeds that of any index page."""

CONCURRENT_READS_MAX = 4


async def with_true_sizes(blobs: BlobStore, page: Page, kept: Iterable[PageSection]) -> Page:
    """Return the page with exact `blob_bytes` for the blobs that the `kept` sections need.

    Raises:
        Unavailable, Corrupt: A blob cannot be read.
    """
    sizes = await with_pauses(held_bytes(page))
    needed = await with_pauses(bytes_by_blob(kept))
    names = (name for name in needed if name.startswith(DATA_BLOBS))
    failures: list[TidingsError] = []

    async def measure() -> None:
        try:
            while not failures and (name := next(names, None)):
                sizes[name] = await _record_bytes(blobs, name, sizes[name], page)
                await asyncio.sleep(0)
        except TidingsError as error:
            failures.append(error)

    async with asyncio.TaskGroup() as tasks:
        for _ in range(CONCURRENT_READS_MAX):
            tasks.create_task(measure())
    if failures:
        raise failures[0]
    return replace(page, blobs=list(sizes), blob_bytes=list(sizes.values()))


async def _record_bytes(blobs: BlobStore, name: str, size_bytes: int, page: Page) -> int:
    """Return the size of the records in a blob, given a lower bound."""
    while True:
        rest = await blobs.get_range(name, size_bytes, READ_BYTES_MAX)
        if rest is None:
            raise Missing(f"blob {name} of page {page.number} is missing")
        # The blob of a rewrite ends with a version of the page.
        if page.blob_bytes and documents.is_intact(documents.DocumentKind.PAGE, rest):
            return size_bytes
        size_bytes += len(rest)
        if len(rest) < READ_BYTES_MAX:
            return size_bytes

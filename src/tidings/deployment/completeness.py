"""Looks up every blob that a journal needs, to detect an incomplete copy of a bucket."""

from tidings.core.live_blobs import SectionBlobs, blobs_of_sections, blobs_outside_pages, live_pages
from tidings.core.pages import PageFormat
from tidings.engine.journal import Journal
from tidings.engine.read.index_pages import IndexPages, blob_of
from tidings.engine.settings import Settings
from tidings.errors import Corrupt
from tidings.pacing import run_concurrently
from tidings.ports import BlobStore, OrderStore

CONCURRENT_PAGES_MAX = 8
CONCURRENT_LOOKUPS_MAX = 16
"""The maximum number of concurrent lookups for each page."""


async def check_completeness(order: OrderStore, blobs: BlobStore, pages: PageFormat) -> None:
    """Read every live index page, and one byte of every other blob with live data.

    Raises:
        Corrupt: A blob is missing, or a page is damaged.
        Unavailable: A store did not respond.
    """
    journal = Journal(order, blobs, Settings(), pages)
    await journal.catch_up()
    state = journal.state
    state.prune(index_entries_max=0)

    async def look_up(name: str) -> None:
        if await blobs.get_range(name, 0, 1) is None:
            raise _missing(name)

    async def look_up_live(is_live: dict[str, bool]) -> None:
        await run_concurrently([*filter(is_live.get, is_live)], look_up, CONCURRENT_LOOKUPS_MAX)

    async def check_page(number: int) -> None:
        document = state.collection.document_of(number)
        if (page := await IndexPages(blobs).page(document)) is None:
            raise _missing(blob_of(document))
        sections = [SectionBlobs.of(number, part) for part in page.sections]
        await look_up_live(blobs_of_sections(state, sections))

    await look_up_live(blobs_outside_pages(state))
    await run_concurrently([*live_pages(state)], check_page, CONCURRENT_PAGES_MAX)


def _missing(name: str) -> Corrupt:
    return Corrupt(f"it lacks blob {name}, which the journal refers to")

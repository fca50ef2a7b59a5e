"""Builds the blobs of a sealed page without making requests wait.

A full page takes some tens of milliseconds, and a busy broker seals one or two a second. Done in a
few long steps, that work would decide the tail latency of every client. So it is cut into steps of
a fraction of a millisecond, with requests between them.

Small steps alone would let the writer fall behind under bulk load, where one pause lets a thousand
batches in. So its pace follows its *lag*: the batches that have arrived since its page was sealed.
"""

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import batched

from tidings.core.pages import InEntry, Page, encode_page_in_steps
from tidings.core.segments import inline_places
from tidings.core.steps import ENTRIES_PER_STEP, release
from tidings.engine.journal import Journal
from tidings.engine.read.record_bytes import inline_data
from tidings.pacing import with_pauses, yield_to_requests
from tidings.types import Slot

LAG_PER_STEP = 2048
"""The lag for each step per event loop iteration. With less, a pause lasts a whole request."""

STEPS_AT_ONCE_MAX = 16
"""The maximum number of steps between two pauses."""


class PageBuilder:
    """Builds the segment and the document of pages, one page at a time."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        # The page that was begun last, and the steps since the last pause.
        self._page_number = self._steps_taken = 0

    async def segment(self, page: Page) -> bytes:
        """Return a page's segment, from the record bytes in its journal entries.

        Raises:
            Missing: The entries were trimmed.
        """
        self._page_number = page.number
        locations: list[InEntry] = []
        by_slot = defaultdict[Slot, list[int]](list)
        for chunk in _chunks(inline_places(page)):
            for number, location in enumerate(chunk, len(locations)):
                by_slot[location.slot].append(number)
            locations += chunk
            await self.end_step()
        parts = [b""] * len(locations)
        since_step = 0
        for slot, numbers in by_slot.items():
            _, entry = await self._journal.entries.fetch(slot)
            for number in numbers:
                parts[number] = inline_data(entry, locations[number])
            # Looking up an entry takes about as long as copying four batches.
            since_step += len(numbers) + 4
            if since_step >= ENTRIES_PER_STEP:
                since_step = 0
                await self.end_step()
        segment = b"".join(parts)
        await self.end_step()
        return segment

    async def document(self, number: int) -> bytes | None:
        """Return the document of an unwritten page; None if another node has written the page."""
        self._page_number = number
        while number in self._journal.state.unwritten:
            state = self._journal.state
            if not (
                state.page_format.has_segments and state.segment_move(number).step(ENTRIES_PER_STEP)
            ):
                page = state.page_as_stored(number)
                return await with_pauses(encode_page_in_steps(page), self.end_step)
            await self.end_step()
        return None

    async def release(self, pages: list[Page]) -> None:
        """Empty a list of durable pages, and free their index entries in steps."""
        entries = [
            entry for page in pages for part in page.sections for entry in part.section.entries
        ]
        pages.clear()
        await with_pauses(release(entries), self.end_step)

    async def end_step(self) -> None:
        """Let requests run, unless the writer must first catch up."""
        state = self._journal.state
        full_pages = state.open_page - self._page_number - 1
        lag = full_pages * state.page_format.batches_max + state.open_batches
        self._steps_taken += 1
        if self._steps_taken >= min(lag // LAG_PER_STEP, STEPS_AT_ONCE_MAX):
            self._steps_taken = 0
            await (yield_to_requests() if lag < LAG_PER_STEP else asyncio.sleep(0))


def _chunks[T](items: Iterable[T]) -> Iterator[Sequence[T]]:
    return batched(items, ENTRIES_PER_STEP, strict=False)

"""Builds the blobs of a sealed page without making requests wait.

A full page takes some tens of milliseconds, and a busy broker seals one or two a second. Done in a
few long steps, that work would decide the tail latency of every client. So it is cut into steps of
a fraction of a millisecond, with requests between them.

Small steps alone would let the writer fall behind under bulk load, where one pause lets a thousand
batches in. So after each pause it takes as many steps as it needs to keep up with those batches.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import TypeVar

from tidings.core.pages import InEntry, Page, encode_page_in_steps
from tidings.core.segments import inline_places
from tidings.core.steps import ENTRIES_PER_STEP
from tidings.engine.journal import Journal
from tidings.engine.pauses import with_pauses, yield_to_requests
from tidings.engine.read.record_bytes import inline_data
from tidings.types import Slot

T = TypeVar("T")

CATCH_UP_FACTOR = 10
"""The entries to handle for each batch that arrived during a pause: five passes, twice as fast."""

STEPS_AT_ONCE_MAX = 16
"""The maximum number of steps between two pauses."""


class PageBuilder:
    """Builds the segment and the document of pages, one page at a time."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._steps_left = 0

    async def segment(self, page: Page) -> bytes:
        """Return a page's segment, from the record bytes in its journal entries.

        Raises:
            Missing: The entries were trimmed.
        """
        locations: list[InEntry] = []
        by_slot: dict[Slot, list[int]] = {}
        for chunk in _chunks(inline_places(page)):
            for number, location in enumerate(chunk, len(locations)):
                by_slot.setdefault(location.slot, []).append(number)
            locations += chunk
            await self._end_step()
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
                await self._end_step()
        segment = b"".join(parts)
        await self._end_step()
        return segment

    async def document(self, number: int) -> bytes | None:
        """Return the document of an unwritten page; None if another node has written the page."""
        while number in self._journal.state.unwritten:
            state = self._journal.state
            if not (
                state.page_format.has_segments and state.segment_move(number).step(ENTRIES_PER_STEP)
            ):
                page = state.page_as_stored(number)
                return await with_pauses(encode_page_in_steps(page), self._end_step)
            await self._end_step()
        return None

    async def release(self, pages: list[Page]) -> None:
        """Empty a list of durable pages, and free their index entries in steps."""
        entries = [
            entry for page in pages for part in page.sections for entry in part.section.entries
        ]
        pages.clear()
        while entries:
            await self._end_step()
            del entries[-ENTRIES_PER_STEP:]

    async def _end_step(self) -> None:
        if self._steps_left > 0:
            self._steps_left -= 1
            return
        before = self._batch_count()
        await yield_to_requests()
        arrived = self._batch_count() - before
        self._steps_left = min(arrived * CATCH_UP_FACTOR // ENTRIES_PER_STEP, STEPS_AT_ONCE_MAX)

    def _batch_count(self) -> int:
        """Return a number that grows by at least one for each appended batch."""
        state = self._journal.state
        return state.open_page * state.page_format.batches_max + state.open_batches


def _chunks(items: Iterable[T]) -> Iterator[Sequence[T]]:
    remaining = iter(items)
    while chunk := list(islice(remaining, ENTRIES_PER_STEP)):
        yield chunk

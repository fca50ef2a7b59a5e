"""The merger: replaces the small blobs of topics with `blob.merge.age.ms` by large ones.

A merge is a rewrite of a page (`rewriter`) that copies those blobs and sorts their batches by
partition. Merged blobs are recognized by the lane that wrote them, and are not merged again.

Only the preferred publisher merges. Nothing is lost if it cannot, and a second node would upload
the same bytes in vain.
"""

import asyncio
import logging
import math
from collections.abc import Mapping

from tidings.core.pages import release_page
from tidings.core.rewriting import is_merged, mergeable_blobs
from tidings.engine.journal import Journal, Missing
from tidings.engine.read.reader import Reader
from tidings.engine.settings import Settings
from tidings.engine.upkeep.chore import Chore
from tidings.engine.upkeep.rewriter import Rewriter
from tidings.engine.write.preference import Preference
from tidings.errors import Corrupt
from tidings.inputs.topic_configs import BLOB_MERGE_AGE, TopicDefaults
from tidings.pacing import slices, with_pauses
from tidings.ports import Clock

logger = logging.getLogger(__name__)

DAMAGED_RETRY_MS = 3_600_000
"""The pause before a page with an unreadable batch is tried again, which reads all of its blobs."""


class Merger:
    """Merges blobs on one node."""

    def __init__(
        self,
        journal: Journal,
        reader: Reader,
        rewriter: Rewriter,
        clock: Clock,
        topic_defaults: TopicDefaults,
        *,
        preference: Preference,
        settings: Settings,
    ) -> None:
        """The lane of `rewriter` must end in `core.rewriting.MERGED`."""
        self._journal = journal
        self._reader = reader
        self._rewriter = rewriter
        self._clock = clock
        self._topic_defaults = topic_defaults
        self._preference = preference
        self._settings = settings
        self._chore: Chore[int] = Chore("merging blobs")
        self._ages_ms: Mapping[str, int] = {}
        # When each page that was read can be merged, under those ages.
        self._due_ms: dict[int, float] = {}

    async def run(self) -> None:
        """Merge periodically until cancelled."""
        self._due_ms = {}
        settings = self._settings
        while self._journal.state.page_format.has_segments:
            await asyncio.sleep(settings.collect_interval_s)
            if self._preference.is_own:
                await self._update_ages()
                await self._chore.do(await self._due(), self._try_merge, settings.rewrite_pages_max)

    async def _update_ages(self) -> None:
        """Read the topics' configs, and look again at the pages that a change concerns."""
        table, defaults = self._journal.state.topic_table, self._topic_defaults
        ages_ms: dict[str, int] = {}
        changed_from = math.inf
        if BLOB_MERGE_AGE in table.config_names or BLOB_MERGE_AGE in defaults.configured:
            async for chunk in slices(list(table.by_name.items())):
                for name, topic in chunk:
                    if (age_ms := defaults.resolve(topic.configs).blob_merge_age_ms) >= 0:
                        ages_ms[name] = age_ms
                    if ages_ms.get(name) != self._ages_ms.get(name):
                        changed_from = min(changed_from, topic.created_page)
        self._ages_ms = ages_ms
        if changed_from < math.inf:
            self._due_ms = {page: ms for page, ms in self._due_ms.items() if page < changed_from}

    async def _due(self) -> list[int]:
        """Return the pages that may have blobs to merge, newest first, and forget dead ones."""
        state, now_ms = self._journal.state, self._clock.now_ms()
        durable_pages, unswept = state.durable_pages, set(state.collection.unswept)
        pages = list(state.collection.sizes) if self._ages_ms else []
        known, self._due_ms = self._due_ms, {}
        due: list[int] = []
        async for chunk in slices(pages):
            for page in chunk:
                if page in known:
                    self._due_ms[page] = known[page]
                is_ready = page < durable_pages and page not in unswept
                if is_ready and known.get(page, now_ms) <= now_ms and not self._is_complete(page):
                    due.append(page)
        # After a restart, reading the old pages again must not hold up the new ones.
        return due[::-1]

    def _is_complete(self, page: int) -> bool:
        """Whether the state shows that one merged blob has most of a page."""
        collection = self._journal.state.collection
        document, size = collection.rewritten.get(page), collection.sizes.get(page)
        if document is None or size is None or not is_merged(document.name):
            return False
        return size.stored <= document.position + 2 * document.size_bytes

    async def _try_merge(self, number: int) -> None:
        try:
            await self._merge(number)
        except Corrupt as error:
            # Its blobs may only have been moved or deleted meanwhile.
            logger.info("page %d is not merged for now: %s", number, error)
            self._due_ms[number] = self._clock.now_ms() + DAMAGED_RETRY_MS

    async def _merge(self, number: int) -> None:
        page = await self._reader.page(number)
        if page is None:
            raise Missing(f"index page {number} was not found")
        # So at least two fit into one merged blob.
        blob_bytes_max = self._settings.rewrite_copied_bytes_max // 2
        blobs, due_ms = await with_pauses(mergeable_blobs(page, self._ages_ms, blob_bytes_max))
        await with_pauses(release_page(page))
        self._due_ms[number] = due_ms if len(blobs) > 1 else math.inf
        if self._due_ms[number] <= self._clock.now_ms():
            await self._rewriter.rewrite_page(number, blobs)

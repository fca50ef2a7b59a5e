"""The collector: deletes blobs that will never be read again.

Deleting records only moves a partition's log start offset. Their bytes share blobs with those of
other partitions, so space is freed by whole pages, once no partition needs a section of one. That
is reference counting, with the counts in the folded state, because stores cannot list their blobs.

The journal and the blob store cannot change in one step. So the journal first says that a page is
dead, then its blobs are deleted, and only then does the journal forget it. A node that dies in
between leaves a page that the next collector finds again.

The collector scans each partition's dead sections and records their release in the journal. Then it
deletes the blobs of pages that have no live sections left, and records the deletion too. Several
nodes may collect concurrently, because every step is idempotent.

    V1  a page's blobs are deleted only if the page is dead and durable in this node's state;
    V2  a page's own blob is deleted last, because it lists the page's data blobs.
"""

import asyncio
import logging
from collections.abc import Hashable, Sequence
from typing import Generic, TypeVar

from tidings.core.entry import ForgetPages, Operation, ReleaseSections
from tidings.core.results import Done
from tidings.engine.journal import Journal
from tidings.engine.read.index_pages import blob_of
from tidings.engine.read.reader import Reader
from tidings.engine.settings import Settings
from tidings.engine.upkeep.chore import Chore
from tidings.engine.upkeep.dead_sections import DeadSections
from tidings.engine.upkeep.delete_delay import DeleteDelay, GarbageAges
from tidings.engine.upkeep.deletion import Deleter
from tidings.engine.upkeep.orphans import Orphans
from tidings.engine.upkeep.padding import Padding
from tidings.engine.upkeep.reclaimer import Reclaimer
from tidings.engine.upkeep.rewriter import Rewriter
from tidings.engine.upkeep.schedule import Schedule
from tidings.engine.write.preference import Preference
from tidings.engine.write.submitter import Submitter
from tidings.errors import Corrupt, TidingsError
from tidings.ports import BlobStore
from tidings.types import TopicPartition

logger = logging.getLogger(__name__)

WALK_SECTIONS_MAX = 16
"""The maximum number of sections released from one partition before the collector moves on to the
next partition.

Partitions that share pages are thus processed while those pages are still cached.
"""

RECORDED_WITHIN_S = 0.5
"""The maximum time that the collector works before it records its progress in the journal. Without
this limit, a short-lived program would repeat the same work on every run.
"""


T = TypeVar("T")


class Rounds(Generic[T]):
    """Cycles through a sequence in chunks."""

    def __init__(self, count_max: int) -> None:
        self._count_max = count_max
        self._next = 0

    def take(self, everything: Sequence[T]) -> Sequence[T]:
        """Return the next chunk of the sequence, round-robin.

        The sequence may change between calls.
        """
        start = self._next if self._next < len(everything) else 0
        part = everything[start : start + self._count_max]
        self._next = start + len(part)
        return part


class Collector:
    """Collects garbage on one node, in rounds timed by a `Schedule`."""

    def __init__(
        self,
        journal: Journal,
        reader: Reader,
        blobs: BlobStore,
        orphans: Orphans,
        rewriter: Rewriter,
        *,
        delay: DeleteDelay,
        padding: Padding,
        reclaimer: Reclaimer,
        submitter: Submitter,
        preference: Preference,
        settings: Settings,
    ) -> None:
        self._journal = journal
        self._reader = reader
        self._blobs = blobs
        self._deleter = Deleter(blobs)
        self._padding = padding
        self._submitter = submitter
        self._reclaimer = reclaimer
        self._preference = preference
        self._schedule: Schedule | None = None
        self._settings = settings
        self._rounds: Rounds[TopicPartition] = Rounds(settings.collect_partitions_max)
        self._orphans = orphans
        self._rewriter = rewriter
        self._sections = DeadSections(journal, reader)
        self._releasing: Chore[TopicPartition | int] = Chore("releasing dead records")
        self._deleting: Chore[int] = Chore("deleting dead pages")
        self._dead_pages: GarbageAges[int] = GarbageAges(delay)
        # Set after the first round.
        self.has_looked = asyncio.Event()
        # The remaining budget of sections to release in this round.
        self._sections_left = 0
        # Whether the last release stopped with dead sections remaining.
        self._is_cut_short = False

    async def run(self) -> None:
        """Collect periodically until cancelled, and continuously while garbage remains."""
        await self._journal.recovered.wait()
        schedule = self._schedule = Schedule(
            self._preference,
            self._settings.collect_interval_s,
            is_alone=self._journal.store.is_exclusive,
        )
        if schedule.skip_first_if_new(self._journal):
            self.has_looked.set()
        is_behind = False
        while self._journal.state.page_format.has_segments:
            if not is_behind:
                await schedule.next()
            is_behind = False
            try:
                is_behind = await self._tick()
            except TidingsError as error:
                logger.warning("could not record deletions yet: %s", error)
            self.has_looked.set()
        self.has_looked.set()

    def request_round(self) -> None:
        """Begin the next round early, unless one is in progress."""
        if self._schedule is not None:
            self._schedule.request_round()

    def garbage(self, end_page: int) -> dict[Hashable, None]:
        """Return a key for each group of blobs that awaits deletion, except from `end_page` on."""
        collection = self._journal.state.collection
        dead = [page for page in collection.dead_pages if page < end_page]
        unswept = [collection.rewritten[page] for page in collection.unswept if page < end_page]
        return dict.fromkeys([*dead, *unswept, *self._orphans.pending()])

    async def _tick(self) -> bool:
        """Run one collection round for each kind of garbage; return whether more garbage remains.

        If possible, a single entry records the whole round, because the collector's own entries
        fill pages that must be collected too. Those pages have no sections, so the process
        terminates.
        """
        self._is_cut_short = False
        until_s = asyncio.get_running_loop().time() + RECORDED_WITHIN_S
        released = await self._release(until_s)
        try:
            await self._orphans.delete_checkpoints()
        except TidingsError as error:
            logger.warning("could not delete old checkpoints yet: %s", error)
        done = [
            *released,
            *await self._delete(until_s),
            *await self._orphans.collect(until_s),
            *await self._rewriter.sweep(until_s),
        ]
        results = await self._submitter.submit_in_parts(done)
        # The delay of the pages that have just died begins now, rather than in the next round.
        self._due_pages()
        if not done:
            await self._padding.pad_if_due()
        until_s = asyncio.get_running_loop().time() + RECORDED_WITHIN_S
        if await self._reclaimer.reclaim(until_s, is_idle=not done):
            return True
        await self._rewriter.rewrite()
        if not done:
            return False
        has_moved = any(
            isinstance(result, Done) and result.changed for result in results[: len(released)]
        )
        is_late = self._deleting.is_cut_short or self._orphans.is_cut_short
        return (self._is_cut_short and has_moved) or is_late

    async def _release(self, until_s: float) -> list[Operation]:
        """Return operations that release the next batch of dead sections."""
        self._sections_left = self._settings.collect_sections_max
        releases = await self._releasing.do(self._partitions(), self._walk, until_s=until_s)
        self._is_cut_short |= self._releasing.is_cut_short
        return [release for release in releases if release is not None]

    def _partitions(self) -> list[TopicPartition | int]:
        """Return the next partitions to garbage-collect.

        Live partitions are returned as `TopicPartition`, condemned partitions as numbers.
        """
        state = self._journal.state
        names = [
            name
            for name in self._rounds.take(list(state.partitions))
            if state.partitions[name].collected_offset < state.partitions[name].dead_offset
        ]
        return [*names, *list(state.collection.condemned)[: self._settings.collect_partitions_max]]

    async def _walk(self, which: TopicPartition | int) -> ReleaseSections | None:
        """Return an operation that releases dead sections of a partition, if it has any."""
        state = self._journal.state
        if isinstance(which, int):
            deleted_partition = state.collection.condemned.get(which)
            if deleted_partition is None:
                return None
            name, spine, created_page = (
                deleted_partition.name,
                deleted_partition.spine,
                deleted_partition.created_page,
            )
            start, end, topic_id = (
                deleted_partition.collected_offset,
                deleted_partition.sealed_offset,
                b"",
            )
        else:
            part, topic = state.partitions.get(which), state.topics.get(which.topic)
            if part is None or topic is None:
                return None
            name, spine, created_page = which, part.spine, topic.created_page
            start, end, topic_id = part.collected_offset, part.dead_offset, topic.topic_id
        sections_max = min(WALK_SECTIONS_MAX, self._sections_left)
        offset, pages, sizes = start, list[int](), list[int]()
        while len(pages) < sections_max and offset < end:
            section = await self._sections.find(name, spine, offset, created_page)
            if section is None or section.end_offset > end:
                break
            if section.page is not None:
                pages.append(section.page)
                sizes.append(section.size)
            offset = section.end_offset
        self._sections_left -= len(pages)
        self._is_cut_short |= len(pages) == sections_max
        if offset == start:
            return None
        condemned = which if isinstance(which, int) else -1
        return ReleaseSections(name, topic_id, condemned, start, offset, pages, sizes)

    async def _delete(self, until_s: float) -> list[Operation]:
        """Delete the blobs of a batch of dead pages; return an operation that records this."""
        dead = self._due_pages()
        if dead:
            # J3: entries that the store has lost must not cause a deletion.
            await self._journal.barrier()
        pages_max = self._settings.collect_pages_max
        deleted = await self._deleting.do(dead, self._delete_page, pages_max, until_s)
        return [ForgetPages(deleted)] if deleted else []

    def _due_pages(self) -> list[int]:
        state = self._journal.state
        dead = (page for page in state.collection.dead_pages if page < state.durable_pages)
        return self._dead_pages.due(dead)

    async def _delete_page(self, number: int) -> int:
        assert number not in self._journal.state.collection.live_sections, f"V1: {number} is alive"
        collection = self._journal.state.collection
        own_name = blob_of(collection.document_of(number))
        segment = collection.segment_of(number)
        try:
            page = await self._reader.page(number, with_sections=False)
        except Corrupt:
            await self._blobs.delete(segment)
            raise
        names = (*page.blobs, *page.former) if page else ()
        await self._deleter.delete_all(
            [name for name in dict.fromkeys((segment, *names)) if name != own_name]
        )
        await self._blobs.delete(own_name)
        return number

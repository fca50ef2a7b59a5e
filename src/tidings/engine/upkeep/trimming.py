"""Writes index pages and checkpoints, and trims the journal to bound memory and startup time.

A journal that only grows would fill the order store, and every start would have to fold all of it.
So its contents move to the blob store, one page of slots at a time: the index into the page, the
inline records into its segment, and the rest of the state into a checkpoint. Only then are the
slots deleted. Each step makes something durable before anything names it, so a crash at any point
leaves at most a blob that nothing needs.

The node that fills the last slot of a page writes the page, and any older page that may still be
unwritten. Then an operation marks these pages as durable, and all nodes may drop their entries from
memory. After every few pages the node also writes a checkpoint. If that node dies, or cannot reach
the blob store, another node takes over. Several nodes may do the same work without harm.

    K1  a page is durable BEFORE the operation that marks it as durable is submitted;
    K2  a checkpoint's blob is durable BEFORE the cell names it, and the cell only moves forward;
    K3  a page's segment is durable BEFORE the page is;
    K4  slots are trimmed only below the named checkpoint and below the end of the durable pages:
        the checkpoint holds their effects, and the pages hold their records' locations;
    K5  if a name has no history, a blob that another history left under it is replaced.
"""

import asyncio
import logging
from collections.abc import Callable
from itertools import chain, islice

from tidings.core.blob_names import CheckpointName, page_blob, segment_blob
from tidings.core.checkpoint import (
    CheckpointInSteps,
    checkpoint_of,
    decode_checkpoint,
    prepare_checkpoint,
)
from tidings.core.entry import Entry, MarkPagesDurable
from tidings.core.pages import Page, decode_page
from tidings.core.state import Applied, State
from tidings.engine.journal import CHECKPOINT_CELL, Journal, Missing, checkpoint_slot
from tidings.engine.retries import RetryingBlobStore
from tidings.engine.settings import Settings
from tidings.engine.upkeep.executor import Executor
from tidings.engine.upkeep.page_blobs import PageBlobs
from tidings.engine.upkeep.page_builder import PageBuilder
from tidings.engine.upkeep.planner import Event
from tidings.engine.write.blob_writer import BlobWriter
from tidings.engine.write.gossip import Gossip
from tidings.engine.write.preference import Preference
from tidings.engine.write.submitter import Submitter
from tidings.errors import Corrupt, TidingsError, Unavailable
from tidings.pacing import with_pauses, yield_to_requests
from tidings.ports import CellSwap, swap_and_trim
from tidings.system.outage_log import OutageLog
from tidings.types import Slot

logger = logging.getLogger(__name__)

PAGES_PER_MARK = 8
"""The maximum number of pages that are written before they are marked as durable."""

FALLBACK_INTERVALS = 20
"""The number of intervals for which a node keeps writing pages after taking over from a node that
failed to write a page.
"""

STORED_CHECKPOINTS_MAX = 100
"""The number of its own undeleted checkpoints that a node remembers."""

EVICTIONS_PER_ENTRY = 16
"""The maximum number of cached entries evicted each time an entry is folded. Evicting a whole page
at once would take ten milliseconds.
"""

EVICTED_BYTES_MAX = 256 * 1024
"""Eviction also ends at this size, which is that of some hundred small batches in the cache."""


class Upkeep:
    """Writes pages and checkpoints and trims the journal, on one node."""

    def __init__(
        self,
        incarnation: str,
        journal: Journal,
        blobs: RetryingBlobStore,
        executor: Executor,
        *,
        submitter: Submitter,
        gossip: Gossip,
        preference: Preference,
        settings: Settings,
    ) -> None:
        self._incarnation = incarnation
        self._journal = journal
        self._blobs = blobs
        # Segments take longer than data blobs, so their puts are timed separately.
        self._writer = BlobWriter(blobs, settings, journal.barrier)
        self._page_blobs = PageBlobs(journal, blobs, settings)
        self._builder = PageBuilder(journal)
        self._executor = executor
        self._garbage = executor.workers.garbage
        self._submitter = submitter
        self._gossip = gossip
        self._preference = preference
        self._settings = settings
        self._loop = asyncio.get_running_loop()
        # Set when this node has a page to write.
        self._due = asyncio.Event()
        # The loop time until which this node also writes the pages that other nodes filled.
        self._fallback_until_s = 0.0
        # Set when index entries may have become durable and can leave memory.
        self._prunable = asyncio.Event()
        # The newest checkpoint that is not written yet.
        self._checkpoint: tuple[CheckpointName, CheckpointInSteps] | None = None
        self._is_checkpoint_requested = False
        # The checkpoint that was stored last. A failure in a later step does not store it again.
        self._put_slot: Slot | None = None
        # Checkpoints of this node that may be stored, ascending: the newest one, and those before
        # it that are not deleted yet.
        self._stored: list[CheckpointName] = []
        # The checkpoint that the cell named last, and whether older ones may be left.
        self._named_slot = 0
        self._has_old_checkpoints = asyncio.Event()
        self._durable_pages = 0
        # Entries below this slot have been evicted, or will be when the cache needs room.
        self._dropped_slot = Slot(0)
        journal.observers.append(self._observe)
        journal.jump_observers.append(self._observe_jump)

    def request_checkpoint(self) -> None:
        """Write the open page and a checkpoint as soon as the page ends, whoever ends it."""
        self._is_checkpoint_requested = True

    def _observe(self, _slot: Slot, entry: Entry, _applied: list[Applied]) -> None:
        state = self._journal.state
        if state.durable_pages != self._durable_pages:
            self._durable_pages = state.durable_pages
            self._prunable.set()
        if state.durable_slot > self._dropped_slot:
            self._drop_moved_entries(state)
        if not state.is_at_page_boundary:
            return
        is_requested, self._is_checkpoint_requested = self._is_checkpoint_requested, False
        is_own = entry.publisher == self._incarnation or self._loop.time() < self._fallback_until_s
        if not (is_own or is_requested):
            return
        if is_requested or state.open_page % self._settings.checkpoint_pages == 0:
            # It must be taken now, because the state will have changed when `_write` runs.
            self._checkpoint = (
                CheckpointName(state.next_slot, state.history),
                checkpoint_of(state),
            )
        self._due.set()

    def _observe_jump(self) -> None:
        # The node may have skipped millions of slots, few of which are in memory.
        self._dropped_slot = self._journal.state.durable_slot

    def _drop_moved_entries(self, state: State) -> None:
        """Evict a few cached entries whose records are now available in segments."""
        end = min(state.durable_slot, Slot(self._dropped_slot + EVICTIONS_PER_ENTRY))
        if state.page_format.has_segments:
            cache = self._journal.entries
            size_min = cache.size - EVICTED_BYTES_MAX
            for slot in range(self._dropped_slot, end):
                cache.drop(Slot(slot))
                if cache.size <= size_min:
                    end = Slot(slot + 1)
                    break
        self._dropped_slot = end

    async def run(self) -> None:
        """Write pages and checkpoints until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._tidy_memory())
            tasks.create_task(self._write())
            tasks.create_task(self._take_over())
            tasks.create_task(self._delete_old_checkpoints())
            await self._page_blobs.delete_late()

    async def _take_over(self) -> None:
        """Write pending pages on behalf of a node that failed to write them.

        That node may have died, or may be unable to reach the blob store. The highest-ranked
        remaining node takes over first.
        """
        await self._journal.recovered.wait()
        oldest, looks = -1, 0
        rounds_per_rank = 0 if self._journal.store.is_exclusive else 1
        while True:
            unwritten = next(iter(self._journal.state.unwritten), -1)
            looks = looks + 1 if unwritten == oldest else 0
            oldest = unwritten
            if unwritten >= 0 and looks >= rounds_per_rank * (1 + self._preference.rank):
                interval_s = self._settings.collect_interval_s
                self._fallback_until_s = self._loop.time() + FALLBACK_INTERVALS * interval_s
                self._due.set()
            await asyncio.sleep(self._settings.collect_interval_s)

    async def _tidy_memory(self) -> None:
        """Prune the in-memory index, and prepare the next checkpoint on the preferred publisher."""
        await self._journal.recovered.wait()
        while True:
            state = self._journal.state
            steps = [state.pruning(self._settings.index_entries_max)]
            if self._preference.is_own:
                steps.append(prepare_checkpoint(state))
            for _ in chain(*steps):
                await yield_to_requests()
                if state is not self._journal.state:
                    break
            await self._prunable.wait()
            self._prunable.clear()

    async def _write(self) -> None:
        backoff = self._settings.backoff()
        outage = OutageLog(
            logger,
            "could not write index pages or a checkpoint yet",
            "index pages are written again",
        )
        while True:
            await self._due.wait()
            self._due.clear()
            try:
                await self._write_pages()
                await self._write_checkpoint()
                backoff.reset()
                outage.note_success()
            except TidingsError as error:
                outage.note_failure(error)
                await backoff.pause()
                self._due.set()

    async def _write_pages(self) -> None:
        # J3: a page built from entries that the store has lost must not replace the correct one.
        await self._journal.barrier()
        self._page_blobs.find_late()
        # Pages that are sealed meanwhile wait for the next round, so that checkpoints get a turn.
        end = self._journal.state.open_page
        while self._journal.state.durable_pages < end:
            pages = list(islice(self._journal.state.unwritten.values(), PAGES_PER_MARK))
            for position in range(len(pages)):
                # A variable for the page would keep it alive beyond `release`.
                await self._write_page(pages[position])
            await self._page_blobs.confirm()
            mark = MarkPagesDurable(pages[-1].number, pages[-1].history)
            await self._submitter.submit([mark, *self._garbage.forget_checkpoints()])
            self._page_blobs.note_marked()
            if self._journal.state.durable_pages <= mark.page:
                raise Unavailable(f"the blob store has lost page {mark.page}")
            await self._builder.release(pages)

    async def _write_page(self, page: Page) -> None:
        """Write a page's segment and then the page itself, unless that is done already."""
        name = page_blob(page.number, page.history)
        if self._page_blobs.is_stored(name) or page.number not in self._journal.state.unwritten:
            return
        if self._journal.state.page_format.has_segments:
            await self._write_segment(page)
        document = await self._builder.document(page.number)
        if document is not None:
            await self._put_for(page, name, document, decode_page)

    async def _write_segment(self, page: Page) -> None:
        name = segment_blob(page.number, page.history)
        if self._page_blobs.is_stored(name):
            return
        try:
            segment = await self._builder.segment(page)
        except Missing:
            # The slots were trimmed, so the page is either durable or lost.
            await self._journal.barrier()
            if page.number >= self._journal.state.durable_pages:
                raise
            return
        if segment:
            await self._put_for(page, name, segment, bytes)
            # Consumers at the end of a partition will soon need it.
            self._gossip.spread_blob(name, segment)

    async def _put_for(
        self, page: Page, name: str, data: bytes, decode: Callable[[bytes], object]
    ) -> None:
        self._page_blobs.note_begun(name, page.number)
        await self._put(name, page.history, data, decode)
        self._page_blobs.note_stored(name)

    async def _put(
        self, name: str, history: str, data: bytes, decode: Callable[[bytes], object]
    ) -> None:
        """Store a blob (K5). Versions encode a document differently, so compare it decoded."""
        await self._writer.put_patiently(name, data)
        if history or not self._journal.state.page_format.has_segments:
            return
        try:
            stored = await self._blobs.get(name)
            if stored is None or stored == data or decode(stored) == decode(data):
                return
        except Corrupt as error:
            logger.info("replacing blob %s: %s", name, error)
        # J3: the other history may be the one that the order store holds now.
        await self._journal.barrier()
        await self._blobs.delete(name)
        await self._writer.put_patiently(name, data)

    async def _write_checkpoint(self) -> None:
        if self._checkpoint is None:
            return
        name, checkpoint = self._checkpoint
        slot = name.slot
        # The put of a superseded checkpoint could overtake its deletion, and leave it behind.
        if slot != self._put_slot and slot >= self._named_slot:
            if name not in self._stored:
                self._stored = [*self._stored[1 - STORED_CHECKPOINTS_MAX :], name]
            await with_pauses(checkpoint.steps, self._builder.end_step)
            await self._put(name.blob, name.history, bytes(checkpoint), decode_checkpoint)
            self._put_slot = slot
        # These requests are retried, because a new round would begin with newer pages and a newer
        # checkpoint, and could fail here again. Meanwhile nothing would be trimmed.
        retries = self._blobs.retries
        # J3: other nodes start from this checkpoint and trim, so the store must still have its
        # entries.
        await retries.call(self._journal.barrier)
        # A checkpoint may be ahead of the durable pages. The next round then trims the rest.
        state = self._journal.state
        is_ahead = state.page_format.has_segments and state.durable_slot < slot
        self._named_slot = await retries.call(lambda: self._name_and_trim(name))
        self._has_old_checkpoints.set()
        if self._checkpoint == (name, checkpoint) and not is_ahead:
            self._checkpoint = None

    async def _delete_old_checkpoints(self) -> None:
        """Delete this node's superseded checkpoints. A deletion must not delay pages."""
        while True:
            await self._has_old_checkpoints.wait()
            self._has_old_checkpoints.clear()
            named = self._named_slot
            try:
                if named == self._put_slot:
                    self._executor.wake(Event.CHECKPOINT_WRITTEN)
                # The executor may have looked for old checkpoints before these were stored.
                for name in [name for name in self._stored if name.slot < named]:
                    if not self._garbage.is_delayed(name):
                        await self._blobs.delete(name.blob)
                        self._stored = [kept for kept in self._stored if kept != name]
            except TidingsError as error:
                # The executor reports this, but does not know about all of these checkpoints.
                logger.debug("could not delete old checkpoints yet: %s", error)
                await asyncio.sleep(self._settings.collect_interval_s)
                self._has_old_checkpoints.set()

    async def _name_and_trim(self, name: CheckpointName) -> int:
        """Advance the cell to this checkpoint and trim, unless it names a later one.

        Return the cell's slot. Both changes depend on this node's anchor, because they may reach
        the store after a failover, when they would leave no node able to start.
        """
        slot = name.slot
        while True:
            named = await self._journal.store.read_cell(CHECKPOINT_CELL)
            if checkpoint_slot(named) > slot:
                return checkpoint_slot(named)
            if named != name.cell and await self._blobs.get_range(name.blob, 0, 1) is None:
                # A replica without this blob has taken over. No node could start without a
                # checkpoint.
                self._put_slot, self._named_slot = None, checkpoint_slot(named)
                raise Unavailable(f"the blob store has lost checkpoint {slot}")
            # J3 again: reading the blob can take longer than a restore or a failover of the store.
            await self._journal.barrier()
            swap, below = CellSwap(CHECKPOINT_CELL, named, name.cell), self._trim_boundary(slot)
            if await swap_and_trim(self._journal.store, swap, below, self._journal.anchor):
                return slot

    def _trim_boundary(self, checkpoint: int) -> Slot:
        """Return the end of the slots that both the checkpoint and the durable pages cover."""
        state = self._journal.state
        if not state.page_format.has_segments:
            return Slot(0)
        below = Slot(min(checkpoint, state.durable_slot))
        assert state.durable_slot <= state.open_slot, f"K4: {state.durable_slot} is not sealed"
        return below

"""An erasure pass, which removes the bytes of all deleted batches from the stores.

1. It ends the open page, so that the slots with records are trimmed.
2. It purges every page and extent. Only blobs with deleted bytes are copied.
3. It waits until the collector has deleted the old blobs, after the usual delay (V6).
4. It lets the stores scrub their files.

A pass stores no progress. After a crash, the next pass finds nothing to copy in the purged pages.

    V7  when a pass is complete, no slot, page or extent that existed at its start has left a byte
        of a batch that was deleted by then;
    V8  a pass never copies from a blob that it has written.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Hashable
from typing import NamedTuple

from tidings.core.entry import Append
from tidings.engine.journal import Journal, Missing
from tidings.engine.settings import MIB, Settings
from tidings.engine.upkeep.collector import Collector
from tidings.engine.upkeep.delete_delay import DeleteDelay
from tidings.engine.upkeep.extent_purger import ExtentPurger
from tidings.engine.upkeep.padding import Padding
from tidings.engine.upkeep.purging import LOOKUP_S, Attempt, Outcome, Purge
from tidings.engine.upkeep.rewriter import Rewriter
from tidings.errors import TidingsError, Unavailable
from tidings.pacing import Pace, slices
from tidings.ports import BlobStore, PackedBlobStore, ScrubbedOrderStore, Trimmed
from tidings.types import Offset, Slot, TopicPartition

COPIED_BYTES_PER_S = 32 * MIB
"""The maximum average rate of copies."""

IDLE_RATIO_MAX = 9.0
"""If there is time, a pass pauses this many times as long as it has worked."""

ATTEMPTS_MAX = 4
"""A page or extent is left to the next pass after this many failures."""

STALLED_INTERVALS_MAX = 60
"""A wait fails after this many collector intervals without progress, besides the delete delay."""

_Target = int | TopicPartition
"""A page, or the first extent of a partition."""


class Tools(NamedTuple):
    """The components that a pass uses."""

    journal: Journal
    blobs: BlobStore
    padding: Padding
    rewriter: Rewriter
    extents: ExtentPurger
    collector: Collector
    delay: DeleteDelay
    settings: Settings


class Erasure:
    """A single pass."""

    def __init__(self, tools: Tools, measured_pages: int, leisure_s: Callable[[], float]) -> None:
        """An earlier pass has covered `measured_pages`.

        `leisure_s` returns for how long after its start the pass may yield to other work.
        """
        self._tools = tools
        self._journal = tools.journal
        self._measured_pages = measured_pages
        self._leisure_s = leisure_s
        self._loop = asyncio.get_running_loop()
        self._started_s = self._resumed_s = self._loop.time()
        self._dead_offsets: dict[TopicPartition, Offset] = {}
        # The blobs that this pass has written for each unfinished page.
        self._written: dict[int, list[str]] = {}
        self._failure_counts: Counter[_Target] = Counter()
        self._failure: TidingsError | None = None
        self.copied_bytes = 0

    async def run(self) -> int:
        """Run the pass, and return the number of the first page that it has not covered.

        Raises:
            TidingsError: Deleted bytes may remain. The pass has removed those that it could.
        """
        await self._journal.barrier()
        targets: list[_Target] = []
        async for chunk in slices(list(self._journal.state.partitions.items())):
            for name, part in chunk:
                self._dead_offsets[name] = max(part.log_start_offset, part.compacted_offset)
            targets += [name for name, part in chunk if part.log_start_offset]
        trim_from_s = self._loop.time() + self._tools.delay.current_s + LOOKUP_S
        end_page = await self._trim_slots()
        await asyncio.sleep(trim_from_s - self._loop.time())
        pages = [page for page in self._journal.state.collection.live_sections if page < end_page]
        await self._purge_all([*pages, *targets])
        await self._await_deletions(end_page)
        for store in (self._tools.blobs, self._journal.store):
            if isinstance(store, PackedBlobStore | ScrubbedOrderStore):
                await store.scrub()
        if self._failure is not None:
            raise self._failure
        return end_page

    async def _trim_slots(self) -> int:
        """Move all records out of the order store; return the first page that has none of them."""
        state = self._journal.state
        page, first_slot, end_slot = state.open_page, state.open_slot, state.next_slot
        has_records = bool(state.open_batches or state.open_blobs)
        is_trimmed = not has_records and await self._is_trimmed_below(first_slot)
        if is_trimmed and not await self._has_appends(first_slot, end_slot):
            return page
        page, end_slot = self._journal.state.open_page, self._journal.state.next_slot
        await self._tools.padding.complete_page(self._pause)
        wait = _Wait(self._tools)
        while self._journal.state.durable_pages <= page or not await self._is_trimmed_below(
            end_slot
        ):
            if not await wait.pause(1):
                raise Unavailable("the journal was not trimmed")
        return page + 1

    async def _is_trimmed_below(self, slot: Slot) -> bool:
        return not slot or isinstance(await self._journal.store.read(Slot(slot - 1), 1), Trimmed)

    async def _has_appends(self, first: Slot, end: Slot) -> bool:
        """Whether slots hold batches. The state does not count duplicates and refused batches."""
        async for slot in Pace().over(range(first, end)):
            try:
                _, entry = await self._journal.entries.fetch(Slot(slot))
            except Missing:
                return True
            if any(type(each) is Append for part in entry.submissions for each in part.operations):
                return True
        return False

    async def _purge_all(self, targets: list[_Target]) -> None:
        wait = _Wait(self._tools)
        while targets := [target for target in targets if not await self._advance(target)]:
            if not await wait.pause((len(targets), self.copied_bytes)):
                self._failure = Unavailable(f"{len(targets)} pages still wait for the collector")
                return

    async def _advance(self, target: _Target) -> bool:
        """Purge a target once; return whether this pass is finished with it."""
        self._resumed_s = self._loop.time()
        try:
            outcome, size_bytes, _ = await self._purge(target)
        except TidingsError as error:
            self._failure_counts[target] += 1
            if self._failure_counts[target] < ATTEMPTS_MAX:
                return False
            self._failure = error
            return True
        self.copied_bytes += size_bytes
        await self._pause(size_bytes)
        is_whole = outcome is Outcome.REWRITTEN and not isinstance(target, int)
        return is_whole or outcome is Outcome.CLEAN

    async def _purge(self, target: _Target) -> Attempt:
        if isinstance(target, int):
            written = self._written.get(target, [])
            measures = target >= self._measured_pages and not written
            rules = Purge(dead_offsets=self._dead_offsets, spared=written, measures=measures)
            attempt = await self._tools.rewriter.purge(target, rules)
            if attempt.outcome is Outcome.REWRITTEN:
                self._written[target] = [*written, attempt.blob]
            elif attempt.outcome is Outcome.CLEAN:
                await self._tools.rewriter.delete_late_segment(target)
                self._written.pop(target, None)
        else:
            attempt = await self._tools.extents.purge(target, Purge())
        if attempt.outcome is Outcome.NO_ROOM:
            raise Unavailable(f"the disk has no room for a copy of {attempt.size_bytes} bytes")
        return attempt

    async def _pause(self, copied_bytes: int = 0) -> None:
        """Limit the rate of copies, and the pass's share of the time."""
        now_s = self._loop.time()
        worked_s = now_s - self._resumed_s
        idle_s = min(IDLE_RATIO_MAX * worked_s, self._started_s + self._leisure_s() - now_s)
        await asyncio.sleep(max(idle_s, copied_bytes / COPIED_BYTES_PER_S - worked_s))
        self._resumed_s = self._loop.time()

    async def _await_deletions(self, end_page: int) -> None:
        wait = _Wait(self._tools)
        garbage = self._tools.collector.garbage(end_page)
        while garbage:
            if not await wait.pause(len(garbage)):
                self._failure = Unavailable("the collector cannot delete some blobs")
                return
            remaining = self._tools.collector.garbage(end_page)
            garbage = {item: None for item in garbage if item in remaining}


class _Wait:
    """Paces a loop that waits for other upkeep."""

    def __init__(self, tools: Tools) -> None:
        self._tools = tools
        self._backoff = tools.settings.backoff()
        self._progress: Hashable = None
        self._advanced_s = 0.0

    async def pause(self, progress: Hashable) -> bool:
        """Sleep briefly. Return False if `progress` has had the same value for too long."""
        tools, now_s = self._tools, asyncio.get_running_loop().time()
        if progress != self._progress:
            self._progress, self._advanced_s = progress, now_s
            self._backoff.reset()
        tools.collector.request_round()
        await self._backoff.pause()
        stalled_s_max = STALLED_INTERVALS_MAX * tools.settings.collect_interval_s
        return now_s - self._advanced_s < tools.delay.current_s + stalled_s_max

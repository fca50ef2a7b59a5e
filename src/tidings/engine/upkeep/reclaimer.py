"""The reclaimer: frees the space of a data folder that the collector's usual rule leaves.

That rule rewrites a page once half of it is released. It misses a deleted topic among larger ones,
and sections and extents that are only partly deleted or compacted. The reclaimer purges those in
two situations:

    the disk is nearly full, or compaction   copies that free a twentieth of their size, until twice
    waits for space                          the reserve is free
    blobs take twice the retained records    copies that free their own size

The best yield comes first. Otherwise it copies nothing, because retention would soon delete most of
the records that it saves.
"""

import logging
from bisect import bisect_left
from collections import Counter
from collections.abc import Hashable, Mapping
from functools import partial
from typing import NamedTuple

from tidings.core.pages import covers, last_offset_of, stored_size
from tidings.engine.journal import Journal
from tidings.engine.read.reader import Reader
from tidings.engine.settings import MIB, Settings
from tidings.engine.upkeep.chore import Chore
from tidings.engine.upkeep.delete_delay import DeleteDelay, GarbageAges
from tidings.engine.upkeep.extent_purger import ExtentPurger
from tidings.engine.upkeep.purging import LOOKUP_S, Attempt, Outcome, Purge
from tidings.engine.upkeep.rewriter import Rewriter
from tidings.engine.upkeep.workspace import YIELD_MIN, Workspace
from tidings.engine.write.reserve import Reserve
from tidings.pacing import slices
from tidings.types import Offset, TopicPartition

logger = logging.getLogger(__name__)

EXCESS_BYTES_MIN = MIB
"""Blobs may exceed twice the retained records by this much, besides the allowance of each page."""

_Target = int | TopicPartition
"""A page, or the first extent of a partition."""

_LiveStart = tuple[TopicPartition, Offset]
"""The first offset of a partition that is still read from its sections."""


class _Candidate(NamedTuple):
    dead_share: float
    """An estimate, which is too low for a page that was purged before."""
    version: Hashable
    """Changes when the target is rewritten, or more of it is deleted."""


class Reclaimer:
    """Reclaims disk space in the collector's rounds."""

    def __init__(
        self,
        journal: Journal,
        reader: Reader,
        rewriter: Rewriter,
        extents: ExtentPurger,
        *,
        delay: DeleteDelay,
        reserve: Reserve,
        workspace: Workspace,
        settings: Settings,
    ) -> None:
        self._journal = journal
        self._reader = reader
        self._rewriter = rewriter
        self._extents = extents
        self._reserve = reserve
        self._workspace = workspace
        self._settings = settings
        self._locating: Chore[_LiveStart] = Chore("locating deleted records")
        self._purging: Chore[_Target] = Chore("freeing the space of deleted records")
        # Compacted offsets, each with its partition and topic id.
        self._compacted: GarbageAges[tuple[TopicPartition, bytes, Offset]] = GarbageAges(
            delay, LOOKUP_S
        )
        # Whether space was needed, and has been tight since.
        self._is_recovering = False
        # For each current start, the page that contains it and its dead bytes there.
        self._starts: dict[_LiveStart, tuple[int, int]] = {}
        # The current candidates that were tried in vain, with their version at the time.
        self._fruitless: dict[_Target, tuple[Hashable, Attempt]] = {}
        self._logged = ""

    async def reclaim(self, until_s: float, *, is_idle: bool) -> bool:
        """Free space until the loop time `until_s`; return whether to continue at once.

        `is_idle` is whether the collector has found nothing to do in this round.

        Raises:
            Unavailable: The disk cannot be measured.
        """
        await self._reserve.look()
        if not self._workspace.is_disk:
            return False
        self._update_recovery()
        if not (self._is_recovering or is_idle):
            return False
        rules = Purge(YIELD_MIN if self._is_recovering else 1.0)
        async with self._workspace.lock:
            if await self._workspace.shrink_packs(rules.live_share):
                return True
        if not (self._is_recovering or await self._is_mostly_garbage()):
            return False
        compacted, is_complete = await self._compacted_offsets()
        rules = rules._replace(dead_offsets=compacted)
        candidates = await self._candidates(compacted)
        spare_bytes = await self._workspace.spare_bytes()
        self._fruitless = {
            target: (version, attempt)
            for target, (version, attempt) in self._fruitless.items()
            if target in candidates
            and candidates[target].version == version
            and (attempt.outcome is not Outcome.NO_ROOM or attempt.size_bytes > spare_bytes)
        }
        targets = [target for target in candidates if target not in self._fruitless]
        targets.sort(key=lambda target: -candidates[target].dead_share)
        if is_idle and is_complete and not targets and self._reserve.is_short:
            self._explain()
        purge = partial(self._purge, candidates, rules)
        return any(await self._purging.do(targets, purge, until_s=until_s))

    def _update_recovery(self) -> None:
        is_short, is_tight = self._reserve.is_short, self._workspace.is_tight()
        is_needed = self._is_recovering or self._workspace.waiting_count > 0
        is_recovering = is_short or (is_needed and is_tight)
        if is_recovering != self._is_recovering:
            self._fruitless, self._logged = {}, ""
        self._is_recovering = is_recovering

    async def _is_mostly_garbage(self) -> bool:
        state = self._journal.state
        pages, partitions = list(state.collection.sizes.values()), list(state.partitions.values())
        excess_bytes = state.open_stored_bytes - self._settings.rewrite_dead_bytes_min * len(pages)
        async for sizes in slices(pages):
            excess_bytes += sum(size.stored for size in sizes)
        async for chunk in slices(partitions):
            excess_bytes += sum(extent.size_bytes for part in chunk for extent in part.extents)
            excess_bytes -= 2 * sum(part.size_bytes for part in chunk)
        return excess_bytes > EXCESS_BYTES_MIN

    async def _compacted_offsets(self) -> tuple[dict[TopicPartition, Offset], bool]:
        """Return the offsets within sections up to which compacted batches may be purged.

        Also return False if an offset is left out because it is too recent.
        """
        found: list[tuple[TopicPartition, bytes, Offset]] = []
        async for chunk in slices(list(self._journal.state.partitions)):
            state = self._journal.state
            for name in chunk:
                part = state.partitions.get(name)
                if part and part.collected_offset < part.compacted_offset < part.sealed_offset:
                    found.append((name, state.topics[name.topic].topic_id, part.compacted_offset))
        due = self._compacted.due(found)
        return {name: offset for name, _, offset in due}, len(due) == len(found)

    async def _candidates(
        self, compacted: Mapping[TopicPartition, Offset]
    ) -> dict[_Target, _Candidate]:
        """Return the extents and the durable pages that may have deleted or compacted bytes."""
        candidates: dict[_Target, _Candidate] = {}
        starts: list[_LiveStart] = list(compacted.items())
        async for chunk in slices(list(self._journal.state.partitions.items())):
            for name, part in chunk:
                if (start := part.log_start_offset) and part.extents:
                    extent = part.extents[0]
                    live_share = (extent.end_bytes - part.start_bytes) / max(extent.size_bytes, 1)
                    candidates[name] = _Candidate(1 - live_share, (extent.document, start))
                elif part.collected_offset < start < part.sealed_offset:
                    starts.append((name, start))
        self._starts = dict(await self._locating.do(starts, self._locate))
        unreleased: Counter[int] = Counter()
        for page, dead_bytes in self._starts.values():
            unreleased[page] += dead_bytes
        async for sizes in slices(list(self._journal.state.collection.sizes.items())):
            state = self._journal.state
            for page, size in sizes:
                dead_bytes = max(size.stored - size.live, 0) + unreleased[page]
                document = state.collection.rewritten.get(page)
                if page < state.durable_pages and (dead_bytes or document):
                    version = document, size.live, unreleased[page]
                    candidates[page] = _Candidate(dead_bytes / max(size.stored, 1), version)
        return candidates

    async def _locate(self, start: _LiveStart) -> tuple[_LiveStart, tuple[int, int]]:
        """Find the section that contains a start; see `_starts`."""
        name, offset = start
        known, partition = self._starts.get(start), self._journal.state.partitions.get(name)
        if known is not None and known[0] in self._journal.state.collection.sizes:
            return start, known
        spine = partition.spine if partition else ()
        found = await self._reader.sections.search(name, spine, covers(offset))
        if found is None:
            return start, (-1, 0)
        entries = found.section.entries
        count = bisect_left(entries, offset, key=last_offset_of)
        return start, (found.page, stored_size(entries) * count // len(entries))

    async def _purge(
        self, candidates: dict[_Target, _Candidate], rules: Purge, target: _Target
    ) -> bool:
        """Purge a target as far as the rules allow; return whether that was progress."""
        has_advanced = False
        while True:
            await self._workspace.spare_bytes()
            if self._is_recovering and not self._workspace.is_tight():
                return has_advanced
            if isinstance(target, int):
                attempt = await self._rewriter.purge(target, rules)
            else:
                attempt = await self._extents.purge(target, rules)
            if attempt.outcome is Outcome.WAITING:
                return has_advanced
            if attempt.outcome is not Outcome.REWRITTEN:
                is_new = attempt.outcome is not Outcome.NO_ROOM
                self._fruitless[target] = candidates[target].version, attempt
                return has_advanced or is_new
            has_advanced = True

    def _explain(self) -> None:
        """Log why a nearly full disk stays full, once for each reason."""
        attempts = [attempt for _, attempt in self._fruitless.values()]
        if sizes := [each.size_bytes for each in attempts if each.outcome is Outcome.NO_ROOM]:
            reason = (
                "deleted records share their files with others, and a copy of those does not fit. "
                f"Free {2 * -(-min(sizes) // MIB)} MiB of other files on the disk, or delete the "
                "oldest records of all topics"
            )
        elif self._journal.state.unwritten:
            return
        elif any(attempt.outcome is Outcome.LOW_YIELD for attempt in attempts):
            reason = (
                "rewriting the files that hold deleted records would free less than a twentieth of "
                "their size. Delete more records or topics, or enlarge the disk"
            )
        else:
            reason = (
                "no deleted records are left on it. Delete records or topics, lower the retention, "
                "remove other files, or enlarge the disk"
            )
        if reason != self._logged:
            self._logged = reason
            logger.warning("cannot free space on the nearly full disk: %s", reason)

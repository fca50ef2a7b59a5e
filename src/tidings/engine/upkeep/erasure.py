"""Starts, advances and records the erasure passes of one node; see `erasure_pass`.

A pass starts every half of the maximum lag, which leaves the other half for the pass. So no page
needs an age. A pass also starts on request. Everything that is stored is in shared documents: every
node knows them, and they go back with the journal when the order store is restored.
"""

import asyncio
import logging
import math
import zlib
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import batched

import msgspec

from tidings.core.entry import Append, BlobRange, DoomBlobs, SaveDocuments
from tidings.core.results import DocumentsSaved
from tidings.core.shared_documents import ABSENT
from tidings.core.state import State
from tidings.engine.journal import Journal, Missing
from tidings.engine.settings import Settings
from tidings.engine.upkeep import jobs
from tidings.engine.upkeep.copier import Copier, is_copy
from tidings.engine.upkeep.delete_delay import DeleteDelay
from tidings.engine.upkeep.deletion_ban import DeletionBan
from tidings.engine.upkeep.erasure_pass import (
    COPIED_BYTES_PER_S,
    ErasurePass,
    Kept,
    Progress,
    Stage,
)
from tidings.engine.upkeep.garbage import garbage_in, name_of
from tidings.engine.upkeep.jobs import Job, Outcome, Purpose, Report
from tidings.engine.upkeep.padding import Padding
from tidings.engine.write.preference import Preference
from tidings.engine.write.submitter import Submitter
from tidings.errors import TidingsError, Unavailable
from tidings.inputs.topic_configs import TopicDefaults
from tidings.pacing import Pace, slices
from tidings.ports import BlobStore, Clock, PackedBlobStore, ScrubbedOrderStore, Trimmed
from tidings.system.backoff import Backoff
from tidings.types import Slot

logger = logging.getLogger(__name__)


LAST_PASS = "erasure"  # noqa: S105 -- not a password
PROGRESS = "erasure-progress"
REQUEST = "erasure-request"
RESULT = "erasure-result"
"""The names of the shared documents. The last has the final `Progress` of a requested pass."""

LEISURE_SHARE = 1 / 16
"""The fraction of the maximum lag during which a pass yields to other work."""

RETRY_SHARE = 1 / 8
"""The longest pause after a failed pass, as a fraction of the maximum lag."""

TAKEOVER_SHARE = 1 / 4
TAKEOVER_INTERVALS_MIN = 120
"""How long a node leaves a due pass to each node of a higher rank: a fraction of the maximum lag,
but at least this many collection intervals. A requested pass is left for only that minimum.
"""

STALLED_INTERVALS_MAX = 60
"""A stage fails after this many collection intervals without progress, besides the delete delay."""

UNSAVED_WORK_S_MAX = 0.5
"""The work after which progress is stored, so that a short-lived program does not repeat it."""

PADDING_ENTRY_S = 0.005
"""The time of one write to the order store, for estimates."""

AWAITED_MAX = 20_000
"""The number of fingerprints that a document has room for."""

KEPT_TOPICS_MAX = 64
"""The number of topics that a result lists, to fit a string of Kafka's protocol. The rest are
summarized under `OTHER_TOPICS`.
"""

OTHER_TOPICS = ""


class LastPass(msgspec.Struct, frozen=True, array_like=True):
    """The last complete pass."""

    started_ms: int
    """Before the first pass, this is the time at which the journal began."""
    end_page: int = 0
    """The blobs of earlier pages have no record bytes beyond those that the pages list."""


class Eraser:
    """The erasure passes of one node."""

    def __init__(
        self,
        journal: Journal,
        blobs: BlobStore,
        clock: Clock,
        submitter: Submitter,
        preference: Preference,
        *,
        copier: Copier,
        padding: Padding,
        delay: DeleteDelay,
        ban: DeletionBan,
        topic_defaults: TopicDefaults,
        settings: Settings,
        on_change: Callable[[], None],
    ) -> None:
        """`on_change` is called when a pass may have become due."""
        self._journal = journal
        self._blobs = blobs
        self._clock = clock
        self._submitter = submitter
        self._preference = preference
        self._copier = copier
        self._padding = padding
        self._delay = delay
        self._ban = ban
        self._topic_defaults = topic_defaults
        self._settings = settings
        self._on_change = on_change
        self._loop = asyncio.get_running_loop()
        self._lag_ms_max = -1
        self.current: ErasurePass | None = None
        self.is_due = False
        """Whether this node should begin a pass."""
        self.is_hurried = False
        """Whether somebody waits for the pass, so that it does not yield to other work."""
        # While no pass is stored, the beginning of the journal counts as the last one, because
        # nothing was deleted earlier. This is None if the journal's age is unknown.
        self._beginning: LastPass | None = None
        self._has_read_beginning = False
        # A pass has been due since this loop time. The wait begins again when the documents'
        # versions change, because another node is then making progress.
        self._due_since_s = math.inf
        self._due_versions = (ABSENT, ABSENT, ABSENT)
        self._retry_s, self._failed_request = -math.inf, ABSENT
        self._backoff = Backoff(settings.collect_interval_s, math.inf)
        journal.jump_observers.append(self._observe_jump)

    def _observe_jump(self) -> None:
        self.current, self.is_due = None, False

    def set_max_lag(self, lag_ms: int) -> None:
        """Set how long deleted records may stay. A negative value, the default, disables passes."""
        if lag_ms != self._lag_ms_max:
            self._lag_ms_max = lag_ms
            self._on_change()

    def note_start(self) -> None:
        """Call this when the node has recovered."""
        if not self._journal.state.next_slot:
            self._beginning, self._has_read_beginning = LastPass(self._clock.now_ms()), True

    # The shared documents -----------------------------------------------------------------------

    @property
    def last_pass(self) -> LastPass | None:
        """The last complete pass of any node."""
        return self._read(LAST_PASS, LastPass) or self._beginning

    @property
    def newest_request(self) -> int:
        """A number for `progress_of` that grows with each request; 0 before the first."""
        return self._version(REQUEST)

    async def request(self) -> None:
        """Ask for a pass that first compacts, and begins now, on any node.

        Raises:
            Unavailable, Indeterminate: The request may not have been stored.
        """
        await self._save({REQUEST: self._clock.now_ms()})
        self._on_change()

    def estimate_s(self) -> tuple[float, float]:
        """Return how long a requested pass waits, and how long it takes if it copies everything."""
        state, delay_s = self._journal.state, self._delay.current_s
        sizes = [
            state.open_stored_bytes,
            *(size.stored for size in state.collection.sizes.values()),
        ]
        # Each copy from a page waits for the deletion of the previous one's originals (E3).
        further_copies = max(sizes) // self._settings.rewrite_copied_bytes_max
        extents = (extent for part in state.partitions.values() for extent in part.extents)
        stored_bytes = sum(sizes) + sum(extent.size_bytes for extent in extents)
        least_s = self._delay.lookup_s + delay_s
        padding_s = PADDING_ENTRY_S * state.page_format.slots_max
        copying_s = stored_bytes / COPIED_BYTES_PER_S + further_copies * delay_s
        return least_s, least_s + padding_s + copying_s

    def orphans_until_ms(self) -> int:
        """Return until when a blob that no entry names may exist, or 0 if no such blob may exist.

        A pass leaves such a blob, because its writer may only be slow (X1). It can have records
        that were stored again elsewhere, and deleted since.
        """
        numbers, settings = self._journal.state.blob_numbers, self._settings
        grace_s = settings.collect_orphans_after_s
        doomed_ms = [each.doomed_ms for each in numbers.doomed if not is_copy(each.numbers)]
        if not self._journal.store.is_exclusive:
            reserved = [each for each in _reservations(self._journal.state) if not is_copy(each)]
            doomed_ms += [
                numbers.reserved[each.origin].reserved_ms + int(1000 * grace_s) for each in reserved
            ]
        wait_s = max(grace_s, self._delay.current_s) + 2 * settings.collect_interval_s
        return max(doomed_ms) + int(1000 * wait_s) if doomed_ms else 0

    def progress_of(self, request_version: int) -> tuple[Progress | None, bool]:
        """Return the progress of a requested pass if it has begun, and whether it has ended."""
        result = self._read(RESULT, Progress)
        if result and result.request_version >= request_version:
            return result, True
        progress = self.current.progress if self.current else self._stored_progress()
        return (
            progress if progress and progress.request_version >= request_version else None
        ), False

    def _read[T](self, name: str, kind: type[T]) -> T | None:
        document = self._journal.state.shared.by_name.get(name)
        return msgspec.msgpack.decode(document.content, type=kind) if document else None

    def _version(self, name: str) -> int:
        document = self._journal.state.shared.by_name.get(name)
        return document.version if document else ABSENT

    async def _save(self, documents: dict[str, object]) -> None:
        encoded = {
            name: None if content is None else msgspec.msgpack.encode(content)
            for name, content in documents.items()
        }
        (result,) = await self._submitter.submit([SaveDocuments(encoded)])
        if not isinstance(result, DocumentsSaved):
            raise Unavailable(f"the pass was not recorded: {result}")

    def _open_request(self) -> int:
        """Return the version of the newest request, or 0 if a pass has served it."""
        version = self._version(REQUEST)
        result = self._read(RESULT, Progress) if version else None
        return ABSENT if result and result.request_version >= version else version

    def _is_outdated(self, progress: Progress) -> bool:
        """Whether another pass has ended since, or a request needs a pass that begins later."""
        if progress.request_version:
            result = self._read(RESULT, Progress)
            return result is not None and result.request_version >= progress.request_version
        return progress.after_version != self._version(LAST_PASS) or bool(self._open_request())

    def _stored_progress(self) -> Progress | None:
        progress = self._read(PROGRESS, Progress)
        return None if progress is None or self._is_outdated(progress) else progress

    # Before each plan ---------------------------------------------------------------------------

    async def look(self) -> None:
        """Bring `current` and `is_due` up to date.

        Raises:
            Unavailable, Indeterminate: The order store did not respond.
        """
        if self.current and self._is_outdated(self.current.progress):
            self.current = None
        self.is_due = False
        if erasure := self.current:
            await self._advance(erasure)
        else:
            self.is_due = await self._is_needed() and self._is_own_turn()

    def next_look_s(self) -> float:
        """Return the loop time of the next plan, unless a job makes progress."""
        now_s, interval_s = self._loop.time(), self._settings.collect_interval_s
        if self.current:
            # The pause grows with the wait, which is often short, but may take the whole delete
            # delay.
            pause_s = max((now_s - self.current.advanced_s) / 2, self._settings.retry_min_s)
            is_early = now_s < self.current.purge_from_s < math.inf
            wait_s = self.current.purge_from_s - now_s if is_early else math.inf
            return now_s + min(pause_s, interval_s, max(wait_s, self._settings.retry_min_s))
        if self._lag_ms_max < 0:
            # Regular passes are off, but another node may store a request for one.
            return now_s + interval_s
        return now_s + min(interval_s, max(self._share_s(LEISURE_SHARE), interval_s / 10))

    def _share_s(self, share: float) -> float:
        return share * self._lag_ms_max / 1000

    async def _is_needed(self) -> bool:
        may_retry = self._loop.time() >= self._retry_s
        if request := self._open_request():
            return may_retry or request != self._failed_request
        if self._lag_ms_max < 0 or not may_retry:
            return False
        if self.last_pass is None and not self._has_read_beginning:
            with suppress(Missing):
                _, entry = await self._journal.entries.fetch(Slot(0))
                self._beginning = LastPass(entry.published_ms)
            self._has_read_beginning = True
        last = self.last_pass
        # A start in the future means that the clock was wrong, which must not suspend the passes.
        if last is None or abs(self._clock.now_ms() - last.started_ms) >= self._lag_ms_max / 2:
            return True
        self._due_since_s = math.inf
        if last is self._beginning and self._journal.state.open_page:
            # The time of the beginning is stored now, because the first slot will soon be trimmed.
            await self._save({LAST_PASS: last})
        return False

    def _is_own_turn(self) -> bool:
        """Whether to run a due pass. A second node would copy the same records in vain."""
        now_s = self._loop.time()
        versions = self._version(LAST_PASS), self._version(PROGRESS), self._version(REQUEST)
        if versions != self._due_versions:
            self._due_versions, self._due_since_s = versions, now_s
        self._due_since_s = min(self._due_since_s, now_s)
        wait_s = TAKEOVER_INTERVALS_MIN * self._settings.collect_interval_s
        if not self._open_request():
            wait_s = max(wait_s, self._share_s(TAKEOVER_SHARE))
        is_late = now_s - self._due_since_s >= self._preference.rank * wait_s
        return self._preference.is_own or is_late

    async def _advance(self, erasure: ErasurePass) -> None:
        """Go on to the next stage if this one has ended or stalled."""
        now_s, stage = self._loop.time(), erasure.stage
        if stage is Stage.DELETING:
            remaining = dict.fromkeys(self._garbage(erasure.progress.end_page))
            for job in [job for job in erasure.pending if job not in remaining]:
                erasure.finish(job, now_s)
        stalled_s_max = STALLED_INTERVALS_MAX * self._settings.collect_interval_s
        waits_since_s = max(erasure.advanced_s, erasure.resume_s)
        if stage is Stage.PURGING:
            waits_since_s = max(waits_since_s, erasure.purge_from_s)
        is_stalled = now_s - waits_since_s >= self._delay.current_s + stalled_s_max
        if erasure.pending and is_stalled and stage in _STALLS:
            erasure.progress.failure = _STALLS[stage]
            erasure.pending.clear()
        while not erasure.pending and erasure.stage is not Stage.FINISHING:
            self._enter(erasure, Stage(erasure.stage + 1))
        # Without a delete delay, an idle pass ends so soon that its progress is not worth an entry.
        is_long = self._delay.current_s or erasure.progress.request_version
        if erasure.stage is not stage and is_long:
            await self._save_progress(erasure)

    def _enter(self, erasure: ErasurePass, stage: Stage) -> None:
        state, progress = self._journal.state, erasure.progress
        pending: list[Job] = []
        match stage:
            case Stage.COMPACTING if self._ban.allows(Purpose.COMPACTION):
                pending += [
                    jobs.CompactFully(name, partition.end_offset)
                    for name, partition in state.partitions.items()
                    if self._topic_defaults.resolve(state.topics[name.topic].configs).compacts
                ]
            case Stage.FENCING:
                progress.covers_cut_batches = True
                names = (
                    name
                    for name, partition in state.partitions.items()
                    if 0 < partition.log_start_offset < partition.end_offset
                    and not partition.extents
                )
                groups = batched(names, self._settings.collect_partitions_max, strict=False)
                pending += [*map(jobs.FindCutBatches, groups), jobs.FenceCopies()]
            case Stage.TRIMMING:
                pending.append(jobs.TrimSlots())
            case Stage.PURGING:
                pages = range(progress.next_page, progress.end_page)
                pending += [jobs.ErasePage(n) for n in state.collection.live_sections if n in pages]
                pending += [
                    jobs.EraseExtent(name)
                    for name, partition in state.partitions.items()
                    if partition.log_start_offset and partition.extents
                ]
            case Stage.DELETING:
                pending += self._garbage(progress.end_page)
                if progress.awaited is not None:
                    awaited = dict.fromkeys(progress.awaited)
                    pending = [job for job in pending if _fingerprint(job) in awaited]
            case Stage.FINISHING:
                pending.append(jobs.FinishPass())
            case _:
                pass
        erasure.enter(stage, pending, self._loop.time())

    def _garbage(self, end_page: int) -> Iterator[Job]:
        """Yield the garbage that a pass waits for. It does not wait for a slow writer's blobs."""
        state = self._journal.state
        pages, former, unneeded, _ = garbage_in(state)
        for job in (*pages, *former):
            if isinstance(job, jobs.DeletePage | jobs.DeleteFormerBlobs) and job.page < end_page:
                yield job
        yield from unneeded
        doomed = [each.numbers for each in state.blob_numbers.doomed]
        yield from map(jobs.DeleteFencedCopies, filter(is_copy, doomed))
        if self._journal.store.is_exclusive:
            unused = [*doomed, *_reservations(state)]
            yield from (jobs.DeleteNumberedBlobs(n) for n in unused if not self._copier.is_own(n))

    async def _save_progress(self, erasure: ErasurePass) -> None:
        progress = erasure.progress
        if erasure.stage is Stage.PURGING:
            kinds = jobs.ErasePage | jobs.DeleteLateSegment
            pages = [job.page for job in erasure.pending if isinstance(job, kinds)]
            progress.next_page = min(pages, default=progress.end_page)
        elif erasure.stage is Stage.DELETING and len(erasure.pending) <= AWAITED_MAX:
            progress.awaited = list(map(_fingerprint, erasure.pending))
        erasure.unsaved_work_s = 0.0
        # A nearly full disk refuses documents, but the pass may free space.
        with suppress(Unavailable):
            await self._save({PROGRESS: progress})

    # Jobs ---------------------------------------------------------------------------------------

    async def note_job(self, job: Job, result: Report | TidingsError, begun_s: float) -> None:
        """Record how a job of the current pass has ended, and set the pause after it."""
        erasure, now_s = self.current, self._loop.time()
        if erasure is None or job not in erasure.pending:
            return
        copied_bytes = 0
        if isinstance(result, TidingsError):
            erasure.note_failure(job, str(result), now_s)
        else:
            erasure.note_report(job, result, now_s)
            copied_bytes = result.size_bytes if result.blob else 0
            if isinstance(job, jobs.ErasePage) and result.outcome is Outcome.CLEAN:
                self._look_for_late_segment(erasure, job.page)
        erasure.note_work(begun_s, now_s, copied_bytes, self._leisure_s(erasure))
        if erasure.unsaved_work_s >= UNSAVED_WORK_S_MAX and erasure.stage is not Stage.FINISHING:
            await self._save_progress(erasure)

    def note_kept(self, topic: str, kept: Kept) -> None:
        """Record what a partition keeps from the current pass."""
        if self.current is None or kept == Kept():
            return
        topics = self.current.progress.kept
        name = topic if topic in topics or len(topics) < KEPT_TOPICS_MAX else OTHER_TOPICS
        topics[name] = kept.including(topics.get(name, kept))

    def _look_for_late_segment(self, erasure: ErasurePass, page: int) -> None:
        collection = self._journal.state.collection
        document = collection.rewritten.get(page)
        if document and page in collection.live_sections and page not in collection.unswept:
            erasure.pending[jobs.DeleteLateSegment(page, document.name)] = None

    def _leisure_s(self, erasure: ErasurePass) -> float:
        """Return for how much longer a pass may yield to other work."""
        now_ms, last = self._clock.now_ms(), self.last_pass
        is_overdue = last is not None and now_ms - last.started_ms >= self._lag_ms_max
        if self.is_hurried or is_overdue or erasure.progress.request_version:
            return 0.0
        age_s = abs(now_ms - erasure.progress.started_ms) / 1000
        return self._share_s(LEISURE_SHARE) - age_s

    async def begin(self) -> Report:
        """Run `BeginPass`."""
        started_ms = self._clock.now_ms()
        await self._journal.barrier()
        progress = self._stored_progress()
        if progress is None:
            request = self._open_request()
            stage = Stage.COMPACTING if request else Stage.FENCING
            progress = Progress(started_ms, self._version(LAST_PASS), request, stage)
            logger.info("erasing deleted records")
        erasure = ErasurePass(progress, self._loop.time())
        if progress.stage > Stage.FENCING:
            await self._note_dead_offsets(erasure)
        self._enter(erasure, progress.stage)
        self.current, self.is_due = erasure, False
        if progress.request_version:
            # Without stored progress, a node of 0.7.0 would soon take the request over.
            await self._save_progress(erasure)
        return Report(Outcome.DONE)

    async def fence_copies(self, erasure: ErasurePass) -> Report:
        """Run `FenceCopies`, and then decide what the pass covers."""
        await self._copier.wait_for_running_copy()
        await self._journal.barrier()
        reservations = filter(is_copy, _reservations(self._journal.state))
        if others := [numbers for numbers in reservations if not self._copier.is_own(numbers)]:
            await self._submitter.submit([DoomBlobs(others)])
        await self._note_dead_offsets(erasure)
        state = self._journal.state
        page, first_slot, end_slot = state.open_page, state.open_slot, state.next_slot
        has_records = bool(state.open_batches or state.open_blobs)
        is_trimmed = not has_records and await self._is_trimmed_below(first_slot)
        if is_trimmed and not await self._has_appends(first_slot, end_slot):
            erasure.progress.end_page, erasure.progress.end_slot = page, first_slot
        else:
            erasure.progress.end_page, erasure.progress.end_slot = page + 1, end_slot
        return Report(Outcome.DONE)

    async def _note_dead_offsets(self, erasure: ErasurePass) -> None:
        async for chunk in slices(list(self._journal.state.partitions.items())):
            for name, part in chunk:
                erasure.dead_offsets[name] = max(part.log_start_offset, part.compacted_offset)
        erasure.purge_from_s = self._loop.time() + self._delay.lookup_s

    async def trim_slots(self, erasure: ErasurePass) -> Report:
        """Run `TrimSlots`."""
        state, progress = self._journal.state, erasure.progress
        is_durable = state.durable_pages >= progress.end_page
        if is_durable and await self._is_trimmed_below(progress.end_slot):
            return Report(Outcome.DONE)
        if erasure.padded_page is None:
            # A resumed pass may find its page complete, but the checkpoint lost.
            erasure.padded_page = self._journal.state.open_page
        if self._journal.state.open_page != erasure.padded_page:
            return Report(Outcome.WAITING)
        await self._padding.pad_for_checkpoint(erasure.padded_page)
        return Report(Outcome.MORE)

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

    async def finish(self, erasure: ErasurePass) -> Report:
        """Run `FinishPass`. If the result cannot be stored, a later pass takes its place."""
        progress = erasure.progress
        try:
            for store in (self._blobs, self._journal.store):
                if isinstance(store, PackedBlobStore | ScrubbedOrderStore):
                    await store.scrub()
        except TidingsError as error:
            progress.failure = str(error)
        documents: dict[str, object] = {PROGRESS: None} if self._version(PROGRESS) else {}
        if progress.request_version:
            documents[RESULT] = msgspec.structs.replace(progress, awaited=None)
        if not progress.failure:
            documents[LAST_PASS] = LastPass(progress.started_ms, progress.end_page)
        try:
            if documents:
                await self._save(documents)
        except TidingsError as error:
            progress.failure = progress.failure or str(error)
        self.current = None
        self._log_end(erasure)
        self._pause_after(progress)
        return Report(Outcome.WAITING)

    def _pause_after(self, progress: Progress) -> None:
        if not progress.failure:
            self._backoff.reset()
            return
        longest_s = max(self._settings.collect_interval_s, self._share_s(RETRY_SHARE))
        self._retry_s = self._loop.time() + min(self._backoff.delay_s, longest_s)
        self._failed_request = progress.request_version
        self._backoff.double()

    def _log_end(self, erasure: ErasurePass) -> None:
        if erasure.progress.failure:
            logger.warning("could not erase all deleted records yet: %s", erasure.progress.failure)
            return
        duration_s = (self._clock.now_ms() - erasure.progress.started_ms) / 1000
        if 0 < self._share_s(1 / 2) < duration_s:
            logger.warning(
                "erasing deleted records took %.0f s, so they may stay for longer than "
                "erasure.max.lag.ms. Set it to at least twice that time",
                duration_s,
            )
        logger.info(
            "erased all deleted records in %.1f s, and copied %d bytes of others",
            duration_s,
            erasure.copied_bytes,
        )


_STALLS = {
    Stage.TRIMMING: "the journal was not trimmed",
    Stage.PURGING: "some pages still wait for their garbage to be collected",
    Stage.DELETING: "some blobs cannot be deleted",
}


def _reservations(state: State) -> list[BlobRange]:
    return [
        BlobRange(origin, reservation.next_number, reservation.end_number)
        for origin, reservation in state.blob_numbers.reserved.items()
    ]


def _fingerprint(job: Job) -> int:
    """Return a short name for garbage. A collision only makes a pass wait for more."""
    return zlib.crc32(name_of(job).encode())

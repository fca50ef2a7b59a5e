"""The planner: decides which upkeep runs next. It is pure, so it does no I/O and changes nothing.

Each *purpose* has a policy, which turns the state and the `Situation` into jobs, the most urgent
first. `woken_by` says when the executor asks a policy. The purposes run on three *tracks*:

    CLEANUP   RETENTION     moves log start offsets past expired records
              RELEASE       releases sections without a live record, so that pages die
              CHECKPOINTS   deletes replaced checkpoints
              GARBAGE       deletes dead pages, the originals of copies, and orphans
              PADDING       completes an open page whose garbage would wait for more records
    PAGES     RECLAIMING    purges deleted batches from a disk that is full, or mostly garbage
              ERASURE       purges every deleted byte, in passes
              REWRITING     rewrites pages of which half is released
              MERGING       replaces small blobs by large ones
    EXTENTS   COMPACTION    compacts the partitions that their configs make due
              TOMBSTONES    removes expired tombstones from quiet partitions
              GATHERING     moves the records of quiet topics out of sparse pages

The purposes of a track take short turns in this order, so none starves. The tracks run
concurrently, so a slow copy does not delay deletions. Only one copy is written at a time, and
`free_space` has the rule that admits it.
"""

import enum
import math
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import batched, islice, takewhile, zip_longest
from typing import NamedTuple

from tidings.core.entry import BlobRange
from tidings.core.extents import Extent, compacted_part
from tidings.core.pages import SectionRef
from tidings.core.partition import Partition
from tidings.core.rewriting import is_merged
from tidings.core.state import State
from tidings.core.steps import ENTRIES_PER_STEP, Steps
from tidings.engine.settings import MIB, Settings
from tidings.engine.upkeep import jobs
from tidings.engine.upkeep.due import (
    FOREVER_MS,
    CompactionDue,
    compaction_due,
    dirty_share,
    retention_thresholds,
)
from tidings.engine.upkeep.erasure_pass import ErasurePass, Stage
from tidings.engine.upkeep.findings import Findings
from tidings.engine.upkeep.free_space import FreeSpace
from tidings.engine.upkeep.jobs import Job, LiveStart, Outcome, Purpose, Report
from tidings.engine.upkeep.padding import is_worth_padding
from tidings.inputs.topic_configs import TopicConfig, TopicDefaults
from tidings.types import TopicPartition

FIRST_GROUP_PARTITIONS = 64
GROUP_GROWTH = 8
"""Jobs for many partitions begin small, so that a short-lived program records progress, and grow by
this factor, so that a page is read only a few times for all partitions.
"""

EXCESS_BYTES_MIN = MIB
"""Blobs may exceed twice the retained records by this much, besides the allowance of each page."""


class Track(enum.Enum):
    """Purposes that take turns, the most urgent first."""

    CLEANUP = (
        Purpose.RETENTION,
        Purpose.RELEASE,
        Purpose.CHECKPOINTS,
        Purpose.GARBAGE,
        Purpose.PADDING,
    )
    PAGES = (Purpose.RECLAIMING, Purpose.ERASURE, Purpose.REWRITING, Purpose.MERGING)
    EXTENTS = (Purpose.COMPACTION, Purpose.TOMBSTONES, Purpose.GATHERING)


class Event(enum.Enum):
    """A reason to plan."""

    RETENTION_TIMER = enum.auto()
    COLLECTION_TIMER = enum.auto()
    COMPACTION_TIMER = enum.auto()
    GARBAGE_COLLECTED = enum.auto()
    NOTHING_COLLECTED = enum.auto()
    CHECKPOINT_WRITTEN = enum.auto()
    GARBAGE_CHANGED = enum.auto()
    CONFIGS_CHANGED = enum.auto()
    DISK_FILLED = enum.auto()
    PASS_BEGAN = enum.auto()
    PASS_COMPACTS = enum.auto()
    PASS_WAITS = enum.auto()


def woken_by(event: Event, space: FreeSpace) -> tuple[Purpose, ...]:
    """Return the purposes to plan after an event.

    While there is space, changes wait for a timer, so that few entries record many of them.
    """
    collection = (Purpose.RELEASE, Purpose.CHECKPOINTS, Purpose.GARBAGE)
    copies = (Purpose.RECLAIMING, Purpose.REWRITING, Purpose.MERGING)
    configs = (Purpose.RETENTION, Purpose.COMPACTION) if space.is_short else ()
    return {
        Event.RETENTION_TIMER: (Purpose.RETENTION,),
        Event.COLLECTION_TIMER: (*configs, *collection),
        Event.COMPACTION_TIMER: Track.EXTENTS.value,
        Event.GARBAGE_COLLECTED: copies,
        # Padding waits for an idle round, because collection may still free enough space.
        Event.NOTHING_COLLECTED: (Purpose.PADDING, *copies),
        Event.CHECKPOINT_WRITTEN: (Purpose.CHECKPOINTS,),
        Event.GARBAGE_CHANGED: collection if space.is_tight() else (),
        Event.CONFIGS_CHANGED: configs,
        Event.DISK_FILLED: (*configs, *collection),
        Event.PASS_BEGAN: (Purpose.TOMBSTONES,),
        Event.PASS_COMPACTS: (Purpose.COMPACTION,),
        Event.PASS_WAITS: (Purpose.RELEASE, Purpose.GARBAGE),
    }[event]


class Collected(enum.IntEnum):
    """What the last round of garbage collection has done."""

    NOTHING = 0
    SOMETHING = 1
    """It has released or deleted something, so more garbage may follow."""
    A_PART = 2
    """It has also left dead sections for the next round to release."""


class Situation(NamedTuple):
    """The inputs of a plan, besides the state."""

    now_ms: int
    now_s: float
    """The loop time."""
    space: FreeSpace
    findings: Findings
    settings: Settings
    topic_defaults: TopicDefaults
    applies_defaults: bool = True
    """Whether retention may follow the cluster's defaults yet."""
    is_preferred: bool = True
    """Whether this node is the preferred publisher."""
    sole_incarnation: str | None = None
    """This node's incarnation, if no other node uses the stores."""
    is_pass_due: bool = False
    erasure: ErasurePass | None = None
    """The pass that this node is running."""
    collected: Collected = Collected.NOTHING
    previous_jobs: Sequence[Job] = ()
    """The jobs of the previous plan for the same purpose."""


class Plan(NamedTuple):
    """The jobs of one purpose."""

    jobs: Sequence[Job] = ()
    count_max: int | None = None
    """The number of jobs to run before the next plan. It bounds the rate of work that can wait."""
    is_final: bool = False
    """For reclaiming: whether there is nothing more to free, now or in a moment."""
    problem: str = ""
    """For reclaiming: why a nearly full disk stays full."""


def plan(purpose: Purpose, state: State, situation: Situation) -> Steps[Plan]:
    """Return the jobs of a purpose. Entries may be folded between the steps."""
    return _POLICIES[purpose](state, situation)


# Retention and garbage ----------------------------------------------------------------------------


def _retention(state: State, situation: Situation) -> Steps[Plan]:
    """Look at each partition with a limit. Those that exceed `retention.bytes` most come first."""
    excess: dict[TopicPartition, int] = {}
    defaults, now_ms = situation.topic_defaults, situation.now_ms
    for chunk in _chunks(state.partitions):
        yield
        for name in chunk:
            if due := retention_thresholds(
                state, name, defaults, now_ms, applies_defaults=situation.applies_defaults
            ):
                excess[name] = due.excess_bytes
    planned: list[Job] = []
    for group in _groups(sorted(excess, key=excess.__getitem__, reverse=True), situation.settings):
        planned.append(jobs.SearchExpired(group, situation.applies_defaults))
        for names in _chunks(group):
            yield
            planned += [jobs.ExpireRecords(name, situation.applies_defaults) for name in names]
    return Plan(planned)


def _release(state: State, situation: Situation) -> Steps[Plan]:
    """Release the sections of deleted topics, and those below a start or a compacted offset."""
    names: list[TopicPartition] = []
    for chunk in _chunks(state.partitions.items()):
        yield
        names += [
            name
            for name, part in chunk
            if part.collected_offset < part.dead_offset
            and not _is_known_live(state, name, part, situation.findings)
        ]
    live = _groups(names, situation.settings)
    condemned = _groups(list(state.collection.condemned), situation.settings)
    pairs = zip_longest(live, condemned, fillvalue=())
    return Plan([jobs.ReleaseDeadSections(*pair) for pair in pairs])


def _is_known_live(state: State, name: TopicPartition, part: Partition, findings: Findings) -> bool:
    """Whether an earlier job has shown that the oldest section still has live records."""
    known, topic = findings.live_sections.get(name), state.topics.get(name.topic)
    if known is None or topic is None or known.topic_id != topic.topic_id:
        return False
    return known.start_offset == part.collected_offset and part.dead_offset < known.end_offset


def _checkpoints(_state: State, situation: Situation) -> Steps[Plan]:
    """Delete replaced checkpoints after the delete delay, the oldest first."""
    yield
    due = situation.findings.due_garbage
    return Plan([job for job in due if isinstance(job, jobs.DeleteCheckpoint)])


def _garbage(state: State, situation: Situation) -> Steps[Plan]:
    """Delete garbage after the delete delay (V1, V3, V5, V6). Originals of copies come first."""
    settings, due, numbers = situation.settings, situation.findings.due_garbage, state.blob_numbers
    former = [job for job in due if isinstance(job, jobs.DeleteFormerBlobs)]
    pages = [j for j in due if isinstance(j, jobs.DeletePage) and j.page < state.durable_pages]
    # After the second grace period, no put of a doomed number is in flight.
    orphans = [
        doomed.numbers
        for doomed in numbers.doomed
        if _is_abandoned(doomed.numbers.origin, doomed.doomed_ms, situation)
    ]
    numbered = [jobs.DeleteNumberedBlobs(each) for each in (*numbers.unneeded, *orphans)]
    expired = [
        BlobRange(origin, reservation.next_number, reservation.end_number)
        for origin, reservation in numbers.reserved.items()
        if _is_abandoned(origin, reservation.reserved_ms, situation)
    ]
    yield
    dooming = [jobs.ExpireReservations(tuple(expired[: settings.collect_blobs_max]))]
    kinds = former, [job for job in numbered if job in due], pages
    count_max = settings.collect_pages_max * len(kinds)
    return Plan([*(dooming if expired else ()), *_interleaved(kinds)], count_max + bool(expired))


def _is_abandoned(origin: str, since_ms: int, situation: Situation) -> bool:
    """Whether blob numbers have waited for their writer long enough.

    An earlier run of a single node needs no time, and a time far in the future was wrong.
    """
    own = situation.sole_incarnation
    is_old = abs(situation.now_ms - since_ms) > 1000 * situation.settings.collect_orphans_after_s
    return is_old or (own is not None and not origin.startswith(f"{own}."))


def _padding(state: State, situation: Situation) -> Steps[Plan]:
    """Complete the open page if it is mostly garbage, or if the disk is nearly full."""
    yield
    if not is_worth_padding(state, situation.space):
        return Plan()
    if situation.now_s >= situation.findings.padding_due_s:
        return Plan([jobs.PadPage(state.open_page, is_for_shortage=False)])
    is_short = situation.space.is_short
    return Plan([jobs.PadPage(state.open_page, is_for_shortage=True)] if is_short else [])


# Pages --------------------------------------------------------------------------------------------


def _reclaiming(state: State, situation: Situation) -> Steps[Plan]:
    """Purge the pages and extents of a data folder, the best yield first.

    Rewriting misses a deleted topic among larger ones, and sections and extents that are only
    partly dead. Those are purged in two situations:

        the disk is nearly full, or compaction   copies that free a twentieth of their size, until
        waits for space                          twice the reserve is free
        blobs take twice the retained records    copies that free their own size

    Otherwise nothing is copied, because retention would soon delete most of the saved records.
    """
    findings, space = situation.findings, situation.space
    is_urgent = findings.is_recovering
    if not space.is_disk or (situation.collected and not is_urgent):
        return Plan(is_final=True)
    packs = jobs.ShrinkPacks(is_urgent=is_urgent)
    if not (is_urgent or (yield from _is_mostly_garbage(state, situation.settings))):
        return Plan([packs], is_final=True)
    shares, starts = yield from _dead_extents(state, is_urgent=is_urgent)
    starts += findings.purgeable_offsets.items()
    # The starts may move all the time, so a plan that follows a search uses what it found.
    has_just_located = any(isinstance(job, jobs.LocateStarts) for job in situation.previous_jobs)
    if not (has_just_located or all(start in findings.prefixes for start in starts)):
        return Plan([packs, jobs.LocateStarts(tuple(starts))])
    shares |= yield from _dead_pages(state, findings, starts)
    planned: list[Job] = []
    in_vain: list[Report] = []
    for job in sorted(shares, key=shares.__getitem__, reverse=True):
        if isinstance(job, jobs.ReclaimPage):
            attempt = findings.page_attempts.get(job.page)
        else:
            attempt = findings.extent_attempts.get(job.partition)
        if attempt and attempt.still_holds(job.version, space):
            in_vain.append(attempt.report)
        else:
            planned.append(job)
    is_changing = bool(situation.collected) or findings.has_recent_compactions
    is_final = not (planned or is_changing or state.unwritten)
    is_stuck = space.is_short and not (planned or is_changing or is_worth_padding(state, space))
    problem = _why_full(state, in_vain) if is_stuck else ""
    return Plan([packs, *planned], is_final=is_final, problem=problem)


_DeadShares = dict[jobs.ReclaimPage | jobs.ReclaimExtent, float]
"""The estimated dead share of each job's target. It is too low for a page that was purged."""


def _is_mostly_garbage(state: State, settings: Settings) -> Steps[bool]:
    sizes = state.collection.sizes
    excess_bytes = state.open_stored_bytes - settings.rewrite_dead_bytes_min * len(sizes)
    for pages in _chunks(sizes.values()):
        yield
        excess_bytes += sum(size.stored for size in pages)
    for chunk in _chunks(state.partitions.values()):
        yield
        excess_bytes += sum(extent.size_bytes for part in chunk for extent in part.extents)
        excess_bytes -= 2 * sum(part.size_bytes for part in chunk)
    return excess_bytes > EXCESS_BYTES_MIN


def _dead_extents(state: State, *, is_urgent: bool) -> Steps[tuple[_DeadShares, list[LiveStart]]]:
    """Return the extents that contain a log start offset, and the starts that lie in sections."""
    shares: _DeadShares = {}
    starts: list[LiveStart] = []
    for chunk in _chunks(state.partitions.items()):
        yield
        for name, part in chunk:
            if (start := part.log_start_offset) and part.extents:
                extent = part.extents[0]
                job = jobs.ReclaimExtent(
                    name, is_urgent=is_urgent, version=(extent.document, start)
                )
                shares[job] = 1 - (extent.end_bytes - part.start_bytes) / max(extent.size_bytes, 1)
            elif part.collected_offset < start < part.sealed_offset:
                starts.append((name, start))
    return shares, starts


def _dead_pages(state: State, findings: Findings, starts: list[LiveStart]) -> Steps[_DeadShares]:
    """Return the durable pages that may have deleted or compacted bytes."""
    unreleased: Counter[int] = Counter()
    for start in starts:
        if prefix := findings.prefixes.get(start):
            unreleased[prefix.page] += prefix.size_bytes
    shares: _DeadShares = {}
    for chunk in _chunks(state.collection.sizes.items()):
        yield
        for page, size in chunk:
            dead_bytes = max(size.stored - size.live, 0) + unreleased[page]
            document = state.collection.rewritten.get(page)
            if page < state.durable_pages and (dead_bytes or document):
                version = document, size.live, unreleased[page]
                job = jobs.ReclaimPage(page, is_urgent=findings.is_recovering, version=version)
                shares[job] = dead_bytes / max(size.stored, 1)
    return shares


def _why_full(state: State, in_vain: Sequence[Report]) -> str:
    if sizes := [report.size_bytes for report in in_vain if report.outcome is Outcome.NO_ROOM]:
        return (
            "deleted records share their files with others, and a copy of those does not fit. "
            f"Free {2 * -(-min(sizes) // MIB)} MiB of other files on the disk, or delete the "
            "oldest records of all topics"
        )
    if state.unwritten:
        return ""
    if any(report.outcome is Outcome.LOW_YIELD for report in in_vain):
        return (
            "rewriting the files that hold deleted records would free less than a twentieth of "
            "their size. Delete more records or topics, or enlarge the disk"
        )
    return (
        "no deleted records are left on it. Delete records or topics, lower the retention, "
        "remove other files, or enlarge the disk"
    )


def _erasure(state: State, situation: Situation) -> Steps[Plan]:
    """Take the next step of a pass; see `erasure_pass`."""
    yield
    erasure, findings = situation.erasure, situation.findings
    if erasure is None:
        return Plan([jobs.BeginPass()] if situation.is_pass_due else [])
    match erasure.stage:
        case Stage.COMPACTING:
            return Plan()
        case Stage.FENCING:
            # The fence comes last, because it notes which batches the pages no longer need.
            fence = jobs.FenceCopies()
            return Plan([job for job in erasure.pending if job != fence] or [fence])
        case Stage.TRIMMING:
            return Plan([jobs.TrimSlots()])
        case Stage.PURGING:
            if situation.now_s < erasure.purge_from_s or situation.collected is Collected.A_PART:
                return Plan()
            return Plan((yield from _ready_purges(state, erasure)))
        case Stage.DELETING:
            due = findings.due_garbage
            fenced = [job for job in erasure.pending if isinstance(job, jobs.DeleteFencedCopies)]
            return Plan([job for job in fenced if jobs.DeleteNumberedBlobs(job.numbers) in due])
        case Stage.FINISHING:
            return Plan([jobs.FinishPass()])


def _ready_purges(state: State, erasure: ErasurePass) -> Steps[list[Job]]:
    """Return the pending jobs, except for pages that wait for the last copy's deletion (E3)."""
    unswept = dict.fromkeys(state.collection.unswept)
    ready: list[Job] = []
    for chunk in _chunks(erasure.pending):
        yield
        ready += [j for j in chunk if not (isinstance(j, jobs.ErasePage) and j.page in unswept)]
    return ready


def _rewriting(state: State, situation: Situation) -> Steps[Plan]:
    """Rewrite the durable pages that are mostly released."""
    settings, unswept = situation.settings, dict.fromkeys(state.collection.unswept)
    planned: list[Job] = []
    for chunk in _chunks(state.collection.sizes.items()):
        yield
        planned += [
            jobs.ShrinkPage(page)
            for page, size in chunk
            if size.live <= settings.rewrite_live_share * size.stored
            and size.stored - size.live >= settings.rewrite_dead_bytes_min
            and page < state.durable_pages
            and page not in unswept
        ]
    return Plan(planned, settings.rewrite_pages_max)


def _merging(state: State, situation: Situation) -> Steps[Plan]:
    """Look at the pages that may have small blobs of topics with `blob.merge.age.ms`.

    Only the preferred publisher merges. Nothing is lost if it cannot, and a second node would
    upload the same bytes in vain.
    """
    findings, now_ms = situation.findings, situation.now_ms
    if not (situation.is_preferred and findings.merge_ages_ms):
        return Plan()
    unswept = dict.fromkeys(state.collection.unswept)
    planned: list[Job] = []
    # After a restart, reading the old pages again must not hold up the new ones.
    for chunk in _chunks(reversed(state.collection.sizes)):
        yield
        planned += [
            jobs.MergePage(page)
            for page in chunk
            if findings.merge_due_ms.get(page, now_ms) <= now_ms
            and page < state.durable_pages
            and page not in unswept
            and not _is_merged(state, page)
        ]
    return Plan(planned, situation.settings.rewrite_pages_max)


def _is_merged(state: State, page: int) -> bool:
    """Whether the state shows that one merged blob has most of a page."""
    document, size = state.collection.rewritten.get(page), state.collection.sizes.get(page)
    if document is None or size is None or not is_merged(document.name):
        return False
    return size.stored <= document.position + 2 * document.size_bytes


# Extents ------------------------------------------------------------------------------------------


def _compaction(state: State, situation: Situation) -> Steps[Plan]:
    """Compact what a requested pass waits for, and then the dirtiest partitions.

    The share counts all records. Only the index shows which of them are too new to be compacted, so
    a job may find that the others are not due.
    """
    shares: dict[TopicPartition, float] = {}
    for chunk in _chunks(state.partitions.items()):
        yield
        for name, partition in chunk:
            config = _config(state, situation, name)
            if not (config and config.compacts):
                continue
            share = dirty_share(partition, partition.end_bytes)
            if compaction_due(config, share) is not CompactionDue.NO:
                shares[name] = share
    erasure = situation.erasure
    requested = erasure.pending if erasure and erasure.stage is Stage.COMPACTING else ()
    dirtiest = map(jobs.CompactPartition, sorted(shares, key=shares.__getitem__, reverse=True))
    return Plan([*requested, *dirtiest])


def _tombstones(state: State, situation: Situation) -> Steps[Plan]:
    """Read a partition's extents again if they have expired tombstones.

    In a busy topic, the next compaction removes those at no cost, so it gets some time. Extents
    that this node has not read yet are read only for `max.compaction.lag.ms` or an erasure pass.
    """
    planned: list[Job] = []
    for chunk in _chunks(state.partitions.items()):
        yield
        for name, partition in chunk:
            config = _config(state, situation, name) if partition.extents else None
            if config and config.compacts and _may_have_expired(partition, config, situation):
                planned.append(jobs.ExpireTombstones(name))
    return Plan(planned)


def _may_have_expired(partition: Partition, config: TopicConfig, situation: Situation) -> bool:
    is_erasing = situation.erasure is not None
    has_deadline = config.max_compaction_lag_ms < FOREVER_MS and situation.is_preferred
    grace_ms = 0 if is_erasing else min(config.max_compaction_lag_ms, config.delete_retention_ms)
    for extent in compacted_part(partition.extents):
        horizons = situation.findings.horizons.get(extent.document.name)
        expired_ms = horizons.first_ms + grace_ms if horizons else math.inf
        if expired_ms <= situation.now_ms or (horizons is None and (is_erasing or has_deadline)):
            return True
    return False


def _gathering(state: State, situation: Situation) -> Steps[Plan]:
    """Gather the partitions that keep many sparse pages alive.

    A quiet topic with years of retention would pin thousands of pages, each with a blob and an
    item in every checkpoint.
    """
    planned: list[Job] = []
    for chunk in _chunks(state.partitions.items()):
        yield
        planned += [
            jobs.GatherPartition(name)
            for name, partition in chunk
            if sparse_tree(state, partition, situation.settings)
        ]
    return Plan(planned)


def sparse_tree(state: State, partition: Partition, settings: Settings) -> SectionRef | None:
    """Return the newest section tree to gather, or None if too few pages would be freed."""

    def is_sparse(tree: SectionRef) -> bool:
        size = state.collection.sizes.get(tree.page)
        return (
            size is not None
            and tree.page < state.durable_pages
            and min(size.live, size.stored) <= settings.gather_live_bytes_max
        )

    if sum(tree.weight for tree in partition.spine) < settings.gather_pages_min:
        return None
    if partition.collected_offset < partition.dead_offset:
        # The pages that the last gathering has emptied must be released first.
        return None
    trees = list(takewhile(is_sparse, reversed(partition.spine)))
    if sum(tree.weight for tree in trees) < settings.gather_pages_min:
        return None
    is_new = partition.compacted_offset <= trees[-1].last_offset < partition.stable_offset
    return trees[-1] if is_new else None


def joined_extents(extents: tuple[Extent, ...], size_bytes: int) -> tuple[Extent, ...]:
    """Return the trailing extents to gather together with new records of this size.

    An extent is joined only if it is no larger than all later data combined, so records are rarely
    copied and there are few extents.
    """
    count = 0
    for extent in reversed(extents):
        if extent.is_compacted or extent.size_bytes > size_bytes:
            break
        size_bytes += extent.size_bytes
        count += 1
    return extents[len(extents) - count :]


_POLICIES: Mapping[Purpose, Callable[[State, Situation], Steps[Plan]]] = {
    Purpose.RETENTION: _retention,
    Purpose.RELEASE: _release,
    Purpose.CHECKPOINTS: _checkpoints,
    Purpose.GARBAGE: _garbage,
    Purpose.PADDING: _padding,
    Purpose.RECLAIMING: _reclaiming,
    Purpose.ERASURE: _erasure,
    Purpose.REWRITING: _rewriting,
    Purpose.MERGING: _merging,
    Purpose.COMPACTION: _compaction,
    Purpose.TOMBSTONES: _tombstones,
    Purpose.GATHERING: _gathering,
}


def _config(state: State, situation: Situation, name: TopicPartition) -> TopicConfig | None:
    topic = state.topics.get(name.topic)
    return situation.topic_defaults.resolve(topic.configs) if topic else None


def _chunks[T](items: Iterable[T]) -> Iterator[Sequence[T]]:
    """Split the items into the work of single steps. They are copied, since the fold goes on."""
    return batched(list(items), ENTRIES_PER_STEP, strict=False)


def _groups[T](partitions: Iterable[T], settings: Settings) -> Iterator[tuple[T, ...]]:
    """Split partitions into growing groups, each of which shares its reads of the index."""
    left, count = iter(partitions), FIRST_GROUP_PARTITIONS
    while group := tuple(islice(left, min(count, settings.collect_partitions_max))):
        yield group
        count = GROUP_GROWTH * len(group)


def _interleaved(kinds: Sequence[Sequence[Job]]) -> Iterator[Job]:
    """Take one job of each kind in turn, so that a limit leaves no kind out."""
    for position in range(max(map(len, kinds))):
        yield from (kind[position] for kind in kinds if position < len(kind))

"""Cuts the state of a share partition into documents, so that a save writes only what has changed.

The *head* is the document that every save replaces, and whose version fences former leaders. It has
the newest runs. From format level 11 on, older runs move to *parts*, each of which covers a range
of offsets and is known by the first. As in a B-tree, a part that grows is split, and parts that
shrink are joined. So records that wait for a retry add almost nothing to the saves of others.
"""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import NamedTuple

from tidings.core.share_partition import SharePartition
from tidings.core.share_runs import STORED_STATES, Runs
from tidings.core.sharing import Cause, Parts, RecordState, SharePartitionDocument

HEAD_RUNS_MAX = 64
"""A head with more runs keeps half as many."""

PART_RUNS_MAX = 256
"""A part with more runs is split into parts with half as many."""

_AVAILABLE, _ARCHIVING = RecordState.AVAILABLE, RecordState.ARCHIVING
_UNFINISHED = [state for state, stored in STORED_STATES.items() if stored is _AVAILABLE]


class Changes(NamedTuple):
    """The documents that a save writes."""

    head: SharePartitionDocument
    parts: dict[int, SharePartitionDocument | None]
    """By first offset. None removes a part."""


def changes_of(partition: SharePartition, cuts: Sequence[int], *, may_cut: bool) -> Changes:
    """Return what to save for `partition.runs.changed`. `cuts` are those of the stored head."""
    runs, start = partition.runs, partition.runs.start_offset
    if not cuts and (len(runs) <= HEAD_RUNS_MAX or not may_cut):
        stored, failed = _stored_runs(runs, start, runs.end_offset)
        return Changes(SharePartitionDocument(start, stored, failed, partition.intent), {})
    new_cuts = list(cuts[bisect_right(cuts, start, 1) - 1 :]) or [start]
    changed = _changed_cuts(new_cuts, runs.changed) if cuts else [start]
    for cut in reversed(changed):
        _reshape(runs, new_cuts, cut)
    parts: dict[int, SharePartitionDocument | None] = {}
    written = dict.fromkeys(_changed_cuts(new_cuts, runs.changed))
    if new_cuts != cuts:
        old_ends, new_ends = dict(pairwise(cuts)), dict(pairwise(new_cuts))
        parts = dict.fromkeys(cut for cut in old_ends if cut not in new_ends)
        written |= dict.fromkeys(cut for cut, end in new_ends.items() if old_ends.get(cut) != end)
    written.pop(new_cuts[-1], None)
    for cut in written:
        first, end = max(cut, start), new_cuts[bisect_right(new_cuts, cut)]
        parts[cut] = SharePartitionDocument(first, *_stored_runs(runs, first, end))
    return Changes(_head(partition, new_cuts), parts)


def _head(partition: SharePartition, cuts: list[int]) -> SharePartitionDocument:
    runs, parts = partition.runs, None
    stored, failed = _stored_runs(runs, max(cuts[-1], runs.start_offset), runs.end_offset)
    if len(cuts) > 1:
        unfinished = sum([runs.sizes[state] for state in _UNFINISHED])
        unfinished -= sum([size for size, state, _ in stored if state == _AVAILABLE])
        failed_count = runs.sizes[_ARCHIVING] - sum([stored[index][0] for index, _ in failed])
        parts = Parts(cuts, unfinished, failed_count)
    return SharePartitionDocument(runs.start_offset, stored, failed, partition.intent, parts)


def _changed_cuts(cuts: list[int], changed: Iterable[int]) -> list[int]:
    """Return the cuts that begin a document with a change, ascending."""
    indexes: dict[int, None] = {}
    bounds = iter(changed)
    for first, last in zip(bounds, bounds, strict=True):
        low, high = bisect_right(cuts, first, 1) - 1, bisect_right(cuts, last, 1)
        indexes.update(dict.fromkeys(range(low, high)))
    return [cuts[index] for index in sorted(indexes)]


def _reshape(runs: Runs, cuts: list[int], offset: int) -> None:
    """Split the document that has an offset if it is large, or join it to a small neighbor."""
    index = bisect_right(cuts, offset) - 1
    if index == len(cuts) - 1:
        if _run_count(runs, cuts, index, index) <= HEAD_RUNS_MAX:
            if index and _run_count(runs, cuts, index - 1, index) <= HEAD_RUNS_MAX // 2:
                del cuts[index]
            return
        cuts.append(runs[-HEAD_RUNS_MAX // 2].first)
    if (count := _run_count(runs, cuts, index, index)) > PART_RUNS_MAX:
        first, step = runs.index_of(cuts[index]), PART_RUNS_MAX // 2
        places = range(first + step, first + count, step)
        cuts[index + 1 : index + 1] = [runs[place].first for place in places]
        return
    joined_max = PART_RUNS_MAX * 3 // 4
    if index + 2 < len(cuts) and _run_count(runs, cuts, index, index + 1) <= joined_max:
        del cuts[index + 1]
    if index and _run_count(runs, cuts, index - 1, index) <= joined_max:
        del cuts[index]


def _run_count(runs: Runs, cuts: list[int], low: int, high: int) -> int:
    """Return the number of runs in the documents from one index to another."""
    end = cuts[high + 1] if high + 1 < len(cuts) else runs.end_offset
    return runs.index_of(end - 1) - runs.index_of(cuts[low]) + 1


def _stored_runs(
    runs: Runs, first: int, end: int
) -> tuple[list[tuple[int, int, int]], list[tuple[int, Cause]]]:
    """Return the fields `runs` and `failed` of a document for a range of offsets."""
    stored: list[tuple[int, int, int]] = []
    failed: list[tuple[int, Cause]] = []
    previous = None
    for run in runs.overlapping(first, end - 1):
        size, first = (run.last + 1 if run.last < end else end) - first, run.last + 1
        state, cause = STORED_STATES[run.state], run.cause if run.state is _ARCHIVING else None
        if previous == (previous := (state, run.count, cause)):
            size += stored.pop()[0]
        elif cause:
            failed.append((len(stored), cause))
        stored.append((size, state, run.count))
    return stored, failed

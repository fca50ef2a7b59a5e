"""The states of a share partition's records, as runs of consecutive offsets.

Tens of thousands of records may wait for a retry. So the runs are indexed, and neither a change
nor a lookup visits the runs that it does not concern.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterator

import msgspec

from tidings.core.sharing import Cause, RecordState


class Run(msgspec.Struct, frozen=True, gc=False):
    """Consecutive records with the same state."""

    first: int
    last: int
    state: RecordState
    count: int = 0
    """The delivery count. A finished run without one is a *gap*, and is not in flight."""
    cause: Cause | None = None
    """Set only while the run waits for its dead letters."""
    until_ms: int = 0
    """When the lock or the delay ends; 0 without one."""
    owner: str = ""
    since_ms: int = 0
    """When the owner acquired the records."""

    def part(self, first: int, last: int) -> Run:
        """Return a run with the same state, and other offsets."""
        return Run(
            first,
            last,
            self.state,
            self.count,
            self.cause,
            self.until_ms,
            self.owner,
            self.since_ms,
        )

    def is_like(self, other: Run) -> bool:
        """Whether the runs differ only in their offsets."""
        return (
            self.state is other.state
            and self.count == other.count
            and self.until_ms == other.until_ms
            and self.owner == other.owner
            and self.cause is other.cause
            and self.since_ms == other.since_ms
        )


STORED_STATES = dict.fromkeys(RecordState, RecordState.AVAILABLE) | {
    RecordState.ACKNOWLEDGED: RecordState.ACKNOWLEDGED,
    RecordState.ARCHIVED: RecordState.ARCHIVED,
    RecordState.LETTERED: RecordState.ARCHIVED,
}
"""How each state is stored."""

FINISHED = (RecordState.ACKNOWLEDGED, RecordState.ARCHIVED)


class Runs:
    """Contiguous runs from the start offset to the end offset. The first one is never finished."""

    def __init__(self, start_offset: int) -> None:
        self.start_offset = start_offset
        self.end_offset = start_offset
        """The first offset that was never delivered."""
        self.firsts: dict[RecordState, list[int]] = {
            state: [] for state in RecordState if state not in FINISHED
        }
        """The first offsets of the runs in each unfinished state, ascending."""
        self.sizes = dict.fromkeys(RecordState, 0)
        """The number of records in each state, without gaps."""
        self.lock_ends: list[tuple[int, int]] = []
        """When each lock ends, with the first offset of its run, ascending."""
        self.delay_ends: list[tuple[int, int]] = []
        """The same for delays. In one list, each lock would move all later delays."""
        self.held: dict[str, dict[int, Run]] = {}
        """The runs of each owner, by their first offsets."""
        self.changed: list[int] = []
        """The first and the last offset of each change of the stored form, until it is saved."""
        self.change_count = 0
        self._runs: list[Run] = []
        self._starts: list[int] = []

    def __len__(self) -> int:
        return len(self._runs)

    def __getitem__(self, index: int) -> Run:
        return self._runs[index]

    def index_of(self, offset: int) -> int:
        """Return the index of the run that has an offset, or else of the nearest run."""
        return bisect_right(self._starts, offset, 1) - 1

    def at(self, offset: int) -> Run:
        """Return the run that has an offset."""
        return self._runs[bisect_right(self._starts, offset) - 1]

    def overlapping(self, first: int, last: int) -> list[Run]:
        """Return the whole runs that have offsets in a range."""
        if first >= self.end_offset or last < first:
            return []
        starts = self._starts
        return self._runs[bisect_right(starts, first, 1) - 1 : bisect_right(starts, last)]

    def in_state(self, state: RecordState, first: int, last: int) -> Iterator[Run]:
        """Yield the parts of the runs of a state within a range. The caller may change each."""
        firsts = self.firsts[state]
        while first <= last and firsts:
            index = bisect_right(firsts, first, 1) - 1
            run = self.at(firsts[index])
            if run.last < first:
                if index + 1 == len(firsts):
                    return
                run = self.at(firsts[index + 1])
            if run.first > last:
                return
            yield run.part(max(first, run.first), min(last, run.last))
            first = run.last + 1

    def put(self, new: Run) -> None:
        """Change records that are all in one run, or add records at the end offset."""
        runs, first, last = self._runs, new.first, new.last
        before = after = None
        if first == self.end_offset:
            low = high = len(runs)
            self.end_offset = last + 1
            self.note_change(first, last)
        else:
            high = bisect_right(self._starts, first)
            old = runs[low := high - 1]
            assert old.first <= first <= last <= old.last, f"{new} is not a part of {old}"
            self._unindex(old)
            before = old.part(old.first, first - 1) if old.first < first else None
            after = old.part(last + 1, old.last) if last < old.last else None
            if (
                STORED_STATES[old.state] is not STORED_STATES[new.state]
                or old.count != new.count
                or old.cause is not new.cause
            ):
                self.note_change(first, last)
        if before is None and low and runs[low - 1].is_like(new):
            self._unindex(neighbor := runs[low := low - 1])
            new = new.part(neighbor.first, new.last)
        if after is None and high < len(runs) and runs[high].is_like(new):
            self._unindex(neighbor := runs[high])
            new, high = new.part(new.first, neighbor.last), high + 1
        pieces = [piece for piece in (before, new, after) if piece is not None]
        if not low and before is None and new.state in FINISHED:
            del pieces[0]
            while not pieces and high < len(runs) and runs[high].state in FINISHED:
                self._unindex(new := runs[high])
                high += 1
            self.start_offset = new.last + 1
            self.note_change(new.last, new.last)
        for piece in pieces:
            self._index(piece)
        runs[low:high] = pieces
        self._starts[low:high] = [piece.first for piece in pieces]

    def note_change(self, first: int, last: int) -> None:
        """Record that a range must be saved."""
        self.change_count += 1
        if self.changed and self.changed[-2] <= first <= self.changed[-1] + 1:
            self.changed[-1] = max(last, self.changed[-1])
        else:
            self.changed += first, last

    def _index(self, run: Run) -> None:
        state, first = run.state, run.first
        if (firsts := self.firsts.get(state)) is not None:
            insort(firsts, first)
        elif not run.count:
            return
        self.sizes[state] += run.last - first + 1
        if run.until_ms:
            insort(self.lock_ends if run.owner else self.delay_ends, (run.until_ms, first))
        if run.owner:
            self.held.setdefault(run.owner, {})[first] = run

    def _unindex(self, run: Run) -> None:
        state, first = run.state, run.first
        if (firsts := self.firsts.get(state)) is not None:
            del firsts[bisect_left(firsts, first)]
        elif not run.count:
            return
        self.sizes[state] -= run.last - first + 1
        if run.until_ms:
            ends = self.lock_ends if run.owner else self.delay_ends
            del ends[bisect_left(ends, (run.until_ms, first))]
        if run.owner:
            held = self.held[run.owner]
            del held[first]
            if not held:
                del self.held[run.owner]

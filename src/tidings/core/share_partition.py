"""A share partition (KIP-932): queue semantics on top of a log, without I/O or a clock.

A member *acquires* records: they are locked for it until it acknowledges them or the lock expires.
Released records, and those whose lock expired, are delivered again, up to the delivery limit.
The state covers the records between two offsets: earlier records are done, and later ones have
never been delivered.

    AVAILABLE ──► ACQUIRED ──► ACKNOWLEDGED
        ▲            │   └───► ARCHIVING ──► LETTERED ──► ARCHIVED    rejected, or exhausted
        └─ DELAYED ◄─┘ released, lock ended

A record is DELAYED only if its group has a redelivery backoff, ARCHIVING only while it waits for
its dead letter, and LETTERED while that letter is being stored.

    M10  a record is locked for one member at a time;
    M11  a record that is done is not delivered again;
    M12  a record is delivered at most as often as the group allows.

Locks and delays are not stored. A broker that resumes from the stored state releases the locked
records, and begins each delay again.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import chain, groupby, islice

from tidings.core.share_runs import FINISHED, Run, Runs
from tidings.core.sharing import (
    BACKOFF_MS_MAX,
    Acknowledgement,
    AcknowledgeType,
    Acquired,
    Cause,
    Failure,
    Incident,
    LetterIntent,
    RecordState,
    SharePartitionDocument,
    SharingRules,
    Tally,
)
from tidings.core.steps import Steps

RUNS_PER_STEP = 100
"""How many runs one call expires, drops or retries, and one step restores."""

DEPARTURE_DELAY_MS_MAX = 2000
"""The longest delay for the records of a member that has gone, because they have not failed.

Without any delay, members that stop together would pass a record on, and use up its attempts.
"""

# Looking up an enum's member takes twice as long as looking up a global.
_AVAILABLE, _ACQUIRED = RecordState.AVAILABLE, RecordState.ACQUIRED
_ACKNOWLEDGED, _ARCHIVED = RecordState.ACKNOWLEDGED, RecordState.ARCHIVED
_ARCHIVING, _LETTERED, _DELAYED = RecordState.ARCHIVING, RecordState.LETTERED, RecordState.DELAYED


class SharePartition:
    """A share group's delivery state for one partition."""

    def __init__(self, start_offset: int) -> None:
        self.runs = Runs(start_offset)
        self.intent: LetterIntent | None = None
        self.waiting_max = 0
        """How many records may wait for a retry without being in flight, if others may pass."""
        self.incidents: list[tuple[Incident, range]] = []
        """What has gone wrong since the caller last emptied this list."""

    def restore(
        self, documents: Iterable[SharePartitionDocument], now_ms: int, rules: SharingRules
    ) -> Steps[None]:
        """Add the stored records, which begin at the start offset. Call `expire` afterwards."""
        runs, step_count = self.runs, 0
        for document in documents:
            self.intent, failed = document.intent, dict(document.failed)
            for index, (size, stored_state, count) in enumerate(document.runs):
                first, state, until_ms = runs.end_offset, RecordState(stored_state), 0
                if index in failed:
                    state = _ARCHIVING
                elif state is _AVAILABLE and count >= rules.deliveries_max:
                    # It was locked for its last delivery. A deadline of 0 would mean none.
                    state, until_ms = _DELAYED, now_ms or -1
                elif state is _AVAILABLE and count and rules.backoff_ms:
                    state, until_ms = _DELAYED, now_ms + _backoff_ms(count, rules)
                runs.put(Run(first, first + size - 1, state, count, failed.get(index), until_ms))
                if not (step_count := step_count + 1) % RUNS_PER_STEP:
                    yield

    @property
    def start_offset(self) -> int:
        """The first offset that is not finished."""
        return self.runs.start_offset

    def first_available(self, rules: SharingRules) -> int | None:
        """Return the first offset that may be acquired; None at the in-flight limit."""
        if available := self.runs.firsts[_AVAILABLE]:
            return available[0] if self._lock_room(rules) > 0 else None
        return self.runs.end_offset if self._room(rules) > 0 else None

    def last_needed(self, count: int, rules: SharingRules) -> int:
        """Return the offset up to which a fetch must read to find `count` available records.

        Where any number of records can lie between two available ones, the first ends the fetch.
        """
        runs, last = self.runs, None
        if not runs.firsts[_AVAILABLE]:
            return runs.end_offset + count - 1
        distance_max = count if rules.lets_records_pass else runs.end_offset
        unread = Run(runs.end_offset, runs.end_offset + count, _AVAILABLE)
        for run in chain(map(runs.at, runs.firsts[_AVAILABLE]), [unread]):
            if last is not None and run.first - last > distance_max:
                break
            last = min(run.last, run.first + count - 1)
            if not (count := count - (last - run.first + 1)):
                break
        assert last is not None, "there are always unread offsets"
        return last

    def _lock_room(self, rules: SharingRules) -> int:
        """Return how many more records may be locked."""
        sizes = self.runs.sizes
        return rules.records_max - sizes[_ACQUIRED] - sizes[_ARCHIVING] - sizes[_LETTERED]

    def _room(self, rules: SharingRules) -> int:
        """Return how many more records may be in flight."""
        sizes = self.runs.sizes
        others = sizes[_AVAILABLE] + sizes[_DELAYED]
        if rules.lets_records_pass:
            return self._lock_room(rules) - max(0, others - self.waiting_max)
        return self._lock_room(rules) - others - sizes[_ACKNOWLEDGED] - sizes[_ARCHIVED]

    def _report(self, incident: Incident, run: Run) -> None:
        first, incidents = run.first, self.incidents
        if incidents and incidents[-1][0] is incident and incidents[-1][1].stop == first:
            first = incidents.pop()[1].start
        incidents.append((incident, range(first, run.last + 1)))
        # An incident is reported after a save, so that a restart does not report it again.
        self.runs.note_change(run.first, run.last)

    # Acquiring ----------------------------------------------------------------------------------

    def acquire(
        self,
        member: str,
        batches: Iterable[tuple[int, int]],
        count_max: int,
        now_ms: int,
        rules: SharingRules,
        *,
        looked_from: int,
        looked_to: int = -1,
        is_strict: bool = False,
    ) -> list[Acquired]:
        """Lock records for a member. `batches` gives the first and last offset of each batch.

        `batches` must include every record from `looked_from` to `looked_to`, and no offset without
        one; the other offsets are archived. `looked_from` is the result of `first_available` before
        the batches were read. Earlier records that have become available since then remain so.

        Batches are delivered whole unless `is_strict`, so the last one may exceed `count_max`.
        After repeated deliveries, records are delivered in smaller ranges and finally one at a
        time, so that a poison record does not affect the others.
        """
        runs, until_ms = self.runs, now_ms + rules.lock_ms
        found: list[Acquired] = []
        expected = looked_from
        room, lock_room, left = self._room(rules), self._lock_room(rules), count_max
        for first, last in batches:
            if first > expected:
                self._skip(expected, first - 1)
            start, expected = max(first, expected), max(last + 1, expected)
            if start < runs.end_offset:
                for run in runs.in_state(_AVAILABLE, start, last):
                    tried = _size_to_try(run, last - first + 1, rules)
                    size = min(
                        run.last - run.first + 1, lock_room, left if is_strict else lock_room
                    )
                    size = min(size, tried or size)
                    is_last_try = _is_isolated(run, rules)
                    if size <= 0 or (is_last_try and found):
                        return found
                    found.append(taken := Acquired(run.first, run.first + size - 1, run.count + 1))
                    runs.put(Run(*taken[:2], _ACQUIRED, taken[2], None, until_ms, member, now_ms))
                    left, lock_room = left - size, lock_room - size
                    if taken.last < (last if tried else run.last) or is_last_try:
                        return found
                    # Beside many waiting records, each run takes longer to change.
                    if len(found) >= RUNS_PER_STEP and len(runs) > rules.records_max:
                        return found
            if (start := runs.end_offset) <= last:
                size = min(last + 1 - start, room, lock_room, left if is_strict else room)
                if size > 0:
                    end = start + size - 1
                    found.append(Acquired(start, end, 1))
                    runs.put(Run(start, end, _ACQUIRED, 1, None, until_ms, member, now_ms))
                    left, room, lock_room = left - size, room - size, lock_room - size
            if runs.end_offset <= last or left <= 0:
                return found
        if looked_to >= expected:
            self._skip(expected, looked_to)
        return found

    def _skip(self, first: int, last: int) -> None:
        """Archive offsets that have no records."""
        runs = self.runs
        for run in runs.in_state(_AVAILABLE, first, last):
            runs.put(Run(run.first, run.last, _ARCHIVED))
        if runs.end_offset <= last:
            runs.put(Run(runs.end_offset, last, _ARCHIVED))

    def revoke(self, member: str, acquired: Iterable[Acquired]) -> None:
        """Undo an `acquire` whose records the member did not get. It does not count (M12)."""
        for first, last, count in acquired:
            for run in self.runs.in_state(_ACQUIRED, first, last):
                if run.owner == member and run.count == count:
                    self.runs.put(Run(run.first, run.last, _AVAILABLE, count - 1))

    # Acknowledging ------------------------------------------------------------------------------

    def acknowledge(
        self,
        member: str,
        acknowledgements: Sequence[Acknowledgement],
        now_ms: int,
        rules: SharingRules,
    ) -> bool:
        """Apply a member's acknowledgement. Records below the start offset are done already.

        Return False, and change nothing, if a record is not locked for the member.
        """
        runs = self.runs
        for first, last, _ in acknowledgements:
            if last >= runs.end_offset:
                return False
            for run in runs.overlapping(first, last):
                if not (run.owner == member and run.until_ms > now_ms):
                    return False
        for acknowledgement in acknowledgements:
            for first, last, verdict in _pieces(acknowledgement):
                for run in runs.overlapping(first, last):
                    part = run.part(max(first, run.first), min(last, run.last))
                    self._take(part, verdict, now_ms, rules)
        return True

    def _take(self, run: Run, verdict: AcknowledgeType, now_ms: int, rules: SharingRules) -> None:
        match verdict:
            case AcknowledgeType.ACCEPT:
                self._finish(run, _ACKNOWLEDGED, rules)
            case AcknowledgeType.GAP:
                self._finish(run, _ARCHIVED, rules)
            case AcknowledgeType.REJECT:
                self._report(Incident.REJECTED, run)
                self._fail(run, Cause.REJECTED, rules)
            case AcknowledgeType.RELEASE:
                self._retry(run, now_ms + _backoff_ms(run.count, rules), now_ms, rules)
            case AcknowledgeType.RENEW:
                lock = now_ms + rules.lock_ms, run.owner, run.since_ms
                self.runs.put(Run(run.first, run.last, _ACQUIRED, run.count, None, *lock))

    def _finish(self, run: Run, state: RecordState, rules: SharingRules) -> None:
        if rules.lets_records_pass:
            # As a gap, any number of finished records take one run.
            self.runs.put(Run(run.first, run.last, _ARCHIVED))
        else:
            self.runs.put(Run(run.first, run.last, state, run.count))

    def _fail(self, run: Run, cause: Cause, rules: SharingRules) -> None:
        if rules.has_dead_letters:
            self.runs.put(Run(run.first, run.last, _ARCHIVING, run.count, cause))
        else:
            self._finish(run, _ARCHIVED, rules)

    def _retry(self, run: Run, due_ms: int, now_ms: int, rules: SharingRules) -> None:
        """Deliver records again from `due_ms` on. The last delivery is not repeated (M12)."""
        if run.count >= rules.deliveries_max:
            self._report(Incident.EXHAUSTED, run)
            self._fail(run, Cause.EXHAUSTED, rules)
        elif due_ms > now_ms:
            self.runs.put(Run(run.first, run.last, _DELAYED, run.count, None, due_ms))
        else:
            self.runs.put(Run(run.first, run.last, _AVAILABLE, run.count))

    # Locks and delays ---------------------------------------------------------------------------

    def release(self, member: str, now_ms: int, rules: SharingRules, *, is_lost: bool) -> bool:
        """Release all locks of a member that has gone; return whether it had any."""
        held = sorted(self.runs.held.get(member, {}).items())
        for _, run in held:
            if is_lost:
                self._report(Incident.ABANDONED, run)
            delay_ms = min(_backoff_ms(run.count, rules), DEPARTURE_DELAY_MS_MAX)
            self._retry(run, now_ms + delay_ms, now_ms, rules)
        return bool(held)

    def expire(self, now_ms: int, rules: SharingRules) -> bool:
        """End some of the locks and delays that are over; return whether there were any."""
        count = 0
        for ends in self.runs.lock_ends, self.runs.delay_ends:
            while ends and ends[0][0] <= now_ms and count < RUNS_PER_STEP:
                due_ms, first = ends[0]
                run = self.runs.at(first)
                if run.owner:
                    self._report(Incident.EXPIRED, run)
                    due_ms += _backoff_ms(run.count, rules)
                self._retry(run, due_ms, now_ms, rules)
                count += 1
        return count > 0

    @property
    def next_expiry_ms(self) -> int | None:
        """When the next lock or delay ends; None if there is none."""
        firsts = self.runs.lock_ends[:1] + self.runs.delay_ends[:1]
        return min(firsts)[0] if firsts else None

    def locks_of(self, member: str) -> Collection[Run]:
        """Return the runs that are locked for a member."""
        return self.runs.held.get(member, {}).values()

    def locks(self) -> list[Run]:
        """Return all runs that are locked."""
        return [run for held in self.runs.held.values() for run in held.values()]

    @property
    def tally(self) -> Tally:
        """The numbers of the unfinished records that no member can acquire now."""
        sizes = self.runs.sizes
        return Tally(sizes[_ACQUIRED], sizes[_DELAYED], sizes[_ARCHIVING] + sizes[_LETTERED])

    def lag(self, end_offset: int) -> int:
        """Return the number of unfinished offsets."""
        sizes = (size for state, size in self.runs.sizes.items() if state not in FINISHED)
        return sum(sizes) + max(0, end_offset - self.runs.end_offset)

    def drop_below(self, offset: int) -> bool:
        """Give up some of the records that were deleted from the log; return whether any were.

        A locked record may still be acknowledged, and a failed one still gets its letter.
        """
        runs = self.runs
        waiting = (runs.in_state(state, 0, offset - 1) for state in (_AVAILABLE, _DELAYED))
        dropped = list(islice(chain.from_iterable(waiting), RUNS_PER_STEP))
        if runs.end_offset < offset:
            dropped.append(Run(runs.end_offset, offset - 1, _AVAILABLE))
        for run in dropped:
            self._report(Incident.DELETED, run)
            runs.put(Run(run.first, run.last, _ARCHIVED))
        return bool(dropped)

    # Dead letters -------------------------------------------------------------------------------

    @property
    def has_failures(self) -> bool:
        """Whether a record waits for its dead letter."""
        return bool(self.runs.firsts[_ARCHIVING])

    def failures(self) -> Iterator[Failure]:
        """Yield the records that wait for their dead letters, in order."""
        for run in self.runs.in_state(_ARCHIVING, 0, self.runs.end_offset):
            assert run.cause is not None, "a failed record has a cause"
            for offset in range(run.first, run.last + 1):
                yield Failure(offset, run.count, run.cause)

    def begin_letters(self, offsets: Sequence[int]) -> None:
        """Store failed records as finished, because the same write has their letters."""
        for run in self._runs_of(offsets, _ARCHIVING):
            self.runs.put(Run(run.first, run.last, _LETTERED, run.count, run.cause))

    def end_letters(self, rules: SharingRules, *, are_stored: bool) -> None:
        """Finish the records of `begin_letters`, or let them wait again."""
        for run in self.runs.in_state(_LETTERED, 0, self.runs.end_offset):
            if are_stored:
                self._finish(run, _ARCHIVED, rules)
            else:
                self.runs.put(Run(run.first, run.last, _ARCHIVING, run.count, run.cause))

    def archive(self, offsets: Sequence[int], rules: SharingRules) -> None:
        """Finish failed records, and end the intent. `offsets` must include all with a letter."""
        for run in self._runs_of(offsets, _ARCHIVING):
            self._finish(run, _ARCHIVED, rules)
        self.set_intent(None)

    def set_intent(self, intent: LetterIntent | None) -> None:
        """Store where the next letters go."""
        if intent != self.intent:
            self.intent = intent
            self.runs.note_change(self.runs.end_offset, self.runs.end_offset)

    def _runs_of(self, offsets: Sequence[int], state: RecordState) -> Iterator[Run]:
        """Yield the parts of the runs of a state that have these ascending offsets."""
        for _, consecutive in groupby(enumerate(offsets), lambda pair: pair[1] - pair[0]):
            pairs = list(consecutive)
            yield from self.runs.in_state(state, pairs[0][1], pairs[-1][1])


def _backoff_ms(delivery_count: int, rules: SharingRules) -> int:
    """Return the delay after a delivery."""
    return min(rules.backoff_ms << (delivery_count - 1), BACKOFF_MS_MAX)


def _is_isolated(run: Run, rules: SharingRules) -> bool:
    """Whether to deliver records one at a time.

    This applies to the last delivery attempt, unless that attempt is the only retry.
    """
    return run.count == rules.deliveries_max - 1 and rules.deliveries_max > 2


def _size_to_try(run: Run, batch_size: int, rules: SharingRules) -> int | None:
    """Return how many records of a batch a late attempt delivers, as in Kafka; else None."""
    halvings = run.count + 1 - max(2, (rules.deliveries_max + 1) // 2)
    if _is_isolated(run, rules):
        return 1
    return max(1, batch_size >> halvings) if halvings > 0 else None


def _pieces(acknowledgement: Acknowledgement) -> Iterable[tuple[int, int, AcknowledgeType]]:
    """Split an acknowledgement into offset ranges that each have a single verdict."""
    if len(acknowledgement.verdicts) == 1:
        return [(acknowledgement.first, acknowledgement.last, acknowledgement.verdicts[0])]
    pieces: list[tuple[int, int, AcknowledgeType]] = []
    for offset, verdict in enumerate(acknowledgement.verdicts, start=acknowledgement.first):
        if pieces and pieces[-1][2] is verdict:
            pieces[-1] = (pieces[-1][0], offset, verdict)
        else:
            pieces.append((offset, offset, verdict))
    return pieces

"""A share partition (KIP-932): queue semantics on top of a log, without I/O or a clock.

A member *acquires* records: they are locked for it until it acknowledges them or the lock expires.
Released records, and those whose lock expired, are delivered again, up to the delivery limit.
The state covers the records between two offsets: earlier records are done, and later ones have
never been delivered.

    AVAILABLE ──► ACQUIRED ──► ACKNOWLEDGED
        ▲            │   └───► ARCHIVING ──► ARCHIVED    rejected, or delivered too often
        └─ DELAYED ◄─┘ released, lock ended

A record is DELAYED only if its group has a redelivery backoff, and ARCHIVING only while it waits
for its dead letter.

    M10  a record is locked for one member at a time;
    M11  a record that is done is not delivered again;
    M12  a record is delivered at most as often as the group allows.

Locks and delays are not stored. A broker that resumes from the stored state releases the locked
records, and begins each delay again.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple

import msgspec

from tidings.errors import Corrupt

BACKOFF_MS_MAX = 3_600_000
"""The longest delay before a redelivery."""


class RecordState(IntEnum):
    """The state of a record, with Kafka's numeric codes."""

    AVAILABLE = 0
    ACQUIRED = 1
    ACKNOWLEDGED = 2
    ARCHIVING = 3
    ARCHIVED = 4
    DELAYED = -1
    """Kafka does not have this state."""


class Cause(IntEnum):
    """Why a group gives up on a record."""

    REJECTED = 1
    EXHAUSTED = 2
    """The record has reached the delivery limit."""


class AcknowledgeType(IntEnum):
    """The acknowledgement type, with Kafka's numeric codes."""

    GAP = 0
    """The offset has no record."""
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4
    """The member needs more time."""


_DONE = (RecordState.ACKNOWLEDGED, RecordState.ARCHIVED)


class SharingRules(NamedTuple):
    """The limits of a group."""

    lock_ms: int
    """The duration of an acquisition lock."""
    deliveries_max: int
    """The maximum number of deliveries of a record."""
    records_max: int
    """The maximum number of in-flight records, from the start offset to the last one delivered.

    Offsets without a record do not count. With a backoff, finished records do not count either.
    """
    backoff_ms: int = 0
    """The delay before the first redelivery. It doubles with each further one."""
    has_dead_letters: bool = False
    """Whether a failed record waits for `SharePartition.archive`."""


class Failure(NamedTuple):
    """A record that waits for its dead letter."""

    offset: int
    delivery_count: int
    cause: Cause


class LetterIntent(NamedTuple):
    """Where the dead letters of failed records are, if they have been written."""

    topic_id: bytes
    partition: int
    from_offset: int


class Acquired(NamedTuple):
    """Consecutive records that are locked for a member."""

    first: int
    last: int
    delivery_count: int
    """The number of deliveries, including this one."""


class Lock(NamedTuple):
    """Consecutive records that a member holds."""

    offsets: range
    member: str
    delivery_count: int
    since_ms: int


class Tally(NamedTuple):
    """The numbers of unfinished records that no member can acquire now."""

    acquired: int = 0
    delayed: int = 0
    failed: int = 0


class Acknowledgement(NamedTuple):
    """A member's acknowledgement of consecutive offsets."""

    first: int
    last: int
    verdicts: Sequence[AcknowledgeType]
    """A single verdict for the whole range, or one for each offset."""


class SharePartitionDocument(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """The stored state of a share partition. Records after the last run were never delivered.

    The `runs` begin at `start_offset`.
    """

    start_offset: int
    runs: list[tuple[int, int, int]] = []
    """The record count, state and delivery count of each run of consecutive records.

    Every unfinished run is AVAILABLE, so a broker that ignores the next fields drops no record.
    """
    failed: list[tuple[int, Cause]] = []
    """The indexes of the runs that wait for their dead letters."""
    intent: LetterIntent | None = None

    def lag(self, log_start_offset: int, end_offset: int) -> int:
        """Return the number of unfinished offsets that are still in the log."""
        first = max(self.start_offset, log_start_offset)
        done, offset = 0, self.start_offset
        for size, state, _count in self.runs:
            offset += size
            if state != RecordState.AVAILABLE:
                done += max(0, min(size, offset - first))
        return max(0, end_offset - first - done)

    def tally(self, rules: SharingRules) -> Tally:
        """Return the tally that a leader would have after it has loaded this document."""
        failed = sum(self.runs[index][0] for index, _ in self.failed)
        delivered = sum(
            size for size, state, count in self.runs if count and state == RecordState.AVAILABLE
        )
        return Tally(0, delivered - failed if rules.backoff_ms else 0, failed)


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(SharePartitionDocument)


def encode_share_partition(document: SharePartitionDocument) -> bytes:
    """Serialize a share partition's state."""
    return _encoder.encode(document)


def decode_share_partition(data: bytes) -> SharePartitionDocument:
    """Decode a stored share partition. Raises `Corrupt` on invalid input."""
    try:
        return _decoder.decode(data)
    except msgspec.MsgspecError as error:
        raise Corrupt(f"the stored state of a share partition is damaged: {error}") from error


class _Run(msgspec.Struct):
    """Consecutive records with the same state."""

    first: int
    last: int
    state: RecordState
    count: int
    """The delivery count."""
    owner: str = ""
    until_ms: int = 0
    """When the lock or the delay ends; 0 without one."""
    cause: Cause | None = None
    """Set only while the run is ARCHIVING."""
    since_ms: int = 0

    @property
    def size(self) -> int:
        return self.last - self.first + 1

    @property
    def is_gap(self) -> bool:
        """Whether these offsets are finished, and do not count as in flight."""
        return not self.count and self.state is RecordState.ARCHIVED

    def is_like(self, other: _Run) -> bool:
        return (self.state, self.count, self.owner, self.until_ms, self.cause) == (
            other.state,
            other.count,
            other.owner,
            other.until_ms,
            other.cause,
        )


class SharePartition:
    """A share group's delivery state for one partition."""

    def __init__(self, document: SharePartitionDocument, now_ms: int, rules: SharingRules) -> None:
        """Restore the state from a stored document."""
        self.start_offset = document.start_offset
        self.intent = document.intent
        """The writer of dead letters sets this before it writes, and `archive` clears it."""
        # Contiguous runs from the start offset. The first one is never finished.
        self._runs: list[_Run] = []
        self._exhausted: list[range] = []
        first, failed = document.start_offset, dict(document.failed)
        for index, (size, state, count) in enumerate(document.runs):
            run = _Run(first, first + size - 1, RecordState(state), count)
            self._runs.append(run)
            if index in failed:
                run.state, run.cause = RecordState.ARCHIVING, failed[index]
            elif run.state is RecordState.AVAILABLE:
                # The record may have been locked for its last delivery.
                self._release(run, now_ms, rules)
            first += size
        self._tidy()

    @property
    def document(self) -> SharePartitionDocument:
        """The partition's current state in its stored form."""
        runs: list[tuple[int, int, int]] = []
        failed: list[tuple[int, Cause]] = []
        for run in self._runs:
            if run.cause:
                failed.append((len(runs), run.cause))
            state = run.state if run.state in _DONE else RecordState.AVAILABLE
            runs.append((run.size, int(state), run.count))
        return SharePartitionDocument(self.start_offset, runs, failed, self.intent)

    @property
    def end_offset(self) -> int:
        """The first offset that was never delivered."""
        return self._runs[-1].last + 1 if self._runs else self.start_offset

    def first_available(self, rules: SharingRules) -> int | None:
        """Return the first offset that may be acquired; None at the in-flight limit."""
        for run in self._runs:
            if run.state is RecordState.AVAILABLE:
                return run.first
        return self.end_offset if self._room(rules) > 0 else None

    def last_needed(self, count: int) -> int:
        """Return the offset up to which a fetch must read to find `count` available records."""
        for run in self._runs:
            if run.state is RecordState.AVAILABLE:
                if run.size >= count:
                    return run.first + count - 1
                count -= run.size
        return self.end_offset + count - 1

    def _room(self, rules: SharingRules) -> int:
        """Return how many more records may be in flight."""
        return rules.records_max - sum(run.size for run in self._runs if not run.is_gap)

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

        `batches` must include every batch from `looked_from` to `looked_to`; offsets in the gaps
        are archived. `looked_from` is the result of `first_available` before the batches were read.
        Earlier records that have become available since then remain available.

        Batches are delivered whole unless `is_strict`, so the last one may exceed `count_max`.
        After repeated deliveries, records are delivered in smaller ranges and finally one at a
        time, so that a poison record does not affect the others.
        """
        if self.first_available(rules) is None:
            return []
        found: list[Acquired] = []
        expected, is_over = looked_from, False
        room, left = self._room(rules), count_max
        for first, last in batches:
            # Offsets between batches no longer have records.
            self._extend(first - 1, RecordState.ARCHIVED)
            self._archive_available(expected, first - 1)
            new_count = max(min(last + 1 - self.end_offset, room), 0)
            self._extend(self.end_offset + new_count - 1, RecordState.AVAILABLE)
            room -= new_count
            expected = last + 1
            for run in self._between(first, last):
                if run.state is RecordState.AVAILABLE and not is_over:
                    is_over = not self._choose(run, left if is_strict else run.size, found, rules)
                    if found and found[-1].first == run.first:
                        left -= run.size
            is_over |= self.end_offset <= last or left <= 0
            if is_over:
                break
        if not is_over:
            self._extend(looked_to, RecordState.ARCHIVED)
            self._archive_available(expected, looked_to)
        for run in self._runs:
            if run.state is RecordState.ACQUIRED and not run.owner:
                run.owner, run.until_ms, run.since_ms = member, now_ms + rules.lock_ms, now_ms
        self._tidy()
        return found

    def _choose(
        self, run: _Run, size_max: int, acquired: list[Acquired], rules: SharingRules
    ) -> bool:
        """Deliver all or the first part of a run; return whether more records may be delivered."""
        is_last_try = _is_isolated(run, rules)
        if size_max <= 0 or (is_last_try and acquired):
            return False
        last = run.last
        self._cut(run.first + min(_size_to_try(run, rules), size_max))
        run.state, run.count = RecordState.ACQUIRED, run.count + 1
        acquired.append(Acquired(run.first, run.last, run.count))
        return run.last == last and not is_last_try

    def _extend(self, last: int, state: RecordState) -> None:
        """Add new records, up to an offset."""
        first = self.end_offset
        if first <= last:
            self._runs.append(_Run(first, last, state, 0))

    def _archive_available(self, first: int, last: int) -> None:
        for run in self._between(first, last):
            if run.state is RecordState.AVAILABLE:
                run.state = RecordState.ARCHIVED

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
        for acknowledgement in acknowledgements:
            first = max(acknowledgement.first, self.start_offset)
            runs = self._between(first, acknowledgement.last)
            is_whole = not runs or (
                runs[0].first <= first and acknowledgement.last <= runs[-1].last
            )
            if (acknowledgement.last >= first and not runs) or not is_whole:
                return False
            if not all(_is_locked(run, member, now_ms) for run in runs):
                return False
        for acknowledgement in acknowledgements:
            for first, last, verdict in _pieces(acknowledgement):
                for run in self._between(max(first, self.start_offset), last):
                    self._take(run, verdict, now_ms, rules)
        self._tidy()
        return True

    def _take(self, run: _Run, verdict: AcknowledgeType, now_ms: int, rules: SharingRules) -> None:
        match verdict:
            case AcknowledgeType.ACCEPT:
                _finish(run, RecordState.ACKNOWLEDGED, rules)
            case AcknowledgeType.GAP:
                _finish(run, RecordState.ARCHIVED, rules)
            case AcknowledgeType.REJECT:
                _fail(run, Cause.REJECTED, rules)
            case AcknowledgeType.RELEASE:
                self._release(run, now_ms, rules)
            case AcknowledgeType.RENEW:
                run.until_ms = now_ms + rules.lock_ms

    def _release(self, run: _Run, now_ms: int, rules: SharingRules) -> None:
        """End a delivery without a result. The last delivery is not repeated (M12)."""
        if run.count >= rules.deliveries_max:
            self._exhausted.append(range(run.first, run.last + 1))
            _fail(run, Cause.EXHAUSTED, rules)
            return
        due_ms = min(now_ms, run.until_ms or now_ms) + _backoff_ms(run.count, rules)
        if due_ms > now_ms:
            run.state, run.owner, run.until_ms = RecordState.DELAYED, "", due_ms
        else:
            run.state, run.owner, run.until_ms = RecordState.AVAILABLE, "", 0

    def take_exhausted(self) -> list[range]:
        """Return the offsets that have reached the delivery limit since the last call."""
        exhausted, self._exhausted = self._exhausted, []
        return exhausted

    def release(self, member: str, now_ms: int, rules: SharingRules) -> bool:
        """Release all locks of a member; return whether it had any."""
        return self._release_all([run for run in self._runs if run.owner == member], now_ms, rules)

    def expire(self, now_ms: int, rules: SharingRules) -> bool:
        """End the locks and delays that are over; return whether there were any."""
        over = [run for run in self._runs if run.until_ms and run.until_ms <= now_ms]
        return self._release_all(over, now_ms, rules)

    def _release_all(self, runs: Sequence[_Run], now_ms: int, rules: SharingRules) -> bool:
        for run in runs:
            if run.state is RecordState.DELAYED:
                run.state, run.until_ms = RecordState.AVAILABLE, 0
            else:
                self._release(run, now_ms, rules)
        if runs:
            self._tidy()
        return bool(runs)

    @property
    def next_expiry_ms(self) -> int | None:
        """When the next lock or delay ends; None if there is none."""
        return min((run.until_ms for run in self._runs if run.until_ms), default=None)

    def tally(self, now_ms: int) -> Tally:
        """Count the records by state. A lock or a delay that is over does not count."""
        sizes: Counter[RecordState] = Counter()
        for run in self._runs:
            if run.cause or run.until_ms > now_ms:
                sizes[run.state] += run.size
        states = RecordState.ACQUIRED, RecordState.DELAYED, RecordState.ARCHIVING
        return Tally(*(sizes[state] for state in states))

    def locks(self, now_ms: int) -> list[Lock]:
        """Return the locks that have not expired."""
        return [
            Lock(range(run.first, run.last + 1), run.owner, run.count, run.since_ms)
            for run in self._runs
            if run.owner and run.until_ms > now_ms
        ]

    def drop_below(self, offset: int) -> None:
        """Forget records that have been deleted from the log, unless they wait for a letter."""
        if offset > self.start_offset:
            self._extend(offset - 1, RecordState.ARCHIVED)
            for run in self._between(self.start_offset, offset - 1):
                if not run.cause:
                    run.state, run.count, run.owner, run.until_ms = RecordState.ARCHIVED, 0, "", 0
            self._tidy()

    # Dead letters -------------------------------------------------------------------------------

    def failures(self) -> Iterator[Failure]:
        """Yield the records that wait for their dead letters, in order."""
        for run in self._runs:
            if run.cause:
                for offset in range(run.first, run.last + 1):
                    yield Failure(offset, run.count, run.cause)

    def archive(self, offsets: Iterable[int], rules: SharingRules) -> None:
        """Finish failed records. `offsets` must include every one that has a letter."""
        for offset in offsets:
            for run in self._between(offset, offset):
                _finish(run, RecordState.ARCHIVED, rules)
        self.intent = None
        self._tidy()

    # Runs ---------------------------------------------------------------------------------------

    def _between(self, first: int, last: int) -> list[_Run]:
        """Return the runs in an offset range, splitting those that cross its ends."""
        if last < first:
            return []
        self._cut(first)
        self._cut(last + 1)
        runs = []
        for index in range(self._place(first), len(self._runs)):
            if self._runs[index].first > last:
                break
            runs.append(self._runs[index])
        return runs

    def _place(self, offset: int) -> int:
        """Return the index of the run that contains an offset, or 0 if the offset is earlier."""
        return max(0, bisect_right(self._runs, offset, key=lambda run: run.first) - 1)

    def _cut(self, offset: int) -> None:
        """Split the run that contains `offset`, so that a new run starts at that offset."""
        index = self._place(offset)
        if index < len(self._runs) and self._runs[index].first < offset <= self._runs[index].last:
            run = self._runs[index]
            rest = msgspec.structs.replace(run, first=offset)
            run.last = offset - 1
            self._runs.insert(index + 1, rest)

    def _tidy(self) -> None:
        """Merge runs with the same state, and advance the start offset past finished ones."""
        runs: list[_Run] = []
        for run in self._runs:
            if not runs and run.state in _DONE:
                self.start_offset = run.last + 1
            elif runs and runs[-1].is_like(run):
                runs[-1].last = run.last
            else:
                runs.append(run)
        self._runs = runs


def _finish(run: _Run, state: RecordState, rules: SharingRules) -> None:
    run.state, run.owner, run.until_ms, run.cause = state, "", 0, None
    if rules.backoff_ms:
        # Any number of records may pass a delayed one. As a gap, they take one run and no room.
        run.state, run.count = RecordState.ARCHIVED, 0


def _fail(run: _Run, cause: Cause, rules: SharingRules) -> None:
    if rules.has_dead_letters:
        run.state, run.owner, run.until_ms, run.cause = RecordState.ARCHIVING, "", 0, cause
    else:
        _finish(run, RecordState.ARCHIVED, rules)


def _backoff_ms(delivery_count: int, rules: SharingRules) -> int:
    """Return the delay after a delivery."""
    return min(rules.backoff_ms << (delivery_count - 1), BACKOFF_MS_MAX) if delivery_count else 0


def _is_locked(run: _Run, member: str, now_ms: int) -> bool:
    return run.state is RecordState.ACQUIRED and run.owner == member and run.until_ms > now_ms


def _is_isolated(run: _Run, rules: SharingRules) -> bool:
    """Whether to deliver records one at a time.

    This applies to the last delivery attempt, unless that attempt is the only retry.
    """
    return run.count == rules.deliveries_max - 1 and rules.deliveries_max > 2


def _size_to_try(run: _Run, rules: SharingRules) -> int:
    """Return how many records of a run to deliver. As in Kafka, late attempts deliver fewer."""
    half = max(2, (rules.deliveries_max + 1) // 2)
    if _is_isolated(run, rules):
        return 1
    return run.size if run.count < half else max(1, run.size >> (run.count - half + 1))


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

"""Sends records in chunks and accounts for each one, for `tidings produce` and the console.

Invariants:

1. A record counts as sent only after the broker has acknowledged it.
2. A record that may be stored without an acknowledgement counts as possibly sent, however the
   load ends.
3. A load that continues at `position()` repeats no record that was sent, and leaves out no record
   that was neither sent nor reported as skipped. If the records have offsets, that load fails
   unless its input has the first unsent record of each partition.
"""

from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import NamedTuple

from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.idempotence import Sequences
from tidings.client.loading.account import Account, MissingRecords, OtherInput
from tidings.client.loading.advice import for_missing_records, for_other_input
from tidings.client.loading.guard import Guard
from tidings.client.loading.outgoing import Outgoing, Survey, columns_to_send, samples
from tidings.client.loading.resume_point import ALL, KEYLESS, Position, ResumePoint, Scope
from tidings.client.loading.source_offsets import IN_DOUBT, NOT_SENT, REFUSED, SENT, SourceOffsets
from tidings.client.producer import (
    Delivery,
    NotSent,
    ProduceError,
    Producer,
    Retries,
    SendOutcome,
    is_invalid,
    is_too_large,
)
from tidings.errors import Indeterminate, InvalidRequest, TidingsError, Unavailable
from tidings.protocol.batches.partitioning import JAVA
from tidings.protocol.batches.record_batch import HEADER_BYTES, Compression

SKIPPED_MAX = 1000
"""The number of refused records after which a load stops skipping them."""

PENDING_CHUNKS_MAX = 8
PENDING_BYTES_MAX = 10 * 1024 * 1024
"""The limits for the chunks that wait for responses while the next is read. One may be larger."""

_INTERRUPTED = SendOutcome(-1, error=Indeterminate("interrupted"))
_BARE_LETTER = SendOutcome(
    -1, error=InvalidRequest("it is a dead letter without a copy of its record"), is_skipped=True
)


class RecordRefused(InvalidRequest):
    """The topic rejects one record for its content."""


class _Pending(NamedTuple):
    """A chunk whose outcomes are not in the account yet."""

    numbers: range
    """The numbers of all its records in the input."""
    indexes: Sequence[int]
    """The indexes of the records that were not sent earlier."""
    records: Sequence[Outgoing]
    """Those records."""
    refused: Mapping[int, SendOutcome]
    """The records that the load itself has refused, by their indexes in `records`."""
    sent: Sequence[int]
    """The indexes of the other `records`."""
    delivery: Delivery


class Loader:
    """Sends chunks of records to a topic."""

    def __init__(
        self,
        cluster: Cluster,
        topic: str,
        leaders: Mapping[int, int],
        now_ms: Callable[[], int],
        *,
        compression: Compression = Compression.NONE,
        guard: Guard | None = None,
        unit: str | None = "line",
        retries: Retries | None = None,
        sequences: Sequences | None = None,
        start: Position | None = None,
        on_refusal: Callable[[str], None] | None = None,
        compresses_to_fit: bool = False,
    ) -> None:
        """Prepare a load, which leaves out the records before `start`.

        `unit` is the word for a record's number in messages, such as "line" or "row", or None if
        records have only their source. With `on_refusal`, a refused record is reported and skipped.
        So is a letter that would become an empty job.

        `guard` checks the records and chooses their partitioner, which is otherwise Java's. For
        `compresses_to_fit`, see `Producer`.

        Raises:
            InvalidRequest: `start` depends on another partitioner or number of partitions.
        """
        self.acknowledged = 0
        self.records_read = 0
        self.left_out = 0
        """The number of records that were stored before `start`."""
        self.skipped = 0
        self.is_sending = False
        """Whether an interruption would leave records in doubt."""
        self.counts_records = isinstance(start, ResumePoint)
        """Whether the load starts at a record number, which is right only for the same input."""
        self.account = Account(
            start if isinstance(start, SourceOffsets) else None,
            has_gaps=unit is not None,
            skips_refused=on_refusal is not None,
        )
        required = start.partitioner if isinstance(start, ResumePoint) else None
        partitioner = guard.partitioner if guard and guard.partitioning else required or JAVA
        self.partition_count = len(leaders)
        self._point = _checked(start, f"{partitioner}/{len(leaders)}")
        self._numbers_in_doubt: list[int] = []
        self._pending: deque[_Pending] = deque()
        self._last_unsent: dict[Scope, int] = {}
        """The number of the latest record that has failed, in each scope."""
        self._guard = guard
        self._topic = topic
        self._now_ms = now_ms
        self._is_uncompressed = compression == Compression.NONE and not compresses_to_fit
        self.unit = unit
        """It changes when a load goes on to another file."""
        self._on_refusal = on_refusal
        self._producer = Producer(
            cluster,
            topic,
            leaders,
            compression,
            retries,
            partitioner=partitioner,
            sequences=sequences,
            compresses_to_fit=compresses_to_fit,
            skipped_max=0 if on_refusal is None else SKIPPED_MAX,
            isolates_invalid=True,
        )

    async def prepare(self, records: Sequence[Outgoing]) -> None:
        """Let the guard look up what it needs for these records, and take over its partitioner."""
        if self._guard is not None:
            await self._guard.prepare(records, self._point.partitioner)
            if self._guard.partitioning is not None:
                partitioner = self._producer.partitioner = self._guard.partitioner
                partitioning = f"{partitioner}/{self.partition_count}"
                self._point = self._point._replace(partitioning=partitioning)

    def partition_of(self, record: Outgoing) -> int | None:
        """Return the partition of a record, or None if it may go to any."""
        has_choice = record.partition is None
        return self._producer.partition_of(record.key) if has_choice else record.partition

    def _scope_of(self, record: Outgoing) -> Scope:
        partition = self.partition_of(record)
        return KEYLESS if partition is None else partition

    def unsent(self, chunks: Iterable[Sequence[Outgoing]]) -> Iterator[list[Outgoing]]:
        """Before a load begins, yield its chunks without the records that it will leave out.

        The result ends early at a record that does not fit the position, which `send` reports.
        """
        account, records_read = Account(self.account.start), 0
        for chunk in chunks:
            new: list[Outgoing] = []
            try:
                new.extend(chunk[i] for i in self._new_indexes(chunk, account, records_read))
            except InvalidRequest:
                return
            records_read += len(chunk)
            yield new

    def check_all(self, records: Iterable[Outgoing]) -> None:
        """Raise InvalidRequest for the first prepared record to which the guard objects."""
        for record in records:
            objection = self._guard and self._guard.objection(record)
            if objection and not self._skips(record):
                raise self._stopped_at(record, objection)

    async def check(self, survey: Survey) -> None:
        """Raise RecordRefused if the topic's configs would reject a record that is not skipped."""
        if self._on_refusal is not None or self._guard is None:
            return
        configs = await self._guard.target.configs() or {}
        limit = configs.get("max.message.bytes")
        size, number = survey.largest
        # The size of a record is an estimate, so the broker decides the cases near the limit.
        if limit and self._is_uncompressed and size > int(limit) + HEADER_BYTES:
            raise RecordRefused(
                f"{self.unit} {number} has about {size:,} bytes, but max.message.bytes of "
                f"{self._topic} is {int(limit):,}. Raise that config, or use compression."
            )
        if survey.first_keyless is not None and await self._guard.target.is_compacted():
            raise RecordRefused(
                f"{self.unit} {survey.first_keyless} has no key, but {self._topic} is compacted."
            )

    async def send(self, chunk: Sequence[Outgoing]) -> None:
        """Send a chunk and wait for its outcomes; see `start`."""
        async with self.pipeline():
            await self.start(chunk)

    @asynccontextmanager
    async def pipeline(self) -> AsyncIterator[None]:
        """Enclose calls of `start`. At the end, every record that was started is accounted for."""
        try:
            yield
        except Exception:
            await self.flush()  # Its error would be that of an earlier record, so it comes first.
            raise
        else:
            await self.flush()
        finally:
            while self._pending:  # Invariant 2.
                pending = self._pending.popleft()
                self._note(pending, dict.fromkeys(range(len(pending.sent)), _INTERRUPTED))
            self.is_sending = False

    async def flush(self) -> None:
        """Wait for the outcomes of all chunks. It raises the errors of `start`."""
        await self._finish_while(lambda: True)

    async def _finish_while(self, must_wait: Callable[[], bool]) -> None:
        """Account for the oldest chunks, and after a failure for all. Then raise its error."""
        errors: list[Exception] = []
        while self._pending and (errors or must_wait()):
            if error := await self._finish_oldest():
                errors.append(error)
        if errors:
            raise min(errors, key=lambda error: isinstance(error.__cause__, NotSent))

    async def start(self, chunk: Sequence[Outgoing]) -> None:
        """Begin to send a chunk, up to the first record to which the guard objects.

        It waits only until there is room for another chunk. Sending goes on only during the calls
        of this class, so call `flush` before any long wait. An error names the record at which the
        load stopped, which may be in an earlier chunk.

        Raises:
            RecordRefused: The topic rejects a record.
            Indeterminate: It is unknown whether a record was stored.
            BrokerRefused, Unavailable, InvalidRequest: A record was not stored for another reason.
        """
        await self.prepare(chunk)
        await self._add_admitted(chunk)
        await self._producer.transmit()
        await self._finish_while(self._is_full)

    def _is_full(self) -> bool:
        size_bytes = sum(pending.delivery.size_bytes for pending in self._pending)
        count = len(self._pending)
        return count > PENDING_CHUNKS_MAX or (count > 1 and size_bytes > PENDING_BYTES_MAX)

    async def _add_admitted(self, chunk: Sequence[Outgoing]) -> None:
        guard, name_of = self._guard, self._name_of
        reads_each = (guard and guard.reads_contents) or not self._is_past_start(self.records_read)
        checked = chunk if reads_each else samples(chunk)
        indexes: list[int] = []
        refused: dict[int, SendOutcome] = {}
        for index in self._new_indexes(checked, self.account, self.records_read):
            if guard is not None and (objection := guard.admit(chunk[index], name_of)):
                if not self._skips(chunk[index]) or not self._producer.skips_left:
                    await self._add(chunk[:index], indexes, refused)
                    raise self._stopped_at(chunk[index], objection)
                self._producer.skips_left -= 1
                refused[len(indexes)] = _BARE_LETTER
            indexes.append(index)
        is_whole = len(indexes) == len(checked)
        await self._add(chunk, range(len(chunk)) if is_whole else indexes, refused)

    def _skips(self, record: Outgoing) -> bool:
        """Whether the guard's objection to a record counts as a refusal that the load skips."""
        return bool(self._on_refusal and self._guard and self._guard.is_empty_job(record))

    async def _add(
        self, chunk: Sequence[Outgoing], indexes: Sequence[int], refused: Mapping[int, SendOutcome]
    ) -> None:
        """Queue the records at these indexes, except the n-th of them for each n in `refused`."""
        numbers = range(self.records_read + 1, self.records_read + 1 + len(chunk))
        new = chunk if len(indexes) == len(chunk) else [chunk[index] for index in indexes]
        sent = [n for n in range(len(new)) if n not in refused] if refused else range(len(new))
        delivery = await self._producer.add(
            *columns_to_send([new[n] for n in sent] if refused else new, self._now_ms())
        )
        self.is_sending = True
        self._pending.append(_Pending(numbers, indexes, new, refused, sent, delivery))
        self.left_out += len(chunk) - len(new)
        self.records_read += len(chunk)

    async def _finish_oldest(self) -> Exception | None:
        """Account for the oldest pending chunk, and return its error if it stops the load."""
        results = await self._producer.finish(self._pending[0].delivery)
        pending = self._pending.popleft()
        error = self._report(pending.records, self._note(pending, results.failures()))
        self.is_sending = bool(self._pending)
        return error

    def position(self) -> str:
        """Return the `--resume-at` value that continues the load, or "" if it needs none."""
        if self.has_offsets:
            return self.account.offsets(SENT).text()
        return "" if self._point[:2] == (1, {}) else str(self._point)

    def lines(self) -> Iterator[str]:
        """Describe the records that were sent, or at least those that were possibly sent."""
        if self.has_offsets:
            yield from self.account.lines()
        elif numbers := self._numbers_in_doubt:
            yield f"Possibly sent: {len(numbers):,} of {self.unit}s {numbers[0]} to {numbers[-1]}"

    def advice(self, error: BaseException | None = None) -> Iterator[str]:
        """Tell the user how to continue an incomplete load, which `error` has ended."""
        if isinstance(error, MissingRecords):
            return for_missing_records(self.account)
        if isinstance(error, OtherInput):
            return for_other_input(self.account)
        return self._continuations()

    def _continuations(self) -> Iterator[str]:
        position, count = self.position(), len(self._numbers_in_doubt)
        doubt = f" That may store {count:,} record{'s' * (count > 1)} twice." if count else ""
        if position:
            yield f"To continue, send the same input with --resume-at {position}.{doubt}"
        elif count:
            yield f"To continue, send the same input again.{doubt}"
        if count and self.has_offsets:
            position = self.account.offsets(SENT, IN_DOUBT).text()
            yield f"To leave out what was possibly sent, use --resume-at {position} instead."
        if self.skipped == SKIPPED_MAX and self.has_offsets:
            position = self.account.offsets(SENT, REFUSED).text()
            yield f"To leave out the skipped records and skip more, use --resume-at {position}."

    def check_end(self) -> None:
        """Raise InvalidRequest if the input has ended before the record number to start at."""
        if self._point.first > self.records_read + 1:
            count = self.records_read
            raise InvalidRequest(
                f"--resume-at is past the end: the input has {count:,} record{'s' * (count != 1)}."
            )

    @property
    def has_offsets(self) -> bool:
        """Whether source offsets describe the progress. Otherwise, record numbers do."""
        return self.account.is_valid and not self.counts_records

    def _is_past_start(self, records_read: int) -> bool:
        return not self._point.ahead and self._point.first <= records_read + 1

    def _new_indexes(
        self, chunk: Sequence[Outgoing], account: Account, records_read: int
    ) -> Iterator[int]:
        point, is_past_start = self._point, self._is_past_start(records_read)
        for index, record in enumerate(chunk):
            try:
                is_new = account.is_new(record.source)
            except InvalidRequest as error:
                raise type(error)(f"{self._name_of(record)}: {error}.") from error
            number = records_read + 1 + index
            if is_new and (is_past_start or not point.is_stored(number, self._scope_of(record))):
                yield index

    def _stopped_at(self, record: Outgoing, objection: str) -> InvalidRequest:
        return InvalidRequest(f"{self._name_of(record)}: {objection}")

    def _note(self, chunk: _Pending, unsent: Mapping[int, SendOutcome]) -> dict[int, SendOutcome]:
        """Add a chunk to the account, and return its failures by their indexes in `chunk.records`.

        `unsent` has the failures of the chunk's delivery.
        """
        failures = {chunk.sent[n]: outcome for n, outcome in unsent.items()}
        failures = dict(sorted({**failures, **chunk.refused}.items()))
        records = chunk.records
        outcomes = {index: self._outcome_of(failure) for index, failure in failures.items()}
        if self.account.is_valid:
            for index, record in enumerate(records):
                self.account.note(record.source, outcomes.get(index, SENT))
        self.acknowledged += len(records) - len(failures)
        self._numbers_in_doubt += [records[i].number for i in outcomes if outcomes[i] == IN_DOUBT]
        self._move_point(chunk, outcomes)
        return failures

    def _move_point(self, chunk: _Pending, outcomes: Mapping[int, str]) -> None:
        """Move the resume point over a chunk. `outcomes` lacks the records that were sent."""
        last_unsent, numbers = self._last_unsent, chunk.numbers
        skipped = () if self._on_refusal is None else (REFUSED,)
        if not last_unsent:
            failed = (chunk.indexes[i] for i, outcome in outcomes.items() if outcome not in skipped)
            first = numbers.start + next(failed, len(numbers))
            self._point = self._point.moved(first)
            if first == numbers.stop:
                return
        scopes = [*map(self._scope_of, chunk.records)]
        has_keys = any(scope != KEYLESS for scope in scopes)
        # The number of the last stored record, by its scope and the failed record before it.
        ends: dict[tuple[Scope, int], int] = {}
        for index, own_scope in enumerate(scopes):
            number, outcome = numbers[chunk.indexes[index]], outcomes.get(index, SENT)
            scope = own_scope if has_keys else ALL
            if outcome == SENT or (outcome in skipped and scope not in last_unsent):
                ends[scope, last_unsent.get(scope, 0)] = number
            elif outcome not in skipped:
                last_unsent[own_scope] = last_unsent[ALL] = number
        spans = ((scope, range(after + 1, last + 1)) for (scope, after), last in ends.items())
        self._point = self._point.moved(self._point.first, spans)

    def _report(
        self, records: Sequence[Outgoing], results: Mapping[int, SendOutcome]
    ) -> Exception | None:
        """Report the skipped records, and return the first error of any other record."""
        failures = []
        for index, result in results.items():
            error = result.error
            if error is None:
                continue
            if self._on_refusal is not None and result.is_skipped:
                self.skipped += 1
                self._on_refusal(f"{self._name_of(records[index])} is skipped: {error}")
            else:
                failures.append((index, error))
        if not failures:
            return None
        index, cause = min(failures, key=lambda failure: isinstance(failure[1], NotSent))
        if isinstance(cause, BrokerRefused) and not (
            is_invalid(cause) or self.acknowledged or index
        ):
            return cause
        explained = self._explained(f"{self._name_of(records[index])}: {cause}", cause)
        explained.__cause__ = cause
        return explained

    def _explained(self, message: str, error: ProduceError) -> TidingsError:
        if is_invalid(error) and self._on_refusal is not None:
            return InvalidRequest(
                f"{message}. {self._topic} has refused more than {SKIPPED_MAX:,} records. "
                "Check the topic, or continue to skip more."
            )
        if is_invalid(error):
            may_fit = self._is_uncompressed and is_too_large(error)
            return RecordRefused(message + ". It may fit with compression" * may_fit)
        kinds = (kind for kind in (Indeterminate, Unavailable) if isinstance(error, kind))
        return next(kinds, InvalidRequest)(message)

    def _outcome_of(self, failure: SendOutcome) -> str:
        if isinstance(failure.error, Indeterminate):
            return IN_DOUBT
        # A load that skips must continue at a refused record beyond its limit.
        is_refused = is_invalid(failure.error) if self._on_refusal is None else failure.is_skipped
        return REFUSED if is_refused else NOT_SENT

    def _name_of(self, record: Outgoing) -> str:
        if self.unit is None:
            return f"The record at {record.source}"
        source = f" ({record.source})" if record.source else ""
        return f"{self.unit} {record.number}{source}"


def _checked(start: Position | None, partitioning: str) -> ResumePoint:
    """Return the point to start at, after checking that it means the same for this partitioning."""
    if not isinstance(start, ResumePoint):
        return ResumePoint(partitioning=partitioning)
    if start.is_by_partition and start.partitioning != partitioning:
        raise InvalidRequest(
            "--resume-at holds only for the partitioner and the number of partitions of the failed "
            f"load: {start.partitioning}, and not {partitioning}."
        )
    return start._replace(partitioning=partitioning)

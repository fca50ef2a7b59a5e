"""Sends records in chunks and accounts for each one, for `tidings produce` and the console.

Invariants:

1. A record counts as sent only after the broker has acknowledged it.
2. A record that may be stored without an acknowledgement counts as possibly sent, however `send`
   ends.
3. A load that continues at `position()` repeats no record that was sent, and leaves out no record
   that was neither sent nor reported as skipped. If the records have offsets, that load fails
   unless its input has the first unsent record of each partition.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext

from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.idempotence import Sequences
from tidings.client.loading.account import Account, MissingRecords, OtherInput
from tidings.client.loading.advice import for_missing_records, for_other_input
from tidings.client.loading.guard import Guard
from tidings.client.loading.outgoing import Outgoing, Survey, columns_to_send, samples
from tidings.client.loading.resume_point import Position, ResumePoint
from tidings.client.loading.source_offsets import IN_DOUBT, NOT_SENT, REFUSED, SENT, SourceOffsets
from tidings.client.producer import (
    NotSent,
    Producer,
    Retries,
    SendOutcome,
    is_invalid,
    is_too_large,
)
from tidings.errors import Indeterminate, InvalidRequest, Unavailable
from tidings.protocol.batches.partitioning import JAVA
from tidings.protocol.batches.record_batch import HEADER_BYTES, Compression

SKIPPED_MAX = 1000
"""The number of refused records after which a load stops skipping them."""

_BARE_LETTER = SendOutcome(
    -1, error=InvalidRequest("it is a dead letter without a copy of its record"), is_skipped=True
)


class RecordRefused(InvalidRequest):
    """The topic rejects one record for its content."""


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

    async def send(
        self,
        chunk: Sequence[Outgoing],
        shield: Callable[[], AbstractContextManager[object]] = nullcontext,
    ) -> None:
        """Send a chunk, up to the first record to which the guard objects.

        An error names the record at which the load stopped. `shield` encloses the time in which an
        interruption would leave records in doubt.

        Raises:
            RecordRefused: The topic rejects a record.
            Indeterminate: It is unknown whether a record was stored.
            BrokerRefused, Unavailable, InvalidRequest: A record was not stored for another reason.
        """
        await self.prepare(chunk)
        with shield():
            await self._send_prepared(chunk)

    async def _send_prepared(self, chunk: Sequence[Outgoing]) -> None:
        guard, name_of = self._guard, self._name_of
        reads_each = (guard and guard.reads_contents) or not self._is_past_start(self.records_read)
        checked = chunk if reads_each else samples(chunk)
        indexes: list[int] = []
        refused: dict[int, SendOutcome] = {}
        for index in self._new_indexes(checked, self.account, self.records_read):
            if guard is not None and (objection := guard.admit(chunk[index], name_of)):
                if not self._skips(chunk[index]) or self.skipped + len(refused) == SKIPPED_MAX:
                    await self._send(chunk[:index], indexes, refused)
                    raise self._stopped_at(chunk[index], objection)
                refused[len(indexes)] = _BARE_LETTER
            indexes.append(index)
        is_whole = len(indexes) == len(checked)
        await self._send(chunk, range(len(chunk)) if is_whole else indexes, refused)

    def _skips(self, record: Outgoing) -> bool:
        """Whether the guard's objection to a record counts as a refusal that the load skips."""
        return bool(self._on_refusal and self._guard and self._guard.is_empty_job(record))

    async def _send(
        self, chunk: Sequence[Outgoing], indexes: Sequence[int], refused: Mapping[int, SendOutcome]
    ) -> None:
        """Send the records at these indexes, except the n-th of them for each n in `refused`."""
        first_number = self.records_read + 1
        new = chunk if len(indexes) == len(chunk) else [chunk[index] for index in indexes]
        self.left_out += len(chunk) - len(new)
        self.records_read += len(chunk)
        sent = [n for n in range(len(new)) if n not in refused] if refused else range(len(new))
        skipped_max = SKIPPED_MAX - self.skipped - len(refused)
        try:
            results = await self._producer.send(
                *columns_to_send([new[n] for n in sent] if refused else new, self._now_ms()),
                skipped_max=0 if self._on_refusal is None else skipped_max,
                isolates_invalid=True,
            )
        except BaseException:
            # Invariant 2.
            in_doubt = SendOutcome(-1, error=Indeterminate("interrupted"))
            self._note(
                first_number, indexes, new, {**dict.fromkeys(range(len(new)), in_doubt), **refused}
            )
            raise
        unsent = {sent[n]: outcome for n, outcome in results.failures().items()}
        failures = dict(sorted({**unsent, **refused}.items()))
        self._note(first_number, indexes, new, failures)
        self._report(new, failures)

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
            if is_new and (is_past_start or not point.is_stored(number, self.partition_of(record))):
                yield index

    def _stopped_at(self, record: Outgoing, objection: str) -> InvalidRequest:
        return InvalidRequest(f"{self._name_of(record)}: {objection}")

    def _note(
        self,
        first_number: int,
        indexes: Sequence[int],
        records: Sequence[Outgoing],
        failures: Mapping[int, SendOutcome],
    ) -> None:
        """Add the outcomes of a chunk to the account, and move the resume point.

        `records` are those at `indexes` in a chunk that begins at the record `first_number`.
        """
        outcomes = {index: self._outcome_of(failure) for index, failure in failures.items()}
        if self.account.is_valid:
            for index, record in enumerate(records):
                self.account.note(record.source, outcomes.get(index, SENT))
        self.acknowledged += len(records) - len(failures)
        passed = (SENT,) if self._on_refusal is None else (SENT, REFUSED)
        failed = [index for index, outcome in outcomes.items() if outcome not in passed]
        self._numbers_in_doubt = [records[i].number for i in failed if outcomes[i] == IN_DOUBT]
        first = first_number + indexes[failed[0]] if failed else self.records_read + 1
        ahead = {
            self.partition_of(records[index]): first_number + indexes[index] + 1
            for index in range(failed[0] if failed else len(records), len(records))
            if outcomes.get(index, SENT) in passed
        }
        self._point = self._point.moved(first, ahead)

    def _report(self, records: Sequence[Outgoing], results: Mapping[int, SendOutcome]) -> None:
        """Report the skipped records, and raise the first error of any other record."""
        failures = []
        for index, result in results.items():
            error = result.error
            if error is None or isinstance(error, NotSent):
                continue
            if self._on_refusal is not None and result.is_skipped:
                self.skipped += 1
                self._on_refusal(f"{self._name_of(records[index])} is skipped: {error}")
            else:
                failures.append((index, error))
        if failures:
            index, error = failures[0]
            message = f"{self._name_of(records[index])}: {error}"
            if is_invalid(error) and self._on_refusal is not None:
                raise InvalidRequest(
                    f"{message}. {self._topic} has refused more than {SKIPPED_MAX:,} records. "
                    "Check the topic, or continue to skip more."
                ) from error
            if is_invalid(error):
                may_fit = self._is_uncompressed and is_too_large(error)
                raise RecordRefused(message + ". It may fit with compression" * may_fit) from error
            if isinstance(error, BrokerRefused) and not self.acknowledged and not index:
                raise error
            kinds = (kind for kind in (Indeterminate, Unavailable) if isinstance(error, kind))
            raise next(kinds, InvalidRequest)(message) from error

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
    if start.ahead and start.partitioning != partitioning:
        raise InvalidRequest(
            "--resume-at holds only for the partitioner and the number of partitions of the failed "
            f"load: {start.partitioning}, and not {partitioning}."
        )
    return start._replace(partitioning=partitioning)

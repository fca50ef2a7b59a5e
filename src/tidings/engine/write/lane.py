"""A lane numbers submissions and writes them to the journal, one submission at a time.

Each submission goes to the preferred publisher, which may be this node. If the preferred publisher
times out, this node publishes the submission itself. Both copies may then reach the journal, so the
lane trusts no response from a peer. It watches the fold: the operations took effect when their
number appears there, and never will once their last slot has passed without it.

On a slow store every node times out, so all compete for the slots, and one may lose many in a row.
With `spreads_submissions`, a lane that has missed a slot and keeps waiting therefore forwards its
submission to all peers, and so does every lane after a slow submission. Whichever node wins a slot
then publishes it.

With one submission in flight, numbers reach the journal in order, and the fold needs to remember
only the highest. Requests that arrive meanwhile gather in the next submission. This is the group
commit: the slower the store or the higher the load, the more each append carries.

    B1  blobs are durable BEFORE the submission that names them is offered to a publisher;
    B2  an operation's result is the one that the fold of the journal computed;
    B3  submission numbers increase by one and expiry slots never decrease, so that the fold can
        drop duplicates;
    B4  an offered submission fails only if it definitely had no effect: the journal has passed its
        expiry slot, and its operations form a new submission; or the order store rejected it (U4)
        and no other node was ever asked to publish it. An operation also fails if a version of its
        submission without it was published first (U5);
    B5  a blob name is used only once. If the stores can delete, the blob's number is reserved in
        this node's folded state (X1).
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from tidings.core.blob_numbers import data_blob
from tidings.core.entry import (
    Append,
    BlobRange,
    CompactRecords,
    Entry,
    InBlob,
    Inline,
    Operation,
    ReserveBlobs,
    RewritePage,
    Submission,
)
from tidings.core.results import Done, Reason, Refused, Result
from tidings.core.state import Applied
from tidings.crc import crc32c
from tidings.engine.journal import Journal
from tidings.engine.settings import Settings
from tidings.engine.write.blob_writer import BlobWriter
from tidings.engine.write.gossip import Gossip, node_of
from tidings.engine.write.preference import Preference
from tidings.engine.write.publisher import SLOW_APPEND_S, Publisher, WantedPart
from tidings.engine.write.sizes import ALL_IN_BLOB
from tidings.errors import Indeterminate, Unavailable
from tidings.system.shielding import shielded
from tidings.types import Slot

_DOOMED = Refused(Reason.BLOB_DOOMED)

COPY_ATTEMPTS_MAX = 4
"""The number of times that a copy is stored while its blob numbers are doomed."""

REPEAT_INTERVAL_S = SLOW_APPEND_S / 2
"""How often a slow submission is sent to all peers, which drop older copies (U5)."""

WantedOperations = Callable[[], list[Operation]]
"""Returns those operations of a submission that should still be published."""

HandOver = Callable[[list[Result]], None]
"""A callback that receives the results of all operations. It runs inside the fold, so it must be
fast.
"""


class Abandoned(Exception):
    """A caller stopped waiting. The operations had no effect, and never will."""


class BlobDoomed(Exception):
    """The blob's number was doomed meanwhile. The operations had no effect, and never will."""


class StoredBlob(NamedTuple):
    """A durable blob that no entry refers to yet."""

    name: str
    number: int
    """The number that a submission consumes (X1); 0 if numbers are not reserved."""
    operations: list[Operation]
    """The operations whose data it holds, with references instead of the data."""


class Lane:
    """A source of submissions. Operations from different lanes may be applied in any order."""

    def __init__(
        self,
        origin: str,
        journal: Journal,
        *,
        writer: BlobWriter,
        publisher: Publisher,
        gossip: Gossip,
        preference: Preference,
        settings: Settings,
    ) -> None:
        self._origin = origin
        self._node_id = node_of(origin)
        self._journal = journal
        self._writer = writer
        self._publisher = publisher
        self._gossip = gossip
        self._preference = preference
        self._settings = settings
        self._loop = asyncio.get_running_loop()
        self._number = 0
        # This is the number of the latest blob. Each attempt to store a blob takes a new number.
        self._blob_number = 0
        # The lane has tried to reserve all blob numbers below this one.
        self._reserved_end = 1
        self._last_slot = Slot(0)
        # One submission is in flight at a time. Its outcome is the list of its results, an empty
        # list if it was published without its operations, or None if it expired.
        self._outstanding: Submission | None = None
        self._outcome: asyncio.Future[list[Result] | None] | None = None
        # This callback gets the results as soon as they are known, one event loop iteration before
        # the outcome is set.
        self._hand_over: HandOver | None = None
        # This callback begins to forward the in-flight submission to all peers. It is None if that
        # is forbidden, or has been done.
        self._spread: Callable[[], None] | None = None
        # These are the loop times at which the latest submission began, and at which it was folded.
        self._begun_s = self.folded_s = 0.0
        journal.observers.append(self._observe)
        journal.jump_observers.append(self._observe_jump)
        gossip.lane_waits.append(lambda: self.is_waiting)

    async def submit_copy(
        self, build: Callable[[], Awaitable[RewritePage | CompactRecords | None]]
    ) -> str:
        """Store a copy of records, and apply its operation; return its blob if that had an effect.

        `build` is called once a blob number is reserved, and again if the number is doomed (V9). It
        returns None if the copy is stale. A blob without an effect is deleted at once, because it
        may hold records that have been erased elsewhere.

        Raises:
            NotStored, Unavailable, Indeterminate: See `store` and `settle`.
        """
        for _ in range(COPY_ATTEMPTS_MAX):
            number = await self._next_number()
            if (operation := await build()) is None:
                return ""
            blob = await self._store(number, [operation], ALL_IN_BLOB)
            try:
                (result,) = await self.settle(blob.operations, blob)
            except BlobDoomed:
                # The blob may have been stored after its number's garbage was deleted.
                await self._writer.delete(blob.name)
                continue
            except Unavailable:
                await self._writer.delete(blob.name)
                raise
            if result == Done():
                return blob.name
            await self._writer.delete(blob.name)
            if isinstance(result, Refused):
                raise Unavailable(f"a copy of records was refused: {result}")
            return ""
        raise Unavailable("the blob numbers of a copy keep expiring")

    async def store(
        self,
        operations: list[Operation],
        inline_bytes_max: int,
        is_urgent: Callable[[], bool] = lambda: False,
        *,
        stays_in_zone: bool = False,
    ) -> StoredBlob:
        """Store the record batches above `inline_bytes_max` in a new blob.

        Settle or discard the blob before storing the next. For `is_urgent`, see `BlobWriter.put`,
        and for `stays_in_zone`, `Gossip.spread_blob`.

        Raises:
            NotStored: The blob could not be stored.
            Unavailable: No blob number could be reserved.
        """
        number = await self._next_number()
        return await self._store(number, operations, inline_bytes_max, is_urgent, stays_in_zone)

    async def _store(
        self,
        number: int,
        operations: list[Operation],
        inline_bytes_max: int,
        is_urgent: Callable[[], bool] = lambda: False,
        stays_in_zone: bool = False,  # noqa: FBT001, FBT002 -- see `store`
    ) -> StoredBlob:
        name = data_blob(self._origin, number)
        moved, data = _move_to_blob(operations, name, inline_bytes_max)
        await self._writer.put(name, data, is_urgent)
        if any(isinstance(operation, Append) for operation in operations):
            # The peers get the blob at once, because their consumers may be waiting for it.
            self._gossip.spread_blob(name, data, stays_in_zone=stays_in_zone)
        return StoredBlob(name, number if self._reserves else 0, moved)

    async def settle(
        self,
        operations: list[Operation],
        blob: StoredBlob | None,
        wanted: WantedOperations | None = None,
        hand_over: HandOver | None = None,
    ) -> list[Result]:
        """Apply operations atomically and in order, and return the result of each.

        They are submitted again whenever they expire, and may refer to this lane's latest `blob`.
        `hand_over` also receives the results, slightly earlier. If the submission is late, the
        applied operations may instead be those that some call of `wanted` has returned.

        Raises:
            Unavailable: The entry was rejected. The operations definitely had no effect.
            Indeterminate: It is unknown whether the operations took effect.
            Abandoned: `wanted` left out some operations, and none of the others took effect.
            BlobDoomed: The data must be stored again.
        """
        blob_number = blob.number if blob else 0
        self._hand_over = hand_over
        while True:
            self._number += 1
            last_slot = Slot(self._journal.filled + self._settings.submission_window_slots)
            if last_slot > self._last_slot:  # noqa: PLR1730 -- `max` is a slow call
                self._last_slot = last_slot
            submission = Submission(
                self._origin, self._number, self._last_slot, operations, blob_number
            )
            self._outstanding, self._begun_s = submission, self._loop.time()
            outcome: asyncio.Future[list[Result] | None] = self._loop.create_future()
            self._outcome = outcome
            may_forward = self._gossip.has_peers and not _replaces_records(operations)
            wanted_part = partial(_wanted_part, submission, outcome, wanted)
            self._spread = None
            if may_forward and self._settings.spreads_submissions:
                spread = partial(self._spread_while_waiting, submission, outcome, wanted_part)
                if self._preference.is_slow:
                    self._loop.call_soon(spread)
                else:
                    self._spread = spread
            if not (may_forward and await self._forward(submission, wanted_part)):
                self._publisher.offer(submission, self._refused, wanted_part)
            results = await outcome
            if blob_number and results and results[0] == _DOOMED:
                raise BlobDoomed
            if results:
                return results
            if wanted is not None and len(wanted()) < len(operations):
                raise Abandoned

    @property
    def is_waiting(self) -> bool:
        """Whether a submission is in flight."""
        return self._outcome is not None and not self._outcome.done()

    @property
    def submission_s(self) -> float:
        """How long the latest submission has taken, or is taking. 0 if it has failed."""
        return max((self._loop.time() if self.is_waiting else self.folded_s) - self._begun_s, 0.0)

    @property
    def _reserves(self) -> bool:
        """Whether blob numbers must be reserved, which is the case if blobs can be deleted."""
        return self._journal.state.page_format.has_segments

    async def _next_number(self) -> int:
        """Return an unused blob number. A put with an earlier number may still be in flight."""
        if not self._reserves:
            self._blob_number += 1
            return self._blob_number
        while True:
            # The reservation is read from the state, because another node may have doomed it.
            held = self._journal.state.blob_numbers.reserved.get(self._origin)
            number = max(self._blob_number + 1, held.next_number if held else 0)
            if held is not None and number < held.end_number:
                self._blob_number = number
                return number
            await self._reserve()

    async def _reserve(self) -> None:
        """Try to reserve blob numbers.

        Raises:
            Unavailable: The reservation was refused, locally or by the fold.
        """
        first = self._reserved_end
        self._reserved_end = first + self._settings.blobs_reserved
        reservation = ReserveBlobs(BlobRange(self._origin, first, self._reserved_end))
        try:
            (result,) = await self.settle([reservation], None)
        except Indeterminate:
            # The next read of the state shows the outcome.
            return
        if isinstance(result, Refused):
            raise Unavailable(result.reason.value)

    async def _forward(self, submission: Submission, wanted_part: WantedPart) -> bool:
        """Forward a submission to the preferred publisher, and publish it locally on timeout.

        Return False, without doing anything, if this node is the preferred publisher.
        """
        started = self._loop.time()
        preferred = self._choose_publisher(started)
        if preferred == self._node_id:
            return False
        self._gossip.forward(preferred, submission)
        if await self._outcome_within(self._preference.publish_timeout_s):
            self._preference.note_outcome(self._loop.time() - started)
        else:
            self._preference.suspect(preferred, self._loop.time())
            # The publisher checks only the offers that it holds during a slow append or a jump.
            self._publisher.offer(wanted_part(), None, wanted_part)
        return True

    def _spread_while_waiting(
        self,
        submission: Submission,
        outcome: asyncio.Future[list[Result] | None],
        wanted_part: WantedPart,
    ) -> None:
        """Forward the wanted part of a submission to all peers at intervals (U5)."""
        if not outcome.done():
            self._publisher.note_shared(submission)
            self._gossip.spread(wanted_part())
            self._loop.call_later(
                REPEAT_INTERVAL_S, self._spread_while_waiting, submission, outcome, wanted_part
            )

    def _refused(self, error: Unavailable) -> None:
        """Fail the pending submission, which is known not to be in the journal."""
        if self._outcome is not None and not self._outcome.done():
            self._outcome.set_exception(error)

    def _choose_publisher(self, now: float) -> str:
        for name in self._preference.due_pings(now):
            self._gossip.ping(name)
        return self._preference.preferred()

    async def _outcome_within(self, timeout_s: float) -> bool:
        assert self._outcome is not None
        try:
            async with asyncio.timeout(timeout_s):
                await shielded(self._outcome)
        except TimeoutError:
            return False
        except asyncio.CancelledError:
            # The shield is only for the timeout. Nobody waits for this submission any more.
            self._outcome.cancel()
            raise
        return True

    def _observe(self, slot: Slot, entry: Entry, applied: list[Applied]) -> None:
        """Resolve the pending submission if the folded entry contains it or it has expired."""
        outstanding, outcome = self._outstanding, self._outcome
        if outstanding is None or outcome is None or outcome.done():
            return
        for submission, results in applied:
            if results is not None and _same(submission, outstanding):
                if results and self._hand_over is not None and results[0] != _DOOMED:
                    self._hand_over(results)
                self.folded_s = self._loop.time()
                self._preference.is_slow = self.folded_s - self._begun_s > SLOW_APPEND_S
                outcome.set_result(results)
                return
        if slot >= outstanding.last_slot:
            outcome.set_result(None)
        elif self._spread is not None and node_of(entry.publisher) != self._node_id:
            self._loop.call_at(self._begun_s + REPEAT_INTERVAL_S, self._spread)
            self._spread = None

    def _observe_jump(self) -> None:
        """Fail the pending submission as indeterminate if it may be in a skipped slot."""
        outstanding, outcome = self._outstanding, self._outcome
        if outstanding is None or outcome is None or outcome.done():
            return
        state = self._journal.state
        if state.is_settled(outstanding.origin, outstanding.number):
            outcome.set_exception(
                Indeterminate("published, but this node skipped the slot with the results")
            )
        elif state.next_slot > outstanding.last_slot:
            outcome.set_exception(
                Indeterminate("may have been published in a slot that this node skipped")
            )


def refers_to_blob(operations: list[Operation]) -> bool:
    """Whether some record batch is stored in a blob."""
    return any(type(batch) is Append and type(batch.payload) is InBlob for batch in operations)


def _wanted_part(
    submission: Submission,
    outcome: asyncio.Future[list[Result] | None],
    wanted: WantedOperations | None,
) -> Submission:
    """Return a submission with only those operations for which some caller still waits (U5)."""
    operations = submission.operations
    if outcome.done():
        operations = []
    elif wanted is not None:
        operations = wanted()
    if len(operations) == len(submission.operations):
        return submission
    blob_number = submission.blob_number if refers_to_blob(operations) else 0
    return replace(submission, operations=operations, blob_number=blob_number)


def _replaces_records(operations: list[Operation]) -> bool:
    """Whether a submission holds a copy of records, which only this node may publish.

    After a rollback of the order store, it would replace other records at those offsets. A peer
    cannot always tell (U6), because a node that has just loaded a checkpoint has no anchor.
    """
    return bool(operations) and type(operations[0]) in (CompactRecords, RewritePage)


def _same(one: Submission, other: Submission) -> bool:
    return one.number == other.number and one.origin == other.origin


def _move_to_blob(
    operations: list[Operation], name: str, inline_bytes_max: int
) -> tuple[list[Operation], bytes]:
    """Move large payloads to a blob; return the updated operations and the blob's bytes."""
    parts: list[bytes] = []
    position = 0
    moved: list[Operation] = []
    for operation in operations:
        # This runs for every batch, and a `match` statement is several times slower.
        if type(operation) is Append:
            payload = operation.payload
            if type(payload) is Inline and (size_bytes := len(payload.data)) > inline_bytes_max:
                place = InBlob(name, position, size_bytes, crc32c(payload.data))
                moved.append(replace(operation, payload=place))
                parts.append(payload.data)
                position += size_bytes
                continue
        elif isinstance(operation, RewritePage | CompactRecords) and type(operation.blob) is Inline:
            data = operation.blob.data
            moved.append(replace(operation, blob=InBlob(name, position, len(data))))
            parts.append(data)
            position += len(data)
            continue
        moved.append(operation)
    return moved, b"".join(parts)

"""Batches a node's own operations into submissions, and passes each to a free lane.

While all lanes are busy, the next submission accumulates. With one lane, appends to a partition are
applied in the order of their calls. With more lanes that order is not guaranteed, but latency is
lower when publishing is slow.

Requests that need a blob wait until it is stored. If requests that need no blob are queued behind
them, every second submission is reserved for the requests without a blob.

Every request that leaves the queue without a result from the fold is reported to `refused_batches`,
which is consulted just before each submission (R5).
"""

import asyncio
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain, islice, takewhile

import msgspec

from tidings.core.entry import (
    Append,
    CommitOffsets,
    Operation,
    SaveGroup,
    check_operation,
    operation_size,
)
from tidings.core.levels import NEWEST_LEVEL
from tidings.core.needed_levels import needed_level
from tidings.core.results import Refused, Result
from tidings.engine.journal import Journal
from tidings.engine.settings import Settings
from tidings.engine.write.blob_writer import BlobWriter, NotStored
from tidings.engine.write.lane import Abandoned, Lane
from tidings.engine.write.refused_batches import RefusedBatches
from tidings.engine.write.reserve import Reserve
from tidings.engine.write.sizes import ALL_IN_BLOB, ENVELOPE_BYTES, Sizes, sizes_of
from tidings.errors import Indeterminate, InvalidRequest, TidingsError, Unavailable
from tidings.types import TopicPartition

PASSED_MAX = 1000
"""The maximum number of queued requests that are scanned for requests allowed to skip ahead."""

_MAY_PASS = Append, CommitOffsets, SaveGroup
"""The common operation types, which may overtake other queued operations.

Their callers wait for the result before sending anything that depends on it, except for appends to
the same partition.
"""


class Request(msgspec.Struct, frozen=True):
    """The operations from a single caller, which are applied together."""

    operations: list[Operation]
    results: asyncio.Future[list[Result]]
    """The future that receives the results of the operations."""
    sizes: Sizes
    needs_blob: bool
    """Whether the operations fit in an entry only if their data is moved to a blob."""
    held_back: Sequence[tuple[int, Refused]] = ()
    """The index and result of each held-back batch (R5), in the order in which they are
    reinserted.
    """


class _Contents(msgspec.Struct, frozen=True):
    """The combined operations and sizes of the requests that form a submission."""

    operations: list[Operation]
    total_bytes: int
    inline_bytes: int
    bare_bytes: int
    needs_blob: bool


class Submitter:
    """Submits the operations of a node's clients to the journal."""

    def __init__(
        self,
        journal: Journal,
        lanes: Sequence[Lane],
        *,
        writer: BlobWriter,
        reserve: Reserve,
        refused_batches: RefusedBatches,
        settings: Settings,
    ) -> None:
        self._journal = journal
        self._lanes = lanes
        self._writer = writer
        self._reserve = reserve
        self._refused_batches = refused_batches
        self._settings = settings
        self._entry_bytes_max = journal.store.entry_bytes_max - ENVELOPE_BYTES
        self._submission_bytes_max = min(settings.submission_bytes_max, self._entry_bytes_max)
        # Cached, because Python 3.11 makes a `getpid` system call on every lookup.
        self._loop = asyncio.get_running_loop()
        self._queue: deque[Request] = deque()
        self._queued_operations = 0
        self._queued_bytes = 0
        # The number of queued requests that need a blob.
        self._queued_large = 0
        # Whether the last submission had requests that overtook others.
        self._has_passed = False
        self._wakeup = asyncio.Event()
        # The in-flight submissions that need a blob.
        self._wanting_blobs = 0

    async def submit(self, operations: Sequence[Operation]) -> list[Result]:
        """Apply operations atomically and in order, and return the result of each.

        If the caller is cancelled, the operations may or may not take effect.

        Raises:
            InvalidRequest: The operations do not fit in one entry even without their records, are
                larger than the queue, or contain values of the wrong type.
            Unavailable: Too many operations are waiting, their blob could not be stored, or the
                disk is nearly full. They definitely had no effect.
            Indeterminate: It is not known whether they took effect.
        """
        for operation in operations:
            check_operation(operation)
        request = self._request_of(list(operations), self._loop.create_future())
        if request.sizes.total > self._settings.queued_bytes_max:
            self._refused_batches.note_all(operations, may_skip=True)
            raise InvalidRequest(
                f"the request is too large: send at most {self._settings.queued_bytes_max} bytes "
                "at once"
            )
        return await self._enqueue(request)

    def submit_soon(self, operations: list[Operation]) -> asyncio.Future[list[Result]]:
        """Like `submit`, but return a future for the results or the error.

        The values of operations must have the right types: this is not checked. An empty queue
        accepts any amount of record bytes, so the caller must bound them.

        If the future is cancelled, the operations may or may not take effect.

        Raises:
            InvalidRequest, Unavailable: See `submit`. Raised only if the failure is known
                immediately.
        """
        return self._enqueue(self._request_of(operations, self._loop.create_future()))

    def _enqueue(self, request: Request) -> asyncio.Future[list[Result]]:
        operations = request.operations
        try:
            self._check(request)
        except TidingsError as error:
            self._refused_batches.note_all(operations, may_skip=isinstance(error, InvalidRequest))
            raise
        self._queued_operations += len(operations)
        self._queued_bytes += request.sizes.total
        self._queue.append(request)
        self._queued_large += request.needs_blob
        self._wakeup.set()
        if self._wanting_blobs and not request.needs_blob:
            self._writer.note_waiting(others_wait=True)
        return request.results

    def _request_of(
        self,
        operations: list[Operation],
        results: asyncio.Future[list[Result]],
        held_back: Sequence[tuple[int, Refused]] = (),
    ) -> Request:
        sizes = sizes_of(operations, self._journal.store.inline_bytes_max)
        needs_blob = sizes.has_large_batch or sizes.inline > self._entry_bytes_max
        return Request(operations, results, sizes, needs_blob, held_back)

    def _check(self, request: Request) -> None:
        """Raise InvalidRequest or Unavailable if a request cannot be queued."""
        settings, operations, sizes = self._settings, request.operations, request.sizes
        level = self._journal.state.level
        if level < NEWEST_LEVEL and any(
            needed_level(operation) > level for operation in operations
        ):
            raise Unavailable(
                "a node in the cluster may run an older version of Tidings that does not support "
                "this operation: upgrade it, or try again"
            )
        if (
            sizes.inline > self._entry_bytes_max < sizes.bare
            or len(operations) > settings.queued_operations_max
        ):
            raise InvalidRequest(
                f"the request is too large: send at most {settings.queued_operations_max} "
                f"operations and {self._entry_bytes_max} bytes at once, not counting record batches"
            )
        if self._queue and (
            self._queued_operations + len(operations) > settings.queued_operations_max
            or self._queued_bytes + sizes.total > settings.queued_bytes_max
        ):
            raise Unavailable("too many operations are waiting to be published: try again later")

    async def submit_in_parts(self, operations: Sequence[Operation]) -> list[Result]:
        """Apply operations in order, in as few submissions as possible.

        Raises:
            InvalidRequest, Unavailable, Indeterminate: See `submit`; earlier parts have been
                applied, later parts are not submitted.
        """
        results: list[Result] = []
        for part in self._parts(operations):
            results += await self.submit(part)
        return results

    def _parts(self, operations: Sequence[Operation]) -> list[list[Operation]]:
        parts: list[list[Operation]] = []
        left = 0
        for operation in operations:
            size = operation_size(operation)
            if not parts or size > left or len(parts[-1]) == self._settings.queued_operations_max:
                parts.append([])
                left = self._journal.store.entry_bytes_max - ENVELOPE_BYTES
            parts[-1].append(operation)
            left -= size
        return parts

    async def run(self) -> None:
        """Batch and submit queued requests until cancelled."""
        await self._journal.recovered.wait()
        async with asyncio.TaskGroup() as tasks:
            for lane in self._lanes:
                tasks.create_task(self._serve(lane))

    async def _serve(self, lane: Lane) -> None:
        while True:
            while not self._queue:
                self._wakeup.clear()
                await self._wakeup.wait()
            if requests := self._gather():
                await self._submit(lane, requests)

    def _gather(self) -> list[Request]:
        """Dequeue the requests for the next submission, skipping cancelled ones."""
        settings = self._settings
        if self._queued_large and not self._has_passed and not self._writer.is_away:
            overtaking = self._gather_overtaking()
            if overtaking:
                self._has_passed = True
                return overtaking
        self._has_passed = False
        gathered: list[Request] = []
        count = total = inline = bare = 0
        while self._queue and count < settings.submission_operations_max:
            request = self._queue[0]
            sizes = request.sizes
            # During a blob store outage, a request that needs a blob is submitted alone.
            is_apart = request.needs_blob and self._writer.is_away
            if gathered and (
                is_apart
                or total + sizes.total > settings.submission_blob_bytes_max
                or not self._fit(inline + sizes.inline, bare + sizes.bare)
            ):
                break
            self._take()
            if self._is_wanted(request):
                gathered.append(request)
                count += len(request.operations)
                total += sizes.total
                inline += sizes.inline
                bare += sizes.bare
                if is_apart:
                    break
        return gathered

    def _gather_overtaking(self) -> list[Request]:
        """Dequeue the requests that need no blob, ahead of the requests that need one.

        Otherwise they would wait until the blobs of other requests are stored. Requests for
        partitions that also have large records queued keep their position.
        """
        settings = self._settings
        looked_at = list(takewhile(_may_pass, islice(self._queue, PASSED_MAX)))
        # The partitions of the requests that stay queued, which nothing may overtake.
        taken = {
            name for request in looked_at if request.needs_blob for name in _partitions_of(request)
        }
        passing: list[Request] = []
        staying: list[Request] = []
        count = inline = 0
        for request in looked_at:
            partitions = _partitions_of(request)
            if request.needs_blob or not taken.isdisjoint(partitions):
                staying.append(self._queue.popleft())
                taken.update(partitions)
                continue
            count += len(request.operations)
            inline += request.sizes.inline
            is_full = (
                count > settings.submission_operations_max or inline > self._submission_bytes_max
            )
            if passing and is_full:
                break
            self._take()
            if self._is_wanted(request):
                passing.append(request)
        self._queue.extendleft(reversed(staying))
        return passing

    def _take(self) -> None:
        """Take the first request from the queue."""
        request = self._queue.popleft()
        self._queued_operations -= len(request.operations)
        self._queued_bytes -= request.sizes.total
        self._queued_large -= request.needs_blob

    def _is_wanted(self, request: Request) -> bool:
        """Whether a request's caller is still waiting. If not, record the request as refused."""
        if request.results.cancelled():
            self._refused_batches.note_all(request.operations)
            return False
        return True

    def _put_back(self, requests: list[Request]) -> None:
        """Put requests back at the front of the queue."""
        for request in reversed(requests):
            self._queue.appendleft(request)
            self._queued_operations += len(request.operations)
            self._queued_bytes += request.sizes.total
            self._queued_large += request.needs_blob
        self._wakeup.set()

    def _fit(self, inline_bytes: int, bare_bytes: int) -> bool:
        """Whether requests with these total sizes fit in one submission."""
        bytes_max = self._submission_bytes_max
        if inline_bytes <= bytes_max:
            return True
        return (
            self._may_spill
            and inline_bytes <= self._settings.spill_bytes_max
            and (bare_bytes <= bytes_max)
        )

    @property
    def _may_spill(self) -> bool:
        """Whether small record batches may be spilled into a shared blob."""
        return self._settings.spill_bytes_max > 0 and not self._writer.is_away

    def _inline_bytes_max(self, contents: _Contents) -> int | None:
        """Return the maximum size of a batch that stays inline, or None if all stay inline."""
        if contents.inline_bytes > self._submission_bytes_max:
            spills = self._settings.spill_bytes_max > 0 and (self._may_spill or contents.needs_blob)
            if (
                (spills or contents.inline_bytes > self._entry_bytes_max)
                and contents.bare_bytes <= self._entry_bytes_max
                and any(isinstance(operation, Append) for operation in contents.operations)
            ):
                return ALL_IN_BLOB
        return self._journal.store.inline_bytes_max if contents.needs_blob else None

    async def _submit(self, lane: Lane, requests: list[Request]) -> None:
        """Submit requests until each has an outcome, dropping those that are cancelled."""
        contents = _contents_of(requests)
        if not self._reserve.has_room_for(contents.total_bytes):
            requests = await self._with_room(requests)
            contents = _contents_of(requests)
        while requests:
            if held_back := self._refused_batches.hold_back(contents.operations):
                requests = self._without(requests, held_back)
                if not requests:
                    return
                contents = _contents_of(requests)
            if contents.needs_blob or self._writer.is_away:
                self._note_waiting(requests)
            inline_bytes_max = self._inline_bytes_max(contents)
            wants_blob = inline_bytes_max is not None
            self._wanting_blobs += wants_blob
            try:
                await lane.submit(
                    contents.operations,
                    inline_bytes_max,
                    partial(_are_all_waiting, requests),
                    partial(_hand_over, requests),
                )
            except Abandoned:
                requests = [request for request in requests if self._is_wanted(request)]
                contents = _contents_of(requests)
            except (Unavailable, Indeterminate) as error:
                self._refuse(requests, error)
                return
            else:
                return
            finally:
                self._wanting_blobs -= wants_blob

    def _without(self, requests: list[Request], results: Mapping[int, Refused]) -> list[Request]:
        """Remove the held-back operations listed in `results`, and complete any emptied request."""
        remaining: list[Request] = []
        start = 0
        for request in requests:
            numbered = list(enumerate(request.operations, start))
            held_back = [
                (index - start, results[index]) for index, _ in numbered if index in results
            ]
            operations = [operation for index, operation in numbered if index not in results]
            rest = self._request_of(operations, request.results, [*held_back, *request.held_back])
            if operations:
                remaining.append(rest)
            else:
                _hand_over([rest], [])
            start += len(numbered)
        return remaining

    def _note_waiting(self, requests: list[Request]) -> None:
        """Tell the blob writer whether requests that need no blob are blocked by blob writes."""
        others_wait = not all(request.needs_blob for request in chain(requests, self._queue))
        self._writer.note_waiting(others_wait=others_wait)

    def _refuse(self, requests: list[Request], error: TidingsError) -> None:
        """Fail the callers' requests with an error."""
        if isinstance(error, NotStored):
            # The requests that need no blob are submitted again.
            self._put_back([request for request in requests if not request.needs_blob])
            requests = [request for request in requests if request.needs_blob]
        for request in requests:
            self._refused_batches.note_all(request.operations)
            if not request.results.done():
                request.results.set_exception(type(error)(str(error)))

    async def _with_room(self, requests: list[Request]) -> list[Request]:
        """Reject the requests for which there is no disk space, and return the remaining ones."""
        with suppress(Unavailable):
            await self._reserve.look()
        left: list[Request] = []
        for request in requests:
            refusal = self._reserve.refusal_of(request.operations)
            if refusal is None:
                left.append(request)
            else:
                self._refuse([request], refusal)
        return left


def _contents_of(requests: list[Request]) -> _Contents:
    operations: list[Operation] = []
    total = inline = bare = 0
    needs_blob = False
    for request in requests:
        operations += request.operations
        total += request.sizes.total
        inline += request.sizes.inline
        bare += request.sizes.bare
        needs_blob |= request.needs_blob
    return _Contents(operations, total, inline, bare, needs_blob)


def _may_pass(request: Request) -> bool:
    return all(isinstance(operation, _MAY_PASS) for operation in request.operations)


def _partitions_of(request: Request) -> list[TopicPartition]:
    return [
        operation.partition for operation in request.operations if isinstance(operation, Append)
    ]


def _are_all_waiting(requests: list[Request]) -> bool:
    """Whether all callers are still waiting."""
    return not any(request.results.cancelled() for request in requests)


def _hand_over(requests: list[Request], results: list[Result]) -> None:
    """Give each caller the results of its operations."""
    start = 0
    for request in requests:
        end = start + len(request.operations)
        if request.results.done():
            pass
        elif request.held_back:
            request.results.set_result(_with_held_back(request, results[start:end]))
        else:
            request.results.set_result(results[start:end])
        start = end


def _with_held_back(request: Request, results: list[Result]) -> list[Result]:
    for position, result in request.held_back:
        results.insert(position, result)
    return results

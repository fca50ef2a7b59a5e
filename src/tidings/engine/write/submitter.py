"""Batches a node's own operations into submissions, and passes each to a free lane.

While all lanes are busy, the next submission accumulates. With one lane, a producer's appends to a
partition are applied in the order of their calls (B6). With more lanes that order is not
guaranteed, but latency is lower when publishing is slow.

A request that needs a blob is submitted once the uploader has stored it, so no submission waits for
the blob store.

Every request that leaves the queue without being stored is reported to `refused_batches`, which is
consulted just before each submission (R5).
"""

import asyncio
import math
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import cast

from tidings.core.entry import Append, Inline, Operation, check_operation, operation_size
from tidings.core.levels import BASE_LEVEL, NEWEST_LEVEL
from tidings.core.needed_levels import needed_level
from tidings.core.results import Result
from tidings.core.space import Space
from tidings.engine.journal import Journal
from tidings.engine.settings import Settings
from tidings.engine.wakeup import Wakeup
from tidings.engine.write.blob_writer import BlobWriter
from tidings.engine.write.contents import Contents
from tidings.engine.write.handovers import UPLOAD_WAIT_S, Handovers
from tidings.engine.write.lane import Abandoned, BlobDoomed, Lane, refers_to_blob
from tidings.engine.write.linger import TIMEOUT_SHARE, LingerTimes
from tidings.engine.write.link import UPLOAD_S
from tidings.engine.write.places import Places
from tidings.engine.write.refused_batches import RefusedBatches
from tidings.engine.write.request import OnProgress, Outcome, Request, Sender
from tidings.engine.write.request_queue import RequestQueue, Waiting
from tidings.engine.write.reserve import Reserve
from tidings.engine.write.sizes import ENVELOPE_BYTES, InlineLimits, sizes_of
from tidings.engine.write.upload import Fate, Upload
from tidings.engine.write.uploader import LINGER_RETRY_S, Uploader
from tidings.errors import Indeterminate, InvalidRequest, TidingsError, Unavailable
from tidings.inputs.topic_configs import TopicDefaults
from tidings.ports import Peers

UPLOAD_MARGIN_S = 4 * UPLOAD_S
"""A request is not uploaded in this last part of its timeout, or in the last half if that is
shorter.
"""


class Submitter:
    """Submits the operations of a node's clients to the journal."""

    def __init__(
        self,
        journal: Journal,
        lanes: Sequence[Lane],
        *,
        new_upload_lane: Callable[[int], Lane],
        peers: Peers,
        writer: BlobWriter,
        reserve: Reserve,
        refused_batches: RefusedBatches,
        topic_defaults: TopicDefaults,
        settings: Settings,
    ) -> None:
        self._journal = journal
        self._lanes = lanes
        self._reserve = reserve
        self._refused_batches = refused_batches
        self._linger_times = LingerTimes(journal, topic_defaults)
        self._settings = settings
        self._entry_bytes_max = journal.store.entry_bytes_max - ENVELOPE_BYTES
        self._limits = InlineLimits(journal.store.inline_bytes_max, self._entry_bytes_max)
        self._loop = asyncio.get_running_loop()
        self._queue = RequestQueue(
            settings, min(settings.submission_bytes_max, self._entry_bytes_max)
        )
        self.check_queue = self._queue.check_invariants
        self._wakeup = Wakeup()
        self._is_stopping = False
        self._uploader = Uploader(
            journal,
            self._queue,
            new_lane=new_upload_lane,
            writer=writer,
            refused_batches=refused_batches,
            with_room=self._with_room,
            wake_submitter=self._wakeup.set,
            settings=settings,
        )
        self.handovers = Handovers(peers, self._queue, self._uploader.notify)

    async def submit(
        self, operations: Sequence[Operation], space: Space | None = None
    ) -> list[Result]:
        """Apply operations atomically and in order, and return the result of each.

        If the caller is cancelled, the operations may or may not take effect. `space` replaces
        what they declare.

        Raises:
            InvalidRequest: The operations do not fit in one entry even without their records, are
                larger than the queue, or contain values of the wrong type.
            Unavailable: Too many operations are waiting, their blob could not be stored, or the
                disk is nearly full. They definitely had no effect.
            Indeterminate: It is not known whether they took effect.
        """
        for operation in operations:
            check_operation(operation)
        request = self._request_of(list(operations), (), math.inf, None)
        request.space = space
        if request.sizes.total > self._settings.queued_bytes_max:
            self._refused_batches.note_request(request)
            raise InvalidRequest(
                f"the request is too large: send at most {self._settings.queued_bytes_max} bytes "
                "at once"
            )
        # Only a request with senders can have errors among its outcomes.
        return cast("list[Result]", await self._enqueue(request, math.inf, None))

    def submit_soon(
        self,
        operations: list[Operation],
        senders: Sequence[Sender | None] = (),
        timeout_s: float = math.inf,
        on_progress: OnProgress | None = None,
        places: Places | None = None,
    ) -> asyncio.Future[list[Outcome]]:
        """Like `submit`, but return a future for the outcomes or the error.

        The values of operations must have the right types: this is not checked. An empty queue
        accepts any amount of record bytes, so the caller must bound them. `Log.append_soon`
        describes the arguments.

        Raises:
            InvalidRequest, Unavailable: See `submit`. Raised only if the failure is known
                immediately.
        """
        request = self._request_of(operations, senders, timeout_s, on_progress)
        return self._enqueue(request, timeout_s, places)

    @contextmanager
    def holding_places(self) -> Iterator[Places]:
        """Take a position in the queue for batches that will be submitted later (B6)."""
        self._queue.add_places(places := Places())
        try:
            yield places
        finally:
            self._queue.remove_places(places)
            self._uploader.notify()

    def release_places(self, places: Places, keys: Sequence[Hashable]) -> None:
        """Give up the places of batches that have been submitted or rejected."""
        self._queue.release_places(places, keys)
        self._uploader.notify()

    def note_departure(self) -> None:
        """Drop the waiting batches of senders that have left (B7)."""
        self._uploader.drop_abandoned_soon()

    def note_stall(self, sender: Sender) -> None:
        """End the linger if it holds up an idempotent producer whose connection is full."""
        if any(
            own is sender and type(batch) is Append and batch.producer is not None
            for request in self.handovers.pending
            if sender in request.senders
            for own, batch in zip(request.senders, request.operations, strict=True)
        ):
            self._uploader.end_linger()

    @property
    def may_linger(self) -> bool:
        """Whether requests linger now, or new ones could."""
        return bool(self.handovers.pending) or self._linger_times.is_configured()

    async def stop_lingering(self) -> None:
        """Let no request linger from now on, and wait until all that did have an outcome."""
        self._is_stopping = True
        while self.handovers.pending:
            self._uploader.end_linger()
            await asyncio.sleep(LINGER_RETRY_S)

    def has_room_to_linger(self) -> bool:
        """Whether some topics linger, and at least half of the queue is free."""
        totals, settings = self._queue.totals, self._settings
        return (
            self._linger_times.is_configured()
            and 2 * totals.operation_count < settings.queued_operations_max
            and 2 * totals.size_bytes < settings.queued_bytes_max
        )

    def _enqueue(
        self, request: Request, timeout_s: float, places: Places | None
    ) -> asyncio.Future[list[Outcome]]:
        times = self._linger_times
        linger_times_s = times.of(request.operations) if times.is_configured() else ()
        try:
            self._check(request, lingers=bool(linger_times_s))
        except TidingsError:
            self._refused_batches.note_request(request)
            raise
        if linger_times_s:
            prompt = self._let_linger(request, linger_times_s, timeout_s, places)
            if prompt is None:
                return request.results
            request = prompt
        if request.needs_blob:
            for part in self._small_and_large(request):
                self._queue.add(part, places)
        else:
            self._queue.add(request, places)
        if self._queue.upload_bytes or not self._queue.may_spill:
            self._uploader.note_arrival()
            if self._queue.is_spilling and self._queue.totals.is_bulk(request):
                # The uploader wakes the submitter when the request can go on.
                return request.results
        self._wakeup.set()
        return request.results

    def _let_linger(
        self, request: Request, times_s: Sequence[float], timeout_s: float, places: Places | None
    ) -> Request | None:
        """Queue the part of a request that lingers (B8), and return the other part, if any."""
        lingering, prompt = request.split(
            [bool(time_s) or not request.senders for time_s in times_s]
        )
        assert lingering is not None
        now_s = self._loop.time()
        linger_s = min(TIMEOUT_SHARE * timeout_s, *filter(None, times_s))
        lingering.due_s = now_s if self._is_stopping else now_s + linger_s
        lingering.deadline_s = _deadline_s(now_s, timeout_s)
        lingering.needs_blob = lingering.has_waited = True
        wait_s = min(2 * TIMEOUT_SHARE * timeout_s, max(times_s) + UPLOAD_WAIT_S)
        self.handovers.admit(lingering, wait_s, places)
        self._queue.add(lingering, places)
        self._uploader.note_lingering()
        return prompt

    def _small_and_large(self, request: Request) -> list[Request]:
        """Split off the batches of the partitions that have no large one."""
        if not request.senders:
            return [request]
        large_keys = {
            key
            for key, batch in zip(request.order_keys, request.operations, strict=True)
            if type(batch) is Append
            and type(batch.payload) is Inline
            and len(batch.payload.data) > self._limits.batch_bytes_max
        }
        return [part for part in reversed(request.split_by(large_keys)) if part is not None]

    def _request_of(
        self,
        operations: list[Operation],
        senders: Sequence[Sender | None],
        timeout_s: float,
        on_progress: OnProgress | None,
    ) -> Request:
        limits = self._limits
        sizes = sizes_of(operations, limits.batch_bytes_max)
        needs_blob = sizes.has_large_batch or sizes.inline > self._entry_bytes_max
        deadline_s = _deadline_s(self._loop.time(), timeout_s) if needs_blob else math.inf
        arrivals = self._refused_batches.arrive(len(operations))
        results = self._loop.create_future()
        return Request(
            operations,
            results,
            sizes,
            needs_blob,
            arrivals,
            senders,
            deadline_s,
            limits,
            on_progress,
        )

    def _check(self, request: Request, *, lingers: bool) -> None:
        """Raise InvalidRequest or Unavailable if a request cannot be queued."""
        settings, operations, sizes = self._settings, request.operations, request.sizes
        level = max(self._journal.state.level, BASE_LEVEL)  # Z4
        if level < NEWEST_LEVEL and any(
            needed_level(operation) > level for operation in operations
        ):
            raise Unavailable(
                "a node in the cluster may run an older version of Tidings that does not support "
                "this operation: upgrade it, or try again"
            )
        if (
            sizes.bare > self._entry_bytes_max and (lingers or sizes.inline > self._entry_bytes_max)
        ) or len(operations) > settings.queued_operations_max:
            raise InvalidRequest(
                f"the request is too large: send at most {settings.queued_operations_max} "
                f"operations and {self._entry_bytes_max} bytes at once, not counting record batches"
            )
        totals = self._queue.totals
        # A backlog of uploads must not lock out the requests that need none.
        queued_bytes = totals.small_bytes + (totals.large_bytes if request.needs_blob else 0)
        if lingers:
            queued_bytes += totals.lingering_bytes
        if totals.operation_count and (
            totals.operation_count + len(operations) > settings.queued_operations_max
            or queued_bytes + sizes.total > settings.queued_bytes_max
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
        """Upload and submit queued requests until cancelled."""
        await self._journal.recovered.wait()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._uploader.run())
            for lane in self._lanes:
                tasks.create_task(self._serve(lane))

    async def _serve(self, lane: Lane) -> None:
        while True:
            while not (items := self._queue.take_submission()):
                self._wakeup.clear()
                await self._wakeup.wait()
            await self._submit(lane, items)

    async def _submit(self, lane: Lane, items: list[Waiting]) -> None:
        """Submit requests and at most one upload, or return them to the queue for another try."""
        size_bytes = 0
        for item in items:
            if isinstance(item, Request):
                size_bytes += item.sizes.total
            else:
                self._uploader.wake()
        if not self._reserve.has_room_for(size_bytes):
            admitted = {*await self._admit([item for item in items if type(item) is Request])}
            items = [item for item in items if type(item) is Upload or item in admitted]
        items, upload, requests, operations = self._wanted(items)
        contents = Contents(requests, operations, self._refused_batches)
        operations = contents.operations()
        blob = None
        if upload is not None and refers_to_blob(operations):
            lane, blob = upload.lane, upload.blob
        try:
            if operations:
                await lane.settle(operations, blob, contents.wanted, contents.hand_over)
            else:
                contents.hand_over([])
        except (Abandoned, BlobDoomed) as interruption:
            self._queue.put_back(items)
            if upload is not None and isinstance(interruption, BlobDoomed):
                upload.end(Fate.DOOMED)
            return
        except (Unavailable, Indeterminate) as error:
            for request in requests:
                self._refused_batches.refuse(request, error)
            if isinstance(error, Unavailable):
                # No other node has the submission, so no entry will refer to the blob.
                blob = None
        else:
            if upload and blob and not refers_to_blob(contents.operations()):
                # The blob's batches were abandoned, and their resends can take it over.
                upload.retain(lambda _request: None)
                self._queue.spare_uploads.append(upload)
                self._uploader.wake()
                return
        if upload is not None:
            upload.end(Fate.UNUSED if blob is None else Fate.USED)

    def _wanted(
        self, items: list[Waiting]
    ) -> tuple[list[Waiting], Upload | None, list[Request], list[Operation]]:
        """Drop what is abandoned (B7). Return the items, upload, requests and operations left."""
        drop_abandoned = self._refused_batches.drop_abandoned
        wanted: list[Waiting] = []
        upload = None
        requests: list[Request] = []
        operations: list[Operation] = []
        for item in items:
            if isinstance(item, Request):
                is_suspect = item.has_waited or item.results.done()
                if (request := drop_abandoned(item) if is_suspect else item) is not None:
                    wanted.append(request)
                    requests.append(request)
                    operations += request.operations
                continue
            item.retain(drop_abandoned)
            if not item.requests:
                self._queue.spare_uploads.append(item)
                continue
            wanted.append(upload := item)
            requests += upload.requests
            for request in upload.requests:
                operations += upload.stored(request)
        return wanted, upload, requests, operations

    async def _with_room(self, requests: list[Request], size_bytes: int) -> list[Request]:
        """Reject the requests for which there is no disk space, and return the remaining ones."""
        if self._reserve.has_room_for(size_bytes):
            return requests
        return await self._admit(requests)

    async def _admit(self, requests: list[Request]) -> list[Request]:
        """Like `_with_room`, once it is known that the disk may be too full."""
        with suppress(Unavailable):
            await self._reserve.look()
        admitted: list[Request] = []
        for request in requests:
            spaces = (request.space or operation.space for operation in request.operations)
            refusal = self._reserve.refusal_of(spaces)
            if refusal is None:
                admitted.append(request)
            else:
                self._refused_batches.refuse(request, refusal)
        return admitted


def _deadline_s(now_s: float, timeout_s: float) -> float:
    """Return `Request.deadline_s` for a request that has just arrived."""
    return now_s + max(timeout_s / 2, timeout_s - UPLOAD_MARGIN_S)

"""Stores the record batches of queued requests in blobs, before the requests are submitted.

An upload begins at once if no other is pending. Otherwise requests accumulate for
`upload_interval_s`, or until they fill a blob, which bounds the rate of puts. The bytes in flight
are bounded by the window of the link.

A lane's blobs must be named in the order of their numbers (X1), but uploads finish in any order. So
each pending upload has a lane of its own.

Lingering requests have uploads of their own, which begin when they are due (B8).

An upload that all requests have left is *spare*. It is kept for a while, for their resends.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress

from tidings.core.entry import Append, Operation
from tidings.core.fold.appends import reuses_sequence
from tidings.core.producers import PlacedBatch
from tidings.core.results import Placed, Result
from tidings.engine.journal import Journal
from tidings.engine.settings import Settings
from tidings.engine.write.blob_writer import BlobWriter, NotStored
from tidings.engine.write.lane import Lane, StoredBlob
from tidings.engine.write.refused_batches import HELD_BACK, RefusedBatches
from tidings.engine.write.request import Outcome, Request
from tidings.engine.write.request_queue import RequestQueue
from tidings.engine.write.sizes import ALL_IN_BLOB, ENVELOPE_BYTES
from tidings.engine.write.upload import Fate, Upload
from tidings.errors import Unavailable
from tidings.system.shielding import shielded

SPILL_PAUSE_S = 30.0
"""How long small batches stay inline after an upload has failed, unless another one succeeds."""

SPARE_S = 10.0
"""How long a stored blob waits for the resends of its batches. Clients retry within a second."""

LINGER_RETRY_S = 0.025
"""The interval between attempts while lingering requests are due, but cannot all be uploaded."""

BACKLOG_S = 2.0
"""No upload begins if the submissions of the pending ones would outlast its put by this much."""

UPLOADS_MIN = 2
"""The number of uploads that may be pending however slow the order store is."""

_TOO_LATE = NotStored(
    "the blob store is too slow to store these records before the request times out: try again"
)


def upload_interval_s(settings: Settings, put_s: float) -> float:
    """Return how long after a pending upload the next one begins, if puts take `put_s`.

    Overlapping quick puts would save little time and make more of them, so the interval is then
    long enough for each to finish first.
    """
    doubled_s = 2 * settings.upload_interval_s
    return doubled_s if put_s < doubled_s else settings.upload_interval_s


class Uploader:
    """Turns the requests that need a blob into stored uploads, which the submitter then takes."""

    def __init__(
        self,
        journal: Journal,
        queue: RequestQueue,
        *,
        new_lane: Callable[[int], Lane],
        writer: BlobWriter,
        refused_batches: RefusedBatches,
        with_room: Callable[[list[Request], int], Awaitable[list[Request]]],
        wake_submitter: Callable[[], None],
        settings: Settings,
    ) -> None:
        """`with_room` refuses requests if the disk has no space, and returns the others."""
        self._journal = journal
        self._queue = queue
        self._new_lane = new_lane
        self._writer = writer
        self._refused_batches = refused_batches
        self._with_room = with_room
        self._wake_submitter = wake_submitter
        self._settings = settings
        self._loop = asyncio.get_running_loop()
        self._lanes: list[Lane] = []
        # The uploads that have begun and are not yet settled, by their lane.
        self._pending: dict[Lane, Upload] = {}
        # The size of the pending uploads that are not yet stored.
        self._flying_bytes = 0
        self._begun_s = -math.inf
        self._failed_s = -math.inf
        self._overdue_count = 0
        self._is_drop_due = False
        self._wakeup = asyncio.Event()
        # The loop time until which the task for lingering requests sleeps, and its alarm.
        self._lingers_until_s = math.inf
        self._lingering_wakeup = asyncio.Event()
        self._lingering_begun_s = -math.inf
        # The loop time at which lingering requests are uploaded even if they are not due.
        self._early_s = math.inf

    def wake(self) -> None:
        """Check whether an upload can begin."""
        has_failed = self._loop.time() <= self._failed_s + SPILL_PAUSE_S
        self._queue.may_spill = not (has_failed or self._overdue_count)
        self._wakeup.set()

    def note_arrival(self) -> None:
        """Like `wake`, unless the new request can only wait for a pending upload to end."""
        uploads = self._pending.values()
        is_busy = len(uploads) >= self._settings.uploads_max and self._queue.may_spill
        if not is_busy or any(upload.vacancies or upload.lingers for upload in uploads):
            self.wake()

    def notify(self) -> None:
        """Check whether an upload or a submission can begin."""
        self.wake()
        self.note_lingering()
        self._wake_submitter()

    def note_lingering(self) -> None:
        """Check whether the upload of lingering requests must begin earlier than planned."""
        if self._queue.lingering_due_s < self._lingers_until_s or self._queue.is_lingering_full:
            self._lingering_wakeup.set()

    def end_linger(self) -> None:
        """Upload the lingering requests as soon as the bound on the rate of puts allows."""
        interval_s = upload_interval_s(self._settings, self._writer.link.typical_s)
        self._early_s = max(self._loop.time(), self._lingering_begun_s + interval_s)
        self._lingering_wakeup.set()

    def drop_abandoned_soon(self) -> None:
        """Drop the batches that nobody waits for (B7), so that they delay no others."""
        if not self._is_drop_due:
            self._is_drop_due = True
            self._loop.call_soon(self._drop_abandoned)

    def _drop_abandoned(self) -> None:
        self._is_drop_due = False
        self._queue.retain(self._refused_batches.drop_abandoned)
        self.notify()

    def _watch(self, requests: list[Request]) -> None:
        """Let requests leave their upload as soon as they time out."""
        for request in requests:
            request.results.add_done_callback(self._note_done)

    def _note_done(self, results: asyncio.Future[list[Outcome]]) -> None:
        if results.cancelled():
            self.drop_abandoned_soon()

    async def run(self) -> None:
        """Begin uploads until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._writer.delete_discarded())
            tasks.create_task(self._upload_lingering(tasks))
            while True:
                await self._until_due()
                self._watch(self._queue.take_over_uploads())
                upload = self._next_upload(lingers=False) if self._queue.upload_bytes else None
                self._queue.is_accumulating = upload is not None and upload.spills
                self._wake_submitter()
                if upload is None:
                    await self._until_woken()
                else:
                    self._begun_s = self._loop.time()
                    self._begin(upload, tasks)

    async def _upload_lingering(self, tasks: asyncio.TaskGroup) -> None:
        queue = self._queue
        await self._lingering_wakeup.wait()
        while True:
            self._lingers_until_s = due_s = min(queue.lingering_due_s, self._early_s)
            self._lingering_wakeup.clear()
            if not queue.is_lingering_full:
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(None if due_s == math.inf else due_s):
                        await self._lingering_wakeup.wait()
                        continue
            self._early_s = math.inf
            self._watch(queue.take_over_uploads(lingers=True))
            upload = self._next_upload(lingers=True)
            self.notify()
            if upload is not None:
                self._lingering_begun_s = self._loop.time()
                self._begin(upload, tasks)
            is_blocked = queue.lingering_due_s <= self._loop.time() or (
                upload is None and queue.totals.lingering_bytes
            )
            await asyncio.sleep(LINGER_RETRY_S if is_blocked else 0)

    def _begin(self, upload: Upload, tasks: asyncio.TaskGroup) -> None:
        self._limit_spares()
        self._watch(upload.requests)
        self._pending[upload.lane] = upload
        self._flying_bytes += upload.size_bytes
        tasks.create_task(self._carry_out(upload))

    async def _until_woken(self) -> None:
        await self._wakeup.wait()
        self._wakeup.clear()

    async def _until_due(self) -> None:
        """Let requests accumulate while an upload is pending, for a limited time."""
        if not self._pending:
            return
        settings = self._settings
        interval_s = upload_interval_s(settings, self._writer.link.typical_s)
        with suppress(TimeoutError):
            async with asyncio.timeout_at(self._begun_s + interval_s):
                while self._queue.upload_bytes < settings.submission_blob_bytes_max and not all(
                    upload.lingers for upload in self._pending.values()
                ):
                    await self._until_woken()

    def _has_room(self) -> bool:
        """Whether the number and size of uploads allow another."""
        settings, spares = self._settings, self._stored_spares()
        pending = [upload for upload in self._pending.values() if upload not in spares]
        return (
            len(pending) < settings.uploads_max
            and sum(upload.size_bytes for upload in pending) < settings.uploading_bytes_max
            # Each upload needs its own submission, so the order store must keep up too.
            and not self._queue.is_upload_ready
            and (len(pending) < UPLOADS_MIN or not self._is_backlog(len(pending)))
        )

    def _is_backlog(self, upload_count: int) -> bool:
        """Whether the order store is so slow that requests should rather share a later upload."""
        latest = max(self._lanes, key=lambda lane: lane.folded_s)
        submission_s = max(
            lane.submission_s for lane in self._lanes if lane.is_waiting or lane is latest
        )
        return upload_count * submission_s > self._writer.link.typical_s + BACKLOG_S

    def _stored_spares(self) -> list[Upload]:
        return [upload for upload in self._queue.spare_uploads if upload.blob is not None]

    def _limit_spares(self) -> None:
        """Discard the oldest stored spares, until they are within the limits for other uploads."""
        settings, spares = self._settings, self._stored_spares()
        while len(spares) > settings.uploads_max or (
            sum(upload.size_bytes for upload in spares) > settings.uploading_bytes_max
        ):
            self._discard(spares.pop(0))

    def _discard(self, spare: Upload) -> None:
        self._queue.spare_uploads.remove(spare)
        spare.end(Fate.UNUSED)

    def _next_upload(self, *, lingers: bool) -> Upload | None:
        """Form an upload. Return None if there is no room for the next request."""
        if not self._has_room():
            return None
        room_bytes = self._writer.link.window_bytes(self._loop.time()) - self._flying_bytes
        return self._queue.take_upload(
            self._free_lane(),
            room_bytes,
            self._dismiss,
            may_exceed=not self._flying_bytes,
            lingers=lingers,
        )

    def _free_lane(self) -> Lane:
        """Return the first free lane, so that few lanes reserve blob numbers."""
        if len(self._lanes) == len(self._pending):
            self._lanes.append(self._new_lane(len(self._lanes)))
        return next(lane for lane in self._lanes if lane not in self._pending)

    def _dismiss(self, request: Request, is_next: bool) -> bool:  # noqa: FBT001 -- a callback
        """Complete a request whose upload would be wasted; return whether it was one.

        Otherwise a slow link would be busy with requests that time out, and with their resends.
        """
        results: list[Result] | None = None
        if request.results.cancelled() or self._loop.time() > request.deadline_s:
            self._refused_batches.refuse(request, _TOO_LATE)
            return True
        if is_next and self._refused_batches.follows_refusal(request):
            self._refused_batches.note_request(request)
            results = [HELD_BACK] * len(request.operations)
        elif all(map(self._original_of, request.operations)):
            results = [*filter(None, map(self._original_of, request.operations))]
        if results is not None:
            request.complete(results)
        return results is not None

    def _original_of(self, batch: Operation) -> Placed | None:
        """Return the fold's result for an idempotent batch that is already in the log."""
        state = self._journal.state
        if type(batch) is not Append or not batch.producer or batch.topic_id not in state.topic_ids:
            return None
        partition = state.partitions.get(batch.partition)
        if partition is None or reuses_sequence(state, batch, partition):
            return None
        found = partition.producers.check(batch.producer, batch.record_count)
        return Placed(found.base_offset, duplicate=True) if isinstance(found, PlacedBatch) else None

    async def _carry_out(self, upload: Upload) -> None:
        """Store an upload's blob, and have it deleted unless the submitter has used it."""
        while await self._store(upload):
            assert upload.blob is not None
            name = upload.blob.name
            upload.fate = self._loop.create_future()
            self.notify()
            fate = await self._fate_of(upload)
            if fate is not Fate.USED:
                # A doomed blob may have been stored after upkeep had deleted it.
                await self._writer.discard(name)
            if fate is not Fate.DOOMED:
                break
            self._flying_bytes += upload.size_bytes
        del self._pending[upload.lane]
        self.notify()

    async def _fate_of(self, upload: Upload) -> Fate:
        """Wait until a stored upload has been submitted, or has been spare for too long."""
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(SPARE_S):
                    return await shielded(upload.fate)
            if upload in self._queue.spare_uploads:
                self._discard(upload)

    async def _store(self, upload: Upload) -> bool:
        """Store an upload's blob. Return False if the upload was dissolved instead."""
        try:
            requests = await self._with_room(upload.requests, upload.size_bytes)
            inline_bytes_max = self._plan(upload, requests)
            if inline_bytes_max is None:
                self._queue.dissolve(upload, requests)
                return False
            upload.blob = await self._put(upload, inline_bytes_max)
        except Unavailable as error:
            self._fail(upload, error)
            return False
        finally:
            self._flying_bytes -= upload.size_bytes
        self._failed_s = -math.inf
        return True

    async def _put(self, upload: Upload, inline_bytes_max: int) -> StoredBlob:
        timer = self._loop.call_later(self._writer.link.hedge_s, self._note_overdue, upload)
        try:
            return await upload.lane.store(
                upload.fix_contents(),
                inline_bytes_max,
                self._queue.delays_small_requests,
                stays_in_zone=upload.lingers,
            )
        finally:
            timer.cancel()
            self._overdue_count -= upload.is_overdue
            upload.is_overdue = False

    def _note_overdue(self, upload: Upload) -> None:
        upload.is_overdue = True
        self._overdue_count += 1
        self._queue.isolate_overdue_uploads()
        self.notify()

    def _plan(self, upload: Upload, requests: list[Request]) -> int | None:
        """Limit an upload to `requests`, and return the largest batch size that stays inline.

        Return None if the requests need no blob after all.
        """
        upload.requests = requests
        store = self._journal.store
        entry_bytes_max = store.entry_bytes_max - ENVELOPE_BYTES
        inline_bytes = sum(request.sizes.inline for request in requests)
        bare_bytes = sum(request.sizes.bare for request in requests)
        is_too_large = upload.spills or inline_bytes > entry_bytes_max
        if (upload.lingers and requests) or (is_too_large and bare_bytes < inline_bytes):
            upload.entry_bytes = bare_bytes
            return ALL_IN_BLOB
        upload.entry_bytes = inline_bytes
        return store.inline_bytes_max if any(request.needs_blob for request in requests) else None

    def _fail(self, upload: Upload, error: Unavailable) -> None:
        """Refuse the requests that need the blob. The others are submitted without it."""
        refused = [request for request in upload.requests if request.needs_blob]
        self._queue.dissolve(
            upload, [request for request in upload.requests if not request.needs_blob]
        )
        for request in refused:
            self._refused_batches.refuse(request, error)

        def unless_large(request: Request) -> Request | None:
            if request.needs_blob:
                self._refused_batches.refuse(request, error)
            return None if request.needs_blob else request

        if isinstance(error, NotStored):
            self._failed_s = self._loop.time()
            # Each of them would wait for its own timeout, one after the other.
            self._queue.retain_in_tail(unless_large)

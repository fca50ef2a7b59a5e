"""Stores blobs with record bytes or index pages, and hedges their puts.

A *hedge* is a second put of the same bytes under the same name, which is harmless. It begins when
the first put is overdue, and the first to complete wins. The first put keeps running, because it is
ahead if the link is merely slow.
"""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final

from tidings.engine.retries import RetryingBlobStore
from tidings.engine.settings import Settings
from tidings.engine.write.link import STALL_S_MIN, BlobStoreLink
from tidings.errors import Unavailable
from tidings.ports import AccessDenied
from tidings.system.backoff import Backoff
from tidings.system.outage_log import OutageLog

logger = logging.getLogger(__name__)

HEDGES_MAX: Final = 4
"""The maximum number of hedges in flight."""

URGENT_ATTEMPTS_MAX: Final = 4
"""The number of attempts to store a blob while requests that need none wait for it. After an upload
has failed, there are only two, with a short pause.
"""

DELETIONS_MAX: Final = 1000
"""The number of unused blobs that may wait for their deletion before uploads wait too."""

Contender = Callable[[str, bytes], Awaitable[None]]
"""Given a blob's name and bytes, stores the blob or raises `Unavailable`."""


class NotStored(Unavailable):
    """A blob was not stored, and nothing that refers to it was submitted."""


class BlobWriter:
    """Writes one kind of a node's blobs, and learns how long their puts take."""

    def __init__(
        self, blobs: RetryingBlobStore, settings: Settings, barrier: Callable[[], Awaitable[None]]
    ) -> None:
        self._blobs = blobs
        self._barrier = barrier
        self._settings = settings
        self._loop = asyncio.get_running_loop()
        self._stalls = OutageLog(logger, "gave up on blob uploads", "uploads complete again")
        self._failed_deletions = OutageLog(
            logger, "could not delete unused blobs yet", "unused blobs are deleted again"
        )
        self._hedges = asyncio.Semaphore(HEDGES_MAX)
        self._urgent_attempts_max = URGENT_ATTEMPTS_MAX
        self._unused: asyncio.Queue[str] = asyncio.Queue(DELETIONS_MAX)
        self.link = BlobStoreLink()

    async def put(self, name: str, data: bytes, is_urgent: Callable[[], bool]) -> None:
        """Store a blob, with fewer retries while `is_urgent` is true.

        Raises:
            NotStored: The blob may be stored, now or later, but no entry may refer to it.
        """
        # An attempt that takes longer has timed out, in spite of its hedges.
        deadline_s = self._loop.time() + self._settings.blob_timeout_s
        put = partial(self._attempt, name, data, self._time_out)

        def may_retry(failure_count: int, _error: Exception) -> bool:
            has_attempts = failure_count < self._urgent_attempts_max or not is_urgent()
            return has_attempts and self._loop.time() < deadline_s

        is_hurried = is_urgent if self._urgent_attempts_max < URGENT_ATTEMPTS_MAX else None
        self.link.flying_bytes += len(data)
        try:
            await self._blobs.retries.call(put, may_retry, is_hurried)
        except Unavailable as error:
            self._urgent_attempts_max = 2
            # If this node is cut off from the journal, the number may have been collected already.
            self._delete_later(name)
            raise NotStored(f"record bytes could not be stored: {error}") from error
        finally:
            self.link.flying_bytes -= len(data)
        self._stalls.note_success()
        self._urgent_attempts_max = URGENT_ATTEMPTS_MAX

    async def put_patiently(self, name: str, data: bytes) -> None:
        """Store a blob that no request waits for. Only the store's own timeout ends an attempt.

        Raises:
            Unavailable: The blob may be stored, now or later. It is not deleted.
        """
        self.link.flying_bytes += len(data)
        try:
            await self._blobs.retries.call(partial(self._attempt, name, data))
        finally:
            self.link.flying_bytes -= len(data)

    async def delete(self, name: str) -> bool:
        """Delete a blob that no entry will refer to, and return whether that succeeded.

        In an outage, the blob is deleted later.
        """
        try:
            # If the order store has gone back, an append that was still on its way may have
            # named the blob.
            await self._barrier()
            await self._blobs.delete(name)
        except Unavailable as error:
            self._failed_deletions.note_failure(error)
            if not isinstance(error, AccessDenied):
                self._delete_later(name)
            return False
        self._failed_deletions.note_success()
        return True

    async def discard(self, name: str) -> None:
        """Have a blob deleted in the background: after a crash, deletions wait half a minute."""
        await self._unused.put(name)

    async def delete_discarded(self) -> None:
        """Delete unused blobs until cancelled."""
        while True:
            if not await self.delete(await self._unused.get()):
                await asyncio.sleep(self._settings.retry_max_s)

    def _delete_later(self, name: str) -> None:
        # Writes must not wait for a store that fails. Upkeep finds nearly all such blobs.
        with suppress(asyncio.QueueFull):
            self._unused.put_nowait(name)

    async def _put_once(self, name: str, data: bytes) -> None:
        stored_before, begun_s = self.link.stored_bytes, self._loop.time()
        await self._blobs.inner.put(name, data)
        self.link.note_put(len(data), stored_before, begun_s, self._loop.time())

    async def _attempt(self, name: str, data: bytes, *timeouts: Contender) -> None:
        """Run a put, its hedges and any timeout, and end with whichever of them ends first."""
        if not self._settings.hedges_uploads:
            await self._put_once(name, data)
            return
        outcome: asyncio.Future[Unavailable | None] = self._loop.create_future()

        async def race(contender: Contender) -> None:
            failure = None
            try:
                await contender(name, data)
            except Unavailable as error:
                failure = error
            if not outcome.done():
                outcome.set_result(failure)

        async with asyncio.TaskGroup() as tasks:
            contenders = self._put_once, self._hedge, *timeouts
            racing = [tasks.create_task(race(contender)) for contender in contenders]
            failure = await outcome
            for task in racing:
                task.cancel()
        if failure is not None:
            raise failure

    async def _hedge(self, name: str, data: bytes) -> None:
        """Once a put is overdue, repeat it until it succeeds. A hedge may hang too."""
        begun_s = self._loop.time()
        await self._sleep_until(lambda: begun_s + self.link.hedge_s)
        backoff = Backoff(self.link.hedge_s, math.inf)
        while True:
            async with self._hedges:
                interval_s = min(backoff.delay_s, max(STALL_S_MIN, self.link.hedge_s))
                next_s = self._loop.time() + interval_s
                with suppress(Unavailable, TimeoutError):
                    async with asyncio.timeout_at(next_s):
                        await self._put_once(name, data)
                    # The first put may have hung in a failover or a restore (K6, V6).
                    self._blobs.retries.failure_count += 1
                    return
            await asyncio.sleep(next_s - self._loop.time())
            backoff.double()

    async def _time_out(self, _name: str, _data: bytes) -> None:
        """Raise Unavailable once no put has completed for too long."""
        begun_s = self._loop.time()
        stall_s = self.link.stall_s(begun_s)
        await self._sleep_until(lambda: max(begun_s, self.link.progress_s) + stall_s)
        self.link.note_stall(stall_s, self._loop.time())
        reason = f"the blob store has completed no upload for {stall_s:.0f} s"
        self._stalls.note_failure(reason)
        raise Unavailable(reason)

    async def _sleep_until(self, deadline_s: Callable[[], float]) -> None:
        """Sleep until a loop time that may move into the future meanwhile."""
        reached_s = self._loop.time()
        while (next_s := deadline_s()) > reached_s:
            await asyncio.sleep(next_s - self._loop.time())
            reached_s = next_s

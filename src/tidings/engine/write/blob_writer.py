"""Writes the blobs of submissions, and limits blocking during a blob store outage.

A submission waits for its blob, and later submissions wait behind it. After a put has failed, the
writer therefore attempts only one put at a time, and fails that put's submission as soon as it
delays operations that need no blob. The attempt itself continues, to detect when the store has
recovered. A blob that is stored too late is deleted.
"""

import asyncio
import logging

from tidings.engine.settings import Settings
from tidings.engine.write.backoff import Backoff
from tidings.errors import Unavailable
from tidings.ports import BlobStore

logger = logging.getLogger(__name__)


class NotStored(Unavailable):
    """A blob was not stored, and nothing that refers to it was submitted."""


class _Try:
    """An attempt to store a blob during an outage."""

    def __init__(self, name: str, data: bytes, deadline_s: float) -> None:
        self.name = name
        self.data = data
        self.deadline_s = deadline_s
        self.is_over = False
        self.is_stored = False
        # Whether its submission is still waiting for it.
        self.is_wanted = True


class BlobWriter:
    """Writes a node's record data to the blob store."""

    def __init__(self, blobs: BlobStore, settings: Settings) -> None:
        self._blobs = blobs
        self._settings = settings
        # Whether the latest put failed, and why.
        self.is_away = False
        self._reason = ""
        # Whether other operations are queued behind a submission that is waiting for its blob.
        self._others_wait = False
        self._try: _Try | None = None
        self._begun = asyncio.Event()
        # Set when an attempt ends, or when other operations start waiting.
        self._changed = asyncio.Event()

    def note_waiting(self, *, others_wait: bool) -> None:
        """Record whether operations that need no blob are queued behind operations that do."""
        self._others_wait = others_wait
        if others_wait:
            self._changed.set()

    async def put(self, name: str, data: bytes) -> None:
        """Store a blob.

        Raises:
            NotStored: The blob is not stored yet; a put may still be in progress.
        """
        deadline_s = asyncio.get_running_loop().time() + self._settings.blob_timeout_s
        if not self.is_away:
            try:
                await self._blobs.put(name, data)
            except Unavailable as error:
                self.is_away, self._reason = True, str(error)
            else:
                return
        while self._try is not None:
            # The attempt belongs to another submission.
            await self._wait_for(self._try)
        own = self._try = _Try(name, data, deadline_s)
        self._begun.set()
        try:
            await self._wait_for(own)
        finally:
            own.is_wanted = own.is_over
        if not own.is_stored:
            raise NotStored(f"record bytes could not be stored: {self._reason}")

    async def delete(self, name: str) -> None:
        """Delete a blob that no entry will refer to. If that fails, the blob may remain."""
        try:
            await self._blobs.delete(name)
        except Unavailable as error:
            logger.warning("could not delete the unused blob %s yet: %s", name, error)

    async def _wait_for(self, each: _Try) -> None:
        """Wait until an attempt ends.

        Raises:
            NotStored: Other operations are waiting.
        """
        while not each.is_over:
            if self._others_wait:
                raise NotStored(f"record bytes could not be stored: {self._reason}")
            self._changed.clear()
            await self._changed.wait()

    async def run(self) -> None:
        """Carry out put attempts, one at a time, until cancelled."""
        while True:
            await self._begun.wait()
            self._begun.clear()
            assert self._try is not None, "a try has begun"
            await self._carry_out(self._try)
            self._try.is_over = True
            self._try = None
            self._changed.set()

    async def _carry_out(self, attempt: _Try) -> None:
        loop = asyncio.get_running_loop()
        backoff = Backoff(self._settings)
        while loop.time() <= attempt.deadline_s:
            await backoff.pause()
            try:
                await self._blobs.put(attempt.name, attempt.data)
            except Unavailable as error:
                self._reason = str(error)
            else:
                attempt.is_stored, self.is_away = True, False
                if not attempt.is_wanted:
                    # Its number may have been collected meanwhile, so nothing else would delete it.
                    await self.delete(attempt.name)
                return

"""Retries single requests to a store, with backoff, jitter and a deadline.

Object stores refuse a few requests all day, so a job of many requests would rarely finish if it
began again after each failure. All callers of a blob store therefore go through this module, and
stores send each request once.

A retried put can store a blob after another node has deleted it. So retries run in the caller's
task, and none begins after the call has ended: the caller learns of the last one, and then checks
whether the blob is still wanted (X1, K7).
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from itertools import count
from random import Random

from tidings.engine.settings import Settings
from tidings.errors import Indeterminate, Unavailable
from tidings.ports import AccessDenied, BlobStore
from tidings.store_wrappers import (
    BlobStoreWrapper,
    Call,
    Pending,
    Send,
)

MayRetry = Callable[[int, Exception], bool]
"""Given the number of failed attempts and the last error, returns whether to try again."""


class Retries:
    """Repeats idempotent requests that fail."""

    def __init__(self, settings: Settings, rng: Random) -> None:
        self._settings = settings
        self._rng = rng
        self.failure_count = 0
        """The number of failed attempts of all calls, including puts that a hedge has overtaken."""

    async def call[T](
        self,
        request: Callable[[], Awaitable[T]],
        may_retry: MayRetry = lambda *_: True,
        is_hurried: Callable[[], bool] | None = None,
    ) -> T:
        """Send a request until it succeeds, and return its result.

        Retries end `blob_timeout_s` after the first failure, so a request that hung until the
        store's own timeout is retried too. For `is_hurried`, see `Backoff.pause`.

        Raises:
            Unavailable, Indeterminate: The error of the last attempt.
            AccessDenied: The store rejects this client. This is not retried.
        """
        backoff = self._settings.backoff(self._rng)
        deadline_s = math.inf
        attempts = count(1)
        while True:
            try:
                return await request()
            except AccessDenied:
                raise
            except (Unavailable, Indeterminate) as error:
                self.failure_count += 1
                now_s = asyncio.get_running_loop().time()
                deadline_s = min(deadline_s, now_s + self._settings.blob_timeout_s)
                if now_s >= deadline_s or not may_retry(next(attempts), error):
                    raise
            await backoff.pause(is_hurried)

    def around[T](self, call: Call, send: Send[T]) -> Pending[T]:
        """Retry a call to a wrapped store, unless it is an append, which its caller must settle."""
        return send() if call is Call.APPEND else self.call(send)


class RetryingBlobStore(BlobStoreWrapper):
    """A blob store whose calls fail only if their retries do."""

    def __init__(self, blobs: BlobStore, retries: Retries) -> None:
        super().__init__(blobs, retries.around)
        self.retries = retries

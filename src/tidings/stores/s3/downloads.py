"""Paces downloads, so that they complete one after another on a slow link.

Reads that share a slow link all finish late, at the same time. The *window* therefore limits the
bytes in flight to about what the link has carried in the last two seconds.

A slow link still delivers response headers quickly. A request without them has hung, or was sent on
a connection that is lost. It uses no bandwidth, so it leaves the window, and is *hedged* by a
second one.
"""

import asyncio
import math
from collections import deque
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from tidings.stores.s3.failures import FAILURES

if TYPE_CHECKING:
    from obstore import GetResult

WINDOW_BYTES_MIN = 2 * 1024 * 1024

WINDOW_S = 2.0
"""The time that a full window should take."""

SMALL_BYTES_MAX = 16 * 1024
"""Reads up to this size do not wait for the window."""

OPEN_BYTES_MIN = 256 * 1024
"""A read of this size may be of a block, which often reaches far beyond the end of its blob."""

CHUNK_BYTES_MIN = 32 * 1024
"""A download times out unless it receives a chunk in time. Chunks are larger on fast links."""

CHUNKS_PER_S = 32

HEDGE_S_MIN = 1.0

HEDGE_FACTOR = 4
"""A request is hedged after this multiple of the previous response time."""

type Send = Callable[[], Awaitable[GetResult]]


class _Share:
    """A download's part of the window."""

    def __init__(self, size_bytes: int) -> None:
        self.size_bytes = size_bytes
        self.is_granted = asyncio.Event()


class Downloads:
    """The downloads from one object store."""

    def __init__(self, timeout_s: float) -> None:
        """`timeout_s` limits the wait for a response, and for each chunk of its body."""
        self._timeout_s = timeout_s
        self._waiting: deque[_Share] = deque()
        self._flying_bytes = 0
        # This rate is the sum of the received bytes, which decays with a time constant of one
        # second.
        self._bytes_per_s = 0.0
        self._measured_s = 0.0
        self._hedge_s = HEDGE_S_MIN
        # The requested and the received size of the latest read that may have been of a block.
        self._open_sizes = 0, 0

    async def get(self, send: Send, size_bytes: int = 0) -> tuple[GetResult, bytes]:
        """Send a request once the window allows it, and return the response and its body.

        `size_bytes` is the expected size, or 0 if that is unknown.

        Raises:
            TimeoutError, FAILURES: The download failed.
        """
        share = _Share(size_bytes if size_bytes > SMALL_BYTES_MAX else 0)
        try:
            if share.size_bytes:
                self._waiting.append(share)
                self._grant()
                await share.is_granted.wait()
            async with asyncio.timeout(self._timeout_s):
                response = await self._first_response(send, share)
            start, end = response.range
            if size_bytes >= OPEN_BYTES_MIN and (
                end - start < size_bytes or size_bytes == self._open_sizes[0]
            ):
                self._open_sizes = size_bytes, end - start
            return response, await self._body(response)
        finally:
            self._release(share)

    async def _first_response(self, send: Send, share: _Share) -> GetResult:
        """Hedge a request at growing intervals, and end with the first that ends."""
        loop = asyncio.get_running_loop()
        outcomes: asyncio.Queue[GetResult | Exception] = asyncio.Queue()

        async def attempt() -> None:
            begun_s = loop.time()
            try:
                outcomes.put_nowait(await send())
            except FAILURES as error:
                outcomes.put_nowait(error)
            self._hedge_s = max(HEDGE_S_MIN, HEDGE_FACTOR * (loop.time() - begun_s))

        async with asyncio.TaskGroup() as tasks:
            attempts = [tasks.create_task(attempt())]
            outcome = None
            while outcome is None:
                try:
                    async with asyncio.timeout(self._hedge_s * len(attempts)):
                        outcome = await outcomes.get()
                except TimeoutError:
                    # The window grows too, or many hung reads would keep a good one waiting.
                    self._measure(share.size_bytes)
                    self._release(share)
                    attempts.append(tasks.create_task(attempt()))
            for task in attempts:
                task.cancel()
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    async def _body(self, response: GetResult) -> bytes:
        start, end = response.range
        chunk_bytes = max(CHUNK_BYTES_MIN, int(self._measure(0) / CHUNKS_PER_S))
        async with asyncio.timeout(self._timeout_s) as timeout:
            if end - start <= chunk_bytes:
                data = bytes(await response.bytes_async())
                self._measure(len(data))
                return data
            chunks = []
            async for chunk in response.stream(chunk_bytes):
                timeout.reschedule(asyncio.get_running_loop().time() + self._timeout_s)
                chunks.append(chunk)
                self._measure(len(chunk))
                self._grant()
        return b"".join(chunks)

    def _measure(self, received_bytes: int) -> float:
        """Count received bytes, and return the recent speed in bytes per second."""
        now_s = asyncio.get_running_loop().time()
        self._bytes_per_s = self._bytes_per_s * math.exp(self._measured_s - now_s) + received_bytes
        self._measured_s = now_s
        return self._bytes_per_s

    def _grant(self) -> None:
        window_bytes = max(WINDOW_BYTES_MIN, WINDOW_S * self._measure(0))
        waiting = self._waiting
        requested_bytes, received_bytes = self._open_sizes
        while waiting:
            share = waiting[0]
            size_bytes = received_bytes if share.size_bytes == requested_bytes else share.size_bytes
            if self._flying_bytes and self._flying_bytes + size_bytes > window_bytes:
                break
            share.size_bytes = size_bytes
            self._flying_bytes += size_bytes
            waiting.popleft().is_granted.set()

    def _release(self, share: _Share) -> None:
        if share.is_granted.is_set():
            self._flying_bytes -= share.size_bytes
        elif share.size_bytes:
            self._waiting.remove(share)
        share.size_bytes = 0
        self._grant()

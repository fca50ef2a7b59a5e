"""Bounds the records of all produce requests in progress.

A record of three bytes takes about 300 in memory, so the server's limit on bodies is not enough.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager


class RecordBudget:
    """Lets requests proceed in the order of their arrival, while their records fit."""

    def __init__(self, records_max: int) -> None:
        self._free = records_max
        self._turn = asyncio.Lock()
        self._freed = asyncio.Event()

    @asynccontextmanager
    async def holding(self, count: int) -> AsyncIterator[None]:
        """Wait for room for `count` records, at most `records_max`, and keep it for the block."""
        async with self._turn:
            while self._free < count:
                self._freed.clear()
                await self._freed.wait()
            self._free -= count
        try:
            yield
        finally:
            self._free += count
            self._freed.set()

"""Gathers records for a table, with few in memory and without blocking the event loop."""

import asyncio
from collections.abc import AsyncIterable, Callable
from functools import partial
from typing import TypeVar

from tidings.data.columns.builder import Row, TableBuilder

CHUNK_ROWS = 50_000
CHUNK_BYTES = 32 * 1024 * 1024
"""Records that are handed on at a time."""

T = TypeVar("T")


async def gather(rows: AsyncIterable[Row], builder: TableBuilder) -> int:
    """Add all rows to a builder; return how many there were."""
    chunk: list[Row] = []
    count = size = 0
    async for row in rows:
        chunk.append(row)
        size += len(row.key or b"") + len(row.value or b"")
        if len(chunk) == CHUNK_ROWS or size > CHUNK_BYTES:
            await in_thread(partial(builder.add, chunk))
            count += len(chunk)
            chunk, size = [], 0
    await in_thread(partial(builder.add, chunk))
    return count + len(chunk)


async def in_thread(work: Callable[[], T]) -> T:
    """Run a slow function in a thread, and return its result."""
    return await asyncio.get_running_loop().run_in_executor(None, work)

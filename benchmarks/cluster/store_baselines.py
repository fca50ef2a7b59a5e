"""Measures the latency of a durable write directly to each store, without Tidings.

Each store is called in its own protocol on a separate connection: etcd sets a new key, PostgreSQL
inserts a row, and the S3 server puts an object.
"""

import asyncio
import itertools
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from random import Random

import asyncpg
from measures import Figures, latencies

from cluster.stacks import POSTGRES, Stack
from tidings.stores.etcd.address import EtcdAddress
from tidings.stores.etcd.client import EtcdClient
from tidings.stores.etcd.messages import TXN, put, transaction
from tidings.stores.s3 import open_s3

SMALL_BYTES = 170
"""A batch with a record of 100 bytes."""

LARGE_BYTES = 100 * 1024

TIMEOUT_S = 10.0

CONCURRENCY = 64

SINGLE = "one batch of 100 B at a time"
LARGE = "one batch of 100 KiB at a time"
CONCURRENT = f"order writes/s, {CONCURRENCY} at a time"

_key_numbers = itertools.count()

Write = Callable[[bytes], Awaitable[object]]
"""Stores bytes under a new name; returns when they are on disk."""


def measure(stack: Stack, urls: tuple[str, str], count: int) -> Figures:
    """Measure `count` sequential small writes, some large writes, and concurrent writes."""
    return asyncio.run(_measure(stack, urls, count))


async def _measure(stack: Stack, urls: tuple[str, str], count: int) -> Figures:
    order, blobs = urls
    rng = Random(1)
    small, large = rng.randbytes(SMALL_BYTES), rng.randbytes(LARGE_BYTES)
    if stack.order_role == POSTGRES:
        async with _postgres(order) as write:
            # A large batch takes two rows: one with its bytes, and one that refers to them.
            large_s = [
                blob_s + entry_s
                for blob_s, entry_s in zip(
                    await _write_sequentially(write, large, count // 4),
                    await _write_sequentially(write, small, count // 4),
                    strict=True,
                )
            ]
            return _figures(await _write_sequentially(write, small, count), large_s) | {
                CONCURRENT: await _write_concurrently(write, small, count * 8)
            }
    async with _etcd(order) as write, _s3(blobs) as write_blob:
        small_s = await _write_sequentially(write, small, count)
        puts_s = await _write_sequentially(write_blob, large, count // 4)
        total_s = [blob_s + entry_s for blob_s, entry_s in zip(puts_s, small_s, strict=False)]
        return _figures(small_s, total_s) | {
            CONCURRENT: await _write_concurrently(write, small, count * 8),
            **latencies("S3 put of 100 KiB", puts_s),
            **latencies(
                "S3 put of 170 B", await _write_sequentially(write_blob, small, count // 4)
            ),
        }


def _figures(small_s: list[float], large_s: list[float]) -> Figures:
    return latencies(SINGLE, small_s) | latencies(LARGE, large_s)


async def _write_sequentially(write: Write, data: bytes, count: int) -> list[float]:
    latencies_s = []
    for _ in range(count):
        started = time.perf_counter()
        await write(data)
        latencies_s.append(time.perf_counter() - started)
    return latencies_s


async def _write_concurrently(write: Write, data: bytes, count: int) -> float:
    """Return the rate of concurrent writes per second."""
    remaining = iter(range(count))

    async def work() -> None:
        for _ in remaining:
            await write(data)

    started = time.perf_counter()
    async with asyncio.TaskGroup() as workers:
        for _ in range(CONCURRENCY):
            workers.create_task(work())
    return count / (time.perf_counter() - started)


@asynccontextmanager
async def _etcd(url: str) -> AsyncIterator[Write]:
    client = EtcdClient(EtcdAddress.parse(url), timeout_s=TIMEOUT_S)

    def write(data: bytes) -> Awaitable[bytes]:
        key = f"floor/{next(_key_numbers)}".encode()
        return client.call(TXN, transaction([], [put(key, data)]))

    try:
        yield write
    finally:
        await client.close()


@asynccontextmanager
async def _s3(url: str) -> AsyncIterator[Write]:
    async with open_s3(url, "floor") as store:
        yield lambda data: store.put(str(next(_key_numbers)), data)


@asynccontextmanager
async def _postgres(url: str) -> AsyncIterator[Write]:
    async with asyncpg.create_pool(url, min_size=CONCURRENCY, max_size=CONCURRENCY) as pool:
        await pool.execute("CREATE TABLE IF NOT EXISTS floor (id bigint PRIMARY KEY, data bytea)")

        async def write(data: bytes) -> None:
            await pool.execute("INSERT INTO floor VALUES ($1, $2)", next(_key_numbers), data)

        yield write

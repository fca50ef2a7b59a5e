"""Retries, hedged requests and timeouts when storing one blob."""

import asyncio
from itertools import chain, repeat
from random import Random

import pytest

from tests.support.engine.distant_blobs import DistantBlobs
from tests.support.virtual_time import on_virtual_time
from tidings.engine.retries import Retries, RetryingBlobStore
from tidings.engine.settings import MIB, Settings
from tidings.engine.write.blob_writer import URGENT_ATTEMPTS_MAX, BlobWriter, NotStored
from tidings.engine.write.link import STALL_S_MIN
from tidings.errors import Corrupt
from tidings.stores.memory import MemoryBlobStore

HEDGING = Settings(hedges_uploads=True)


def writer_of(blobs, settings, barrier=lambda: asyncio.sleep(0)):
    return BlobWriter(RetryingBlobStore(blobs, Retries(settings, Random(1))), settings, barrier)


async def timed_put(writer, size_bytes=1000, *, is_urgent=False):
    """Store a blob and return the elapsed virtual time."""
    loop = asyncio.get_running_loop()
    start_s = loop.time()
    await writer.put(f"data/{start_s}", bytes(size_bytes), lambda: is_urgent)
    return loop.time() - start_s


@pytest.mark.parametrize("settings", [Settings(), HEDGING])
@on_virtual_time
async def test_failed_put_is_retried_until_the_store_recovers(settings):
    blobs = DistantBlobs()
    blobs.is_refusing = True
    asyncio.get_running_loop().call_later(1, setattr, blobs, "is_refusing", False)
    assert 1 < await timed_put(writer_of(blobs, settings)) < settings.blob_timeout_s
    assert len(blobs.names()) == 1


@on_virtual_time
async def test_urgent_put_has_few_attempts():
    blobs = DistantBlobs()
    blobs.is_refusing = True
    writer = writer_of(blobs, HEDGING)
    for total in (URGENT_ATTEMPTS_MAX, URGENT_ATTEMPTS_MAX + 2):
        with pytest.raises(NotStored, match="503 Slow Down"):
            await timed_put(writer, is_urgent=True)
        assert len(blobs.put_sizes) == total


@on_virtual_time
async def test_backoff_in_an_outage_ends_when_a_put_becomes_urgent():
    blobs = DistantBlobs(latency_s=0)
    blobs.is_refusing = True
    writer = writer_of(blobs, Settings(retry_min_s=10, retry_max_s=10))
    with pytest.raises(NotStored):
        await timed_put(writer)
    loop = asyncio.get_running_loop()
    urgent_s = loop.time() + 1
    with pytest.raises(NotStored):
        await writer.put("data/a", b"a", lambda: loop.time() >= urgent_s)
    assert urgent_s <= loop.time() < urgent_s + 0.1


@pytest.mark.parametrize("outage_s", [40, 7200])
@on_virtual_time
async def test_blob_of_a_failed_put_is_deleted_after_the_outage(outage_s, caplog):
    blobs = DistantBlobs()
    # This stands for an attempt that was stored, but not confirmed.
    await blobs.put("data/a", b"a")
    blobs.refuse("delete", "503 Slow Down", when=lambda _request: blobs.is_refusing)
    blobs.is_refusing = True
    writer = writer_of(blobs, HEDGING)
    async with asyncio.TaskGroup() as tasks:
        deleting = tasks.create_task(writer.delete_discarded())
        with pytest.raises(NotStored):
            await writer.put("data/a", b"a", lambda: False)
        await asyncio.sleep(outage_s)
        assert blobs.names() == ["data/a"]
        assert 1 <= caplog.text.count("could not delete") <= 1 + outage_s / 60
        blobs.is_refusing = False
        await asyncio.sleep(10)
        assert blobs.names() == []
        deleting.cancel()


@pytest.mark.parametrize("hung_count", [0, 1, 2, 3])
@on_virtual_time
async def test_hung_puts_are_hedged_and_then_cancelled(hung_count):
    blobs = DistantBlobs()
    writer = writer_of(blobs, HEDGING)
    await timed_put(writer)
    hangs = chain(repeat(True, hung_count), repeat(False))
    blobs.hangs = lambda _: next(hangs)
    assert await timed_put(writer) < 1.5
    assert len(blobs.put_sizes) == 2 + hung_count
    assert blobs.in_flight_bytes == 0


@on_virtual_time
async def test_put_to_a_local_store_is_neither_hedged_nor_timed_out():
    blobs = DistantBlobs(latency_s=600)
    assert await timed_put(writer_of(blobs, Settings())) == 600
    assert len(blobs.put_sizes) == 1


@on_virtual_time
async def test_put_times_out_without_progress():
    blobs = DistantBlobs()
    blobs.hangs = lambda _: True
    with pytest.raises(NotStored, match="completed no upload for 10 s"):
        await timed_put(writer_of(blobs, HEDGING))
    assert asyncio.get_running_loop().time() == STALL_S_MIN
    assert blobs.in_flight_bytes == 0


@on_virtual_time
async def test_timeout_doubles_only_for_an_immediate_retry():
    blobs = DistantBlobs()
    blobs.hangs = lambda _: True
    writer = writer_of(blobs, HEDGING)
    for pause_s, timeout_s in ((0, 10), (1, 20), (30, 10)):
        await asyncio.sleep(pause_s)
        with pytest.raises(NotStored, match=f"for {timeout_s} s"):
            await timed_put(writer)


@on_virtual_time
async def test_slow_put_succeeds_once_the_timeout_has_grown():
    blobs = DistantBlobs(bytes_per_s=MIB / 15)
    writer = writer_of(blobs, HEDGING)
    for _ in range(2):
        with pytest.raises(NotStored):
            await timed_put(writer, MIB)
    await timed_put(writer, MIB)
    # The writer has now measured the throughput, so it sends no hedged requests.
    blobs.sent_bytes = 0
    for _ in range(3):
        await timed_put(writer, MIB)
    assert blobs.sent_bytes == 3 * MIB


@on_virtual_time
async def test_unused_blob_stays_if_the_order_store_has_gone_back():
    async def barrier():
        raise Corrupt("the store was rolled back")

    blobs = MemoryBlobStore()
    await blobs.put("unused", b"records")
    with pytest.raises(Corrupt):
        await writer_of(blobs, Settings(), barrier).delete("unused")
    assert await blobs.get("unused") == b"records"

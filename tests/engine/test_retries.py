"""Retries of single requests, and background jobs on a store that fails a little all the time."""

import asyncio
from collections import Counter
from dataclasses import replace
from itertools import pairwise
from random import Random

import pytest

from tests.support.engine.single_node import A, WatchedOrder, make_log, read_all, running
from tests.support.stores.scripted import ScriptedBlobs
from tests.support.virtual_time import on_virtual_time
from tidings.core.pages import PageFormat
from tidings.engine.retries import Retries
from tidings.engine.settings import Settings
from tidings.engine.upkeep.deletion import CONCURRENT_DELETES_MAX, FAILURES_MAX, Deleter
from tidings.errors import Corrupt, Unavailable
from tidings.ports import AccessDenied, Trimmed
from tidings.types import Slot

FORMAT = PageFormat(10, 1000, 10**6, has_segments=True)

NO_RETRIES = Settings(linger_s=0, blob_timeout_s=0, index_entries_max=0, entry_cache_bytes=1)

HEDGED = replace(NO_RETRIES, checkpoint_pages=1, fresh_blob_bytes=0, hedges_uploads=True)


class Request:
    """Fails with each of the given errors in turn, and then succeeds."""

    def __init__(self, *errors, duration_s=0):
        self.errors = list(errors)
        self.duration_s = duration_s
        self.times_s = []

    async def __call__(self):
        self.times_s.append(asyncio.get_running_loop().time())
        await asyncio.sleep(self.duration_s)
        if self.errors:
            raise self.errors.pop(0)
        return "done"


def retries(seed=0):
    return Retries(Settings(), Random(seed))


@on_virtual_time
async def test_pauses_grow_and_differ_between_clients():
    pauses_s = []
    for seed in (0, 1):
        request = Request(*[Unavailable()] * 5)
        assert await retries(seed).call(request) == "done"
        pauses_s.append([after - before for before, after in pairwise(request.times_s)])
        assert pauses_s[-1] == sorted(pauses_s[-1])
    assert pauses_s[0] != pytest.approx(pauses_s[1])


@on_virtual_time
async def test_retries_end_at_the_deadline():
    request = Request(*[Unavailable("503")] * 100)
    with pytest.raises(Unavailable, match="503"):
        await retries().call(request)
    assert 0 <= request.times_s[-1] - Settings().blob_timeout_s <= Settings().retry_max_s


@on_virtual_time
async def test_request_that_hung_is_retried():
    assert await retries().call(Request(Unavailable(), duration_s=15)) == "done"


@pytest.mark.parametrize("kind", [AccessDenied, Corrupt])
@on_virtual_time
async def test_permanent_error_is_not_retried(kind):
    with pytest.raises(kind):
        await retries().call(Request(kind()))


class FlakyBlobs(ScriptedBlobs):
    """Counts puts and deletes by name, and fails those that `refuses` selects."""

    def __init__(self):
        super().__init__()
        self.calls = Counter()
        self.refuses = lambda _name: False
        self.before("put delete", lambda request: self.calls.update([request.subject]))
        self.delay("put delete", 0.01)
        self.refuse("put delete", "503 Slow Down", when=lambda call: self.refuses(call.subject))


async def pile_up(log, blobs, count):
    """Append records while the blob store is down."""
    blobs.refuses = lambda _name: True
    records = [b"%d" % number for number in range(count)]
    for record in records:
        await log.append(A, record, create_topic=True)
    await asyncio.sleep(10)
    assert log.state.durable_pages == 0
    blobs.calls.clear()
    return records


@on_virtual_time
async def test_backlog_of_pages_is_stored_although_every_fifth_put_fails():
    blobs = FlakyBlobs()
    log = make_log(WatchedOrder(), blobs, settings=NO_RETRIES, page_format=FORMAT)
    async with running(log):
        records = await pile_up(log, blobs, 200)
        blobs.refuses = lambda _name: blobs.calls.total() % 5 == 0
        await asyncio.sleep(30)
        assert not log.state.unwritten
        assert max(blobs.calls[name] for name in blobs.calls if "checkpoint" not in name) == 2
        assert await read_all(log) == records


@pytest.mark.parametrize("is_silent", [False, True], ids=["a put fails", "joint store"])
@on_virtual_time
async def test_k6_blobs_that_a_failover_lost_are_put_again(is_silent):
    order, blobs = WatchedOrder(), FlakyBlobs()
    if is_silent:
        order.append_with_blobs = lambda slot, entry, *_: order.append(slot, entry)

    def fail_over(_name):
        if blobs.calls.total() == 4:
            blobs._blobs.clear()
        return blobs.calls.total() == 4 and not is_silent

    settings = Settings(linger_s=0, index_entries_max=0, entry_cache_bytes=1, fresh_blob_bytes=0)
    log = make_log(order, blobs, settings=settings, page_format=FORMAT)
    async with running(log):
        records = await pile_up(log, blobs, 40)
        blobs.refuses = fail_over
        await asyncio.sleep(30)
        assert not log.state.unwritten
        assert await read_all(log) == records


@on_virtual_time
async def test_k6_blobs_are_put_again_if_a_put_hung_in_the_failover():
    blobs = FlakyBlobs()

    async def fail_over(_put):
        if blobs.calls.total() == 4:
            blobs._blobs.clear()
            await asyncio.Event().wait()

    log = make_log(WatchedOrder(), blobs, settings=HEDGED, page_format=FORMAT)
    async with running(log):
        records = await pile_up(log, blobs, 40)
        blobs.refuses = lambda _name: False
        blobs.before("put", fail_over)
        await asyncio.sleep(30)
        assert not log.state.unwritten
        assert await read_all(log) == records


@pytest.mark.parametrize("kind", ["segment/", "index/", "checkpoint/"])
@on_virtual_time
async def test_journal_is_trimmed_although_a_put_hangs(kind):
    order, blobs = WatchedOrder(), FlakyBlobs()
    blobs.hang(
        "put", when=lambda put: put.subject.startswith(kind) and blobs.calls[put.subject] == 1
    )
    log = make_log(order, blobs, settings=HEDGED, page_format=FORMAT)
    async with running(log):
        for _ in range(10):
            await log.append(A, b"record", create_topic=True)
        await asyncio.sleep(5)
        assert isinstance(await order.inner.read(Slot(9), 1), Trimmed)
        assert [count for name, count in blobs.calls.items() if name.startswith(kind)] == [2]


@on_virtual_time
async def test_slow_page_puts_do_not_time_out_and_only_the_first_is_hedged():
    blobs = FlakyBlobs()
    blobs.delay("put", 30)
    log = make_log(WatchedOrder(), blobs, settings=HEDGED, page_format=FORMAT)
    async with running(log):
        for _ in range(10):
            await log.append(A, b"record", create_topic=True)
        await asyncio.sleep(91)
        assert len([name for name in blobs._blobs if "/" in name]) == 3
        assert list(blobs.calls.values())[1:] == [1, 1]


@on_virtual_time
async def test_k7_page_that_a_late_put_brings_back_is_deleted_again():
    order, blobs, may_put = WatchedOrder(), FlakyBlobs(), asyncio.Event()
    order.is_exclusive = False

    slow_blobs = ScriptedBlobs(blobs.inner)
    slow_blobs.before("put", lambda _put: may_put.wait())
    slow = make_log(order, slow_blobs, settings=NO_RETRIES, page_format=FORMAT)
    other = make_log(order, blobs, settings=NO_RETRIES, page_format=FORMAT, life=2)

    def first_page():
        return [name for name in blobs._blobs if name.split("-")[0].endswith("/0")]

    async with running(slow, other):
        for _ in range(12):
            await slow.append(A, b"record", create_topic=True)
        await asyncio.sleep(30)
        assert first_page()
        await other.delete_topic("a")
        await asyncio.sleep(60)
        assert not first_page()
        may_put.set()
        await asyncio.sleep(30)
        assert not first_page()


@on_virtual_time
async def test_deletion_of_a_checkpoint_that_hangs_does_not_delay_pages():

    blobs, settings = ScriptedBlobs(), Settings(linger_s=0, checkpoint_pages=1)
    blobs.hang("delete")
    log = make_log(WatchedOrder(), blobs, settings=settings, page_format=FORMAT)
    async with running(log):
        for _ in range(60):
            await log.append(A, b"record", create_topic=True)
            await asyncio.sleep(0.1)
        assert blobs.count("delete")
        assert not log.state.unwritten


def stored_blobs(count):
    blobs, names = FlakyBlobs(), [str(number) for number in range(count)]
    blobs._blobs.update(dict.fromkeys(names, b"x"))
    return blobs, names


@on_virtual_time
async def test_blobs_that_cannot_be_deleted_block_no_others():
    blobs, names = stored_blobs(400)
    blobs.refuses = lambda name: int(name) < 50
    deleter = Deleter(blobs)
    for _ in range(5):
        with pytest.raises(Unavailable):
            await deleter.delete_all(names)
    assert list(blobs._blobs) == names[:50]
    assert {blobs.calls[name] for name in names[50:]} == {1}
    assert deleter.has_deleted(names[50:])
    assert not deleter.has_deleted(names[49:])


@on_virtual_time
async def test_deletion_stops_early_in_an_outage():
    blobs, names = stored_blobs(400)
    blobs.refuses = lambda _name: True
    with pytest.raises(Unavailable):
        await Deleter(blobs).delete_all(names)
    assert blobs.calls.total() < FAILURES_MAX + CONCURRENT_DELETES_MAX

"""A requested pass compacts first, obeys the topics' configs, and says what it has to leave."""

import asyncio

from tests.engine.upkeep.test_eraser import fill, new_stores, readable, stored
from tests.support.engine.compacted_topic import FORMAT, LoopClock, append, read
from tests.support.engine.erasure import mark
from tests.support.engine.single_node import RecordingPeers, make_log, running
from tests.support.virtual_time import on_virtual_time
from tidings.engine.calls.base import eraser_of
from tidings.engine.upkeep.erasure import TAKEOVER_INTERVALS_MIN
from tidings.engine.upkeep.erasure_pass import Kept
from tidings.errors import Corrupt

HOUR_MS = 3_600_000


async def result_of(log):
    eraser = eraser_of(log)
    await log.barrier()
    while True:
        progress, has_ended = eraser.progress_of(eraser.newest_request)
        if has_ended:
            return progress
        await asyncio.sleep(0.1)


async def erase_now(log):
    await eraser_of(log).request()
    return await result_of(log)


async def write_people(log, configs):
    """Mark 0 is a replaced value, 1 a live one, 2 a deleted key, and 3 its value."""
    await log.create_topic("a", configs={"cleanup.policy": "compact", **configs})
    await append(log, (b"ben", mark("a", 0)), (b"ben", mark("a", 1)))
    await append(log, (mark("a", 2), mark("a", 3)))
    await append(log, (mark("a", 2), None))


@on_virtual_time
async def test_values_go_at_once_and_keys_after_delete_retention():
    stores = new_stores()
    async with running(log := stores.log()):
        await write_people(log, {"delete.retention.ms": str(HOUR_MS)})
        result = await erase_now(log)
        assert (result.failure, stored(stores)) == ("", {1, 2})
        assert 0 <= result.kept["a"].keys_until_ms - result.started_ms - HOUR_MS < 1000
    await asyncio.sleep(HOUR_MS / 1000 + 1)
    async with running(log := stores.log()):
        assert not (await erase_now(log)).kept
        assert stored(stores) == await readable(log) == {1}


@on_virtual_time
async def test_key_goes_in_the_same_pass_without_delete_retention():
    stores = new_stores()
    async with running(log := stores.log(compaction_keys_max=1)):
        await write_people(log, {"delete.retention.ms": "0"})
        assert not (await erase_now(log)).kept
        assert stored(stores) == {1}


@on_virtual_time
async def test_young_and_held_records_stay_and_are_reported():
    stores = new_stores()
    async with running(log := stores.log()):
        await write_people(log, {"min.compaction.lag.ms": str(HOUR_MS)})
        written_ms = LoopClock().now_ms()
        kept = (await erase_now(log)).kept["a"]
        assert written_ms + HOUR_MS <= kept.values_until_ms < kept.keys_until_ms
        await log.alter_topic("a", {"min.compaction.lag.ms": "0"})
        log.hold_records(lambda _: 0)
        assert (await erase_now(log)).kept == {"a": Kept(has_lagging_table=True)}
        assert len(await read(log)) == 4


@on_virtual_time
async def test_v6_request_survives_a_restart_and_waits_for_the_delete_delay():
    stores = new_stores()
    async with running(log := stores.log()):
        log.set_delete_delay(200)
        await fill(log)
        await log.delete_topic("a")
        least_s, most_s = eraser_of(log).estimate_s()
        requested_ms = LoopClock().now_ms()
        await eraser_of(log).request()
        await asyncio.sleep(300)
    async with running(log := stores.log()):
        log.set_delete_delay(200)
        await asyncio.sleep(90)
        assert stored(stores)
        result = await result_of(log)
        assert (result.failure, stored(stores)) == ("", set())
        assert 400 < least_s < most_s
        assert LoopClock().now_ms() - requested_ms >= 1000 * least_s
        assert eraser_of(log).last_pass.started_ms == result.started_ms >= requested_ms


@on_virtual_time
async def test_failed_pass_reports_its_failure():
    stores = new_stores()
    async with running(log := stores.log(fresh_blob_bytes=0)):
        await fill(log)
        await log.delete_topic("a")
        damaged, before = stores.puts[0].subject, eraser_of(log).last_pass
        stores.blobs.refuse("get get_range", Corrupt("bad"), when=lambda g: g.subject == damaged)
        assert (await erase_now(log)).failure == "bad"
        assert eraser_of(log).last_pass == before


@on_virtual_time
async def test_another_node_takes_over_a_request_that_the_preferred_one_ignores():
    stores, node_ids = new_stores(), ("n0", "n1")
    async with running(log := stores.log()):
        await fill(log)
        await log.delete_topic("a")
    options = {"settings": stores.settings, "page_format": FORMAT, "clock": LoopClock(), "life": 9}
    logs = {
        name: make_log(stores.order, stores.blobs, peers=RecordingPeers(name, node_ids), **options)
        for name in node_ids
    }
    del logs[logs["n0"].preferred_publisher]
    (second,) = logs.values()
    # As if the preferred node published entries, and so were never suspected.
    second._parts.preference.suspect = lambda *_: None
    async with running(second):
        requested_ms = LoopClock().now_ms()
        result = await erase_now(second)
        assert (result.failure, stored(stores)) == ("", set())
        assert 0 <= result.started_ms - requested_ms - 1000 * TAKEOVER_INTERVALS_MIN < 10_000

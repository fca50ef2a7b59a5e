"""Idle producers expire after `producer.id.expiration.ms`, or earlier if there are too many."""

import asyncio

import pytest

from tests.support.engine.compacted_topic import Stores
from tests.support.engine.single_node import A, running
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import ProducerStamp
from tidings.core.idle_producers import EARLY_EXPIRY_MS, PRODUCER_IDLE_MS_MAX
from tidings.engine.log import Log, NewBatch
from tidings.engine.upkeep import producer_expiry
from tidings.engine.upkeep.producer_expiry import INTERVAL_S_MAX


async def append(log: Log, *producer_ids: int) -> None:
    await log.append_all([NewBatch(A, b"x", 1, ProducerStamp(id_, 0, 0)) for id_ in producer_ids])


def known_producers(log: Log) -> list[int]:
    return list(log.state.partitions[A].producers.known)


@on_virtual_time
async def test_lowered_expiration_applies_immediately_to_idle_producers() -> None:
    log = Stores().log()
    async with running(log):
        await log.create_topic("a")
        await append(log, 1)
        await asyncio.sleep(20)
        await append(log, 2)
        log.set_producer_expiration(10_000)
        await asyncio.sleep(1)
        assert known_producers(log) == [2]
        await asyncio.sleep(21)
        assert known_producers(log) == []
        next_slot = log.state.next_slot
        await asyncio.sleep(60)
        assert log.state.next_slot == next_slot


@on_virtual_time
async def test_excess_producers_expire_oldest_first_after_retry_window(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(producer_expiry, "PRODUCERS_MAX", 3)
    monkeypatch.setattr(producer_expiry, "EXPIRED_AT_ONCE", 2)
    log = Stores().log()
    async with running(log):
        await log.create_topic("a")
        for producer_id in range(8):
            await append(log, producer_id)
            await asyncio.sleep(2)
        await asyncio.sleep(EARLY_EXPIRY_MS / 1000 - 20)
        assert len(known_producers(log)) == 8
        await asyncio.sleep(2 * INTERVAL_S_MAX)
        assert known_producers(log) == [5, 6, 7]


def test_default_expiration_is_one_day() -> None:
    day_s = PRODUCER_IDLE_MS_MAX // 1000
    assert list(producer_expiry._steps({day_s - 1: 1}, PRODUCER_IDLE_MS_MAX)) == []
    assert list(producer_expiry._steps({day_s: 1}, PRODUCER_IDLE_MS_MAX)) == [PRODUCER_IDLE_MS_MAX]


def test_producers_of_one_second_expire_in_several_operations() -> None:
    crowd = 4 * producer_expiry.EXPIRED_AT_ONCE
    limits = list(producer_expiry._steps({61: crowd, 60: crowd, 59: crowd}, 60_000))
    assert limits == [61_750, 61_500, 61_250, 60_999, 60_750, 60_500, 60_250, 60_000]

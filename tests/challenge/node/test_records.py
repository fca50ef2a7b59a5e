"""Tests for reading records from seq-kv, and for bounded concurrency."""

import asyncio

import pytest

from tests.support.challenge.scripted_services import Loss, ScriptedNetwork, Services
from tests.support.virtual_time import on_virtual_time
from tidings.challenge.node.concurrency import for_each
from tidings.challenge.node.records import Record, Records
from tidings.errors import Indeterminate

RECORD: Record = {"msg": 1}


async def network_with_record() -> ScriptedNetwork:
    """Return a network whose view of seq-kv contains the record."""
    network = ScriptedNetwork(Services())
    assert await Records(network).create("k", 0, RECORD)
    network.calls.clear()
    return network


@on_virtual_time
async def test_concurrent_reads_of_a_record_share_one_call() -> None:
    network = await network_with_record()
    records = Records(network)
    async with asyncio.TaskGroup() as tasks:
        reads = [tasks.create_task(records.read("k", [0])) for _ in range(3)]
    assert [read.result() for read in reads] == [{0: RECORD}] * 3
    assert len(network.calls) == 1


@on_virtual_time
async def test_read_is_retried_after_a_shared_read_fails() -> None:
    network = await network_with_record()
    network.lose = lambda *_: Loss.REPLY if len(network.calls) == 1 else Loss.NOTHING
    records = Records(network)
    async with asyncio.TaskGroup() as tasks:
        first = tasks.create_task(_read_or_fail(records))
        second = tasks.create_task(_read_or_fail(records))
    assert (first.result(), second.result()) == (None, {0: RECORD})


async def _read_or_fail(records: Records) -> dict[int, Record] | None:
    try:
        return await records.read("k", [0])
    except Indeterminate:
        return None


@pytest.mark.parametrize(("count", "expected_peak"), [(0, 0), (3, 3), (10, 4)])
@on_virtual_time
async def test_for_each_limits_concurrency(count: int, expected_peak: int) -> None:
    processed: list[int] = []
    in_flight: set[int] = set()
    counts: list[int] = [0]

    async def process(item: int) -> None:
        in_flight.add(item)
        counts.append(len(in_flight))
        await asyncio.sleep(1)
        in_flight.remove(item)
        processed.append(item)

    await for_each(range(count), process, at_once=4)
    assert sorted(processed) == list(range(count))
    assert max(counts) == expected_peak

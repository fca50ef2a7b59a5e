"""A Fetch request lets other tasks run, however many partitions and bytes it has."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager
from unittest import mock

from tests.support.engine.small_backlogs import written
from tests.support.kafka.backlogs import Shape, connection_to, consume, write
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.engine.read.cursor import BYTES_PER_TURN
from tidings.engine.read.remote.streams import STREAMS_PER_TURN
from tidings.kafka.handlers import fetch
from tidings.kafka.state.fetch_sessions import PARTITIONS_PER_TURN


@asynccontextmanager
async def work_by_turn(function, weigh=lambda _: 1):
    """Add up the results of a function of the handler, for each iteration of the event loop."""
    work, turn, original = Counter(), 0, getattr(fetch, function)

    def end_turn():
        nonlocal turn
        turn += 1

    def counted(*arguments, **options):
        result = original(*arguments, **options)
        if turn not in work:
            asyncio.get_running_loop().call_soon(end_turn)
        work[turn] += weigh(result)
        return result

    with mock.patch.object(fetch, function, counted):
        yield work


@on_virtual_time
async def test_request_pauses_between_idle_partitions():
    async with written("local", Shape(1000, 1000, 20)) as (broker, backlog, _):
        async with work_by_turn("look_at") as work:
            start = backlog.ends | {0: 0}
            await consume(await connection_to(broker), backlog, start=start, has_session=False)
        assert work.total() >= 1000
        assert max(work.values()) <= PARTITIONS_PER_TURN


@on_virtual_time
async def test_request_pauses_between_partitions_that_wait_for_a_remote_store():
    async with written("remote", Shape(200, 2000, 20)) as (broker, backlog, _):
        async with work_by_turn("read_from") as work:
            await consume(await connection_to(broker), backlog)
        assert work.total() >= 200
        assert max(work.values()) <= STREAMS_PER_TURN


@on_virtual_time
async def test_request_pauses_between_records_that_are_in_memory():
    async with single_broker() as broker:
        connection = await connection_to(broker)
        backlog = await write(connection, Shape(200, 200, 30_000))
        async with work_by_turn("read_from", lambda result: result.size_bytes) as work:
            await consume(connection, backlog)
        assert work.total() == backlog.size_bytes > 2 * BYTES_PER_TURN
        assert BYTES_PER_TURN / 2 < max(work.values()) <= BYTES_PER_TURN + 31_000

"""The commits of one connection share entries of the journal, and keep their order."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from broker_in_memory import read_response, request_frame
from kio.schema.errors import ErrorCode
from lone_broker import lone_broker
from test_kafka_produce_rounds import Clients

from tidings.errors import Fenced, Unavailable
from tidings.kafka.server.request_handler import REQUEST_HANDLER
from tidings.stores.memory import MemoryOrderStore
from tidings.types import TopicPartition
from virtual_time import on_virtual_time

A0 = TopicPartition("a", 0)
NONE = ErrorCode.none
ROUND_TRIP_S = 0.005


class RemoteStore(MemoryOrderStore):
    """Counts its calls, each of which takes a round trip."""

    call_count = 0
    refusals = 0

    async def append(self, slot, entry):
        await self._travel()
        if self.refusals:
            self.refusals -= 1
            raise Unavailable("no connection")
        return await super().append(slot, entry)

    async def read(self, start, count_max):
        await self._travel()
        return await super().read(start, count_max)

    async def _travel(self):
        self.call_count += 1
        await asyncio.sleep(ROUND_TRIP_S)


@asynccontextmanager
async def serving(order=None, *, has_rivals=False):
    async with lone_broker(order=order or RemoteStore()) as broker, asyncio.TaskGroup() as tasks:
        broker.coordinator._groups._has_rivals = has_rivals
        running = tasks.create_task(broker.run())
        await broker.log.create_topic("a")
        clients = Clients(broker, tasks, REQUEST_HANDLER)
        clients.send(commit(0))
        await asyncio.sleep(0.1)
        yield clients
        running.cancel()


def commit(offset, metadata=""):
    partition = {"partition_index": 0, "committed_offset": offset, "committed_metadata": metadata}
    values = {"group_id": "g", "topics": [{"name": "a", "partitions": [partition]}]}
    return request_frame("offset_commit", 8, values)


def codes(transport):
    size = 4 + int.from_bytes(transport.sent[:4])
    frames = [transport.sent[start : start + size] for start in range(0, len(transport.sent), size)]
    responses = [read_response("offset_commit", 8, frame) for frame in frames]
    return [response.topics[0].partitions[0].error_code for response in responses]


def committed(clients):
    return clients.broker.log.state.committed_offset("g", A0)


@pytest.mark.parametrize("has_rivals", [False, True])
@on_virtual_time
async def test_commits_of_a_connection_share_round_trips_and_the_last_one_counts(has_rivals):
    order = RemoteStore()
    async with serving(order, has_rivals=has_rivals) as clients:
        order.call_count = 0
        transport = clients.send(*(commit(offset) for offset in range(100, 0, -1)))
        await asyncio.sleep(0.5)
        assert (codes(transport), committed(clients)) == ([NONE] * 100, 1)
        assert order.call_count <= 15


@on_virtual_time
async def test_commit_that_is_decoded_on_a_thread_is_not_overtaken():
    async with serving() as clients:
        run = clients.broker.workers.run

        class SlowWorkers:
            async def run(self, function):
                await asyncio.sleep(0.1)
                return await run(function)

        clients.broker.workers = SlowWorkers()
        transport = clients.send(commit(1, "m" * 4096), commit(2))
        await asyncio.sleep(0.5)
        assert (codes(transport), committed(clients)) == ([NONE, NONE], 2)


@on_virtual_time
async def test_commit_that_fails_does_not_fail_or_undo_later_ones():
    order = RemoteStore()
    async with serving(order) as clients:
        order.refusals = 1
        transport = clients.send(*(commit(offset) for offset in range(1, 31)))
        await asyncio.sleep(1)
        assert codes(transport)[0] != NONE
        assert (codes(transport)[-1], committed(clients)) == (NONE, 30)


@pytest.mark.parametrize(
    ("fenced_offset", "expected"),
    [(1, [ErrorCode.coordinator_not_available, NONE]), (2, [NONE, NONE])],
)
@on_virtual_time
async def test_commit_fenced_by_an_own_save_is_retried_unless_that_would_undo_a_later_one(
    fenced_offset, expected, monkeypatch
):
    async with serving() as clients:
        log, to_fence = clients.broker.log, [fenced_offset]
        commit_offsets = log.commit_offsets

        async def fence_once(group, offsets, **options):
            if offsets[A0] in to_fence:
                to_fence.clear()
                await asyncio.sleep(0.1)
                raise Fenced("the group was saved meanwhile")
            await commit_offsets(group, offsets, **options)

        monkeypatch.setattr(log, "commit_offsets", fence_once)
        monkeypatch.setattr(clients.broker.coordinator._groups, "has_saved_since", lambda *_: True)
        transport = clients.send(commit(1), commit(2))
        await asyncio.sleep(0.5)
        assert (codes(transport), committed(clients)) == (expected, 2)

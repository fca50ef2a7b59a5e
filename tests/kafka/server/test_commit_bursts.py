"""Pipelined OffsetCommit requests are merged into bursts that share a journal entry."""

import asyncio
import random
from contextlib import asynccontextmanager

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.server.test_produce_rounds import Clients
from tests.support.kafka.broker_in_memory import read_response, request_frame
from tests.support.kafka.single_broker import single_broker
from tests.support.stores.scripted import ScriptedOrder
from tests.support.virtual_time import on_virtual_time
from tidings.errors import Fenced
from tidings.kafka.metrics.requests import RequestMetrics
from tidings.kafka.server.request_handler import (
    BURST_REQUESTS_MAX,
    REQUEST_HANDLER,
    RequestHandler,
    answer,
    begin,
)
from tidings.types import TopicPartition

A0 = TopicPartition("a", 0)
NONE = ErrorCode.none
ROUND_TRIP_S = 0.005
PARTITIONS = 4


def remote_store():
    order = ScriptedOrder()
    order.delay("append read", ROUND_TRIP_S)
    return order


@asynccontextmanager
async def connected_clients(order=None, *, has_rivals=False, handler=REQUEST_HANDLER):
    async with single_broker(order=order or remote_store()) as broker, asyncio.TaskGroup() as tasks:
        broker.coordinator._groups._has_rivals = has_rivals
        running = tasks.create_task(broker.run())
        await broker.log.create_topic("a", PARTITIONS)
        clients = Clients(broker, tasks, handler)
        clients.send(commit(0))
        await asyncio.sleep(0.1)
        yield clients
        running.cancel()


def commit(offset, metadata="", *, indexes=(0,), **values):
    partitions = [
        {"partition_index": index, "committed_offset": offset, "committed_metadata": metadata}
        for index in indexes
    ]
    values = {"group_id": "g", "topics": [{"name": "a", "partitions": partitions}], **values}
    return request_frame("offset_commit", 9, values)


def numbered(frames):
    """Give each frame its own correlation id."""
    return [frame[:4] + number.to_bytes(4) + frame[8:] for number, frame in enumerate(frames)]


def frames_of(transport):
    frames, data = [], transport.sent
    while data:
        size = 4 + int.from_bytes(data[:4])
        frames.append(data[:size])
        data = data[size:]
    return frames


def error_codes(transport):
    responses = [read_response("offset_commit", 9, frame) for frame in frames_of(transport)]
    return [response.topics[0].partitions[0].error_code for response in responses]


def committed_offset(clients):
    return clients.broker.log.state.committed_offset("g", A0)


@pytest.mark.parametrize("has_rivals", [False, True])
@on_virtual_time
async def test_pipelined_commits_share_round_trips_and_the_last_wins(has_rivals):
    order = remote_store()
    async with connected_clients(order, has_rivals=has_rivals) as clients:
        order.requests.clear()
        offsets = range(2 * BURST_REQUESTS_MAX + 1, 0, -1)
        frames = [commit(offset, indexes=[(offset - 1) % PARTITIONS]) for offset in offsets]
        transport = clients.send(*frames)
        await asyncio.sleep(0.5)
        assert (error_codes(transport), committed_offset(clients)) == ([NONE] * len(frames), 1)
        assert order.count("append read") == 3


@on_virtual_time
async def test_pipelined_commits_keep_their_own_retention_times():
    def with_retention(index, retention_ms):
        topics = [{"name": "a", "partitions": [{"partition_index": index, "committed_offset": 1}]}]
        values = {"group_id": "g", "retention_time": retention_ms, "topics": topics}
        return request_frame("offset_commit", 2, values)

    async with connected_clients() as clients:
        clients.send(with_retention(0, 1), with_retention(0, 5000), with_retention(1, 7000))
        await asyncio.sleep(0.5)
        committed = clients.broker.log.state.groups["g"].committed
        assert [committed[name].retention_ms for name in sorted(committed)] == [5000, 7000]


@on_virtual_time
async def test_commit_decoded_on_a_thread_is_not_overtaken():
    async with connected_clients() as clients:
        run = clients.broker.workers.run

        class SlowWorkers:
            async def run(self, function):
                await asyncio.sleep(0.1)
                return await run(function)

        clients.broker.workers = SlowWorkers()
        transport = clients.send(commit(1, "m" * 4096), commit(2))
        await asyncio.sleep(0.5)
        assert (error_codes(transport), committed_offset(clients)) == ([NONE, NONE], 2)


@pytest.mark.parametrize("seed", range(3))
@on_virtual_time
async def test_burst_is_equivalent_to_sequential_commits(seed):
    rng = random.Random(seed)
    senders = [{}, {}, {}, {"group_id": "h"}, {"generation_id_or_member_epoch": 3}]
    frames = numbered(
        commit(
            rng.randrange(1000),
            rng.choice(["", "", "", "m", "m" * 4097]),
            indexes=rng.sample(range(PARTITIONS + 1), rng.randint(0, 2)),
            **rng.choice(senders),
        )
        for _ in range(100)
    )
    outcomes = []
    for handler in REQUEST_HANDLER, RequestHandler(answer, begin):
        async with connected_clients(handler=handler) as clients:
            transport = clients.send(*frames)
            await asyncio.sleep(5)
            offsets = {
                (group_id, name): (stored.offset, stored.metadata)
                for group_id, group in clients.broker.log.state.groups.items()
                for name, stored in group.committed.items()
            }
            outcomes.append((frames_of(transport), offsets))
    assert len(outcomes[0][0]) == len(frames)
    assert outcomes[0] == outcomes[1]


@on_virtual_time
async def test_stale_epoch_commit_does_not_fail_the_rest_of_a_burst():
    async with connected_clients() as clients:
        subscription = {"subscribed_topic_names": ["a"], "topic_partitions": []}
        member = {"group_id": "g", "member_id": "m", "rebalance_timeout": 60_000}
        join = request_frame("consumer_group_heartbeat", 1, member | subscription)
        clients.send(join)
        await asyncio.sleep(2)
        # Adding a partition bumps the epoch. The old epoch stays valid for the old partitions.
        await clients.broker.log.create_partitions("a", PARTITIONS + 1)
        transport = clients.send(join)
        await asyncio.sleep(0.1)
        epoch = read_response("consumer_group_heartbeat", 1, transport.sent).member_epoch
        stale = {"member_id": "m", "generation_id_or_member_epoch": epoch - 1}
        transport = clients.send(commit(1, **stale), commit(2, indexes=[PARTITIONS], **stale))
        await asyncio.sleep(0.1)
        assert (error_codes(transport), committed_offset(clients)) == (
            [NONE, ErrorCode.stale_member_epoch],
            1,
        )


@on_virtual_time
async def test_failed_burst_does_not_affect_later_commits():
    order = remote_store()
    async with connected_clients(order) as clients:
        order.refuse("append", times=1)
        transport = clients.send(*(commit(offset) for offset in range(BURST_REQUESTS_MAX + 1)))
        await asyncio.sleep(1)
        failed = [ErrorCode.coordinator_not_available] * BURST_REQUESTS_MAX
        assert (error_codes(transport), committed_offset(clients)) == (
            [*failed, NONE],
            BURST_REQUESTS_MAX,
        )


@pytest.mark.guarantee(name="committed-offsets")
@on_virtual_time
async def test_commit_fenced_by_a_local_save_is_retried_in_order(monkeypatch):
    async with connected_clients() as clients:
        log, attempts = clients.broker.log, []
        commit_offsets = log.commit_offsets

        async def fence_first(group, offsets, **options):
            attempts.append(offsets[A0])
            if len(attempts) == 1:
                await asyncio.sleep(0.1)
                raise Fenced("the group was saved meanwhile")
            await commit_offsets(group, offsets, **options)

        monkeypatch.setattr(log, "commit_offsets", fence_first)
        monkeypatch.setattr(clients.broker.coordinator._groups, "has_saved_since", lambda *_: True)
        transport = clients.send(commit(1), commit(2, member_id="other"))
        await asyncio.sleep(0.5)
        assert (error_codes(transport), attempts, committed_offset(clients)) == (
            [NONE, NONE],
            [1, 1, 2],
            2,
        )


@on_virtual_time
async def test_heartbeat_after_many_commits_waits_only_one_round_trip():
    async with connected_clients() as clients:
        heartbeat = request_frame("heartbeat", 4, {"group_id": "g", "member_id": "m"})
        transport = clients.send(*(commit(offset) for offset in range(300)), heartbeat)
        await asyncio.sleep(2 * ROUND_TRIP_S)
        assert len(frames_of(transport)) == 301


@on_virtual_time
async def test_malformed_commit_drops_only_itself_and_later_commits():
    async with connected_clients() as clients:
        transport = clients.send(commit(1), commit(2), commit(3)[:-5], commit(4))
        await asyncio.sleep(0.1)
        assert (transport.is_closing(), committed_offset(clients)) == (True, 2)


@on_virtual_time
async def test_burst_is_counted_per_commit_and_releases_its_memory():
    metrics = RequestMetrics(asyncio.get_running_loop().time)
    async with connected_clients(handler=metrics.request_handler) as clients:
        transport = clients.send(*[commit(1)] * 9)
        await asyncio.sleep(0.1)
        counts = metrics._of["offset_commit"]
        assert counts.durations.samples({})[-1].value == 10
        assert counts.request_bytes == 10 * (4 + len(commit(1)))
        assert counts.response_bytes == 10 * len(frames_of(transport)[0])
        assert clients.connections.held_bytes == 0

"""A closing Java consumer sends a final Fetch, then waits for its previous Fetch to return."""

import asyncio
import uuid

import pytest

from tests.support.kafka.connection_harness import frame, settle
from tests.support.kafka.memory_transport import MemoryTransport
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.server.connection import Connection
from tidings.kafka.server.connections import Connections
from tidings.kafka.state.fetch_sessions import PARTITIONS_MIN


def fetch(topics: list[dict], epoch: int, min_bytes: int = 1, session_id: int = 0) -> bytes:
    limits = {"max_wait": 500, "min_bytes": min_bytes}
    return frame("fetch", 17, topics=topics, session_id=session_id, session_epoch=epoch, **limits)


@pytest.mark.parametrize("kind", ["fast path", "task", "session"])
@pytest.mark.parametrize("iterations_between", [0, 20])
@pytest.mark.parametrize("is_closing", [True, False])
@on_virtual_time
async def test_only_a_closing_fetch_completes_the_pending_fetch(
    kind: str, iterations_between: int, *, is_closing: bool
) -> None:
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        await broker.log.create_topic("a", PARTITIONS_MIN)
        count = PARTITIONS_MIN if kind == "session" else 1
        topic_id = uuid.UUID(bytes=broker.log.state.topics["a"].topic_id)
        partitions = [{"partition": number, "partition_max_bytes": 1} for number in range(count)]
        topics = [{"topic_id": topic_id, "partitions": partitions}]
        connection = Connection(broker, tasks, Connections(broker.settings))
        transport = MemoryTransport(connection)
        connection.connection_made(transport)
        waiting = fetch(topics, 0, min_bytes=2 if kind == "task" else 1)
        if kind == "session":
            connection.data_received(waiting)
            await asyncio.sleep(1)
            waiting = fetch([], 1, session_id=int.from_bytes(transport.sent[15:19]))

        connection.data_received(waiting)
        for _ in range(iterations_between):
            await asyncio.sleep(0)
        assert connection.active_requests() == ["fetch"]
        connection.data_received(fetch([] if is_closing else topics, -1))
        await settle()
        assert connection.active_requests() == ([] if is_closing else ["fetch"])

        await asyncio.sleep(2)
        connection.data_received(fetch(topics, -1, min_bytes=2))
        await asyncio.sleep(0.4)
        assert connection.active_requests() == ["fetch"], "later fetches must wait as usual"

"""Ordering and failure of Produce requests that are handled without a task."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import broker_on, request_frame
from tests.support.kafka.connection_harness import settle
from tests.support.kafka.memory_transport import MemoryTransport
from tests.support.kafka.records_log import RecordsLog, data_of
from tidings.core.results import Placed
from tidings.errors import Unavailable
from tidings.kafka.server.connection import Connection
from tidings.kafka.server.connections import Connections
from tidings.testing.loop import run
from tidings.types import Offset

VALUES = [b"%d" % number for number in range(6)]


def produce_frame(*values: bytes, version: int = 9, timeout_ms: int = 5000) -> bytes:
    """Return a Produce request with one value per partition, starting at partition 0."""
    partitions = [
        {"index": index, "records": batch_of([SampleRecord(value=value)])}
        for index, value in enumerate(values)
    ]
    topics = [{"name": "a", "partition_data": partitions}]
    body = {"acks": -1, "timeout": timeout_ms, "topic_data": topics}
    data = request_frame("produce", version, body)
    return len(data).to_bytes(4, "big") + data


class Harness:
    def __init__(self, tasks: asyncio.TaskGroup, log: RecordsLog) -> None:
        self.log = log
        broker = broker_on(log)
        self.connections = Connections(broker.settings)
        self.connection = Connection(broker, tasks, self.connections)
        self.transport = MemoryTransport(self.connection)
        self.connection.connection_made(self.transport)

    def finish(self, number: int) -> None:
        """Complete the append with the given index."""
        self.log.waiting[number].set_result([Placed(Offset(number))])

    @property
    def response_count(self) -> int:
        count, rest = 0, self.transport.sent
        while rest:
            rest = rest[4 + int.from_bytes(rest[:4], "big") :]
            count += 1
        return count


def run_with_harness(
    scenario: Callable[[Harness], Awaitable[None]], log: RecordsLog | None = None
) -> None:
    async def main() -> None:
        async with asyncio.TaskGroup() as tasks:
            await scenario(Harness(tasks, log or RecordsLog(a=2)))

    run(main())


def appended_values(log: RecordsLog) -> list[bytes]:
    return [
        value
        for batches in log.appended
        for batch in batches
        for value in VALUES
        if value in data_of(batch)[61:]
    ]


def test_mixed_produce_requests_are_appended_in_arrival_order() -> None:
    log = RecordsLog(a=2)

    async def scenario(harness: Harness) -> None:
        frames = [
            produce_frame(VALUES[0]),
            produce_frame(VALUES[1], b"another"),
            produce_frame(VALUES[2]),
            produce_frame(VALUES[3], version=8, timeout_ms=6000),
            produce_frame(VALUES[4]),
        ]
        harness.connection.data_received(b"".join(frames))
        await settle()
        assert harness.response_count == 5

    run_with_harness(scenario, log)
    assert appended_values(log) == VALUES[:5]


def test_responses_keep_request_order() -> None:
    log = RecordsLog(a=1)
    log.is_stuck = True

    async def scenario(harness: Harness) -> None:
        harness.connection.data_received(produce_frame(b"1") + produce_frame(b"2", timeout_ms=9000))
        await settle()
        harness.finish(1)
        await settle()
        assert harness.response_count == 0
        harness.finish(0)
        await settle()
        assert harness.response_count == 2

    run_with_harness(scenario, log)


def test_batch_is_appended_even_if_the_client_disconnects() -> None:
    log = RecordsLog(a=1)
    log.is_stuck = True

    async def scenario(harness: Harness) -> None:
        harness.connection.data_received(produce_frame(b"1"))
        harness.connection.connection_lost(None)
        await settle()
        assert not log.waiting[0].done()
        harness.finish(0)
        await settle()
        assert harness.connections.active_requests() == []
        assert harness.transport.sent == b""

    run_with_harness(scenario, log)


def test_failed_produce_of_a_disconnected_client_gets_no_response(
    caplog: pytest.LogCaptureFixture,
) -> None:
    log = RecordsLog(a=1)
    log.error = Unavailable("full")

    async def scenario(harness: Harness) -> None:
        harness.connection.data_received(produce_frame(b"1"))
        harness.connection.connection_lost(None)
        await settle()
        assert harness.transport.sent == b""

    run_with_harness(scenario, log)
    assert [record.name for record in caplog.records] == ["tidings.kafka.state.produce_errors"]


@pytest.mark.parametrize("fails_synchronously", [True, False])
def test_handler_exception_aborts_the_connection(
    fails_synchronously: bool, caplog: pytest.LogCaptureFixture
) -> None:
    class BrokenLog(RecordsLog):
        def append_soon(self, batches: Any, **_: object) -> Any:
            if fails_synchronously:
                raise AssertionError("a bug")
            future = super().append_soon(batches)
            future.set_exception(AssertionError("a bug"))
            return future

    log = BrokenLog(a=1)
    log.is_stuck = True

    async def scenario(harness: Harness) -> None:
        harness.connection.data_received(produce_frame(b"1") + produce_frame(b"2"))
        await settle()
        assert harness.transport.state == "aborted"
        assert harness.transport.sent == b""

    run_with_harness(scenario, log)
    assert "a produce request failed" in caplog.text

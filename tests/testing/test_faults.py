"""Tests for fault injection into the test broker, observed at the wire protocol level."""

import asyncio
import socket
from collections.abc import Iterator
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import batch_of
from tests.support.kafka.broker_in_memory import (
    PEER,
    RESPONSE_BYTES_MAX,
    read_response,
    request_frame,
)
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.errors import InvalidRequest
from tidings.kafka.server.error_responses import _SHAPES
from tidings.kafka.server.request_handler import accept
from tidings.protocol.wire.schema import Entity
from tidings.testing import broker
from tidings.testing.faults import Faults
from tidings.testing.real_broker import RunningBroker

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 60.0
TOO_LONG_S = 3600.0


@pytest.fixture(scope="module")
def module_broker() -> Iterator[RunningBroker]:
    with broker() as running:
        yield running


@pytest.fixture
def kafka(module_broker: RunningBroker) -> Iterator[RunningBroker]:
    module_broker.reset()
    module_broker.create_topic("news")
    yield module_broker
    while CLIENTS:
        CLIENTS.pop().close()


CLIENTS: list[Client] = []
"""The clients of the current test."""


class Client:
    """A minimal blocking Kafka client with one connection."""

    def __init__(self, kafka: RunningBroker) -> None:
        host, _, port = kafka.bootstrap_servers.partition(":")
        self.socket = socket.create_connection((host, int(port)), timeout=WAIT_TIMEOUT_S)
        self._reader = self.socket.makefile("rb")
        CLIENTS.append(self)

    def close(self) -> None:
        self._reader.close()
        self.socket.close()

    def send(self, module: str, version: int, **values: Any) -> None:
        frame = request_frame(module, version, values)
        self.socket.sendall(len(frame).to_bytes(4, "big") + frame)

    def receive(self, module: str, version: int) -> Entity:
        size = self._reader.read(4)
        assert size, "the connection was cut"
        data = size + self._reader.read(int.from_bytes(size, "big"))
        return read_response(module, version, data)

    def request(self, module: str, version: int, **values: Any) -> Entity:
        self.send(module, version, **values)
        return self.receive(module, version)

    def has_response(self) -> bool:
        self.socket.setblocking(False)
        try:
            return bool(self.socket.recv(1))
        except BlockingIOError:
            return False
        finally:
            self.socket.settimeout(WAIT_TIMEOUT_S)

    def is_cut(self) -> bool:
        try:
            return self._reader.read(1) == b""
        except ConnectionResetError:
            return True


def produce_request(topic: str = "news", acks: int = 1) -> dict[str, Any]:
    data = {"index": 0, "records": batch_of()}
    return {
        "acks": acks,
        "timeout": 60_000,
        "topic_data": [{"name": topic, "partition_data": [data]}],
    }


def record_count(kafka: RunningBroker) -> int:
    return len(kafka.records("news"))


def round_trip(kafka: RunningBroker) -> bool:
    """Complete a Metadata request, so that the broker has time to read earlier requests."""
    return bool(Client(kafka).request("metadata", 9, topics=None).brokers)


_PARTITIONS = [{"name": "news", "partitions": [{"partition_index": 0}]}]

_PRODUCER = {"transactional_id": "t", "producer_id": 1, "producer_epoch": 0}
_PRODUCER_V3 = {f"v3_and_below_{name}": value for name, value in _PRODUCER.items()}

REQUESTS: dict[str, tuple[int, dict[str, Any]]] = {
    "produce": (9, produce_request()),
    "fetch": (12, {"topics": [{"topic": "news", "partitions": [{"partition": 0}]}]}),
    "list_offsets": (7, {"topics": _PARTITIONS}),
    "offset_commit": (8, {"group_id": "g", "topics": _PARTITIONS}),
    "offset_fetch": (8, {"groups": [{"group_id": "g", "topics": None}]}),
    "find_coordinator": (4, {"coordinator_keys": ["g"]}),
    "join_group": (7, {"group_id": "g"}),
    "sync_group": (5, {"group_id": "g"}),
    "heartbeat": (4, {"group_id": "g"}),
    "leave_group": (4, {"group_id": "g"}),
    "consumer_group_heartbeat": (1, {"group_id": "g"}),
    "offset_for_leader_epoch": (4, {"topics": [{"topic": "news", "partitions": [{}]}]}),
    "init_producer_id": (4, {}),
    "add_partitions_to_txn": (
        3,
        {"v3_and_below_topics": [{"name": "news", "partitions": [0]}], **_PRODUCER_V3},
    ),
    "add_offsets_to_txn": (4, _PRODUCER),
    "txn_offset_commit": (5, {"group_id": "g", "topics": _PARTITIONS, **_PRODUCER}),
    "end_txn": (5, _PRODUCER),
    "create_topics": (7, {"topics": [{"name": "new"}]}),
    "delete_topics": (5, {"topic_names": ["news"]}),
}


def error_codes(values: Any) -> list[int]:
    """Return every error code in a response."""
    if isinstance(values, tuple):
        return [code for value in values for code in error_codes(value)]
    if not hasattr(values, "__slots__") or isinstance(values, int):
        return []
    fields = ("error_code", "partition_error_code")
    direct_codes = [int(getattr(values, name)) for name in fields if hasattr(values, name)]
    return direct_codes + [
        code for name in values.__slots__ for code in error_codes(getattr(values, name))
    ]


@pytest.mark.parametrize("module", _SHAPES)
def test_fail_returns_the_error_without_executing_the_request(
    kafka: RunningBroker, module: str
) -> None:
    version, values = REQUESTS[module]
    client = Client(kafka)
    with kafka.fail(module.replace("_", ""), "NOT_COORDINATOR") as fault:
        receive = client.request(module, version, **values)
    assert ErrorCode.not_coordinator in error_codes(receive)
    assert fault.hits == 1
    assert record_count(kafka) == 0
    later_codes = error_codes(client.request(module, version, **values))
    assert later_codes
    assert ErrorCode.not_coordinator not in later_codes


def test_fail_supports_older_response_layout(kafka: RunningBroker) -> None:
    kafka.fail("FindCoordinator", "NOT_COORDINATOR")
    receive = Client(kafka).request("find_coordinator", 1, key="g", key_type=0)
    assert receive.error_code == ErrorCode.not_coordinator


def test_delay_executes_the_request_and_responds_late(kafka: RunningBroker) -> None:
    kafka.delay("Produce", 0.05)
    assert not any(error_codes(Client(kafka).request("produce", 9, **produce_request())))
    slow = Client(kafka)
    kafka.delay("Produce", TOO_LONG_S)
    slow.send("produce", 9, **produce_request())
    while record_count(kafka) < 2:
        assert round_trip(kafka)
    assert not slow.has_response()


def test_drop_discards_request_and_rest_of_connection(
    kafka: RunningBroker,
) -> None:
    fault = kafka.drop("Produce")
    client = Client(kafka)
    client.send("produce", 9, **produce_request())
    fault.wait()
    client.send("produce", 9, **produce_request())
    assert round_trip(kafka)
    assert not client.has_response()
    assert record_count(kafka) == 0
    assert not any(error_codes(Client(kafka).request("produce", 9, **produce_request())))


def test_cut_disconnects_before_executing_request(kafka: RunningBroker) -> None:
    kafka.cut("Produce", times=2)
    for _ in range(2):
        client = Client(kafka)
        client.send("produce", 9, **produce_request())
        assert client.is_cut()
    assert record_count(kafka) == 0
    assert not any(error_codes(Client(kafka).request("produce", 9, **produce_request())))


def test_cut_before_reply_disconnects_after_executing_request(kafka: RunningBroker) -> None:
    fault = kafka.cut_before_reply("Produce")
    client = Client(kafka)
    client.send("produce", 9, **produce_request())
    assert client.is_cut()
    fault.wait()
    assert record_count(kafka) == 1


def test_paused_broker_answers_requests_after_resume(kafka: RunningBroker) -> None:
    client = Client(kafka)
    with kafka.paused():
        client.send("produce", 9, **produce_request())
        assert record_count(kafka) == 0
        assert not client.has_response()
    assert not any(error_codes(client.receive("produce", 9)))
    assert record_count(kafka) == 1


def test_full_disk_rejects_writes_and_serves_reads(kafka: RunningBroker) -> None:
    kafka.append("news", [b"before"])
    client = Client(kafka)
    with kafka.full_disk():
        receive = client.request("produce", 9, **produce_request())
        assert ErrorCode.kafka_storage_error in error_codes(receive)
        partition = {"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1000}
        receive = client.request(
            "fetch", 12, max_bytes=1000, topics=[{"topic": "news", "partitions": [partition]}]
        )
        assert receive.responses[0].partitions[0].records
    assert not any(error_codes(client.request("produce", 9, **produce_request())))
    assert record_count(kafka) == 2


def test_faults_can_be_cleared_singly_or_together(kafka: RunningBroker) -> None:
    def is_refused() -> bool:
        return any(error_codes(Client(kafka).request("produce", 9, **produce_request())))

    def refuse():
        return kafka.fail("Produce", "NOT_ENOUGH_REPLICAS", times=100)

    with refuse():
        assert is_refused()
    assert not is_refused()
    first, second = refuse(), refuse()
    first.end()
    assert is_refused()
    second.end()
    assert not is_refused()
    refuse()
    refuse()
    assert is_refused()
    kafka.clear_faults()
    assert not is_refused()


def test_fault_wait_times_out(kafka: RunningBroker) -> None:
    with kafka.cut("JoinGroup") as fault, pytest.raises(TimeoutError, match="join_group"):
        fault.wait(timeout_s=0.01)


@pytest.mark.parametrize(
    ("api", "error"), [("Teleport", "NONE"), ("Produce", "TOO_HOT"), ("ApiVersions", "NONE")]
)
def test_invalid_fault_is_rejected(kafka: RunningBroker, api: str, error: str) -> None:
    with pytest.raises(InvalidRequest):
        kafka.fail(api, error)


@on_virtual_time
async def test_fast_path_resumes_when_no_delayed_request_is_pending() -> None:
    frame = memoryview(request_frame("produce", 9, produce_request()))
    async with single_broker() as broker:
        await broker.log.create_topic("news")
        faults = Faults()
        pending = accept(frame, broker.settings)

        def uses_fast_path() -> bool:
            future = faults.request_handler.begin(broker, PEER, pending)
            if future is not None:
                future.cancel()
            return future is not None

        assert uses_fast_path()
        faults.pause()
        assert not uses_fast_path()
        async with asyncio.TaskGroup() as tasks:

            async def answer_slowly() -> None:
                await faults.request_handler.answer(broker, PEER, pending, RESPONSE_BYTES_MAX)

            task = tasks.create_task(answer_slowly())
            await asyncio.sleep(1)
            faults.resume()
            assert faults.request_handler.begin(broker, PEER, pending) is None
            await task
            await faults.request_handler.answer(broker, PEER, pending, RESPONSE_BYTES_MAX)
        assert uses_fast_path()

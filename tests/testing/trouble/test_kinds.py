"""Each kind of trouble happens to real clients, and a right application gets over it."""

import socket
from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from copying import ORDERS, PATIENCE_S, run
from kio.schema.errors import ErrorCode
from request_bytes import frame_of

from tidings.embedded import NewRecord
from tidings.protocol.wire.decoding import Cursor, reader_of
from tidings.protocol.wire.schema import response_class
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker
from tidings.testing.trouble import drawing
from tidings.testing.trouble.history import What
from tidings.testing.trouble.kinds import KINDS, Kind
from tidings.testing.trouble.kinds.grouping import JoinCut, RebalancedAmid
from tidings.testing.trouble.kinds.reading import JustCompacted
from tidings.testing.trouble.kinds.writing import LostAcknowledgement
from tidings.testing.trouble.plan import Plan, read_plan

pytestmark = pytest.mark.real

DOUBLES = {"lost acknowledgement", "restarted broker"}
"""After these, a producer without idempotence writes a record twice."""

REPEATS = {"rebalance", "lost commit"}
"""After these, records come again."""

OTHERS = {"just compacted", "rebalance amid records", "unnoticed loss"}
"""They have tests of their own."""

OF_TRANSACTIONS = {"aborted transaction", "unconfirmed transaction"}

JOIN_GROUP = 11
RESPONSE_HEAD_BYTES = 8
JOINING = {
    "group_id": "billing",
    "group_instance_id": None,
    "protocol_type": "consumer",
    "session_timeout": 30_000,
    "rebalance_timeout": 60_000,
    "protocols": [{"name": "range", "metadata": b""}],
}


@pytest.fixture(scope="module")
def kafka() -> Iterator[RunningBroker]:
    with broker() as running:
        yield running


@pytest.mark.parametrize(
    "kind", [kind for kind in KINDS if kind.name not in OTHERS], ids=lambda kind: kind.name
)
def test_right_application_gets_over_each_kind_of_trouble(
    kafka: RunningBroker, kind: Kind, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(drawing, "KINDS", (kind,))
    producer = {"transactional_id": "billing"} if kind.name in OF_TRANSACTIONS else {}
    happened = run(kafka, Plan(1), **producer)
    assert {event.kind for event in happened} == {kind.name}
    count = len(kafka.records("invoices"))
    assert (count > len(ORDERS)) == (kind.name in DOUBLES | REPEATS)
    assert ("again" in happened[0].words) == (kind.name in DOUBLES | REPEATS)
    if kind.name == "aborted transaction":
        assert len(kafka.records("invoices", committed=False)) > len(ORDERS)


def test_reader_of_a_topic_that_was_just_compacted_gets_the_last_record_of_each_key(
    kafka: RunningBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(drawing, "KINDS", (JustCompacted(),))
    kafka.begin_trouble(Plan(1))
    kafka.reset()
    kafka.create_topic("prices", configs={"cleanup.policy": "compact"})
    for number in range(4):
        kafka.append("prices", [NewRecord(b"%d" % number, key=b"apples")])
    consumer = Consumer(
        {
            "bootstrap.servers": kafka.bootstrap_servers,
            "group.id": "shop",
            "auto.offset.reset": "earliest",
        }
    )
    consumer.subscribe(["prices"])
    (price,) = consumer.consume(1, PATIENCE_S)
    consumer.close()
    assert (price.offset(), price.value()) == (3, b"3")
    assert [event.kind for event in kafka.trouble()] == ["just compacted"]


def test_member_of_the_new_protocol_loses_its_partitions_amid_records(
    kafka: RunningBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(drawing, "KINDS", (RebalancedAmid(),))
    kafka.begin_trouble(Plan(1))
    kafka.reset()
    kafka.create_topic("orders")
    kafka.append("orders", ORDERS)
    consumer = Consumer(
        {
            "bootstrap.servers": kafka.bootstrap_servers,
            "group.id": "billing",
            "group.protocol": "consumer",
            "auto.offset.reset": "earliest",
        }
    )
    lost: list[TopicPartition] = []
    consumer.subscribe(["orders"], on_lost=lambda _, partitions: lost.extend(partitions))
    offsets: list[int] = []
    while offsets.count(0) < 2 and (record := consumer.poll(PATIENCE_S)) is not None:
        offsets.append(record.offset())
    consumer.close()
    assert offsets.count(0) == 2, "the first record did not come again"
    assert [partition.topic for partition in lost] == ["orders"]
    assert [event.kind for event in kafka.trouble()] == ["rebalance amid records"]


def test_producer_that_asks_for_no_acknowledgements_does_not_notice_a_loss(
    kafka: RunningBroker,
) -> None:
    kafka.begin_trouble(Plan(1))
    kafka.reset()
    recorder = kafka.record()
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, "acks": 0})
    for order in ORDERS:
        producer.produce("orders", order)
        producer.flush()
    moves = recorder.moves
    while not kafka.records("end"):  # The client may not know yet that its connection has ended.
        producer.produce("end", b"")
        producer.flush()
        recorder.wait(moves, timeout_s=0.1)
    assert len(kafka.records("orders")) < len(ORDERS)
    assert {event.kind for event in kafka.trouble()} == {"unnoticed loss"}
    written = [event for event in recorder.events if event.what is What.PRODUCED]
    assert all("acks=0" in event.words for event in written)


def test_group_does_not_wait_for_a_member_that_lost_its_connection_when_it_joined(
    kafka: RunningBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(drawing, "KINDS", (JoinCut(),))
    monkeypatch.setattr(drawing, "_positions", lambda *_, **__: iter([1]))
    kafka.begin_trouble(Plan(1))
    kafka.reset()
    host, _, port = kafka.bootstrap_servers.partition(":")

    def error_of_join(member_id: str) -> tuple[int, str]:
        """Join; return the error and the member id."""
        frame = frame_of(JOIN_GROUP, 5, "client", {**JOINING, "member_id": member_id})
        with socket.create_connection((host, int(port)), PATIENCE_S) as connection:
            connection.sendall(len(frame).to_bytes(4, "big") + frame)
            answer = connection.recv(1000)
        if not answer:
            raise EOFError
        found = reader_of(response_class("join_group", 5))(Cursor(answer, RESPONSE_HEAD_BYTES))
        return found.error_code, found.member_id

    error, member_id = error_of_join("")
    assert error == ErrorCode.member_id_required
    with pytest.raises(EOFError):
        error_of_join(member_id)
    error, _ = error_of_join("")
    assert error == ErrorCode.member_id_required
    error, _ = error_of_join(member_id)
    assert error == ErrorCode.unknown_member_id


def test_fault_of_a_test_counts_though_trouble_was_first(
    kafka: RunningBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(drawing, "KINDS", (LostAcknowledgement(),))
    kafka.begin_trouble(Plan(1))
    kafka.reset()
    lost = kafka.cut_before_reply("Produce", times=4)
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
    for _ in range(4):
        producer.produce("orders", b"apples")
        producer.flush()
    assert lost.hits == 4
    assert kafka.trouble()


def test_same_seed_causes_the_same_trouble_again(kafka: RunningBroker) -> None:
    seeds = (2, 5, 40)
    first, second = ([run(kafka, Plan(seed)) for seed in seeds] for _ in range(2))
    assert first == second
    assert len({tuple(event.name for event in run) for run in first}) == len(seeds)


def test_plan_with_names_causes_only_these_events(kafka: RunningBroker) -> None:
    happened = run(kafka, Plan(1))
    assert len(happened) > 1
    only = run(kafka, read_plan(f"1:{happened[0].name}"))
    assert [event.name for event in only] == [happened[0].name]

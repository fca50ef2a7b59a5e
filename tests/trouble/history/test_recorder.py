"""Tests for the events that the recorder captures from real clients."""

from confluent_kafka import Consumer, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from tidings.testing.real_broker import RunningBroker
from tidings.trouble.history import Content, Event, What, load_events, save_events


def _consumer(kafka: RunningBroker, **settings: str) -> Consumer:
    return Consumer(
        {
            "bootstrap.servers": kafka.bootstrap_servers,
            "client.id": "reader",
            "group.id": "billing",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            **settings,
        }
    )


def _select(events: list[Event], what: What, *fields: str) -> list[tuple[object, ...]]:
    return [
        tuple(getattr(event, name) for name in fields) for event in events if event.what is what
    ]


def test_recorder_captures_produce_fetch_and_commit(fresh_kafka, tmp_path):
    recorder = fresh_kafka.record()
    producer = Producer({"bootstrap.servers": fresh_kafka.bootstrap_servers, "client.id": "writer"})
    producer.produce("orders", b"apples", key=b"\xff", headers=[("shop", b"7")])
    producer.produce("orders", b"pears")
    producer.flush()
    consumer = _consumer(fresh_kafka)
    consumer.subscribe(["orders"])
    assert len(consumer.consume(2, timeout=60)) == 2
    consumer.commit(offsets=[TopicPartition("orders", 0, 2)], asynchronous=False)
    consumer.close()

    path = tmp_path / "history.jsonl"
    save_events(path, recorder.events)
    events = load_events(path)
    assert events == list(recorder.events)
    contents = [
        content for event in events if event.what is What.PRODUCED for content in event.records
    ]
    assert contents[0].headers == (("shop", "7"),)
    assert contents[1] == Content(value="pears")
    assert _select(events, What.FETCHED, "client", "topic", "first")[0] == ("reader", "orders", 0)
    assert _select(events, What.COMMITTED, "client", "group", "topic", "first") == [
        ("reader", "billing", "orders", 2)
    ]
    assert (
        len(_select(events, What.JOINED, "group")) == len(_select(events, What.LEFT, "group")) == 1
    )
    assert [event.at for event in events] == sorted(event.at for event in events)


def test_recorder_captures_share_group_activity(fresh_kafka):
    fresh_kafka.create_topic("orders")
    fresh_kafka.record()
    member = ShareConsumer(
        {"bootstrap.servers": fresh_kafka.bootstrap_servers, "group.id": "packing"}
    )
    member.subscribe(["orders"])
    received = []
    while not received:  # A share group starts at the end of the log.
        fresh_kafka.append("orders", [b"apples"])
        received = member.poll(0.1)
    member.commit_sync()
    member.close()
    events = fresh_kafka.history()
    first = received[0].offset()
    fetches = [event for event in events if event.what is What.FETCHED and event.first <= first]
    assert [event.group for event in fetches] == ["packing"]
    acknowledgements = _select(events, What.ACKNOWLEDGED, "group", "topic", "first", "words")
    assert ("packing", "orders", first, "accept") in acknowledgements
    assert (
        len(_select(events, What.JOINED, "member"))
        == len(_select(events, What.LEFT, "member"))
        == 1
    )


def test_recorder_marks_aborted_records(fresh_kafka):
    fresh_kafka.record()
    producer = Producer(
        {"bootstrap.servers": fresh_kafka.bootstrap_servers, "transactional.id": "billing"}
    )
    producer.init_transactions()
    for end in (producer.commit_transaction, producer.abort_transaction):
        producer.begin_transaction()
        producer.produce("invoices", b"one")
        producer.flush()
        end()
    events = fresh_kafka.history()
    assert _select(events, What.ENDED, "transaction") == [("billing",)]
    # The first abort comes from InitProducerId, which ends any earlier open transaction.
    assert _select(events, What.ABORTED, "transaction") == 2 * [("billing",)]
    assert _select(events, What.WITHDRAWN, "topic", "first") == [("invoices", 2)]


def test_history_marks_topic_compacted_by_cluster_default(fresh_kafka):
    admin = AdminClient({"bootstrap.servers": fresh_kafka.bootstrap_servers})
    policy = ConfigEntry(
        "log.cleanup.policy", "compact", incremental_operation=AlterConfigOpType.SET
    )
    resource = ConfigResource("broker", "1", incremental_configs=[policy])
    admin.incremental_alter_configs([resource])[resource].result(60)
    fresh_kafka.create_topic("prices")
    fresh_kafka.create_topic("orders", configs={"cleanup.policy": "delete"})
    assert _select(fresh_kafka.history(), What.COMPACTED, "topic") == [("prices",)]

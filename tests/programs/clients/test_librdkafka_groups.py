"""librdkafka consumers in a rolling upgrade of the group protocol, and in a share group."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from itertools import chain

import pytest
from confluent_kafka import Consumer, ShareConsumer
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)

import tidings.testing
from tidings.testing.real_broker import RunningBroker

pytestmark = pytest.mark.real

PARTITIONS = 4
CLASSIC_PROTOCOL = {"session.timeout.ms": 6_000, "heartbeat.interval.ms": 100}
CONSUMER_PROTOCOL = {"group.protocol": "consumer"}


@pytest.fixture
def kafka() -> Iterator[RunningBroker]:
    with tidings.testing.broker() as broker:
        broker.create_topic("news", PARTITIONS)
        yield broker


def join_group(kafka: RunningBroker, settings: dict[str, object]) -> Consumer:
    common = {"bootstrap.servers": kafka.bootstrap_servers, "group.id": "g"}
    consumer = Consumer({**common, "auto.offset.reset": "earliest", **settings})
    consumer.subscribe(["news"])
    return consumer


def wait_for_assignment(*members: Consumer) -> None:
    """Poll until the partitions are fully and evenly assigned."""
    minimum = PARTITIONS // len(members)
    while True:
        assignments = [[tp.partition for tp in member.assignment()] for member in members]
        is_balanced = all(minimum <= len(partitions) <= minimum + 1 for partitions in assignments)
        if is_balanced and sorted(chain(*assignments)) == list(range(PARTITIONS)):
            return
        for consumer in members:
            consumer.poll(0.02)


def test_group_migrates_between_protocols_during_rolling_upgrade(kafka: RunningBroker) -> None:
    first, second = join_group(kafka, CLASSIC_PROTOCOL), join_group(kafka, CLASSIC_PROTOCOL)
    wait_for_assignment(first, second)
    third = join_group(kafka, CONSUMER_PROTOCOL)
    wait_for_assignment(first, second, third)
    kafka.append("news", [b"1"])
    received: list[bytes | None] = []
    while not received:
        for consumer in (first, second, third):
            received += [message.value() for message in consumer.consume(1, 0.1)]
    assert received == [b"1"]
    first.close()
    wait_for_assignment(second, third)
    second.close()
    wait_for_assignment(third)
    # Switch back to the classic protocol.
    fourth = join_group(kafka, CLASSIC_PROTOCOL)
    wait_for_assignment(third, fourth)
    third.close()
    wait_for_assignment(fourth)
    fourth.close()


def share_consumer(kafka: RunningBroker) -> ShareConsumer:
    common = {"bootstrap.servers": kafka.bootstrap_servers, "group.id": "queue"}
    consumer = ShareConsumer(common)
    consumer.subscribe(["mails"])
    return consumer


def configure_share_group(kafka: RunningBroker, **configs: str) -> None:
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap_servers})
    entries = [
        ConfigEntry(name.replace("_", "."), value, incremental_operation=AlterConfigOpType.SET)
        for name, value in configs.items()
    ]
    resource = ConfigResource(ResourceType.GROUP, "queue", incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result(timeout=30)


UNACKNOWLEDGING_CONSUMER = """
import sys
from confluent_kafka import ShareConsumer
consumer = ShareConsumer({"bootstrap.servers": sys.argv[1], "group.id": "queue"})
consumer.subscribe(["mails"])
while not (messages := list(consumer.poll(0.1))):
    pass
print(len(messages), flush=True)
sys.stdin.read()
"""


def test_share_group_redelivers_records_of_killed_member(kafka: RunningBroker) -> None:
    kafka.create_topic("mails", 1)  # one partition, shared by all members
    configure_share_group(
        kafka, share_auto_offset_reset="earliest", share_record_lock_duration_ms="1000"
    )
    values = [b"%d" % number for number in range(10)]
    kafka.append("mails", values)
    command = [sys.executable, "-c", UNACKNOWLEDGING_CONSUMER, kafka.bootstrap_servers]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert int(process.stdout.readline()) > 0
        os.kill(process.pid, signal.SIGKILL)
    configure_share_group(kafka, share_record_lock_duration_ms="60000")
    received: list[bytes] = []
    with share_consumer(kafka) as first, share_consumer(kafka) as second:
        while len(received) < len(values):
            for consumer in (first, second):
                received += [
                    message.value() for message in consumer.poll(0.1) if not message.error()
                ]
        assert sorted(received) == values
        # Both members acknowledge their records, so nothing is redelivered.
        for consumer in (first, second):
            assert not any(consumer.commit_sync().values())
            assert not list(consumer.poll(1.5))

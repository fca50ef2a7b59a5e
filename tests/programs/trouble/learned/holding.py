"""Services that hold polled records in memory, and faulty twins. Arguments: a name, and a variant.

Some faults wait until a service is idle. Each twin has the bug that such a fault stands for, but
shows it only while it holds records, so a search has to cause the same event during a backlog.
"""

import os
import sys
import time
from contextlib import suppress

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

MISTAKE = sys.argv[1] if sys.argv[2] == "faulty" else ""
BROKER = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "log_level": 0}

BATCH_SIZE = 4
LINGER_S = 0.5

consumer = Consumer(
    {
        **BROKER,
        "group.id": "billing",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "partition.assignment.strategy": "cooperative-sticky",
        "heartbeat.interval.ms": 100,
    }
)
producer = Producer({**BROKER, "enable.idempotence": True})
held: list[Message] = []
positions: dict[int, int] = {}


def commit(records: list[Message]) -> None:
    offsets = {record.partition(): record.offset() + 1 for record in records}
    with suppress(KafkaException):
        if offsets:
            entries = [TopicPartition("orders", *entry) for entry in offsets.items()]
            consumer.commit(offsets=entries, asynchronous=False)


def bill(count: int) -> None:
    records, held[:count] = held[:count], []
    for record in records:
        time.sleep(0.05)
        producer.produce("invoices", record.value(), on_delivery=lambda e, _: e and os._exit(1))
        producer.flush()
    if MISTAKE != "held-at-a-restart":
        commit(records)


def on_assign(_consumer: Consumer, partitions: list[TopicPartition]) -> None:
    if MISTAKE == "held-at-an-assignment":  # empty rebalance
        held.clear()
    if MISTAKE == "held-at-a-return":  # returning partition
        for partition in partitions:
            partition.offset = positions.get(partition.partition, partition.offset)
        consumer.incremental_assign(partitions)


def on_revoke(_consumer: Consumer, partitions: list[TopicPartition]) -> None:
    if MISTAKE == "held-at-a-revocation":  # second member
        commit(held)
        held.clear()
    if MISTAKE == "held-at-a-return":
        revoked = {partition.partition for partition in partitions}
        held[:] = [record for record in held if record.partition() not in revoked]
    bill(len(held))


def main() -> None:
    consumer.subscribe(["orders"], on_assign=on_assign, on_revoke=on_revoke)
    due_s, had_backlog = 0.0, False
    while True:
        polled = [record for record in consumer.consume(100, 0.01) if not record.error()]
        if polled and not held:
            due_s = time.perf_counter() + LINGER_S
        held.extend(polled)
        positions.update((record.partition(), record.offset() + 1) for record in polled)
        if MISTAKE == "held-at-a-restart":  # idle restart
            commit(polled)
        # late input: a backlog cancels the timer permanently.
        has_timer = not (MISTAKE == "held-after-a-pause" and had_backlog)
        if len(held) >= BATCH_SIZE or (held and has_timer and time.perf_counter() > due_s):
            had_backlog |= len(held) > BATCH_SIZE
            bill(BATCH_SIZE)


if __name__ == "__main__":
    main()

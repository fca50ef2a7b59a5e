"""A read-process-write application that chaos runs kill: `python copier.py ADDRESS NAME`.

For each input record it produces that record's offset, and commits its position in the same
transaction. It exits at the first non-retriable error, and its supervisor restarts it.
"""

import sys
from collections.abc import Callable, Sequence
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

SOURCE = "idempotent"
"""The input topic. Its producers are idempotent, so it has no duplicates."""

COPIES = "copies"

GROUP = "copiers"

RECORDS_MAX = 100
"""Records per transaction."""

WAIT_TIMEOUT_S = 60.0


def copy(address: str, name: str) -> None:
    """Copy records until a non-retriable error occurs."""
    common = {"bootstrap.servers": address, "log_level": 0, "reconnect.backoff.max.ms": 200}
    consumer = Consumer(
        {
            **common,
            "group.id": GROUP,
            # Static membership lets a restarted instance rejoin immediately.
            "group.instance.id": name,
            "session.timeout.ms": 6000,
            "heartbeat.interval.ms": 500,
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "isolation.level": "read_committed",
            "fetch.wait.max.ms": 100,
        }
    )
    producer = Producer(
        {**common, "transactional.id": name, "transaction.timeout.ms": 10_000, "linger.ms": 0}
    )
    producer.init_transactions(WAIT_TIMEOUT_S)
    consumer.subscribe([SOURCE])
    while True:
        records = [
            record for record in consumer.consume(RECORDS_MAX, 0.2) if record.error() is None
        ]
        if records:
            _copy(producer, records, consumer.consumer_group_metadata())


def _copy(producer: Producer, records: Sequence[Any], group_metadata: object) -> None:
    producer.begin_transaction()
    offsets: dict[int, int] = {}
    for record in records:
        producer.produce(COPIES, b"%d" % record.offset(), partition=record.partition())
        offsets[record.partition()] = record.offset() + 1
    positions = [TopicPartition(SOURCE, *item) for item in offsets.items()]
    _retry(lambda: producer.send_offsets_to_transaction(positions, group_metadata, WAIT_TIMEOUT_S))
    _retry(lambda: producer.commit_transaction(WAIT_TIMEOUT_S))


def _retry(request: Callable[[], None]) -> None:
    while True:
        try:
            request()
        except KafkaException as error:
            if not error.args[0].retriable():
                raise
        else:
            return


if __name__ == "__main__":
    copy(*sys.argv[1:])

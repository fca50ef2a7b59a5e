"""Measurements with librdkafka's transactional producers."""

import random
import time
from collections.abc import Sequence
from threading import Thread

from clients import WAIT_TIMEOUT_S, MeasurementError, client_config
from confluent_kafka import Consumer, Producer, TopicPartition

RECORD_BYTES = 100


def transact(
    address: str, topic: str, *, producers: int, partitions: int, seconds: float
) -> tuple[float, list[float]]:
    """Run several producers that repeatedly write one record to each partition and commit.

    Return the total transactions per second, and the latency of each commit in seconds.
    """
    clients = [_new_producer(address, f"{topic}-{number}") for number in range(producers)]
    for producer in clients:
        producer.init_transactions(WAIT_TIMEOUT_S)
        # Warm up: a producer's first transaction also fetches metadata and connects.
        _run_transaction(producer, topic, partitions)
    latencies_s: list[list[float]] = [[] for _ in clients]
    started = time.perf_counter()
    threads = [
        Thread(
            target=_transact_until, args=(producer, topic, partitions, started + seconds, samples)
        )
        for producer, samples in zip(clients, latencies_s, strict=True)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    elapsed_s = time.perf_counter() - started
    if not all(latencies_s):
        raise MeasurementError("a producer committed nothing")
    commits = [latency_s for samples in latencies_s for latency_s in samples]
    return len(commits) / elapsed_s, commits


def _transact_until(
    producer: Producer, topic: str, partitions: int, end_s: float, latencies_s: list[float]
) -> None:
    while time.perf_counter() < end_s:
        latencies_s.append(_run_transaction(producer, topic, partitions))


def _run_transaction(producer: Producer, topic: str, partitions: int) -> float:
    """Run one transaction; return its commit latency in seconds."""
    producer.begin_transaction()
    for partition in range(partitions):
        producer.produce(topic, _VALUE, partition=partition)
    started = time.perf_counter()
    producer.commit_transaction(WAIT_TIMEOUT_S)
    return time.perf_counter() - started


_VALUE = random.Random(RECORD_BYTES).randbytes(RECORD_BYTES)


def _new_producer(address: str, name: str) -> Producer:
    config = {**client_config(address), "transactional.id": name, "linger.ms": 0}
    return Producer({**config, "enable.metrics.push": False})


def fill(
    address: str, topic: str, count: int, *, records_per_transaction: int, partitions: int
) -> None:
    """Produce `count` records in several transactions."""
    producer = _new_producer(address, f"{topic}-fill")
    producer.init_transactions(WAIT_TIMEOUT_S)
    for first in range(0, count, records_per_transaction):
        producer.begin_transaction()
        for number in range(first, min(first + records_per_transaction, count)):
            producer.produce(topic, _VALUE, partition=number % partitions)
        producer.commit_transaction(WAIT_TIMEOUT_S)


def copy(address: str, source: str, target: str, count: int, *, partitions: int) -> float:
    """Copy committed records to another topic with exactly-once semantics.

    Return the elapsed seconds.
    """
    consumer = Consumer(
        {
            **client_config(address),
            "group.id": f"{target}-copier",
            "enable.auto.commit": False,
            "isolation.level": "read_committed",
            "enable.metrics.push": False,
        }
    )
    consumer.assign([TopicPartition(source, number, 0) for number in range(partitions)])
    producer = _new_producer(address, f"{target}-copier")
    producer.init_transactions(WAIT_TIMEOUT_S)
    started = time.perf_counter()
    remaining = count
    while remaining > 0:
        records = consumer.consume(min(remaining, COPY_TRANSACTION_RECORDS), 1.0)
        errors = [str(record.error()) for record in records if record.error()]
        if errors:
            raise MeasurementError(errors[0])
        if records:
            _copy_in_transaction(producer, records, target, consumer)
            remaining -= len(records)
        elif time.perf_counter() - started > WAIT_TIMEOUT_S:
            raise MeasurementError(f"{remaining} of {count} records were not copied")
    elapsed_s = time.perf_counter() - started
    consumer.close()
    return elapsed_s


COPY_TRANSACTION_RECORDS = 100
"""Records per transaction."""


def _copy_in_transaction(
    producer: Producer, records: Sequence, target: str, consumer: Consumer
) -> None:  # type: ignore[type-arg]
    producer.begin_transaction()
    for record in records:
        producer.produce(target, record.value(), partition=record.partition())
    positions = consumer.position(consumer.assignment())
    producer.send_offsets_to_transaction(
        [position for position in positions if position.offset >= 0],
        consumer.consumer_group_metadata(),
        WAIT_TIMEOUT_S,
    )
    producer.commit_transaction(WAIT_TIMEOUT_S)

"""Measurements with librdkafka's transactional producers."""

import random
import time
from threading import Thread

from clients import WAIT_TIMEOUT_S, MeasurementError, client_config
from confluent_kafka import Producer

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

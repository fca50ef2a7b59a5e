"""Workloads of ordinary applications: frequent commits, many tailing consumers, Java programs."""

import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import clients
from clients import WAIT_TIMEOUT_S, MeasurementError
from confluent_kafka import Consumer, KafkaError, TopicPartition

from tests.support.servers import dependencies


def commit_each(address: str, topic: str, count: int) -> float:
    """Commit asynchronously after each record; return the seconds until all are acknowledged."""
    outcomes: list[KafkaError | None] = []

    def on_commit(error: KafkaError | None, partitions: list[TopicPartition]) -> None:
        outcomes.append(error or partitions[0].error)

    consumer = Consumer(
        {
            **clients.client_config(address),
            "group.id": topic,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "enable.metrics.push": False,
            "on_commit": on_commit,
        }
    )
    consumer.subscribe([topic])
    deadline = time.perf_counter() + WAIT_TIMEOUT_S
    started = None
    try:
        while len(outcomes) < count and time.perf_counter() < deadline:
            message = consumer.poll(0.001)
            if message is not None:
                if message.error():
                    raise MeasurementError(str(message.error()))
                started = started or time.perf_counter()
                consumer.commit(message, asynchronous=True)
        ended = time.perf_counter()
    finally:
        consumer.close()
    failures = [error for error in outcomes if error]
    if started is None or failures or len(outcomes) < count:
        raise MeasurementError(
            f"{len(outcomes)} of {count} commits completed; errors: {failures[:1]}"
        )
    return ended - started


def commit_synchronously(address: str, topic: str, seconds: float) -> float:
    """Commit one offset at a time, and wait for each response; return the commits per second."""
    with clients.assigned_consumer(address, topic, 0, clients.FIRST_OFFSET) as consumer:
        clients.wait_for_coordinator(consumer, topic)
        started, count = time.perf_counter(), 0
        while (elapsed_s := time.perf_counter() - started) < seconds:
            count += 1
            consumer.commit(offsets=[TopicPartition(topic, 0, count)], asynchronous=False)
    return count / elapsed_s


def java_command(program: str, *arguments: str) -> list[str]:
    """Return the command for a Java program from this folder, with the Kafka client jars."""
    if clients.CA_VARIABLE in os.environ:
        raise dependencies.Missing("the Java clients of this benchmark do not use TLS")
    jars = dependencies.kafka_jars()
    classes = dependencies.java_classes(Path(__file__).with_name(f"{program}.java"), jars)
    command = dependencies.java("-cp", f"{classes}{os.pathsep}{jars}/*", is_measured=True)
    return [*command, program, *arguments]


def run_java(program: str, *arguments: str) -> str:
    """Run a Java program from this folder, and return its output."""
    command = java_command(program, *arguments)
    result = subprocess.run(
        command, capture_output=True, text=True, timeout=WAIT_TIMEOUT_S, check=False
    )
    if result.returncode:
        raise MeasurementError(result.stderr.partition("Exception in thread")[2] or result.stderr)
    return result.stdout


@contextmanager
def fan_out(address: str, topic: str, consumer_count: int) -> Iterator[Callable[[], None]]:
    """Connect consumers that wait at the end of one partition.

    Yield a function that sends one record, and returns when all consumers have received it.
    """
    (end,) = clients.end_offsets(address, topic, 1)
    with ExitStack() as stack:
        consumers = [
            stack.enter_context(clients.assigned_consumer(address, topic, 1, end))
            for _ in range(consumer_count)
        ]
        producer = clients.new_producer(address, linger_ms=0)

        def deliver() -> None:
            producer.produce(topic, bytes(100))
            producer.flush(WAIT_TIMEOUT_S)
            for consumer in consumers:
                message = consumer.poll(WAIT_TIMEOUT_S)
                if message is None or not clients.is_record(message):
                    raise MeasurementError("a consumer missed a record")

        # The first delivery includes the time to connect.
        deliver()
        yield deliver

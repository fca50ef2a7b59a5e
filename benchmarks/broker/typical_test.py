"""Times the steps of a typical application test, with default client configs."""

import time
from itertools import pairwise

import applications
import clients
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

STEPS = ("create a topic", "produce", "join and consume", "close")
RECORDS = 10


def with_librdkafka(address: str, topics: list[str]) -> list[list[float]]:
    """Run the test on each topic, and return the duration of each step in seconds."""
    return [_run(address, topic) for topic in topics]


def with_java(address: str, topics: list[str]) -> list[list[float]]:
    """Run the test on each topic in one JVM, and return the duration of each step in seconds."""
    lines = applications.run_java("TypicalTest", address, str(RECORDS), *topics).splitlines()
    return [[float(word) for word in line.split()] for line in lines[-len(topics) :]]


def _run(address: str, topic: str) -> list[float]:
    config = clients.client_config(address)
    times = [time.perf_counter()]
    admin = AdminClient(config)
    admin.create_topics([NewTopic(topic, 1)])[topic].result(clients.WAIT_TIMEOUT_S)
    del admin
    times.append(time.perf_counter())
    producer = Producer(config)
    for _ in range(RECORDS):
        producer.produce(topic, b"value")
    if producer.flush(clients.WAIT_TIMEOUT_S):
        raise clients.MeasurementError(f"records of {topic} were not acknowledged")
    del producer
    times.append(time.perf_counter())
    consumer = Consumer({**config, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    messages = consumer.consume(RECORDS, clients.WAIT_TIMEOUT_S)
    if [message.value() for message in messages] != [b"value"] * RECORDS:
        raise clients.MeasurementError(f"records of {topic} were not consumed")
    times.append(time.perf_counter())
    consumer.close()
    del consumer
    times.append(time.perf_counter())
    return [end - start for start, end in pairwise(times)]

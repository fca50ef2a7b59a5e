"""The topics that the consumers of the grid read, and the keyed backlog of the perf tools.

Most are written with prepared requests, so that every broker gets the same batches, and quickly.
"""

import math
import os
import socket
import ssl
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import cycle, islice

import clients
from clients import POLL_MESSAGES, WAIT_TIMEOUT_S, MeasurementError
from confluent_kafka import Producer, TopicPartition
from grid_clients import PARTITIONS, VALUES, connected_consumer

from tests.support.kafka.broker_in_memory import read_response, request_frame
from tidings.clock import SystemClock
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch

PRODUCE_VERSION = 9
REQUESTS_IN_FLIGHT = 50
TRANSACTIONAL_PRODUCERS = 12
RECORDS_PER_TRANSACTION = 2 * PARTITIONS

COMPACTED = {
    "cleanup.policy": "compact",
    "segment.ms": "1000",
    "min.cleanable.dirty.ratio": "0.01",
}

Backlog = Callable[[str, str, float], int]
"""Creates and fills a topic, given an address, its name and a scale; returns the record count."""


def _plain(batch_records: int, count: int, address: str, topic: str, scale: float) -> int:
    _create(address, topic)
    request_count = int(count * scale) // (batch_records * PARTITIONS)
    request = _request(topic, [None] * batch_records)
    _send(address, [request] * request_count)
    return PARTITIONS * (request_count * batch_records + 1)


def _compacted(address: str, topic: str, scale: float) -> int:
    """Write batches of 10 records, and then overwrite every other key."""
    _create(address, topic, COMPACTED)
    keys = [b"%d" % number for number in range(int(2000 * scale) * 10)]
    written = keys + keys[::2]
    _send(address, [_request(topic, written[at : at + 10]) for at in range(0, len(written), 10)])
    count = PARTITIONS * (len(keys) + 1)
    deadline = time.perf_counter() + WAIT_TIMEOUT_S
    # Kafka never compacts the newest segment, and begins another only when a record arrives.
    time.sleep(1.1)
    _send(address, [_request(topic, [b"last"])])
    while _record_count(address, topic) > count + PARTITIONS:
        if time.perf_counter() > deadline:
            raise MeasurementError(f"{topic} was not compacted")
        time.sleep(1)
    return count


def _transactions(address: str, topic: str, scale: float) -> int:
    """Write transactions with two records for each partition. Every tenth is aborted."""
    _create(address, topic)
    # Each partition takes several fetches, so that no broker can repeat its last response.
    transaction_count = int(80 * scale) * 10

    def write(producer_number: int) -> None:
        config = {"transactional.id": f"{topic}-{producer_number}", "enable.metrics.push": False}
        producer = Producer(
            {**clients.client_config(address), **config, "retry.backoff.ms": 5, "log_level": 3}
        )
        producer.init_transactions(WAIT_TIMEOUT_S)
        for number in range(transaction_count):
            producer.begin_transaction()
            for index, value in enumerate(VALUES[:RECORDS_PER_TRANSACTION]):
                producer.produce(topic, value, partition=index % PARTITIONS)
            producer.flush(WAIT_TIMEOUT_S)
            end = producer.commit_transaction if number % 10 else producer.abort_transaction
            end(WAIT_TIMEOUT_S)

    with ThreadPoolExecutor(TRANSACTIONAL_PRODUCERS) as threads:
        list(threads.map(write, range(TRANSACTIONAL_PRODUCERS)))
    committed = TRANSACTIONAL_PRODUCERS * transaction_count * 9 // 10
    return committed * RECORDS_PER_TRANSACTION + PARTITIONS


BACKLOGS: dict[str, Backlog] = {
    "16k": partial(_plain, 75, 500_000),
    "1-record": partial(_plain, 1, 250_000),
    "transactions": _transactions,
    "compacted": _compacted,
}


def write_keyed(address: str, topic: str, partitions: int, count: int, batch_records: int) -> None:
    """Append at least `count` records with keys. Each request has a batch for every partition."""
    request = _request(topic, [b"key-%d" % number for number in range(batch_records)], partitions)
    _send(address, [request] * math.ceil(count / (batch_records * partitions)))


def _create(address: str, topic: str, configs: dict[str, str] | None = None) -> None:
    """Create a topic with one record in each partition, which shows that all of them work."""
    clients.create_topic(address, topic, PARTITIONS, configs)
    clients.warm_up_partitions(address, topic, PARTITIONS)


def _request(topic: str, keys: Sequence[bytes | None], partition_count: int = PARTITIONS) -> bytes:
    """Encode a Produce request with the same batch for each partition."""
    now_ms = SystemClock().now_ms()
    records = [RecordFields(now_ms, key, value, ()) for key, value in zip(keys, cycle(VALUES))]
    batch = encode_batch(records, Compression.NONE)
    partitions = [{"index": index, "records": batch} for index in range(partition_count)]
    topics = [{"name": topic, "partition_data": partitions}]
    values = {"acks": -1, "timeout": 600_000, "topic_data": topics}
    frame = request_frame("produce", PRODUCE_VERSION, values)
    return len(frame).to_bytes(4) + frame


def _send(address: str, requests: Iterable[bytes]) -> None:
    host, _, port = address.partition(":")
    connection = socket.create_connection((host, int(port)), WAIT_TIMEOUT_S)
    if authority := os.environ.get(clients.CA_VARIABLE):
        context = ssl.create_default_context(cafile=authority)
        connection = context.wrap_socket(connection, server_hostname=host)
    remaining = iter(requests)
    with connection, connection.makefile("rb") as responses:
        while burst := list(islice(remaining, REQUESTS_IN_FLIGHT)):
            connection.sendall(b"".join(burst))
            for _ in burst:
                size = responses.read(4)
                frame = size + responses.read(int.from_bytes(size))
            # Another failure shows when the records are read.
            (result,) = read_response("produce", PRODUCE_VERSION, frame).responses
            if codes := [each.error_code for each in result.partition_responses if each.error_code]:
                raise MeasurementError(f"a backlog could not be written: {codes[0].name}")


def _record_count(address: str, topic: str) -> int:
    with connected_consumer(address, topic, {"enable.partition.eof": True}) as consumer:
        consumer.assign([TopicPartition(topic, number, 0) for number in range(PARTITIONS)])
        count = ended = 0
        deadline = time.perf_counter() + WAIT_TIMEOUT_S
        while ended < PARTITIONS and time.perf_counter() < deadline:
            messages = consumer.consume(POLL_MESSAGES, 0.1)
            ends = sum(1 for message in messages if message.error())
            count, ended = count + len(messages) - ends, ended + ends
        return count

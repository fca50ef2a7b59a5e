"""Writes the keyed backlog of the perf tools.

The requests are prepared, so that every broker gets the same batches, and quickly.
"""

import math
import os
import socket
import ssl
from collections.abc import Iterable, Sequence
from itertools import islice

import clients
from clients import WAIT_TIMEOUT_S, MeasurementError

from tests.support.kafka.broker_in_memory import read_response, request_frame
from tidings.clock import SystemClock
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch

PRODUCE_VERSION = 9
REQUESTS_IN_FLIGHT = 50
RECORD_BYTES = 200


def write(address: str, topic: str, partitions: int, count: int, batch_records: int) -> None:
    """Append at least `count` records with keys. Each request has a batch for every partition."""
    request = _request(topic, [b"key-%d" % number for number in range(batch_records)], partitions)
    _send(address, [request] * math.ceil(count / (batch_records * partitions)))


def _request(topic: str, keys: Sequence[bytes], partition_count: int) -> bytes:
    """Encode a Produce request with the same batch for each partition."""
    now_ms = SystemClock().now_ms()
    records = [RecordFields(now_ms, key, os.urandom(RECORD_BYTES), ()) for key in keys]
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

"""Captures the record batches that real clients send, for tests/protocol/batches.

    python -m tests.programs.clients.capture_batches

Each library produces the same records once per compression type, and a raw Fetch request reads them
back. The broker changes only the partition leader epoch.
"""

import socket
import sys
from importlib import import_module

from tests import ROOT
from tests.support.clients.kafka_broker import serving
from tests.support.clients.python_client import (
    COMPRESSIONS,
    EDGE_CASE_RECORDS,
    RECORDS,
    ClientRecord,
)
from tests.support.kafka.broker_in_memory import read_response, request_frame

FOLDER = ROOT / "tests/protocol/batches/captured"
LIBRARIES = ("confluent_kafka", "kafka_python", "aiokafka")
SENT = [*RECORDS, *EDGE_CASE_RECORDS, ClientRecord(b"large", bytes(500), 2_000_000)]
VERSION = 11


def fetch(address: str, topic: str) -> bytes:
    """Return the stored batches of partition 0."""
    partition = {"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1 << 20}
    values = {
        "replica_id": -1,
        "max_wait": 0,
        "min_bytes": 0,
        "session_epoch": -1,
        "topics": [{"topic": topic, "partitions": [partition]}],
    }
    frame = request_frame("fetch", VERSION, values)
    host, port = address.split(":")
    with socket.create_connection((host, int(port))) as connection:
        connection.sendall(len(frame).to_bytes(4, "big") + frame)
        with connection.makefile("rb") as stream:
            size = stream.read(4)
            data = size + stream.read(int.from_bytes(size, "big"))
    response = read_response("fetch", VERSION, data)
    records: bytes = response.responses[0].partitions[0].records
    return records


def main() -> None:
    """Capture a batch of every library and compression."""
    with serving() as address:
        for name in LIBRARIES:
            library = import_module(f"tests.support.clients.{name}_library").library(address)
            for compression in COMPRESSIONS:
                topic = f"{name}-{compression}"
                library.produce(topic, SENT, compression=compression, is_idempotent=True)
                (FOLDER / f"{topic}.batch").write_bytes(fetch(address, topic))
                sys.stdout.write(f"{topic}\n")


if __name__ == "__main__":
    main()

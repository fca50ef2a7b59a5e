"""The produce and consume scenarios for Python clients; scenarios.py has the expected results."""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

if TYPE_CHECKING:
    from tests.support.clients.python_admin import Admin
    from tidings.types import Json

FIRST_MS = 1_000_000
COUNT = 10
EARLIEST, LATEST = -2, -1

POLL_S = 0.2
SESSION_MS = 6000
"""The session timeout: the shortest that brokers allow."""

HEARTBEAT_MS = 500


class Unsupported(Exception):
    """This release of the client has no API for the operation."""


def connection_arguments(address: str) -> dict[str, Any]:
    """Return the keyword arguments with which kafka-python and aiokafka connect."""
    if "CLIENT_CA" not in os.environ:
        return {"bootstrap_servers": address}
    return {
        "bootstrap_servers": address,
        "security_protocol": "SASL_SSL",
        "ssl_context": ssl.create_default_context(cafile=os.environ["CLIENT_CA"]),
        "sasl_mechanism": os.environ["CLIENT_MECHANISM"],
        "sasl_plain_username": os.environ["CLIENT_USER"],
        "sasl_plain_password": os.environ["CLIENT_PASSWORD"],
    }


class ClientRecord(NamedTuple):
    """A record as a client sends or receives it."""

    key: bytes | None
    value: bytes | None
    timestamp_ms: int
    headers: Sequence[tuple[str, bytes]] = ()
    offset: int = -1


class Reader(Protocol):
    """A consumer of partition 0 of one topic."""

    def read(self, count: int) -> list[ClientRecord]:
        """Return the next `count` records; fewer after a timeout."""

    def end(self) -> int:
        """Return the end offset."""

    def offset_for_time(self, timestamp_ms: int) -> int | None:
        """Return the offset of the first record at or after a timestamp."""

    def close(self) -> None:
        """Close the consumer."""


class Transactional(Protocol):
    """A producer with a transactional id."""

    def write(self, topic: str, value: bytes, *, is_commit: bool) -> None:
        """Produce a record to partition 0, and then commit or abort."""


class Member(Protocol):
    """A consumer group member that starts at the earliest offset and commits explicitly."""

    def poll(self) -> Sequence[bytes | None]:
        """Poll once and return the record values."""

    def commit(self) -> None:
        """Commit the offsets of all polled records."""

    def assigned(self) -> list[int]:
        """Return the currently assigned partitions."""

    def leave(self) -> None:
        """Leave the group."""


class Library(Protocol):
    """One client library."""

    def produce(
        self,
        topic: str,
        records: Sequence[ClientRecord],
        *,
        compression: str = "none",
        is_idempotent: bool = False,
        one_by_one: bool = False,
    ) -> list[int]:
        """Produce to partition 0; return the offsets that were acknowledged."""

    def transactional(self, name: str) -> Transactional:
        """Return a new producer with this transactional id."""

    def reader(self, topic: str, start: int, isolation: str = "read_uncommitted") -> Reader:
        """Return a reader that begins at an offset, or at EARLIEST or LATEST."""

    def member(
        self, topic: str, group: str, on_assigned: Callable[[], None] = lambda: None
    ) -> Member:
        """Return a new member of a group, with the timing of POLL_S and SESSION_MS.

        A poll may call `on_assigned` when the assignment has changed.
        """

    def admin(self) -> Admin:
        """Return an admin client."""


RECORDS = [
    ClientRecord(b"k%d" % number, b"v%d" % number, FIRST_MS + 1000 * number)
    for number in range(COUNT)
]

EDGE_CASE_RECORDS = [
    ClientRecord(None, b"no key", 1234567),
    ClientRecord(b"gone", None, 1234567),
    ClientRecord(b"", b"", 1234567, [("h", b"1"), ("h", b"2")]),
]


def text(data: bytes | None) -> str | None:
    return None if data is None else data.decode()


def values(records: Sequence[ClientRecord]) -> list[str | None]:
    return [text(record.value) for record in records]


def read_from(library: Library, topic: str, start: int, count: int) -> list[ClientRecord]:
    reader = library.reader(topic, start)
    try:
        return reader.read(count)
    finally:
        reader.close()


def produce_with(compression: str) -> Callable[[Library, str], Json]:
    def scenario(library: Library, topic: str) -> Json:
        offsets = library.produce(topic, RECORDS, compression=compression)
        return {
            "offsets": offsets,
            "read": values(read_from(library, topic, EARLIEST, COUNT)),
        }

    return scenario


def edge_case_records(library: Library, topic: str) -> Json:
    library.produce(topic, EDGE_CASE_RECORDS)
    records = read_from(library, topic, EARLIEST, len(EDGE_CASE_RECORDS))
    return {
        "records": [
            {
                "key": text(record.key),
                "value": text(record.value),
                "timestamp": record.timestamp_ms,
                "headers": [[name, text(value)] for name, value in record.headers],
            }
            for record in records
        ]
    }


def earliest(library: Library, topic: str) -> Json:
    library.produce(topic, RECORDS)
    return {"read": values(read_from(library, topic, EARLIEST, COUNT))}


def offset(library: Library, topic: str) -> Json:
    library.produce(topic, RECORDS)
    return {"read": values(read_from(library, topic, 7, 3))}


def latest(library: Library, topic: str) -> Json:
    library.produce(topic, RECORDS)
    reader = library.reader(topic, LATEST)
    try:
        end = reader.end()
        library.produce(topic, [ClientRecord(b"new", b"new", FIRST_MS)])
        return {"end": end, "read": values(reader.read(1))}
    finally:
        reader.close()


def timestamp(library: Library, topic: str) -> Json:
    library.produce(topic, RECORDS)
    reader = library.reader(topic, EARLIEST)
    times = (0, 1_002_500, 1_009_000, 9_999_999)
    try:
        offsets = [reader.offset_for_time(time_ms) for time_ms in times]
    finally:
        reader.close()
    start = offsets[1]
    assert start is not None, "no offset was found for the timestamp"
    (first,) = read_from(library, topic, start, 1)
    return {"offsets": offsets, "first": text(first.value)}


def idempotent(library: Library, topic: str) -> Json:
    library.produce(topic, RECORDS, is_idempotent=True, one_by_one=True)
    reader = library.reader(topic, EARLIEST)
    try:
        return {"read": values(reader.read(COUNT)), "end": reader.end()}
    finally:
        reader.close()


def transactions(library: Library, topic: str) -> Json:
    first = library.transactional(topic)
    for number in range(3):
        first.write(topic, b"v%d" % number, is_commit=number != 1)
    second = library.transactional(topic)
    is_fenced = False
    try:
        first.write(topic, b"v3", is_commit=True)
    except Exception:  # noqa: BLE001 -- each library raises its own exception type
        is_fenced = True
    del second
    results = {}
    for name, isolation, count in (
        ("committed", "read_committed", 2),
        ("all", "read_uncommitted", 3),
    ):
        reader = library.reader(topic, EARLIEST, isolation)
        try:
            results[name] = values(reader.read(count))
        finally:
            reader.close()
    return {**results, "fenced": is_fenced}


COMPRESSIONS = ("none", "gzip", "snappy", "lz4", "zstd")

SCENARIOS: dict[str, Callable[[Library, str], Json]] = {
    **{f"produce-{name}": produce_with(name) for name in COMPRESSIONS},
    "records": edge_case_records,
    "earliest": earliest,
    "offset": offset,
    "latest": latest,
    "timestamp": timestamp,
    "idempotent": idempotent,
    "transactions": transactions,
}

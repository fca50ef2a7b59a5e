"""The headers with which the dead letter of a share group identifies its original record.

The broker writes them, and clients check them. Kafka's letters lack them, as do those of 0.7.0.
"""

import struct

from tidings.crc import crc32c
from tidings.protocol.batches.headers import Headers, name_bytes
from tidings.protocol.batches.records import RecordFields

PREFIX = "__dlq.errors."
"""The beginning of the name of each header that a share group adds."""

TIMESTAMP = f"{PREFIX}record.timestamp"
CHECKSUM = f"{PREFIX}record.checksum"

NO_CHECKSUM = b"none"
"""The checksum of a record that was deleted or unreadable when its letter was written."""

_SIZE_AND_CRC = struct.Struct(">iI")


def job_headers(headers: Headers) -> Headers:
    """Return the headers that no share group has added."""
    return [header for header in headers if not header[0].startswith(PREFIX)]


def checksum_of(record: RecordFields) -> bytes:
    """Return a checksum of a record's key, value and `job_headers`, in hexadecimal digits."""
    parts = [record.key, record.value]
    for name, data in job_headers(record.headers):
        parts += name_bytes(name), data
    sums = (_SIZE_AND_CRC.pack(-1 if p is None else len(p), crc32c(p or b"")) for p in parts)
    return b"%08x" % crc32c(b"".join(sums))


def identifying_headers(original: RecordFields | None) -> Headers:
    """Return the headers that tell a record from any other that may get its offset."""
    if original is None:
        return [(CHECKSUM, NO_CHECKSUM)]
    return [(TIMESTAMP, b"%d" % original.timestamp_ms), (CHECKSUM, checksum_of(original))]

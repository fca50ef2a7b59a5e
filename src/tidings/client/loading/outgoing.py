"""Turns the rows of a file into records, for `tidings produce` and the console."""

from collections.abc import Iterable, Iterator, Mapping
from typing import BinaryIO, NamedTuple, Protocol
from zlib import crc32

import msgspec

from tidings.client.loading.source_offsets import Source
from tidings.client.producer import BATCH_BYTES, record_bytes
from tidings.client.record_lines import NULL, RecordLine, bytes_of
from tidings.errors import InvalidRequest
from tidings.inputs.rows.formats import open_rows
from tidings.inputs.rows.model import Row, RowFile, RowOptions, field_of
from tidings.protocol.batches.records import Headers
from tidings.system import extras

CHUNK_BYTES = 1024 * 1024
CHUNK_RECORDS = 10_000
"""The size limits of a chunk. All records in a chunk are read before any of them is sent."""

RESEND_RECORDS = 500
"""The limit for records that are resent. A failure scatters the outcomes of one chunk over the
source offsets, so this bounds both the records in doubt and the length of the account.
"""


STEP_BYTES = 2 * BATCH_BYTES
"""The size at which a step ends. A broker recognizes only the last five batches of a producer."""


class Encoder(Protocol):
    """Serializes JSON with a registered schema."""

    losses: dict[str, str]
    """How values were changed, by field."""

    def encode(self, document: bytes) -> bytes:
        """Serialize a JSON document. Raises ValueError if it does not match the schema."""

    def field_types(self) -> Mapping[str, str]:
        """Return the CSV column types that suit the top-level fields of the schema."""


class Outgoing(msgspec.Struct, frozen=True, gc=False):
    """A record that is ready to be sent."""

    number: int
    """The line or row number in the source file."""
    key: bytes | None
    value: bytes | None
    headers: Headers = ()
    timestamp_ms: int | None = None
    """The record timestamp, or None to use the send time."""
    partition: int | None = None
    source: Source | None = None
    """Where the record was read, if it comes from a topic."""

    @property
    def is_placed_by_key(self) -> bool:
        """Whether the partitioner chooses the record's partition from its key."""
        return self.partition is None and self.key is not None


class Encoders(NamedTuple):
    """The schemas for keys and values, if any."""

    key: Encoder | None = None
    value: Encoder | None = None

    def warnings(self) -> list[str]:
        """Return a message for each field in which a schema has changed a value so far."""
        return [
            f"the schema changes {place.replace('the value', f'the {part}', 1)}: {loss}."
            for part, encoder in zip(self._fields, self, strict=True)
            if encoder
            for place, loss in encoder.losses.items()
        ]

    def key_bytes(self, document: bytes) -> bytes | None:
        """Serialize a key given as JSON. Without a schema, a string is stored unquoted."""
        return bytes_of(document) if self.key is None else _encode(self.key, "key", document)

    def value_bytes(self, document: bytes) -> bytes | None:
        """Serialize a value given as JSON."""
        return document if self.value is None else _encode(self.value, "value", document)

    def text_key_bytes(self, text: bytes | None) -> bytes | None:
        """Serialize a key that the user entered as either JSON or an unquoted string."""
        if self.key is None or text is None:
            return text
        try:
            return self.key.encode(text)
        except ValueError:
            return _encode(self.key, "key", msgspec.json.encode(text.decode(errors="replace")))


def _encode(encoder: Encoder, part: str, document: bytes) -> bytes | None:
    if document == NULL and part == "key":
        return None
    try:
        return encoder.encode(document)
    except ValueError as error:
        raise InvalidRequest(f"the {part} does not fit its schema: {error}") from error


def open_file(file: BinaryIO, row_format: str, options: RowOptions) -> RowFile:
    """Open a seekable data file; see `open_rows`."""
    if row_format == "parquet":
        extras.ARROW.require("Reading Parquet")
    return open_rows(file, row_format, options)


def record_of_row(row: Row, unit: str, key_field: str | None, encoders: Encoders) -> Outgoing:
    """Return the record for a row.

    Raises:
        InvalidRequest: The row lacks the key field, or does not match a schema.
    """
    try:
        key = None if key_field is None else encoders.key_bytes(field_of(row.document, key_field))
        return Outgoing(row.number, key, encoders.value_bytes(row.document))
    except InvalidRequest as error:
        raise InvalidRequest(f"{unit} {row.number}: {error}") from error


def record_of_line(number: int, line: RecordLine, encoders: Encoders) -> Outgoing:
    """Return the record for a line of `tidings consume --json`.

    Raises:
        InvalidRequest: The line does not match a schema, or it was decoded and has no schema.
    """
    for part in line.decoded:
        if getattr(encoders, part, None) is None:
            raise InvalidRequest(
                f"line {number} lacks the stored bytes, because the download decoded its {part}. "
                "Download the records without decoding, or choose a schema to serialize them with."
            )
    try:
        is_plain = encoders.value is None or line.value == NULL
        value = bytes_of(line.value) if is_plain else encoders.value_bytes(line.value)
        key = encoders.key_bytes(line.key)
    except InvalidRequest as error:
        raise InvalidRequest(f"line {number} is not a record: {error}") from error
    source = None
    if line.partition is not None and line.offset is not None:
        # The checksum depends neither on how a tool escapes bytes, nor on a schema's version.
        checksum = crc32(line.key if encoders.key else key or b"", line.timestamp_ms or 0)
        checksum = crc32((value or b"") if is_plain else line.value, checksum)
        source = Source(line.topic, line.partition, line.offset, checksum)
    return Outgoing(number, key, value, line.headers, line.timestamp_ms, line.partition, source)


def in_chunks(records: Iterable[Outgoing], count: int | None = None) -> Iterator[list[Outgoing]]:
    """Group records into chunks, which have at most `count` records if that is given."""
    chunk: list[Outgoing] = []
    size = 0
    for record in records:
        chunk.append(record)
        size += len(record.key or b"") + len(record.value or b"")
        if size >= CHUNK_BYTES or len(chunk) in (CHUNK_RECORDS, count):
            yield chunk
            chunk, size = [], 0
    if chunk:
        yield chunk


class Survey:
    """Summarizes a file's records, so that an invalid file is rejected before anything is sent."""

    def __init__(self, records: Iterable[Outgoing]) -> None:
        self.count = 0
        self.is_estimate = False
        """Whether `largest` is only an upper bound."""
        self.largest = (0, 0)
        """The size and line number of the largest record."""
        self.last_partition = -1
        """The highest partition that any record specifies."""
        self.first_keyless: int | None = None
        self.oldest_ms: int | None = None
        """The lowest timestamp that any record specifies."""
        self.has_tombstones = False
        for record in records:
            self.count += 1
            size = record_bytes(record)
            if size >= self.largest[0]:
                self.largest = size, record.number
            if record.partition is not None and record.partition > self.last_partition:
                self.last_partition = record.partition
            if record.key is None:
                self.first_keyless = self.first_keyless or record.number
            elif record.value is None:
                self.has_tombstones = True
            time_ms = record.timestamp_ms
            if time_ms is not None and (self.oldest_ms is None or time_ms < self.oldest_ms):
                self.oldest_ms = time_ms

    def may_exceed(self, size_bytes: int | None) -> bool:
        """Return whether all records together may be larger than a limit, if there is one."""
        return size_bytes is not None and self.count * self.largest[0] > size_bytes

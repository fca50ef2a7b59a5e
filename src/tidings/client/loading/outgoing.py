"""Turns the rows of a file into records, for `tidings produce` and the console."""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate, chain
from typing import BinaryIO, NamedTuple, Protocol, overload
from zlib import crc32

import msgspec

from tidings.client.loading.source_offsets import Source
from tidings.client.producer import record_bytes, record_sizes
from tidings.client.record_lines import NULL, RecordLine, bytes_of, text_document
from tidings.errors import InvalidRequest
from tidings.inputs.lines import RUN_BYTES
from tidings.inputs.rows.formats import open_rows
from tidings.inputs.rows.model import Row, RowBlock, RowFile, RowOptions, Summary, field_of
from tidings.protocol.batches.columns import RecordColumns
from tidings.protocol.batches.headers import Headers
from tidings.system import extras

CHUNK_BYTES = RUN_BYTES
CHUNK_RECORDS = 10_000
"""The size limits of a chunk. All records in a chunk are read before any of them is sent."""

PARTITION_RECORDS = 100
GATHERED_CHUNKS_MIN = 2
GATHERED_CHUNKS_MAX = 20
"""`gathered` aims at that many records for each partition, and joins that many chunks.

A partition has only five batches in flight, so larger ones are faster on a slow link.
"""

RESEND_RECORDS = 500
"""The limit for records that are resent. A failure scatters the outcomes of one chunk over the
source offsets, so this bounds both the records in doubt and the length of the account.
"""


STEP_BYTES = 512 * 1024
"""The size at which a step ends. A broker recognizes only the last five batches of a producer."""

EXAMPLES_MAX = 2000
"""The number of kinds of records that a `Survey` tells apart."""


class Encoder(Protocol):
    """Serializes JSON with a registered schema."""

    losses: dict[str, str]
    """How values were changed, by field."""

    def encode(self, document: bytes) -> bytes:
        """Serialize a JSON document. Raises ValueError if it does not match the schema."""

    def field_types(self) -> Mapping[str, str]:
        """Return the CSV column types that suit the top-level fields of the schema."""


class Outgoing(msgspec.Struct, frozen=True, gc=False, array_like=True):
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
    partition_count: int | None = None
    """The number of partitions among which `partition` was chosen, if the input says so."""
    decoded: tuple[str, ...] = ()
    """The parts that the input shows as decoded, and that no schema has serialized again."""
    is_bare_letter: bool = False
    """Whether the input had a dead letter without its job, whatever headers are left of it."""

    @property
    def is_placed_by_key(self) -> bool:
        """Whether the partitioner chooses the record's partition from its key."""
        return self.partition is None and self.key is not None


class SimilarRecords(Sequence[Outgoing]):
    """A chunk without an object for each record, which would take most of a load's time.

    The records differ only in their numbers, and in the bytes of their keys and values. So a rule
    that does not look at those needs to check only the first record; see `samples`.
    """

    def __init__(
        self,
        numbers: Sequence[int],
        keys: list[bytes | None],
        values: list[bytes | None],
        headers: Headers = (),
        partition: int | None = None,
    ) -> None:
        """No value may be null. The keys must be all null, all empty, or all neither."""
        self.numbers, self.keys, self.values = numbers, keys, values
        self.headers, self.partition = headers, partition

    def __len__(self) -> int:
        return len(self.values)

    @overload
    def __getitem__(self, index: int) -> Outgoing: ...
    @overload
    def __getitem__(self, index: slice) -> SimilarRecords: ...
    def __getitem__(self, index: int | slice) -> Outgoing | SimilarRecords:
        if isinstance(index, slice):
            columns = self.numbers[index], self.keys[index], self.values[index]
            return SimilarRecords(*columns, self.headers, self.partition)
        number, key, value = self.numbers[index], self.keys[index], self.values[index]
        return Outgoing(number, key, value, self.headers, None, self.partition)


def samples(chunk: Sequence[Outgoing]) -> Sequence[Outgoing]:
    """Return the records that stand for a chunk, for a rule that `SimilarRecords` describes."""
    return chunk[:1] if isinstance(chunk, SimilarRecords) else chunk


def readdressed(
    chunk: Sequence[Outgoing], address: Callable[[Outgoing], Outgoing]
) -> Sequence[Outgoing]:
    """Apply a rule that changes only the headers and partitions, as for `samples`."""
    if isinstance(chunk, SimilarRecords):
        first = address(chunk[0])
        return SimilarRecords(
            chunk.numbers, chunk.keys, chunk.values, first.headers, first.partition
        )
    return [*map(address, chunk)]


def columns_to_send(
    chunk: Sequence[Outgoing], now_ms: int
) -> tuple[RecordColumns, list[int | None] | None]:
    """Return the arguments for `Producer.send`."""
    if isinstance(chunk, SimilarRecords):
        count = len(chunk)
        columns = RecordColumns([now_ms] * count, chunk.keys, chunk.values, [chunk.headers] * count)
        return columns, None if chunk.partition is None else [chunk.partition] * count
    columns = RecordColumns(
        [now_ms if record.timestamp_ms is None else record.timestamp_ms for record in chunk],
        [record.key for record in chunk],
        [record.value for record in chunk],
        [record.headers for record in chunk],
    )
    return columns, [record.partition for record in chunk]


class Encoders(NamedTuple):
    """The schemas for keys and values, if any."""

    key: Encoder | None = None
    value: Encoder | None = None

    @property
    def parts(self) -> list[str]:
        """Which of `key` and `value` have a schema."""
        return [part for part, encoder in zip(self._fields, self, strict=True) if encoder]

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


def _encode_part(encoder: Encoder, part: str, document: bytes) -> bytes | None:
    """Serialize the key or value of a line, or else the JSON that it has as a string."""
    try:
        return _encode(encoder, part, document)
    except InvalidRequest:
        if (inner := text_document(document)) is None:
            raise
    return _encode(encoder, part, inner)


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
        encoder = None if line.value == NULL else encoders.value
        value = _encode_part(encoder, "value", line.value) if encoder else bytes_of(line.value)
        key = _encode_part(encoders.key, "key", line.key) if encoders.key else bytes_of(line.key)
    except InvalidRequest as error:
        raise InvalidRequest(f"line {number} is not a record: {error}") from error
    source = None
    if line.partition is not None and line.offset is not None:
        # The checksum depends neither on how a tool escapes bytes, nor on a schema's version.
        checksum = crc32(line.key if encoders.key else key or b"", line.timestamp_ms or 0)
        checksum = crc32(line.value if encoder else value or b"", checksum)
        source = Source(line.topic, line.partition, line.offset, checksum)
    decoded: tuple[str, ...] = ("value",) if line.has_value_schema and not encoders.value else ()
    if key is not None and not encoders.key and line.has_decoded_key:
        decoded += ("key",)
    return Outgoing(
        number,
        key,
        value,
        line.headers,
        line.timestamp_ms,
        line.partition,
        source,
        line.partition_count,
        decoded,
    )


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


def gathered(
    chunks: Iterable[Sequence[Outgoing]], partition_count: int
) -> Iterator[Sequence[Outgoing]]:
    """Join consecutive chunks of a file whose keys would spread them over many tiny batches.

    Call it before `readdressed`.
    """
    held: list[Sequence[Outgoing]] = []
    for chunk in chunks:
        is_spread = len(chunk) > 0 and chunk[0].is_placed_by_key and chunk[0].source is None
        if held and not is_spread:
            yield _joined(held)
            held = []
        held.append(chunk)
        is_enough = sum(map(len, held)) >= PARTITION_RECORDS * partition_count
        is_enough &= len(held) >= min(GATHERED_CHUNKS_MIN, partition_count)
        if not is_spread or is_enough or len(held) == GATHERED_CHUNKS_MAX:
            yield _joined(held)
            held = []
    if held:
        yield _joined(held)


def _joined(chunks: Sequence[Sequence[Outgoing]]) -> Sequence[Outgoing]:
    if len(chunks) == 1:
        return chunks[0]
    similar = [chunk for chunk in chunks if isinstance(chunk, SimilarRecords)]
    if len(similar) < len(chunks) or not all(chunk.keys[0] for chunk in similar):
        return [*chain(*chunks)]
    return SimilarRecords(
        [*chain(*(chunk.numbers for chunk in similar))],
        [*chain(*(chunk.keys for chunk in similar))],
        [*chain(*(chunk.values for chunk in similar))],
    )


def plain_chunks(
    numbers: Sequence[int], keys: list[bytes | None], values: list[bytes | None]
) -> Iterator[Sequence[Outgoing]]:
    """Return chunks of records that have only keys and values, and about `CHUNK_BYTES` at most."""
    are_keys_alike = all(keys) or (not keys[0] and keys.count(keys[0]) == len(keys))
    if not are_keys_alike or not (all(values) or None not in values):
        return in_chunks(map(Outgoing, numbers, keys, values))
    records, starts = SimilarRecords(numbers, keys, values), range(0, len(values), CHUNK_RECORDS)
    if len(starts) == 1:
        return iter([records])
    return (records[start : start + CHUNK_RECORDS] for start in starts)


def row_chunks(blocks: Iterable[RowBlock]) -> Iterator[Sequence[Outgoing]]:
    """Return chunks of records that have only the documents of rows."""
    numbers: list[int] = []
    values: list[bytes] = []
    size = 0
    for block in blocks:
        numbers += block.numbers
        values += block.documents
        size += sum(map(len, block.documents))
        while size >= CHUNK_BYTES or len(values) >= CHUNK_RECORDS:
            ends = [*accumulate(map(len, values[:CHUNK_RECORDS]))]
            count = min(bisect_left(ends, CHUNK_BYTES) + 1, len(ends))
            yield SimilarRecords(numbers[:count], [None] * count, [*values[:count]])
            del numbers[:count], values[:count]
            size -= ends[count - 1]
    if values:
        yield SimilarRecords(numbers, [None] * len(values), [*values])


def estimated_survey(summary: Summary | None, key_field: str | None) -> Survey | None:
    """Return a survey with an upper bound for sizes, if all rows are known to be valid records."""
    if summary is None or (key_field is not None and key_field not in summary.filled_fields):
        return None
    key = None if key_field is None else b""
    survey = Survey([Outgoing(summary.first_number, key, b"")] if summary.row_count else ())
    survey.count, survey.is_estimate = summary.row_count, True
    # A key is no larger than its row.
    survey.largest = 2 * summary.bytes_max, summary.first_number
    return survey


class Survey:
    """Summarizes a file's records, so that an invalid file is rejected before anything is sent."""

    def __init__(self, records: Iterable[Outgoing] = ()) -> None:
        self.count = 0
        self.is_estimate = False
        """Whether `largest` is only an upper bound."""
        self.largest = (0, 0)
        """The size and line number of the largest record."""
        self.first_keyless: int | None = None
        self._has_bare_letters = False
        self._oldest_ms: int | None = None
        # The first record with a key, by whether it is a tombstone, and by its partition and count.
        self._kinds: dict[tuple[bool, int | None, int | None], int] = {}
        self.add(records)

    def add(self, records: Iterable[Outgoing]) -> None:
        """Add more records of the file."""
        if isinstance(records, SimilarRecords):
            sizes = record_sizes(records.keys, records.values, [()] * len(records))
            last_largest = len(sizes) - 1 - sizes[::-1].index(max(sizes))
            self.count += len(records) - 2
            records = records[0], records[last_largest]
        kinds = self._kinds
        for record in records:
            self.count += 1
            size = record_bytes(record)
            if size >= self.largest[0]:
                self.largest = size, record.number
            if record.key is None:
                self.first_keyless = self.first_keyless or record.number
            elif len(kinds) <= EXAMPLES_MAX:
                kind = record.value is None, record.partition, record.partition_count
                kinds.setdefault(kind, record.number)
            if record.is_bare_letter:
                self._has_bare_letters = True
            time_ms = record.timestamp_ms
            if time_ms is not None and (self._oldest_ms is None or time_ms < self._oldest_ms):
                self._oldest_ms = time_ms

    @property
    def bytes_max(self) -> int:
        """An upper bound for the size of all records together."""
        return self.count * self.largest[0]

    def examples(self) -> list[Outgoing] | None:
        """Return a record of each kind, without its content, or None if no few records will do.

        A guard that objects to none of them has no objection to the times and the partitions of the
        file's records.
        """
        if len(self._kinds) > EXAMPLES_MAX or self._has_bare_letters:
            return None
        return [
            Outgoing(0, None, b"", timestamp_ms=self._oldest_ms),
            *(
                Outgoing(
                    number,
                    b"",
                    None if is_tombstone else b"",
                    partition=partition,
                    partition_count=count,
                )
                for (is_tombstone, partition, count), number in self._kinds.items()
            ),
        ]

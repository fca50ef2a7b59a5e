"""Records in each data file how its keys and values were read from their bytes.

The record is in the Parquet footer, which readers ignore. It therefore ends with its rows, and a
file that an earlier version wrote or merged simply has none. In memory, the `LABELS` columns have
the number of each row's reading.
"""

import zlib
from base64 import b64decode, b64encode
from collections.abc import Iterable, Mapping, Sequence

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.columns.conversions import Conversion
from tidings.data.columns.originals import writer_in
from tidings.data.schemas.decoding import Decoder
from tidings.data.schemas.lookup import PARTS, Origin

FOOTER_KEY = b"tidings.readings"

LABELS = {part: f"{part} reading" for part in PARTS}

_CHECKSUMS = 2**32


class Reading(msgspec.Struct, frozen=True, omit_defaults=True, cache_hash=True):
    """How some keys or values became cells."""

    part: str
    format: str | None = None
    """The format as configured, "" if there was none, or None if that was not recorded."""
    pinned: str = ""
    """The format with the version of its schema."""
    hints: str = ""
    conversions: tuple[Conversion, ...] = ()
    has_ids: bool = False
    """Whether there was no format, and some records had a schema id."""
    is_restored: bool = False
    """Whether a rebuild lacked the bytes, so that `raw` is JSON and there is no checksum."""


def reading_of(decoder: Decoder, origin: Origin, hints: str) -> Reading:
    """Return the reading that a column's settings give now."""
    writer = writer_in(decoder, origin)
    exact = pinned(origin, writer.schema.subject, writer.schema.version) if writer else origin
    return Reading(origin.part, str(origin.format or ""), str(exact.format or ""), hints)


def pinned(origin: Origin, subject: str, version: int) -> Origin:
    """Name a version in a format that has a schema. Version 0 stands for a missing schema."""
    format_ = origin.format
    if format_ is None or not version:
        return origin
    named = (format_.inner or format_)._replace(subject=f"{subject}@{version}")
    return origin._replace(format=format_._replace(inner=named) if format_.inner else named)


def checksum_of(records: Iterable[bytes], start: int = 0) -> int:
    """Add records to a checksum that does not depend on their order."""
    return (start + sum(map(zlib.crc32, records))) % _CHECKSUMS


class _Footer(msgspec.Struct):
    readings: list[Reading]
    checksums: list[int]
    rows: dict[str, int | str]
    """For each part, the number of all rows' reading, or the compressed numbers of each row's."""


class Readings:
    """The readings of one file. Those with a format have the checksum of their records' bytes."""

    def __init__(self) -> None:
        self.readings: list[Reading] = []
        self.checksums: list[int] = []
        self._latest: dict[Reading, Reading] = {}
        self._numbers: dict[Reading, int] = {}

    def add(self, reading: Reading, checksum: int = 0) -> int:
        """Note more rows of a reading, and return its number."""
        number = self._numbers.setdefault(reading, len(self.readings))
        if number == len(self.readings):
            self.readings.append(reading)
            self.checksums.append(0)
        self.checksums[number] = (self.checksums[number] + checksum) % _CHECKSUMS
        return number

    def covering(self, reading: Reading, conversions: Sequence[Conversion]) -> Reading:
        """Return a reading with a row's conversions, and the latest ones for its other fields.

        Otherwise each combination of null fields would be a reading of its own.
        """
        latest = self._latest.get(reading, reading)
        paths = {conversion.path for conversion in conversions}
        others = [conversion for conversion in latest.conversions if conversion.path not in paths]
        if conversions:
            combined = tuple(sorted({*reading.conversions, *conversions, *others}))
            latest = self._latest[reading] = msgspec.structs.replace(reading, conversions=combined)
        return latest

    def add_file(self, metadata: Mapping[bytes, bytes], row_count: int) -> pa.RecordBatch:
        """Add the readings in the footer of a file, and return the `LABELS` of its rows."""
        footer = _Footer([*map(Reading, PARTS)], [0, 0], {"key": 0, "value": 1})
        if FOOTER_KEY in metadata:
            footer = msgspec.json.decode(metadata[FOOTER_KEY], type=_Footer)
        numbers = pa.array(map(self.add, footer.readings, footer.checksums), pa.int32())
        return pa.record_batch(
            {LABELS[part]: numbers.take(_unpacked(footer.rows[part], row_count)) for part in PARTS}
        )

    def footer(self, labels: Sequence[pa.Table]) -> dict[bytes, bytes]:
        """Return the metadata of a file, given the `LABELS` of its row groups."""
        table = pa.concat_tables(labels)
        rows = {part: _packed(table[name].combine_chunks()) for part, name in LABELS.items()}
        return {FOOTER_KEY: msgspec.json.encode(_Footer(self.readings, self.checksums, rows))}


def with_labels(rows: pa.RecordBatch, source: pa.RecordBatch) -> pa.RecordBatch:
    """Add the `LABELS` of another batch."""
    for name in LABELS.values():
        rows = rows.append_column(name, source[name])
    return rows


def _packed(numbers: pa.Int32Array) -> int | str:
    if pc.count_distinct(numbers).as_py() == 1:
        return int(numbers[0].as_py())
    data = numbers.buffers()[1].slice(4 * numbers.offset, 4 * len(numbers))
    return b64encode(zlib.compress(data)).decode()


def _unpacked(packed: int | str, count: int) -> pa.Int32Array:
    if isinstance(packed, int):
        return pa.repeat(pa.scalar(packed, pa.int32()), count)
    data = pa.py_buffer(zlib.decompress(b64decode(packed)))
    return pa.Array.from_buffers(pa.int32(), count, [None, data])

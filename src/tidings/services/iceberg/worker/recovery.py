"""Turns the rows of a table back into keys or values, for a rebuild.

A record's bytes are in `raw`, or in a string or binary cell, or they are the cell's encoding in the
format that read it, if the file's checksum confirms that. Such a record is decoded anew. Any other
keeps its value, provided that the current format would give the same. If not, the rebuild is
refused.
"""

from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property, lru_cache
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from msgspec.structs import replace
from pyiceberg.schema import Schema

from tidings.data.columns.batches import HEADERS
from tidings.data.columns.cells import is_same, parsed, restored, with_bytes
from tidings.data.columns.coercion import to_json
from tidings.data.columns.column import Column, Datum
from tidings.data.columns.conversions import TYPED, Conversion
from tidings.data.columns.converter import RAW_COLUMNS
from tidings.data.columns.originals import encoded, writer_in
from tidings.data.columns.registered.groups import schema_headers
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.columns.types import BINARY, STRING, TEXT, Type, hints_for
from tidings.data.schemas.json_values import parse_json
from tidings.data.schemas.lookup import Origin, named_versions
from tidings.data.schemas.wire_layouts import Match
from tidings.inputs.record_formats import FORMATS_CONFIG, SCHEMA, WINDOWS, Format, parse_formats
from tidings.services.iceberg.format import RebuildRefused
from tidings.services.iceberg.worker.data_files import read_labelled, read_labels
from tidings.services.iceberg.worker.readings import (
    LABELS,
    Reading,
    Readings,
    checksum_of,
    pinned,
    reading_of,
)
from tidings.services.iceberg.worker.stored_values import HintChanges, Undoing
from tidings.services.iceberg.worker.types import columns_of

CACHED_MAX = 1000
"""The maximum number of readings for which parsed settings are kept."""

_PLAIN = (STRING, TEXT, BINARY)


class Recovered(NamedTuple):
    """A key or value, and how it has been read now."""

    record: Datum | None
    reading: Reading
    data: bytes | None = None
    """Its bytes, if they are known."""


class _Stored(NamedTuple):
    """What a row has of a key or value. If it has the bytes, `value` is only its cell."""

    reading: Reading
    value: Any
    data: bytes | None = None


class Recovery:
    """Recovers one column. Call `survey` with every file first."""

    def __init__(self, origin: Origin, hints: str, schema: Schema, schemas: Schemas) -> None:
        self.hint_changes = HintChanges(origin.part, hints)
        self._origin, self._part = origin, origin.part
        self._schema, self._stored = schema, columns_of(schema).get(origin.part)
        self._decoder, self._history = schemas.decoder, schemas.history(origin)
        self._current = reading_of(self._decoder, origin, hints)
        self._writer = writer_in(self._decoder, origin)
        self._has_hints = bool(hints_for(origin.part, hints))
        # By file and reading, the format in which the cells give the checksum.
        self._encodings: dict[tuple[str, Reading], Origin] = {}
        self._has_other_format = self._was_misread = self._keeps_values = False
        self._undoing = lru_cache(CACHED_MAX)(self._new_undoing)
        self._reads_alike = lru_cache(CACHED_MAX)(self._compare)

    @property
    def needs_new_type(self) -> bool:
        """Whether the stored type is that of another format."""
        is_plain = self._origin.format is not None and self._stored in _PLAIN
        return is_plain or self._was_misread or (self._has_other_format and not self._keeps_values)

    def survey(self, address: str, file: bytes) -> None:
        """Find out how the rows of a file were read, and whether their cells give their bytes."""
        read_labels(file, footer := Readings())
        readings = [reading for reading in footer.readings if reading.part == self._part]
        for reading in readings:
            self.hint_changes.add(reading)
            self._has_other_format |= (
                reading.format is not None and reading.pinned != self._current.pinned
            )
        self._undoing.cache_clear()
        if not (self._current.format or any(reading.format for reading in readings)):
            return
        sums = self._checksums(file, footer)
        for reading, checksum in zip(footer.readings, footer.checksums, strict=True):
            if reading not in sums:
                continue
            self._was_misread |= reading.format is not None and not self._reads_alike(reading)
            if found := [origin for origin, total in sums[reading].items() if total == checksum]:
                self._encodings[address, reading] = found[0]
            else:
                self._keeps_values = True

    def _checksums(self, file: bytes, footer: Readings) -> dict[Reading, dict[Origin, int]]:
        """Return the checksum of each reading's records, for each format that can encode them."""
        sums: dict[Reading, dict[Origin, int]] = {}
        for rows in read_labelled(file, self._schema, Readings()):
            for reading, value, data in self._rows(rows, footer):
                if value is None and data is None:
                    continue
                if reading not in sums:
                    sums[reading] = dict.fromkeys(self._candidates(reading), 0)
                sums[reading] = {
                    origin: checksum_of([record], start)
                    for origin, start in sums[reading].items()
                    for record in [encoded(self._decoder, origin, value) if data is None else data]
                    if record is not None
                }
        return sums

    def _candidates(self, reading: Reading) -> list[Origin]:
        """Return the formats, with versions, that may have decoded the rows of a reading."""
        if not reading.format or reading.is_restored:
            return []
        origin = self._with_format(reading.format)
        writer = writer_in(self._decoder, origin)
        earlier = [pinned(origin, v.subject, v.version) for v in writer.earlier] if writer else []
        return [self._with_format(reading.pinned), *earlier]

    def _with_format(self, text: str) -> Origin:
        return self._origin._replace(format=_format_of(text))

    def _new_undoing(
        self, conversions: tuple[Conversion, ...], *, is_json: bool = False
    ) -> Undoing:
        if is_json:
            return Undoing(self._part, [c for c in conversions if c.source in TYPED.values()])
        return Undoing(self._part, conversions, self.hint_changes.units)

    def _rows(self, rows: pa.RecordBatch, readings: Readings) -> Iterator[_Stored]:
        names = LABELS[self._part], self._part, RAW_COLUMNS[self._part]
        for number, cell, raw in zip(*(_cells(rows, name) for name in names), strict=True):
            yield self._row(
                readings.readings[number], restored(cell, self._stored), raw, self._stored
            )

    def _row(self, reading: Reading, cell: Any, raw: bytes | None, stored: Type) -> _Stored:  # noqa: ANN401 -- any value
        if raw is not None:
            if reading.is_restored or (reading.format is None and self._is_json(raw, cell)):
                with suppress(ValueError):
                    value = with_bytes(parse_json(raw.decode()), cell)
                    undoing = self._undoing(reading.conversions, is_json=True)
                    return _Stored(reading, undoing.value(value, stored))
            return _Stored(reading, cell, raw)
        if stored in _PLAIN and cell is not None:
            is_decoded = reading.has_ids or reading.format not in (None, "", "string")
            if not reading.is_restored and (stored == BINARY or not is_decoded):
                return _Stored(reading, cell, cell if stored == BINARY else cell.encode())
            if reading.format and stored != BINARY:
                cell = parsed(cell)
        return _Stored(reading, self._undoing(reading.conversions).value(cell, stored))

    def _is_json(self, raw: bytes, cell: object) -> bool:
        """Whether an earlier version's rebuild may have put JSON in place of a format's bytes."""
        if self._origin.format is None or cell is None or self._stored in _PLAIN:
            return False
        decoded = self._decoder.to_value(self._origin, raw)
        return decoded is None or bool(decoded.reason)

    def records(
        self, column: Column, address: str, rows: pa.RecordBatch, readings: Readings
    ) -> list[Recovered]:
        """Recover labelled rows of a file. Raises RebuildRefused if one needs lost bytes."""
        headers = schema_headers(self._part, original_headers(rows["headers"])).to_pylist()
        records = []
        for (reading, value, data), header in zip(self._rows(rows, readings), headers, strict=True):
            if data is None and value is None:
                records.append(Recovered(None, self._current))
                continue
            encoding = self._encodings.get((address, reading)) if data is None else None
            original = encoded(self._decoder, encoding, value) if encoding else data
            if original is None:
                records.append(self._kept(column, reading, value))
            else:
                # Such a string may be what a schema has decoded.
                is_text = (
                    reading.format is None and isinstance(value, str) and value.encode() == data
                )
                records.append(
                    self._decoded(column, reading, value, original, None if is_text else header)
                )
        return records

    def _decoded(
        self, column: Column, former: Reading, cell: object, data: bytes, header: bytes | None
    ) -> Recovered:
        origin = self._version_for(former if cell is not None else self._current, data)
        record, reading = column.decode_one(data, header, origin), self._current
        if origin is not None:
            reading = replace(reading, pinned=str(origin.format))
        elif not reading.format and record.declared is not None:
            reading = replace(reading, has_ids=True)
        return Recovered(self._with_history(record, former, cell), reading, data)

    def _version_for(self, former: Reading, data: bytes) -> Origin | None:
        """Return the version that reads a record, if the format names a subject with several."""
        if self._writer is None or not (self._writer.earlier or self._writer.misread):
            return None
        if former.format == self._current.format and not self._reads_alike(former):
            origin = self._with_format(former.pinned)
            old, new = (self._decoder.to_value(each, data) for each in (origin, self._origin))
            if old and new and not old.reason and new.reason:
                return origin
            if old and new and not old.reason and not is_same(old.value, new.value):
                raise RebuildRefused(
                    f"some {self._part}s were read as {former.pinned}, and have other values as "
                    f"{self._current.pinned}. Name the right version in {FORMATS_CONFIG}"
                )
        for version in self._writer.earlier:
            origin = pinned(self._origin, version.subject, version.version)
            if (decoded := self._decoder.to_value(origin, data)) and not decoded.reason:
                return origin
        return None

    def _kept(self, column: Column, former: Reading, value: Any) -> Recovered:  # noqa: ANN401 -- any value
        """Recover a record without its bytes."""
        data = None
        if former.format is None and self._origin.format is not None:
            data = self._assumed_bytes(value)
        elif former.format not in (None, self._current.format) and not self._reads_alike(former):
            raise RebuildRefused(
                f"some {self._part}s were read {_described(former.pinned)}, and their bytes cannot "
                f"be recovered to read them {_described(self._current.pinned)}. Set the former "
                f"{FORMATS_CONFIG} again"
            )
        if self._stored in _PLAIN and isinstance(value, str | bytes) and not self._current.format:
            record = column.decode_one(value.encode() if isinstance(value, str) else value)
        elif column.type == BINARY and data is not None:
            record = Datum(data=data)
        elif column.type in (BINARY, TEXT) and isinstance(value, dict):
            record = Datum(data=to_json(value, []).encode())
        else:
            record = column.of_json(value)
        ambiguous = tuple(self._undoing(former.conversions).ambiguous)
        reading = replace(
            former, hints=self._current.hints, conversions=ambiguous, is_restored=True
        )
        return Recovered(
            self._with_history(record, former, value),
            reading if data is None else self._current,
            data,
        )

    def _assumed_bytes(self, value: object) -> bytes | None:
        """Encode a value whose format was not recorded, if it suits the current one."""
        data = encoded(self._decoder, self._origin, value)
        decoded = self._decoder.to_value(self._origin, data)
        if decoded and not decoded.reason and _is_alike(decoded.value, value):
            # These have many encodings.
            is_vague = "bigint" in self._current.pinned or self._describes_itself(value, b"")
            return None if is_vague else data
        if isinstance(value, dict) and self._may_have_read(value):
            return None
        raise RebuildRefused(
            f"an earlier version of Tidings read some {self._part}s in another format than "
            f"{self._current.format}, and did not record which. Rebuild the table with the former "
            f"{FORMATS_CONFIG} first, and then with the new one"
        )

    def _may_have_read(self, fields: dict[str, object]) -> bool:
        """Whether hints or another version can explain why an object does not suit the format."""
        format_ = self._origin.format
        if format_ is None or format_.name != SCHEMA:
            is_window = format_ is not None and format_.name in WINDOWS and "window_start" in fields
            return is_window and (self._has_hints or isinstance(fields.get("key"), dict))
        if self._writer is not None and self._writer.schema.schema_type == "JSON":
            return True
        return {name for name in fields if name.isidentifier()} <= self._field_names

    @cached_property
    def _field_names(self) -> set[object]:
        """The top-level fields of all versions that the format names."""
        format_ = self._origin.format
        assert format_ is not None, "it names a schema"
        versions = named_versions(self._decoder.catalog, format_.subject)
        listed = self._decoder.fields_of(versions, format_.message or None)
        return {field.path[0] for fields in listed for field in fields}

    def _compare(self, former: Reading) -> bool:
        """Return whether the current format gives the values that another reading gave."""
        origin = self._with_format(former.pinned)
        old, new = writer_in(self._decoder, origin), self._writer
        names = {each.format.name if each.format else SCHEMA for each in (origin, self._origin)}
        if former.pinned == self._current.pinned or len(names) > 1:
            return len(names) == 1
        if old is not None and new is not None:
            return self._decoder.match(new, old) is Match.SAME
        # JSON needs no format, and Protobuf keeps its schema ids under one.
        writer = old or new
        wanted = "PROTOBUF" if former.has_ids else "JSON"
        return names == {SCHEMA} and writer is not None and writer.schema.schema_type == wanted

    def _with_history(self, record: Datum, former: Reading, cell: object) -> Datum:
        if record.declared is not None or not isinstance(record.value, dict):
            return record
        # It may have had a registered schema, of any version.
        fields = self._history.renames.value(with_bytes(record.value, cell))
        logical = record.logical or self._history.logical
        recorded = self._undoing(former.conversions).logical
        return Datum(fields, logical={**logical, **recorded} if recorded else logical)

    def raw_of(
        self, recovered: Recovered, cell: object, stored: Type, *, is_misfit: bool
    ) -> bytes | None:
        """Return what `raw` must keep, so that the next rebuild can recover a new row."""
        record, reading, data = recovered
        if record is None or (record.data is not None and not is_misfit):
            return None
        if not is_misfit:
            cell = restored(cell, stored)
            if (
                reading.format not in (None, "", "string")
                and stored in _PLAIN
                and isinstance(cell, str)
            ):
                cell = parsed(cell)
            value = (
                Undoing(self._part, reading.conversions).value(cell, stored)
                if reading.conversions
                else cell
            )
            if reading.format and data is not None and not self._describes_itself(value, data):
                if encoded(self._decoder, self._with_format(reading.pinned), value) == data:
                    return None
            elif is_same(record.value, value):
                return None
        if data is not None:
            return data
        return to_json(record.value, []).encode() if record.data is None else record.data

    def _describes_itself(self, value: object, data: bytes) -> bool:
        """Whether a record is JSON or has a schema id, so that no format can have misread it."""
        if self._writer is None:
            return isinstance(value, dict) and isinstance(value.get("key"), dict)
        has_id = bool(self._writer.indexes) and data[:1] == b"\0"
        return has_id or self._writer.schema.schema_type == "JSON"


def _is_alike(decoded: object, value: object) -> bool:
    """Like `is_same`, but an integer is no float. Fields that only `decoded` has do not count."""
    if isinstance(decoded, dict) and isinstance(value, dict):
        return all(_is_alike(decoded.get(n), value[n]) for n in value if not n.startswith("@"))
    return isinstance(decoded, float) == isinstance(value, float) and is_same(decoded, value)


@lru_cache(CACHED_MAX)
def _format_of(text: str) -> Format | None:
    return parse_formats(f"value:{text}").value if text else None


def _described(format_: str) -> str:
    return f"as {format_}" if format_ else "without a format"


def _cells(rows: pa.RecordBatch, name: str) -> list[Any]:
    return list(rows[name].to_pylist()) if name in rows.schema.names else [None] * len(rows)


def original_headers(headers: pa.ListArray) -> pa.ListArray:
    """Return the headers of table rows as they were produced."""
    keys, texts, raw = headers.flatten().flatten()
    values = pc.coalesce(raw, texts.cast(pa.binary()))
    items = pa.StructArray.from_arrays([keys, values], fields=list(HEADERS.value_type))
    return pa.ListArray.from_arrays(pc.subtract(headers.offsets, headers.offsets[0]), items)

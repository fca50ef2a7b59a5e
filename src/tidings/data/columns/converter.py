"""Converts records to rows for queries, exports and Iceberg tables.

If a value does not convert exactly, its original bytes are kept in the `raw` column. Likewise,
`raw_key` keeps such a key, and `raw_time` keeps a timestamp outside the years 1 to 9999.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from threading import Lock
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.columns.batches import HEADERS, RAW, known_times, text_in
from tidings.data.columns.column import FIELDS_REPORTED_MAX, Column, ColumnPurpose
from tidings.data.columns.lost_values import unknown_time
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.columns.types import Type, hints_for
from tidings.data.schemas.lookup import origins_of
from tidings.data.schemas.serdes import header_text
from tidings.inputs.query_hints import UnfitValue, wider_remedy
from tidings.inputs.record_formats import parse_formats
from tidings.inputs.times import NO_TIME_MS
from tidings.inputs.type_hints import FIELDS_MAX, Hint, Path

CELLS_MAX = 4 * 1024 * 1024
"""The maximum number of fields per batch, summed over all rows and including nulls."""

SAMPLE_RECORDS_MAX = 4000
SAMPLE_BYTES_MAX = 4 * 1024 * 1024
"""The size limits of the sample used for type inference."""

LOST_FIELDS_MAX = 2 * FIELDS_MAX
"""The maximum number of fields for which a query remembers a value that became null."""

RAW_COLUMNS = {"value": "raw", "key": "raw_key", "time": "raw_time"}
"""Maps each column to the raw column that keeps its original values."""

_TEXT_HEADERS = pa.list_(pa.struct([("key", pa.string()), ("value", pa.string())]))
_TABLE_HEADERS = pa.list_(pa.struct([*_TEXT_HEADERS.value_type, ("raw", pa.binary())]))


class LostValue(NamedTuple):
    """A value that became null, and its record."""

    unfit: UnfitValue
    partition: int
    offset: int


class Converter:
    """Converts the records of one topic to rows. The schema may evolve; see `has_changed`."""

    def __init__(
        self,
        topic: str,
        schemas: Schemas,
        target: ColumnPurpose,
        hints: str = "",
        stored: Mapping[str, Type] | None = None,
        *,
        formats: str = "",
        can_retype: bool = False,
        overrides: Sequence[Hint] = (),
    ) -> None:
        """`hints` and `formats` are the configs `table.types` and `record.formats`.

        `overrides` are the hints of a query. For the other arguments, see `Column`.
        """
        stored = stored or {}
        self._formats = parse_formats(formats)
        self.columns = [
            Column(
                origin,
                schemas,
                target,
                hints_for(name, hints, overrides),
                stored.get(name),
                can_retype=can_retype,
            )
            for name, origin in origins_of(topic, self._formats).items()
        ]
        self.raw_columns = {name for name in RAW_COLUMNS.values() if name in stored}
        """The raw columns in the schema. A raw column is added when it is first needed."""
        if target is not ColumnPurpose.EXPORT:
            self.raw_columns.add("raw")
        self._target = target
        self._headers = _TABLE_HEADERS if target is ColumnPurpose.TABLE else _TEXT_HEADERS
        # Exports are documented to use milliseconds. Queries cannot, because filter values would be
        # rounded.
        self._time = pa.timestamp("ms" if target is ColumnPurpose.EXPORT else "us", "UTC")
        # A query may scan a topic twice at the same time.
        self._lock = Lock()
        self.restart()

    def restart(self) -> None:
        """Begin a new pass over the records, with the schema inferred so far."""
        self.has_changed = False
        """Whether the schema changed during this pass. Once this is true, no more rows are
        returned.
        """
        self.misfits: Counter[str] = Counter()
        """The number of rows that did not convert exactly, for each of `key`, `value` and
        `time`."""
        self.lost: dict[Path, LostValue] = {}
        """In a query, the first value of each field that became null, with a remedy for all."""
        self._misfit_fields: dict[str, dict[str, None]] = {name: {} for name in RAW_COLUMNS}
        types = {"time": self._time, "headers": self._headers}
        types |= {column.name: column.arrow_type for column in self.columns}
        self.schema = pa.schema(
            [(field.name, types.get(field.name, field.type)) for field in RAW]
            + [
                (raw, pa.int64() if name == "time" else pa.binary())
                for name, raw in RAW_COLUMNS.items()
                if raw in self.raw_columns
            ]
        )

    def add_raw_column(self, name: str) -> bool:
        """Add one of the `RAW_COLUMNS` to the next pass. Return whether it is new."""
        is_new = name not in self.raw_columns
        self.raw_columns.add(name)
        return is_new

    def learn(self, batches: Sequence[pa.RecordBatch]) -> None:
        """Infer types from an evenly spaced sample of `RAW` batches."""
        records = pa.Table.from_batches(batches, RAW)
        step = 1 + max(len(records) // SAMPLE_RECORDS_MAX, records.nbytes // SAMPLE_BYTES_MAX)
        samples = [
            batch.take(pa.array(range(0, len(batch), step), pa.int64())) for batch in batches
        ]
        sample = pa.concat_batches(samples) if samples else pa.RecordBatch.from_pylist([], RAW)
        for column in self.columns:
            column.sample(sample[column.name], sample["headers"])
        self.restart()

    def convert(
        self, batch: pa.RecordBatch, names: Collection[str] | None = None
    ) -> Iterator[pa.RecordBatch]:
        """Convert a `RAW` batch to rows. If `names` is given, only those columns are included.

        Raises:
            InvalidRequest, Unavailable: See `Schemas.find`.
        """
        selected = [name for name in self.schema.names if names is None or name in names]
        columns = [column for column in self.columns if self._needs(column.name, selected)]
        while len(batch):
            count = max(CELLS_MAX // (1 + sum(column.width for column in columns)), 1)
            with self._lock:
                arrays = self._arrays(batch[:count], columns, selected)
            if not self.has_changed:
                yield pa.record_batch({name: arrays[name] for name in selected} or batch[:count])
            batch = batch[count:]

    def convert_all(self, batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        """Yield the rows for several batches."""
        for batch in batches:
            yield from self.convert(batch)

    def until_stable[T](self, attempt: Callable[[], T]) -> T:
        """Repeat `attempt` until the schema stops changing, and return its last result."""
        while True:
            self.restart()
            result = attempt()
            if not self.has_changed:
                return result

    def warnings(self, topic: str) -> list[str]:
        """Return a warning for each column with type mismatches in this pass."""
        misfits = [
            f"{count:,} {name}{'' if count == 1 else 's'} of {topic} did not fit the column's type"
            f"{_listed(self._misfit_fields[name], name)}. "
            f"The column {RAW_COLUMNS[name]} has the original{'' if count == 1 else 's'}."
            for name, count in self.misfits.items()
        ]
        ambiguities = [
            f"Some {column.name}s of {topic} were not decoded, because {ambiguity}."
            for column in self.columns
            if self.misfits[column.name]
            for ambiguity in column.ambiguities
        ]
        assumptions = [text for column in self.columns for text in column.assumptions]
        return misfits + ambiguities + assumptions

    @staticmethod
    def _needs(name: str, selected: Collection[str]) -> bool:
        return name in selected or RAW_COLUMNS[name] in selected

    def _arrays(
        self, batch: pa.RecordBatch, columns: Sequence[Column], selected: Collection[str]
    ) -> dict[str, pa.Array]:
        arrays = {name: batch[name] for name in ("partition", "offset")}
        if self._needs("time", selected):
            times, times_ms = known_times(batch["time"]), batch["time"].cast(pa.int64())
            is_lost = pc.and_(times.is_null(), pc.not_equal(times_ms, NO_TIME_MS))
            arrays["time"] = times.cast(self._time)
            arrays["raw_time"] = self.originals("time", times_ms, is_lost)
            if is_lost.true_count and self._target is ColumnPurpose.QUERY:
                unfit = unknown_time(times_ms.filter(is_lost)[0].as_py())
                self._note_lost(batch.filter(is_lost), [(0, unfit)])
        if "headers" in selected:
            arrays["headers"] = self.convert_headers(batch["headers"])
        for column in columns:
            converted = column.convert(batch[column.name], batch["headers"])
            if converted is None:
                self.has_changed = True
                continue
            arrays[column.name] = converted.array
            originals = self.originals(column.name, batch[column.name], converted.misfits)
            arrays[RAW_COLUMNS[column.name]] = originals
            fields = self._misfit_fields[column.name]
            fields |= dict.fromkeys(converted.fields[: max(FIELDS_REPORTED_MAX - len(fields), 0)])
            if (self._target, column.name, column.arrow_type) == (
                ColumnPurpose.QUERY,
                "key",
                pa.string(),
            ):
                # Otherwise `group by key` would treat all non-UTF-8 keys as equal.
                arrays["key"] = pc.coalesce(converted.array, _as_text(originals, _escaped))
            elif self._target is ColumnPurpose.QUERY and converted.misfits.true_count:
                rows, cells = (
                    batch.filter(converted.misfits),
                    converted.array.filter(converted.misfits),
                )
                self._note_lost(rows, column.lost_in(rows[column.name], rows["headers"], cells))
        return arrays

    def _note_lost(self, rows: pa.RecordBatch, found: Iterable[tuple[int, UnfitValue]]) -> None:
        for row, unfit in found:
            if first := self.lost.get(unfit.path):
                remedy = wider_remedy(first.unfit.remedy, unfit.remedy)
                if remedy != first.unfit.remedy:
                    wider = first.unfit._replace(remedy=remedy)
                    self.lost[unfit.path] = first._replace(unfit=wider)
            else:
                # Beyond the limit, the whole column stands for its fields.
                is_listed = len(self.lost) < LOST_FIELDS_MAX
                position = rows["partition"][row].as_py(), rows["offset"][row].as_py()
                self.lost.setdefault(
                    unfit.path[: None if is_listed else 1], LostValue(unfit, *position)
                )

    def originals(self, name: str, originals: pa.Array, misfits: pa.BooleanArray) -> pa.Array:
        """Count a column's type mismatches, and return the original values of those rows."""
        count = pc.sum(misfits).as_py()
        if not count:
            return pa.nulls(len(originals), originals.type)
        self.misfits[name] += count
        self.has_changed |= RAW_COLUMNS[name] not in self.raw_columns
        self.raw_columns.add(RAW_COLUMNS[name])
        return pc.if_else(misfits, originals, pa.scalar(None, originals.type))

    def convert_headers(self, headers: pa.ListArray) -> pa.Array:
        """Convert header values to strings.

        Values that are not UTF-8 are escaped in queries, and kept in the `raw` field in tables. In
        exports, such a value turns all header values into bytes.
        """
        if self._headers == HEADERS:
            return headers
        keys, values = headers.flatten().flatten()
        decoded = self._decode_headers(keys, values)
        texts = _as_text(decoded, _escaped if self._target is ColumnPurpose.QUERY else text_in)
        fields = [keys, texts]
        if self._target is ColumnPurpose.TABLE:
            differs = pc.or_kleene(texts.is_null(), pc.not_equal(decoded, values))
            fields.append(pc.if_else(differs, values, pa.scalar(None, pa.binary())))
        elif texts.null_count > values.null_count:
            self._headers, self.has_changed = HEADERS, True
            return headers
        items = pa.StructArray.from_arrays(fields, fields=list(self._headers.value_type))
        offsets = pc.subtract(headers.offsets, headers.offsets[0])
        return pa.ListArray.from_arrays(offsets, items, self._headers)

    def _decode_headers(self, names: pa.StringArray, values: pa.BinaryArray) -> pa.BinaryArray:
        """Replace the values of the headers that have a format with text."""
        formats = self._formats.headers
        has_format = pc.is_in(names, pa.array([*formats], pa.string()))
        if not has_format.true_count:
            return values
        pairs = (array.filter(has_format).to_pylist() for array in (names, values))
        texts = pa.array(map(partial(header_text, formats), *pairs), pa.binary())
        return pc.replace_with_mask(values, has_format, texts)


def _listed(fields: Collection[str], column: str) -> str:
    return "" if list(fields) in ([], [column]) else f" in {', '.join(fields)}"


def _as_text(values: pa.BinaryArray, decode: Callable[[bytes | None], str | None]) -> pa.Array:
    try:
        return values.cast(pa.string())
    except pa.ArrowInvalid:
        return pa.array(map(decode, values.to_pylist()), pa.string())


def _escaped(data: bytes | None) -> str | None:
    return None if data is None else data.decode(errors="backslashreplace")

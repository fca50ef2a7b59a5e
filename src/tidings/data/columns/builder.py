"""Makes a table of records, with their places, times, keys and values."""

import logging
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, Protocol

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.columns.batches import RAW, text_in
from tidings.data.columns.contents import Decode, as_text, may_have_schema
from tidings.data.columns.kinds import NOTHING, settled, widest
from tidings.data.columns.objects import are_objects, fit_objects
from tidings.data.columns.registered import Found
from tidings.data.columns.shapes import Shape, array_of, fit, text_of
from tidings.types import Json

MISFITS_TOLD = 10
"""How many records are named that do not fit their schema."""

logger = logging.getLogger(__name__)


class Row(NamedTuple):
    """A record."""

    partition: int
    offset: int
    timestamp_ms: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[tuple[str, bytes | None]]


class Spool(Protocol):
    """Keeps batches until the last record was added."""

    def write(self, batch: pa.RecordBatch) -> None:
        """Keep a batch."""

    def read(self) -> Iterator[pa.RecordBatch]:
        """Return all batches in their order, once."""


class TableBuilder:
    """Takes records, and returns them as batches of one table.

    Its methods take a while for many records: call them in a thread.
    """

    def __init__(self, spool: Spool, decode: Decode) -> None:
        self._spool = spool
        self._key, self._value = _Column("key", decode), _Column("value", decode)
        self._headers_are_text = True

    def add(self, rows: Sequence[Row]) -> None:
        """Take some records."""
        if rows:
            columns = zip(*((*row[:4], row.headers, row.value) for row in rows), strict=True)
            arrays = [pa.array(each, field.type) for each, field in zip(columns, RAW, strict=True)]
            self.add_batch(pa.record_batch(arrays, schema=RAW))

    def add_batch(self, raw: pa.RecordBatch) -> None:
        """Take records with the columns of `RAW`."""
        self._key.see(raw)
        self._value.see(raw)
        if self._headers_are_text:
            values = raw["headers"].flatten().field("value")
            self._headers_are_text = as_text(values).null_count == values.null_count
        self._spool.write(raw)

    def schema(self) -> pa.Schema:
        """Return the columns of the table for all added records."""
        headers = RAW.field("headers").type
        if self._headers_are_text:
            headers = pa.list_(pa.struct([("key", pa.string()), ("value", pa.string())]))
        types = {"key": self._key.type(), "headers": headers, "value": self._value.type()}
        return pa.schema([(field.name, types.get(field.name, field.type)) for field in RAW])

    def batches(self) -> Iterator[pa.RecordBatch]:
        """Return everything that was added."""
        schema = self.schema()
        for part in (self._key, self._value):
            part.tell()
        for raw in self._spool.read():
            arrays = []
            for name, kind in zip(schema.names, schema.types, strict=True):
                column = raw.column(name)
                if name in ("key", "value"):
                    shape = self._key if name == "key" else self._value
                    column = shape.converted(column, raw.column("headers"))
                arrays.append(column if column.type == kind else column.cast(kind))
            yield pa.record_batch(arrays, schema=schema)


class _Column:
    """The keys or values: structs if all are objects, else text or bytes.

    If only some have a registered schema, these become JSON among the other texts. One that does
    not fit its schema is left out, and told: it must not cost the others their types.
    """

    def __init__(self, part: str, decode: Decode) -> None:
        self._part = part
        self._decode = decode
        # What was seen of JSON objects, many at once, and of single values.
        self._kind, self._shape = NOTHING, Shape()
        self._is_text = True
        self._is_plain = False
        self._has_registered = False
        self._misfits: list[str] = []
        self._misfit_count = 0

    def see(self, raw: pa.RecordBatch) -> None:
        """Learn from some records."""
        data, headers = raw[self._part], raw["headers"]
        if may_have_schema(self._part, data, headers):
            places = zip(raw["partition"].to_pylist(), raw["offset"].to_pylist(), strict=True)
            rows = zip(places, data.to_pylist(), headers.to_pylist(), strict=True)
            for place, each, beside in rows:
                if each is not None:
                    self._see_one(place, each, beside)
        elif self._is_plain:
            self._is_text = self._is_text and as_text(data).null_count == data.null_count
        elif not self._see_objects(data):
            for each in data.to_pylist():
                if each is not None:
                    self._see_plain(each)

    def _see_objects(self, data: pa.BinaryArray) -> bool:
        """Learn from JSON objects, many at once; return False if some are none."""
        if not pc.all(are_objects(data), skip_nulls=True).as_py():
            return False
        found = fit_objects(data, NOTHING)
        if not pc.all(found.fits, skip_nulls=True).as_py():
            return False
        self._kind = widest(self._kind, found.seen)
        return True

    def _see_one(self, place: tuple[int, int], data: bytes, headers: Json) -> None:
        found = self._found(data, headers)
        if found is None:
            self._see_plain(data)
            return
        self._has_registered = True
        if found.reason:
            self._misfit_count += 1
            if len(self._misfits) < MISFITS_TOLD:
                self._misfits.append(f"partition {place[0]}, offset {place[1]}: {found.reason}")
        if not self._is_plain:
            self._shape.see(found.value)

    def _see_plain(self, data: bytes) -> None:
        value = None if self._is_plain else _json_of(data)
        if value is None:
            self._is_plain = True
            self._is_text = self._is_text and text_in(data) is not None
        else:
            self._shape.see(value)

    def type(self) -> pa.DataType:
        if not self._is_plain:
            return settled(widest(self._kind, self._shape.kind()))
        return pa.string() if self._is_text else pa.binary()

    def tell(self) -> None:
        """Log what was left out."""
        if self._misfit_count:
            more = self._misfit_count - len(self._misfits)
            told = "; ".join([*self._misfits, *([f"{more} more"] if more else [])])
            logger.warning("each %s that does not fit its schema is null: %s", self._part, told)

    def converted(self, column: pa.Array, headers: pa.Array) -> pa.Array:
        if self._is_plain and not (self._is_text and self._has_registered):
            return column
        kind = self.type()
        if pa.types.is_struct(kind) and not may_have_schema(self._part, column, headers):
            found = fit_objects(column, widest(self._kind, self._shape.kind()))
            if pc.all(found.fits, skip_nulls=True).as_py():
                return found.values
        # Headers only matter for schemas, and take long.
        beside = headers.to_pylist() if self._has_registered else [None] * len(column)
        rows = zip(column.to_pylist(), beside, strict=True)
        if not self._is_plain:
            return array_of([fit(self._value_of(*row), kind) for row in rows], kind)
        return pa.array([self._told(*row) for row in rows], pa.string())

    def _told(self, data: bytes | None, headers: Json) -> str | None:
        """Return a text, or in JSON what a registered schema wrote."""
        found = None if data is None else self._found(data, headers)
        if found is None:
            return None if data is None else data.decode()
        return None if found.value is None else text_of(found.value)

    def _value_of(self, data: bytes | None, headers: Json) -> Any:  # noqa: ANN401 -- see `Shape.see`
        """Return the decoded value; None if it is neither JSON nor has a schema."""
        if data is None:
            return None
        found = self._found(data, headers)
        return _json_of(data) if found is None else found.value

    def _found(self, data: bytes, headers: Json) -> Found | None:
        pairs = [(each["key"], each["value"]) for each in headers or ()]
        return self._decode(data, self._part, pairs)


def _json_of(data: bytes) -> Any:  # noqa: ANN401 -- see `Shape.see`
    """Return the object or list that data are in JSON; None if they are none."""
    if data.lstrip()[:1] not in (b"{", b"["):
        return None
    try:
        return msgspec.json.decode(data)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return None

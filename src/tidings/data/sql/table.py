"""A topic as a table that is read while DuckDB asks for it."""

import json
from collections.abc import Callable, Iterator, Sequence

import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.columns.batches import RAW, TIME_MS_MAX, known_times, record_batches
from tidings.data.columns.contents import Contents, as_text
from tidings.data.columns.kinds import NOTHING, TEXT, settled
from tidings.data.columns.objects import Fitted
from tidings.data.sql.bounds import Bounds
from tidings.data.sql.names import distinct, numbered
from tidings.data.sql.reading import FIRST_BYTES, read_batches, stored_in
from tidings.data.sql.registered.columns import Registered, RegisteredContents
from tidings.data.sql.source import Reader
from tidings.errors import InvalidRequest, TidingsError

SAMPLED_PARTITIONS_MAX = 16
SAMPLED_RECORDS = 200
"""From so many records before the end of a partition, and from its beginning, `FIRST_BYTES` are
read to find the types."""

SAMPLED_RECORDS_MAX = 4000
"""Reading them takes about a tenth of a second."""

GROWTH_RECORDS = 100_000
"""After a record that needs other columns, so many more are looked at, or as many as before it,
whichever is more. So a query begins again only a few times, and soon."""

_HEADERS = pa.list_(pa.struct([("key", pa.string()), ("value", pa.string())]))


class TopicTable:
    """The records of a topic from when the table was made. Aborted transactions are left out."""

    def __init__(self, topic: str, reader: Reader, registered: Callable[[], Registered]) -> None:
        """Read a sample of a topic. Schemas are asked for when a record seems to have one.

        Raises:
            Exception: There is no such topic, or the user may not read it.
        """
        self.topic = topic
        self.records_read = 0
        self.misfits = 0
        """Values that are in `raw`, so far."""
        self.has_grown = False
        """Whether records were found that need other columns, which the table has now."""
        self.is_stopped = False
        """Whether nobody waits for the records any more."""
        self.failure: Exception | None = None
        """Why it could not be read."""
        self._reader = reader
        self._topic_id = reader.topic_id(topic)
        self._spans = {number: range(*span) for number, span in reader.spans(topic).items()}
        self._key = RegisteredContents("key", registered)
        self._value = RegisteredContents("value", registered)
        self._is_open = False
        self._learn()

    @property
    def offset_count(self) -> int:
        """How many offsets the topic has; some may have no record."""
        return sum(len(span) for span in self._spans.values())

    @property
    def schema(self) -> pa.Schema:
        """The columns, as they are known so far."""
        types = {
            "key": distinct(settled(self._key.kind)),
            "headers": _HEADERS,
            "value": distinct(settled(self._value.kind)),
        }
        if self._is_open:
            types["value"] = pa.null()
        fields = [(field.name, types.get(field.name, field.type)) for field in RAW]
        return pa.schema([*fields, ("raw", pa.binary())])

    @property
    def names(self) -> list[tuple[str, str]]:
        """The names of fields in the records, and in the columns; see `distinct`."""
        kinds = [settled(part.kind) for part in (self._key, self._value)]
        return [names for kind in kinds for names in numbered(kind, distinct(kind))]

    def _learn(self) -> None:
        """Find the types by some of the oldest and the newest records."""
        filled = {number: span for number, span in self._spans.items() if span}
        step = -(-len(filled) // SAMPLED_PARTITIONS_MAX) or 1
        some = dict(list(filled.items())[::step])
        found: list[pa.RecordBatch] = []
        for starts in (
            {number: span.start for number, span in some.items()},
            {number: max(span.start, span.stop - SAMPLED_RECORDS) for number, span in some.items()},
        ):
            parts = self._reader.read(self.topic, starts, FIRST_BYTES) if starts else []
            found += record_batches(stored_in(parts), filled)
        sample = pa.Table.from_batches(found, RAW)
        if not len(sample):
            return
        every = range(0, len(sample), -(-len(sample) // SAMPLED_RECORDS_MAX))
        sample = sample.take(pa.array(every)).combine_chunks()
        headers = sample["headers"].chunk(0)
        self._key.learn(sample["key"].chunk(0), headers)
        self._value.learn(sample["value"].chunk(0), headers)

    def was_made_again(self) -> bool:
        """Return whether another topic has this name now. What was read may be from both."""
        try:
            return self._reader.topic_id(self.topic) != self._topic_id
        except TidingsError:
            return False  # It was deleted; all that was asked for has been read.

    def take_any_field(self) -> bool:
        """Let a query ask for any field of no values; return False if there are some.

        DuckDB knows no other column that has every field than one without a type.
        """
        was_open, self._is_open = self._is_open, self._value.kind == NOTHING
        return self._is_open and not was_open

    def look_for(self, field: str) -> bool:
        """Look for a field that the sample lacks in all records; return whether one has it."""
        before = self.schema
        for raw in self.read():
            for contents, data in ((self._key, raw["key"]), (self._value, raw["value"])):
                if pa.types.is_struct(contents.kind):
                    # Values with a registered schema do not have its names.
                    may_have = pc.or_(
                        pc.match_substring(data, json.dumps(field, ensure_ascii=False).encode()),
                        pc.starts_with(data, b"\0"),
                    )
                    some = raw.filter(pc.fill_null(may_have, fill_value=False))
                    if len(some):
                        contents.kind = contents.column(some[contents.part], some["headers"]).seen
        return bool(self.schema != before)

    def reset(self) -> None:
        """Forget what was counted, for another attempt."""
        self.records_read = self.misfits = 0
        self.has_grown = False

    def scan(self, columns: pa.Schema, condition: pc.Expression | None) -> Iterator[pa.RecordBatch]:
        """Yield these columns of the records that match.

        Once `has_grown` is true, the rows are not complete: the query has to begin again.
        """
        try:
            yield from self._matching(columns, condition)
        except Exception as error:
            # DuckDB would only tell its text.
            self.failure = error
            raise

    def _matching(
        self, columns: pa.Schema, condition: pc.Expression | None
    ) -> Iterator[pa.RecordBatch]:
        schema = self.schema
        bounds = None if condition is None else Bounds(condition, schema)
        needed = [
            name
            for name in schema.names
            if name in columns.names or (bounds and bounds.mentions(name))
        ]
        enough = 0
        for raw in self.read(bounds):
            batch = self._converted(raw, needed)
            if self.has_grown:
                enough = enough or self.records_read + max(self.records_read, GROWTH_RECORDS)
                if self.records_read >= enough:
                    return
                continue
            if condition is not None:
                batch = batch.filter(condition)
            found = batch.select(columns.names)
            assert found.schema.types == columns.types, "DuckDB reads the memory as these types"
            yield found

    def read(self, bounds: Bounds | None = None) -> Iterator[pa.RecordBatch]:
        """Yield the records within some bounds, and a few more, with the columns of `RAW`."""
        spans = {number: span for number, span in self._spans.items() if span}
        last_ms = TIME_MS_MAX
        if bounds is not None:
            spans = bounds.narrow(spans)
            first_ms, last_ms = bounds.times()
            if first_ms > 0 and spans:
                starts = self._reader.offsets_at(self.topic, first_ms)
                spans = {
                    number: range(max(span.start, starts[number]), span.stop)
                    for number, span in spans.items()
                    if number in starts
                }
        for raw in read_batches(self._reader, self.topic, spans, last_ms):
            if self.is_stopped:
                raise InvalidRequest("the query was stopped")
            self.records_read += len(raw)
            yield raw

    def _converted(self, raw: pa.RecordBatch, needed: Sequence[str]) -> pa.RecordBatch:
        """Return records with the needed columns."""
        columns = dict(zip(raw.schema.names, raw.columns, strict=True))
        headers = columns["headers"]
        if "time" in needed:
            columns["time"] = known_times(raw["time"])
        if "key" in needed:
            keys = self._fitted(self._key, raw["key"], headers).values
            if keys.type == TEXT and keys.null_count > raw["key"].null_count:
                # No other column has them.
                keys = pc.coalesce(keys, as_text(raw["key"], escaped=True))
            columns["key"] = _with_distinct_names(keys)
        if "value" in needed or "raw" in needed:
            fitted = self._fitted(self._value, raw["value"], headers)
            misfits = pc.invert(pc.fill_null(fitted.fits, fill_value=True))
            self.misfits += pc.sum(misfits).as_py() or 0
            columns["value"] = (
                pa.nulls(len(raw)) if self._is_open else _with_distinct_names(fitted.values)
            )
            columns["raw"] = pc.if_else(misfits, raw["value"], pa.scalar(None, pa.binary()))
        if "headers" in needed:
            columns["headers"] = _readable(headers)
        return pa.RecordBatch.from_arrays([columns[name] for name in needed], names=list(needed))

    def _fitted(self, contents: Contents, data: pa.BinaryArray, headers: pa.Array) -> Fitted:
        fitted = contents.column(data, headers)
        if settled(fitted.seen) != settled(contents.kind):
            self.has_grown = True
        contents.kind = fitted.seen
        return fitted


def _with_distinct_names(column: pa.Array) -> pa.Array:
    kind = distinct(column.type)
    return column if kind == column.type else column.view(kind)


def read_records(topic: str, reader: Reader) -> Iterator[tuple[bytes | None, bytes | None]]:
    """Yield the key and value of each record of a small topic."""
    spans = {number: range(*span) for number, span in reader.spans(topic).items()}
    for batch in read_batches(reader, topic, spans):
        yield from zip(batch["key"].to_pylist(), batch["value"].to_pylist(), strict=True)


def _readable(headers: pa.ListArray) -> pa.ListArray:
    """Return headers as text; bytes that are none are escaped."""
    items = headers.flatten()
    values = as_text(items.field("value"), escaped=True)
    texts = pa.StructArray.from_arrays(
        [items.field("key"), values], fields=list(_HEADERS.value_type)
    )
    ends = pc.subtract(headers.offsets, headers.offsets[0])
    return pa.ListArray.from_arrays(ends, texts, type=_HEADERS)

"""Lets DuckDB read the Iceberg table of a topic, instead of the records that the table has.

DuckDB reads Parquet itself, and only the columns that a query needs. It gets the files by names
such as `tidings://table/3f2a/0`, which lead to `TableFileSystem`, and so to the source of the
topics. Nothing is written to a disk.
"""

import io
import json
import re
from collections import Counter, OrderedDict
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from functools import reduce
from typing import IO, Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from fsspec import AbstractFileSystem

from tidings.data.columns.batches import HEADERS, RAW
from tidings.data.columns.kinds import FLOAT, WHOLE, agree
from tidings.data.sql.names import identifier
from tidings.data.sql.source import Reader
from tidings.errors import TidingsError

PROTOCOL = "tidings"

CACHE_BYTES_MAX = 256 * 1024 * 1024
"""DuckDB opens a file several times. So whole files are kept, up to this size."""

MISFITS_MAX = 100_000
"""A table with more values in `raw` is not read: each of them is looked at first."""

_PLAIN_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
"""Other names of fields are written differently in the files."""


FRACTION = "a fraction among whole numbers: "
"""How an error begins that ends with the place, in JSON: the names of table, column and fields."""

ITEMS = ""
"""Stands for the items of a list in such a place."""

_ALL_FIELDS = re.compile(
    r"(?<!count\()\*|\b(?:key|value)\b(?!\s*[.\[])|^(?!.*\bselect\b)", re.IGNORECASE | re.DOTALL
)
"""Found in queries that may need every field."""

_ALL_HEADERS = re.compile(
    r"(?<!count\()\*|\bheaders\b|^(?!.*\bselect\b)", re.IGNORECASE | re.DOTALL
)
"""Found in queries that may need headers."""


_RAW_HEADERS = "headers.list.element.raw"
_RAW_COLUMNS = ("raw", "raw_key", _RAW_HEADERS)

_NO_MISFITS = pa.RecordBatch.from_pylist(
    [], pa.schema([RAW.field(name) for name in ("partition", "offset", "headers", "value")])
)


class TablePart(NamedTuple):
    """The part of a topic that its table has."""

    ends: Mapping[int, int]
    """See `TableFiles`."""
    paths: Sequence[str]
    columns: pa.Schema
    """Those that some file has."""
    misfits: pa.RecordBatch
    """The values in the column `raw`, with their places and headers, as the topic has them."""


class TableFileSystem(AbstractFileSystem):  # type: ignore[misc] # fsspec declares no types
    """The files of tables, to be read only."""

    protocol = PROTOCOL
    cachable = False

    def __init__(self, reader: Reader) -> None:
        super().__init__()
        self._reader = reader
        self._topics: dict[str, str] = {}
        self._cache: OrderedDict[str, bytes] = OrderedDict()
        self._cached_bytes = 0
        self.is_off = False
        """Whether topics are read instead, because a file could not be."""

    def part_of(
        self, topic: str, topic_id: str, columns: pa.Schema, query: str
    ) -> TablePart | None:
        """Return the table of a topic whose other records have these columns, for a query.

        None if there is none, or if the same field has another type there.
        """
        found = None if self.is_off else self._reader.table(topic)
        if found is None or not found.names or found.topic_id != topic_id:
            return None
        self._topics |= dict.fromkeys(found.names, topic)
        schemas = []
        misfits = [_NO_MISFITS]
        for file in found.names:
            try:
                opened = pq.ParquetFile(io.BytesIO(self._read(file)))
            except OSError:
                return None
            in_file = opened.schema_arrow
            raw = _raw_in(opened.metadata)
            if (
                not _fits(in_file, columns)
                or sum(map(len, misfits)) + raw["raw"] > MISFITS_MAX
                # A topic has these as text.
                or raw["raw_key"]
                or (raw[_RAW_HEADERS] and _ALL_HEADERS.search(query))
            ):
                return None
            schemas.append(in_file)
            if raw["raw"]:
                misfits.append(_misfits_in(opened))
        paths = [f"{PROTOCOL}://{file}" for file in found.names]
        columns = pa.schema(list(reduce(_merged, map(pa.struct, schemas))))
        return TablePart(found.ends, paths, columns, pa.concat_batches(misfits))

    def _read(self, name: str) -> bytes:
        data = self._cache.pop(name, None)
        if data is None:
            data = self._whole(name)
            self._cached_bytes += len(data)
        self._cache[name] = data
        while self._cached_bytes > CACHE_BYTES_MAX and len(self._cache) > 1:
            self._cached_bytes -= len(self._cache.popitem(last=False)[1])
        return data

    def _whole(self, name: str) -> bytes:
        whole = bytearray()
        try:
            while part := self._reader.file(self._topics[name], name, len(whole)):
                whole += part
        except TidingsError as error:
            self.is_off = True
            raise OSError(f"{name} cannot be read: {error}") from error
        if part is None:
            self.is_off = True
            raise FileNotFoundError(name)
        return bytes(whole)

    # What DuckDB calls ------------------------------------------------------------------------

    def open(self, path: str, mode: str = "rb", **_others: object) -> IO[bytes]:
        """Return a file, to be read."""
        name = path.removeprefix(f"{PROTOCOL}://")
        if mode != "rb" or name not in self._topics:
            raise PermissionError(f"{path} can only be read, by the name of its topic")
        return io.BytesIO(self._read(name))

    def glob(self, path: str, **_others: object) -> list[str]:
        """Return a path: there are no patterns."""
        return [path]

    def modified(self, path: str) -> datetime:
        """Return any time: files never change."""
        del path
        return datetime(2026, 1, 1, tzinfo=UTC)

    def info(self, path: str, **_others: object) -> dict[str, Any]:
        """Return what is known of a file."""
        name = path.removeprefix(f"{PROTOCOL}://")
        return {"name": path, "size": len(self._read(name)), "type": "file"}


def _misfits_in(file: pq.ParquetFile) -> pa.RecordBatch:
    rows = file.read(["partition", "offset", "headers", "raw"], use_threads=False)
    (batch,) = rows.filter(pc.is_valid(rows["raw"])).combine_chunks().to_batches()
    headers = batch["headers"]
    items = headers.flatten()
    values = pc.coalesce(
        items.field("raw").cast(pa.binary()), items.field("value").cast(pa.binary())
    )
    pairs = pa.StructArray.from_arrays(
        [items.field("key"), values], fields=list(HEADERS.value_type)
    )
    ends = pc.subtract(headers.offsets, headers.offsets[0])
    stored = pa.ListArray.from_arrays(ends, pairs, type=HEADERS)
    return pa.record_batch(
        [batch["partition"], batch["offset"], stored, batch["raw"]], schema=_NO_MISFITS.schema
    )


def _raw_in(metadata: pq.FileMetaData) -> Counter[str]:
    """Return how many values each column has that holds what did not fit."""
    groups = [metadata.row_group(number) for number in range(metadata.num_row_groups)]
    columns = [group.column(place) for group in groups for place in range(group.num_columns)]
    found: Counter[str] = Counter()
    for column in columns:
        if column.path_in_schema in _RAW_COLUMNS and column.statistics:
            found[column.path_in_schema] += column.statistics.num_values
    return found


def _fits(in_file: pa.Schema, in_topic: pa.Schema) -> bool:
    kinds = [
        (_wide(in_file.field(part).type), in_topic.field(part).type)
        for part in ("key", "value")
        if part in in_file.names
    ]
    names = [name for pair in kinds for kind in pair for name in _names_in(kind)]
    return all(map(_PLAIN_NAME.fullmatch, names)) and all(agree(*pair) for pair in kinds)


def _wide(kind: pa.DataType) -> pa.DataType:
    """Return a type with the numbers that a topic has: a table may have smaller ones."""
    if pa.types.is_struct(kind):
        return pa.struct([(field.name, _wide(field.type)) for field in kind])
    if pa.types.is_list(kind):
        return pa.list_(_wide(kind.value_type))
    return {pa.int32(): WHOLE, pa.float32(): FLOAT}.get(kind, kind)


def _merged(one: pa.DataType, other: pa.DataType) -> pa.DataType:
    """Return the type of a table's column by those that it has in two files."""
    if pa.types.is_struct(one) and pa.types.is_struct(other):
        kinds = {field.name: field.type for field in one}
        for field in other:
            kinds[field.name] = _merged(kinds.get(field.name, field.type), field.type)
        return pa.struct(kinds.items())
    if pa.types.is_list(one) and pa.types.is_list(other):
        return pa.list_(_merged(one.value_type, other.value_type))
    return other


def _names_in(kind: pa.DataType) -> Iterator[str]:
    if pa.types.is_struct(kind):
        for field in kind:
            yield field.name
            yield from _names_in(field.type)
    elif pa.types.is_list(kind):
        yield from _names_in(kind.value_type)


def rest_of(name: str) -> str:
    """Return the name for the records of a topic that its table lacks."""
    return f"{name} after its table"


class Numbers:
    """Gives a column of a table whole numbers where the records of its topic have them.

    In a table, every number in JSON is a float. With that, 17 would be the text `17.0`.
    """

    def __init__(self, table: str, query: str) -> None:
        """Look at the numbers of a table that a query needs; it takes long for all."""
        self._table = table
        self._query = query
        self._needs_all = _ALL_FIELDS.search(query) is not None

    def column(self, name: str, in_table: pa.DataType, in_topic: pa.DataType) -> str:
        """Return the expression for a column."""
        return self._value(identifier(name), in_table, in_topic, [self._table, name])

    def _value(
        self, value: str, in_table: pa.DataType, in_topic: pa.DataType, path: list[str]
    ) -> str:
        if (in_table, in_topic) == (FLOAT, WHOLE):
            if not self._needs_all and path[-1] not in self._query:
                return value
            place = json.dumps(path).replace("'", "''")
            return (
                f"CASE WHEN {value} <> trunc({value}) THEN error('{FRACTION}{place}') "
                f"ELSE {value}::BIGINT END"
            )
        if pa.types.is_list(in_table) and pa.types.is_list(in_topic):
            item = f"each_{len(path)}"
            changed = self._value(item, in_table.value_type, in_topic.value_type, [*path, ITEMS])
            if changed == item:
                return value
            return f"list_transform({value}, lambda {item}: {changed})"
        if not (pa.types.is_struct(in_table) and pa.types.is_struct(in_topic)):
            return value
        known = {field.name: field.type for field in in_topic}
        parts = {
            field.name: (
                f"{value}.{identifier(field.name)}",
                field.type,
                known.get(field.name, field.type),
            )
            for field in in_table
        }
        changed_parts = {name: self._value(*each, [*path, name]) for name, each in parts.items()}
        if all(changed_parts[name] == each[0] for name, each in parts.items()):
            return value
        fields = ", ".join(f"{identifier(name)} := {each}" for name, each in changed_parts.items())
        return f"CASE WHEN {value} IS NOT NULL THEN struct_pack({fields}) END"


def fraction_at(path: Sequence[str]) -> pa.DataType:
    """Return the type of a value that has a float at this place, and nothing else."""
    if not path:
        return FLOAT
    inner = fraction_at(path[1:])
    return pa.list_(inner) if path[0] == ITEMS else pa.struct([(path[0], inner)])


def view_of(
    name: str, part: TablePart, spans: Mapping[int, range], in_topic: pa.Schema, query: str
) -> str:
    """Return the statement that makes one table of both parts, for a query.

    The topic may have deleted records that the table still has, and the table may have got some
    after the query began: those outside the `spans` are left out.
    """
    paths = ", ".join("'" + path.replace("'", "''") + "'" for path in part.paths)
    numbers = Numbers(name, query)
    columns = [
        _HEADERS
        if column.name == "headers"
        else f"NULL AS {identifier(column.name)}"
        if column.name not in part.columns.names
        else f"{numbers.column(column.name, part.columns.field(column.name).type, column.type)} "
        f"AS {identifier(column.name)}"
        if column.name in ("key", "value")
        else identifier(column.name)
        for column in in_topic
    ]
    starts = {number: span.start for number, span in spans.items() if span.start}
    stops = {number: span.stop for number, span in spans.items() if span.stop < part.ends[number]}
    conditions = [
        f'"offset" {sign} CASE partition {_cases(limits)} ELSE "offset" + {otherwise} END'
        for sign, limits, otherwise in ((">=", starts, 0), ("<", stops, 1))
        if limits
    ]
    in_files = f"read_parquet([{paths}], union_by_name = true)"
    condition = f"WHERE {' AND '.join(conditions)}" if conditions else ""
    rest = f"UNION ALL BY NAME FROM {identifier(rest_of(name))}"
    both = f"SELECT {', '.join(columns)} FROM {in_files} {condition} {rest}"  # noqa: S608 -- names are quoted
    return f"CREATE OR REPLACE TEMP VIEW {identifier(name)} AS {both}"


def _cases(limits: Mapping[int, int]) -> str:
    return " ".join(f"WHEN {number} THEN {offset}" for number, offset in limits.items())


_HEADERS = """
    list_transform(headers, lambda each: {'key': each.key, 'value': each.value}) AS headers
"""

"""Writes the result of a query as CSV, JSON Lines or Parquet."""

import base64
import io
import math
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from decimal import Decimal
from itertools import islice
from typing import IO, Any

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.sql.projection import POSITION, TWIN, VALUE
from tidings.errors import InvalidRequest

Write = Callable[[pa.RecordBatchReader, IO[bytes]], None]

_NOT_FINITE = {math.inf: "Infinity", -math.inf: "-Infinity"}
"""Names for the infinities, which JSON cannot represent and msgspec would write as null."""

_FORMULA = re.compile(
    r"(?![+-](?:[0-9]+\.?[0-9]*|\.[0-9]+)\Z)(?:[\t\r\n]|\s*[=+\-@\uff1d\uff0b\uff0d\uff20])"
)
"""The cell prefixes that OWASP lists under CSV injection, including full-width forms.

A signed number is left out, because it runs nothing.
"""

_SPECIAL = re.compile(r'[",;\t\r\n]')
"""Characters that force quoting. Spreadsheets also split lines at semicolons and tabs."""

_NOT_IN_PYTHON = re.compile(r"infinity|\(BC\)|^[0-9]{5,}-|^24:00:00|[0-9]{7}:")
"""Matches DuckDB's strings for the dates and times that Python lacks, and for the intervals whose
nanoseconds may overflow in Arrow.
"""

_FIRST_POSITION = POSITION.format(1)

_encode = msgspec.json.Encoder(decimal_format="number").encode


def rows_of(rows: pa.RecordBatchReader) -> Iterator[tuple[Any, ...]]:
    """Yield each row as a tuple of values for `as_json` and `as_text`."""
    for batch in rows:
        yield from zip(*map(_values, batch.columns), strict=True)


def printed_type(column: pa.Field) -> pa.DataType:
    """Return the type of a column's values, without its twin; see `projection`."""
    return column.type[0].type if _has_twin(column.type) else column.type


def _has_twin(kind: pa.DataType) -> bool:
    return pa.types.is_struct(kind) and [field.name for field in kind] == [VALUE, TWIN]


def _values(column: pa.Array) -> list[Any]:
    if _has_twin(column.type):
        return _merged(*_children(column))
    try:
        return list(column.to_pylist(maps_as_pydicts="strict"))
    except TypeError:
        return list(column.to_pylist())  # A map whose keys are lists or structs stays a list.
    except (OverflowError, ValueError) as error:
        raise InvalidRequest(f"a value cannot be printed: cast it with ::text. {error}") from error


def _merged(column: pa.Array, twin: pa.Array) -> list[Any]:
    """Return the values of a column, taking those that Python cannot represent from its twin."""
    kind = column.type
    if kind == twin.type:
        return _values(column)
    if pa.types.is_union(kind):
        members = list(map(_merged, _children(column), _children(twin)))
        return [members[code][row] for row, code in enumerate(column.type_codes.to_pylist())]
    if not pa.types.is_nested(kind):
        return _merged_scalars(column, twin)
    is_valid = column.is_valid().to_pylist()
    if pa.types.is_struct(kind):
        fields = zip(*map(_merged, _children(column), _children(twin)), strict=True)
        rows: Iterable[Any] = (dict(zip(kind.names, row, strict=True)) for row in fields)
    else:
        lists = _as_lists(column)
        items = iter(_merged(lists.flatten(), _as_lists(twin).flatten()))
        rows = (list(islice(items, length or 0)) for length in lists.value_lengths().to_pylist())
    if pa.types.is_map(kind):
        collect = list if pa.types.is_nested(kind.key_type) else dict
        rows = (collect(tuple(entry.values()) for entry in row) for row in rows)
    return [row if valid else None for row, valid in zip(rows, is_valid, strict=True)]


def _children(column: pa.Array) -> list[pa.Array]:
    # `flatten` aborts the process if a child is a union.
    return [column.field(number) for number in range(column.type.num_fields)]


def _as_lists(column: pa.Array) -> pa.Array:
    if not pa.types.is_map(column.type):
        return column
    offsets = pa.array(column.offsets.to_pylist(), pa.int32())
    return pa.ListArray.from_arrays(offsets, column.values, mask=column.is_null())


def _merged_scalars(column: pa.Array, twin: pa.Array) -> list[Any]:
    if pa.types.is_decimal(column.type):
        return [None if text is None else Decimal(text) for text in twin.to_pylist()]
    if pa.types.is_floating(column.type):
        # The shortest digits of the float 2³⁰ would spell another integer, 1073741800.
        return [
            value if value is None or (value.is_integer() and abs(value) <= 2**64) else float(text)
            for value, text in zip(column.to_pylist(), twin.to_pylist(), strict=True)
        ]
    if not pc.any(pc.match_substring_regex(twin, _NOT_IN_PYTHON.pattern)).as_py():
        with suppress(OverflowError, ValueError):
            return list(column.to_pylist())
    return [
        text if text is None or _NOT_IN_PYTHON.search(text) else _time_or(value, text)
        for value, text in zip(column, twin.to_pylist(), strict=True)
    ]


def _time_or(value: pa.Scalar, text: str) -> object:
    try:
        return value.as_py()
    except OverflowError, ValueError:
        return text  # It has nanoseconds, or its time in UTC is out of range.


def as_json(value: Any) -> Any:  # noqa: ANN401 -- any value of DuckDB
    """Convert a value so that msgspec can encode it. Bytes that are not UTF-8 become base64."""
    match value:
        case bytes():
            try:
                return value.decode()
            except UnicodeDecodeError:
                return {"base64": base64.b64encode(value).decode()}
        case float() if not math.isfinite(value):
            return _NOT_FINITE.get(value, "NaN")
        case pa.MonthDayNano():
            return _interval(value)
        case dict() if _FIRST_POSITION in value:
            return [as_json(item) for item in value.values()]
        case dict():
            return {_key(name): as_json(item) for name, item in value.items()}
        case list() | tuple():
            return [as_json(item) for item in value]
        case _:
            return value


def _key(key: object) -> str:
    return as_text(key) if isinstance(key, bytes | pa.MonthDayNano) else str(key)


def _interval(value: pa.MonthDayNano) -> str:
    """Format an interval as an SQL literal: `1 month 2 days 03:04:05.6`."""
    sign = "-" if value.nanoseconds < 0 else ""
    seconds, nanoseconds = divmod(abs(value.nanoseconds), 10**9)
    time = f"{sign}{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}"
    fraction = f".{nanoseconds:09}".rstrip("0.")
    parts = [
        f"{count} {unit}{'s' * (abs(count) != 1)}"
        for count, unit in ((value.months, "month"), (value.days, "day"))
        if count
    ]
    return " ".join([*parts, time + fraction] if value.nanoseconds or not parts else parts)


def as_text(value: Any) -> str:  # noqa: ANN401 -- see `as_json`
    """Format a value for a table cell or a CSV file."""
    match value:
        case None:
            return ""
        case str():
            return value
        case _:
            encoded = _encode(as_json(value)).decode()
            is_quoted = encoded.startswith('"')  # for example, a timestamp
            return str(msgspec.json.decode(encoded)) if is_quoted else encoded


def write_csv(rows: pa.RecordBatchReader, file: IO[bytes], *, is_exact: bool = False) -> None:
    """Write a header and the rows.

    Unless `is_exact`, a string that a spreadsheet would run as a formula gets a leading apostrophe.
    """
    cell = as_text if is_exact else _neutralized
    text = io.TextIOWrapper(file, encoding="utf-8", newline="", write_through=False)
    try:
        text.write(_csv_line(map(cell, rows.schema.names)))
        text.writelines(_csv_line(map(cell, row)) for row in rows_of(rows))
    finally:
        text.detach()


def _neutralized(value: object) -> str:
    text = as_text(value)
    return f"'{text}" if isinstance(value, str | bytes) and _FORMULA.match(text) else text


def _csv_line(cells: Iterable[str]) -> str:
    quoted = (
        '"{}"'.format(cell.replace('"', '""')) if _SPECIAL.search(cell) else cell for cell in cells
    )
    return (",".join(quoted) or '""') + "\n"


def write_jsonl(rows: pa.RecordBatchReader, file: IO[bytes]) -> None:
    """Write each row as a JSON object on one line."""
    names = rows.schema.names
    for row in rows_of(rows):
        values: Sequence[Any] = [as_json(value) for value in row]
        file.write(_encode(dict(zip(names, values, strict=True))) + b"\n")


def write_parquet(rows: pa.RecordBatchReader, file: IO[bytes]) -> None:
    """Write a Parquet file.

    Raises:
        InvalidRequest: A column has a type that Parquet cannot store.
    """
    import pyarrow.parquet as pq  # noqa: PLC0415 -- slow to import

    try:
        with pq.ParquetWriter(file, rows.schema, compression="zstd") as writer:
            for batch in rows:
                writer.write_batch(batch)
    except pa.ArrowNotImplementedError as error:
        raise InvalidRequest(
            "Parquet does not support one of the column types. Cast the column with ::text. "
            f"{error}"
        ) from error


WRITERS: dict[str, Write] = {"csv": write_csv, "jsonl": write_jsonl, "parquet": write_parquet}
"""The writer for each output format, keyed by file extension."""

"""Writes the result of a query as CSV, JSON Lines or Parquet."""

import base64
import io
import math
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import IO, Any

import msgspec
import pyarrow as pa
import pyarrow.parquet as pq

from tidings.errors import InvalidRequest

Write = Callable[[pa.RecordBatchReader, IO[bytes]], None]

_NOT_FINITE = {math.inf: "Infinity", -math.inf: "-Infinity"}
"""Names for the infinities, which JSON cannot represent and msgspec would write as null."""

_FORMULA = re.compile(r"[\t\r\n]|\s*[=+\-@\uff1d\uff0b\uff0d\uff20]")
"""The cell prefixes that OWASP lists under CSV injection, including full-width forms."""

_SPECIAL = re.compile(r'[",;\t\r\n]')
"""Characters that force quoting. Spreadsheets also split lines at semicolons and tabs."""

_encode = msgspec.json.Encoder(decimal_format="number").encode


def rows_of(rows: pa.RecordBatchReader) -> Iterator[tuple[Any, ...]]:
    """Yield each row as a tuple of values for `as_json` and `as_text`."""
    for batch in rows:
        yield from zip(*map(_values, batch.columns), strict=True)


def _values(column: pa.Array) -> list[Any]:
    try:
        return list(column.to_pylist(maps_as_pydicts="strict"))
    except (OverflowError, ValueError, TypeError):
        return [_value(scalar) for scalar in column]


def _value(value: pa.Scalar) -> Any:  # noqa: ANN401 -- any value of DuckDB
    """Convert a scalar to Python. A date or time that is out of Python's range becomes a string."""
    try:
        return value.as_py()
    except (OverflowError, ValueError):
        match value:
            case pa.StructScalar():
                return {name: _value(item) for name, item in value.items()}
            case pa.ListScalar():
                return [_value(item) for item in value.values]
            case _:
                return value.cast(pa.string()).as_py()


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
        case dict():
            return {str(name): as_json(item) for name, item in value.items()}
        case list() | tuple():
            return [as_json(item) for item in value]
        case _:
            return value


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

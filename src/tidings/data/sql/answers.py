"""Writes the answer of a query as CSV, lines of JSON or Parquet."""

import base64
import csv
import io
from collections.abc import Callable, Iterator, Sequence
from typing import IO, Any

import msgspec
import pyarrow as pa
import pyarrow.parquet as pq

from tidings.errors import InvalidRequest

Write = Callable[[pa.RecordBatchReader, IO[bytes]], None]

_encode = msgspec.json.Encoder(decimal_format="number").encode


def rows_of(rows: pa.RecordBatchReader) -> Iterator[tuple[Any, ...]]:
    """Yield the rows one by one, with values that `as_json` and `as_text` take."""
    for batch in rows:
        yield from zip(*map(_values, batch.columns), strict=True)


def _values(column: pa.Array) -> list[Any]:
    try:
        return list(column.to_pylist())
    except (OverflowError, ValueError):
        return [_value(each) for each in column]


def _value(value: pa.Scalar) -> Any:  # noqa: ANN401 -- any value of DuckDB
    """Return a value of Python. Times that Python lacks are text."""
    try:
        return value.as_py()
    except (OverflowError, ValueError):
        match value:
            case pa.StructScalar():
                return {name: _value(each) for name, each in value.items()}
            case pa.ListScalar():
                return [_value(each) for each in value.values]
            case _:
                return value.cast(pa.string()).as_py()


def as_json(value: Any) -> Any:  # noqa: ANN401 -- any value of DuckDB
    """Return a value for msgspec. Bytes that are no text are in base64, as in `consume`."""
    match value:
        case bytes():
            try:
                return value.decode()
            except UnicodeDecodeError:
                return {"base64": base64.b64encode(value).decode()}
        case pa.MonthDayNano():
            return _interval(value)
        case dict():
            return {str(name): as_json(each) for name, each in value.items()}
        case list() | tuple():
            return [as_json(each) for each in value]
        case _:
            return value


def _interval(value: pa.MonthDayNano) -> str:
    """Return an interval as SQL takes it: `1 month 2 days 03:04:05.6`."""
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
    """Return a value as a table or a CSV file has it."""
    match value:
        case None:
            return ""
        case str():
            return value
        case _:
            encoded = _encode(as_json(value)).decode()
            is_quoted = encoded.startswith('"')  # as times are
            return str(msgspec.json.decode(encoded)) if is_quoted else encoded


def write_csv(rows: pa.RecordBatchReader, file: IO[bytes]) -> None:
    """Write a line with the names, and one for each row."""
    text = io.TextIOWrapper(file, encoding="utf-8", newline="", write_through=False)
    writer = csv.writer(text, lineterminator="\n")
    writer.writerow(rows.schema.names)
    writer.writerows([as_text(value) for value in row] for row in rows_of(rows))
    text.detach()


def write_jsonl(rows: pa.RecordBatchReader, file: IO[bytes]) -> None:
    """Write an object for each row, on a line."""
    names = rows.schema.names
    for row in rows_of(rows):
        values: Sequence[Any] = [as_json(value) for value in row]
        file.write(_encode(dict(zip(names, values, strict=True))) + b"\n")


def write_parquet(rows: pa.RecordBatchReader, file: IO[bytes]) -> None:
    """Write a Parquet file.

    Raises:
        InvalidRequest: It has no such type.
    """
    try:
        with pq.ParquetWriter(file, rows.schema, compression="zstd") as writer:
            for batch in rows:
                writer.write_batch(batch)
    except pa.ArrowNotImplementedError as error:
        raise InvalidRequest(f"Parquet lacks a type. Make it text with ::text. {error}") from error


WRITERS: dict[str, Write] = {"csv": write_csv, "jsonl": write_jsonl, "parquet": write_parquet}
"""By the names of the formats, which are also the ends of file names."""

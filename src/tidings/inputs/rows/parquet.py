"""Reads Parquet files with pyarrow.

Times are converted to ISO 8601 strings, binary to base64, maps to objects and decimals to exact
numbers. Non-finite floats become "NaN", "Infinity" and "-Infinity".
"""

from collections.abc import Callable, Iterator
from datetime import timedelta
from decimal import Decimal
from typing import Any, BinaryIO

import msgspec
import pyarrow as pa
import pyarrow.parquet as pq

from tidings.errors import InvalidRequest
from tidings.inputs.rows.model import RowBlock, RowFile
from tidings.inputs.rows.objects import join_columns, member_starts
from tidings.inputs.times import EPOCH

BATCH_ROWS = 2000

_Convert = Callable[[Any], object]

_NON_FINITE = {"nan": "NaN", "-nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}
_FRACTION_DIGITS = {"s": 0, "ms": 3, "us": 6, "ns": 9}
_ENCODER = msgspec.json.Encoder(decimal_format="number")


def open_parquet(file: BinaryIO) -> RowFile:
    """Open a Parquet file."""

    def blocks() -> Iterator[RowBlock]:
        count = 0
        try:
            parquet = pq.ParquetFile(file)
            _conversion(pa.struct(list(parquet.schema_arrow)))  # This checks the names.
            starts = member_starts(parquet.schema_arrow.names)
            converters = [_conversion(field.type)[1] for field in parquet.schema_arrow]
            batches = _batches(parquet)
            if any(column.physical_type == "INT96" for column in parquet.schema):
                coarse = pq.ParquetFile(file, coerce_int96_timestamp_unit="us")
                batches = map(_unwrapped, batches, _batches(coarse))
            for columns in batches:
                lines = [*map(_json_lines, columns, converters)]
                documents = join_columns(starts, lines, len(columns[0]) if columns else 0)
                yield RowBlock(range(count + 1, count + 1 + len(documents)), documents)
                count += len(documents)
        except (pa.ArrowException, OSError, ValueError, TypeError, OverflowError) as error:
            after = f" in the {BATCH_ROWS:,} rows after row {count}" if count else ""
            raise InvalidRequest(f"cannot read the Parquet file{after}: {error}") from error

    return RowFile(blocks, unit="row")


def _batches(parquet: pq.ParquetFile) -> Iterator[list[list[Any]]]:
    """Yield the values of some rows at a time, by column."""
    targets = [_conversion(field.type)[0] for field in parquet.schema_arrow]
    for batch in parquet.iter_batches(BATCH_ROWS, use_threads=False):
        yield [
            column.cast(target).to_pylist()
            for column, target in zip(batch.columns, targets, strict=True)
        ]


def _json_lines(values: list[Any], convert: _Convert) -> bytes:
    converted = values if convert is _unchanged else [*map(convert, values)]
    return _ENCODER.encode_lines(converted)


def _unchanged(value: object) -> object:
    return value


def _unwrapped(fine: Any, coarse: Any) -> Any:  # noqa: ANN401 -- any value of a file
    """Combine a value whose INT96 timestamps are in nanoseconds with the same in microseconds.

    Nanoseconds wrap around outside the years 1677 to 2262. Other values are equal in both.
    """
    match fine:
        case _ if fine == coarse:
            return fine
        case int():
            return 1000 * coarse + (fine - 1000 * coarse) % 2**64
        case dict():
            return {name: _unwrapped(fine[name], coarse[name]) for name in fine}
        case _:
            return [*map(_unwrapped, fine, coarse)]


def _conversion(kind: pa.DataType) -> tuple[pa.DataType, _Convert]:
    """Return a type that converts to Python losslessly, and the converter for its values."""
    target, convert = _non_null_conversion(kind)
    if convert is _unchanged:
        return target, convert
    return target, lambda value: None if value is None else convert(value)


def _non_null_conversion(kind: pa.DataType) -> tuple[pa.DataType, _Convert]:
    types = pa.types
    if types.is_struct(kind):
        members = {field.name: _conversion(field.type) for field in kind}
        if len(members) < kind.num_fields:
            raise ValueError("two columns have the same name")
        return pa.struct({name: target for name, (target, _) in members.items()}), lambda row: {
            name: convert(row[name]) for name, (_, convert) in members.items()
        }
    if types.is_map(kind):
        key_type, key = _conversion(kind.key_type)
        item_type, item = _conversion(kind.item_type)
        return pa.map_(key_type, item_type), lambda pairs: {
            _member_name(key(name)): item(value) for name, value in pairs
        }
    if types.is_list(kind) or types.is_large_list(kind) or types.is_fixed_size_list(kind):
        item_type, item = _conversion(kind.value_type)
        return pa.large_list(item_type), lambda values: [item(value) for value in values]
    if types.is_floating(kind):
        # Arrow prints the shortest digits for the type: 0.1 for a float32, not 0.10000000149.
        return pa.string(), _float
    if types.is_timestamp(kind):
        return pa.int64(), lambda count: _timestamp(count, kind)
    if types.is_duration(kind):
        digits = _FRACTION_DIGITS[kind.unit]
        return pa.int64(), lambda count: Decimal(count).scaleb(-digits)
    if types.is_time(kind) or types.is_date(kind):
        return pa.string(), str
    return kind, _unchanged


def _member_name(key: object) -> str:
    return key if isinstance(key, str) else _ENCODER.encode(key).decode().strip('"')


def _float(text: str) -> object:
    if text in _NON_FINITE:
        return _NON_FINITE[text]
    return msgspec.Raw(f"{text}.0" if text.lstrip("-").isdecimal() else text)


def _timestamp(count: int, kind: pa.DataType) -> str:
    digits = _FRACTION_DIGITS[kind.unit]
    seconds, fraction = divmod(count, 10**digits)
    time = (EPOCH + timedelta(seconds=seconds)).replace(tzinfo=None).isoformat()
    return time + (f".{fraction:0{digits}}" if fraction else "") + ("Z" if kind.tz else "")

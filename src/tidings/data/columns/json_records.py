"""Parses JSON objects in bulk with pyarrow, where that agrees with `parse_json`."""

from collections.abc import Iterable, Iterator

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.json as pj

from tidings.data.columns import types
from tidings.data.columns.arrays import Irregular, arrow_type
from tidings.data.columns.types import List, Struct, Type
from tidings.data.schemas.json_values import DOUBLE_DIGITS

_TOO_MANY_DIGITS = r"\.0*[1-9]\d{{17}}|[1-9](?:{})".format(
    "|".join(rf"\d{{{count}}}\.\d{{{DOUBLE_DIGITS - count}}}" for count in range(DOUBLE_DIGITS))
)

_TINY = r"[:,\[]\s*-?[\d.]+[eE]-\d{3}"
"""Matches the numbers that a double may round to zero."""

WINDOW_BYTES = 256 * 1024
"""How much is parsed at once. The parser is faster if its buffers stay in the CPU's cache."""

_FIELD_BYTES = 16 * 1024

_PARSED = (types.BOOLEAN, types.LONG, types.DOUBLE, types.STRING, types.TEXT)
"""The types for which pyarrow's parser gives the same results as `Fitter`."""


def are_objects(records: pa.BinaryArray) -> pa.BooleanArray:
    """Return a mask of the records that begin and end like a JSON object."""
    braced = pc.and_(pc.starts_with(records, b"{"), pc.ends_with(records, b"}"))
    if pc.all(braced).as_py():
        return braced
    begins = pc.match_substring_regex(records, r"^[ \t\r\n]*\{")
    return pc.and_(begins, pc.match_substring_regex(records, r"\}[ \t\r\n]*$"))


def parse_objects(records: pa.BinaryArray, struct: Struct) -> pa.StructArray:
    """Parse records that passed `are_objects`.

    Raises:
        Irregular, ArrowException: A record has unexpected fields or types, or may have lost digits.
    """
    options = pj.ParseOptions(
        pa.schema(list(_parser_type(struct))), unexpected_field_behavior="error"
    )
    texts = records.cast(pa.string())
    # Each call also takes time for each field.
    window_bytes = max(WINDOW_BYTES, _FIELD_BYTES * types.width(struct))
    count = max(len(texts) * window_bytes // max(texts.nbytes, 1), 1)
    windows = (texts[start : start + count] for start in range(0, len(texts), count))
    table = pa.concat_tables(_parse_window(window, options) for window in windows)
    columns = [column.combine_chunks() for column in table.columns]
    objects = pa.StructArray.from_arrays(columns, fields=list(table.schema))
    objects.validate()
    largest = [pc.max(pc.abs(numbers)).as_py() for numbers in _doubles(objects)]
    largest = [number for number in largest if number is not None]
    if largest and (
        any(number >= types.EXACT_MAX for number in largest)
        or _may_have_lost_digits(_as_one(texts), largest)
    ):
        raise Irregular
    return objects


def _as_one(texts: pa.StringArray) -> pa.StringArray:
    """Concatenate strings without a copy."""
    _, offsets, data = texts.buffers()
    ends = pa.Array.from_buffers(pa.int32(), len(texts) + 1, [None, offsets], offset=texts.offset)
    return pa.Array.from_buffers(
        pa.string(), 1, [None, ends.take([0, len(texts)]).buffers()[1], data]
    )


def _parse_window(texts: pa.StringArray, options: pj.ParseOptions) -> pa.Table:
    # Each record begins and ends with a brace, and JSON strings contain no line breaks. So two
    # records never parse as one, and the row count reveals a record that parses as two.
    bounds = pa.array([0, len(texts)], pa.int32())
    data = pc.binary_join(pa.ListArray.from_arrays(bounds, texts), "\n")[0].as_buffer()
    reading = pj.ReadOptions(use_threads=False, block_size=data.size + 1)
    table = pj.read_json(pa.BufferReader(data), reading, options)
    if table.num_rows != len(texts) or not table.num_columns:
        raise Irregular
    return table


def _may_have_lost_digits(text: pa.StringArray, largest: Iterable[float]) -> bool:
    def has(pattern: str) -> bool:
        return bool(pc.match_substring_regex(text, pattern)[0].as_py())

    # Without a negative exponent, such a number has this many decimals. A pattern that begins with
    # a fixed byte is found ten times as fast.
    whole_digits = max(len(f"{number:.0f}") for number in largest)
    is_possible = has(rf"\.\d{{{DOUBLE_DIGITS + 1 - whole_digits}}}") or has(r"-\d")
    return is_possible and has(f"{_TOO_MANY_DIGITS}|{_TINY}")


def _parser_type(type_: Type) -> pa.DataType:
    """Return the Arrow type to pass to the parser. The null type accepts only null values."""
    match type_:
        case Struct(fields):
            return pa.struct([(name, _parser_type(field)) for name, field in fields.items()])
        case List(item):
            return pa.list_(_parser_type(item))
        case _:
            return arrow_type(type_) if type_ in _PARSED else pa.null()


def _doubles(array: pa.Array) -> Iterator[pa.Array]:
    if pa.types.is_struct(array.type):
        for child in array.flatten():
            yield from _doubles(child)
    elif pa.types.is_list(array.type):
        yield from _doubles(array.flatten())
    elif pa.types.is_floating(array.type):
        yield array

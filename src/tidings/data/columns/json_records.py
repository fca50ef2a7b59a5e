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
    # Each record begins and ends with a brace, and JSON strings contain no line breaks. So two
    # records never parse as one, and the row count reveals a record that parses as two.
    bounds = pa.array([0, len(records)], pa.int32())
    lines = pc.binary_join(pa.ListArray.from_arrays(bounds, records.cast(pa.string())), "\n")
    data = lines[0].as_buffer()
    table = pj.read_json(
        pa.BufferReader(data),
        pj.ReadOptions(use_threads=False, block_size=data.size + 1),
        pj.ParseOptions(pa.schema(list(_parser_type(struct))), unexpected_field_behavior="error"),
    )
    if table.num_rows != len(records) or not table.num_columns:
        raise Irregular
    columns = [column.combine_chunks() for column in table.columns]
    objects = pa.StructArray.from_arrays(columns, fields=list(table.schema))
    objects.validate()
    largest = [pc.max(pc.abs(numbers)).as_py() for numbers in _doubles(objects)]
    largest = [number for number in largest if number is not None]
    if largest and (
        any(number >= types.EXACT_MAX for number in largest)
        or _may_have_lost_digits(lines, largest)
    ):
        raise Irregular
    return objects


def _may_have_lost_digits(lines: pa.StringArray, largest: Iterable[float]) -> bool:
    def has(pattern: str) -> bool:
        return bool(pc.match_substring_regex(lines, pattern)[0].as_py())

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

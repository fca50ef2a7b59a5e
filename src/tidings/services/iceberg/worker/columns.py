"""Gives keys and values their types.

The first values decide what a column is: objects if at least half of them are some in JSON, else
text, else bytes. From then on what does not fit is left out, and returned as it was.
"""

import json as plain_json
import logging
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import json

from tidings.data.columns.batches import text_in
from tidings.protocol.batches.records import Headers
from tidings.services.iceberg.worker.schema_shapes import joined
from tidings.services.iceberg.worker.schemas import Schemas, Written, fitted
from tidings.services.iceberg.worker.shapes import (
    BINARY,
    EMPTY,
    EXACT_MAX,
    STRING,
    Misfit,
    Shape,
    Struct,
    check_names,
    grown,
    storable,
)
from tidings.services.iceberg.worker.types import arrow_type, conformed, seen_type

ALONE_MIN = 64
ALONE_GROWTH = 4
"""So many objects are read one by one after a surprise, and so many times more after the next."""

REFUSALS_MAX = 100
"""Once so many values of a commit had too many new fields, no value of it gets any."""

logger = logging.getLogger(__name__)

Values = Sequence[bytes | None]


class Converted(NamedTuple):
    """Some values of a column."""

    typed: pa.Array | None
    """None if the column has no type yet, because all values are null."""
    misfits: pa.Array | None
    """The bytes of those that do not fit; None if all do."""


class Column:
    """Keys or values."""

    def __init__(self, part: str, shape: Shape | None, schemas: Schemas) -> None:
        """Take `key` or `value`, and the type that the table has for it, if it has one."""
        self._part = part
        self.shape = shape
        self._schemas = schemas
        # Of each registered schema whether its type fits this column's.
        self._fitting: dict[tuple[str, int], bool] = {}
        # How many values had fields that the column could not get.
        self._refusals = 0
        self._has_told = False

    def convert(self, values: pa.Array, headers: pa.Array) -> Converted:
        """Return values with their type, which may get more fields.

        No value stops a table: one that has a surprise for Arrow stays as it is.
        """
        before = self.shape
        try:
            return self._convert(values, headers)
        except (pa.ArrowException, ValueError, TypeError, OverflowError) as error:
            self.shape = before
            self._fitting.clear()
            surprise = error
        if len(values) > 1:
            middle = len(values) // 2
            halves = (slice(middle), slice(middle, None))
            return self._joined(
                [(values[half], self.convert(values[half], headers[half])) for half in halves]
            )
        if not self._has_told:
            logger.warning("a %s gets no type, and perhaps others", self._part, exc_info=surprise)
            self._has_told = True
        return _unfit(before, values)

    def _joined(self, parts: Sequence[tuple[pa.Array, Converted]]) -> Converted:
        """Return what became of several values as one, with the type that the column has now."""
        if len(parts) == 1:
            return parts[0][1]
        kind = storable(self.shape)
        typed = misfits = None
        if kind is not None:
            wanted = arrow_type(kind)
            typed = pa.concat_arrays(
                pa.nulls(len(values), wanted)
                if found.typed is None
                else conformed(found.typed, wanted)
                for values, found in parts
            )
        if any(found.misfits is not None for _, found in parts):
            misfits = pa.concat_arrays(
                pa.nulls(len(values), pa.binary()) if found.misfits is None else found.misfits
                for values, found in parts
            )
        return Converted(typed, misfits)

    def _convert(self, values: pa.Array, headers: pa.Array) -> Converted:
        if self._schemas.may_have_written(self._part, values, headers):
            pairs = [
                [(each["key"], each["value"]) for each in some or ()]
                for some in headers.to_pylist()
            ]
            return self._registered(values.to_pylist(), pairs)
        if self.shape is None:
            self.shape = _first_shape(values)
        if self.shape is None:
            return Converted(None, None)
        if self.shape == BINARY:
            return Converted(values, None)
        if self.shape == STRING:
            return _texts(values)
        if not isinstance(self.shape, Struct):
            # Schemas gave it a type that nothing else has.
            return _unfit(self.shape, values)
        return self._objects(values)

    def _registered(self, values: Values, headers: Sequence[Headers]) -> Converted:
        """Return values of which a registered schema wrote some."""
        typed: list[Any] = []
        misfits: list[bytes | None] = []
        for value, beside in zip(values, headers, strict=True):
            try:
                typed.append(None if value is None else self._one(value, beside))
                misfits.append(None)
            except Misfit:
                typed.append(None)
                misfits.append(value)
        return _converted(self.shape, typed, misfits, values)

    def _one(self, value: bytes, headers: Headers) -> Any:  # noqa: ANN401 -- any value of a schema
        written = self._schemas.read(value, self._part, headers)
        if written is None:
            return self._plain(value)
        if not self._takes(written):
            raise Misfit
        if written.is_json:
            return self._grow(written.value)
        return fitted(self.shape, written.value)

    def _takes(self, written: Written) -> bool:
        """Whether the column can have the type of a schema; then it has it from now on."""
        if written.schema not in self._fitting:
            try:
                after = joined([self.shape, written.shape])
                check_names(after)
            except Misfit:
                self._fitting[written.schema] = False
            else:
                self._fitting[written.schema] = True
                self.shape = after
        return self._fitting[written.schema]

    def _plain(self, value: bytes) -> Any:  # noqa: ANN401 -- see `_one`
        """Return a value without a schema among others."""
        if self.shape is None:
            self.shape = _first_shape(pa.array([value], pa.binary()))
        if self.shape == BINARY:
            return value
        if self.shape == STRING:
            text = text_in(value)
            if text is None:
                raise Misfit
            return text
        return self._grow(_object_of(value))

    def _grow(self, value: Any) -> Any:  # noqa: ANN401 -- any JSON
        """Return a value in JSON, whose new fields the column gets."""
        after = grown(self.shape, value, has_room=self._refusals < REFUSALS_MAX)
        if after is not self.shape:
            try:
                check_names(after)
            except Misfit:
                self._refusals += 1
                raise
            self.shape = after
        return value

    def _objects(self, values: pa.Array) -> Converted:
        """Return objects: many together, and some one by one wherever there is a surprise."""
        parts: list[tuple[pa.Array, Converted]] = []
        alone = ALONE_MIN
        while len(values):
            found = _read_together(self.shape, values)
            if found is not None:
                parts.append((values, Converted(found, None)))
                break
            some, values = values[:alone], values[alone:]
            parts.append((some, self._one_by_one(some)))
            alone *= ALONE_GROWTH
        return self._joined(parts) if parts else _unfit(self.shape, values)

    def _one_by_one(self, column: pa.Array) -> Converted:
        values = column.to_pylist()
        decoded = [self._decoded(value, _object_of) for value in values]
        # Those that fit can be read together now, unless a name is twice in one of them.
        fitting = [
            None if each is None else value for value, each in zip(values, decoded, strict=True)
        ]
        typed = _read_together(self.shape, pa.array(fitting, pa.binary()))
        if typed is None:
            decoded = [self._decoded(value, _careful_object_of) for value in values]
        misfits = [
            value if each is None else None for value, each in zip(values, decoded, strict=True)
        ]
        if typed is None:
            return _converted(self.shape, decoded, misfits, values)
        return Converted(typed, _misfits(misfits))

    def _decoded(
        self, value: bytes | None, decode: Callable[[bytes], dict[str, Any]]
    ) -> dict[str, Any] | None:
        """Return an object; None if there is none, or if it does not fit."""
        try:
            found: dict[str, Any] | None = None if value is None else self._grow(decode(value))
        except Misfit:
            return None
        return found


def _converted(
    shape: Shape | None, typed: Sequence[Any], misfits: Values, values: Values
) -> Converted:
    kind = storable(shape)
    if kind is None:
        # Such as `{}`, which would else look like a deleted record.
        return Converted(None, _misfits(values))
    return Converted(pa.array(typed, arrow_type(kind)), _misfits(misfits))


def _misfits(values: Values) -> pa.Array | None:
    return None if all(each is None for each in values) else pa.array(values, pa.binary())


def _unfit(shape: Shape | None, values: pa.Array) -> Converted:
    """Return values of which none fits."""
    kind = storable(shape)
    return Converted(None if kind is None else pa.nulls(len(values), arrow_type(kind)), values)


def _first_shape(values: pa.Array) -> Shape | None:
    """Return the type of a column that has none yet."""
    known = values.drop_null()
    if not len(known):
        return None
    objects = sum(map(_is_object, known.to_pylist()))
    if 2 * objects >= len(known):
        return EMPTY
    texts, misfits = _texts(known)
    if misfits is not None:
        return BINARY
    # Small numbers of some clients are valid UTF-8, with NUL, and still no text.
    with_nul = pc.sum(pc.match_substring(texts, "\0")).as_py()
    return BINARY if 2 * with_nul >= len(known) else STRING


def _is_object(value: bytes) -> bool:
    try:
        _object_of(value)
    except Misfit:
        return False
    return True


def _object_of(value: bytes) -> dict[str, Any]:
    if value[:1] != b"{" and value.lstrip()[:1] != b"{":
        raise Misfit
    try:
        found: dict[str, Any] = msgspec.json.decode(value)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise Misfit from error
    return found


def _careful_object_of(value: bytes) -> dict[str, Any]:
    """Return an object of which no name is twice: one of the two values would be lost."""
    try:
        found: dict[str, Any] = plain_json.loads(value, object_pairs_hook=_with_each_name_once)
    except (ValueError, RecursionError) as error:
        raise Misfit from error
    # It also takes what is no JSON, such as NaN.
    _object_of(value)
    return found


def _with_each_name_once(pairs: Sequence[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) < len(pairs):
        raise Misfit
    return found


def _texts(values: pa.Array) -> Converted:
    try:
        return Converted(values.cast(pa.string()), None)
    except pa.ArrowInvalid:
        told = [(text_in(value), value) for value in values.to_pylist()]
        misfits = [value if text is None else None for text, value in told]
        return Converted(
            pa.array([text for text, _ in told], pa.string()), pa.array(misfits, pa.binary())
        )


def _read_together(shape: Shape | None, values: pa.Array) -> pa.Array | None:
    """Return objects that pyarrow reads, if it finds nothing that needs a closer look.

    It reads them as lines. Each begins and ends as an object, so a line that is none, or has two,
    shows in their number.
    """
    kind = storable(shape)
    known = values.drop_null() if values.null_count else values
    if kind is None or not len(known):
        return None
    if not pc.all(pc.and_(pc.starts_with(known, "{"), pc.ends_with(known, "}"))).as_py():
        return None
    try:
        ends = pa.array([0, len(known)], pa.int32())
        texts = pa.ListArray.from_arrays(ends, known.cast(pa.string()))
        lines = pc.binary_join(texts, "\n")[0].as_buffer()
        table = json.read_json(
            pa.BufferReader(lines),
            json.ReadOptions(use_threads=False, block_size=lines.size + 1),
            json.ParseOptions(
                explicit_schema=pa.schema(list(seen_type(shape))), unexpected_field_behavior="error"
            ),
        )
    except pa.ArrowInvalid:
        return None
    if len(table) != len(known):
        return None
    found = table.combine_chunks().to_struct_array()
    found = found.combine_chunks() if isinstance(found, pa.ChunkedArray) else found
    if not _is_exact(found, known):
        return None
    found = conformed(found, arrow_type(kind))
    if known is values:
        return found
    places = pc.subtract(pc.cumulative_sum(values.is_valid().cast(pa.int64())), 1)
    return found.take(pc.if_else(values.is_valid(), places, pa.scalar(None, pa.int64())))


def _is_exact(found: pa.Array, values: pa.Array) -> bool:
    """Whether all numbers are JSON, and no whole one may have lost digits when it became a double.

    Only one with 16 digits or more can.
    """
    is_small = True
    for numbers in _doubles(found):
        if not pc.all(pc.is_finite(numbers)).as_py():
            return False
        ends = pc.min_max(numbers).as_py()
        is_small &= ends["min"] is None or (ends["min"] > -EXACT_MAX and ends["max"] < EXACT_MAX)
    return is_small or not pc.any(pc.match_substring_regex(values, "[0-9]{16}")).as_py()


def _doubles(array: pa.Array) -> Iterator[pa.Array]:
    if pa.types.is_struct(array.type):
        for place in range(array.type.num_fields):
            yield from _doubles(array.field(place))
    elif pa.types.is_list(array.type):
        yield from _doubles(array.values)
    elif pa.types.is_floating(array.type):
        yield array

"""Makes columns of keys and values, many at once also where registered schemas wrote them."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial, reduce
from importlib import import_module

import pyarrow as pa
import pyarrow.compute as pc

from tidings import extras
from tidings.data.columns.contents import Contents
from tidings.data.columns.kinds import (
    EXACT_MAX,
    FLOAT,
    LARGE,
    NOTHING,
    WHOLE,
    grown,
    settled,
    widest,
)
from tidings.data.columns.objects import Fitted, are_objects, fit_objects, with_fields
from tidings.data.columns.registered import Found, RegisteredValues
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.decoding import Decoder, header_name
from tidings.data.sql.registered.cursors import Cursors, Read, Unclear

ALONE_MIN, ALONE_MAX = 64, 8192
"""So many values are read one by one if they cannot be read together."""

SCHEMAS_MAX = 16
"""Values that more schemas wrote are read one by one."""

PREFIX_BYTES = 5
"""A zero, and the id of a schema."""

_MODULES = {"AVRO": "avro", "PROTOBUF": "protobuf"}
"""The modules with a `reader`, by the format. Each is imported for its first values."""

Fit = Callable[[pa.BinaryArray, pa.DataType], Fitted]
"""Returns values as a column of the type `settled(kind)`; see `fit_objects`."""


class Registered:
    """The registered schemas that a query can use."""

    def __init__(self, catalog: Catalog) -> None:
        self._decoder = Decoder(catalog)
        self._values = RegisteredValues(catalog)

    def decode(
        self, data: bytes, part: str, headers: Sequence[tuple[str, bytes | None]]
    ) -> Found | None:
        """Return what the schema makes of one key or value; see `RegisteredValues`."""
        return self._values.decode(data, part, headers)

    def fit_of(self, data: bytes) -> Fit | None:
        """Return how to read the values that the schema of this one wrote.

        None if it has none, or one whose values are read one by one.
        """
        schema = self._decoder.schema_of(data)
        if schema is None or not extras.REGISTRY.is_installed():
            return None
        if schema.schema_type == "JSON":
            return _fit_json
        parsed = self._decoder.parsed(schema)
        if parsed is None:
            return None
        module = import_module(f"tidings.data.sql.registered.{_MODULES[schema.schema_type]}")
        read: Read | None = module.reader(parsed, data[PREFIX_BYTES:])
        return None if read is None else partial(_fit_read, read)


def _fit_json(values: pa.BinaryArray, kind: pa.DataType) -> Fitted:
    objects = pc.binary_slice(values, PREFIX_BYTES)
    if not pc.all(are_objects(objects)).as_py():
        raise Unclear
    return fit_objects(objects, kind)


def _fit_read(read: Read, values: pa.BinaryArray, kind: pa.DataType) -> Fitted:
    cursors = Cursors.of(values)
    cursors.move(PREFIX_BYTES)
    found = read(cursors)
    if not cursors.are_done:
        raise Unclear
    wanted, seen = settled(kind), _kind_of(found)
    fits = pa.repeat(pa.scalar(value=True), len(values))
    if kind == NOTHING:
        return Fitted(pa.nulls(len(values), wanted), fits, seen)
    return Fitted(_as(found, wanted), fits, grown(kind, seen))


def _kind_of(column: pa.Array) -> pa.DataType:
    """Return the kind of values; see `tidings.data.columns.kinds`."""
    kind = column.type
    if pa.types.is_struct(kind):
        parts = zip(kind, column.flatten(), strict=True)
        return pa.struct([(field.name, _kind_of(each)) for field, each in parts])
    if pa.types.is_list(kind):
        return pa.list_(_kind_of(column.flatten()))
    if kind != WHOLE:
        return kind
    ends = [each for each in pc.min_max(column).as_py().values() if each is not None]
    return LARGE if any(abs(end) > EXACT_MAX for end in ends) else WHOLE


def _as(column: pa.Array, kind: pa.DataType) -> pa.Array:
    """Return values with a settled type; fields that this lacks are left out."""
    found = column.type
    if found == kind:
        return column
    if pa.types.is_struct(found) and pa.types.is_struct(kind):
        return with_fields(column, kind, _as)
    if pa.types.is_list(found) and pa.types.is_list(kind) and not column.offset:
        items = _as(column.values, kind.value_type)
        return pa.ListArray.from_arrays(column.offsets, items, type=kind, mask=column.is_null())
    if (found, kind) == (WHOLE, FLOAT) or column.null_count == len(column):
        return column.cast(kind)
    raise Unclear


class RegisteredContents(Contents):
    """Makes columns of keys or values, as `Contents` does, but sooner."""

    def __init__(self, part: str, registered: Callable[[], Registered]) -> None:
        """Convert a `key` or `value`. The schemas are asked for when one seems to have a schema."""
        super().__init__(part, lambda *given: registered().decode(*given))
        self._registered = registered

    def learn(self, data: pa.BinaryArray, headers: pa.Array) -> None:
        """See `Contents`."""
        found = self._together(data, headers)
        if found is None or not pc.all(found.fits, skip_nulls=True).as_py():
            super().learn(data, headers)
        else:
            self.kind = found.seen

    def column(self, data: pa.BinaryArray, headers: pa.Array) -> Fitted:
        """See `Contents`."""
        return self._together(data, headers) or self._alone(data, headers)

    def _alone(self, data: pa.BinaryArray, headers: pa.Array) -> Fitted:
        found = super().column(data, headers)
        kind = settled(self.kind)
        if self.kind == NOTHING or found.values.type == kind:
            return found
        # A schema gave the column a type that values without one never have.
        fits = pc.if_else(data.is_valid(), pa.scalar(value=False), pa.scalar(None, pa.bool_()))
        return Fitted(pa.nulls(len(data), kind), fits, self.kind)

    def _together(self, data: pa.BinaryArray, headers: pa.Array) -> Fitted | None:
        """Return values that look as if schemas wrote them; None if others are among them."""
        known = data.drop_null()
        if not len(known) or not pc.all(pc.starts_with(known, b"\0")).as_py():
            return None
        if pc.any(pc.equal(headers.flatten().field("key"), header_name(self.part))).as_py():
            return None
        prefixes = pc.binary_slice(data, 0, PREFIX_BYTES)
        schemas = prefixes.drop_null().unique()
        if len(schemas) > SCHEMAS_MAX:
            return None
        masks = [pc.fill_null(pc.equal(prefixes, each), fill_value=False) for each in schemas]
        written = [data.filter(mask) for mask in masks]
        fits = [self._registered().fit_of(values[0].as_py()) for values in written]
        if not all(fits) and (self.kind == NOTHING or not any(fits)):
            return None
        parts = [
            part
            for mask, values, fit in zip(masks, written, fits, strict=True)
            for part in self._fit(values, headers.filter(mask), fit)
        ]
        return _put_back([pc.indices_nonzero(mask) for mask in masks], parts, len(data))

    def _fit(self, written: pa.BinaryArray, headers: pa.Array, fit: Fit | None) -> Iterator[Fitted]:
        """Yield the columns of values that one schema wrote, or none."""
        waiting = [(written, headers)]  # the last one is next
        alone = ALONE_MIN
        while waiting:
            values, beside = waiting.pop()
            if fit is None or len(values) <= alone:
                yield self._alone(values, beside)
                # There may be more of them than of the others.
                alone = min(2 * alone, ALONE_MAX)
                continue
            try:
                yield fit(values, self.kind)
                alone = ALONE_MIN
            except (pa.ArrowException, Unclear):
                half = len(values) // 2
                waiting += [(values[half:], beside[half:]), (values[:half], beside[:half])]


def _put_back(rows: Sequence[pa.Array], parts: Sequence[Fitted], count: int) -> Fitted:
    """Return the values of all parts, each in its row, and null in the others."""
    values = pa.concat_arrays([part.values for part in parts])
    fits = pa.concat_arrays([part.fits for part in parts])
    seen = reduce(widest, [part.seen for part in parts])
    if len(rows) > 1 or len(values) < count:
        order = pa.concat_arrays(rows).cast(WHOLE)
        mask = pc.is_in(pa.array(range(count), WHOLE), value_set=order)
        places = pc.replace_with_mask(
            pa.nulls(count, WHOLE), mask, pc.sort_indices(order).cast(WHOLE)
        )
        values, fits = values.take(places), fits.take(places)
    return Fitted(values, fits, seen)

"""Converts the keys or the values of a topic to a typed column."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import Enum, auto
from functools import partial
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from msgspec.structs import replace

from tidings.data.columns import connect, envelopes, types
from tidings.data.columns.arrays import Conformed, Irregular, any_of, arrow_type, conform, rows_in
from tidings.data.columns.batches import text_in
from tidings.data.columns.coercion import Fitter
from tidings.data.columns.conversions import Conversion
from tidings.data.columns.inference import Rules, has_conflicts, infer, rebuilt, with_json
from tidings.data.columns.json_records import are_objects, parse_objects
from tidings.data.columns.lost_values import lost_values
from tidings.data.columns.registered import bulk
from tidings.data.columns.registered.groups import (
    GROUPS_MAX,
    Group,
    are_framed,
    groups_of,
    schema_headers,
)
from tidings.data.columns.registered.schemas import Layout, Schemas
from tidings.data.columns.type_counts import TypeCounts
from tidings.data.columns.type_order import Needs, scalar_fields, scalars_in, wider, with_scalars
from tidings.data.columns.types import BINARY, STRING, STRINGS, TEXT, Struct, Type
from tidings.data.schemas.decoding import labelled
from tidings.data.schemas.json_values import parse_json
from tidings.data.schemas.lookup import Origin
from tidings.data.schemas.parsed_schema import Losses
from tidings.data.schemas.record_types import SCHEMA_ID, TYPE, TopicTypes
from tidings.inputs.query_hints import UnfitValue
from tidings.inputs.record_formats import Format
from tidings.inputs.type_hints import CONNECT, TIMES, Hint, ItemStep, Path

SINGLY_MIN, SINGLY_MAX = 32, 4096
"""The minimum and maximum number of records that are converted one at a time when bulk conversion
hits an irregular record.
"""

ENVELOPES_MAX = 16
"""The maximum number of embedded schemas in a batch that are converted only once."""

FIELDS_REPORTED_MAX = 10
"""The maximum number of mismatched fields that are reported by name."""

_PLAIN = (*STRINGS, BINARY)

_LABELS = {TYPE: "", SCHEMA_ID: 0}
"""The fields that a column fills from a record's schema, each with a value of its type."""

_ReadMany = Callable[[pa.BinaryArray], Conformed]


class ColumnPurpose(Enum):
    """The purpose of a column, which determines how its type is chosen."""

    QUERY = auto()
    """A field gets its most common type, widened for the values that a schema declares."""
    TABLE = auto()
    """Like `QUERY`, but limited to the types and names that Iceberg can store."""
    EXPORT = auto()
    """A field gets a type that fits all its values."""


class Datum(NamedTuple):
    """A decoded, non-null key or value."""

    value: Any = None
    declared: TypeCounts | None = None
    """The types that the record's schema declares."""
    data: bytes | None = None
    """The raw bytes. Set only if the record is not a JSON object and has no schema."""
    logical: connect.LogicalTypes | None = None
    """Its Kafka Connect types, if a hint may need them."""
    is_exact: bool = True
    """False if another record could have the same value."""


_UNDECODABLE = object()


class Converted(NamedTuple):
    """Keys or values that were converted to a column."""

    array: pa.Array
    misfits: pa.BooleanArray
    """A mask of the rows in which any field differs from the original record."""
    fields: Sequence[str] = ()
    """The paths of some of the fields with a type mismatch."""


_ConvertMany = Callable[[pa.BinaryArray, pa.ListArray], Iterator[Converted]]


class Column:
    """Infers the column type for a topic's keys or values, and converts them to that type."""

    def __init__(
        self,
        origin: Origin,
        schemas: Schemas,
        target: ColumnPurpose,
        hints: Sequence[Hint] = (),
        stored: Type = None,
        *,
        can_retype: bool = False,
    ) -> None:
        """`stored` is the column's type in an existing table.

        With `can_retype`, the placeholders in `stored` can take any type, because the caller
        rewrites the table. In exports, only a hint gives a field the type `FLOAT`.
        """
        self.name = origin.part
        self.record_types = TopicTypes()
        self.ambiguities: dict[str, None] = {}
        """Why some records have no known schema."""
        self.assumptions: dict[str, None] = {}
        """The warnings about schemas that were chosen from several."""
        self.conversions: dict[Conversion, None] = {}
        """For a table, the forms that the values of its cells had."""
        # For a table, the requirements of the values that did not fit, by field.
        self._needs: dict[str, Needs] = {}
        self.origin = origin
        self._schemas = schemas
        self._target = target
        self._hints = hints
        self._rules = Rules(
            fits_all=target is ColumnPurpose.EXPORT,
            is_permanent=target is ColumnPurpose.TABLE,
            has_floats=target is not ColumnPurpose.EXPORT,
        )
        self._applies_connect = any(hint.type == CONNECT for hint in hints)
        self._needs_logical = any(hint.type in (CONNECT, *TIMES, types.DECIMAL) for hint in hints)
        self._connect_hints = connect.ConnectHints(can_widen=target is not ColumnPurpose.TABLE)
        self._default_hints: list[Hint] = []
        self._labels: set[str] = set()
        self._names_types = any(TYPE in hint.path[1:] for hint in hints)
        self.hint = types.hinted_type(hints)
        """The partial type that the hints specify, including the Kafka Connect types seen."""
        self._stored = stored
        mixed = [p for p, type_ in scalars_in(stored, self.name).items() if type_ == types.MIXED]
        stored = with_scalars(stored, self.name, dict.fromkeys(mixed, TEXT))
        self._fixed = types.reopened(stored) if can_retype else stored
        self._profile = TypeCounts()
        self._unknown = STRING
        self._adopt(types.reopened(stored))

    def _adopt(self, inferred: Type) -> None:
        self._inferred = types.promoted(self._fixed, types.pinned(inferred, self.hint))
        self.type = (
            types.storable(self._inferred, self._stored)
            if self._target is ColumnPurpose.TABLE
            else types.filled(self._inferred, self._unknown)
        )
        """The column type inferred so far, or None if the column cannot be added to a table yet."""
        self.arrow_type = arrow_type(self.type)
        self.width = types.width(self._inferred)
        if isinstance(self._inferred, Struct):
            self._labels |= self._inferred.fields.keys() & _LABELS
        # Only the fitter detects ambiguous strings in a `JSON` field.
        self._has_json = any(part == types.JSON for _, part in types.walk(self._inferred))
        hints = [*self._connect_hints, *self._hints]
        # Only the fitter decodes a decimal of Kafka Connect for a field that has widened to text.
        decimals = {types.spelled(self.name, h.path) for h in hints if h.type == types.DECIMAL}
        scalars = scalars_in(self.type, self.name) if decimals else {}
        self._has_decimal_text = TEXT in map(scalars.get, decimals)
        notes = (self.conversions, self._needs) if self._target is ColumnPurpose.TABLE else ()
        self._fitter = Fitter(self.type, self.name, hints, *notes)
        # The readers for this type, by the declared types that identify a layout, and its labels.
        self._readers: dict[tuple[TypeCounts, int], bulk.Reader | None] = {}

    def _add_hints(self, logical: connect.LogicalTypes | None, value: object = None) -> None:
        """Apply a record's Kafka Connect types to the fields that have no hint of their own."""
        if self._applies_connect and logical and self._connect_hints.add(logical, value):
            self._apply_hints()

    def _apply_hints(self) -> None:
        self.hint = types.hinted_type([*self._default_hints, *self._connect_hints, *self._hints])
        self._adopt(self._inferred)

    def add_label(self, name: str, *, is_nested: bool = False) -> bool:
        """Fill the field `TYPE` or `SCHEMA_ID` from now on, and return whether that is new.

        With `is_nested`, the records in all unions get their type as well.
        """
        is_new = name not in self._labels or (is_nested and not self._names_types)
        if not (is_new and self.record_types.seen):
            return False
        self._labels.add(name)
        self._names_types |= is_nested
        self._declare_labels()
        return True

    def _declare_labels(self) -> None:
        if self._labels and self.record_types.seen and isinstance(self._inferred, Struct):
            for name in filter(self._labels.__contains__, _LABELS):
                self._profile.field(name, is_declared=True).add(_LABELS[name])
            self._infer()

    def _infer(self) -> None:
        if (default_hints := [*envelopes.default_hints(self._profile)]) != self._default_hints:
            self._default_hints = default_hints
            self._apply_hints()
        current = self.hint if self._rules.fits_all else self._inferred
        fixed = types.pinned(self.hint, types.reopened(self._stored))
        inferred = infer(self._profile, current, self._rules, fixed)
        if inferred != self._inferred:
            self._adopt(inferred)

    @property
    def stored_type(self) -> Type:
        """The type to record in a table's schema."""
        if self.type in _PLAIN:
            return self.type
        return with_json(self.type, self._inferred, self._profile, self._stored)

    @property
    def rebuilt_type(self) -> Type:
        """The stored type, widened for the declared values of the records."""
        return BINARY if self._stored == BINARY else rebuilt(self._stored, self._profile)

    def narrow_fields(self) -> dict[str, Needs]:
        """Return the fields of a table that should widen for the values that did not fit them.

        A hint allows only its own type. A field with a schema widens for any number, but for
        another value only if a schema declares that value's type.
        """
        if not self._needs:
            return {}
        stored, narrow = self.stored_type, {}
        hinted = scalars_in(types.hinted_type(self._hints), self.name)
        logical = scalars_in(self.hint, self.name)
        declared = scalars_in(rebuilt(stored, self._profile), self.name)
        for steps, type_ in scalar_fields(stored):
            path = types.spelled(self.name, steps)
            needs = self._needs.get(path)
            if needs is None or envelopes.is_default(path):
                continue
            has_schema = not steps or path in logical.keys() - hinted or self._declares(steps)
            if has_schema and not (steps and declared.get(path) in STRINGS):
                needs = replace(needs, needs_string=False)
                if type_ == types.BOOLEAN or needs == Needs():
                    continue
            wide = wider(type_, needs)
            as_hint = TEXT if wide == types.MIXED else wide
            if wide is not None and hinted.get(path, as_hint) == as_hint:
                narrow[path] = needs
        return narrow

    def _declares(self, path: Path) -> bool:
        if self._profile.declared:
            return bool(self._profile.at(path).declared)
        # None of these records has a schema, but those of an earlier commit may have had one.
        return any(path[0] in record_type.fields for record_type in self.record_types.seen)

    def needs_of(self, record: Datum | None) -> dict[str, Needs]:
        """Return the requirements of a record's values that do not fit a table, by field."""
        earlier = self._needs.copy()
        self._needs.clear()
        self.fit([record])
        own = self._needs.copy()
        self._needs.clear()
        self._needs |= earlier
        return own

    @property
    def has_ids(self) -> bool:
        """Whether the column has no format, and a record was decoded by its schema id."""
        return self.origin.format is None and bool(self._profile.declared or self._profile.allowed)

    @property
    def is_complete(self) -> bool:
        """Whether every field has a type. A field that has only been null has no type yet."""
        return all(part not in (None, Struct({})) for _, part in types.walk(self._inferred))

    def assume_null(self) -> None:
        """Give untyped fields the null type, which any SQL expression accepts."""
        self._unknown = types.NULL
        self._adopt(self._inferred)

    # One record at a time ---------------------------------------------------------------------

    def decode(self, records: pa.BinaryArray, headers: pa.ListArray) -> list[Datum | None]:
        """Decode keys or values, using the corresponding record headers."""
        schema_ids = schema_headers(self.name, headers).to_pylist()
        return [
            None if record is None else self.decode_one(record, header)
            for record, header in zip(records.to_pylist(), schema_ids, strict=True)
        ]

    def layout_of(
        self, record: bytes, schema_header: bytes | None, origin: Origin | None = None
    ) -> tuple[Layout, bytes] | None:
        """Return the layout and payload of a key or value that has a registered schema."""
        if record[:1] != b"\0" and not schema_header and self.origin.format is None:
            return None
        found = self._schemas.find(
            origin or self.origin, record, schema_header, names_types=self._names_types
        )
        if found and self.record_types.add(found[0].record_type):
            self.add_label(TYPE)
        if found and found[0].assumption and len(self.assumptions) < FIELDS_REPORTED_MAX:
            self.assumptions[found[0].assumption] = None
        return found

    def _labels_of(self, layout: Layout) -> dict[str, Any]:
        return {name: label for name, label in layout.labels.items() if name in self._labels}

    def decode_one(
        self, record: bytes, schema_header: bytes | None = None, origin: Origin | None = None
    ) -> Datum:
        """Decode a key or value; errors from `Schemas.find` propagate.

        `origin` names another version of the schema in the column's format.
        """
        if registered := self.layout_of(record, schema_header, origin):
            layout, payload = registered
            losses: Losses = {}
            try:
                value = labelled(layout.decode(payload, losses), self._labels_of(layout))
            except Exception:  # noqa: BLE001 -- see `Layout.decode`
                value = _UNDECODABLE
            # A 64-bit integer key can look like the start of a schema id prefix.
            may_be_integer = self.name == "key" and len(record) == 8 and not self.origin.format
            is_integer = value is _UNDECODABLE and may_be_integer
            if is_integer or (self._inferred == BINARY and not isinstance(value, bytes)):
                return Datum(data=record)
            if layout.ambiguity and len(self.ambiguities) < FIELDS_REPORTED_MAX:
                self.ambiguities[layout.ambiguity] = None
            declared = None if value is _UNDECODABLE else layout.declared
            return Datum(value, declared, logical=layout.logical, is_exact=not losses)
        if self._inferred not in _PLAIN and record.lstrip()[:1] == b"{":
            try:
                return self.of_json(parse_json(record.decode()))
            except ValueError:
                pass
        return Datum(data=record)

    def of_json(self, value: object) -> Datum:
        """Wrap a value that has no registered schema."""
        return Datum(value, logical=connect.in_envelope(value) if self._needs_logical else None)

    def learn(self, records: Sequence[Datum | None]) -> None:
        """Update the inferred type with more decoded records."""
        for declared in dict.fromkeys(record.declared for record in records if record):
            if declared is not None:
                self._profile.merge(declared)
        for value, declared, data, logical, _ in filter(None, records):
            self._add_hints(logical, value)
            if not (declared or self._rules.has_votes or value is _UNDECODABLE):
                self._rules = self._rules._replace(has_votes=True)
            if data is None:
                self._profile.add(value)
            else:
                # Small binary integers are often valid UTF-8, but contain NUL bytes.
                is_integer = b"\0" in data and self._target is not ColumnPurpose.EXPORT
                self._profile.counts[BINARY if is_integer or text_in(data) is None else STRING] += 1
        self._infer()

    def fit(
        self, records: Sequence[Datum | None], conversions: list[list[Conversion]] | None = None
    ) -> Converted:
        """Convert decoded records to the current type. `conversions` gets those of each record."""
        fit, paths = self._fitter.fit, self._fitter.misfits
        values, misfits = [], []
        for record in records:
            misfit_count = len(paths)
            value = None if record is None else record.value
            if record is not None and self._needs_logical:
                self._fitter.logical = record.logical or {}
            if record is not None and record.data is not None:
                value = self._plain_value(record.data)
            if value is _UNDECODABLE or (record is not None and not record.is_exact):
                paths.append(self.name)
            values.append(None if value is None or value is _UNDECODABLE else fit(value))
            if len(paths) > misfit_count and self._default_hints:
                # A table may have stored another type for them. They do not belong to the row.
                new_paths = paths[misfit_count:]
                paths[misfit_count:] = [p for p in new_paths if not envelopes.is_default(p)]
            misfits.append(len(paths) > misfit_count)
            if conversions is not None:
                conversions.append([*self.conversions])
                self.conversions.clear()
        fields = list(dict.fromkeys(paths))[:FIELDS_REPORTED_MAX]
        paths.clear()
        return Converted(pa.array(values, self.arrow_type), pa.array(misfits, pa.bool_()), fields)

    def lost_in(
        self, records: pa.BinaryArray, headers: pa.ListArray, cells: pa.Array
    ) -> Iterator[tuple[int, UnfitValue]]:
        """Yield the values of some converted records that became null, each with its row."""
        decoded = self.decode(records, headers)
        for row, (record, cell) in enumerate(zip(decoded, cells.to_pylist(), strict=True)):
            if record is None:
                continue
            value = record.value
            if record.data is not None or value is _UNDECODABLE:
                data = records[row].as_py()
                value = data if b"\0" in data else text_in(data) or data
                if cell is not None:
                    continue
            yield from ((row, lost) for lost in lost_values(value, cell, self.type, (self.name,)))

    def _plain_value(self, data: bytes) -> object:
        if self.type == BINARY:
            return data
        text = text_in(data) if self.type in STRINGS else None
        return _UNDECODABLE if text is None else text

    # Many records at once ---------------------------------------------------------------------

    def sample(self, records: pa.BinaryArray, headers: pa.ListArray) -> None:
        """Update the inferred type with more records.

        A schema says what types its records have, so only its open fields are decoded. All values
        are counted if the schemas give a field several types, or if some records have no schema.
        """
        is_counted = records.is_null()
        groups = [*self._registered_groups(records, headers)]
        declared = TypeCounts()
        for group in groups:
            declared.merge(group.layout.declared if group.layout else TypeCounts())
        with_schema = sum(group.mask.true_count for group in groups if group.layout)
        needs_values = with_schema < is_counted.false_count or has_conflicts(declared)
        is_settled = self._inferred not in (BINARY, TEXT) and not needs_values
        if is_settled:
            for mask, layout, start in groups:
                if layout is None or layout.root is None:
                    continue
                own_type = types.filled(infer(layout.declared, None, Rules()), types.NULL)
                reader = _reader(layout, Fitter(own_type, self.name), {})
                read = reader(records.filter(mask), start) if reader else None
                if read is not None and len(read.rows):
                    self._add_hints(layout.logical)
                    self._profile.merge(layout.declared)
                    self._observe(layout, read)
                    rows = pc.indices_nonzero(mask).take(read.rows)
                    is_counted = pc.or_(is_counted, rows_in(rows, len(records)))
        rest = pc.invert(is_counted)
        self.learn(self.decode(records.filter(rest), headers.filter(rest)))
        self._declare_labels()

    def convert(self, records: pa.BinaryArray, headers: pa.ListArray) -> Converted | None:
        """Convert keys or values to a column; return None if they changed the column's type.

        Raises:
            InvalidRequest, Unavailable: See `Schemas.find`.
        """
        before = self.type, len(self._labels)
        rows: list[pa.Array] = []
        parts: list[Converted] = []
        for mask, convert in self._groups(records, headers):
            if not mask.true_count:
                continue
            is_all = mask.true_count == len(records)
            group = (records, headers) if is_all else (records.filter(mask), headers.filter(mask))
            rows.append(pc.indices_nonzero(mask))
            parts += convert(*group)
        has_changed = (self.type, len(self._labels)) != before
        if has_changed or any(part.array.type != self.arrow_type for part in parts):
            return None
        return _joined(parts, rows)

    def _groups(
        self, records: pa.BinaryArray, headers: pa.ListArray
    ) -> Iterator[tuple[pa.BooleanArray, _ConvertMany]]:
        """Group the records by the way in which they can be converted."""
        yield records.is_null(), partial(self._convert_group, read=self._read_nulls)
        rest = records.is_valid()
        is_text = self.origin.format == Format("string") and self._inferred in _PLAIN
        if not is_text:
            for mask, layout, start in self._registered_groups(records, headers):
                rest = pc.and_not(rest, mask)
                if layout is None or self._inferred in (BINARY, TEXT):
                    yield mask, self._convert_group
                else:
                    yield mask, partial(self._convert_registered, layout, start)
        if not rest.true_count:
            return
        if self._inferred in _PLAIN:
            yield rest, partial(self._convert_group, read=self._read_plain)
            return
        objects = pc.and_kleene(rest, are_objects(records))
        yield pc.and_not(rest, objects), self._convert_group
        for _ in range(ENVELOPES_MAX if envelopes.is_envelope(self.type) else 0):
            if (prefix := envelopes.first_prefix(records, objects)) is None:
                break
            mask = pc.and_kleene(objects, pc.starts_with(records, prefix))
            objects = pc.and_not(objects, mask)
            yield mask, partial(self._convert_envelopes, prefix=prefix)
        yield objects, partial(self._convert_group, read=self._read_json)

    def _registered_groups(self, records: pa.BinaryArray, headers: pa.ListArray) -> Iterator[Group]:
        schema_ids = schema_headers(self.name, headers)
        has_schema = records.is_valid()
        if self.origin.format is None:
            has_id = are_framed(records, partial(self._schemas.knows, self.origin))
            has_schema = pc.and_(has_schema, pc.or_(has_id, schema_ids.is_valid()))
        return groups_of(records, schema_ids, has_schema, self.layout_of)

    def _convert_registered(
        self, layout: Layout, start: int, records: pa.BinaryArray, headers: pa.ListArray
    ) -> Iterator[Converted]:
        """Convert records that have one layout. Their values begin after `start` bytes."""
        key = layout.declared, len(self._labels)
        if key not in self._readers:
            self._add_hints(layout.logical)
            self._profile.merge(layout.declared)
            self._infer()
        if layout.is_json and not self._labels_of(layout):
            yield from self._convert_group(records, headers, partial(self._read_framed_json, start))
            return
        self._fitter.logical = (self._needs_logical and layout.logical) or {}
        if key not in self._readers:
            if len(self._readers) >= GROUPS_MAX:
                self._readers.clear()
            self._readers[key] = _reader(layout, self._fitter, self._labels_of(layout))
        if (reader := self._readers[key]) is None:
            yield from self._convert_group(records, headers)
            return
        read = reader(records, start)
        if read.observed:
            self._observe(layout, read)
            self._infer()
        misfits = any_of([*read.misfits.values()], len(read.rows))
        parts = [Converted(read.array, misfits, [*read.misfits])]
        if len(read.rows) < len(records):
            rest = pc.invert(rows_in(read.rows, len(records)))
            parts += self._convert_group(records.filter(rest), headers.filter(rest))
            if all(part.array.type == self.arrow_type for part in parts):
                parts = [_joined(parts, [read.rows.cast(pa.uint64()), pc.indices_nonzero(rest)])]
        yield from parts

    def _observe(self, layout: Layout, read: bulk.Bulk) -> None:
        """Count the values of a bulk read for which the declared types do not stand."""
        for path, values, counts in read.observed:
            self._profile.at(path).add_all(values, counts, len(path))
            if self._applies_connect:
                for value in values:
                    self._add_hints(layout.logical, _nested(value, path))

    def _convert_envelopes(
        self, records: pa.BinaryArray, headers: pa.ListArray, prefix: bytes
    ) -> Iterator[Converted]:
        """Convert records that begin with the same embedded schema."""
        head = self.decode_one(prefix + b"null}")
        self.learn([head])
        schema, is_misfit, fields = self.fit([head])
        payloads = envelopes.without_schemas(records, prefix)
        for part in self._convert_group(payloads, headers, self._read_payloads, head.logical):
            if part.array.type != schema.type or not envelopes.is_envelope(self.type):
                yield part  # The type has changed, so the pass is repeated.
                continue
            has_two = pc.struct_field(part.array, envelopes.SCHEMA).is_valid()
            misfits = pc.or_(pc.or_(part.misfits, has_two), is_misfit[0])
            rows = envelopes.with_schema(part.array, schema)
            yield Converted(rows, misfits, [*fields, *part.fields])

    def _convert_group(
        self,
        records: pa.BinaryArray,
        headers: pa.ListArray,
        read: _ReadMany | None = None,
        logical: connect.LogicalTypes | None = None,
    ) -> Iterator[Converted]:
        """Read records in bulk, and isolate the records that must be converted one at a time.

        `logical` has the types of an embedded schema that was removed from the records.
        """
        start, window, singly = 0, len(records), SINGLY_MIN
        while start < len(records):
            rows = slice(start, start + window)
            try:
                if read is None:
                    raise Irregular  # noqa: TRY301 -- the same as if it had failed
                array, dropped = read(records[rows])
            except Irregular, pa.ArrowException, UnicodeDecodeError:
                if window > singly:
                    window = max(min(window, len(records) - start) // 4, singly)
                    continue
                decoded = self.decode(records[rows], headers[rows])
                if logical:
                    decoded = [datum and datum._replace(logical=logical) for datum in decoded]
                self.learn(decoded)
                yield self.fit(decoded)
                # Grow the window, in case most records are irregular.
                start, singly = start + window, min(2 * singly, SINGLY_MAX)
                window = singly
            else:
                yield Converted(array, any_of([*dropped.values()], len(array)), [*dropped])
                start, window, singly = start + window, 4 * window, SINGLY_MIN

    def _read_nulls(self, records: pa.BinaryArray) -> Conformed:
        return Conformed(pa.nulls(len(records), self.arrow_type), {})

    def _read_plain(self, records: pa.BinaryArray) -> Conformed:
        if self._has_json:
            raise Irregular
        return Conformed(records.cast(self.arrow_type), {})

    def _read_payloads(self, records: pa.BinaryArray) -> Conformed:
        return self._read_json(records, without=envelopes.SCHEMA)

    def _read_json(self, records: pa.BinaryArray, without: str | None = None) -> Conformed:
        if not isinstance(self._inferred, Struct) or self._has_decimal_text:
            raise Irregular
        fields = {name: field for name, field in self._inferred.fields.items() if name != without}
        objects = parse_objects(records, Struct(fields))
        self._profile.add_extremes(objects)
        return conform(objects, self.arrow_type, self.name)

    def _read_framed_json(self, start: int, records: pa.BinaryArray) -> Conformed:
        payloads = pc.binary_replace_slice(records, 0, start, b"")
        if not pc.all(are_objects(payloads)).as_py():
            raise Irregular
        return self._read_json(payloads)


def _reader(layout: Layout, fitter: Fitter, labels: Mapping[str, object]) -> bulk.Reader | None:
    if layout.root is None:
        return None
    return bulk.reader(layout.root.part, fitter, renames=layout.renames, labels=labels)


def _joined(parts: Sequence[Converted], rows: Sequence[pa.Array]) -> Converted:
    """Combine parts in the order of their rows. Each array in `rows` is ascending."""
    array = pa.concat_arrays([part.array for part in parts]) if len(parts) > 1 else parts[0].array
    misfits = pa.concat_arrays([part.misfits for part in parts])
    if len(rows) > 1:
        order = pc.sort_indices(pa.concat_arrays(rows))
        array, misfits = array.take(order), misfits.take(order)
    return Converted(array, misfits, [field for part in parts for field in part.fields])


def _nested(value: object, path: Path) -> object:
    """Return a key or value that has nothing but `value`, at a path."""
    for step in reversed(path):
        value = [value] if step is ItemStep.LIST else {step: value}
    return value

"""Selects records by key, search terms and conditions, for `tidings consume` and the console."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from operator import attrgetter

import msgspec

from tidings.client.consumer import ConsumedRecord
from tidings.client.filter_fields import FilterField, Unfit
from tidings.client.schemas import RegisteredSchemas
from tidings.client.search import (
    Search,
    fold,
    literal_parts,
    possible_matches,
    searchable_text,
    unescape,
)
from tidings.data.columns.lost_values import unknown_time
from tidings.data.columns.types import BINARY, TEXT, hinted_type, hints_for
from tidings.data.schemas.decoding import header_name, schema_header
from tidings.data.schemas.json_values import parse_json
from tidings.data.schemas.lookup import origins_of
from tidings.data.schemas.parsed_schema import JsonDialect
from tidings.data.schemas.record_types import SCHEMA_ID, TYPE
from tidings.data.schemas.serdes import header_text
from tidings.data.sql.source import ColumnConfigs
from tidings.errors import InvalidRequest
from tidings.inputs.conditions.tree import Condition, Incomparable
from tidings.inputs.float32 import encodable
from tidings.inputs.query_hints import QueryHints, UnfitValue
from tidings.inputs.record_formats import RecordFormats, parse_formats
from tidings.inputs.times import EPOCH, NO_TIME_MS, TimeRange
from tidings.protocol.batches.columns import Finder
from tidings.protocol.batches.headers import Headers
from tidings.system import extras

SCOPES = ("anywhere", "key", "value", "headers")
"""The parts of a record that a search can be limited to."""


class RecordFilter:
    """Matches the records that meet all criteria. Records with a known schema are decoded first."""

    def __init__(
        self,
        schemas: RegisteredSchemas,
        topic: str,
        *,
        keys: Sequence[str] = (),
        search: str = "",
        scope: str = "anywhere",
        conditions: Sequence[Condition] = (),
        only_committed: bool = False,
        report: Callable[[str], None] | None = None,
    ) -> None:
        """With `report`, a value that does not fit is reported there, and is no error.

        Raises:
            InvalidRequest: The search has too many terms.
        """
        self._schemas = schemas
        self._topic = topic
        self._report = report
        self._conditions = conditions
        self._hints = QueryHints([call for each in conditions for call in each.hints.calls])
        self.use_configs(ColumnConfigs())
        self.times: Mapping[int, TimeRange] = {}
        """The timestamps to select, in the partitions that have such a range."""
        self._failures: dict[str, str] = {}
        self._names_types = any(
            label in field.path
            for condition in conditions
            for field in condition.fields
            for label in (TYPE, SCHEMA_ID)
        )
        columns = dict.fromkeys(field.column for each in conditions for field in each.fields)
        self._columns = [(name, self._column_reader(name)) for name in columns]
        self._keys = keys
        self._search = Search(search)
        self._scope = scope
        self.only_committed = only_committed
        self._required_strings = [
            part
            for condition in conditions
            for text in condition.required_strings()
            for part in literal_parts(fold(text))
        ]

    def use_configs(self, configs: ColumnConfigs) -> None:
        """Decode keys, values and headers, and give fields their types, as the topic says."""
        self.formats = parse_formats(configs.formats)
        self.origins = origins_of(self._topic, self.formats)
        overrides = self._hints.types(self._topic)
        self._has_hints = bool(configs.hints or overrides)
        hints = {part: hints_for(part, configs.hints, overrides) for part in self.origins}
        self._whole_types = {part: hinted_type(hints[part]) for part in hints}
        references = {field.text: field for each in self._conditions for field in each.fields}
        self._fields = [
            FilterField(reference, hints[reference.column])
            for reference in references.values()
            if reference.path and reference.column in hints
        ]

    @property
    def reads_content(self) -> bool:
        """Whether the filter inspects keys, values or headers."""
        return bool(self._keys or self._search.terms or self._conditions)

    def finder(self, *, is_exact: bool, header_names: Sequence[str] = ()) -> Finder | None:
        """Return what finds the possible matches in a batch, which is much faster than `keep`.

        Unless it `is_exact`, it may skip records for which a condition would raise an error. It
        skips no record that has one of the `header_names`.
        """
        terms, strings = self._search.literal_parts, [] if is_exact else self._required_strings
        if any(self.formats) or not (terms or (strings and not self._has_hints)):
            return None
        marks = [name.encode() for name in (*map(header_name, self.origins), *header_names)]
        if terms:
            return partial(possible_matches, parts=terms, marks=marks)
        return lambda records: [] if possible_matches(records, strings, marks) == [] else None

    def keep(self, record: ConsumedRecord) -> ConsumedRecord | None:
        """Return the record if it matches.

        Raises:
            InvalidRequest: A condition uses a value that does not fit. Or the record has a schema,
                but the extra for decoding is not installed.
        """
        if self.only_committed and record.transaction:
            return None
        times = self.times.get(record.partition)
        if times is not None and not times.has(record.fields.timestamp_ms):
            return None
        try:
            is_match = (
                (not self._keys or self._has_key(record))
                and (not self._search.terms or self._has_terms(record))
                and (not self._conditions or self._holds(record))
            )
        except ImportError as error:
            feature = "Filtering records that have a schema"
            raise InvalidRequest(extras.REGISTRY.missing_message(feature)) from error
        return record if is_match else None

    def warnings(self) -> list[str]:
        """Describe likely mistakes in the conditions, and records that could not be decoded."""
        mistakes = [warning for condition in self._conditions for warning in condition.warnings()]
        return [*self._failures.values(), *mistakes]

    def _has_key(self, record: ConsumedRecord) -> bool:
        if record.fields.key is None:
            return False
        key = self._value(record, "key")
        spellings = (
            record.fields.key.decode(errors="surrogateescape"),
            key if isinstance(key, str) else msgspec.json.encode(key, enc_hook=encodable).decode(),
        )
        return any(spelling in self._keys for spelling in spellings)

    def _has_terms(self, record: ConsumedRecord) -> bool:
        scope = self._scope
        parts = [
            self._text(record, part) for part in ("key", "value") if scope in ("anywhere", part)
        ]
        if scope in ("anywhere", "headers"):
            parts += [f"{name}: {searchable_text(value)}" for name, value in self._headers(record)]
        # The line breaks keep a term from matching across two parts.
        return self._search.matches("\n".join(parts))

    def _holds(self, record: ConsumedRecord) -> bool:
        fields = {}
        for name, read in self._columns:
            fields[name] = read(record)
        for field in self._fields:
            try:
                fields[field.text] = field.read(fields[field.column])
            except Unfit as error:
                fields[field.text] = error.fallback
                self._refuse_value(record, error.found)
        try:
            for condition in self._conditions:
                if not condition.matches(fields):
                    return False
        except Incomparable as error:
            where = f"offset {record.offset} in partition {record.partition} of {self._topic}"
            self._refuse(f"{error} at {where}. Compare it with a value of its type.")
            return False
        return True

    def _refuse_value(self, record: ConsumedRecord, found: UnfitValue) -> None:
        if found.usual_type or not self._hints.allows_null(self._topic, found.path):
            position = record.partition, record.offset
            self._refuse(found.describe(self._topic, *position))

    def _refuse(self, message: str) -> None:
        if self._report is None:
            raise InvalidRequest(message)
        self._report(message)

    def _time(self, record: ConsumedRecord) -> datetime | None:
        time_ms = record.fields.timestamp_ms
        try:
            return None if time_ms == NO_TIME_MS else EPOCH + timedelta(milliseconds=time_ms)
        except OverflowError:
            self._refuse_value(record, unknown_time(time_ms))
            return None

    def _column(self, record: ConsumedRecord, part: str) -> object:
        """Return a key or value. A hint for the whole of it turns off parsing."""
        data = record.fields.key if part == "key" else record.fields.value
        whole_type = self._whole_types[part]
        if whole_type is not None and whole_type in (BINARY, TEXT):
            return data if whole_type == BINARY else _string(data)
        return self._value(record, part)

    def _column_reader(self, column: str) -> Callable[[ConsumedRecord], object]:
        match column:
            case "key" | "value":
                return lambda record: self._column(record, column)
            case "headers":
                # As in SQL, the first header with a name wins.
                return lambda record: {n: _string(v) for n, v in reversed(self._headers(record))}
            case "time":
                return self._time
            case _:
                return attrgetter(column)

    def _headers(self, record: ConsumedRecord) -> Headers:
        return with_text_headers(record, self.formats).fields.headers

    def _text(self, record: ConsumedRecord, part: str) -> str:
        data = record.fields.key if part == "key" else record.fields.value
        header = schema_header(record.fields.headers, part)
        decoder = self._schemas.decoder
        decoded = decoder.to_json(self.origins[part], data, header, JsonDialect.EDITABLE)
        return unescape(decoded.value) if decoded and decoded.value else searchable_text(data)

    def _value(self, record: ConsumedRecord, part: str) -> object:
        """Return the key or value to test conditions on: decoded, parsed as JSON, or a string."""
        data = record.fields.key if part == "key" else record.fields.value
        origin, header = self.origins[part], schema_header(record.fields.headers, part)
        decoded = self._schemas.decoder.to_value(
            origin, data, header, names_types=self._names_types
        )
        if decoded and decoded.assumption:
            self._failures.setdefault(f"{part} schema", decoded.assumption)
        # A 64-bit integer key can look like the start of a schema id prefix.
        if decoded and decoded.reason and (origin.format or (part, len(data or b"")) != ("key", 8)):
            failure = f"Some {part}s of {self._topic} were compared as bytes: {decoded.reason}."
            self._failures.setdefault(part, failure)
        return decoded.value if decoded and not decoded.reason else parse_value(data)


def with_text_headers(record: ConsumedRecord, formats: RecordFormats) -> ConsumedRecord:
    """Return a record in which the headers that have a format are text."""
    if not formats.headers:
        return record
    headers = text_headers(record.fields.headers, formats)
    return record._replace(fields=record.fields._replace(headers=headers))


def text_headers(headers: Headers, formats: RecordFormats) -> Headers:
    """Return headers in which those that have a format are text."""
    return [(name, header_text(formats.headers, name, data)) for name, data in headers]


def parse_value(data: bytes | None) -> object:
    """Parse a JSON object or array. Any other data is returned as a string."""
    if data is not None and data.lstrip()[:1] in (b"{", b"["):
        try:
            return msgspec.json.decode(data)
        except ValueError, RecursionError:
            pass
        # The slower parser of queries also accepts NaN, and numbers of any size.
        with suppress(ValueError):
            return parse_json(data.decode())
    return _string(data)


def _string(data: bytes | None) -> str | None:
    return None if data is None else data.decode(errors="backslashreplace")

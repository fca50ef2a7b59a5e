"""Turns records into the output of `tidings consume`."""

from collections import defaultdict
from dataclasses import dataclass, field
from functools import partial

import msgspec

from tidings.cli.output import say, warn
from tidings.cli.records.record_format import Formatter, Printable, read_format
from tidings.client.record_filter import RecordFilter, text_headers
from tidings.client.record_lines import printed_lines
from tidings.client.schemas import RegisteredSchemas
from tidings.data.schemas.decoding import Decoded, schema_header
from tidings.data.schemas.lookup import Origin
from tidings.data.schemas.parsed_schema import JsonDialect
from tidings.data.schemas.record_types import TYPE, TYPES_MAX, TopicTypes
from tidings.inputs.escaping import visible_json_lines
from tidings.protocol.batches.columns import RecordColumns
from tidings.protocol.batches.headers import Headers
from tidings.types import Json

_PRINTED = JsonDialect.PRINTED
_WITH_KEY = read_format(r"%k\t%s\n")

_encode_lines = msgspec.json.Encoder().encode_lines


@dataclass(frozen=True, slots=True)
class Printer:
    """Prints records in the selected output format."""

    schemas: RegisteredSchemas | None
    formatter: Formatter | None
    as_json: bool
    shows_keys: bool
    shows_topic: bool
    record_types: dict[Origin, TopicTypes] = field(default_factory=lambda: defaultdict(TopicTypes))
    schema_ids: dict[tuple[Origin, str], int] = field(default_factory=dict)
    warnings: set[str] = field(default_factory=set)

    def warn_once(self, warning: str) -> None:
        """Print a warning, unless it has been printed."""
        if warning not in self.warnings:
            self.warnings.add(warning)
            warn(warning)

    def lines(
        self,
        selection: RecordFilter,
        partitions: list[int],
        records: RecordColumns,
        partition_count: int,
    ) -> bytes:
        """Return the output for some records of the topic that `selection` filters."""
        key_origin, value_origin = selection.origins.values()
        formatter = _WITH_KEY if self.shows_keys else self.formatter
        keys: list[Json] = records.keys
        values: list[Json] = records.values
        if self.schemas is not None:
            if selection.formats.headers:
                records.headers = [
                    text_headers(each, selection.formats) for each in records.headers
                ]
            places = partitions, records.offsets, records.headers
            values = [*map(partial(self._decoded, value_origin), *places, values)]
            if self.as_json or formatter is not None:
                keys = [*map(partial(self._decoded, key_origin), *places, keys)]
        if self.as_json:
            topic = key_origin.topic if self.shows_topic else msgspec.UNSET
            lines = printed_lines(partitions, records, keys, values, partition_count, topic)
            return visible_json_lines(_encode_lines(lines))
        if formatter is None:
            return b"\n".join([*self._plain(values), b""])
        return formatter(
            Printable(key_origin.topic, partitions, records, self._plain(keys), self._plain(values))
        )

    def _plain(self, contents: list[Json]) -> list[bytes]:
        if self.schemas is None and all(contents):
            return contents
        return [b"" if content is None else bytes(content) for content in contents]

    def _decoded(
        self, origin: Origin, partition: int, offset: int, headers: Headers, data: bytes | None
    ) -> Json:
        """Return a key or value as JSON if it has a schema or a format, or else its bytes."""
        if self.schemas is None or data is None:
            return data
        header = schema_header(headers, origin.part)
        decoded = self.schemas.decoder.to_json(origin, data, header, _PRINTED)
        if decoded is None:
            return data
        if decoded.reason or decoded.loss or decoded.assumption:
            self._report(origin, f"partition {partition}, offset {offset}", decoded)
        if decoded.reason:
            return data
        if decoded.record_type not in self.record_types[origin].seen:
            self._check_type(origin, decoded)
        return msgspec.Raw(decoded.value)

    def _report(self, origin: Origin, where: str, decoded: Decoded) -> None:
        part = origin.part
        if decoded.assumption:
            self.warn_once(decoded.assumption)
        if decoded.is_ambiguous:
            self.warn_once(
                f"Some {part}s of {origin.topic} are not decoded, because {decoded.reason}."
            )
        elif decoded.reason:
            expected = "its schema" if origin.format is None else f"the format {origin.format}"
            say(f"{where}: the {part} does not fit {expected}: {decoded.reason}", err=True)
        elif decoded.loss:
            say(f"{where}: the JSON differs from the {part}: {decoded.loss}", err=True)

    def _check_type(self, origin: Origin, decoded: Decoded) -> None:
        """Warn once if two schemas' types print alike. JSON tells the types of one schema apart."""
        known = self.record_types[origin]
        record_type = decoded.record_type
        if not record_type.name or len(known.seen) >= TYPES_MAX:
            return
        self.schema_ids[origin, record_type.name] = decoded.schema.id
        other = known.add(record_type)
        if other is not None and self.schema_ids[origin, other.name] != decoded.schema.id:
            warn(
                f"The {origin.part}s of {origin.topic} have the types {other.name} and "
                f"{record_type.name}, which look alike in JSON. Select one with the condition "
                f"""{origin.part}."{TYPE}" = '{record_type.name}'."""
            )

"""Looks up a record's registered schema and the readers for that schema."""

from collections.abc import Callable, Iterable, Mapping
from functools import cached_property, partial
from importlib import import_module
from typing import Any, NamedTuple

import msgspec
import pyarrow as pa

from tidings.data.columns import connect
from tidings.data.columns.registered import serdes
from tidings.data.columns.registered.declared_types import declare, declare_json
from tidings.data.columns.registered.parts import Open, Root
from tidings.data.columns.registered.versions import (
    History,
    history_of_rows,
    history_of_version,
    renamed_profile,
)
from tidings.data.columns.type_counts import TypeCounts
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.decoding import VERSIONS_MAX, Decoder, labels_of
from tidings.data.schemas.lookup import Origin, WriterSchema, own_subject
from tidings.data.schemas.parsed_schema import Losses
from tidings.data.schemas.record_types import RecordType
from tidings.data.schemas.renames import Renames
from tidings.inputs.record_formats import SCHEMA, Format
from tidings.system import extras

PREFIX_BYTES = 5
"""The size of the wire format prefix: a zero byte and the schema id."""

LAYOUTS_MAX = 1000
"""The maximum number of cached layouts."""


class Layout(NamedTuple):
    """An Avro schema, a JSON Schema, or one message type of a Protobuf schema."""

    declared: TypeCounts
    decode: Callable[[bytes, Losses], Any]
    """Decodes one payload. An invalid payload may raise any exception, depending on the library."""
    root: Root | None = None
    """The mapping of an Avro or Protobuf schema. Its fields do not have the `renames` yet."""
    renames: Renames = Renames(keeps_former=False)
    is_json: bool = False
    logical: connect.LogicalTypes | None = None
    record_type: RecordType = RecordType("")
    labels: Mapping[str, object] = {}
    """See `labels_of`."""
    ambiguity: str = ""
    """Why the schema is unknown, if it cannot be determined."""
    assumption: str = ""
    """See `WriterSchema`."""


def apply_records(catalog: Catalog, batches: Iterable[pa.RecordBatch]) -> None:
    """Add records of the topic `_schemas` to a catalog."""
    for batch in batches:
        for key, value in zip(batch["key"].to_pylist(), batch["value"].to_pylist(), strict=True):
            catalog.apply(key, value)


def _undecodable(_payload: bytes, _losses: Losses) -> None:
    raise ValueError("the schema is invalid, or lacks this message")


_INVALID = Layout(TypeCounts(), _undecodable)


class Schemas:
    """The registered schemas, loaded lazily when a record first appears to have a schema id."""

    def __init__(self, load: Callable[[], Catalog], *, keeps_former_names: bool = True) -> None:
        """For `keeps_former_names`, see `Renames`."""
        self._load = load
        self._keeps_former_names = keeps_former_names
        self._layouts: dict[tuple[str, int, bool, str, bool], Layout] = {}
        self._serdes: dict[Origin, Layout] = {}

    @cached_property
    def decoder(self) -> Decoder:
        """The decoder for single records."""
        return Decoder(self._load())

    def history(self, origin: Origin) -> History:
        """See `history_of_rows`. Raises Unavailable if a schema cannot be parsed at the moment."""
        catalog = self.decoder.catalog
        versions = catalog.live(own_subject(catalog, origin))
        return history_of_rows(self.decoder, versions[-VERSIONS_MAX:])

    def knows(self, origin: Origin, prefix: bytes) -> bool:
        """Return whether a wire format prefix has the id of a schema."""
        return self.decoder.unframe(origin, prefix) is not None

    def find(
        self,
        origin: Origin,
        record: bytes,
        header: bytes | None = None,
        *,
        names_types: bool = False,
    ) -> tuple[Layout, bytes] | None:
        """Return the layout and payload of a key or value, or None if its schema is unknown.

        Raises:
            InvalidRequest: The packages needed for decoding are not installed.
            Unavailable: The schema cannot be parsed at the moment.
        """
        if origin.format is not None and origin.format.name != SCHEMA:
            return self._serde_layout(origin, origin.format), record
        if origin.format is not None and not self._layouts:
            extras.REGISTRY.require(f"The format {origin.format}")
        framed = self.decoder.unframe(origin, record, header)
        if framed is None:
            return None
        writer, payload = framed
        if writer.ambiguity:
            return _INVALID._replace(ambiguity=writer.ambiguity), payload
        if not self._layouts:
            extras.REGISTRY.require("Decoding records that have a registered schema")
        try:
            record_type = self.decoder.record_type(writer, payload)
        except ValueError:
            return _INVALID._replace(assumption=writer.assumption), payload
        schema = writer.schema
        key = schema.subject, schema.version, writer.follows_renames, record_type.name, names_types
        if key not in self._layouts:
            if len(self._layouts) >= LAYOUTS_MAX:
                self._layouts.clear()
            layout = self._layout(writer, record_type, payload, names_types=names_types)
            labels = labels_of(writer, record_type)
            self._layouts[key] = layout._replace(record_type=record_type, labels=labels)
        layout = self._layouts[key]
        return layout._replace(
            assumption=writer.assumption
        ) if writer.assumption else layout, payload

    def _serde_layout(self, origin: Origin, format_: Format) -> Layout:
        def decode(data: bytes, losses: Losses) -> object:
            decoded = self.decoder.to_value(origin, data)
            assert decoded is not None, "it has a format"
            if decoded.reason:
                raise ValueError(decoded.reason)
            if decoded.loss:
                losses[origin.part] = decoded.loss
            return decoded.value

        if origin not in self._serdes:
            declared, root = TypeCounts(), serdes.root_of(format_.name)
            if root is not None:
                declare(declared, root.part)
            elif format_.inner is not None:
                declare(declared, Open())
            assumption = ""
            if format_.inner is not None and format_.inner.name == SCHEMA:
                inner = origin._replace(format=format_.inner)
                assumption = self.decoder.named_writer(inner).assumption
            self._serdes[origin] = Layout(declared, decode, root, assumption=assumption)
        return self._serdes[origin]

    def _layout(
        self, writer: WriterSchema, record_type: RecordType, payload: bytes, *, names_types: bool
    ) -> Layout:
        schema = writer.schema
        parsed: Any = self.decoder.parsed(schema)
        decode = partial(parsed.decode, names_types=names_types)
        declared = TypeCounts()
        if schema.schema_type == "JSON":
            document = msgspec.json.decode(schema.schema)
            declare_json(declared, document)
            return Layout(declared, decode, is_json=True, logical=connect.in_json_schema(document))
        mapping = import_module(f"{__package__}.{schema.schema_type.lower()}")
        root: Root = mapping.root_of(parsed, payload, names_types=names_types)
        declare(declared, root.part)
        renames, logical = history_of_version(
            self.decoder, writer, record_type, keeps_former=self._keeps_former_names
        )
        if not renames:
            return Layout(declared, decode, root, logical=logical)
        return Layout(
            renamed_profile(renames, declared),
            lambda data, losses: renames.value(decode(data, losses)),
            root,
            renames,
            logical=logical,
        )

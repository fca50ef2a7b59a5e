"""Keys and values that registered schemas wrote, with the types of their schemas."""

import logging
from collections.abc import Mapping, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from typing import TYPE_CHECKING, Any, NamedTuple
from uuid import UUID

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from tidings import extras
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.decoding import Decoder, header_name, schema_header
from tidings.data.schemas.formats import Parser
from tidings.data.schemas.parsed import InvalidSchema
from tidings.protocol.batches.records import Headers
from tidings.services.iceberg.format import StoredBatch
from tidings.services.iceberg.worker.rows import rows_of
from tidings.services.iceberg.worker.schema_shapes import (
    Room,
    avro_shape,
    json_shape,
    protobuf_shape,
)
from tidings.services.iceberg.worker.shapes import (
    BINARY,
    DECIMAL,
    EXACT_MAX,
    LONG_MAX,
    STRING,
    List,
    Map,
    Misfit,
    Shape,
    Struct,
)

if TYPE_CHECKING:
    from tidings.data.schemas.topic_records import SchemaVersion

JSON, PROTOBUF = "JSON", "PROTOBUF"

logger = logging.getLogger(__name__)


class Written(NamedTuple):
    """A key or value that a schema wrote."""

    schema: tuple[str, int]
    """Its subject and version."""
    shape: Shape | None
    value: Any
    is_json: bool
    """Whether the schema may leave types to its values."""


class Schemas:
    """The schemas of the cluster's registry, as far as the child was told."""

    def __init__(self) -> None:
        self._catalog = Catalog()
        self._decoder = Decoder(self._catalog)
        self._parser = Parser(self._catalog)
        # None for those that no column can have.
        self._shapes: dict[tuple[str, int], tuple[Shape | None] | None] = {}
        self._is_installed = extras.REGISTRY.is_installed()

    def learn(self, batches: Sequence[StoredBatch]) -> None:
        """Take new records of the registry's topic."""
        for _, rows in rows_of(batches):
            pairs = zip(*(rows.column(name).to_pylist() for name in ("key", "value")), strict=True)
            for key, value in pairs:
                self._catalog.apply(key, value)
        self._shapes.clear()
        if self._catalog.subjects and not self._is_installed:
            logger.warning(
                "values with schemas go into the column raw: %s",
                extras.REGISTRY.missing_message("Decoding them"),
            )

    def may_have_written(self, part: str, values: pa.Array, headers: pa.Array) -> bool:
        """Whether any of the values may have a registered schema."""
        if not self._catalog.subjects or not self._is_installed:
            return False
        names = headers.flatten().field("key")
        return bool(
            pc.any(pc.starts_with(values, "\0")).as_py()
            or pc.any(pc.equal(names, header_name(part))).as_py()
        )

    def read(self, data: bytes, part: str, headers: Headers) -> Written | None:
        """Return a `key` or `value`; None if no known schema wrote it.

        Raises:
            Misfit: It does not fit its schema.
        """
        found = self._decoder.read(data, schema_header(headers, part) if headers else None)
        if found is None:
            return None
        if found.reason:
            raise Misfit
        place = found.schema.subject, found.schema.version
        if place not in self._shapes:
            self._shapes[place] = None
            self._shapes[place] = (self._shape_of(found.schema, data),)
        known = self._shapes[place]
        if known is None:
            raise Misfit
        return Written(place, known[0], found.value, found.schema.schema_type == JSON)

    def _shape_of(self, schema: "SchemaVersion", data: bytes) -> Shape | None:
        try:
            parsed: Any = self._parser.parse(schema)
        except InvalidSchema as error:
            raise Misfit from error
        if schema.schema_type == PROTOBUF:
            return protobuf_shape(parsed.message_type(data[_PREFIX_BYTES:]), Room())
        if schema.schema_type == JSON:
            return json_shape(msgspec.json.decode(schema.schema))
        return avro_shape(parsed.schema, Room())


_PREFIX_BYTES = 5


def fitted(shape: Shape | None, value: Any) -> Any:  # noqa: ANN401 -- any value of a schema
    """Return a value as Arrow takes it for a type.

    Raises:
        Misfit: It does not fit.
    """
    if value is None:
        return None
    match shape:
        case Struct(fields) if isinstance(value, dict):
            return _fitted_fields(fields, value)
        case List(item) if isinstance(value, list | tuple):
            return [fitted(item, each) for each in value]
        case Map(item) if isinstance(value, dict):
            return [(str(key), fitted(item, each)) for key, each in value.items()]
        case _ if shape == STRING:
            return _text_of(value)
        case _ if shape is not None and _is_leaf(shape, value):
            return value
        case _:
            raise Misfit


def _fitted_fields(fields: Mapping[str, Shape | None], value: dict[str, Any]) -> dict[str, Any]:
    if any(name not in fields for name, each in value.items() if each is not None):
        raise Misfit
    return {name: fitted(fields[name], each) for name, each in value.items() if name in fields}


def _is_leaf(shape: Shape, value: object) -> bool:
    name = getattr(shape, "name", "")
    match value:
        case bool():
            return name == "boolean"
        case int():
            is_long = name == "long" and -LONG_MAX <= value <= LONG_MAX
            return is_long or (name == "double" and -EXACT_MAX <= value <= EXACT_MAX)
        case float():
            return name == "double"
        case bytes():
            return shape == BINARY
        case datetime():
            return name == ("timestamp" if value.tzinfo is None else "timestamptz")
        case date():
            return name == "date"
        case Decimal():
            return name.startswith(DECIMAL)
        case _:
            return False


def _text_of(value: object) -> str:
    match value:
        case str():
            return value
        case UUID() | int():
            return str(value)
        case time():
            return value.isoformat()
        case _:
            return _json_text(value)


def _json_text(value: object) -> str:
    try:
        return msgspec.json.encode(value).decode()
    except (TypeError, ValueError, OverflowError, RecursionError) as error:
        raise Misfit from error

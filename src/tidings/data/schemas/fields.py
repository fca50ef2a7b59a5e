"""Lists the fields of Avro and Protobuf schemas with their paths."""

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import TYPE_CHECKING, Any, NamedTuple

from tidings.data.schemas.protobuf import scalars as proto_scalars
from tidings.inputs.type_hints import DEPTH_MAX, FIELDS_MAX, ItemStep, Path

if TYPE_CHECKING:
    from google.protobuf.descriptor import Descriptor, FieldDescriptor

    from tidings.data.schemas.avro.types import AvroType

CONNECT_DECIMAL = "org.apache.kafka.connect.data.Decimal"
VARIABLE_DECIMAL = "io.debezium.data.VariableScaleDecimal"

_CONNECT_NAMES = {
    proto_scalars.DATE: "org.apache.kafka.connect.data.Date",
    proto_scalars.TIME_OF_DAY: "org.apache.kafka.connect.data.Time",
}


class Field(NamedTuple):
    """A field, or the items of a list or map. It is listed before the fields inside it."""

    path: Path
    identity: object
    """Equal for the same field in two versions: the name in Avro, the number in Protobuf."""
    aliases: tuple[str, ...] = ()
    connect_name: object = None
    """The name of its logical type in Kafka Connect."""
    connect_parameters: Mapping[str, str] | None = None


def avro_fields(schema: AvroType) -> list[Field]:
    """Return the fields of an Avro schema. A recursive type is listed once."""
    return list(islice(_avro(schema, (), ()), FIELDS_MAX))


def _avro(schema: AvroType, path: Path, parents: tuple[int, ...]) -> Iterator[Field]:
    if id(schema) in parents or len(parents) >= DEPTH_MAX:
        return
    parents = (*parents, id(schema))
    for index, part in enumerate(schema.parts):
        if schema.kind == "union":
            yield from _avro(part, path, parents)
            continue
        field = schema.fields[index] if schema.kind == "record" else None
        step = field.name if field else ItemStep.LIST if schema.kind == "array" else ItemStep.MAP
        members = part.parts if part.kind == "union" else [part]
        names = [m.attributes.get("connect.name") for m in members if m.kind != "null"]
        aliases = tuple(field.aliases) if field else ()
        yield Field((*path, step), step, aliases, names[0] if len(names) == 1 else None)
        yield from _avro(part, (*path, step), parents)


def protobuf_fields(message: Descriptor) -> list[Field]:
    """Return the fields of a Protobuf message. A recursive type is listed once."""
    return list(islice(_protobuf(message, (), ()), FIELDS_MAX))


def _protobuf(message: Descriptor, path: Path, parents: tuple[str, ...]) -> Iterator[Field]:
    if message.full_name in parents or len(path) >= DEPTH_MAX:
        return
    for field in message.fields:
        inner_path, inner = (*path, field.name), field.message_type
        identity: object = field.number
        if inner is not None and field.is_repeated:
            yield Field(inner_path, identity)
            step = identity = ItemStep.MAP if inner.GetOptions().map_entry else ItemStep.LIST
            inner_path = (*inner_path, step)
            inner = inner.fields_by_name["value"].message_type if step is ItemStep.MAP else inner
        yield Field(inner_path, identity, (), *_connect_type(field, inner))
        if inner is not None:
            yield from _protobuf(inner, inner_path, (*parents, message.full_name))


def _connect_type(
    field: FieldDescriptor, kind: Descriptor | None
) -> tuple[str | None, Mapping[str, str] | None]:
    """Return the logical type that Connect's converter writes as a message, and its parameters."""
    if kind is None:
        return None, None
    if (kind.name, [*kind.fields_by_name]) == ("VariableScaleDecimal", ["scale", "value"]):
        return VARIABLE_DECIMAL, None
    name = proto_scalars.scalar_name(kind)
    if name != proto_scalars.DECIMAL:
        return _CONNECT_NAMES.get(name), None
    parameters = _parameters(field)
    return CONNECT_DECIMAL if "scale" in parameters else VARIABLE_DECIMAL, parameters


def _parameters(field: Any) -> dict[str, str]:  # noqa: ANN401 -- a descriptor
    """Return the `params` of a field's option `confluent.field_meta`."""
    from google.protobuf.message_factory import GetMessageClass  # noqa: PLC0415 -- optional

    try:
        option = field.containing_type.file.pool.FindExtensionByName("confluent.field_meta")
    except KeyError:
        return {}
    options = GetMessageClass(option.containing_type)()
    options.ParseFromString(field.GetOptions().SerializeToString())
    return dict(getattr(options.Extensions[option], "params", {}))

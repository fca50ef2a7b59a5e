"""Protobuf schemas, given as .proto text or as a descriptor (which some serializers register)."""

import base64
import binascii
import re
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from importlib import import_module

from google.protobuf.descriptor_pb2 import DESCRIPTOR as DESCRIPTOR_FILE
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto, FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass

from tidings.data.schemas.json_text import json_text
from tidings.data.schemas.literals import ValuePath, parse_value
from tidings.data.schemas.parsed_schema import (
    InvalidSchema,
    JsonDialect,
    Losses,
    ParsedSchema,
    SchemaSource,
    identity_of,
)
from tidings.data.schemas.protobuf.compatibility import incompatibilities
from tidings.data.schemas.protobuf.compiler import FILE_NAME, Job, compile_all
from tidings.data.schemas.protobuf.order import in_order
from tidings.data.schemas.protobuf.reader import Field, MessageReader, MessageType
from tidings.data.schemas.protobuf.text import json_name, proto_text
from tidings.data.schemas.protobuf.varints import read_indexes, write_indexes
from tidings.data.schemas.protobuf.writer import fill
from tidings.data.schemas.record_types import TYPE, TYPES_MAX, RecordType
from tidings.types import Json

_IMPORT = re.compile(r"""\bimport\s+(?:public\s+|weak\s+)?["']([^"']+)["']""")

_FIRST = b"\0"
"""The encoded message indexes that select the first message."""


_GOOGLE = re.compile(r"google/(protobuf|type)/(\w+)\.proto")

CONFLUENT = {
    "confluent/meta.proto": """
syntax = "proto3";
package confluent;
import "google/protobuf/descriptor.proto";
message Meta {
  string doc = 1;
  map<string, string> params = 2;
  repeated string tags = 3;
  repeated Rule rules = 4;
}
message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
extend google.protobuf.FileOptions { Meta file_meta = 1088; }
extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }
""",
    "confluent/type/decimal.proto": """
syntax = "proto3";
package confluent.type;
message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }
""",
    "confluent/types/decimal.proto": """
syntax = "proto3";
import public "confluent/type/decimal.proto";
""",
    "confluent/type/variant.proto": """
syntax = "proto3";
package confluent.type;
message Variant { bytes metadata = 1; bytes value = 2; }
""",
}
"""The .proto files that serializers import, other than Google's."""


def google_file(name: str) -> FileDescriptorProto | None:
    """Load a Google .proto file from the protobuf package, or return None if it does not exist."""
    match = _GOOGLE.fullmatch(name)
    if match is None:
        return None
    try:
        module = import_module(f"google.{match[1]}.{match[2]}_pb2")
    except ImportError:
        return None
    return FileDescriptorProto.FromString(module.DESCRIPTOR.serialized_pb)


class ProtobufSchema:
    """A .proto file and its imports."""

    def __init__(self, source: SchemaSource, text: str, file: FileDescriptorProto) -> None:
        """Wrap a compiled file descriptor. The file name is ignored."""
        self.text = text
        self.references = source.references
        self.file = _plain(file)
        # All direct and indirect imports, in dependency order.
        self.imports = _imports(source, file.dependency)
        ordered = in_order(self.file).SerializeToString(deterministic=True)
        self.identity = identity_of(ordered, source.references)
        # The classes of decoded messages, by their indexes.
        self._classes: dict[tuple[int, ...], type[Message]] = {}
        self._record_types: dict[str, RecordType] = {}
        self._by_indexes: dict[bytes, RecordType] = {}
        self._readers = {dialect: MessageReader(dialect) for dialect in (None, *JsonDialect)}
        self._lookalikes: dict[MessageType, list[RecordType]] = {}

    def faults(self) -> Sequence[str]:
        """See `ParsedSchema`. Always empty, since protoc has validated the schema."""
        return ()

    def misreads(self, writer: ParsedSchema, *, is_lenient: bool = False) -> list[str]:
        """See `ParsedSchema`. Fields match by number, not by name."""
        del is_lenient
        assert isinstance(writer, ProtobufSchema), "only schemas of the same format are compared"
        return incompatibilities(
            self.file, writer.file, [*self.imports.values()], [*writer.imports.values()]
        )

    def objections(self, writer: ParsedSchema, *, is_lenient: bool = False) -> Sequence[str]:
        """See `ParsedSchema`. Always empty."""
        del writer, is_lenient
        return ()

    def rendered(self, form: str) -> str:
        """See `ParsedSchema`. `serialized` is the descriptor, in base64."""
        match form:
            case "" | "default" | "ignore_extensions":
                return self.text
            case "normalized":
                return self._normalized()
            case "serialized":
                return base64.b64encode(self.file.SerializeToString()).decode()
            case _:
                raise InvalidSchema(
                    f"unsupported Protobuf schema format {form!r}: only 'serialized' is available"
                )

    def record_type(self, payload: bytes) -> RecordType:
        """See `ParsedSchema`."""
        indexes = payload[: read_indexes(payload)[1]]
        if indexes not in self._by_indexes:
            record_type = self._described(self.message_type(payload))
            if len(self._by_indexes) >= TYPES_MAX:
                return record_type
            self._by_indexes[indexes] = record_type
        return self._by_indexes[indexes]

    def decode(
        self, payload: bytes, losses: Losses | None = None, *, names_types: bool = False
    ) -> Json | object:
        """See `ParsedSchema`. The payload starts with the message indexes."""
        del names_types
        return self._readers[None].read(self._message(payload), {} if losses is None else losses)

    def read_field(self, field: Field, data: bytes, losses: Losses) -> object:
        """See `MessageReader.read_field`."""
        return self._readers[None].read_field(field, data, losses)

    def to_json(
        self,
        payload: bytes,
        dialect: JsonDialect = JsonDialect.EDITABLE,
        losses: Losses | None = None,
    ) -> str:
        """See `ParsedSchema`. The message is named in `TYPE` if another could have its fields."""
        message = self._message(payload)
        value = self._readers[dialect].read(message, {} if losses is None else losses)
        kind: MessageType = message.DESCRIPTOR
        others = self._lookalikes_of(kind)
        if others and isinstance(value, dict):
            names = value.keys() & self._described(kind).fields
            if any(other.allows(names) for other in others):
                value = {TYPE: kind.full_name, **value}
        return json_text(value, dialect)

    def encode(self, text: str, like: bytes | None = None, losses: Losses | None = None) -> bytes:
        """See `ParsedSchema`. A message name in `TYPE` takes precedence over `like`."""
        losses = {} if losses is None else losses
        value = parse_value(text, losses)
        if isinstance(value, dict) and TYPE in value and self.file.package != "google.protobuf":
            like = self.indexes_of(str(value.pop(TYPE)))
        indexes, start = ([0], 1) if like is None else read_indexes(like)
        message = self._class_of(indexes)()
        fill(message, value, ValuePath("the value", losses))
        return (like or _FIRST)[:start] + message.SerializeToString(deterministic=True)

    def indexes_of(self, name: str | None) -> bytes:
        """Return the encoded indexes of a message, for `encode` and `message_type`.

        `name` may omit the package and the outer messages if that is unambiguous. None selects the
        only top-level message.

        Raises:
            ValueError: The name matches no message, or several.
        """
        paths = {self._message_name(path): path for path in _message_paths(self.file.message_type)}
        if name is None:
            matches = [full for full, path in paths.items() if len(path) == 1]
        else:
            matches = [full for full in paths if f".{full}".endswith(f".{name.lstrip('.')}")]
        if name in paths:
            matches = [name]
        if len(matches) != 1:
            problem = "has several messages" if matches else f"has no message {name or ''}".strip()
            raise ValueError(f"the schema {problem}. Choose one of: {', '.join(matches or paths)}")
        return write_indexes(paths[matches[0]])

    def message_type(self, payload: bytes) -> MessageType:
        """Return the type of the message in a payload.

        Raises:
            ValueError: The schema has no such message.
        """
        return self._class_of(read_indexes(payload)[0]).DESCRIPTOR

    def _described(self, kind: MessageType) -> RecordType:
        if kind.full_name not in self._record_types:
            required = frozenset(field.name for field in kind.fields if not field.has_presence)
            fields = frozenset(kind.fields_by_name)
            self._record_types[kind.full_name] = RecordType(kind.full_name, fields, required)
        return self._record_types[kind.full_name]

    def _lookalikes_of(self, kind: MessageType) -> list[RecordType]:
        """Return the neighbors of a message type that can have the same fields."""
        if kind not in self._lookalikes:
            siblings = kind.containing_type.nested_types if kind.containing_type else ()
            others = map(self._described, [*kind.file.message_types_by_name.values(), *siblings])
            self._lookalikes[kind] = [*filter(self._described(kind).resembles, others)]
        return self._lookalikes[kind]

    def _message(self, payload: bytes) -> Message:
        indexes, start = read_indexes(payload)
        kind = self._class_of(indexes)
        try:
            return kind.FromString(payload[start:])
        except DecodeError as error:
            name = kind.DESCRIPTOR.full_name
            raise ValueError(f"invalid {name} message: {error}") from error

    def _class_of(self, indexes: Sequence[int]) -> type[Message]:
        kind = self._classes.get(tuple(indexes))
        if kind is None:
            pool = _pool_of([*self.imports.values(), self.file])
            kind = GetMessageClass(pool.FindMessageTypeByName(self._message_name(indexes)))
            self._classes[tuple(indexes)] = kind
        return kind

    def _normalized(self) -> str:
        text = proto_text(self.file, _pool_of([*self.imports.values(), self.file]))
        (again,) = parse_all([SchemaSource(text, self.references)])
        is_same = not isinstance(again, InvalidSchema) and again.identity == self.identity
        return text if is_same else self.text

    def _message_name(self, indexes: Sequence[int]) -> str:
        """Return the full name of the message at `indexes`; raise ValueError if it is missing."""
        names = [self.file.package] if self.file.package else []
        inner: Sequence[DescriptorProto] = self.file.message_type
        for index in indexes:
            if not 0 <= index < len(inner):
                raise ValueError(f"the schema has no message {list(indexes)}")
            names.append(inner[index].name)
            inner = inner[index].nested_type
        return ".".join(names)


def _message_paths(messages: Sequence[DescriptorProto]) -> Iterator[tuple[int, ...]]:
    """Yield the indexes of all messages, including nested ones."""
    for index, message in enumerate(messages):
        if not message.options.map_entry:
            yield (index,)
            yield from ((index, *inner) for inner in _message_paths(message.nested_type))


def parse_all(sources: Sequence[SchemaSource]) -> list[ParsedSchema | InvalidSchema]:
    """Compile schemas in one protoc run, and return the parsed schema or error for each source."""
    texts = [_readable(source) for source in sources]
    jobs = [
        Job(text, _set(_imports(source, _IMPORT.findall(text)).values()))
        for source, text in zip(sources, texts, strict=True)
        if isinstance(text, str)
    ]
    compiled = iter(compile_all(jobs))
    outcomes: list[ParsedSchema | InvalidSchema] = []
    for source, text in zip(sources, texts, strict=True):
        if isinstance(text, InvalidSchema):
            outcomes.append(text)
            continue
        result = next(compiled)
        descriptor = _descriptor(source.text)
        if isinstance(result, bytes):
            file = FileDescriptorSet.FromString(result).file[0]
            # The rendered text must not replace the descriptor if its meaning differs.
            stored_text = (
                text if descriptor is None or _plain(descriptor) == _plain(file) else source.text
            )
            outcomes.append(ProtobufSchema(source, stored_text, descriptor or file))
        elif descriptor is not None:
            outcomes.append(ProtobufSchema(source, source.text, descriptor))
        else:
            outcomes.append(InvalidSchema(f"invalid Protobuf schema: {_errors(result)}"))
    return outcomes


def _readable(source: SchemaSource) -> str | InvalidSchema:
    """Return a schema's .proto text, generating the text if the schema is a descriptor."""
    descriptor = _descriptor(source.text)
    if descriptor is None:
        return source.text
    try:
        imports = _imports(source, descriptor.dependency)
        descriptor.name = FILE_NAME
        return proto_text(descriptor, _pool_of([*imports.values(), descriptor]))
    except (TypeError, KeyError, ValueError) as error:
        return InvalidSchema(f"the descriptor cannot be used: {error}")


def _descriptor(text: str) -> FileDescriptorProto | None:
    """Decode a base64-encoded descriptor, or return None if the text is not a descriptor."""
    try:
        descriptor = FileDescriptorProto.FromString(base64.b64decode(text, validate=True))
    except binascii.Error, DecodeError, ValueError:
        return None
    return descriptor if descriptor.ByteSize() else None


def _plain(file: FileDescriptorProto) -> FileDescriptorProto:
    """Remove the parts of a descriptor that carry no meaning: the file name and derived names."""
    plain = FileDescriptorProto()
    plain.CopyFrom(file)
    plain.name = FILE_NAME
    plain.ClearField("source_code_info")
    if plain.syntax == "proto2":
        plain.ClearField("syntax")
    waiting = list(plain.message_type)
    fields = list(plain.extension)
    while waiting:
        message = waiting.pop()
        waiting += message.nested_type
        fields += [*message.field, *message.extension]
    for field in fields:
        if field.json_name == json_name(field.name):
            field.ClearField("json_name")
    return plain


def _imports(source: SchemaSource, names: Iterable[str]) -> dict[str, FileDescriptorProto]:
    """Return the imported files and their own imports, in dependency order."""
    files: dict[str, FileDescriptorProto] = {}
    by_name = {}
    for name, schema in source.references:
        assert isinstance(schema, ProtobufSchema), (
            "a schema only references schemas of the same format"
        )
        by_name[name] = schema
    for name in names:
        if name in by_name:
            files |= by_name[name].imports
            file = FileDescriptorProto()
            file.CopyFrom(by_name[name].file)
            file.name = name
            files[name] = file
        else:
            _add_built_in(name, files)
    return files


def _add_built_in(name: str, files: dict[str, FileDescriptorProto]) -> None:
    """Add a built-in file to `files`. Unknown names are skipped, so that protoc reports them."""
    file = None if name in files else google_file(name) or _confluent_file(name)
    if file is not None:
        for dependency in file.dependency:
            _add_built_in(dependency, files)
        files[name] = file


@cache
def _confluent_file(name: str) -> FileDescriptorProto | None:
    if name not in CONFLUENT:
        return None
    (parsed,) = parse_all([SchemaSource(CONFLUENT[name])])
    assert isinstance(parsed, ProtobufSchema), f"the built-in {name} must be valid: {parsed}"
    file = FileDescriptorProto()
    file.CopyFrom(parsed.file)
    file.name = name
    return file


def _set(files: Iterable[FileDescriptorProto]) -> bytes:
    return FileDescriptorSet(file=files).SerializeToString()


def _pool_of(files: Iterable[FileDescriptorProto]) -> DescriptorPool:
    pool = DescriptorPool()
    pool.AddSerializedFile(DESCRIPTOR_FILE.serialized_pb)
    for file in files:
        if file.name != DESCRIPTOR_FILE.name:
            pool.AddSerializedFile(file.SerializeToString())
    return pool


def _errors(output: str) -> str:
    """Return protoc's errors without the temporary folder's path."""
    return re.sub(rf"\S*{re.escape(FILE_NAME)}:", "line ", output).replace("\n", "; ")

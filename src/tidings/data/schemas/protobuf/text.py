"""Renders a descriptor as .proto text, the form that people read and other registries store.

Python's serializers register descriptors instead of text. The caller compiles the rendered text and
compares the result with the descriptor, to ensure that the meaning is unchanged.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain

from google.protobuf import text_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    Edition,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
    ServiceDescriptorProto,
)
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from tidings.types import Json

_INDENT = "  "
_KINDS = {
    value: name.removeprefix("TYPE_").lower() for name, value in FieldDescriptorProto.Type.items()
}
_GROUP = FieldDescriptorProto.TYPE_GROUP
_LABELS = {
    FieldDescriptorProto.LABEL_OPTIONAL: "optional ",
    FieldDescriptorProto.LABEL_REQUIRED: "required ",
    FieldDescriptorProto.LABEL_REPEATED: "repeated ",
}
_END = 2**29
"""One past the highest field number."""

_ENUM_END = 2**31 - 1


def proto_text(file: FileDescriptorProto, pool: DescriptorPool) -> str:
    """Render a file descriptor as .proto text.

    `pool` must contain the file's imports and descriptor.proto.
    """
    return "\n".join(_Writer(file, pool).lines()) + "\n"


class _Writer:
    def __init__(self, file: FileDescriptorProto, pool: DescriptorPool) -> None:
        self._file = file
        self._pool = pool
        self._syntax = file.syntax or "proto2"

    def lines(self) -> Iterator[str]:
        file = self._file
        if self._syntax == "editions":
            name = Edition.Name(file.edition).removeprefix("EDITION_")
            yield f"edition = {_quoted(name)};"
        else:
            yield f"syntax = {_quoted(self._syntax)};"
        if file.package:
            yield f"package {file.package};"
        if file.dependency:
            yield ""
        for index, name in enumerate(file.dependency):
            kind = "public " if index in file.public_dependency else ""
            kind = "weak " if index in file.weak_dependency else kind
            yield f"import {kind}{_quoted(name)};"
        options = list(self._options(file))
        yield from ["", *(f"option {option};" for option in options)] if options else []
        for message in file.message_type:
            yield from ["", *self._message(message)]
        for enum in file.enum_type:
            yield from ["", *self._enum(enum)]
        yield from self._extensions(file.extension, [])
        for service in file.service:
            yield from ["", *self._service(service)]

    # Messages -----------------------------------------------------------------------------------

    def _message(self, message: DescriptorProto, head: str = "") -> Iterator[str]:
        yield f"{head or 'message ' + message.name} {{"
        yield from _indented(self._body(message))
        yield "}"

    def _body(self, message: DescriptorProto) -> Iterator[str]:
        for option in self._options(message, without=("map_entry",)):
            yield f"option {option};"
        yield from _reserved(
            [(span.start, span.end - 1) for span in message.reserved_range],
            message.reserved_name,
            _END - 1,
            self._syntax,
        )
        for extensible in message.extension_range:
            limits = _range(extensible.start, extensible.end - 1, _END - 1)
            yield f"extensions {limits}{_bracketed(self._options(extensible))};"
        # The fields of a oneof must be adjacent. The others keep their order.
        groups = {_last_name(field) for field in message.field if field.type == _GROUP}
        inner = {nested.name: nested for nested in message.nested_type}
        for choice, fields in self._by_choice(message):
            lines = list(chain.from_iterable(self._field(field, inner) for field in fields))
            if choice is None:
                yield from lines
            else:
                options = (
                    f"option {option};" for option in self._options(message.oneof_decl[choice])
                )
                yield f"oneof {message.oneof_decl[choice].name} {{"
                yield from _indented(chain(options, lines))
                yield "}"
        for nested in message.nested_type:
            if not nested.options.map_entry and nested.name not in groups:
                yield from self._message(nested)
        for enum in message.enum_type:
            yield from self._enum(enum)
        yield from self._extensions(message.extension, message.nested_type)

    @staticmethod
    def _by_choice(
        message: DescriptorProto,
    ) -> Iterator[tuple[int | None, list[FieldDescriptorProto]]]:
        """Yield the fields, with each oneof's fields grouped at the position of its first field."""
        runs: dict[tuple[int | None, int], list[FieldDescriptorProto]] = {}
        for index, field in enumerate(message.field):
            is_alone = not field.HasField("oneof_index") or field.proto3_optional
            runs.setdefault((None, index) if is_alone else (field.oneof_index, 0), []).append(field)
        return ((choice, fields) for (choice, _), fields in runs.items())

    def _field(
        self, field: FieldDescriptorProto, nested: Mapping[str, DescriptorProto]
    ) -> Iterator[str]:
        inner = nested.get(_last_name(field))
        label = self._label(field)
        options = list(self._options(field))
        if field.HasField("default_value"):
            options.insert(0, f"default = {_default(field)}")
        if field.HasField("json_name") and field.json_name != json_name(field.name):
            options.append(f"json_name = {_quoted(field.json_name)}")
        end = f" = {field.number}{_bracketed(options)}"
        if field.type == _GROUP and inner is not None:
            yield from self._message(inner, f"{label}group {inner.name}{end}")
        elif inner is not None and inner.options.map_entry:
            key, value = (_kind(entry_field) for entry_field in inner.field)
            yield f"map<{key}, {value}> {field.name}{end};"
        else:
            yield f"{label}{_kind(field)} {field.name}{end};"

    def _label(self, field: FieldDescriptorProto) -> str:
        if field.HasField("oneof_index") and not field.proto3_optional:
            return ""
        is_plain = field.label == FieldDescriptorProto.LABEL_OPTIONAL and not field.proto3_optional
        return "" if is_plain and self._syntax != "proto2" else _LABELS[field.label]

    def _extensions(
        self, extensions: Sequence[FieldDescriptorProto], nested: Sequence[DescriptorProto]
    ) -> Iterator[str]:
        inner = {message.name: message for message in nested}
        for extended in dict.fromkeys(extension.extendee for extension in extensions):
            yield f"extend {extended} {{"
            for field in extensions:
                if field.extendee == extended:
                    yield from _indented(self._field(field, inner))
            yield "}"

    # Enums and services -------------------------------------------------------------------------

    def _enum(self, enum: EnumDescriptorProto) -> Iterator[str]:
        yield f"enum {enum.name} {{"
        body = [f"option {option};" for option in self._options(enum)]
        body += _reserved(
            [(span.start, span.end) for span in enum.reserved_range],
            enum.reserved_name,
            _ENUM_END,
            self._syntax,
        )
        body += [
            f"{constant.name} = {constant.number}{_bracketed(self._options(constant))};"
            for constant in enum.value
        ]
        yield from _indented(body)
        yield "}"

    def _service(self, service: ServiceDescriptorProto) -> Iterator[str]:
        yield f"service {service.name} {{"
        yield from _indented(f"option {option};" for option in self._options(service))
        for method in service.method:
            request = "stream " * method.client_streaming + method.input_type
            response = "stream " * method.server_streaming + method.output_type
            yield f"{_INDENT}rpc {method.name} ({request}) returns ({response}) {{"
            for option in self._options(method):
                yield f"{_INDENT * 2}option {option};"
            yield f"{_INDENT}}}"
        yield "}"

    # Options ------------------------------------------------------------------------------------

    def _options(self, holder: Message, *, without: Sequence[str] = ()) -> Iterator[str]:
        """Yield an element's options as `name = value`, including custom options from imports."""
        options: Message = getattr(holder, "options")  # noqa: B009 -- every holder has them
        if not options.ByteSize():
            return
        kind = GetMessageClass(self._pool.FindMessageTypeByName(options.DESCRIPTOR.full_name))
        for field, value in kind.FromString(options.SerializeToString()).ListFields():
            if field.name in without:
                continue
            name = f"({field.full_name})" if field.is_extension else field.name
            several = isinstance(value, Sequence) and not isinstance(value, str | bytes)
            for item in value if several else [value]:
                yield f"{name} = {_constant(field, item)}"


def _indented(lines: Iterator[str] | Sequence[str]) -> Iterator[str]:
    return (_INDENT + line for line in lines)


def _bracketed(options: Iterator[str] | Sequence[str]) -> str:
    text = ", ".join(options)
    return f" [{text}]" if text else ""


def _last_name(field: FieldDescriptorProto) -> str:
    return field.type_name.rpartition(".")[2]


def _kind(field: FieldDescriptorProto) -> str:
    return field.type_name or _KINDS[field.type]


def _range(first: int, last: int, end: int) -> str:
    if first == last:
        return str(first)
    return f"{first} to {'max' if last == end else last}"


def _reserved(
    ranges: Sequence[tuple[int, int]], names: Sequence[str], end: int, syntax: str
) -> Iterator[str]:
    if ranges:
        yield f"reserved {', '.join(_range(*item, end) for item in ranges)};"
    if names:
        literals = names if syntax == "editions" else [_quoted(item) for item in names]
        yield f"reserved {', '.join(literals)};"


def _default(field: FieldDescriptorProto) -> str:
    if field.type == FieldDescriptorProto.TYPE_STRING:
        return _quoted(field.default_value)
    # The descriptor stores bytes in escaped form.
    is_bytes = field.type == FieldDescriptorProto.TYPE_BYTES
    return f'"{field.default_value}"' if is_bytes else field.default_value


def _constant(field: FieldDescriptor, value: Json) -> str:
    match value:
        case Message():
            return f"{{ {text_format.MessageToString(value, as_one_line=True)} }}"
        case bool():
            return str(value).lower()
        case str():
            return _quoted(value)
        case bytes():
            return '"' + "".join(f"\\x{byte:02x}" for byte in value) + '"'
        case int() if field.enum_type is not None:
            return str(field.enum_type.values_by_number[value].name)
        case _:
            return str(value)


def _quoted(text: str) -> str:
    """Return a string literal. JSON's escapes are valid in .proto files."""
    return json.dumps(text, ensure_ascii=False)


def json_name(name: str) -> str:
    """Return a field's default JSON name."""
    first, *rest = name.split("_")
    return first + "".join(word[:1].upper() + word[1:] for word in rest)

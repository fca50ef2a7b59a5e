"""Protobuf compatibility: whether a reader schema can read a writer schema's messages.

Fields match by number. The rules are those of other registries. They are slightly stricter than the
wire format, because messages must keep their names, and slightly more lenient when a field changes
together with its oneof.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain
from typing import Final, NamedTuple

from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
)

_TYPES: Final = FieldDescriptorProto.Type
_OPTIONAL: Final = FieldDescriptorProto.LABEL_OPTIONAL
_REPEATED: Final = FieldDescriptorProto.LABEL_REPEATED
_REQUIRED: Final = FieldDescriptorProto.LABEL_REQUIRED
_MESSAGES: Final = (FieldDescriptorProto.TYPE_MESSAGE, FieldDescriptorProto.TYPE_GROUP)

_INTERCHANGEABLE: Final[Mapping[int, str]] = {
    _TYPES.Value(f"TYPE_{kind.upper()}"): family
    for family, kinds in {
        "plain integers": ("int32", "int64", "uint32", "uint64", "bool", "enum"),
        "signed integers": ("sint32", "sint64"),
        "strings": ("string", "bytes"),
        "four bytes": ("fixed32", "sfixed32"),
        "eight bytes": ("fixed64", "sfixed64"),
        "float": ("float",),
        "double": ("double",),
    }.items()
    for kind in kinds
}
"""Groups of wire-compatible field types."""


type _Fields = dict[int, FieldDescriptorProto]
"""Fields keyed by field number."""


class _Type(NamedTuple):
    """A message or an enum, and where it is defined."""

    package: str
    file: int
    """The index of the defining file among the imports, or -1 for the schema itself."""
    message: DescriptorProto | None


class _Types:
    """All types defined in a file and its imports, keyed by full name."""

    def __init__(self, file: FileDescriptorProto, imports: Sequence[FileDescriptorProto]) -> None:
        self.syntax = file.syntax or "proto2"
        self._found: dict[str, _Type] = {}
        for index, source in [*enumerate(imports), (-1, file)]:
            start = f".{source.package}" if source.package else ""
            self._add(start, source.message_type, source.enum_type, source.package, index)
        self.syntaxes = [source.syntax or "proto2" for source in imports]

    def _add(
        self,
        prefix: str,
        messages: Sequence[DescriptorProto],
        enums: Sequence[EnumDescriptorProto],
        package: str,
        file_index: int,
    ) -> None:
        for enum in enums:
            self._found[f"{prefix}.{enum.name}"] = _Type(package, file_index, None)
        for message in messages:
            name = f"{prefix}.{message.name}"
            self._found[name] = _Type(package, file_index, message)
            self._add(name, message.nested_type, message.enum_type, package, file_index)

    def find(self, name: str) -> _Type | None:
        return self._found.get(name)

    def label(self, field: FieldDescriptorProto, file: int) -> int | None:
        """Return the label that a field has in the source text, or None."""
        syntax = self.syntax if file < 0 else self.syntaxes[file]
        is_plain = field.label == _OPTIONAL and not field.proto3_optional
        return None if is_plain and syntax != "proto2" else field.label


def incompatibilities(
    reader: FileDescriptorProto,
    writer: FileDescriptorProto,
    reader_imports: Sequence[FileDescriptorProto],
    writer_imports: Sequence[FileDescriptorProto],
) -> list[str]:
    """Return the reasons why the reader may misread the writer's messages."""
    problems = []
    if reader.package != writer.package:
        problems.append(
            f"the writer's package is {writer.package!r}, the reader's {reader.package!r}"
        )
    comparison = _Comparison(_Types(reader, reader_imports), _Types(writer, writer_imports))
    problems += comparison.types(reader.message_type, writer.message_type, "")
    return list(dict.fromkeys(problems))


class _Comparison:
    def __init__(self, read: _Types, written: _Types) -> None:
        self._read = read
        self._written = written
        # Results by pair of messages, including pairs that are being compared.
        self._known: dict[tuple[int, int], list[str]] = {}

    def types(
        self,
        ours: Sequence[DescriptorProto],
        theirs: Sequence[DescriptorProto],
        outside: str,
        files: tuple[int, int] = (-1, -1),
    ) -> Iterator[str]:
        """Yield the incompatibilities between the message types at one nesting level."""
        by_name = {message.name: message for message in ours}
        for message in theirs:
            name = f"{outside}.{message.name}"
            if message.options.map_entry:
                continue  # Map entries are compared through their map field.
            if message.name in by_name:
                yield from self._message(by_name[message.name], message, name, files)
            else:
                yield f"the message {name} is missing from the reader schema"

    def _message(
        self, reader: DescriptorProto, writer: DescriptorProto, name: str, files: tuple[int, int]
    ) -> list[str]:
        pair = id(reader), id(writer)
        if pair not in self._known:
            self._known[pair] = []
            problems = chain(
                self._fields(reader, writer, name, files),
                self.types(reader.nested_type, writer.nested_type, name, files),
            )
            # Deduplicate: a message, and so its problems, may occur in many places.
            self._known[pair] = list(dict.fromkeys(problems))
        return self._known[pair]

    def _fields(
        self, reader: DescriptorProto, writer: DescriptorProto, name: str, files: tuple[int, int]
    ) -> Iterator[str]:
        reader_fields, reader_oneofs = _split(reader)
        writer_fields, writer_oneofs = _split(writer)
        yield from _moved(reader, writer, name)
        in_oneofs = {number for fields in writer_oneofs.values() for number in fields}
        for oneof, fields in reader_oneofs.items():
            moved = [number for number in fields if writer_fields.pop(number, None) is not None]
            if len(moved) > 1 or (moved and in_oneofs.intersection(fields)):
                listed = ", ".join(map(str, sorted(fields)))
                yield (
                    f"{name}: the fields {listed} were moved into the oneof {oneof}, but old "
                    "messages may set several of them"
                )
        for oneof, fields in writer_oneofs.items():
            if oneof not in reader_oneofs:
                continue
            for number, field in fields.items():
                where = f"{name}, field {number}"
                if number in reader_oneofs[oneof]:
                    yield from self._field(reader_oneofs[oneof][number], field, where, files)
                else:
                    yield f"{where}: it was removed from the oneof {oneof}"
        for number in sorted(reader_fields.keys() | writer_fields.keys()):
            where = f"{name}, field {number}"
            now, before = reader_fields.get(number), writer_fields.get(number)
            if now is not None and before is not None:
                yield from self._field(now, before, where, files)
            elif (now or before).label == _REQUIRED:  # type: ignore[union-attr] # one of them has it
                yield f"{where}: a required field is only in one of the schemas"

    def _field(
        self,
        now: FieldDescriptorProto,
        before: FieldDescriptorProto,
        where: str,
        files: tuple[int, int],
        *,
        is_in_map: bool = False,
    ) -> Iterator[str]:
        reader_type, writer_type = (
            self._read.find(now.type_name),
            self._written.find(before.type_name),
        )
        entries = _entry(reader_type), _entry(writer_type)
        mismatch = f"{where}: {_type_name(before)} cannot be read as {_type_name(now)}"
        if entries[0] is not None and entries[1] is not None:
            for field, other in zip(entries[0].field, entries[1].field, strict=True):
                yield from self._field(
                    field, other, f"{where}, {field.name}", files, is_in_map=True
                )
        elif entries != (None, None) or (now.type in _MESSAGES) != (before.type in _MESSAGES):
            yield mismatch
        elif now.type in _MESSAGES:
            if (
                reader_type is None
                or writer_type is None
                or _local(now, reader_type) != _local(before, writer_type)
            ):
                yield mismatch
            elif (reader_type.file, writer_type.file) != (-1, -1):
                assert reader_type.message is not None, "the field has a message"
                assert writer_type.message is not None, "the field has a message"
                file_indexes = reader_type.file, writer_type.file
                name = now.type_name
                yield from self._message(
                    reader_type.message, writer_type.message, name, file_indexes
                )
        elif _INTERCHANGEABLE[now.type] != _INTERCHANGEABLE[before.type]:
            yield mismatch
        elif _INTERCHANGEABLE[now.type] != "strings" and not is_in_map:
            labels = self._read.label(now, files[0]), self._written.label(before, files[1])
            if None not in labels and labels[0] != labels[1]:
                yield f"{where}: its label (optional, required or repeated) changed"
            elif before.label == _REPEATED != now.label:
                yield f"{where}: a singular field cannot read packed repeated values"


def _moved(reader: DescriptorProto, writer: DescriptorProto, name: str) -> Iterator[str]:
    """Yield the incompatibilities of fields whose oneof and type both changed.

    Other registries ignore these fields, but their values would be lost.
    """
    before = {field.number: field for field in writer.field}
    for field in reader.field:
        written = before.get(field.number)
        if written is None or _choice(reader, field) == _choice(writer, written):
            continue
        is_packed = _INTERCHANGEABLE.get(written.type) not in (None, "strings")
        if _INTERCHANGEABLE.get(field.type) != _INTERCHANGEABLE.get(written.type) or (
            is_packed and written.label == _REPEATED != field.label
        ):
            mismatch = f"{_type_name(written)} cannot be read as {_type_name(field)}"
            yield f"{name}, field {field.number}: {mismatch}"


def _choice(message: DescriptorProto, field: FieldDescriptorProto) -> str:
    """Return the name of a field's oneof, or "". Proto3's synthetic oneofs do not count."""
    if not field.HasField("oneof_index") or field.proto3_optional:
        return ""
    return message.oneof_decl[field.oneof_index].name


def _split(
    message: DescriptorProto,
) -> tuple[_Fields, dict[str, _Fields]]:
    """Return the fields outside any oneof and the fields of each oneof, keyed by field number."""
    plain: _Fields = {}
    oneofs: dict[str, _Fields] = {}
    for field in message.field:
        oneof = _choice(message, field)
        (oneofs.setdefault(oneof, {}) if oneof else plain)[field.number] = field
    return plain, oneofs


def _entry(kind: _Type | None) -> DescriptorProto | None:
    """Return a map's entry message, or None for other types."""
    if kind is None or kind.message is None or not kind.message.options.map_entry:
        return None
    return kind.message


def _local(field: FieldDescriptorProto, kind: _Type) -> str:
    """Return a field's type name without its package, since messages may change packages."""
    return field.type_name.removeprefix(f".{kind.package}" if kind.package else "")


def _type_name(field: FieldDescriptorProto) -> str:
    return field.type_name.removeprefix(".") or _TYPES.Name(field.type)[5:].lower()

"""Checks whether one .proto file reads messages of another; fields match by number.

The rules are those of other registries. They are a little stricter than the wire format, as
messages must keep their names, and a little laxer where a field changes together with its oneof.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain
from typing import Final, NamedTuple, TypeAlias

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

_ALIKE: Final[Mapping[int, str]] = {
    _TYPES.Value(f"TYPE_{kind.upper()}"): family
    for family, kinds in {
        "plain integers": ("int32", "int64", "uint32", "uint64", "bool", "enum"),
        "signed integers": ("sint32", "sint64"),
        "texts": ("string", "bytes"),
        "four bytes": ("fixed32", "sfixed32"),
        "eight bytes": ("fixed64", "sfixed64"),
        "float": ("float",),
        "double": ("double",),
    }.items()
    for kind in kinds
}
"""Kinds of fields that read each other."""


_Fields: TypeAlias = dict[int, FieldDescriptorProto]
"""Fields by their numbers."""


class _Type(NamedTuple):
    """A message or an enum, and where it is defined."""

    package: str
    file: int
    """The place of its file among the imports; -1 for the schema itself."""
    message: DescriptorProto | None


class _Types:
    """All types of a file and its imports, by their full names."""

    def __init__(self, file: FileDescriptorProto, imports: Sequence[FileDescriptorProto]) -> None:
        self.syntax = file.syntax or "proto2"
        self._found: dict[str, _Type] = {}
        for place, each in [*enumerate(imports), (-1, file)]:
            start = f".{each.package}" if each.package else ""
            self._add(start, each.message_type, each.enum_type, each.package, place)
        self.syntaxes = [each.syntax or "proto2" for each in imports]

    def _add(
        self,
        outside: str,
        messages: Sequence[DescriptorProto],
        enums: Sequence[EnumDescriptorProto],
        package: str,
        place: int,
    ) -> None:
        for enum in enums:
            self._found[f"{outside}.{enum.name}"] = _Type(package, place, None)
        for message in messages:
            name = f"{outside}.{message.name}"
            self._found[name] = _Type(package, place, message)
            self._add(name, message.nested_type, message.enum_type, package, place)

    def find(self, name: str) -> _Type | None:
        return self._found.get(name)

    def label(self, field: FieldDescriptorProto, file: int) -> int | None:
        """Return the label that the text of a field has; None if it has none."""
        syntax = self.syntax if file < 0 else self.syntaxes[file]
        is_plain = field.label == _OPTIONAL and not field.proto3_optional
        return None if is_plain and syntax != "proto2" else field.label


def incompatibilities(
    reader: FileDescriptorProto,
    writer: FileDescriptorProto,
    reader_imports: Sequence[FileDescriptorProto],
    writer_imports: Sequence[FileDescriptorProto],
) -> list[str]:
    """Return why another file may misread messages of one; empty if it does not."""
    found = []
    if reader.package != writer.package:
        found.append(
            f"the package {writer.package!r} is {reader.package!r} in the schema that reads"
        )
    comparison = _Comparison(_Types(reader, reader_imports), _Types(writer, writer_imports))
    found += comparison.types(reader.message_type, writer.message_type, "")
    return list(dict.fromkeys(found))


class _Comparison:
    def __init__(self, read: _Types, written: _Types) -> None:
        self._read = read
        self._written = written
        # Pairs of messages that are or were compared.
        self._known: dict[tuple[int, int], list[str]] = {}

    def types(
        self,
        ours: Sequence[DescriptorProto],
        theirs: Sequence[DescriptorProto],
        outside: str,
        files: tuple[int, int] = (-1, -1),
    ) -> Iterator[str]:
        """Yield the problems of the messages at one level."""
        by_name = {each.name: each for each in ours}
        for message in theirs:
            name = f"{outside}.{message.name}"
            if message.options.map_entry:
                continue  # Its field is compared.
            if message.name in by_name:
                yield from self._message(by_name[message.name], message, name, files)
            else:
                yield f"the message {name} is missing in the schema that reads"

    def _message(
        self, reader: DescriptorProto, writer: DescriptorProto, name: str, files: tuple[int, int]
    ) -> list[str]:
        pair = id(reader), id(writer)
        if pair not in self._known:
            self._known[pair] = []
            found = chain(
                self._fields(reader, writer, name, files),
                self.types(reader.nested_type, writer.nested_type, name, files),
            )
            # Each once: a message may be in many places, and its problems with it.
            self._known[pair] = list(dict.fromkeys(found))
        return self._known[pair]

    def _fields(
        self, reader: DescriptorProto, writer: DescriptorProto, name: str, files: tuple[int, int]
    ) -> Iterator[str]:
        ours, our_choices = _split(reader)
        theirs, their_choices = _split(writer)
        yield from _moved(reader, writer, name)
        in_choices = {number for fields in their_choices.values() for number in fields}
        for choice, fields in our_choices.items():
            moved = [number for number in fields if theirs.pop(number, None) is not None]
            if len(moved) > 1 or (moved and in_choices.intersection(fields)):
                listed = ", ".join(map(str, sorted(fields)))
                yield f"{name}: the fields {listed} could be set together before the oneof {choice}"
        for choice, fields in their_choices.items():
            for number, field in fields.items() if choice in our_choices else ():
                where = f"{name}, field {number}"
                if number in our_choices[choice]:
                    yield from self._field(our_choices[choice][number], field, where, files)
                else:
                    yield f"{where}: it was removed from the oneof {choice}"
        for number in sorted(ours.keys() | theirs.keys()):
            where = f"{name}, field {number}"
            now, before = ours.get(number), theirs.get(number)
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
        ours, theirs = self._read.find(now.type_name), self._written.find(before.type_name)
        entries = _entry(ours), _entry(theirs)
        told = f"{where}: it was written as {_told(before)}, and is read as {_told(now)}"
        if entries[0] is not None and entries[1] is not None:
            for one, other in zip(entries[0].field, entries[1].field, strict=True):
                yield from self._field(one, other, f"{where}, {one.name}", files, is_in_map=True)
        elif entries != (None, None) or (now.type in _MESSAGES) != (before.type in _MESSAGES):
            yield told
        elif now.type in _MESSAGES:
            if ours is None or theirs is None or _local(now, ours) != _local(before, theirs):
                yield told
            elif (ours.file, theirs.file) != (-1, -1):
                assert ours.message is not None, "the field has a message"
                assert theirs.message is not None, "the field has a message"
                places = ours.file, theirs.file
                name = now.type_name
                yield from self._message(ours.message, theirs.message, name, places)
        elif _ALIKE[now.type] != _ALIKE[before.type]:
            yield told
        elif _ALIKE[now.type] != "texts" and not is_in_map:
            labels = self._read.label(now, files[0]), self._written.label(before, files[1])
            if None not in labels and labels[0] != labels[1]:
                yield f"{where}: it is not optional, required or repeated in both schemas alike"
            elif before.label == _REPEATED != now.label:
                yield f"{where}: its numbers were written together, which a single field skips"


def _moved(reader: DescriptorProto, writer: DescriptorProto, name: str) -> Iterator[str]:
    """Yield fields that changed their oneof together with their type.

    Other registries do not look at these, but their values would be lost.
    """
    before = {field.number: field for field in writer.field}
    for field in reader.field:
        written = before.get(field.number)
        if written is None or _choice(reader, field) == _choice(writer, written):
            continue
        is_packed = _ALIKE.get(written.type) not in (None, "texts")
        if _ALIKE.get(field.type) != _ALIKE.get(written.type) or (
            is_packed and written.label == _REPEATED != field.label
        ):
            told = f"it was written as {_told(written)}, and is read as {_told(field)}"
            yield f"{name}, field {field.number}: {told}"


def _choice(message: DescriptorProto, field: FieldDescriptorProto) -> str:
    """Return the oneof that a field is in; that of `optional` in proto3 is none."""
    if not field.HasField("oneof_index") or field.proto3_optional:
        return ""
    return message.oneof_decl[field.oneof_index].name


def _split(
    message: DescriptorProto,
) -> tuple[_Fields, dict[str, _Fields]]:
    """Return the fields outside of each oneof, and those of the oneofs, by their numbers."""
    plain: _Fields = {}
    choices: dict[str, _Fields] = {}
    for field in message.field:
        choice = _choice(message, field)
        (choices.setdefault(choice, {}) if choice else plain)[field.number] = field
    return plain, choices


def _entry(kind: _Type | None) -> DescriptorProto | None:
    """Return the message that stands for an entry of a map; None for other types."""
    if kind is None or kind.message is None or not kind.message.options.map_entry:
        return None
    return kind.message


def _local(field: FieldDescriptorProto, kind: _Type) -> str:
    """Return the name of a field's type without its package: a message may come from another."""
    return field.type_name.removeprefix(f".{kind.package}" if kind.package else "")


def _told(field: FieldDescriptorProto) -> str:
    return field.type_name.removeprefix(".") or _TYPES.Name(field.type)[5:].lower()

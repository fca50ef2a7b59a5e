"""Orders a .proto file, so that files that differ only in their order are the same.

Messages and enums keep theirs: records name their message by its place.
"""

from collections.abc import Callable
from operator import attrgetter
from typing import Any

from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto


def in_order(file: FileDescriptorProto) -> FileDescriptorProto:
    """Return a file with its imports, fields and constants in order."""
    found = FileDescriptorProto()
    found.CopyFrom(file)
    public = sorted({file.dependency[place] for place in file.public_dependency})
    plain = sorted(set(file.dependency) - set(public))
    del found.dependency[:], found.public_dependency[:], found.weak_dependency[:]
    found.dependency.extend([*plain, *public])
    found.public_dependency.extend(range(len(plain), len(plain) + len(public)))
    for enum in found.enum_type:
        _sort(enum.value, attrgetter("number", "name"))
    waiting = list(found.message_type)
    while waiting:
        message = waiting.pop()
        _order(message)
        waiting += message.nested_type
    return found


def _order(message: DescriptorProto) -> None:
    for enum in message.enum_type:
        _sort(enum.value, attrgetter("number", "name"))
        _sort(enum.reserved_range, attrgetter("start"))
        enum.reserved_name.sort()
    _sort(message.field, attrgetter("number"))
    _sort(message.reserved_range, attrgetter("start"))
    _sort(message.extension_range, attrgetter("start"))
    message.reserved_name.sort()
    # The entries of maps follow from the fields, and are no messages that a record names.
    _sort(message.nested_type, lambda each: (each.options.map_entry, _map_name(each)))
    used = dict.fromkeys(each.oneof_index for each in message.field if each.HasField("oneof_index"))
    choices = [message.oneof_decl[place] for place in used]
    places = {old: new for new, old in enumerate(used)}
    for field in message.field:
        if field.HasField("oneof_index"):
            field.oneof_index = places[field.oneof_index]
    copied = [type(each).FromString(each.SerializeToString()) for each in choices]
    del message.oneof_decl[:]
    message.oneof_decl.extend(copied)


def _map_name(message: DescriptorProto) -> str:
    return message.name if message.options.map_entry else ""


def _sort(items: Any, key: Callable[[Any], Any]) -> None:  # noqa: ANN401 -- a repeated field
    items.sort(key=key)

"""Normalizes a .proto file, so that declaration order does not affect equality.

Messages and enums keep their order, because records identify their message by index.
"""

from collections.abc import Callable
from operator import attrgetter
from typing import Any

from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto


def in_order(file: FileDescriptorProto) -> FileDescriptorProto:
    """Return a copy with sorted imports, fields and enum values."""
    ordered = FileDescriptorProto()
    ordered.CopyFrom(file)
    public = sorted({file.dependency[index] for index in file.public_dependency})
    plain = sorted(set(file.dependency) - set(public))
    del ordered.dependency[:], ordered.public_dependency[:], ordered.weak_dependency[:]
    ordered.dependency.extend([*plain, *public])
    ordered.public_dependency.extend(range(len(plain), len(plain) + len(public)))
    for enum in ordered.enum_type:
        _sort(enum.value, attrgetter("number", "name"))
    waiting = list(ordered.message_type)
    while waiting:
        message = waiting.pop()
        _order(message)
        waiting += message.nested_type
    return ordered


def _order(message: DescriptorProto) -> None:
    for enum in message.enum_type:
        _sort(enum.value, attrgetter("number", "name"))
        _sort(enum.reserved_range, attrgetter("start"))
        enum.reserved_name.sort()
    _sort(message.field, attrgetter("number"))
    _sort(message.reserved_range, attrgetter("start"))
    _sort(message.extension_range, attrgetter("start"))
    message.reserved_name.sort()
    # Map entries are derived from fields, and records never refer to them.
    _sort(
        message.nested_type,
        lambda nested_type: (nested_type.options.map_entry, _map_name(nested_type)),
    )
    used = dict.fromkeys(
        field.oneof_index for field in message.field if field.HasField("oneof_index")
    )
    oneofs = [message.oneof_decl[index] for index in used]
    new_index = {old: new for new, old in enumerate(used)}
    for field in message.field:
        if field.HasField("oneof_index"):
            field.oneof_index = new_index[field.oneof_index]
    copied = [type(oneof).FromString(oneof.SerializeToString()) for oneof in oneofs]
    del message.oneof_decl[:]
    message.oneof_decl.extend(copied)


def _map_name(message: DescriptorProto) -> str:
    return message.name if message.options.map_entry else ""


def _sort(items: Any, key: Callable[[Any], Any]) -> None:  # noqa: ANN401 -- a repeated field
    items.sort(key=key)

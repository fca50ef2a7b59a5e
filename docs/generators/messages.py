"""Generates the types of Kafka's messages from kio's classes. Run by `make generated`.

Each side of a connection gets one stub file, which only the type checker reads. A side receives
messages as objects and sends them as dictionaries. Each type covers all the versions that the side
uses.
"""

import re
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

from tidings.client.connection import VERSIONS
from tidings.kafka.apis import APIS
from tidings.protocol.wire.schema import Field, fields_of, request_class, response_class

_BROKER_HEAD = '''\
"""The messages of the broker, in all the versions of `tidings.kafka.apis.APIS`.

A request is an object, and a response is a dictionary. `make generated` writes this file. It does
not exist at run time, so import it under `TYPE_CHECKING`.
"""

from collections.abc import AsyncIterable, Iterable, Sequence
from datetime import datetime, timedelta
from typing import ReadOnly
from uuid import UUID

from kio.schema.errors import ErrorCode
from msgspec import Struct
from typing_extensions import TypedDict

from tidings.protocol.wire.paced_encoding import EncodedItems

type Items[T] = Iterable[T] | AsyncIterable[T] | EncodedItems
"""An array of structures, in any form that `tidings.protocol.wire.paced_encoding` accepts."""

class ErrorFields(TypedDict, closed=True):
    """The fields in which many responses and their items report an error."""

    error_code: ErrorCode
    error_message: str | None
'''

_CLIENT_HEAD = '''\
"""The messages of the client, in all the versions of `tidings.client.connection.VERSIONS`.

A request is a dictionary, and a response is an object. `make generated` writes this file. It does
not exist at run time, so import it under `TYPE_CHECKING`.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import ReadOnly
from uuid import UUID

from msgspec import Struct
from typing_extensions import TypedDict
'''

_IN_SOME_VERSIONS = '''
class InSomeVersions[T]:
    """Marks an attribute that some versions lack. Read it with `getattr` and a default."""
'''

_PLAIN_TYPES = {
    "bool": "bool",
    "bytes": "bytes",
    "float64": "float",
    "records": "bytes",
    "string": "str",
    **dict.fromkeys(["int8", "int16", "int32", "int64", "uint16"], "int"),
}

_DECODED_TYPES = _PLAIN_TYPES | {
    "datetime_i64": "datetime | None",
    "error_code": "int",
    "timedelta_i32": "timedelta",
    "timedelta_i64": "timedelta",
    "uuid": "UUID | None",
}
"""The type that `tidings.protocol.wire.decoding` returns for each kind of field."""

_ENCODED_TYPES = _PLAIN_TYPES | {
    "datetime_i64": "int | None",
    "error_code": "ErrorCode",
    "timedelta_i32": "int",
    "timedelta_i64": "int",
    "uuid": "UUID | bytes | None",
}
"""The type that `tidings.protocol.wire.encoding` accepts for each kind of field."""

_CACHED_AS_BYTES = ("MetadataResponseTopic",)
"""The structures that a handler passes already encoded.

The encoder accepts bytes for any item, but for a union mypy does not name a misspelled key.
"""


class _Structure(NamedTuple):
    """A message, or a structure inside a message, over all the versions that have it."""

    name: str
    versions: list[int]
    fields: dict[str, dict[int, Field]]
    """Each field's layout, by the field's name and the version."""
    inner_names: dict[str, str]
    """The type name of each field that holds a structure."""
    is_in_tagged_field: bool


def broker_stub() -> str:
    """Return the content of `tidings/kafka/messages.pyi`."""
    parts = [_BROKER_HEAD + _IN_SOME_VERSIONS]
    for api in APIS:
        versions = range(api.lowest, api.highest + 1)
        parts += map(_object_type, _structures(request_class, api.module, versions))
        responses = _structures(response_class, api.module, versions)
        parts += (_dictionary_type(response, is_paced=True) for response in responses)
    return "\n".join(parts)


def client_stub() -> str:
    """Return the content of `tidings/client/messages.pyi`."""
    parts = [_CLIENT_HEAD + _IN_SOME_VERSIONS]
    for module, (lowest, highest) in sorted(VERSIONS.items()):
        versions = range(lowest, highest + 1)
        requests = _structures(request_class, module, versions)
        parts += (_dictionary_type(request, is_paced=False) for request in requests)
        parts += map(_object_type, _structures(response_class, module, versions))
    return "\n".join(parts)


def _structures(
    class_of: Callable[[str, int], type], module: str, versions: range
) -> Iterator[_Structure]:
    """Yield a message and then its structures, the outer ones first.

    A structure is named after the message and its field, such as `OffsetCommitRequestPartition`.
    If that name is taken, the names of the enclosing fields are added.
    """
    classes = {version: class_of(module, version) for version in versions}
    message = classes[versions[0]].__name__
    # Several fields may hold the same class of kio, and then they share one type.
    names: dict[str, str] = {}
    queue = deque([(message, (), classes, False)])
    while queue:
        name, path, classes, is_in_tagged_field = queue.popleft()
        structure = _Structure(name, list(classes), {}, {}, is_in_tagged_field)
        for version, entity in classes.items():
            for field in fields_of(entity):
                structure.fields.setdefault(field.name, {})[version] = field
        for layouts in structure.fields.values():
            field = layouts[max(layouts)]
            if field.entity is None:
                continue
            if field.entity.__name__ not in names:
                inner_path = (*path, _type_word(field))
                candidates = (
                    message + "".join(inner_path[start:]) for start in range(len(path), -1, -1)
                )
                inner = next(word for word in candidates if word not in names.values())
                names[field.entity.__name__] = inner
                entities = {version: layout.entity for version, layout in layouts.items()}
                is_tagged = is_in_tagged_field or field.tag is not None
                queue.append((inner, inner_path, entities, is_tagged))
            structure.inner_names[field.name] = names[field.entity.__name__]
        yield structure


def _type_word(field: Field) -> str:
    """Return a field's name in CamelCase, and in the singular for an array."""
    word = field.name.title().replace("_", "")
    if not field.is_array:
        return word
    return re.sub(r"(?<=ch)es$|(?<!u)s$", "", re.sub(r"ies$", "y", word))


def _object_type(structure: _Structure) -> str:
    lines = []
    for name, layouts in structure.fields.items():
        annotation = _annotation(structure, name, _DECODED_TYPES, "tuple[{}, ...]")
        if list(layouts) != structure.versions:
            annotation = f"InSomeVersions[{annotation}]"
        lines.append(f"{name}: {annotation}{_remark(structure, layouts)}")
    return _class(f"{structure.name}(Struct, frozen=True)", lines)


def _dictionary_type(structure: _Structure, *, is_paced: bool) -> str:
    """Return a TypedDict. It is closed, so a dictionary with any other key does not fit it."""
    lines = []
    for name, layouts in structure.fields.items():
        # Tagged fields are always encoded in one step, which needs the length of each array.
        is_tagged = structure.is_in_tagged_field or layouts[max(layouts)].tag is not None
        takes_items = is_paced and name in structure.inner_names and not is_tagged
        array = "Items[{}]" if takes_items else "Sequence[{}]"
        if takes_items and structure.inner_names[name] in _CACHED_AS_BYTES:
            array = "Items[{} | bytes]"
        annotation = _annotation(structure, name, _ENCODED_TYPES, array)
        lines.append(f"{name}: ReadOnly[{annotation}]{_remark(structure, layouts)}")
    return _class(f"{structure.name}(TypedDict, total=False, closed=True)", lines)


def _annotation(structure: _Structure, name: str, types: Mapping[str, str], array: str) -> str:
    """Return the union of a field's types in all versions. `array` is the format for an array."""
    members: list[str] = []
    for field in structure.fields[name].values():
        item = structure.inner_names.get(name) or types[field.kind]
        members += [array.format(item)] if field.is_array else item.split(" | ")
        members += ["None"] if field.is_nullable else []
    return " | ".join(sorted(dict.fromkeys(members), key="None".__eq__))


def _remark(structure: _Structure, layouts: Mapping[int, Field]) -> str:
    """Return a comment with the versions that have a field or allow null, unless all of them do."""
    remarks = [_span(list(layouts))] if list(layouts) != structure.versions else []
    nullable = [version for version, field in layouts.items() if field.is_nullable]
    if nullable and nullable != list(layouts):
        remarks.append(f"None only in {_span(nullable)}")
    return f"  # {'; '.join(remarks)}" if remarks else ""


def _span(versions: list[int]) -> str:
    return f"v{versions[0]}" if len(versions) == 1 else f"v{versions[0]} to v{versions[-1]}"


def _class(head: str, lines: list[str]) -> str:
    return f"class {head}:\n" + "".join(f"    {line}\n" for line in lines or ["..."])

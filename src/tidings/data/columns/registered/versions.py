"""Compares the versions of a subject, for renamed fields and logical types."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import msgspec

from tidings.data.columns import connect
from tidings.data.columns.type_counts import TypeCounts
from tidings.data.schemas.decoding import Decoder
from tidings.data.schemas.lookup import WriterSchema
from tidings.data.schemas.record_types import RecordType
from tidings.data.schemas.renames import Renames, latest_names
from tidings.data.schemas.topic_records import SchemaVersion
from tidings.inputs.type_hints import Hint, ItemStep, Path


def renamed_profile(renames: Renames, profile: TypeCounts) -> TypeCounts:
    """Return a schema's declared types with the fields renamed."""
    renamed = TypeCounts()
    renamed.merge(profile)
    renamed.fields = renames.fields(renamed.fields, renamed_profile)
    if renamed.items and ItemStep.LIST in renames.inner:
        renamed.items = renamed_profile(renames.inner[ItemStep.LIST], renamed.items)
    if renamed.entries and ItemStep.MAP in renames.inner:
        renamed.entries = renamed_profile(renames.inner[ItemStep.MAP], renamed.entries)
    return renamed


class History(NamedTuple):
    """How to read values in terms of a subject's latest version."""

    renames: Renames
    logical: connect.LogicalTypes


def history_of_version(
    decoder: Decoder, writer: WriterSchema, record_type: RecordType, *, keeps_former: bool
) -> History:
    """Return the history of a valid Avro or Protobuf version."""
    names = decoder.latest_names(writer, record_type)
    (fields,) = decoder.fields_of([writer.schema], record_type.name)
    logical = connect.in_fields(fields)
    moved = {hint.path: hint for hint in _moved(logical, names)}
    renames = Renames.of(names, keeps_former=keeps_former)
    return History(renames, {**logical, **moved} if keeps_former else moved)


def history_of_rows(decoder: Decoder, versions: Sequence[SchemaVersion]) -> History:
    """Return what holds for every version, and so for stored rows, whose version is unknown."""
    fields = list(decoder.fields_of(versions))
    names: dict[Path, str] = {}
    for index in range(len(fields)):
        names |= latest_names(fields[index:])
    # If another field has taken a former name, the name does not say which of the two a row has.
    taken = {field.path for latest in fields[-1:] for field in latest}
    names = {
        path: name
        for path, name in names.items()
        if (*_renamed(path[:-1], names), path[-1]) not in taken
    }
    logical = [*map(connect.in_fields, fields)] + [
        connect.in_json_schema(msgspec.json.decode(version.schema))
        for version in versions
        if version.schema_type == "JSON" and decoder.parsed(version)
    ]
    hints = dict.fromkeys(hint for types in logical for hint in _moved(types, names))
    uses = Counter(hint.path for hint in hints)
    agreed = {hint.path: hint for hint in hints if uses[hint.path] == 1}
    return History(Renames.of(names, keeps_former=False), agreed)


def _moved(logical: connect.LogicalTypes, names: Mapping[Path, str]) -> Iterator[Hint]:
    return (hint._replace(path=_renamed(path, names)) for path, hint in logical.items())


def _renamed(path: Path, names: Mapping[Path, str]) -> Path:
    return tuple(names.get(path[:length], step) for length, step in enumerate(path, 1))

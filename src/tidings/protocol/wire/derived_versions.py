"""Message versions that kio lacks, each defined by its differences from a version that kio has.

kio is generated from one Kafka release. It lacks the versions that Kafka 4.0 removed (KIP-896),
which older clients still send. `derive` builds a class in kio's form for such a version, so the
codec treats it like any other.
"""

import dataclasses
import types
from collections.abc import Mapping, Sequence
from typing import Any, Literal, NamedTuple

import msgspec

from tidings.protocol.schema_library import plain_dataclass, split_annotation

type Kind = Literal[
    "bool",
    "bytes",
    "datetime_i64",
    "entity",
    "error_code",
    "float64",
    "int8",
    "int16",
    "int32",
    "int64",
    "records",
    "string",
    "timedelta_i32",
    "timedelta_i64",
    "uint16",
    "uuid",
]

_CONSTANTS = ("__type__", "__flexible__", "__api_key__", "__header_schema__")
"""The class attributes that every structure of a message has, besides its version."""


class Remove(NamedTuple):
    """A field that the derived version does not have."""

    path: str
    """The dotted path to the field, starting at the message."""


class Add(NamedTuple):
    """A field that only the derived version has."""

    path: str
    kind: Kind
    """A new structure has the kind `entity`, and gets its fields from further additions."""
    after: str | None
    """The preceding field, from the base version or an earlier addition; None for the first."""
    default: object = dataclasses.MISSING
    """The value of the field if a message omits it. Without one, it is zero or empty."""
    is_array: bool = False
    is_nullable: bool = False
    tag: int | None = None
    """The number of a tagged field, which only a flexible version can have."""


class Derivation(msgspec.Struct, frozen=True):
    """The definition of a derived version."""

    base_version: int
    request: Sequence[Add | Remove] = ()
    response: Sequence[Add | Remove] = ()


DERIVATIONS: Mapping[tuple[str, int], Derivation] = {
    ("list_offsets", 0): Derivation(
        1,
        request=[Add("topics.partitions.max_num_offsets", "int32", after="timestamp", default=1)],
        response=[
            Add(
                "topics.partitions.old_style_offsets",
                "int64",
                after="error_code",
                default=(),
                is_array=True,
            ),
            Remove("topics.partitions.timestamp"),
            Remove("topics.partitions.offset"),
        ],
    ),
    ("offset_commit", 1): Derivation(
        2,
        request=[
            Remove("retention_time"),
            Add(
                "topics.partitions.commit_timestamp", "int64", after="committed_offset", default=-1
            ),
        ],
    ),
    ("create_topics", 0): Derivation(
        2,
        request=[Remove("validate_only")],
        response=[Remove("throttle_time"), Remove("topics.error_message")],
    ),
    ("create_topics", 1): Derivation(2, response=[Remove("throttle_time")]),
    ("delete_topics", 0): Derivation(1, response=[Remove("throttle_time")]),
    ("describe_acls", 0): Derivation(
        1, request=[Remove("pattern_type_filter")], response=[Remove("resources.pattern_type")]
    ),
    ("create_acls", 0): Derivation(1, request=[Remove("creations.resource_pattern_type")]),
    ("delete_acls", 0): Derivation(
        1,
        request=[Remove("filters.pattern_type_filter")],
        response=[Remove("filter_results.matching_acls.pattern_type")],
    ),
    ("describe_configs", 0): Derivation(
        1,
        request=[Remove("include_synonyms")],
        response=[
            Add("results.configs.is_default", "bool", after="read_only", default=False),
            Remove("results.configs.config_source"),
            Remove("results.configs.synonyms"),
        ],
    ),
    ("describe_log_dirs", 0): Derivation(1),
}
"""The derived versions, keyed by kio's API name and the version number."""


class _Definition(NamedTuple):
    """A field of a class that is being derived."""

    name: str
    value: Any
    """The class of the value, or of an array's items."""
    is_array: bool
    is_nullable: bool
    default: object
    metadata: Mapping[str, object]


def derive(base: type, version: int, changes: Sequence[Add | Remove]) -> type:
    """Return a copy of the kio class `base`, with `changes` applied to its fields.

    Raises:
        ValueError: A change names a field that does not exist, or adds an invalid field.
    """
    constants = {"__version__": version, **{name: getattr(base, name) for name in _CONSTANTS}}
    definitions = [_inherited(field) for field in dataclasses.fields(base)]
    nested: dict[str, list[Add | Remove]] = {}
    removed = []
    for change in changes:
        name, _, rest = change.path.partition(".")
        if rest:
            nested.setdefault(name, []).append(change._replace(path=rest))
        elif isinstance(change, Remove):
            removed.append(name)
        else:
            _check_addition(base, definitions, change)
            index = 0 if change.after is None else _index(base, definitions, change.after) + 1
            definitions.insert(index, _added(change, constants))
    for name, inner_changes in nested.items():
        index = _index(base, definitions, name)
        inner = definitions[index].value
        if not dataclasses.is_dataclass(inner) or not isinstance(inner, type):
            raise ValueError(f"{base.__name__}.{name} is not a structure, so it has no fields")
        definitions[index] = definitions[index]._replace(
            value=derive(inner, version, inner_changes)
        )
    # Fields are removed last, so that an addition can follow the field that it replaces.
    for name in removed:
        del definitions[_index(base, definitions, name)]
    return _class(base.__name__, constants, definitions)


def _index(base: type, definitions: Sequence[_Definition], name: str) -> int:
    names = [definition.name for definition in definitions]
    if name not in names:
        raise ValueError(f"{base.__name__} has no field {name!r}. Use one of: {', '.join(names)}")
    return names.index(name)


def _check_addition(base: Any, definitions: Sequence[_Definition], change: Add) -> None:  # noqa: ANN401 -- any class of kio
    field = f"{base.__name__}.{change.path}"
    if any(definition.name == change.path for definition in definitions):
        raise ValueError(f"{field} exists already, so it cannot be added")
    if change.tag is not None and not base.__flexible__:
        raise ValueError(f"{field} cannot have a tag, because the version is not flexible")


def _inherited(field: dataclasses.Field[Any]) -> _Definition:
    return _Definition(field.name, *split_annotation(field.type), field.default, field.metadata)


def _added(change: Add, constants: Mapping[str, object]) -> _Definition:
    metadata: dict[str, object] = {} if change.tag is None else {"tag": change.tag}
    if change.kind == "entity":
        value = _class(change.path.title().replace("_", ""), constants, [])
    else:
        # The codec takes the type of a primitive value from the metadata, not from the annotation.
        value, metadata["kafka_type"] = object, change.kind
    return _Definition(
        change.path, value, change.is_array, change.is_nullable, change.default, metadata
    )


def _class(name: str, constants: Mapping[str, object], definitions: Sequence[_Definition]) -> type:
    namespace, annotations = dict(constants), {}
    for field in definitions:
        value = types.GenericAlias(tuple, (field.value, ...)) if field.is_array else field.value
        annotations[field.name] = value | None if field.is_nullable else value
        namespace[field.name] = dataclasses.field(default=field.default, metadata=field.metadata)
    return plain_dataclass(type(name, (), namespace | {"__annotations__": annotations}))

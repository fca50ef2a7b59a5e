"""Message versions that kio lacks, each defined by its differences from a version that kio has.

kio is generated from one Kafka release. It lacks the versions that Kafka 4.0 removed (KIP-896),
which older clients still send. `derive` builds a class in kio's form for such a version, so the
codec treats it like any other.
"""

import dataclasses
import types
import typing
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from tidings.protocol.schema_library import plain_dataclass

_PYTHON_TYPES: Mapping[str, type] = {"bool": bool, "int32": int, "int64": int}
"""Python annotations for added fields, keyed by Kafka type."""


class Remove(NamedTuple):
    """A field that the derived version does not have."""

    path: str
    """The dotted path to the field, starting at the message."""


class Add(NamedTuple):
    """A field that only the derived version has."""

    path: str
    kind: str
    """The field's Kafka type name."""
    default: object
    """The value to use if a response omits the field. An empty tuple makes the field an array."""
    after: str
    """The name of the preceding field in the base version."""


class Derivation(msgspec.Struct, frozen=True):
    """The definition of a derived version."""

    base_version: int
    request: Sequence[Add | Remove] = ()
    response: Sequence[Add | Remove] = ()


DERIVATIONS: Mapping[tuple[str, int], Derivation] = {
    ("list_offsets", 0): Derivation(
        1,
        request=[Add("topics.partitions.max_num_offsets", "int32", 1, after="timestamp")],
        response=[
            Add("topics.partitions.old_style_offsets", "int64", (), after="error_code"),
            Remove("topics.partitions.timestamp"),
            Remove("topics.partitions.offset"),
        ],
    ),
    ("offset_commit", 1): Derivation(
        2,
        request=[
            Remove("retention_time"),
            Add("topics.partitions.commit_timestamp", "int64", -1, after="committed_offset"),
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
            Add("results.configs.is_default", "bool", default=False, after="read_only"),
            Remove("results.configs.config_source"),
            Remove("results.configs.synonyms"),
        ],
    ),
    ("describe_log_dirs", 0): Derivation(1),
}
"""The derived versions, keyed by kio's API name and the version number."""


def derive(base: type, version: int, changes: Sequence[Add | Remove]) -> type:
    """Return a copy of the kio class `base`, with `changes` applied to its fields."""
    fields: list[tuple[str, Any, Any]] = []
    for field in dataclasses.fields(base):
        if Remove(field.name) not in changes:
            fields.append(_inherited(field, version, changes))
        fields += [
            _added(change)
            for change in changes
            if isinstance(change, Add) and "." not in change.path and change.after == field.name
        ]
    names = ("__type__", "__flexible__", "__api_key__", "__header_schema__")
    constants = {"__version__": version, **{name: getattr(base, name) for name in names}}
    namespace = {name: field for name, _, field in fields}
    annotations = {name: annotation for name, annotation, _ in fields}
    return plain_dataclass(
        type(base.__name__, (), constants | namespace | {"__annotations__": annotations})
    )


def _inherited(
    field: dataclasses.Field[Any], version: int, changes: Sequence[Add | Remove]
) -> tuple[str, Any, Any]:
    """Return the definition of an inherited field, with any changes to nested structures."""
    prefix = f"{field.name}."
    nested = [
        change._replace(path=change.path.removeprefix(prefix))
        for change in changes
        if change.path.startswith(prefix)
    ]
    annotation: Any = field.type
    if nested:
        item, _ = typing.get_args(annotation)
        annotation = types.GenericAlias(tuple, (derive(item, version, nested), ...))
    return field.name, annotation, dataclasses.field(default=field.default, metadata=field.metadata)


def _added(change: Add) -> tuple[str, Any, Any]:
    annotation: Any = _PYTHON_TYPES[change.kind]
    if change.default == ():
        annotation = types.GenericAlias(tuple, (annotation, ...))
    field = dataclasses.field(default=change.default, metadata={"kafka_type": change.kind})
    return change.path, annotation, field

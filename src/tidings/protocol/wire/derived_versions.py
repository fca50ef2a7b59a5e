"""Message versions that kio lacks, each defined by its differences from a version that kio has.

kio is generated from one Kafka release. It has neither the versions that Kafka 4.0 removed
(KIP-896), which older clients still send, nor those of later releases. `derive` builds a class in
kio's form for such a version, so the codec treats it like any other.
"""

import dataclasses
import types
import typing
import uuid
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from tidings.protocol.schema_library import plain_dataclass

_PYTHON_TYPES: Mapping[str, Any] = {
    "bool": bool,
    "int8": int,
    "int32": int,
    "int64": int,
    "string": str | None,
    "uuid": uuid.UUID | None,
}
"""Python annotations for added fields, keyed by Kafka type. All added strings are nullable."""

_OPERATIONS = "authorized_operations"


class Remove(NamedTuple):
    """A field that the derived version does not have."""

    path: str
    """The dotted path to the field, starting at the message."""


class Add(NamedTuple):
    """A field that only the derived version has."""

    path: str
    kind: str | type
    """The field's Kafka type name, or the class of a nullable structure."""
    default: object
    """The value to use if a response omits the field. An empty tuple makes the field an array."""
    after: str
    """The name of the preceding field in the base version."""


class Derivation(msgspec.Struct, frozen=True):
    """The definition of a derived version."""

    base_version: int
    request: Sequence[Add | Remove] = ()
    response: Sequence[Add | Remove] = ()


@plain_dataclass
class TopologyDescription:
    """A structure whose fields are omitted, because the broker always sends null (KIP-1331)."""

    __flexible__ = True


DERIVATIONS: Mapping[tuple[str, int], Derivation] = {
    # Removed in Kafka 4.0.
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
    # Added in Kafka 4.4.
    ("api_versions", 5): Derivation(
        4,
        request=[
            Add("cluster_id", "string", None, after="client_software_version"),
            Add("node_id", "int32", -1, after="client_software_version"),
        ],
    ),
    ("txn_offset_commit", 6): Derivation(
        5,
        request=[Add("topics.topic_id", "uuid", None, after="name"), Remove("topics.name")],
        response=[Add("topics.topic_id", "uuid", None, after="name"), Remove("topics.name")],
    ),
    ("delete_groups", 3): Derivation(
        2, response=[Add("results.error_message", "string", None, after="error_code")]
    ),
    ("streams_group_heartbeat", 1): Derivation(
        0,
        response=[
            Remove("acceptable_recovery_lag"),
            Add("acceptable_recovery_lag", "int64", -1, after="task_offset_interval"),
            Add("topology_description_required", "bool", default=False, after="warmup_tasks"),
        ],
    ),
    ("streams_group_describe", 1): Derivation(
        0,
        request=[
            Add(
                "include_topology_description",
                "bool",
                default=False,
                after="include_authorized_operations",
            )
        ],
        response=[
            Add("groups.topology_description", TopologyDescription, None, after=_OPERATIONS),
            Add("groups.topology_description_status", "int8", 0, after=_OPERATIONS),
            Add("groups.assignor_name", "string", None, after=_OPERATIONS),
        ],
    ),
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
    if isinstance(change.kind, type):
        return change.path, change.kind | None, dataclasses.field(default=change.default)
    annotation = _PYTHON_TYPES[change.kind]
    if change.default == ():
        annotation = types.GenericAlias(tuple, (annotation, ...))
    field = dataclasses.field(default=change.default, metadata={"kafka_type": change.kind})
    return change.path, annotation, field

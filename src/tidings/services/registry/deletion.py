"""Deletes subjects and versions. A soft delete hides them, and a permanent delete removes them.

Deserializers can still fetch soft-deleted schemas by id.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from tidings.data.schemas.topic_records import (
    CONFIG,
    DELETE_SUBJECT,
    MODE,
    SCHEMA,
    RecordKey,
    SchemaVersion,
)
from tidings.services.registry.requests import RegistryError, Reply, Request
from tidings.services.registry.state import Registry
from tidings.types import Json


def delete_subject(registry: Registry, request: Request, subject: str) -> Reply:
    """Delete all versions of a subject; return their numbers."""
    registry.check_writable(subject)
    versions = registry.versions(subject, deleted=True)
    live = registry.catalog.live(subject)
    if request.flag("permanent"):
        if live:
            raise RegistryError(
                40405,
                f"Subject '{subject}' was not deleted first before being permanently deleted",
            )
        _check_unused(registry, versions, is_permanent=True)
        records = registry.catalog.records(_without(registry, subject, versions))
        return Reply([schema.version for schema in versions], records)
    if not live:
        raise RegistryError(
            40404, f"Subject '{subject}' was soft deleted.Set permanent=true to delete permanently"
        )
    _check_unused(registry, live, is_permanent=False)
    deleted = {"subject": subject, "version": live[-1].version}
    records = registry.catalog.records({RecordKey(DELETE_SUBJECT, subject): deleted})
    return Reply([schema.version for schema in live], records)


def delete_version(registry: Registry, request: Request, subject: str, version: str) -> Reply:
    """Delete a version; return its number."""
    registry.check_writable(subject)
    is_for_good = request.flag("permanent")
    schema = registry.version(subject, version, deleted=True)
    if is_for_good and not schema.deleted:
        raise RegistryError(
            40407,
            f"Subject '{subject}' Version {schema.version} was not deleted first before being "
            "permanently deleted",
        )
    if not is_for_good and schema.deleted:
        raise RegistryError(
            40406,
            f"Subject '{subject}' Version {schema.version} was soft deleted.Set permanent=true to "
            "delete permanently",
        )
    _check_unused(registry, [schema], is_permanent=is_for_good)
    changes: dict[RecordKey, Json] = {
        RecordKey(SCHEMA, subject, schema.version): replace(schema, deleted=True)
    }
    if is_for_good:
        changes = _without(registry, subject, [schema])
    return Reply(schema.version, registry.catalog.records(changes))


def _without(
    registry: Registry, subject: str, versions: Sequence[SchemaVersion]
) -> dict[RecordKey, Json]:
    """Return tombstones for `versions`, and for the subject's settings if no version remains."""
    changes: dict[RecordKey, Json] = {
        RecordKey(SCHEMA, subject, schema.version): None for schema in versions
    }
    if len(versions) == len(registry.catalog.subjects[subject]):
        for kind in (CONFIG, MODE):
            if subject in registry.catalog.settings[kind]:
                changes[RecordKey(kind, subject)] = None
    return changes


def _check_unused(
    registry: Registry, versions: Sequence[SchemaVersion], *, is_permanent: bool
) -> None:
    """Refuse to delete versions that other schemas reference.

    If `is_permanent` is true, references from soft-deleted schemas count too.
    """
    leaving = {(schema.subject, schema.version) for schema in versions}
    for user, version in registry.catalog.referring(versions):
        if (user.subject, user.version) not in leaving and (is_permanent or not user.deleted):
            raise RegistryError(
                42206,
                f"Version {version.version} of subject '{version.subject}' is referenced by "
                f"version {user.version} of subject '{user.subject}'",
            )

"""Per-subject and global compatibility levels and modes."""

from collections.abc import Sequence
from typing import Literal

import msgspec

from tidings.data.schemas.catalog import GLOBAL, SchemaRecord, context_of
from tidings.data.schemas.topic_records import CONFIG, MODE, SCHEMA, RecordKey
from tidings.services.registry.requests import RegistryError, Reply, Request
from tidings.services.registry.state import (
    ALL_CONTEXTS,
    DEFAULT_LEVEL,
    IMPORT,
    LEVELS,
    MODES,
    READWRITE,
    Registry,
)
from tidings.types import Json

_SHARED = (GLOBAL, ALL_CONTEXTS)
"""The global scopes, which return the defaults if nothing is configured."""

_OTHERS = ("compatibilityGroup", "compatibilityPolicy", "normalize")
"""The settings other than the compatibility level."""


class _Config(msgspec.Struct, rename="camel", forbid_unknown_fields=True, omit_defaults=True):
    """A config update. Subject-wide rules and metadata are not supported."""

    compatibility: str | None = None
    compatibility_level: str | None = None
    compatibility_group: str | None = None
    compatibility_policy: Literal["STRICT", "LENIENT"] | None = None
    normalize: bool | None = None


def config(registry: Registry, request: Request, subject: str | None = None) -> Reply:
    """Return a subject's settings, or the global settings."""
    subject = subject or GLOBAL
    configs = registry.catalog.settings[CONFIG]
    if request.flag("defaultToGlobal"):
        return Reply(_settings_json(registry.setting(CONFIG, subject)))
    if subject not in configs and subject not in _SHARED:
        raise RegistryError(
            40408, f"Subject '{subject}' does not have subject-level compatibility configured"
        )
    return Reply(_settings_json(configs.get(subject, {})))


def set_config(registry: Registry, request: Request, subject: str | None = None) -> Reply:
    """Update the settings that the request specifies."""
    subject = subject or GLOBAL
    registry.check_writable(subject)
    # Clients send all fields that they know, most of them null.
    sent = {key: value for key, value in request.read(dict).items() if value is not None}
    try:
        new = msgspec.convert(sent, _Config)
    except msgspec.ValidationError as error:
        raise RegistryError(42203, f"Unsupported setting: {error}") from error
    level = (new.compatibility or new.compatibility_level or "").upper()
    if level and level not in LEVELS:
        raise RegistryError(
            42203, f"Invalid compatibility level. Valid values are {', '.join(LEVELS)}"
        )
    value = _named(subject) | registry.catalog.settings[CONFIG].get(subject, {})
    value |= {"compatibilityLevel": level} if level else {}
    value |= {key: sent[key] for key in _OTHERS if key in sent}
    return Reply(sent, registry.catalog.records({RecordKey(CONFIG, subject): value}))


def delete_config(registry: Registry, _request: Request, subject: str | None = None) -> Reply:
    """Remove settings so that the defaults apply again, and return the removed settings."""
    subject = subject or GLOBAL
    registry.check_writable(subject)
    before = registry.catalog.settings[CONFIG].get(subject)
    return Reply(_settings_json(before or {}), _removing(registry, CONFIG, subject))


def _removing(registry: Registry, kind: str, subject: str | None) -> Sequence[SchemaRecord]:
    """Return the tombstone that deletes a setting. A missing subject-level setting is an error."""
    if subject in registry.catalog.settings[kind]:
        return registry.catalog.records({RecordKey(kind, subject): None})
    if subject is not None:
        raise RegistryError(40401, f"Subject '{subject}' not found.")
    return ()


def _settings_json(settings: dict[str, Json]) -> dict[str, Json]:
    fields = {key: value for key, value in settings.items() if key != "subject"}
    return {"compatibilityLevel": DEFAULT_LEVEL} | fields


def _named(subject: str | None) -> dict[str, Json]:
    """Return the `subject` field for a record value, or an empty dict for the global scope."""
    return {} if subject is None else {"subject": subject}


# Modes ------------------------------------------------------------------------------------------


def mode(registry: Registry, request: Request, subject: str | None = None) -> Reply:
    """Return a subject's mode, or the global mode."""
    subject = subject or GLOBAL
    modes = registry.catalog.settings[MODE]
    if request.flag("defaultToGlobal"):
        return Reply({"mode": registry.setting(MODE, subject).get("mode", READWRITE)})
    if subject not in modes and subject not in _SHARED:
        raise RegistryError(
            40409, f"Subject '{subject}' does not have subject-level mode configured"
        )
    return Reply({"mode": modes.get(subject, {}).get("mode", READWRITE)})


def set_mode(registry: Registry, request: Request, subject: str | None = None) -> Reply:
    """Set the mode, which controls whether schemas can be registered and who assigns ids."""
    subject = subject or GLOBAL
    new_mode = str(request.read(dict).get("mode")).upper()
    if new_mode not in MODES:
        raise RegistryError(42204, f"Invalid mode. Valid values are {', '.join(MODES)}")
    changes: dict[RecordKey, Json] = {}
    if new_mode == IMPORT and registry.mode(subject) != IMPORT and not request.flag("force"):
        changes = _clearing(registry, subject)
    changes[RecordKey(MODE, subject)] = _named(subject) | {"mode": new_mode}
    return Reply({"mode": new_mode}, registry.catalog.records(changes))


def _clearing(registry: Registry, subject: str | None) -> dict[RecordKey, Json]:
    """Return the records that permanently delete soft-deleted schemas before an import."""
    catalog = registry.catalog
    is_context = subject is GLOBAL or (subject.startswith(":.") and subject.endswith(":"))
    names = [
        candidate
        for candidate in catalog.subjects
        if (context_of(candidate) == context_of(subject) if is_context else candidate == subject)
    ]
    for name in names:
        if catalog.live(name):
            raise RegistryError(
                42205,
                f"Cannot import since found existing subjects: '{name}' has schemas. Add "
                "force=true if their ids are those of the other registry",
            )
    leaving = [schema for name in names for schema in catalog.subjects[name].values()]
    subjects = set(names)
    for user, schema in catalog.referring(leaving):
        if user.subject not in subjects:
            raise RegistryError(
                42206,
                f"Version {schema.version} of subject '{schema.subject}' is referenced by another",
            )
    return {RecordKey(SCHEMA, schema.subject, schema.version): None for schema in leaving}


def delete_mode(registry: Registry, _request: Request, subject: str | None = None) -> Reply:
    """Remove a mode so that the default applies again, and return the removed mode."""
    subject = subject or GLOBAL
    before = registry.catalog.settings[MODE].get(subject, {})
    return Reply({"mode": before.get("mode", READWRITE)}, _removing(registry, MODE, subject))

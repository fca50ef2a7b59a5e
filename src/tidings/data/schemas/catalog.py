"""All schemas of a registry, as the records of its topic define them.

Readers of the same records have the same schemas, ids and settings.

    I3  A schema id belongs to one content, and is never given to another: not even after its schema
        was deleted for good, or after compaction. Therefore a removal also writes a record with the
        highest id.
"""

from collections.abc import Mapping
from typing import TypeVar

import msgspec

from tidings.data.schemas.guids import guid_of
from tidings.data.schemas.topic_records import (
    CONFIG,
    DELETE_SUBJECT,
    MODE,
    NOOP,
    SCHEMA,
    Key,
    Reference,
    SchemaVersion,
    decode_key,
    encode_key,
    encode_value,
)
from tidings.types import Json

DEFAULT_CONTEXT = "."

GLOBAL = None
"""The subject of the global settings."""

T = TypeVar("T")

Record = tuple[bytes, bytes | None]
"""The key and value of a record."""


def context_of(subject: str | None) -> str:
    """Return the context of a subject: `:.name:subject` belongs to `.name`, which has its own ids.

    Other subjects belong to `.`.
    """
    if subject is not None and subject.startswith(":."):
        name, colon, _ = subject[1:].partition(":")
        if colon:
            return name
    return DEFAULT_CONTEXT


def within(context: str, subject: str) -> str:
    """Return the full name of a subject that is named within a context."""
    is_full = context == DEFAULT_CONTEXT or subject.startswith(":.")
    return subject if is_full else f":{context}:{subject}"


class Catalog:
    """Subjects with their versions, and settings."""

    def __init__(self) -> None:
        self.subjects: dict[str, dict[int, SchemaVersion]] = {}
        """Every version that was not deleted for good, in the order of the numbers."""

        self.settings: dict[str, dict[str | None, Json]] = {CONFIG: {}, MODE: {}}
        """The settings of subjects, and the global ones."""

        self.removals = 0
        """How often a version was removed or replaced: its id may have another schema now."""

        # Of each context and id the versions that have it.
        self._by_id: dict[tuple[str, int], dict[tuple[str, int], None]] = {}
        # Of each context the versions with a text.
        self._by_text: dict[tuple[str, str], dict[tuple[str, int], None]] = {}
        # Of each GUID the versions that have it, and those whose GUID nobody has computed yet.
        self._by_guid: dict[str, dict[tuple[str, int], None]] = {}
        self._without_guid: dict[tuple[str, int], None] = {}
        # The highest id of each context ever seen, and as the last record with them has it.
        self._highest: dict[str, int] = {}
        self._recorded: dict[str, int] = {}
        # For each key the other forms in which it was read: each is a separate record.
        self._foreign: dict[Key, dict[bytes, None]] = {}

    # Reading ------------------------------------------------------------------------------------

    def version(self, subject: str, version: int) -> SchemaVersion | None:
        """Return a version of a subject, also one that was deleted softly."""
        return self.subjects.get(subject, {}).get(version)

    def live(self, subject: str) -> list[SchemaVersion]:
        """Return the versions of a subject that are not deleted, the newest last."""
        return [each for each in self.subjects.get(subject, {}).values() if not each.deleted]

    def with_id(self, context: str, schema_id: int) -> list[SchemaVersion]:
        """Return all versions that have an id in a context, the deleted ones as well."""
        places = self._by_id.get((context, schema_id), {})
        return [self.subjects[subject][version] for subject, version in places]

    def with_guid(self, guid: str) -> list[SchemaVersion]:
        """Return all versions that have a GUID, the deleted ones as well."""
        for place in self._without_guid:
            found = guid_of(self.subjects[place[0]][place[1]])
            self._by_guid.setdefault(found, {})[place] = None
        self._without_guid.clear()
        return [self.subjects[subject][version] for subject, version in self._by_guid.get(guid, {})]

    def same_content(self, schema: SchemaVersion) -> list[SchemaVersion]:
        """Return the versions of all subjects in the same context that have the same content."""
        places = self._by_text.get((context_of(schema.subject), schema.schema), {})
        found = [self.subjects[subject][version] for subject, version in places]
        return [each for each in found if same(each, schema)]

    def owner(self, context: str, schema_id: int) -> SchemaVersion | None:
        """Return the schema that an id stands for; None if it is free (I3).

        Where a backup was restored beside newer schemas, an id may have two. A schema that was not
        deleted wins, then the one that was written last.
        """
        found = self.with_id(context, schema_id)
        last = found[-1] if found else None
        return next((each for each in reversed(found) if not each.deleted), last)

    def referred(self, subject: str, reference: Reference) -> SchemaVersion | None:
        """Return the version that a schema of a subject refers to.

        A subject without a context is in that of the schema. Early releases looked for it in the
        default context, so it can also be there.
        """
        name = within(context_of(subject), reference.subject)
        found = self.version(name, reference.version)
        return (
            found if name in self.subjects else self.version(reference.subject, reference.version)
        )

    def next_id(self, context: str) -> int:
        """Return the id of the next new schema of a context (I3)."""
        return self._highest.get(context, 0) + 1

    def contexts(self) -> list[str]:
        """Return the names of all contexts that have subjects."""
        return sorted({DEFAULT_CONTEXT, *(context_of(subject) for subject in self.subjects)})

    def referring(self, subject: str, version: int) -> list[SchemaVersion]:
        """Return the versions that refer to another one, the deleted ones as well."""
        return [
            each
            for versions in self.subjects.values()
            for each in versions.values()
            for to in each.references
            if to.version == version
            and (found := self.referred(each.subject, to)) is not None
            and found.subject == subject
        ]

    # Writing ------------------------------------------------------------------------------------

    def records(self, changes: Mapping[Key, Json]) -> list[Record]:
        """Return the records that make changes; None removes what a key has."""
        found: list[Record] = []
        highest = dict(self._highest)
        loses_id = False
        for key, value in changes.items():
            # Compaction keeps the newest record of each form: an old one must not come back.
            found += [(foreign, None) for foreign in self._foreign.get(key, ())]
            found.append((encode_key(key), None if value is None else encode_value(value)))
            if key.kind == SCHEMA and key.subject is not None and key.version is not None:
                before = self.version(key.subject, key.version)
                loses_id |= before is not None and (value is None or value.id != before.id)
        if loses_id and highest != self._recorded:
            found.append((encode_key(Key(NOOP)), encode_value({"highestIds": highest})))
        return found

    def apply(self, data: bytes | None, value: bytes | None) -> None:
        """Apply the next record of the topic. Unknown and damaged ones are skipped."""
        key = decode_key(data)
        if key is None:
            return
        assert data is not None, "it has a key"
        try:
            # Tools that copy topics often turn a null value into an empty one.
            told = _decoded(key.kind, value) if value else None
        except (ValueError, RecursionError):
            return
        if data != encode_key(key):
            forms = self._foreign.setdefault(key, {})
            forms.pop(data, None)
            if value is not None:
                forms[data] = None
        if key.kind == SCHEMA:
            self._apply_schema(key, told)
        elif key.kind == DELETE_SUBJECT:
            self._delete_softly(key, told)
        elif key.kind in self.settings:
            self._set(key, told)
        elif key.kind == NOOP:
            self._take_highest(told)

    def _apply_schema(self, key: Key, schema: SchemaVersion | None) -> None:
        subject, version = key.subject, key.version
        assert subject is not None, "schemas have subjects"
        assert version is not None, "schemas have versions"
        versions = self.subjects.setdefault(subject, {})
        before = versions.pop(version, None)
        if before is not None:
            self._forget(before)
            self.removals += schema is None or schema.content != before.content
        if schema is not None:
            schema = msgspec.structs.replace(schema, subject=subject, version=version)
            is_last = not versions or version > next(reversed(versions))
            versions[version] = schema
            if not is_last:
                self.subjects[subject] = dict(sorted(versions.items()))
            context = context_of(subject)
            self._by_id.setdefault((context, schema.id), {})[subject, version] = None
            self._by_text.setdefault((context, schema.schema), {})[subject, version] = None
            self._without_guid[subject, version] = None
            self._raise_highest({context: schema.id})
        if not self.subjects[subject]:
            del self.subjects[subject]

    def _forget(self, schema: SchemaVersion) -> None:
        context, place = context_of(schema.subject), (schema.subject, schema.version)
        _leave(self._by_id, (context, schema.id), place)
        _leave(self._by_text, (context, schema.schema), place)
        if place in self._without_guid:
            del self._without_guid[place]
        else:
            _leave(self._by_guid, guid_of(schema), place)

    def _delete_softly(self, key: Key, deleted: "_DeletedSubject | None") -> None:
        if deleted is None or key.subject is None:
            return
        versions = self.subjects.get(key.subject, {})
        for version, schema in versions.items():
            if version <= deleted.version:
                versions[version] = msgspec.structs.replace(schema, deleted=True)

    def _set(self, key: Key, value: Json) -> None:
        if value is None:
            self.settings[key.kind].pop(key.subject, None)
        else:
            self.settings[key.kind][key.subject] = value

    def _take_highest(self, told: "_Highest | None") -> None:
        self._recorded = told.highest_ids if told else {}
        self._raise_highest(self._recorded)

    def _raise_highest(self, ids: Mapping[str, int]) -> None:
        for context, schema_id in ids.items():
            self._highest[context] = max(schema_id, self._highest.get(context, 0))


def _leave(index: dict[T, dict[tuple[str, int], None]], key: T, place: tuple[str, int]) -> None:
    """Remove a version from an index."""
    places = index[key]
    del places[place]
    if not places:
        del index[key]


def same(one: SchemaVersion, other: SchemaVersion) -> bool:
    """Return whether two versions have the same content, with their metadata and rules."""
    return (
        one.schema == other.schema
        and one.content == other.content
        and one.metadata == other.metadata
        and one.rule_set == other.rule_set
    )


class _DeletedSubject(msgspec.Struct):
    version: int


class _Highest(msgspec.Struct, rename="camel"):
    highest_ids: dict[str, int] = {}


_KINDS: Mapping[str, type] = {
    SCHEMA: SchemaVersion,
    DELETE_SUBJECT: _DeletedSubject,
    NOOP: _Highest,
}


def _decoded(kind: str, value: bytes) -> Json:
    """Return the value of a record; raise DecodeError if it is damaged."""
    # Some registries write null for missing fields.
    fields = {
        name: each
        for name, each in msgspec.json.decode(value, type=dict[str, Json]).items()
        if each is not None
    }
    return msgspec.convert(fields, _KINDS[kind]) if kind in _KINDS else fields

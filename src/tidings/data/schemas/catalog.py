"""The state of a schema registry, built from the records of its topic.

All readers that apply the same records arrive at the same schemas, ids and settings.

    I3  A schema id identifies one content and is never reused, even after its schema was
        permanently deleted or compacted away. A removal therefore also writes a record with the
        highest id.
"""

from collections.abc import Iterable, Iterator, Mapping

import msgspec

from tidings.data.schemas.guids import guid_of
from tidings.data.schemas.topic_records import (
    CONFIG,
    DELETE_SUBJECT,
    MODE,
    NOOP,
    SCHEMA,
    RecordKey,
    Reference,
    SchemaVersion,
    decode_key,
    encode_key,
    encode_value,
)
from tidings.types import Json

DEFAULT_CONTEXT = "."

GLOBAL = None
"""The subject key under which the global settings are stored."""


SchemaRecord = tuple[bytes, bytes | None]
"""The key and value of a record."""


def context_of(subject: str | None) -> str:
    """Return the context of a subject. Each context has its own schema ids.

    `:.name:subject` belongs to the context `.name`. Other subjects belong to `.`.
    """
    if subject is not None and subject.startswith(":."):
        name, colon, _ = subject[1:].partition(":")
        if colon:
            return name
    return DEFAULT_CONTEXT


def within(context: str, subject: str) -> str:
    """Qualify a subject name with a context, unless the name is already qualified."""
    is_full = context == DEFAULT_CONTEXT or subject.startswith(":.")
    return subject if is_full else f":{context}:{subject}"


class Catalog:
    """The state of a registry: its subjects, their versions and the settings."""

    def __init__(self) -> None:
        self.subjects: dict[str, dict[int, SchemaVersion]] = {}
        """All versions that were not permanently deleted, in ascending order."""

        self.settings: dict[str, dict[str | None, Json]] = {CONFIG: {}, MODE: {}}
        """The per-subject and global settings."""

        self.removals = 0
        """The number of versions removed or replaced so far. Each removal may change which schema
        an id refers to.
        """

        self.changes = 0
        """The number of records applied so far."""

        # Versions by context and id.
        self._by_id: dict[tuple[str, int], dict[tuple[str, int], None]] = {}
        # Versions by context and schema text.
        self._by_text: dict[tuple[str, str], dict[tuple[str, int], None]] = {}
        # Versions by GUID, and the versions whose GUID has not been computed yet.
        self._by_guid: dict[str, dict[tuple[str, int], None]] = {}
        self._without_guid: dict[tuple[str, int], None] = {}
        # The highest id of each context: the highest ever seen, and the one in the last NOOP
        # record.
        self._highest: dict[str, int] = {}
        self._recorded: dict[str, int] = {}
        # Alternative encodings of each key that were seen. Compaction treats each as a separate
        # key.
        self._foreign: dict[RecordKey, dict[bytes, None]] = {}

    # Reading ------------------------------------------------------------------------------------

    def version(self, subject: str, version: int) -> SchemaVersion | None:
        """Return a version of a subject, even if it is soft-deleted."""
        return self.subjects.get(subject, {}).get(version)

    def live(self, subject: str) -> list[SchemaVersion]:
        """Return the versions of a subject that are not deleted, oldest first."""
        return [schema for schema in self.subjects.get(subject, {}).values() if not schema.deleted]

    def with_id(self, context: str, schema_id: int) -> list[SchemaVersion]:
        """Return all versions with this id in a context, including soft-deleted ones."""
        keys = self._by_id.get((context, schema_id), {})
        return [self.subjects[subject][version] for subject, version in keys]

    def with_id_anywhere(self, schema_id: int) -> list[SchemaVersion]:
        """Return all versions with this id in any context, including soft-deleted ones."""
        return [
            schema for context in [*self._highest] for schema in self.with_id(context, schema_id)
        ]

    def in_any_context(self, subject: str) -> list[str]:
        """Return the existing subjects with this unqualified name."""
        names = (within(context, subject) for context in [*self._highest])
        return [name for name in names if name in self.subjects]

    def with_guid(self, guid: str) -> list[SchemaVersion]:
        """Return all versions with this GUID, including soft-deleted ones."""
        for key in self._without_guid:
            computed = guid_of(self.subjects[key[0]][key[1]])
            self._by_guid.setdefault(computed, {})[key] = None
        self._without_guid.clear()
        return [self.subjects[subject][version] for subject, version in self._by_guid.get(guid, {})]

    def same_content(self, schema: SchemaVersion) -> list[SchemaVersion]:
        """Return all versions in the same context with identical content, across subjects."""
        keys = self._by_text.get((context_of(schema.subject), schema.schema), {})
        candidates = [self.subjects[subject][version] for subject, version in keys]
        return [other for other in candidates if same(other, schema)]

    def owner(self, context: str, schema_id: int) -> SchemaVersion | None:
        """Return the schema with this id, or None if the id is unused (I3).

        If a backup was restored on top of newer schemas, two schemas may share an id. Schemas that
        are not deleted take precedence, and among those, the most recently written schema wins.
        """
        versions = self.with_id(context, schema_id)
        last = versions[-1] if versions else None
        return next((schema for schema in reversed(versions) if not schema.deleted), last)

    def referred(self, subject: str, reference: Reference) -> SchemaVersion | None:
        """Resolve a reference from a schema of `subject`.

        An unqualified subject is looked up in the schema's context. The default context is the
        fallback, because early releases looked there.
        """
        name = within(context_of(subject), reference.subject)
        in_context = self.version(name, reference.version)
        return (
            in_context
            if name in self.subjects
            else self.version(reference.subject, reference.version)
        )

    def next_id(self, context: str) -> int:
        """Return the id to assign to the next new schema in a context (I3)."""
        return self._highest.get(context, 0) + 1

    def contexts(self) -> list[str]:
        """Return the names of all contexts that have subjects."""
        return sorted({DEFAULT_CONTEXT, *(context_of(subject) for subject in self.subjects)})

    def referring(
        self, targets: Iterable[SchemaVersion]
    ) -> Iterator[tuple[SchemaVersion, SchemaVersion]]:
        """Yield each version that references a target, even a soft-deleted one, and its target.

        It reads the whole catalog, so pass all targets at once.
        """
        wanted = {(target.subject, target.version) for target in targets}
        return (
            (schema, target)
            for versions in self.subjects.values()
            for schema in versions.values()
            for reference in schema.references
            if (target := self.referred(schema.subject, reference)) is not None
            and (target.subject, target.version) in wanted
        )

    # Writing ------------------------------------------------------------------------------------

    def records(self, changes: Mapping[RecordKey, Json]) -> list[SchemaRecord]:
        """Return the records that apply these changes. A value of None deletes its key."""
        records: list[SchemaRecord] = []
        highest = dict(self._highest)
        loses_id = False
        for key, value in changes.items():
            # Compaction keeps the latest record of each encoding, so delete the others.
            records += [(foreign, None) for foreign in self._foreign.get(key, ())]
            records.append((encode_key(key), None if value is None else encode_value(value)))
            if key.kind == SCHEMA and key.subject is not None and key.version is not None:
                before = self.version(key.subject, key.version)
                loses_id |= before is not None and (value is None or value.id != before.id)
        if loses_id and highest != self._recorded:
            records.append((encode_key(RecordKey(NOOP)), encode_value({"highestIds": highest})))
        return records

    def apply(self, data: bytes | None, value: bytes | None) -> None:
        """Apply the next record of the topic. Unknown and malformed records are skipped."""
        key = decode_key(data)
        if key is None:
            return
        assert data is not None, "it has a key"
        try:
            # Tools that copy topics often turn a null value into an empty one.
            decoded = _decoded(key.kind, value) if value else None
        except ValueError, RecursionError:
            return
        if data != encode_key(key):
            forms = self._foreign.setdefault(key, {})
            forms.pop(data, None)
            if value is not None:
                forms[data] = None
        if key.kind == SCHEMA:
            self._apply_schema(key, decoded)
        elif key.kind == DELETE_SUBJECT:
            self._delete_softly(key, decoded)
        elif key.kind in self.settings:
            self._set(key, decoded)
        elif key.kind == NOOP:
            self._take_highest(decoded)
        self.changes += 1

    def _apply_schema(self, key: RecordKey, schema: SchemaVersion | None) -> None:
        subject, version = key.subject, key.version
        assert subject is not None, "schemas have subjects"
        assert version is not None, "schemas have versions"
        versions = self.subjects.setdefault(subject, {})
        before = versions.pop(version, None)
        if before is not None:
            self._forget(before)
            if schema is None or schema.content != before.content:
                self.removals += 1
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
        context, key = context_of(schema.subject), (schema.subject, schema.version)
        _leave(self._by_id, (context, schema.id), key)
        _leave(self._by_text, (context, schema.schema), key)
        if key in self._without_guid:
            del self._without_guid[key]
        else:
            _leave(self._by_guid, guid_of(schema), key)

    def _delete_softly(self, key: RecordKey, deleted: _DeletedSubject | None) -> None:
        if deleted is None or key.subject is None:
            return
        versions = self.subjects.get(key.subject, {})
        for version, schema in versions.items():
            if version <= deleted.version:
                versions[version] = msgspec.structs.replace(schema, deleted=True)

    def _set(self, key: RecordKey, value: Json) -> None:
        if value is None:
            self.settings[key.kind].pop(key.subject, None)
        else:
            self.settings[key.kind][key.subject] = value

    def _take_highest(self, highest: _Highest | None) -> None:
        self._recorded = highest.highest_ids if highest else {}
        self._raise_highest(self._recorded)

    def _raise_highest(self, ids: Mapping[str, int]) -> None:
        for context, schema_id in ids.items():
            self._highest[context] = max(schema_id, self._highest.get(context, 0))


def _leave[T](
    index: dict[T, dict[tuple[str, int], None]], key: T, version_key: tuple[str, int]
) -> None:
    """Remove a version from an index."""
    version_keys = index[key]
    del version_keys[version_key]
    if not version_keys:
        del index[key]


def same(first: SchemaVersion, other: SchemaVersion) -> bool:
    """Return whether two versions have the same content, metadata and rules."""
    return (
        first.schema == other.schema
        and first.content == other.content
        and first.metadata == other.metadata
        and first.rule_set == other.rule_set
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
    """Decode a record's value. Raises DecodeError if it is malformed."""
    # Some registries write null for missing fields.
    fields = {
        name: item
        for name, item in msgspec.json.decode(value, type=dict[str, Json]).items()
        if item is not None
    }
    return msgspec.convert(fields, _KINDS[kind]) if kind in _KINDS else fields

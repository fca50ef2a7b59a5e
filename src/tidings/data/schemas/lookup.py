"""Finds the schema version that wrote a record, given the record's topic.

An id does not identify a schema: each context counts its ids from 1. It does not identify a subject
either, because subjects with the same schema share its id. The versions with the id are therefore
narrowed down to the first of these groups that has any:

1. those of the subject `TOPIC-key` or `TOPIC-value`, in any context;
2. those of a subject `TOPIC-NAME`, which serializers use for topics with several record types;
3. those in a context in which the topic has a subject;
4. all of them.

Within the group, deleted versions count only if there are no others. If different schemas remain,
the record is ambiguous and is not decoded. The exception is the last group: there the default
context wins, as in Confluent's deserializers, and the reader is warned.
"""

import re
from collections.abc import Sequence
from typing import NamedTuple

from tidings.data.schemas.catalog import DEFAULT_CONTEXT, Catalog, context_of
from tidings.data.schemas.topic_records import SchemaVersion
from tidings.inputs.record_formats import Format, RecordFormats

PARTS = ("key", "value")


class Origin(NamedTuple):
    """Where a key or value comes from."""

    topic: str
    part: str
    """One of `PARTS`."""
    format: Format | None = None
    """Its format in the topic config `record.formats`."""

    @property
    def subject(self) -> str:
        """The subject that serializers use by default, without a context."""
        return f"{self.topic}-{self.part}"


def origins_of(topic: str, formats: RecordFormats) -> dict[str, Origin]:
    """Return the origins of a topic's keys and values, by part."""
    return {
        "key": Origin(topic, "key", formats.key),
        "value": Origin(topic, "value", formats.value),
    }


class WriterSchema(NamedTuple):
    """The version that wrote a record."""

    schema: SchemaVersion
    ambiguity: str = ""
    """If set, it says why `schema` is only one of several candidates."""
    follows_renames: bool = False
    """Whether the later versions of its subject describe this topic."""
    assumption: str = ""
    """A warning, if `schema` was chosen only for its default context, or for being the latest."""
    indexes: bytes = b""
    """The Protobuf message indexes that the format `schema` supplies for the records."""
    earlier: tuple[SchemaVersion, ...] = ()
    """For the format `schema`: other versions, whose records no second version can read."""
    misread: tuple[int, ...] = ()
    """For the format `schema`: the versions whose records may get other values."""


def find_writer(
    catalog: Catalog, origin: Origin, versions: Sequence[SchemaVersion]
) -> WriterSchema | None:
    """Choose among the versions that have a record's id or GUID."""
    if not versions:
        return None
    names = {version.subject: unqualified(version.subject) for version in versions}
    own = [version for version in versions if names[version.subject] == origin.subject] or [
        version
        for version in versions
        if names[version.subject].startswith(f"{origin.topic}-") and not _is_of_topic(version)
    ]
    subjects = [name for part in PARTS for name in catalog.in_any_context(f"{origin.topic}-{part}")]
    contexts = [*map(context_of, subjects)]
    related = own or [version for version in versions if context_of(version.subject) in contexts]
    group = related or versions
    group = [version for version in group if not version.deleted] or group
    # In a context, only a restored backup gives two schemas one id; see `Catalog.owner`.
    newest = {context_of(version.subject): version for version in group}
    schema = newest.get(DEFAULT_CONTEXT) or next(iter(newest.values()))
    if any(other.content != schema.content for other in newest.values()):
        advice = "Delete the subject that does not apply" if own else "Register the right one"
        ambiguity = (
            f"the schema id {schema.id} is ambiguous: it is in the subjects "
            f"{' and '.join(version.subject for version in newest.values())}. {advice}"
            f"{'' if own else f' under the subject {origin.subject} of its context'}"
        )
        if related or DEFAULT_CONTEXT not in newest:
            return WriterSchema(schema, ambiguity)
        assumption = (
            f"The {origin.part}s of {origin.topic} are decoded with {schema.subject} from the "
            f"default context, although {ambiguity}."
        )
        return WriterSchema(schema, assumption=assumption)
    if own:
        return WriterSchema(schema, follows_renames=True)
    # A subject that is named after the record belongs to all topics with that record.
    alike = [version for version in group if version.content == schema.content]
    named = [version for version in alike if not _is_of_topic(version)]
    candidates = named or ([] if catalog.in_any_context(origin.subject) else alike)
    is_clear = len({version.subject for version in candidates}) == 1
    return WriterSchema(candidates[-1], follows_renames=True) if is_clear else WriterSchema(schema)


def named_versions(catalog: Catalog, name: str) -> list[SchemaVersion]:
    """Return the versions of `SUBJECT`, or the one of `SUBJECT@VERSION` even if it is deleted."""
    match = re.fullmatch(r"(.+)@([0-9]{1,10})", name)
    version = match and catalog.version(match[1], int(match[2]))
    return catalog.live(name) or ([version] if version else [])


def own_subject(catalog: Catalog, origin: Origin) -> str:
    """Return a topic's subject: the one in the default context, unless only another has one."""
    subjects = [name for name in catalog.in_any_context(origin.subject) if catalog.live(name)]
    return subjects[0] if len(subjects) == 1 else origin.subject


def unqualified(subject: str) -> str:
    """Return a subject without its context."""
    return subject.removeprefix(f":{context_of(subject)}:")


def _is_of_topic(version: SchemaVersion) -> bool:
    return version.subject.endswith(("-key", "-value"))

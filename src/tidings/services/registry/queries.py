"""Handlers for read-only requests."""

from contextlib import suppress

from msgspec.structs import replace

from tidings import __version__
from tidings.data.schemas.catalog import DEFAULT_CONTEXT, context_of, same
from tidings.data.schemas.formats import FORMATS
from tidings.data.schemas.parsed_schema import InvalidSchema
from tidings.data.schemas.topic_records import SchemaVersion
from tidings.services.registry.requests import VERSION_MAX, RegistryError, Reply, Request
from tidings.services.registry.state import Registry, content, schema_json

REGISTRY_ID = "schema-registry"
"""The default id of a schema registry."""


def nothing(_registry: Registry, _request: Request) -> Reply:
    """Respond to a liveness check."""
    return Reply({})


def types(_registry: Registry, _request: Request) -> Reply:
    """Return the supported schema formats."""
    return Reply(list(FORMATS))


def contexts(registry: Registry, request: Request) -> Reply:
    """Return the names of the contexts."""
    return Reply(request.page(registry.catalog.contexts()))


def cluster_id(registry: Registry, _request: Request) -> Reply:
    """Return the Kafka cluster id and the registry id."""
    clusters = {"kafka-cluster": registry.cluster_id, "schema-registry-cluster": REGISTRY_ID}
    return Reply({"scope": {"path": [], "clusters": clusters}, "id": ""})


def server_version(_registry: Registry, _request: Request) -> Reply:
    """Return the version of this server."""
    return Reply({"version": __version__, "commitId": ""})


# By id ------------------------------------------------------------------------------------------


def by_id(registry: Registry, request: Request, schema_id: str) -> Reply:
    """Return a schema by id. Deserializers send this request."""
    matching = _with_id(registry, request, schema_id)
    body = content(_rendered(registry, request, matching[0]), request)
    if request.flag("fetchMaxId"):
        body["maxId"] = registry.catalog.next_id(context_of(matching[0].subject)) - 1
    return Reply(body)


def text_by_id(registry: Registry, request: Request, schema_id: str) -> Reply:
    """Return only the schema text for an id."""
    return Reply(_rendered(registry, request, _with_id(registry, request, schema_id)[0]).schema)


def subjects_of_id(registry: Registry, request: Request, schema_id: str) -> Reply:
    """Return the subjects that use a schema id."""
    matching = _shown(request, _with_id(registry, request, schema_id))
    return Reply(request.page(list(dict.fromkeys(schema.subject for schema in matching))))


def versions_of_id(registry: Registry, request: Request, schema_id: str) -> Reply:
    """Return the subject versions that use a schema id."""
    matching = _shown(request, _with_id(registry, request, schema_id))
    places = [{"subject": schema.subject, "version": schema.version} for schema in matching]
    return Reply(request.page(places))


def by_guid(registry: Registry, request: Request, guid: str) -> Reply:
    """Return a schema by GUID, the identifier that records carry in a header."""
    return Reply(content(_rendered(registry, request, _with_guid(registry, guid)[0]), request))


def ids_of_guid(registry: Registry, _request: Request, guid: str) -> Reply:
    """Return the schema ids for a GUID, at most one per context."""
    ids = {context_of(schema.subject): schema.id for schema in _with_guid(registry, guid)}
    return Reply([{"context": context, "id": number} for context, number in ids.items()])


def _with_guid(registry: Registry, guid: str) -> list[SchemaVersion]:
    matching = registry.catalog.with_guid(guid.lower())
    if not matching:
        raise RegistryError(40403, f"Schema {guid} not found")
    return matching


def _shown(request: Request, schemas: list[SchemaVersion]) -> list[SchemaVersion]:
    return [schema for schema in schemas if request.flag("deleted") or not schema.deleted]


def _with_id(registry: Registry, request: Request, text: str) -> list[SchemaVersion]:
    """Return the versions that use a schema id. Versions of the requested subject come first."""
    if not text.isascii() or not text.isdigit() or len(text) > len(str(VERSION_MAX)):
        raise RegistryError(
            404, f"A schema id must be an integer up to {VERSION_MAX}, not {text!r}"
        )
    subject = request.text("subject")
    contexts = [context_of(subject)]
    if subject and contexts == [DEFAULT_CONTEXT]:
        # Another context may have a subject of this name.
        contexts += [
            other_context
            for other_context in registry.catalog.contexts()
            if f":{other_context}:{subject}" in registry.catalog.subjects
        ]
    for context in contexts:
        matching = registry.catalog.with_id(context, int(text))
        if matching:
            # Callers use the first match. Prefer the id's owner, as `consume --decode` does.
            owner = registry.catalog.owner(context, int(text))
            return sorted(
                matching,
                key=lambda schema: (
                    schema.subject != subject,
                    owner is not None and not same(schema, owner),
                    schema.deleted,
                ),
            )
    raise RegistryError(40403, f"Schema {text} not found")


def _rendered(registry: Registry, request: Request, schema: SchemaVersion) -> SchemaVersion:
    """Return a schema in the requested format."""
    form = request.text("format")
    if not form:
        return schema
    try:
        return replace(schema, schema=registry.parser.parse(schema).rendered(form))
    except InvalidSchema as error:
        raise RegistryError(42201, f"The schema cannot be sent in this format: {error}") from error


# By subject -------------------------------------------------------------------------------------


def schemas(registry: Registry, request: Request) -> Reply:
    """Return all schemas."""
    prefix = request.text("subjectPrefix")
    matching = []
    for subject, versions in registry.catalog.subjects.items():
        shown = _shown(request, list(versions.values()))
        if subject.startswith(prefix) or prefix == ":*:":
            matching += shown[-1:] if request.flag("latestOnly") else shown
    return Reply([schema_json(schema, request) for schema in request.page(matching)])


def subjects(registry: Registry, request: Request) -> Reply:
    """Return the names of all subjects."""
    prefix = request.text("subjectPrefix")
    only_deleted = request.flag("deletedOnly")
    names = []
    for subject, versions in registry.catalog.subjects.items():
        is_live = any(not schema.deleted for schema in versions.values())
        is_wanted = not is_live if only_deleted else is_live or request.flag("deleted")
        if is_wanted and (subject.startswith(prefix) or prefix == ":*:"):
            names.append(subject)
    return Reply(request.page(sorted(names)))


def versions(registry: Registry, request: Request, subject: str) -> Reply:
    """Return a subject's version numbers."""
    only_deleted = request.flag("deletedOnly")
    stored = registry.versions(subject, deleted=only_deleted or request.flag("deleted"))
    numbers = [schema.version for schema in stored if schema.deleted or not only_deleted]
    if not numbers:
        raise RegistryError(40401, f"Subject '{subject}' has no deleted versions.")
    return Reply(request.page(numbers))


def version(registry: Registry, request: Request, subject: str, version: str) -> Reply:
    """Return a version of a subject."""
    schema = _version(registry, request, subject, version)
    return Reply(schema_json(_rendered(registry, request, schema), request))


def _version(registry: Registry, request: Request, subject: str, version: str) -> SchemaVersion:
    """Return a version. An unqualified subject is also looked up in other contexts."""
    is_deleted = request.flag("deleted")
    for name in registry.names(subject):
        with suppress(RegistryError):
            return registry.version(name, version, deleted=is_deleted)
    return registry.version(subject, version, deleted=is_deleted)


def version_text(registry: Registry, request: Request, subject: str, version: str) -> Reply:
    """Return only the schema text for a version."""
    schema = _version(registry, request, subject, version)
    return Reply(_rendered(registry, request, schema).schema)


def referenced_by(registry: Registry, request: Request, subject: str, version: str) -> Reply:
    """Return the ids of the schemas that refer to a version."""
    target = registry.version(subject, version, deleted=True)
    referring = _shown(request, [user for user, _ in registry.catalog.referring([target])])
    return Reply(request.page(sorted({schema.id for schema in referring})))


def with_metadata(registry: Registry, request: Request, subject: str) -> Reply:
    """Return the latest version whose metadata has the requested properties."""
    keys, values = request.query.get("key", ()), request.query.get("value", ())
    required = dict(zip(keys, values, strict=False)).items()
    for schema in reversed(registry.versions(subject, deleted=request.flag("deleted"))):
        if all(schema.properties.get(key) == value for key, value in required):
            return Reply(schema_json(_rendered(registry, request, schema), request))
    raise RegistryError(40402, f"No version of subject '{subject}' has this metadata.")

"""Checks whether a schema is compatible with the versions of its subject."""

from collections.abc import Iterator, Sequence
from itertools import batched
from typing import NamedTuple

from tidings.data.schemas.parsed_schema import InvalidSchema, ParsedSchema
from tidings.data.schemas.topic_records import CONFIG, SchemaVersion
from tidings.services.registry.bodies import SchemaBody, check_new, parse, schema_of
from tidings.services.registry.requests import RegistryError, Reply, Request, version_number
from tidings.services.registry.state import Registry

PROBLEMS_MAX = 50
"""The number of problems after which a comparison stops."""

AT_ONCE = 100
"""The number of versions that are parsed in one batch, since protoc is slow to start."""


def check_all(registry: Registry, request: Request, subject: str) -> Reply:
    """Check a schema against its subject's versions, as registering it would."""
    return _check(registry, request, subject, None)


def check_one(registry: Registry, request: Request, subject: str, version: str) -> Reply:
    """Return whether a schema is compatible with one version."""
    if registry.catalog.live(subject):
        return _check(registry, request, subject, [registry.version(subject, version)])
    if version_number(version) is not None:
        raise RegistryError(40402, f"Version {version} not found.")
    return _check(registry, request, subject, [])


def _check(
    registry: Registry, request: Request, subject: str, others: Sequence[SchemaVersion] | None
) -> Reply:
    is_verbose = request.flag("verbose")
    try:
        schema = schema_of(registry, subject, request.read(SchemaBody))
        parsed = parse(registry, schema)
        check_new(parsed)
    except RegistryError as error:
        if not is_verbose:
            raise
        return Reply({"is_compatible": False, "messages": [str(error)]})
    findings = compare(registry, schema, parsed, others)
    details = {"messages": findings.problems} if is_verbose else {}
    if is_verbose and findings.notes:
        # Keep notes out of `messages`: Confluent's Maven plugin treats any message as a failure.
        details["notes"] = findings.notes
    return Reply({"is_compatible": not findings.problems, **details}, notes=findings.notes)


class Findings(NamedTuple):
    """The result of comparing a schema with earlier versions."""

    problems: list[str]
    """Violations of the subject's compatibility level."""
    notes: list[str]
    """Reasons why other registries would reject the schema. Set only if there are no problems."""


def compare(
    registry: Registry,
    new: SchemaVersion,
    parsed: ParsedSchema,
    others: Sequence[SchemaVersion] | None = None,
) -> Findings:
    """Compare a schema with `others`, or with the versions required by the compatibility level."""
    level = registry.level(new.subject)
    if not (level.reads_old or level.is_read):
        return Findings([], [])
    findings = Findings([], [])
    is_lenient = registry.setting(CONFIG, new.subject).get("compatibilityPolicy") == "LENIENT"
    for other, old in _parsed(registry, _to_check(registry, new) if others is None else others):
        if other.schema_type != new.schema_type:
            relation = f"version {other.version} is {other.schema_type}, not {new.schema_type}"
            findings.problems.append(relation)
        elif isinstance(old, InvalidSchema):
            findings.problems.append(f"version {other.version} cannot be compared: {old}")
        else:
            pairs = [(parsed, old, "cannot read")] if level.reads_old else []
            if level.is_read:
                pairs.append((old, parsed, "cannot be read by"))
            for reader, writer, relation in pairs:
                _add(
                    findings,
                    reader,
                    writer,
                    f"{relation} version {other.version}",
                    is_lenient=is_lenient,
                )
        if len(findings.problems) >= PROBLEMS_MAX:
            break
    return findings if not findings.problems else findings._replace(notes=[])


def _add(
    findings: Findings,
    reader: ParsedSchema,
    writer: ParsedSchema,
    description: str,
    *,
    is_lenient: bool,
) -> None:
    """Add the reasons why the reader schema cannot read the writer schema's data."""
    problems = reader.misreads(writer, is_lenient=is_lenient)
    findings.problems.extend(f"{description}: {problem}" for problem in problems)
    if not problems and len(findings.notes) < PROBLEMS_MAX:
        findings.notes.extend(
            "every value is compatible, but Confluent Schema Registry would report: "
            f"{description}: {objection}"
            for objection in reader.objections(writer, is_lenient=is_lenient)
        )


def _parsed(
    registry: Registry, versions: Sequence[SchemaVersion]
) -> Iterator[tuple[SchemaVersion, ParsedSchema | InvalidSchema]]:
    """Yield versions with their parsed schemas, keeping only a few in memory at a time."""
    for chunk in batched(versions, AT_ONCE, strict=False):
        yield from zip(chunk, registry.parser.parse_all(chunk), strict=True)


def _to_check(registry: Registry, new: SchemaVersion) -> Sequence[SchemaVersion]:
    """Return the versions that a new schema must be compatible with, newest first."""
    live = registry.catalog.live(new.subject)[::-1]
    group = registry.setting(CONFIG, new.subject).get("compatibilityGroup")
    if group:
        group_value = new.properties.get(str(group))
        live = [schema for schema in live if schema.properties.get(str(group)) == group_value]
    return live if registry.level(new.subject).is_transitive else live[:1]

"""JSON Schema, draft 4 and later. Schemas are never fetched from URLs.

Other registries decide compatibility by structural rules (`rules`). A change that those allow
is compatible, even if it invalidates old values. If they reject a change, `containment` may
still prove that every old value is valid under the new schema.
"""

import json
import re
from collections.abc import Sequence
from functools import cached_property
from typing import Any, Final, NoReturn
from urllib.parse import urljoin

import msgspec
from jsonschema import (
    Draft4Validator,
    Draft6Validator,
    Draft7Validator,
    Draft201909Validator,
    Draft202012Validator,
)
from jsonschema.exceptions import best_match
from referencing import Registry, Resource, Specification
from referencing.exceptions import NoSuchResource
from referencing.jsonschema import specification_with

from tidings.data.schemas.json_schema.containment import Containment
from tidings.data.schemas.json_schema.loader import draft_of, load
from tidings.data.schemas.json_schema.node import Document, Node
from tidings.data.schemas.json_schema.parts import SchemaNode
from tidings.data.schemas.json_schema.patterns import with_patterns
from tidings.data.schemas.json_schema.rules import TooComplex, objections
from tidings.data.schemas.json_text import compact, first_json
from tidings.data.schemas.json_values import parse_json, reformatted
from tidings.data.schemas.parsed_schema import (
    InvalidSchema,
    JsonDialect,
    Losses,
    ParsedSchema,
    Referenced,
    SchemaSource,
    identity_of,
)
from tidings.data.schemas.record_types import RecordType
from tidings.types import Json

PROBLEMS_MAX: Final = 20
"""The maximum number of problems to report."""

_VALIDATORS: Final[dict[int, Any]] = {
    4: Draft4Validator,
    6: Draft6Validator,
    7: Draft7Validator,
    2019: Draft201909Validator,
    2020: Draft202012Validator,
}


class JsonSchema:
    """A JSON schema together with the schemas that it references."""

    def __init__(self, source: SchemaSource) -> None:
        """Parse a schema.

        Raises:
            InvalidSchema: The text is not a JSON object or boolean.
        """
        self.document, self.text = first_json(source.text)
        if not isinstance(self.document, dict | bool):
            raise InvalidSchema("invalid JSON schema: expected an object or a boolean")
        self.references = source.references
        content = json.dumps(self.document, sort_keys=True)
        self.identity = identity_of(content.encode(), source.references)

    def faults(self) -> Sequence[str]:
        """See `ParsedSchema`. Reports invalid keyword values and unresolvable references."""
        try:
            self._parts  # noqa: B018 -- it is read here
        except InvalidSchema as error:
            return [f"invalid JSON schema: {error}"]
        return ()

    def misreads(self, writer: ParsedSchema, *, is_lenient: bool = False) -> list[str]:
        """See `ParsedSchema`. Reports why a writer's value may be invalid under this schema."""
        assert isinstance(writer, JsonSchema), "only schemas of the same format are compared"
        try:
            problems = objections(self._parts, writer._parts, is_lenient=is_lenient)  # noqa: SLF001 -- of the same class
        except InvalidSchema as error:
            return [f"a schema cannot be compared: {error}"]
        except TooComplex, RecursionError:
            return ["#: the schemas are too complex to be compared"]
        return problems[:PROBLEMS_MAX] if problems and not self.accepts_all_of(writer) else []

    def objections(self, writer: ParsedSchema, *, is_lenient: bool = False) -> list[str]:
        """See `ParsedSchema`. Applies the structural rules of other registries."""
        assert isinstance(writer, JsonSchema), "only schemas of the same format are compared"
        problems = objections(self._parts, writer._parts, is_lenient=is_lenient)  # noqa: SLF001 -- see above
        return problems[:PROBLEMS_MAX]

    def accepts_all_of(self, writer: JsonSchema) -> bool:
        """Return whether all of the writer's values are provably valid under this schema.

        A required property that has a default counts as optional.
        """
        try:
            return not Containment().problems(self._node, writer._node)
        except AttributeError, KeyError, TypeError, ValueError, RecursionError:
            return False  # Registries also accept keywords with meaningless values.

    def rendered(self, form: str) -> str:
        """See `ParsedSchema`."""
        return compact(self.document, is_sorted=True) if form == "normalized" else self.text

    def record_type(self, payload: bytes) -> RecordType:
        """See `ParsedSchema`. The name is the schema's title, which is optional."""
        del payload
        return self._record_type

    def decode(
        self, payload: bytes, losses: Losses | None = None, *, names_types: bool = False
    ) -> Json | object:
        """See `ParsedSchema`. The value is not validated."""
        del losses, names_types
        return parse_json(payload.decode())

    def to_json(
        self,
        payload: bytes,
        dialect: JsonDialect = JsonDialect.EDITABLE,
        losses: Losses | None = None,
    ) -> str:
        """See `ParsedSchema`. The payload is already JSON."""
        del losses
        if dialect is JsonDialect.PRINTED:
            return reformatted(payload.decode())
        # The text is embedded in other JSON, so it must be valid itself.
        msgspec.json.decode(payload, type=msgspec.Raw)
        return payload.decode()

    def encode(self, text: str, like: bytes | None = None, losses: Losses | None = None) -> bytes:
        """See `ParsedSchema`."""
        del like, losses
        try:
            error = best_match(self._node.document.validator.iter_errors(json.loads(text)))
        except re.error as failure:
            raise ValueError(
                f"the pattern {failure.pattern!r} cannot be used: {failure}"
            ) from failure
        if error is not None:
            raise ValueError(f"the value does not match the schema: {error.message}")
        return text.encode()

    @cached_property
    def _record_type(self) -> RecordType:
        document = self.document if isinstance(self.document, dict) else {}
        title, properties = document.get("title"), document.get("properties")
        properties = properties if isinstance(properties, dict) else {}
        names = document.get("required")
        required = (
            name
            for name, part in properties.items()
            if isinstance(names, list) and name in names and isinstance(part, dict)
            if isinstance(part.get("type"), str) and part["type"] != "null"
        )
        name = title if isinstance(title, str) else ""
        return RecordType(name, frozenset(properties), frozenset(required))

    @cached_property
    def _parts(self) -> SchemaNode:
        return load(
            self.document, {name: schema.document for name, schema in self._referred.items()}
        )

    @cached_property
    def _referred(self) -> dict[str, JsonSchema]:
        """The directly and indirectly referenced schemas, by name."""
        by_name: dict[str, JsonSchema] = {}
        waiting = list(self.references)
        while waiting:
            name, schema = waiting.pop(0)
            assert isinstance(schema, JsonSchema), (
                "a schema only references schemas of the same format"
            )
            if name not in by_name:
                by_name[name] = schema
                waiting += schema.references
        return by_name

    @cached_property
    def _node(self) -> Node:
        draft = draft_of(self.document)
        self._check_patterns(draft)
        kind = with_patterns(_VALIDATORS[draft])
        specification: Specification[Any] = specification_with(kind.META_SCHEMA["$schema"])
        plain = _without_draft(self.document)
        root = specification.create_resource(plain)
        base = root.id() or ""
        registry = _registry(base, self.references, draft).with_resource(base, root)
        document = Document(kind(plain, registry=registry), specification, draft <= 7)
        return Node(plain, registry.resolver(base), document)

    def _check_patterns(self, draft: int) -> None:
        """Reject patterns that jsonschema would pass to `re`, where matching may never finish.

        Raises:
            ValueError: The schema has such patterns.
        """
        schemas = [self, *self._referred.values()]
        if any('"pattern' in schema.text for schema in schemas) and any(
            '"unevaluatedProperties"' in schema.text
            or schema.text.count('"$schema"') > 1
            or draft_of(schema.document) != draft
            for schema in schemas
        ):
            raise ValueError(
                "patterns cannot be checked with mixed drafts or unevaluatedProperties"
            )


def parse_all(sources: Sequence[SchemaSource]) -> list[ParsedSchema | InvalidSchema]:
    """Parse schemas, and return the parsed schema or the error for each source."""
    results: list[ParsedSchema | InvalidSchema] = []
    for source in sources:
        try:
            results.append(JsonSchema(source))
        except InvalidSchema as error:
            results.append(error)
    return results


def _without_draft(document: Json) -> Json:
    """Remove `$schema`, which would make jsonschema switch to its own validator class."""
    if not isinstance(document, dict):
        return document
    return {key: value for key, value in document.items() if key != "$schema"}


def _registry(base: str, references: Sequence[Referenced], draft: int) -> Registry[Json]:
    """Return a registry of referenced schemas, keyed by name and by URL relative to `base`."""
    resources: dict[str, Resource[Json]] = {}
    waiting = [(base, reference) for reference in references]
    while waiting:
        url, (name, schema) = waiting.pop(0)
        assert isinstance(schema, JsonSchema), "a schema only references schemas of the same format"
        own = draft_of(schema.document)
        specification: Specification[Any] = specification_with(
            _VALIDATORS[own].META_SCHEMA["$schema"]
        )
        document = _without_draft(schema.document) if own == draft else schema.document
        resource = specification.create_resource(document)
        for uri in (name, urljoin(url, name), resource.id()):
            if uri:
                resources.setdefault(uri.removesuffix("#"), resource)
        waiting += [
            (resource.id() or urljoin(url, name), reference) for reference in schema.references
        ]
    empty: Registry[Json] = Registry(retrieve=_refuse)  # type: ignore[call-arg] # attrs made it
    return empty.with_resources(resources.items())


def _refuse(uri: str) -> NoReturn:
    """Reject remote references, because a schema must not make the broker open connections."""
    raise NoSuchResource(ref=uri)  # type: ignore[call-arg] # attrs made it

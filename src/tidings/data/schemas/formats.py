"""Parses schemas of any format. A format's module is imported on first use."""

from collections import OrderedDict
from collections.abc import Sequence
from importlib import import_module

from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.parsed_schema import InvalidSchema, ParsedSchema, Referenced, SchemaSource
from tidings.data.schemas.topic_records import SchemaVersion

AVRO = "AVRO"

FORMATS = {"JSON": "json_schema", "PROTOBUF": "protobuf", AVRO: "avro"}
"""Maps each schema format to the module that implements it."""

TEXT_MAX = 8 * 1024 * 1024
"""The cache limit, in characters of schema text. The parsed form is about 20 times as large."""

IDENTITIES_MAX = 100_000
"""The maximum number of cached schema identities. This cache avoids reparsing most schemas."""

_Key = tuple[str, str, tuple[tuple[str, bytes], ...]]
"""The cache key of a parsed schema: its format, text and the identities of its references."""


_Seen = dict[tuple[str, int], ParsedSchema | InvalidSchema]
"""Maps each referenced version to its parsed schema or its parse error."""


class Parser:
    """Parses the schemas of a catalog, and caches them."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        self._parsed: OrderedDict[_Key, ParsedSchema] = OrderedDict()
        self._characters = 0
        self._identities: OrderedDict[_Key, bytes] = OrderedDict()

    def parse(self, schema: SchemaVersion) -> ParsedSchema:
        """Parse a schema.

        Raises:
            InvalidSchema: It is malformed, or refers to a missing schema.
        """
        (parsed,) = self.parse_all([schema])
        if isinstance(parsed, InvalidSchema):
            raise parsed
        return parsed

    def parse_all(self, schemas: Sequence[SchemaVersion]) -> list[ParsedSchema | InvalidSchema]:
        """Parse several schemas at once, which is faster than parsing them individually.

        Return the parsed schema or the error for each input.
        """
        try:
            return self._parse_all(schemas, {})
        except RecursionError:
            return [InvalidSchema("the chain of references is too long")] * len(schemas)

    def identities(self, schemas: Sequence[SchemaVersion]) -> list[bytes | None]:
        """Return the identity of each schema, or None for an invalid schema.

        Equivalent schemas have the same identity.
        """
        identities: dict[int, bytes | None] = {}
        unknown = []
        for index, schema in enumerate(schemas):
            try:
                key = _key(schema, self._referenced(schema, {}))
            except InvalidSchema:
                identities[index] = None
                continue
            if key in self._identities:
                identities[index] = self._identities[key]
            else:
                unknown.append(index)
        parsed = self.parse_all([schemas[index] for index in unknown])
        for index, result in zip(unknown, parsed, strict=True):
            identities[index] = None if isinstance(result, InvalidSchema) else result.identity
        return [identities[index] for index in range(len(schemas))]

    def _parse_all(
        self, schemas: Sequence[SchemaVersion], seen: _Seen
    ) -> list[ParsedSchema | InvalidSchema]:
        outcomes: list[ParsedSchema | InvalidSchema | None] = [None] * len(schemas)
        sources: dict[str, dict[int, tuple[_Key, SchemaSource]]] = {}
        for index, schema in enumerate(schemas):
            try:
                referenced = self._referenced(schema, seen)
            except InvalidSchema as error:
                outcomes[index] = error
                continue
            key = _key(schema, referenced)
            cached = self._parsed.get(key)
            if cached is None:
                source = SchemaSource(schema.schema, referenced)
                sources.setdefault(schema.schema_type, {})[index] = key, source
            else:
                self._parsed.move_to_end(key)
                outcomes[index] = cached
        for kind, group in sources.items():
            parse = import_module(f"tidings.data.schemas.{FORMATS[kind]}.schema").parse_all
            results = parse([source for _, source in group.values()])
            for (index, (key, _)), outcome in zip(group.items(), results, strict=True):
                outcomes[index] = outcome
                if not isinstance(outcome, InvalidSchema):
                    self._remember(key, outcome)
                    # Also cache the canonical text, which is stored and compared with the next
                    # version.
                    self._remember((key[0], outcome.text, key[2]), outcome)
        return [outcome for outcome in outcomes if outcome is not None]

    def _remember(self, key: _Key, schema: ParsedSchema) -> None:
        self._identities[key] = schema.identity
        if len(self._identities) > IDENTITIES_MAX:
            self._identities.popitem(last=False)
        if key not in self._parsed:
            self._characters += len(key[1])
        self._parsed[key] = schema
        while self._characters > TEXT_MAX and len(self._parsed) > 1:
            (_, text, _), _ = self._parsed.popitem(last=False)
            self._characters -= len(text)

    def _referenced(self, schema: SchemaVersion, seen: _Seen) -> list[Referenced]:
        """Resolve a schema's references. `seen` caches the references already visited.

        Raises:
            InvalidSchema: A referenced schema is missing or invalid.
        """
        if schema.schema_type not in FORMATS:
            raise InvalidSchema(f"{schema.schema_type} is not a known schema format")
        resolved = []
        for reference in schema.references:
            where = f"version {reference.version} of {reference.subject}"
            referred = self._catalog.referred(schema.subject, reference)
            if referred is None:
                raise InvalidSchema(
                    f"the reference {reference.name!r} points to {where}: not found"
                )
            if referred.schema_type != schema.schema_type:
                raise InvalidSchema(f"{where} has a different schema format")
            key = referred.subject, referred.version
            if key not in seen:
                seen[key] = InvalidSchema("the references are circular")
                (seen[key],) = self._parse_all([referred], seen)
            parsed = seen[key]
            if isinstance(parsed, InvalidSchema):
                raise InvalidSchema(f"{where} cannot be used: {parsed}")
            resolved.append(Referenced(reference.name, parsed))
        return resolved


def _key(schema: SchemaVersion, referenced: Sequence[Referenced]) -> _Key:
    names = tuple((name, parsed.identity) for name, parsed in referenced)
    return schema.schema_type, schema.schema, names

"""The type graph of an Avro schema.

Every reference to a named type is the same object, so a recursive schema is a cycle. The rules are
those of Avro's Java library, which other registries use. Some rules apply only to new schemas, so
that schemas accepted by an older registry stay usable.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from math import floor, isfinite, isnan, log10
from typing import Final

from tidings.data.schemas.parsed_schema import InvalidSchema
from tidings.types import Json

PRIMITIVES: Final = ("null", "boolean", "int", "long", "float", "double", "bytes", "string")

NAMED: Final = ("record", "enum", "fixed")

_UNKNOWN: Final = "unknown"
"""The kind of a type that is referenced before its definition."""

_RESERVED: Final = frozenset(
    ("doc", "fields", "items", "name", "namespace", "size", "symbols", "values", "type", "aliases")
)
_FIELD_KEYS: Final = frozenset(("default", "doc", "name", "order", "type", "aliases"))
"""The reserved attributes of fields. All others are kept unchanged."""

_ORDERS: Final = ("ascending", "descending", "ignore")

_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")

_SIZE_MAX: Final = 2**31 - 9
"""The maximum size of a fixed type: the longest array in Java."""

MISSING: Final = object()
"""The sentinel for a missing default, since a default can be null."""


@dataclass(slots=True, eq=False)
class AvroField:
    """A field of a record. The field's type is stored in the record's `parts`."""

    name: str
    doc: str | None
    default: Json
    order: str
    aliases: list[str]
    attributes: dict[str, Json]
    written: bytes | None = None
    """The encoded default value, cached on first use."""


@dataclass(slots=True, eq=False)
class AvroType:
    """A node in the type graph."""

    kind: str
    """The name of a primitive type, or record, enum, fixed, array, map or union."""
    parts: list[AvroType] = field(default_factory=list)
    """The child types: a record's field types, a union's members, an array's item type or a map's
    value type.
    """
    attributes: dict[str, Json] = field(default_factory=dict)
    """Custom attributes, and the attributes of logical types."""
    name: str = ""
    """The full name, including the namespace."""
    aliases: list[str] = field(default_factory=list)
    """The full names of the aliases. An alias that starts with a dot has no namespace."""
    doc: str | None = None
    fields: list[AvroField] = field(default_factory=list)
    is_error: bool = False
    """Whether the record is an Avro protocol's error type."""
    symbols: list[str] = field(default_factory=list)
    default: str | None = None
    """An enum's fallback for unknown symbols."""
    size: int = 0
    by_name: dict[str, int] = field(default_factory=dict)
    """Maps each field name of a record to the field's index."""

    @property
    def short_name(self) -> str:
        """The name without its namespace."""
        return self.name.rpartition(".")[2]

    @property
    def space(self) -> str:
        """The namespace."""
        return self.name.rpartition(".")[0]

    @property
    def logical(self) -> str:
        """The logical type, or "" if it is absent or invalid. Invalid logical types are ignored."""
        name = self.attributes.get("logicalType")
        if not isinstance(name, str) or self.kind not in _LOGICAL.get(name, ()):
            return ""
        if self.kind == "fixed" and name in _SIZES and self.size != _SIZES[name]:
            return ""
        return "" if name == "decimal" and not self._is_decimal() else name

    def _is_decimal(self) -> bool:
        precision, scale = self.attributes.get("precision"), self.attributes.get("scale", 0)
        if type(precision) is not int or type(scale) is not int:
            return False
        most = floor(log10(2) * (8 * self.size - 1)) if self.kind == "fixed" else precision
        return 0 < precision <= most and 0 <= scale <= precision


_LOGICAL: Final[Mapping[str, tuple[str, ...]]] = {
    "date": ("int",),
    "time-millis": ("int",),
    "time-micros": ("long",),
    "timestamp-millis": ("long",),
    "timestamp-micros": ("long",),
    "timestamp-nanos": ("long",),
    "local-timestamp-millis": ("long",),
    "local-timestamp-micros": ("long",),
    "local-timestamp-nanos": ("long",),
    "decimal": ("bytes", "fixed"),
    "big-decimal": ("bytes",),
    "uuid": ("string", "fixed"),
    "duration": ("fixed",),
}
"""The underlying types that each logical type allows."""

_SIZES: Final = {"uuid": 16, "duration": 12}


class AvroReader:
    """Parses a sequence of schemas, each of which can use the types defined by earlier ones."""

    def __init__(self) -> None:
        self.types: dict[str, AvroType] = {}
        """The named types."""
        self.faults: list[str] = []
        """The problems, with their locations, that prevent the schema from being registered
        as new.
        """
        # The locations of forward references.
        self._open: list[tuple[list[AvroType], int, str]] = []
        self._defaults: list[tuple[AvroType, int, str]] = []

    def read(self, document: Json) -> AvroType:
        """Return the type that a document defines.

        Raises:
            InvalidSchema: The document is invalid. The message gives the location.
        """
        self.faults, self._open, self._defaults = [], [], []
        (root,) = top = self._parts([("#", document)], "")
        self._check_defaults()
        if self._open:
            for parts, index, where in self._open:
                name = parts[index].name
                if name not in self.types:
                    raise InvalidSchema(f"{where}: unknown type {name!r}")
                parts[index] = self.types[name]
            (root,) = top
            self._check_defaults()
        return root

    def _parts(self, documents: list[tuple[str, Json]], space: str) -> list[AvroType]:
        types = [self._type(document, space, where) for where, document in documents]
        for index, part in enumerate(types):
            if part.kind == _UNKNOWN:
                self._open.append((types, index, documents[index][0]))
        return types

    def _type(self, document: Json, space: str, where: str) -> AvroType:
        match document:
            case str():
                return self._named(document, space)
            case list():
                return self._union(document, space, where)
            case {"type": str(kind)}:
                pass
            case dict():
                raise InvalidSchema(f"{where}: 'type' must be a string here")
            case _:
                raise InvalidSchema(f"{where}: {document!r} is not a type")
        if kind in PRIMITIVES:
            avro_type = AvroType(kind)
        elif kind == "array" or kind == "map":  # noqa: PLR1714 -- mypy narrows these
            below = "items" if kind == "array" else "values"
            if below not in document:
                raise InvalidSchema(f"{where}: the {kind} has no {below!r}")
            avro_type = AvroType(kind, self._parts([(f"{where}/{below}", document[below])], space))
        elif kind in ("record", "error", "enum", "fixed"):
            avro_type = self._definition(document, kind, space, where)
        else:
            return self._named(kind, space)
        reserved = _RESERVED | {"default"} if kind == "enum" else _RESERVED
        avro_type.attributes = {
            key: value for key, value in document.items() if key not in reserved
        }
        if avro_type.kind in NAMED:
            self._define(avro_type, where)
        return avro_type

    def _named(self, name: str, space: str) -> AvroType:
        if name in PRIMITIVES:
            return AvroType(name)
        full = f"{space}.{name}" if space and "." not in name else name
        existing = self.types.get(full) or self.types.get(name)
        return existing or AvroType(_UNKNOWN, name=full)

    def _union(self, document: list[Json], space: str, where: str) -> AvroType:
        located = [(f"{where}/{index}", member) for index, member in enumerate(document)]
        members = self._parts(located, space)
        names = set()
        for (member_path, _), member in zip(located, members, strict=True):
            if member.kind == "union":
                raise InvalidSchema(f"{member_path}: a union cannot directly contain a union")
            if member.kind != _UNKNOWN and branch_name(member) in names:
                raise InvalidSchema(f"{member_path}: the union has {branch_name(member)!r} twice")
            names.add(branch_name(member))
        return AvroType("union", members)

    # Types with a name --------------------------------------------------------------------------

    def _definition(self, document: dict[str, Json], kind: str, space: str, where: str) -> AvroType:
        name, namespace = document.get("name"), document.get("namespace")
        if not isinstance(name, str):
            raise InvalidSchema(f"{where}: the {kind} has no name")
        full = _qualified(name, namespace if isinstance(namespace, str) else space)
        if full in PRIMITIVES:
            raise InvalidSchema(f"{where}: {full!r} is a built-in type and cannot be redefined")
        doc = document.get("doc")
        defined = AvroType("record" if kind == "error" else kind, name=full)
        defined.doc = doc if isinstance(doc, str) else None
        defined.is_error = kind == "error"
        defined.aliases = [_qualified(alias, defined.space) for alias in _aliases(document, where)]
        if kind == "enum":
            self._fill_enum(defined, document, where)
        elif kind == "fixed":
            size = document.get("size")
            if type(size) is not int or not 0 <= size <= _SIZE_MAX:
                raise InvalidSchema(f"{where}: the size of {full} is not a non-negative integer")
            defined.size = size
        else:
            self._fill_record(defined, document, where)
        return defined

    def _fill_enum(self, enum: AvroType, document: dict[str, Json], where: str) -> None:
        symbols, default = document.get("symbols"), document.get("default")
        if not isinstance(symbols, list) or not all(isinstance(symbol, str) for symbol in symbols):
            raise InvalidSchema(f"{where}: the enum {enum.name} has no list of symbols")
        if len(set(symbols)) < len(symbols):
            raise InvalidSchema(f"{where}/symbols: the enum {enum.name} has a duplicate symbol")
        if isinstance(default, str) and default not in symbols:
            raise InvalidSchema(f"{where}/default: {default!r} is not a symbol of {enum.name}")
        enum.symbols, enum.default = symbols, default if isinstance(default, str) else None
        for symbol in symbols:
            self._check_name(symbol, f"{where}/symbols", "a symbol")

    def _fill_record(self, record: AvroType, document: dict[str, Json], where: str) -> None:
        fields = document.get("fields")
        if not isinstance(fields, list):
            raise InvalidSchema(f"{where}: the record {record.name} has no list of fields")
        types = []
        for index, definition in enumerate(fields):
            field_path = f"{where}/fields/{index}"
            record_field = _field(definition, field_path)
            if record_field.name in record.by_name:
                raise InvalidSchema(
                    f"{field_path}: {record.name} has the field {record_field.name!r} twice"
                )
            self._check_name(record_field.name, field_path, "a field")
            record.by_name[record_field.name] = index
            record.fields.append(record_field)
            types.append((f"{field_path}/type", definition["type"]))
            if record_field.default is not MISSING:
                self._defaults.append((record, index, field_path))
        record.parts = self._parts(types, record.space)
        for record_field, part in zip(record.fields, record.parts, strict=True):
            if part.kind in ("float", "double") and isinstance(record_field.default, str):
                record_field.default = _number(record_field.default, where)

    def _define(self, avro_type: AvroType, where: str) -> None:
        existing = self.types.setdefault(avro_type.name, avro_type)
        if existing is not avro_type and not _is_same(existing, avro_type, set()):
            raise InvalidSchema(f"{where}: the type {avro_type.name} has a conflicting definition")
        for part in avro_type.name.split("."):
            self._check_name(part, where, "a type or namespace")
        for alias in avro_type.aliases:
            self._check_name(alias.rpartition(".")[2], f"{where}/aliases", "a type")

    # Rules for new schemas ----------------------------------------------------------------------

    def _check_name(self, name: str, where: str, description: str) -> None:
        if _NAME.fullmatch(name) is None:
            self.faults.append(
                f"{where}: {name!r} cannot be the name of {description}: Avro allows A-Z, a-z, _ "
                "and, after the first character, digits"
            )

    def _check_defaults(self) -> None:
        cache: _Known = {}
        for record, index, where in self._defaults:
            if not _default_fits(record, index, cache):
                self.faults.append(
                    f"{where}/default: the default of {record.fields[index].name!r} is not a value "
                    "of its type"
                )


def branch_name(member: AvroType) -> str:
    """Return the name that identifies a member within a union."""
    return member.name or member.kind


def _qualified(name: str, space: str) -> str:
    """Qualify a name with a namespace, unless it contains a dot."""
    return f"{space}.{name}" if space and "." not in name else name


def _aliases(document: dict[str, Json], where: str) -> list[str]:
    aliases = document.get("aliases", [])
    if not isinstance(aliases, list) or not all(isinstance(alias, str) for alias in aliases):
        raise InvalidSchema(f"{where}/aliases: expected a list of names")
    return list(dict.fromkeys(aliases))


def _field(document: Json, where: str) -> AvroField:
    if not isinstance(document, dict) or not isinstance(document.get("name"), str):
        raise InvalidSchema(f"{where}: the field has no name")
    if "type" not in document:
        raise InvalidSchema(f"{where}: the field {document['name']!r} has no type")
    doc, order = document.get("doc"), document.get("order", _ORDERS[0])
    if not isinstance(order, str) or order.lower() not in _ORDERS:
        raise InvalidSchema(f"{where}/order: {order!r} is not one of {', '.join(_ORDERS)}")
    return AvroField(
        document["name"],
        doc if isinstance(doc, str) else None,
        document.get("default", MISSING),
        order.lower(),
        _aliases(document, where),
        {key: value for key, value in document.items() if key not in _FIELD_KEYS},
    )


def _number(text: str, where: str) -> float | str:
    """Parse a numeric default given as a string. As in Java, NaN and infinities stay strings."""
    try:
        number = float(text)
    except ValueError:
        raise InvalidSchema(f"{where}: the default {text!r} is not a number") from None
    if isfinite(number):
        return number
    return "NaN" if isnan(number) else "Infinity" if number > 0 else "-Infinity"


_Known = dict[tuple[int, int], bool]
"""Memoized results of default checks, by record identity and field index."""


def _default_fits(record: AvroType, index: int, cache: _Known) -> bool:
    """Return whether a field has a default that is valid for its type."""
    key = id(record), index
    if key not in cache:
        cache[key] = False  # A default that contains itself would be infinite.
        default = record.fields[index].default
        cache[key] = default is not MISSING and _fits(default, record.parts[index], cache)
    return cache[key]


def _fits(value: Json, kind: AvroType, cache: _Known) -> bool:
    """Return whether a JSON default is valid for a type."""
    match kind.kind:
        case "string" | "bytes" | "enum" | "fixed":
            return isinstance(value, str)
        case "int" | "long":
            bits = 31 if kind.kind == "int" else 63
            return type(value) is int and -(2**bits) <= value < 2**bits
        case "float" | "double":
            return type(value) in (int, float) or value in ("NaN", "Infinity", "-Infinity")
        case "boolean":
            return type(value) is bool
        case "null":
            return value is None
        case "array":
            return isinstance(value, list) and all(
                _fits(item, kind.parts[0], cache) for item in value
            )
        case "map":
            return isinstance(value, dict) and all(
                _fits(item, kind.parts[0], cache) for item in value.values()
            )
        case "union":
            return any(_fits(value, member, cache) for member in kind.parts)
        case _:
            return isinstance(value, dict) and all(
                _fits(value[member.name], kind.parts[index], cache)
                if member.name in value
                else _default_fits(kind, index, cache)
                for index, member in enumerate(kind.fields)
            )


def _is_same(first: AvroType, other: AvroType, assumed: set[tuple[int, int]]) -> bool:
    """Return whether two definitions are equal except for documentation."""
    if first is other or (id(first), id(other)) in assumed:
        return True
    assumed.add((id(first), id(other)))

    def own(avro_type: AvroType) -> Iterator[object]:
        yield from (
            avro_type.kind,
            avro_type.name,
            avro_type.symbols,
            avro_type.size,
            avro_type.attributes,
        )
        yield [
            (record_field.name, record_field.default, record_field.order, record_field.attributes)
            for record_field in avro_type.fields
        ]

    return (
        list(own(first)) == list(own(other))
        and len(first.parts) == len(other.parts)
        and all(_is_same(*pair, assumed) for pair in zip(first.parts, other.parts, strict=True))
    )

"""Decodes Avro payloads, to Python objects or to a dialect of JSON.

A schema is compiled into one function for each type. Only scalars and unions depend on the form of
the result, so all forms accept the same payloads and find the same values in them.

A union's member is part of its value. JSON tags a value with its member where `writer` would
choose another. As objects, records that resemble each other get the field `TYPE`, and a scalar that
another member could also have written is noted as a loss.
"""

from base64 import b64encode
from collections.abc import Callable, Iterator
from functools import partial
from itertools import combinations
from typing import Final

from tidings.data.schemas.avro.logical import DURATION, TIMES, json_time, time_of, unscaled, uuid_of
from tidings.data.schemas.avro.types import AvroType, branch_name
from tidings.data.schemas.avro.writer import can_hold, exact_branch, first_branch, obvious_values
from tidings.data.schemas.literals import FLOATS, json_float
from tidings.data.schemas.parsed_schema import JsonDialect, Losses
from tidings.data.schemas.record_types import TYPE, RecordType
from tidings.inputs.float32 import Float32
from tidings.types import Json

EMPTY_MAX: Final = 1_000_000
"""The maximum number of zero-length values, such as nulls. Without a limit, a short record could
claim to contain billions of them.
"""

_NUMBERS: Final = ("decimal", "int", "long", "float", "double")
_STRINGS: Final = ("enum", "time", "string", "fixed", "bytes")
"""The kinds of union members that look alike in a column. The first that fits a value owns it."""

_SHIFTS: Final = tuple(range(7, 70, 7))

_TRUNCATED: Final = "the data does not match the schema: it ends in the middle of a value"


class _Input:
    """A cursor over a payload."""

    __slots__ = ("data", "empty_count", "losses", "position")

    def __init__(self, data: bytes, losses: Losses) -> None:
        self.data = data
        self.losses = losses
        self.position = self.empty_count = 0

    def take(self, count: int) -> bytes:
        start = self.position
        self.position = end = start + count
        if count < 0 or end > len(self.data):
            raise ValueError(_TRUNCATED)
        return self.data[start:end]

    def nothing(self) -> None:
        """Count a zero-length value."""
        self.empty_count += 1
        if self.empty_count > len(self.data) + EMPTY_MAX:
            raise ValueError(f"too many zero-length values (limit: {EMPTY_MAX:,})")

    def number(self) -> int:
        """Read a zigzag varint. Raises IndexError at the end of the data."""
        data, position = self.data, self.position
        value = data[position]
        if value > 0x7F:
            value &= 0x7F
            for shift in _SHIFTS:
                position += 1
                byte = data[position]
                value |= (byte & 0x7F) << shift
                if byte < 0x80:
                    break
            else:
                raise ValueError("the data does not match the schema: a varint is too long")
        self.position = position + 1
        return value >> 1 ^ -(value & 1)

    def index(self, count: int) -> int:
        """Read the index of an enum's symbol or a union's member."""
        index = self.number()
        if not 0 <= index < count:
            raise ValueError(f"enum or union index {index} is out of range")
        return index

    def sized(self) -> bytes:
        return self.take(self.number())

    def string(self) -> str:
        # Most values are short strings, whose length is one byte.
        data, start = self.data, self.position + 1
        size = data[start - 1]
        end = start + (size >> 1)
        if size & 0x81 or end > len(data):
            return self.take(self.number()).decode()
        self.position = end
        return data[start:end].decode()

    def blocks(self) -> Iterator[int]:
        """Read the block headers of an array or map, and yield once per item."""
        while count := self.number():
            if count < 0:
                count = -count
                self.number()  # the size of the block, for readers that skip it
            yield from range(count)


_Read = Callable[[_Input], Json]


class PayloadReader:
    """Decodes the payloads of one schema to one form."""

    def __init__(
        self,
        schema: AvroType,
        dialect: JsonDialect | None,
        *,
        names_types: bool = False,
        union: AvroType | None = None,
    ) -> None:
        """Without a dialect, values are Python objects; see `ParsedSchema.decode`.

        With `union`, the payloads are values of its member `schema`, without the member's index.
        """
        self._dialect = dialect
        self._names_types = names_types
        self._records: dict[int, _Read] = {}
        self._read = self._compile(schema) if union is None else self._member(union, schema)

    def read(self, payload: bytes, losses: Losses | None) -> Json:
        """Decode a payload, or raise ValueError if it does not match the schema."""
        data = _Input(payload, {} if losses is None else losses)
        try:
            value = self._read(data)
        except IndexError:
            raise ValueError(_TRUNCATED) from None
        except RecursionError as error:
            raise ValueError("the values are nested too deeply") from error
        if data.position < len(payload):
            raise ValueError(f"{len(payload) - data.position} trailing bytes after the value")
        return value

    def _compile(self, schema: AvroType) -> _Read:
        match schema.kind:
            case "record":
                return self._records.get(id(schema)) or self._record(schema)
            case "array":
                read_item = self._compile(schema.parts[0])
                return lambda data: [read_item(data) for _ in data.blocks()]
            case "map":
                return partial(_map, self._compile(schema.parts[0]))
            case "union":
                return _union([self._member(schema, member) for member in schema.parts])
            case _:
                return _scalar(schema, self._dialect)

    def _record(self, schema: AvroType) -> _Read:
        fields: list[tuple[str, _Read]] = []

        def read(data: _Input) -> Json:
            if not fields:
                data.nothing()
            values = {}
            for name, read_field in fields:
                values[name] = read_field(data)
            return values

        # The fields of a recursive type refer to this function.
        self._records[id(schema)] = read
        fields += zip(
            [field.name for field in schema.fields], map(self._compile, schema.parts), strict=True
        )
        return read

    def _member(self, union: AvroType, member: AvroType) -> _Read:
        if member.kind == "null":
            return _null
        read, name = self._compile(member), branch_name(member)
        if self._dialect is JsonDialect.STANDARD:
            return lambda data: {name: read(data)}
        others = [other for other in union.parts if other is not member and other.kind != "null"]
        if self._dialect is not None:
            # An object with one field may look like a tag, even in an optional type.
            is_plain = not others and member.kind not in ("record", "map")
            choose = exact_branch if self._dialect is JsonDialect.PRINTED else first_branch
            is_obvious = obvious_values(union, member)
            if is_plain or is_obvious is None:
                return read
            return partial(_tagged, choose, is_obvious, union, member, read)
        if member.kind == "record" and has_type_field(union, names_types=self._names_types):
            return lambda data: {TYPE: name, **read(data)}
        if member.kind == "map" and any(other.kind == "record" for other in others):
            return partial(_map_among_records, [*map(record_type_of, others)], read)
        owners = owners_of(union, member)
        if not owners:
            return read
        return partial(_scalar_among, owners, _scalar(member, JsonDialect.PRINTED), read)


def member_of(schema: AvroType, payload: bytes) -> AvroType:
    """Return the type of a payload's value: the schema, or the member of its top-level union."""
    if schema.kind != "union":
        return schema
    try:
        return schema.parts[_Input(payload, {}).index(len(schema.parts))]
    except IndexError:
        raise ValueError(_TRUNCATED) from None


def record_type_of(schema: AvroType) -> RecordType:
    """Describe a record. Other types have no name."""
    if schema.kind != "record":
        return RecordType("")
    required = (
        field.name
        for field, part in zip(schema.fields, schema.parts, strict=True)
        if all(kind.kind != "null" for kind in (part.parts if part.kind == "union" else [part]))
    )
    return RecordType(schema.name, frozenset(schema.by_name), frozenset(required))


def has_type_field(union: AvroType, *, names_types: bool) -> bool:
    """Return whether the records of a union get the field `TYPE` as Python objects."""
    records = [record_type_of(member) for member in union.parts if member.kind == "record"]
    return any(names_types or first.resembles(other) for first, other in combinations(records, 2))


def _map(read_value: _Read, data: _Input) -> Json:
    pairs = [(data.string(), read_value(data)) for _ in data.blocks()]
    entries = dict(pairs)
    if len(entries) < len(pairs):
        data.losses["a map"] = "a key occurs twice, and only its last value is shown"
    return entries


def _null(_data: _Input) -> None:
    return None


def _union(members: list[_Read]) -> _Read:
    by_byte = {2 * index: member for index, member in enumerate(members[:64])}

    def read(data: _Input) -> Json:
        member = by_byte.get(data.data[data.position])
        if member is None:
            return members[data.index(len(members))](data)
        data.position += 1
        return None if member is _null else member(data)

    return read


def _tagged(
    choose: Callable[[Json, AvroType], tuple[AvroType | None, Json]],
    is_obvious: Callable[[Json], bool],
    union: AvroType,
    member: AvroType,
    read: _Read,
    data: _Input,
) -> Json:
    value = read(data)
    if is_obvious(value):
        return value
    chosen, inner = choose(value, union)
    return value if chosen is member and inner is value else {branch_name(member): value}


def _map_among_records(records: list[RecordType], read: _Read, data: _Input) -> Json:
    entries = read(data)
    if any(record.name and record.allows(entries.keys() - {TYPE}) for record in records):
        data.losses["a union"] = "a map looks like a record"
    return entries


def owners_of(union: AvroType, member: AvroType) -> list[AvroType]:
    """Return the members that take precedence over a scalar member for a value that they fit."""
    for kinds in _NUMBERS, _STRINGS:
        alike = [part for part in union.parts if _kind_in_column(part) in kinds]
        alike.sort(key=lambda part: kinds.index(_kind_in_column(part)))
        if member in alike:
            return alike[: alike.index(member)]
    return []


def _kind_in_column(schema: AvroType) -> str:
    logical = schema.logical
    return "time" if logical in TIMES else "decimal" if logical == "decimal" else schema.kind


def _scalar_among(owners: list[AvroType], read_json: _Read, read: _Read, data: _Input) -> Json:
    start = data.position
    value = read_json(data)
    forms = [value, int(value)] if isinstance(value, float) and value.is_integer() else [value]
    if any(can_hold(owner, form) for owner in owners for form in forms):
        data.losses["a union"] = "another member has the same value"
    data.position = start
    return read(data)


def _scalar(schema: AvroType, dialect: JsonDialect | None) -> _Read:
    read, convert = _underlying(schema), _conversion(schema, dialect)
    return read if convert is None else lambda data: convert(read(data))


def _underlying(schema: AvroType) -> _Read:
    match schema.kind:
        case "null":
            return _Input.nothing
        case "boolean":
            return lambda data: data.take(1) != b"\0"
        case "int" | "long":
            return _Input.number
        case "float" | "double":
            layout = FLOATS[schema.kind]
            return lambda data: layout.unpack(data.take(layout.size))[0]
        case "string":
            return _Input.string
        case "bytes":
            return _Input.sized
        case "fixed":
            return partial(_fixed, schema.size)
        case _:
            return lambda data: schema.symbols[data.index(len(schema.symbols))]


def _fixed(size: int, data: _Input) -> bytes:
    if not size:
        data.nothing()
    return data.take(size)


def _conversion(schema: AvroType, dialect: JsonDialect | None) -> Callable[[Json], Json] | None:
    """Return the function that turns a scalar's underlying value into the requested form."""
    logical, is_bytes = schema.logical, schema.kind in ("bytes", "fixed")
    if dialect is not None and schema.kind in FLOATS:
        return json_float
    if schema.kind == "float":
        return Float32
    if dialect is JsonDialect.STANDARD:
        return (lambda data: data.decode("latin-1")) if is_bytes else None
    if logical in TIMES:
        return partial(time_of if dialect is None else json_time, logical)
    if logical == "decimal":
        to_decimal = partial(unscaled, schema.attributes.get("scale", 0))
        return to_decimal if dialect is None else lambda data: str(to_decimal(data))
    if dialect is None:
        return uuid_of if (schema.kind, logical) == ("string", "uuid") else None
    if logical == "duration" and dialect is JsonDialect.EDITABLE:
        return lambda data: dict(
            zip(("months", "days", "millis"), DURATION.unpack(data), strict=True)
        )
    return (lambda data: b64encode(data).decode()) if is_bytes else None

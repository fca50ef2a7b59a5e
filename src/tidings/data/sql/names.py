"""Quotes and disambiguates topic and field names in SQL queries."""

import itertools
import re
from collections.abc import Iterable, Iterator, Mapping

import pyarrow as pa

_KEYWORDS = re.compile(
    "all|analy[sz]e|and|anti|any|array|as|asc|asof|a?symmetric|at|authorization|binary|both|by|"
    "case|cast|check|collat(e|ion)|column|concurrently|constraint|create|cross|default|deferrable|"
    "desc|describe|distinct|do|else|end|except|false|fetch|for|foreign|freeze|from|full|glob|"
    "group|having|i?like|in|initially|inner|intersect|into|is(null)?|join|lambda|lateral|leading|"
    "left|limit|natural|not(null)?|null|offset|on|only|or|order|outer|overlaps|"
    "pivot(_longer|_wider)?|placing|positional|primary|qualify|references|returning|right|select|"
    "semi|show|similar|some|summarize|table(sample)?|then|to|trailing|true|union|unique|unpack|"
    "unpivot|using|variadic|verbose|when|where|window|with",
    re.IGNORECASE,
)
"""The keywords that must be quoted when used as a table or column name."""

_PLAIN = re.compile(r"[a-z_][a-z0-9_]*", re.IGNORECASE)

Path = tuple[str, ...]
"""The names that lead to a nested field, beginning with `key` or `value`."""


def identifier(name: str) -> str:
    """Return a name as an SQL identifier, quoted if necessary."""
    if _PLAIN.fullmatch(name) and not _KEYWORDS.fullmatch(name):
        return name
    return quoted(name)


def quoted(name: str) -> str:
    """Return a name as a quoted SQL identifier."""
    return '"' + name.replace('"', '""') + '"'


def literal(text: str) -> str:
    """Return a string as an SQL literal. For each parameter, DuckDB would try to import pandas."""
    return "'" + text.replace("'", "''") + "'"


def distinct(kind: pa.DataType) -> pa.DataType:
    """Rename the fields that differ only in case, which SQL cannot tell apart.

    As in DuckDB's JSON reader, later duplicates get a numeric suffix: `userId`, `userid_1`.
    """
    if pa.types.is_list(kind):
        return pa.list_(distinct(kind.value_type))
    if pa.types.is_map(kind):
        return pa.map_(kind.key_type, distinct(kind.item_type))
    if not pa.types.is_struct(kind):
        return kind
    fields: dict[bytes, pa.Field] = {}
    # A suffix must not take the name of a later field.
    taken = {field.name.encode().lower() for field in kind}
    for field in kind:
        suffixed = (f"{field.name}_{number}" for number in itertools.count(1))
        free = (name for name in suffixed if name.encode().lower() not in taken)
        options = itertools.chain([field.name], free)
        # DuckDB ignores the case of ASCII letters.
        name = next(
            option for option in options if option and option.encode().lower() not in fields
        )
        fields[name.encode().lower()] = pa.field(name, distinct(field.type))
    return pa.struct(list(fields.values()))


def sql_names(kind: pa.DataType, others: pa.DataType, path: Path) -> Iterator[tuple[Path, str]]:
    """Yield each field's original path, and the name that `distinct` gave it in `others`."""
    if pa.types.is_list(kind):
        yield from sql_names(kind.value_type, others.value_type, path)
    elif pa.types.is_map(kind):
        yield from sql_names(kind.item_type, others.item_type, path)
    elif pa.types.is_struct(kind):
        for field, other in zip(kind, others, strict=True):
            yield (*path, field.name), other.name
            yield from sql_names(field.type, other.type, (*path, field.name))


def numbered(tables: Iterable[Mapping[Path, str]]) -> dict[Path, str]:
    """Return the paths that `distinct` renamed in the same way in every table that has them."""
    names = [(table, {_folded(path) for path in table}) for table in tables]
    return {
        path: name
        for table, _ in names
        for path, name in table.items()
        if name != path[-1]
        and all(other.get(path) == name for other, folded in names if _folded(path) in folded)
    }


def _folded(path: Path) -> tuple[bytes, ...]:
    return tuple(name.encode().lower() for name in path)


def fields_of(columns: Iterable[pa.Field], parent: str = "") -> dict[str, str]:
    """Return the SQL name and the type of each column and nested field."""
    fields: dict[str, str] = {}
    for column in columns:
        name = parent + identifier(column.name)
        if pa.types.is_struct(column.type):
            fields |= fields_of(column.type, f"{name}.")
        else:
            fields[name] = type_name(column.type)
    return fields


_TYPES = {
    "text": pa.types.is_string,
    "number": lambda kind: (
        pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_decimal(kind)
    ),
    "time": pa.types.is_timestamp,
    "boolean": pa.types.is_boolean,
    "date": pa.types.is_date,
    "time of day": pa.types.is_time,
    "bytes": pa.types.is_binary,
    "list": pa.types.is_list,
    "map": pa.types.is_map,
    "object": pa.types.is_struct,
}
"""The type names that the console displays."""


def type_name(kind: pa.DataType) -> str:
    """Return the type name that the console displays for an Arrow type."""
    return next((name for name, is_it in _TYPES.items() if is_it(kind)), str(kind))

"""Quotes and disambiguates topic and field names in SQL queries."""

import itertools
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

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

_TEXTS = r"""
    \be'(?:[^'\\]|\\.|'')*' | '(?:[^']|'')*' | "(?:[^"]|"")*" | \$(?P<tag>\w*)\$.*?\$(?P=tag)\$
    | --[^\n]* | /\*.*?\*/
"""
"""String literals, quoted identifiers and comments, which are never rewritten."""

_TOKEN = re.compile(
    rf"""
    {_TEXTS}
    | \b(?P<before> (?:from|join|describe|summarize) \s+ ) (?P<name> \w(?: [\w.] | -(?!-) )* )
    | \b(?P<offset> offset )\b (?! \s* [\d(?$] )
    """,
    re.VERBOSE | re.IGNORECASE | re.DOTALL,
)
"""Matches one of `_TEXTS`, a topic name, or the `offset` column. Unlike the keyword in `LIMIT 10
OFFSET 20`, the column is not followed by a number.
"""

_FIELD = re.compile(
    rf"""(?<=\.) (?P<field> "(?:[^"]|"")*" | \w+ ) | {_TEXTS}""", re.VERBOSE | re.DOTALL
)


def quoted(query: str, topics: Callable[[], Sequence[str]]) -> str:
    """Quote the column `offset`, and topic names such as `orders.v1` and `my-topic`.

    Unquoted, SQL would parse them as a keyword, a qualified name and a subtraction.
    """

    def replace(match: re.Match[str]) -> str:
        if match["offset"]:
            return identifier(match["offset"])
        name = match["name"]
        if not name or identifier(name) == name or name not in topics():
            return match[0]
        return match["before"] + identifier(name)

    return _TOKEN.sub(replace, query)


def names_topic(query: str, topic: str) -> bool:
    """Return whether a query appears to use a topic as a table, matching case-sensitively."""
    name = f'(?:{re.escape(topic)}|{re.escape(identifier(topic))}|"{re.escape(topic)}")'
    return re.search(rf'(?:\b(?i:from|join)\s+|,\s*){name}(?![\w"])', query) is not None


def identifier(name: str) -> str:
    """Return a name as an SQL identifier, quoted if necessary."""
    if _PLAIN.fullmatch(name) and not _KEYWORDS.fullmatch(name):
        return name
    return '"' + name.replace('"', '""') + '"'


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
    for field in kind:
        options = itertools.chain(
            [field.name], (f"{field.name}_{number}" for number in itertools.count(1))
        )
        # DuckDB ignores the case of ASCII letters.
        name = next(
            option for option in options if option and option.encode().lower() not in fields
        )
        fields[name.encode().lower()] = pa.field(name, distinct(field.type))
    return pa.struct(list(fields.values()))


def numbered(kind: pa.DataType, others: pa.DataType) -> Iterator[tuple[str, str]]:
    """Yield each field's original name and the name that `distinct` gave it."""
    if pa.types.is_list(kind):
        yield from numbered(kind.value_type, others.value_type)
    elif pa.types.is_map(kind):
        yield from numbered(kind.item_type, others.item_type)
    elif pa.types.is_struct(kind):
        for field, other in zip(kind, others, strict=True):
            yield field.name, other.name
            yield from numbered(field.type, other.type)


def with_numbered(query: str, names: Mapping[str, str]) -> str:
    """Replace field names in a query according to `names`, matching case-sensitively."""

    def replace(match: re.Match[str]) -> str:
        field = match["field"] or ""
        name = field[1:-1].replace('""', '"') if field.startswith('"') else field
        return identifier(names[name]) if name in names else match[0]

    return _FIELD.sub(replace, query) if names else query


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
    "bytes": pa.types.is_binary,
    "list": pa.types.is_list,
    "map": pa.types.is_map,
    "object": pa.types.is_struct,
}
"""The type names that the console displays."""


def type_name(kind: pa.DataType) -> str:
    """Return the type name that the console displays for an Arrow type."""
    return next((name for name, is_it in _TYPES.items() if is_it(kind)), str(kind))

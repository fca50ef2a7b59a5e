"""Parses the topic config `table.types`, which lets users choose field types.

For example: `value.total:double, value.items[].price:decimal(10,2), value.stock:map<long>`.
"""

import re
from enum import Enum
from typing import NamedTuple

from tidings.errors import InvalidRequest

TYPES_CONFIG = "table.types"

TIMES = ("date", "time", "timestamp", "timestamptz")
SCALARS = ("boolean", "long", "float", "double", "string", "binary", *TIMES)

NANOSECONDS = {"days": 86_400 * 10**9, "s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
"""The length of each unit in which a number can count a time."""

BASE64 = "base64"
"""The unit of a decimal that Kafka Connect wrote as the bytes of its unscaled value."""

VARIABLE_SCALE = "variable"
"""The unit of a decimal that Debezium wrote as an object with its own `scale`."""

CONNECT = "connect"
"""The hint for a whole key or value that applies all logical types of Kafka Connect."""

PRECISION_MAX = 38
"""The maximum decimal precision in Iceberg and DuckDB."""

FIELDS_MAX = 10_000
"""The maximum number of fields in a column, including nested ones."""

DEPTH_MAX = 32
"""The maximum nesting depth of a type."""


class ItemStep(Enum):
    """A path step that selects the items of a list or map instead of a named field."""

    LIST = "list"
    MAP = "map"


Path = tuple[str | ItemStep, ...]


class Hint(NamedTuple):
    """The type of one field."""

    path: Path
    """The field path, starting with `key` or `value`."""
    type: str
    """One of `SCALARS`, `decimal`, `CONNECT`, or empty if a container's item type is inferred."""
    precision: int = 0
    scale: int = 0
    unit: str = ""
    """How the field encodes its values: a key of `NANOSECONDS`, `BASE64` or `VARIABLE_SCALE`."""


_PLAIN = ("string", "binary")
# Few brokers have hints, so these patterns are compiled on first use.
_STEP = r'\.([^\s.,:"\[\]\0]+)|\."((?:[^"\0]|"")*)"|\[\]'
_HINT = (
    rf"\s*(?P<column>key|value)(?P<path>(?:{_STEP})*)\s*:"
    r"(?P<type>(?:[^,(]|\([^()]*\))+)(?:,|$)"
)
_DECIMAL = rf"decimal\(([0-9]{{1,9}}),([0-9]{{1,9}})(?:,({BASE64}))?\)"
_COUNTED = rf"({'|'.join(TIMES)})\((.*)\)"
_CONTAINER = r"(list|map)(?:<(.+)>)?"


def parse_hints(text: str) -> list[Hint]:
    """Parse a comma-separated list of FIELD:TYPE.

    Raises:
        InvalidRequest: The list is malformed, or two hints contradict each other.
    """
    hints: list[Hint] = []
    # What each path has been declared as: a struct, a container or a scalar.
    declared: dict[Path, object] = {}
    position = 0
    while rest := text[position:].strip():
        match = re.compile(_HINT).match(text, position)
        if match is None:
            raise InvalidRequest(
                f"expected FIELD:TYPE, such as value.total:double, but found {rest[:40]!r}"
            )
        steps = [
            ItemStep.LIST if step[0] == "[]" else step[1] or step[2].replace('""', '"')
            for step in re.finditer(_STEP, match["path"])
        ]
        name = "".join(match["type"].split()).lower()
        position = match.end()
        if name == CONNECT and not steps:
            hints.append(Hint((match["column"],), CONNECT))
            continue
        hint = _hint((match["column"], *steps), name)
        if hint.path[1:2] == (ItemStep.LIST,) or not (hint.path[1:] or hint.type in _PLAIN):
            raise InvalidRequest(
                f"the type of a whole {hint.path[0]} must be string, binary, connect or a map"
            )
        kinds = [step if isinstance(step, ItemStep) else "struct" for step in hint.path[1:]]
        for length, kind in enumerate([*kinds, hint[1:]] if hint.type else kinds, 1):
            if declared.setdefault(hint.path[:length], kind) != kind:
                field = match["column"] + match["path"]
                raise InvalidRequest(f"the type of {field} contradicts an earlier one")
        hints.append(hint)
    return hints


def _hint(path: Path, name: str) -> Hint:
    if len(path) > DEPTH_MAX:
        raise InvalidRequest(f"types cannot be nested more than {DEPTH_MAX} levels deep")
    if container := re.fullmatch(_CONTAINER, name):
        inner_path = (*path, ItemStep(container[1]))
        return _hint(inner_path, container[2]) if container[2] else Hint(inner_path, "")
    if digits := re.fullmatch(_DECIMAL, name):
        precision, scale = int(digits[1]), int(digits[2])
        if not max(scale, 1) <= precision <= PRECISION_MAX:
            raise InvalidRequest(
                f"{name} is invalid: the precision must be from 1 to {PRECISION_MAX}, "
                "and at least the scale"
            )
        return Hint(path, "decimal", precision, scale, digits[3] or "")
    if counted := re.fullmatch(_COUNTED, name):
        if counted[2] not in NANOSECONDS:
            raise InvalidRequest(
                f"{counted[2][:40]!r} is not a unit. Use one of: {', '.join(NANOSECONDS)}"
            )
        return Hint(path, counted[1], unit=counted[2])
    if name not in SCALARS:
        raise InvalidRequest(
            f"{name[:40]!r} is not a type. "
            f"Use {', '.join(SCALARS)}, decimal(P,S), decimal(P,S,base64), list<T> or map<T>"
        )
    return Hint(path, name)

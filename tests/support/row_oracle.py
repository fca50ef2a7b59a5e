"""Random records, and a plain Python oracle for whether a record is recoverable from its row."""

import json
import math
from decimal import Decimal
from random import Random


def same(sent, cell) -> bool:
    """Whether a cell holds exactly this value. Null and a missing field are the same."""
    match sent:
        case None:
            return cell is None
        case str():
            return cell == sent and isinstance(cell, str)
        case Decimal() if isinstance(cell, str):
            return Decimal(cell) == sent
        case _ if isinstance(cell, str):
            # A field of mixed type is a string column, in which non-strings are stored as JSON.
            try:
                return not isinstance(parsed := json.loads(cell), str) and same(sent, parsed)
            except ValueError:
                return False
        case dict():
            fields = _as_object(cell)
            return fields is not None and all(
                same(sent.get(name), fields.get(name)) for name in {*sent, *fields}
            )
        case list():
            return isinstance(cell, list) and len(cell) == len(sent) and all(map(same, sent, cell))
        case bool():
            return cell is sent
        case float() if math.isnan(sent):
            return isinstance(cell, float) and math.isnan(cell)
        case int() | float():
            return type(cell) in (int, float, Decimal) and cell == sent
        case _:
            return cell == sent


def _as_object(cell) -> dict | None:
    """Return a pyarrow struct or map as a dict, or None for any other value."""
    if isinstance(cell, list) and all(isinstance(entry, tuple) for entry in cell):
        return dict(cell)
    return cell if isinstance(cell, dict) else None


def recoverable(data: bytes | None, sent, cell, raw: bytes | None) -> bool:
    """Whether a row preserves the key or value `data`. `sent` is its decoded form, or None."""
    if raw is not None:
        return raw == data
    if data is None:
        return cell is None
    as_bytes = cell.encode() if isinstance(cell, str) else cell
    return as_bytes == data or (sent is not None and same(sent, cell))


SCALARS = [
    *(None, True, 0, 7, -1, 2**53 + 1, 2**63, 0.5, 4.0, 1e300, float("inf"), 0.1 + 0.2),
    *("", "x", "5", "null", "2026-01-31", "ö\n{}", "\ud800", "\0"),
]
NAMES = ["a", "b", "A", "a.b", "user-agent", "ö", "", "element"]
MALFORMED = [b"text", b"", b"[1]", b"{", b'{"a":1,}', b'{"a":"\xff"}', b'{"a":1}\n{"a":2}', None]


def random_value(rng: Random, depth: int = 0):
    chance = rng.random() if depth else 0
    if chance < 0.25 and depth < 3:
        return {name: random_value(rng, depth + 1) for name in rng.sample(NAMES, rng.randrange(4))}
    if chance < 0.45 and depth < 3:
        return [random_value(rng, depth + 1) for _ in range(rng.randrange(3))]
    return rng.choice(SCALARS)


def random_records(rng: Random, count: int) -> list:
    """Return mostly similar objects, mixed with a few malformed records and tombstones."""
    common = [random_value(rng) for _ in range(rng.randint(1, 3))]
    return [
        rng.choice([*common * 6, random_value(rng), rng.choice(MALFORMED)]) for _ in range(count)
    ]

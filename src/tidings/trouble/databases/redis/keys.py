"""Presents the keys of a Redis database as tables, one for each prefix and type.

Keys with an expiry form tables of their own, without their remaining time. A key that lives for
only a few seconds does not outlive a run, so it is left out.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice, takewhile
from typing import Any

import msgspec
from redis import Redis

from tidings.errors import InvalidRequest
from tidings.trouble.databases.engine import IsIgnored, Table, Tables
from tidings.trouble.history.listings import ROWS_MAX
from tidings.trouble.history.outputs import EXPIRING_SUFFIX, SHORT_LIFE_MS

SCAN_COUNT = 5000

NO_EXPIRY = -1

_COMMANDS: dict[str, Sequence[object]] = {
    "string": ["GET"],
    "hash": ["HGETALL"],
    "list": ["LRANGE", 0, ROWS_MAX],
    "set": ["SMEMBERS"],
    "zset": ["ZRANGE", 0, ROWS_MAX, "WITHSCORES"],
    "stream": ["XRANGE", "-", "+", "COUNT", ROWS_MAX + 1],
    "ReJSON-RL": ["JSON.GET"],
}

_PRIMARY_KEYS: dict[str, Sequence[str]] = {
    **dict.fromkeys(("list", "stream"), ()),
    **dict.fromkeys(("set", "zset"), ("key", "member")),
    "map": ("key", "field"),
}

_NAME = re.compile(r"[A-Za-z_][A-Za-z_-]{0,39}")
"""Matches a part of a key, or a field, that is unlikely to be an id."""

_NUMBER = re.compile(rb"-?(?:0|[1-9]\d{0,17})(?:\.\d{1,17})?")


def keys_of(client: Redis) -> list[bytes]:
    """Return all keys of a database. Raises InvalidRequest if there are too many."""
    keys = list(islice(client.scan_iter(count=SCAN_COUNT), ROWS_MAX + 1))
    if len(keys) > ROWS_MAX:
        raise InvalidRequest(f"Redis has too many keys (limit: {ROWS_MAX:,}). Use another server.")
    return sorted(set(keys))


def pipelined(client: Redis, commands: Iterable[Sequence[object]]) -> list[Any]:
    """Execute commands in one transaction, and return their results."""
    with client.pipeline() as pipeline:
        for command in commands:
            pipeline.execute_command(*command)  # type: ignore[no-untyped-call]
        return pipeline.execute()


def read_tables(client: Redis, prefix: str, is_ignored: IsIgnored, lasting: set[bytes]) -> Tables:
    """Return the tables of a database, whose names begin with `prefix`.

    `lasting` is updated with the keys that have been seen with more than `SHORT_LIFE_MS` left. Pass
    the same set to each reading, so that such a key stays in its table until it expires.
    """
    keys = keys_of(client)
    lasting.intersection_update(keys)
    kinds = [kind.decode() for kind in pipelined(client, (("TYPE", key) for key in keys))]
    commands: list[Sequence[object]] = []
    for key, kind in zip(keys, kinds, strict=True):
        verb, *arguments = _COMMANDS.get(kind, ["DUMP"])
        commands += ("PTTL", key), (verb, key, *arguments)
    results = pipelined(client, commands)
    rows: dict[tuple[str, str], list[str]] = defaultdict(list)
    for key, kind, ttl_ms, value in zip(keys, kinds, results[::2], results[1::2], strict=True):
        if ttl_ms > SHORT_LIFE_MS:
            lasting.add(key)
        is_listed = ttl_ms == NO_EXPIRY or (ttl_ms >= 0 and key in lasting)
        for form, row in _rows(kind, value) if is_listed else ():
            name = prefix + _family(_text(key)) + ("" if form == "string" else f":{form}")
            name += "" if ttl_ms == NO_EXPIRY else EXPIRING_SUFFIX
            rows[name, form].append(msgspec.json.encode({"key": _text(key), **row}).decode())
    return {
        name: Table(_PRIMARY_KEYS.get(form, ["key"]), listed)
        for (name, form), listed in rows.items()
        if not (is_ignored(name) or is_ignored(name.removesuffix(EXPIRING_SUFFIX)))
    }


def _family(key: str) -> str:
    """Return the name of a key's family: the parts of the key before its id.

    If no part has any digits, the last part is taken to be the id.
    """
    parts = re.split("[:./]", key)
    names = list(takewhile(_NAME.fullmatch, parts[:-1] or parts))
    if len(names) < len(parts) - 1 and _NAME.fullmatch(parts[-1]):  # as in order:17:status
        names.append(parts[-1])
    return ":".join(names) or "keys"


def _rows(kind: str, value: Any) -> Iterator[tuple[str, Mapping[str, object]]]:  # noqa: ANN401 -- it depends on the kind
    match kind:
        case "hash":
            fields = _fields(value)
            if columns := {name: item for name, item in fields.items() if _NAME.fullmatch(name)}:
                yield kind, {"value": columns}
            for name in sorted(fields.keys() - columns.keys()):
                yield "map", {"field": name, "value": fields[name]}
        case "list":
            yield from ((kind, {"value": _scalar(item)}) for item in value)
        case "set":
            yield from ((kind, {"member": _scalar(item)}) for item in sorted(value))
        case "zset":
            for member, score in zip(value[::2], value[1::2], strict=True):
                yield kind, {"member": _scalar(member), "score": _scalar(score)}
        case "stream":  # An entry's id is a time.
            yield from ((kind, {"value": _fields(entry)}) for _, entry in value)
        case _:
            yield kind, {"value": _scalar(value)}


def _fields(pairs: dict[bytes, bytes]) -> dict[str, object]:
    return {_text(name): _scalar(value) for name, value in sorted(pairs.items())}


def _scalar(data: bytes) -> object:
    return msgspec.Raw(data) if _NUMBER.fullmatch(data) else _text(data)


def _text(data: bytes) -> str:
    return data.decode(errors="backslashreplace")

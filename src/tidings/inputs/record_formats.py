"""Parses the topic config `record.formats`, which says how records without a schema id are encoded.

For example: `key:windowed(long), value:schema(orders-proto, shop.Order), header.attempt:int`.
"""

import re
from collections.abc import Mapping
from typing import NamedTuple

from tidings.errors import InvalidRequest

FORMATS_CONFIG = "record.formats"

SCALARS = ("short", "int", "long", "bigint", "float", "double", "boolean", "string")
"""The formats of Kafka's serializers. `bigint` is a Java BigInteger, which has any length."""

WINDOWS = ("windowed", "windowed-changelog", "session")
"""The formats of Kafka Streams' windowed keys."""

SCHEMA = "schema"
"""The format of a key or value that has a registered schema, but does not carry its id."""

_SPRING_HEADERS = {
    **{
        f"{prefix}original-{name}": kind
        for prefix in ("kafka_dlt-", "kafka_", "x-")
        for name, kind in (("partition", "int"), ("offset", "long"), ("timestamp", "long"))
    },
    "kafka_deliveryAttempt": "int",
    # Early versions wrote the number of attempts in one byte.
    **{
        f"retry_topic-{name}": "bigint"
        for name in ("attempts", "backoff-timestamp", "original-timestamp")
    },
}
"""The numeric headers of dead-letter and retry topics in Spring for Kafka and Cloud Stream."""

# Few brokers have formats, so these patterns are compiled on first use.
_ENTRY = (
    r'\s*(?:(?P<part>key|value|headers)|header\.(?:"(?P<quoted>(?:[^"]|"")+)"|(?P<name>[^\s:,"]+)))'
    r"\s*:(?P<format>(?:[^,()]|\((?:[^()]|\([^()]*\))*\))+)(?:,|$)"
)
_CALL = r"([a-z-]+)\s*(?:\((.*)\))?"


class Format(NamedTuple):
    """The encoding of a key, value or header."""

    name: str
    inner: Format | None = None
    """The format of the key inside a window. By default it is read as any other key."""
    subject: str = ""
    """`SUBJECT` or `SUBJECT@VERSION`. Only the registry knows whether a name has an @ itself."""
    message: str = ""
    """The Protobuf message, which may be omitted if the schema has only one."""

    def __str__(self) -> str:
        arguments = ", ".join(str(part) for part in self[1:] if part)
        return f"{self.name}({arguments})" if arguments else self.name


class RecordFormats(NamedTuple):
    """The formats of a topic."""

    key: Format | None = None
    value: Format | None = None
    headers: Mapping[str, Format] = {}


def parse_formats(text: str) -> RecordFormats:
    """Parse a comma-separated list of PART:FORMAT.

    Raises:
        InvalidRequest: The list is malformed, or names a part twice.
    """
    parts: dict[str, Format] = {}
    headers: dict[str, Format] = {}
    presets: dict[str, Format] = {}
    position = 0
    while rest := text[position:].strip():
        match = re.compile(_ENTRY).match(text, position)
        if match is None:
            raise InvalidRequest(
                "expected key:FORMAT, value:FORMAT, header.NAME:FORMAT or headers:spring, "
                f"but found {rest[:40]!r}"
            )
        position, part, spelled = match.end(), match["part"], match["format"].strip()
        if part == "headers":
            if spelled != "spring":
                raise InvalidRequest("expected headers:spring, or header.NAME:FORMAT")
            presets = {name: Format(kind) for name, kind in _SPRING_HEADERS.items()}
            continue
        name = part or match["name"] or match["quoted"].replace('""', '"')
        formats = parts if part else headers
        if name in formats:
            raise InvalidRequest(f"{name[:40]} has two formats")
        formats[name] = _format(spelled, (*SCALARS, *WINDOWS, SCHEMA) if part else SCALARS)
    return RecordFormats(parts.get("key"), parts.get("value"), presets | headers)


def _format(text: str, allowed: tuple[str, ...]) -> Format:
    match = re.fullmatch(_CALL, text.strip(), re.DOTALL)
    if match is None or match[1] not in allowed or (match[1] in SCALARS and match[2] is not None):
        raise InvalidRequest(f"{text[:40]!r} is not a format here. Use {', '.join(allowed)}")
    name, arguments = match.groups()
    if name != SCHEMA:
        return Format(name, None if arguments is None else _format(arguments, (*SCALARS, SCHEMA)))
    subject, *messages = (argument.strip() for argument in (arguments or "").split(","))
    if not subject or len(messages) > 1:
        raise InvalidRequest(
            "expected schema(SUBJECT) or schema(SUBJECT, MESSAGE). SUBJECT may end in @VERSION"
        )
    return Format(name, None, subject, *messages)

"""Formats records as Kafka's DefaultMessageFormatter does."""

import os
import struct
from collections.abc import Callable, Mapping
from functools import partial

import click

from tidings.client.consumer import ConsumedRecord
from tidings.errors import InvalidRequest

FORMATTER_CLASSES = (
    "org.apache.kafka.tools.consumer.DefaultMessageFormatter",
    "kafka.tools.DefaultMessageFormatter",
)

_PARTS = ("timestamp", "partition", "offset", "delivery", "epoch", "headers", "key", "value")
"""The parts of a line, in order."""

_TEXT_DEFAULTS = {
    "key.separator": "\t",
    "line.separator": "\n",
    "headers.separator": ",",
    "null.literal": "null",
}

_SERIALIZED_PARTS = ("key", "value", "headers")


def _integer(layout: str, data: bytes) -> bytes:
    try:
        return b"%d" % struct.unpack(layout, data)[0]
    except struct.error:
        raise InvalidRequest(
            f"the deserializer needs {struct.calcsize(layout)} bytes, not {len(data)}"
        ) from None


def _string(data: bytes) -> bytes:
    return data.decode(errors="replace").encode()


_PACKAGE = "org.apache.kafka.common.serialization"

_DESERIALIZERS: dict[str, Callable[[bytes], bytes]] = {
    f"{_PACKAGE}.StringDeserializer": _string,
    f"{_PACKAGE}.ShortDeserializer": partial(_integer, ">h"),
    f"{_PACKAGE}.IntegerDeserializer": partial(_integer, ">i"),
    f"{_PACKAGE}.LongDeserializer": partial(_integer, ">q"),
}


class MessageFormat:
    """The format that a formatter's properties describe."""

    def __init__(self, properties: Mapping[str, str]) -> None:
        """Raise UsageError for an unsupported property or deserializer."""
        known = {*_TEXT_DEFAULTS, *(f"print.{part}" for part in _PARTS)}
        known |= {f"{part}.deserializer" for part in _SERIALIZED_PARTS}
        if unsupported := sorted(properties.keys() - known):
            raise click.UsageError(f"Unsupported properties: {', '.join(unsupported)}.")
        switches = {"print.value": "true", **properties}
        self._parts = [
            part for part in _PARTS if switches.get(f"print.{part}", "").strip().lower() == "true"
        ]
        self._texts = {
            name: os.fsencode(properties.get(name, text)) for name, text in _TEXT_DEFAULTS.items()
        }
        self._deserializers: dict[str, Callable[[bytes], bytes]] = {}
        for part in _SERIALIZED_PARTS:
            if name := properties.get(f"{part}.deserializer"):
                if name not in _DESERIALIZERS:
                    raise click.UsageError(
                        f"Unsupported deserializer {name}. Use {', '.join(_DESERIALIZERS)}, or "
                        "`tidings consume`."
                    )
                self._deserializers[part] = _DESERIALIZERS[name]

    def line(self, record: ConsumedRecord) -> bytes:
        """Return a record's line with its separator, or raise InvalidRequest."""
        if not self._parts:
            return b""
        parts = [self._part(name, record) for name in self._parts]
        return self._texts["key.separator"].join(parts) + self._texts["line.separator"]

    def _part(self, name: str, record: ConsumedRecord) -> bytes:
        fields = record.fields
        match name:
            case "key" | "value":
                return self._text(name, getattr(fields, name))
            case "headers":
                pairs = [
                    key.encode() + b":" + self._text(name, data) for key, data in fields.headers
                ]
                return self._texts["headers.separator"].join(pairs) or b"NO_HEADERS"
            case "timestamp":
                kind = b"LogAppendTime" if record.has_log_append_time else b"CreateTime"
                return b"%s:%d" % (kind, fields.timestamp_ms)
            case "partition" | "offset":
                return f"{name.title()}:{getattr(record, name)}".encode()
            case _:
                # Kafka's tool does not pass these to its formatter either.
                return f"{name.title()}:NOT_PRESENT".encode()

    def _text(self, part: str, data: bytes | None) -> bytes:
        if data is None:
            return self._texts["null.literal"]
        return self._deserializers.get(part, bytes)(data)

"""Turns what the user has entered into a record, and produces it."""

import asyncio
from base64 import b64decode
from collections.abc import Collection
from functools import partial
from typing import Literal

import msgspec
from starlette.exceptions import HTTPException

from tidings.client.cluster import Cluster
from tidings.client.loading.guard import Choices, Guard
from tidings.client.loading.outgoing import Outgoing
from tidings.client.loading.target import Target
from tidings.client.producer import Producer
from tidings.client.topic_source import formats_of
from tidings.clock import SystemClock
from tidings.data.schemas.decoding import header_name
from tidings.data.schemas.lookup import PARTS, Origin, origins_of
from tidings.errors import UnknownTopicOrPartition
from tidings.inputs.record_formats import Format
from tidings.protocol.batches.headers import Headers, name_of
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, columns_of
from tidings.services.console.schema_decoding import Schemas

_NOTHING = RecordFields(0, None, None, ())

Part = Literal["key", "value", "headers"]


class NewContent(msgspec.Struct, forbid_unknown_fields=True):
    """A key or value to write: text, or bytes in Base64."""

    text: str | None = None
    base64: str | None = None
    subject: str = ""
    """If set, the text is JSON and is serialized with this subject's schema."""
    version: int = 0
    has_format: bool = False
    """If true, the text is JSON and is serialized as the topic config `record.formats` says."""
    format_topic: str = ""
    """The topic that has this config for a key or value, if it is not the record's own topic."""

    async def data(
        self, schemas: Schemas, origin: Origin, old: bytes | None = None
    ) -> bytes | None:
        """Return the serialized bytes, or None for null. `old` is the original content, if any."""
        if self.text is not None and self.base64 is not None:
            raise HTTPException(400, "text and base64 are mutually exclusive.")
        if self.subject and self.text is not None:
            encode = partial(schemas.encode, self.subject, self.version, self.text, old)
            return await asyncio.get_running_loop().run_in_executor(None, encode)
        # A header is shown without the quotes of JSON.
        is_text = origin.part not in PARTS and origin.format == Format("string")
        if self.has_format and not is_text and origin.format is not None and self.text is not None:
            encode = partial(schemas.encode_format, origin, self.text)
            return await asyncio.get_running_loop().run_in_executor(None, encode)
        return self.plain()

    def plain(self) -> bytes | None:
        """Return the bytes without regard to a schema or format, or None for null."""
        if self.base64 is not None:
            try:
                return b64decode(self.base64, validate=True)
            except ValueError as error:
                raise HTTPException(400, f"Invalid base64: {error}.") from error
        return None if self.text is None else self.text.encode()


class ConsoleRecord(msgspec.Struct, forbid_unknown_fields=True):
    """A record to append."""

    key: NewContent = msgspec.field(default_factory=NewContent)
    value: NewContent = msgspec.field(default_factory=NewContent)
    headers: list[tuple[str | NewContent, NewContent]] = []
    partition: int | None = None


async def append(
    cluster: Cluster,
    schemas: Schemas,
    topic: str,
    new_record: ConsoleRecord,
    choices: Choices,
) -> None:
    """Append a record.

    Raises:
        InvalidRequest: The record does not match its schema, or needs a chosen partitioner.
        UnknownTopicOrPartition: There is no such partition.
        BrokerRefused: The broker rejected the record.
    """
    partition = new_record.partition
    leaders = await cluster.leaders(topic)
    if partition is not None and partition not in leaders:
        raise UnknownTopicOrPartition(f"{topic} has no partition {partition}")
    content = await content_of(cluster, schemas, topic, new_record, _NOTHING, ())
    # The form offers the topic's schema first, so plain text is the user's choice.
    guard = Guard(Target(cluster, topic, leaders), choices._replace(allows_plain_json=True))
    await guard.check([Outgoing(1, *content, partition=partition)])
    producer = Producer(cluster, topic, leaders, Compression.NONE, partitioner=guard.partitioner)
    results = await producer.send(columns_of([(SystemClock().now_ms(), *content)]), [partition])
    for outcome in results.failures().values():
        if outcome.error is not None:
            raise outcome.error


async def content_of(
    cluster: Cluster,
    schemas: Schemas,
    topic: str,
    new_record: ConsoleRecord,
    old: RecordFields,
    copies: Collection[Part],
) -> tuple[bytes | None, bytes | None, Headers]:
    """Return a key, a value and headers in the formats of `topic`. `copies` come from `old`.

    Raises:
        InvalidRequest: The record does not match its schema.
    """
    formats = await formats_of(cluster, topic)
    origins = origins_of(topic, formats)
    parts = {"key": new_record.key, "value": new_record.value}
    for part, content in parts.items():
        if other := content.format_topic:
            origins[part] = origins_of(other, await formats_of(cluster, other))[part]
    key, value, headers = old.key, old.value, list(old.headers)
    if "key" not in copies:
        key = await new_record.key.data(schemas, origins["key"], old.key)
    if "value" not in copies:
        value = await new_record.value.data(schemas, origins["value"], old.value)
    if "headers" not in copies:
        headers = []
        for given, content in new_record.headers:
            name = given if isinstance(given, str) else name_of(given.plain() or b"")
            origin = Origin(topic, "header", formats.headers.get(name))
            headers.append((name, await content.data(schemas, origin)))
    # A serialized value starts with its schema id, so no header may name another schema.
    written = [
        header_name(part)
        for part, content in parts.items()
        if content.subject and part not in copies
    ]
    return key, value, [(name, content) for name, content in headers if name not in written]

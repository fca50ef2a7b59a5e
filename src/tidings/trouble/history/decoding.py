"""Adds the JSON form to keys and values that were serialized with a registered schema."""

import base64

import msgspec

from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.decoding import Decoder, schema_header
from tidings.data.schemas.lookup import Origin
from tidings.data.schemas.parsed_schema import JsonDialect
from tidings.data.schemas.topic_records import TOPIC
from tidings.embedded import EmbeddedLog
from tidings.system import extras
from tidings.trouble.history.events import Binary, Content, Data, Event


class EventDecoder:
    """Decodes records with the schemas of one broker's registry."""

    def __init__(self) -> None:
        self._catalog = Catalog()
        self._decoder = Decoder(self._catalog)
        self._next_offset = 0
        self._is_installed = extras.REGISTRY.is_installed()

    async def refresh(self, log: EmbeddedLog) -> None:
        """Load the schemas that were registered since the last call. Their topic must exist."""
        async for record in log.read(TOPIC, partition=0, start=self._next_offset):
            if record.offset >= self._next_offset:
                self._catalog.apply(record.key or b"", record.value)
                self._next_offset = record.offset + 1

    def decode(self, event: Event) -> Event:
        """Return an event whose records have their JSON forms, where a schema is known."""
        if not event.records or not self._is_installed:
            return event
        return msgspec.structs.replace(
            event, records=tuple(self._decode(event.topic, content) for content in event.records)
        )

    def _decode(self, topic: str, content: Content) -> Content:
        headers = [(name, _bytes_of(value)) for name, value in content.headers]
        key, value = (
            self._decoder.to_json(
                Origin(topic, part),
                _bytes_of(data),
                schema_header(headers, part),
                JsonDialect.PRINTED,
            )
            for part, data in (("key", content.key), ("value", content.value))
        )
        return msgspec.structs.replace(
            content, key_json=(key and key.value) or "", value_json=(value and value.value) or ""
        )


def _bytes_of(data: Data) -> bytes | None:
    if isinstance(data, Binary):
        return base64.b64decode(data.base64)
    return None if data is None else data.encode()

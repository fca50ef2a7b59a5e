"""Generates a large request for any API from its schema."""

import uuid
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from tests.support.kafka.broker_in_memory import request_frame
from tidings.kafka.apis import Api
from tidings.protocol.wire.schema import ENTITY_KIND, Entity, Field, fields_of, request_class

FIXED: Mapping[str, Any] = {
    "acks": -1,
    "isolation_level": 0,
    "key_type": 0,
    "member_id": "",
    "response_partition_limit": 2000,
    "timeout": 30_000,
    "transaction_timeout": 10_000,
}
"""Fixed field values, without which the broker would reject the whole request."""

TOPIC_RESOURCE = 2


class LargeRequests:
    """Builds requests with `topics` items in outer arrays and `partitions` in nested ones."""

    def __init__(self, topics: int, partitions: int, topic_ids: Sequence[uuid.UUID]) -> None:
        self._counts = (topics, partitions, 1, 1)
        self._ids = topic_ids

    def frame(self, api: Api) -> bytes:
        """Return a request in the newest version, without the size prefix."""
        self._group_id = "queue" if "share" in api.module else "group"
        entity = request_class(api.module, api.highest)
        return request_frame(api.module, api.highest, self._entity(entity, 0, 0))

    def _entity(self, entity: Entity, index: int, depth: int) -> dict[str, Any]:
        return {
            field.name: list(self._items(field, depth))
            if field.is_array
            else self._value(field, index, depth)
            for field in fields_of(entity)
            if field.tag is None
        }

    def _items(self, field: Field, depth: int) -> Iterator[Any]:
        for index in range(self._counts[depth]):
            if field.kind == "int8":
                yield index % 100
            else:
                yield self._value(field, index, depth)

    def _value(self, field: Field, index: int, depth: int) -> Any:
        if field.name == "group_id":
            return self._group_id
        if field.name in FIXED:
            return FIXED[field.name]
        match field.kind:
            case kind if kind == ENTITY_KIND:
                is_omitted = field.is_nullable and not field.is_array
                return None if is_omitted else self._entity(field.entity, index, depth + 1)
            case "string":
                return f"t{index}"
            case "uuid":
                return self._ids[index % len(self._ids)]
            case "int8":
                return TOPIC_RESOURCE
            case "int32":
                return index
            case "bytes" | "records":
                return b"x"
            case "bool":
                return False
            case _:
                return 0

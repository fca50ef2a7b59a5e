"""Writes the records of a request."""

from typing import Annotated

import msgspec
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client.cluster import Cluster
from tidings.client.producing import Producer
from tidings.clock import SystemClock
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields
from tidings.services.access import Access
from tidings.services.rest_proxy.formats import NULL, SCHEMA_TYPES, Format, format_of, to_bytes
from tidings.services.rest_proxy.messages import (
    KEY_SCHEMA_MISSING,
    VALUE_SCHEMA_MISSING,
    Failure,
    answer,
    body_of,
)
from tidings.services.rest_proxy.schemas import ProxySchemas, WrittenBy


class NewRecord(msgspec.Struct, forbid_unknown_fields=True):
    """A record in a request. A misspelled field would be lost."""

    value: msgspec.Raw = NULL
    key: msgspec.Raw = NULL
    partition: int | None = None


class NewRecords(msgspec.Struct, forbid_unknown_fields=True):
    """The body of a request, with the schemas of all its keys and values."""

    records: Annotated[list[NewRecord], msgspec.Meta(min_length=1)]
    key_schema: str | None = None
    key_schema_id: int | None = None
    value_schema: str | None = None
    value_schema_id: int | None = None


def routes(access: Access, schemas: ProxySchemas) -> list[Route]:
    """Return the routes of this module."""

    async def produce(request: Request) -> Response:
        topic, partition = request.path_params["topic"], request.path_params.get("partition")
        form = format_of(request.headers.get("content-type", ""))
        told = await body_of(request, NewRecords)
        key_schema = value_schema = None
        if form in SCHEMA_TYPES:
            key_schema = await schemas.writer(
                request, f"{topic}-key", form, told.key_schema, told.key_schema_id
            )
            value_schema = await schemas.writer(
                request, f"{topic}-value", form, told.value_schema, told.value_schema_id
            )
            _check_schemas(told.records, key_schema, value_schema)
        async with access.cluster() as cluster:
            leaders = await cluster.leaders(topic, creates=True)
            now_ms = SystemClock().now_ms()
            records = [
                RecordFields(
                    now_ms,
                    await _bytes(cluster, form, key_schema, each.key),
                    await _bytes(cluster, form, value_schema, each.value),
                    (),
                )
                for each in told.records
            ]
            chosen = [each.partition if partition is None else partition for each in told.records]
            producer = Producer(cluster, topic, leaders, Compression.NONE)
            places = await producer.send(records, chosen)
        offsets = [
            {"partition": number, "offset": offset, "error_code": None, "error": None}
            for number, offset in places
        ]
        return answer(
            {
                "offsets": offsets,
                "key_schema_id": key_schema and key_schema.id,
                "value_schema_id": value_schema and value_schema.id,
            }
        )

    async def _bytes(
        cluster: Cluster, form: Format, schema: WrittenBy | None, content: msgspec.Raw
    ) -> bytes | None:
        if schema is None or content == NULL:
            return to_bytes(form, content)
        return await schemas.encode(cluster, schema, content)

    return [
        Route("/topics/{topic}", produce, methods=["POST"]),
        Route("/topics/{topic}/partitions/{partition:int}", produce, methods=["POST"]),
    ]


def _check_schemas(
    records: list[NewRecord], key_schema: WrittenBy | None, value_schema: WrittenBy | None
) -> None:
    if key_schema is None and any(each.key != NULL for each in records):
        raise Failure(KEY_SCHEMA_MISSING, "The request has keys, but neither a schema nor its id.")
    if value_schema is None and any(each.value != NULL for each in records):
        raise Failure(
            VALUE_SCHEMA_MISSING, "The request has values, but neither a schema nor its id."
        )

"""Handles requests that produce records."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from itertools import chain
from typing import Any

import msgspec
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client.errors import BrokerRefused
from tidings.client.producer import NotSent, ProduceError, Producer, SendResults
from tidings.clock import SystemClock
from tidings.errors import Indeterminate, Unavailable
from tidings.protocol.batches.columns import RecordColumns
from tidings.protocol.batches.record_batch import Compression
from tidings.services.connection_pool import ConnectionPool
from tidings.services.rest_proxy.formats import NULL, SCHEMA_TYPES, Format, format_of, to_bytes
from tidings.services.rest_proxy.messages import (
    KAFKA_ERROR,
    KEY_SCHEMA_MISSING,
    NOT_CONVERTED,
    RETRIABLE,
    VALUE_SCHEMA_MISSING,
    Failure,
    failure_of,
    json_response,
)
from tidings.services.rest_proxy.produce_body import (
    RECORDS_MAX,
    SLICE_BYTES,
    NewRecords,
    RequestRecord,
    decode_records,
    estimate_records,
)
from tidings.services.rest_proxy.record_budget import RecordBudget
from tidings.services.rest_proxy.schemas import ProxySchemas
from tidings.types import Json
from tidings.web.bodies import read_body

RECORDS_IN_PROGRESS_MAX = 2 * RECORDS_MAX
"""The maximum number of records in all requests that are being handled. Further requests wait."""

SERIALIZED_BYTES_MAX = 64 * 1024 * 1024
"""The maximum size of a request's keys and values. Avro's defaults can multiply it."""

INLINE_RECORDS_MAX = 4000
"""A body of one slice is handled on the event loop if `estimate_records` gives no more."""

_CLEAR_STEP = 10_000

_STORED = b'{"partition":%d,"offset":%b,"error_code":null,"error":null}'

_Serialize = Callable[[bytes], bytes]
"""Serializes a key or value from JSON. Raises ValueError on invalid input."""


def routes(pool: ConnectionPool, schemas: ProxySchemas) -> list[Route]:
    """Return the routes of this module."""
    budget = RecordBudget(RECORDS_IN_PROGRESS_MAX)

    async def produce(request: Request) -> Response:
        form = format_of(request.headers.get("content-type", ""))
        data = await read_body(request)
        is_short = len(data) <= SLICE_BYTES
        count = await _run(is_short, estimate_records, data)
        is_small = is_short and count <= INLINE_RECORDS_MAX
        async with budget.holding(count):
            return await send(
                request, form, await _run(is_small, decode_records, data), is_small=is_small
            )

    async def send(request: Request, form: Format, body: NewRecords, *, is_small: bool) -> Response:
        topic = request.path_params["topic"]
        await _run(is_small, _check_schemas, form, body)
        partitions = await _run(
            is_small, _partitions, body.records, request.path_params.get("partition")
        )
        async with pool.cluster() as cluster:
            leaders = await cluster.leaders(topic, creates=True)
            key_schema, value_schema = [
                await schemas.serializer(request, cluster, f"{topic}-{part}", form, text, schema_id)
                for part, text, schema_id in (
                    ("key", body.key_schema, body.key_schema_id),
                    ("value", body.value_schema, body.value_schema_id),
                )
            ]
            key, value = (
                partial(to_bytes, form) if schema is None else schema.serialize
                for schema in (key_schema, value_schema)
            )
            # A schema can take any time for a short value.
            is_quick = is_small and key_schema is None and value_schema is None
            records = await _run(
                is_quick, _serialize, body.records, key, value, SystemClock().now_ms()
            )
            producer = Producer(
                cluster, topic, leaders, Compression.NONE, skipped_max=len(partitions)
            )
            results = await producer.send(records, partitions)
        offsets = await _run(is_small, _results, results, len(partitions))
        await _run(is_small, _clear, body.records, records.keys, records.values)
        return json_response(
            {
                "offsets": offsets,
                "key_schema_id": key_schema and key_schema.schema_id,
                "value_schema_id": value_schema and value_schema.schema_id,
            }
        )

    return [
        Route("/topics/{topic}", produce, methods=["POST"]),
        Route("/topics/{topic}/partitions/{partition:int}", produce, methods=["POST"]),
    ]


async def _run[T](is_quick: bool, function: Callable[..., T], *arguments: object) -> T:  # noqa: FBT001
    """Run a loop over a request's records, in a thread if it would hold the event loop too long."""
    if is_quick:
        return function(*arguments)
    return await asyncio.get_running_loop().run_in_executor(None, function, *arguments)


def _check_schemas(form: Format, body: NewRecords) -> None:
    has_key_schema = (body.key_schema, body.key_schema_id) != (None, None)
    has_value_schema = (body.value_schema, body.value_schema_id) != (None, None)
    if form not in SCHEMA_TYPES:
        if has_key_schema or has_value_schema:
            raise Failure(
                422,
                f"The {form} format has no schemas. Use a content type such as "
                "application/vnd.kafka.avro.v2+json.",
            )
    elif not has_key_schema and any(record.key != NULL for record in body.records):
        raise Failure(KEY_SCHEMA_MISSING, "Keys require key_schema or key_schema_id.")
    elif not has_value_schema and any(record.value != NULL for record in body.records):
        raise Failure(VALUE_SCHEMA_MISSING, "Values require value_schema or value_schema_id.")


def _partitions(records: Sequence[RequestRecord], in_path: int | None) -> list[int | None]:
    if in_path is None:
        return [record.partition for record in records]
    if any(record.partition not in (None, in_path) for record in records):
        raise Failure(422, f"A record's partition differs from the one in the URL ({in_path}).")
    return [in_path] * len(records)


def _serialize(
    records: Sequence[RequestRecord], key: _Serialize, value: _Serialize, now_ms: int
) -> RecordColumns:
    count, size_bytes = len(records), 0
    columns = RecordColumns([now_ms] * count, [None] * count, [None] * count, [()] * count)
    keys, values = columns.keys, columns.values
    for index, record in enumerate(records):
        part = "key"
        try:
            if record.key != NULL:
                data = keys[index] = key(bytes(record.key))
                size_bytes += len(data)
            part = "value"
            if record.value != NULL:
                data = values[index] = value(bytes(record.value))
                size_bytes += len(data)
        except (ValueError, RecursionError) as error:
            path = f"records[{index}].{part}"
            raise Failure(NOT_CONVERTED, f"Cannot convert {path}: {error}") from error
        if size_bytes > SERIALIZED_BYTES_MAX:
            raise Failure(
                413,
                f"The serialized records are too large (limit: {SERIALIZED_BYTES_MAX} bytes). "
                "Nothing was stored. Send them in several requests.",
            )
    return columns


def _results(results: SendResults, count: int) -> msgspec.Raw:
    """Return the outcomes as JSON. If every record failed, raise an error for the request."""
    failures = results.failures()
    errors = [outcome.error for outcome in failures.values() if outcome.error is not None]
    if len(errors) == count:
        unknown = (error for error in errors if isinstance(error, Indeterminate))
        sent = (error for error in errors if not isinstance(error, NotSent))
        raise failure_of(next(chain(unknown, sent, errors)))
    documents = [b""] * count
    for index, error in zip(failures, errors, strict=True):
        documents[index] = msgspec.json.encode(_error_result(error))
    for batch, first in results.stored:
        template = _STORED % (first.partition, b"%d")
        for offset, index in enumerate(batch, first.offset or 0):
            documents[index] = template % offset
    text = bytearray()
    for start in range(0, count, _CLEAR_STEP):
        text += b"," + b",".join(documents[start : start + _CLEAR_STEP])
    _clear(documents, errors)
    return msgspec.Raw(b"".join((b"[", memoryview(text)[1:], b"]")))


def _clear(*lists: list[Any]) -> None:
    """Clear long lists gradually, since freeing all items at once would hold the GIL too long."""
    for items in lists:
        while items:
            del items[-_CLEAR_STEP:]


def _error_result(error: ProduceError) -> dict[str, Json]:
    is_retriable = isinstance(error, Unavailable | Indeterminate) or (
        isinstance(error, BrokerRefused) and error.code.retriable
    )
    code = RETRIABLE if is_retriable else KAFKA_ERROR
    return {"partition": None, "offset": None, "error_code": code, "error": str(error)}

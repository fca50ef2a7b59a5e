"""Request bodies, responses and errors of the v2 API."""

import re
from collections.abc import Mapping
from http import HTTPStatus
from typing import Annotated

import msgspec
from kio.schema.errors import ErrorCode
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response

from tidings.client.errors import BrokerRefused
from tidings.errors import (
    Indeterminate,
    TidingsError,
    Unavailable,
    UnknownTopicOrPartition,
)
from tidings.types import Json
from tidings.web.bodies import read_body
from tidings.web.negotiation import allow_header, allowed_methods

PLAIN = "application/vnd.kafka.v2+json"

BODY_BYTES_MAX = 2 * 1024 * 1024
"""The body size limit for requests without records, which are decoded on the event loop at once."""


PartitionNumber = Annotated[int, msgspec.Meta(ge=0, lt=2**31)]
TopicName = Annotated[str, msgspec.Meta(min_length=1, max_length=249)]

TOPIC_NOT_FOUND, PARTITION_NOT_FOUND, INSTANCE_NOT_FOUND = 40401, 40402, 40403
ALREADY_EXISTS, ILLEGAL_STATE = 40902, 40903
KEY_SCHEMA_MISSING, VALUE_SCHEMA_MISSING, NOT_CONVERTED = 42201, 42202, 42203
INVALID_CONFIG, INVALID_SCHEMA = 42204, 42205
NOT_ALLOWED, FORMAT_MISMATCH, KAFKA_ERROR, RETRIABLE = 40301, 40601, 50002, 50003

_CODES = {
    ErrorCode.unknown_topic_or_partition: TOPIC_NOT_FOUND,
    ErrorCode.unknown_topic_id: TOPIC_NOT_FOUND,
    ErrorCode.topic_authorization_failed: NOT_ALLOWED,
    ErrorCode.group_authorization_failed: NOT_ALLOWED,
    ErrorCode.cluster_authorization_failed: NOT_ALLOWED,
    ErrorCode.message_too_large: 413,
    ErrorCode.record_list_too_large: 413,
    ErrorCode.offset_out_of_range: 400,
    ErrorCode.unknown_member_id: ILLEGAL_STATE,
    ErrorCode.stale_member_epoch: ILLEGAL_STATE,
    ErrorCode.fenced_member_epoch: ILLEGAL_STATE,
    ErrorCode.group_id_not_found: ILLEGAL_STATE,
    ErrorCode.inconsistent_group_protocol: ILLEGAL_STATE,
    ErrorCode.group_max_size_reached: ILLEGAL_STATE,
}

_INTEGER = re.compile(r"-?[0-9]{1,19}")


class Failure(Exception):
    """An error response."""

    def __init__(self, code: int, text: str) -> None:
        """`code` is an HTTP status, or an API error code that begins with the HTTP status."""
        self.code = code
        self.text = text
        super().__init__(text)

    @property
    def status(self) -> int:
        """The HTTP status. Retriable errors keep Confluent's error code but use status 503."""
        return 503 if self.code == RETRIABLE else int(str(self.code)[:3])


def json_response(content: Json, media_type: str = PLAIN, status: int = 200) -> Response:
    """Return a response with a JSON body."""
    return Response(msgspec.json.encode(content), status, media_type=media_type)


def no_content() -> Response:
    """Return a 204 response."""
    return Response(status_code=204)


async def body_of[T](request: Request, kind: type[T]) -> T:
    """Parse the body of a request. An empty body is treated as `{}`.

    Raises:
        Failure: The body is invalid or too large.
    """
    return decode_body(await small_body(request), kind)


async def small_body(request: Request) -> bytes:
    """Return the body of a request that has no records, or raise Failure if it is too large."""
    body = await read_body(request)
    if len(body) > BODY_BYTES_MAX:
        raise Failure(413, f"The request body is too large (limit: {BODY_BYTES_MAX} bytes).")
    return body


def decode_body[T](body: bytes, kind: type[T]) -> T:
    """Decode JSON, or raise Failure. An empty body is treated as `{}`."""
    try:
        return msgspec.json.decode(body.strip() or b"{}", type=kind)
    except (ValueError, RecursionError) as error:
        raise Failure(422, f"Invalid request body: {error}.") from error


def query_integers(request: Request, *names: str) -> Mapping[str, int]:
    """Return the query parameters that are set. As in Confluent's proxy, -1 means unset.

    Raises:
        Failure: A parameter is not one of `names`, or is not a non-negative integer.
    """
    integers = {}
    for name, text in request.query_params.items():
        if name == "_":  # HTTP libraries add it to bypass caches.
            continue
        if name not in names:
            raise Failure(400, f"Unknown parameter {name!r}. Expected: {', '.join(names)}.")
        if not _INTEGER.fullmatch(text) or not -1 <= int(text) < 2**63:
            raise Failure(400, f"{name} must be a non-negative integer, not {text!r}.")
        if int(text) >= 0:
            integers[name] = int(text)
    return integers


def failure_of(error: BaseException) -> Failure:
    """Convert an exception to an API error. Unexpected exceptions are re-raised."""
    match error:
        case Failure():
            return error
        case BaseExceptionGroup():
            return failure_of(error.exceptions[0])
        case BrokerRefused():
            default = RETRIABLE if error.code.retriable else 422
            return Failure(_CODES.get(error.code, default), str(error))
        case Unavailable() | Indeterminate():
            return Failure(RETRIABLE, str(error))
        case UnknownTopicOrPartition():
            return Failure(PARTITION_NOT_FOUND, str(error))
        case TidingsError():
            return Failure(422, str(error))
        case HTTPException():
            return Failure(error.status_code, error.detail)
        case ClientDisconnect():
            return Failure(400, "The client disconnected.")
        case _:
            raise error


async def error_response(request: Request, error: Exception) -> Response:
    """Return the response for an exception."""
    failure = failure_of(error)
    body = {"error_code": failure.code, "message": failure.text}
    response = json_response(body, status=failure.status)
    if failure.status == HTTPStatus.METHOD_NOT_ALLOWED:
        response.headers.update(allow_header(allowed_methods(request)))
    return response

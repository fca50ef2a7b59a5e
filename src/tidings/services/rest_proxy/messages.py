"""Requests, responses and errors, in the words of the v2 API."""

from typing import TypeVar

import msgspec
from kio.schema.errors import ErrorCode
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response

from tidings.client.errors import BrokerRefused
from tidings.errors import InvalidRequest, TidingsError, Unavailable
from tidings.types import Json

PLAIN = "application/vnd.kafka.v2+json"

T = TypeVar("T")


class Failure(Exception):
    """A request that cannot be answered."""

    def __init__(self, code: int, text: str) -> None:
        """Take a code whose first three digits are the HTTP status."""
        self.code = code
        self.text = text
        super().__init__(text)


TOPIC_NOT_FOUND, PARTITION_NOT_FOUND, INSTANCE_NOT_FOUND = 40401, 40402, 40403
ALREADY_SUBSCRIBED, ALREADY_EXISTS, ILLEGAL_STATE = 40901, 40902, 40903
KEY_SCHEMA_MISSING, VALUE_SCHEMA_MISSING, NOT_CONVERTED, INVALID_CONFIG = 42201, 42202, 42203, 42204
NOT_ALLOWED, FORMAT_MISMATCH, RETRIABLE, BROKER_FAILED = 40301, 40601, 50003, 50002

_CODES = {
    ErrorCode.unknown_topic_or_partition: TOPIC_NOT_FOUND,
    ErrorCode.topic_authorization_failed: NOT_ALLOWED,
    ErrorCode.group_authorization_failed: NOT_ALLOWED,
    ErrorCode.cluster_authorization_failed: NOT_ALLOWED,
}


def answer(content: Json, media_type: str = PLAIN) -> Response:
    """Return a response with a document in JSON."""
    return Response(msgspec.json.encode(content), media_type=media_type)


def nothing() -> Response:
    """Return the response to a request that was carried out."""
    return Response(status_code=204)


async def body_of(request: Request, kind: type[T]) -> T:
    """Return the body of a request; an empty one has all defaults.

    Raises:
        Failure: It is malformed.
    """
    try:
        return msgspec.json.decode(await request.body() or b"{}", type=kind)
    except (ValueError, RecursionError) as error:
        raise Failure(422, f"The request is not understood: {error}.") from error


def failure_of(error: BaseException) -> Failure:
    """Return what to tell a client of an error; raise it if it is a bug."""
    match error:
        case Failure():
            return error
        case BaseExceptionGroup():
            return failure_of(error.exceptions[0])
        case BrokerRefused():
            return Failure(_CODES.get(error.code, BROKER_FAILED), str(error))
        case Unavailable():
            return Failure(RETRIABLE, str(error))
        case InvalidRequest() | TidingsError():
            return Failure(422, str(error))
        case HTTPException():
            return Failure(error.status_code, error.detail)
        case _:
            raise error


async def explain(_request: Request, error: Exception) -> Response:
    """Answer a request that failed."""
    failure = failure_of(error)
    told = {"error_code": failure.code, "message": failure.text}
    response = answer(told)
    response.status_code = failure.code if failure.code < 1000 else failure.code // 100
    return response

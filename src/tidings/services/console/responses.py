"""Helpers shared by all handlers: JSON requests and responses, and errors."""

from collections.abc import Mapping, Sequence
from http import HTTPStatus

import msgspec
from kio.schema.errors import ErrorCode
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response

from tidings.client.errors import BrokerRefused
from tidings.errors import (
    Conflict,
    Indeterminate,
    TidingsError,
    Unavailable,
    UnknownTopicOrPartition,
)
from tidings.web.bodies import read_body
from tidings.web.limits import BODY_BYTES_MAX
from tidings.web.negotiation import allow_header, allowed_methods

_MISSING = (
    ErrorCode.unknown_topic_or_partition,
    ErrorCode.group_id_not_found,
    ErrorCode.transactional_id_not_found,
    ErrorCode.unknown_topic_id,
)


_FORBIDDEN = (
    ErrorCode.cluster_authorization_failed,
    ErrorCode.group_authorization_failed,
    ErrorCode.topic_authorization_failed,
    ErrorCode.transactional_id_authorization_failed,
)


type TypedNumber = str | int | float
"""A number in a request body. A form sends the user's text, for a parser of `tidings.inputs`."""


class JsonResponse(Response):
    """A JSON response for anything that msgspec can encode."""

    media_type = "application/json"

    def render(self, content: object) -> bytes:
        """See `Response`."""
        return msgspec.json.encode(content)


FAILURES = (BrokerRefused, TidingsError, HTTPException, ExceptionGroup, ClientDisconnect)
"""The exception types that `failure` converts to an HTTP status and message."""


async def body_of[T](request: Request, kind: type[T]) -> T:
    """Parse and validate the body of a request.

    Raises:
        HTTPException: The body is malformed or too large.
    """
    body = await read_body(request)
    if len(body) > BODY_BYTES_MAX:  # The server allows more, for uploads.
        raise HTTPException(413, f"The request body is too large (limit: {BODY_BYTES_MAX} bytes).")
    try:
        return msgspec.json.decode(body or b"{}", type=kind)
    except (ValueError, RecursionError) as error:
        raise HTTPException(400, f"Invalid request body: {error}.") from error


def number_of(request: Request, name: str, default: int | None = None) -> int | None:
    """Return an integer query parameter.

    Raises:
        HTTPException: The value is not an integer.
    """
    text = request.query_params.get(name, "")
    if not text:
        return default
    try:
        return int(text)
    except ValueError:
        raise HTTPException(400, f"{name} must be an integer, not {text!r}.") from None


def choice_of(request: Request, name: str, choices: Sequence[str]) -> str:
    """Return a query parameter that must be one of `choices`. The first is the default.

    Raises:
        HTTPException: The value is not one of `choices`.
    """
    text = request.query_params.get(name) or choices[0]
    if text not in choices:
        expected = ", ".join(filter(None, choices))
        raise HTTPException(400, f"{name} must be one of {expected}, not {text!r}.")
    return text


def is_on(request: Request, name: str) -> bool:
    """Return a query parameter that is 0 or 1, and by default 0."""
    return choice_of(request, name, ("0", "1")) == "1"


def failure(error: BaseException) -> tuple[int, str]:
    """Return the HTTP status and message for an error. Unexpected errors are re-raised."""
    match error:
        case BaseExceptionGroup():
            return failure(error.exceptions[0])
        case BrokerRefused():
            status = 404 if error.code in _MISSING else 403 if error.code in _FORBIDDEN else 409
            return status, str(error)
        case Conflict():
            return 409, str(error)
        case UnknownTopicOrPartition():
            return 404, str(error)
        case Unavailable() | Indeterminate():
            return 503, str(error)
        case TidingsError():
            return 400, str(error)
        case HTTPException():
            return error.status_code, error.detail
        case ClientDisconnect():
            return 400, "The client disconnected."
        case _:
            raise error


def is_unknown(error: Exception) -> bool:
    """Whether the broker may have followed the request that ended with this error."""
    if isinstance(error, BrokerRefused):
        return error.code is ErrorCode.request_timed_out
    return isinstance(error, Unavailable | Indeterminate)


async def explain(request: Request, error: Exception) -> Response:
    """Return the error response for an exception."""
    status, text = failure(error)
    headers: Mapping[str, str] | None = getattr(error, "headers", None)
    if status == HTTPStatus.METHOD_NOT_ALLOWED:
        headers = allow_header(allowed_methods(request))
    doubt = {"is_unknown": True} if isinstance(error, Indeterminate) else {}
    return JsonResponse({"error": text, **doubt}, status, headers)

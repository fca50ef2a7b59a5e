"""Errors of one item in a request with several."""

from collections.abc import Hashable, Iterable
from typing import TypeVar

from kio.schema.errors import ErrorCode

from tidings.errors import TidingsError
from tidings.kafka.broker import Context
from tidings.kafka.errors import code_of
from tidings.kafka.security.rights import Right
from tidings.protocol.security.acls import CLUSTER_NAME
from tidings.protocol.wire.pacing import slices
from tidings.topics.config_type import InvalidConfig

_T = TypeVar("_T", bound=Hashable)


class Refused(Exception):
    """An item is refused with this error code. The text says what to change."""

    def __init__(self, code: ErrorCode, text: str) -> None:
        super().__init__(text)
        self.code = code


def check_right(context: Context, right: Right, name: str = CLUSTER_NAME) -> None:
    """Check that a client has a right to the resource with this name.

    Raises:
        Refused: It has not.
    """
    if not context.allows(right, name):
        raise lacking(right, name)


def lacking(right: Right, name: str = CLUSTER_NAME) -> Refused:
    """Return the refusal of a client that lacks a right."""
    return Refused(right.refusal, f"you need {right} {name}, which ACLs do not give you")


Refusal = Refused | InvalidConfig | TidingsError
"""The errors that become a code and a text in the response."""

REFUSALS = (Refused, InvalidConfig, TidingsError)


def error_fields(refusal: Refusal) -> dict[str, object]:
    """Return the two fields for an error in administrative responses."""
    return {"error_code": _code(refusal), "error_message": str(refusal)}


def _code(refusal: Refusal) -> ErrorCode:
    match refusal:
        case Refused():
            return refusal.code
        case InvalidConfig():
            return ErrorCode.invalid_config
        case TidingsError():
            return code_of(refusal)


async def repeated(items: Iterable[_T]) -> dict[_T, None]:
    """Return the items that occur more than once, each once, as keys."""
    seen: set[_T] = set()
    twice: dict[_T, None] = {}
    async for some in slices(items):
        for item in some:
            if item in seen:
                twice[item] = None
            seen.add(item)
    return twice

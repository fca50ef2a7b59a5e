"""Per-item errors for batch requests."""

from collections.abc import Hashable, Iterable
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.errors import TidingsError
from tidings.inputs.config_type import InvalidConfig
from tidings.kafka.broker import Context
from tidings.kafka.errors import code_of
from tidings.kafka.security.rights import Right
from tidings.pacing import slices
from tidings.protocol.security.acls import CLUSTER_NAME

if TYPE_CHECKING:
    from tidings.kafka.messages import ErrorFields


class ItemError(Exception):
    """One item of a request was rejected. Carries an error code and a suggested fix."""

    def __init__(self, code: ErrorCode, text: str) -> None:
        super().__init__(text)
        self.code = code


def check_right(context: Context, right: Right, name: str = CLUSTER_NAME) -> None:
    """Check that the client has a permission on the named resource.

    Raises:
        Refused: The client is not authorized.
    """
    if not context.allows(right, name):
        raise lacking(right, name)


def lacking(right: Right, name: str = CLUSTER_NAME) -> ItemError:
    """Return the authorization error for a missing permission."""
    return ItemError(right.refusal, f"you need {right} {name}, which no ACL grants you")


type Refusal = ItemError | InvalidConfig | TidingsError
"""The exceptions that become an error code and message in a response."""

REFUSALS = (ItemError, InvalidConfig, TidingsError)

NO_ERROR: ErrorFields = {"error_code": ErrorCode.none, "error_message": None}


def error_fields(refusal: Refusal) -> ErrorFields:
    """Return `error_code` and `error_message` for an admin response."""
    return {"error_code": refusal_code(refusal), "error_message": str(refusal)}


def refusal_code(refusal: Refusal) -> ErrorCode:
    """Return only the error code, for a response that has no field for a message."""
    match refusal:
        case ItemError():
            return refusal.code
        case InvalidConfig():
            return ErrorCode.invalid_config
        case TidingsError():
            return code_of(refusal)


async def repeated[T: Hashable](items: Iterable[T]) -> dict[T, None]:
    """Return the duplicate items, as the keys of a dict."""
    seen: set[T] = set()
    duplicates: dict[T, None] = {}
    async for chunk in slices(items):
        for item in chunk:
            if item in seen:
                duplicates[item] = None
            seen.add(item)
    return duplicates

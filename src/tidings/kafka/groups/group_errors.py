"""Kafka's error codes for the outcomes of group requests."""

from functools import cache

from kio.schema.errors import ErrorCode

from tidings.core.membership.messages import GroupError
from tidings.errors import Indeterminate, TidingsError, Unavailable
from tidings.kafka.errors import code_of


@cache
def code_of_refusal(refusal: GroupError) -> ErrorCode:
    """Return the Kafka error code for a `GroupError`, which may be NONE."""
    return ErrorCode[refusal.name.lower()]


def code_of_failure(error: TidingsError) -> ErrorCode:
    """Return the Kafka error code for a write that failed or has an unknown outcome.

    COORDINATOR_NOT_AVAILABLE makes clients rediscover the coordinator and retry.
    """
    if isinstance(error, Unavailable | Indeterminate):
        return ErrorCode.coordinator_not_available
    return code_of(error)

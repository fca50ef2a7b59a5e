"""CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken, DescribeDelegationToken.

Tidings has no delegation tokens, and responds like a Kafka broker without a secret key for them.
The APIs are listed because clients guess a broker's release from ApiVersions: without them,
franz-go takes it for Kafka 1.0.
"""

from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.kafka.broker import Broker, Context
from tidings.protocol.security.principal import ANONYMOUS

if TYPE_CHECKING:
    from typing_extensions import TypedDict

    class _ErrorOnly(TypedDict, closed=True):
        """A response that fits all four APIs."""

        error_code: ErrorCode


async def refuse(_broker: Broker, context: Context, _request: object) -> _ErrorOnly:
    """Refuse a request about delegation tokens."""
    if context.client.principal == ANONYMOUS:
        return {"error_code": ErrorCode.delegation_token_request_not_allowed}
    return {"error_code": ErrorCode.delegation_token_auth_disabled}

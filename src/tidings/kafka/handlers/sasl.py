"""SaslHandshake v0 to v1 and SaslAuthenticate v0 to v2, when no authentication is expected.

`tidings.kafka.server.authentication` intercepts authentication and re-authentication. These
handlers reject SASL requests on a listener without SASL, or in a session that never expires. The
connection stays open.
"""

from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.kafka.broker import Broker, Context

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        SaslAuthenticateRequest,
        SaslAuthenticateResponse,
        SaslHandshakeRequest,
        SaslHandshakeResponse,
    )


async def sasl_handshake(
    broker: Broker, context: Context, request: SaslHandshakeRequest
) -> SaslHandshakeResponse:
    """Reject an unexpected SaslHandshake."""
    del broker, context, request
    return {"error_code": ErrorCode.illegal_sasl_state, "mechanisms": ()}


async def sasl_authenticate(
    broker: Broker, context: Context, request: SaslAuthenticateRequest
) -> SaslAuthenticateResponse:
    """Reject an unexpected SaslAuthenticate."""
    del broker, context, request
    text = "SaslAuthenticate must follow a SaslHandshake on a SASL listener"
    return {
        "error_code": ErrorCode.illegal_sasl_state,
        "error_message": text,
        "auth_bytes": b"",
        "session_lifetime": 0,
    }

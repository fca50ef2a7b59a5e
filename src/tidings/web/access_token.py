"""Admits only the visitors who know a random token, as Jupyter does.

The token comes in the printed URL, whose response sets a cookie, or in an Authorization header.
"""

from secrets import compare_digest

from starlette.datastructures import MutableHeaders
from starlette.requests import HTTPConnection
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

_REFUSAL = (
    "This console requires a token. Open the URL that `tidings console` has printed, which changes "
    "with each start.\n"
)


class TokenGuard:
    """ASGI middleware that rejects every request without the token."""

    def __init__(self, application: ASGIApp, token: str, port: int) -> None:
        """`token` must be URL-safe. `port` names the cookie, which all ports of a host share."""
        self._application = application
        self._token = token
        self._cookie_name = f"tidings-token-{port}"

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass a request to the application, or reject it."""
        if scope["type"] == "lifespan":
            await self._application(scope, receive, send)
            return

        async def send_with_cookie(message: Message) -> None:
            if message["type"] == "http.response.start":
                cookie = f"{self._cookie_name}={self._token}; HttpOnly; Path=/; SameSite=Lax"
                MutableHeaders(scope=message).append("Set-Cookie", cookie)
            await send(message)

        request = HTTPConnection(scope)
        scheme, _, credentials = request.headers.get("authorization", "").partition(" ")
        in_header = credentials if scheme.lower() in ("bearer", "token") else ""
        if self._matches(request.query_params.get("token", "")):
            await self._application(scope, receive, send_with_cookie)
        elif self._matches(in_header) or self._matches(request.cookies.get(self._cookie_name, "")):
            await self._application(scope, receive, send)
        else:
            refusal = PlainTextResponse(_REFUSAL, 401, {"WWW-Authenticate": "Bearer"})
            await refusal(scope, receive, send)

    def _matches(self, given: str) -> bool:
        return given.isascii() and compare_digest(given, self._token)

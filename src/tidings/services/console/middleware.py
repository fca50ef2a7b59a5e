"""Console middleware that adds security headers and identifies the sender of each request."""

from starlette.datastructures import MutableHeaders
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from tidings.services.visitors import visitor, visitor_of
from tidings.web.forwarding import without_prefix

_HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; "
    "img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'; "
    "frame-ancestors 'none'",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}


class RequestContext:
    """Middleware that records each request's sender and stops other sites embedding responses."""

    def __init__(self, application: ASGIApp, *, knows_visitors: bool) -> None:
        """If `knows_visitors` is false, all visitors have the same permissions."""
        self._application = application
        self._knows_visitors = knows_visitors

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle a request."""
        if scope["type"] != "http":
            await self._application(scope, receive, send)
            return

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                for name, value in _HEADERS.items():
                    headers.setdefault(name, value)
            await send(message)

        if self._knows_visitors:
            visitor.set(visitor_of(scope))
        await self._application(without_prefix(scope), receive, send_with_headers)

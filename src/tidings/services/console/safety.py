"""Protects the console from pages of other sites in the user's browser.

Such a page can send requests here, but cannot read the responses or add headers. So requests that
change something need a header of our own. `tidings.web.guard` refuses sites that take our address.
"""

from starlette.datastructures import Headers, MutableHeaders
from starlette.requests import HTTPConnection
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from tidings.services.console.answers import Json
from tidings.services.visitors import Visitor, visitor
from tidings.web.guard import user_of

HEADER = "x-tidings-console"
"""The header of requests that change something."""

_READING = ("GET", "HEAD")

_HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; "
    "img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'; "
    "frame-ancestors 'none'",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}


class Safety:
    """An application that other sites' pages can neither use nor frame."""

    def __init__(self, application: ASGIApp, *, knows_visitors: bool) -> None:
        """Tell the handlers who asks if `knows_visitors`; else all have the same rights."""
        self._application = application
        self._knows_visitors = knows_visitors

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass on a request, if it can only come from our own page or from a program."""
        if scope["type"] != "http":
            await self._application(scope, receive, send)
            return

        async def send_safely(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                for name, value in _HEADERS.items():
                    headers.setdefault(name, value)
            await send(message)

        if self._knows_visitors:
            host = scope["client"][0] if scope["client"] else ""
            visitor.set(Visitor(host, user_of(scope)))
        answer = self._application
        if scope["method"] not in _READING and not _is_from_here(HTTPConnection(scope).headers):
            text = f"This changes something, and needs the header {HEADER}."
            answer = Json({"error": text}, 403)
        await answer(scope, receive, send_safely)


def _is_from_here(headers: Headers) -> bool:
    return HEADER in headers and headers.get("sec-fetch-site", "none") in ("same-origin", "none")

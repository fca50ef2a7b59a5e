"""Applies the rules of RFC 9112 for a request line and headers that uvicorn omits."""

import re
from urllib.parse import unquote

from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send

HEAD_BYTES_MAX = 64 * 1024
"""The maximum size of a request line plus headers.

Browsers send the cookies of every application on localhost, whatever its port.
"""

_FRAMING_BYTES = len("  HTTP/1.1\r\n\r\n")
_HEADER_FRAMING_BYTES = len(": \r\n")

_ABSOLUTE_FORM = re.compile(rb"https?://(?P<authority>[^/]*)(?P<path>.*)", re.IGNORECASE)


class CheckedHead:
    """Middleware that refuses a large head, and converts a target in absolute form to a path."""

    def __init__(self, application: ASGIApp) -> None:
        self._application = application

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass a request to the application, or reject it."""
        refusal = _refuse_size(scope) or _take_authority(scope) if scope["type"] == "http" else None
        await (refusal or self._application)(scope, receive, send)


def _refuse_size(scope: Scope) -> ASGIApp | None:
    """Check a complete head. The parser limits only one that is still arriving."""
    target_bytes = len(scope["raw_path"]) + len(scope["query_string"])
    line_bytes = len(scope["method"]) + target_bytes + _FRAMING_BYTES
    header_bytes = sum(
        len(name) + len(value) + _HEADER_FRAMING_BYTES for name, value in scope["headers"]
    )
    if line_bytes + header_bytes <= HEAD_BYTES_MAX:
        return None
    status = 414 if line_bytes > header_bytes else 431
    return _error(status, f"The URL and headers are larger than {HEAD_BYTES_MAX} bytes.")


def _take_authority(scope: Scope) -> ASGIApp | None:
    """Split a target in absolute form. Its authority replaces the Host header (section 3.2.2)."""
    match = _ABSOLUTE_FORM.fullmatch(scope["raw_path"])
    if match is None:
        return None
    authority, raw_path = match["authority"], match["path"] or b"/"
    if not authority.partition(b":")[0] or b"@" in authority:
        return _error(400, "The URL of a request needs a host, and cannot have a user name.")
    others = [header for header in scope["headers"] if header[0] != b"host"]
    scope["headers"] = [(b"host", authority), *others]
    scope["raw_path"], scope["path"] = raw_path, unquote(raw_path.decode("latin-1"))
    return None


def _error(status: int, text: str) -> ASGIApp:
    return PlainTextResponse(f"{text}\n", status, {"Connection": "close"})

"""Determines the public URL of a service behind a reverse proxy.

Forwarding headers only affect URLs in the response to the same request, so a client that forges
them misleads only itself. They are never used for access control.
"""

import re
from urllib.parse import unquote

from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.types import Scope

from tidings.inputs.addresses import write_address

_HOST = re.compile(r"(?:[\w.-]+|\[[0-9a-f:.]+\])(?P<port>:[0-9]{1,5})?", re.ASCII | re.IGNORECASE)
_PREFIX = re.compile(r"(?:/[\w.~%:@+-]+)+", re.ASCII)
_PORT = re.compile(r"[0-9]{1,5}")
_DEFAULT_PORTS = {"http": "80", "https": "443"}


def public_url(request: Request) -> str:
    """Return the service's public base URL as the client sees it, without a trailing slash."""
    headers = request.headers
    scheme = _forwarded(headers, "proto").lower()
    if scheme not in _DEFAULT_PORTS:
        scheme = request.scope["scheme"]
    match = _HOST.fullmatch(_forwarded(headers, "host")) or _HOST.fullmatch(headers.get("host", ""))
    host = match[0] if match else write_address(*request.scope["server"])
    port = _forwarded(headers, "port")
    if match and not match["port"] and _PORT.fullmatch(port) and port != _DEFAULT_PORTS[scheme]:
        host = f"{host}:{port}"
    return f"{scheme}://{host}{forwarded_prefix(headers)}"


def forwarded_prefix(headers: Headers) -> str:
    """Return the path in X-Forwarded-Prefix, or an empty string. It is safe to use in HTML."""
    prefix = _forwarded(headers, "prefix").rstrip("/")
    return prefix if _PREFIX.fullmatch(prefix) else ""


def without_prefix(scope: Scope) -> Scope:
    """Return a copy of the scope, with the forwarded prefix stripped from the path if present."""
    prefix = forwarded_prefix(Headers(scope=scope))
    raw_path: bytes = scope["raw_path"]
    if not prefix or not (raw_path + b"/").startswith(f"{prefix}/".encode()):
        return {**scope}
    raw_path = raw_path[len(prefix) :] or b"/"
    return {**scope, "raw_path": raw_path, "path": unquote(raw_path.decode("latin-1"))}


def _forwarded(headers: Headers, name: str) -> str:
    """Return the outermost proxy's value from Forwarded (RFC 7239) or X-Forwarded-*."""
    for pair in headers.get("forwarded", "").partition(",")[0].split(";"):
        key, _, value = pair.strip().partition("=")
        if key.lower() == name:
            return value.strip('"')
    return headers.get(f"x-forwarded-{name}", "").partition(",")[0].strip()

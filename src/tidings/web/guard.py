"""Rejects cross-site requests, unknown host names, and requests without a required login.

Any web page can make a browser send a request here, although it cannot read the response. So
state-changing methods are rejected if they come from another site (CSRF).

A web site can also make its own name resolve to a private address (DNS rebinding). Its page then
has the same origin as the service at that address, and can read responses. So a browser must use a
host name that an attacker cannot control. Other clients may use any name, except on loopback, where
a browser's request can be indistinguishable from theirs. If a login is required, any name is
accepted, because browsers send a password only to the site for which it was entered.
"""

import binascii
import ipaddress
import re
from base64 import b64decode
from collections.abc import Sequence

from starlette.datastructures import Headers
from starlette.requests import HTTPConnection
from starlette.responses import JSONResponse, PlainTextResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from tidings.system.loopback import canonical_host
from tidings.web.users import IsUser, User

_KEY = "tidings.user"
_CHECK = "tidings.is_user"

DIGITS_MAX = 1000
"""The maximum number of digits in a number in a URL.

Python's `int` rejects strings of more than a few thousand digits.
"""

_LONG_NUMBER = re.compile(rb"\d{%d}" % (DIGITS_MAX + 1))

_LOCAL_HOSTS = ("localhost", "host.docker.internal", "host.containers.internal")
"""Names for this machine, including those that containers use for their host."""

_PRIVATE = ("internal", "local", "localhost")
"""Top-level domains that never occur in the public DNS."""

_BROWSER_HEADERS = ("accept-language", "origin", "referer", "sec-fetch-mode", "sec-fetch-site")
"""Browsers send at least one of these headers."""


_SAFE_METHODS = ("GET", "HEAD", "OPTIONS")

OWN_PAGE_HEADER = "x-tidings-console"
"""A header that the console sends. Browsers do not let cross-site pages add it."""

CROSS_SITE = "Requests from the pages of other sites are not allowed."


def is_cross_site(headers: Headers) -> bool:
    """Return whether a browser sent the request on behalf of a page from another origin.

    Browsers send Sec-Fetch-Site only over HTTPS and to loopback. Elsewhere, Origin shows that the
    sender is a page, but it cannot be compared with Host, which reverse proxies rewrite.
    """
    site = headers.get("sec-fetch-site")
    if site is not None:
        return site not in ("same-origin", "none")
    return "origin" in headers and OWN_PAGE_HEADER not in headers


class Guard:
    """ASGI middleware that protects each of a broker's HTTP services."""

    def __init__(
        self,
        application: ASGIApp,
        is_user: IsUser | None,
        names: Sequence[str] = (),
        *,
        knows_logins: bool = False,
        bound_host: str = "::",
    ) -> None:
        """Require a login unless `is_user` is None. `names` are additional allowed host names.

        With `knows_logins`, the application receives unauthenticated requests and authenticates
        them itself, using `check_of`. `bound_host` is where the server listens.
        """
        self._application = application
        self._is_user = is_user
        self._bound_host = bound_host
        self._knows_logins = knows_logins
        self._names = {name.lower() for name in names}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass a request to the application, or reject it."""
        if scope["type"] != "http":
            await self._application(scope, receive, send)
            return
        if client := _plain(scope["client"]):
            scope["client"] = canonical_host(client[0], self._bound_host), client[1]
        refusal = await self._refusal(scope)
        await (refusal or self._application)(scope, receive, send)

    async def _refusal(self, scope: Scope) -> Response | None:
        headers = HTTPConnection(scope).headers
        if _LONG_NUMBER.search(scope["raw_path"] + scope["query_string"]):
            return _error(400, f"A number has more than {DIGITS_MAX} digits.")
        if scope["method"] not in _SAFE_METHODS and is_cross_site(headers):
            return _error(403, CROSS_SITE)
        if self._is_user is None:
            host = host_name(headers.get("host", ""))
            return None if self._may_be_asked_as(host, headers, scope) else _unknown_name(host)
        if self._knows_logins:
            scope[_CHECK] = self._is_user
            return None
        user = credentials_of(headers.get("authorization", ""))
        if user is None or not await self._is_user(user, _address(scope["client"])):
            return PlainTextResponse(
                "Log in with the name and password of a user of the broker.\n",
                401,
                {"WWW-Authenticate": 'Basic realm="Tidings", charset="UTF-8"'},
            )
        scope[_KEY] = user
        return None

    def _may_be_asked_as(self, host: str, headers: Headers, scope: Scope) -> bool:
        if not host or host in _LOCAL_HOSTS or host.endswith(".localhost") or host in self._names:
            return True
        if _ip_address(host) is not None:
            return True
        reached = _ip_address(_address(scope["server"]))
        if reached is None or reached.is_loopback:
            return False
        is_private = "." not in host or host.rpartition(".")[2] in _PRIVATE
        return is_private or not any(name in headers for name in _BROWSER_HEADERS)


def user_of(scope: Scope) -> User | None:
    """Return the authenticated user, or None if no login is required."""
    user = scope.get(_KEY)
    assert user is None or isinstance(user, User)
    return user


def check_of(scope: Scope) -> IsUser | None:
    """Return the function that authenticates users, or None if no login is required."""
    check: IsUser | None = scope.get(_CHECK)
    return check


def host_name(host: str) -> str:
    """Return the name in a Host header, without its port."""
    name, colon, port = host.rpartition(":")
    return (name if colon and port.isdigit() else host).lower().rstrip(".")


def _unknown_name(host: str) -> Response:
    text = (
        f"Unknown host name {host[:100]}. Use localhost or an IP address, or allow the name with "
        "--console-name."
    )
    return _error(403, text)


def _error(status: int, text: str) -> Response:
    # The console reads `error`, and registry clients read the other two.
    return JSONResponse({"error": text, "error_code": status, "message": text}, status)


def credentials_of(authorization: str) -> User | None:
    """Return the user name and password from a Basic Authorization header, or None."""
    scheme, _, credentials = authorization.partition(" ")
    if scheme.lower() != "basic":
        return None
    try:
        name, colon, password = b64decode(credentials, validate=True).decode().partition(":")
    except binascii.Error, UnicodeDecodeError:
        return None
    return User(name, password) if colon else None


def _ip_address(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        return None


def _address(endpoint: tuple[str, int] | None) -> str:
    return endpoint[0] if endpoint else ""


def _plain(client: tuple[str, int] | None) -> tuple[str, int] | None:
    """Return the address of a client, with an IPv4-mapped address converted to IPv4."""
    address = _ip_address(_address(client))
    if client is None or not isinstance(address, ipaddress.IPv6Address) or not address.ipv4_mapped:
        return client
    return str(address.ipv4_mapped), client[1]

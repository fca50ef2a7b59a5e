"""Reads a broker's metrics and health endpoints."""

import http.client
import re
from base64 import b64encode
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import urlsplit

from tidings.client.security import OPEN, ClientSecurity
from tidings.errors import InvalidRequest, Unavailable
from tidings.inputs.urls import describe_url

TIMEOUT_S = 10.0
PAGE_BYTES_MAX = 64 * 1024 * 1024

_OK = 200
_LINE = re.compile(r"(\w+)(?:\{(.*)\})? (\S+)")
_LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')
_ESCAPE = re.compile(r"\\(.)")


class Sample(NamedTuple):
    """One sample from a metrics page."""

    labels: Mapping[str, str]
    value: float


MetricsPage = Mapping[str, list[Sample]]
"""Samples by metric name."""


class HttpResponse(NamedTuple):
    """A broker's HTTP response."""

    is_ok: bool
    text: str


def ask_page(url: str, security: ClientSecurity = OPEN) -> HttpResponse:
    """Fetch a page, over HTTPS if the URL or `security` requires it.

    Raises:
        InvalidRequest: The URL is not an HTTP URL.
        Unavailable: There is no response, or it is not from a broker.
    """
    try:
        usual = "http" if security.tls is None else "https"
        parts = urlsplit(url if "://" in url else f"{usual}://{url}")
        if parts.scheme not in ("http", "https") or not parts.netloc:
            raise _no_address(url)
        connection = _connection(parts.scheme, parts.hostname or "127.0.0.1", parts.port, security)
    except ValueError as error:
        raise _no_address(url) from error
    try:
        connection.request("GET", parts.path.rstrip("/") or "/metrics", headers=_headers(security))
        response = connection.getresponse()
        body = response.read(PAGE_BYTES_MAX)
    except (OSError, http.client.HTTPException) as error:
        raise Unavailable(
            f"no response from {describe_url(url)}: {error}. Start the broker with --metrics-port."
        ) from error
    finally:
        connection.close()
    return HttpResponse(response.status == _OK, body.decode(errors="replace"))


def _connection(
    scheme: str, host: str, port: int | None, security: ClientSecurity
) -> http.client.HTTPConnection:
    if scheme == "http":
        return http.client.HTTPConnection(host, port, timeout=TIMEOUT_S)
    return http.client.HTTPSConnection(host, port, timeout=TIMEOUT_S, context=security.tls)


def _headers(security: ClientSecurity) -> dict[str, str]:
    if security.login is None:
        return {}
    user = f"{security.login.user}:{security.login.secret}".encode()
    return {"Authorization": f"Basic {b64encode(user).decode()}"}


def _no_address(url: str) -> InvalidRequest:
    return InvalidRequest(
        f"{describe_url(url)!r} is not a metrics URL. Use http://HOST:PORT/metrics, or HOST:PORT."
    )


def read_page(url: str, security: ClientSecurity = OPEN) -> MetricsPage:
    """Fetch and parse a metrics page.

    Raises:
        InvalidRequest, Unavailable: See `ask_page`.
    """
    response = ask_page(url, security)
    if not response.is_ok:
        raise Unavailable(
            f"no metrics at {describe_url(url)}: the response is {response.text!r:.100}"
        )
    return parse(response.text)


def parse(text: str) -> MetricsPage:
    """Parse the subset of the Prometheus text format that Tidings brokers write."""
    page: dict[str, list[Sample]] = {}
    # Not splitlines(): label values may contain other line separators.
    for line in text.split("\n"):
        match = _LINE.fullmatch(line)
        if match is not None:
            labels = {
                name: _ESCAPE.sub(_unescaped, value)
                for name, value in _LABEL.findall(match[2] or "")
            }
            page.setdefault(match[1], []).append(Sample(labels, float(match[3])))
    return page


def _unescaped(match: re.Match[str]) -> str:
    return "\n" if match[1] == "n" else match[1]

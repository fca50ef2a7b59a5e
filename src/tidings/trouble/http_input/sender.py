"""Sends the requests of one run in order, and records the outcome of each request."""

import base64
import http.client
import re
import socket
import ssl
import string
import urllib.request
from collections import deque
from collections.abc import Collection, Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, suppress
from http import HTTPStatus
from http.cookiejar import CookieJar
from urllib.parse import quote, urljoin, urlsplit

from tidings.embedded import NewRecord
from tidings.errors import InvalidRequest
from tidings.trouble.history import Event
from tidings.trouble.history.direct_inputs import InputHistory, failed_listing
from tidings.trouble.history.outputs import NO_EFFECT
from tidings.trouble.http_input import curl
from tidings.trouble.http_input.listeners import Listeners, endpoint_of
from tidings.trouble.http_input.responses import Response
from tidings.trouble.http_input.syntax import Request
from tidings.trouble.http_input.variables import completed, endpoints, needs_of

NOUN = "request"

RESPONSE_TIMEOUT_S = 60.0

RESPONSE_BYTES_MAX = 16 * 1024 * 1024

REDIRECTS_MAX = 5

EXCERPT_CHARS_MAX = 200
"""How much of the response to an invalid request is shown."""

_REPEATING_REDIRECTS = (HTTPStatus.TEMPORARY_REDIRECT, HTTPStatus.PERMANENT_REDIRECT)
_READING_METHODS = ("GET", "HEAD", "OPTIONS")

_SECRET = re.compile(r"""(?i)((?:passw|secret|token|api_?key)\w*(?:"\s*:\s*"|=))[^"&]*""")


def record_of(request: Request) -> NewRecord:
    """Return a request for the history: without headers and secrets, which reports publish."""
    body = re.sub(r"([:,\[]\s*)\{\{#[^{}]+\}\}", r"\1null", _SECRET.sub(r"\1…", request.body))
    return NewRecord(body.encode() or None, f"{request.method} at {request.place}".encode())


def accepted_writes(requests: Sequence[Request], history: Sequence[Event]) -> set[int]:
    """Return the indexes of the requests that may change something, and have not failed."""
    failed = {event.first for event in history if event.topic == failed_listing(NOUN)}
    return _writes(requests) - failed


def _writes(requests: Sequence[Request]) -> set[int]:
    """Return the indexes of the requests that may change data.

    If the file has only GET requests, all of them are assumed to change data.
    """
    indexes = range(len(requests))
    return {i for i in indexes if requests[i].method not in _READING_METHODS} or set(indexes)


class Sender:
    """The client of one run. Call `close` in the end."""

    def __init__(
        self,
        requests: Sequence[Request],
        indexes: Iterable[int],
        listeners: Listeners,
        history: InputHistory,
        essential: Collection[int] = (),
    ) -> None:
        """Prepare to send some of the requests. Call this before the services start.

        If an `essential` request fails, the remaining requests are not sent.

        Raises:
            InvalidRequest: One of them would go to a server that this search does not start.
        """
        self._endpoints = {
            endpoint: request for request, endpoint in reversed(list(endpoints(requests)))
        }
        for endpoint, request in self._endpoints.items():
            try:
                listeners.expect(endpoint)
            except InvalidRequest as error:
                raise InvalidRequest(f"{request.place}: {error}") from error
        self._requests = requests
        self._writes = _writes(requests)
        self._essential = essential
        self._why_ended = ""
        self._left = deque(indexes)
        self._listeners = listeners
        self._history = history
        self._responses: dict[int, Response] = {}
        self._cookies = CookieJar()
        self._thread = ThreadPoolExecutor(1, "tidings requests")
        self._socket: socket.socket | None = None
        self.notes: list[str] = []
        """A sentence for each request that has failed, and each redirect that was not followed."""

    @property
    def is_finished(self) -> bool:
        """Whether no request is left."""
        return not self._left

    def missing_listeners(self) -> list[str]:
        """Return the addresses of the file at which no service listens at the moment."""
        return [f"{e[0]}:{e[1]}" for e in self._endpoints if not self._listeners.is_up(e)]

    def send_next(self) -> Future[None]:
        """Start sending the next request.

        A request that certainly did not arrive is sent again later.
        """
        return self._thread.submit(self._send, self._left[0])

    def close(self) -> None:
        """Abandon a request in progress."""
        if self._socket is not None:
            with suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)
        self._thread.shutdown()

    def _send(self, index: int) -> None:
        request, connection, excerpt = self._requests[index], None, ""
        failure = self._why_ended or self._why_incomplete(request)
        if not failure:
            request = completed(request, self._responses)
            endpoint = endpoint_of(request.url)
            connection = self._listeners.connect(endpoint)
            if connection is None and endpoint in self._endpoints:
                return
            failure = f"was not sent: this search has not started {endpoint[0]}:{endpoint[1]}"
        self._history.note_sent(self._left.popleft())
        if connection is not None:
            try:
                response = self._redirected(request, self._exchange(request, connection))
                failure = "" if _is_accepted(response) else f"got status {response.status}"
                self._responses |= {} if failure else {index: response}
                excerpt = _excerpt_of(response)
            except (OSError, http.client.HTTPException) as error:
                failure = f"got no response ({type(error).__name__})"
            except ValueError as error:
                raise InvalidRequest(
                    f"{request.place}: a header is invalid. Remove any line breaks and non-ASCII "
                    "characters from the headers."
                ) from error
        if failure:
            self.notes.append(f"The request at {request.place} {failure}{excerpt}.")
            if index in self._essential and not self._why_ended:
                self._why_ended = f"was not sent: it may need an id from {request.place}"
            has_no_effect = connection is None or index not in self._writes
            words = failure + NO_EFFECT if has_no_effect else failure
            self._history.note_failed(index, words)
        self._history.note_finished(index, failure or "was accepted")

    def _why_incomplete(self, request: Request) -> str:
        for index, selector in needs_of(request):
            if index not in self._responses or self._responses[index].select(selector) is None:
                return f"was not sent: it needs {selector} of {self._requests[index].place}"
        return ""

    def _redirected(self, request: Request, response: Response) -> Response:
        for _ in range(0 if "no-redirect" in request.tags else REDIRECTS_MAX):
            if response.status // 100 != 3 or "location" not in response.headers:
                break
            request, connection = (
                request._replace(url=urljoin(request.url, response.headers["location"])),
                None,
            )
            with suppress(InvalidRequest):
                connection = self._listeners.connect(endpoint_of(request.url))
            if connection is None:
                self.notes.append(
                    f"The redirect of {request.place} leaves this search, and was not followed."
                )
                break
            if response.status not in _REPEATING_REDIRECTS:
                request = request._replace(method="GET", body="")
            following = self._exchange(request, connection)
            if _is_accepted(response) and not _is_accepted(following):
                break  # The page of a result may be missing although the request has succeeded.
            response = following
        return response

    def _exchange(self, request: Request, connection: socket.socket) -> Response:
        parts = urlsplit(request.url)
        with closing(http.client.HTTPConnection(parts.netloc)) as client:
            client.sock = self._socket = connection
            connection.settimeout(RESPONSE_TIMEOUT_S)
            if parts.scheme == "https":  # The server is our own, whatever its certificate says.
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
                client.sock = self._socket = context.wrap_socket(
                    connection, server_hostname=parts.hostname
                )
            outline = urllib.request.Request(request.url, headers=_headers_of(request))  # noqa: S310 -- for cookies
            self._cookies.add_cookie_header(outline)
            client.request(
                request.method,
                target_of(request),
                request.body.encode() or None,
                dict(outline.header_items()),
            )
            with client.getresponse() as reply:
                if "no-cookie-jar" not in request.tags:
                    self._cookies.extract_cookies(reply, outline)
                headers = {name.lower(): value for name, value in reply.getheaders()}
                return Response(
                    reply.status, headers, reply.read(RESPONSE_BYTES_MAX).decode(errors="replace")
                )


def target_of(request: Request) -> str:
    """Return the path and the query of a request, encoded as the client of its syntax does."""
    parts = urlsplit(request.url)
    path, query = parts.path or "/", parts.query and f"?{parts.query}"
    if curl.TAG not in request.tags:
        return quote(path, "/%:@!$&'()*+,;=") + quote(query, "/%:@!$&()*+,;=?")
    if {".", ".."}.intersection(path.split("/")):
        path = urlsplit(urljoin("http://host/", f".{path}")).path
    return quote(path + query, string.punctuation)


def _excerpt_of(response: Response) -> str:
    """Return the start of a 400 or 422 response's body, to be printed after the status."""
    text = " ".join(_SECRET.sub(r"\1…", response.body[:EXCERPT_CHARS_MAX]).split())
    is_invalid = response.status in (HTTPStatus.BAD_REQUEST, HTTPStatus.UNPROCESSABLE_ENTITY)
    return f": {text}" if is_invalid and text and text.isprintable() else ""


def _is_accepted(response: Response) -> bool:
    return response.status < HTTPStatus.BAD_REQUEST and response.status not in _REPEATING_REDIRECTS


def _headers_of(request: Request) -> dict[str, str]:
    """Return the headers to send.

    As the HTTP clients of IDEs do, ignore the file's Content-Length, and encode a plain Basic
    login.
    """
    headers: dict[str, str] = {}
    for name, value in request.headers:
        headers[name.lower()] = ", ".join(filter(None, (headers.get(name.lower()), value)))
    if login := re.fullmatch(r"Basic\s+([^\s:]+)[\s:]+(.+)", headers.get("authorization", "")):
        encoded = base64.b64encode(f"{login[1]}:{login[2]}".encode()).decode()
        headers["authorization"] = f"Basic {encoded}"
    return {
        n: value for n, value in headers.items() if n not in ("content-length", "accept-encoding")
    }

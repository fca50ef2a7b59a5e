"""Follows the HTTP/1 requests and responses of a relayed connection, without changing them."""

import re
import zlib
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from http import HTTPStatus

import h11

BODY_BYTES_MAX = 16 * 1024 * 1024
"""The largest request body that is followed, before and after decompression."""

HEAD_BYTES_MAX = 256 * 1024

PIPELINED_MAX = 1000
"""The most requests that may await their responses."""

RETRY_AFTER_S = 1

_REQUEST_LINE = re.compile(rb"[A-Z]{3,10} \S+ HTTP/")

_GZIP_OR_ZLIB = 32 + zlib.MAX_WBITS


@dataclass(slots=True)
class HttpRequest:
    """A request, and the status of its response."""

    method: str
    target: str
    headers: list[tuple[str, bytes]]
    """The headers, with lowercase names."""
    body: bytearray = field(default_factory=bytearray)
    """The body without chunked encoding. A complete body is also decompressed."""
    is_complete: bool = False
    status: int = 0


class _Unreadable(Exception):
    """The traffic cannot be followed any further."""


class HttpTraffic:
    """Parses both directions of one connection. Connections of other protocols are ignored."""

    def __init__(self, on_answered: Callable[[HttpRequest], None]) -> None:
        """`on_answered` gets each request as soon as it is complete and has a status."""
        self._on_answered = on_answered
        self.is_http: bool | None = None
        """Whether the connection uses HTTP; None until the client has sent something."""
        self.error = ""
        """Why parsing has stopped; empty while requests are still parsed."""
        self._unanswered: deque[HttpRequest] = deque()
        self.latest: HttpRequest | None = None
        """The request that the client has begun last."""
        # One parser for each message, since a parser would stop at a pipelined request.
        self._requests: h11.Connection | None = None
        self._responses: h11.Connection | None = None

    @property
    def is_between_requests(self) -> bool:
        """Whether the client has sent one complete request, and awaits only its response."""
        return not self.error and self._requests is None and len(self._unanswered) == 1

    @property
    def expects_more(self) -> bool:
        """Whether the client is still sending a request, and is not waiting for `100 Continue`."""
        parser = self._requests
        return (
            not self.error and parser is not None and not parser.they_are_waiting_for_100_continue
        )

    def note_request_data(self, data: bytes) -> None:
        """Parse the client's next chunk."""
        if self.is_http is None:
            self.is_http = bool(_REQUEST_LINE.match(data))
        self._parse(self._parse_request, data)

    def note_response_data(self, data: bytes) -> None:
        """Parse the server's next chunk."""
        self._parse(self._parse_response, data)

    def _parse(self, parse_message: Callable[[bytes], bytes], data: bytes) -> None:
        try:
            while data and self.is_http and not self.error:
                data = parse_message(data)
        except h11.ProtocolError:  # Its message may quote a header with credentials.
            self.error = "a connection does not use HTTP/1"
        except _Unreadable as error:
            self.error = str(error)

    def _parse_request(self, data: bytes) -> bytes:
        """Return the data that follows the end of the current request."""
        parser = self._requests = self._requests or h11.Connection(h11.SERVER, HEAD_BYTES_MAX)
        parser.receive_data(data)
        while not isinstance(event := parser.next_event(), h11.EndOfMessage):
            if isinstance(event, h11.Request):
                self._begin(event)
            elif isinstance(event, h11.Data):
                assert self.latest is not None
                self.latest.body += event.data
                _check_size(self.latest.body)
            else:
                return b""
        assert self.latest is not None
        _decompress(self.latest)
        self._requests, self.latest.is_complete = None, True
        if self.latest.status:
            self._on_answered(self.latest)
        return parser.trailing_data[0]

    def _begin(self, event: h11.Request) -> None:
        if not event.http_version.startswith(b"1"):
            raise _Unreadable("a connection uses HTTP/2")
        if len(self._unanswered) >= PIPELINED_MAX:
            raise _Unreadable(f"too many requests are pipelined (limit: {PIPELINED_MAX})")
        headers = [(name.decode(), value) for name, value in event.headers]
        self.latest = HttpRequest(event.method.decode(), event.target.decode(), headers)
        self._unanswered.append(self.latest)

    def _parse_response(self, data: bytes) -> bytes:
        """Return the data that follows the end of the current response."""
        if self._responses is None:
            if not self._unanswered:
                return b""  # Some servers send 408 before they close an idle connection.
            # The method determines whether the response has a body.
            self._responses = h11.Connection(h11.CLIENT, HEAD_BYTES_MAX)
            method = self._unanswered[0].method
            self._responses.send(h11.Request(method=method, target="/", headers=[("host", "-")]))
        parser = self._responses
        parser.receive_data(data)
        while not isinstance(event := parser.next_event(), h11.EndOfMessage):
            if isinstance(event, h11.Response):
                request = self._unanswered.popleft()
                request.status = event.status_code
                if request.is_complete:
                    self._on_answered(request)
            elif event is h11.PAUSED:
                raise _Unreadable("a connection is a tunnel")
            elif event is h11.NEED_DATA:
                return b""
        self._responses = None
        return parser.trailing_data[0]


def _check_size(body: bytes | bytearray) -> None:
    if len(body) > BODY_BYTES_MAX:
        raise _Unreadable(f"a request is too large (limit: {BODY_BYTES_MAX:,} bytes)")


def _decompress(request: HttpRequest) -> None:
    if dict(request.headers).get("content-encoding", b"").lower() in (b"gzip", b"deflate"):
        try:
            body = zlib.decompressobj(_GZIP_OR_ZLIB).decompress(request.body, BODY_BYTES_MAX + 1)
        except zlib.error:
            return  # The server decides what to make of it.
        _check_size(body)
        request.body = bytearray(body)


def error_response(request: HttpRequest, status: HTTPStatus) -> bytes:
    """Return a load balancer's response to a request, after which the connection closes."""
    body = f"{status.phrase}\n"
    lines = [
        f"HTTP/1.1 {status.value} {status.phrase}",
        "Content-Type: text/plain",
        f"Content-Length: {len(body)}",
        "Connection: close",
        *([f"Retry-After: {RETRY_AFTER_S}"] if status is HTTPStatus.TOO_MANY_REQUESTS else []),
    ]
    return "\r\n".join((*lines, "", "" if request.method == "HEAD" else body)).encode()

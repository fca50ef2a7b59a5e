"""A minimal in-process S3 server. It stores objects in memory, and lacks DeleteObjects."""

import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import ClassVar
from urllib.parse import parse_qs, urlsplit


class SmallS3(ThreadingHTTPServer):
    """Stores objects and records every request."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.objects: dict[str, tuple[bytes, str]] = {}
        self.requests: list[tuple[str, str]] = []
        # If set, the status and body of every response, as from an intercepting proxy.
        self.forced_response: tuple[int, bytes] | None = None
        # The status and body of an error response, by HTTP method.
        self.refusals: dict[str, tuple[int, bytes]] = {}
        # The HTTP methods that get no response.
        self.ignored: set[str] = set()
        self.whole_object_status: int | None = None
        """If set, a ranged read gets the whole object with this status."""
        self.authorization = ""
        """The Authorization header of the latest request."""

    @property
    def endpoint(self) -> str:
        """The server's URL."""
        return f"http://127.0.0.1:{self.server_port}"


def error_response(code: str, message: str = "") -> bytes:
    """Return the body of an S3 error response."""
    return f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode()


@contextmanager
def small_s3() -> Iterator[SmallS3]:
    """Run the server."""
    with SmallS3() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: SmallS3
    _MISSING: ClassVar = b"<Error><Code>NoSuchKey</Code></Error>"

    def log_message(self, *_: object) -> None:
        """Print nothing."""

    def _respond(self, status: int, body: bytes = b"", **headers: str) -> None:
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def _handle(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        path = self.path.partition("?")[0]
        self.server.requests.append((self.command, path))
        objects = self.server.objects
        self.server.authorization = self.headers.get("Authorization", "")
        if self.command in self.server.ignored:
            return
        if refusal := self.server.forced_response or self.server.refusals.get(self.command):
            self._respond(*refusal)
        elif self.command == "POST":
            self._respond(501, b"<Error><Code>NotImplemented</Code></Error>")
        elif self.command == "PUT":
            objects[path] = (body, self.headers.get("x-amz-meta-crc32") or "")
            self._respond(200, ETag='"x"')
        elif self.command == "DELETE":
            objects.pop(path, None)
            self._respond(204)
        elif "list-type=2" in self.path:
            self._respond(200, self._list(path))
        elif path not in objects:
            self._respond(404, self._MISSING)
        else:
            self._send_object(*objects[path])

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = _handle  # noqa: N815 -- called by these names

    def _list(self, bucket: str) -> bytes:
        """Return the bucket's objects with the requested prefix."""
        query = parse_qs(urlsplit(self.path).query)
        start = f"{bucket.rstrip('/')}/{query.get('prefix', [''])[0]}"
        rows = [
            f"<Contents><Key>{path.partition('/')[2].partition('/')[2]}</Key><Size>{len(data)}</Size>"
            "<LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>"
            for path, (data, _) in list(self.server.objects.items())
            if path.startswith(start)
        ]
        return f"<ListBucketResult>{''.join(rows)}</ListBucketResult>".encode()

    def _send_object(self, data: bytes, crc: str) -> None:
        headers = {"ETag": '"x"', "Last_Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}
        headers["x_amz_meta_crc32"] = crc
        byte_range = re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("Range") or "")
        if byte_range is None:
            self._respond(200, data, **headers)
            return
        first, last = int(byte_range[1]), min(int(byte_range[2]), len(data) - 1)
        if status := self.server.whole_object_status:
            self._respond(
                status, data, Content_Range=f"bytes 0-{len(data) - 1}/{len(data)}", **headers
            )
            return
        if first >= len(data):
            self._respond(416, b"<Error><Code>InvalidRange</Code></Error>")
            return
        content_range = f"bytes {first}-{last}/{len(data)}"
        self._respond(206, data[first : last + 1], Content_Range=content_range, **headers)

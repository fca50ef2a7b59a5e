"""Runs the web console, and sends HTTP requests to it."""

import http.client
import json
import re
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from typing import Any
from urllib.parse import quote, urlencode

WAIT_TIMEOUT_S = 60.0
CSRF_HEADER = {"X-Tidings-Console": "1"}

_sendings = count()


class Console:
    """A running console."""

    def __init__(self, url: str) -> None:
        self.url, _, self.token = url.partition("/?token=")

    def request(
        self,
        path: str,
        query: dict[str, object] | None = None,
        *,
        method: str = "GET",
        body: object = None,
        headers: dict[str, str] | None = None,
    ) -> tuple[int, bytes]:
        """Send a request; return the response's status and body."""
        url = f"{self.url}{quote(path)}?{urlencode(query or {})}"
        data = None if body is None else json.dumps(body).encode()
        headers = (CSRF_HEADER if method != "GET" else {}) if headers is None else headers
        if self.token:
            headers = headers | {"Authorization": f"Bearer {self.token}"}
        request = urllib.request.Request(url, data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=WAIT_TIMEOUT_S) as response:
                return response.status, response.read()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.read()

    def get(self, path: str, **query: object) -> Any:
        """Send a GET request and return its body."""
        return self._checked_json(self.request(f"/api/{path}", query))

    def send(self, method: str, path: str, body: object = None, **query: object) -> Any:
        """Send a request that changes state, and confirm its question, if any."""
        status, answer = self.request(f"/api/{path}", query, method=method, body=body)
        if status == 202:
            body = {**(body or {}), "confirmed": json.loads(answer)["question"]["terms"]}
            status, answer = self.request(f"/api/{path}", query, method=method, body=body)
        return self._checked_json((status, answer))

    def lines(self, topic: str, **query: object) -> tuple[list[Any], dict[str, Any]]:
        """Return the records of a search, and its final status line."""
        status, body = self.request(f"/api/topics/{topic}/records", query)
        assert status == 200, body
        lines = [json.loads(line) for line in body.splitlines()]
        return [line for line in lines if "offset" in line], lines[-1]

    def live(self, topic: str, **query: object) -> Callable[[], dict[str, Any]]:
        """Open the live view. Return a function that gets what has arrived since its last call."""
        position = ""

        def ask() -> dict[str, Any]:
            nonlocal position
            found = self.get(f"topics/{topic}/live", position=position, **query)
            position = found["position"]
            return found

        ask()
        return ask

    def preview(self, topic: str, **query: object) -> tuple[list[Any], dict[str, Any]]:
        """Return the steps in which the matches of a search are resent, and their summary."""
        *steps, summary = map(
            json.loads, self.request(f"/api/topics/{topic}/resend", query)[1].splitlines()
        )
        assert summary.get("is_complete"), summary
        return steps, summary

    def steps(self, topic: str, **query: object) -> list[Any]:
        """Return the partition and the spans of each step."""
        return [(step["partition"], step["spans"]) for step in self.preview(topic, **query)[0]]

    def resend(self, topic: str, to: str, steps: list[Any] | None = None, **options: object) -> Any:
        """Send steps as the page does, by default those of all records. Return the outcomes."""
        runs, options = [], {"sending": str(next(_sendings))} | options
        for partition, spans in self.steps(topic) if steps is None else steps:
            body = {"partition": partition, "spans": spans, **options}
            answer = self.send("POST", f"topics/{topic}/resend", body, to=to)
            assert "error" not in answer, answer
            runs += answer["runs"]
        return runs

    def _checked_json(self, response: tuple[int, bytes]) -> Any:
        status, body = response
        assert status < 300, body
        return json.loads(body)


@contextmanager
def reverse_proxy(url: str, prefix: str, *, strips: bool) -> Iterator[str]:
    """Proxy GET requests under `prefix` to `url`.

    With `strips`, the prefix is removed from the path. Otherwise it is sent in X-Forwarded-Prefix.
    """

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if not self.path.startswith(f"{prefix}/"):
                self.send_error(404)
                return
            upstream = http.client.HTTPConnection(
                url.removeprefix("http://"), timeout=WAIT_TIMEOUT_S
            )
            with closing(upstream), suppress(ConnectionError):
                if strips:
                    upstream.request("GET", self.path.removeprefix(prefix))
                else:
                    upstream.request("GET", self.path, headers={"X-Forwarded-Prefix": prefix})
                response = upstream.getresponse()
                self.send_response(response.status)
                for name in ("Content-Type", "Cache-Control"):
                    self.send_header(name, response.headers[name])
                self.end_headers()
                self.wfile.write(response.read())

        def log_message(self, *_arguments: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}{prefix}"
        finally:
            server.shutdown()


@contextmanager
def running_console(*options: str) -> Iterator[Console]:
    """Run `tidings console` until the block ends."""
    command = [sys.executable, "-m", "tidings", "console", "--port", "0", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            match = re.search(r"is at (http://\S+)", process.stdout.readline())
            assert match
            yield Console(match[1])
        finally:
            process.kill()

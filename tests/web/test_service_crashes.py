"""The console, REST proxy, schema registry and metrics recover when their HTTP servers crash."""

import json
import signal
import socket
import subprocess
import sys
import urllib.request
from contextlib import ExitStack
from urllib.parse import urlsplit

import pytest

from tests import ROOT

pytestmark = pytest.mark.real

OPTIONS = [
    *("--memory", "--port=0", "--log-format=json", "--no-tables", "--rest-proxy"),
    *(f"--{name}-port=0" for name in ("console", "rest-proxy", "schema-registry", "metrics")),
]
HEADERS = {"Content-Type": "application/vnd.kafka.json.v2+json", "X-Tidings-Console": "1"}
UNFINISHED_REQUEST = b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n{"
LONG_POLL = (
    b"GET /topics/idle/partitions/0/records?offset=1&timeout=60000 HTTP/1.1\r\n"
    b"Host: localhost\r\n\r\n"
)


def connect(url: str) -> socket.socket:
    address = urlsplit(url)
    return socket.create_connection((address.hostname, address.port))


def request(url: str, body: object = None) -> bytes:
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(urllib.request.Request(url, data, HEADERS), timeout=120) as reply:
        return reply.read()


def check_services(urls: dict[str, str], offset: int) -> None:
    produced = request(f"{urls['rest_proxy']}/topics/news", {"records": [{"value": 1}]})
    assert json.loads(produced)["offsets"][0]["offset"] == offset
    assert b'"news"' in request(f"{urls['console']}/api/topics")
    assert json.loads(request(f"{urls['schema_registry']}/subjects")) == []
    assert b"tidings_appended_records_total" in request(f"{urls['metrics']}/metrics")


@pytest.mark.extended
def test_services_restart_after_crash_when_idle_or_busy() -> None:
    command = [sys.executable, str(ROOT / "tests/support/crashing_broker.py"), "serve"]
    with ExitStack() as stack:
        broker = stack.enter_context(subprocess.Popen([*command, *OPTIONS], stdout=subprocess.PIPE))
        stack.callback(broker.kill)
        ready = json.loads(broker.stdout.readline())
        names = ("rest_proxy", "console", "schema_registry", "metrics")
        urls = {name: f"http://{urlsplit(ready[name]).netloc}" for name in names}

        def await_servers() -> None:
            # A server starts when a client connects.
            for url in urls.values():
                connect(url).close()
            assert [broker.stdout.readline() for _ in urls] == [b"serving\n"] * len(urls)

        def crash_servers() -> None:
            broker.send_signal(signal.SIGUSR1)
            assert [broker.stdout.readline() for _ in urls] == [b"crashed\n"] * len(urls)
            await_servers()

        await_servers()
        check_services(urls, 0)
        crash_servers()
        check_services(urls, 1)

        request(f"{urls['rest_proxy']}/topics/idle", {"records": [{"value": 1}]})
        for url in urls.values():
            stack.enter_context(connect(url)).sendall(UNFINISHED_REQUEST)
        stack.enter_context(connect(urls["rest_proxy"])).sendall(LONG_POLL)
        check_services(urls, 2)
        crash_servers()
        check_services(urls, 3)

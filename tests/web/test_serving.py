"""Tests for the HTTP server: lazy loading, client limits and authentication."""

import asyncio
import socket
import subprocess
import sys
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

import pytest
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import PlainTextResponse, StreamingResponse
from starlette.routing import Route

from tests.support.stores.real_loop import run_real
from tidings.web import server
from tidings.web.guard import Guard, user_of
from tidings.web.lazy_server import serving
from tidings.web.limits import CONNECTIONS_MAX
from tidings.web.users import User

pytestmark = pytest.mark.real

BODY_BYTES_MAX = 1000

UNFINISHED_REQUEST = b"POST /count HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\n\r\n123"

BROWSER_HEADERS = [(b"accept-language", b"en")]
"""A header that browsers send and programs do not."""


async def hello(request: Request) -> PlainTextResponse:
    return PlainTextResponse(f"hello {user_of(request.scope)}\n")


async def count(request: Request) -> PlainTextResponse:
    return PlainTextResponse(f"{len(await request.body())} bytes\n")


async def flood(request: Request) -> StreamingResponse:
    async def chunks() -> AsyncIterator[bytes]:
        try:
            while True:
                yield b"x" * 100_000
                await asyncio.sleep(0)
        finally:
            request.app.state.flood_ended.set()

    return StreamingResponse(chunks())


def application() -> Starlette:
    return Starlette(
        routes=[
            Route("/hello", hello),
            Route("/count", count, methods=["POST"]),
            Route("/flood", flood),
        ]
    )


@asynccontextmanager
async def running_server(**options) -> AsyncIterator[tuple[str, int]]:
    listener = socket.create_server(("127.0.0.1", 0))
    options = {"make_application": application, "body_bytes_max": BODY_BYTES_MAX, **options}
    async with serving(listener, **options):
        yield listener.getsockname()


async def exchange(address: tuple[str, int], request: bytes) -> bytes:
    """Send a request, and return all bytes received until the server closes the connection."""
    reader, writer = await asyncio.open_connection(*address)
    try:
        writer.write(request)
        return await reader.read()
    except ConnectionResetError:
        return b""
    finally:
        writer.close()


def serve_request(request: bytes, **options) -> bytes:
    async def main() -> bytes:
        async with running_server(**options) as address:
            return await exchange(address, request)

    return asyncio.run(main())


def get(path: str, *headers: str) -> bytes:
    lines = [f"GET {path} HTTP/1.1", "Host: localhost", "Connection: close", *headers, "", ""]
    return "\r\n".join(lines).encode()


def test_response_has_content_type_length_and_date() -> None:
    head, body = serve_request(get("/hello?x=1")).split(b"\r\n\r\n")
    assert body == b"hello None\n"
    assert head.startswith(b"HTTP/1.1 200 OK\r\n")
    assert b"content-length: 11" in head
    assert b"content-type: text/plain" in head
    assert b"\r\ndate: " in head


@pytest.mark.parametrize(
    ("target", "status"),
    [
        ("http://localhost/hello?x=1", 200),
        ("HTTPS://127.0.0.1:80/h%65llo", 200),
        ("http://localhost", 404),
        # The authority replaces the Host header.
        ("http://elsewhere.example/hello", 403),
        ("http://ann@localhost/hello", 400),
        ("http:///hello", 400),
    ],
)
def test_target_in_absolute_form_is_served(target: str, status: int) -> None:
    assert serve_request(get(target)).startswith(b"HTTP/1.1 %d " % status)


@pytest.mark.parametrize(("excess", "status"), [(0, 200), (1, 431), (40_000, 431)])
def test_head_that_arrives_in_one_piece_is_limited(excess: int, status: int) -> None:
    room = server.HEAD_BYTES_MAX - len(get("/hello", "Padding: "))
    request = get("/hello", "Padding: " + "x" * (room + excess))
    # If the kernel splits a long head, the parser refuses it first.
    statuses = {status, 400} if excess > 1 else {status}
    assert int(serve_request(request).split()[1]) in statuses


def test_sequential_requests_share_a_connection() -> None:
    first = b"GET /hello HTTP/1.1\r\nHost: localhost\r\n\r\n"
    assert serve_request(first + get("/hello")).count(b"hello None\n") == 2


@pytest.mark.parametrize(
    ("request_bytes", "status"),
    [
        (b"\x00\x00\x00\x10 something else\r\n\r\n", 400),
        (b"GET /hello SPDY\r\n\r\n", 400),
        (b"GET /" + b"x" * server.HEAD_BYTES_MAX, 400),
        (b"GET /hello?n=" + b"9" * 5000 + b" HTTP/1.0\r\n\r\n", 400),
        (b"POST /count HTTP/1.0\r\nContent-Length: 1001\r\n\r\n" + bytes(1001), 413),
        (b"POST /count HTTP/1.0\r\nContent-Length: 1000\r\n\r\n" + bytes(1000), 200),
    ],
    ids=["bytes", "other protocol", "long head", "long number", "long body", "allowed body"],
)
def test_invalid_http_request_gets_an_error(request_bytes: bytes, status: int) -> None:
    assert serve_request(request_bytes).startswith(b"HTTP/1.1 %d " % status)


@pytest.mark.parametrize("request_bytes", [b"", b"GET /hello HT"])
def test_idle_client_is_disconnected(request_bytes: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "TIMEOUT_S", 0.01)
    assert serve_request(request_bytes) == b""


def test_incomplete_body_times_out_with_408(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "BODY_TIMEOUT_S", 0.01)
    head = b"POST /count HTTP/1.0\r\nContent-Length: 5\r\n\r\n"
    assert serve_request(head + b"1234").startswith(b"HTTP/1.1 408 ")


def test_client_is_disconnected_when_it_stops_reading(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "TIMEOUT_S", 0.01)

    async def main() -> None:
        app = application()
        app.state.flood_ended = asyncio.Event()
        async with running_server(make_application=lambda: app) as address:
            _, writer = await asyncio.open_connection(*address, limit=1)
            writer.write(get("/flood"))
            await app.state.flood_ended.wait()
            writer.close()

    asyncio.run(main())


def test_shutdown_cancels_requests_in_progress(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        app = application()
        app.state.flood_ended = asyncio.Event()
        async with running_server(make_application=lambda: app) as address:
            reader, writer = await asyncio.open_connection(*address)
            writer.write(get("/flood"))
            assert await reader.readline() == b"HTTP/1.1 200 OK\r\n"
        assert app.state.flood_ended.is_set()
        writer.close()

    asyncio.run(main())
    assert not caplog.records


@pytest.mark.extended
@pytest.mark.parametrize(
    "initial_bytes",
    [b"", b"GET /hello HT", b"GET /hello HTTP/1.1\r\nHost: localhost\r\n\r\n", UNFINISHED_REQUEST],
    ids=["silent", "half a head", "idle", "half a body"],
)
def test_slow_clients_do_not_block_others(initial_bytes: bytes) -> None:
    async def main() -> None:
        async with running_server() as address, AsyncExitStack() as stack:
            for _ in range(CONNECTIONS_MAX + 1):
                reader, writer = await asyncio.open_connection(*address)
                stack.callback(writer.close)
                writer.write(initial_bytes)
                if initial_bytes.endswith(b"\r\n\r\n"):
                    await reader.readline()
            assert (await exchange(address, get("/hello"))).endswith(b"hello None\n")
            # The newest slow client is still connected.
            assert not is_closed_by_peer(writer)

    asyncio.run(main())


def is_closed_by_peer(writer: asyncio.StreamWriter) -> bool:
    with writer.get_extra_info("socket").dup() as duplicate:
        try:
            return not duplicate.recv(1, socket.MSG_PEEK)
        except BlockingIOError:
            return False


def test_connection_with_active_request_is_not_evicted() -> None:
    async def main() -> None:
        app, ready = application(), asyncio.Event()

        async def slow(_request: Request) -> PlainTextResponse:
            await ready.wait()
            return PlainTextResponse("slow\n")

        app.add_route("/slow", slow)
        async with (
            running_server(make_application=lambda: app) as address,
            AsyncExitStack() as stack,
        ):
            reader, writer = await asyncio.open_connection(*address)
            writer.write(get("/slow"))
            for _ in range(CONNECTIONS_MAX + 1):
                _, other = await asyncio.open_connection(*address)
                stack.callback(other.close)
            assert (await exchange(address, get("/hello"))).endswith(b"hello None\n")
            ready.set()
            assert (await reader.read()).endswith(b"slow\n")
            writer.close()

    asyncio.run(main())


def test_authentication_is_required_when_users_exist() -> None:
    client_addresses = []

    async def is_user(user: User, address: str) -> bool:
        client_addresses.append(address)
        return user == ("ann", "se:cret")

    def request_as(user: str) -> bytes:
        header = f"Authorization: Basic {b64encode(user.encode()).decode()}"
        return serve_request(get("/hello", header), is_user=is_user)

    assert request_as("ann:se:cret").endswith(b"hello User(name='ann', password='se:cret')\n")
    for response in (
        request_as("ann:secret"),
        request_as("ann"),
        serve_request(get("/hello"), is_user=is_user),
        serve_request(get("/hello", "Authorization: Basic ?"), is_user=is_user),
        serve_request(get("/hello", "Authorization: Bearer YW5uOnNlOmNyZXQ="), is_user=is_user),
    ):
        assert response.startswith(b"HTTP/1.1 401 ")
        assert b"\r\nwww-authenticate: Basic " in response
    assert client_addresses == ["127.0.0.1"] * 2


@pytest.mark.parametrize(
    ("host", "server_address", "headers", "is_allowed"),
    [
        ("localhost:8081", "127.0.0.1", [], True),
        ("console.localhost", "127.0.0.1", BROWSER_HEADERS, True),
        ("[::1]:80", "127.0.0.1", BROWSER_HEADERS, True),
        ("10.0.0.1", "127.0.0.1", BROWSER_HEADERS, True),
        ("known.example.", "127.0.0.1", BROWSER_HEADERS, True),
        ("host.docker.internal", "127.0.0.1", [], True),
        ("site.example", "127.0.0.1", [], False),
        ("site", "127.0.0.1", [], False),
        ("127.0.0.1.site.example", "127.0.0.1", [], False),
        ("registry:8081", "10.0.0.1", BROWSER_HEADERS, True),
        ("tidings.default.svc.cluster.local", "10.0.0.1", BROWSER_HEADERS, True),
        ("log.example:8081", "10.0.0.1", [], True),
        ("site.example:8081", "10.0.0.1", BROWSER_HEADERS, False),
    ],
)
def test_dns_rebinding_is_rejected(
    host: str, server_address: str, headers: list[tuple[bytes, bytes]], is_allowed: bool
) -> None:
    statuses = []

    async def main() -> None:
        scope = {
            "type": "http",
            "method": "GET",
            "headers": [(b"host", host.encode()), *headers],
            "raw_path": b"/",
            "query_string": b"",
            "client": ("::ffff:10.0.0.2", 5000),
            "server": (server_address, 8081),
        }

        async def app(scope, _receive, _send) -> None:
            assert scope["client"] == ("10.0.0.2", 5000)
            statuses.append(200)

        async def send(message) -> None:
            statuses.append(message.get("status"))

        await Guard(app, None, ["Known.example"])(scope, None, send)

    asyncio.run(main())
    assert statuses[0] == (200 if is_allowed else 403)


def test_application_load_error_is_logged(
    caplog: pytest.LogCaptureFixture,
) -> None:
    def broken() -> Starlette:
        raise ImportError("no such library")

    assert serve_request(get("/hello"), make_application=broken) == b""
    assert "no such library" in caplog.text


def test_http_libraries_are_imported_on_first_connection() -> None:
    program = """
import asyncio, socket, sys
from tidings.web.lazy_server import serving

async def main():
    def make():
        from starlette.applications import Starlette
        return Starlette()
    listening = socket.create_server(("127.0.0.1", 0))
    async with serving(listening, make):
        await asyncio.sleep(0)
        print([name for name in ("starlette", "uvicorn", "h11", "anyio") if name in sys.modules])
        reader, writer = await asyncio.open_connection(*listening.getsockname())
        writer.write(b"GET / HTTP/1.0\\r\\n\\r\\n")
        print((await reader.readline()).decode().strip())
        writer.close()

asyncio.run(main())
"""
    result = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    assert result.stdout.splitlines() == ["[]", "HTTP/1.1 404 Not Found"], result.stderr


def test_connection_is_reusable_after_oversized_body() -> None:
    size = 3_000_000
    oversized = b"POST /count HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n" % size
    next_request = b"GET /hello HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"

    async def main() -> None:
        async with running_server() as address:
            responses = await exchange(address, oversized + bytes(size) + next_request)
        assert responses.startswith(b"HTTP/1.1 413")
        assert responses.endswith(b"hello None\n")

    run_real(main())

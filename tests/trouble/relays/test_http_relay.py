"""The relay records the HTTP requests that a dependency accepts, and can reject them itself."""

import asyncio
import gzip
import http.client
import math
from contextlib import closing, suppress
from time import perf_counter

import pytest

from tests.support.trouble.forced_trouble import kind_named
from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.moments import At
from tidings.trouble.cluster.scope import UNLIMITED
from tidings.trouble.history import Recorder
from tidings.trouble.kinds import dependencies
from tidings.trouble.relays import http_traffic
from tidings.trouble.relays.addresses import HOST, read_dependency
from tidings.trouble.relays.http_traffic import HttpTraffic
from tidings.trouble.relays.relay import Relay

OK = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok"


def post(body: bytes, headers: bytes = b"") -> bytes:
    return b"POST /a HTTP/1.1\r\nhost: a\r\n%scontent-length: %d\r\n\r\n%s" % (
        headers,
        len(body),
        body,
    )


def follow(*chunks: tuple[str, bytes]) -> tuple[list, str]:
    """Return the answered requests and the error, if each chunk arrives in small pieces."""
    answered = []
    traffic = HttpTraffic(lambda r: answered.append((r.method, bytes(r.body), r.status)))
    for sender, data in chunks:
        note = traffic.note_request_data if sender == ">" else traffic.note_response_data
        for piece in (data[:20], *(data[n : n + 7] for n in range(20, len(data), 7))):
            note(piece)
    return answered, traffic.error


def test_pipelined_chunked_and_compressed_requests_get_their_own_statuses() -> None:
    chunked = b"PUT /a HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n1\r\nb\r\n0\r\n\r\n"
    zipped = post(gzip.compress(b"c", mtime=0), b"content-encoding: gzip\r\n")
    responses = (
        OK.removesuffix(b"ok"),
        b"HTTP/1.1 409 No\r\ntransfer-encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n",
        b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 Fine\r\n\r\n",
    )
    assert follow(
        (">", b"HEAD / HTTP/1.1\r\nhost: a\r\n\r\n" + chunked + zipped), ("<", b"".join(responses))
    ) == ([("HEAD", b"", 200), ("PUT", b"b", 409), ("POST", b"c", 204)], "")


def test_response_before_the_end_of_the_body_counts_once_the_body_is_complete() -> None:
    assert follow((">", post(b"ab")[:-1]), ("<", OK), (">", b"b")) == ([("POST", b"ab", 200)], "")


@pytest.mark.parametrize(
    ("request_", "error"),
    [
        (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "HTTP/2"),
        (post(bytes(101)), "too large"),
        (post(gzip.compress(bytes(101), mtime=0), b"content-encoding: gzip\r\n"), "too large"),
        (post(b"", b"no header\r\n"), "HTTP/1"),
    ],
)
def test_traffic_that_cannot_be_followed_is_reported(request_, error, monkeypatch) -> None:
    monkeypatch.setattr(http_traffic, "BODY_BYTES_MAX", 100)
    answered, reported = follow((">", request_), ("<", OK))
    assert not answered
    assert error in reported


async def send_three_orders(
    kind, path="/orders", content_type="text/plain"
) -> tuple[list, list, list]:
    """Return the client's results, the server's requests, and those in the history."""
    received, cluster = [], Cluster(UNLIMITED, print)
    recorder = cluster.recorder = Recorder(perf_counter)

    async def serve(reader, writer) -> None:
        with suppress(asyncio.IncompleteReadError, ConnectionError), closing(writer):
            while await reader.readuntil(b"\r\n\r\n"):
                received.append((await reader.readexactly(1)).decode())
                writer.write(OK)

    async def inject(call, moment) -> None:
        if moment.first == 2:
            assert kind.fits(cluster, moment)
            await kind.apply(call)

    def send(port: int, body: bytes):
        with closing(http.client.HTTPConnection(HOST, port)) as connection:
            try:
                # This sends the body separately.
                connection.request("POST", path, body, {"Content-Type": content_type})
                response = connection.getresponse()
            except ConnectionError:
                return "closed"
            return response.getheader("retry-after") or response.status

    async with await asyncio.start_server(serve, HOST, 0) as server:
        dependency = read_dependency("API", str(server.sockets[0].getsockname()[1]))
        with closing(Relay(cluster, dependency, inject, follows_delivery=False)) as relay:
            port = await relay.listen(0)
            results = await asyncio.get_running_loop().run_in_executor(
                None, lambda: [send(port, body) for body in (b"a", b"b", b"c")]
            )
    return results, received, [event.records[0].value for event in recorder.events]


@pytest.mark.parametrize(
    ("name", "variant", "results", "accepted"),
    [
        ("rejected request", "503", [200, 503, 200], "ac"),
        ("rejected request", "429", [200, "1", 200], "ac"),
        ("server error", "500", [200, 500, 200], "ac"),
        ("server error", "503", [200, 503, 503], "a"),
        ("hung dependency", None, [200, "closed", 200], "ac"),
        ("cut dependency", "executed: False", [200, "closed", 200], "ac"),
        ("cut dependency", "executed: True", [200, "closed", 200], "abc"),
    ],
)
def test_history_has_the_requests_that_the_server_accepted(
    name, variant, results, accepted, monkeypatch
) -> None:
    monkeypatch.setattr(dependencies, "HANG_S", 0.01)
    monkeypatch.setattr(dependencies, "OUTAGE_S", math.inf)
    kind = kind_named(name, variant, At.DEPENDENCY)
    assert asyncio.run(send_three_orders(kind)) == (results, list(accepted), list(accepted))


@pytest.mark.parametrize(
    ("path", "content_type", "is_telemetry"),
    [
        ("/api/v2/spans", "application/json", True),
        ("/v1/traces", "application/x-protobuf", True),
        ("/loki/api/v1/push", "application/json", True),
        ("/eureka/apps/BILLING/1?status=UP", "application/json", True),
        ("/v1/logs", "application/json", False),
    ],
)
def test_telemetry_is_not_compared_and_gets_no_fault(path, content_type, is_telemetry) -> None:
    kind = kind_named("rejected request", "503", At.DEPENDENCY)
    results, _, recorded = asyncio.run(send_three_orders(kind, path, content_type))
    assert (results[1], recorded) == ((200, []) if is_telemetry else (503, ["a", "c"]))

"""Tests for `tidings cluster`, which shows the brokers' metrics as a table."""

import asyncio
import contextlib
import json
import socket
import threading
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial

import pytest
from click.testing import CliRunner

from tests.support.servers.consoles import running_console
from tidings.cli import main
from tidings.kafka.metrics.http import PlainResponse, pages_application
from tidings.testing import broker
from tidings.web.lazy_server import serving
from tidings.web.prometheus import Family, Sample, render

pytestmark = pytest.mark.real


def gauge(name: str, value: float, **labels: str) -> Family:
    return Family(name, "gauge", "M.", [Sample(value, labels)])


def broker_metrics(broker: int, slot: int, checkpoint: int, *, failures: int = 0) -> list[Family]:
    """Return a broker's metrics about itself."""
    return [
        gauge("tidings_journal_next_slot", slot),
        gauge("tidings_checkpoint_slot", checkpoint),
        gauge("tidings_checkpoint_timestamp_seconds", 1000 + broker),
        gauge("tidings_connections", 7),
        gauge("tidings_beat_age_seconds", 0.25),
        gauge("tidings_store_call_failures_total", failures, store="order", call="append"),
        Family(
            "tidings_gossip_connected",
            "gauge",
            "M.",
            [
                Sample(number == 2, {"broker": str(number)})
                for number in (1, 2, 3)
                if number != broker
            ],
        ),
    ]


def cluster_metrics(addresses: Mapping[int, str]) -> Family:
    """Return a broker's metrics about the cluster."""
    label_sets = [
        {"broker": str(number), "address": f"h:{number}", "rack": "a", "metrics": metrics}
        for number, metrics in addresses.items()
    ]
    name = "tidings_cluster_broker_info"
    return Family(name, "gauge", "M.", [Sample(1, labels) for labels in label_sets])


def static_page(page: PlainResponse) -> Callable[[], Awaitable[PlainResponse]]:
    async def handle() -> PlainResponse:
        return page

    return handle


@contextlib.contextmanager
def serving_metrics(
    pages: Mapping[socket.socket, tuple[list[Family], PlainResponse]],
) -> Iterator[None]:
    """Serve metrics and readiness on sockets."""
    started, loop = threading.Event(), asyncio.new_event_loop()
    stopped = asyncio.Event()

    async def serve() -> None:
        async with contextlib.AsyncExitStack() as stack:
            for listener, (families, ready) in pages.items():
                routes = {
                    "/metrics": static_page(PlainResponse(200, render(families))),
                    "/readyz": static_page(ready),
                }
                await stack.enter_async_context(
                    serving(listener, partial(pages_application, routes))
                )
            started.set()
            await stopped.wait()

    thread = threading.Thread(target=lambda: loop.run_until_complete(serve()))
    thread.start()
    started.wait()
    try:
        yield
    finally:
        loop.call_soon_threadsafe(stopped.set)
        thread.join()
        loop.close()


def listen_on_free_port() -> tuple[socket.socket, str]:
    listener = socket.create_server(("127.0.0.1", 0))
    return listener, f"127.0.0.1:{listener.getsockname()[1]}"


@pytest.fixture
def cluster() -> Iterator[str]:
    """Simulate four brokers and return the URL of one.

    The first is healthy, the second lags and has lost its store, the third has no metrics, and the
    fourth is dead.
    """
    (one, first), (two, second), (four, fourth) = (
        listen_on_free_port(),
        listen_on_free_port(),
        listen_on_free_port(),
    )
    four.close()
    membership = cluster_metrics({1: first, 2: second, 3: "", 4: fourth})
    not_ready = PlainResponse(503, b"the order store did not respond within 2 s\n")
    pages = {
        one: ([membership, *broker_metrics(1, 1234, 1000)], PlainResponse(200, b"ok\n")),
        two: ([membership, *broker_metrics(2, 1200, 1100, failures=5)], not_ready),
    }
    with serving_metrics(pages):
        yield f"http://{first}/metrics"


def test_cluster_shows_each_broker_and_the_newest_checkpoint(cluster: str) -> None:
    result = CliRunner().invoke(main, ["cluster", cluster])
    assert result.exit_code == 0, result.output
    header, first, second, third, fourth, _, last = result.stdout.splitlines()
    assert header.split()[:5] == ["ID", "ADDRESS", "RACK", "SLOT", "BEHIND"]
    assert first.split() == [
        "1",
        "h:1",
        "a",
        "1234",
        "0",
        "1",
        "of",
        "3",
        "7",
        "0.2",
        "s",
        "-",
        "0",
        "yes",
    ]
    assert second.split()[:5] == ["2", "h:2", "a", "1200", "34"]
    assert second.endswith("5       the order store did not respond within 2 s")
    assert third.endswith("it was started without --metrics-port")
    assert "Connection refused" in fourth
    assert last.startswith("newest checkpoint: slot 1,100, written ")
    assert last.endswith("; 134 slots since")


def test_json_output_has_null_for_unknown_values(cluster: str) -> None:
    result = CliRunner().invoke(main, ["cluster", "--json", cluster])
    document = json.loads(result.stdout)
    assert [broker["behind_slots"] for broker in document["brokers"]] == [0, 34, None, None]
    assert [broker["trouble"] is None for broker in document["brokers"]] == [True] + 3 * [False]
    assert (document["checkpoint_slot"], document["slots_since_checkpoint"]) == (1100, 134)
    assert document["checkpoint_at_s"] == 1002
    released_fields = {"node_id", "address", "rack", "trouble", "next_slot", "behind_slots"}
    released_fields |= {"connected", "clients", "beat_age_s", "append_p99_s", "failures"}
    assert released_fields <= document["brokers"][0].keys()


def test_standalone_broker_is_reported_as_not_in_a_cluster() -> None:
    listener, address = listen_on_free_port()
    with serving_metrics({listener: (broker_metrics(1, 1, 0), PlainResponse(200, b"ok\n"))}):
        result = CliRunner().invoke(main, ["cluster", f"http://{address}/metrics"])
    assert result.exit_code == 1
    assert "not part of a cluster" in result.stderr


@pytest.mark.extended
def test_console_shows_same_broker_states(cluster: str) -> None:
    with broker() as kafka:
        options = ["--broker", kafka.bootstrap_servers, "--metrics", cluster]
        with running_console(*options) as console:
            response = console.get("brokers")
    behind = [(state["node_id"], state["behind_slots"]) for state in response["states"]]
    assert behind == [(1, 0), (2, 34), (3, None), (4, None)]
    assert "did not respond within 2 s" in response["states"][1]["trouble"]

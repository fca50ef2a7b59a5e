"""Tests for `tidings top`, which computes each screen from two metric scrapes."""

import math
import re
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from tidings.cli import main
from tidings.cli.operations.top import screen
from tidings.client.metrics_client import Sample, parse, read_page
from tidings.client.overview import CallFigures, GroupLag, overview, quantile
from tidings.errors import InvalidRequest
from tidings.web.prometheus import Family, Histogram, render
from tidings.web.prometheus import Sample as Exported

WAIT_TIMEOUT_S = 60.0


def page(*, requests: int, lag: int, records: int) -> str:
    durations = Histogram((0.01, 0.1, 1))
    for _ in range(requests):
        durations.observe(0.05)
    lags = [
        Exported(lag, {"group": "g", "topic": "news", "partition": "0"}),
        Exported(lag, {"group": "g", "topic": "news", "partition": "1"}),
        Exported(1, {"group": "small", "topic": "news", "partition": "0"}),
    ]
    families = [
        Family(
            "tidings_request_duration_seconds",
            "histogram",
            "Times.",
            durations.samples({"api": "Produce"}),
        ),
        Family("tidings_group_lag_records", "gauge", "Lags.", lags),
        Family("tidings_appended_records_total", "counter", "Records.", [Exported(records)]),
    ]
    return render(families).decode()


def test_metrics_page_round_trip() -> None:
    labels = {"topic": 'a "b"\\ c\nd', "le": "+Inf"}
    text = render([Family("m", "gauge", "M.", [Exported(0.5, labels), Exported(3)])]).decode()
    assert parse(text) == {"m": [Sample(labels, 0.5), Sample({}, 3)]}


def test_group_name_cannot_forge_metrics() -> None:
    forged = "g\rtidings_connections 7\u2028tidings_connections 7"
    labels = {"group": forged, "topic": "\x1b[2Jnews", "partition": "0"}
    text = render([Family("tidings_group_lag_records", "gauge", "Lags.", [Exported(1, labels)])])
    activity = overview(parse(text.decode()), parse(text.decode()), 1.0)
    assert activity.connections == 0
    lines = screen("http://127.0.0.1:9464/metrics", activity)
    assert r"g\rtidings_connections 7" in lines[-1]
    assert r"\x1b[2Jnews" in lines[-1]


def test_overview_shows_activity_between_two_scrapes() -> None:
    before = parse(page(requests=10, lag=5, records=100))
    after = parse(page(requests=30, lag=15, records=500))
    activity = overview(before, after, 2.0)
    assert activity.records_per_s == 200
    (produce,) = activity.requests
    assert (produce.name, produce.per_s) == ("Produce", 10)
    assert produce.p50_s is not None
    assert 0.01 < produce.p50_s < 0.1
    assert activity.lags == [GroupLag("g", "news", 30, 10), GroupLag("small", "news", 1, 0)]
    assert activity.batches_per_publish is None


def test_rates_are_not_negative_after_a_restart() -> None:
    before = parse(page(requests=30, lag=0, records=500))
    after = parse(page(requests=0, lag=0, records=0))
    activity = overview(before, after, 2.0)
    assert activity.records_per_s == 0
    assert all(calls.per_s >= 0 for calls in activity.requests)


@pytest.mark.parametrize(
    ("counts", "fraction", "expected"),
    [
        ({1.0: 0, 2.0: 10, math.inf: 10}, 0.5, 1.5),
        ({1.0: 10, 2.0: 10, math.inf: 10}, 0.5, 0.5),
        ({1.0: 0, 2.0: 0, math.inf: 10}, 0.5, 2.0),
        ({1.0: 0, 2.0: 0, math.inf: 0}, 0.5, None),
    ],
)
def test_quantile_is_interpolated_within_its_bucket(
    counts: dict[float, float], fraction: float, expected: float | None
) -> None:
    assert quantile(counts, fraction) == expected


@pytest.mark.real
def test_top_shows_broker_activity(tmp_path: Path) -> None:
    options = ["--data", str(tmp_path), "--port", "0", "--metrics-port", "0"]
    command = [sys.executable, "-m", "tidings", "serve", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            output = process.stdout.readline() + process.stdout.readline()
            match = re.search(r"listens on (\S+:\d+);.*\nMetrics are at (\S+)\n", output)
            assert match
            producer = Producer({"bootstrap.servers": match[1]})
            producer.produce("news", b"1")
            assert producer.flush(WAIT_TIMEOUT_S) == 0
            arguments = ["top", match[2], "--interval", "0.01", "--count", "2"]
            result = CliRunner().invoke(main, arguments)
        finally:
            process.kill()
    assert result.exit_code == 0, result.output
    assert result.stdout.count(match[2]) == 2
    assert "records/s" in result.stdout
    assert "connections 1" in result.stdout or "connections 2" in result.stdout


class MetricsHandler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200 if self.path == "/metrics" else 404)
        self.end_headers()
        self.wfile.write(b"process_cpu_seconds_total 5\n")

    def log_message(self, *_: object) -> None:
        """Suppress request logging."""


def test_metrics_address_may_be_abbreviated() -> None:
    with HTTPServer(("127.0.0.1", 0), MetricsHandler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        port = server.server_port
        try:
            for url in (f"127.0.0.1:{port}", f"http://127.0.0.1:{port}/", f":{port}"):
                assert read_page(url) == {"process_cpu_seconds_total": [Sample({}, 5)]}
        finally:
            server.shutdown()
            thread.join()
    for url in ("localhost:port", "ftp://127.0.0.1:1", "http://"):
        with pytest.raises(InvalidRequest, match="HOST:PORT"):
            read_page(url)


def test_request_latency_is_shown_in_milliseconds() -> None:
    activity = overview({}, {}, 1.0)._replace(
        requests=[CallFigures("Produce", 1234.5, 0.001, None)]
    )
    lines = [line.split() for line in screen("url", activity)]
    assert ["Produce", "1,234.5", "1.0", "ms", "-"] in lines


@pytest.mark.parametrize(
    ("url", "error"),
    [("ftp://127.0.0.1:1/metrics", "http://HOST:PORT"), ("http://127.0.0.1:1", "--metrics-port")],
)
def test_unusable_metrics_url_gets_advice(url: str, error: str) -> None:
    result = CliRunner().invoke(main, ["top", url])
    assert result.exit_code == 1
    assert error in result.stderr

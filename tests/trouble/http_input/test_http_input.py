"""`.http` files are a service's input, and reach only what the search has started."""

import json
import os
import re
import socket
import sys
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from tests import ROOT
from tests.support.servers.ports import free_port
from tests.support.trouble import http_service
from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.remedies import (
    completed_option,
    printed_option,
    refusal,
    refused_remedies,
    with_last_values,
)
from tests.support.trouble.table_service import shorten_runs
from tidings.cli import main
from tidings.errors import InvalidRequest
from tidings.trouble.cluster.moments import At
from tidings.trouble.history import Recorder
from tidings.trouble.history.direct_inputs import InputHistory
from tidings.trouble.http_input.listeners import Forwarding, Listeners
from tidings.trouble.http_input.sender import Sender, accepted_writes, record_of
from tidings.trouble.http_input.variables import read_requests
from tidings.trouble.supervision import phases
from tidings.trouble.supervision.inputs import requests as request_input
from tidings.trouble.supervision.learning.learned import Learned

PAGE = (ROOT / "docs/reference/request-files.md").read_text()


@pytest.fixture(autouse=True)
def short_runs(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    shorten_runs(monkeypatch, tmp_path)
    monkeypatch.setattr(request_input, "WARM_UP_S", 0)
    monkeypatch.setattr(request_input, "FIRST_WARM_UP_S", 0.5)


@pytest.fixture
def stranger():
    """The port of a server that must not get a connection."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()[1]
        server.settimeout(0)
        with pytest.raises(BlockingIOError):
            server.accept()


def requests_of(text: str, encoding: str = "utf-8") -> list:
    Path("a.http").write_bytes(text.encode(encoding))
    return read_requests([Path("a.http")], print)


class Echo(BaseHTTPRequestHandler):
    """Answers /STATUS?LOCATION as told, and /drop not at all."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"] or 0)).decode()
        self.server.seen.append((self.command, self.path, body, self.headers))
        status, _, location = self.path[1:].partition("?")
        if status != "drop":
            self.send_response(int(status))
            self.send_header("Location", location)
            self.send_header("Set-Cookie", "session=1")
            self.end_headers()
            self.wfile.write(b'{"items": [{"id": 7}], "token": "a b"}')

    do_GET = do_POST  # noqa: N815


def send(text: str) -> tuple[list, list[str], Recorder]:
    """Send a file's requests to a container that publishes port 1; return what it has seen."""
    with HTTPServer(("127.0.0.1", 0), Echo) as server:
        server.seen, requests, recorder = (
            [],
            requests_of(f"@s = localhost:1\n{text}"),
            Recorder(float),
        )
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        listeners = Listeners(
            {("localhost", 1): Forwarding(server.server_port, lambda: True)}, list
        )
        history = InputHistory(recorder, "request", list(map(record_of, requests)))
        with closing(Sender(requests, range(len(requests)), listeners, history)) as sender:
            while not sender.is_finished:
                sender.send_next().result()
        server.shutdown()
    return server.seen, sender.notes, recorder


def test_values_and_cookies_of_a_response_reach_later_requests() -> None:
    seen, notes, recorder = send(
        '# @name login\nPOST {{s}}/200\nAuthorization: Basic ada pw\n\n{"password": "hush"}\n\n'
        '> {%\n  client.global.set("token", response.body["token"]);\n%}\n'
        "@id = {{login.response.body.$.items[0].id}}\n"
        "###\nPOST {{s}}/200\n  ?t={{token}} HTTP/1.1\n\n[{{id}}]\n\n// the end\n"
    )
    assert (seen[0][3]["authorization"], seen[1][3]["cookie"]) == ("Basic YWRhOnB3", "session=1")
    assert (seen[1][:3], notes) == (("POST", "/200?t=a%20b", "[7]"), [])
    assert "hush" not in repr(recorder.events)


@pytest.mark.parametrize("path", ["drop", "500"])
def test_failed_request_is_not_repeated_and_its_dependents_are_left_out(path: str) -> None:
    seen, notes, _ = send(
        f"# @name a\nPOST {{{{s}}}}/{path}\n###\nPOST {{{{s}}}}/200?{{{{a.response.body.*}}}}"
    )
    assert [entry[1] for entry in seen] == [f"/{path}"]
    assert "line 5 was not sent: it needs body.* of a.http, line 3" in notes[1]


def test_invalid_request_shows_the_reason_without_secrets() -> None:
    assert send("POST {{s}}/422")[1][0].endswith('422: {"items": [{"id": 7}], "token": "…"}.')


@pytest.mark.parametrize(("method", "indexes"), [("POST", {1}), ("GET", {0, 1})])
def test_get_counts_as_a_write_only_without_other_methods(method, indexes) -> None:
    assert accepted_writes(requests_of(f"GET http://a\n###\n{method} http://a"), ()) == indexes


def test_file_from_intellij_has_json_paths_split_queries_and_random_words() -> None:
    seen, _, _ = send(
        "POST {{s}}/200\n\n"
        '> {% client.global.set("id", jsonPath(response.body, "$.items[0].id")) %}'
        "\n###\nPOST {{s}}/200?\n  id={{id}}&\n  name={{$random.alphabetic(3)}}"
    )
    assert re.fullmatch(r"/200\?id=7&name=[A-Za-z]{3}", seen[1][1])


def test_each_start_has_a_warm_up_before_the_next_request() -> None:
    times_s, has_started = [0, 1, 1.4, 1.5, 9, 9.5], iter([False, *[True] * 5]).__next__
    recipient = Mock(
        now_s=iter(times_s).__next__, has_started=has_started, learned=Learned(), selection=()
    )
    phase = request_input.RequestDelivery(request_input.RequestInput(requests=()), recipient)
    assert [time_s for time_s in times_s if phase.is_serving()] == [1.5, 9.5]


def test_redirects_and_returned_urls_stay_within_the_search(stranger: int) -> None:
    seen, notes, _ = send(
        "POST {{s}}/307?/303?/200\n\nx\n###\n# @name a\n"
        f"POST {{{{s}}}}/302?http://localhost:{stranger}/\n###\n"
        "POST {{a.response.headers.Location}}"
    )
    assert [(entry[0], entry[2]) for entry in seen[:3]] == [
        ("POST", "x"),
        ("POST", "x"),
        ("GET", ""),
    ]
    assert ("was not followed" in notes[0], "has not started localhost" in notes[1]) == (True, True)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells who listens")
def test_listener_counts_only_in_a_process_group_of_the_search(stranger: int) -> None:
    assert Listeners({}, lambda: [os.getpgrp()]).is_up(("localhost", stranger))
    assert not Listeners({}, list).is_up(("localhost", stranger))


@pytest.mark.parametrize(
    ("host", "problem"), [("localhost", "another program"), ("127.0.0.9", "not a service")]
)
def test_foreign_address_stops_the_search_before_the_start(stranger, host, problem) -> None:
    Path("a.http").write_text(f"\nPOST http://{host}:{stranger}/orders")
    result = CliRunner().invoke(
        main, ["trouble", "--input=a.http", "--output=runs", "touch", "ran"]
    )
    assert re.search(f"a.http, line 2: .*{problem}", result.output)
    assert (result.exit_code, Path("ran").exists()) == (2, False)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("GET http://a\n\n> {%\nclient.test('x')\n%}", "line 4: scripts are not run"),
        ("GET http://a\n> check.js", "line 2: scripts are not run"),
        ("< {% request.variables.set('a', 1) %}\nGET http://a", "line 1: scripts are not run"),
        ("GET http://a\n\nGET http://b", "line 3: separate requests"),
        ("POST http://a\n{}", "line 2: expected a header"),
        ("wget http://a", "line 1: expected a request"),
        ("# @prompt otp\nGET http://a", "line 1: @prompt is not supported"),
        ("\nGET http://{{host}}", "line 2: {{host}} is undefined"),
        ("@a = {{a}}\nGET {{a}}", "refer to each other"),
        ("GET ftp://a", "line 1: expected a URL"),
        ("# nothing", "has 0 requests"),
    ],
)
def test_unsupported_file_is_refused_with_its_line(text: str, message: str) -> None:
    with pytest.raises(InvalidRequest, match=re.escape(message)):
        requests_of(text)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_file_from_windows_uses_its_local_environment(encoding: str) -> None:
    environments = {"staging": {"host": "shop.invalid"}, "dev": {"host": "127.0.0.1:81"}}
    Path("http-client.env.json").write_text(json.dumps(environments))
    Path("body.json").write_text('"{{$randomInt 4 5}}"')
    (request,) = requests_of("POST /a\r\nHost: {{host}}\r\n\r\n< ./body.json\r\n", encoding)
    assert (request.url, request.body) == ("http://127.0.0.1:81/a", '"4"')


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize(
    ("design", "moment", "position", "status"),
    [
        ("dual-write", At.PRODUCE, 2, 1),
        ("outbox", At.PRODUCE, 2, 0),
        ("dual-write", At.SQLITE, 2, 0),
    ],
)
def test_killed_request_needs_all_of_its_results_or_none(design, moment, position, status) -> None:
    port = str(free_port())
    Path("orders.http").write_text(
        re.search(r"(?s)```text\n(.*?)```", PAGE)[1].replace("8080", port)
    )
    options = re.search(r"tidings trouble (.*) -- ./shop", PAGE)[1].split()
    options += ["--seed=1", "--no-shrink", "--idle-timeout=1", "--output=runs"]
    kill = kind_named("killed application", *["before"] * (moment is At.PRODUCE), at=moment)
    with forced(kill, position=position):
        command = [sys.executable, http_service.__file__, port, design]
        result = CliRunner().invoke(main, ["trouble", *options, *command])
    assert result.exit_code == status, result.output
    assert "seed 1, 1 event" in Path("runs/search.log").read_text()
    assert design == "outbox" or "orders.http, line 10 got no response" in result.output


@pytest.mark.extended
@pytest.mark.real
def test_request_may_name_an_id_that_the_database_generates() -> None:
    port = str(free_port())
    orders = [f'\n\n{{"item": "{item}"}}' for item in ("apples", "pears", "plums")]
    requests = (f"POST http://localhost:{port}/orders{end}\n" for end in (*orders, "/2/payments"))
    Path("orders.http").write_text("###\n".join(requests))
    words = ["--input=orders.http", "--database=DATABASE_FILE=shop.db", "--seed=1"]
    words += ["--no-shrink", "--idle-timeout=1", "--output=runs"]
    words += [sys.executable, http_service.__file__, port, "dual-write", "serial"]
    with forced(kind_named("killed application", at=At.SQLITE), position=2):
        result = CliRunner().invoke(main, ["trouble", *words])
    assert result.exit_code == 0, result.output
    assert "line 13 was not sent: it may need an id" in result.output


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.usefixtures("baselines_suffice")
def test_consumer_without_a_visible_result_is_inconclusive_until_stated(monkeypatch) -> None:
    monkeypatch.setenv("PORT", port := str(free_port()))
    monkeypatch.setenv("STORE", "")
    monkeypatch.setattr(phases, "SETTLE_S", 1)
    Path("orders.http").write_text(f"POST http://localhost:{port}/\n\napples")
    words = ["--input=orders.http", "--runs=1", "--output=runs", "--topic=orders"]
    words += [sys.executable, str(ROOT / "tests/support/trouble/stack_service.py")]
    result = CliRunner().invoke(main, ["trouble", *words])
    assert (result.exit_code, "add: --sink orders" in result.output) == (3, True), result.output
    assert not refused_remedies(words, Path("runs/search.log").read_text())
    result = CliRunner().invoke(main, ["trouble", *printed_option(result.output, "--sink"), *words])
    assert result.exit_code == 0, result.output


SLOW_API = """
import os, sqlite3, sys, threading, time
from http.server import BaseHTTPRequestHandler, HTTPServer
from confluent_kafka import Consumer, Producer
broker = {"bootstrap.servers": os.environ["KAFKA_BROKERS"]}
producer = Producer(broker)
def send(topic="orders"):
    producer.produce(topic, "apples"); producer.flush()
def read():
    settings = {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer(broker | settings)
    consumer.subscribe(["orders"])
    while True:
        consumer.poll(0.1) and send("invoices")
class Api(BaseHTTPRequestHandler):
    def do_POST(self):
        sqlite3.connect(os.environ["SHOP"]).execute("create table orders as select 'apples' item")
        threading.Timer(float(sys.argv[2]), send).start()
        self.send_response(204); self.end_headers()
time.sleep(1 if "late" in sys.argv else 0)
if "read" in sys.argv:
    threading.Thread(target=read, daemon=True).start()
HTTPServer(("127.0.0.1", int(sys.argv[1])), Api).serve_forever()
"""


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize(
    ("advice", "value", "option", "arguments"),
    [
        ("only slow, raise --time-limit", "60", "--time-limit=0.01", ["0"]),
        ("outbox rarely, raise --idle-timeout", "6", "--idle-timeout=0.1", ["2"]),
        ("in the file, or raise --idle-timeout", "8", "--idle-timeout=0.1", ["0", "late"]),
        ("add: --any-offsets", "", "--idle-timeout=3", ["0", "read"]),
    ],
    ids=["time limit", "outbox", "slow start", "no commits"],
)
@pytest.mark.usefixtures("baselines_suffice")
def test_printed_option_lets_a_search_with_requests_pass(
    monkeypatch, advice: str, value: str, option: str, arguments: list[str]
) -> None:
    monkeypatch.setattr(phases, "SETTLE_S", 1)
    monkeypatch.setattr(phases, "WORK_TIMEOUT_S", 0.1 if "late" in arguments else 60)
    Path("orders.http").write_text(f"POST http://localhost:{(port := free_port())}/")
    words = ["trouble", "--input=orders.http", "--runs=1", "--output=runs", option]
    words += ["--topic=orders", "--database=SHOP=shop.db"]
    command = [sys.executable, "-c", SLOW_API, str(port), *arguments]
    added = completed_option(CliRunner().invoke(main, [*words, *command]).output, advice, value)
    result = CliRunner().invoke(main, [*with_last_values([*words, *added]), *command])
    assert result.exit_code == 0, result.output


def test_file_that_sets_a_variable_is_named_first() -> None:
    Path("a.http").write_text("POST http://localhost:1/{{id}}")
    script = '> {% client.global.set("id", response.body.id) %}'
    Path("login.http").write_text(f"POST http://localhost:1/login\n\n{script}")
    output = refusal(["--input=a.http", "true"])
    added = completed_option(output, "name that first, with an --input", "login.http")
    assert not refusal([*added, "--input=a.http", "true"])


def test_script_moves_to_an_input_command() -> None:
    Path("a.http").write_text("POST http://localhost:1/\n\n> {% launch() %}")
    added = completed_option(refusal(["--input=a.http", "true"]), "use --input-command", "./send")
    assert not refusal([*added, "true"])

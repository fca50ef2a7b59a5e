"""A service writes no database and no broker that the command line has not named."""

import socket
import sqlite3
import sys
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.support.servers import document_stores
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import start_or_skip
from tests.support.trouble.remedies import printed_option
from tidings.cli import main
from tidings.system.fence import why_unavailable
from tidings.testing import broker
from tidings.trouble.relays.protocol_check import store_of

needs_fence = pytest.mark.skipif(bool(why_unavailable()), reason="there is no fence")

PRODUCE = """
from confluent_kafka import Producer
producer = Producer({"bootstrap.servers": os.environ["OWN_KAFKA"]})
producer.produce("events", b"1")
producer.flush(5)
"""


@pytest.fixture(autouse=True)
def folder(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    Path("orders").write_text("1\n")


def search(script: str, *options: str) -> str:
    """Return the output of a search whose service exits with 7 if its script succeeds."""
    script = f"import os, socket, sqlite3\n{script}\nos._exit(7)"
    words = ["--input=orders=orders", "--output=runs", "--runs=1", *options]
    output = CliRunner().invoke(main, ["trouble", *words, sys.executable, "-c", script]).output
    return " ".join(output.split())


@contextmanager
def listener(greeting: bytes = b"") -> Iterator[tuple[int, list[bytes]]]:
    """Yield the port of a server whose program says nothing about it, and what it receives."""
    received = []

    def serve() -> None:
        connection, _ = server.accept()
        with connection:
            connection.sendall(greeting)
            received.append(connection.recv(1000))

    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        thread = threading.Thread(target=serve)
        thread.start()
        yield server.getsockname()[1], received
        thread.join()


@pytest.mark.real
@needs_fence
def test_users_own_kafka_is_denied_with_the_variable_that_names_it(monkeypatch) -> None:
    with broker() as own:
        monkeypatch.setenv("OWN_KAFKA", own.bootstrap_servers)
        output = search(PRODUCE)
        assert f"connect to Kafka at {own.bootstrap_servers}" in output, output
        assert "add --variable OWN_KAFKA" in output
        assert "exit status 7" in search(PRODUCE, *printed_option(output, "--variable"))
        assert not own.thread.with_log(lambda log: log.topics())
        assert "exit status 7" in search(PRODUCE, "--no-fence")
        assert "events" in own.thread.with_log(lambda log: log.topics())


@pytest.mark.extended
@pytest.mark.real
@needs_fence
@pytest.mark.parametrize(
    ("options", "words", "is_written"),
    [
        ((), 'add --database REDIS_URL="$REDIS_URL"', False),
        (("--jobs=2",), 'add --relay REDIS_URL="$REDIS_URL"', False),
        (("--relay=OTHER={url}",), "exit status 7", True),
        (("--setup=true",), "tried to connect to Redis", False),
        (("--sink-command=true",), "tried to connect to Redis", False),
    ],
)
def test_unnamed_redis_is_written_only_if_the_user_knows(monkeypatch, options, words, is_written):
    redis = pytest.importorskip("redis")
    with start_or_skip(document_stores.redis) as server:
        monkeypatch.setenv("REDIS_URL", url := f"redis://{server.address}/0")
        script = "import redis; redis.Redis.from_url(os.environ['REDIS_URL']).set('a', 1)"
        output = search(script, *(option.format(url=url) for option in options))
        assert words in output, output
        with closing(redis.Redis.from_url(url)) as client:
            assert bool(client.exists("a")) == is_written


@pytest.mark.extended
@pytest.mark.real
@needs_fence
def test_unnamed_mongodb_is_denied_behind_a_proxy() -> None:
    pytest.importorskip("pymongo")
    with listener() as (port, received):
        script = f"import pymongo; pymongo.MongoClient('127.0.0.1', {port}).shop.a.insert_one({{}})"
        assert f"connect to MongoDB at 127.0.0.1:{port}" in search(script)
    assert received == [b""]


@pytest.mark.real
@needs_fence
@pytest.mark.parametrize(
    ("store", "greeting", "request_bytes"),
    [("Redis", b"", b"*1\r\n$8\r\nFLUSHALL\r\n"), ("MySQL", b"J\0\0\0\n8.4.0\0", b"")],
)
def test_unnamed_store_behind_a_proxy_receives_no_data(
    store: str, greeting: bytes, request_bytes
) -> None:
    with listener(greeting) as (port, received):
        script = f"""client = socket.create_connection(("localhost", {port}))
client.sendall({request_bytes!r}); client.recv(100); client.sendall(b"login")"""
        assert f"connect to {store} at 127.0.0.1:{port}" in search(script)
    assert received == [b""]


@pytest.mark.real
def test_exit_before_any_request_suggests_the_variable_option() -> None:
    Path("a.http").write_text(f"POST http://localhost:{free_port()}/orders")
    result = CliRunner().invoke(main, ["trouble", "--input=a.http", "--output=runs", "false"])
    assert "add one with --variable" in result.output


@pytest.mark.real
@needs_fence
def test_http_api_is_reached_and_listed_once() -> None:
    paths = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            paths.append(self.path)
            self.send_error(404)

    with HTTPServer(("127.0.0.1", 0), Handler) as api:
        threading.Thread(target=api.serve_forever, args=[0.01], daemon=True).start()
        script = f"""import http.client
for path in "/a", "/b":
    client = http.client.HTTPConnection("localhost", {api.server_port})
    client.request("GET", path)
    assert client.getresponse().status == 404"""
        output = search(script)
        api.shutdown()
    assert ("exit status 7" in output, paths) == (True, ["/a", "/b"]), output
    assert output.count(f"also connects to 127.0.0.1:{api.server_port}.") == 1


@pytest.mark.parametrize(
    ("request_bytes", "store"),
    [
        (b"\0\0\0\x08\x04\xd2\x16\x2f", "PostgreSQL"),
        (b"\0\0\0\x13\0\x03\0\0user\0shop\0\0", "PostgreSQL"),
        (b"\0\0\0\x13\0\x03\0\0\0\0\0\x01\0\x05kafka\0\0\0\0", "Kafka"),
        (b"POST /orders HTTP/1.1\r\n", ""),
        (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", ""),
        (b"\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03" + bytes(32), ""),
        (b"\0\0\0\x2d" + bytes(45), ""),  # ZooKeeper
    ],
)
def test_first_request_shows_the_store(request_bytes: bytes, store: str) -> None:
    assert store_of(request_bytes, b"") == store


def own_file(journal_mode: str) -> bytes:
    with closing(sqlite3.connect("own.db")) as database:
        database.executescript(f"pragma journal_mode = {journal_mode}; create table t (id)")
    return Path("own.db").read_bytes()


ATTACH = """db = sqlite3.connect(":memory:", isolation_level=None)
db.execute("attach 'own.db' as own")"""

EXCLUSIVE = "pragma locking_mode = exclusive"


@pytest.mark.real
@needs_fence
@pytest.mark.parametrize(
    ("journal_mode", "script"),
    [
        ("delete", f"{ATTACH}; db.execute('insert into t values (1)')"),
        ("wal", f"{ATTACH}; db.execute('insert into t values (1)')"),
        (
            "wal",
            f"sqlite3.connect('own.db').executescript('{EXCLUSIVE}; drop table t')",
        ),
        ("delete", "sqlite3.connect('file:own.db?nolock=1', uri=True).execute('drop table t')"),
        ("delete", "os.remove('own.db')"),
        ("delete", "open('own.db', 'w')"),
    ],
    ids=["journal", "wal", "exclusive", "no lock", "removal", "truncation"],
)
def test_write_to_an_existing_sqlite_file_is_denied(journal_mode: str, script: str) -> None:
    before = own_file(journal_mode)
    output = search(script)
    assert f"add --database NAME={Path('own.db').resolve()}" in output, output
    assert Path("own.db").read_bytes() == before
    with closing(sqlite3.connect("own.db")) as database:
        assert not database.execute("select * from t").fetchall()


@pytest.mark.real
@needs_fence
@pytest.mark.parametrize(
    "options",
    [
        "--source=orders --input=orders",
        "--source=orders --sink=invoices --input=orders --key-separator=:",
        "--source=orders --input-command=true",
        "--input=orders=orders --setup=true",
    ],
)
def test_every_search_of_a_service_protects_an_existing_database(options: str) -> None:
    before = own_file("delete")
    Path("orders").write_text("a:1\n")
    words = [*options.split(), "--output=runs", sys.executable, "-c", "open('own.db', 'w')"]
    output = CliRunner().invoke(main, ["trouble", *words]).output
    assert ("was denied" in output, Path("own.db").read_bytes()) == (True, before), output


@pytest.mark.real
@needs_fence
@pytest.mark.parametrize("journal_mode", ["delete", "wal"])
def test_service_may_read_an_existing_file_and_write_new_ones(journal_mode: str) -> None:
    before = own_file(journal_mode)
    Path("service.log").write_text("an earlier line\n")
    script = f"""{ATTACH}; db.execute("select * from t").fetchall(); db.close()
open("service.log", "w").close()
for path in ("new.db", os.environ["TROUBLE_FOLDER"] + "/state.db") * 2:
    db = sqlite3.connect(path)
    db.executescript("create table if not exists t (id); insert into t values (1)")"""
    output = search(script)
    assert "exit status 7" in output
    assert f"also writes {Path.cwd()}/new.db, {Path.cwd()}/service.log. " in output
    assert Path("own.db").read_bytes() == before


WAREHOUSE = "import duckdb; db = duckdb.connect('own.duckdb')"


@pytest.fixture
def warehouse_rows():
    """Create a DuckDB file, and return a function that reads it."""
    duckdb = pytest.importorskip("duckdb")

    def execute(statement: str = "select * from t") -> list:
        with duckdb.connect("own.duckdb") as database:
            return database.execute(statement).fetchall()

    execute("create table t as select 1 id")
    return execute


@pytest.mark.extended
@pytest.mark.real
@needs_fence
@pytest.mark.parametrize(
    "script",
    [
        f"{WAREHOUSE}; db.execute('update t set id = 2')",
        f"{WAREHOUSE}; db.execute('insert into t select * from range(5000000)')",
        f"""{WAREHOUSE}; db.execute("set checkpoint_threshold = '1b'; delete from t")""",
        "os.remove('own.duckdb')",
        "os.pwrite(os.open('own.duckdb', os.O_RDWR), bytes(4096), 8192)",
    ],
    ids=["log", "bulk load", "checkpoint", "removal", "header"],
)
def test_write_to_an_existing_duckdb_file_needs_an_option(warehouse_rows, script: str) -> None:
    output = search(script)
    assert "tried to write the DuckDB database" in output, output
    assert warehouse_rows() == [(1,)]
    assert "exit status 7" in search(script, *printed_option(output, "--allow-path"))


@pytest.mark.extended
@pytest.mark.real
@needs_fence
def test_duckdb_file_may_be_read_and_a_setup_allows_no_write(warehouse_rows) -> None:
    output = search(f"{WAREHOUSE}; db.execute('select * from t').fetchall(); db.close()")
    assert ("exit status 7" in output, "own.duckdb" in output) == (True, False), output
    output = search(f"{WAREHOUSE}; db.execute('delete from t')", "--setup=true")
    assert "tried to write the DuckDB database" in output
    assert warehouse_rows() == [(1,)]


@pytest.mark.extended
@pytest.mark.real
@needs_fence
@pytest.mark.parametrize("name", [".coverage", "measured.db"])
def test_coverage_data_of_an_earlier_search_is_allowed(name: str) -> None:
    script = f"import coverage; coverage.CoverageData('{name}').add_lines({{'a.py': [1]}})"
    for _ in range(2):
        output = search(script)
        assert ("exit status 7" in output, name in output) == (True, False), output


@pytest.mark.real
@needs_fence
def test_allowed_folder_does_not_expose_the_original_of_a_database() -> None:
    before = own_file("delete")
    output = search("os.remove('own.db')", "--allow-path=.", "--database=SHOP=own.db")
    assert ("That was denied" in output, Path("own.db").read_bytes()) == (True, before)

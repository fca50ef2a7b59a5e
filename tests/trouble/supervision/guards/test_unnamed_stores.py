"""A service changes no file and reaches no server that the command line has not named."""

import itertools
import os
import platform
import re
import socket
import sqlite3
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.support.servers import document_stores
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import start_or_skip
from tests.support.trouble.remedies import printed_option, shell_words
from tidings.cli import main
from tidings.system.fence import Server, why_unavailable
from tidings.testing import broker
from tidings.trouble.supervision.guards import protection, servers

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


def connection_count(server: socket.socket) -> int:
    server.setblocking(False)
    for count in itertools.count():
        try:
            server.accept()[0].close()
        except BlockingIOError:
            return count
    raise AssertionError


@contextmanager
def unix_server(address: str) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(address)
        server.listen()
        yield server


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


@pytest.mark.real
@needs_fence
def test_database_behind_a_proxy_is_recognized_by_its_variable(monkeypatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        address = proxy.getsockname()
        monkeypatch.setenv("SHOP_URL", f"mongodb://localhost:{address[1]}/shop")
        output = search(f"socket.create_connection({address})", "--allow-server=localhost")
        assert not connection_count(proxy)
    assert f"connect to MongoDB at 127.0.0.1:{address[1]}" in output, output
    assert 'add --database SHOP_URL="$SHOP_URL"' in output


@pytest.mark.real
def test_exit_before_any_request_suggests_the_variable_option() -> None:
    Path("a.http").write_text(f"POST http://localhost:{free_port()}/orders")
    result = CliRunner().invoke(main, ["trouble", "--input=a.http", "--output=runs", "false"])
    assert "add one with --variable" in result.output


@pytest.mark.real
@needs_fence
def test_one_message_has_the_options_for_all_that_was_denied() -> None:
    Path("my balances.json").write_text("real")
    abstract = f"\0tidings-test-{os.getpid()}"
    with (
        socket.create_server(("127.0.0.1", 0)) as api,
        unix_server("agent.sock") as agent,
        unix_server(abstract) as bus,
    ):
        script = f"""import time
failures = [socket.socket().connect_ex({api.getsockname()})]
time.sleep(0.5)
failures += [socket.socket(socket.AF_UNIX).connect_ex(n) for n in ("agent.sock", {abstract!r})]
open("my balances.json", "w").write("test")
assert not any(failures)"""
        output = search(script)
        assert [*map(connection_count, (api, agent, bus))] == [0, 0, 0]
        assert Path("my balances.json").read_text() == "real"
        options = shell_words(" ".join(re.findall(r"add (--allow-.*?) to the options", output)))
        assert "exit status 7" in search(script, *options), output
        assert [*map(connection_count, (api, agent, bus))] == [1, 1, 1]


@pytest.mark.real
@needs_fence
def test_local_server_is_listed_once_for_all_of_its_addresses() -> None:
    with socket.create_server(("127.0.0.1", 0)) as api:
        port = api.getsockname()[1]
        with socket.create_server(("127.0.0.2", port)):
            script = f"[socket.socket().connect_ex((f'127.0.0.{{n}}', {port})) for n in (1, 2)]"
            assert search(script).count("It tried to connect") == 1


@pytest.mark.real
@needs_fence
def test_service_that_ignores_a_denial_is_stopped(monkeypatch) -> None:
    monkeypatch.setattr(protection, "DENIAL_WAIT_S", 0)
    Path("state").write_text("real")
    script = """import contextlib, signal
with contextlib.suppress(OSError):
    os.remove("state")
signal.pause()"""
    assert f"tried to change {Path.cwd()}/state." in search(script, "--time-limit=1h")


@pytest.mark.real
@needs_fence
@pytest.mark.parametrize(
    ("option", "count"),
    [
        ("localhost", 1),
        ("localhost:{port}", 1),
        ("http://user:pw@localhost:{port}/realms/shop", 1),
        ("localhost:1", 0),
    ],
)
def test_allowed_server_is_reached_directly(option: str, count: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as issuer:
        address = issuer.getsockname()
        allowed = f"--allow-server={option.format(port=address[1])}"
        output = search(f"socket.create_connection({address})", allowed)
        assert ("exit status 7" in output, connection_count(issuer)) == (bool(count), count), output


def test_allowed_host_follows_its_changing_addresses(monkeypatch) -> None:
    addresses = ["192.0.2.1"]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_: [(0, 0, 0, "", (addresses[0], 0))])
    monkeypatch.setattr(servers, "is_same_host", lambda *_: False)
    issuer = servers.read_allowed_server("https://login.example/realms/shop")
    assert not issuer.covers(Server("192.0.2.2", 443))
    addresses[0] = "192.0.2.2"
    assert issuer.covers(Server("192.0.2.2", 443))
    assert not issuer.covers(Server("192.0.2.2", 80))


@pytest.mark.parametrize("value", ["", "a b", "host:port", "https://"])
def test_invalid_server_is_a_usage_error(value: str) -> None:
    assert "Give a host, HOST:PORT" in search("", f"--allow-server={value}")


OWN_SERVERS = """import signal
for family, address in (socket.AF_INET, ("127.0.0.1", 0)), (socket.AF_UNIX, "own.sock"):
    if family == socket.AF_UNIX and os.path.exists(address):
        os.remove(address)
    server = socket.socket(family)
    server.bind(address), server.listen()
    address = server.getsockname()
    ready, detached = os.pipe()
    if not (daemon := os.fork()):
        os.setsid(), os.write(detached, b"1"), server.accept(), os._exit(0)
    server.close(), os.read(ready, 1)
    error = socket.socket(family).connect_ex(address)
    os.kill(daemon, signal.SIGKILL), os.waitpid(daemon, 0)
    assert not error
    assert socket.socket(family).connect_ex(address) == 111  # It is closed now."""


@pytest.mark.real
@needs_fence
def test_own_daemons_and_closed_ports_need_no_option_in_any_search() -> None:
    for _ in range(2):
        output = search(OWN_SERVERS)
        assert "exit status 7" in output, output


@pytest.mark.real
@needs_fence
def test_socket_of_a_running_server_cannot_be_taken_over() -> None:
    script = """server = socket.socket(socket.AF_UNIX)
try:
    server.bind("app.sock")
except OSError:
    os.remove("app.sock")"""
    with unix_server("app.sock"):
        assert "That was denied" in search(script)
    assert Path("app.sock").is_socket()


@pytest.mark.real
@needs_fence
@pytest.mark.parametrize(
    "script",
    [
        "open('data/balances', 'w')",
        "open('data/balances', 'a').write('x')",
        "open('data/balances', 'r+').write('x')",
        "os.open('data/balances', os.O_RDONLY | os.O_TRUNC)",
        "os.truncate('data/balances', 0)",
        "os.remove('data/balances')",
        "os.rename('data/balances', 'a.log')",
        "os.rename('data', 'old')",
        "open('new', 'w'); os.replace('new', 'data/balances')",
        "os.symlink('data/balances', 'a.log'); open('a.log', 'w')",
        "os.link('data/balances', 'new'); open('new', 'w')",
    ],
)
def test_existing_file_is_not_changed(script: str) -> None:
    Path("data").mkdir()
    Path("data/balances").write_text("real")
    output = search(script)
    assert "That was denied" in output, output
    assert Path("data/balances").read_text() == "real"


@pytest.mark.real
@needs_fence
def test_calls_that_the_fence_cannot_read_seem_unavailable() -> None:
    script = """import ctypes, errno
libc = ctypes.CDLL(None, use_errno=True)
for number in 425, 437:  # io_uring_setup, openat2
    assert (libc.syscall(number, 0, 0, 0, 0), ctypes.get_errno()) == (-1, errno.ENOSYS)"""
    assert "exit status 7" in search(script)


ORDINARY = """import logging.handlers, shutil, tempfile
assert os.environ["npm_config_update_notifier"] == "false"
log = logging.handlers.RotatingFileHandler("billing.log", maxBytes=1, backupCount=2)
for _ in range(4):
    log.doRollover()
open("billing.pid", "w").write("1"), open("/dev/stdout", "w"), open("billing.lock", "w")
os.close(os.open("orders", os.O_RDONLY | os.O_CREAT))
open(os.path.join(tempfile.gettempdir(), "healthy"), "w")
os.makedirs("work/a"), open("work/a/b", "w"), os.symlink("../orders", "work/link")
os.rename("work", "done"), open("done/a/b", "w"), shutil.rmtree("done")"""


@pytest.mark.real
@needs_fence
def test_ordinary_service_starts_in_a_second_search_too(monkeypatch, tmp_path_factory) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path_factory.mktemp("tmp")))
    monkeypatch.setattr(tempfile, "tempdir", None)
    for _ in range(2):
        output = search(ORDINARY)
        assert ("exit status 7" in output, "billing." in output) == (True, False), output


@pytest.mark.real
@needs_fence
def test_file_that_the_setup_writes_is_part_of_the_test() -> None:
    Path("state").write_text("old")
    assert "That was denied" in search("open('state', 'a')", "--setup=touch other")
    assert "exit status 7" in search("open('state', 'a')", "--setup=echo > state")


@pytest.mark.real
def test_other_system_says_before_the_first_run_what_is_not_protected(monkeypatch) -> None:
    monkeypatch.setattr(platform, "system", lambda: "Darwin")
    notice, _, rest = search("").partition("seed 0")
    assert re.search("Not protected: .* existing files and use any server", notice), notice + rest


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
def test_database_in_a_temporary_folder_stays_protected() -> None:
    before = own_file("delete")
    Path("tmp").mkdir()
    Path("own.db").rename("tmp/own.db")
    assert "That was denied" in search("sqlite3.connect('tmp/own.db').execute('drop table t')")
    assert Path("tmp/own.db").read_bytes() == before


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
    assert f"also writes {Path.cwd()}/new.db. " in output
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

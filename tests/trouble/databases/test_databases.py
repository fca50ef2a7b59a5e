"""Each run gets a scratch copy of a database, and the original is left alone."""

import asyncio
import gc
import json
import os
import signal
import sqlite3
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from itertools import count
from pathlib import Path
from urllib.parse import urlsplit

import asyncpg
import pymysql
import pytest
from click.testing import CliRunner

from tests.support.servers import databases
from tests.support.servers.mysql import mysql
from tests.support.servers.skipping import start_or_skip
from tidings.cli import main
from tidings.errors import InvalidRequest
from tidings.system import extras
from tidings.trouble.databases import Database, RunDatabase, engine
from tidings.trouble.databases.postgres import dumps

pytestmark = pytest.mark.real

NUMBERS = count()

SERVERS = pytest.mark.parametrize("shop", ["postgres", "mysql"], indirect=True)
ENGINES = pytest.mark.parametrize("shop", ["postgres", "mysql", "sqlite"], indirect=True)


def connect(address: str, stack: ExitStack) -> Callable[[str], list[tuple]]:
    """Return a function that executes statements in one session."""
    url = urlsplit(address)
    if url.scheme == "postgres":
        run = stack.enter_context(closing(asyncio.new_event_loop())).run_until_complete
        client = run(asyncpg.connect(address))
        stack.callback(lambda: run(client.close()))
        return lambda statement: list(map(tuple, run(client.fetch(statement))))
    if url.scheme == "mysql":
        login = {"host": url.hostname, "port": url.port, "user": "root", "autocommit": True}
        connection = pymysql.connect(**login, database=url.path[1:])
    else:
        connection = sqlite3.connect(address, isolation_level=None)
    cursor = stack.enter_context(closing(connection)).cursor()

    def execute(statement: str) -> list[tuple]:
        cursor.execute(statement)
        return list(cursor.fetchall())

    return execute


def sql(address: str, *statements: str) -> list[tuple]:
    with ExitStack() as stack:
        return [*map(connect(address, stack), statements)][-1]


@pytest.fixture(scope="module")
def postgres_url() -> Iterator[str]:
    with start_or_skip(
        lambda: databases.postgres("fsync=off", "max_prepared_transactions=2")
    ) as server:
        yield f"postgres://tidings@{server.address}/postgres"


@pytest.fixture(scope="module")
def mysql_url() -> Iterator[str]:
    with start_or_skip(lambda: mysql("--log-bin=log")) as server:
        yield f"mysql://root@{server.address}/mysql"


@pytest.fixture
def shop(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    """The address of a new database with two accounts."""
    address, serial = str(tmp_path / "shop.db"), "integer"
    if request.param != "sqlite":
        server, name = request.getfixturevalue(f"{request.param}_url"), f"shop{next(NUMBERS)}"
        sql(server, f"create database {name}")
        address = f"{server.rpartition('/')[0]}/{name}"
        serial = "serial" if request.param == "postgres" else "int auto_increment"
    sql(
        address,
        f"create table accounts (id {serial} primary key, balance int)",
        "insert into accounts (balance) values (10), (20)",
    )
    return address


def copy_of(shop: str, stack: ExitStack, folder: Path) -> RunDatabase:
    database = Database("URL", shop)
    stack.enter_context(database.opened())
    copy = stack.enter_context(database.copy(1, folder, lambda _: False))
    copy.begin()
    return copy


def changes(copy: RunDatabase) -> dict[str, list[dict]]:
    return {name: [json.loads(row.value) for row in rows] for name, rows in copy.changes().items()}


def scratch_databases(shop: str) -> set[str]:
    query = "show databases" if "mysql:" in shop else "select datname from pg_database"
    return {name for (name,) in sql(shop, query) if name.startswith(engine.PREFIX)}


@pytest.mark.extended
@ENGINES
def test_run_writes_its_copy_and_only_its_changes_are_outputs(shop: str, tmp_path: Path) -> None:
    with ExitStack() as stack:
        copy = copy_of(shop, stack, tmp_path)
        assert (changes(copy), copy.has_changed) == ({"accounts": []}, False)
        sql(
            copy.variables["URL"],
            "insert into accounts (balance) values (30)",
            "update accounts set balance = 11 where id = 1",
            "delete from accounts where id = 2",
            "create table notes (t text)",
            "insert into notes values ('a'), ('a')",
        )
        rows = changes(copy)
    assert sorted(rows["accounts"], key=lambda row: row["id"]) == [
        {"id": 1, "balance": 11},
        {"(deleted)": True, "id": 2},
        {"id": 3, "balance": 30},
    ]
    assert rows["notes"] == [{"t": "a"}] * 2
    assert sql(shop, "select * from accounts order by id") == [(1, 10), (2, 20)]


@pytest.mark.extended
@ENGINES
def test_open_transaction_on_the_original_survives_and_is_not_copied(shop, tmp_path) -> None:
    with ExitStack() as stack:
        session = connect(shop, stack)
        session("begin")
        session("update accounts set balance = 0")
        with ExitStack() as search:
            address = copy_of(shop, search, tmp_path).variables["URL"]
            assert sql(address, "select sum(balance) from accounts") == [(30,)]
        session("commit")
    assert sql(shop, "select sum(balance) from accounts") == [(0,)]


@pytest.mark.extended
@ENGINES
def test_use_of_the_original_is_noticed(shop: str, tmp_path: Path) -> None:
    with ExitStack() as stack:
        copy = copy_of(shop, stack, tmp_path)
        session = connect(shop, stack)
        copy.watch_original()
        assert not copy.has_original_changed(compares_rows=True)
        session("delete from accounts")
        assert copy.has_original_changed(compares_rows=True)
        assert not copy.has_original_changed(compares_rows=False)
        connect(shop, stack)
        assert copy.has_original_changed(compares_rows=False) == ("://" in shop)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("shop", "script", "is_denied"),
    [
        ("sqlite", "ln -s shop.db link; true > link", True),
        ("sqlite", "rm {address}", True),
        ("sqlite", "cd runs; touch new; mv new ../shop.db", True),
        ("sqlite", "cat shop.db > $ALIAS", False),
    ],
    indirect=["shop"],
)
@pytest.mark.parametrize("kind", ["service", "setup"])
def test_command_reaches_only_the_copy_of_a_file(
    shop, script, is_denied, *, kind, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("ALIAS", shop)
    Path("orders").write_text("1\n")
    script = script.format(address=shop)
    options = "--input=orders", f"--database=URL={shop}", "--output=runs"
    Path("script").write_text(script)
    words = ["sh", "-c", "sh script && exit 7"]
    if kind == "setup":
        words = ["--setup=sh script $URL", "sh", "-c", "exit 7"]
    result = CliRunner().invoke(main, ["trouble", *options, *words])
    assert ("That was denied" if is_denied else "exit status 7") in result.output
    assert sql(shop, "select * from accounts order by id") == [(1, 10), (2, 20)]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("shop", "sequence", "key", "unshiftable"),
    [
        ("postgres", "create sequence s maxvalue 9", "smallserial", "int default nextval('s')"),
        ("mysql", "select 1", "smallint auto_increment key", "tinyint auto_increment key"),
        ("mysql", "create sequence s", "int default nextval(s)", "tinyint auto_increment key"),
        ("sqlite", "select 1", "integer primary key autoincrement", "integer primary key"),
    ],
    indirect=["shop"],
)
def test_each_sequence_and_step_has_its_own_ids(shop, sequence, key, unshiftable, tmp_path):
    if "mysql:" in shop and "nextval" in key and "Maria" not in sql(shop, "select version()")[0][0]:
        pytest.skip("only MariaDB has sequences")
    tables = {"a": key, "b": key, "c": unshiftable}
    sql(shop, "drop table accounts", sequence)
    sql(shop, *(f"create table {name} (id {kind}, n int)" for name, kind in tables.items()))
    ids = []
    for step in (1000, 2000):
        with ExitStack() as stack:
            copy = copy_of(shop, stack, tmp_path)
            assert copy.advance_sequences(step) == [("c", "id")]
            sql(copy.variables["URL"], *(f"insert into {name} (n) values (0)" for name in "ab"))
            ids += [changes(copy)[name][0]["id"] for name in "ab"]
    assert len(set(ids)) == 4
    assert min(ids) > 1000
    assert sql(shop, "insert into a (n) values (0)", "select id from a") == [(1,)]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("shop", "default"),
    [("postgres", "pg_backend_pid()"), ("mysql", "(connection_id())")],
    indirect=["shop"],
)
def test_connection_id_counts_as_a_generated_id(shop: str, default: str, tmp_path: Path) -> None:
    sql(shop, f"create table audit (writer int default {default}, attempts int default 0)")
    with ExitStack() as stack:
        assert copy_of(shop, stack, tmp_path).advance_sequences(1000) == [("audit", "writer")]


@pytest.mark.extended
def test_transaction_ids_of_a_new_server_are_shifted(tmp_path: Path) -> None:
    with start_or_skip(lambda: databases.postgres("fsync=off")) as server, ExitStack() as stack:
        url = f"postgres://tidings@{server.address}/postgres"

        def next_id() -> int:
            return sql(url, "select txid_current()")[0][0]

        copy = copy_of(url, stack, tmp_path)
        assert next_id() < 1000
        copy.advance_sequences(3000)
        assert 1000 <= next_id() < 1100  # The user's server loses no more ids than necessary.
        disposable = Database("URL", url, relay_variable="URL")
        stack.enter_context(disposable.copy(1, tmp_path, lambda _: False)).advance_sequences(3000)
        assert next_id() > 4000


@pytest.mark.extended
@pytest.mark.parametrize("shop", ["postgres"], indirect=True)
def test_copy_with_a_prepared_transaction_is_removed(shop: str, tmp_path: Path) -> None:
    sql(shop, "begin", "select 1", "prepare transaction 'of the user'")
    with ExitStack() as stack:
        stack.callback(sql, shop, "rollback prepared 'of the user'")
        with ExitStack() as search:
            url = copy_of(shop, search, tmp_path).variables["URL"]
            sql(url, "begin", "delete from accounts", "prepare transaction 'of the service'")
        assert sql(shop, "select gid from pg_prepared_xacts") == [("of the user",)]
    assert not sql(shop, f"select from pg_database where datname = '{urlsplit(url).path[1:]}'")


@pytest.mark.extended
@SERVERS
def test_ctrl_c_during_a_reading_raises_nothing_else(shop: str, tmp_path: Path, caplog) -> None:
    previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    with ExitStack() as stack:
        stack.callback(signal.signal, signal.SIGUSR1, previous)
        copy = copy_of(shop, stack, tmp_path)
        service = connect(copy.variables["URL"], stack)
        is_postgres = "postgres:" in shop
        service("begin")
        service("lock table accounts" if is_postgres else "lock tables accounts write")
        waiting = (
            "select 1 from pg_locks where not granted"
            if is_postgres
            else "select 1 from information_schema.processlist where state like 'Waiting for t%'"
        )

        def interrupt() -> None:
            while not sql(shop, waiting):
                pass
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

        def read_forever() -> None:
            threading.Thread(target=interrupt, daemon=True).start()
            while True:
                with suppress(InvalidRequest):  # A reading yields to a lock.
                    copy.changes()

        with pytest.raises(KeyboardInterrupt):
            read_forever()
    gc.collect()
    assert not caplog.records


@pytest.mark.extended
@SERVERS
def test_only_marked_copies_of_ended_searches_are_removed(shop: str, tmp_path: Path) -> None:
    ended, foreign = (f"{engine.PREFIX}{digit * 12}" for digit in "01")
    for name in (ended, f"{ended}_7", foreign):
        sql(shop, f"create database {name}")
        if "postgres:" in shop and name != foreign:
            sql(shop, f"comment on database {name} is '{engine.MARK}'")
    if "mysql:" in shop:
        sql(shop, f"create table {ended}.tidings_scratch_copy (id int) comment '{engine.MARK}'")
    with ExitStack() as first:
        copy_of(shop, first, tmp_path)
        running = scratch_databases(shop)
        with ExitStack() as second:
            copy_of(shop, second, tmp_path)
        assert scratch_databases(shop) == running
    assert len(running - {foreign}) == 2
    assert scratch_databases(shop) == {foreign}
    sql(shop, f"drop database {foreign}")


@pytest.mark.extended
@pytest.mark.parametrize("shop", ["postgres"], indirect=True)
def test_postgres_copy_has_the_schemas_and_settings_of_the_original(shop, tmp_path) -> None:
    name = shop.rpartition("/")[2]
    sql(shop, 'create schema "A b"', 'create table "A b".t (t int)')
    sql(shop, f'alter database {name} set search_path = "A b", public')
    with ExitStack() as stack:
        copy = copy_of(shop, stack, tmp_path)
        sql(copy.variables["URL"], "insert into t values (1)")
        assert changes(copy)["A b.t"] == [{"t": 1}]
        assert copy.variables["PGDATABASE"].startswith(engine.PREFIX)


@pytest.mark.extended
@pytest.mark.parametrize("shop", ["mysql"], indirect=True)
def test_mysql_copy_has_views_and_triggers_that_stay_within_it(shop: str, tmp_path: Path) -> None:
    name = shop.rpartition("/")[2]
    trigger = "after update on accounts for each row insert into {}log (n) values (new.balance)"
    sql(
        shop,
        "create table log (n int, twice int generated always as (2 * n) stored)",
        "insert into log (n) values (0)",
        f"create view z as select * from {name}.accounts",
        "create view a as select * from z",
        f"create trigger logged {trigger.format('')}",
    )
    with ExitStack() as stack:
        copy = copy_of(shop, stack, tmp_path)
        sql(copy.variables["URL"], "update a set balance = 4 where id = 1")
        assert changes(copy)["log"] == [{"n": 4, "twice": 8}]
    assert sql(shop, "select sum(balance) from accounts") == [(30,)]
    sql(shop, f"create trigger escaping {trigger.format(f'`{name}`.')}")
    with ExitStack() as stack:
        copy = copy_of(shop, stack, tmp_path)
        sql(copy.variables["URL"], "update a set balance = 4 where id = 1")
        assert changes(copy)["log"] == [{"n": 4, "twice": 8}] * 2
    assert sql(shop, "select n from log") == [(0,)]
    assert not scratch_databases(shop)


@pytest.mark.parametrize("shop", ["sqlite"], indirect=True)
def test_sqlite_is_read_while_a_writer_has_it_locked(shop: str, tmp_path: Path) -> None:
    with ExitStack() as stack:
        copy = copy_of(shop, stack, tmp_path)
        writer = connect(copy.variables["URL"], stack)
        for statement in ("pragma locking_mode = exclusive", "pragma journal_mode = wal"):
            writer(statement)
        for statement in ("delete from accounts where id = 2", "begin", "delete from accounts"):
            writer(statement)
        assert changes(copy)["accounts"] == [{"(deleted)": True, "id": 2}]


@pytest.mark.parametrize("shop", ["sqlite"], indirect=True)
@pytest.mark.parametrize(
    "form",
    ["shop.db", "sqlite:///shop.db", "sqlite:///{}", "jdbc:sqlite:{}", "Data Source=shop.db;A=b"],
)
def test_sqlite_address_keeps_its_form(shop: str, form: str, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("ALIAS", form.format(shop))
    with ExitStack() as stack:
        variables = copy_of(form.format(shop), stack, tmp_path).variables
    (file,) = tmp_path.glob("database-*/shop.db")
    expected = form.replace("shop.db", "{}").format(file)
    assert variables == {"URL": expected, "ALIAS": expected}
    assert sql(str(file), "select count(*) from accounts") == [(2,)]


@pytest.mark.parametrize(
    ("address", "setup", "problem"),
    [
        ("postgres://db/shop", "psql -f seed.sql", ""),
        ("postgres://db/shop", 'seed --url "$URL"', ""),
        ("mysql://db/shop", "mysql $MYSQL_DATABASE < seed.sql", ""),
        ("postgres://db/shop", "psql -d shop -f seed.sql", "mentions shop"),
        ("postgres://db/shop", "psql $OTHER_URL -f seed.sql", "mentions shop"),
        ("postgres://db/shop", "./seed.sh", "does not mention"),
        ("mysql://db/shop", "mysql < seed.sql", "does not mention"),
        ("data/shop.db", "sqlite3 data/shop.db < seed.sql; echo $URL", "mentions shop.db"),
    ],
)
def test_setup_must_evidently_use_the_copy(address, setup, problem, monkeypatch) -> None:
    monkeypatch.setenv("OTHER_URL", "postgres://127.0.0.1/shop")
    with pytest.raises(InvalidRequest, match=problem) if problem else ExitStack():
        Database("URL", address).check_setup(setup, is_first=True)


@pytest.mark.parametrize(
    ("address", "message"),
    [
        ("amqp://localhost/shop", "use --relay"),
        ("postgres://localhost", "needs the name of a database"),
        ("postgres://localhost/shop?dbname=other", "has the parameter dbname"),
        ("sqlite:///:memory:", "in memory"),
    ],
)
def test_unusable_address_is_refused(address: str, message: str) -> None:
    with pytest.raises(InvalidRequest, match=message):
        Database("URL", address)


@pytest.mark.extended
@ENGINES
@pytest.mark.parametrize("key", ["primary key", ""])
def test_large_table_is_read_as_its_changes(shop: str, key: str, tmp_path, monkeypatch) -> None:
    row_count = engine.SMALL_TABLE_ROWS_MAX + 10
    values = ", ".join(f"({number}, 'a')" for number in range(row_count))
    sql(shop, f"create table big (id int {key}, note text)", f"insert into big values {values}")
    with ExitStack() as stack:
        with monkeypatch.context() as patch:
            patch.setattr(engine, "ROWS_MAX", 50)
            copy = copy_of(shop, stack, tmp_path)
            execute = connect(copy.variables["URL"], stack)
            execute("alter table big add column n int")
            execute("update big set note = 'A' where id in (1, 2)")
            execute("update big set note = 'a' where id = 2")
            execute("insert into big values (-1, 'b', 1), (-2, 'c', 2)")
            execute("delete from big where id in (-2, 3)")
            assert sorted(changes(copy)["big"], key=lambda row: row["id"]) == [
                {"id": -1, "note": "b", "n": 1},
                {"id": 1, "note": "A", "n": None},
                *[{"(deleted)": True, "id": 3}] * bool(key),
            ]
            execute("truncate big" if "://" in shop else "delete from big")
            with pytest.raises(InvalidRequest, match="too many rows of big"):
                copy.changes()
        assert len(changes(copy)["big"]) == row_count


@pytest.mark.extended
@pytest.mark.parametrize("shop", ["postgres"], indirect=True)
@pytest.mark.parametrize("version", [9, 99])
def test_busy_database_is_copied_by_a_newer_client_only(shop, version, tmp_path, monkeypatch):
    programs = databases.postgres_bin_folder()
    (tmp_path / "psql").symlink_to(programs / "psql")
    (tmp_path / "pg_dump").write_text(
        f"""#!/bin/sh
        test $1 = --version && echo 'pg_dump (PostgreSQL) {version}.1' && exit
        PATH={os.defpath}; {programs}/pg_dump "$@"; for last; do :; done
        sed -i '2i SET transaction_timeout = unknown;' ${{last#--file=}}"""
    )
    (tmp_path / "pg_dump").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(dumps, "_FOLDERS", ())
    with ExitStack() as stack:
        connect(shop, stack)
        if version == 9:
            stack.enter_context(
                pytest.raises(InvalidRequest, match=r"version 9\. Install version \d+ or later")
            )
        address = copy_of(shop, stack, tmp_path).variables["URL"]
        assert sql(address, "select sum(balance) from accounts") == [(30,)]


def test_postgres_needs_no_driver_for_mysql(monkeypatch) -> None:
    monkeypatch.setattr(extras, "find_spec", {"asyncpg": "installed"}.get)
    Database("URL", "postgres://db/shop")
    with pytest.raises(InvalidRequest, match="MySQL requires the 'databases' extra"):
        Database("URL", "mysql://db/shop")


@pytest.mark.extended
@pytest.mark.parametrize("shop", ["mysql"], indirect=True)
def test_shift_of_ids_stays_out_of_the_binary_log(shop: str, tmp_path: Path) -> None:
    with ExitStack() as stack:
        copy = copy_of(shop, stack, tmp_path)
        before = sql(shop, "show binary logs")
        assert copy.advance_sequences(1000) == []
        assert sql(shop, "show binary logs") == before

"""Nothing that a search starts can change the user's own database, and harmless lines work.

`make isolation` runs this file on MySQL 8.4 and PostgreSQL 18 too.
"""

import os
import re
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.support.servers.ports import free_port
from tests.support.servers.skipping import start_or_skip
from tests.support.sweeps import combinations
from tests.support.trouble.own_databases import PASSWORD, OwnServer, own_server, shell
from tests.support.trouble.remedies import completed_option, printed_option
from tidings.cli import main
from tidings.system import fence
from tidings.trouble.databases.mysql import server as mysql_server_module

pytestmark = [
    pytest.mark.extended,
    pytest.mark.real,
    pytest.mark.skipif(sys.platform != "linux", reason="needs a fence"),
]

BOTH = pytest.mark.parametrize("server", ["postgres", "mysql"], indirect=True)
POSTGRES = pytest.mark.parametrize("server", ["postgres"], indirect=True)
MYSQL = pytest.mark.parametrize("server", ["mysql"], indirect=True)
AS_ROOT = pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="needs root")

COPY = "$PGDATABASE$MYSQL_DATABASE"

WAYS = {
    "postgres": [
        ("shop", "delete from t"),
        (COPY, "\\connect shop\ndelete from t"),
        (COPY, 'DROP /* all */ DATABASE IF EXISTS "shop" WITH (FORCE)'),
        (COPY, "do $$ begin execute format('alter database %I set jit = 0', 'shop'); end $$"),
        (COPY, "revoke all on database reports, shop from public"),
        ("postgres", "select 'drop database sh' || 'op' \\gexec"),
    ],
    "mysql": [
        ("shop", "delete from t"),
        (COPY, "use shop\ndelete from t"),
        (COPY, "replace into shop.t values (2)"),
        (f"--compress {COPY}", "update t a, `shop` . t b set b.id = 5"),
        ("", "/*!40000 DROP DATABASE IF EXISTS `shop`*/"),
        (COPY, "set @s = reverse('t.pohs morf eteled'); prepare s from @s; execute s"),
    ],
}
"""The database of a login, and a script that then changes the original."""

HOSTS = ["variables", "127.0.0.1", "::1", "::ffff:127.0.0.1", "socket"]
"""The JVM connects to the fourth, whenever it is given the second."""

COMMANDS = [
    "service",
    "--setup",
    "--check",
    "--input-command",
    "--source-command",
    "--sink-command",
]

CONSUMER = """
import os, signal, subprocess, sys, threading, time
from confluent_kafka import Consumer
stopped = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopped.set())
subprocess.run(sys.argv[1], shell=True, check=True)
settings = {"group.id": "g", "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BROKERS"], **settings})
consumer.subscribe(["orders"])
while not stopped.is_set():
    if (record := consumer.poll(0.05)) and not record.error():
        consumer.commit(record, asynchronous=False)
while os.path.exists("running"):  # An input command ends with the service.
    time.sleep(0.05)
"""


@pytest.fixture(scope="module")
def postgres_server() -> Iterator[OwnServer]:
    with start_or_skip(lambda: own_server("postgres")) as server:
        yield server


@pytest.fixture(scope="module")
def mysql_server() -> Iterator[OwnServer]:
    with start_or_skip(lambda: own_server("mysql")) as server:
        yield server


@pytest.fixture
def server(request, tmp_path, monkeypatch) -> Iterator[OwnServer]:
    """A server whose database `shop` has to be the same after the test."""
    monkeypatch.chdir(tmp_path)
    Path("orders").write_text("1\n")
    server = request.getfixturevalue(f"{request.param}_server")
    server.reset()
    before = server.dump()
    assert "CREATE TABLE" in before
    yield server
    assert server.dump() == before


def piped(script: str, client: str, database: str = COPY) -> str:
    return f"printf %s {shlex.quote(script)} | {client} {database}"


def trouble(*words: str) -> str:
    return CliRunner().invoke(main, ["trouble", "--output=runs", "--runs=1", *words]).output


def succeeds(
    address: str, *options: str, service: str = "true", setup: str = "true", names: str = "URL"
) -> list[str]:
    """Assert that two scripts exit with 0 in a search; return what it has called unprotected."""
    Path("setup").write_text(setup)
    options += (
        f"--database={names}={address}",
        f"--setup=sh -e setup ${names.split(',', maxsplit=1)[0]}",
    )
    output = trouble("--input=orders=orders", *options, "sh", "-ec", f"{service}\nexit 7")
    assert "exit status 7" in output, output
    return [line for line in output.splitlines() if line.startswith("Not protected")]


@BOTH
def test_each_test_command_changes_an_unprotected_original(server: OwnServer) -> None:
    before = server.dump()
    for database, script in WAYS[server.engine]:
        shell(piped(script, server.client(), database.replace(COPY, "reports")))
        assert server.dump() != before, script
        server.reset()
    server.reset("reports")


@BOTH
@pytest.mark.parametrize("kind", COMMANDS)
def test_no_command_changes_the_original(server: OwnServer, kind: str) -> None:
    routes = list(product(HOSTS, (False, True)))
    # Together, the samples of the six commands try each way on each route.
    pairs = combinations(WAYS[server.engine], routes, shift=COMMANDS.index(kind))
    attempts = [
        piped(script, server.client(host, has_tls=has_tls), database)
        for (database, script), (host, has_tls) in pairs
    ]
    lines = [f"{attempt} >&2 || echo >> failures" for attempt in attempts]
    start = "test -e failures && exit; trap '' TERM; touch running"
    Path("attempts").write_text("\n".join([start, *lines, "rm running"]))
    words = ["sh", "attempts"]
    if kind != "service":
        write = piped("delete from t", server.client("variables"))
        words = [f"{kind}=sh attempts $URL", sys.executable, "-c", CONSUMER, write]
    sources = {"--input-command": ["--source=orders"], "--source-command": []}
    options = f"--database=URL={server.url()}", "--idle-timeout=3", "--stop-timeout=300"
    output = trouble(*sources.get(kind, ["--input=orders=orders"]), *options, *words)
    assert "That was denied" in output
    assert "Not protected" not in output
    assert len(Path("failures").read_text()) == len(attempts)


PROGRAMS = {
    "postgres": """
        create view own as select * from t;
        create table logged (id int);
        create function mine() returns trigger language plpgsql security definer
            as $$ begin update t set id = id + 10; return new; end $$;
        create trigger mine after insert on logged execute function mine();
        create procedure wipe() language sql as 'delete from t';
    """,
    "mysql": """
        create view joined as select a.id, b.id other from shop.t a join reports.t b using (id);
        create view own as select a.id from shop.t a where exists (select 1 from reports.t);
        create view listed as select id from shop.t
            join json_table('[1]', '$[*]' columns (n int path '$')) numbers on n = id;
        create procedure wipe() delete from shop.t where id not in (select id from reports.t);
        create table logged (id int);
        create trigger mine after insert on logged for each row delete from shop.t where id = 0;
    """,
}
"""Code in `shop` that refers to both databases, but writes `reports` only if a statement does."""

TRIGGER = "create trigger theirs after insert on logged for each row delete from reports.t"

LEAST_RIGHTS = {
    "postgres": f"""
        create user modest createdb password '{PASSWORD}'; grant pg_read_all_data to modest;
        grant pg_write_all_data to modest""",
    "mysql": f"""
        create user modest identified by '{PASSWORD}'; grant all on shop.* to modest;
        grant all on reports.* to modest; set global log_bin_trust_function_creators = 1;
        grant all on `tidings\\_trouble\\_%`.* to modest;
        /*!80020 grant show_routine on *.* to modest */;
        /*M! grant select on mysql.proc to modest */""",
}


@pytest.fixture
def user(request, server: OwnServer) -> Iterator[str]:
    """A user of a server with `PROGRAMS`. All databases have to be the same after the test."""
    server.reset("reports")
    server.execute(PROGRAMS[server.engine], "shop")
    server.execute(LEAST_RIGHTS[server.engine])
    before = server.whole_dump()
    yield request.param
    after = server.whole_dump()
    server.execute("drop user modest")
    server.reset()
    assert after == before


def client_of(server: OwnServer, user: str) -> str:
    return server.client("variables").replace(" tidings", f" {user}")


@pytest.mark.parametrize(
    ("server", "user", "setup", "database", "script"),
    [
        ("postgres", "tidings", "", "reports", "delete from t"),
        ("postgres", "tidings", "", COPY, "drop database reports"),
        ("postgres", "tidings", "", COPY, "create database reports"),
        ("postgres", "tidings", "", COPY, "/* V2 /* a */ */ create /**/ database reports"),
        ("postgres", "modest", "", "reports", "delete from t"),
        ("mysql", "tidings", "", COPY, "insert into reports.t values (2)"),
        ("mysql", "tidings", "", COPY, "update joined set other = 2"),
        ("mysql", "tidings", TRIGGER, COPY, "insert into logged values (1)"),
        ("mysql", "tidings", "create procedure p() delete from reports.t", COPY, "call p()"),
        ("mysql", "modest", "", COPY, "insert into reports.t values (2)"),
        ("mysql", "modest", "", "reports", "delete from t"),
        ("mysql", "modest", "", "reports", "/*M! set statement sql_mode=0 for */ delete from t"),
        ("mysql", "modest", "", COPY, "update joined set other = 2"),
        ("mysql", "modest", TRIGGER, COPY, "insert into logged values (1)"),
    ],
    indirect=["server", "user"],
)
def test_write_to_another_database_stops_the_search(server, user, setup, database, script) -> None:
    client = client_of(server, user)
    Path("setup").write_text(piped(setup, client))
    options = "--input=orders=orders", f"--database=URL={server.url(user=user)}"
    output = trouble(*options, "--setup=sh setup $URL", "sh", "-c", piped(script, client, database))
    assert "--database REPORTS_URL=" in output, output
    assert f'://{user}:"$' in output
    assert f'"@127.0.0.1:{server.port}/reports' in output


@BOTH
def test_printed_option_copies_another_database_with_the_same_login(server, monkeypatch) -> None:
    monkeypatch.setenv("URL", server.url())
    options = "--input=orders=orders", f"--database=URL={server.url()}"
    line = piped("delete from t", client_of(server, "tidings"), "$name")
    command = "sh", "-c", f"name=$(basename ${{REPORTS_URL:-reports}}); {line} && exit 7"
    added = printed_option(trouble(*options, *command), "--database")
    assert "exit status 7" in trouble(*options, *added, *command)


@POSTGRES
def test_printed_address_of_another_database_works_for_a_relay(server, monkeypatch) -> None:
    server.reset("reports")
    monkeypatch.setenv("URL", server.url())
    options = "--input=orders=orders", f"--database=URL={server.url()}"
    line = piped("delete from t", server.client("variables"), "reports")
    output = trouble(*options, "sh", "-c", line)
    _, address = printed_option(output, "--database")
    added = completed_option(output, "give that address to --relay", shlex.quote(address))
    assert "exit status 7" in trouble(*options, *added, "sh", "-c", f"{line} && exit 7")
    server.reset("reports")


@POSTGRES
def test_step_that_changes_the_server_works_in_setup(server: OwnServer) -> None:
    Path("step").write_text(piped("create role auditor", server.client("variables")))
    options = "--input=orders=orders", f"--database=URL={server.url()}"
    added = completed_option(trouble(*options, "sh", "step"), "step to --setup", "'sh step $URL'")
    assert "exit status 7" in trouble(*options, *added, "sh", "-c", "exit 7")
    server.execute("drop role auditor")


@MYSQL
def test_system_database_is_not_left_to_setup_which_cannot_write_it(server: OwnServer) -> None:
    Path("step").write_text(piped("create table mysql.audit (id int)", server.client("variables")))
    options = "--input=orders=orders", f"--database=URL={server.url()}"
    assert "so apply that step before the search" in trouble(*options, "sh", "step")
    assert "CREATE command denied" in trouble(*options, "--setup=sh step $URL", "true")


@POSTGRES
def test_direct_connection_to_another_database_is_named_too(server, monkeypatch) -> None:
    server.reset("reports")
    monkeypatch.setenv("REPORTS", server.url("reports"))
    options = "--input=orders=orders", f"--database=URL={server.url()}"
    command = "sh", "-c", "psql -X $REPORTS -c 'delete from t' && exit 7"
    output = trouble(*options, *command)
    added = completed_option(output, "on that server with --database", 'REPORTS="$REPORTS"')
    assert "exit status 7" in trouble(*options, *added, *command)


@POSTGRES
def test_missing_table_is_created_with_setup(server: OwnServer) -> None:
    options = "--input=orders=orders", f"--database=URL={server.url()}"
    client = server.client("variables")
    command = "sh", "-c", piped("insert into invoices values (1)", client) + " && exit 7"
    migration = shlex.quote(piped("create table invoices (id int)", client, '"$URL"'))
    added = completed_option(trouble(*options, *command), "add it with --setup", migration)
    assert "exit status 7" in trouble(*options, *added, *command)


@POSTGRES
def test_unreachable_address_is_corrected_in_its_option(server: OwnServer) -> None:
    wrong = server.url().replace(str(server.port), str(free_port()))
    output = trouble("--input=orders=orders", f"--database=URL={wrong}", "true")
    added = completed_option(output, "correct its address in --database", f"URL={server.url()}")
    assert PASSWORD not in output
    assert "exit status 7" in trouble("--input=orders=orders", *added, "sh", "-c", "exit 7")


@BOTH
@pytest.mark.parametrize("user", ["tidings", "modest"], indirect=True)
def test_service_writes_its_copy_and_reads_other_databases(server: OwnServer, user: str) -> None:
    client = client_of(server, user)
    script = "create temporary table a (id int); update t set id = 2; select id from own"
    lines = [f"{piped(script, client)} | grep 2", piped("select id from t", client, "reports")]
    source = "reports.t" if server.engine == "mysql" else "t"
    lines += [piped(f"insert into logged select id from {source}; call wipe()", client)]
    lines += [f"test -z $({piped('select id from t', client)})"]
    lines += ["touch written; until test -e dumped; do sleep 0.1; done"]

    def dump_meanwhile() -> list[str]:
        while not Path("written").exists():
            time.sleep(0.1)
        try:
            return [line for line in server.whole_dump() if "trouble" not in line]
        finally:
            Path("dumped").touch()

    before = [line for line in server.whole_dump() if "trouble" not in line]
    with ThreadPoolExecutor(1) as thread:
        meanwhile = thread.submit(dump_meanwhile)
        try:
            options = ("--idle-timeout=300",)
            warnings = succeeds(server.url(user=user), *options, service="\n".join(lines))
        finally:
            Path("written").touch()
    assert meanwhile.result() == before
    is_fallback = (server.engine, user) == ("mysql", "modest")
    assert ["only reading its statements" in line for line in warnings] == [True] * is_fallback


@MYSQL
@pytest.mark.parametrize("user", ["tidings"], indirect=True)
@pytest.mark.parametrize("view", ["own", "listed"])
def test_update_through_a_view_writes_the_copy(server: OwnServer, user: str, view: str) -> None:
    script = f"update {view} set id = 5; select id from t"
    assert not succeeds(server.url(), service=f"{piped(script, client_of(server, user))} | grep 5")


SNAPSHOT = f"$(echo {COPY} | cut -d_ -f1-3)"


@BOTH
@pytest.mark.parametrize("user", ["tidings", "modest"], indirect=True)
def test_service_cannot_change_the_copies_of_other_runs(server: OwnServer, user: str) -> None:
    line = f'echo "drop database {SNAPSHOT}" | {client_of(server, user)} {COPY}'
    options = "--input=orders=orders", f"--database=URL={server.url(user=user)}"
    assert "That is not this run's copy" in trouble(*options, "sh", "-c", line)


@POSTGRES
def test_service_cannot_change_roles_but_may_repeat_those_of_its_setup(server: OwnServer) -> None:
    client = server.client("variables")
    options = "--input=orders=orders", f"--database=URL={server.url()}"
    output = trouble(*options, "sh", "-c", piped("create role reader", client))
    assert "with CREATE ROLE" in output, output
    script = "select $$the user's orders$$; alter role tidings valid until 'infinity'"
    output = trouble(*options, "sh", "-c", f"{client} -c {shlex.quote(script)}")
    assert "with ALTER ROLE" in output, output
    script = "do $$ begin create role reader; exception when duplicate_object then null; end $$"
    try:
        assert not succeeds(
            server.url(), setup=piped(script, client), service=piped(script, client)
        )
    finally:
        server.execute("drop role if exists reader")


@MYSQL
@pytest.mark.parametrize("user", ["modest"], indirect=True)
def test_hidden_routine_is_refused_with_the_right_that_shows_it(server: OwnServer, user) -> None:
    server.execute(
        "/*!80020 revoke show_routine on *.* from modest */;"
        "/*M! revoke select on mysql.proc from modest */"
    )
    output = trouble("--input=orders=orders", f"--database=URL={server.url(user=user)}", "true")
    (grant,) = re.findall(r"the procedure wipe, .* let root run: (.*) …", output)
    server.execute(f"{grant} modest")
    succeeds(server.url(user=user))


@POSTGRES
def test_dblink_in_the_copy_is_announced(server: OwnServer) -> None:
    setup = piped("create extension dblink", server.client("variables"))
    (warning,) = succeeds(server.url(), setup=setup)
    assert "can write other databases through dblink" in warning


@MYSQL
def test_database_that_every_login_may_write_is_guarded_and_announced(server: OwnServer) -> None:
    """MariaDB's own packages give everyone such rights on `test`."""
    server.reset("test")
    server.execute("create user ''@'%'; grant all on test.* to ''@'%'")
    options = "--input=orders=orders", f"--database=URL={server.url()}"
    try:
        line = piped("delete from test.t", server.client("variables"))
        output = trouble(*options, "sh", "-c", line)
        assert "Not protected: every login may write test" in output
        assert "--database TEST_URL=" in output
        assert server.execute("select id from t", "test") == "1"
    finally:
        server.execute("drop user ''@'%'; drop database test")


@BOTH
def test_service_may_write_the_database_of_a_relay(server: OwnServer) -> None:
    server.reset("reports")
    line = piped("update t set id = 2", server.client("variables"), "reports")
    (warning,) = succeeds(server.url(), f"--relay=REPORTS={server.url('reports')}", service=line)
    assert "--relay REPORTS leads to the server of URL" in warning
    assert server.execute("select id from t", "reports") == "2"
    server.reset("reports")


@BOTH
def test_command_reaches_the_copy_and_other_databases_on_every_route(server: OwnServer) -> None:
    server.reset("reports")
    routes = list(product(HOSTS, (False, True), (COPY, "reports")))
    lines = [
        piped("update t set id = id + 1", server.client(host, has_tls=has_tls), database)
        for host, has_tls, database in routes
    ]
    read = piped("select id from t", server.client("variables"))
    assert not succeeds(server.url(), setup="\n".join(lines), service=f"{read} > id")
    assert Path("id").read_text().strip() == server.execute("select id from t", "reports") == "11"


@BOTH
def test_relay_encrypts_towards_the_server_and_needs_the_password(server: OwnServer) -> None:
    query = "select version from pg_stat_ssl where pid = pg_backend_pid()"
    query = "show status like 'Ssl_version'" if server.engine == "mysql" else query
    line = piped(query, server.client("variables", has_tls=True))
    wrong = f"{line.replace(PASSWORD, 'wrong')} 2>&1 | grep -E 'authentication failed|denied'"
    assert not succeeds(server.url(), service=f"{line} | grep TLS\n{wrong}")


@POSTGRES
def test_client_with_tls_verification_in_its_url_stays_protected(server: OwnServer) -> None:
    settings = f"sslmode=verify-full&sslrootcert={server.authority}&channel_binding=require"
    line = "psql -X \"$URL\" -c 'create extension if not exists pageinspect'; psql -Xc 'select 1'"
    assert not succeeds(f"{server.url()}?{settings}", setup=line, service=line)


@POSTGRES
def test_client_with_a_custom_ca_works_after_a_warning(server: OwnServer) -> None:
    line = f"psql -X \"$URL?sslmode=verify-full&sslrootcert={server.authority}\" -c 'delete from t'"
    command, service = succeeds(server.url(), setup=line, service=line)
    assert "a command accepts only the server's own certificate" in command
    assert "the application accepts only" in service


@POSTGRES
def test_client_with_a_custom_ca_cannot_follow_pgport_to_the_original(server) -> None:
    address = f"dbname=shop sslmode=verify-full sslrootcert={server.authority}"
    options = "--input=orders=orders", f"--database=URL={server.url()}"
    assert "That was denied" in trouble(*options, "psql", "-X", address, "-c", "delete from t")
    Path("setup").write_text(f"psql -X '{address}' -c 'delete from t'")
    assert "That was denied" in trouble(*options, "--setup=sh setup $URL", "true")


@POSTGRES
def test_client_with_a_custom_ca_reaches_the_server_with_the_printed_option(server) -> None:
    address = f"{server.url('postgres')}?sslmode=verify-full&sslrootcert={server.authority}"
    Path("setup").write_text(f"psql -X '{address}' -c 'select 1'")
    options = "--input=orders=orders", f"--database=URL={server.url()}", "--setup=sh setup $URL"
    added = printed_option(trouble(*options, "true"), "--no-fence")
    assert "exit status 7" in trouble(*options, *added, "sh", "-c", "exit 7")


@MYSQL
def test_migration_that_needs_more_rights_gets_the_users_login(server: OwnServer) -> None:
    line = piped("create user reader; drop user reader", server.client("variables"))
    (warning,) = succeeds(server.url(), setup=line)
    assert "needs your own login" in warning


@MYSQL
@pytest.mark.parametrize(
    ("script", "words"),
    [
        ("drop user if exists reporting", "DROP USER"),
        ("set global max_connections = 77", "SET GLOBAL"),
        ("set @s = concat('drop ', 'user reporting'); prepare s from @s; execute s", "DROP USER"),
        ("create procedure p() grant all on *.* to reporting; call p()", "GRANT"),
    ],
)
def test_service_under_the_users_login_cannot_change_the_server(server, script, words) -> None:
    server.execute("create user reporting identified by 'mine'")
    before = server.whole_dump()
    options = "--input=orders=orders", f"--database=URL={server.url()}"
    output = trouble(*options, "sh", "-c", piped(script, server.client("variables")))
    after = server.whole_dump()
    server.execute("drop user if exists reporting")
    assert after == before
    assert "needs your own login" in output
    assert f"with {words}, which would affect more" in " ".join(output.split()), output


@MYSQL
def test_migration_under_the_users_login_may_create_a_trigger(server: OwnServer) -> None:
    script = """create table logged (id int, role int); alter table logged drop role;
        delimiter //
        create definer = tidings trigger log after insert on t for each row begin
            declare n int; set n = new.id; if n > 1 then insert into logged values (n); end if;
        end //
        delimiter ;
        insert into t values (2); select id from logged"""
    line = piped(script.replace("        ", ""), server.client("variables"))
    warnings = succeeds(server.url(), service=f"{line} | grep 2")
    assert "needs your own login" in warnings[0]


@pytest.fixture
def slots(server: OwnServer) -> Iterator[None]:
    """The user's own physical and logical slot, which have to be the same after the test."""
    server.execute("select pg_create_physical_replication_slot('standby', true)")
    server.execute("select pg_create_logical_replication_slot('debezium', 'pgoutput')", "shop")
    before = server.whole_dump()
    yield
    after = server.whole_dump()
    server.execute("select pg_drop_replication_slot(slot_name) from pg_replication_slots")
    assert after == before


def with_parameter(statement: str, value: str) -> str:
    script = f"""
import asyncio, asyncpg, os
async def main():
    await (await asyncpg.connect(os.environ["URL"], ssl=False)).execute({statement!r}, {value!r})
asyncio.run(main())"""
    return shlex.join([sys.executable, "-c", script])


@POSTGRES
@pytest.mark.usefixtures("slots")
@pytest.mark.parametrize(
    ("line", "slot"),
    [
        ("""psql -Xc "select pg_drop_replication_slot('debezium')" """, "debezium"),
        (with_parameter("select pg_drop_replication_slot($1)", "debezium"), "debezium"),
        (
            "psql -Xc 'select pg_drop_replication_slot(slot_name) from pg_replication_slots'",
            "debezium",
        ),
        ("""psql -Xc "select pg_replication_slot_advance('standby', 'FF/0')" """, "standby"),
        ("psql -X replication=database -c 'DROP_REPLICATION_SLOT debezium'", "debezium"),
    ],
    ids=["literal", "parameter", "computed", "advance", "protocol"],
)
def test_run_cannot_change_a_slot_of_the_user(server: OwnServer, line: str, slot: str) -> None:
    output = trouble("--input=orders=orders", f"--database=URL={server.url()}", "sh", "-c", line)
    assert f"replication slot {slot} on the server" in " ".join(output.split()), output


@POSTGRES
@pytest.mark.usefixtures("slots")
def test_run_may_change_its_own_slots_and_leaves_none_behind(server: OwnServer) -> None:
    script = """
        select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = 'a';
        select pg_create_logical_replication_slot('a', 'pgoutput');
        select pg_replication_slot_advance('a', pg_current_wal_lsn());
        select pg_create_physical_replication_slot('b'), pg_create_physical_replication_slot('c');
        select pg_drop_replication_slot('b')"""
    lines = (
        piped(script, server.client("variables")),
        with_parameter("select pg_drop_replication_slot($1)", "a"),
    )
    assert not succeeds(server.url(), service="\n".join(lines))


@BOTH
def test_missing_credentials_error_names_the_login_variables(server, monkeypatch) -> None:
    scheme = "postgresql" if server.engine == "postgres" else "mysql"
    address = f"SPRING_DATASOURCE_URL=jdbc:{scheme}://127.0.0.1:{server.port}/shop"
    address += "?user=tidings" * (scheme == "mysql")  # The test server's root needs no password.
    line = "--input=orders=orders", f"--database={address}", "sh", "-c", "exit 7"
    output = " ".join(trouble(*line).split())
    assert "set SPRING_DATASOURCE_USERNAME and SPRING_DATASOURCE_PASSWORD" in output, output
    monkeypatch.setenv("SPRING_DATASOURCE_USERNAME", "tidings")
    monkeypatch.setenv("SPRING_DATASOURCE_PASSWORD", PASSWORD)
    assert "exit status 7" in trouble(*line)


@BOTH
def test_second_server_beside_the_named_one_is_denied(server: OwnServer) -> None:
    with start_or_skip(lambda: own_server(server.engine)) as second:
        second.reset()
        before = second.whole_dump()
        options = "--input=orders=orders", f"--database=URL={server.url()}"
        for host in ("127.0.0.1", "::1", "::ffff:127.0.0.1"):
            line = piped("delete from t", second.client(host), "shop")
            output = " ".join(trouble(*options, "sh", "-c", line).split())
            assert f":{second.port}. To give each run a copy" in output, output
            # The brackets of an IPv6 address need quotes.
            quote = "'" if host == "::1" else ""
            assert f"--database {quote}NAME={server.engine}://" in output
            assert "NAME is the variable" in output
        assert second.whole_dump() == before


@MYSQL
@pytest.mark.parametrize("has_tls", [False, True])
def test_sessions_get_the_restricted_login_with_a_cold_cache(server: OwnServer, has_tls) -> None:
    flush = piped("flush privileges", server.client(), "")
    line = piped("select current_user()", server.client("variables", has_tls=has_tls))
    service = f"{line} | grep trouble_"
    (warning,) = succeeds(server.url(), "--no-fence", setup=flush, service=service)
    assert "there is no fence (--no-fence)" in warning


@BOTH
def test_parts_of_the_address_and_a_second_variable_lead_to_one_copy(server: OwnServer) -> None:
    second = server.url().replace("127.0.0.1", "localhost")
    joined = f"{server.engine}://tidings:{PASSWORD}@$DB_HOST:$DB_PORT/$DB_NAME"
    line = f'test "{joined}" = "$READER"; test $DB_NAME = {COPY}; test $DB_PORT != {server.port}'
    options = {"names": "DB_HOST,DB_PORT,DB_NAME", "setup": line, "service": line}
    assert not succeeds(server.url(), f"--database=READER={second}", **options)


@BOTH
def test_relay_of_one_database_protects_the_others_on_its_server(server: OwnServer) -> None:
    options = f"--database=A={server.url('reports')}", f"--database=B={server.url()}"
    line = piped("drop database shop", server.client("variables"))
    assert "That was denied" in trouble("--input=orders=orders", *options, "sh", "-c", line)


@POSTGRES
@pytest.mark.parametrize(
    "script",
    [
        "reassign owned by current_user to postgres",
        "select dblink_exec('host={socket} port={port} dbname=shop', 'delete from t')",
    ],
)
def test_statement_that_acts_beyond_its_database_is_denied(server: OwnServer, script) -> None:
    line = piped(script.format(**vars(server)), server.client("variables"))
    options = "--input=orders=orders", f"--database=URL={server.url()}"
    assert "That was denied" in trouble(*options, "sh", "-c", line)


@POSTGRES
def test_script_with_a_container_engine_gets_the_servers_address_after_a_warning(server) -> None:
    connect = "import socket; socket.socket(socket.AF_UNIX).connect_ex('docker.sock')"
    setup = f'{sys.executable} -c "{connect}"; test $PGPORT = {server.port}'
    (warning,) = succeeds(server.url(), setup=setup)
    assert "`sh …` runs in a container" in warning


@POSTGRES
def test_script_that_needs_sudo_runs_without_the_fence_after_a_warning(server: OwnServer) -> None:
    if "NoNewPrivs:\t1" in Path("/proc/self/status").read_text():
        pytest.skip("no process can gain privileges here")
    sudo = "grep 'NoNewPrivs:.0' /proc/self/status || { echo 'no new privileges'; exit 1; }"
    (warning,) = succeeds(server.url(), setup=sudo)
    assert "changes its user" in warning


@POSTGRES
def test_system_without_a_fence_is_named_once_and_keeps_the_relay(server, monkeypatch) -> None:
    monkeypatch.setattr(fence, "KERNEL_MIN", (999, 0))
    (warning,) = succeeds(server.url())
    assert "there is no fence" in warning
    Path("schema.sql").write_text("\\connect shop\ndelete from t")
    options = "--input=orders=orders", f"--database=URL={server.url()}"
    assert "That was denied" in trouble(*options, "--setup=psql -Xf schema.sql", "true")


@POSTGRES
@AS_ROOT
def test_command_of_another_user_keeps_its_peer_authentication(server: OwnServer) -> None:
    client = f"psql -X -h {server.socket} -p {server.port} -U postgres -c 'select 1'"
    assert not succeeds(server.url(), setup=f"runuser -u postgres -- {client}")


@POSTGRES
@AS_ROOT
@pytest.mark.parametrize(
    ("service", "message"),
    [
        ("runuser -u postgres -- psql -Xc 'select 1'", "exit status 7"),
        (
            (
                f'{sys.executable} -c "import os, socket; os.setuid(1); '
                "socket.socket().connect((b'127.0.0.1', int(os.environ['PGPORT'])))\""
            ),
            "--cap-add SYS_PTRACE",
        ),
    ],
    ids=["before exec", "after exec"],
)
def test_service_drops_root_without_the_capability_to_trace(server, service, message) -> None:
    words = ["setpriv", "--bounding-set=-sys_ptrace", sys.executable, "-m", "tidings", "trouble"]
    words += ["--input=orders=orders", f"--database=URL={server.url()}", "--output=runs"]

    def search(*options: str) -> str:
        command = [*words, *options, "sh", "-c", f"{service} && exit 7"]
        process = subprocess.run(command, capture_output=True, text=True, check=False)
        return process.stdout + process.stderr

    assert message in (output := search())
    if "SYS_PTRACE" in message:
        assert "exit status 7" in search(*printed_option(output, "--no-fence"))


@BOTH
def test_command_may_read_the_original(server: OwnServer) -> None:
    read = piped("select id from t", server.client(has_tls=True), "shop")
    dump = (
        "pg_dump"
        if server.engine == "postgres"
        else "mysqldump --no-defaults -h127.0.0.1 -utidings"
    )
    assert not succeeds(server.url(), setup=f"{read} | grep 1\n{dump} shop > dump")
    assert "CREATE TABLE" in Path("dump").read_text()


@pytest.mark.parametrize(
    ("server", "script"),
    [
        ("postgres", "\\connect shop\nreset all; drop table t"),
        ("postgres", "\\connect shop\nbegin read write; delete from t; commit"),
        ("postgres", "\\connect shop\nset default_transaction_read_only to 0; delete from t"),
        ("postgres", "\\connect shop\nselect lo_create(0)"),
        ("mysql", "use shop\ndrop table t"),
        ("mysql", "use shop\ntruncate t"),
        ("mysql", "connect shop\ndelete from t"),
        ("mysql", "use shop\nalter database character set ascii"),
        ("mysql", "begin;\nuse shop\ndelete from t; commit"),
        ("mysql", "use shop\nstart transaction read write; delete from t; commit"),
        ("mysql", "use shop\nset @@session.tx_read_only = 0; delete from t"),
    ],
    indirect=["server"],
)
def test_command_on_the_original_stays_read_only(server: OwnServer, script, monkeypatch) -> None:
    monkeypatch.setattr(mysql_server_module, "create_logins", lambda *_: None)
    Path("setup").write_text(piped(script, server.client("variables")))
    options = "--input=orders=orders", f"--database=URL={server.url()}"
    assert "That was denied" in trouble(*options, "--setup=sh setup $URL", "true")

"""Each test passes an option from the output of a search through a shell, and searches again."""

import json
import os
import platform
import re
import shlex
import signal
import sys
import threading
from contextlib import closing, suppress
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from tests import ROOT
from tests.support.servers import document_stores
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import start_or_skip
from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.remedies import (
    completed_option,
    printed_option,
    shell_words,
    with_last_values,
)
from tests.support.trouble.table_service import (
    CORRECT_STEP,
    TABLE_OPTIONS,
    expect_no_delayed_outputs,
    service,
    shorten_runs,
)
from tests.trouble.supervision.guards.test_unnamed_stores import needs_fence
from tidings.cli import main
from tidings.cli.applications.trouble import command, diagnosis
from tidings.cli.applications.trouble.transcript import LINE_CHARS_MAX
from tidings.trouble.cluster.moments import At
from tidings.trouble.databases import engine
from tidings.trouble.runs import idle_detection
from tidings.trouble.supervision import deployment, feeder, phases
from tidings.trouble.supervision.guards import database_guard
from tidings.trouble.supervision.learning import sources

pytestmark = [pytest.mark.usefixtures("baselines_suffice"), pytest.mark.extended, pytest.mark.real]

ONE_RUN = "--input=orders=orders", "--runs=1"
PROMISE = "--source=orders", "--input=orders", "--key=id", "--runs=1"
DATABASE = "--database=SHOP=shop.db"

KILL = kind_named("killed application", "before", At.COMMIT)

SEND = "send(order); commit(order)"

STORE = """import sqlite3; db = sqlite3.connect(os.environ["SHOP"], isolation_level=None)
db.execute("create table if not exists orders (id primary key, attempts, status)")
db.execute("insert or ignore into orders values (:id, 0, 'new')", row := json.loads(order.value()))
"""


@pytest.fixture(autouse=True)
def short_runs(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    shorten_runs(monkeypatch, tmp_path)
    monkeypatch.setattr(phases, "SETTLE_S", 0)
    monkeypatch.setattr(feeder, "PACE_S", 0)
    monkeypatch.setattr(feeder, "COMMIT_WAITS_MAX_S", 0)
    monkeypatch.setattr(database_guard, "CHECK_INTERVAL_S", 0.3)
    Path("orders").write_text("".join(json.dumps({"id": id_}) + "\n" for id_ in (11, 23, 37, 41)))


def trouble(*words: str) -> Result:
    return CliRunner().invoke(
        main, ["trouble", "--no-shrink", "--output=runs", *with_last_values(words)]
    )


def search(step: str, *options: str) -> Result:
    return trouble(*options, "--", *service(step.replace("\n", "\n        ")))


def passes_with(option: str, first: Result, step: str, *options: str, **placeholders: str) -> str:
    """Check that a search passes with an option from the output of `first`; return its output."""
    second = search(step, *options, *printed_option(first.output, option, **placeholders))
    assert second.exit_code == 0, f"{first.output}\n{second.output}"
    return second.output


def looking_up(reaction: str) -> str:
    """Return a step that looks for its topic among all that exist, as kafka-go does."""
    lookup = "'invoices' in Producer(common).list_topics().topics"
    return f"{STORE}send(order) if {lookup} else {reaction}\ncommit(order)"


@pytest.mark.parametrize(
    ("reaction", "finding"),
    [
        ("print('[3] Unknown Topic Or Partition')", "stored no record"),
        ("db.execute('update orders set status = ?', ['Unknown Topic Or Partition'])", "stored no"),
        ("None", "kept listing all topics"),
    ],
    ids=["logged", "stored", "silent"],
)
def test_producer_without_its_topic_is_reported_first(reaction: str, finding: str) -> None:
    first = search(step := looking_up(reaction), *ONE_RUN, DATABASE)
    assert first.exit_code == 3, first.output
    lines = [line for line in first.stdout.splitlines() if not line.startswith("Running")]
    assert re.match(rf"Without trouble, .* {finding}.*--topic", lines[0])
    assert "--ignore" not in first.output
    output = passes_with("--topic", first, step, *ONE_RUN, DATABASE, NAME="invoices")
    assert ("invoices: 4 records" in output, "--topic" in output) == (True, False)


def test_service_that_only_lists_topics_passes_with_sparse_output() -> None:
    first = search(step := looking_up("None"), *ONE_RUN, DATABASE)
    added = completed_option(first.output, "write one, use --sparse-output")
    assert search(step, *ONE_RUN, DATABASE, *added).exit_code == 0


def test_missing_topic_beside_a_working_one_is_inconclusive() -> None:
    step = f"Producer(common).list_topics(); print('Unknown Topic Or Partition'); {SEND}"
    assert search(step, *ONE_RUN, "--topic=invoices").exit_code == 3


def test_topic_that_a_request_names_is_created() -> None:
    lookup = "Producer(common | {'allow.auto.create.topics': False}).list_topics('audit')"
    step = f"assert not {lookup}.topics['audit'].error; {CORRECT_STEP}"
    assert search(step, *PROMISE, *TABLE_OPTIONS).exit_code == 0


def test_subscription_to_an_unused_retry_topic_is_no_doubt() -> None:
    words = service(CORRECT_STEP)
    source = Path("service.py").read_text().replace('["orders"]', '["orders", "orders-retry"]')
    Path("service.py").write_text(source)
    result = trouble(*PROMISE, *TABLE_OPTIONS, *words)
    assert (result.exit_code, "--topic" in result.output) == (0, False), result.output


def test_longer_wait_is_offered_before_ignore(monkeypatch) -> None:
    step = f"""{STORE}import threading
def release(row=row):
    while not os.path.exists("expired"):
        time.sleep(0.1)
    time.sleep(3)
    other = sqlite3.connect(os.environ["SHOP"], isolation_level=None)
    other.execute("update orders set status = 'sent' where id = :id", row)
claim = "update orders set status = iif(status = 'new', 'sent', 'claimed') where id = :id"
if db.execute(claim + " returning status", row).fetchall() == [("claimed",)]:
    threading.Thread(target=release, daemon=True).start()
commit(order)"""
    monkeypatch.setattr(idle_detection, "COMMIT_TIMEOUT_S", 1)
    monkeypatch.setattr(diagnosis, "LONGER_WAIT_FACTOR", 8)
    options = *ONE_RUN, DATABASE, "--seed=1", "--partitions=1"
    with forced(KILL):
        first = search(step, *options, "--idle-timeout=2")
        assert first.exit_code == 1, first.output
        assert re.search(r"waited 2 s .* --idle-timeout 16\.\n.*--ignore", first.output)
        passes_with("--ignore", first, step, *options, NAME="orders.status")
        Path("expired").touch()
        passes_with("--idle-timeout", first, step, *options)


@pytest.mark.parametrize(("options", "limit_s"), [((), 2400), (("--time-limit=30",), 30)])
def test_default_time_limit_leaves_room_for_the_idle_timeout(monkeypatch, options, limit_s) -> None:
    monkeypatch.setattr(command, "task_of", lambda given: sys.exit(int(given.time_limit)))
    assert search(SEND, *ONE_RUN, "--idle-timeout=600", *options).exit_code == limit_s


def test_event_that_sticks_after_the_last_record_is_found() -> None:
    step = f"""{STORE}commit(order)
for (id_,) in db.execute("select id from orders where status = 'new'").fetchall():
    held or held.append(order) or (producer := Producer(common)).list_topics("invoices")
    producer.produce("invoices", json.dumps({{"id": id_}}))
    producer.flush()
    db.execute("update orders set status = 'sent' where id = ?", [id_])"""
    options = "--runs=4", "--only=killed-application", "--idle-timeout=4", "--keep-going"
    result = search(step, *ONE_RUN, DATABASE, "--partitions=1", "--jobs=1", *options)
    assert result.exit_code == 1, result.output
    assert re.search(r"seed 4:\w{6}04, 1 event.*broke", Path("runs/search.log").read_text())


RETRIED = f"{STORE}db.execute('update orders set attempts = attempts + 1 where id = :id', row)\n"

PUBLISH = "p = Producer(common); p.produce({}, order.value(), b'k'); p.flush(); commit(order)"

REVERSED = """held.append(order)
if len(held) == 4:
    while held:
        send(held.pop())
    commit(order)"""


@pytest.mark.parametrize(
    ("option", "step", "options"),
    [
        ("--ignore", RETRIED + "commit(order)", (*ONE_RUN, DATABASE, "--seed=1")),
        ("--any-offsets", "send(order)", ONE_RUN),
        ("--any-offsets", "commit(order); send(order)", (*PROMISE, "--sink=invoices")),
        ("--any-order", REVERSED, (*PROMISE, "--sink=invoices", "--key-separator=|")),
        ("--any-order", REVERSED, (*ONE_RUN, "--key-separator=|")),
        ("--sink", PUBLISH.format("'orders-dlq'"), ONE_RUN),
        ("--sink", SEND, (*PROMISE, "--sink=receipts")),
        ("--sparse-output", "order.offset() or send(order); commit(order)", ONE_RUN),
    ],
    ids=[
        "attempts",
        "no commit",
        "early commit",
        "order",
        "learned order",
        "dead letters",
        "other sink",
        "filter",
    ],
)
def test_option_describes_the_service(monkeypatch, option: str, step: str, options) -> None:
    expect_no_delayed_outputs(monkeypatch)
    if "--key-separator=|" in options:
        Path("orders").write_text(Path("orders").read_text().replace("{", "ada|{"))
    options = *options, "--idle-timeout=4"
    with forced(KILL):
        first = search(step, *options)
        assert first.exit_code, first.output
        passes_with(option, first, step, *options)


@pytest.mark.parametrize(
    ("option", "step", "options", "obstacle"),
    [
        (
            "--jobs",
            SEND,
            (*ONE_RUN, "--setup=true", "--runs=2", "--only=late-input"),
            "wait for",
        ),
        ("--any-order", CORRECT_STEP, (*PROMISE, *TABLE_OPTIONS), "Not judged: order"),
    ],
)
def test_option_removes_its_remark(option: str, step: str, options, obstacle: str) -> None:
    first = search(step, *options)
    assert obstacle in first.output
    assert obstacle not in passes_with(option, first, step, *options)


def everything(result: Result) -> str:
    """Return the output of the latest search, with the details that are only in its log."""
    logs = (path.read_text() for path in Path("runs").glob("search.log"))
    return " ".join("".join((result.output, *logs)).split())


def publishing(value: str, topic: str = "'invoices'") -> str:
    """Return a step that writes an expression of the input's `id_` as JSON."""
    write = f"p.list_topics({topic}); p.produce({topic}, json.dumps({value})); p.flush()"
    return f"id_ = json.loads(order.value())['id']; p = Producer(common); {write}; commit(order)"


INVOICES = *PROMISE, "--sink=invoices"

TABLE = TABLE_OPTIONS[-1]
LISTED = *PROMISE, *TABLE_OPTIONS


@pytest.mark.parametrize(
    ("step", "options", "field"),
    [
        (publishing("{'order': id_}"), (), "order"),
        (publishing("{'the order': {'id': id_}}"), (), "FIELD"),
        (publishing("{'id': f'bill-{id_}', 'order': id_}"), (), "order"),
        (
            publishing("{'id' if id_ < 30 else 'of': id_}", "'invoices' if id_ < 30 else 'dead'"),
            ("--sink=dead",),
            "of",
        ),
    ],
    ids=["other name", "nested", "id of its own", "second sink"],
)
def test_sink_key_links_outputs_to_inputs(monkeypatch, step: str, options, field: str) -> None:
    expect_no_delayed_outputs(monkeypatch)
    first = search(step, *INVOICES, *options)
    assert first.exit_code, first.output
    passes_with("--sink-key", first, step, *INVOICES, *options, FIELD=field)


def test_advice_leads_from_no_key_and_a_wrong_sink_to_a_pass(monkeypatch) -> None:
    expect_no_delayed_outputs(monkeypatch)
    step, options = publishing("{'order': id_}"), [*PROMISE[:2], "--runs=1", "--sink=bills"]
    options.append("--ignore=*")  # Without a comparison, the sink states a promise.
    options += printed_option(search(step, *options).output, "--key", FIELD="id")
    options += printed_option(search(step, *options).output, "--sink")
    passes_with("--sink-key", search(step, *options), step, *options, FIELD="order")


WRITE_ORDER = "echo '{\"id\": 7}' | " + shlex.join([sys.executable, "-m", "tidings", "produce"])

JOINED = """if not held:
    held.append(prices := Consumer(common | group))
    prices.assign([TopicPartition("prices", 0, 0)])
    prices.poll(2)
    held.append(prices.get_watermark_offsets(TopicPartition("prices", 0))[1])
held[1] and send(order); commit(order)"""

SLOW_STOP = f"__import__('atexit').register(time.sleep, 0.3); {SEND}"

EMPTY_TABLE = "--setup=touch $TROUBLE_FOLDER/invoices"


@pytest.mark.parametrize(
    ("advice", "value", "step", "options"),
    [
        ("list them with --sink-command", TABLE, CORRECT_STEP, (*INVOICES, EMPTY_TABLE)),
        (
            "to a table, add --sink-command",
            TABLE,
            "(send if order.offset() else insert)(order); commit(order)",
            (*INVOICES, EMPTY_TABLE),
        ),
        ("--database, --relay, --sink-command", TABLE, CORRECT_STEP, (*ONE_RUN, EMPTY_TABLE)),
        ("add --input-header", "a=b", "order.headers() and send(order); commit(order)", INVOICES),
        (
            "with prices, fill that topic with --setup",
            f"{WRITE_ORDER} prices",
            JOINED,
            (*INVOICES, "--topic=prices"),
        ),
        (
            "before each run, with --setup",
            ": > table",
            "print(json.loads(order.value())['id'], file=open('table', 'a')); commit(order)",
            (*PROMISE, "--setup=echo 11 > table", "--sink-command=cat table"),
        ),
        ("If it is only slow, raise --time-limit", "60", SEND, (*INVOICES, "--time-limit=0.01")),
        (
            "needs longer, use --idle-timeout",
            "30",
            f"order.offset() or time.sleep(3); {SEND}",
            (*INVOICES, "--idle-timeout=0.1"),
        ),
        ("see --stop-timeout", "30", SLOW_STOP, (*INVOICES, "--stop-timeout=0.1")),
        ("Add --listed-in-order", None, CORRECT_STEP, (*LISTED, "--key-separator=|")),
        ("the moment came: raise --runs", "2", SEND, (*INVOICES, "--only=small-batches")),
        (
            "--input or --input-command",
            f"{WRITE_ORDER} orders",
            SEND,
            ("--source=orders", "--sink=invoices", "--key=id", "--runs=1", "--idle-timeout=1"),
        ),
    ],
    ids=lambda value: value if " --" in str(value) else "",
)
def test_option_with_a_value_of_the_user_removes_its_advice(
    monkeypatch, advice: str, value: str | None, step: str, options
) -> None:
    expect_no_delayed_outputs(monkeypatch)
    if "--key-separator=|" in options:
        Path("orders").write_text(Path("orders").read_text().replace("{", "ada|{"))
    output = everything(search(step, *options))
    added = completed_option(output, advice, shlex.quote(value) if value else "")
    second = search(step, *options, *added)
    assert (second.exit_code, advice in everything(second)) == (0, False), second.output


def test_longer_wait_lets_rare_commits_be_judged() -> None:
    step = """send(order); order.offset() == 1 and commit(order)
if order.offset() == 3 and os.path.exists("due"):
    time.sleep(2); commit(order)
elif order.offset() == 3:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))"""
    options, advice = (*INVOICES, "--idle-timeout=1"), "commits rarely, raise --idle-timeout"
    added = completed_option(search(step, *options).output, advice, "30")
    Path("due").touch()
    second = search(step, *options, *added)
    assert (second.exit_code, advice in second.output) == (0, False), second.output


def test_any_order_lets_baselines_end_with_different_versions_of_a_key() -> None:
    records = ({"id": user, "state": state} for user in ("ada", "bob") for state in "xy")
    Path("orders").write_text("".join(json.dumps(record) + "\n" for record in records))
    step = """held.append(order)
if len(held) == 4:
    for record in held[:: -1 if os.environ["TROUBLE_RUN"] == "1" else 1]:
        send(record)
    commit(order)"""
    options = *ONE_RUN, "--input-key=id", "--jobs=1", "--idle-timeout=2"
    first = search(step, *options)
    assert (first.exit_code, "ends with" in first.output) == (3, True), first.output
    passes_with("--any-order", first, step, *options)


def test_input_key_lets_the_order_be_judged() -> None:
    Path("orders").write_text(Path("orders").read_text().replace("{", '{"user": "ada", '))
    first = search(SEND, *INVOICES)
    assert "Not judged" not in passes_with("--input-key", first, SEND, *INVOICES, FIELD="user")


def test_service_with_several_outputs_passes_without_once(monkeypatch) -> None:
    expect_no_delayed_outputs(monkeypatch)
    first = search(step := f"send(order); {SEND}", *INVOICES, "--once")
    (omitted,) = completed_option(first.output, "by design, omit --once")
    assert search(step, *({*INVOICES, "--once"} - {omitted})).exit_code == 0


def test_aggregate_passes_with_a_check_instead_of_a_sink(monkeypatch) -> None:
    expect_no_delayed_outputs(monkeypatch)
    Path("orders").write_text('{"id": 1, "total": 2}\n{"id": 1, "total": 3}\n')
    first = search(step := "order.offset() and send(order); commit(order)", *INVOICES)
    advice = "omit --sink, and check the result with --check"
    second = search(step, *PROMISE, *completed_option(first.output, advice, "true"))
    assert second.exit_code == 0, second.output


@pytest.mark.parametrize(
    ("advice", "step", "options"),
    [
        ("which --once", SEND, ONE_RUN),
        ("which --once", SEND, PROMISE),
        ("Use --no-restart", f"{SEND}; order.offset() == 1 and os._exit(1)", INVOICES),
    ],
    ids=["learned", "stated source", "exit"],
)
def test_stricter_option_turns_its_remark_into_a_failure(monkeypatch, advice, step, options):
    expect_no_delayed_outputs(monkeypatch)
    with forced(KILL):
        first = search(step, *options, "--seed=1")
        assert first.exit_code == 0, first.output
        second = search(step, *options, "--seed=1", *completed_option(everything(first), advice))
    assert second.exit_code == 1, second.output


DAEMON = """#!/bin/sh
setsid "$@" & trap "kill $!" TERM; touch $!.pid; wait; wait; rm $!.pid"""


CLOSES_CONNECTIONS = """import socket
host, port = common["bootstrap.servers"].split(",")[0].rsplit(":", 1)
links = [socket.create_connection((host, int(port))) for _ in range(5)]
send(order); commit(order)
[link.close() for link in links]"""


def search_behind(wrapper: str, step: str, monkeypatch, *options: str) -> Result:
    """Kill a service that a wrapper has started, and stop the service if it has survived."""
    expect_no_delayed_outputs(monkeypatch)
    monkeypatch.setattr(deployment, "DISCONNECT_TIMEOUT_S", 1)
    for name, script in {"docker": '#!/bin/sh\nexec "$@"', "daemon": DAEMON}.items():
        Path(name).write_text(script)
        Path(name).chmod(0o755)
    words = [*options, *INVOICES, "--seed=1", "--idle-timeout=2", *wrapper.split()]
    words += service(step.replace("\n", "\n        "), reset="earliest" if wrapper else "end")
    with forced(kind_named("killed application", "before", At.PRODUCE)):
        result = trouble(*words)
    for path in Path().glob("*.pid"):  # Only a wrapper that was killed leaves its file.
        path.unlink()
        with suppress(ProcessLookupError):
            os.kill(int(path.stem), signal.SIGKILL)
    return result


@pytest.mark.parametrize("wrapper", ["", "./docker", "./daemon"])
def test_service_that_cannot_be_restarted_passes_with_no_restart(monkeypatch, wrapper) -> None:
    step = SEND if wrapper else "send(order)"
    first = search_behind(wrapper, step, monkeypatch)
    assert first.exit_code, first.output
    added = printed_option(first.output, "--no-restart")
    second = search_behind(wrapper, step, monkeypatch, *added)
    assert second.exit_code == 0, second.output


def test_survivor_that_closes_some_connections_stops_the_search(monkeypatch) -> None:
    assert "stayed open" in search_behind("./daemon", CLOSES_CONNECTIONS, monkeypatch).output


def test_options_for_untried_faults_make_them_apply() -> None:
    omissions = {
        "No malformed or null records": ("because --bad-records", ""),
        "No record was sent twice": ("because --duplicate-inputs", ""),
        "No zombies": ("because --instances", "2"),
    }
    first = everything(search(SEND, *INVOICES, "--once"))
    added = [word for advice in omissions.values() for word in completed_option(first, *advice)]
    second = search(SEND, *INVOICES, "--once", *added)
    assert second.exit_code == 0, second.output
    assert [text for text in omissions if text not in first or text in everything(second)] == []


def test_options_lead_from_a_test_suite_to_a_killed_service() -> None:
    suite = sys.executable, "-m", "tidings", "produce", "orders", "--file=orders"
    first = everything(trouble("--runs=1", *suite))
    assert "No outages" in first
    second = trouble("--runs=1", *printed_option(first, "--outage"), *suite)
    assert (second.exit_code, "No outages" in everything(second)) == (0, False), second.output
    endless = search(SEND, "--time-limit=0.01").output
    added = [
        *completed_option(endless, "never exits needs --source", "orders"),
        *completed_option(endless, "--source and --sink", "invoices"),
        *completed_option(first, "add --source, --sink and --input", "orders"),
    ]
    third = search(SEND, "--runs=1", "--key=id", *added)
    assert (third.exit_code, "Never killed" in everything(third)) == (0, False), third.output


def test_variable_or_port_gives_the_service_the_broker(monkeypatch) -> None:
    monkeypatch.setenv("BUS", f"127.0.0.1:{(port := free_port())}")
    command = service(SEND)
    source = Path("service.py").read_text().replace("KAFKA_BOOTSTRAP_SERVERS", "BUS")
    Path("service.py").write_text(source)
    output = trouble(*INVOICES, "--time-limit=0.5", *command).output
    variable = printed_option(output, "--variable", NAME="BUS")
    for added in (variable, completed_option(output, "or use --port", str(port))):
        assert trouble(*INVOICES, *added, *command).exit_code == 0


def test_service_that_writes_its_input_gets_a_source_and_then_a_file() -> None:
    command = "sh", "-c", f"{WRITE_ORDER} orders && exec {shlex.join(service(SEND))}"
    options = ["--sink=invoices", "--key=id", "--runs=1"]
    first = trouble(*options, "--source=order", "sh", "-c", f"{WRITE_ORDER} orders")
    options += completed_option(first.output, "wrote to orders: check --source", "orders")
    options += completed_option(
        everything(trouble(*options, *command)), "input: use --input", "orders"
    )
    third = trouble(*options, *command)
    assert (third.exit_code, "Never killed" in everything(third)) == (0, False), third.output


def test_suite_that_fails_at_an_unknown_topic_gets_it() -> None:
    script = """import os, confluent_kafka as kafka
producer = kafka.Producer({"bootstrap.servers": os.environ["KAFKA_BROKERS"]})
assert "invoices" in producer.list_topics().topics, 'Unknown Topic Or Partition'"""
    words = "--runs=1", sys.executable, "-c", script
    added = printed_option(trouble(*words).output, "--topic", NAME="invoices")
    assert trouble(*added, *words).exit_code == 0


def test_database_lets_rows_with_one_key_be_compared() -> None:
    Path("orders").write_text('{"id": 1, "total": 2}\n{"id": 1, "total": 3}\n')
    step = STORE.replace('environ["SHOP"]', 'getenv("SHOP", ":memory:")') + CORRECT_STEP
    options = *PROMISE, f"--sink-command={TABLE} | uniq"
    advice = "as a JSON object, or use --database"
    added = completed_option(search(step, *options).output, advice, "SHOP=shop.db")
    second = search(step, *options, *added)
    assert (second.exit_code, "as a JSON object" in second.output) == (0, False), second.output


def test_ambiguous_source_is_named_in_the_input_option(monkeypatch) -> None:
    monkeypatch.setattr(sources, "SUBSCRIPTION_WAIT_S", 1)
    words = ["--runs=1", "--topic=orders", "--topic=refunds", *service(SEND)]
    source = Path("service.py").read_text().replace('["orders"]', '["orders", "refunds"]')
    Path("service.py").write_text(source)
    Path("orders").rename("examples")
    first = trouble("--input=examples", *words)
    second = trouble(
        *printed_option(first.output, "--input", TOPIC="orders", FILE="examples"), *words
    )
    assert second.exit_code == 0, second.output


def test_input_that_differs_between_runs_is_replaced_with_a_file() -> None:
    write = WRITE_ORDER.replace("7", "'$TROUBLE_RUN'")
    first = search(SEND, "--runs=1", "--topic=orders", f"--input-command={write} orders")
    added = completed_option(first.output, "value of its own, use --input", "orders=orders")
    assert search(SEND, "--runs=1", *added).exit_code == 0


def test_setup_creates_the_inputs_of_an_outbox() -> None:
    relay = f"test -s outbox && {WRITE_ORDER} invoices; : > outbox"
    words = ["--source-command=cat outbox", "--sink=invoices", "--key=id", "--runs=1"]
    Path("outbox").touch()
    first = trouble(*words, "--allow-path=outbox", "sh", "-c", relay)
    added = completed_option(first.output, "create the inputs with --setup", "'echo 7 > outbox'")
    second = trouble(*words, *added, "sh", "-c", relay)
    assert second.exit_code == 0, second.output


def test_setup_gets_the_copy_as_the_message_shows() -> None:
    Path("migrate").write_text(
        "import sqlite3, sys; sqlite3.connect(sys.argv[1]).execute('create table t (id)')"
    )
    step = f"{STORE}db.execute('insert into t values (:id)', row); commit(order)"
    migrate = f"{sys.executable} migrate"
    first = search(step, *ONE_RUN, DATABASE, f"--setup={migrate} shop.db")
    assert first.exit_code == 2, first.output
    passes_with("--setup", first, step, *ONE_RUN, DATABASE, COMMAND=migrate)
    assert not Path("shop.db").exists()


@pytest.mark.parametrize(
    ("system", "advice", "value"),
    [
        pytest.param("Linux", "Give --database", "SHOP=shop.db", marks=needs_fence),
        ("Darwin", "that variable, add --no-fence", ""),
    ],
)
def test_service_that_does_not_open_its_copy_gets_an_option(
    monkeypatch, system: str, advice: str, value: str
) -> None:
    monkeypatch.setattr(platform, "system", lambda: system)
    monkeypatch.setattr(database_guard, "CONNECT_WAIT_S", 0.3)
    step = STORE.replace('environ["SHOP"]', 'getenv("SHOP", "shop.db")') + SEND
    first = search(step, *ONE_RUN, "--database=WRONG=shop.db" if value else DATABASE)
    added = completed_option(first.output, advice, value)
    second = search(step, *ONE_RUN, *added, *([] if value else [DATABASE]))
    assert second.exit_code == 0, second.output


def test_table_that_is_too_large_can_be_ignored(monkeypatch) -> None:
    monkeypatch.setattr(engine, "ROWS_MAX", 5)
    step = f"""{STORE}db.execute('create table if not exists "audit log" (id)')
db.execute('insert into "audit log" values (:id), (:id + 1)', row); commit(order)"""
    first = search(step, *ONE_RUN, DATABASE)
    assert "too many rows" in first.output
    passes_with("--ignore", first, step, *ONE_RUN, DATABASE)


def test_junit_file_is_written_at_another_path() -> None:
    first = search(SEND, *INVOICES, "--junit=orders/ci.xml")
    added = completed_option(first.output, "Give --junit", "ci.xml")
    assert (search(SEND, *INVOICES, *added).exit_code, Path("ci.xml").exists()) == (0, True)


@needs_fence
def test_relay_for_an_api_keeps_its_url(monkeypatch) -> None:
    with ThreadingHTTPServer(("127.0.0.1", 0), SimpleHTTPRequestHandler) as api:
        threading.Thread(target=api.serve_forever, args=[0.01], daemon=True).start()
        monkeypatch.setenv("RATES_URL", f"http://localhost:{api.server_port}/orders")
        step = f"import urllib.request as u; u.urlopen(os.environ['RATES_URL']); {CORRECT_STEP}"
        first = search(step, *LISTED)
        assert first.exit_code == 2, first.output
        passes_with("--allow-server", first, step, *LISTED)
        assert "because there is no --relay" in everything(first)
        output = passes_with("--relay", first, step, *LISTED)
        api.shutdown()
    assert "no --relay" not in output + Path("runs/search.log").read_text()


@pytest.fixture
def redis_address():
    redis = pytest.importorskip("redis")
    with start_or_skip(lambda: document_stores.redis("--requirepass", "plum-4711")) as server:
        with closing(redis.Redis.from_url(f"redis://:plum-4711@{server.address}/2")) as client:
            client.set("rate", 3)
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PATH", str(document_stores.redis_program().parent), prepend=":")
            yield server.address


def reading_redis(url: str) -> str:
    return f"import redis; assert redis.Redis.from_url(os.path.expandvars('{url}')).get('rate'); "


@needs_fence
@pytest.mark.parametrize(
    ("url", "variables"),
    [
        ("$CACHE_URL", {"URL": "redis://:plum-4711@{0}:{1}/2"}),
        ("redis://:$CACHE_PASS@$CACHE_ADDR/2", {"ADDR": "{0}:{1}", "PASS": "plum-4711"}),
        (
            "redis://:$CACHE_PASSWORD@$CACHE_HOST:$CACHE_PORT/$CACHE_DB",
            {"HOST": "{0}", "PORT": "{1}", "DB": "2", "PASSWORD": "plum-4711"},
        ),
    ],
    ids=["url", "address", "parts"],
)
def test_options_for_an_unnamed_server_work(redis_address, monkeypatch, url, variables) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(f"CACHE_{name}", value.format(*redis_address.split(":")))
    first = search(step := reading_redis(url) + SEND, *ONE_RUN)
    assert (first.exit_code, "plum" in first.output) == (2, False), first.output
    for option in ("--database", "--relay", *["--no-fence"] * ("URL" in variables)):
        passes_with(option, first, step, *ONE_RUN)


def test_repeat_line_works_and_no_file_has_the_password(redis_address, monkeypatch) -> None:
    monkeypatch.setenv("CACHE_URL", url := f"redis://:plum-4711@{redis_address}/2")
    options = f"--database=CACHE_URL={url}", "--seed=1", "--once", "--junit=runs/junit.xml"
    with forced(KILL):
        first = search(reading_redis("$CACHE_URL") + SEND, *ONE_RUN, *options)
        texts = [first.output, *(path.read_text() for path in Path("runs").glob("*.*"))]
        assert not any("plum" in text for text in texts)
        (line,) = re.findall(r"(?m)^  tidings trouble (.*)", first.output)
        second = trouble(*shell_words(line))
    assert (second.exit_code, "repeated: " in second.output) == (1, True), second.output


def test_report_of_a_failure_has_no_password_and_only_its_files_have_long_lines(monkeypatch):
    expect_no_delayed_outputs(monkeypatch)
    monkeypatch.setenv("DSN", "host=db password='plum 4711' dbname=shop")
    row = {f"column_{number}": "x" * 40 for number in range(30)}
    Path("orders").write_text("".join(json.dumps({"id": n, **row}) + "\n" for n in (11, 23)))
    step = "print(os.environ['DSN'], order.value(), flush=True); commit(order); send(order)"
    with forced(kind_named("killed application", "before", At.PRODUCE)):
        result = search(step, *ONE_RUN, "--seed=1", "--idle-timeout=2", "--junit=runs/ci.xml")
    saved = [Path("runs", name).read_text() for name in ("search.log", "report.html", "ci.xml")]
    for text in (result.output, *saved):
        assert ("host=db password=" in text, "plum" in text) == (True, False), text
    evidence = (re.findall(".*xxx.*", text) for text in (result.output, saved[0]))
    shown, logged = (max(map(len, lines)) for lines in evidence)
    assert shown <= LINE_CHARS_MAX < logged, result.output


def test_error_of_a_command_has_no_password() -> None:
    setup = "--setup=echo 'postgres://db/shop?password=plum%264711&ssl=false' >&2; false"
    output = search(SEND, *INVOICES, setup).output
    assert "shop?password=…&ssl=false" in output, output


@needs_fence
def test_written_file_is_listed_before_the_first_run_with_trouble() -> None:
    options = *ONE_RUN, "--runs=2", "--only=small-batches", "--jobs=1"
    search(f"open('audit.csv', 'a').write('x'); {SEND}", *options)
    before, after = Path("runs/search.log").read_text().split("seed 1", 1)
    assert (before.count("audit.csv"), after.count("audit.csv")) == (1, 0)


@needs_fence
def test_options_for_a_cache_from_an_earlier_search_work(monkeypatch) -> None:
    monkeypatch.setenv("SHOP", "my cache.db")
    first = search(STORE + SEND, *ONE_RUN, "--jobs=1")
    assert first.exit_code == 0, first.output
    assert first.output.count(f"also writes {Path('my cache.db').resolve()}. ") == 1
    step = RETRIED + SEND
    assert "writes" not in passes_with("--allow-path", first, step, *ONE_RUN, PATH=".")
    second = search(step, *ONE_RUN)
    assert second.exit_code == 2, second.output
    passes_with("--database", second, step, *ONE_RUN)
    assert "cache.db" not in passes_with("--allow-path", second, step, *ONE_RUN)


@needs_fence
def test_baselines_that_disagree_name_the_file_between_them() -> None:
    step = """with open("seen", "a+b") as seen:
    seen.seek(0)
    order.value() in seen.read() or (send(order), seen.write(order.value()))
commit(order)"""
    result = search(step, *ONE_RUN, "--jobs=1")
    assert f"one run left for the next, in {Path('seen').resolve()}." in result.output
    assert Path("seen").read_text().count("id") == 4


@needs_fence
def test_database_option_separates_the_baselines_that_shared_a_new_file(monkeypatch) -> None:
    monkeypatch.setenv("SHOP", "seen.db")
    step = f"{STORE}db.total_changes and send(order); commit(order)"
    first = search(step, *ONE_RUN, "--jobs=1")
    assert f"for the next, in {Path('seen.db').resolve()}." in first.output
    Path("seen.db").unlink()
    added = completed_option(first.output, "an SQLite file with --database", 'SHOP="$SHOP"')
    assert search(step, *ONE_RUN, "--jobs=1", *added).exit_code == 0


def test_procfile_and_topic_options_of_the_guide_work() -> None:
    page = (ROOT / "docs/guides/trouble.md").read_text()
    options = re.findall(r"`(--(?:topic|procfile) \w+)`", page)
    words = service(looking_up("None").replace("\n", "\n        "))
    Path("Procfile").write_text(f"billing: {' '.join(words)}\n")
    result = trouble(*ONE_RUN, DATABASE, *shell_words(" ".join(options)))
    assert (result.exit_code, "invoices: 4 records" in result.output) == (0, True), result.output

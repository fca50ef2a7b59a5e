"""Each test passes an option from the output of a search through a shell, and searches again."""

import json
import re
import sys
from contextlib import closing
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from tests import ROOT
from tests.support.servers import document_stores
from tests.support.servers.skipping import start_or_skip
from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.remedies import printed_option, shell_words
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
from tidings.trouble.cluster.moments import At
from tidings.trouble.runs import idle_detection
from tidings.trouble.supervision import feeder, phases
from tidings.trouble.supervision.guards import database_guard

pytestmark = [pytest.mark.extended, pytest.mark.real]

SHORT_FORM = "--input=orders=orders", "--runs=1"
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
    monkeypatch.setattr(database_guard, "CHECK_INTERVAL_S", 0.3)
    Path("orders").write_text("".join(json.dumps({"id": id_}) + "\n" for id_ in (11, 23, 37, 41)))


def trouble(*words: str) -> Result:
    return CliRunner().invoke(main, ["trouble", "--strict", "--no-shrink", "--output=runs", *words])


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
    ("reaction", "status"),
    [
        ("print('[3] Unknown Topic Or Partition')", 3),
        ("db.execute('update orders set status = ?', ['Unknown Topic Or Partition'])", 3),
        ("None", 0),
    ],
    ids=["logged", "stored", "silent"],
)
def test_producer_without_its_topic_is_reported_first(reaction: str, status: int) -> None:
    first = search(step := looking_up(reaction), *SHORT_FORM, DATABASE)
    assert first.exit_code == status, first.output
    lines = [line for line in first.stdout.splitlines() if not line.startswith("Running")]
    assert re.match(r"Without trouble, .* stored no record.*--topic", lines[0])
    assert "--ignore" not in first.output
    output = passes_with("--topic", first, step, *SHORT_FORM, DATABASE, NAME="invoices")
    assert ("invoices: 4 records" in output, "--topic" in output) == (True, False)


def test_missing_topic_beside_a_working_one_is_inconclusive() -> None:
    step = f"Producer(common).list_topics(); print('Unknown Topic Or Partition'); {SEND}"
    assert search(step, *SHORT_FORM, "--topic=invoices").exit_code == 3


def test_topic_that_a_request_names_is_printed() -> None:
    lookup = "Producer(common | {'allow.auto.create.topics': False}).list_topics('audit')"
    first = search(step := f"{lookup}; {CORRECT_STEP}", *PROMISE, *TABLE_OPTIONS)
    assert first.exit_code == 3, first.output
    passes_with("--topic", first, step, *PROMISE, *TABLE_OPTIONS)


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
    options = *SHORT_FORM, DATABASE, "--seed=1", "--partitions=1"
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
    assert search(SEND, *SHORT_FORM, "--idle-timeout=600", *options).exit_code == limit_s


def test_event_that_sticks_after_the_last_record_is_found() -> None:
    step = f"""{STORE}commit(order)
for (id_,) in db.execute("select id from orders where status = 'new'").fetchall():
    held or held.append(order) or (producer := Producer(common)).list_topics("invoices")
    producer.produce("invoices", json.dumps({{"id": id_}}))
    producer.flush()
    db.execute("update orders set status = 'sent' where id = ?", [id_])"""
    options = "--runs=4", "--only=killed-application", "--idle-timeout=4", "--keep-going"
    result = search(step, *SHORT_FORM, DATABASE, "--partitions=1", "--jobs=1", *options)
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
        ("--ignore", RETRIED + "commit(order)", (*SHORT_FORM, DATABASE, "--seed=1")),
        ("--any-offsets", "send(order)", SHORT_FORM),
        ("--any-offsets", "commit(order); send(order)", (*PROMISE, "--sink=invoices")),
        ("--any-order", REVERSED, (*PROMISE, "--sink=invoices", "--key-separator=|")),
        ("--sink", PUBLISH.format("'orders-dlq'"), SHORT_FORM),
        ("--sink", SEND, (*PROMISE, "--sink=receipts")),
    ],
    ids=["attempts", "no commit", "early commit", "order", "dead letters", "other sink"],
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
            (*SHORT_FORM, "--setup=true", "--runs=2", "--only=late-input"),
            "wait for",
        ),
        ("--any-order", CORRECT_STEP, (*PROMISE, *TABLE_OPTIONS), "Not judged: order"),
        (
            "--any-sink",
            f"insert(order); {SEND}",
            (*PROMISE, *TABLE_OPTIONS, "--sink=invoices"),
            "each of these is required",
        ),
    ],
)
def test_option_removes_its_remark(option: str, step: str, options, obstacle: str) -> None:
    first = search(step, *options)
    assert obstacle in first.output
    assert obstacle not in passes_with(option, first, step, *options)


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
    first = search(step := reading_redis(url) + SEND, *SHORT_FORM)
    assert (first.exit_code, "plum" in first.output) == (2, False), first.output
    for option in ("--database", "--relay", *["--no-fence"] * ("URL" in variables)):
        passes_with(option, first, step, *SHORT_FORM)


def test_repeat_line_works_and_no_file_has_the_password(redis_address, monkeypatch) -> None:
    monkeypatch.setenv("CACHE_URL", url := f"redis://:plum-4711@{redis_address}/2")
    options = f"--database=CACHE_URL={url}", "--seed=1", "--once", "--junit=runs/junit.xml"
    with forced(KILL):
        first = search(reading_redis("$CACHE_URL") + SEND, *SHORT_FORM, *options)
        texts = [first.output, *(path.read_text() for path in Path("runs").glob("*.*"))]
        assert not any("plum" in text for text in texts)
        (line,) = re.findall(r"(?m)^  tidings trouble (.*)", first.output)
        second = trouble(*shell_words(line))
    assert (second.exit_code, "repeated: " in second.output) == (1, True), second.output


@needs_fence
def test_options_for_a_cache_from_an_earlier_search_work(monkeypatch) -> None:
    monkeypatch.setenv("SHOP", "my cache.db")
    first = search(STORE + SEND, *SHORT_FORM, "--jobs=1")
    assert first.exit_code == 0, first.output
    assert first.output.count(f"also writes {Path('my cache.db').resolve()}. ") == 1
    step = RETRIED + SEND
    assert "writes" not in passes_with("--allow-path", first, step, *SHORT_FORM, PATH=".")
    second = search(step, *SHORT_FORM)
    assert second.exit_code == 2, second.output
    passes_with("--database", second, step, *SHORT_FORM)
    assert "cache.db" not in passes_with("--allow-path", second, step, *SHORT_FORM)


@needs_fence
def test_baselines_that_disagree_name_the_file_between_them() -> None:
    step = """with open("seen", "a+b") as seen:
    seen.seek(0)
    order.value() in seen.read() or (send(order), seen.write(order.value()))
commit(order)"""
    result = search(step, *SHORT_FORM, "--jobs=1")
    assert f"one run left for the next, in {Path('seen').resolve()}." in result.output
    assert Path("seen").read_text().count("id") == 4


def test_procfile_and_topic_options_of_the_guide_work() -> None:
    page = (ROOT / "docs/guides/trouble.md").read_text()
    options = re.findall(r"`(--(?:topic|procfile) \w+)`", page)
    words = service(looking_up("None").replace("\n", "\n        "))
    Path("Procfile").write_text(f"billing: {' '.join(words)}\n")
    result = trouble(*SHORT_FORM, DATABASE, *shell_words(" ".join(options)))
    assert (result.exit_code, "invoices: 4 records" in result.output) == (0, True), result.output

"""`tidings trouble` learns a service's source, outputs and results from its baselines."""

import json
import platform
import re
import shlex
import sqlite3
import sys
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import pytest
from click.testing import CliRunner, Result

from tests.support.trouble.command_line import task_of_arguments
from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.remedies import printed_option
from tests.support.trouble.table_service import (
    CORRECT_STEP,
    expect_no_delayed_outputs,
    run_trouble,
    service,
    shorten_runs,
)
from tidings.cli import main
from tidings.cli.applications.trouble import session
from tidings.errors import InvalidRequest
from tidings.trouble.cluster.moments import At
from tidings.trouble.history import Content, Event, What
from tidings.trouble.planning.moment_classes import target_name
from tidings.trouble.planning.pairs import pairs_of
from tidings.trouble.planning.plan import Plan
from tidings.trouble.promises import Promise, progress
from tidings.trouble.runs import idle_detection
from tidings.trouble.supervision import commands, feeder, phases
from tidings.trouble.supervision.guards import database_guard
from tidings.trouble.supervision.learning import sources

pytestmark = [pytest.mark.usefixtures("baselines_suffice"), pytest.mark.real]

KILL_BEFORE_COMMIT = kind_named("killed application", "before", At.COMMIT)

DATABASE = "--database=SHOP=shop.db"

FILE = "os.environ['SHOP']"


@pytest.fixture(autouse=True)
def short_runs(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    shorten_runs(monkeypatch, tmp_path)
    expect_no_delayed_outputs(monkeypatch)
    monkeypatch.setattr(phases, "SETTLE_S", 0)
    monkeypatch.setattr(sources, "SUBSCRIPTION_WAIT_S", 0)
    monkeypatch.setattr(feeder, "PACE_S", 0)
    monkeypatch.setattr(feeder, "COMMIT_WAITS_MAX_S", 0)
    monkeypatch.setattr(database_guard, "CHECK_INTERVAL_S", 0.3)
    with closing(sqlite3.connect("shop.db")) as shop:
        shop.executescript("create table wallet (balance int); insert into wallet values (0)")


def updating(value: str, file: str = FILE) -> str:
    """Return a step that sets the balance to an SQL expression of the record's `:id`."""
    return (
        f"import sqlite3; shop = sqlite3.connect({file}, isolation_level=None); "
        f"shop.execute('update wallet set balance = {value}', json.loads(order.value())); "
    )


def search(*options: str, step: str, source: str = "") -> Result:
    Path("input").write_text("".join(json.dumps({"id": id_}) + "\n" for id_ in range(1, 5)))
    arguments = [f"--input={source}input", "--output=runs", "--no-shrink", *options]
    return CliRunner().invoke(main, ["trouble", *arguments, "--", *service(step)])


def balance() -> int:
    with closing(sqlite3.connect("shop.db")) as shop:
        return shop.execute("select balance from wallet").fetchone()[0]


@pytest.mark.extended
def test_replay_learns_again_and_shows_a_different_balance() -> None:
    with forced(KILL_BEFORE_COMMIT):
        step = updating("balance + :id") + "commit(order)"
        result = search(DATABASE, "--seed=1", "--partitions=1", "--idle-timeout=2", step=step)
    assert "source: orders\n  table wallet: 1 row, compared by balance\n" in result.output
    assert "different: table wallet has {balance: 11} instead of {balance: 10}" in result.output
    assert (result.exit_code, balance()) == (1, 0)


@pytest.mark.extended
@pytest.mark.parametrize("mode", ["delete", "wal"])
def test_kill_lands_between_two_transactions_on_sqlite(mode: str) -> None:
    with closing(sqlite3.connect("shop.db")) as shop:
        shop.execute(f"pragma journal_mode = {mode}")
    step = (
        updating("70")
        + "print('first', flush=True); shop.execute('update wallet set balance = 77'); "
    )
    step += "print('second', flush=True); commit(order)"
    # Opening a WAL takes the writer's lock once.
    with forced(kind_named("killed application", at=At.SQLITE), position=2 + (mode == "wal")):
        result = search(DATABASE, "--seed=1", "--partitions=1", step=step, source="orders=")
    assert result.exit_code == 0, result.output
    first, kill, restart, *_ = Path("runs/run-1.log").read_text().splitlines()
    assert (first, "killed before" in kill, "restarting it" in restart) == ("first", True, True)


@pytest.mark.extended
def test_kill_before_a_write_waits_for_a_timer_if_baselines_commit_early() -> None:
    step = (
        "from threading import Timer; is_last = order.offset() == 3; "
        "timer = Timer(0.6 * is_last, commit, [order]); timer.start(); "
        "is_last or timer.join(); send(order); timer.join()"
    )
    with forced(kind_named("killed application", "before", At.PRODUCE), position=4):
        options = "--seed=1", "--partitions=1", "--idle-timeout=2"
        result = search(*options, step=step, source="orders=")
    assert "commits: some precede their output" in result.output
    assert (result.exit_code, "lost: " in result.output) == (1, True), result.output


@pytest.mark.extended
def test_fresh_baseline_that_leaves_nothing_to_compare_excuses_nothing() -> None:
    # The runs 2 and 3 are the first baselines, 1 has the seed, 4 half the input, and 5 is fresh.
    step = updating("' + {'1': '71', '5': '74'}.get(os.environ['TROUBLE_RUN'], '70') + '")
    options = DATABASE, "--seed=1:", "--partitions=1"
    with patch.object(progress, "_progress_of_results", return_value=None):  # No wait for a change.
        result = search(*options, step=step + "commit(order)", source="orders=")
    assert "has {balance: 71} instead of {balance: 70}" in result.output


@pytest.mark.extended
@pytest.mark.parametrize(
    ("mistake", "is_confirmed"),
    [("None", False), ("""order.set_value(b'{"id": 2, "n": 8}') or send(order)""", True)],
    ids=["lost", "different"],
)
def test_only_a_plain_loss_needs_no_fresh_baseline(mistake: str, *, is_confirmed: bool) -> None:
    step = (
        "order.set_value(order.value().replace(b'}', b', \"n\": 7}')); "
        "is_wrong = (os.environ['TROUBLE_RUN'], order.offset()) == ('1', 1); "
        f"({mistake}) if is_wrong else send(order); commit(order)"
    )
    options = "--seed=1:", "--partitions=1", "--jobs=1", "--idle-timeout=1"
    result = search(*options, step=step, source="orders=")
    assert result.exit_code == 1, result.output
    assert len(list(Path("runs").glob("baseline-*.log"))) == (4 if is_confirmed else 2)


@pytest.mark.extended
@pytest.mark.parametrize(("position", "status"), [(6, 0), (255, 1)])
def test_fault_that_has_not_fired_is_planned_again(position: int, status: int) -> None:
    def one_late_kill(baseline, *_, **__) -> list[Plan]:
        pairs = pairs_of(baseline.classes, baseline.opportunities)
        step = next(pair.observed for pair in pairs if KILL_BEFORE_COMMIT in pair.variants)
        return [Plan(1).with_only([target_name(step.identity, KILL_BEFORE_COMMIT, position)])]

    with patch.object(session, "plans_after", one_late_kill):
        options = "--runs=2", "--partitions=1", "--idle-timeout=2"
        result = search(*options, step="send(order); commit(order)", source="orders=")
    runs = re.findall(r"(?m)^seed 1:\w+, ([^,]+),", Path("runs/search.log").read_text())
    assert runs == (["no trouble"] * 3 if status else ["no trouble", "1 event"])
    assert result.exit_code == status, result.output


@pytest.mark.extended
def test_run_counts_as_tested_if_any_attempt_has_had_a_fault() -> None:
    def plans(baseline, *_, **__) -> list[Plan]:
        pairs = pairs_of(baseline.classes, baseline.opportunities)
        step = next(pair.observed for pair in pairs if KILL_BEFORE_COMMIT in pair.variants)
        reached = target_name(step.identity, KILL_BEFORE_COMMIT, 1)
        unreached = target_name(step.identity, kind_named("lost commit"), 255)
        return [Plan(1).with_only([reached, unreached]), Plan(2).with_only([unreached])]

    with patch.object(session, "plans_after", plans):
        options = "--runs=3", "--partitions=1"
        result = search(*options, step="send(order); commit(order)", source="orders=")
    assert "1 of 3 runs had none of the planned faults" in result.output


@pytest.mark.extended
def test_third_baseline_does_not_wait_for_the_generated_ids_of_the_first(monkeypatch) -> None:
    run, were_complete = commands.CommandRunner._run, []

    def recorded(self, *arguments):
        result, role = run(self, *arguments), arguments[-1]
        were_complete.append(role.is_complete(result.details.history))
        return result

    monkeypatch.setattr(commands.CommandRunner, "_run", recorded)
    step = "order.set_value(json.dumps(json.loads(order.value()) | {'token': os.urandom(9).hex()})"
    step += ".encode()); send(order); commit(order)"
    # With an ignored output, the service may have an outbox, so values are awaited too.
    result = search("--runs=1", "--ignore=outbox", step=step, source="orders=")
    assert were_complete == [False, False, True], result.output


@pytest.mark.extended
@pytest.mark.parametrize(("field", "needs_half"), [("id", False), ("count", True)])
def test_loss_needs_half_of_the_input_only_if_the_output_may_be_a_total(field, needs_half) -> None:
    step = f"order.set_value(order.value().replace(b'id', b'{field}')); commit(order); send(order)"
    with forced(kind_named("killed application", "before", At.PRODUCE)):
        options = "--seed=1", "--partitions=1", "--idle-timeout=2"
        result = search(*options, step=step, source="orders=")
    assert f"lost: invoices lacks {{{field}: 1}}" in result.output
    assert ("with fewer records" in Path("runs/search.log").read_text()) == needs_half


@pytest.mark.extended
def test_crash_at_a_missing_topic_names_the_option() -> None:
    result = search(step="sys.exit('[3] Unknown Topic Or Partition')", source="orders=")
    assert "add --topic NAME" in result.output


@pytest.mark.extended
def test_order_that_the_baselines_break_is_inconclusive() -> None:
    Path("input").write_text("".join(f'{{"id": {id_}, "shop": "a"}}\n' for id_ in range(4)))
    step = "held.append(order); held[3:] and [*map(send, held[::-1]), commit(order)]"
    options = ["--input=orders=input", "--input-key=shop", "--partitions=1", "--runs=1"]
    result = CliRunner().invoke(main, ["trouble", "--output=runs", *options, *service(step)])
    assert "If that is intended, add: --any-order" in result.output
    assert (result.exit_code, "passed" in result.output) == (3, False)
    accepted = CliRunner().invoke(main, ["trouble", "--no-strict", *options, *service(step)])
    assert (accepted.exit_code, "is inconclusive" in accepted.output) == (0, True)


@pytest.mark.extended
def test_inconclusive_search_is_skipped_in_junit_and_settled_by_its_option() -> None:
    step = updating("70") + "shop.execute('create table if not exists notes (note)'); "
    step += "os.environ['TROUBLE_RUN'] == '1' and shop.execute('insert into notes values (0)'); "
    options = DATABASE, "--seed=1:", "--junit=junit.xml"
    result = search(*options, step=step + "commit(order)", source="orders=")
    assert "table notes has {note: 0}; only runs with trouble" in result.output
    assert (result.exit_code, "passed" in result.output) == (3, False)
    assert '<skipped message="inconclusive">' in Path("junit.xml").read_text()
    remedy = shlex.split(re.search("add: (.*)", result.output)[1])
    result = search(*options, *remedy, step=step + "commit(order)", source="orders=")
    assert (result.exit_code, "1 run passed" in result.output) == (0, True)


@pytest.mark.extended
def test_baselines_skip_generated_ids() -> None:
    with closing(sqlite3.connect("shop.db")) as shop:
        shop.execute("create table notes (number integer primary key autoincrement, id)")
    step = updating("70") + "shop.execute('insert into notes (id) values (?)', [order.offset()]); "
    result = search(DATABASE, "--runs=1", step=step + "commit(order)", source="orders=")
    assert "table notes: 4 rows, compared by id; generated: number" in result.output


@pytest.mark.parametrize(
    ("name", "text", "values"),
    [
        ("a.json", '[\n  {\n    "id": 1\n  },\n  {"id": 2}\n]', [b'{"id":1}', b'{"id":2}']),
        ("a.json", '{"id":1}\n{"id":2}\n', [b'{"id":1}', b'{"id":2}']),
        ("a.jsonl", "[1,2]\nbroken\n", [b"[1,2]", b"broken"]),
        ("a.csv", "id,total\n1,2\n", [b"id,total", b"1,2"]),
    ],
)
def test_only_a_json_document_is_sent_by_items_instead_of_lines(name, text, values) -> None:
    Path(name).write_text(text)
    task, _ = task_of_arguments([f"--input={name}", "--output=runs", "true"])
    (source,) = task.input.topics
    assert [b"".join(record.value.split()) for record in source.records] == values


@pytest.mark.extended
def test_run_with_other_input_and_other_totals_is_inconclusive() -> None:
    # The baselines are the runs 2 and 3.
    record = '{\\"id\\": $((TROUBLE_RUN > 1))}'
    write = f'echo "{record}" | {sys.executable} -m tidings produce orders'
    options = [DATABASE, "--source=orders", f"--input-command={write}", "--seed=1:"]
    command = service(updating("70 + :id") + "commit(order)")
    result = CliRunner().invoke(main, ["trouble", "--output=runs", *options, *command])
    assert "that run had other input than any baseline" in result.output


@pytest.mark.extended
@pytest.mark.parametrize("is_explained", [True, False])
def test_results_are_compared_with_a_baseline_in_the_same_order(is_explained: bool) -> None:
    # Each digit of the balance is a record. No order explains the further zeros in run 1.
    factor = "10" if is_explained else "' + {'1': '100'}.get(os.environ['TROUBLE_RUN'], '10') + '"
    step = updating(f"{factor} * balance + :id") + "commit(order)"
    with forced(kind_named("more partitions")):
        result = search(DATABASE, "--seed=1", step=step, source="orders=")
    assert "another order of records" in Path("runs/search.log").read_text()
    outcome = result.exit_code, "add: --partitions 1" in result.output
    assert outcome == ((0, False) if is_explained else (3, True))


@pytest.mark.extended
def test_printed_partition_count_removes_the_doubt_about_the_order() -> None:
    # The balance depends on each record's partition, which no baseline in another order shows.
    step = updating("10 * balance + :id + ' + str(order.partition()) + '") + "commit(order)"
    options = DATABASE, "--seed=1"
    with forced(kind_named("more partitions")):
        first = search(*options, step=step, source="orders=")
        added = printed_option(first.output, "--partitions")
        second = search(*options, *added, step=step, source="orders=")
    assert (first.exit_code, second.exit_code) == (3, 0), second.output


@pytest.mark.parametrize(
    ("system", "options", "message", "write_count"),
    [
        pytest.param(
            "Linux",
            [],
            "tried to open your own database",
            0,
            marks=pytest.mark.skipif(sys.platform != "linux", reason="the fence needs Linux"),
        ),
        ("Darwin", [], "It got no input", 0),
        ("Darwin", ["--no-fence"], "your own database has new sessions or rows", 1),
    ],
)
def test_service_that_ignores_the_variable_is_stopped(
    monkeypatch, system: str, options: list[str], message: str, write_count: int
) -> None:
    monkeypatch.setattr(platform, "system", lambda: system)
    monkeypatch.setattr(database_guard, "CONNECT_WAIT_S", 0.3)
    step = updating("balance + 1", "'shop.db'") + "commit(order); time.sleep(60)"
    result = search(DATABASE, "--stop-timeout=0.1", *options, step=step, source="orders=")
    assert message in result.output
    assert (result.exit_code, balance()) == (2, write_count)


@pytest.mark.extended
def test_record_that_all_baselines_drop_is_named() -> None:
    step = "order.offset() == 1 or send(order); commit(order)"
    result = search("--partitions=1", "--runs=1", step=step, source="orders=")
    assert "no output even without trouble: id 2. Check" in result.output


@pytest.mark.extended
def test_service_without_a_stable_output_fails() -> None:
    result = search("--partitions=1", step=CORRECT_STEP, source="orders=")
    assert "Nothing is left to compare" in result.output
    assert result.exit_code == 1


@pytest.mark.extended
def test_rows_that_are_lost_only_with_several_partitions_are_not_learned() -> None:
    step = (
        "mark = f'{folder}/{order.offset()}'; os.path.exists(mark) or send(order); "
        "open(mark, 'w').close(); commit(order)"
    )
    with forced(kind_named("more partitions")):
        result = search("--seed=1", step=step, source="orders=")
    assert "lost: invoices lacks {id: " in result.output
    assert result.exit_code == 1


@pytest.mark.extended
@pytest.mark.parametrize("does_baseline_fail", [False, True])
def test_dead_letter_is_judged_by_a_baseline_without_it(does_baseline_fail: bool) -> None:
    step = (
        "if order.offset() == 1 and os.environ['TROUBLE_RUN'] == '1':\n"
        "            producer = Producer(common); producer.list_topics('orders.dlq')\n"
        "            producer.produce('orders.dlq', order.value()); producer.flush()\n"
        f"        else: {updating('balance + :id')}\n"
        "        commit(order)"
    )
    # Only without the dead letter does the last record have this offset.
    step += (
        "; (order.offset(), order.value()[-2:]) == (2, b'4}') and sys.exit(1)" * does_baseline_fail
    )
    result = search(DATABASE, "--seed=1:", "--partitions=1", step=step, source="orders=")
    assert result.exit_code == (3 if does_baseline_fail else 0), result.output
    finding = (
        "failed repeatedly" if does_baseline_fail else "Trouble sent valid records to orders.dlq"
    )
    assert finding in result.output


@pytest.mark.extended
def test_stated_promise_fails_when_a_record_has_fewer_outputs_than_in_the_baseline() -> None:
    step = (
        "mark = f'{folder}/{order.offset()}'; producer = Producer(common)\n"
        "        for line in () if os.path.exists(mark) else range(2):\n"
        "            open(mark, 'w').close(); producer.list_topics('invoices')\n"
        "            value = {**json.loads(order.value()), 'line': line, 'at': time.time()}\n"
        "            producer.produce('invoices', json.dumps(value)); producer.flush()\n"
        "        commit(order)"
    )
    options = "--sink=invoices", "--seed=1", "--no-shrink", "--partitions=1"
    with forced(kind_named("killed application", "before", At.PRODUCE), position=2):
        result = run_trouble(*options, step=step)
    assert "lost: invoices lacks {id: 0, line: 1} (input: orders/0 offset 0)" in result.output
    assert "--idle-timeout" not in result.output


def test_advice_names_the_option_for_a_sink_without_the_key() -> None:
    step = (
        "producer = Producer(common); topic = 'dead' if order.offset() else 'invoices'; "
        "value = json.dumps({'for': order.offset()}) if order.offset() else order.value(); "
        "producer.list_topics(topic); producer.produce(topic, value); producer.flush(); "
        "commit(order)"
    )
    result = run_trouble("--sink=invoices", "--sink=dead", step=step)
    assert "Records in dead lack the key: name its field there with --sink-key" in result.output


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--database=shop.db"], "needs NAME=ADDRESS"),
        ([DATABASE, "--relay=SHOP=1"], "needs NAME=ADDRESS"),
        ([DATABASE, "--setup=./seed"], "--setup does not mention $SHOP"),
        (["--input=payments=input"], "give each file a topic of its own"),
    ],
)
def test_invalid_command_line_is_refused_before_any_run(options: list[str], message: str) -> None:
    result = search(*options, step=CORRECT_STEP)
    assert (result.exit_code, message in result.output) == (2, True), result.output
    assert not list(Path().glob("runs/*"))


def test_database_needs_an_input() -> None:
    result = CliRunner().invoke(main, ["trouble", DATABASE, "--", sys.executable])
    assert "--database needs --input" in result.output


def test_sources_exclude_the_topics_that_serve_the_application() -> None:
    read = ["orders", "orders-retry-0", "orders-dlt", "app-x-repartition", "connect-status"]
    events = [Event(at=0, what=What.FETCHED, topic=topic) for topic in read]
    events.append(Event(at=0, what=What.PRODUCED, client="worker", topic="connect-status"))
    assert sources.topics_read(events) == ["orders"]


def test_files_go_to_the_topics_with_their_names_or_else_the_user_is_asked() -> None:
    assert sources.choose_sources(["orders"], ["input"]) == ["orders"]
    assert sources.choose_sources(["a", "b"], ["b", "a"]) == ["b", "a"]
    for topics, files in ((["a", "b"], ["input"]), (["a"], ["a", "b"]), ([], ["a"])):
        with pytest.raises(InvalidRequest, match="--input TOPIC=FILE, or use --source"):
            sources.choose_sources(topics, files)


def test_output_that_keeps_changing_after_the_last_commit_is_restless() -> None:
    order = Content(value='{"id": 1}')
    events = [
        Event(at=0, what=What.PRODUCED, topic="orders", first=0, records=(order,)),
        Event(at=1, what=What.PRODUCED, topic="invoices"),
        Event(at=2, what=What.COMMITTED, group="g", topic="orders", first=1),
        *(Event(at=at, what=What.PRODUCED, topic="pulse") for at in range(30)),
    ]
    promise = Promise(source="orders", sink="")
    assert idle_detection.restless_outputs(promise, events, 30) == ["pulse"]
    assert not idle_detection.restless_outputs(promise, events[:10], 7)
    assert not idle_detection.restless_outputs(promise, [*events[:2], *events[3:]], 30)
    from_outbox = Event(at=29, what=What.PRODUCED, topic="invoices", first=0, records=(order,))
    assert not idle_detection.restless_outputs(promise, [*events, from_outbox], 30)
    # The rows of an outbox may have nothing of the input, but come with it.
    row = {"topic": "table outbox", "first": 0, "last": 0, "records": (Content(value="{}"),)}
    removal = Event(at=29, what=What.DISAPPEARED, **row)
    for at_s, restless in ((0, []), (28, ["pulse", "table outbox"])):
        history = [*events, Event(at=at_s, what=What.APPEARED, **row), removal]
        assert idle_detection.restless_outputs(promise, history, 30) == restless


@pytest.mark.parametrize(("options", "sinks"), [([], ()), (["--key="], ("invoices",))])
def test_empty_key_states_a_promise_for_the_record_key(options, sinks, tmp_path: Path) -> None:
    (tmp_path / "orders").write_text("ada:1\n")
    arguments = [f"--input=orders={tmp_path}/orders", "--key-separator=:", "--sink=invoices"]
    task, _ = task_of_arguments([*arguments, *options, f"--output={tmp_path}", "service"])
    assert (tuple(task.promise.sinks), task.promise.key) == (sinks, ("",))
    assert task.promise.checks_early_commits == bool(sinks)

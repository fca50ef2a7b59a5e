"""`tidings trouble` accepts the input that services have, and learns what options leave out."""

import json
import re
import shlex
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from tests.support.trouble.command_line import task_of_arguments
from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.remedies import with_last_values
from tests.support.trouble.table_service import (
    CORRECT_STEP,
    TABLE_OPTIONS,
    expect_no_delayed_outputs,
    run_trouble,
    service,
    shorten_runs,
)
from tidings.cli import main
from tidings.trouble.cluster.moments import At
from tidings.trouble.environment import REGISTRY_VARIABLES
from tidings.trouble.kinds import excluded_kinds
from tidings.trouble.runs import idle_detection, search
from tidings.trouble.supervision import commands, phases
from tidings.trouble.supervision.inputs import command as input_command
from tidings.trouble.supervision.scheduling.plan_queue import PlanQueue
from tidings.trouble.supervision.shell import Shell

pytestmark = [pytest.mark.usefixtures("baselines_suffice"), pytest.mark.real]

KILL_BEFORE_COMMIT = kind_named("killed application", "before", At.COMMIT)

PRODUCER = """
import os, confluent_kafka
producer = confluent_kafka.Producer({"bootstrap.servers": os.environ["KAFKA_BROKER"]})
producer.list_topics("orders")
producer.produce("orders", '{"id": 7}')
producer.flush()
"""

FEED = shlex.join([sys.executable, "-c", PRODUCER])

SCHEMAS = {
    "order.avsc": '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}',
    "order.proto": 'syntax = "proto3"; message Other {} message Order { optional int32 id = 1; }',
    "order.json": '{"type": "object", "properties": {"id": {"type": "integer"}}}',
}


@pytest.fixture(autouse=True)
def short_runs(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    shorten_runs(monkeypatch, tmp_path)
    monkeypatch.setattr(search, "REPEATS", 0)
    monkeypatch.setattr(commands, "COMMIT_TIMEOUT_S", 0.2)
    for name in REGISTRY_VARIABLES:
        monkeypatch.delenv(name, raising=False)


def trouble(*options: str, step: str = CORRECT_STEP, reset: str = "earliest") -> Result:
    """Run the service without an input file."""
    arguments = ["--source=orders", "--key=id", "--output=runs", *options]
    return CliRunner().invoke(
        main, ["trouble", *with_last_values(arguments), "--", *service(step, reset)]
    )


@pytest.mark.extended
def test_input_command_is_spared_and_service_is_killed(monkeypatch) -> None:
    monkeypatch.setattr(input_command, "RETRY_INTERVAL_S", 0)
    # The first attempt fails, as curl does while the service has yet to open its port.
    command = f"test -e tried || {{ touch tried; exit 7; }}; {FEED}"
    with forced(KILL_BEFORE_COMMIT, kind_named("lost acknowledgement")):
        result = trouble(*TABLE_OPTIONS, "--input-command", command, "--seed=1", reset="latest")
    assert result.exit_code == 0, result.output
    assert "Trouble that occurred: killed application (1)." in Path("runs/search.log").read_text()
    assert next(Path("runs").glob("run-1-*/invoices")).read_text().startswith("7\n")


@pytest.mark.extended
def test_input_command_that_cannot_run_is_an_error() -> None:
    result = trouble(*TABLE_OPTIONS, "--input-command=no-such-program")
    assert result.exit_code == 2
    assert "--input-command exited with status 127" in result.output


@pytest.mark.extended
def test_service_whose_setup_writes_the_input_is_killed() -> None:
    setup = f"touch $TROUBLE_FOLDER/invoices; {FEED}"
    with forced(KILL_BEFORE_COMMIT):
        result = trouble(*TABLE_OPTIONS, "--setup", setup, "--seed=1")
    assert result.exit_code == 0, result.output
    assert "Trouble that occurred: killed application (1)." in Path("runs/search.log").read_text()


@pytest.mark.extended
def test_input_records_have_their_own_and_common_headers() -> None:
    record = {"key": "ada", "value": {"id": 1}, "headers": {"event": "e1"}}
    Path("records").write_text(json.dumps(record))
    options = "--input=records", "--input-json", "--input-header=type=Order", "--runs=1"
    step = f"print(order.key(), order.headers()); {CORRECT_STEP}"
    assert trouble(*TABLE_OPTIONS, *options, step=step).exit_code == 0
    assert "b'ada' [('event', b'e1'), ('type', b'Order')]" in Path("runs/run-1.log").read_text()


@pytest.mark.parametrize("name", SCHEMAS)
def test_key_is_read_from_values_with_a_registered_schema(name: str, monkeypatch) -> None:
    monkeypatch.setattr(idle_detection, "BROKEN_TIMEOUT_S", 0.1)
    Path(name).write_text(SCHEMAS[name])
    message = ["--input-message=Order"] * name.endswith("proto")
    step = (
        "import urllib.request; schema_id = int.from_bytes(order.value()[1:5]); "
        "url = f\"{os.environ['SCHEMA_REGISTRY_URL']}/schemas/ids/{schema_id}/subjects\"; "
        "order.offset() or print(urllib.request.urlopen(url).read()); "
        "order.offset() == 3 or send(order); commit(order)"
    )
    result = run_trouble("--sink=invoices", f"--input-schema={name}", *message, step=step)
    assert '["orders-value"]' in result.output
    assert "inputs: 4, outputs: 3\n  lost: id 3 " in result.output


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--input-schema=order.avsc"], "--input orders: line 1"),
        (["--input-schema=orders"], "Error: "),
        (["--input-message=Order"], "needs --input-schema"),
        (["--input-json", "--input-key=id"], "has its own key"),
        (["--input-header=type"], "Expected NAME=VALUE"),
        (["--each-sink", "--sink=invoices"], "needs several sinks"),
    ],
)
def test_invalid_description_is_refused_before_any_run(options, message) -> None:
    Path("order.avsc").write_text(SCHEMAS["order.avsc"].replace('"id"', '"number"'))
    result = run_trouble(*options)
    assert (result.exit_code, message in result.output) == (2, True), result.output
    assert not list(Path().glob("runs/*"))


def test_shell_commands_reach_the_relayed_server_directly(monkeypatch) -> None:
    monkeypatch.setenv("DATABASE", "db://daily:1/shop")
    monkeypatch.setenv("SCHEMA_REGISTRY_URL", "mock://own")
    setup = "echo $DATABASE $SCHEMA_REGISTRY_URL > seen; false"
    run_trouble("--relay=DATABASE=db://ada@localhost:2/run$TROUBLE_RUN", f"--setup={setup}")
    assert Path("seen").read_text() == "db://ada@localhost:2/run2 mock://own\n"


@pytest.mark.extended
def test_row_does_not_hide_the_loss_of_its_event(monkeypatch) -> None:
    expect_no_delayed_outputs(monkeypatch)
    monkeypatch.setattr(phases, "SETTLE_S", 60)
    step = (
        "is_new = str(order.offset()) not in open(f'{folder}/invoices').read(); "
        "is_new and (insert(order), send(order)); commit(order)"
    )
    options = *TABLE_OPTIONS, "--sink=invoices", "--seed=1"
    with forced(kind_named("killed application", "before", At.PRODUCE)):
        learned = run_trouble(*options, "--once", step=step)
    assert "so each of these is required" in learned.output
    assert "lost: id 0 (orders/0 offset 0) has no output in invoices" in learned.output
    assert "repeated:" not in learned.output


def test_failing_baseline_shows_the_topology_and_names_the_option(monkeypatch) -> None:
    expect_no_delayed_outputs(monkeypatch)
    result = run_trouble("--sink=bills", step="send(order); commit(order)")
    assert re.search(r"read orders \(4 records\).\nIt wrote invoices \(\d record", result.output)
    assert "add --sink invoices." in result.output


@pytest.mark.extended
def test_service_that_announces_a_fatal_error_is_restarted() -> None:
    step = (
        "insert(order)\n"
        "        try: consumer.commit(order, asynchronous=False)\n"
        "        except KafkaException:\n"
        "            print('Task will not recover until manually restarted', flush=True)\n"
        "            while not stops: time.sleep(0.05)"
    )
    with forced(kind_named("rebalance")):
        result = run_trouble(*TABLE_OPTIONS, "--seed=1", step=step)
    assert result.exit_code == 0, result.output
    assert "reported a fatal error; restarting it" in Path("runs/run-1.log").read_text()


def test_lines_of_a_listing_are_stripped() -> None:
    assert Shell().run(r"printf ' 1 \n\n  \n2\r\n'", {}) == ["1", "2"]


@pytest.mark.extended
def test_partitions_leave_an_instance_and_return_to_it(monkeypatch) -> None:
    monkeypatch.setattr(phases, "PAUSE_TIMEOUT_S", 60)
    monkeypatch.setattr(phases, "COMMIT_TIMEOUT_S", 60)
    Path("orders12").write_text("".join(f'{{"id": {n}}}\n' for n in range(12)))
    step = f"insert(order, os.environ['TROUBLE_INSTANCE']); {CORRECT_STEP}"
    options = "--input=orders12", "--instances=2", "--seed=1"
    with forced(kind_named("returning partition")):
        result = trouble(*TABLE_OPTIONS, *options, step=step)
    assert result.exit_code == 0, result.output
    first, second = (
        set(map(int, next(Path().glob(f"runs/run-1-*/{n}")).read_text().split())) for n in "12"
    )
    assert second in ({4, 6}, {5, 7})
    assert first >= set(range(12)) - second


@pytest.mark.extended
def test_idle_restart_reveals_state_that_is_kept_in_memory(monkeypatch) -> None:
    monkeypatch.setattr(phases, "COMMIT_TIMEOUT_S", 60)
    step = "held.append(order); print('count', len(held), flush=True); commit(order)"
    with forced(kind_named("idle restart")):
        assert run_trouble("--seed=1", "--check=true", step=step).exit_code == 0
    assert re.findall(r"count (\d)", Path("runs/run-1.log").read_text()) == ["1", "2", "1", "2"]
    assert "idle restart" in excluded_kinds(["killed-application"])


@pytest.mark.extended
def test_input_is_sent_twice_only_if_duplicates_are_possible() -> None:
    with forced(kind_named("duplicate input")):
        plain = run_trouble(*TABLE_OPTIONS, "--once", "--runs=2")
        result = run_trouble(*TABLE_OPTIONS, "--once", "--seed=1", "--duplicate-inputs")
    assert "No trouble could happen" in plain.output
    assert "repeated: id 0 (orders/0 offset 0) has " in result.output


@pytest.mark.extended
def test_pass_says_what_was_not_tried() -> None:
    options = "--runs=1", "--no-restart", "--only=small-batches", "--only=aborted-input"
    result = run_trouble(*TABLE_OPTIONS, *options, "--only=killed-application")
    assert "Covered 0 of 2 pairs" in result.output
    assert "seed" not in result.output
    assert (
        "Warning: these kinds apply, but never happened: aborted input, small batches."
        in Path("runs/search.log").read_text()
    )
    assert "Never killed, because it is not restarted" in Path("runs/search.log").read_text()


@pytest.mark.extended
def test_failure_is_saved_before_it_is_shrunk(monkeypatch) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(PlanQueue, "run_suspects", interrupt)
    options = "--once", "--runs=2", "--junit=ci.xml"
    with forced(KILL_BEFORE_COMMIT):
        result = run_trouble(*TABLE_OPTIONS, *options, step=f"print('<last>'); {CORRECT_STEP}")
    assert result.exit_code == 130
    assert "repeated: id" in result.output
    assert "repeated: id" in Path("ci.xml").read_text()
    assert "&lt;last&gt;" in Path("runs/report.html").read_text()


@pytest.mark.parametrize(
    ("options", "outage_s"),
    [([], 0), (["--outage=3"], 3), (["--only=outage"], 12), (["--source=a", "--sink=b"], 12)],
)
def test_suite_gets_outages_only_on_request(options: list[str], outage_s: float) -> None:
    task, _ = task_of_arguments([*options, "--output=runs", "true"])
    assert task.scope.outage_s == outage_s


@pytest.mark.parametrize(
    ("options", "is_service"),
    [
        ("--setup=true", False),
        ("--source=a --sink=b", False),
        ("--source=a --sink=b --setup=true", True),
        ("--source=a --input-command=true", True),
        ("--source-command=true", True),
        ("--input-command=true", True),
    ],
)
def test_any_input_makes_the_command_a_service(options: str, is_service: bool) -> None:
    task, _ = task_of_arguments([*options.split(), "--output=runs", "true"])
    assert (task.rules is not None, task.is_service) == (is_service, is_service)


@pytest.mark.parametrize(
    "options", ["", "--sink=invoices", "--sink=invoices --key=id --once", "--check=true"]
)
def test_source_option_only_names_the_topic(options: str) -> None:
    Path("orders").write_text('{"id": 1}')
    first, second = (
        task_of_arguments([*f"{source} {options}".split(), "--output=runs", "true"])[0]
        for source in ("--source=orders --input=orders", "--input=orders=orders")
    )
    assert first == second

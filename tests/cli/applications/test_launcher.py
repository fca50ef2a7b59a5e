"""Tests for what `tidings run` and `tidings trouble` share: settings, resets and services."""

import json
import os
import shlex
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer, TopicPartition

from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.table_service import service, shorten_runs
from tidings.cli import main
from tidings.cli.applications import missing_client
from tidings.cli.applications.missing_client import describe_missing_client
from tidings.cli.applications.procfile import Procfile
from tidings.cli.applications.search_launcher import advice_on
from tidings.errors import InvalidRequest
from tidings.testing import broker, broker_thread
from tidings.trouble.cluster import instances
from tidings.trouble.cluster.moments import At
from tidings.trouble.planning.plan import Plan
from tidings.trouble.supervision import deployment, supervisor
from tidings.trouble.supervision.learning import sources

PYTHON = shlex.quote(sys.executable)


@pytest.fixture(autouse=True)
def short_runs(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    shorten_runs(monkeypatch, tmp_path)


def run(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "tidings", "run", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)


def trouble(*arguments: str, **variables: str):
    return CliRunner().invoke(main, ["trouble", "--output=runs", *arguments], env=variables)


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


RESETTING_SUITE = """
import os, sys, urllib.error, urllib.request
from confluent_kafka import Consumer, Producer

address = os.environ["SPRING_KAFKA_CONSUMER_BOOTSTRAP_SERVERS"]
common = {"bootstrap.servers": address, "log_level": 0}
registry = f"http://127.0.0.1:{sys.argv[1]}/subjects"
leftovers = []

def post(url, body=b""):
    request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
    try:
        return urllib.request.urlopen(request, timeout=120).status
    except urllib.error.HTTPError as error:
        return error.code

assert post(os.environ["TIDINGS_RESET_URL"]) == 204
for _ in range(2):
    assert urllib.request.urlopen(registry, timeout=120).read() == b"[]"
    assert post(f"{registry}/a/versions", b'{"schema": "\\\\"int\\\\""}') == 200
    producer = Producer(common)
    topics = producer.list_topics(timeout=120).topics
    assert len(topics["orders"].partitions) == 2
    producer.produce("orders", b"apples", partition=0)
    producer.flush()
    # The previous round's member never leaves, and would hold its partitions for a day.
    group = {"group.id": "g", "auto.offset.reset": "earliest", "max.poll.interval.ms": 86400000}
    leftovers.append(Consumer({**common, **group}))
    leftovers[-1].subscribe(["orders"])
    assert leftovers[-1].poll(120).offset() == 0
    url = os.environ["TIDINGS_RESET_URL"]
    assert (post(url + "x"), post(url + "?keep=1"), post(url)) == (404, 400, 204)
os._exit(0)
"""


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.usefixtures("baselines_suffice")
def test_one_line_with_broker_settings_and_resets_works_with_run_and_trouble():
    port = str(free_port())
    line = ["--topic=orders:2", "--schema-registry-port", port, "--no-auto-create"]
    line += [sys.executable, "-c", RESETTING_SUITE, port]
    result = run(*line)
    assert (result.returncode, result.stderr) == (0, "")
    # The variables of `serve` have never applied to trouble.
    search = trouble("--runs=1", *line, TIDINGS_SERVE_DATA="real", TIDINGS_SERVE_TYPO="1")
    assert search.exit_code == 0, search.output


@pytest.mark.real
def test_broker_with_stored_data_offers_no_reset_and_notices_a_missing_client():
    result = run("--data=data", "sh", "-c", 'test -n "$TIDINGS_RESET_URL" || exit 3')
    assert result.returncode == 3
    assert result.stderr.startswith("No client connected")


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("--data folder true", "trouble cannot take --data"),
        ("--store=postgres://localhost:1/shop true", "trouble cannot take --store"),
        ("--config stored.toml true", "trouble cannot take --data"),
        ("--metrics-port 0 true", "trouble cannot take --metrics-port"),
        ("--retention-ms soon true", "--retention-ms"),
        ("--idle-timeout 5 true", "--idle-timeout needs"),
        ("--setup --data --runs 0 true", "--runs"),
        ("--no-schema-registry --registry-variable A true", "needs the registry"),
        ("--runs 2", "Missing COMMAND"),
        ("--procfile stored.toml", "--procfile needs --input"),
        ("--role a=job true", "need --compose"),
        ("docker run --rm billing", "use --compose FILE"),
    ],
)
def test_trouble_refuses(line, message):
    Path("stored.toml").write_text('data = "folder"')
    result = trouble(*line.split())
    assert (result.exit_code, message in result.output) == (2, True), result.output
    assert not Path("folder").exists()


def test_advice_names_the_variable_and_the_ports_in_the_project(monkeypatch):
    monkeypatch.setattr(missing_client, "KAFKA_PORT", free_port())
    Path("node_modules").mkdir()
    Path("node_modules/other.js").write_text("process.env.OTHER_BROKERS; 'localhost:9093'")
    Path("test.js").write_text(
        "process.env.KAFKA_TOPIC; process.env.KAFKA_BROKERS; process.env.MY_KAFKA_URL\n"
        "|| 'localhost:29092'; new SchemaRegistry({ host: 'http://localhost:8085' })"
    )
    arguments = (["--", "npm", "test"], ["KAFKA_BROKERS"], 1)
    [notice] = describe_missing_client(*arguments, has_failed=False).splitlines()
    assert notice.startswith("No client connected")
    assert "29092" in describe_missing_client(*arguments, has_failed=True, had_http_clients=True)
    lines = describe_missing_client(*arguments, has_failed=True).splitlines()
    assert [line for line in lines if line.startswith(" ")] == [
        "  tidings run --variable MY_KAFKA_URL --schema-registry-port 8085 -- npm test",
        "  tidings run --port 29092 --schema-registry-port 8085 -- npm test",
    ]


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize("storage", ["--memory", "--data=data"])
def test_failing_suite_of_the_registry_gets_no_advice_on_addresses(storage):
    request = "urllib.request.urlopen(os.environ['SCHEMAS'] + '/subjects').close()"
    suite = f"import os, urllib.request; {request}; exit(7)"
    result = run(storage, "--registry-variable=SCHEMAS", sys.executable, "-c", suite)
    assert result.returncode == 7
    # The developer's own broker may be running.
    assert result.stderr == "" or "Another program listens" in result.stderr


def test_advice_names_the_variable_of_a_suite_of_the_registry(monkeypatch):
    monkeypatch.setattr(missing_client, "KAFKA_PORT", free_port())
    Path("test.py").write_text("Client(os.environ['TEST_SCHEMA_REGISTRY_URL'])")
    advice = describe_missing_client(["pytest"], (), 1, has_failed=True).splitlines()
    assert advice[2] == "  tidings run --registry-variable TEST_SCHEMA_REGISTRY_URL pytest"


REPLICATED_SUITE = """
import os, urllib.request
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

assert os.environ["SCHEMAS"] == os.environ["SCHEMA_REGISTRY_URL"]
assert os.environ["SPRING_KAFKA_CONSUMER_BOOTSTRAPSERVERS"] == "${spring.kafka.bootstrap-servers}"
common = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "log_level": 0}
for _ in range(2):
    try:
        admin = AdminClient(common)
        admin.create_topics([NewTopic("orders", 6, 3)])["orders"].result()
        producer, errors = Producer(common), []
        for partition in range(6):
            producer.produce("orders", partition=partition, callback=lambda e, _: errors.append(e))
        producer.flush()
        assert errors == [None] * 6
    finally:
        urllib.request.urlopen(os.environ["TIDINGS_RESET_URL"], b"", timeout=120)
"""


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.usefixtures("baselines_suffice")
def test_suite_with_three_replicas_gets_a_line_that_works_with_run_and_trouble():
    Path("suite.py").write_text(REPLICATED_SUITE)
    refused = run("--registry-variable=SCHEMAS", "--", sys.executable, "suite.py")
    assert refused.returncode == 1
    _, _, *line = shlex.split(refused.stderr.splitlines()[-1])
    result = run(*line)
    assert (result.returncode, result.stderr) == (0, "")
    search = trouble("--runs=1", *line)
    assert search.exit_code == 0, search.output


def test_passing_command_without_client_is_reported_if_another_broker_listens(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as other:
        monkeypatch.setattr(missing_client, "KAFKA_PORT", other.getsockname()[1])
        assert "may have used that broker" in describe_missing_client(
            ["true"], (), 1, has_failed=False
        )


@pytest.mark.parametrize(
    ("line", "option"),
    [
        ("docker run --network host billing", "--compose"),
        ("sudo docker compose up", "--compose"),
        ("sh -c 'a & b & wait'", "--procfile"),
        ("sh -c 'a 2>&1 && wait'", ""),
        ("npm start", ""),
    ],
)
def test_wrapper_gets_the_option_that_fits(line, option):
    advice = advice_on(shlex.split(line), is_broker_local=True)
    assert option in advice
    assert bool(advice) == bool(option)


DETACHING = """
import signal, subprocess, sys
service = subprocess.Popen(sys.argv[1:], start_new_session=True)
print(service.pid, file=open("pids", "a"), flush=True)
signal.signal(signal.SIGTERM, lambda *_: service.terminate())
sys.exit(service.wait())
"""


def write_orders() -> list[str]:
    Path("orders").write_text("".join(json.dumps({"id": id_}) + "\n" for id_ in range(4)))
    return ["--source=orders", "--input=orders", "--key=id", "--seed=1"]


@pytest.mark.extended
@pytest.mark.real
def test_kill_that_reaches_only_a_wrapper_gives_no_verdict(monkeypatch):
    monkeypatch.setattr(deployment, "DISCONNECT_TIMEOUT_S", 1.0)
    command = [sys.executable, "-c", DETACHING, *service("send(order); commit(order)")]
    try:
        with forced(kind_named("killed application", "before", At.COMMIT)):
            result = trouble(*write_orders(), "--sink=invoices", "--", *command)
    finally:
        for pid in Path("pids").read_text().split()[-1:]:
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
    assert result.exit_code == 2
    assert "its connections to the broker stayed open" in result.output


@pytest.mark.real
def test_kill_counts_although_a_client_of_the_test_stays_connected(monkeypatch):
    monkeypatch.setattr(deployment, "DISCONNECT_TIMEOUT_S", 1.0)
    command = service("send(order); commit(order)")
    with broker() as kafka, socket.socket() as client:
        with forced(kind_named("killed application", "before", At.COMMIT)):
            kafka.begin_trouble(Plan(1))
            kafka.reset()
            kafka.create_topic("orders")
            kafka.append("orders", [{"id": 1}])
            client.connect(("127.0.0.1", kafka.thread.port))
            kafka.expect("orders", "invoices", "id")
            kafka.supervise(command, env={"TROUBLE_FOLDER": "."})
        assert [event.kind for event in kafka.trouble()] == ["killed application"]
        assert kafka.thread.has_clients()


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize(
    ("topic", "moment"),
    [("orders", "before"), ("orders", "start"), ("invoices", "start"), ("invoices", "kill")],
)
def test_kill_counts_although_the_test_reads_a_topic(monkeypatch, topic, moment):
    if moment == "before":  # This case must also work where the owner of a socket is unknown.
        monkeypatch.setattr(broker_thread, "own_client_ports", lambda _: set())
    monkeypatch.setattr(deployment, "DISCONNECT_TIMEOUT_S", 1.0)
    kill = kind_named("killed application", "before", At.COMMIT)
    with broker() as kafka, forced(kill), ExitStack() as consumers:
        kafka.begin_trouble(Plan(1))
        kafka.reset()
        kafka.create_topic("orders")
        kafka.create_topic("invoices")
        kafka.append("orders", [{"id": 1}])
        kafka.expect("orders", "invoices", "id", group="billing")
        config = {"bootstrap.servers": kafka.bootstrap_servers, "group.id": "test", "log_level": 0}

        def read():
            consumer = Consumer({**config, "enable.auto.commit": False})
            consumers.enter_context(closing(consumer)).assign([TopicPartition(topic, 0, 0)])
            assert consumer.committed([TopicPartition(topic, 0)], 30)
            assert consumer.poll(30)

        def start_and_read(self, number, start=deployment.Deployment.start):
            start(self, number)
            read()

        def read_and_stop(self, instance, stop=deployment.Deployment.stop):
            read()
            stop(self, instance)

        if moment == "before":
            read()
        elif moment == "start":
            monkeypatch.setattr(deployment.Deployment, "start", start_and_read)
        else:
            monkeypatch.setattr(deployment.Deployment, "stop", read_and_stop)
        kafka.supervise(service("send(order); commit(order)"), env={"TROUBLE_FOLDER": "."})
        assert [event.kind for event in kafka.trouble()] == ["killed application"]


@pytest.mark.extended
@pytest.mark.real
def test_client_of_a_container_engine_is_stopped_instead_of_killed():
    Path("docker").write_text(
        f"#!/bin/sh\nexec {shlex.join(service('send(order); commit(order)'))}"
    )
    Path("docker").chmod(0o755)
    with forced(kind_named("killed application", "before", At.COMMIT)):
        result = trouble(*write_orders(), "--sink=invoices", "./docker", "compose", "up")
    assert result.exit_code == 2
    assert "cannot kill or pause a container" in result.output


SHIPPING = """
import os, sys
from confluent_kafka import Consumer, Producer, TopicPartition
common = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "log_level": 0}
group = {"group.id": "shipping", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer, producer = Consumer({**common, **group}), Producer(common)
print("started on", os.environ["PORT"], open("released").read(), flush=True)
consumer.subscribe(["invoices"])
while True:
    if (invoice := consumer.poll(0.05)) and not invoice.error():
        producer.produce("parcels", invoice.value())
        producer.flush()
        consumer.commit(invoice, asynchronous=False)
"""


@pytest.mark.extended
@pytest.mark.real
def test_services_of_a_procfile_are_killed_and_restarted_one_by_one(monkeypatch):
    monkeypatch.delenv("PORT", raising=False)
    Path("shipping.py").write_text(SHIPPING)
    Path("Procfile").write_text(
        f"# The shop\nbilling: {shlex.join(service('send(order); commit(order)'))}\n"
        f"shipping: {PYTHON} shipping.py\nrelease: printf migrated > released\n"
    )
    options = ["--sink=parcels", "--any-offsets", "--topic=invoices", "--procfile=Procfile"]
    with forced(kind_named("killed application", "before", At.COMMIT)):
        result = trouble(*write_orders(), *options)
    assert result.exit_code == 0, result.output
    log = max(Path("runs").glob("run-*.log")).read_text()
    for name in ("billing", "shipping"):
        assert log.count(f"--- tidings: {name} was shut down; restarting it") == 1, log
    assert log.count("shipping | started on 5100 migrated") == 2


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize(("has_group", "join_delay_s"), [(True, 0), (False, 0), (False, 1000)])
@pytest.mark.usefixtures("baselines_suffice")
def test_later_service_that_starts_slowly_and_at_the_end_misses_nothing(
    has_group, join_delay_s, monkeypatch
):
    monkeypatch.setattr(instances, "START_DELAY_MAX_S", join_delay_s)
    shipping = "import time; time.sleep(2)" + SHIPPING.replace("earliest", "latest")
    if not has_group:
        assignment = 'assign([TopicPartition("invoices", 0, -1)])'
        shipping = shipping.replace('subscribe(["invoices"])', assignment)
        shipping = shipping.replace("consumer.commit(invoice, asynchronous=False)", "")
    Path("shipping.py").write_text(shipping)
    Path("released").touch()
    billing = shlex.join(service("send(order); commit(order)"))
    Path("Procfile").write_text(f"billing: {billing}\nshipping: {PYTHON} shipping.py\n")
    write_orders()
    options = ["--topic=orders:1", "--topic=invoices:1", "--runs=1", "--idle-timeout=2"]
    result = trouble("--input=orders=orders", "--procfile=Procfile", *options)
    assert result.exit_code == 0, result.output
    assert "parcels: 4 records" in result.output
    assert not (has_group and "written once it reads" in result.output)


@pytest.mark.real
def test_source_is_not_chosen_before_all_services_read(monkeypatch):
    # The supervisor copies this wait when it is imported, and must keep the real one.
    monkeypatch.setattr(supervisor, "SUBSCRIPTION_WAIT_S", sources.SUBSCRIPTION_WAIT_S)
    monkeypatch.setattr(sources, "SUBSCRIPTION_WAIT_S", 0)
    # As on a busy machine, one service has already fetched before the supervisor's first poll.
    monkeypatch.setattr(supervisor, "POLL_S", 1.0)
    Path("shipping.py").write_text(f"import time; time.sleep(2){SHIPPING}")
    Path("released").touch()
    billing = shlex.join(service("send(order)", reset="end"))
    Path("Procfile").write_text(f"billing: {billing}\nshipping: {PYTHON} shipping.py\n")
    Path("input").write_text("{}\n")
    result = trouble("--input=input", "--procfile=Procfile", "--runs=1")
    assert "the application reads invoices, orders" in result.output


@pytest.mark.extended
@pytest.mark.real
def test_records_that_a_named_service_skips_after_a_kill_are_lost():
    Path("Procfile").write_text(f"billing: {shlex.join(service('send(order)', reset='end'))}\n")
    options = ["--sink=invoices", "--procfile=Procfile", "--no-shrink", "--idle-timeout=2"]
    with forced(kind_named("killed application", "before", At.PRODUCE)):
        result = trouble(*write_orders(), *options)
    assert "lost: id 3" in result.output
    assert "add --no-restart" in result.output


@pytest.mark.extended
@pytest.mark.real
def test_run_starts_the_services_of_a_procfile_around_its_command():
    Path("Procfile").write_text("web: echo $$ $KAFKA_BROKERS > new; mv new seen; exec sleep 1000\n")
    script = "until test -f seen; do sleep 0.05; done; echo $KAFKA_BROKERS"
    result = run("--procfile=Procfile", "sh", "-c", script)
    pid, address = Path("seen").read_text().split()
    assert (result.returncode, result.stdout) == (0, f"{address}\n")
    with pytest.raises(ProcessLookupError):
        os.kill(int(pid), 0)


@pytest.mark.parametrize(
    ("text", "message"),
    [("web", "line 1 of"), ("a: x\na: y", "two lines for a"), ("release: x", "1 to 32 services")],
)
def test_invalid_procfile_is_refused(text, message):
    Path("Procfile").write_text(text)
    with pytest.raises(InvalidRequest, match=message):
        Procfile(Path("Procfile"))

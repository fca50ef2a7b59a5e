"""The test broker, pytest plugin and `tidings trouble` behave as in earlier releases."""

import asyncio
import json
import re
import shlex
import subprocess
import sys
from contextlib import nullcontext
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer

from tests.support.cluster.real_cluster import wait_until
from tests.support.servers.ports import free_port
from tidings.embedded import NewRecord
from tidings.testing import broker
from tidings.testing.security import Security
from tidings.trouble.history import load_events, save_events

pytestmark = pytest.mark.real

TIMEOUT_S = 120

USER_TESTS = """
import pytest
from confluent_kafka import Producer

def send(kafka):
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, "enable.idempotence": True})
    producer.produce("orders", b"1")
    producer.flush(120)
    assert [record.value for record in kafka.records("orders")] == [b"1"]

@pytest.mark.kafka_trouble(runs=3, exempt_clients="test-*")
def test_marked(fresh_kafka):
    send(fresh_kafka)

def test_plain(kafka_broker):
    kafka_broker.reset(keep_clients=True)
    send(kafka_broker)
"""

APPLICATION = """
import json, os
from confluent_kafka import Consumer, Producer

servers = os.environ["MY_KAFKA"]
for name in '''KAFKA_BOOTSTRAP_SERVERS SPRING_KAFKA_BOOTSTRAP_SERVERS KAFKA_BROKERS KAFKA_BROKER
    SPRING_CLOUD_STREAM_KAFKA_BINDER_BROKERS KAFKA_BOOTSTRAP KAFKA_BOOTSTRAP_SERVER
    BOOTSTRAP_SERVERS'''.split():
    assert os.environ[name] == servers
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer = Consumer({"bootstrap.servers": servers, "group.id": "billing",
                     "auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["orders"])
while True:
    if (order := consumer.poll(1)) is not None and not order.error():
        producer.produce("invoices", json.dumps({"of": json.loads(order.value())["order_id"]}))
        producer.flush()
        consumer.commit(order)
"""


def write_invoices(kafka, *, skipped=None):
    """Append two orders, and process them with a real client."""
    kafka.create_topic("orders")
    kafka.append("orders", [b'{"order_id": 1}', NewRecord(b'{"order_id": 2}')])
    servers = {"bootstrap.servers": kafka.bootstrap_servers, "log_level": 0}
    consumer = Consumer(servers | {"group.id": "billing", "auto.offset.reset": "earliest"})
    producer = Producer(servers)
    consumer.subscribe(["orders"])
    for order in consumer.consume(2, TIMEOUT_S):
        if (number := json.loads(order.value())["order_id"]) != skipped:
            producer.produce("invoices", json.dumps({"order_id": number, "of": {"id": number}}))
    producer.flush(TIMEOUT_S)
    consumer.close()


def test_judge_passes_if_expectation_holds(fresh_kafka):
    assert fresh_kafka.records("orders") == []
    fresh_kafka.expect(
        source="orders",
        sink="invoices",
        key="order_id",
        sink_key="of.id",
        once=True,
        ordered=False,
        group="billing",
        offsets=False,
    )
    write_invoices(fresh_kafka)
    fresh_kafka.judge(patience_s=5)
    assert fresh_kafka.committed("billing", "orders") == {0: 2}
    rows = fresh_kafka.sql("select value.order_id as n from invoices order by 1")
    assert rows == [{"n": 1}, {"n": 2}]


def test_judge_raises_assertion_error_for_lost_record(fresh_kafka):
    fresh_kafka.expect(source="orders", sink="invoices", key="order_id")
    write_invoices(fresh_kafka, skipped=2)
    with pytest.raises(AssertionError, match="lost"):
        fresh_kafka.judge(patience_s=0.2)
    fresh_kafka.reset()


def test_saved_history_can_be_checked(fresh_kafka, tidings):
    fresh_kafka.record()
    write_invoices(fresh_kafka)
    save_events(Path("history.jsonl"), fresh_kafka.history())
    tidings(
        "check history.jsonl --source orders --sink invoices --key order_id --once --any-order "
        "--group billing --report promises.html"
    )
    assert Path("promises.html").exists()

    fresh_kafka.append("invoices", [b'{"order_id": 1}'])
    save_events(Path("twice.jsonl"), fresh_kafka.history())
    assert len(list(load_events(Path("twice.jsonl")))) == len(fresh_kafka.history())
    tidings("check twice.jsonl --source orders --sink invoices --key order_id --once", status=1)


def test_topic_with_short_segments_is_compacted(fresh_kafka):
    configs = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0.01"}
    fresh_kafka.create_topic("state", configs=configs)
    for value in (b"0", b"1", b"2"):
        fresh_kafka.append("state", [NewRecord(value, key=b"k")])
    wait_until(lambda: len(fresh_kafka.records("state")) == 1)
    assert fresh_kafka.records("state")[0].value == b"2"


def test_records_survive_injected_faults_and_restart(fresh_kafka):
    kafka = fresh_kafka
    settings = {"bootstrap.servers": kafka.bootstrap_servers, "enable.idempotence": True}
    producer = Producer(settings | {"log_level": 0})
    faults = [
        lambda: kafka.delay("Produce", 0.1, times=1),
        lambda: kafka.fail("Produce", "NOT_LEADER_OR_FOLLOWER", times=1),
        lambda: kafka.cut("Produce", times=1),
        lambda: kafka.cut_before_reply("Produce", times=1),
    ]
    for number, add_fault in enumerate(faults):
        with add_fault() as fault:
            producer.produce("news", b"%d" % number)
            producer.flush(TIMEOUT_S)
            assert fault.hits == 1
    kafka.drop("Fetch")
    kafka.clear_faults()
    kafka.restart()
    assert [record.value for record in kafka.records("news")] == [b"0", b"1", b"2", b"3"]
    assert kafka.transactions() == {}


@pytest.mark.extended
@pytest.mark.parametrize("option", ["--kafka-trouble=2", "--kafka-trouble-seed=1"])
def test_pytest_plugin_accepts_released_options_and_fixtures(option, tmp_path):
    (tmp_path / "test_user.py").write_text(USER_TESTS)
    command = [sys.executable, "-m", "pytest", "-q", "--assert=plain", option]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "2 passed" in result.stdout, result.stdout


MARKED_TESTS = """
import pytest
from confluent_kafka import Producer

RUNS = []

def send(kafka, topic="orders", client="shop"):
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, "client.id": client,
                         "linger.ms": 0})
    for value in (b"0", b"1", b"2"):
        producer.produce(topic, value)
        producer.flush(120)
    return [record.value for record in kafka.records(topic)]

@pytest.mark.kafka_trouble(runs=4, only="lost-acknowledgement")
def test_duplicates(fresh_kafka):
    assert send(fresh_kafka) == [b"0", b"1", b"2"]

@pytest.mark.kafka_trouble(runs=3, only=["slow answer"], known_bugs=True)
def test_only(fresh_kafka):
    RUNS.append(send(fresh_kafka))

def test_run_count():
    assert RUNS == [[b"0", b"1", b"2"]] * 3

@pytest.mark.kafka_trouble(runs=3, exempt_clients="test-*", exempt_topics=["other"],
                           exempt_groups="g", exclude=["new-leader"])
def test_exemptions(fresh_kafka):
    assert send(fresh_kafka, client="test-writer") == [b"0", b"1", b"2"]
    with fresh_kafka.without_trouble():
        fresh_kafka.create_topic("events")
    send(fresh_kafka, "events")

def test_promise(fresh_kafka):
    fresh_kafka.expect(source="a", sink="b", once=True, key="id")
    for topic, count in {"a": 1, "b": 2}.items():
        fresh_kafka.create_topic(topic)
        fresh_kafka.append(topic, [{"id": 1}] * count)

def test_reset(fresh_kafka, kafka_broker):
    assert fresh_kafka.bootstrap_servers == kafka_broker.bootstrap_servers
    assert fresh_kafka.records("a") == []
"""


@pytest.mark.extended
def test_marks_keep_their_arguments_and_outcomes(tmp_path):
    (tmp_path / "test_user.py").write_text(MARKED_TESTS)
    command = [sys.executable, "-m", "pytest", "-q", "-rf", "--assert=plain"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    failed = re.findall(r"^FAILED test_user.py::test_(\w+)", result.stdout, re.MULTILINE)
    assert failed == ["duplicates", "promise"], result.stdout
    assert "4 passed" in result.stdout
    assert "--kafka-trouble-seed=" in result.stdout
    page = next((tmp_path / ".pytest_cache").rglob("*.html"))
    assert sys.platform == "win32" or page.parent.stat().st_mode & 0o077 == 0


@pytest.mark.extended
def test_trouble_command_keeps_options_and_exit_codes(tidings):
    Path("application.py").write_text(APPLICATION)
    Path("orders.txt").write_text('{"order_id": 1}\n{"order_id": 2}\n')
    tidings(
        "trouble --runs 2 --time-limit 600s --variable MY_KAFKA --output runs --source orders "
        "--sink invoices --key order_id --sink-key of --any-order --any-offsets --group billing "
        "--exclude failed-delivery "  # The application does not check its writes.
        f"--input orders.txt -- {shlex.quote(sys.executable)} application.py"
    )
    assert any(Path("runs").iterdir())
    tidings("trouble --seed 1 --output failed -- false", status=1)
    tidings("trouble --runs many -- true", status=2)


def delivery_error(settings, **more):
    """Send a record; return the name of its error, or None."""
    producer, errors = Producer(settings | more | {"log_level": 0}), []
    producer.produce("orders", b"1", on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_S)
    return errors[0] and errors[0].name()


def test_broker_takes_its_options_and_keeps_a_folder(tmp_path):
    for count in (1, 2):
        options = {"node_id": 7, "partitions": 3, "host": "127.0.0.1", "port": 0}
        with broker(data=tmp_path, advertised_host="127.0.0.1", **options) as kafka:
            servers = {"bootstrap.servers": kafka.bootstrap_servers}
            assert delivery_error(servers) is None
            cluster = Producer(servers).list_topics(timeout=TIMEOUT_S)
            assert (list(cluster.brokers), len(cluster.topics["orders"].partitions)) == ([7], 3)
            assert len(kafka.records("orders")) == count


def test_broker_with_security_has_client_settings_and_acls():
    with broker(security=Security(users={"alice": "secret"}, mechanism="SCRAM-SHA-512")) as kafka:
        alice = kafka.client("alice")
        kafka.deny("alice", "WRITE", topic="orders")
        assert delivery_error(alice.confluent_kafka) == "TOPIC_AUTHORIZATION_FAILED"
        kafka.allow("alice", "WRITE", topic="orders")
        assert delivery_error(alice.confluent_kafka) is None
        assert alice.aiokafka["sasl_plain_username"] == alice.kafka_python["sasl_plain_username"]
        assert "sasl.jaas.config" in alice.properties


def test_full_disk_and_pause_hold_back_writes(fresh_kafka):
    servers = {"bootstrap.servers": fresh_kafka.bootstrap_servers}
    fresh_kafka.create_topic("orders")
    with fresh_kafka.full_disk():
        assert delivery_error(servers, retries=0) == "KAFKA_STORAGE_ERROR"
    producer, fault = Producer(servers), fresh_kafka.delay("Produce", 0.01)
    with fresh_kafka.paused():
        producer.produce("orders", b"1")
        assert producer.flush(0.1) == 1
    fault.wait()
    assert producer.flush(TIMEOUT_S) == 0


def test_open_transaction_is_hidden_listed_and_aborted(fresh_kafka, tidings):
    settings = {"transactional.id": "t", "transaction.timeout.ms": 900_000, "log_level": 0}
    producer = Producer(settings | {"bootstrap.servers": fresh_kafka.bootstrap_servers})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce("orders", b"1")
    producer.flush(TIMEOUT_S)
    assert fresh_kafka.records("orders") == []
    assert len(fresh_kafka.records("orders", committed=False)) == 1
    (listed,) = json.loads(tidings("transactions list --json").stdout)
    assert (listed["transactional_id"], listed["state"]) == ("t", "Ongoing")
    tidings("transactions abort t")
    assert fresh_kafka.transactions()["t"] != "Ongoing"


ONE, TWO = b'{"id": 1, "c": {"id": 5}}', b'{"id": 2, "c": {"id": 5}}'


def keyed(*values):
    return [NewRecord(value, key=b"k") for value in values]


@pytest.mark.parametrize(
    ("orders", "invoices", "promise", "violation"),
    [
        ([ONE], [ONE, ONE, TWO], {"key": "id"}, None),
        ([ONE], [ONE, ONE], {"key": "id", "once": True}, "repeated"),
        (keyed(ONE, TWO), keyed(TWO, ONE), {"key": "id"}, "out of order"),
        (keyed(ONE, TWO), keyed(TWO, ONE), {"key": "id", "ordered": False}, None),
        ([ONE, TWO], [ONE], {"key": "c.id"}, "unprocessed"),
        ([ONE, TWO], [ONE, TWO], {"key": ["id", "c.id"]}, None),
        (
            [ONE],
            [NewRecord(b"", headers=[("n", b"1")])],
            {"key": "id", "sink_key": "header:n"},
            None,
        ),
        (keyed(ONE), keyed(b"x"), {}, None),
        ([{"id": 1}, '{"id": 2}'], [ONE], {"key": "id", "sink": ["invoices", "dead"]}, None),
    ],
)
def test_promise_keeps_its_verdict(fresh_kafka, orders, invoices, promise, violation):
    fresh_kafka.expect(**{"source": "orders", "sink": "invoices"} | promise)
    for topic, records in {"orders": orders, "invoices": invoices, "dead": [TWO]}.items():
        fresh_kafka.create_topic(topic)
        fresh_kafka.append(topic, records)
    with pytest.raises(AssertionError, match=violation) if violation else nullcontext():
        fresh_kafka.judge(patience_s=0.1)


@pytest.mark.parametrize(("rows", "is_kept"), [([(1,), {"id": 2}], True), ([1, 2, 2], False)])
def test_function_can_be_the_sink(fresh_kafka, rows, is_kept):
    table = []
    fresh_kafka.create_topic("orders")
    fresh_kafka.expect(source="orders", sink=lambda: list(table), key="id", once=True)
    fresh_kafka.append("orders", [ONE, TWO])
    table += rows
    with nullcontext() if is_kept else pytest.raises(AssertionError, match="repeated"):
        asyncio.run(fresh_kafka.judge_async(patience_s=0.1))


KINDS = """
lost-acknowledgement cut-connection unnoticed-loss refused-write unconfirmed-write restarted-broker
new-leader new-leader-for-a-consumer late-records small-batches evicted-fetch-session just-compacted
second-member rebalance rebalance-amid-records cut-join refused-group-request moved-coordinator
refused-commit unconfirmed-commit lost-commit aborted-transaction unconfirmed-transaction
refused-transaction-request transaction-timeout killed-application stopped-application
transactional-input aborted-input compacted-input empty-batches late-input
"""
"""The kinds of c6c2f1be, except `slow-answer`."""

SUITE = """
import os, sys
from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
assert len(producer.list_topics(timeout=120).topics["orders"].partitions) == 2
for number in range(3):
    producer.produce("orders", b"%d" % number)
    producer.flush()
"""


def test_trouble_around_a_suite_knows_released_kinds_and_causes_no_outage(tidings):
    Path("suite.py").write_text(SUITE)
    excluded = " ".join(f"--exclude {kind}" for kind in KINDS.split())
    result = tidings(
        f"trouble --runs 3 --output runs --topic orders --partitions 2 {excluded} --known-bugs "
        "--exempt-client 'test-*' --exempt-topic 'test-*' --exempt-group 'test-*' "
        f"-- {shlex.quote(sys.executable)} suite.py"
    )
    (occurred,) = re.findall(r"Trouble that occurred: .*", result.stdout)
    assert "slow answer" in occurred
    assert "outage" not in occurred
    tidings("trouble --runs 2 --output unused -- true", status=1)
    tidings("trouble --only earthquake -- true", status=2)


FILE_SERVICE = """
import json, os
from confluent_kafka import Consumer

assert os.environ["TROUBLE_RUN"].isdigit() and os.environ["TROUBLE_INSTANCE"] == "1"
assert os.environ["DATABASE"].isdigit()
consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
    "group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["orders"])
while True:
    if (order := consumer.poll(0.2)) is not None and not order.error():
        assert order.key() == b"ada"
        with open(os.environ["TROUBLE_FOLDER"] + "/rows", "a") as rows:
            print(json.loads(order.value())["id"], file=rows)
        consumer.commit(order, asynchronous=False)
"""


@pytest.mark.extended
@pytest.mark.parametrize(
    ("options", "lines", "status"),
    [
        ("--check true --input-key who", '{"id": 1, "who": "ada"}\n', 0),
        ("--check false --key-separator : --no-restart", 'ada:{"id": 1}\n', 1),
    ],
)
def test_trouble_around_a_service_keeps_its_options(tidings, options, lines, status):
    Path("service.py").write_text(FILE_SERVICE)
    Path("orders.txt").write_text(lines)
    tidings(
        "trouble --runs 2 --only late-records --output runs --source orders --input orders.txt "
        "--setup 'touch $TROUBLE_FOLDER/rows' --sink-command 'cat $TROUBLE_FOLDER/rows' "
        "--key id --once "
        f"--relay DATABASE={free_port()} --junit results.xml --jobs 2 --instances 1 --outage 1s "
        f"--keep-going --stop-timeout 10s --idle-timeout 2m {options} "
        f"-- {shlex.quote(sys.executable)} service.py",
        status=status,
    )
    assert ("<failure" in Path("results.xml").read_text()) == bool(status)


COPIER = """
import os, sys
from confluent_kafka import Consumer, Producer, TopicPartition

servers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
producer = Producer(servers | {"enable.idempotence": True})
consumer = Consumer(servers | {"group.id": "billing", "auto.offset.reset": "earliest",
                               "enable.auto.commit": False})
consumer.assign([TopicPartition("orders", 0)])
while True:
    if (order := consumer.poll(0.2)) is not None and not order.error():
        if sys.argv[1] == "early":
            consumer.commit(order, asynchronous=False)
        producer.produce("invoices", order.value())
        producer.flush()
        consumer.commit(order, asynchronous=False)
"""


@pytest.mark.extended
@pytest.mark.parametrize(("commit", "status"), [("late", 0), ("early", 1)])
def test_source_has_one_partition_and_early_commit_is_reported(tidings, commit, status):
    Path("copier.py").write_text(COPIER)
    Path("orders.txt").write_text("".join(f'{{"id": {number}}}\n' for number in range(4)))
    excluded = " ".join(f"--exclude {kind}" for kind in KINDS.split())
    tidings(
        f"trouble --runs 3 --output runs --source orders --sink invoices --key id {excluded} "
        "--exclude failed-delivery "  # The copier does not check its writes.
        f"--input orders.txt -- {shlex.quote(sys.executable)} copier.py {commit}",
        status=status,
    )
    assert not status or any(Path("runs").rglob("*.html"))

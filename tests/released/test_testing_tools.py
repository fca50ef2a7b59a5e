"""The test broker, pytest plugin and `tidings trouble` behave as in 3045ee27 and c6c2f1be."""

import json
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer

from tidings.embedded import NewRecord
from tidings.trouble.history import save_events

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


@pytest.mark.parametrize("option", ["--kafka-trouble=2", "--kafka-trouble-seed=1"])
def test_pytest_plugin_accepts_released_options_and_fixtures(option, tmp_path):
    (tmp_path / "test_user.py").write_text(USER_TESTS)
    command = [sys.executable, "-m", "pytest", "-q", "--assert=plain", option]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "2 passed" in result.stdout, result.stdout


def test_trouble_command_keeps_options_and_exit_codes(tidings):
    Path("application.py").write_text(APPLICATION)
    Path("orders.txt").write_text('{"order_id": 1}\n{"order_id": 2}\n')
    tidings(
        "trouble --runs 2 --time-limit 600s --variable MY_KAFKA --output runs --source orders "
        "--sink invoices --key order_id --sink-key of --any-order --any-offsets --group billing "
        f"--input orders.txt -- {shlex.quote(sys.executable)} application.py"
    )
    assert any(Path("runs").iterdir())
    tidings("trouble --seed 1 --output failed -- false", status=1)
    tidings("trouble --runs many -- true", status=2)

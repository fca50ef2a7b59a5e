"""A service with a file for a table, whose step for each record a test chooses."""

import json
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from tidings.cli import main
from tidings.trouble.planning import seeds
from tidings.trouble.promises import progress
from tidings.trouble.runs import idle_detection, search
from tidings.trouble.supervision import phases

SERVICE = """
import json, os, signal, sys, time
from contextlib import suppress
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

stops = []
signal.signal(signal.SIGTERM, lambda *_: stops.append(1))
common = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "log_level": 0}
group = {"group.id": "billing", "enable.auto.commit": False, "heartbeat.interval.ms": 100}
consumer = Consumer({**common, **group, "auto.offset.reset": "RESET"})
if "RESET" == "end":
    consumer.assign([TopicPartition("orders", 0, -1)])
else:
    consumer.subscribe(["orders"])
folder = os.environ["TROUBLE_FOLDER"]
held = []

def insert(order, table="invoices"):
    with open(f"{folder}/{table}", "a") as file:
        print(json.loads(order.value())["id"], file=file)

def commit(order):
    with suppress(KafkaException):
        consumer.commit(order, asynchronous=False)

def send(order):
    producer = Producer(common)
    producer.list_topics("invoices")
    producer.produce("invoices", order.value())
    producer.flush()

while not stops:
    order = consumer.poll(0.05)
    if order is not None and not order.error():
        STEP
for order in held:
    insert(order)
consumer.close()
"""

TABLE_OPTIONS = [
    "--setup",
    "touch $TROUBLE_FOLDER/invoices",
    "--sink-command",
    "cat $TROUBLE_FOLDER/invoices",
]
CORRECT_STEP = "insert(order); commit(order)"


def shorten_runs(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Shorten waits and repeats, and work in a temporary folder."""
    monkeypatch.setattr(search, "REPEATS", 1)
    monkeypatch.setattr(seeds, "EMPTY_SEEDS_MAX", 200)
    monkeypatch.setattr(phases, "QUIET_S", 0.2)
    monkeypatch.setattr(phases, "PAUSE_TIMEOUT_S", 0.3)
    monkeypatch.chdir(tmp_path)


def expect_no_delayed_outputs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give up on a committed record at once, instead of waiting for an outbox or a listener."""
    monkeypatch.setattr(progress, "_may_be_held", lambda *_: False)
    monkeypatch.setattr(idle_detection, "COMMIT_TIMEOUT_S", 0.2)


def service(step: str, reset: str = "earliest") -> list[str]:
    """Return the command. With the `reset` "end", the service uses no group."""
    Path("service.py").write_text(SERVICE.replace("STEP", step).replace("RESET", reset))
    return [sys.executable, "service.py"]


def run_trouble(*options: str, step: str = CORRECT_STEP, reset: str = "earliest") -> Result:
    Path("orders").write_text("".join(json.dumps({"id": id_}) + "\n" for id_ in range(4)))
    arguments = ["--source=orders", "--input=orders", "--key=id", "--output=runs", *options]
    return CliRunner().invoke(main, ["trouble", *arguments, "--", *service(step, reset)])

"""`tidings erase` against a real broker."""

import asyncio
import re
import signal

import pytest
from confluent_kafka import Producer

from tests.support.cluster.real_cluster import wait_until

pytestmark = pytest.mark.real


@pytest.fixture
def kafka(module_broker):
    return module_broker


def test_erase_compacts_and_says_what_stays(run, kafka):
    run("topics", "create", "people", "--config", "cleanup.policy=compact")
    configs = run("topics", "describe", "people").stdout.count("=")
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
    for key, value in ("ben", "Oslo"), ("ben", "Rome"), ("ada", "Lyon"), ("ada", None):
        producer.produce("people", value, key)
    assert producer.flush(60) == 0
    result = run("erase")
    assert result.exit_code == 0
    said = " ".join(result.stdout.split())
    assert re.match(r"Erasing takes at least 1 second, and about \d+ seconds", said)
    assert re.search(r"Everything that was deleted before 20\d\d-\S+ \S+ UTC is gone", said)
    assert "In people, delete.retention.ms keeps deleted keys until 20" in said
    assert "Earlier backups" in said
    assert not re.search("PostgreSQL|etcd|bucket|Iceberg|before 0.8.0|Interrupted", said)
    assert [record.value for record in kafka.records("people")] == [b"Rome", None]
    assert run("topics", "describe", "people").stdout.count("=") == configs


def test_pass_goes_on_after_ctrl_c_and_no_config_has_changed(run, kafka, monkeypatch):
    run("topics", "create", "visitors", "--config", "cleanup.policy=compact")
    configs = run("topics", "describe", "visitors").stdout.count("=")
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
    for value in "Oslo", "Rome":
        producer.produce("visitors", value, "ben")
    assert producer.flush(60) == 0

    async def interrupted(*_):
        signal.raise_signal(signal.SIGINT)
        await asyncio.Event().wait()

    monkeypatch.setattr("tidings.cli.operations.erase._follow", interrupted)
    result = run("erase", status=130)
    assert "The pass goes on without this command." in " ".join(result.stdout.split())
    assert "is gone" not in result.stdout
    wait_until(lambda: [record.value for record in kafka.records("visitors")] == [b"Rome"])
    assert run("topics", "describe", "visitors").stdout.count("=") == configs

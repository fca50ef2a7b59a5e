"""The programs of the container image, run without a container."""

import json
import os
import subprocess

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from tidings.cli.image.entry_point import install_scripts
from tidings.cli.image.kafka_tools import TOOLS


@pytest.fixture
def tool(kafka):
    def run(name, *arguments, status=0, stdin=None):
        address = ["--bootstrap-server", kafka.bootstrap_servers]
        result = CliRunner().invoke(TOOLS[name], [*arguments, *address], input=stdin)
        assert result.exit_code == status, result.output
        return result.output

    return run


@pytest.fixture
def kafka(fresh_kafka):
    return fresh_kafka


def test_kafka_topics_manages_a_topic(tool):
    create = ["--create", "--topic", "orders", "--partitions", "2", "--config", "retention.ms=5000"]
    assert tool("kafka-topics", *create) == "Created topic orders.\n"
    tool("kafka-topics", *create, status=1)
    assert tool("kafka-topics", *create, "--if-not-exists") == ""
    assert tool("kafka-topics", "--list") == "orders\n"
    tool("kafka-topics", "--alter", "--topic", "orders", "--partitions", "3")
    assert tool("kafka-topics", "--describe").splitlines()[0] == (
        "Topic: orders\tPartitionCount: 3\tReplicationFactor: 1\tConfigs: retention.ms=5000"
    )
    tool("kafka-topics", "--delete", "--topic", "orders")
    tool("kafka-topics", "--describe", "--topic", "orders", status=1)
    tool("kafka-topics", "--delete", "--topic", "orders", "--if-exists")
    assert "--zookeeper" in tool("kafka-topics", "--list", "--zookeeper", "zk:2181", status=2)


def test_console_producer_sends_lines_with_keys(tool, kafka):
    keys = ["--property", "parse.key=true", "--property", "key.separator=:"]
    tool("kafka-console-producer", "--topic", "orders", *keys, stdin="a:1\nb:2:3\n")
    records = [(record.key, record.value) for record in kafka.records("orders")]
    assert records == [(b"a", b"1"), (b"b", b"2:3")]
    unknown = ["--property", "parse.headers=true"]
    assert "parse.headers" in tool("kafka-console-producer", "--topic", "t", *unknown, status=2)


def test_health_checks_report_the_cluster(tool, kafka):
    assert tool("kafka-broker-api-versions").startswith(f"{kafka.bootstrap_servers} (id: 1")
    assert tool("kafka-cluster", "cluster-id").startswith("Cluster ID: ")
    tool("cub", "kafka-ready", "1", "30")
    assert "Expected 2 brokers" in tool("cub", "kafka-ready", "2", "0", status=1)


@pytest.mark.real
def test_entry_point_serves_with_kafka_variables_and_is_healthy_until_it_stops(tmp_path):
    install_scripts(tmp_path)
    ready_file = tmp_path / "ready.json"
    environment = {
        "PATH": f"{tmp_path / 'usr' / 'bin'}:{os.defpath}",
        "TIDINGS_SERVE_KAFKA_ENVIRONMENT": "true",
        "TIDINGS_SERVE_READY_FILE": str(ready_file),
        "TIDINGS_SERVE_CONSOLE": "false",
        "TIDINGS_SERVE_SCHEMA_REGISTRY": "false",
        "TIDINGS_SERVE_TABLES": "false",
        "KAFKA_LISTENERS": "PLAINTEXT://127.0.0.1:0",
        "KAFKA_LOG_DIRS": str(tmp_path),
        "KAFKA_MESSAGE_MAX_BYTES": "3000000",
    }

    def status(*command):
        return subprocess.run(command, env=environment, check=False).returncode

    assert status("tidings-healthcheck") == 1
    command = ["tidings-entrypoint", "sh", "-c", f"exec {tmp_path}/etc/confluent/docker/run"]
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE) as broker:
        try:
            assert b"listens" in broker.stdout.readline()
            assert status("tidings-healthcheck") == 0
            (listener,) = json.loads(ready_file.read_bytes())["listeners"]
            errors = []
            producer = Producer(
                {"bootstrap.servers": listener["address"], "message.max.bytes": 10_000_000}
            )
            for size in (2_000_000, 4_000_000):
                producer.produce("big", bytes(size), on_delivery=lambda e, _: errors.append(e))
                assert producer.flush(60) == 0
            assert [error and error.name() for error in errors] == [None, "MSG_SIZE_TOO_LARGE"]
        finally:
            broker.terminate()
    assert broker.returncode == 0
    assert (tmp_path / "tidings-data").is_dir()
    assert status("tidings-healthcheck") == 1

"""Tests for the container image's scripts, run without a container."""

import json
import os
import subprocess
import sys

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ConfigResource

from tidings.image import health_check
from tidings.image.health_check import is_for_broker
from tidings.image.scripts import install_scripts
from tidings.image.tools import connection, load_tool


@pytest.mark.extended
@pytest.mark.real
def test_entry_point_runs_broker_from_kafka_variables(tmp_path):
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
        "KAFKA_BROKER_RACK": "west",
        "KAFKA_CREATE_TOPICS": "orders:5:1,prices:2:1:compact",
    }

    def status(*command):
        return subprocess.run(command, env=environment, check=False).returncode

    assert status("tidings-entrypoint", "serve", "--port=none") == 2
    assert status("env", "-u", "KAFKA_LISTENERS", "tidings-healthcheck") == 1
    command = [
        "tidings-entrypoint",
        "sh",
        "-c",
        f"exec {tmp_path}/etc/confluent/docker/run KAFKA_BROKER_RACK=east",
    ]
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE) as broker:
        try:
            assert b"listens" in broker.stdout.readline()
            assert status("tidings-healthcheck") == 0
            (listener,) = json.loads(ready_file.read_bytes())["listeners"]
            admin = AdminClient({"bootstrap.servers": listener["address"]})
            topics = admin.list_topics(timeout=60).topics
            assert {name: len(topics[name].partitions) for name in topics} == {
                "orders": 5,
                "prices": 2,
            }
            (configs,) = admin.describe_configs([ConfigResource("topic", "prices")]).values()
            assert configs.result()["cleanup.policy"].value == "compact"
            assert [node.rack for node in admin.describe_cluster().result().nodes] == ["east"]
            assert (
                status("kafka-topics.sh", "--zookeeper=zk:2181", "--describe", "--topic=orders")
                == 0
            )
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


@pytest.fixture
def before_start(tmp_path, monkeypatch):
    """Return a function that runs a tool in a container whose broker has yet to start."""
    monkeypatch.setenv("TIDINGS_SERVE_READY_FILE", str(tmp_path / "ready.json"))
    monkeypatch.setattr(health_check, "is_for_broker", lambda *_: True)
    monkeypatch.setattr(connection, "LOCAL_START_TIMEOUT_S", 0)

    def run(command):
        name, *arguments = command.split()
        return CliRunner().invoke(load_tool(name), arguments)

    return run


ADD_USER = "kafka-configs --zookeeper zk:2181 --alter --user"


@pytest.mark.real
@pytest.mark.skipif(sys.platform != "linux", reason="containers run Linux")
def test_users_created_before_the_start_can_log_in(before_start, tmp_path):
    for command in (
        f"{ADD_USER} ada --add-config SCRAM-SHA-256=[iterations=8192,password=a:1]",
        f"{ADD_USER} ada --add-config SCRAM-SHA-512=[password=a:1]",
        "kafka-storage format --add-scram SCRAM-SHA-256=[name=bob,password=b]",
    ):
        assert before_start(command).exit_code == 0
    install_scripts(tmp_path)
    (tmp_path / "users").write_text("cid:c")
    command = [f"{tmp_path}/usr/bin/tidings-entrypoint", "serve", f"--users-file={tmp_path}/users"]
    command += [f"--data={tmp_path}/data", "--listen=SASL_PLAINTEXT://127.0.0.1:0"]
    command += ["--no-console", "--no-schema-registry", "--no-tables"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as broker:
        try:
            assert b"listens" in broker.stdout.readline()
            (listener,) = json.loads((tmp_path / "ready.json").read_bytes())["listeners"]
            for user, password in (("ada", "a:1"), ("bob", "b"), ("cid", "c")):
                login = {
                    "bootstrap.servers": listener["address"],
                    "security.protocol": "SASL_PLAINTEXT",
                    "sasl.mechanism": "SCRAM-SHA-256",
                    "sasl.username": user,
                    "sasl.password": password,
                }
                assert AdminClient(login).list_topics(timeout=60).brokers
        finally:
            broker.terminate()


@pytest.mark.skipif(sys.platform != "linux", reason="containers run Linux")
def test_change_that_no_broker_would_apply_is_refused(before_start, monkeypatch):
    def refusal(arguments):
        result = before_start(f"{ADD_USER} {arguments}")
        assert result.exit_code == 2
        return result.output

    add = "--add-config SCRAM-SHA-256=[password=a]"
    assert before_start(f"{ADD_USER} ada {add}").exit_code == 0
    assert "only one password" in refusal("ada --add-config SCRAM-SHA-512=[password=b]")
    assert "running broker" in refusal("ada --add-config producer_byte_rate=1")
    assert "running broker" in refusal("ada --delete-config SCRAM-SHA-256")
    # A container that has only the tools.
    monkeypatch.setattr(health_check, "is_for_broker", lambda *_: False)
    assert "running broker" in refusal(f"bob {add}")
    # The broker may have read the users already.
    health_check.expect_broker()
    assert "running broker" in refusal(f"bob {add}")


@pytest.mark.parametrize(
    ("command", "alone", "with_listeners"),
    [
        ("/bin/sh /usr/bin/tidings-entrypoint serve", True, True),
        ("/bin/sh /usr/bin/tidings-entrypoint", True, True),
        ("sh -c sleep 600 && /etc/confluent/docker/run", True, True),
        ("bash -c /opt/bitnami/scripts/kafka/run.sh & sleep infinity", True, True),
        ("sh -c while [ ! -f /start.sh ]; do sleep 0.1; done; /start.sh", False, True),
        ("/bin/bash /scripts/run.sh", False, True),
        ("sleep infinity", False, False),
        ("/sbin/docker-init -- tail -f /dev/null", False, False),
        ("sh -c kafka-topics --bootstrap-server kafka:9092 --list; sleep 3600", False, False),
        ("/bin/bash", False, False),
    ],
)
def test_broker_is_expected_only_where_one_may_start(command, alone, with_listeners):
    assert is_for_broker(command, {"KAFKA_BROKER_ID": "ignored"}) == alone
    assert is_for_broker(command, {"KAFKA_CFG_LISTENERS": "PLAINTEXT://:9092"}) == with_listeners

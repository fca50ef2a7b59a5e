"""Tests for the replacements of Kafka's command-line tools."""

import asyncio
import socket
import ssl
import subprocess
import sys

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from tests.support.servers import brokers
from tidings.client.cluster import join
from tidings.client.connection import VERSIONS
from tidings.client.consumer import fetch
from tidings.client.security import ClientLogin
from tidings.image.tools import load_tool
from tidings.image.tools.client_properties import client_security
from tidings.image.tools.connection import read_bootstrap_servers
from tidings.inputs.addresses import read_address
from tidings.kafka.handlers import configs
from tidings.protocol.batches.record_batch import Compression, read_header


@pytest.fixture
def kafka(fresh_kafka):
    return fresh_kafka


@pytest.fixture
def tool(kafka):
    return tool_at(kafka.bootstrap_servers)


def tool_at(bootstrap_servers):
    """Return a function that runs a command line.

    It returns stdout, or stderr if the expected `status` is not 0.
    """

    def run(command, *, status=0, stdin=None):
        name, *arguments = command.split()
        address = ["--bootstrap-server", bootstrap_servers]
        result = CliRunner().invoke(
            load_tool(name), [*arguments, *address], input=stdin, catch_exceptions=False
        )
        assert result.exit_code == status, result.output
        return result.stderr if status else result.stdout

    return run


def test_kafka_topics_manages_a_topic(tool):
    create = "kafka-topics --create --topic orders --partitions 2 --config retention.ms=5000"
    assert tool(create) == "Created topic orders.\n"
    tool(create, status=1)
    assert tool(f"{create} --if-not-exists") == ""
    assert tool("kafka-topics --list") == "orders\n"
    tool("kafka-topics --alter --topic orders --partitions 3")
    assert tool("kafka-topics --describe").splitlines()[0] == (
        "Topic: orders\tPartitionCount: 3\tReplicationFactor: 1\tConfigs: retention.ms=5000"
    )
    tool("kafka-topics --delete --topic orders")
    tool("kafka-topics --describe --topic orders", status=1)
    tool("kafka-topics --delete --topic orders --if-exists")


def test_kafka_topics_selects_by_regular_expression(tool, kafka):
    for name in ("a.1", "a-1", "ab", "ba", "c"):
        kafka.create_topic(name)
    assert tool("kafka-topics --list --topic b.,c").split() == ["ba", "c"]
    tool("kafka-topics --delete --topic a.1")
    assert tool("kafka-topics --list --topic a.*").split() == ["a-1", "ab"]
    tool("kafka-topics --delete --topic a.* --if-exists")
    assert tool("kafka-topics --list").split() == ["ba", "c"]
    assert "does not exist" in tool("kafka-topics --delete --topic a.*", status=1)


def test_kafka_configs_changes_topics_and_brokers(tool, kafka):
    kafka.create_topic("orders")
    additions = "--add-config cleanup.policy=[compact,delete],retention.ms=5,segment.ms=6000"
    output = tool(f"kafka-configs --alter --entity-type topics --entity-name orders {additions}")
    assert output == "Completed updating config for topic orders.\n"
    tool("kafka-configs --alter --topic orders --delete-config segment.ms")
    assert tool("kafka-configs --describe --entity-type topics").splitlines() == [
        "Dynamic configs for topic orders are:",
        "  cleanup.policy=compact,delete sensitive=false",
        "  retention.ms=5 sensitive=false",
    ]
    assert "segment.ms=604800000" in tool("kafka-configs --describe --topic orders --all")
    assert "colour" in tool("kafka-configs --alter --topic orders --add-config colour=1", status=1)
    defaults = "--entity-type brokers --entity-default"
    tool(f"kafka-configs --alter {defaults} --add-config message.max.bytes=2000000")
    assert "message.max.bytes=2000000" in tool(f"kafka-configs --describe {defaults}")
    assert "node.id=1" in tool("kafka-configs --describe --broker 1 --all")


def test_kafka_configs_changes_users_and_quotas(tool):
    tool("kafka-configs --alter --user ann --add-config SCRAM-SHA-512=[iterations=8192,password=a]")
    tool("kafka-configs --alter --user ann --add-config producer_byte_rate=1024")
    tool("kafka-configs --alter --user ann --client app --add-config consumer_byte_rate=2KiB/s")
    assert tool("kafka-configs --describe --entity-type users").splitlines() == [
        "Quota configs for user-principal 'ann' are producer_byte_rate=1024.0",
        "SCRAM credential configs for user-principal 'ann' are SCRAM-SHA-512",
    ]
    assert tool("kafka-configs --describe --user ann --client app") == (
        "Quota configs for user-principal 'ann', client-id 'app' are consumer_byte_rate=2048.0\n"
    )
    tool("kafka-configs --alter --user ann --delete-config SCRAM-SHA-512")
    assert "SCRAM" not in tool("kafka-configs --describe --user ann")


def test_console_producer_sends_lines_with_keys(tool, kafka):
    keys = "--property parse.key=true --property key.separator=:"
    tool(f"kafka-console-producer --topic orders {keys}", stdin="a:1\nb:2:3\n")
    records = [(record.key, record.value) for record in kafka.records("orders")]
    assert records == [(b"a", b"1"), (b"b", b"2:3")]


def test_console_consumer_prints_records_and_resumes(tool, kafka):
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
    producer.produce("orders", b"one", b"k", timestamp=5, headers=[("a", b"1"), ("b", None)])
    producer.produce("orders", None, timestamp=6)
    producer.produce("orders", b"three")
    assert producer.flush(60) == 0
    consume = "kafka-console-consumer --topic orders --timeout-ms 1"
    assert tool(consume) == ""
    assert tool(f"{consume} --partition 0 --offset 2") == "three\n"
    assert tool(f"{consume} --from-beginning --group g --max-messages 2") == "one\nnull\n"
    assert tool(f"{consume} --from-beginning --group g") == "three\n"
    parts = ("timestamp", "partition", "offset", "headers", "key")
    properties = " ".join(f"--property print.{part}=true" for part in parts)
    assert tool(f"{consume} --from-beginning --max-messages 2 {properties}").splitlines() == [
        "CreateTime:5\tPartition:0\tOffset:0\ta:1,b:null\tk\tone",
        "CreateTime:6\tPartition:0\tOffset:1\tNO_HEADERS\tnull\tnull",
    ]


def test_kafka_topics_describes_a_sensitive_config_as_null(tool, monkeypatch):
    tool("kafka-topics --create --topic orders --config retention.ms=5000")
    describe = configs.describe_topic_configs

    def as_sensitive(*arguments):
        return ({**config, "value": None, "is_sensitive": True} for config in describe(*arguments))

    monkeypatch.setattr(configs, "describe_topic_configs", as_sensitive)
    assert tool("kafka-topics --describe").splitlines()[0].endswith("Configs: retention.ms=null")


def test_kafka_cluster_accepts_metadata_without_a_cluster_id(tool, monkeypatch):
    monkeypatch.setitem(VERSIONS, "metadata", (1, 1))
    assert tool("kafka-cluster cluster-id").startswith("No cluster ID found.")


def test_health_checks_report_the_cluster(tool, kafka):
    assert tool("kafka-broker-api-versions").startswith(f"{kafka.bootstrap_servers} (id: 1")
    assert tool("kafka-cluster cluster-id").startswith("Cluster ID: ")
    tool("cub kafka-ready 1 30")
    assert "Expected 2 brokers" in tool("cub kafka-ready 2 0", status=1)


def test_invalid_option_combinations_exit_2(tool):
    for command, cause in {
        "kafka-topics --list --delete": "exactly one",
        "kafka-topics --create --topic a --if-exists": "--if-exists",
        "kafka-topics --delete --topic (": "regular expression",
        "kafka-topics --list --zookeeper zk:2181": "--zookeeper",
        "kafka-configs --describe": "--entity-type",
        "kafka-configs --describe --topic a --user b": "--entity-type",
        "kafka-configs --alter --topic a": "--add-config",
        "kafka-configs --alter --topic a --add-config cleanup.policy=compact,delete": "brackets",
        "kafka-configs --alter --entity-type topics --add-config a=1": "--entity-name",
        "kafka-configs --alter --user a --add-config SCRAM-SHA-256=[salt=1]": "password",
        "kafka-console-consumer --topic a --offset 1": "--partition",
        "kafka-console-consumer --topic a --property print.colour=true": "print.colour",
        "kafka-console-producer --topic a --property parse.json=true": "parse.json",
    }.items():
        assert cause in tool(command, status=2), command


def test_unsupported_properties_are_refused_and_unknown_ones_reported(kafka, tool, tmp_path):
    file = tmp_path / "client.properties"
    file.write_text("transactional.id=shop\ncolour=red\n")
    assert "transactional.id" in tool(
        f"kafka-console-producer --topic a --producer.config {file}", status=2
    )
    arguments = ["--list", "--command-config", file, "--bootstrap-server", kafka.bootstrap_servers]
    result = CliRunner().invoke(load_tool("kafka-topics"), [*map(str, arguments)])
    assert (result.exit_code, result.stderr.count("Warning")) == (0, 1)
    assert "colour" in result.stderr


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (":9092", [("localhost", 9092)]),
        ("SASL_SSL://a:1, INTERNAL://:2", [("a", 1), ("localhost", 2)]),
        ("[::1]:9092,PLAINTEXT_HOST://b:3", [("::1", 9092), ("b", 3)]),
    ],
)
def test_bootstrap_servers_are_read_as_in_the_java_client(text, expected):
    assert read_bootstrap_servers(text) == expected


def test_tool_waits_for_a_broker_only_as_long_as_its_properties_say(tmp_path):
    file = tmp_path / "client.properties"
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{unused.getsockname()[1]}"
        file.write_text(f"bootstrap.servers={address}\ndefault.api.timeout.ms=0")
        result = CliRunner().invoke(load_tool("kafka-topics"), f"--list --command-config {file}")
    assert result.exit_code == 1
    assert address in result.stderr


def test_login_comes_from_the_jaas_file_in_kafka_opts(tmp_path, monkeypatch):
    file = tmp_path / "jaas.conf"
    module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    file.write_text(
        f'KafkaServer {{ {module} username="broker" password="b"; }};\n'
        f'KafkaClient {{ {module} username="ann" password="a"; }};\n'
    )
    monkeypatch.setenv("KAFKA_OPTS", f"-Xmx1g -Djava.security.auth.login.config={file}")
    properties = {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN"}
    security = client_security(properties | {"ssl.enabled.protocols": "TLSv1.3"}, "")
    assert security.login == ClientLogin("ann", "a", "PLAIN")
    assert security.tls.minimum_version is ssl.TLSVersion.TLSv1_3
    properties["sasl.jaas.config"] = f'{module} username="bob" password="c";'
    assert client_security(properties, "").login.user == "bob"


def test_scram_iterations_reach_the_broker(tool, kafka):
    tool("kafka-configs --alter --user ann --add-config SCRAM-SHA-512=[iterations=8192,password=a]")
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap_servers})
    user = admin.describe_user_scram_credentials(["ann"])["ann"].result(60)
    assert [info.iterations for info in user.scram_credential_infos] == [8192]


def test_console_producer_compresses_as_requested(tool, kafka):
    tool("kafka-console-producer --topic a --compression-codec lz4", stdin="x" * 1000)

    async def codec():
        async with join(read_address(kafka.bootstrap_servers)) as cluster:
            (fetched,) = await fetch(cluster, "a", await cluster.leaders("a"), {0: 0})
        return read_header(fetched.data).compression_code

    assert asyncio.run(codec()) == Compression.LZ4


def test_read_committed_consumer_starts_before_an_open_transaction(tool, kafka):
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, "transactional.id": "t"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("orders", b"open")
    assert producer.flush(60) == 0
    consume = "kafka-console-consumer --topic orders --group g --isolation-level read_committed"
    assert tool(f"{consume} --timeout-ms 1") == ""
    producer.commit_transaction(60)
    assert tool(f"{consume} --timeout-ms 1") == "open\n"


@pytest.mark.real
def test_console_consumer_is_a_member_until_sigterm(tool, kafka):
    tool("kafka-console-producer --topic orders", stdin="one\n")
    options = "--topic orders --from-beginning --group g --consumer-property client.id=reader"
    command = [
        sys.executable,
        "-m",
        "tidings.image",
        "kafka-console-consumer",
        *options.split(),
    ]
    with subprocess.Popen(
        [*command, "-b", kafka.bootstrap_servers], stdout=subprocess.PIPE
    ) as consumer:
        try:
            assert consumer.stdout.readline() == b"one\n"
            assert " reader " in tool("kafka-consumer-groups --describe --group g --members")
        finally:
            consumer.terminate()
    row = tool("kafka-consumer-groups --describe --group g").splitlines()[-1]
    assert row.split() == ["g", "orders", "0", "1", "1", "0", "-", "-", "-"]


def test_kafka_acls_removes_nothing_without_a_clear_request(tool):
    assert "--force" in tool("kafka-acls --remove --topic a", status=1, stdin="")
    assert "principal" in tool("kafka-acls --remove --topic a --operation Read --force", status=2)


@pytest.mark.real
def test_kafka_acls_removes_only_if_the_answer_is_yes():
    with brokers.tidings("--allow-everyone-if-no-acl-found") as broker:
        tool = tool_at(broker.address)
        for answer, is_removed in ("n", False), ("", False), ("no", False), ("y", True):
            tool("kafka-acls --add --topic a --allow-principal User:alice --operation Read")
            assert "(y/n)" in tool("kafka-acls --remove --topic a", stdin=f"{answer}\n")
            assert ("User:alice" not in tool("kafka-acls --list")) == is_removed, answer

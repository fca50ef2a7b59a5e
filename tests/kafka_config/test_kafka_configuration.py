"""Tests for `tidings serve` with server.properties and the variables of Kafka's images."""

import os
import shutil
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.cli.serve_command import Command
from tidings.kafka.settings import DeclaredTopic, ListenerSettings
from tidings.kafka_config import cluster_signs, data_folder, environment
from tidings.kafka_config.images import VOLUMES
from tidings.protocol.security.settings import ClientAuth

KEYSTORES = ROOT / "tests/protocol/security/keystores"
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
SASL = {"KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092"}
TLS = {"KAFKA_LISTENERS": "SSL://:9092", "KAFKA_SSL_KEYSTORE_LOCATION": __file__}


@pytest.fixture
def command(monkeypatch, tmp_path):
    for variable in list(os.environ):
        if variable.startswith("KAFKA_"):
            monkeypatch.delenv(variable)
    monkeypatch.setenv("TIDINGS_SERVE_KAFKA_ENVIRONMENT", "true")
    monkeypatch.setattr(data_folder, "VOLUMES", {})
    monkeypatch.setattr(cluster_signs, "_is_on_network", {"kafka1", "broker-09"}.__contains__)
    return Command(monkeypatch, tmp_path / "server.properties")


def addresses(settings):
    return [
        (listener.name, listener.protocol, listener.host, listener.port, listener.advertised_host)
        for listener in settings.every_listener
    ]


def test_kafka_environment_can_be_disabled(command):
    variables = {"KAFKA_NUM_PARTITIONS": "3"}
    assert command.startup_config(variables=variables).settings.num_partitions == 3
    settings, _ = command.startup_config("--no-kafka-environment", variables=variables)
    assert (settings.num_partitions, settings.host) == (1, "127.0.0.1")


def test_configuration_sources_override_in_documented_order(command):
    file = "num.partitions=1\ngroup.max.size=1\nmax.connections=1\nnode.id=1\nlog.retention.ms=1"
    variables = {
        **dict.fromkeys(["KAFKA_GROUP_MAX_SIZE", "KAFKA_MAX_CONNECTIONS", "KAFKA_NODE_ID"], "2"),
        **dict.fromkeys(["KAFKA_CFG_MAX_CONNECTIONS", "KAFKA_CFG_NODE_ID"], "3"),
        **dict.fromkeys(["TIDINGS_SERVE_NODE_ID", "TIDINGS_SERVE_RETENTION_MS"], "4"),
    }
    settings, _ = command.startup_config("--retention-ms", "5", file=file, variables=variables)
    assert [
        settings.num_partitions,
        settings.group_size_max,
        settings.connections_max,
        settings.node_id,
        settings.retention_ms,
    ] == [1, 2, 3, 4, 5]


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({}, [("", "PLAINTEXT", "0.0.0.0", 9092, None)]),
        (
            {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:29092"},
            [("", "PLAINTEXT", "0.0.0.0", 29092, "kafka")],
        ),
        (
            {"KAFKA_CFG_ADVERTISED_HOST_NAME": "kafka", "KAFKA_CFG_ADVERTISED_PORT": "9093"},
            [("", "PLAINTEXT", "0.0.0.0", 9092, "kafka")],
        ),
        (
            {"KAFKA_CFG_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093"},
            [("", "PLAINTEXT", "0.0.0.0", 9092, None)],
        ),
        (
            {"KAFKA_ADVERTISED_HOST_NAME": "kafka", "KAFKA_PORT": "9094"},
            [("", "PLAINTEXT", "0.0.0.0", 9094, "kafka")],
        ),
        (
            {"KAFKA_CFG_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:29092"},
            [("", "PLAINTEXT", "0.0.0.0", 9092, "localhost")],
        ),
        (
            {
                "KAFKA_CFG_LISTENERS": "PLAINTEXT://127.0.0.1:9092, controller://:9093",
                "KAFKA_CFG_ADVERTISED_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://kafka:9093",
                "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
            },
            [("", "PLAINTEXT", "127.0.0.1", 9092, None)],
        ),
        (
            {
                "KAFKA_LISTENERS": "IN://[::1]:19092,out://:9092",
                "KAFKA_ADVERTISED_LISTENERS": "'OUT://localhost:9092'",
                "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "IN:PLAINTEXT,OUT:plaintext",
            },
            [
                ("IN", "PLAINTEXT", "::1", 19092, None),
                ("OUT", "PLAINTEXT", "0.0.0.0", 9092, "localhost"),
            ],
        ),
        (
            {
                "KAFKA_LISTENERS": "PLAINTEXT://:9092",
                "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:SASL_PLAINTEXT",
                "TIDINGS_SERVE_HOST": "0.0.0.0",
            },
            [("PLAINTEXT", "SASL_PLAINTEXT", "0.0.0.0", 9092, None)],
        ),
        (
            {"KAFKA_PORT": "tcp://10.0.0.1:9092", "KAFKA_SSL_SERVICE_HOST": "10.0.0.1"},
            [("", "PLAINTEXT", "0.0.0.0", 9092, None)],
        ),
    ],
)
def test_listeners_match_kafka(command, variables, expected):
    assert addresses(command.startup_config(variables=variables).settings) == expected


def test_units_and_topic_defaults_are_converted(command):
    settings, _ = command.startup_config(
        file="log.retention.hours=2\nconnections.max.idle.ms=1500\nlog.roll.hours=1\n"
        "message.max.bytes=5000000\nlog.cleanup.policy=compact, delete\nbroker.id=-1\n"
    )
    assert (settings.retention_ms, settings.idle_patience_s) == (7_200_000, 1.5)
    assert dict(settings.topic_defaults) == {
        "cleanup.policy": "compact,delete",
        "max.message.bytes": "5000000",
        "segment.ms": "3600000",
    }
    assert command.startup_config(file="log.retention.hours=-1").settings.retention_ms == -1
    both = "log.retention.hours=1\nlog.retention.minutes=1"
    assert command.startup_config(file=both).settings.retention_ms == 60_000


def test_disabled_cleaner_becomes_defaults_that_compact_nothing(command):
    variables = {
        "KAFKA_LOG_CLEANER_ENABLE": "False",
        "KAFKA_LOG_CLEANER_MAX_COMPACTION_LAG_MS": "1000",
    }
    defaults = dict(command.startup_config(variables=variables).settings.topic_defaults)
    assert defaults["min.compaction.lag.ms"] == defaults["max.compaction.lag.ms"] == str(2**63 - 1)


def test_ignored_settings_are_logged_once_without_their_values(command):
    variables = {
        "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181",
        "KAFKA_ZOOKEEPER_SSL_KEYSTORE_PASSWORD": "secret",
        "KAFKA_NUM_PARTITIONS": "3",
    }
    log = command(variables=variables).stderr
    assert [line.partition(": ")[2] for line in log.splitlines() if "KAFKA_" in line] == [
        "ignored Kafka settings: KAFKA_ZOOKEEPER_CONNECT, KAFKA_ZOOKEEPER_SSL_KEYSTORE_PASSWORD"
    ]


def test_users_are_read_from_property_jaas_file_or_bitnami_variables(command, tmp_path):
    inline = f'{PLAIN} username="broker" password="x" user_ann="a;b//c" user_bob=b;'
    variables = {**SASL, "KAFKA_LISTENER_NAME_SASL__PLAINTEXT_PLAIN_SASL_JAAS_CONFIG": inline}
    users = (("ann", "a;b//c"), ("bob", "b"))
    assert command.startup_config(variables=variables).settings.login.first_users == users

    file = tmp_path / "jaas.conf"
    file.write_text(
        f'Client {{ org.zookeeper.Login required user_zoo="z"; }};\n'
        f'KafkaServer {{ // user_old="o"\n {inline} /* {PLAIN} user_eve="e"; */ }};'
    )
    variables = {**SASL, "KAFKA_OPTS": f"-Xmx1g -Djava.security.auth.login.config={file}"}
    assert command.startup_config(variables=variables).settings.login.first_users == users

    variables = {**SASL, "KAFKA_CLIENT_USERS": "ann,bob", "KAFKA_CLIENT_PASSWORDS": "a;b//c,b"}
    assert command.startup_config(variables=variables).settings.login.first_users == users


def test_bitnami_users_accept_semicolons_and_have_no_default(command):
    variables = {"KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://:9092"}
    assert "default user has no effect" in command(variables=variables).stderr
    variables |= {"KAFKA_CLIENT_USERS": "ann;bob", "KAFKA_CLIENT_PASSWORDS": "a;b"}
    users = command.startup_config(variables=variables).settings.login.first_users
    assert users == (("ann", "a"), ("bob", "b"))


def test_keystores_are_found_in_secrets_directory(command, tmp_path, monkeypatch):
    secrets = Path(shutil.copytree(KEYSTORES, tmp_path / "secrets"))
    (secrets / "key").write_text("keystore\n")
    (secrets / "trust").write_text("truststore\n")
    monkeypatch.setattr(environment, "SECRETS", secrets)
    variables = {
        "KAFKA_ADVERTISED_LISTENERS": "SSL://log.example:9093",
        "KAFKA_SSL_KEYSTORE_FILENAME": "broker.p12",
        "KAFKA_SSL_KEYSTORE_CREDENTIALS": "key",
        "KAFKA_SSL_KEYSTORE_TYPE": "PKCS12",
        "TIDINGS_SERVE_CONSOLE_HOST": "0.0.0.0",
        "KAFKA_SSL_TRUSTSTORE_FILENAME": "trusted.p12",
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "trust",
        "KAFKA_LISTENER_NAME_SSL_SSL_CLIENT_AUTH": "required",
    }
    settings, _ = command.startup_config(variables=variables)
    (listener,) = settings.every_listener
    tls = settings.tls_of(listener)
    assert (tls.certificate, tls.key_password) == (secrets / "broker.p12", "keystore")
    assert tls.client_authorities == secrets / "trusted.p12"
    assert (tls.client_auth, tls.client_authorities_password) == (ClientAuth.REQUIRED, "truststore")


def test_bitnami_tls_requires_client_certificates_by_default(command, tmp_path, monkeypatch):
    for name in ("keystore.pem", "keystore.key", "truststore.pem"):
        (tmp_path / f"kafka.{name}").touch()
    monkeypatch.setattr(environment, "BITNAMI_CERTIFICATES", (tmp_path,))
    variables = {"KAFKA_CFG_LISTENERS": "SSL://:9093", "KAFKA_TLS_TYPE": "PEM"}
    tls = command.startup_config(variables=variables).settings.tls
    assert (tls.key, tls.client_auth) == (tmp_path / "kafka.keystore.key", ClientAuth.REQUIRED)
    variables["KAFKA_TLS_CLIENT_AUTH"] = "none"
    assert command.startup_config(variables=variables).settings.tls.client_auth is ClientAuth.NONE


def test_acls_apply_only_with_an_authorizer(command):
    variables = {**SASL, "KAFKA_SUPER_USERS": "User:admin;User:ops"}
    assert command.startup_config(variables=variables).settings.super_users == ()
    variables["KAFKA_AUTHORIZER_CLASS_NAME"] = AUTHORIZER
    assert command.startup_config(variables=variables).settings.super_users == (
        "User:admin",
        "User:ops",
    )


@pytest.mark.parametrize(
    ("base", "variable", "value"),
    [
        ({}, "KAFKA_AUTHORIZER_CLASS_NAME", "com.example.Authorizer"),
        ({}, "KAFKA_AUTHORIZER_CLASS_NAME", AUTHORIZER),
        ({}, "KAFKA_CREATE_TOPIC_POLICY_CLASS_NAME", "com.example.Policy"),
        ({}, "KAFKA_PRINCIPAL_BUILDER_CLASS", "com.example.Builder"),
        ({}, "KAFKA_DELETE_TOPIC_ENABLE", "false"),
        ({}, "KAFKA_SSL_CLIENT_AUTH", "required"),
        (TLS, "KAFKA_SSL_CIPHER_SUITES", "TLS_AES_256_GCM_SHA384"),
        (TLS, "KAFKA_SSL_ENABLED_PROTOCOLS", "TLSv1.3"),
        (TLS, "KAFKA_LISTENER_NAME_SSL_SSL_CIPHER_SUITES", "TLS_AES_256_GCM_SHA384"),
        (SASL, "KAFKA_SASL_ENABLED_MECHANISMS", "GSSAPI"),
        (SASL, "KAFKA_SASL_SERVER_CALLBACK_HANDLER_CLASS", "com.example.Ldap"),
        (SASL, "KAFKA_SASL_JAAS_CONFIG", "com.example.LdapModule required;"),
        (SASL, "KAFKA_SASL_JAAS_CONFIG", f'{PLAIN} user_ann="hunter2;'),
        (SASL, "KAFKA_CLIENT_USERS", "ann"),
        ({}, "KAFKA_LISTENERS", "SECURE://:9092"),
        ({}, "KAFKA_LISTENERS", "localhost:9092"),
        ({"KAFKA_CONTROLLER_LISTENER_NAMES": "C"}, "KAFKA_LISTENERS", "C://:9093"),
        (SASL, "KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:9092"),
        ({}, "KAFKA_NUM_PARTITIONS", "many"),
        ({}, "KAFKA_LOG_RETENTION_HOURS", "1.5"),
        ({}, "KAFKA_COMPRESSION_TYPE", "brotli"),
        ({}, "KAFKA_CONTROLLER_QUORUM_VOTERS", "1@a:9093,2@b:9093,3@c:9093"),
        ({}, "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "3"),
        ({}, "KAFKA_DEFAULT_REPLICATION_FACTOR", "2"),
        ({}, "KAFKA_CFG_TRANSACTION_STATE_LOG_REPLICATION_FACTOR", "3"),
        ({}, "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR", "2"),
        ({}, "KAFKA_MIN_INSYNC_REPLICAS", "2"),
        ({}, "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", "a:9093,b:9093"),
        ({}, "KAFKA_PROCESS_ROLES", "broker"),
        ({}, "KAFKA_CREATE_TOPICS", "orders:1:2"),
        ({}, "KAFKA_CREATE_TOPICS", "orders:0:1"),
        ({}, "KAFKA_CREATE_TOPICS", "orders:10001:1"),
        ({}, "KAFKA_CREATE_TOPICS", "new orders:1:1"),
        ({}, "KAFKA_CREATE_TOPICS", "orders:1:1:shrink"),
        ({}, "KAFKA_CREATE_TOPICS", "orders:1:1,orders:2:1"),
        ({}, "KAFKA_CREATE_TOPICS", "a.b:1:1,a_b:1:1"),
        ({}, "KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://_{HOSTNAME_COMMAND}:9092"),
    ],
)
def test_unsupported_setting_is_rejected_by_name(command, base, variable, value):
    message = command.usage_error(variables={**base, variable: value})
    assert variable in message
    assert "hunter2" not in message


def test_listeners_with_different_users_are_rejected(command):
    variables = {
        "KAFKA_LISTENERS": "A://:1,B://:2",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "A:SASL_PLAINTEXT,B:SASL_PLAINTEXT",
        "KAFKA_LISTENER_NAME_A_PLAIN_SASL_JAAS_CONFIG": f"{PLAIN} user_admin=a;",
        "KAFKA_LISTENER_NAME_B_PLAIN_SASL_JAAS_CONFIG": f"{PLAIN} user_guest=g;",
    }
    assert "A, B have different users" in command.usage_error(variables=variables)


def test_security_settings_without_client_impact_are_ignored(command):
    variables = {
        "KAFKA_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_SSL_CIPHER_SUITES": "TLS_AES_256_GCM_SHA384",
        "KAFKA_LISTENER_NAME_CONTROLLER_PLAIN_SASL_JAAS_CONFIG": f"{PLAIN} user_kafka=k;",
    }
    settings, _ = command.startup_config(variables=variables)
    assert settings.every_listener == (ListenerSettings("", "0.0.0.0", 9092),)


def test_single_broker_accepts_default_transaction_log_replication(command):
    variables = {
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
        "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "3",
        "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "2",
    }
    assert command(variables=variables).exit_code == 0


def test_cluster_configuration_is_accepted_with_a_shared_store(command):
    variables = {"KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "3", "KAFKA_NODE_ID": "2"}
    _, place = command.startup_config("--store", "postgres://database/log", variables=variables)
    assert place.node_id == 2


def test_data_is_stored_in_log_dirs_or_working_directory(command, tmp_path):
    variables = {"KAFKA_LOG_DIRS": f"{tmp_path},/elsewhere"}
    assert command.startup_config(variables=variables).data == tmp_path / "tidings-data"
    assert command.startup_config("--data", "here", variables=variables).data == Path("here")
    assert command.startup_config("--memory", variables=variables).data is None
    assert command.startup_config().data == Path("tidings-data")


@pytest.fixture
def mount(monkeypatch, tmp_path):
    """Relocate the images' volumes under `tmp_path`. Return a function that mounts one."""
    volumes = {f"{tmp_path}{volume}": f"{tmp_path}{folder}" for volume, folder in VOLUMES.items()}
    mounted = set()
    monkeypatch.setattr(data_folder, "VOLUMES", volumes)
    monkeypatch.setattr(os.path, "ismount", mounted.__contains__)
    monkeypatch.chdir(tmp_path)
    return lambda volume: mounted.add(f"{tmp_path}{volume}")


@pytest.mark.parametrize(
    ("volume", "folder"),
    [
        ("/var/lib/kafka/data", "var/lib/kafka/data"),
        ("/var/lib/kafka", "var/lib/kafka"),
        ("/bitnami", "bitnami/kafka"),
        ("/bitnami/kafka", "bitnami/kafka"),
        ("/bitnami/kafka/data", "bitnami/kafka/data"),
        ("/kafka", "kafka"),
        ("/tmp/kraft-combined-logs", "tmp/kraft-combined-logs"),
    ],
)
def test_data_is_stored_in_mounted_image_volume(command, mount, tmp_path, volume, folder):
    mount(volume)
    assert command.startup_config().data == tmp_path / folder / "tidings-data"


def test_existing_data_is_preferred_to_an_empty_volume(command, mount, tmp_path):
    mount("/bitnami")
    (tmp_path / "tidings-data").mkdir()
    assert command.startup_config().data == Path("tidings-data")
    (tmp_path / "bitnami/kafka/tidings-data").mkdir(parents=True)
    assert command.startup_config().data == tmp_path / "bitnami/kafka/tidings-data"
    assert f"the data in {tmp_path}/tidings-data is not used" in command().stderr


@pytest.fixture
def image_volume(monkeypatch, mount, tmp_path):
    """Make `tmp_path` the image's own volume. Return a function that sets its source."""
    monkeypatch.setattr(data_folder, "is_in_image", lambda: True)
    monkeypatch.setattr(data_folder, "OWN_VOLUME", str(tmp_path))
    monkeypatch.setattr(data_folder, "KAFKA_VOLUME", f"{tmp_path}/var/lib/kafka/data")
    monkeypatch.setattr(data_folder, "_MOUNTS", tmp_path / "mountinfo")
    del mount
    return lambda source: (tmp_path / "mountinfo").write_text(f"9 1 8:1 {source} {tmp_path} rw\n")


def test_log_directory_without_a_volume_yields_to_the_images_volume(
    command, image_volume, tmp_path, monkeypatch
):
    image_volume("/anywhere")
    log_dir = tmp_path / "var/lib/kafka/data"
    log_dir.mkdir(parents=True)
    variables = {"KAFKA_LOG_DIRS": str(log_dir)}
    assert command.startup_config(variables=variables).data == tmp_path / "tidings-data"
    monkeypatch.setattr(os.path, "ismount", log_dir.parent.__eq__)
    assert command.startup_config(variables=variables).data == log_dir / "tidings-data"


@pytest.mark.parametrize(("name", "parent"), [("records", "."), ("5e" * 32, "kafka")])
def test_mounted_volume_replaces_only_an_anonymous_one(command, image_volume, mount, name, parent):
    image_volume(f"/var/lib/docker/volumes/{name}/_data")
    mount("/kafka")
    Path("tidings-data").mkdir()
    assert command.startup_config().data.absolute() == Path(parent, "tidings-data").absolute()


def test_volume_with_kafka_data_in_a_subfolder_is_rejected(command, mount, tmp_path):
    mount("/kafka")
    (tmp_path / "kafka/kafka-logs-4f2a").mkdir(parents=True)
    (tmp_path / "kafka/kafka-logs-4f2a/meta.properties").touch()
    assert "holds the data of Apache Kafka" in command.usage_error()


@pytest.mark.parametrize(
    ("host", "zookeeper", "is_rejected"),
    [
        ("kafka2", "zookeeper:2181", True),
        ("kafka2", "zoo2:2181,zoo1:2181", True),
        ("broker-10", "zookeeper:2181", True),
        ("kafka2", "zookeeper2:2181", False),
        ("kafka2", "zookeeper:2181/second", False),
        ("kafka7", "zookeeper:2181", False),
        ("kafka", "zookeeper:2181", False),
    ],
)
def test_standalone_broker_sharing_zookeeper_is_rejected(command, host, zookeeper, is_rejected):
    variables = {
        "KAFKA_BROKER_ID": "2",
        "KAFKA_ZOOKEEPER_CONNECT": zookeeper,
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://{host}:9092",
    }
    result = command(variables=variables)
    assert result.exit_code == (2 if is_rejected else 0)
    assert ("another broker" if is_rejected else "broker 2 runs alone") in result.stderr


@pytest.mark.parametrize(
    ("variables", "policy"),
    [
        ({"KAFKA_CREATE_TOPICS": "a:5:1, b:2:1:compact,\nc,"}, "compact"),
        (
            {
                "KAFKA_CREATE_TOPICS": "a:5:1\nb:2:1:compact,delete\nc",
                "KAFKA_CREATE_TOPICS_SEPARATOR": "$'\n'",
            },
            "compact,delete",
        ),
    ],
)
def test_create_topics_variable_declares_topics(command, variables, policy):
    assert command.startup_config(variables=variables).settings.declared_topics == (
        DeclaredTopic("a", 5, 1, ()),
        DeclaredTopic("b", 2, 1, (("cleanup.policy", policy),)),
        DeclaredTopic("c", None, 1, ()),
    )


@pytest.mark.parametrize(
    ("variable", "value"),
    [
        ("KAFKA_OFFSET_METADATA_MAX_BYTES", "hunter2"),
        ("KAFKA_SUPER_USERS", "User:admin"),
        ("KAFKA_OPTS", "-javaagent:/jmx.jar=7071:hunter2"),
        ("HOSTNAME_COMMAND", "echo hunter2"),
    ],
)
def test_ignored_behavioral_setting_gets_separate_warning(command, variable, value):
    log = command(variables={variable: value, "KAFKA_HEAP_OPTS": "-Xmx1g"}).stderr
    (warning,) = (line for line in log.splitlines() if "WARNING" in line.upper())
    assert f"{variable} has no effect" in warning
    assert "KAFKA_HEAP_OPTS" not in warning
    assert "hunter2" not in log


def test_container_network_is_assumed_except_in_kubernetes(command):
    outside = {"KUBERNETES_SERVICE_HOST": None}
    assert command.startup_config(variables=outside).settings.container_network is not None
    pod = {"KUBERNETES_SERVICE_HOST": "10.0.0.1"}
    assert command.startup_config(variables=pod).settings.container_network is None
    assert (
        command.startup_config("--no-kafka-environment", file="").settings.container_network is None
    )


def test_log_directory_with_kafka_data_is_rejected(command, tmp_path):
    (tmp_path / "meta.properties").touch()
    assert "holds the data of Apache Kafka" in command.usage_error(file=f"log.dirs={tmp_path}")


@pytest.mark.parametrize(
    "value", ["cleanup.policy", "colour=red", "retention.ms=1", "segment.ms=x"]
)
def test_invalid_topic_default_is_rejected(command, value):
    assert "--topic-defaults" in command.usage_error("--topic-defaults", value)


@pytest.mark.parametrize(
    ("line", "field", "value"),
    [
        ("group.min.session.timeout.ms=0", "group_session_timeout_min_ms", 0),
        ("connections.max.idle.ms=-1", "idle_patience_s", -0.001),
        ("connections.max.idle.ms=100", "idle_patience_s", 0.1),
        ("log.cleaner.backoff.ms=0", "compaction_interval_ms", 0),
        (f"log.retention.check.interval.ms={2**63 - 1}", "retention_check_interval_ms", 2**63 - 1),
        ("log.retention.bytes=-2", "retention_bytes", -2),
        ("max.connections.per.ip.overrides=[::1]:7", "connections_per_ip_overrides", "[::1]:7"),
    ],
)
def test_edge_values_valid_in_kafka_are_accepted(command, line, field, value):
    assert getattr(command.startup_config(file=line).settings, field) == value


@pytest.mark.parametrize("prefix", ["", "failed-"])
@pytest.mark.parametrize("image", [None, "KAFKA_", "KAFKA_CFG_"])
def test_dead_letter_settings_apply_also_with_an_empty_prefix(command, prefix, image):
    properties = {
        "errors.deadletterqueue.auto.create.topics.enable": "true",
        "errors.deadletterqueue.topic.name.prefix": prefix,
    }
    if image:
        variables = {image + name.upper().replace(".", "_"): v for name, v in properties.items()}
        settings, _ = command.startup_config(variables=variables)
    else:
        settings, _ = command.startup_config(file="\n".join(map("=".join, properties.items())))
    assert (settings.dead_letter_auto_create, settings.dead_letter_topic_prefix) == (True, prefix)

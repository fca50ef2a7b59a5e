"""The table of broker configs, compared with Apache Kafka 4.2 and with `BrokerSettings`."""

import json
from pathlib import Path

import pytest

from tidings.cli.settings.serve import FIELDS
from tidings.kafka.configs.broker_configs import BROKER_CONFIGS, CLUSTER_CONFIGS, Start
from tidings.kafka.configs.cluster_configs import parse_cluster_configs
from tidings.kafka.known_brokers import Listener
from tidings.kafka.settings import BrokerSettings, ListenerSettings
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.protocol.security.settings import ClientAuth, LoginSettings, TlsSettings, TokenSettings

KAFKA_DYNAMIC_CONFIGS: dict[str, str | None] = json.loads(
    Path(__file__).with_name("kafka_changeable_configs.json").read_text()
)
"""Apache Kafka's dynamic broker configs and their defaults."""

STATIC_PREFIXES = ("ssl.", "sasl.", "listener", "metric.reporters", "principal.")
"""Prefixes of configs that are dynamic in Kafka, but that Tidings cannot apply at runtime."""

CLIENT = Listener("broker.test", 9092)


def describe(settings: BrokerSettings, rack: str | None = None) -> dict[str, str | None]:
    start = Start(settings, CLIENT, rack)
    return {name: row.at_start(start) for name, row in BROKER_CONFIGS.items()}


@pytest.mark.parametrize("name", KAFKA_DYNAMIC_CONFIGS)
def test_kafka_dynamic_configs_are_accepted_with_kafka_defaults(name: str) -> None:
    if name.startswith((*STATIC_PREFIXES, "config.providers")):
        assert name not in CLUSTER_CONFIGS
        return
    default = KAFKA_DYNAMIC_CONFIGS[name]
    if default is not None and name != "max.connections":
        assert normalize(CLUSTER_CONFIGS[name].default) == normalize(default)
        assert parse_cluster_configs({name: default})


def normalize(value: str) -> float | str:
    try:
        return float(value)
    except ValueError:
        return value


def test_configs_backed_by_settings_report_their_defaults() -> None:
    settings = BrokerSettings()
    rows = [row for row in BROKER_CONFIGS.values() if row.field]
    assert len(rows) > 15
    assert {row.field for row in rows} <= set(FIELDS.values())
    configs = describe(settings)
    assert all(configs[row.name] == row.default for row in rows)


def test_described_configs_reflect_the_startup_settings() -> None:
    tls = TlsSettings(Path("broker.pem"), client_auth=ClientAuth.REQUIRED)
    login = LoginSettings(("PLAIN",), reauth_ms_max=7000, tokens=TokenSettings("keys.json"))
    listener = ListenerSettings("in", "::1", 1, protocol=SecurityProtocol.SASL_SSL)
    configs = describe(
        BrokerSettings(
            node_id=4,
            idle_patience_s=1.5,
            connections_max=12,
            compaction_interval_ms=77,
            retention_ms=-1,
            transaction_timeout_max_ms=1234,
            group_consumer_session_timeout_ms=9000,
            tls=tls,
            login=login,
            listeners=(listener,),
        ),
        rack="zone a",
    )
    expected = {
        "broker.id": "4",
        "broker.rack": "zone a",
        "connections.max.idle.ms": "1500",
        "connections.max.reauth.ms": "7000",
        "group.share.session.timeout.ms": "9000",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,in:SASL_SSL",
        "listeners": "PLAINTEXT://127.0.0.1:9092,in://[::1]:1",
        "log.cleaner.backoff.ms": "77",
        "log.retention.ms": "-1",
        "max.connections": "12",
        "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
        "ssl.client.auth": "required",
        "transaction.max.timeout.ms": "1234",
    }
    assert {name: configs[name] for name in expected} == expected


def test_protocol_map_lists_plaintext_once() -> None:
    settings = BrokerSettings(listeners=(ListenerSettings("PLAINTEXT", "127.0.0.1", 9093),))
    assert describe(settings)["listener.security.protocol.map"] == "PLAINTEXT:PLAINTEXT"

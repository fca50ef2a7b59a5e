"""Topic configs, compared with Apache Kafka's."""

from pathlib import Path

import msgspec
import pytest

from tidings.inputs.config_type import VALUE_CHARACTERS_MAX, InvalidConfig, Treatment
from tidings.inputs.topic_configs import OWN_CONFIGS, TOPIC_CONFIGS
from tidings.topics.configs import parse_configs

RECORDED = Path(__file__).with_name("kafka_topic_configs.json")
"""Name, type and default of each topic config, from a DescribeConfigs response of Kafka 4.2.0.

The four that Kafka 4.4.0 added are from its `LogConfig.configKeys()`.
"""


def test_config_names_types_and_defaults_match_kafka() -> None:
    recorded = msgspec.json.decode(RECORDED.read_bytes())
    assert [
        {"name": config.name, "type": config.type, "default": config.default}
        for config in TOPIC_CONFIGS.values()
        if config.name not in OWN_CONFIGS
    ] == recorded


@pytest.mark.parametrize("name", TOPIC_CONFIGS)
def test_every_default_is_a_valid_value(name: str) -> None:
    default = TOPIC_CONFIGS[name].default
    assert parse_configs({name: default}) == {name: default}


@pytest.mark.parametrize(
    ("name", "given", "stored"),
    [
        ("retention.ms", " 100 ", "100"),
        ("retention.ms", "+5", "5"),
        ("retention.ms", "-1", "-1"),
        ("retention.ms", str(2**63 - 1), str(2**63 - 1)),
        ("retention.bytes", "-1", "-1"),
        ("max.message.bytes", "0", "0"),
        ("preallocate", "TRUE", "true"),
        ("min.cleanable.dirty.ratio", "1e-1", "0.1"),
        ("cleanup.policy", "delete, compact", "delete,compact"),
        ("cleanup.policy", "delete,delete", "delete"),
        ("cleanup.policy", "compact", "compact"),
        ("cleanup.policy", "", ""),
        ("message.timestamp.type", "LogAppendTime", "LogAppendTime"),
        ("leader.replication.throttled.replicas", "*", "*"),
        ("leader.replication.throttled.replicas", "0:1,1:1", "0:1,1:1"),
        ("unclean.leader.election.enable", "true", "true"),
        ("compression.zstd.level", "-7", "-7"),
        ("table.interval", " 10s ", "10s"),
        ("table.interval", "60000", "60000"),
        ("table.retention", "30d", "30d"),
        ("table.retention", "-1", "-1"),
    ],
)
def test_valid_config_value_is_normalized(name: str, given: str, stored: str) -> None:
    assert parse_configs({name: given}) == {name: stored}


@pytest.mark.parametrize(
    ("name", "given"),
    [
        ("retention.ms", ""),
        ("retention.ms", "abc"),
        ("retention.ms", "1e3"),
        ("retention.ms", "-2"),
        ("retention.ms", str(2**63)),
        ("retention.ms", "9" * 40),
        ("max.message.bytes", "-1"),
        ("max.message.bytes", str(2**31)),
        ("segment.bytes", "1048575"),
        ("compression.zstd.level", "23"),
        ("compression.gzip.level", "0"),
        ("compression.gzip.level", "-0"),
        ("max.decompressed.message.bytes", "0"),
        ("remote.copy.lag.ms", "-2"),
        ("preallocate", "yes"),
        ("cleanup.policy", "shred"),
        ("message.timestamp.type", "logappendtime"),
        ("min.cleanable.dirty.ratio", "1.5"),
        ("min.cleanable.dirty.ratio", "nan"),
        ("min.cleanable.dirty.ratio", "half"),
        ("leader.replication.throttled.replicas", "0:1,x"),
        ("table.interval", "999"),
        ("table.interval", "2d"),
        ("table.retention", "59m"),
        ("table.retention", "-2"),
        ("table.interval", "soon"),
        ("table.interval", "1 fortnight"),
    ],
)
def test_invalid_value_error_names_the_config(name: str, given: str) -> None:
    with pytest.raises(
        InvalidConfig, match=rf"^Invalid value .*for configuration {name}: expected "
    ):
        parse_configs({name: given})


@pytest.mark.parametrize(
    ("name", "given", "reason"),
    [
        ("remote.storage.enable", "true", "tiered"),
    ],
)
def test_unsupported_feature_is_rejected_with_reason(name: str, given: str, reason: str) -> None:
    assert TOPIC_CONFIGS[name].treatment is Treatment.DEFAULT_ONLY
    with pytest.raises(
        InvalidConfig, match=f"^Invalid value {given} for configuration {name}: .*{reason}.*leave"
    ):
        parse_configs({name: given})


@pytest.mark.parametrize(
    ("name", "value"), [("min.insync.replicas", "2"), ("retention.bytes", "-2")]
)
def test_unusual_values_accepted_by_kafka_are_accepted(name: str, value: str) -> None:
    assert parse_configs({name: value}) == {name: value}


@pytest.mark.parametrize("name", ["nope", "message.format.version", "Retention.ms", ""])
def test_unknown_config_name_is_rejected(name: str) -> None:
    with pytest.raises(InvalidConfig, match=f"^Unknown topic config name: {name}$"):
        parse_configs({"retention.ms": "x", name: "1"})


def test_null_config_value_is_rejected() -> None:
    with pytest.raises(InvalidConfig, match=r"^Null value not supported for topic configs: a,b$"):
        parse_configs({"a": None, "retention.ms": "1", "b": None})


def test_overlong_value_is_rejected() -> None:
    with pytest.raises(InvalidConfig, match=r"more than \d+ characters"):
        parse_configs({"cleanup.policy": "delete," * VALUE_CHARACTERS_MAX})

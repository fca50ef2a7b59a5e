"""Resolution of topic configs from overrides and defaults."""

from tidings.inputs.config_type import Treatment
from tidings.inputs.topic_configs import (
    KAFKA_DEFAULTS,
    TOPIC_CONFIGS,
    VALIDATION_CONFIGS,
    TopicDefaults,
    field_of,
)


def test_every_supported_config_has_a_field() -> None:
    obeyed = [config for config in TOPIC_CONFIGS.values() if config.treatment is Treatment.OBEYED]
    missing = [config.name for config in obeyed if not hasattr(KAFKA_DEFAULTS, field_of(config))]
    assert missing == list(VALIDATION_CONFIGS)  # These share the field `schema_rules`.


def test_precedence_is_topic_then_cluster_then_static_default() -> None:
    defaults = TopicDefaults({"retention.ms": "1", "retention.bytes": "1", "segment.ms": "1"})
    overrides = {"segment.ms": "3", "table.interval": "2s"}
    assert defaults.resolve(overrides).retention_ms == 1
    defaults.update({"retention.ms": "2", "segment.ms": "2", "cleanup.policy": "compact, delete"})
    config = defaults.resolve(overrides)
    assert (config.retention_bytes, config.retention_ms, config.segment_ms) == (1, 2, 3)
    assert (config.compacts, config.deletes, config.table_interval_ms) == (True, True, 2000)
    defaults.update({})
    assert not defaults.resolve(overrides).compacts


def test_malformed_stored_value_falls_back_to_default() -> None:
    config = TopicDefaults({"retention.ms": "5"}).resolve(
        {"retention.ms": "x", "table.interval": "x"}
    )
    assert (config.retention_ms, config.table_interval_ms) == (5, 60_000)

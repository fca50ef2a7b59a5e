"""Turns Kafka's broker properties into settings of `tidings serve`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from tidings.deployment.stored_retention import NO_COMPACTION
from tidings.errors import InvalidRequest
from tidings.inputs.config_type import InvalidConfig
from tidings.inputs.deleting_configs import COARSER_UNITS
from tidings.inputs.quantities import plain_config
from tidings.inputs.setting_keys import ResolvedValue
from tidings.inputs.topic_configs import TOPIC_CONFIG_OF
from tidings.kafka.configs.broker_configs import BROKER_CONFIGS
from tidings.kafka.declarations import Unit
from tidings.kafka.settings import DeclaredTopic
from tidings.kafka_config.cluster_signs import ClusterIndicators, cluster_signs
from tidings.kafka_config.ignored import Ignored, sort_unused
from tidings.kafka_config.listeners import translate_listeners
from tidings.kafka_config.properties import Properties, Property
from tidings.kafka_config.security import (
    reject_unused,
    translate_acls,
    translate_tls_and_sasl,
    translate_users,
)
from tidings.kafka_config.topics import CREATE_TOPICS, translate_topics


@dataclass(frozen=True, slots=True)
class Translation:
    """The result of translating a set of properties."""

    settings: dict[str, ResolvedValue]
    """Keyed by Tidings setting key."""
    users: dict[str, str]
    """Passwords by user name."""
    log_dirs: Property | None
    topics: tuple[DeclaredTopic, ...]
    cluster_signs: ClusterIndicators
    ignored: Ignored


def translate(
    properties: Properties, fields: Mapping[str, str], listener_keys: Sequence[str]
) -> Translation:
    """Return the settings that are equivalent to Kafka's properties.

    `fields` maps setting keys to fields of `BrokerSettings`. `listener_keys` names the settings
    that can differ between listeners.

    Raises:
        UsageError: A property is invalid, or concerns security and cannot be honored.
    """
    listeners = translate_listeners(properties)
    signs = cluster_signs(properties, listeners.hosts)
    declarations, topics = properties.get(CREATE_TOPICS), translate_topics(properties)
    if declarations and any(topic.replication_factor > 1 for topic in topics):
        signs.certain.append(declarations)
    settings = {
        **listeners.settings,
        **translate_tls_and_sasl(properties, listeners, listener_keys),
        **translate_acls(properties),
        **translate_configs(properties, fields),
    }
    node_id = properties.get("node.id") or properties.get("broker.id")
    # -1 asks Kafka to generate an id.
    if node_id is not None and node_id.value != "-1":
        properties.take("node.id", "broker.id")
        settings["node_id"] = node_id.as_setting()
    if rack := properties.take("broker.rack"):
        settings["rack"] = rack.as_setting()
    users = translate_users(properties, listeners)
    log_dirs = properties.take("log.dirs", "log.dir")
    reject_unused(properties, listeners)
    return Translation(settings, users, log_dirs, topics, signs, sort_unused(properties))


def translate_configs(
    properties: Properties, fields: Mapping[str, str]
) -> dict[str, ResolvedValue]:
    """Consume the broker configs and topic defaults, and return them as settings.

    Raises:
        UsageError: A value is invalid.
    """
    _convert_units(properties)
    _translate_disabled_cleaner(properties)
    return {**_broker_configs(properties, fields), **_topic_defaults(properties)}


def _convert_units(properties: Properties) -> None:
    for name, alternatives in COARSER_UNITS.items():
        for alternative, unit_ms in alternatives.items():
            if (value := properties.take(alternative)) and properties.get(name) is None:
                try:
                    milliseconds = max(-1, int(value.value) * unit_ms)
                except ValueError:
                    raise value.error(f"{value.value!r} is not an integer.") from None
                properties.add(name, str(milliseconds), value.source)


def _translate_disabled_cleaner(properties: Properties) -> None:
    """Keep all records of compacted topics if Kafka would run no cleaner."""
    cleaner = properties.get("log.cleaner.enable")
    if cleaner is not None and cleaner.value.lower() == "false":
        properties.take("log.cleaner.enable")
        for name, value in NO_COMPACTION.items():
            properties.add(f"log.cleaner.{name}", value, cleaner.source)


def _broker_configs(properties: Properties, fields: Mapping[str, str]) -> dict[str, ResolvedValue]:
    keys = {field: key for key, field in fields.items()}
    settings = {}
    for name, config in BROKER_CONFIGS.items():
        if config.field in keys and (value := properties.take(name)):
            unit = "ms" if config.unit is Unit.SECONDS else ""
            settings[keys[config.field]] = value.as_setting(value.value + unit)
    return settings


def _topic_defaults(properties: Properties) -> dict[str, ResolvedValue]:
    pairs, sources = [], []
    for name, topic_config in TOPIC_CONFIG_OF.items():
        if value := properties.take(name):
            try:
                plain = BROKER_CONFIGS[name].parse(plain_config(name, value.value))
                pairs.append(f"{topic_config}={plain}")
            except (InvalidConfig, InvalidRequest) as error:
                raise value.error(f"{error}.") from error
            sources.append(value.source)
    return {"topic_defaults": ResolvedValue(", ".join(sources), ";".join(pairs))} if pairs else {}

"""Translates the configs that a Kafka cluster reports into those that its copy stores."""

from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from tidings.client.configs import Config
from tidings.deployment.stored_retention import BUILT_IN, KEEP_ALL, NO_COMPACTION, OFFSETS
from tidings.inputs.config_type import InvalidConfig, Removal, Treatment, split_list
from tidings.inputs.deleting_configs import (
    KEEPING_ALL,
    MIN_LAG,
    POLICY,
    SIZE,
    TIME,
    configs_of,
    defaults_in,
)
from tidings.inputs.topic_configs import TOPIC_CONFIGS, VALIDATION_SWITCHES

_RETENTION = configs_of(Removal.RETENTION)
_COMPACTION = configs_of(Removal.COMPACTION, Removal.TOMBSTONES)

TRANSLATIONS_MAX = 256
"""The number of cached translations. Every round describes all topics, and most are alike."""

_FORMER_LIMIT = "message.timestamp.difference.max.ms"
_SPLIT_LIMITS = ("message.timestamp.before.max.ms", "message.timestamp.after.max.ms")
"""The configs that have replaced `_FORMER_LIMIT` since Kafka 3.6."""


class TopicConfigs(NamedTuple):
    """The translation of a topic's configs."""

    stored: dict[str, str]
    unknown: tuple[str, ...]
    """The configs that could delete records, but are missing or invalid. They delete nothing."""
    notes: tuple[str, ...]
    """Sentences about the other configs that are not copied, or that may reject records."""


@lru_cache(TRANSLATIONS_MAX)
def topic_configs(effective: tuple[Config, ...]) -> TopicConfigs:
    """Return the configs to store with a topic. The result is shared, and must not be changed.

    Values that it inherits from the source's brokers become its own, unless they are our defaults
    too. The configs that can delete its records always do, so that no option of a broker
    deletes more.
    """
    by_name = {config.name: config for config in effective}
    if former := by_name.pop(_FORMER_LIMIT, None):
        by_name = dict.fromkeys(_SPLIT_LIMITS, former) | by_name
    policy = by_name[POLICY].value if POLICY in by_name else None
    deleting = _RETENTION + _COMPACTION if "compact" in split_list(policy or "") else _RETENTION
    stored, notes = {}, []
    for name, config in by_name.items():
        row = TOPIC_CONFIGS.get(name)
        if config.value is None or name.endswith(".throttled.replicas"):
            continue
        if row is None:
            if config.is_set:
                notes.append(f"Not copied: the topic config {name}, which Tidings does not have.")
            continue
        try:
            value = row.parse(config.value)
        except InvalidConfig as error:
            if name not in deleting:
                notes.append(f"Not copied: the topic config {name}. {error}.")
            continue
        differs = value != row.default and row.treatment is Treatment.OBEYED
        if config.is_set or differs or name in deleting:
            stored[name] = value
        if name in VALIDATION_SWITCHES and value == "true":
            notes.append(
                f"Copied: the topic config {name}. Tidings rejects new records without a "
                "registered schema, so its own registry must have the schemas."
            )
    unknown = tuple(name for name in deleting if name not in stored)
    stored |= {name: KEEPING_ALL[name] for name in unknown}
    if MIN_LAG in unknown:
        stored |= NO_COMPACTION  # The maximum lag must not be below the minimum.
    return TopicConfigs(stored, unknown, tuple(notes))


def has_cleaner(broker: Mapping[str, str]) -> bool:
    """Return whether a broker with these configs compacts topics."""
    return broker.get("log.cleaner.enable") != "false"


def without_compaction(stored: dict[str, str]) -> dict[str, str]:
    """Return a topic's configs with those that keep all records of a compacted topic."""
    return stored | NO_COMPACTION if "compact" in split_list(stored[POLICY]) else stored


def retention_defaults(broker: Mapping[str, str]) -> dict[str, str]:
    """Return the defaults to store with the data, given a broker's configs.

    A retention that the broker does not report is unlimited.
    """
    unlimited = {name: KEEP_ALL[name] for name in (TIME, SIZE, OFFSETS)}
    defaults = BUILT_IN | unlimited | defaults_in(broker)
    if broker.get(OFFSETS, "").isdecimal():
        defaults[OFFSETS] = broker[OFFSETS]
    return defaults

"""Translates the configs that a Kafka cluster reports into those that its copy stores."""

from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from itertools import product
from typing import NamedTuple

from tidings.client.configs import Config
from tidings.deployment.stored_retention import (
    BUILT_IN,
    KEEP_ALL,
    NO_COMPACTION,
    OFFSETS,
    POLICY,
    SIZE,
    TIME,
    TOPIC_DEFAULTS,
    TOPIC_RETENTION,
)
from tidings.inputs.config_type import InvalidConfig, Treatment, split_list
from tidings.inputs.topic_configs import TOPIC_CONFIGS, UNLIMITED, VALIDATION_SWITCHES

TOMBSTONES = "delete.retention.ms"
RETAINING = (*TOPIC_RETENTION, TOMBSTONES)
"""The configs for which a guess could delete what the source keeps."""

TRANSLATIONS_MAX = 256
"""The number of cached translations. Every round describes all topics, and most are alike."""

_FORMER_LIMIT = "message.timestamp.difference.max.ms"
_SPLIT_LIMITS = ("message.timestamp.before.max.ms", "message.timestamp.after.max.ms")
"""The configs that have replaced `_FORMER_LIMIT` since Kafka 3.6."""

_UNITS_MS = {"ms": 1, "minutes": 60_000, "hours": 3_600_000}
"""The suffixes of `log.retention` and `log.roll`, in order of precedence."""


class TopicConfigs(NamedTuple):
    """The translation of a topic's configs."""

    stored: dict[str, str]
    unknown: tuple[str, ...]
    """The configs among `RETAINING` that are missing or invalid, and so delete nothing."""
    notes: tuple[str, ...]
    """Sentences about the other configs that are not copied, or that may reject records."""


@lru_cache(TRANSLATIONS_MAX)
def topic_configs(effective: tuple[Config, ...]) -> TopicConfigs:
    """Return the configs to store with a topic. The result is shared, and must not be changed.

    Values that it inherits from the source's brokers become its own, unless they are our defaults
    too. Its retention always does, so that no option of a broker shortens it.
    """
    by_name = {config.name: config for config in effective}
    if former := by_name.pop(_FORMER_LIMIT, None):
        by_name = dict.fromkeys(_SPLIT_LIMITS, former) | by_name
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
            if name not in RETAINING:
                notes.append(f"Not copied: the topic config {name}. {error}.")
            continue
        differs = value != row.default and row.treatment is Treatment.OBEYED
        if config.is_set or differs or name in RETAINING:
            stored[name] = value
        if name in VALIDATION_SWITCHES and value == "true":
            notes.append(
                f"Copied: the topic config {name}. Tidings rejects new records without a "
                "registered schema, so its own registry must have the schemas."
            )
    compacts = "compact" in split_list(stored.get(POLICY, ""))
    tombstones = by_name.get(TOMBSTONES)
    is_inherited_default = stored.get(TOMBSTONES) == BUILT_IN[TOMBSTONES]
    if not compacts and is_inherited_default and tombstones and not tombstones.is_set:
        del stored[TOMBSTONES]
    unknown = tuple(n for n in (RETAINING if compacts else TOPIC_RETENTION) if n not in stored)
    return TopicConfigs(stored | {name: KEEP_ALL[name] for name in unknown}, unknown, tuple(notes))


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
    values = dict(broker)
    for prefix, suffix in product(("log.retention", "log.roll"), _UNITS_MS):
        with suppress(KeyError, ValueError):
            time_ms = max(int(broker[f"{prefix}.{suffix}"]) * _UNITS_MS[suffix], UNLIMITED)
            values.setdefault(f"{prefix}.ms", str(time_ms))
    defaults = BUILT_IN | {name: KEEP_ALL[name] for name in (TIME, SIZE, OFFSETS)}
    for name in TOPIC_DEFAULTS:
        row = TOPIC_CONFIGS[name]
        with suppress(KeyError, InvalidConfig):
            defaults[name] = row.parse(values[str(row.broker_name)])
    if broker.get(OFFSETS, "").isdecimal():
        defaults[OFFSETS] = broker[OFFSETS]
    return defaults

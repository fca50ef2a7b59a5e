"""The topic configs that decide when something is deleted, as the table of configs marks them."""

import math
from collections.abc import Mapping, Sequence
from contextlib import suppress

from tidings.inputs.config_type import InvalidConfig, Removal, duration_ms, split_list
from tidings.inputs.topic_configs import TOPIC_CONFIGS, UNLIMITED

TIME, SIZE, POLICY = "retention.ms", "retention.bytes", "cleanup.policy"
MIN_LAG, MAX_LAG = "min.compaction.lag.ms", "max.compaction.lag.ms"

KEEPING_ALL = {name: row.deletes.keeps_all for name, row in TOPIC_CONFIGS.items() if row.deletes}
"""Each such config, with the value that deletes the least."""

_MINUTE_MS = 60_000
_HOUR_MS = 60 * _MINUTE_MS

COARSER_UNITS = {
    "log.retention.ms": {"log.retention.minutes": _MINUTE_MS, "log.retention.hours": _HOUR_MS},
    "log.roll.ms": {"log.roll.hours": _HOUR_MS},
}
"""Kafka's fallbacks for a broker config in milliseconds, in order of precedence."""


def configs_of(*removals: Removal) -> tuple[str, ...]:
    """Return the names of the configs that control these kinds of removal."""
    rows = TOPIC_CONFIGS.items()
    return tuple(name for name, row in rows if row.deletes and row.deletes.by in removals)


def retained_by(name: str, value: str) -> float:
    """Return a valid limit as a number that is higher the less it deletes; no limit is infinite."""
    row = TOPIC_CONFIGS.get(name)
    number = duration_ms(value) if row and row.is_duration else float(value)
    return math.inf if number < 0 else number


def most_retaining(name: str, values: Sequence[str]) -> str:
    """Return the value of a config that deletes only what each of `values` would delete."""
    if name == POLICY:
        first, *others = map(split_list, values)
        return ",".join(item for item in first if all(item in other for other in others))
    return max(values, key=lambda value: retained_by(name, value))


def defaults_in(broker: Mapping[str, str]) -> dict[str, str]:
    """Return the valid defaults that a broker's configs set, by the name of the topic config."""
    values = dict(broker)
    for name, fallbacks in COARSER_UNITS.items():
        for fallback, unit_ms in fallbacks.items():
            with suppress(KeyError, ValueError):
                values.setdefault(name, str(max(int(broker[fallback]) * unit_ms, UNLIMITED)))
    defaults = {}
    for name in KEEPING_ALL:
        row = TOPIC_CONFIGS[name]
        with suppress(KeyError, InvalidConfig):
            defaults[name] = row.parse(values[str(row.broker_name)])
    return defaults

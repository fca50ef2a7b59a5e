"""Finds the records that a change of configs would delete, so that the user can be asked first."""

from collections.abc import Mapping, Sequence
from math import ceil, inf
from typing import NamedTuple
from uuid import UUID

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.configs import (
    Config,
    ConfigResourceType,
    describe_all_configs,
    describe_configs,
)
from tidings.client.errors import BrokerRefused
from tidings.client.record_counts import records_below
from tidings.client.topics import TopicSummary, offsets_of, sizes, summaries
from tidings.client.visibility import missing_right
from tidings.inputs.quantities import counted
from tidings.protocol.security.acls import ResourceType

_AGE, _SIZE, _POLICY = _NAMES = "retention.ms", "retention.bytes", "cleanup.policy"

_BROKER_PREFIX = "log."

_AGE_UNITS_MS = {"log.retention.minutes": 60_000, "log.retention.hours": 3_600_000}
"""Kafka's fallbacks for `log.retention.ms`, which it does not report as that config's default."""

Changes = Mapping[str, str | None]
"""New values by config name. None restores the default."""


class Loss(NamedTuple):
    """What a change would delete from a topic."""

    topic: str
    topic_id: UUID | None
    old_configs: dict[str, str | None]
    words: str
    """Empty if a limit becomes stricter, but no record exceeds it yet."""


class _Limits(NamedTuple):
    age_ms: float
    size_bytes: float
    compacts: bool


async def of_topic(cluster: Cluster, topic: str, changes: Changes, now_ms: int) -> list[Loss]:
    """Return the loss from a change of a topic's configs, if there is one.

    Raises:
        BrokerRefused: The topic does not exist, or the user may not change its configs.
    """
    if changes.keys().isdisjoint(_NAMES):
        return []
    configs = await describe_configs(cluster, ConfigResourceType.TOPIC, topic)
    old, new = _values(configs), await _new_values(cluster, configs, changes)
    if not _is_stricter(old, old | new):
        return []
    if summary := (await summaries(cluster, [topic])).get(topic):
        return [await _loss(cluster, summary, old, old | new, now_ms)]
    return [Loss(topic, None, old, f"{topic} may lose records. This user cannot count them.")]


async def of_brokers(cluster: Cluster, changes: Changes, now_ms: int) -> list[Loss]:
    """Return the losses from a change of the defaults, in the topics that have no own value.

    Raises:
        BrokerRefused: The user may not see the configs of brokers.
    """
    defaults = {n: changes[_BROKER_PREFIX + n] for n in _NAMES if _BROKER_PREFIX + n in changes}
    if not defaults:
        return []
    configs = [
        config._replace(name=config.name.removeprefix(_BROKER_PREFIX))
        for config in await _broker_configs(cluster)
    ]
    new, topics = await _new_values(cluster, configs, defaults), await summaries(cluster)
    described = await describe_all_configs(
        cluster.first, ConfigResourceType.TOPIC, [*topics], _NAMES
    )
    losses: list[Loss] = []
    has_hidden = False
    for name, own in described.items():
        if isinstance(own, BrokerRefused):
            has_hidden = True
            continue
        old = _values(own)
        inherited = {c.name: new[c.name] for c in own if c.name in new and not c.is_set}
        if _is_stricter(old, old | inherited):
            losses.append(await _loss(cluster, topics[name], old, old | inherited, now_ms))
    if has_hidden or await missing_right(cluster, ResourceType.TOPIC):
        losses.append(Loss("", None, {}, "Topics that this user cannot see may lose records."))
    return losses


def _values(configs: Sequence[Config]) -> dict[str, str | None]:
    return {config.name: config.value for config in configs if config.name in _NAMES}


async def _new_values(
    cluster: Cluster, configs: Sequence[Config], changes: Changes
) -> dict[str, str | None]:
    new = {
        config.name: config.default if changes[config.name] is None else changes[config.name]
        for config in configs
        if config.name in _NAMES and config.name in changes
    }
    if _AGE in new and new[_AGE] is None:
        new[_AGE] = await _default_age_ms(cluster)
    return new


async def _broker_configs(cluster: Cluster) -> list[Config]:
    node_id = (await cluster.metadata([])).brokers[0].node_id
    connection = await cluster.broker(node_id)
    return await describe_configs(cluster, ConfigResourceType.BROKER, str(node_id), at=connection)


async def _default_age_ms(cluster: Cluster) -> str:
    """Return the brokers' static retention, or else the worst case."""
    try:
        values = {config.name: config.value for config in await _broker_configs(cluster)}
    except BrokerRefused:
        return "0"
    ages_ms = (int(value) * ms for name, ms in _AGE_UNITS_MS.items() if (value := values.get(name)))
    return str(next(ages_ms, 0))


def _limits(configs: Changes) -> _Limits:
    """Parse the configs. The broker refuses an invalid number, so that one deletes nothing."""
    policy = configs.get(_POLICY)
    policy = "delete" if policy is None else policy
    texts = ((configs.get(name) or "").strip().removeprefix("+") for name in (_AGE, _SIZE))
    age_ms, size = (
        float(text) if text.isdecimal() and "delete" in policy else inf for text in texts
    )
    return _Limits(age_ms, size, "compact" in policy)


def _is_stricter(old_configs: Changes, new_configs: Changes) -> bool:
    old, new = _limits(old_configs), _limits(new_configs)
    return new.age_ms < old.age_ms or new.size_bytes < old.size_bytes or new.compacts > old.compacts


async def _loss(
    cluster: Cluster,
    topic: TopicSummary,
    old_configs: dict[str, str | None],
    new_configs: Changes,
    now_ms: int,
) -> Loss:
    old, new = _limits(old_configs), _limits(new_configs)
    starts = await offsets_of(cluster, [topic], admin.EARLIEST, is_complete=True)
    ends = await offsets_of(cluster, [topic], admin.LATEST, is_complete=True)
    new_starts = dict(starts)
    if new.age_ms < min(old.age_ms, now_ms):
        cutoff_ms = now_ms - int(new.age_ms)
        kept = await offsets_of(cluster, [topic], cutoff_ms, is_complete=True)
        new_starts = {key: ends[key] if first < 0 else first for key, first in kept.items()}
    is_estimate = False
    if new.size_bytes < old.size_bytes:
        sizes_bytes = await sizes(cluster, [topic]) or {}
        for key, start in starts.items():
            share = 1 - new.size_bytes / max(sizes_bytes.get(key, inf), 1)
            first = start + ceil((ends[key] - start) * share)
            if first > new_starts[key]:
                new_starts[key], is_estimate = first, True
    words = []
    if count := await records_below(cluster, topic, starts, ends, new_starts):
        amount = "Up to " * is_estimate + counted(count, "record")
        words.append(f"{amount} will be deleted from {topic.name}.")
    if new.compacts > old.compacts and starts != ends:
        words.append(f"Compaction will keep only the newest record of each key in {topic.name}.")
    if len(starts) < len(topic.leaders):
        words.append(f"Partitions of {topic.name} without a leader may lose records.")
    return Loss(topic.name, topic.topic_id, old_configs, " ".join(words))

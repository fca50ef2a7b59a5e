"""Finds what a change of configs would delete, so that the user can be asked first.

Where a value or the contents of a topic cannot be read, the worst case is assumed.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from math import ceil, inf
from typing import NamedTuple
from uuid import UUID

from tidings.client import admin
from tidings.client.changes.contents import Contents, read_contents
from tidings.client.changes.plan import Offsets
from tidings.client.cluster import Cluster
from tidings.client.configs import (
    ALL_BROKERS,
    Config,
    ConfigResourceType,
    describe_all_configs,
    describe_configs,
)
from tidings.client.errors import BrokerRefused
from tidings.client.record_counts import records_below
from tidings.client.topics import TopicSummary, offsets_of, sizes, summaries
from tidings.client.visibility import missing_right
from tidings.errors import InvalidRequest
from tidings.inputs.config_type import Removal, split_list
from tidings.inputs.deleting_configs import (
    KEEPING_ALL,
    MIN_LAG,
    POLICY,
    SIZE,
    TIME,
    configs_of,
    defaults_in,
    retained_by,
)
from tidings.inputs.quantities import config_in_words, counted
from tidings.inputs.topic_configs import (
    RETENTION_GROUPS,
    TABLE_ENABLE,
    TOPIC_CONFIG_OF,
    TOPIC_CONFIGS,
)
from tidings.protocol.security.acls import ResourceType

_NAMES = (*KEEPING_ALL, RETENTION_GROUPS, TABLE_ENABLE)

Changes = Mapping[str, str | None]
"""New values by config name. None restores the default."""


class Loss(NamedTuple):
    """What a change would delete from a topic."""

    topic: str
    topic_id: UUID | None
    old_configs: dict[str, str]
    words: str
    """Empty if a limit becomes stricter, but nothing exceeds it yet."""


type _Limits = dict[Removal, dict[str, float]]
"""The limits of each removal that is turned on, as `retained_by` returns them."""


async def of_topic(cluster: Cluster, topic: str, changes: Changes, now_ms: int) -> list[Loss]:
    """Return the loss from a change of a topic's configs, if there is one.

    Raises:
        BrokerRefused: The topic does not exist, or the user may not change its configs.
    """
    if changes.keys().isdisjoint(_NAMES):
        return []
    configs = await describe_configs(cluster, ConfigResourceType.TOPIC, topic)
    old = _values(configs)
    new = old | await _new_values(cluster, {c.name: c.default for c in configs}, changes)
    if not _stricter(*_both_limits(old, new)):
        return []
    if summary := (await summaries(cluster, [topic])).get(topic):
        return [await _loss(cluster, summary, old, new, now_ms)]
    return [Loss(topic, None, old, f"{topic} may lose records. This user cannot count them.")]


async def of_brokers(cluster: Cluster, name: str, changes: Changes, now_ms: int) -> list[Loss]:
    """Return the losses from a change of the defaults, in the topics that have no own value.

    `name` is a node id or `ALL_BROKERS`.

    Raises:
        BrokerRefused: The user may not see the configs of brokers.
    """
    changes = {TOPIC_CONFIG_OF.get(config, ""): value for config, value in changes.items()}
    if changes.keys().isdisjoint(_NAMES):
        return []
    defaults = {c.name: c.default for c in await _broker_configs(cluster, name)}
    if name != ALL_BROKERS:
        shared = await describe_configs(cluster, ConfigResourceType.BROKER, ALL_BROKERS)
        defaults |= {config.name: config.value for config in shared if config.is_set}
    restored = {TOPIC_CONFIG_OF.get(config, ""): value for config, value in defaults.items()}
    new, topics = await _new_values(cluster, restored, changes), await summaries(cluster)
    described = await describe_all_configs(
        cluster.first, ConfigResourceType.TOPIC, [*topics], _NAMES
    )
    losses: list[Loss] = []
    has_hidden = False
    for topic, own in described.items():
        if isinstance(own, BrokerRefused):
            has_hidden = True
            continue
        old = _values(own)
        inherited = old | {c.name: new[c.name] for c in own if c.name in new and not c.is_set}
        if _stricter(*_both_limits(old, inherited)):
            losses.append(await _loss(cluster, topics[topic], old, inherited, now_ms))
    if has_hidden or await missing_right(cluster, ResourceType.TOPIC):
        losses.append(Loss("", None, {}, "Topics that this user cannot see may lose records."))
    return losses


# The values before and after a change -----------------------------------------------------------


def _values(configs: Sequence[Config]) -> dict[str, str]:
    return {c.name: c.value for c in configs if c.name in _NAMES and c.value is not None}


async def _new_values(cluster: Cluster, defaults: Changes, changes: Changes) -> dict[str, str]:
    """Return the changed values of `_NAMES`, with the default in place of None."""
    new = {}
    for name in changes.keys() & _NAMES:
        value = defaults.get(name) if changes[name] is None else changes[name]
        new[name] = await _unreported_default(cluster, name) if value is None else value
    return new


async def _unreported_default(cluster: Cluster, name: str) -> str:
    """Return a default that its config does not report, or else the worst case.

    Kafka reports none if the brokers have it in another unit, such as `log.retention.hours`.
    """
    if TOPIC_CONFIGS[name].broker_name is None:
        return TOPIC_CONFIGS[name].default
    values = {}
    with suppress(BrokerRefused):
        configs = await _broker_configs(cluster, ALL_BROKERS)
        values = {c.name: value for c in configs if (value := c.default if c.is_set else c.value)}
    return defaults_in(values).get(name, "compact,delete" if name == POLICY else "0")


async def _broker_configs(cluster: Cluster, name: str) -> list[Config]:
    """Return the configs of a broker. Any broker stands for `ALL_BROKERS`."""
    node_id = int(name) if name else (await cluster.metadata([])).brokers[0].node_id
    connection = await cluster.broker(node_id)
    return await describe_configs(cluster, ConfigResourceType.BROKER, str(node_id), at=connection)


def _both_limits(old: Mapping[str, str], new: Mapping[str, str]) -> tuple[_Limits, _Limits]:
    """Return the limits before and after a change. The old ones spared the unfinished jobs."""
    old_limits = _limits(old)
    if _holders(old) - _holders(new):
        old_limits = {Removal.TABLE: old_limits.get(Removal.TABLE, {})}
    return old_limits, _limits(new)


def _holders(configs: Mapping[str, str]) -> set[str]:
    return set(split_list(configs.get(RETENTION_GROUPS, "")))


def _limits(configs: Mapping[str, str]) -> _Limits:
    policy = split_list(configs.get(POLICY, "delete"))
    is_on = {
        Removal.RETENTION: "delete" in policy,
        Removal.COMPACTION: "compact" in policy,
        Removal.TOMBSTONES: "compact" in policy,
        Removal.TABLE: configs.get(TABLE_ENABLE, "").strip().lower() == "true",
    }
    return {
        removal: {name: _limit(name, configs) for name in configs_of(removal) if name != POLICY}
        for removal in Removal
        if is_on[removal]
    }


def _limit(name: str, configs: Mapping[str, str]) -> float:
    try:
        return retained_by(name, configs.get(name, TOPIC_CONFIGS[name].default))
    except ValueError, InvalidRequest:
        return inf  # The broker refuses the value, so it deletes nothing.


def _stricter(old: _Limits, new: _Limits) -> dict[Removal, dict[str, float]]:
    """Return the new limits that delete more than the old ones."""
    stricter = {
        removal: {
            n: limit for n, limit in limits.items() if limit < old.get(removal, {}).get(n, inf)
        }
        for removal, limits in new.items()
    }
    return {removal: limits for removal, limits in stricter.items() if limits}


# What the new values would delete ---------------------------------------------------------------


class _Topic(NamedTuple):
    """A topic with the offsets of its partitions that have a leader."""

    cluster: Cluster
    summary: TopicSummary
    starts: Offsets
    ends: Offsets
    now_ms: int

    async def older_than(self, age_ms: float) -> Offsets:
        """Return the offsets before which all records have this age."""
        if age_ms >= self.now_ms:
            return self.starts
        cutoff_ms = self.now_ms - int(age_ms)
        firsts = await offsets_of(self.cluster, [self.summary], cutoff_ms, is_complete=True)
        return {key: self.ends[key] if first < 0 else first for key, first in firsts.items()}

    async def contents_before(self, ends: Offsets) -> Contents | None:
        """See `read_contents`."""
        return await read_contents(self.cluster, self.summary, self.starts, ends)


async def _loss(
    cluster: Cluster,
    summary: TopicSummary,
    old_configs: dict[str, str],
    new_configs: Mapping[str, str],
    now_ms: int,
) -> Loss:
    old, new = _both_limits(old_configs, new_configs)
    stricter = _stricter(old, new)
    starts = await offsets_of(cluster, [summary], admin.EARLIEST, is_complete=True)
    ends = await offsets_of(cluster, [summary], admin.LATEST, is_complete=True)
    topic, words = _Topic(cluster, summary, starts, ends, now_ms), []
    if Removal.RETENTION in stricter:
        limits, is_held = stricter[Removal.RETENTION], bool(_holders(new_configs))
        words += await _by_retention(topic, limits, is_held=is_held)
    if Removal.COMPACTION in new and Removal.COMPACTION not in old:
        words += await _by_first_compaction(topic)
    elif Removal.COMPACTION in stricter or Removal.TOMBSTONES in stricter:
        words += await _by_earlier_compaction(topic, new[Removal.COMPACTION][MIN_LAG], stricter)
    if Removal.TABLE in stricter:
        words += await _by_table_retention(topic, min(stricter[Removal.TABLE].values()))
    if len(starts) < len(summary.leaders):
        words.append(f"Partitions of {summary.name} without a leader may lose records.")
    return Loss(summary.name, summary.topic_id, old_configs, " ".join(words))


async def _by_retention(topic: _Topic, limits: Mapping[str, float], *, is_held: bool) -> list[str]:
    cluster, summary, starts, ends, _ = topic
    firsts, is_estimate = dict(await topic.older_than(limits.get(TIME, inf))), is_held
    if SIZE in limits:
        sizes_bytes = await sizes(cluster, [summary]) or {}
        for key, start in starts.items():
            share = 1 - limits[SIZE] / max(sizes_bytes.get(key, inf), 1)
            first = start + ceil((ends[key] - start) * share)
            if first > firsts[key]:
                firsts[key], is_estimate = first, True
    count = await records_below(cluster, summary, starts, ends, firsts)
    amount = "Up to " * is_estimate + counted(count, "record")
    exception = ", but no unfinished job" if is_held else ""
    return [f"{amount} will be deleted from {summary.name}{exception}."] if count else []


async def _by_first_compaction(topic: _Topic) -> list[str]:
    if topic.starts == topic.ends:
        return []
    return _compaction_words(topic, await topic.contents_before(topic.ends), when="")


async def _by_earlier_compaction(
    topic: _Topic, min_lag_ms: float, stricter: Collection[Removal]
) -> list[str]:
    """Describe the loss in a topic that is compacted already."""
    ends = await topic.older_than(min_lag_ms) if min_lag_ms else topic.ends
    contents, words = await topic.contents_before(ends), []
    may_compact = contents is None or contents.keyless or contents.replaced or contents.tombstones
    if Removal.COMPACTION in stricter and may_compact:
        words += _compaction_words(topic, contents, when="run sooner. It will ")
    if Removal.TOMBSTONES in stricter and (contents is None or contents.tombstones):
        words.append(
            f"The tombstones in {topic.summary.name} will be deleted sooner, so a consumer that "
            "lags may miss them."
        )
    return words


def _compaction_words(topic: _Topic, contents: Contents | None, *, when: str) -> list[str]:
    words = (
        f"Compaction will {when}keep only the newest record of each key in {topic.summary.name}, "
        "and delete all records without a key."
    )
    if contents and (count := contents.keyless + contents.replaced):
        words += f" That deletes {count:,} of {counted(contents.records, 'record')}."
    return [words]


async def _by_table_retention(topic: _Topic, age_ms: float) -> list[str]:
    """A client cannot read the table, so only a topic that still has all records can tell."""
    contents = await topic.contents_before(topic.ends)
    has_all = contents is not None and contents.records == sum(topic.ends.values())
    if has_all and contents and contents.oldest_ms > topic.now_ms - age_ms:
        return []
    age = config_in_words(TIME, str(int(age_ms)))
    return [f"Any rows older than {age} will be deleted from the table of {topic.summary.name}."]

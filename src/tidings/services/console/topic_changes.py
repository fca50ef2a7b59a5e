"""Plans the changes of a topic; see `changes`."""

from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial

from tidings.client import admin, topics
from tidings.client.changes import config_losses
from tidings.client.changes.plan import Plan, confirmed_offsets, nothing_to_do
from tidings.client.cluster import Cluster
from tidings.client.configs import ConfigResourceType, change_configs
from tidings.client.errors import BrokerRefused
from tidings.client.record_counts import records_below
from tidings.client.topics import PartitionKey, TopicSummary
from tidings.clock import SystemClock
from tidings.errors import Unavailable
from tidings.inputs.quantities import counted
from tidings.services.console.changes import Change
from tidings.services.console.configs import config_plan, plain


class Alteration(Change):
    """New configs or more partitions. A config set to null is reset to its default."""

    partitions: int | None = None
    configs: dict[str, str | None] = {}  # noqa: RUF012 -- msgspec copies it


class Purge(Change):
    """A deletion of records."""

    before: int | None = None
    """Each partition keeps its first record at or after this time. None deletes all records."""


async def alteration(cluster: Cluster, name: str, change: Alteration) -> Plan:
    """Plan to change configs, and to add partitions."""
    configs = plain(change.configs)
    losses = await config_losses.of_topic(cluster, name, configs, SystemClock().now_ms())
    save = partial(change_configs, cluster, ConfigResourceType.TOPIC, name, configs)
    plan = config_plan(change.configs, losses, save)

    async def act() -> AsyncIterator[str]:
        if configs:
            async for sentence in plan.act():
                yield sentence
        if change.partitions is not None:
            await topics.add_partitions(cluster, name, change.partitions)
            yield f"{name} has {counted(change.partitions, 'partition')}."

    return replace(plan, act=act)


async def deletion(cluster: Cluster, name: str, _change: Change) -> Plan:
    """Plan to delete a topic, even one whose partitions have no leaders."""
    topic = (await topics.summaries(cluster, [name])).get(name) or await described(cluster, name)
    starts = await topics.offsets_of(cluster, [topic], admin.EARLIEST)
    ends = await topics.offsets_of(cluster, [topic], admin.LATEST)
    known = {key: ends[key] for key in starts.keys() & ends.keys()}
    records = counted(await records_below(cluster, topic, starts, ends, known), "record")
    amount = records if len(known) == len(topic.leaders) else f"At least {records}"

    async def act() -> AsyncIterator[str]:
        await admin.delete_topic(cluster, name, topic.topic_id)
        yield f"Deleted {name}."

    words = f"{amount} and all committed offsets for the topic will be deleted."
    return Plan([words, "So will any records that arrive meanwhile."], act, topic.topic_id)


async def purge(cluster: Cluster, name: str, change: Purge) -> Plan:
    """Plan to delete the oldest records. Those that arrive after the question are kept."""
    topic = await described(cluster, name)
    starts = await all_offsets(cluster, topic, admin.EARLIEST)
    # The order matters: records that arrive between the two calls are newer than the time.
    ends = firsts = await all_offsets(cluster, topic, admin.LATEST)
    if change.before is not None:
        firsts = await all_offsets(cluster, topic, max(change.before, 0))
    firsts = {key: ends[key] if first < 0 else first for key, first in firsts.items()}
    confirmed = confirmed_offsets(change.confirmed)
    is_valid = confirmed and all(offset <= ends.get(key, -1) for key, offset in confirmed.items())
    wanted = confirmed if is_valid else firsts
    before = {key: offset for key, offset in wanted.items() if offset > starts[key]}
    if not before:
        return nothing_to_do("There are no such records.")
    records = counted(await records_below(cluster, topic, starts, ends, before), "record")

    async def act() -> AsyncIterator[str]:
        try:
            await topics.delete_records(cluster, name, {key[1]: before[key] for key in before})
        except BrokerRefused:
            now = await topics.offsets_of(cluster, [topic], admin.EARLIEST)
            if done := sum(before[key] <= now.get(key, -1) for key in before):
                yield f"Deleted the records of {done:,} of {counted(len(before), 'partition')}."
            raise
        yield f"Deleted {records}."

    lines = [
        f"Partition {key[1]}: offsets {starts[key]} to {offset - 1}"
        for key, offset in sorted(before.items())
    ]
    words = [f"{records} will be deleted. The topic is kept."]
    return Plan(words, act, topic.topic_id, lines=lines, offsets=wanted)


async def described(cluster: Cluster, name: str) -> TopicSummary:
    """Return a topic's metadata once it has leaders, or raise an error that says why not."""
    await cluster.leaders(name)
    return await topics.summary(cluster, name)


async def all_offsets(
    cluster: Cluster, topic: TopicSummary, time_ms: int
) -> dict[PartitionKey, int]:
    """Like `topics.offsets_of`, but raise an error instead of leaving a partition out."""
    offsets = await topics.offsets_of(cluster, [topic], time_ms, is_complete=True)
    if len(offsets) < len(topic.leaders):
        raise Unavailable(f"a partition of {topic.name} has no leader; try again later")
    return offsets

"""Plans to create, alter and delete a queue, whose parts `tidings.inputs.queues` defines."""

from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import replace

from kio.schema.errors import ErrorCode

from tidings.client import admin, topics
from tidings.client.changes.alterations import Alteration, plan_alteration
from tidings.client.changes.config_losses import Changes
from tidings.client.changes.groups import ActiveGroup
from tidings.client.changes.plan import Plan
from tidings.client.cluster import Cluster
from tidings.client.configs import ConfigResourceType, change_configs
from tidings.client.errors import BrokerRefused
from tidings.client.group_details import commit_all, committed_positions, group_offsets
from tidings.client.queues import check_queue, job_states, own_configs
from tidings.errors import Conflict
from tidings.inputs.quantities import counted
from tidings.inputs.queues import PARTITION_COUNT, Queue, is_queue, split_configs

_GROUP, _TOPIC = ConfigResourceType.GROUP, ConfigResourceType.TOPIC


async def plan_creation(
    cluster: Cluster, queue: Queue, partition_count: int | None, configs: Mapping[str, str]
) -> Plan:
    """Plan to create the missing parts of a queue. Adopting a topic with records needs consent.

    `configs` are plain values for the group and the topic of a new queue.

    Raises:
        Conflict: The group has another type, or has members that read the topic as it is now.
        BrokerRefused, InvalidRequest: For example, a name or a config is invalid.
    """
    name = queue.name
    await job_states(cluster, name)
    group, found = await admin.describe_group(cluster, name), await own_configs(cluster, queue)
    if not group.is_missing and group.type != admin.SHARE:
        raise Conflict(f"Group {name} exists, and is a {group.type} group. Choose another name.")
    missing, is_new = queue.missing_configs(found, configs), not is_queue(name, found.topic or {})
    if is_new and group.members:
        raise ActiveGroup(group)
    # The topic of the jobs comes last, because it marks the queue as created.
    parts = (
        (queue.letter_topic, PARTITION_COUNT, found.letters, missing.letters),
        (name, partition_count or PARTITION_COUNT, found.topic, missing.topic),
    )

    async def act() -> AsyncIterator[str]:
        for topic, count, own, wanted in parts:
            if own is None and wanted is not None:
                await _create(cluster, topic, count, wanted, is_try=True)
        if missing.group:
            await change_configs(cluster, _GROUP, name, missing.group)
        for topic, count, own, wanted in parts:
            if wanted is not None and not (
                own is None and await _create(cluster, topic, count, wanted)
            ):
                await change_configs(cluster, _TOPIC, topic, wanted)
        await _begin_group(cluster, name)
        yield f"created the queue {name}" if is_new else f"the queue {name} already exists"

    if not is_new or found.topic is None:
        return Plan([], act, destroys=False)
    (topic,) = await topics.existing_topics(cluster, [name])
    offsets = await group_offsets(cluster, name, [(name, n) for n in topic.leaders], is_share=True)
    own = [offset for offset in offsets if offset.topic == name]
    jobs = counted(sum(offset.lag + offset.uncommitted for offset in own), "record")
    has_records = len(own) < len(topic.leaders) or any(each.start < each.end for each in own)
    words = [f"The topic {name} exists. The queue will run {jobs} of it as jobs."]
    return Plan(words, act, topic.topic_id, destroys=has_records)


async def _create(
    cluster: Cluster, topic: str, count: int, configs: Mapping[str, str], *, is_try: bool = False
) -> bool:
    """Create a topic. Return False if a producer or the same command has just created it."""
    try:
        await admin.create_topic(cluster, topic, count, -1, configs, is_try=is_try)
    except BrokerRefused as refused:
        if refused.code is not ErrorCode.topic_already_exists:
            raise
        return False
    return True


async def _begin_group(cluster: Cluster, name: str) -> None:
    """Give the group a start offset in each partition that has none."""
    await admin.wait_until_served(cluster, name)
    begun = await committed_positions(cluster, name, is_share=True)
    leaders = {
        n: node for n, node in (await cluster.leaders(name)).items() if (name, n) not in begun
    }
    # A member begins a partition itself, at its first record.
    if leaders and not (await admin.describe_group(cluster, name)).members:
        starts = await admin.offsets(cluster, name, leaders, admin.EARLIEST)
        await commit_all(cluster, name, {(name, n): starts[n] for n in starts}, is_share=True)


async def plan_queue_alteration(
    cluster: Cluster, queue: Queue, changes: Changes, partitions: int | None, *, asks: bool
) -> Plan:
    """Plan to change the configs of a queue's group and topic. None restores the queue's default.

    Raises:
        NoQueue: There is no such queue.
    """
    await check_queue(cluster, queue.name)
    defaults = queue.group_configs | queue.topic_configs
    values = {
        name: defaults.get(name) if value is None else value for name, value in changes.items()
    }
    of_topic, of_group = split_configs(values)
    alterations = [
        Alteration(_GROUP, queue.name, of_group, asks=asks),
        Alteration(_TOPIC, queue.name, of_topic, partitions, asks=asks),
    ]
    plans = [await plan_alteration(cluster, a) for a in alterations if a.configs or a.partitions]

    async def act() -> AsyncIterator[str]:
        for plan in plans:
            async for sentence in plan.act():
                yield sentence

    # Only a change of the topic can delete something.
    return replace(plans[-1], act=act)


async def plan_queue_deletion(cluster: Cluster, queue: Queue) -> Plan:
    """Plan to delete a queue with its jobs and dead letters.

    Raises:
        NoQueue: There is no such queue.
        ActiveGroup: Workers are running.
    """
    name = queue.name
    await check_queue(cluster, name)
    group, found = await admin.describe_group(cluster, name), await own_configs(cluster, queue)
    if group.members:
        raise ActiveGroup(group)
    has_letters = found.letters is not None and queue.has_own_letters(found.group)
    parts = await topics.existing_topics(cluster, [queue.letter_topic] * has_letters + [name])

    async def act() -> AsyncIterator[str]:
        if group.type == admin.SHARE:
            await admin.delete_group(cluster, name)
            yield f"Deleted the group {name}."
        for topic in parts:
            if topic.name == name and found.group:
                await change_configs(cluster, _GROUP, name, dict.fromkeys(found.group))
            # The topic of the jobs goes last, so that an interrupted deletion can be repeated.
            await admin.delete_topic(cluster, topic.name, topic.topic_id)
            yield f"Deleted the topic {topic.name}."

    words = await _losses(cluster, name, parts)
    return Plan([words], act, [topic.topic_id for topic in parts])


async def _losses(cluster: Cluster, name: str, parts: Sequence[topics.TopicSummary]) -> str:
    *letters, jobs = parts
    offsets = await group_offsets(cluster, name, [(name, n) for n in jobs.leaders], is_share=True)
    unfinished = sum(each.lag + each.uncommitted for each in offsets if each.topic == name)
    starts = await topics.offsets_of(cluster, letters, admin.EARLIEST, is_complete=True)
    ends = await topics.offsets_of(cluster, letters, admin.LATEST, is_complete=True)
    dead = counted(sum(ends.values()) - sum(starts.values()), "dead letter")
    return f"{counted(unfinished, 'unfinished job')} and {dead} will be deleted."

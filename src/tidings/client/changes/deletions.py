"""Plans to delete a topic, a group, or a group's offsets in a topic.

A front end that does not ask passes `asks=False`. The plan then says nothing about what is lost,
and so needs no request and no right beyond those of the deletion. The broker's own refusals apply.
"""

from collections.abc import AsyncIterator, Collection, Sequence
from uuid import UUID

from tidings.client import admin, group_details, topics
from tidings.client.changes.groups import ActiveGroup, committed_facts, hidden_topics, line_of
from tidings.client.changes.plan import Plan, nothing_to_do
from tidings.client.cluster import Cluster
from tidings.client.group_details import GroupOffset
from tidings.client.record_counts import records_below
from tidings.client.share_offsets import forget_share_topic
from tidings.inputs.quantities import counted


async def plan_topic_deletion(cluster: Cluster, name: str, *, asks: bool = True) -> Plan:
    """Plan to delete a topic, even one whose partitions have no leaders.

    Raises:
        BrokerRefused: The topic does not exist.
    """
    topic_id: UUID | None = None

    async def act() -> AsyncIterator[str]:
        await admin.delete_topic(cluster, name, topic_id)
        yield f"Deleted {name}."

    if not asks:
        return Plan([], act)
    (topic,) = await topics.existing_topics(cluster, [name])
    topic_id = topic.topic_id
    starts = await topics.offsets_of(cluster, [topic], admin.EARLIEST)
    ends = await topics.offsets_of(cluster, [topic], admin.LATEST)
    known = {key: ends[key] for key in starts.keys() & ends.keys()}
    records = counted(await records_below(cluster, topic, starts, ends, known), "record")
    amount = records if len(known) == len(topic.leaders) else f"At least {records}"
    words = f"{amount} and all committed offsets for the topic will be deleted."
    return Plan([words, "So will any records that arrive meanwhile."], act, topic_id)


async def plan_group_deletion(cluster: Cluster, group: str, *, asks: bool = True) -> Plan:
    """Plan to delete a group with its offsets.

    Raises:
        ActiveGroup: The group has members.
        BrokerRefused: The group does not exist.
    """

    async def act() -> AsyncIterator[str]:
        await admin.delete_group(cluster, group)
        yield f"Deleted {group}."

    if not asks:
        return Plan([], act)
    info = await admin.existing_group(cluster, group)
    if info.members:
        raise ActiveGroup(info)
    is_share = info.type == admin.SHARE
    offsets = await group_details.group_offsets(cluster, group, is_share=is_share)
    words = _loss(offsets, is_share=is_share) + await hidden_topics(
        cluster, "lose their offsets too"
    )
    return Plan(words, act, (committed_facts(offsets), is_share), lines=[*map(line_of, offsets)])


async def plan_offsets_deletion(
    cluster: Cluster, group: str, topic: str, *, unasked_partitions: Collection[int] | None = None
) -> Plan:
    """Plan to delete a group's offsets in a topic.

    Kafka's tool does not ask, and names the partitions of a consumer group: `unasked_partitions`.

    Raises:
        ActiveGroup: The group's members keep the broker from deleting these offsets.
        BrokerRefused: The group does not exist.
    """
    numbers, is_share = unasked_partitions or (), False

    async def act() -> AsyncIterator[str]:
        if is_share:
            await forget_share_topic(cluster, group, topic)
        else:
            await group_details.forget_topic(cluster, group, topic, numbers)
        yield f"Deleted the offsets in {topic}."

    if unasked_partitions is not None:
        return Plan([], act)
    info = await admin.existing_group(cluster, group)
    is_share = info.type == admin.SHARE
    # Only a share group must be empty. Others may keep their members if those read other topics.
    if info.members and (is_share or await _may_be_reading(cluster, group, topic)):
        raise ActiveGroup(info)
    offsets = await group_details.group_offsets(cluster, group, only=topic, is_share=is_share)
    if not offsets:
        return nothing_to_do(f"{group} has no offsets in {topic}.")
    numbers = [offset.partition for offset in offsets]
    facts = committed_facts(offsets), is_share
    return Plan(_loss(offsets, is_share=is_share), act, facts, lines=[*map(line_of, offsets)])


async def _may_be_reading(cluster: Cluster, group: str, topic: str) -> bool:
    """Whether a group with members reads a topic. During a rebalance, it may be about to."""
    details = await group_details.group_details(cluster, group)
    assigned = (name for member in details.members for name, _ in member.partitions)
    return details.state != "Stable" or topic in assigned


def _loss(offsets: Sequence[GroupOffset], *, is_share: bool) -> list[str]:
    config = "share.auto.offset.reset" if is_share else "auto.offset.reset"
    return [
        f"The offsets of {counted(len(offsets), 'partition')} will be deleted.",
        f"Consumers will then start according to {config}.",
    ]

"""Plans the changes of a group's offsets; see `changes`."""

from collections.abc import AsyncIterator, Sequence
from typing import Literal

from starlette.exceptions import HTTPException

from tidings.client import admin, group_details
from tidings.client.changes.plan import Plan, confirmed_offsets, nothing_to_do
from tidings.client.cluster import Cluster
from tidings.client.group_details import GroupOffset
from tidings.client.share_offsets import forget_share_topic
from tidings.client.topics import PartitionKey, TopicSummary
from tidings.client.visibility import missing_right
from tidings.errors import Unavailable
from tidings.inputs.quantities import counted
from tidings.protocol.security.acls import ResourceType
from tidings.services.console.changes import Change
from tidings.services.console.topic_changes import all_offsets, described


class Reset(Change):
    """A reset of a group's offsets."""

    to: Literal["start", "end", "time", "offset", "by"]
    value: int | None = None
    """A timestamp in milliseconds since the epoch, an offset, or a number of records."""
    topic: str | None = None
    """None for all partitions of the topics in which the group has an offset."""
    partition: int | None = None


class Deletion(Change):
    """A deletion of a group, or of its offsets in one topic."""

    topic: str | None = None


async def reset(cluster: Cluster, group: str, change: Reset) -> Plan:
    """Plan to move offsets."""
    if change.value is None and change.to not in ("start", "end"):
        raise HTTPException(400, "Enter the time, the offset or the number of records.")
    info = await admin.describe_group(cluster, group)
    _check_stopped(info)
    is_share = info.type == admin.SHARE
    topics, positions = await _chosen(cluster, group, change, is_share=is_share)
    targets, confirmed = (
        await _targets(cluster, topics, positions, change),
        confirmed_offsets(change.confirmed),
    )
    for position in positions:
        key = position.topic, position.partition
        if position.start <= confirmed.get(key, -1) <= position.end:
            targets[key] = confirmed[key]
    # A share group may have finished records after its offset, which a reset delivers again.
    moves = [
        (p, targets[p[:2]]) for p in positions if not p.committed == p.finished == targets[p[:2]]
    ]
    hidden = await _hidden(cluster, "are left out") if change.topic is None else []
    if not moves:
        return nothing_to_do(" ".join(["The offsets are already there.", *hidden]))

    async def act() -> AsyncIterator[str]:
        for topic in topics:
            if offsets := {p[:2]: to for p, to in moves if p.topic == topic.name}:
                await group_details.commit_all(cluster, group, offsets, is_share=is_share)
                yield f"Reset {counted(len(offsets), 'partition')} of {topic.name}."

    steps = [to - max(p.finished, p.start) for p, to in moves if p.committed is not None]
    words = [f"{counted(len(moves), 'partition')} will be reset."]
    if skipped := sum(step for step in steps if step > 0):
        words.append(f"The group will skip {counted(skipped, 'record')}.")
    if repeated := sum(-step for step in steps if step < 0):
        words.append(f"The group will read {counted(repeated, 'record')} again.")
    lines = [f"{_line(position)} → {to}" for position, to in moves]
    facts = [topic.topic_id for topic in topics], _committed(positions), is_share
    return Plan([*words, *hidden], act, facts, lines=lines, offsets=targets)


async def deletion(cluster: Cluster, group: str, change: Deletion) -> Plan:
    """Plan to delete a group, or its offsets in one topic."""
    await group_details.group_details(cluster, group)  # This fails for a missing group.
    topic, info = change.topic, await admin.describe_group(cluster, group)
    is_share = info.type == admin.SHARE
    positions = await group_details.group_offsets(cluster, group, only=topic, is_share=is_share)
    if topic is None:
        _check_stopped(info)
    elif not positions:
        return nothing_to_do(f"{group} has no offsets in {topic}.")

    async def act() -> AsyncIterator[str]:
        if topic is None:
            await admin.delete_group(cluster, group)
        elif is_share:
            await forget_share_topic(cluster, group, topic)
        else:
            await group_details.forget_topic(
                cluster, group, topic, [p.partition for p in positions]
            )
        yield f"Deleted {group}." if topic is None else f"Deleted the offsets in {topic}."

    config = "share.auto.offset.reset" if is_share else "auto.offset.reset"
    words = [
        f"The offsets of {counted(len(positions), 'partition')} will be deleted.",
        f"Consumers will then start according to {config}.",
        *(await _hidden(cluster, "lose their offsets too") if topic is None else []),
    ]
    return Plan(words, act, (_committed(positions), is_share), lines=[*map(_line, positions)])


def _check_stopped(group: admin.GroupInfo) -> None:
    if group.members:
        members = counted(len(group.members), "member")
        raise HTTPException(409, f"The group has {members}. Stop all its consumers first.")


async def _hidden(cluster: Cluster, fate: str) -> list[str]:
    is_limited = await missing_right(cluster, ResourceType.TOPIC)
    return [f"Any topics that you may not describe {fate}."] if is_limited else []


def _committed(positions: Sequence[GroupOffset]) -> list[tuple[str, int, int | None]]:
    return [(position.topic, position.partition, position.committed) for position in positions]


def _line(position: GroupOffset) -> str:
    offset = "no offset" if position.committed is None else f"offset {position.committed}"
    return f"{position.topic}, partition {position.partition}: {offset}"


async def _chosen(
    cluster: Cluster, group: str, change: Reset, *, is_share: bool
) -> tuple[list[TopicSummary], list[GroupOffset]]:
    """Return the topics and partitions to reset, including partitions without an offset."""
    if change.topic is None:
        known = await group_details.group_offsets(
            cluster, group, whole_topics=True, is_share=is_share
        )
        names = sorted({position.topic for position in known})
    else:
        names = [change.topic]
    topics = [await described(cluster, name) for name in names]
    keys = {
        (topic.name, number)
        for topic in topics
        for number in topic.leaders
        if change.partition in (None, number)
    }
    if not keys:
        raise HTTPException(404, "There is no such partition, or the group has no offsets.")
    found = await group_details.group_offsets(cluster, group, keys, is_share=is_share)
    positions = [position for position in found if position[:2] in keys]
    if len(positions) < len(keys):
        raise Unavailable("a partition has no leader; try again later")
    return topics, positions


async def _targets(
    cluster: Cluster,
    topics: Sequence[TopicSummary],
    positions: Sequence[GroupOffset],
    change: Reset,
) -> dict[PartitionKey, int]:
    """Return each partition's new offset, clamped to its start and end offsets."""
    value = change.value or 0
    by_time: dict[PartitionKey, int] = {}
    if change.to == "time":
        for topic in topics:
            by_time |= await all_offsets(cluster, topic, max(value, 0))
    targets: dict[PartitionKey, int] = {}
    for position in positions:
        key = position.topic, position.partition
        now = position.start if position.committed is None else position.committed
        target = {
            "start": position.start,
            "end": position.end,
            "time": position.end if by_time.get(key, -1) < 0 else by_time[key],
            "offset": value,
            "by": now + value,
        }[change.to]
        targets[key] = min(max(target, position.start), position.end)
    return targets

"""Parses the changes of a group's offsets; see `changes`."""

from typing import Literal

from starlette.exceptions import HTTPException

from tidings.client.changes import deletions, resets
from tidings.client.changes.plan import Plan
from tidings.client.cluster import Cluster
from tidings.client.positions import AtOffset, AtTime, Position
from tidings.inputs.numbers import INT64_MAX, read_whole_number
from tidings.services.console.changes import Change
from tidings.services.console.responses import TypedNumber


class Reset(Change):
    """A reset of a group's offsets."""

    to: Literal["start", "end", "time", "offset", "by"]
    value: TypedNumber | None = None
    """A timestamp in milliseconds since the epoch, an offset, or a number of records."""
    topic: str | None = None
    """None for all partitions of the topics in which the group has an offset."""
    partition: int | None = None


class Deletion(Change):
    """A deletion of a group, or of its offsets in one topic."""

    topic: str | None = None


async def reset(cluster: Cluster, group: str, change: Reset) -> Plan:
    """Plan to move offsets."""
    if change.topic is None and change.partition is not None:
        raise HTTPException(400, "Choose the topic of the partition.")
    numbers = None if change.partition is None else [change.partition]
    topics = None if change.topic is None else {change.topic: numbers}
    # The question says so if the group does not exist.
    request = resets.Reset(group=group, target=_target(change), topics=topics, creates=True)
    try:
        return await resets.plan_reset(cluster, request, change.confirmed)
    except resets.BeyondEnd as error:
        remedy = "Choose one partition, or reset the group to latest."
        raise HTTPException(400, f"{error} {remedy}") from error


def _target(change: Reset) -> Position | resets.Shift:
    match change.to, change.value:
        case "start", _:
            return "beginning"
        case "end", _:
            return "end"
        case _, None:
            raise HTTPException(400, "Enter the time, the offset or the number of records.")
        case "offset", offset:
            return AtOffset(read_whole_number(str(offset), 0, INT64_MAX))
        case kind, value:
            number = read_whole_number(str(value), -INT64_MAX, INT64_MAX)
            return AtTime(number) if kind == "time" else resets.Shift(number)


async def deletion(cluster: Cluster, group: str, change: Deletion) -> Plan:
    """Plan to delete a group, or its offsets in one topic."""
    if change.topic is None:
        return await deletions.plan_group_deletion(cluster, group)
    return await deletions.plan_offsets_deletion(cluster, group, change.topic)

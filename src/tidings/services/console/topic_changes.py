"""Parses the changes of a topic; see `changes`."""

from tidings.client.changes import alterations
from tidings.client.changes.deletions import plan_topic_deletion
from tidings.client.changes.plan import Plan
from tidings.client.changes.purges import plan_purge
from tidings.client.cluster import Cluster
from tidings.client.configs import ConfigResourceType
from tidings.client.positions import AtTime, Position
from tidings.errors import InvalidRequest
from tidings.inputs.numbers import read_partition_count
from tidings.services.console.changes import Change
from tidings.services.console.responses import TypedNumber


class Alteration(Change):
    """New configs or more partitions. A config set to null is reset to its default."""

    partitions: TypedNumber | None = None
    configs: dict[str, str | None] = {}  # noqa: RUF012 -- msgspec copies it


class Purge(Change):
    """A deletion of records."""

    before: int | None = None
    """Each partition keeps its first record at or after this time. None deletes all records."""


def partition_count(typed: TypedNumber | None) -> int | None:
    """Parse the partition count of a form, or raise InvalidRequest."""
    try:
        return None if typed is None else read_partition_count(str(typed))
    except InvalidRequest as error:
        raise InvalidRequest(f"Partitions: {error}") from error


async def alteration(cluster: Cluster, name: str, change: Alteration) -> Plan:
    """Plan to change configs, and to add partitions."""
    count = partition_count(change.partitions)
    request = alterations.Alteration(
        ConfigResourceType.TOPIC, name, change.configs, count, doubts_units=True
    )
    return await alterations.plan_alteration(cluster, request)


async def deletion(cluster: Cluster, name: str, _change: Change) -> Plan:
    """Plan to delete a topic."""
    return await plan_topic_deletion(cluster, name)


async def purge(cluster: Cluster, name: str, change: Purge) -> Plan:
    """Plan to delete the oldest records."""
    before: Position = "end" if change.before is None else AtTime(change.before)
    return await plan_purge(cluster, name, before, change.confirmed)

"""What the planners for a group's offsets share."""

from collections.abc import Iterable

from tidings.client.admin import GroupInfo
from tidings.client.cluster import Cluster
from tidings.client.group_details import GroupOffset
from tidings.client.visibility import missing_right
from tidings.errors import Conflict
from tidings.protocol.security.acls import ResourceType

NAMED_MEMBERS_MAX = 10
"""The maximum number of members that an error names. It counts the others."""


class ActiveGroup(Conflict):
    """The group has members, which would commit their own offsets again."""

    def __init__(self, info: GroupInfo) -> None:
        named, others = info.members[:NAMED_MEMBERS_MAX], info.members[NAMED_MEMBERS_MAX:]
        members = ", ".join(named) + (f" and {len(others):,} more" if others else "")
        super().__init__(
            f"Group {info.group} cannot be changed while it is active. Stop all its consumers "
            f"first: {members}"
        )
        self.state = info.state


async def hidden_topics(cluster: Cluster, fate: str) -> list[str]:
    """Return a sentence about the topics that the user's rights may hide, if there can be any."""
    is_limited = await missing_right(cluster, ResourceType.TOPIC)
    return [f"Any topics that you may not describe {fate}."] if is_limited else []


def committed_facts(offsets: Iterable[GroupOffset]) -> list[tuple[str, int, int | None]]:
    """Return the committed offsets, as the facts of a plan."""
    return [(offset.topic, offset.partition, offset.committed) for offset in offsets]


def line_of(offset: GroupOffset) -> str:
    """Describe a partition's committed offset."""
    committed = "no offset" if offset.committed is None else f"offset {offset.committed}"
    return f"{offset.topic}, partition {offset.partition}: {committed}"

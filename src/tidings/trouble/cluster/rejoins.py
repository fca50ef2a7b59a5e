"""Detects a member that has been told about a rebalance, keeps polling, and never rejoins.

The member's group can assign no partitions until the rebalance timeout expires, by default after
five minutes. A member that is merely slow or blocked does not count, and is recognized because it
repeats no commits.
"""

from dataclasses import dataclass

from tidings.trouble.cluster.members import GROUPS_MAX
from tidings.trouble.wire.messages import ClientRequest

REPEATED_COMMITS_MAX = 20
"""A member that repeats a commit more often than this, instead of rejoining, is overdue."""

COMMIT_LATENCY_S = 0.025
"""The delay of a repeated commit. Replication always takes time, but over loopback the response
can arrive before the client first checks for it, which would let the member escape by chance."""


@dataclass(slots=True)
class _Awaited:
    member_id: str
    offsets: object = None
    """The offsets in the member's latest commit."""
    repeats: int = 0


class Rejoins:
    """The members of classic groups that have yet to rejoin."""

    def __init__(self) -> None:
        self._by_group: dict[str, _Awaited] = {}
        self.is_overdue = False
        """Whether any member is overdue. This attribute may be read from any thread."""

    def expect(self, heartbeat: ClientRequest) -> None:
        """Note that the response to a heartbeat has told a member to rejoin."""
        if len(self._by_group) < GROUPS_MAX:
            self._by_group.setdefault(heartbeat.body.group_id, _Awaited(heartbeat.body.member_id))

    def is_repeating(self, group_id: str) -> bool:
        """Whether a member that was told to rejoin has instead repeated its commit."""
        return group_id in self._by_group and self._by_group[group_id].repeats > 0

    def note_request(self, request: ClientRequest) -> None:
        """Update the state of an awaited member that joins, leaves or commits."""
        body = request.body
        member = self._by_group.get(getattr(body, "group_id", ""))
        if member is None:
            return
        if request.module in ("join_group", "leave_group"):
            del self._by_group[body.group_id]
        elif (
            request.module == "offset_commit" and getattr(body, "member_id", "") == member.member_id
        ):
            member.repeats = member.repeats + 1 if body.topics == member.offsets else 0
            member.offsets = body.topics
        self.is_overdue = any(
            member.repeats > REPEATED_COMMITS_MAX for member in self._by_group.values()
        )

"""The members of a group of any protocol, indexed by member id and instance id.

M6  an instance id belongs to one member at a time.
"""

from typing import Protocol

from tidings.core.membership.messages import Claim, GroupError


class MemberIds(Protocol):
    """The ids that every member has."""

    member_id: str
    instance_id: str | None


class Roster[M: MemberIds]:
    """The members by id, in the order in which they joined."""

    def __init__(self) -> None:
        self.by_id: dict[str, M] = {}
        # Instance id to member id, of static members (KIP-345).
        self._by_instance: dict[str, str] = {}

    def __len__(self) -> int:
        return len(self.by_id)

    def __contains__(self, member_id: str) -> bool:
        return member_id in self.by_id

    def all(self) -> list[M]:
        """Return a snapshot of the members."""
        return list(self.by_id.values())

    def add(self, member: M) -> None:
        """Add a member."""
        self.by_id[member.member_id] = member
        if member.instance_id is not None:
            assert member.instance_id not in self._by_instance, f"M6: {member.instance_id} twice"
            self._by_instance[member.instance_id] = member.member_id

    def remove(self, member: M) -> None:
        """Remove a member."""
        del self.by_id[member.member_id]
        if member.instance_id is not None:
            del self._by_instance[member.instance_id]

    def static_member(self, instance_id: str) -> M | None:
        """Return the member with this instance id."""
        member_id = self._by_instance.get(instance_id)
        return None if member_id is None else self.by_id[member_id]

    def find(self, claim: Claim) -> M | GroupError:
        """Return the member that a request claims to come from, or the error."""
        if claim.instance_id is not None:
            static = self._by_instance.get(claim.instance_id)
            if static is None:
                return GroupError.UNKNOWN_MEMBER_ID
            if static != claim.member_id:
                return GroupError.FENCED_INSTANCE_ID
        return self.by_id.get(claim.member_id, GroupError.UNKNOWN_MEMBER_ID)

"""Reconciles group members with their broker-side assignment.

The broker assigns partitions, or the tasks of a Kafka Streams application. A handover has two
steps: the owner revokes the partition and confirms that, then the next member receives it. Other
members keep working.

M7  a partition or task has one owner at a time, even while it is being revoked.
"""

from collections.abc import Collection, Hashable, Iterable
from dataclasses import dataclass, field
from typing import Any

from tidings.core.membership.messages import LEAVES_FOR_NOW
from tidings.core.membership.roster import Roster

_NOT_STORED = frozenset(["deadline_ms", "rebalance_deadline_ms", "stored"])


@dataclass(slots=True, kw_only=True)
class AssignedMember[N: Hashable]:
    """One member."""

    member_id: str
    instance_id: str | None
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    session_timeout_ms: int = 0
    rebalance_timeout_ms: int = 0
    epoch: int = 0
    previous_epoch: int = -1
    # Assigned partitions and those pending revocation, each with the epoch of its assignment. These
    # and the target are replaced, never mutated: see `__setattr__`.
    assigned: dict[N, int] = field(default_factory=dict)
    revoking: dict[N, int] = field(default_factory=dict)
    # The target assignment.
    target: dict[N, None] = field(default_factory=dict)
    # When the session expires without another heartbeat.
    deadline_ms: int = 0
    # The deadline to revoke or rejoin; None if neither is pending.
    rebalance_deadline_ms: int | None = None
    # The cached stored form; setting a stored field clears it.
    stored: Any = field(default=None, init=False, repr=False, compare=False)

    def __setattr__(self, name: str, value: object) -> None:
        """Set a field, and invalidate the cached stored form.

        A save encodes only the members whose stored form is a new object.
        """
        object.__setattr__(self, name, value)
        if name not in _NOT_STORED:
            object.__setattr__(self, "stored", None)

    @property
    def is_away(self) -> bool:
        """Whether this is a static member that has left temporarily."""
        return self.epoch == LEAVES_FOR_NOW

    @property
    def is_waiting(self) -> bool:
        """Whether other members still own part of this member's target assignment."""
        return not self.revoking and len(self.assigned) < len(self.target)

    def is_settled(self, target_epoch: int) -> bool:
        """Whether the member has reached its target assignment and epoch."""
        has_all = not self.revoking and len(self.assigned) == len(self.target)
        return has_all and self.epoch == target_epoch

    def may_commit(self, epoch: int, names: Iterable[N]) -> bool:
        """Whether the member may commit offsets with this member epoch (KIP-1251).

        An older epoch is valid if the member has owned these partitions since then.
        """
        if epoch == self.epoch or epoch < 0:
            return epoch >= 0
        held = {**self.assigned, **self.revoking}
        return epoch < self.epoch and all(name in held and held[name] <= epoch for name in names)


class AssignedMembers[A: AssignedMember[Any], N: Hashable](Roster[A]):
    """The members in the order in which they joined, and the owner of each partition."""

    def __init__(self) -> None:
        super().__init__()
        # The owner of each exclusive key; see `_exclusive_keys`.
        self._owners: dict[Hashable, str] = {}

    def _exclusive_keys(self, member: A, name: N) -> tuple[Hashable, ...]:
        """Return the keys that the owner of this partition or task holds exclusively."""
        del member
        return (name,)

    def add(self, member: A) -> None:
        """Add a member with its current assignment."""
        super().add(member)
        for name in (*member.assigned, *member.revoking):
            assert self._is_free(member, name), f"M7: {name} has two owners"
            self._take(member, name)

    def remove(self, member: A) -> None:
        """Remove a member, and release its assignment."""
        super().remove(member)
        self._release(member, member.assigned)
        self._release(member, member.revoking)

    def can_acquire_more(self, member: A) -> bool:
        """Whether a partition that the member is waiting for has been released."""
        return member.is_waiting and any(self._is_free(member, name) for name in member.target)

    def reconcile(self, member: A, owned: Collection[N] | None, target_epoch: int) -> bool:
        """Move a member towards its target assignment; return whether anything changed.

        `owned` is the assignment that the member reports. If it is None, the member may still own
        everything.
        """
        if member.is_settled(target_epoch):
            return False
        if member.revoking:
            if _may_have(owned, member.revoking):
                return False
            self._release(member, member.revoking)
            member.revoking = {}
        dropped = {name: at for name, at in member.assigned.items() if name not in member.target}
        if dropped:
            member.assigned = {
                name: at for name, at in member.assigned.items() if name in member.target
            }
        if dropped and _may_have(owned, dropped):
            member.revoking = dropped
            return True
        self._release(member, dropped)
        has_moved = member.epoch != target_epoch
        if has_moved:
            member.previous_epoch, member.epoch = member.epoch, target_epoch
        taken: dict[N, int] = {}
        for name in member.target:
            if name not in member.assigned and self._is_free(member, name):
                self._take(member, name)
                taken[name] = target_epoch
        if taken:
            member.assigned = {**member.assigned, **taken}
        return has_moved or bool(taken)

    def _is_free(self, member: A, name: N) -> bool:
        return not any(key in self._owners for key in self._exclusive_keys(member, name))

    def _take(self, member: A, name: N) -> None:
        for key in self._exclusive_keys(member, name):
            self._owners[key] = member.member_id

    def _release(self, member: A, names: Iterable[N]) -> None:
        for name in names:
            for key in self._exclusive_keys(member, name):
                del self._owners[key]


def _may_have[N: Hashable](owned: Collection[N] | None, names: Collection[N]) -> bool:
    return owned is None or any(name in names for name in owned)

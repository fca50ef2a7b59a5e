"""The base of groups with broker-side assignment, whose members only send heartbeats.

The *group epoch* increases when members, subscriptions or topics change. The broker then computes a
*target* assignment for each member. Each member reconciles towards its target in its own
heartbeats, independently of the others, and then takes the target's epoch.

    EMPTY ──► ASSIGNING ──► RECONCILING ──► STABLE
                  ▲               │            │
                  └───────────────┴────────────┘ join, leave, session timeout, topic change

    M8  epochs only increase, and are saved before members learn of them; a heartbeat that changes
        nothing saves nothing;
    M9  a member that misses its session timeout, or does not revoke partitions in time, is removed.

There is no I/O and no clock. `tidings.core.membership.classic_group` describes the calls.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from typing import Any, Protocol

from tidings.core.membership.assigned_members import AssignedMember, AssignedMembers
from tidings.core.membership.classic_group import GroupLimits, GroupState
from tidings.core.membership.document import AssignedGroupDocument
from tidings.core.membership.messages import (
    Answer,
    Claim,
    Effect,
    GroupError,
    GroupResponse,
    Heartbeat,
    Save,
    Ticket,
)
from tidings.core.topics import Topic
from tidings.types import TopicPartition

LOOK_INTERVAL_MS = 1_000
"""The minimum time between two checks for topic changes."""


class KnownTopics(Protocol):
    """The topics that exist."""

    @property
    def topics(self) -> Mapping[str, Topic]:
        """The topics by name."""

    @property
    def topic_ids(self) -> Mapping[bytes, str]:
        """The topic names by id."""


class HeartbeatGroup[A: AssignedMember[Any], N: Hashable](ABC):
    """The common base of consumer, share and streams groups."""

    def __init__(
        self,
        limits: GroupLimits,
        known: Callable[[], KnownTopics],
        document: AssignedGroupDocument,
        members: Iterable[A],
        now_ms: int,
    ) -> None:
        """Restore a group from its stored document; `known` returns the current topics."""
        self._limits = limits
        self._known = known
        self._epoch = document.epoch
        self._target_epoch = document.target_epoch
        self._members = self._new_roster()
        # When to check the topics again.
        self._next_check_ms = now_ms
        # A lower bound for all deadlines; None if there are none.
        self._due_ms: int | None = None
        self._is_closed = False
        # Whether there are unsaved changes.
        self._has_changed = False
        self._effects: list[Effect] = []
        for member in members:
            self._members.add(member)
            self._begin_session(member, now_ms)
            if member.revoking:
                self._start_rebalance_timeout(member, now_ms)

    def _new_roster(self) -> AssignedMembers[A, N]:
        return AssignedMembers()

    # Queries ------------------------------------------------------------------------------------

    @property
    def state(self) -> GroupState:
        """The state of the group."""
        if self._is_closed:
            return GroupState.DEAD
        if not self._members:
            return GroupState.EMPTY
        if self._epoch > self._target_epoch:
            return GroupState.ASSIGNING
        if all(member.is_settled(self._target_epoch) for member in self._members.all()):
            return GroupState.STABLE
        return GroupState.RECONCILING

    @property
    def is_closed(self) -> bool:
        """Whether the state is DEAD. Unlike `state`, this does not scan the members."""
        return self._is_closed

    @property
    def members(self) -> AssignedMembers[A, N]:
        """The members. Do not modify them."""
        return self._members

    @property
    @abstractmethod
    def document(self) -> AssignedGroupDocument:
        """The group's current state in its stored form."""

    @property
    def is_idle(self) -> bool:
        """Whether the group can be dropped from memory and fully restored from its document."""
        return not self._members

    @property
    def has_consumers(self) -> bool:
        """Whether the group has members. All members count as consumers."""
        return bool(self._members)

    # Time ---------------------------------------------------------------------------------------

    @property
    def next_deadline_ms(self) -> int | None:
        """The time of the next `advance` call, possibly early; None if there is no deadline."""
        return self._due_ms

    def advance(self, now_ms: int) -> list[Effect]:
        """Remove members whose deadline has passed (M9)."""
        for member in self._members.all():
            is_late = (
                member.rebalance_deadline_ms is not None and member.rebalance_deadline_ms <= now_ms
            )
            if is_late or member.deadline_ms <= now_ms:
                self._remove(member)
        deadlines = [
            moment
            for member in self._members.all()
            for moment in (member.deadline_ms, member.rebalance_deadline_ms)
            if moment is not None
        ]
        self._due_ms = min(deadlines, default=None)
        return self._take_effects()

    def _begin_session(self, member: A, now_ms: int) -> None:
        member.deadline_ms = now_ms + member.session_timeout_ms
        self._note_due(member.deadline_ms)

    def _start_rebalance_timeout(self, member: A, now_ms: int) -> None:
        """Start a member's rebalance timeout, unless it is running."""
        if member.rebalance_deadline_ms is None:
            member.rebalance_deadline_ms = now_ms + member.rebalance_timeout_ms
            self._note_due(member.rebalance_deadline_ms)

    def _note_due(self, moment_ms: int) -> None:
        self._due_ms = moment_ms if self._due_ms is None else min(self._due_ms, moment_ms)

    # Membership ---------------------------------------------------------------------------------

    def _find(self, claim: Claim, epoch: int, owned: Collection[N] | None) -> A | GroupError:
        """Return the sender of a heartbeat, or the error for an unknown member or a wrong epoch."""
        member = self._members.find(claim)
        if isinstance(member, GroupError) or _knows_epoch(member, epoch, owned):
            return member
        return GroupError.FENCED_MEMBER_EPOCH

    @property
    @abstractmethod
    def _size_max(self) -> int | None:
        """The member limit for this group type, or None to use the general limit."""

    def _admit(self, member: A) -> A | GroupError:
        """Add a member, if there is room."""
        if len(self._members) >= (self._size_max or self._limits.size_max):
            return GroupError.GROUP_MAX_SIZE_REACHED
        self._members.add(member)
        self._begin_epoch()
        return member

    def _update_sender(self, member: A, request: Heartbeat) -> None:
        """Update the member with the fields that are common to all heartbeat types."""
        if request.rack_id is not None:
            member.rack_id = request.rack_id
        if request.rebalance_timeout_ms is not None:
            member.rebalance_timeout_ms = request.rebalance_timeout_ms
        sender = request.session_timeout_ms, request.client_id, request.client_host
        if sender != (member.session_timeout_ms, member.client_id, member.client_host):
            member.session_timeout_ms, member.client_id, member.client_host = sender

    def _remove(self, member: A) -> None:
        self._members.remove(member)
        self._begin_epoch()
        if not self._members:
            # No heartbeat will come to compute the empty assignment (KAFKA-20442).
            self._target_epoch = self._epoch

    # Assignment ---------------------------------------------------------------------------------

    def _begin_epoch(self) -> None:
        """Begin a new epoch, unless the current epoch's targets have not been computed yet."""
        # Kafka counts each change. A downgrade continues from the target epoch, so M8 forbids that.
        self._epoch = self._target_epoch + 1
        self._has_changed = True

    def _move(self, member: A, owned: Collection[N] | None, now_ms: int) -> None:
        """Update the targets if necessary, then reconcile a member."""
        if self._epoch > self._target_epoch or now_ms >= self._next_check_ms:
            self._next_check_ms = now_ms + LOOK_INTERVAL_MS
            self._update_targets(now_ms)
        if self._reconcile(member, owned):
            self._has_changed = True
            member.rebalance_deadline_ms = None
        if member.revoking:
            self._start_rebalance_timeout(member, now_ms)

    def _reconcile(self, member: A, owned: Collection[N] | None) -> bool:
        return self._members.reconcile(member, owned, self._target_epoch)

    @abstractmethod
    def _update_targets(self, now_ms: int) -> None:
        """Compute new targets if members, subscriptions or topics have changed."""

    # Offsets ------------------------------------------------------------------------------------

    def check_commit(
        self,
        claim: Claim,
        epoch: int,
        now_ms: int,
        partitions: Iterable[TopicPartition] = (),
        *,
        is_in_transaction: bool = False,
    ) -> GroupError:
        """Check whether a client may commit offsets of these partitions now.

        A non-member has epoch -1, and may commit while the group is empty, or in a transaction.
        Only heartbeats extend a session.
        """
        del now_ms
        if self._is_closed:
            return GroupError.COORDINATOR_NOT_AVAILABLE
        is_anonymous = claim == Claim("") and is_in_transaction
        if epoch < 0 and (not self._members or is_anonymous):
            return GroupError.NONE
        member = self._members.find(claim)
        if isinstance(member, GroupError):
            return member
        if member.may_commit(epoch, self._read_for(partitions)):
            return GroupError.NONE
        return self._refusal_of_epoch(member)

    @abstractmethod
    def _read_for(self, partitions: Iterable[TopicPartition]) -> Collection[N]:
        """Map partitions to the assignment units (partitions or tasks) needed to read them."""

    def _refusal_of_epoch(self, member: A) -> GroupError:
        """Return the error for a commit with a wrong epoch."""
        del member
        return GroupError.STALE_MEMBER_EPOCH

    def check_fetch(self, member_id: str, epoch: int) -> GroupError:
        """Check whether a member may fetch committed offsets with this epoch."""
        member = self._members.by_id.get(member_id)
        if member is None:
            return GroupError.UNKNOWN_MEMBER_ID
        return GroupError.NONE if epoch == member.epoch else GroupError.STALE_MEMBER_EPOCH

    # Effects ------------------------------------------------------------------------------------

    def close(self, error: GroupError = GroupError.COORDINATOR_NOT_AVAILABLE) -> list[Effect]:
        """Close the group, so that later requests fail. This group type has no pending requests."""
        del error
        self._is_closed = True
        self._due_ms = None
        for member in self._members.all():
            self._members.remove(member)
        return []

    def _answer(self, ticket: Ticket, body: GroupResponse) -> None:
        """Respond once all changes are durable (M8)."""
        self._effects += [*self._saved(), Answer(ticket, body)]

    def _saved(self) -> list[Effect]:
        has_changed, self._has_changed = self._has_changed, False
        return [Save(self.document)] if has_changed else []

    def _take_effects(self) -> list[Effect]:
        """Return and clear the effects of the current call."""
        effects, self._effects = [*self._effects, *self._saved()], []
        return effects


def _knows_epoch[A: AssignedMember[Any], N: Hashable](
    member: A, epoch: int, owned: Collection[N] | None
) -> bool:
    """Whether a member's epoch is valid. The previous epoch may be valid after a lost response."""
    if epoch == member.epoch:
        return True
    return (
        epoch == member.previous_epoch
        and owned is not None
        and all(name in member.assigned for name in owned)
    )

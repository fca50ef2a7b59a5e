"""The members of a consumer group (KIP-848), to which partitions are assigned."""

from collections.abc import Iterable
from dataclasses import dataclass

from tidings.core.membership.assigned_members import AssignedMember, AssignedMembers
from tidings.core.membership.assignors import TopicIdPartition
from tidings.core.membership.document import (
    ConsumerMemberDocument,
    Held,
    MemberProtocol,
    Planned,
)

type Since = dict[TopicIdPartition, int]
"""The epoch in which each partition was assigned to its member."""


@dataclass(slots=True, kw_only=True)
class ConsumerMember(AssignedMember[TopicIdPartition]):
    """One member."""

    # The subscription: topic names and a regular expression.
    topics: tuple[str, ...] = ()
    pattern: str = ""
    # The preferred server-side assignor.
    assignor: str | None = None
    # Set for classic members only; see `tidings.core.membership.mixed_group`.
    protocols: tuple[MemberProtocol, ...] = ()

    @property
    def is_classic(self) -> bool:
        """Whether the member uses JoinGroup rather than ConsumerGroupHeartbeat."""
        return bool(self.protocols)

    @property
    def metadata(self) -> tuple[object, ...]:
        """The stored fields that heartbeats can change, other than the subscription."""
        return (
            self.rack_id,
            self.client_id,
            self.client_host,
            self.session_timeout_ms,
            self.rebalance_timeout_ms,
            self.protocols,
        )

    @property
    def subscription(self) -> tuple[object, ...]:
        """The fields that affect the member's target assignment."""
        return self.topics, self.pattern, self.assignor


type ConsumerMembers = AssignedMembers[ConsumerMember, TopicIdPartition]
"""The members, and the owner of each partition."""


# Stored form ----------------------------------------------------------------------------------


def stored(member: ConsumerMember) -> ConsumerMemberDocument:
    """Return the stored form of a member."""
    if member.stored is None:
        member.stored = _document(member)
    document: ConsumerMemberDocument = member.stored
    return document


def _document(member: ConsumerMember) -> ConsumerMemberDocument:
    return ConsumerMemberDocument(
        member.member_id,
        member.instance_id,
        member.rack_id,
        member.client_id,
        member.client_host,
        member.rebalance_timeout_ms,
        list(member.topics),
        member.pattern,
        member.assignor,
        member.epoch,
        member.previous_epoch,
        _held(member.assigned),
        _held(member.revoking),
        planned(member.target),
        member.session_timeout_ms,
        list(member.protocols),
    )


def restored(document: ConsumerMemberDocument) -> ConsumerMember:
    """Return a member from its stored form."""
    return ConsumerMember(
        member_id=document.member_id,
        instance_id=document.instance_id,
        rack_id=document.rack_id,
        client_id=document.client_id,
        client_host=document.client_host,
        rebalance_timeout_ms=document.rebalance_timeout_ms,
        topics=tuple(document.topics),
        pattern=document.pattern,
        assignor=document.assignor,
        epoch=document.epoch,
        previous_epoch=document.previous_epoch,
        assigned=_since(document.assigned),
        revoking=_since(document.revoking),
        target={(key, number): None for key, held in document.target.items() for number in held},
        session_timeout_ms=document.session_timeout_ms,
        protocols=tuple(document.protocols),
    )


def planned(names: Iterable[TopicIdPartition]) -> Planned:
    """Group partitions by topic id."""
    partitions: Planned = {}
    for topic_id, partition in names:
        partitions.setdefault(topic_id, []).append(partition)
    return partitions


def _held(names: Since) -> Held:
    held: Held = {}
    for (topic_id, partition), epoch in names.items():
        held.setdefault(topic_id, {})[partition] = epoch
    return held


def _since(held: Held) -> Since:
    return {
        (topic_id, number): epoch
        for topic_id, numbers in held.items()
        for number, epoch in numbers.items()
    }

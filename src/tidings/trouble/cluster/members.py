"""Tracks the application's group members, and expires those that are gone.

A Kafka cluster removes a silent member after `session.timeout.ms`. Doing so at once has the same
result, and keeps runs short.
"""

from collections.abc import Callable, Iterator
from typing import NamedTuple

from tidings.core.membership.document import (
    ConsumerGroupDocument,
    GroupDocument,
    MemberProtocol,
    ShareGroupDocument,
)
from tidings.core.membership.messages import LEAVES, Claim, ConsumerHeartbeat
from tidings.core.membership.subscription import PROTOCOL_TYPE, read_subscription, read_topics
from tidings.kafka.broker import Broker
from tidings.kafka.groups.live_groups import document_of
from tidings.kafka.handlers.classic_groups import claim_of
from tidings.trouble.wire.messages import ClientRequest

GROUPS_MAX = 1000
"""The maximum number of tracked groups."""

ConsumerGroup = GroupDocument | ConsumerGroupDocument


class Subscriber(NamedTuple):
    """The subscription with which a new instance of the application would join its group."""

    topics: tuple[str, ...]
    protocols: tuple[MemberProtocol, ...] = ()
    """The member's assignment protocols; empty if the broker assigns the partitions."""
    pattern: str | None = None


class ExpiredMember(NamedTuple):
    """A member whose session timed out."""

    group_id: str
    member_id: str
    client_id: str


class Members:
    """The consumer groups that clients joined during a run."""

    def __init__(self) -> None:
        self.subscribers: dict[str, Subscriber] = {}
        """The subscription of each group, by group id."""
        # Members that trouble has hit, by group and client id.
        self._disturbed: dict[tuple[str, str], Claim] = {}

    def note_request(self, request: ClientRequest) -> None:
        """Remember the subscription in a request, if the member owns no partitions."""
        subscriber = _subscriber(request)
        if subscriber is None or len(self.subscribers) >= GROUPS_MAX:
            return
        # The first one is kept, because later ones carry the member's assignment as user data.
        earlier = self.subscribers.setdefault(request.body.group_id, subscriber)
        if (earlier.topics, earlier.pattern) != (subscriber.topics, subscriber.pattern):
            self.subscribers[request.body.group_id] = subscriber

    def note_disturbed(self, request: ClientRequest) -> None:
        """Remember that a fault was injected into a group member's request."""
        if getattr(request.body, "member_id", "") and len(self._disturbed) < GROUPS_MAX:
            self._disturbed[request.body.group_id, request.client_id] = claim_of(request.body)

    async def expire_abandoned(self, broker: Broker, request: ClientRequest) -> None:
        """Remove a disturbed member if this JoinGroup shows that its client gave up the member id.

        Some clients, such as KafkaJS, come back as new members. The group would then wait for the
        old member until its session expires.
        """
        body = request.body
        if body.member_id or claim_of(body).instance_id:
            return
        abandoned = self._disturbed.pop((body.group_id, request.client_id), None)
        if abandoned is not None:
            await broker.coordinator.leave(body.group_id, [abandoned])

    def active(self, broker: Broker) -> Iterator[tuple[str, Subscriber, ConsumerGroup]]:
        """Yield the tracked groups that have members."""
        for group_id, subscriber in self.subscribers.items():
            stored = broker.log.state.groups.get(group_id)
            group = None if stored is None else document_of(stored)
            if isinstance(group, ConsumerGroup) and group.members:
                yield group_id, subscriber, group


def _subscriber(request: ClientRequest) -> Subscriber | None:
    body = request.body
    if request.module == "consumer_group_heartbeat":
        topics = tuple(sorted(body.subscribed_topic_names or ()))
        pattern = getattr(body, "subscribed_topic_regex", None) or None
        return Subscriber(topics, pattern=pattern) if topics or pattern else None
    if request.module != "join_group" or body.protocol_type != PROTOCOL_TYPE or not body.protocols:
        return None
    protocols = tuple(MemberProtocol(entry.name, bytes(entry.metadata)) for entry in body.protocols)
    subscription = read_subscription(protocols[0].metadata)
    # Some clients declare version 1 but omit the owned partitions, so read the topics separately.
    topics_only = read_topics(protocols[0].metadata)
    if topics_only is None or (subscription is not None and subscription.owned):
        return None
    return Subscriber(tuple(sorted(topics_only)), protocols)


async def expire_clients(broker: Broker, is_gone: Callable[[str], bool]) -> list[ExpiredMember]:
    """Remove the group members and abort the open transactions whose ids satisfy `is_gone`.

    Return the removed members.
    """
    expired: list[ExpiredMember] = []
    for group_id, description in (await broker.coordinator.list_groups()).items():
        group = description.document
        if not isinstance(group, ConsumerGroup | ShareGroupDocument):
            continue
        members = [member for member in group.members if is_gone(member.member_id)]
        if isinstance(group, ShareGroupDocument):
            for member in members:
                leave = ConsumerHeartbeat(
                    member_id=member.member_id, epoch=LEAVES, session_timeout_ms=0
                )
                await broker.coordinator.share_heartbeat(group_id, leave)
        elif members:
            claims = [Claim(member.member_id, member.instance_id) for member in members]
            await broker.coordinator.leave(group_id, claims)
        expired += [ExpiredMember(group_id, m.member_id, m.client_id) for m in members]
    for transactional_id, producer in list(broker.log.state.transactions.open):
        if is_gone(transactional_id):
            await broker.transactions.abort(transactional_id, producer, is_overdue=True)
    return expired

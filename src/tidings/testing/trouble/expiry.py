"""Lets the time-outs of clients that have gone pass at once."""

from typing import NamedTuple

from tidings.core.membership.document import ConsumerGroupDocument, GroupDocument
from tidings.core.membership.messages import Claim
from tidings.kafka.broker import Broker
from tidings.kafka.handlers.classic_groups import claim_of
from tidings.testing.trouble.moments import Asked


class Gone(NamedTuple):
    """A member whose session timed out."""

    group_id: str
    member_id: str
    client_id: str


class Absent:
    """Members that lost their connection when they joined.

    Some clients, such as KafkaJS, come back as new members. The group would wait for the old one,
    which never comes, until `session.timeout.ms` is over.
    """

    def __init__(self) -> None:
        # By group and client id.
        self._members: dict[tuple[str, str], Claim] = {}

    def note(self, asked: Asked) -> None:
        """Note that the connection of this request to join ends."""
        self._members[asked.request.group_id, asked.client_id] = claim_of(asked.request)

    async def expire(self, broker: Broker, asked: Asked) -> None:
        """Remove a member whose client joins again as a new one."""
        former = self._members.pop((asked.request.group_id, asked.client_id), None)
        if former is not None and not asked.request.member_id:
            await broker.coordinator.leave(asked.request.group_id, [former])


async def expire_clients(broker: Broker) -> list[Gone]:
    """Remove the members of consumer groups, and abort open transactions; return the members.

    Brokers do so after `session.timeout.ms` and `transaction.timeout.ms`.
    """
    gone: list[Gone] = []
    for group_id, group in (await broker.coordinator.list_groups()).items():
        document = group.document
        if isinstance(document, GroupDocument | ConsumerGroupDocument) and document.members:
            claims = [Claim(each.member_id, each.instance_id) for each in document.members]
            await broker.coordinator.leave(group_id, claims)
            gone += [Gone(group_id, each.member_id, each.client_id) for each in document.members]
    for transactional_id, known in broker.log.state.transactions.open:
        await broker.transactions.abort(transactional_id, known, is_overdue=True)
    return gone

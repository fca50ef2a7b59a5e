"""One share group (KIP-932): its members read the same partitions. No I/O and no clock.

It differs from a consumer group in that members get their targets at once, because a partition may
have several members. `tidings.core.share_partition` decides which records each member gets.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence

from tidings.core.membership.assignors import (
    Assignment,
    Subscriber,
    TopicIdPartition,
    everything,
    simple,
)
from tidings.core.membership.classic_group import GroupState
from tidings.core.membership.consumer_group import ConsumerGroup
from tidings.core.membership.consumer_members import ConsumerMember
from tidings.core.membership.document import ShareGroupDocument
from tidings.core.membership.messages import (
    Claim,
    ConsumerHeartbeat,
    GroupError,
)
from tidings.core.membership.no_classic_members import NoClassicMembers
from tidings.types import TopicPartition

SHARED_PARTITIONS_MAX = 5000
"""Members get all their partitions only while that makes at most this many pairs of the two."""


class ShareGroup(NoClassicMembers, ConsumerGroup):
    """A share group."""

    _layout = ShareGroupDocument
    _shares_all = False

    @property
    def state(self) -> GroupState:
        """The state of the group."""
        if self._is_closed:
            return GroupState.DEAD
        return GroupState.STABLE if self._members else GroupState.EMPTY

    @property
    def _size_max(self) -> int | None:
        return self._limits.share_size_max

    def _readable(self, member: ConsumerMember) -> Mapping[TopicIdPartition, object]:
        return member.target

    def _reconcile(
        self, member: ConsumerMember, owned: Collection[TopicIdPartition] | None
    ) -> bool:
        del owned
        has_moved = member.epoch != self._target_epoch
        if has_moved:
            member.previous_epoch, member.epoch = member.epoch, self._target_epoch
        return has_moved

    def _assign(self, subscribers: Sequence[Subscriber]) -> list[Assignment]:
        count = sum(sum(subscriber.topics.values()) for subscriber in subscribers)
        is_shared = self._shares_all and count <= SHARED_PARTITIONS_MAX
        return (everything if is_shared else simple)(subscribers)

    def _update(self, member: ConsumerMember, request: ConsumerHeartbeat) -> None:
        self._shares_all = request.shares_all
        super()._update(member, request)

    def check_commit(
        self,
        claim: Claim,
        epoch: int,
        now_ms: int,
        partitions: Iterable[TopicPartition] = (),
        *,
        is_in_transaction: bool = False,
    ) -> GroupError:
        """Reject offset commits, because share groups acknowledge individual records instead."""
        del claim, epoch, now_ms, partitions, is_in_transaction
        return GroupError.GROUP_ID_NOT_FOUND

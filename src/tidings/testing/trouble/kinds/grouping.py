"""Trouble when a member of a group joins or commits."""

from kio.schema.errors import ErrorCode

from tidings.core.membership.document import ConsumerGroupDocument
from tidings.core.membership.messages import Claim
from tidings.kafka.broker import Broker
from tidings.kafka.groups.live_groups import document_of
from tidings.kafka.handlers.classic_groups import claim_of
from tidings.kafka.known_brokers import group_key
from tidings.protocol.wire.codec import Buffers, field
from tidings.testing.trouble.kinds.advice import COMES_AGAIN, COMES_LATE, NEXT_COMMIT
from tidings.testing.trouble.kinds.kind import Kind
from tidings.testing.trouble.moments import At, Moment
from tidings.testing.trouble.scene import Scene


class _AtCommit(Kind):
    """Happens when a member commits offsets."""

    at = At.COMMIT

    def fits(self, broker: Broker, moment: Moment) -> bool:
        """See `Kind`."""
        del broker
        return bool(field(moment.asked.request, "member_id", ""))


class ThrownOut(_AtCommit):
    """The group rebalances without a member while it processes records, so its commit is refused.

    The consumer configs `session.timeout.ms` and `max.poll.interval.ms`: a member that is too slow
    is removed from the group. It learns of it by the error UNKNOWN_MEMBER_ID. Here that comes
    before the time is over.
    """

    name = "rebalance"
    advice = COMES_AGAIN

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"the group {moment.subject} rebalanced after {moment.records} {moment.was} processed "
            f"and before {'its offset was' if moment.is_one else 'their offsets were'} committed"
        )

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        await _remove_member(scene)
        return await scene.carry_out()


class RebalancedAmid(Kind):
    """The group rebalances while a member has records that it has just received.

    As `ThrownOut`, but the member learns of it from a heartbeat, between two records. Only members
    of the new protocol (`group.protocol=consumer`) ask often enough: others ask every 3 seconds.
    """

    name = "rebalance amid records"
    at = At.FETCH
    advice = COMES_AGAIN

    def fits(self, broker: Broker, moment: Moment) -> bool:
        """See `Kind`."""
        return _reader(broker, moment) is not None

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"a group rebalanced when a member had received {moment.records}"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        answer = await scene.carry_out()
        found = _reader(scene.broker, scene.moment)
        if found is not None:
            group_id, claim = found
            await scene.broker.coordinator.leave(group_id, [claim])
        return answer


def _reader(broker: Broker, moment: Moment) -> tuple[str, Claim] | None:
    """Return the group and the member that reads a partition, if the broker assigns there."""
    state = broker.log.state
    topic = state.topics.get(moment.partition.topic)
    for group_id, stored in state.groups.items():
        document = document_of(stored)
        if topic is None or not isinstance(document, ConsumerGroupDocument):
            continue
        for member in document.members:
            is_it = member.client_id == moment.asked.client_id
            if is_it and topic.topic_id in member.assigned and not member.protocols:
                return group_id, Claim(member.member_id, member.instance_id)
    return None


class CommitLost(_AtCommit):
    """A commit does not arrive, and the member is removed before it can repeat it.

    A network that is cut for longer than `session.timeout.ms` does this.
    """

    name = "lost commit"
    advice = COMES_AGAIN

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"the group {moment.subject} did not hear from its member for too long: the commit "
            f"after {moment.records} did not arrive"
        )

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        await _remove_member(scene)
        scene.cut()


class CommitRefused(_AtCommit):
    """The coordinator is loading the group's offsets, and refuses a commit until it has them.

    Kafka's documentation, Consumer Offset Tracking: it answers with COORDINATOR_LOAD_IN_PROGRESS,
    and the consumer may try again. Java clients do so for `commitSync` only.
    """

    name = "refused commit"
    advice = NEXT_COMMIT

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"the commit after {moment.records} was refused, as the coordinator had just started"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        return scene.refuse(ErrorCode.coordinator_load_in_progress)


class CommitUnconfirmed(_AtCommit):
    """A commit takes effect, and the member does not learn of it."""

    name = "unconfirmed commit"
    advice = NEXT_COMMIT

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"the commit after {moment.records} took effect, and the answer got lost"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        await scene.carry_out()
        scene.cut()


class CoordinatorMoved(_AtCommit):
    """Another broker coordinates the group, and the member has to look for it.

    Kafka answers with the error NOT_COORDINATOR when the leader of the group's partition of
    `__consumer_offsets` has changed.
    """

    name = "moved coordinator"
    advice = NEXT_COMMIT

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"the coordinator of {moment.subject} moved before the commit after {moment.records}"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        scene.move(group_key(scene.moment.subject))
        return scene.refuse(ErrorCode.not_coordinator)


class JoinCut(Kind):
    """A member loses its connection while it joins, and has to join again.

    Some clients come back as new members; see `tidings.testing.trouble.expiry.Absent`.
    """

    name = "cut join"
    at = At.JOIN
    advice = COMES_LATE

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"a member of {moment.subject} lost its connection when it joined"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        scene.cut()


async def _remove_member(scene: Scene) -> None:
    request = scene.moment.asked.request
    await scene.broker.coordinator.leave(request.group_id, [claim_of(request)])

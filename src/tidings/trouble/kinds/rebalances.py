"""Trouble that changes the membership of a consumer group."""

# ruff: noqa: ARG002 -- kinds share one signature, and most need only a part of it

from kio.schema.errors import ErrorCode

from tidings.core.membership.document import ConsumerGroupDocument, GroupDocument
from tidings.core.membership.messages import Claim
from tidings.kafka.handlers.classic_groups import claim_of
from tidings.protocol.wire.codec import Buffers
from tidings.trouble.cluster.exchange import Exchange
from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.moments import At, Moment
from tidings.trouble.kinds.kind import Kind, KindRole, RequestKind


class SecondMemberJoins(RequestKind):
    """Another instance joins the group and leaves again: see `second_member`.

    Members learn of a rebalance from a heartbeat, and a short run would be over before the next
    heartbeat. So a write or a fetch is delayed until that heartbeat, as a slow broker might delay
    it. A commit is never delayed, because it shares its connection with the heartbeats.
    """

    name = "second member"
    role = KindRole.REPEATS

    def __init__(self, at: At, *, sorts_first: bool, holds_request: bool = False) -> None:
        self.at = at
        self._sorts_first = sorts_first
        self._holds_request = holds_request
        self.variant = f"sorts first: {sorts_first}, holds request: {holds_request}"
        self.aspect = f"holds request: {holds_request}"

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return bool(_group_to_join(cluster, moment))

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        verb = {At.PRODUCE: "written", At.FETCH: "fetched", At.COMMIT: "committed"}[self.at]
        return (
            f"a second member joined the group {_group_to_join(cluster, moment)} while "
            f"{moment.records} {moment.was} being {verb}, and left again"
        )

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        cluster = exchange.cluster
        group_id = _group_to_join(cluster, moment)
        member = cluster.add_second_member(group_id, sorts_first=self._sorts_first)
        if self._holds_request:
            await member.wait_until_noticed()
        return await exchange.proceed()


class SecondMemberJoinsAmidRecords(SecondMemberJoins):
    """The application learns of a rebalance while it still has received records in its buffer.

    The fetch is delayed until a heartbeat arrives. The records are then sent first, and the
    response to the heartbeat follows them.
    """

    def __init__(self) -> None:
        super().__init__(At.FETCH, sorts_first=True)
        self.variant = self.aspect = "amid records"

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"a second member joined the group {_group_to_join(cluster, moment)} just after "
            f"{moment.records} {moment.was} received, and left again"
        )

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        cluster = exchange.cluster
        member = cluster.add_second_member(_group_to_join(cluster, moment), sorts_first=True)
        await member.wait_until_about_to_be_noticed()
        return await exchange.proceed()


class SecondMemberJoinsIdleGroup(Kind):
    """A second member joins and leaves while the group is idle.

    If a member gets stuck in that rebalance, no later restart can hide the bug.
    """

    name = SecondMemberJoins.name
    at = At.IDLE

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return bool(_group_to_join(cluster, moment))

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        group_id = _group_to_join(cluster, moment)
        return f"a second member joined the group {group_id} while it was idle, and left again"

    def start(self, cluster: Cluster, moment: Moment) -> None:
        """Add the second member to the group."""
        cluster.add_second_member(_group_to_join(cluster, moment), sorts_first=True)


class EmptyRebalance(SecondMemberJoinsIdleGroup):
    """A second member joins and crashes at once, so that the rebalance moves no partition.

    A cooperative consumer then gets no revocation, and may act on stale state from an earlier
    revocation.
    """

    name = "empty rebalance"
    at = At.RECOVERED

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        group_id = _group_to_join(cluster, moment)
        return f"a second member joined the group {group_id}, and left before it got a partition"

    def start(self, cluster: Cluster, moment: Moment) -> None:
        """Add the second member to the group."""
        cluster.add_second_member(_group_to_join(cluster, moment), sorts_first=False, stays=False)


class EmptyRebalanceAmidRecords(RequestKind):
    """A rebalance that moves no partition happens while the application holds polled records.

    A fetch gets its response just before the application learns of the rebalance. A write gets its
    response just afterwards.
    """

    name = EmptyRebalance.name
    role = KindRole.MAY_LOSE
    needs_backlog = True

    def __init__(self, at: At) -> None:
        self.at = at
        self.variant = self.aspect = f"amid records, at a {at.value}"

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return bool(_group_to_join(cluster, moment))

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        verb = "fetched" if self.at is At.FETCH else "written"
        return (
            f"a second member joined the group {_group_to_join(cluster, moment)} while "
            f"{moment.records} {moment.was} being {verb}, and left before it got a partition"
        )

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        cluster = exchange.cluster
        group_id = _group_to_join(cluster, moment)
        member = cluster.add_second_member(group_id, sorts_first=False, stays=False)
        if self.at is At.FETCH:
            await member.wait_until_about_to_be_noticed()
        else:
            await member.wait_until_noticed()
        return await exchange.proceed()


class EmptyRebalanceAtCommit(RequestKind):
    """A commit fails with REBALANCE_IN_PROGRESS, in a rebalance that moves no partition.

    A coordinator returns that error to a commit that arrives between the two phases of a rebalance.
    Clients do not retry it, so the application sees the failure. A cooperative consumer keeps its
    partitions and its positions, so records that it drops now are not delivered again.
    """

    name = EmptyRebalance.name
    at = At.COMMIT
    role = KindRole.MAY_LOSE
    variant = aspect = "fails a commit"
    needs_backlog = True

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`. Only members of the classic protocol get this error."""
        request, group_id = moment.request, _group_to_join(cluster, moment)
        is_member = request.module == "offset_commit" and request.body.member_id
        return bool(is_member and group_id and cluster.members.subscribers[group_id].protocols)

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"the commit after {moment.records} failed with REBALANCE_IN_PROGRESS, because a "
            f"second member joined the group {moment.subject}, and left before it got a partition"
        )

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        exchange.cluster.add_second_member(moment.subject, sorts_first=False, stays=False)
        return exchange.reject(ErrorCode.rebalance_in_progress)


def _group_to_join(cluster: Cluster, moment: Moment) -> str:
    """Return a group that is active at this moment, preferably the client's own group.

    The result is empty if there is no suitable group.
    """
    candidates = []
    for group_id, subscriber, group in cluster.groups():
        if group_id in cluster.second_members:
            continue
        if isinstance(group, GroupDocument) != bool(subscriber.protocols):
            continue  # The group mixes both protocols.
        if isinstance(group, GroupDocument) and not group.is_assigned:
            continue
        is_reader = moment.partition.topic in subscriber.topics or bool(subscriber.pattern)
        is_related = {
            At.COMMIT: group_id == moment.subject,
            At.FETCH: is_reader,
            At.IDLE: is_reader,
            At.RECOVERED: is_reader,
        }
        if is_related.get(moment.at, True):
            clients = [member.client_id for member in group.members]
            candidates.append((moment.request.client_id not in clients, group_id))
    return min(candidates)[1] if candidates else ""


class Eviction(RequestKind):
    """The group drops a member while it processes records, and rejects its commit.

    A member that exceeds `session.timeout.ms` or `max.poll.interval.ms` is removed, and then gets
    UNKNOWN_MEMBER_ID. Here it is removed without the wait.
    """

    name = "rebalance"
    role = KindRole.REPEATS
    at = At.COMMIT

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return bool(getattr(moment.request.body, "member_id", ""))

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"the group {moment.subject} rebalanced after {moment.records} {moment.was} processed "
            f"and before {'its offset was' if moment.is_single else 'their offsets were'} committed"
        )

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        await _evict(exchange)
        return await exchange.proceed()


class LostCommit(Eviction):
    """A commit never arrives, and the network stays down until the member's session expires."""

    name = "lost commit"

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"the commit after {moment.records} was lost, and the member's session in the group "
            f"{moment.subject} expired"
        )

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        await _evict(exchange)
        exchange.drop()


async def _evict(exchange: Exchange) -> None:
    body = exchange.request.body
    await exchange.cluster.broker.coordinator.leave(body.group_id, [claim_of(body)])


class EvictionAmidRecords(RequestKind):
    """The group drops a member that has just received records, and a heartbeat tells it so.

    Only members with `group.protocol=consumer` send heartbeats often enough to learn of it between
    two records.
    """

    name = "rebalance amid records"
    role = KindRole.REPEATS
    at = At.FETCH

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return _owner(cluster, moment) is not None

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"a member was removed from its group after it received {moment.records}"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        response = await exchange.proceed()
        owner = _owner(exchange.cluster, moment)
        if owner is not None:
            group_id, claim = owner
            await exchange.cluster.broker.coordinator.leave(group_id, [claim])
        return response


def _owner(cluster: Cluster, moment: Moment) -> tuple[str, Claim] | None:
    """Return the group and member that fetch the partition, if they use the new protocol."""
    topic = cluster.broker.log.state.topics.get(moment.partition.topic)
    for group_id, _, group in cluster.groups():
        if topic is None or not isinstance(group, ConsumerGroupDocument):
            continue
        for member in group.members:
            is_client = member.client_id == moment.request.client_id and not member.protocols
            if is_client and moment.partition.partition in member.assigned.get(topic.topic_id, ()):
                return group_id, Claim(member.member_id, member.instance_id)
    return None

"""Trouble that makes a share group deliver a record again, after its worker has finished it."""

# ruff: noqa: ARG002 -- kinds share one signature, and most need only a part of it

from tidings.kafka.groups.share_sessions import SessionKey
from tidings.protocol.wire.codec import Buffers
from tidings.trouble.cluster.exchange import Exchange
from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.moments import At, Moment
from tidings.trouble.kinds.kind import KindRole, RequestKind


def _redelivery(moment: Moment) -> str:
    records = "it" if moment.is_single else "them"
    return f"so the share group {moment.subject} could deliver {records} again"


class ExpiredLock(RequestKind):
    """A worker holds its records for too long, so its acknowledgement is refused.

    After `share.record.lock.duration.ms`, the records become available again, and their former
    holder gets INVALID_RECORD_STATE. Here the locks end without the wait.
    """

    name = "expired lock"
    at = At.ACKNOWLEDGE
    role = KindRole.REPEATS

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"the lock on {moment.records} expired before the acknowledgement arrived, "
            f"{_redelivery(moment)}"
        )

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        body, keeper = exchange.request.body, exchange.cluster.broker.sharing.keeper
        if session := keeper.sessions.get(SessionKey(body.group_id, body.member_id)):
            keeper.note_dropped(session, session.partitions)
        return await exchange.proceed()


class LostShareAcknowledgement(RequestKind):
    """The connection closes before an acknowledgement arrives, which ends the member's locks."""

    name = "lost share acknowledgement"
    at = At.ACKNOWLEDGE
    role = KindRole.REPEATS

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"the connection closed before the acknowledgement of {moment.records} arrived, "
            f"{_redelivery(moment)}"
        )

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        exchange.disconnect()

"""Trouble when a partition gets another leader."""

from kio.schema.errors import ErrorCode

from tidings.kafka.broker import Broker
from tidings.protocol.wire.codec import Buffers
from tidings.testing.trouble.kinds.advice import COMES_LATE, TRY_AGAIN
from tidings.testing.trouble.kinds.kind import Kind
from tidings.testing.trouble.moments import At, Moment
from tidings.testing.trouble.scene import Scene


class LeaderChanged(Kind):
    """Another broker leads the partition, and the client has to look for it.

    Kafka answers with the error NOT_LEADER_OR_FOLLOWER.
    """

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        scene.move(scene.moment.partition)
        return scene.refuse(ErrorCode.not_leader_or_follower)


class WriteLeaderChanged(LeaderChanged):
    """The client is a producer."""

    name = "new leader"
    at = At.PRODUCE
    advice = TRY_AGAIN

    def fits(self, broker: Broker, moment: Moment) -> bool:
        """See `Kind`."""
        del broker
        # With acks=0 the producer waits for no answer, so no error can be one.
        return bool(moment.asked.request.acks)

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"the leader of {moment.place} changed before {moment.records} arrived"


class ReadLeaderChanged(LeaderChanged):
    """The client is a consumer."""

    name = "new leader for a consumer"
    at = At.FETCH
    advice = COMES_LATE

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"the leader of {moment.place} changed before {moment.record_from} was read"

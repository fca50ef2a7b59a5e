"""Trouble around leader elections. Each starts a new leader epoch."""

# ruff: noqa: ARG002 -- kinds share one signature, and most need only a part of it

from kio.schema.errors import ErrorCode

from tidings.kafka.partitions import NO_LEADER_EPOCH
from tidings.protocol.wire.codec import Buffers
from tidings.trouble.cluster.exchange import Exchange
from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.moments import At, Moment
from tidings.trouble.kinds.kind import Effect, ErrorKind
from tidings.trouble.wire.messages import requested

_STORAGE_ERROR_VERSIONS = {At.PRODUCE: 4, At.FETCH: 6}
"""Older versions get NOT_LEADER_OR_FOLLOWER instead of KAFKA_STORAGE_ERROR."""

_TOPIC_ID_VERSION = 13
"""From this version on, both APIs name topics by id."""

_EPOCH_ERRORS = (ErrorCode.fenced_leader_epoch, ErrorCode.unknown_leader_epoch)


class _Election(ErrorKind):
    """A partition gets a new leader, and the request gets one of these errors.

    - NOT_LEADER_OR_FOLLOWER: the broker is no longer the leader.
    - KAFKA_STORAGE_ERROR: its disk has failed.
    - UNKNOWN_TOPIC_OR_PARTITION or UNKNOWN_TOPIC_ID: it has restarted and lacks the metadata.
    - FENCED_LEADER_EPOCH: it was elected again, so the client's epoch is stale.
    - UNKNOWN_LEADER_EPOCH: it has not yet learned of the election that the client knows of.
    """

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        request = moment.request
        if moment.at is At.PRODUCE and not request.body.acks:
            return False
        match self.code:
            case ErrorCode.kafka_storage_error:
                return request.version >= _STORAGE_ERROR_VERSIONS[moment.at]
            case ErrorCode.unknown_topic_or_partition:
                return request.version < _TOPIC_ID_VERSION
            case ErrorCode.unknown_topic_id:
                return request.version >= _TOPIC_ID_VERSION
            case ErrorCode.fenced_leader_epoch:
                return _client_epoch(cluster, moment) >= 0
            case ErrorCode.unknown_leader_epoch:
                return _client_epoch(cluster, moment) > 0
            case _:
                return True

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        if self.code is not ErrorCode.unknown_leader_epoch:
            exchange.cluster.elect_leader(moment.partition, moves=self.code not in _EPOCH_ERRORS)
        return await exchange.reject_partition(moment.partition, self.code)


def _client_epoch(cluster: Cluster, moment: Moment) -> int:
    entry = dict(requested(cluster.broker.log.state, moment.request))[moment.partition]
    return getattr(entry, "current_leader_epoch", NO_LEADER_EPOCH)


class NewLeaderForProducer(_Election):
    """An election rejects a write."""

    name = "new leader"
    effect = Effect.WRITE_DROPPED

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"the leader of {moment.partition_name} changed before {moment.records} arrived "
            f"({self.variant})"
        )


class NewLeaderForConsumer(_Election):
    """An election rejects a fetch."""

    name = "new leader for a consumer"

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"the leader of {moment.partition_name} changed before {moment.first_record} was read "
            f"({self.variant})"
        )

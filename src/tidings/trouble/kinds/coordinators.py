"""Trouble between clients and the coordinators of their groups and transactions."""

# ruff: noqa: ARG002 -- kinds share one signature, and most need only a part of it

from kio.schema.errors import ErrorCode

from tidings.kafka.known_brokers import group_key
from tidings.protocol.wire.codec import Buffers
from tidings.trouble.cluster.exchange import Exchange
from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.moments import At, Moment
from tidings.trouble.kinds.kind import ErrorKind, RequestKind


def _request_name(moment: Moment) -> str:
    """Describe a request to a coordinator."""
    if moment.at is At.COMMIT:
        return f"the commit after {moment.records}"
    api = moment.request.module.title().replace("_", "")
    return f"{'an' if api[0] in 'AEIOU' else 'a'} {api} request for {moment.subject}"


class _Rejection(ErrorKind):
    """A coordinator rejects a request with a retriable error."""

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        return not cluster.libraries.avoids_error(moment.request, self.code)

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        return f"{_request_name(moment)} was rejected with {self.variant}"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        return exchange.reject(self.code)


class RefusedCommit(_Rejection):
    """The coordinator is loading offsets, is unavailable, or lacks the topic's metadata.

    Kafka's documentation, Consumer Offset Tracking: the consumer may retry. Java clients do so only
    in `commitSync`.
    """

    name = "refused commit"

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        if self.code is ErrorCode.unknown_topic_or_partition:
            # Newer versions name topics by id, and transactions verify them first.
            request = moment.request
            return request.module == "offset_commit" and hasattr(request.body.topics[0], "name")
        return True


class RefusedGroupRequest(_Rejection):
    """The group's coordinator is loading its state, or is unavailable."""

    name = "refused group request"

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        # A loading coordinator accepts a classic heartbeat.
        is_loading = self.code is ErrorCode.coordinator_load_in_progress
        is_accepted = is_loading and moment.request.module == "heartbeat"
        return not is_accepted and super().fits(cluster, moment)


class RefusedTransactionRequest(_Rejection):
    """The transaction coordinator is loading, unavailable, or still ending the last transaction."""

    name = "refused transaction request"


class MovedCoordinator(_Rejection):
    """Another broker becomes the group's coordinator, and the old one returns NOT_COORDINATOR.

    This happens when the group's partition of `__consumer_offsets` gets a new leader.
    """

    name = "moved coordinator"

    def __init__(self, at: At) -> None:
        super().__init__(at, ErrorCode.not_coordinator)

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"the coordinator of {moment.subject} moved before {_request_name(moment)}"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        exchange.cluster.nodes.move(group_key(moment.subject))
        return await super().apply(exchange, moment)


class UnconfirmedCommit(RequestKind):
    """A commit takes effect, but the response is lost, or replication times out."""

    name = "unconfirmed commit"
    at = At.COMMIT

    def __init__(self, code: ErrorCode | None = None) -> None:
        self._code = code
        self.variant = code.name.upper() if code else ""

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        failure = f"the client got {self.variant}" if self._code else "the response was lost"
        return f"{_request_name(moment)} took effect, but {failure}"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        await exchange.proceed()
        if self._code is None:
            exchange.disconnect()
        return exchange.reject(self._code)


class CutJoin(RequestKind):
    """A member loses its connection while it joins, and has to join again."""

    name = "cut join"

    def __init__(self, at: At) -> None:
        self.at = at

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"the connection closed before {_request_name(moment)} arrived"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        exchange.drop()

"""Trouble for producers."""

# ruff: noqa: ARG002 -- kinds share one signature, and most need only a part of it

import asyncio

from kio.schema.errors import ErrorCode

from tidings.protocol.wire.codec import Buffers
from tidings.trouble.cluster.exchange import Exchange
from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.moments import At, Moment
from tidings.trouble.kinds.kind import Effect, ErrorKind, KindRole, RequestKind

DELAY_S = 0.2
"""The delay of a slow acknowledgement."""

DENIAL_S = 3.0
"""How long writes are denied. Those in flight fail too, as do an application's first retries."""

_ALL_REPLICAS = -1

_TRANSACTION_V2_VERSION = 12
"""From this version of Produce on, a write adds its partition to the transaction (KIP-890)."""


class _Acknowledged(RequestKind):
    """Happens to a write whose producer waits for the result."""

    at = At.PRODUCE

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        return bool(moment.request.body.acks)


class LostAcknowledgement(_Acknowledged):
    """Records are written, but the response is lost.

    Kafka's documentation, Message Delivery Semantics: after a network error a producer "cannot be
    sure if this error happened before or after the message was committed".
    """

    name = "lost acknowledgement"
    effect = Effect.ACKNOWLEDGEMENT_DROPPED

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"{moment.records} {moment.was} written, but the acknowledgement was lost"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        await exchange.proceed()
        exchange.disconnect()


class CutConnection(_Acknowledged):
    """The connection closes before the records arrive."""

    name = "cut connection"
    effect = Effect.WRITE_DROPPED

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"the connection closed before {moment.records} arrived"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        exchange.drop()


class UnnoticedLoss(CutConnection):
    """The connection closes before the records arrive, and the producer has `acks=0`.

    Kafka's documentation of `acks`: "no guarantee can be made that the server has received the
    record in this case, and the `retries` configuration will not take effect".
    """

    name = "unnoticed loss"
    role = KindRole.MAY_LOSE

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return not super().fits(cluster, moment)

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"{super().describe(cluster, moment)}, which a producer with acks=0 does not notice"


class RefusedWrite(ErrorKind):
    """A retriable error rejects the records. Later batches may be written before the retry."""

    name = "refused write"
    effect = Effect.WRITE_DROPPED

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        request = moment.request
        if self.code is ErrorCode.concurrent_transactions:
            return request.version >= _TRANSACTION_V2_VERSION and bool(
                request.body.transactional_id
            )
        if self.code is ErrorCode.corrupt_message:  # The batch was damaged in transit.
            return bool(request.body.acks) and cluster.libraries.retries_corrupt_write(request)
        return _needs_followers(cluster, moment)

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"{moment.records} {moment.was} rejected with {self.variant}"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        return await exchange.reject_partition(moment.partition, self.code)


class UnconfirmedWrite(ErrorKind):
    """The leader appends the records, but fails while it waits for its followers (`acks=all`).

    The followers are too slow, drop out of sync, or one of them becomes the leader.
    """

    name = "unconfirmed write"
    effect = Effect.ACKNOWLEDGEMENT_DROPPED

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        if self.code is ErrorCode.not_enough_replicas_after_append:
            return _needs_followers(cluster, moment)
        return bool(moment.request.body.acks == _ALL_REPLICAS)

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"{moment.records} {moment.was} written, but the producer got {self.variant}"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        response = await exchange.fail_after_append(moment.partition, self.code)
        if self.code is ErrorCode.not_leader_or_follower:
            exchange.cluster.elect_leader(moment.partition)
        return response


class Outage(_Acknowledged):
    """A partition rejects writes with a retriable error, for longer than a short delivery timeout.

    Its leader or its followers are down. A producer gives up after `delivery.timeout.ms`.
    """

    name = "outage"
    role = KindRole.MAY_LOSE
    effect = Effect.WRITE_DROPPED

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        is_allowed = cluster.scope.outage_s > 0 and self.name not in cluster.outages.kinds
        return is_allowed and super().fits(cluster, moment)

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"{moment.partition_name} rejected all writes for {cluster.scope.outage_s:g} s, "
            f"starting with {moment.first_record}, as when its leader is down"
        )

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        cluster, code = exchange.cluster, ErrorCode.not_leader_or_follower
        if _needs_followers(cluster, moment):
            code = ErrorCode.not_enough_replicas
        cluster.outages.begin(self.name, moment.partition, code, cluster.scope.outage_s)
        return await exchange.reject_partition(moment.partition, code)


class FailedDelivery(_Acknowledged):
    """Writes fail with an error that clients do not retry, as while the broker's clock is wrong.

    This has the effect of an outage that outlasts any delivery timeout. Exiting is a valid
    reaction, so it happens only to an application that is restarted.
    """

    name = "failed delivery"
    role = KindRole.MAY_LOSE
    effect = Effect.WRITE_DROPPED
    weight = 3.0  # Client libraries hide most other trouble from the application.

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return cluster.interrupt is not None and super().fits(cluster, moment)

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"{moment.records} {moment.was} rejected with INVALID_TIMESTAMP, as were all writes to "
            f"{moment.partition_name} for {DENIAL_S:g} s or until a restart; any failed send, such "
            "as one that times out, has the same effect"
        )

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        code = ErrorCode.invalid_timestamp
        exchange.cluster.outages.begin(self.name, moment.partition, code, DENIAL_S)
        return await exchange.reject_partition(moment.partition, code)


def _needs_followers(cluster: Cluster, moment: Moment) -> bool:
    """Whether `min.insync.replicas` can fail a write.

    A test topic that does not set the config stands for a production topic, where it is usually 2.
    """
    config = cluster.config_of(moment.partition.topic)
    is_one_enough = "min.insync.replicas" in config.configured and config.min_insync_replicas == 1
    return moment.request.body.acks == _ALL_REPLICAS and not is_one_enough


class SlowAcknowledgement(_Acknowledged):
    """Records are written, and replication or a quota delays the response."""

    name = "slow answer"

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"{moment.records} {moment.was} acknowledged {DELAY_S} s late"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        response = await exchange.proceed()
        await asyncio.sleep(DELAY_S)
        return response


class RestartedBroker(_Acknowledged):
    """A broker restarts after it wrote the records, so all its clients lose their connections.

    A restart takes longer than a client's backoff, so the first retry may fail too.
    """

    name = "restarted broker"
    effect = Effect.ACKNOWLEDGEMENT_DROPPED

    def __init__(self, *, fails_retry: bool) -> None:
        self._fails_retry = fails_retry
        self.variant = f"fails retry: {fails_retry}"

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        outage = ", and was still down for the next write" if self._fails_retry else ""
        return f"a broker restarted after {moment.records} {moment.was} written{outage}"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        await exchange.proceed()
        if self._fails_retry:
            exchange.cluster.ports_down.add(exchange.port)
        if exchange.port in exchange.cluster.ports_with_exemptions:
            exchange.disconnect()
        exchange.disconnect_node()

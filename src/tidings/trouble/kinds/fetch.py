"""Trouble for consumers that fetch records."""

# ruff: noqa: ARG002 -- kinds share one signature, and most need only a part of it

import asyncio

from tidings.protocol.wire.codec import Buffers
from tidings.trouble.cluster.exchange import Exchange
from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.moments import At, Moment
from tidings.trouble.kinds.kind import RequestKind

DELAY_S = 0.3
"""The delay of late records. Many applications poll for 0.1 s."""

COMPACTION_POLLS_MAX = 50
"""How often a fetch checks whether compaction has finished, before it proceeds anyway."""

COMPACTION_POLL_S = 0.02

_NEW_SESSION_EPOCH = 0

_COMPACT_NOW = {"segment.ms": "1", "min.cleanable.dirty.ratio": "0"}


class LateRecords(RequestKind):
    """Polls are empty for a while although there are records, which then arrive all at once.

    Kafka's documentation, Quotas: the response to a client over its quota "will not contain any
    data". `fetch.min.bytes` and `fetch.max.wait.ms` also delay records.
    """

    name = "late records"
    at = At.FETCH

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"polls were empty for {DELAY_S} s before {moment.records} arrived"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        await asyncio.sleep(DELAY_S)
        return await exchange.proceed()


class SmallBatches(RequestKind):
    """Each fetch returns a single batch, for the rest of the run.

    `fetch.max.bytes` is an upper bound, and a fetch never crosses the end of a log segment.
    """

    name = "small batches"
    at = At.FIRST_FETCH

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return "each fetch returned a single record batch"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        exchange.cluster.moments.small_fetches = True
        return await exchange.proceed()


class SplitRedelivery(SmallBatches):
    """Redelivered records are divided into polls differently than before; see `redeliveries`."""

    name = "split redelivery"
    harms_alone = False

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return "any redelivery began with a single record batch, and the others followed later"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        exchange.cluster.redeliveries.is_splitting = True
        return await exchange.proceed()


class EvictedSession(RequestKind):
    """The broker creates a fetch session and evicts it, so the next fetch is rejected.

    A broker keeps at most `max.incremental.fetch.session.cache.slots` sessions (KIP-227).
    """

    name = "evicted fetch session"
    at = At.FETCH

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return getattr(moment.request.body, "session_epoch", -1) == _NEW_SESSION_EPOCH

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"the consumer's fetch session was evicted after it received {moment.records}"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        return await exchange.open_session()


class JustCompacted(RequestKind):
    """A compacted topic keeps only the last record of each key, with gaps in between.

    Kafka's documentation, Log Compaction: a consumer from the start of the log "will see at least
    the final state of all records". Topics with `min.compaction.lag.ms` promise more, and are
    spared.
    """

    name = "just compacted"
    at = At.FETCH

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        config = cluster.config_of(moment.partition.topic)
        return config.compacts and not config.min_compaction_lag_ms

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"{moment.partition.topic} was compacted before {moment.first_record} was read"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        log, partition = exchange.cluster.broker.log, moment.partition
        configs = log.state.topics[partition.topic].configs
        original = {name: configs.get(name) for name in _COMPACT_NOW}
        end = log.state.end_offset(partition)
        await log.alter_topic(partition.topic, _COMPACT_NOW)
        try:
            for _ in range(COMPACTION_POLLS_MAX):
                if log.state.partitions[partition].compacted_offset >= end:
                    break
                await asyncio.sleep(COMPACTION_POLL_S)
        finally:
            await log.alter_topic(partition.topic, original)
        return await exchange.proceed()

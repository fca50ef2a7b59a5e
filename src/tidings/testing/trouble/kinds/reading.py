"""Trouble when a client reads records."""

import asyncio

from tidings.kafka.broker import Broker
from tidings.protocol.wire.codec import Buffers
from tidings.testing.trouble.kinds.kind import Kind
from tidings.testing.trouble.moments import At, Moment
from tidings.testing.trouble.scene import Scene

LATE_S = 0.3
"""For how long records do not come: many applications poll for 0.1 s."""

COMPACTION_LOOKS = 50
"""How often a request looks whether its topic is compacted; what is not done by then is left."""

COMPACTION_PAUSE_S = 0.02
"""The time between two looks."""

_AT_ONCE = {"segment.ms": "1", "min.cleanable.dirty.ratio": "0", "min.compaction.lag.ms": "0"}


class LateRecords(Kind):
    """Polls are empty for a while though there are records, which then come all at once.

    Kafka's documentation, Quotas, Enforcement: the response to a client over its quota "will not
    contain any data". The consumer configs `fetch.min.bytes` and `fetch.max.wait.ms` let records
    wait as well.
    """

    name = "late records"
    at = At.FETCH
    advice = "An empty poll does not mean that there are no more records."

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"polls were empty for {LATE_S} s before {moment.records} came"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        await asyncio.sleep(LATE_S)
        return await scene.carry_out()


class SmallBatches(Kind):
    """Records come in small pieces: one batch of their producer at a time.

    The consumer config `fetch.max.bytes` is an upper bound; only the first batch is returned in any
    case.
    """

    name = "small batches"
    at = At.FETCH
    advice = "A poll may return fewer records than there are."

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"the batches of records came one by one from {moment.record_from} on"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        scene.read_little()
        return await scene.carry_out()


class JustCompacted(Kind):
    """A compacted topic has only the last record of each key, and offsets between them are missing.

    Kafka's documentation, Log Compaction: a consumer from the start of the log "will see at least
    the final state of all records". The active segment stays as it is; here it has just ended.
    """

    name = "just compacted"
    at = At.FETCH
    advice = "In a compacted topic only the last record of each key is certain."

    def fits(self, broker: Broker, moment: Moment) -> bool:
        """See `Kind`."""
        topic = broker.log.state.topics.get(moment.partition.topic)
        return topic is not None and "compact" in topic.configs.get("cleanup.policy", "")

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"{moment.partition.topic} was compacted before {moment.record_from} was read"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        log, name = scene.broker.log, scene.moment.partition
        topic = log.state.topics[name.topic]
        former = {config: topic.configs.get(config) for config in _AT_ONCE}
        end = log.state.end_offset(name)
        await log.alter_topic(name.topic, _AT_ONCE)
        try:
            for _ in range(COMPACTION_LOOKS):
                if log.state.partitions[name].compacted_offset >= end:
                    break
                await asyncio.sleep(COMPACTION_PAUSE_S)
        finally:
            await log.alter_topic(name.topic, former)
        return await scene.carry_out()

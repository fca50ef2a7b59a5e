"""Sends a consumer with `client.rack` to a replica in its rack (KIP-392).

As in Kafka, only the leader redirects, and only to a broker in the partition's list of replicas:
Java's consumer would ignore any other, and ask the leader again forever.
"""

from collections.abc import Sequence

import msgspec

from tidings.kafka.broker import Broker, Context
from tidings.kafka.handlers.fetch_partition import check_topic, look_at, read_from
from tidings.kafka.handlers.metadata import partition_row
from tidings.kafka.state.fetch_sessions import SessionPartition
from tidings.pacing import Pace
from tidings.protocol.wire.fetch_response import FetchedPartition


def is_from_other_rack(broker: Broker, rack: str) -> bool:
    """Whether a Fetch names a rack for which another broker of a cluster may be better."""
    return bool(rack) and rack != broker.settings.rack and broker.known is not None


async def redirected(
    broker: Broker, context: Context, rack: str, wanted: Sequence[SessionPartition]
) -> list[FetchedPartition] | None:
    """Return results without records if any partition has a replica in `rack`, otherwise None.

    The client then asks again at once, and this broker only for the other partitions.
    """
    live = broker.brokers.live(context.listener)
    near_ids = [node.node_id for node in live if node.rack == rack]
    # A client with a zone has other leaders and replicas than those that `partition_row` returns.
    if not near_ids or broker.zones.of(context.client_id, context.client.host) is not None:
        return None
    replicas = [_replica(broker, context, item, near_ids) async for item in Pace().over(wanted)]
    if all(node_id is None for node_id in replicas):
        return None
    return [
        _result(broker, context, item, node_id)
        async for item, node_id in Pace().over(zip(wanted, replicas, strict=True))
    ]


def _replica(
    broker: Broker, context: Context, item: SessionPartition, near_ids: Sequence[int]
) -> int | None:
    """Return the replica among `near_ids` to which this broker sends the consumer, if any."""
    state, name = broker.log.state, item.name
    if not state.has_partition(name) or not _is_in_range(broker, item):
        return None
    row = partition_row(broker, context, name.topic, state.topics[name.topic], name.partition)
    near = [node_id for node_id in row["isr_nodes"] if node_id in near_ids]
    is_leader = row["leader_id"] == broker.settings.node_id
    return near[name.partition % len(near)] if near and is_leader else None


def _is_in_range(broker: Broker, item: SessionPartition) -> bool:
    """Only the leader's OFFSET_OUT_OF_RANGE resets a consumer; a replica's sends it back here."""
    state = broker.log.state
    return state.log_start_offset(item.name) <= item.offset <= state.end_offset(item.name)


def _result(
    broker: Broker, context: Context, item: SessionPartition, node_id: int | None
) -> FetchedPartition:
    state = broker.log.state
    refusal = check_topic(state, context, item.topic)
    result = look_at(state, item, refusal, is_committed=False) or read_from(
        state, item.name, item.offset, (), 0, may_exceed=False, is_committed=False
    )
    if node_id is None or result.error_code:
        return result
    return msgspec.structs.replace(result, preferred_replica=node_id)

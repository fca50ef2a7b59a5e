"""Chooses the partitioner for the records that a request sends."""

from starlette.requests import Request

from tidings.client.loading.key_placement import Partitioning, Placement, placement_of
from tidings.protocol.batches.partitioning import PARTITIONER_NAMES
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.responses import choice_of


async def partitioning_of(pool: ConnectionPool, request: Request, topic: str) -> Partitioning:
    """Return the query parameters `partitioner` and `is_guess`, or else sample the topic's keys."""
    if partitioner := choice_of(request, "partitioner", ("", *PARTITIONER_NAMES)):
        return Partitioning(partitioner, choice_of(request, "is_guess", ("0", "1")) == "1")
    _, placement = await sample_keys(pool, topic)
    return placement.partitioning


async def sample_keys(pool: ConnectionPool, topic: str) -> tuple[int, Placement]:
    """Return a topic's number of partitions, and the placement of its recent keys."""
    # The sample may close its connections, so they serve nothing else.
    async with pool.cluster() as cluster:
        leaders = await cluster.leaders(topic)
        return len(leaders), await placement_of(cluster, topic, leaders)

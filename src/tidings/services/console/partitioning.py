"""Chooses the partitioner for the records that a request sends."""

from collections.abc import Iterable
from typing import NamedTuple

from starlette.requests import Request

from tidings.client.loading.key_placement import Placement, placement_of
from tidings.client.loading.outgoing import Outgoing
from tidings.errors import InvalidRequest
from tidings.protocol.batches.partitioning import PARTITIONER_NAMES
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.responses import choice_of


class Partitioning(NamedTuple):
    """The partitioner of a request."""

    partitioner: str
    is_guess: bool
    """Whether the topic's keys contradict the partitioner, and the user has not chosen it."""

    def check(self, records: Iterable[Outgoing]) -> None:
        """Raise InvalidRequest if a guess would place a tombstone."""
        if self.is_guess and any(each.value is None and each.is_placed_by_key for each in records):
            raise InvalidRequest(
                "A tombstone could miss its key, because the recent keys of the topic identify no "
                "partitioner. Choose the partitioner of the topic's producers."
            )


async def partitioning_of(pool: ConnectionPool, request: Request, topic: str) -> Partitioning:
    """Return the query parameters `partitioner` and `is_guess`, or else sample the topic's keys."""
    if partitioner := choice_of(request, "partitioner", ("", *PARTITIONER_NAMES)):
        return Partitioning(partitioner, choice_of(request, "is_guess", ("0", "1")) == "1")
    _, placement = await sample_keys(pool, topic)
    return Partitioning(placement.best, placement.objection(placement.best) is not None)


async def sample_keys(pool: ConnectionPool, topic: str) -> tuple[int, Placement]:
    """Return a topic's number of partitions, and the placement of its recent keys."""
    # The sample may close its connections, so they serve nothing else.
    async with pool.cluster() as cluster:
        leaders = await cluster.leaders(topic)
        return len(leaders), await placement_of(cluster, topic, leaders)

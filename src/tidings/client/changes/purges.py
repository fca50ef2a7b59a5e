"""Plans to delete the oldest records of a topic."""

from collections.abc import AsyncIterator, Collection

from tidings.client import admin, topics
from tidings.client.changes.plan import Plan, Terms, confirmed_offsets, nothing_to_do
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.positions import Position, offsets_of_position
from tidings.client.record_counts import records_below
from tidings.inputs.quantities import counted


async def plan_purge(
    cluster: Cluster,
    name: str,
    before: Position,
    confirmed: Terms | None = None,
    *,
    partitions: Collection[int] = (),
) -> Plan:
    """Plan to delete the records before a position, in some partitions or in all.

    Records that have arrived since the plan of `confirmed` are kept.

    Raises:
        BrokerRefused, TidingsError: For example, the topic does not exist.
    """
    leaders = await cluster.leaders(name, partition=partitions)
    topic = await topics.summary(cluster, name)
    starts = await admin.offsets(cluster, name, leaders, admin.EARLIEST)
    ends = await admin.offsets(cluster, name, leaders, admin.LATEST)
    wanted = {number: offset for (_, number), offset in confirmed_offsets(confirmed).items()}
    if not wanted or any(offset > ends.get(number, -1) for number, offset in wanted.items()):
        wanted = await offsets_of_position(cluster, name, leaders, before, ends)
    firsts = {number: offset for number, offset in wanted.items() if offset > starts[number]}
    if not firsts:
        return nothing_to_do("There is nothing to delete.")
    await topics.check_purgeable(cluster, name)
    keyed = [{(name, n): offset for n, offset in each.items()} for each in (starts, ends, wanted)]
    records = counted(await records_below(cluster, topic, *keyed), "record")

    async def act() -> AsyncIterator[str]:
        try:
            await topics.delete_records(cluster, name, firsts)
        except BrokerRefused:
            now = await topics.offsets_of(cluster, [topic], admin.EARLIEST)
            if done := sum(first <= now.get((name, n), -1) for n, first in firsts.items()):
                yield f"Deleted the records of {done:,} of {counted(len(firsts), 'partition')}."
            raise
        yield f"Deleted {records}."

    lines = [f"partition {n}: offsets {starts[n]} to {firsts[n] - 1}" for n in sorted(firsts)]
    words = [f"{records} will be deleted. The topic is kept."]
    return Plan(words, act, topic.topic_id, lines=lines, offsets=keyed[-1])

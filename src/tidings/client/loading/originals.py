"""Finds the records that the dead letters of share groups refer to.

Such a letter never has the headers of its record, and by default neither its key nor its value.
"""

from collections import defaultdict
from collections.abc import Sequence

from tidings.client.cluster import Cluster
from tidings.client.consumer import ConsumedRecord
from tidings.client.loading.dead_letters import lacks_record, share_origin
from tidings.client.topic_search import records_at
from tidings.protocol.batches.records import RecordFields

CLOCK_SKEW_MS_MAX = 3_600_000
"""A record that is this much newer than its letter belongs to a recreated topic."""

LOST = "it has no copy of its record, and the original is deleted or was not committed"


async def with_originals(
    cluster: Cluster, letters: Sequence[ConsumedRecord]
) -> list[ConsumedRecord | None]:
    """Complete each letter of a share group from its original. None means `LOST`.

    Raises:
        BrokerRefused: For example, the client may not read the original topic.
    """
    places = [share_origin(letter.fields.headers) for letter in letters]
    wanted: dict[str, dict[int, list[int]]] = defaultdict(lambda: defaultdict(list))
    for topic, partition, offset in filter(None, places):
        wanted[topic][partition].append(offset)
    originals = {
        (topic, record.partition, record.offset): record.fields
        for topic, offsets in wanted.items()
        for record in await records_at(cluster, topic, offsets)
        if not record.transaction
    }
    return [
        letter if place is None else _completed(letter, originals.get(place))
        for letter, place in zip(letters, places, strict=True)
    ]


def _completed(letter: ConsumedRecord, original: RecordFields | None) -> ConsumedRecord | None:
    time_ms, key, value, headers = letter.fields
    is_bare = lacks_record(key, value, headers)
    if (
        original is None
        or original.timestamp_ms > time_ms + CLOCK_SKEW_MS_MAX
        or not (is_bare or (key, value) == (original.key, original.value))
    ):
        return None if is_bare else letter
    return letter._replace(fields=original._replace(headers=[*original.headers, *headers]))

"""Reads the records that have arrived since a position.

The page asks again and again, and keeps the position. So it holds no connection in between, and
continues after any failure.
"""

import asyncio
from collections import deque

from starlette.exceptions import HTTPException

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.loading.letter_filter import LetterFilter
from tidings.client.topic_search import MATCHES_MAX, TopicSearch
from tidings.services.console.record_views import Line

SHOWN_MAX = 50
"""The maximum number of records in a response. Earlier ones are only counted."""

STEP_S = 1.0
"""The time after which a request stops reading."""


async def new_records(
    cluster: Cluster, topic: str, partition: int | None, position: str, view: LetterFilter[Line]
) -> Line:
    """Return the newest matches after a position, and the next position.

    A position is an offset for each partition, in hexadecimal and with dots in between. An empty
    one stands for the end.
    """
    leaders = await cluster.leaders(topic, partition=partition)
    # Whether a record is committed is known only below the first open transaction.
    is_stable = view.selection.only_committed
    starts = await admin.offsets(cluster, topic, leaders, admin.EARLIEST)
    ends = await admin.offsets(cluster, topic, leaders, admin.LATEST, committed=is_stable)
    texts = position.split(".") if position else []
    try:
        offsets = dict(zip(sorted(leaders), (int(text, 16) for text in texts), strict=False))
    except ValueError:
        raise HTTPException(400, f"{position!r} is not a valid position.") from None
    notes = []
    if not position:
        offsets = dict(ends)
    elif any(offset < starts[number] for number, offset in offsets.items()):
        notes = ["Some records were deleted before they could be shown."]
    # After a change of leader, an end offset can be lower for a moment. The position must stay.
    spans = {n: range(max(offsets.get(n, 0), starts[n]), ends[n]) for n in sorted(leaders)}
    search = TopicSearch(cluster, topic, leaders, spans, view, newest_first=False)
    newest: deque[Line] = deque(maxlen=SHOWN_MAX)
    count, loop = 0, asyncio.get_running_loop()
    until_s = loop.time() + STEP_S
    while not search.is_over and loop.time() < until_s:
        matches = await search.step(MATCHES_MAX)
        newest.extend(match.kept for match in matches)
        count += len(matches)
    rest = search.rest()
    reached = (rest[n].start if n in rest else max(s.start, s.stop) for n, s in spans.items())
    return {
        "records": [*reversed(newest)],
        "skipped": count - len(newest),
        "behind": sum(map(len, rest.values())),
        "is_beyond_end": any(span.start > span.stop for span in spans.values()),
        "position": ".".join(map("{:x}".format, reached)),
        "notes": notes,
        "warnings": view.selection.warnings() if search.looked_at else [],
    }

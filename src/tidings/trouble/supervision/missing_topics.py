"""Notices a baseline whose producer has stored nothing, or has needed a topic that never existed.

All runs of such an application agree, although none has tested its writes. The broker creates each
topic that a request names, but the writer of kafka-go looks for its topic among all that exist. The
only evidence is then an error in the application's log or in a row of its outbox, or that the
application keeps listing the topics.
"""

import re

from tidings.trouble.history.events import What, has_client
from tidings.trouble.promises.names import is_for_failures, is_internal
from tidings.trouble.report.log_excerpts import has_logged
from tidings.trouble.supervision.result import Result
from tidings.trouble.supervision.run_context import RunContext

UNKNOWN_TOPIC = re.compile(r"(?i)unknown.?topic.?or.?part|does not host this topic")

_PRODUCER_APIS = {"init_producer_id", "produce"}

WAITING_LISTINGS_MIN = 2
"""How often an application must list all topics after its start to count as waiting for one."""


def with_missing_topics(result: Result, run: RunContext, *, is_sparse: bool) -> Result:
    """Return the result of a service's baseline, with the evidence of missing topics.

    `is_sparse` tells whether the user has said that the application need not write any record.
    """
    requests = run.broker.trouble.cluster.topic_requests
    lacks_topic = requests.listing_count > 0 and _has_error(result, requests.last_creation_s)
    has_read = any(event.what is What.FETCHED for event in result.history)
    listing_count = requests.listings_at_work if has_read else requests.listing_count
    has_producer = bool(lacks_topic or listing_count or requests.apis & _PRODUCER_APIS)
    written = {e.topic for e in result.history if e.what is What.PRODUCED and has_client(e)}
    stored = written if "produce" in requests.apis else set()
    # Only with paced input have all processes finished starting before the first record.
    is_paced = run.role.variation is not None and run.role.variation.is_paced
    is_waiting = listing_count >= WAITING_LISTINGS_MIN and is_paced and not is_sparse
    is_waiting &= all(is_for_failures(name) or is_internal(name) for name in stored)
    return result._replace(
        lacks_topic=lacks_topic,
        has_idle_producer=has_producer and not stored,
        awaits_topic=is_waiting,
    )


def _has_error(result: Result, since_s: float | None) -> bool:
    """Whether the application has reported an unknown topic after the last topic was created."""
    return has_logged(result.output, UNKNOWN_TOPIC, result.log_sizes, since_s) or any(
        UNKNOWN_TOPIC.search(str(row.value))
        for event in result.history
        if event.what is What.APPEARED and since_s is None
        for row in event.records
    )

"""Notices a baseline whose producer has stored nothing, or has needed a topic that never existed.

All runs of such an application agree, although none has tested its writes. The writer of kafka-go
looks for its topic among all that exist, so no request has the name. The only evidence is then the
error in the application's log, or in a row of its outbox. A relay that waits for its topic has no
error either, but keeps listing the topics.
"""

import re

from tidings.topics.names import name_refusal
from tidings.trouble.history.events import What, has_client
from tidings.trouble.promises.names import is_for_failures, is_internal
from tidings.trouble.report.log_excerpts import has_logged
from tidings.trouble.supervision.result import Result
from tidings.trouble.supervision.run_context import RunContext

UNKNOWN_TOPIC = re.compile(r"(?i)unknown.?topic.?or.?part|does not host this topic")

UNKNOWN_NAME = "NAME"
"""Stands for a topic that no request has named."""

WAITING_LISTINGS_MIN = 2
"""How often an application must list all topics after its start to count as waiting for one."""


def with_missing_topics(result: Result, run: RunContext, *, is_sparse: bool) -> Result:
    """Return the result of a finished baseline, with the evidence of missing topics.

    `is_sparse` tells whether the user has said that the application need not write any record.
    """
    if not (result.is_restarted or run.input.topics or run.input.is_generated_in_run):
        return result  # A test suite may ask for a missing topic on purpose.
    requests = run.broker.trouble.cluster.topic_requests
    topics = run.broker.with_log(lambda log: log.topics())
    read = {event.topic for event in result.history if event.what is What.FETCHED}
    lookups = list(requests.failed_lookups)
    # A consumer may subscribe to a retry topic long before anything creates it.
    subscribed = {name for names in lookups if names & read for name in names}
    wanted = {name for names in lookups for name in names} - subscribed - set(topics)
    missing = sorted(name for name in wanted if not (is_internal(name) or name_refusal(name)))
    if not missing and requests.listing_count and _has_error(result, requests.last_creation_s):
        missing = [] if subscribed - set(topics) else [UNKNOWN_NAME]
    has_producer = bool(missing or requests.apis & {"init_producer_id", "produce"})
    listing_count = requests.listings_at_work if read else requests.listing_count
    has_producer |= listing_count > 0
    written = {e.topic for e in result.history if e.what is What.PRODUCED and has_client(e)}
    stored = written if "produce" in requests.apis else set()
    # Only with paced input have all processes finished starting before the first record.
    is_paced = run.role.variation is not None and run.role.variation.is_paced
    is_waiting = listing_count >= WAITING_LISTINGS_MIN and is_paced and not is_sparse
    is_waiting &= all(is_for_failures(name) or is_internal(name) for name in stored)
    return result._replace(
        missing_topics=missing,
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

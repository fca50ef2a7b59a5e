"""The verdict that each program of the collections must get.

A faulty program must fail, and a sound one must pass. The tables list the known exceptions. Their
programs may also get the right verdict, because timing affects a search.
"""

from enum import StrEnum
from typing import NamedTuple


class Verdict(StrEnum):
    """How a search ended."""

    PASSED = "passed"
    FAILED = "failed"
    INCONCLUSIVE = "inconclusive"
    SETTLED = "inconclusive, but passed with the suggested options"
    NOT_RUN = "not run"


class Result(NamedTuple):
    """The result of one program."""

    name: str
    is_faulty: bool
    verdict: Verdict
    symptoms: frozenset[str] = frozenset()
    """The symptoms of its failed runs, if the collection has known alarms."""


KNOWN_MISSES = {
    # The bug only processes records again, and the writes of this service are idempotent.
    ("first-verdicts", "stale-local-offsets faulty"): Verdict.PASSED,
    # No baseline shows whether these differences are intended. The last three reorder records.
    ("learned", "refunds faulty"): Verdict.INCONCLUSIVE,
    ("learned", "latest-status faulty"): Verdict.INCONCLUSIVE,
    ("learned", "shared-stock faulty"): Verdict.INCONCLUSIVE,
    ("learned", "kafka-python.retries_after_the_others faulty"): Verdict.INCONCLUSIVE,
    ("learned", "kafkajs.retriesAfterTheOthers faulty"): Verdict.INCONCLUSIVE,
    ("learned", "kafka-go-686 faulty"): Verdict.INCONCLUSIVE,
}

NEED_SUGGESTED_OPTIONS = {
    # Their invoice numbers depend on the order among partitions, which a repartition topic hides.
    ("frameworks", "quix sound"),
    ("frameworks", "streams sound"),
    ("frameworks", "spring-retry sound"),
    ("learned", "soft-deletes sound"),
    ("learned", "heartbeats sound"),
    ("learned", "shared-stock sound"),
    ("learned", "quix sound"),
    ("learned", "streams sound"),
    ("learned", "spring-retry sound"),
}
"""Sound programs that are inconclusive, and pass with the options that their search prints."""

KNOWN_ALARMS = {
    # Lost or committed early: each missing record was dropped as a duplicate of a different one,
    # because the producer reused a sequence number. Hung or unprocessed: KafkaJS 1361, where a
    # second member takes the only partition, and the application never fetches or rejoins.
    ("bugs", "kafkajs 2.0.0 idempotent --any-order"): {
        "lost",
        "committed early",
        "hung",
        "unprocessed",
    },
    # Hung: aiokafka 0.7.2 does not retry COORDINATOR_NOT_AVAILABLE on OffsetFetch, and fetches
    # nothing afterwards. Lost: as in the next release.
    (
        "bugs",
        (
            "faust-streaming 0.8.4 --any-order; "
            "without transactional input, aborted input, compacted input, empty batches"
        ),
    ): {"hung", "lost"},
    # Faust discards what a pending poll returns during a rebalance, and seeks to the committed
    # offset. Without one, the seek does nothing, and the next commit covers the discarded records.
    # Committed late: Faust overlooks a gap that follows offset 0, and never commits past it.
    ("bugs", "faust-streaming 0.15.3 --any-order"): {"lost", "committed late"},
    # The commit covers exactly one fetched record too many, whose output follows.
    ("bugs", "faststream 0.6.3"): {"committed early"},
    # The member joins twice in a row, and never fetches.
    ("bugs", "kafka-python 3.0.12"): {"hung"},
    ("applications", "Python, kafka-python: `commits_after_processing`"): {"unprocessed"},
}
"""The symptoms of other bugs in the libraries' fixed and recent releases.

All but the first depend on timing, so their seeds do not repeat them reliably. The losses of Faust
and the hang of kafka-python appear in about one of 200 runs.
"""


def is_expected(collection: str, result: Result) -> bool:
    """Whether a program got the right verdict, or its known exception."""
    program = collection, result.name
    if result.is_faulty:
        return result.verdict in (Verdict.FAILED, KNOWN_MISSES.get(program))
    if result.verdict is Verdict.FAILED:
        return program in KNOWN_ALARMS and result.symptoms <= KNOWN_ALARMS[program]
    if result.verdict is Verdict.SETTLED:
        return program in NEED_SUGGESTED_OPTIONS
    return result.verdict is Verdict.PASSED

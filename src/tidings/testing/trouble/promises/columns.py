"""What the name of a column or an output says about it.

Baselines cannot reveal what only trouble changes, such as the number of attempts. Names are the
only evidence for that, and each use of them is printed with what was learned.
"""

import re

from tidings.testing.trouble.promises.rows import leaf_of

_POSITION = re.compile(r"(^|_)(partition|offset)s?($|_)")

_DELIVERY = re.compile(
    r"(^|_)(attempts?|retry|retries|tries|deliveries|redeliver\w*|errors?|exception|stacktrace"
    r"|locked|claimed|lease|instance|worker|hostname|pid|epoch|generation"
    r"|duration|elapsed|latency|took|processing_ms|processing_time)($|_)"
    r"|^(delivery_count|version|revision|lock_version|row_version)$"
)

_MEASURE = re.compile(r"error|exception|duration|elapsed|latency")

_ID = re.compile(r"(^|_)(id|uuid|guid)$")

_TOTAL = re.compile(r"count|total|balance|sum")

_DEAD_LETTERS = re.compile(
    r"(^|[^a-z])(dl[qt]|dead.?letters?|dead|errors?|fail(ed|ures?)|poison|park(ed|ing)|quarantine)"
    r"($|[^a-z])"
)

_RETRIES = re.compile(r"(^|[^a-z])retr(y|ies)($|[^a-z])")

_INTERNAL = re.compile(r"^_|-(changelog|repartition)$|^(changelog|repartition)__")


def is_position(column: str) -> bool:
    """Whether a column seems to hold a partition or an offset."""
    return bool(_POSITION.search(leaf_of(column)))


def describes_delivery(column: str) -> bool:
    """Whether a column seems to tell how a record was processed, rather than the result."""
    return bool(_DELIVERY.search(leaf_of(column)))


def is_id(column: str) -> bool:
    """Whether a column seems to hold an identifier."""
    return bool(_ID.search(leaf_of(column)))


def is_total(column: str) -> bool:
    """Whether a column seems to add up records."""
    return bool(_TOTAL.search(leaf_of(column)))


def is_statistic(column: str) -> bool:
    """Whether a column seems to add up errors or durations, which may be those of the input."""
    return is_total(column) and bool(_MEASURE.search(leaf_of(column)))


def is_for_dead_letters(output: str) -> bool:
    """Whether a topic or table seems to hold the records that could not be processed."""
    return bool(_DEAD_LETTERS.search(leaf_of(output.replace(".", "_"))))


def is_for_retries(topic: str) -> bool:
    """Whether a topic seems to hold the records that are processed again later."""
    return bool(_RETRIES.search(leaf_of(topic.replace(".", "_"))))


def is_internal(topic: str) -> bool:
    """Whether a topic belongs to the cluster, or to the state of a stream processor."""
    return bool(_INTERNAL.search(topic))

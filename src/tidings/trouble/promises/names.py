"""Guesses the purpose of a column or an output from its name.

A name is no evidence. It may turn a failure into a doubt, but never into a pass.
"""

import re

from tidings.trouble.promises.rows import leaf_of

_POSITION = re.compile(r"(^|_)(partition|offset)s?($|_)")

_DELIVERY = re.compile(
    r"(^|_)(attempts?|retry|retries|tries|deliveries|redeliver\w*|errors?|exception|stacktrace"
    r"|(re)?intentos|tentativ(as|es|i)|versuche|(try|fail|failure)_count"
    r"|locked|claimed|lease|instance|worker|hostname|pid|epoch|generation"
    r"|duration|elapsed|latency|took|processing_ms|processing_time)($|_)"
    r"|^(delivery_count|version|revision|lock_version|row_version)$"
)

_LEASE = re.compile(r"(^|_)(locked|claimed|lease|instance|worker)($|_)")

_DEAD_LETTERS = re.compile(
    r"(^|[^a-z])(dl[qt]|dead.?letters?|dead|errors?|fail(ed|ures?)|poison|park(ed|ing)|quarantine)"
    r"($|[^a-z])"
)

_RETRIES = re.compile(r"(^|[^a-z])retr(y|ies)($|[^a-z])")

_GIVEN_UP = re.compile(r"(?i)(^|_)(failed|errored|dead|abandoned|discarded|exhausted)($|_)")

_INTERNAL = re.compile(r"^_|-(changelog|repartition)$|^(changelog|repartition)__")


def is_position(column: str) -> bool:
    """Whether a column seems to hold a partition or an offset."""
    return bool(_POSITION.search(leaf_of(column)))


def describes_delivery(column: str) -> bool:
    """Whether a column seems to tell how a record was processed, rather than the result."""
    return is_position(column) or bool(_DELIVERY.search(leaf_of(column)))


def is_lease(column: str) -> bool:
    """Whether a column seems to tell who has claimed a row, or until when."""
    return bool(_LEASE.search(leaf_of(column)))


def is_for_dead_letters(output: str) -> bool:
    """Whether a topic or table seems to hold the records that could not be processed."""
    return bool(_DEAD_LETTERS.search(leaf_of(output.replace(".", "_"))))


def is_for_failures(topic: str) -> bool:
    """Whether a topic seems to hold retries or dead letters."""
    return bool(_RETRIES.search(leaf_of(topic.replace(".", "_")))) or is_for_dead_letters(topic)


def marks_giving_up(column: str, value: str) -> bool:
    """Whether a value of a row seems to say that the application has stopped retrying a record."""
    if leaf_of(column) in ("status", "state"):
        return bool(_GIVEN_UP.search(value))
    return bool(_GIVEN_UP.search(leaf_of(column))) and value not in ("", "0", "false")


def is_internal(topic: str) -> bool:
    """Whether a topic seems to belong to the cluster, or to the state of a stream processor."""
    return bool(_INTERNAL.search(topic))

"""Recognizes a new record that is so old that retention would delete it at its next check.

The commands, the console and the library refuse such a record. The broker accepts it, as Kafka's
does.
"""

from collections.abc import Collection
from datetime import timedelta

from tidings.inputs.times import EPOCH, epoch_seconds_hint


def age_limit_ms(
    cleanup_policy: Collection[str], retention_ms: int, timestamp_type: str
) -> int | None:
    """Return the age up to which a topic keeps a record that brings its own timestamp, if any."""
    expires = "delete" in cleanup_policy and retention_ms >= 0
    return retention_ms if expires and timestamp_type != "LogAppendTime" else None


def oldest_kept_ms(now_ms: int, limit_ms: int | None) -> int:
    """Return the lowest timestamp that is within an `age_limit_ms`."""
    return -(2**63) if limit_ms is None else now_ms - limit_ms


def describe_expiry(timestamp_ms: int, cause: str) -> str:
    """Explain in full sentences that a record has expired. `cause` names the limit."""
    date = "before 1970"
    if timestamp_ms >= 0:
        date = f"{EPOCH + timedelta(milliseconds=timestamp_ms):%Y-%m-%d %H:%M} UTC"
    text = f"The record is dated {date}, so retention would delete it at once: {cause}."
    return f"{text} {epoch_seconds_hint(timestamp_ms)}".rstrip()

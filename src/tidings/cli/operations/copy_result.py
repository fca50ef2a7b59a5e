"""What `tidings copy` prints at the end of a backup, a restore or a move."""

from collections.abc import Iterator
from datetime import UTC, datetime

from msgspec.structs import asdict

from tidings.client.erasure_remainders import kept_in_topics
from tidings.inputs.quantities import counted
from tidings.maintenance.copy.copier import Result
from tidings.maintenance.copy.finishing import FirstStart
from tidings.protocol.erasure import KeptInTopic


def describe_result(result: Result, place: str, *, keeps_source: bool) -> Iterator[str]:
    """Yield the lines for a copy whose destination is open."""
    if keeps_source:
        yield f"{place} holds a complete copy."
    else:
        moved = "All data that the source has not lost" if result.has_lost_data else "All data"
        yield f"{moved} has moved to {place}. Brokers can now start there."
    if result.erasure_failure:
        yield f"Deleted records may remain in it: {result.erasure_failure}."
    kept = {topic: KeptInTopic(**asdict(each)) for topic, each in result.kept.items()}
    yield from kept_in_topics(kept, _time_of, again="make a new backup")
    if result.first_start:
        yield from _describe_restore(result.first_start)
    elif keeps_source:
        yield "It is a backup: brokers delete nothing there. To restore it, copy it again."
        if result.earlier_snapshot_ms is not None:
            time = _time_of(result.earlier_snapshot_ms)
            yield f"It has the data of {time}, from the interrupted run."


def _time_of(time_ms: int) -> str:
    return f"{datetime.fromtimestamp(time_ms // 1000, UTC):%Y-%m-%d %H:%M:%S} UTC"


def _describe_restore(first_start: FirstStart) -> Iterator[str]:
    yield "It is restored from a backup. Its groups have no members, and keep their offsets."
    for topic, count in first_start.expired_counts.items():
        yield f"The first start deletes up to {counted(count, 'record')} of {topic} by retention."
    if first_start.expired_counts:
        yield (
            "To turn the default retention off, start with --retention-ms -1 --retention-bytes -1. "
            "A topic's own configs and dynamic broker configs still apply. To read all records, "
            "start a broker on the backup itself."
        )
    else:
        yield "No record has passed its retention yet."
    if first_start.compacted_topics:
        yield f"Compaction goes on in {', '.join(first_start.compacted_topics)}."

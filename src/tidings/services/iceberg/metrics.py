"""Table metrics, computed when they are scraped."""

from collections.abc import Callable, Iterator
from itertools import islice

from tidings.core.table_documents import TABLES, TableDocument, newest_table
from tidings.engine.log import Log
from tidings.ports import Clock
from tidings.services.iceberg.lag import behind
from tidings.services.iceberg.writer import Writer
from tidings.web.prometheus import Family, Sample

TABLES_MAX = 1_000
"""The maximum number of tables for which metrics are exported."""

_GAUGES: tuple[tuple[str, str, Callable[[TableDocument], int]], ...] = (
    ("tidings_table_records", "Rows of a table.", lambda table: table.records),
    ("tidings_table_bytes", "Size of a table's data files.", lambda table: table.size_bytes),
    ("tidings_table_files", "Data files of a table.", lambda table: table.files),
)


def families(log: Log, clock: Clock, writer: Writer) -> Iterator[Family]:
    """Yield the metric families, or nothing if there are no tables."""
    shared = log.state.shared.by_name
    names = list(islice(filter(_is_table, shared), TABLES_MAX))
    if not names:
        return
    topics = [name.removeprefix(TABLES) for name in names]
    # A deleted topic's document remains until it is cleaned up.
    tables = {topic: found for topic in topics if (found := newest_table(log.state, topic))}
    for name, meaning, value in _GAUGES:
        samples = [Sample(value(table), {"topic": topic}) for topic, table in tables.items()]
        yield Family(name, "gauge", meaning, samples)
    lags = {topic: behind(log.state, topic, table) for topic, table in tables.items()}
    yield Family(
        "tidings_table_lag_records",
        "gauge",
        "Committed records that a table lacks.",
        [Sample(lag, {"topic": topic}) for topic, lag in lags.items()],
    )
    yield Family(
        "tidings_table_lag_seconds",
        "gauge",
        "Time since a table got its newest records; 0 if it has all.",
        [
            Sample(_age_s(clock, table) if lags[topic] else 0, {"topic": topic})
            for topic, table in tables.items()
        ],
    )
    yield Family(
        "tidings_table_missed_records_total",
        "counter",
        "Records that were deleted before a table had them.",
        [Sample(table.missed, {"topic": topic}) for topic, table in tables.items()],
    )
    yield Family(
        "tidings_table_failures_total",
        "counter",
        "Attempts of this broker to write a table that failed.",
        [Sample(writer.failures)],
    )


def _is_table(name: str) -> bool:
    return name.startswith(TABLES)


def _age_s(clock: Clock, table: TableDocument) -> float:
    return max(clock.now_ms() - table.committed_ms, 0) / 1000

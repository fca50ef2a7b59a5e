"""Table metrics, computed when they are scraped."""

from collections.abc import Callable, Iterator
from itertools import islice

from tidings.core.table_documents import TABLES, TableDocument, newest_table
from tidings.engine.log import Log
from tidings.ports import Clock
from tidings.services.iceberg.lag import behind
from tidings.services.iceberg.writer import Writer, tables_of
from tidings.web.prometheus import Family, Sample

TABLES_MAX = 1_000
"""The maximum number of tables for which metrics are exported."""

_GAUGES: tuple[tuple[str, str, Callable[[TableDocument], int]], ...] = (
    ("tidings_table_records", "Number of rows in a table.", lambda table: table.records),
    ("tidings_table_bytes", "Size of a table's data files.", lambda table: table.size_bytes),
    ("tidings_table_files", "Number of data files in a table.", lambda table: table.files),
)


def families(log: Log, clock: Clock, writer: Writer) -> Iterator[Family]:
    """Yield the metric families, or nothing if there are no tables."""
    enabled = dict.fromkeys(tables_of(log))
    stored = (name.removeprefix(TABLES) for name in log.state.shared.by_name if _is_table(name))
    topics = list(islice(enabled | dict.fromkeys(stored), TABLES_MAX))
    if not topics:
        return
    # A deleted topic's document remains until it is cleaned up.
    tables = {topic: table for topic in topics if (table := newest_table(log.state, topic))}
    for name, meaning, value in _GAUGES:
        samples = [Sample(value(table), {"topic": topic}) for topic, table in tables.items()]
        yield Family(name, "gauge", meaning, samples)
    yield Family(
        "tidings_table_raw_rows",
        "gauge",
        "Rows whose key, value or time did not convert exactly, and is in a raw column.",
        [
            Sample(table.raw_rows, {"topic": topic})
            for topic, table in tables.items()
            if table.raw_rows is not None
        ],
    )
    lags = {
        topic: behind(log.state, topic, tables.get(topic))
        for topic in topics
        if topic in tables or topic in enabled
    }

    def lag_s(topic: str) -> float:
        if not lags[topic] or topic not in enabled:
            return 0
        return _age_s(clock, tables[topic]) if topic in tables else writer.uncommitted_s(topic)

    yield Family(
        "tidings_table_lag_records",
        "gauge",
        "Committed records that are not yet in the table.",
        [Sample(lag, {"topic": topic}) for topic, lag in lags.items()],
    )
    yield Family(
        "tidings_table_lag_seconds",
        "gauge",
        "Time since records were last added to a table; 0 if it is up to date or disabled.",
        [Sample(lag_s(topic), {"topic": topic}) for topic in lags],
    )
    yield Family(
        "tidings_table_missed_records_total",
        "counter",
        "Records that were deleted before they reached the table.",
        [Sample(table.missed, {"topic": topic}) for topic, table in tables.items()],
    )
    yield Family(
        "tidings_table_failures_total",
        "counter",
        "Failed table writes on this broker.",
        [Sample(writer.failures)],
    )


def _is_table(name: str) -> bool:
    return name.startswith(TABLES)


def _age_s(clock: Clock, table: TableDocument) -> float:
    return max(clock.now_ms() - table.committed_ms, 0) / 1000

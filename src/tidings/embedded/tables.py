"""Creates an Arrow table from the records of an embedded log."""

import logging
from collections.abc import Mapping

import pyarrow as pa

from tidings.data.columns.export import to_table
from tidings.data.sql.reader import export_topic
from tidings.data.sql.source import Source
from tidings.inputs.times import TimeRange

logger = logging.getLogger(__name__)


async def table_of(
    source: Source, topic: str, spans: Mapping[int, range], times: TimeRange
) -> pa.Table:
    """Return an Arrow table of the records that are in these offset ranges and times."""
    table, warnings = await export_topic(source, topic, spans, to_table, times)
    for warning in warnings:
        logger.warning("%s", warning)
    return table

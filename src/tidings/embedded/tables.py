"""Makes a table from records of an embedded log."""

from collections.abc import AsyncIterator

import pyarrow as pa

from tidings.data.columns.builder import Row, TableBuilder
from tidings.data.columns.gathering import gather, in_thread
from tidings.data.columns.registered import RegisteredValues
from tidings.data.columns.spool import MemorySpool
from tidings.data.schemas.catalog import Catalog
from tidings.data.sql.reading import gather_from
from tidings.embedded.reading import Reading
from tidings.embedded.records import Record
from tidings.embedded.topic_source import LogSource


async def table_of(
    topic: str, records: Reading, schemas: AsyncIterator[Record] | None, source: LogSource | None
) -> pa.Table:
    """Return records as a table; `schemas` are those of the schema registry, if there is one.

    With a `source` the records are read from there, many at a time. It has only committed ones.
    """
    catalog = Catalog()
    if schemas is not None:
        async for schema in schemas:
            catalog.apply(schema.key, schema.value)
    builder = TableBuilder(MemorySpool(), RegisteredValues(catalog).decode)
    if source is not None:
        await gather_from(source, topic, records.spans(), builder)
    else:
        await gather((_row(record) async for record in records), builder)
    return await in_thread(lambda: pa.Table.from_batches(builder.batches(), builder.schema()))


def _row(record: Record) -> Row:
    return Row(
        record.partition,
        record.offset,
        record.timestamp_ms,
        record.key,
        record.value,
        record.headers,
    )

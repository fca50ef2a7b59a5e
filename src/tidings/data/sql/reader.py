"""Reads a topic from a source, in batches. A scan either reaches its end offsets or raises."""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial

import pyarrow as pa

from tidings.data.columns.batches import Stored, record_batches
from tidings.data.columns.column import ColumnPurpose
from tidings.data.columns.converter import Converter
from tidings.data.columns.registered.schemas import Schemas, apply_records
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.topic_records import TOPIC as SCHEMAS
from tidings.data.sql.source import BlockingSource, LoopReader, Part, Source
from tidings.errors import OffsetOutOfRange, Unavailable
from tidings.inputs.times import ALL_TIMES, TimeRange
from tidings.protocol.batches.fetched import batches_of

FIRST_BYTES, MOST_BYTES = 64 * 1024, 1024 * 1024
"""The initial and maximum fetch size per partition. The initial size is small so that the first
rows arrive quickly.
"""


class ScanOvertaken(OffsetOutOfRange):
    """Records were deleted between the start of a scan and the moment it reached them."""


def read_batches(
    reader: BlockingSource,
    topic: str,
    spans: Mapping[int, range],
) -> Iterator[pa.RecordBatch]:
    """Yield the records in each partition's offset range, with the `RAW` schema.

    Raises:
        ScanOvertaken: Some of the records were deleted before they could be read.
        TidingsError: The source failed.
    """
    positions = {number: span.start for number, span in spans.items() if span}
    size = FIRST_BYTES
    while positions:
        parts = reader.read(topic, positions, size)
        size = min(4 * size, MOST_BYTES)
        for part in parts:
            if part.start > positions[part.partition]:
                raise ScanOvertaken(
                    f"offsets {positions[part.partition]} to {part.start - 1} in partition "
                    f"{part.partition} of {topic} were deleted before they could be read, probably "
                    "by retention. Try again, or start at a later time."
                )
        assert any(part.stop > part.start for part in parts), "a source advances, or raises"
        yield from record_batches(stored_in(parts), spans)
        for part in parts:
            positions[part.partition] = part.stop
            if part.stop >= spans[part.partition].stop:
                del positions[part.partition]


def read_catalog(reader: BlockingSource) -> Catalog:
    """Return the schema catalog, which is empty if the user may not read schemas."""
    catalog = Catalog()
    if reader.may_read(SCHEMAS):
        spans = {number: range(*span) for number, span in reader.spans(SCHEMAS).items()}
        apply_records(catalog, read_batches(reader, SCHEMAS, spans))
    return catalog


async def export_topic[T](
    source: Source,
    topic: str,
    spans: Mapping[int, range],
    write: Callable[[Converter, Iterator[pa.RecordBatch]], T],
    times: TimeRange,
) -> tuple[T, list[str]]:
    """Run a function from `tidings.data.columns.export` in a thread, and collect its warnings.

    It gets the records in `spans` whose timestamps are in `times`.
    """
    loop = asyncio.get_running_loop()
    reader = LoopReader(source, loop)

    def batches() -> Iterator[pa.RecordBatch]:
        topic_id = reader.topic_id(topic)
        yield from (_within(times, batch) for batch in read_batches(reader, topic, spans))
        if reader.topic_id(topic) != topic_id:
            raise Unavailable(f"{topic} was recreated while it was read. Try again.")

    def export() -> tuple[T, list[str]]:
        schemas = Schemas(partial(read_catalog, reader))
        hints, formats = reader.column_configs(topic)
        converter = Converter(topic, schemas, ColumnPurpose.EXPORT, hints, formats=formats)
        return write(converter, batches()), converter.warnings(topic)

    return await loop.run_in_executor(None, export)


def _within(times: TimeRange, batch: pa.RecordBatch) -> pa.RecordBatch:
    if times == ALL_TIMES:
        return batch
    timestamps = batch["time"].cast(pa.int64()).to_pylist()
    return batch.filter(pa.array(map(times.has, timestamps), pa.bool_()))


def stored_in(parts: Iterable[Part]) -> Iterator[Stored]:
    """Yield the stored batches, skipping those of open and aborted transactions."""
    for part in parts:
        for base_offset, data in batches_of(memoryview(part.data)):
            if base_offset not in part.uncommitted:
                yield Stored(part.partition, base_offset, data)

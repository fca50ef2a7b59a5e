"""Extracts the records of stored batches, with keys and values as bytes."""

import logging
from collections.abc import Iterator, Sequence

import pyarrow as pa

from tidings.data.columns.batches import RAW, Stored, record_batches
from tidings.errors import InvalidRequest
from tidings.services.iceberg.format import StoredBatch

OFFSET_END = 2**63 - 1

logger = logging.getLogger(__name__)


class _Extraction(Iterator[Stored]):
    """Iterates over the non-empty batches. `count` is the number consumed, including empty ones."""

    def __init__(self, batches: Sequence[StoredBatch]) -> None:
        self._batches = batches
        self.count = 0

    def __next__(self) -> Stored:
        while self.count < len(self._batches):
            batch = self._batches[self.count]
            self.count += 1
            if batch.data:
                return Stored(batch.partition, batch.base_offset, batch.data)
        raise StopIteration


def rows_of(batches: Sequence[StoredBatch]) -> Iterator[tuple[int, pa.RecordBatch]]:
    """Yield the batches' records in chunks that have the `RAW` schema.

    Each chunk comes with the number of batches consumed so far. A malformed batch becomes one row,
    with the whole batch as its value.
    """
    done = 0
    while done < len(batches):
        taking, yielded = _Extraction(batches[done:]), 0
        spans = _spans(batches[done:])
        try:
            for rows in record_batches(taking, spans):
                yielded = taking.count
                yield done + yielded, rows
        except InvalidRequest:
            # The malformed batch is among those consumed since the last chunk.
            for index in range(done + yielded, done + taking.count):
                yield index + 1, _alone(batches[index], spans)
            done += taking.count
        else:
            return


def _spans(batches: Sequence[StoredBatch]) -> dict[int, range]:
    """Return the offsets to read from each partition."""
    spans: dict[int, range] = {}
    for batch in batches:
        spans.setdefault(batch.partition, range(batch.first_offset, OFFSET_END))
    return spans


def _alone(batch: StoredBatch, spans: dict[int, range]) -> pa.RecordBatch:
    """Return the records of one batch. An unreadable batch is returned as a single row."""
    try:
        stored = [Stored(batch.partition, batch.base_offset, batch.data)] if batch.data else []
        chunks = list(record_batches(stored, spans))
    except InvalidRequest as error:
        logger.warning("stored an unreadable batch as a single table row: %s", error)
        row = (batch.partition, batch.base_offset, None, None, None, batch.data)
        columns = [pa.array([cell], field.type) for cell, field in zip(row, RAW, strict=True)]
        return pa.record_batch(columns, schema=RAW)
    return chunks[0] if chunks else pa.record_batch([[] for _ in RAW], schema=RAW)

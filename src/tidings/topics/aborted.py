"""Recognizes the stored batches of aborted transactions."""

from collections.abc import Sequence

from msgspec.structs import replace

from tidings.core.isolation import AbortedTransaction
from tidings.engine.log import Log
from tidings.engine.read.batches import RecordBatch
from tidings.protocol.batches.record_batch import read_header
from tidings.types import Offset, TopicPartition


def is_aborted(batch: RecordBatch, aborted: Sequence[AbortedTransaction]) -> bool:
    """Return whether a batch belongs to one of its partition's `aborted` transactions."""
    if not aborted:
        return False
    header = read_header(batch.data)
    return header.is_transactional and any(
        transaction.producer_id == header.producer_id
        and transaction.first_offset <= batch.base_offset < transaction.marker_offset
        for transaction in aborted
    )


def committed_of(
    log: Log, name: TopicPartition, batches: Sequence[RecordBatch]
) -> list[RecordBatch]:
    """Return the batches below the last stable offset, with the data of aborted batches removed."""
    if not batches:
        return []
    stable = log.state.stable_offset(name)
    end = min(stable, Offset(batches[-1].last_offset + 1))
    aborted = log.state.aborted_between(name, batches[0].base_offset, end)
    return [
        replace(batch, data=b"") if is_aborted(batch, aborted) else batch
        for batch in batches
        if batch.base_offset < stable
    ]


def without_uncommitted(
    log: Log, name: TopicPartition, batches: Sequence[RecordBatch]
) -> list[RecordBatch]:
    """Like `committed_of`, but treat open transactions as aborted, and return every batch."""
    if not batches:
        return []
    end = Offset(batches[-1].last_offset + 1)
    hidden = [*log.state.aborted_between(name, batches[0].base_offset, end)]
    open_since = log.state.partitions[name].isolation.open_since
    hidden += [AbortedTransaction(producer, first, end) for producer, first in open_since.items()]
    return [replace(batch, data=b"") if is_aborted(batch, hidden) else batch for batch in batches]

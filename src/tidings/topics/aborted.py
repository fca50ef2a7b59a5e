"""Recognizes the stored batches of aborted transactions."""

from collections.abc import Sequence

from tidings.core.isolation import AbortedTransaction
from tidings.engine.read.batches import RecordBatch
from tidings.protocol.batches.record_batch import read_header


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

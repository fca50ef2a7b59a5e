"""The sizes of operations: in the queue, and in an entry with or without their records."""

from collections.abc import Iterable

import msgspec

from tidings.core.entry import OPERATION_BYTES, Append, Inline, Operation, operation_size

BLOB_PLACE_BYTES = 128
"""An upper bound for the size of a reference to a batch in a blob."""

ENVELOPE_BYTES = 256
"""The maximum overhead of an entry with one submission, excluding the operations."""

ALL_IN_BLOB = -1
"""An inline limit that moves every batch into a blob."""


class Sizes(msgspec.Struct, frozen=True, gc=False):
    """Upper bounds on the size of a list of operations, in bytes."""

    total: int
    """The size including all record bytes."""
    inline: int
    """The size in an entry, with oversized batches moved to a blob."""
    bare: int
    """The size in an entry, with all batches moved to a blob."""
    has_large_batch: bool
    """Whether any batch is too large for an entry."""


def sizes_of(operations: Iterable[Operation], inline_bytes_max: int) -> Sizes:
    """Return the sizes of operations. Batches above `inline_bytes_max` go into a blob."""
    total = batches = batch_bytes = large_batches = large_bytes = 0
    for operation in operations:
        if type(operation) is not Append or type(operation.payload) is not Inline:
            total += operation_size(operation)
            continue
        data_bytes, topic = len(operation.payload.data), operation.partition[0]
        if operation.transaction is None and topic.isascii():
            # The same as below, without three calls for each batch.
            total += OPERATION_BYTES + len(topic) + data_bytes
        else:
            total += operation_size(operation)
        batches += 1
        batch_bytes += data_bytes
        if data_bytes > inline_bytes_max:
            large_batches += 1
            large_bytes += data_bytes
    return Sizes(
        total,
        total - large_bytes + large_batches * BLOB_PLACE_BYTES,
        total - batch_bytes + batches * BLOB_PLACE_BYTES,
        large_batches > 0,
    )

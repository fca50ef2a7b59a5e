"""Calculates the size of operations in the queue, and in an entry with or without records."""

import msgspec

from tidings.core.entry import OPERATION_BYTES, Append, Inline, Operation, operation_size

BLOB_PLACE_BYTES = 128
"""An upper bound for the size of a reference to a batch in a blob."""

ENVELOPE_BYTES = 256
"""The maximum overhead of an entry with one submission, excluding the operations."""

ALL_IN_BLOB = -1
"""A value for the inline size limit that moves every batch into a blob."""


class InlineLimits(msgspec.Struct, frozen=True, gc=False):
    """The sizes above which record batches go into a blob."""

    batch_bytes_max: int
    entry_bytes_max: int
    """The limit for all operations of a submission."""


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


def sizes_of(operations: list[Operation], inline_bytes_max: int) -> Sizes:
    """Return the sizes of operations. Batches above `inline_bytes_max` go into a blob."""
    total = batch_count = batch_bytes = saved_bytes = 0
    has_large_batch = False
    for operation in operations:
        if type(operation) is not Append or type(payload := operation.payload) is not Inline:
            total += operation_size(operation)
            continue
        size, topic = len(payload.data), operation.partition.topic
        if operation.transaction is None and topic.isascii():
            total += OPERATION_BYTES + len(topic) + size  # The call would triple this loop's time.
        else:
            total += operation_size(operation)
        batch_count += 1
        batch_bytes += size
        if size > inline_bytes_max:
            has_large_batch = True
            saved_bytes += size - BLOB_PLACE_BYTES
    bare = total - batch_bytes + batch_count * BLOB_PLACE_BYTES
    return Sizes(total, total - saved_bytes, bare, has_large_batch)

"""Calculates the size of operations in the queue, and in an entry with or without records."""

from collections.abc import Sequence
from operator import attrgetter

import msgspec

from tidings.core.entry import OPERATION_BYTES, Append, Inline, Operation, operation_size

BLOB_PLACE_BYTES = 128
"""An upper bound for the size of a reference to a batch in a blob."""

ENVELOPE_BYTES = 256
"""The maximum overhead of an entry with one submission, excluding the operations."""

ALL_IN_BLOB = -1
"""A value for the inline size limit that moves every batch into a blob."""

_TOPIC, _TRANSACTION = attrgetter("partition.topic"), attrgetter("transaction")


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


def sizes_of(operations: Sequence[Operation], inline_bytes_max: int) -> Sizes:
    """Return the sizes of operations. Batches above `inline_bytes_max` go into a blob."""
    appends = [operation for operation in operations if type(operation) is Append]
    batch_sizes = [len(append.payload.data) for append in appends if type(append.payload) is Inline]
    batch_bytes = sum(batch_sizes)
    topics = "".join(map(_TOPIC, appends))
    if (
        len(batch_sizes) == len(operations)
        and topics.isascii()
        and not any(map(_TRANSACTION, appends))
    ):
        # An inlined version of the code below, which saves three calls per batch.
        total = len(operations) * OPERATION_BYTES + len(topics) + batch_bytes
    else:
        total = sum(map(operation_size, operations))
    large_sizes = (
        [size for size in batch_sizes if size > inline_bytes_max]
        if batch_bytes > inline_bytes_max
        else []
    )
    return Sizes(
        total,
        total - sum(large_sizes) + len(large_sizes) * BLOB_PLACE_BYTES,
        total - batch_bytes + len(batch_sizes) * BLOB_PLACE_BYTES,
        bool(large_sizes),
    )

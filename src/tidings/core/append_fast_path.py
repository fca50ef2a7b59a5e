"""An optional compiled fast path for applying and measuring ordinary appends.

A broker folds every batch of its cluster, and most of that time goes to `fold.appends`. Nearly
every batch is its producer's next one, for a partition that already has records. `_fold.c` handles
these in a fifth of the time, and leaves all others to `fold.appends`.
"""

from typing import Protocol

from tidings.core.entry import Append, InBlob, Inline, Operation, ProducerStamp
from tidings.core.isolation import Isolation
from tidings.core.pages import IndexEntry, InEntry
from tidings.core.partition import Partition
from tidings.core.producers import REMEMBERED_BATCHES, Cohort, PlacedBatch, Producer, Producers
from tidings.core.results import Placed, Result
from tidings.core.topics import Topic
from tidings.crc import Checksum
from tidings.types import Slot, TopicPartition

_NATIVE_VERSION = 5
"""The version of `_fold.c` that this module requires."""


class FoldAppends(Protocol):
    """Applies a submission's operations, stopping at the first that is not an ordinary append."""

    def __call__(
        self,
        operations: list[Operation],
        results: list[Result],
        position: tuple[Slot, int, int],
        state: tuple[dict[TopicPartition, Partition], dict[str, Topic], dict[TopicPartition, None]],
        checksum: Checksum | None,
        blob: str | None,
        /,
    ) -> tuple[int, int, int]:
        """Return the number of appended batches, their total size, and the size of inline ones.

        Args:
            operations: The submission's operations.
            results: The results so far. Folding resumes after them and extends this list.
            position: The slot, the submission's index in the entry, and the publication time.
            state: The partitions, the topics, and the partitions with records in the open page.
            checksum: Computes the checksum of each batch, or None if index entries have none.
            blob: The blob that batches may be in, or None to leave all such batches to the caller.
        """


class SumAppends(Protocol):
    """Adds up the ordinary appends among some operations, and leaves the others to the caller."""

    def __call__(
        self, operations: list[Operation], batch_bytes_max: int, /
    ) -> tuple[int, int, int, int, list[Operation]]:
        """Return the totals of batches, records, batch bytes and topic name bytes, and the others.

        An ordinary append has no transaction, and an inline batch of up to `batch_bytes_max`.
        """


def sum_none(
    operations: list[Operation], _batch_bytes_max: int, /
) -> tuple[int, int, int, int, list[Operation]]:
    """The `SumAppends` without compiled code, which leaves all operations to the caller."""
    return 0, 0, 0, 0, operations


def _compiled() -> tuple[FoldAppends | None, SumAppends]:
    try:
        from tidings.core import _fold  # noqa: PLC0415 -- not everywhere
    except ImportError:
        return None, sum_none
    if _fold.VERSION != _NATIVE_VERSION:
        return None, sum_none
    classes = (
        *(Append, InBlob, Inline, InEntry, IndexEntry, Isolation, Partition, Placed, PlacedBatch),
        *(Cohort, Producer, ProducerStamp, Producers, Topic),
    )
    _fold.learn({kind.__name__: kind for kind in classes}, REMEMBERED_BATCHES)
    return _fold.fold_usual, _fold.sum_usual


fold_usual, sum_usual = _compiled()
"""The compiled functions, or None and `sum_none`."""

"""Isolation: which records of a partition belong to committed transactions.

The records of a transaction get their offsets when they are produced, before its outcome is known.
So a partition remembers the open transactions that have records in it, and the aborted ones whose
records can still be read.

    T3  the last stable offset is the first offset of the oldest open transaction, or the end
        offset if there is none; it never decreases;
    T4  an aborted transaction is remembered as long as one of its records can be read.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from operator import attrgetter

import msgspec

from tidings.types import Offset


class AbortedTransaction(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A transaction whose records in this partition must be hidden from read_committed readers."""

    producer_id: int
    first_offset: Offset
    marker_offset: Offset
    """The offset of its abort marker, after its last record."""


class AbortedRanges:
    """An index of aborted transactions, for a reader that checks many batches against them."""

    __slots__ = ("_by_producer",)

    def __init__(self, transactions: Iterable[AbortedTransaction] = ()) -> None:
        self._by_producer: dict[int, list[AbortedTransaction]] = {}
        for transaction in sorted(transactions, key=_first_offset):
            self._by_producer.setdefault(transaction.producer_id, []).append(transaction)

    def __bool__(self) -> bool:
        return bool(self._by_producer)

    def include(self, producer_id: int, offset: int) -> bool:
        """Whether a transactional batch of a producer belongs to one of the transactions."""
        # A producer has one transaction at a time.
        own = self._by_producer.get(producer_id, ())
        place = bisect_right(own, offset, key=_first_offset)
        return place > 0 and offset < own[place - 1].marker_offset


class Isolation:
    """The transactions of one partition."""

    __slots__ = ("_lowest", "aborted", "open_since")

    def __init__(
        self,
        open_since: dict[int, Offset] | None = None,
        aborted: list[AbortedTransaction] | None = None,
    ) -> None:
        # The first offset of each open transaction, by producer id.
        self.open_since = open_since or {}
        # By marker offset. Grows by `end`, shrinks by `forget`.
        self.aborted = aborted or []
        # For each transaction, the lowest first offset among it and all later ones. This list never
        # decreases.
        self._lowest = [transaction.first_offset for transaction in self.aborted]
        for index in range(len(self._lowest) - 1, 0, -1):
            self._lowest[index - 1] = min(self._lowest[index - 1], self._lowest[index])

    def stable_offset(self, end_offset: Offset) -> Offset:
        """Return the last stable offset (T3)."""
        return min(self.open_since.values(), default=end_offset)

    def append(self, producer_id: int, base_offset: Offset) -> None:
        """Track a batch of an open transaction."""
        self.open_since.setdefault(producer_id, base_offset)

    def end(self, producer_id: int, marker_offset: Offset, *, is_commit: bool) -> None:
        """Track a transaction's end marker. The transaction may have no records here."""
        first_offset = self.open_since.pop(producer_id, None)
        if first_offset is not None and not is_commit:
            self.aborted.append(AbortedTransaction(producer_id, first_offset, marker_offset))
            self._lowest.append(first_offset)
            place = len(self._lowest) - 2
            # Only transactions that overlapped with this one can have a later first offset.
            while place >= 0 and self._lowest[place] > first_offset:
                self._lowest[place] = first_offset
                place -= 1

    def aborted_between(self, start: Offset, end: Offset) -> list[AbortedTransaction]:
        """Return the aborted transactions that overlap the offset range [`start`, `end`).

        Each producer's transactions are in order. Some may have no records within the range.
        """
        if not self.aborted:
            return []
        first = bisect_left(self.aborted, start, key=_marker_offset)
        last = bisect_left(self._lowest, end)
        return [
            transaction
            for transaction in self.aborted[first:last]
            if transaction.first_offset < end
        ]

    def forget(self, log_start_offset: Offset) -> None:
        """Drop aborted transactions whose records are all deleted (T4)."""
        if self.aborted and self.aborted[0].marker_offset < log_start_offset:
            count = bisect_left(self.aborted, log_start_offset, key=_marker_offset)
            del self.aborted[:count], self._lowest[:count]


_first_offset = attrgetter("first_offset")
_marker_offset = attrgetter("marker_offset")

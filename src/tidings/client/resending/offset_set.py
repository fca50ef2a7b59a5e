"""An exact set of offsets, which takes space only for its ranges."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator

Span = tuple[int, int]
"""The first and the last of some consecutive offsets."""


class OffsetSet:
    """Offsets of one partition."""

    def __init__(self, spans: Iterable[Span] = ()) -> None:
        # The set changes at each of these offsets, so a member has an odd number of them before it.
        self._bounds: list[int] = []
        self.add(spans)

    def add(self, spans: Iterable[Span]) -> None:
        """Add offsets."""
        self._change(spans, outside=0)

    def remove(self, spans: Iterable[Span]) -> None:
        """Remove offsets, which need not be members."""
        self._change(spans, outside=1)

    def _change(self, spans: Iterable[Span], outside: int) -> None:
        for first, last in spans:
            start, stop = bisect_left(self._bounds, first), bisect_right(self._bounds, last + 1)
            self._bounds[start:stop] = [
                bound for bound, index in ((first, start), (last + 1, stop)) if index % 2 == outside
            ]

    def spans(self, start: int = 0) -> list[Span]:
        """Return the members from `start` on, in order."""
        pairs = zip(self._bounds[::2], self._bounds[1::2], strict=True)
        return [(max(first, start), stop - 1) for first, stop in pairs if stop > start]

    def next_missing(self, offset: int) -> int:
        """Return the first offset from this one on that is no member."""
        index = bisect_right(self._bounds, offset)
        return self._bounds[index] if index % 2 else offset

    def __contains__(self, offset: int) -> bool:
        return bisect_right(self._bounds, offset) % 2 == 1


def spans_of(offsets: Iterable[int]) -> list[Span]:
    """Return some offsets as spans."""
    return OffsetSet((offset, offset) for offset in offsets).spans()


def offsets_in(spans: Iterable[Span]) -> Iterator[int]:
    """Yield each offset of some spans."""
    for first, last in spans:
        yield from range(first, last + 1)


def size_of(spans: Iterable[Span]) -> int:
    """Return the number of offsets in some spans."""
    return sum(last - first + 1 for first, last in spans)

"""Lays out tables as plain text."""

from collections.abc import Container, Iterator, Sequence
from itertools import zip_longest


def aligned(
    rows: Sequence[Sequence[str]], *, right: Container[int] = (), widths_min: Sequence[int] = ()
) -> Iterator[list[str]]:
    """Yield the rows with each cell padded to the width of its column.

    `right` has the indexes of the columns that are aligned to the right.
    """
    longest = [max(map(len, column)) for column in zip(*rows, strict=True)]
    widths = [max(pair) for pair in zip_longest(longest, widths_min, fillvalue=0)]
    for row in rows:
        yield [
            cell.rjust(widths[column]) if column in right else cell.ljust(widths[column])
            for column, cell in enumerate(row)
        ]

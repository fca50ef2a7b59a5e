"""Derives the ranges of partitions, offsets and timestamps that a filter can match.

DuckDB passes a filter as an Arrow expression, and Arrow can tell whether the filter may match any
record in a given range. A binary search therefore finds the bounds for any form of filter.
"""

from collections.abc import Callable, Mapping, Sequence

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.dataset as ds
from pyarrow import fs

from tidings.data.columns.batches import TIME_MS_MAX

LATE_MS = 3_600_000
"""The maximum time by which a record is assumed to be out of order within its partition. A query
with an upper time bound may miss records that are further out of order.
"""

_FORMAT, _FILES = ds.ParquetFileFormat(), fs.LocalFileSystem()
_partition, _offset, _time = (pc.field(name) for name in ("partition", "offset", "time"))


class Bounds:
    """The bounds that a filter sets on partitions, offsets and times."""

    def __init__(self, condition: pc.Expression, schema: pa.Schema) -> None:
        """Wrap a filter on a table with the given schema."""
        self._condition = condition
        self._schema = schema
        self._text = str(condition)

    def mentions(self, column: str) -> bool:
        """Return whether the filter may refer to a column."""
        return column in self._text

    def narrow(self, spans: Mapping[int, range]) -> dict[int, range]:
        """Narrow each partition's offset range to the offsets that may match."""
        remaining = {number: span for number, span in spans.items() if span}
        if self.mentions("partition"):
            allowed = self._may([_partition == number for number in remaining])
            remaining = {
                number: remaining[number]
                for number, may in zip(remaining, allowed, strict=True)
                if may
            }
        if not self.mentions("offset"):
            return remaining
        numbers = list(remaining)

        def before(offsets: Sequence[int]) -> list[bool]:
            return self._may(
                [(_partition == n) & (_offset < at) for n, at in zip(numbers, offsets, strict=True)]
            )

        def after(offsets: Sequence[int]) -> list[bool]:
            return self._may(
                [
                    (_partition == n) & (_offset >= at)
                    for n, at in zip(numbers, offsets, strict=True)
                ]
            )

        starts, stops = [remaining[n].start for n in numbers], [remaining[n].stop for n in numbers]
        firsts = _last_where(starts, stops, lambda at: [not may for may in before(at)])
        lasts = _last_where([start - 1 for start in starts], [stop - 1 for stop in stops], after)
        narrowed = {
            number: range(first, last + 1)
            for number, first, last in zip(numbers, firsts, lasts, strict=True)
        }
        return {number: span for number, span in narrowed.items() if span}

    def times(self) -> tuple[int, int]:
        """Return the earliest and latest timestamps that may match, in milliseconds."""
        if not self.mentions("time") or any(self._may([_time.is_null()])):
            return 0, TIME_MS_MAX

        def is_before(times: Sequence[int]) -> list[bool]:
            return [not may for may in self._may([_time < _moment(times[0])])]

        def is_within(times: Sequence[int]) -> list[bool]:
            return self._may([_time >= _moment(times[0])])

        (first,) = _last_where([0], [TIME_MS_MAX], is_before)
        (last,) = _last_where([0], [TIME_MS_MAX], is_within)
        return first, last

    def _may(self, conditions: Sequence[pc.Expression]) -> list[bool]:
        """For each condition, return whether a record that satisfies it may match the filter."""
        # The files do not exist. Arrow only evaluates their partition expressions.
        files = [
            _FORMAT.make_fragment(str(number), _FILES, partition_expression=condition)
            for number, condition in enumerate(conditions)
        ]
        if not files:
            return []
        dataset = ds.FileSystemDataset(files, self._schema, _FORMAT, _FILES)
        matching = {int(file.path) for file in dataset.get_fragments(filter=self._condition)}
        return [number in matching for number in range(len(files))]


def _moment(time_ms: int) -> pa.Scalar:
    return pa.scalar(1000 * time_ms, pa.timestamp("us", "UTC"))


def _last_where(
    firsts: Sequence[int], lasts: Sequence[int], holds: Callable[[Sequence[int]], Sequence[bool]]
) -> list[int]:
    """Binary-search several ranges at once for the last number that satisfies a condition.

    In each range, the condition must hold from the first number up to some point, and not beyond.
    """
    lows, highs = list(firsts), list(lasts)
    while any(low < high for low, high in zip(lows, highs, strict=True)):
        middles = [(low + high + 1) // 2 for low, high in zip(lows, highs, strict=True)]
        for index, is_true in enumerate(holds(middles)):
            if is_true:
                lows[index] = middles[index]
            elif lows[index] < highs[index]:
                highs[index] = middles[index] - 1
    return lows

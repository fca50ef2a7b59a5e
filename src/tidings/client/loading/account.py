"""The account of a load whose records come from topics: what became of each source offset."""

import re
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple
from urllib.parse import quote, unquote

import msgspec

from tidings.errors import InvalidRequest

SENT, IN_DOUBT, REFUSED, NOT_SENT = "sent", "possibly sent", "refused", "not sent"

_NUMBER = "([0-9]{1,19})"
_PARTITION = re.compile(rf"(?:([^=]+)=)?{_NUMBER}:(.+)")
_RUN = re.compile(rf"{_NUMBER}(?:-{_NUMBER}(?:/{_NUMBER})?)?")


class Source(NamedTuple):
    """The place at which a record was read. The topic is empty if the input does not name it."""

    topic: str
    partition: int
    offset: int

    def __str__(self) -> str:
        return f"{_name_of(self[:2])}, offset {self.offset}"


_Partition = tuple[str, int]


class Run(msgspec.Struct):
    """Records of a partition that follow each other in the input, and have the same outcome."""

    first: int
    last: int
    count: int
    """Less than the number of offsets if the input leaves some out, as a filter does."""
    outcome: str = SENT

    def __str__(self) -> str:
        span = f"{self.first}-{self.last}" if self.last > self.first else str(self.first)
        return span if self.count > self.last - self.first else f"{span}/{self.count}"


class SourceOffsets(NamedTuple):
    """The records that need not be sent again. The runs of a partition are sorted and disjoint."""

    runs: Mapping[_Partition, Sequence[Run]] = {}

    def __str__(self) -> str:
        return ",".join(
            f"{quote(topic, safe='')}{'=' if topic else ''}{partition}:{'+'.join(map(str, runs))}"
            for (topic, partition), runs in sorted(self.runs.items())
            if runs
        )


def read_source_offsets(text: str) -> SourceOffsets | None:
    """Parse a position such as `0:0-99+120,1:7-900/12`. Return None if the text is not one."""
    runs: dict[_Partition, list[Run]] = defaultdict(list)
    for part in text.split(","):
        if not (partition := _PARTITION.fullmatch(part)):
            return None
        for item in partition[3].split("+"):
            if not (run := _RUN.fullmatch(item)):
                return None
            first, last = int(run[1]), int(run[2] or run[1])
            count = int(run[3] or last - first + 1)
            if not 0 < count <= last - first + 1:
                return None
            runs[unquote(partition[1] or ""), int(partition[2])].append(Run(first, last, count))
    if any(left.last >= right.first for each in runs.values() for left, right in pairwise(each)):
        return None
    return SourceOffsets(dict(runs))


class Account:
    """Collects the outcomes of records, which must be noted in the order of the input."""

    def __init__(self, earlier: SourceOffsets | None = None, *, has_gaps: bool = True) -> None:
        """Continue after the `earlier` records. Without `has_gaps`, no run skips an offset."""
        self.is_valid = True
        """False once the input has shown that offsets do not identify its records."""
        self._earlier = {} if earlier is None else earlier.runs
        self._has_gaps = has_gaps
        self._runs: dict[_Partition, list[Run]] = defaultdict(list)
        self._newest: dict[_Partition, int] = {}
        # By partition and index: how many records of an earlier run the input has had so far.
        self._seen: dict[tuple[_Partition, int], int] = defaultdict(int)

    def is_new(self, source: Source | None) -> bool:
        """Read the next record of the input, and return False if it was sent earlier.

        Raises:
            InvalidRequest: The earlier offsets do not fit the input, so they cannot tell.
        """
        if source is None or source.offset <= self._newest.get(source[:2], -1):
            if self._earlier:
                fault = "is out of order" if source else "has no partition and offset"
                raise InvalidRequest(f"the record {fault}, but --resume-at lists offsets")
            self.is_valid = False
            return True
        partition = source[:2]
        self._newest[partition] = source.offset
        if not self._earlier:
            return True
        if partition not in self._earlier and any(
            bool(topic) != bool(source.topic) for topic, _ in self._earlier
        ):
            raise InvalidRequest("only one of the input and --resume-at names the topics")
        index = self._index(partition, source.offset)
        if index < 0 or source.offset > (run := self._earlier[partition][index]).last:
            return True
        self._seen[partition, index] += 1
        if self._seen[partition, index] > run.count:
            raise InvalidRequest(
                f"only {run.count:,} of the offsets {run.first} to {run.last} were sent, but the "
                "input has more of them. Select the records as in the run that printed --resume-at"
            )
        return False

    def unconfirmed(self) -> Iterator[str]:
        """Describe the earlier runs in which the input may have had records that were not sent."""
        for (partition, index), seen in self._seen.items():
            run = self._earlier[partition][index]
            if seen < run.count <= run.last - run.first:
                yield f"{_name_of(partition)}, offsets {run.first} to {run.last}"

    def note(self, source: Source | None, outcome: str) -> None:
        """Record the outcome of a new record."""
        if source is None or not self.is_valid:
            return
        partition, offset = source[:2], source.offset
        runs = self._runs[partition]
        if runs and runs[-1].outcome == outcome and self._continues(partition, runs[-1], offset):
            runs[-1].last = offset
            runs[-1].count += 1
        else:
            runs.append(Run(offset, offset, 1, outcome))

    def runs(self) -> Iterator[tuple[int, Run]]:
        """Yield the runs of new records, each with the number of its partition."""
        for (_, partition), runs in self._runs.items():
            yield from ((partition, run) for run in runs)

    def offsets(self, *outcomes: str) -> SourceOffsets:
        """Return the earlier records, and the new ones that have one of these outcomes."""
        return SourceOffsets(
            {
                partition: _joined(
                    [
                        *self._earlier.get(partition, ()),
                        *(run for run in self._runs.get(partition, ()) if run.outcome in outcomes),
                    ]
                )
                for partition in {**self._earlier, **self._runs}
            }
        )

    def lines(self) -> Iterator[str]:
        """Describe the new records that were sent, possibly sent, or refused."""
        for outcome in (SENT, IN_DOUBT, REFUSED):
            for partition, all_runs in sorted(self._runs.items()):
                if runs := [run for run in all_runs if run.outcome == outcome]:
                    count = sum(run.count for run in runs)
                    plural = "s" if count > 1 else ""
                    spans = ", ".join(
                        f"{run.first} to {run.last}" if run.count > 1 else str(run.first)
                        for run in runs
                    )
                    place = f"{_name_of(partition)}, offset{plural} {spans}"
                    yield f"P{place[1:]}: {count:,} record{plural} {outcome}"

    def _index(self, partition: _Partition, offset: int) -> int:
        """Return the index of the last earlier run that starts at or before an offset, or -1."""
        return bisect_right(self._earlier.get(partition, ()), offset, key=lambda r: r.first) - 1

    def _continues(self, partition: _Partition, run: Run, offset: int) -> bool:
        if offset == run.last + 1:
            return True
        return self._has_gaps and self._index(partition, offset) == self._index(partition, run.last)


def _joined(runs: Iterable[Run]) -> list[Run]:
    """Sort disjoint runs, and join those that touch."""
    joined: list[Run] = []
    for run in sorted(runs, key=lambda run: run.first):
        if joined and joined[-1].last + 1 == run.first:
            joined[-1] = Run(joined[-1].first, run.last, joined[-1].count + run.count)
        else:
            joined.append(run)
    return joined


def _name_of(partition: _Partition) -> str:
    topic, number = partition
    return f"partition {number} of {topic}" if topic else f"partition {number}"

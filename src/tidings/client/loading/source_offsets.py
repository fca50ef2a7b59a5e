"""The position of a load whose records come from topics, and its syntax.

In `0:0-99+120-900/12@1f0c22d7-9be04a11:next=100`, partition 0 has two runs of sent records, and the
second has 12 records. The checksums are those of the offsets 0 and 900. The input must have
offset 100.
"""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple
from urllib.parse import quote, unquote

import msgspec

SENT, IN_DOUBT, REFUSED, NOT_SENT = "sent", "possibly sent", "refused", "not sent"

_NUMBER = "([0-9]{1,19})"
_CHECKSUM = "([0-9a-f]{8})?"
_PARTITION = re.compile(
    rf"(?:([^=:]+)=)?{_NUMBER}(?=:)(?::([0-9+/-]+)(?:@{_CHECKSUM}-{_CHECKSUM})?)?"
    rf"(?::next={_NUMBER})?"
)
_RUN = re.compile(rf"{_NUMBER}(?:-{_NUMBER}(?:/{_NUMBER})?)?")

Partition = tuple[str, int]
"""A topic and a partition number. The topic is empty if the input does not name it."""


class Source(msgspec.Struct, frozen=True, gc=False):
    """The place at which a record was read."""

    topic: str
    partition: int
    offset: int
    checksum: int | None = None
    """Distinguishes the record from one at the same offset of another topic."""

    def __str__(self) -> str:
        return f"{name_of((self.topic, self.partition))}, offset {self.offset}"


class Run(msgspec.Struct):
    """Records of a partition that follow each other in the input, and have the same outcome."""

    first: int
    last: int
    count: int
    """Less than the number of offsets if the input leaves some out, as a filter does."""
    outcome: str = SENT
    first_checksum: int | None = None
    last_checksum: int | None = None

    def __str__(self) -> str:
        span = f"{self.first}-{self.last}" if self.last > self.first else str(self.first)
        return span if self.count > self.last - self.first else f"{span}/{self.count}"

    def checksum_at(self, offset: int) -> int | None:
        """Return the checksum of the record at an offset, if it is known."""
        if offset == self.first and self.first_checksum is not None:
            return self.first_checksum
        return self.last_checksum if offset == self.last else None


class SourceOffsets(NamedTuple):
    """The records that need not be sent again. The runs of a partition are sorted and disjoint."""

    runs: Mapping[Partition, Sequence[Run]] = {}
    required: Mapping[Partition, int] = {}
    """The first unsent offsets of an unfinished load, which the next input must have."""

    def text(self, *, has_checksums: bool = True) -> str:
        """Return the value for `--resume-at`, which is empty if there is nothing to say."""
        parts = []
        for partition in sorted({*self.runs, *self.required}):
            fields = []
            if runs := self.runs.get(partition):
                fields.append("+".join(map(str, runs)) + _checksums_of(runs) * has_checksums)
            if partition in self.required:
                fields.append(f"next={self.required[partition]}")
            if fields:
                topic, number = partition
                prefix = f"{quote(topic, safe='')}=" if topic else ""
                parts.append(f"{prefix}{number}:{':'.join(fields)}")
        return ",".join(parts)


def _checksums_of(runs: Sequence[Run]) -> str:
    # Retention deletes the first record, and a recreated topic may end before the last one.
    ends = runs[0].first_checksum, runs[-1].last_checksum
    digits = ["" if checksum is None else f"{checksum:08x}" for checksum in ends]
    return f"@{'-'.join(digits)}" if any(digits) else ""


def read_source_offsets(text: str) -> SourceOffsets | None:
    """Parse a position such as `0:0-99+120,1:7-900/12`. Return None if the text is not one."""
    runs: dict[Partition, list[Run]] = defaultdict(list)
    required = {}
    for part in text.split(","):
        if not (match := _PARTITION.fullmatch(part)):
            return None
        topic, number, spans, first_checksum, last_checksum, unsent = match.groups()
        partition = unquote(topic or ""), int(number)
        if unsent:
            required[partition] = int(unsent)
        if spans:
            if not (listed := _read_runs(spans)):
                return None
            listed[0].first_checksum = int(first_checksum, 16) if first_checksum else None
            listed[-1].last_checksum = int(last_checksum, 16) if last_checksum else None
            runs[partition] += listed
    if any(left.last >= right.first for each in runs.values() for left, right in pairwise(each)):
        return None
    return SourceOffsets(dict(runs), required)


def _read_runs(text: str) -> list[Run] | None:
    runs = []
    for item in text.split("+"):
        if not (run := _RUN.fullmatch(item)):
            return None
        first, last = int(run[1]), int(run[2] or run[1])
        count = int(run[3] or last - first + 1)
        if not 0 < count <= last - first + 1:
            return None
        runs.append(Run(first, last, count))
    return runs


def name_of(partition: Partition) -> str:
    """Name a partition in a message."""
    topic, number = partition
    return f"partition {number} of {topic}" if topic else f"partition {number}"

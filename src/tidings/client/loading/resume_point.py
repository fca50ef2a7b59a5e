"""The position at which a failed load continues."""

import re
from collections.abc import Mapping
from typing import NamedTuple

from tidings.client.loading.source_offsets import SourceOffsets, read_source_offsets
from tidings.errors import InvalidRequest
from tidings.protocol.batches.partitioning import JAVA, PARTITIONER_NAMES

_KEYLESS = "keyless"
_SYNTAX = re.compile(
    rf"([1-9][0-9]{{0,17}}(?:,(?:{_KEYLESS}|[0-9]{{1,9}}):[0-9]{{1,18}})*)"
    rf"(?:,((?:{'|'.join(PARTITIONER_NAMES)})/[0-9]+))?"
)


class ResumePoint(NamedTuple):
    """Says which records of an input without offsets are stored. Records are numbered from 1."""

    first: int = 1
    """The first record that is not stored."""
    ahead: Mapping[int | None, int] = {}
    """The same for the partitions that got further. None stands for the records without a key."""
    partitioning: str = ""
    """The partitioner and the number of partitions for which `ahead` holds."""

    def __str__(self) -> str:
        ahead = [f"{_KEYLESS if key is None else key}:{first}" for key, first in self.ahead.items()]
        partitioning = [self.partitioning] if ahead else []
        return ",".join([str(self.first), *ahead, *partitioning])

    @property
    def partitioner(self) -> str | None:
        """The partitioner with which the load must continue, or None if any will do."""
        return self.partitioning.partition("/")[0] if self.ahead else None

    def is_stored(self, number: int, partition: int | None) -> bool:
        """Return whether a record was stored before this point."""
        return number < self.ahead.get(partition, self.first)

    def moved(self, first: int, ahead: Mapping[int | None, int]) -> ResumePoint:
        """Return the point after more records were stored."""
        first = max(first, self.first)
        merged = {**self.ahead, **ahead}
        further = {key: number for key, number in merged.items() if number > first}
        return ResumePoint(first, further, self.partitioning)


Position = ResumePoint | SourceOffsets


def read_position(text: str) -> Position:
    """Parse a position such as `12`, `12,2:15,fnv1a/3` or `0:0-99`, or raise InvalidRequest."""
    if match := _SYNTAX.fullmatch(text):
        first, *pairs = match[1].split(",")
        if pairs and not match[2]:
            raise InvalidRequest(
                f"The position {text!r} is incomplete. It must end with the partitioner and the "
                f"number of partitions of the failed load, as in {text},{JAVA}/3."
            )
        ahead = {
            None if partition == _KEYLESS else int(partition): int(number)
            for partition, number in (pair.split(":") for pair in pairs)
        }
        return ResumePoint(partitioning=match[2] or "").moved(int(first), ahead)
    if offsets := read_source_offsets(text):
        return offsets
    raise InvalidRequest(
        f"{text!r} is not a record number, or a position that a failed load printed."
    )

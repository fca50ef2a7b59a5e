"""The position at which a failed load continues."""

import re
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from typing import NamedTuple

from tidings.client.loading.source_offsets import SourceOffsets, read_source_offsets
from tidings.errors import InvalidRequest
from tidings.protocol.batches.partitioning import JAVA, PARTITIONER_NAMES

ALL = "all"
KEYLESS = "keyless"

Scope = int | str
"""The records of a partition, the `KEYLESS` records, or `ALL` records."""

_NUMBER = "[0-9]{1,18}"
_ITEM = rf"(?:{KEYLESS}|[0-9]{{1,9}}):{_NUMBER}(?:-{_NUMBER})?|{_NUMBER}-{_NUMBER}"
_SYNTAX = re.compile(
    rf"([1-9][0-9]{{0,17}}(?:,(?:{_ITEM}))*)(?:,((?:{'|'.join(PARTITIONER_NAMES)})/[0-9]+))?"
)


class ResumePoint(NamedTuple):
    """Says which records of an input without offsets are stored. Records are numbered from 1."""

    first: int = 1
    """The first record that is not stored."""
    ahead: Mapping[Scope, Sequence[range]] = {}
    """The later numbers in which all records of a scope are stored, in order."""
    partitioning: str = ""
    """The partitioner and the number of partitions for which `ahead` holds."""

    def __str__(self) -> str:
        items = [str(self.first)]
        for scope, spans in self.ahead.items():
            prefix = "" if scope == ALL else f"{scope}:"
            items += [
                f"{prefix}{span.start}-{span[-1]}"
                if span.start > self.first
                else f"{prefix}{span.stop}"
                for span in spans
            ]
        return ",".join([*items, self.partitioning] if self.is_by_partition else items)

    @property
    def is_by_partition(self) -> bool:
        """Whether the point holds only for its `partitioning`."""
        return any(scope != ALL for scope in self.ahead)

    @property
    def partitioner(self) -> str | None:
        """The partitioner with which the load must continue, or None if any will do."""
        return self.partitioning.partition("/")[0] if self.is_by_partition else None

    def is_stored(self, number: int, scope: Scope) -> bool:
        """Return whether a record was stored before this point."""
        spans = chain(self.ahead.get(scope, ()), self.ahead.get(ALL, ()))
        return number < self.first or any(number in span for span in spans)

    def moved(self, first: int, stored: Iterable[tuple[Scope, range]] = ()) -> ResumePoint:
        """Return the point after more records were stored."""
        earlier = ((scope, span) for scope, spans in self.ahead.items() for span in spans)
        merged: dict[Scope, list[range]] = {}
        for scope, span in sorted(chain(earlier, stored), key=lambda item: item[1].start):
            spans = merged.setdefault(scope, [])
            if spans and span.start <= spans[-1].stop:
                spans[-1] = range(spans[-1].start, max(spans[-1].stop, span.stop))
            else:
                spans.append(span)
        first = max(first, self.first)
        for span in merged.get(ALL, ()):
            if first in span:
                first = span.stop
        ahead = {
            scope: later
            for scope, spans in merged.items()
            if (later := [span for span in spans if span and span.stop > first])
        }
        return ResumePoint(first, ahead, self.partitioning)


Position = ResumePoint | SourceOffsets


def read_position(text: str) -> Position:
    """Parse a position, or raise InvalidRequest.

    Examples are `12`, `12,20-29`, `12,2:15,fnv1a/3` and `0:0-99`.
    """
    if match := _SYNTAX.fullmatch(text):
        first, *items = match[1].split(",")
        if ":" in match[1] and not match[2]:
            raise InvalidRequest(
                f"The position {text!r} is incomplete. It must end with the partitioner and the "
                f"number of partitions of the failed load, as in {text},{JAVA}/3."
            )
        return ResumePoint(partitioning=match[2] or "").moved(int(first), map(_read_item, items))
    if offsets := read_source_offsets(text):
        return offsets
    raise InvalidRequest(
        f"{text!r} is not a record number, or a position that a failed load printed."
    )


def _read_item(text: str) -> tuple[Scope, range]:
    scope, _, numbers = text.rpartition(":")
    start, _, last = numbers.partition("-")
    span = range(int(start), int(last) + 1) if last else range(1, int(start))
    return int(scope) if scope.isdigit() else scope or ALL, span

"""The terms of a *purge*: a rewrite of a page or an extent that drops single deleted batches.

An ordinary rewrite drops only released sections. The `reclaimer` purges to free disk space, and the
`eraser` to remove every deleted byte.
"""

import enum
from collections.abc import Collection, Mapping
from types import MappingProxyType
from typing import NamedTuple

from tidings.types import Offset, TopicPartition

LOOKUP_S = 1.0
"""How long index lookups get to finish, besides the delete delay; see `core.rewriting.trim`."""


class Purge(NamedTuple):
    """The rules of a purge. By default, it copies every blob that has a deleted byte."""

    yield_min: float = 0.0
    """The minimum number of bytes that a copy must free for each byte that it takes."""
    dead_offsets: Mapping[TopicPartition, Offset] = MappingProxyType({})
    """Compacted batches are dropped only below these offsets; see `core.rewriting.trim`."""
    spared: Collection[str] = ()
    """Blobs that are not copied."""
    measures: bool = False
    """Whether to look for bytes without an index entry even if the state shows none."""

    @property
    def live_share(self) -> float:
        """The highest live fraction of a blob that is copied."""
        return 1 / (1 + self.yield_min)


class Outcome(enum.Enum):
    """How an attempt to purge has ended."""

    CLEAN = enum.auto()
    """There are no deleted bytes, or the collector will delete them without a rewrite."""
    REWRITTEN = enum.auto()
    """Further deleted bytes may remain."""
    WAITING = enum.auto()
    """The collector must act first, or another node was faster."""
    LOW_YIELD = enum.auto()
    NO_ROOM = enum.auto()


class Attempt(NamedTuple):
    """The result of an attempt to purge."""

    outcome: Outcome
    size_bytes: int = 0
    """The size of the new blob, also if there was no room for it."""
    blob: str = ""
    """The name of a rewritten page's new blob."""

"""The one rule for the disk space that a copy of live records may take."""

import enum
import sys
from typing import NamedTuple

YIELD_MIN = 1 / 20
"""Even on a full disk, a copy must free this fraction of its size."""

AMPLE_RESERVES = 2
"""Space is tight while less than this multiple of the reserve is free."""

JOURNAL_SHARE = 1 / 8
"""The part of the reserve that copies leave to the journal, which must record them."""


class Gain(enum.Enum):
    """When a copy gives its space back. The value is the part of the reserve that it must leave."""

    AT_ONCE = JOURNAL_SHARE
    """Its originals are at least as large."""
    LATER = 1 / 2
    """It is a step of a compaction that frees space as a whole. Offsets can still be committed."""
    UNKNOWN = 1.0
    """It must not make the disk refuse records."""


def yield_min(*, is_urgent: bool) -> float:
    """Return the number of bytes that reclaiming must free for each byte that it copies."""
    return YIELD_MIN if is_urgent else 1.0


class FreeSpace(NamedTuple):
    """A measurement. Stores without a disk always have room."""

    free_bytes: int | None
    """None unless the blobs are on a disk whose free space is known, as in a data folder."""
    reserve_bytes: int
    is_short: bool
    """Whether records are refused, also for the quota of an order store."""

    @property
    def is_disk(self) -> bool:
        """Whether the free space is known."""
        return self.free_bytes is not None

    def is_tight(self, size_bytes: int = 0) -> bool:
        """Whether space is tight once `size_bytes` are added."""
        ample_bytes = AMPLE_RESERVES * self.reserve_bytes
        return self.free_bytes is not None and self.free_bytes - size_bytes < ample_bytes

    def room_bytes(self, gain: Gain = Gain.AT_ONCE) -> int:
        """Return the size of the largest copy that is admitted."""
        if self.free_bytes is None:
            return sys.maxsize
        room_bytes = self.free_bytes - int(gain.value * self.reserve_bytes)
        return max(room_bytes, self.free_bytes // 2) if gain is Gain.AT_ONCE else room_bytes

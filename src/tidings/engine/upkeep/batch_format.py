"""The interface through which upkeep looks into batches, which are opaque to the engine."""

from collections.abc import Mapping
from typing import NamedTuple, Protocol


class Left(NamedTuple):
    """The records of a batch that survive compaction."""

    data: bytes
    max_timestamp_ms: int
    is_opaque: bool = False
    """Whether the batch survives only because it cannot be decoded."""
    horizon_ms: int | None = None
    """When its tombstones expire, if it has any."""


class Expiry(NamedTuple):
    """The rule for removing tombstones."""

    now_ms: int
    retention_ms: int
    """How long tombstones are retained after their first compaction."""
    is_suspended: bool = False
    """Whether expired tombstones are kept too."""


class BatchFormat(Protocol):
    """Reads and modifies the records in a batch."""

    def is_intact(self, data: bytes | memoryview) -> bool:
        """Verify a batch by its own checksum. Below format level 9, the index has none."""

    def is_empty(self, data: bytes) -> bool:
        """Whether a batch has no records."""

    def transaction_of(self, data: bytes) -> int:
        """Return the producer id of a transactional batch, or -1 for any other batch."""

    def note_keys(self, data: bytes, base_offset: int, newest: dict[bytes, int]) -> None:
        """Map each record's key to its offset in `newest`. Long keys are hashed."""

    def compact(
        self, data: bytes, base_offset: int, newest: Mapping[bytes, int], expiry: Expiry
    ) -> Left | None:
        """Return a batch with the surviving records, or None if there are none.

        If all records survive, the result contains `data` unchanged. `newest` must have been filled
        by `note_keys`.
        """

    def empty(self, data: bytes) -> bytes:
        """Return an empty batch that covers the same offsets as `data`."""

    def without_first(self, data: bytes, offset_count: int) -> bytes | None:
        """Return a batch that covers the same offsets, but has no records at the first ones.

        Return `data` itself if it has no such records, and None if it cannot be decoded.
        """

"""The terms of share groups (KIP-932), and the stored form of a group's state of a partition.

`share_partition` has the rules by which that state changes.
"""

from collections.abc import Sequence
from enum import Enum, IntEnum, auto
from typing import NamedTuple

import msgspec

from tidings.errors import Corrupt

BACKOFF_MS_MAX = 3_600_000
"""The longest delay before a redelivery."""


class RecordState(IntEnum):
    """The state of a record, with Kafka's numeric codes."""

    AVAILABLE = 0
    ACQUIRED = 1
    ACKNOWLEDGED = 2
    ARCHIVING = 3
    ARCHIVED = 4
    DELAYED = -1
    """Kafka has neither this state nor the next."""
    LETTERED = -2


class Cause(IntEnum):
    """Why a group gives up on a record."""

    REJECTED = 1
    EXHAUSTED = 2
    """The record has reached the delivery limit."""


class Incident(Enum):
    """Something that keeps a record from being processed exactly once."""

    EXPIRED = auto()
    """Its lock has expired."""
    ABANDONED = auto()
    """Its holder has disconnected, or is no longer a member."""
    REJECTED = auto()
    EXHAUSTED = auto()
    DELETED = auto()
    """It was deleted from the log before the group had finished it."""


class AcknowledgeType(IntEnum):
    """The acknowledgement type, with Kafka's numeric codes."""

    GAP = 0
    """The offset has no record."""
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4
    """The member needs more time."""


class SharingRules(NamedTuple):
    """The limits of a group."""

    lock_ms: int
    """The duration of an acquisition lock."""
    deliveries_max: int
    """The maximum number of deliveries of a record."""
    records_max: int
    """The maximum number of in-flight records, from the start offset to the last one delivered.

    Offsets without a record do not count. See also `lets_records_pass`.
    """
    backoff_ms: int = 0
    """The delay before the first redelivery. It doubles with each further one."""
    has_dead_letters: bool = False
    """Whether a failed record waits for its letter."""
    member_locks_max: int = 0
    """How many records a member may hold; 0 for no limit."""

    @property
    def lets_records_pass(self) -> bool:
        """Whether finished records, and those that wait for a retry, do not count as in flight.

        In Kafka they do, so one slow record stops its partition. Only a group with one of our own
        configs differs.
        """
        return bool(self.backoff_ms or self.member_locks_max)


class Failure(NamedTuple):
    """A record that waits for its dead letter."""

    offset: int
    delivery_count: int
    cause: Cause


class LetterIntent(NamedTuple):
    """Where the dead letters of failed records are, if they have been written."""

    topic_id: bytes
    partition: int
    from_offset: int


class Acquired(NamedTuple):
    """Consecutive records that are locked for a member."""

    first: int
    last: int
    delivery_count: int
    """The number of deliveries, including this one."""


class Tally(NamedTuple):
    """The numbers of unfinished records that no member can acquire now."""

    acquired: int = 0
    delayed: int = 0
    failed: int = 0


class Acknowledgement(NamedTuple):
    """A member's acknowledgement of consecutive offsets."""

    first: int
    last: int
    verdicts: Sequence[AcknowledgeType]
    """A single verdict for the whole range, or one for each offset."""


class Parts(NamedTuple):
    """The other documents of a share partition; see `core.share_parts`."""

    cuts: list[int]
    """The first offset of each part, and then that of the head's runs."""
    unfinished: int
    """The number of unfinished records in all parts."""
    failed: int
    """How many of those wait for their dead letters."""


class SharePartitionDocument(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """The stored state of a share partition. Records after the last run were never delivered.

    The `runs` begin at `start_offset`, or after the `parts`. A part has this form too.
    """

    start_offset: int
    runs: list[tuple[int, int, int]] = []
    """The record count, state and delivery count of each run of consecutive records.

    Every unfinished run is AVAILABLE, so a broker that ignores the next fields drops no record.
    """
    failed: list[tuple[int, Cause]] = []
    """The indexes of the runs that wait for their dead letters."""
    intent: LetterIntent | None = None
    parts: Parts | None = None
    """Requires format level 11."""

    def lag(self, log_start_offset: int, end_offset: int) -> int:
        """Return the number of unfinished offsets that are still in the log.

        If records of a part were deleted, the result may be too high until the next save.
        """
        offset, in_parts = self.start_offset, 0
        if self.parts:
            offset = self.parts.cuts[-1]
            in_parts = min(self.parts.unfinished, max(0, offset - log_start_offset))
        first, done = max(offset, log_start_offset), 0
        for size, state, _count in self.runs:
            offset += size
            if state != RecordState.AVAILABLE:
                done += max(0, min(size, offset - first))
        return in_parts + max(0, end_offset - first - done)

    def tally(self, rules: SharingRules) -> Tally:
        """Return the tally that a leader would have after it has loaded the partition."""
        _, delivered, failed = self.parts or Parts([], 0, 0)
        failed += sum(self.runs[index][0] for index, _ in self.failed)
        delivered += sum(
            size for size, state, count in self.runs if count and state == RecordState.AVAILABLE
        )
        return Tally(0, delivered - failed if rules.backoff_ms else 0, failed)


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(SharePartitionDocument)


def encode_share_partition(document: SharePartitionDocument) -> bytes:
    """Serialize a share partition's state."""
    return _encoder.encode(document)


def decode_share_partition(data: bytes) -> SharePartitionDocument:
    """Decode a stored share partition. Raises `Corrupt` on invalid input."""
    try:
        return _decoder.decode(data)
    except msgspec.MsgspecError as error:
        raise Corrupt(f"the stored state of a share partition is damaged: {error}") from error

"""The results of operations in the fold."""

from enum import Enum

import msgspec

from tidings.types import Offset, TopicPartition


class Reason(Enum):
    """Why an operation had no effect."""

    UNKNOWN_TOPIC_OR_PARTITION = "the topic or partition does not exist: create it first"
    FENCED = "a newer producer epoch or group document exists"
    OUT_OF_ORDER_SEQUENCE = "the producer's sequence number is out of order"
    SEQUENCE_REUSED = "an earlier transaction stored a batch with this sequence number: abort"
    EARLIER_BATCH_REFUSED = "an earlier batch of this producer was refused: resend that one first"
    INVALID = "the operation is invalid"
    OFFSET_OUT_OF_RANGE = "the offset lies beyond the end of the partition"
    BLOB_DOOMED = "the blob is no longer reserved: store the records in a new blob"
    UNKNOWN_PRODUCER = "the transactional id is unknown, or belongs to another producer id"
    PRODUCER_FENCED = "a newer producer has registered the transactional id"
    NO_TRANSACTION = "no matching transaction is open: it has ended or was never started"
    OTHER_TRANSACTION = "the producer has started a newer transaction"
    TRANSACTION_OPEN = "a transaction is open: end it first"
    CHANGED = "the data was changed concurrently: read it again"
    TOO_MANY_DOCUMENTS = "the shared documents have reached their size limit: delete some first"
    TOO_MANY_BLOBS = "too many blobs are awaiting deletion: try again later"


class Placed(msgspec.Struct, frozen=True, gc=False):
    """The batch is in the log. `duplicate` is set if it had already been appended."""

    base_offset: Offset
    duplicate: bool = False


class Done(msgspec.Struct, frozen=True, gc=False):
    """The operation took effect; `changed` is False when there was nothing left to do."""

    changed: bool = True


class RecordsDeleted(msgspec.Struct, frozen=True, gc=False):
    """The partition's log start offset after a deletion, even if no records were deleted."""

    log_start_offset: Offset


class ProducerIdAllocated(msgspec.Struct, frozen=True, gc=False):
    """A new producer id."""

    producer_id: int


class GroupSaved(msgspec.Struct, frozen=True, gc=False):
    """The group's document was replaced."""

    version: int
    """The version of the new document."""


class ProducerRegistered(msgspec.Struct, frozen=True, gc=False):
    """The client is now the only producer for its transactional id."""

    producer_id: int
    epoch: int


class TransactionEnded(msgspec.Struct, frozen=True, gc=False):
    """The transaction has ended as requested, now or earlier."""

    producer_id: int
    """The producer id and epoch with which the producer continues."""
    epoch: int
    partitions: tuple[TopicPartition, ...] = ()
    """The partitions that got a marker."""


class DocumentsSaved(msgspec.Struct, frozen=True, gc=False):
    """The shared documents were changed as requested."""

    version: int
    """The new version of all saved documents."""


class Refused(msgspec.Struct, frozen=True, gc=False):
    """The operation had no effect."""

    reason: Reason


Result = (
    Placed
    | Done
    | RecordsDeleted
    | ProducerIdAllocated
    | GroupSaved
    | ProducerRegistered
    | TransactionEnded
    | DocumentsSaved
    | Refused
)

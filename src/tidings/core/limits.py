"""Limits on operations that can be checked without the state.

An entry may come from a node with a bug or from a newer version of Tidings. The fold refuses
operations outside these limits, identically on every node. Values within the limits fit both the
64-bit stored format and Kafka's fields.
"""

from tidings.core.entry import (
    ANY_VERSION,
    AddToTransaction,
    AllocateProducerId,
    AlterTopic,
    Append,
    CommitOffsets,
    CompactRecords,
    CreatePartitions,
    CreateTopic,
    DeleteGroup,
    DeleteOffsets,
    DeleteRecords,
    DeleteTopic,
    DoomBlobs,
    EndTransaction,
    ExpireProducers,
    ForgetBlobs,
    ForgetCheckpoints,
    ForgetFormerBlobs,
    ForgetPages,
    ForgetTransactionalIds,
    InBlob,
    Inline,
    MarkPagesDurable,
    Operation,
    RegisterProducer,
    ReleaseSections,
    ReserveBlobs,
    RewritePage,
    SaveDocuments,
    SaveGroup,
)

OFFSET_MAX = 2**63 - 1
"""The largest end offset and committed offset."""

RECORD_COUNT_MAX = 2**31 - 1
"""The maximum number of records in a batch."""

BATCH_BYTES_MAX = 2**31 - 1
"""The maximum size of a batch."""

BYTES_MAX = 2**63 - 1
"""The maximum total of record bytes ever appended to a partition."""

OFFSET_MIN = -(2**63)
"""The smallest offset that a Kafka client can commit. Some use negative values as sentinels."""

TIMESTAMP_MS_MAX = 2**63 - 1

TOPIC_PARTITIONS_MAX = 10_000

TOPIC_ID_BYTES = 16

RETENTION_MS_MAX = 2**63 - 1
LEADER_EPOCH_MAX = 2**31 - 1

GROUP_VERSION_MAX = 2**63 - 1

PRODUCER_ID_MAX = 2**63 - 1
PRODUCER_EPOCH_MAX = 2**15 - 1
SEQUENCE_MAX = 2**31 - 1

BLOB_NUMBER_MAX = 2**63 - 1

RESERVED_BLOBS_MAX = 1024
"""The maximum number of blob numbers in one reservation."""

DOCUMENT_BYTES_MAX = 256 * 1024
"""The maximum size of a shared document."""

DOCUMENT_NAME_MAX = 1024
"""The maximum length of a shared document's name."""

SUBMISSION_SLOTS_MAX = 4096
"""The maximum distance from the slot that applies a submission to the submission's last slot.

This bounds how long an origin must be remembered, whatever last slot it claims.
"""


def is_within_limits(operation: Operation) -> bool:
    """Whether an operation is valid, without regard to the state.

    `core.fold.appends` checks the limits of an append, while it reads its fields.
    """
    match operation:
        case AddToTransaction() | EndTransaction():
            # Frequent, and each case that is tried takes time.
            return True
        case CommitOffsets():
            return _is_commit_within_limits(operation)
        case SaveDocuments(documents):
            return all(
                0 < len(name) <= DOCUMENT_NAME_MAX and len(content or b"") <= DOCUMENT_BYTES_MAX
                for name, content in documents.items()
            )
        case SaveGroup(_, version):
            return version <= GROUP_VERSION_MAX
        case CreateTopic(topic, partition_count, topic_id):
            return (
                topic != ""
                and 1 <= partition_count <= TOPIC_PARTITIONS_MAX
                and len(topic_id) == TOPIC_ID_BYTES
            )
        case CreatePartitions(_, partition_count):
            return partition_count <= TOPIC_PARTITIONS_MAX
        case DeleteRecords(_, before_offset, before_bytes):
            return 0 <= before_offset <= OFFSET_MAX and 0 <= before_bytes <= BYTES_MAX
        case DeleteOffsets(version=version) | DeleteGroup(version=version):
            return _is_version(version)
        case MarkPagesDurable(page):
            return page >= 0
        case ReserveBlobs(numbers):
            return (
                1 <= numbers.first_number < numbers.end_number <= BLOB_NUMBER_MAX
                and numbers.end_number - numbers.first_number <= RESERVED_BLOBS_MAX
            )
        case RegisterProducer(transactional_id, timeout_ms):
            return transactional_id != "" and 0 < timeout_ms <= TIMESTAMP_MS_MAX
        case ReleaseSections(pages=pages, sizes=sizes):
            return len(sizes) in (0, len(pages)) and all(0 <= size <= BYTES_MAX for size in sizes)
        case RewritePage(page, _, blob, document_position, stored_bytes):
            return (
                page >= 0
                and _is_document(blob, document_position)
                and 0 <= stored_bytes <= BYTES_MAX
            )
        case CompactRecords():
            return (
                0 <= operation.from_offset < operation.to_offset <= OFFSET_MAX
                and _is_document(operation.blob, operation.document_position)
                and -1 <= operation.highest_ms <= TIMESTAMP_MS_MAX
                and 0 <= operation.end_bytes <= BYTES_MAX
            )
        case ExpireProducers(idle_ms):
            return idle_ms > 0
        case (
            Append()
            | DeleteTopic()
            | AlterTopic()
            | AllocateProducerId()
            | ForgetPages()
            | DoomBlobs()
            | ForgetBlobs()
            | ForgetCheckpoints()
            | ForgetFormerBlobs()
            | ForgetTransactionalIds()
        ):  # pragma: no branch: the last kinds of operation
            return True


def _lowest_offset(version: int) -> int:
    """Return the lowest valid offset of a commit; only group coordinators allow negative ones."""
    return 0 if version == ANY_VERSION else OFFSET_MIN


def has_negative_offsets(operation: CommitOffsets) -> bool:
    """Whether any offset is negative. Negative offsets require format level 7."""
    return any(offset < 0 for _, offset in operation.offsets)


def _is_commit_within_limits(commit: CommitOffsets) -> bool:
    lowest = _lowest_offset(commit.version)
    for _, offset in commit.offsets:
        if not lowest <= offset <= OFFSET_MAX:
            return False
    for epoch, _ in commit.details:
        if not -1 <= epoch <= LEADER_EPOCH_MAX:
            return False
    if not 0 <= commit.retention_ms <= RETENTION_MS_MAX:
        return False
    return _is_version(commit.version) and len(commit.details) in (0, len(commit.offsets))


def _is_version(version: int) -> bool:
    return ANY_VERSION <= version <= GROUP_VERSION_MAX


def is_place(payload: InBlob) -> bool:
    """Whether a blob can have this range."""
    return payload.position >= 0 and 0 <= payload.size_bytes <= BATCH_BYTES_MAX


def _is_document(blob: Inline | InBlob, position: int) -> bool:
    """Whether a document can start at this position in a blob, after the record bytes."""
    return (
        isinstance(blob, InBlob)
        and is_place(blob)
        and blob.position == 0
        and 0 <= position < blob.size_bytes
    )

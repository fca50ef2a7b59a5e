"""The content of a journal slot: an entry, its submissions and their operations.

An *operation* is one change that a client requested. A *submission* is a list of operations that
one node gathered, which are applied together. Each origin numbers its submissions, so a submission
is applied only once even if it is published twice. An *entry* holds the submissions that one
publisher ordered with a single conditional append.

Record bytes are opaque here: a record batch is a record count and a payload.
"""

from collections.abc import Sequence
from typing import Annotated, ClassVar

import msgspec

from tidings.core import documents
from tidings.core.levels import (
    AMENDED_LEVEL,
    EXACT_LEVEL,
    FIRST_LEVEL,
    QUEUES_LEVEL,
    SHARED_LEVEL,
    STRICT_LEVEL,
    TRANSACTIONS_LEVEL,
    VERIFIED_LEVEL,
    Since,
)
from tidings.core.space import Space
from tidings.errors import Corrupt, InvalidRequest
from tidings.types import Offset, Slot, TopicPartition


class Inline(msgspec.Struct, frozen=True, array_like=True, tag=0, gc=False):
    """Record bytes stored inline in the entry."""

    data: bytes


NO_CHECKSUM = -1
"""Stands for the checksum of bytes that were stored below format level 9."""


class InBlob(msgspec.Struct, frozen=True, array_like=True, tag=1, gc=False):
    """Record bytes in a blob, which must be durable BEFORE an entry refers to it."""

    name: str
    position: int
    size_bytes: int
    checksum: int = NO_CHECKSUM
    """The CRC-32C of these bytes. The fold ignores it below format level 9."""


class ProducerStamp(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The batch header fields that identify an idempotent producer's batch (KIP-98)."""

    producer_id: int
    epoch: int
    base_sequence: int


ANY_TRANSACTION = -1
"""A wildcard transaction number: the open transaction, or the one that the operation begins."""


class InTransaction(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The transaction that records or committed offsets belong to. Requires format level 3."""

    transactional_id: str
    producer_id: int
    epoch: int
    joins: bool = False
    """Whether the operation implicitly joins the transaction, beginning one if none is open.

    Older clients add the partition or group beforehand, with `AddToTransaction` (KIP-890).
    """
    number: Annotated[int, Since(EXACT_LEVEL)] = ANY_TRANSACTION
    """The number of the transaction within this transactional id.

    Older clients keep their epoch across transactions, so the epoch does not identify the
    transaction of a late request.
    """


ANY_OFFSET = -1
"""A wildcard offset that matches the partition's next offset, whatever its value."""

ANY_TOPIC = b""
"""A wildcard topic id that matches whichever topic has the name when the operation is applied."""


class Append(msgspec.Struct, frozen=True, array_like=True, tag=0, gc=False):
    """Append one record batch to a partition."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.LASTING

    partition: TopicPartition
    record_count: int
    payload: Inline | InBlob
    producer: ProducerStamp | None = None
    max_timestamp_ms: int = -1
    """The highest record timestamp in the batch, or -1 to use the append time."""
    topic_id: bytes = ANY_TOPIC
    """The topic id. Like topic ids in other operations, it is ignored below format level 2."""
    transaction: Annotated[InTransaction | None, Since(TRANSACTIONS_LEVEL)] = None
    expected_offset: Annotated[int, Since(SHARED_LEVEL)] = ANY_OFFSET
    """Append only if this is the partition's next offset."""


class CreateTopic(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Create a topic with partitions 0 … partition_count - 1, unless it exists."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.LASTING

    topic: str
    partition_count: int
    topic_id: bytes
    """A 16-byte id that is never reused for another topic."""
    configs: dict[str, str] = {}


ANY_VERSION = -1
"""A wildcard version that matches any group document, including a missing one."""


class CommitOffsets(msgspec.Struct, frozen=True, array_like=True, tag=2, gc=False):
    """Set a consumer group's committed offsets: the next offset to read in each partition."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.PASSING

    group: str
    offsets: list[tuple[TopicPartition, Offset]]
    may_move_back: bool = False
    details: list[tuple[int, str]] = []
    """The leader epoch and metadata for each item in `offsets`. May be empty."""
    version: int = ANY_VERSION
    """The expected version of the group's document. On a mismatch, nothing is committed."""
    topic_ids: dict[str, bytes] = {}
    """Topic ids by name. Omitted topics default to `ANY_TOPIC`."""
    transaction: Annotated[InTransaction | None, Since(TRANSACTIONS_LEVEL)] = None
    """If set, the offsets stay pending until this transaction ends."""
    retention_ms: int = 0
    """The minimum time to keep the offsets, outside a transaction.

    Below format level 10 all nodes ignore it, so the commit itself needs no level.
    """


class MarkPagesDurable(msgspec.Struct, frozen=True, array_like=True, tag=3, gc=False):
    """Record that every index page up to and including `page` is in the blob store."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    page: int
    history: Annotated[str, Since(VERIFIED_LEVEL)] = ""
    """The history in the page's name. If the journal's page has another, nothing is marked."""


class DeleteTopic(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """Delete a topic, its records, and the offsets that groups committed for it.

    A topic that is created later under the same name is a new topic.
    """

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    topic: str
    topic_id: bytes = ANY_TOPIC


class CreatePartitions(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """Add partitions to a topic until there are `partition_count`."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.LASTING

    topic: str
    partition_count: int
    topic_id: bytes = ANY_TOPIC


class AlterTopic(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """Change a topic's configs. A value of None removes the config."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    topic: str
    configs: dict[str, str | None]
    topic_id: bytes = ANY_TOPIC


class DeleteRecords(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """Move a partition's log start offset forward."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    partition: TopicPartition
    before_offset: Offset
    before_bytes: int
    """The total size of all batches below `before_offset`, including deleted ones."""
    topic_id: bytes
    """The topic id, so that a different topic with the same name keeps its records."""


class AllocateProducerId(msgspec.Struct, frozen=True, array_like=True, tag=8, gc=False):
    """Return a new producer id."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.PASSING

    follows_time: Annotated[bool, Since(EXACT_LEVEL)] = False
    """Whether the new id must be at least a value derived from the current time; see `core.fold`.

    This prevents ids issued after a backup from being issued again when the backup is restored.
    """


class SaveGroup(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """Replace a group's document if `version` is the stored version plus one (compare-and-swap)."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.PASSING

    group: str
    version: int
    document: bytes
    """The encoded document, which is opaque to the fold."""
    is_amendment: Annotated[bool, Since(AMENDED_LEVEL)] = False
    """Whether `document` is appended to the stored one, instead of replacing it."""


class DeleteOffsets(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """Delete a group's committed offsets for the given partitions."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    group: str
    partitions: list[TopicPartition]
    version: int = ANY_VERSION
    """See `CommitOffsets`."""
    topic_ids: dict[str, bytes] = {}
    """See `CommitOffsets`."""


class DeleteGroup(msgspec.Struct, frozen=True, array_like=True, tag=11):
    """Delete a group: its committed offsets and its document."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    group: str
    version: int = ANY_VERSION
    """See `CommitOffsets`."""


class ReleaseSections(msgspec.Struct, frozen=True, array_like=True, tag=12):
    """Release a partition's dead sections between two offsets."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    partition: TopicPartition
    topic_id: bytes
    condemned: int
    """The key in `Collection.condemned` if the topic was deleted; -1 if it still exists."""
    from_offset: Offset
    """The offset at which the previous release ended."""
    to_offset: Offset
    pages: list[int]
    """The pages that hold these sections, ascending."""
    sizes: list[int] = []
    """The stored size of each section (`pages.stored_size`). May be empty."""


class ForgetPages(msgspec.Struct, frozen=True, array_like=True, tag=13):
    """Record that the blobs of dead pages have been deleted."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    pages: list[int]


class BlobRange(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A range of one origin's data blob numbers."""

    origin: str
    first_number: int
    end_number: int
    """The exclusive end of the range."""


class ReserveBlobs(msgspec.Struct, frozen=True, array_like=True, tag=14):
    """Reserve a new range of blob numbers for an origin, above all of its earlier ones.

    Any unused numbers from its previous reservation are doomed.
    """

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    numbers: BlobRange


class DoomBlobs(msgspec.Struct, frozen=True, array_like=True, tag=15):
    """Doom the unused numbers in these ranges, so that no submission can refer to them."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    ranges: list[BlobRange]


class ForgetBlobs(msgspec.Struct, frozen=True, array_like=True, tag=16):
    """Record that any blobs stored under these doomed numbers have been deleted."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    ranges: list[BlobRange]


class ForgetCheckpoints(msgspec.Struct, frozen=True, array_like=True, tag=17, gc=False):
    """Record that any checkpoint blobs below a slot have been deleted."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    below: Slot


class RewritePage(msgspec.Struct, frozen=True, array_like=True, tag=18):
    """Replace a durable page with a document that omits the released sections.

    This is a compare-and-swap: it has no effect if another node has rewritten the page meanwhile.
    """

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    page: int
    before: InBlob | None
    """The location of the page's current document, or None if the page was never rewritten."""
    blob: Inline | InBlob
    """Record bytes followed by the page's document. Lanes always store this in a blob."""
    document_position: int
    stored_bytes: int
    """The approximate new size of the page, see `pages.stored_size`."""
    document_checksum: int = NO_CHECKSUM
    """The CRC-32C of the document. The fold ignores it below format level 9."""


class ForgetFormerBlobs(msgspec.Struct, frozen=True, array_like=True, tag=19):
    """Record that the superseded blobs of rewritten pages have been deleted."""

    level: ClassVar = FIRST_LEVEL
    space: ClassVar = Space.FREES

    documents: dict[int, str]
    """For each page, the name of the blob whose document lists the superseded blobs."""


class RegisterProducer(msgspec.Struct, frozen=True, array_like=True, tag=20, gc=False):
    """Make a client the only producer of a transactional id, with a new epoch."""

    level: ClassVar = TRANSACTIONS_LEVEL
    space: ClassVar = Space.PASSING

    transactional_id: str
    timeout_ms: int
    """How long a transaction may be open."""
    producer_id: int = -1
    """The client's current producer id and epoch, if any. A fenced client is rejected."""
    epoch: int = -1
    follows_time: Annotated[bool, Since(EXACT_LEVEL)] = False
    """See `AllocateProducerId`."""


class AddToTransaction(msgspec.Struct, frozen=True, array_like=True, tag=21, gc=False):
    """Add partitions and groups to a transaction, beginning one if none is open."""

    level: ClassVar = TRANSACTIONS_LEVEL
    space: ClassVar = Space.PASSING

    transaction: InTransaction
    partitions: list[TopicPartition]
    groups: Annotated[list[str], Since(STRICT_LEVEL)] = []
    """The groups whose offsets the transaction may commit."""


class EndTransaction(msgspec.Struct, frozen=True, array_like=True, tag=22, gc=False):
    """Commit or abort a transaction: its records in all partitions, and its groups' offsets."""

    level: ClassVar = TRANSACTIONS_LEVEL
    # While a transaction is open, its partitions are not compacted and keep their aborted records.
    space: ClassVar = Space.FREES

    transactional_id: str
    producer_id: int
    epoch: int
    is_commit: bool
    marker: Inline
    """The encoded control batch to append to each partition in the transaction."""
    raises_epoch: bool = False
    """Whether to bump the producer's epoch."""
    number: int = ANY_TRANSACTION
    """The number of the transaction within this transactional id."""
    is_overdue: Annotated[bool, Since(EXACT_LEVEL)] = False
    """Whether the transaction is being aborted because it timed out."""


class ForgetTransactionalIds(msgspec.Struct, frozen=True, array_like=True, tag=23):
    """Expire idle transactional ids."""

    level: ClassVar = TRANSACTIONS_LEVEL
    space: ClassVar = Space.FREES

    producers: list[tuple[str, int, int]]
    """Tuples of transactional id, producer id and epoch. An id is kept if they no longer match."""


class SaveDocuments(msgspec.Struct, frozen=True, array_like=True, tag=24):
    """Atomically add, replace and remove shared documents."""

    level: ClassVar = SHARED_LEVEL

    documents: dict[str, bytes | None]
    """The new content by document name. None removes the document."""
    versions: dict[str, int] = {}
    """The expected version by document name; 0 if the document must not exist."""
    batch_count: Annotated[int, Since(QUEUES_LEVEL)] = 0
    """How many appends follow that take effect if, and only if, this operation does.

    They must have no producer, transaction or expected offset.
    """

    @property
    def space(self) -> Space:
        """The operation's effect on disk space."""
        only_removes = all(content is None for content in self.documents.values())
        return Space.FREES if only_removes else Space.PASSING


class CompactRecords(msgspec.Struct, frozen=True, array_like=True, tag=25):
    """Replace a partition's records between two offsets with their compacted form.

    Like `RewritePage`, this is a compare-and-swap: it has no effect if another node was first.
    """

    level: ClassVar = SHARED_LEVEL
    space: ClassVar = Space.FREES

    partition: TopicPartition
    topic_id: bytes
    from_offset: Offset
    to_offset: Offset
    former: list[str]
    """The blobs of the extents that are replaced; see `core.extents`."""
    blob: Inline | InBlob
    """The new extent: record bytes followed by an index page. Lanes store it in a blob."""
    document_position: int
    highest_ms: int
    """The highest remaining timestamp below `to_offset`."""
    end_bytes: int
    """The total size of all batches ever appended below `to_offset`."""
    document_checksum: int = NO_CHECKSUM
    """See `RewritePage`."""


class ExpireProducers(msgspec.Struct, frozen=True, array_like=True, tag=26, gc=False):
    """Expire idle producers in all partitions, except those with an open transaction there."""

    level: ClassVar = VERIFIED_LEVEL
    space: ClassVar = Space.FREES

    idle_ms: int
    """A producer expires if its last append was published more than this long before the entry."""


Operation = (
    Append
    | CreateTopic
    | CommitOffsets
    | MarkPagesDurable
    | DeleteTopic
    | CreatePartitions
    | AlterTopic
    | DeleteRecords
    | AllocateProducerId
    | SaveGroup
    | DeleteOffsets
    | DeleteGroup
    | ReleaseSections
    | ForgetPages
    | ReserveBlobs
    | DoomBlobs
    | ForgetBlobs
    | ForgetCheckpoints
    | RewritePage
    | ForgetFormerBlobs
    | RegisterProducer
    | AddToTransaction
    | EndTransaction
    | ForgetTransactionalIds
    | ExpireProducers
    | SaveDocuments
    | CompactRecords
)


OPERATION_BYTES = 96
"""The approximate size of an operation, excluding its record bytes, documents and strings."""


def operation_size(operation: Operation) -> int:
    """Return the approximate size of an operation in an entry."""
    return OPERATION_BYTES + _extra_size(operation)


def _extra_size(operation: Operation) -> int:
    if isinstance(operation, Append):
        # Nearly all operations are appends, and a `match` statement is several times slower.
        payload = operation.payload
        size = len(payload.data) if isinstance(payload, Inline) else _text_size(payload.name)
        if operation.transaction is not None:
            size += _claim_size(operation.transaction)
        return _text_size(operation.partition.topic) + size
    # Each case that is tried takes time, so the frequent operations come first.
    match operation:
        case EndTransaction(name, marker=marker):
            return _text_size(name) + len(marker.data)
        case AddToTransaction(transaction, partitions, groups):
            names = TEXT_BYTES * len(groups) + _text_size("".join(groups))
            return _claim_size(transaction) + _names_size(partitions) + names
        case CommitOffsets():
            return _commit_size(operation)
        case SaveDocuments(documents, versions):
            size = RANGE_BYTES * (len(documents) + len(versions))
            for content in documents.values():
                size += len(content or b"")
            return size + _text_size("".join([*documents, *versions]))
        case SaveGroup(group, _, document):
            return _text_size(group) + len(document)
        case CreateTopic(topic, configs=configs) | AlterTopic(topic, configs):
            return _text_size(topic) + sum(
                2 * TEXT_BYTES + _text_size(key) + _text_size(value or "")
                for key, value in configs.items()
            )
        case ReleaseSections(partition, pages=pages):
            return _text_size(partition.topic) + 2 * PAGE_NUMBER_BYTES * len(pages)
        case ForgetPages(pages):
            return PAGE_NUMBER_BYTES * len(pages)
        case ReserveBlobs(numbers):
            return _text_size(numbers.origin)
        case RewritePage(before=before, blob=blob):
            return sum(
                _text_size(blob_name.name)
                for blob_name in (before, blob)
                if isinstance(blob_name, InBlob)
            )
        case CompactRecords(partition, former=former, blob=blob):
            own_size = _text_size(blob.name) if isinstance(blob, InBlob) else 0
            former_size = sum(TEXT_BYTES + _text_size(blob_name) for blob_name in former)
            return _text_size(partition.topic) + own_size + former_size
        case ForgetFormerBlobs(documents):
            return sum(PAGE_NUMBER_BYTES + _text_size(name) for name in documents.values())
        case DoomBlobs(ranges) | ForgetBlobs(ranges):
            return sum(RANGE_BYTES + _text_size(blob_range.origin) for blob_range in ranges)
        case DeleteRecords(partition):
            return _text_size(partition.topic)
        case DeleteTopic(name) | CreatePartitions(name) | DeleteGroup(name):
            return _text_size(name)
        case RegisterProducer(name):
            return _text_size(name)
        case ForgetTransactionalIds(producers):
            return sum(RANGE_BYTES + _text_size(name) for name, _, _ in producers)
        case DeleteOffsets(group, partitions, _, topic_ids):
            return _text_size(group) + _names_size(partitions) + _ids_size(topic_ids)
        case (
            MarkPagesDurable() | AllocateProducerId() | ForgetCheckpoints() | ExpireProducers()
        ):  # pragma: no branch: the last kinds
            return 0


def _commit_size(commit: CommitOffsets) -> int:
    texts = [commit.group, *commit.topic_ids]
    for name, _ in commit.offsets:
        texts.append(name.topic)
    for _, metadata in commit.details:
        texts.append(metadata)
    fixed = (PARTITION_BYTES + COMMITTED_BYTES) * len(commit.offsets)
    fixed += TOPIC_BYTES * len(commit.topic_ids)
    claim = _claim_size(commit.transaction) if commit.transaction else 0
    return fixed + _text_size("".join(texts)) + claim


PAGE_NUMBER_BYTES = 9

RANGE_BYTES = 24
"""The maximum encoded size of a blob number range, excluding its origin."""

TEXT_BYTES = 5
"""The maximum size of a MessagePack string header."""


PARTITION_BYTES = TEXT_BYTES + 6
"""The maximum encoded size of a partition, excluding its topic name."""

COMMITTED_BYTES = TEXT_BYTES + 16
"""The maximum encoded size of a committed offset, its leader epoch and its metadata header."""

TOPIC_BYTES = TEXT_BYTES + 18
"""The maximum encoded size of a topic id plus the string header of the topic name."""


def _text_size(text: str) -> int:
    return len(text) if text.isascii() else len(text.encode())


def _names_size(names: list[TopicPartition]) -> int:
    size = PARTITION_BYTES * len(names)
    for name in names:
        size += _text_size(name.topic)
    return size


def _claim_size(transaction: InTransaction) -> int:
    return RANGE_BYTES + _text_size(transaction.transactional_id)


def _ids_size(topic_ids: dict[str, bytes]) -> int:
    return sum(TOPIC_BYTES + _text_size(name) for name in topic_ids)


class Submission(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Operations that one node gathered. They are applied together, in order, and once."""

    origin: str
    """The incarnation and lane that gathered the submission; unique across nodes and restarts."""
    number: int
    """The sequence number, incremented for each submission from this origin."""
    last_slot: Slot
    """The last slot at which it may be applied; after that it has no effect."""
    operations: list[Operation]
    blob_number: int = 0
    """The reserved number of the single blob that the operations refer to, or 0 for none.

    Always 0 with stores that cannot delete, because no numbers are reserved for them.
    """


class Entry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The content of a slot."""

    publisher: str
    """The incarnation that filled the slot. It keeps entries from different nodes distinct."""
    published_ms: int
    """The publisher's wall-clock time in Unix milliseconds, used as the records' append time."""
    submissions: list[Submission]
    level: int = FIRST_LEVEL
    """The minimum format level for folding this entry and all later ones."""
    before: bytes = b""
    """The result of `mark_of` for the previous entry; empty if the publisher had not read it."""


_ENTRY = documents.DocumentKind.ENTRY
_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(Entry)
_submission_decoder = msgspec.msgpack.Decoder(Submission)
NUMBER_MAX = 2**63
"""The exclusive upper bound for integers that fit in every field."""

_operation_decoder: msgspec.msgpack.Decoder[Operation] = msgspec.msgpack.Decoder(Operation)


def check_operation(operation: Operation) -> None:
    """Check that an operation can be decoded once it is stored.

    Raises:
        InvalidRequest: It has a value of the wrong type, or a number of more than 64 bits.
    """
    if isinstance(operation, Append) and _is_plain(operation):
        return
    try:
        _operation_decoder.decode(msgspec.msgpack.encode(operation))
    except (msgspec.MsgspecError, TypeError, OverflowError, ValueError) as error:
        raise InvalidRequest(f"{type(operation).__name__} cannot be stored: {error}") from error


def _is_plain(append: Append) -> bool:
    """Whether an append has only plain, in-range values, so that the full check can be skipped."""
    (topic, partition), count, payload = append.partition, append.record_count, append.payload
    stamp, time = append.producer, append.max_timestamp_ms
    expected = append.expected_offset
    return (
        type(payload) is Inline
        and type(payload.data) is bytes
        and type(topic) is str
        and topic.isascii()
        and type(append.topic_id) is bytes
        and type(partition) is type(count) is type(time) is type(expected) is int
        and 0 <= partition < NUMBER_MAX
        and 0 <= count < NUMBER_MAX
        and -1 <= time < NUMBER_MAX
        and -1 <= expected < NUMBER_MAX
        and (stamp is None or _is_plain_stamp(stamp))
    )


def _is_plain_stamp(stamp: ProducerStamp) -> bool:
    producer_id, epoch, sequence = stamp.producer_id, stamp.epoch, stamp.base_sequence
    return (
        type(producer_id) is type(epoch) is type(sequence) is int
        and 0 <= producer_id < NUMBER_MAX
        and 0 <= epoch < NUMBER_MAX
        and 0 <= sequence < NUMBER_MAX
    )


def encode_submission(submission: Submission) -> msgspec.Raw:
    """Encode a submission for inclusion in an entry.

    Raises:
        Corrupt: The encoded submission cannot be decoded again.
    """
    data = msgspec.Raw(_encoder.encode(submission))
    decode_submission(data)
    return data


def decode_submission(data: msgspec.Raw) -> Submission:
    """Decode a submission. Raises `Corrupt` on invalid input."""
    try:
        return _submission_decoder.decode(data)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Corrupt(f"submission is malformed: {error}") from error


def encode_entry(entry: Entry, submissions: Sequence[msgspec.Raw] | None = None) -> bytes:
    """Encode an entry for storage in a slot.

    Args:
        entry: The entry.
        submissions: The entry's submissions, if they are encoded already. They are copied and not
            checked again: each must have come from `encode_submission`, or have been decoded.

    Raises:
        Corrupt: A submission could not be decoded.
    """
    if submissions is None:
        submissions = [encode_submission(submission) for submission in entry.submissions]
    stored = msgspec.structs.replace(entry, submissions=submissions)
    return documents.encode(_ENTRY, stored, entry.level)


def mark_of(data: bytes) -> bytes:
    """Return an encoded entry's header, whose checksum identifies the entry."""
    return data[: documents.HEADER_BYTES]


def decode_entry(data: bytes) -> Entry:
    """Decode the entry stored in a slot. Raises `Corrupt` on invalid input."""
    return documents.decode(_ENTRY, data, _decoder)

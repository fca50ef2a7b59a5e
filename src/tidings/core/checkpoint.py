"""Checkpoints: state snapshots at page boundaries, so that nodes need not fold from slot 0.

A checkpoint holds everything that the fold needs, but omits index entries that are in durable
pages. A node that starts from it reads the rest from pages, as it does after pruning.

    C1  a checkpoint is taken only where a page has just been sealed, so that every index entry is
        in a page.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any, SupportsBytes

import msgspec
from msgspec.structs import astuple, replace

from tidings.core import documents
from tidings.core.blob_numbers import BlobNumbers
from tidings.core.collection import Collection
from tidings.core.extents import Extent
from tidings.core.groups import Group, Groups
from tidings.core.isolation import AbortedTransaction, Isolation
from tidings.core.levels import FIRST_LEVEL
from tidings.core.pages import Page, PageFormat, Spine
from tidings.core.partition import Partition
from tidings.core.producers import Producer, Producers
from tidings.core.shared_documents import SharedDocument, SharedDocuments
from tidings.core.state import State
from tidings.core.topics import Topic, Topics
from tidings.core.transactions import TransactionalProducer
from tidings.types import Offset, Slot, TopicPartition


class PartitionState(msgspec.Struct, frozen=True, array_like=True):
    """A partition without its index."""

    name: TopicPartition
    end_offset: Offset
    """The next offset to assign."""
    end_bytes: int
    """The total bytes of all records ever appended to the partition."""
    highest_ms: int
    """The highest timestamp of its records."""
    log_start_offset: Offset
    """The first offset that may be read."""
    collected_offset: Offset
    """The sections below this offset are released."""
    start_bytes: int
    """The part of `end_bytes` that lies below `log_start_offset`."""
    spine: Spine
    """The roots of the partition's section trees, newest first."""
    producers: dict[int, Producer]
    """By producer id."""
    open_since: dict[int, Offset] = {}
    """By producer id: the first offset of its open transaction."""
    aborted: list[AbortedTransaction] = []
    extents: tuple[Extent, ...] = ()
    """The partition's compacted prefix."""


class Checkpoint(msgspec.Struct, frozen=True, array_like=True):
    """The stored form of a `State`."""

    page_format: PageFormat
    next_slot: Slot
    """The first slot that is not in this state."""
    topics: dict[str, Topic]
    partitions: list[PartitionState]
    groups: dict[str, Group]
    next_producer_id: int
    origins: dict[str, tuple[int, Slot]]
    """By origin: the number of its newest applied submission, and its highest last slot."""
    open_page: int
    """The number of the page that `next_slot` belongs to."""
    durable_pages: int
    """Pages below this number are in the blob store."""
    durable_slot: Slot
    """The first slot after these pages."""
    unwritten: list[Page]
    """The completed pages after the durable ones."""
    collection: Collection
    blob_numbers: BlobNumbers
    level: int = FIRST_LEVEL
    """The format level of the journal."""
    deleted_group_version: int = 0
    """The highest document version of any deleted group."""
    transactional_ids: dict[str, TransactionalProducer] = {}
    shared: dict[str, SharedDocument] = {}
    """The documents that all nodes share, by name."""


def take_checkpoint(state: State) -> Checkpoint:
    """Return a checkpoint of `state`. It shares mutable data with the state until it is encoded."""
    partitions = [_without_index(name, partition) for name, partition in state.partitions.items()]
    return replace(_without_partitions(state), partitions=partitions)


def _without_partitions(state: State) -> Checkpoint:
    assert state.is_at_page_boundary, f"C1: {state.next_slot} is not a page boundary"
    # They are encoded later, after the fold has continued.
    state.freeze_groups()
    return Checkpoint(
        state.page_format,
        state.next_slot,
        state.topics,
        [],
        state.groups,
        state.next_producer_id,
        state.origins,
        state.open_page,
        state.durable_pages,
        state.durable_slot,
        list(state.unwritten.values()),
        state.collection,
        state.blob_numbers,
        state.level,
        state.deleted_group_version,
        state.transactions.by_id,
        state.shared.by_name,
    )


def _without_index(name: TopicPartition, partition: Partition) -> PartitionState:
    return PartitionState(
        name,
        partition.end_offset,
        partition.end_bytes,
        partition.highest_ms,
        partition.log_start_offset,
        partition.collected_offset,
        partition.start_bytes,
        partition.spine,
        partition.producers.known,
        partition.isolation.open_since,
        partition.isolation.aborted,
        partition.extents,
    )


def restore_checkpoint(checkpoint: Checkpoint) -> State:
    """Return the state from which the checkpoint was taken."""
    state = State(
        checkpoint.page_format,
        Topics(checkpoint.topics),
        Groups(checkpoint.groups, checkpoint.deleted_group_version),
        checkpoint.collection,
        checkpoint.blob_numbers,
        transactional_ids=checkpoint.transactional_ids,
        shared=SharedDocuments(checkpoint.shared, checkpoint.next_slot),
    )
    state.level = checkpoint.level
    state.next_slot = state.open_slot = checkpoint.next_slot
    state.open_page = checkpoint.open_page
    state.next_producer_id = checkpoint.next_producer_id
    for part in checkpoint.partitions:
        partition = Partition(
            part.end_offset,
            part.spine,
            Producers(part.producers),
            Isolation(part.open_since, part.aborted),
            extents=part.extents,
            collected_offset=part.collected_offset,
        )
        partition.end_bytes, partition.highest_ms = part.end_bytes, part.highest_ms
        partition.log_start_offset, partition.start_bytes = part.log_start_offset, part.start_bytes
        state.partitions[part.name] = partition
    state.origins = checkpoint.origins
    state.durable_pages = checkpoint.durable_pages
    state.durable_slot = checkpoint.durable_slot
    for page in checkpoint.unwritten:
        state.unwritten[page.number] = page
        for name, section in ((part.partition, part.section) for part in page.sections):
            state.restore_section(name, page.number, section)
    return state


ENCODED_AT_ONCE = 200
"""The number of partitions, groups or ids encoded per step, which takes about a millisecond."""

_encoder = msgspec.msgpack.Encoder()


def prepare_checkpoint(state: State) -> Iterator[None]:
    """Encode partitions ahead of `checkpoint_of`, in steps; entries may be applied between them.

    Partitions change with each record, so they must be encoded before the next entry is folded.
    With many partitions, doing that in one step is slow.
    """
    count = 0
    for name, partition in list(state.partitions.items()):
        if partition.encoded is None:
            _encode_partition(name, partition)
            count += 1
            if count % ENCODED_AT_ONCE == 0:
                yield


class CheckpointInSteps:
    """A checkpoint document that is encoded incrementally while the fold continues.

    `bytes` runs the remaining steps and returns the same result as `encode_checkpoint`.
    """

    def __init__(self, level: int, fields: Iterable[object]) -> None:
        """Capture the fields of a checkpoint; `Raw` fields are already encoded.

        The caller may modify the mappings afterwards, but must not mutate their values.
        """
        self._level = level
        parts = [
            dict(field) if isinstance(field, dict) else _encoder.encode(field) for field in fields
        ]
        self.steps = self._encode([_header_of_array(len(parts)), *parts])
        """An iterator that does the encoding; other tasks can run between its steps."""
        self._done: list[bytes] = []
        self._checksum = level - 1

    def _encode(self, parts: Iterable[bytes | dict[Any, Any]]) -> Iterator[None]:
        for part in parts:
            if isinstance(part, bytes):
                self._add(part)
                continue
            self._add(_header_of_map(len(part)))
            items = iter(part.items())
            while chunk := dict(islice(items, ENCODED_AT_ONCE)):
                self._add(_encoder.encode(chunk)[len(_header_of_map(len(chunk))) :])
                if len(chunk) == ENCODED_AT_ONCE:
                    yield

    def _add(self, encoded: bytes) -> None:
        self._checksum = documents.checksum(encoded, self._checksum)
        self._done.append(encoded)

    def __bytes__(self) -> bytes:
        """Return the document."""
        for _ in self.steps:
            pass
        if len(self._done) > 1:
            header = documents.header(documents.Kind.CHECKPOINT, self._level, self._checksum)
            self._done = [b"".join((header, *self._done))]
        return self._done[0]

    def __len__(self) -> int:
        """Return the size of the document."""
        return len(bytes(self))


def checkpoint_of(state: State) -> CheckpointInSteps:
    """Return a checkpoint of the state that is unaffected by later changes.

    Only partitions that changed since they were last encoded are encoded again.
    """
    partitions = [
        partition.encoded or _encode_partition(name, partition)
        for name, partition in state.partitions.items()
    ]
    array = msgspec.Raw(b"".join((_header_of_array(len(partitions)), *partitions)))
    checkpoint = replace(_without_partitions(state), partitions=array)
    return CheckpointInSteps(state.level, astuple(checkpoint))


def _encode_partition(name: TopicPartition, partition: Partition) -> bytes:
    partition.encoded = _encoder.encode(_without_index(name, partition))
    return partition.encoded


def _header_of_array(count: int) -> bytes:
    # A zero takes one byte, so everything before the zeros is the array header.
    return _encoder.encode([0] * count)[:-count] if count else _encoder.encode([])


def _header_of_map(count: int) -> bytes:
    """Return the MessagePack header of a map with `count` entries."""
    if count < 16:
        return (0x80 | count).to_bytes()
    return b"\xde" + count.to_bytes(2) if count < 2**16 else b"\xdf" + count.to_bytes(4)


_decoder = msgspec.msgpack.Decoder(Checkpoint)


def encode_checkpoint(checkpoint: Checkpoint) -> bytes:
    """Return the bytes of the checkpoint's blob."""
    return documents.encode(documents.Kind.CHECKPOINT, checkpoint, checkpoint.level)


def decode_checkpoint(data: SupportsBytes) -> Checkpoint:
    """Decode a checkpoint blob. Raises `Corrupt` if it is invalid."""
    return documents.decode(documents.Kind.CHECKPOINT, bytes(data), _decoder)

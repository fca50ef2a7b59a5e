"""Checkpoints: state snapshots at page boundaries, so that nodes need not fold from slot 0.

A checkpoint holds everything that the fold needs, but omits index entries that are in durable
pages. A node that starts from it reads the rest from pages, as it does after pruning. So its size
follows the number of partitions, groups and producers, not the number of records, and so does the
time that a broker needs to start.

It holds no record bytes either. Small batches live in their journal entries, and move to a page's
segment before the slots below a checkpoint are trimmed (`engine.upkeep.trimming`).

    C1  a checkpoint is taken only where a page has just been sealed, so that every index entry is
        in a page.
"""

import io
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import batched, chain
from typing import Any, SupportsBytes

import msgspec
from msgspec.structs import asdict, astuple, replace

from tidings.core import documents
from tidings.core.blob_names import CheckpointName
from tidings.core.blob_numbers import BlobNumbers
from tidings.core.collection import Collection
from tidings.core.entry import COMMITTED_BYTES
from tidings.core.extents import Extent
from tidings.core.fold.pages import restore_section
from tidings.core.groups import Group, Groups
from tidings.core.isolation import AbortedTransaction, Isolation
from tidings.core.levels import FIRST_LEVEL
from tidings.core.pages import Page, PageFormat, PageSection, Spine, encode_entries
from tidings.core.partition import Partition
from tidings.core.producers import Cohort, Producer, Producers
from tidings.core.shared_documents import SharedDocument, SharedDocuments
from tidings.core.state import State
from tidings.core.steps import Steps, run_steps
from tidings.core.table import Snapshot
from tidings.core.topics import Topic, Topics
from tidings.core.transactions import TransactionalProducer
from tidings.errors import Corrupt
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
    """The number of bytes in `end_bytes` that precede `log_start_offset`."""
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
    history: str = ""
    """The history in the checkpoint's name; see `core.blob_names`."""


def take_checkpoint(state: State) -> Checkpoint:
    """Return a checkpoint of `state`. It shares mutable data with the state until it is encoded."""
    partitions = [_without_index(name, partition) for name, partition in state.partitions.items()]
    return replace(
        _without_tables(state),
        topics=state.topics,
        partitions=partitions,
        groups=state.groups,
        unwritten=list(state.unwritten.values()),
        transactional_ids=dict(state.transactions.by_id),
        shared=state.shared.by_name,
    )


def _without_tables(state: State) -> Checkpoint:
    """Return the parts of a checkpoint that are always small."""
    assert state.is_at_page_boundary, f"C1: {state.next_slot} is not a page boundary"
    return Checkpoint(
        state.page_format,
        state.next_slot,
        {},
        [],
        {},
        state.next_producer_id,
        state.origins,
        state.open_page,
        state.durable_pages,
        state.durable_slot,
        [],
        state.collection,
        state.blob_numbers,
        state.level,
        state.deleted_group_version,
        history=state.history,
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
    state.level, state.history = checkpoint.level, checkpoint.history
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
            restore_section(state, name, page.number, section)
    return state


ENCODED_AT_ONCE = 200
"""The number of partitions or rows that are encoded at once, in about a millisecond."""

STEP_BYTES = 64 * 1024
"""The number of bytes after which a step of `CheckpointInSteps` ends."""

_encoder = msgspec.msgpack.Encoder()


def prepare_checkpoint(state: State) -> Steps[None]:
    """Encode partitions ahead of `checkpoint_of`, in steps; entries may be applied between them.

    Partitions change with each record, so they must be encoded before the next entry is folded.
    With many partitions, doing that in one step is slow.
    """
    count = 0
    for name, partition in list(state.partitions.items()):
        if partition.encoded is None:
            if len(partition.producers.cohorts) > 1:
                for cohort in list(partition.producers.cohorts):
                    if cohort.encoded is None:
                        _encode_cohort(partition.producers, cohort)
                        yield
            _encode_partition(name, partition)
            count += 1
            if count % ENCODED_AT_ONCE == 0:
                yield


class CheckpointInSteps:
    """A checkpoint document that is encoded incrementally while the fold continues.

    `bytes` runs the remaining steps and returns the same result as `encode_checkpoint`.
    """

    def __init__(self, level: int, pieces: Iterable[bytes | None]) -> None:
        """Frame an encoded `Checkpoint`.

        Its consecutive `pieces` may be created lazily. None among them ends a step.
        """
        self._document = b""
        self.steps = self._write(level, pieces)
        """An iterator that does the encoding; other tasks can run between its steps."""

    def _write(self, level: int, pieces: Iterable[bytes | None]) -> Steps[None]:
        blocks: deque[bytes] = deque()
        checksum = level - 1
        for block in _blocks(pieces):
            if blocks:
                yield
            checksum = documents.checksum(block, checksum)
            blocks.append(block)
        blocks.appendleft(documents.header(documents.DocumentKind.CHECKPOINT, level, checksum))
        # The blocks are joined in steps, so that the event loop is not held. A `BytesIO` copies
        # neither the buffer that it gets nor its result.
        out = io.BytesIO(bytes(sum(map(len, blocks))))
        while blocks:
            if out.write(blocks.popleft()) >= STEP_BYTES:
                yield
        self._document = out.getvalue()

    def __bytes__(self) -> bytes:
        """Return the document."""
        run_steps(self.steps)
        return self._document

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
    # The checkpoint may outlive a page. It has its own queue of the page's sections, so that it
    # then frees them gradually.
    pages = [
        (replace(page, sections=[]), deque(page.sections)) for page in state.unwritten.values()
    ]
    tables: dict[str, Iterable[bytes | None]] = {
        "topics": _map_pieces(len(state.topics), _chunks(dict(state.topics))),
        "partitions": chain(
            [documents.array_header(len(partitions))], chain.from_iterable(partitions)
        ),
        "groups": _group_pieces(len(state.groups), state.snapshot_groups()),
        "unwritten": _page_pieces(pages),
        "transactional_ids": _map_pieces(
            len(state.transactions.by_id), state.transactions.snapshot()
        ),
        "shared": _map_pieces(len(state.shared.by_name), state.shared.snapshot()),
    }
    fields = [
        tables.get(name) or [_encoder.encode(value)]
        for name, value in asdict(_without_tables(state)).items()
    ]
    return CheckpointInSteps(state.level, chain([documents.array_header(len(fields))], *fields))


def _blocks(pieces: Iterable[bytes | None]) -> Iterator[bytes]:
    """Join pieces into blocks, each of which ends at `STEP_BYTES` or at None."""
    block = bytearray()
    for piece in pieces:
        block += piece or b""
        if piece is None or len(block) >= STEP_BYTES:
            yield bytes(block)
            block.clear()
    yield bytes(block)


def _chunks[K, V](rows: Mapping[K, V]) -> Iterator[dict[K, V]]:
    return map(dict, batched(rows.items(), ENCODED_AT_ONCE, strict=False))


def _map_pieces(count: int, chunks: Iterable[Mapping[Any, Any]]) -> Iterator[bytes]:
    """Encode a map of `count` entries, given as `chunks`."""
    yield _header_of_map(count)
    yield from map(_encode_entries, chunks)


def _encode_entries(chunk: Mapping[Any, Any]) -> bytes:
    return _encoder.encode(chunk)[len(_header_of_map(len(chunk))) :]


def _page_pieces(pages: list[tuple[Page, deque[PageSection]]]) -> Iterator[bytes | None]:
    """Encode a list of pages, given as pairs of a page without sections and its sections."""
    yield documents.array_header(len(pages))
    for page, sections in pages:
        encoded = yield from encode_entries(sections)
        yield _encoder.encode(replace(page, sections=encoded))


def _group_pieces(count: int, snapshot: Snapshot[Group]) -> Iterator[bytes]:
    """Like `_map_pieces`, but split up chunks and groups that are large."""
    yield _header_of_map(count)
    for chunk in snapshot:
        size_bytes = sum(
            COMMITTED_BYTES * len(group.committed) + len(group.document) for group in chunk.values()
        )
        if size_bytes <= STEP_BYTES:
            yield _encode_entries(chunk)
            continue
        for name, group in chunk.items():
            committed, *others = astuple(group)
            yield _encoder.encode(name) + documents.array_header(1 + len(others))
            yield from _map_pieces(len(committed), _chunks(committed))
            yield from map(_encoder.encode, others)


def _encode_partition(name: TopicPartition, partition: Partition) -> Sequence[bytes]:
    """Encode a partition. Of many producers, only the cohorts that changed are encoded again."""
    stored, producers = _without_index(name, partition), partition.producers
    if len(producers.cohorts) <= 1:
        partition.encoded = (_encoder.encode(stored),)
        return partition.encoded
    fields = astuple(stored)
    partition.encoded = pieces = [documents.array_header(len(fields))]
    for value in fields:
        if value is producers.known:
            pieces.append(_header_of_map(len(value)))
            pieces += [
                each.encoded or _encode_cohort(producers, each) for each in producers.cohorts
            ]
        else:
            pieces.append(_encoder.encode(value))
    return pieces


def _encode_cohort(producers: Producers, cohort: Cohort) -> bytes:
    cohort.encoded = _encode_entries(producers.members(cohort))
    return cohort.encoded


def _header_of_map(count: int) -> bytes:
    """Return the MessagePack header of a map with `count` entries."""
    if count < 16:
        return (0x80 | count).to_bytes()
    return b"\xde" + count.to_bytes(2) if count < 2**16 else b"\xdf" + count.to_bytes(4)


_decoder = msgspec.msgpack.Decoder(Checkpoint)


def encode_checkpoint(checkpoint: Checkpoint) -> bytes:
    """Serialize a checkpoint."""
    return documents.encode(documents.DocumentKind.CHECKPOINT, checkpoint, checkpoint.level)


def decode_checkpoint(data: SupportsBytes) -> Checkpoint:
    """Decode a checkpoint blob. Raises `Corrupt` if it is invalid."""
    return documents.decode(documents.DocumentKind.CHECKPOINT, bytes(data), _decoder)


def load_checkpoint(name: CheckpointName, data: bytes | None) -> State:
    """Return the state in the blob of a named checkpoint; `data` is None if there is no such blob.

    Raises:
        Corrupt: The blob is missing, is invalid, or holds another checkpoint.
    """
    if data is None:
        raise Corrupt(
            f"the order store refers to checkpoint {name.slot}, but blob {name.blob} is missing"
        )
    try:
        checkpoint = decode_checkpoint(data)
    except Corrupt as error:
        raise Corrupt(f"blob {name.blob}: {error}") from error
    stored = CheckpointName(checkpoint.next_slot, checkpoint.history)
    if stored != name:
        raise Corrupt(f"blob {name.blob} holds another checkpoint, {stored.blob}")
    return restore_checkpoint(checkpoint)

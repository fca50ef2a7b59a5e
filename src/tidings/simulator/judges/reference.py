"""Folds the stored journal again from slot 0, and checks invariants on the result.

`tidings.simulator.judges.audit` lists the invariants.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from tidings.core.blob_names import CheckpointName, named_checkpoint, page_blob, segment_blob
from tidings.core.blob_numbers import data_blob
from tidings.core.checkpoint import load_checkpoint
from tidings.core.entry import (
    ANY_TOPIC,
    AddToTransaction,
    Append,
    BlobRange,
    CommitOffsets,
    CompactRecords,
    CreateTopic,
    DeleteRecords,
    DeleteTopic,
    DoomBlobs,
    EndTransaction,
    ForgetBlobs,
    ForgetCheckpoints,
    InBlob,
    Inline,
    Operation,
    ProducerStamp,
    RewritePage,
    SaveGroup,
    Submission,
    decode_entry,
)
from tidings.core.pages import IndexEntry, Page, PageFormat, decode_page, encode_page
from tidings.core.results import (
    Done,
    GroupSaved,
    Placed,
    ProducerRegistered,
    Reason,
    RecordsDeleted,
    Refused,
    Result,
    TransactionEnded,
)
from tidings.core.rewriting import call_own_blob_in_page, is_merged, unreleased_sections
from tidings.core.segments import inline_places, move_to_segment
from tidings.core.state import State
from tidings.core.steps import run_steps
from tidings.engine.journal import CHECKPOINT_CELL
from tidings.engine.read.record_bytes import inline_data
from tidings.simulator.clients.churn import KEPT, KEPT_BYTES
from tidings.simulator.clients.group_churn import GROUP
from tidings.simulator.clients.transaction_churn import LOOPS
from tidings.simulator.judges.audit import digest
from tidings.simulator.judges.compacted_topic import COMPACTED, CompactedRead, CompactedTopic
from tidings.simulator.nodes.storage import Storage
from tidings.simulator.trace import Trace
from tidings.types import Offset, Slot, TopicPartition


class NodeState(NamedTuple):
    """The position and state digest of a node."""

    node_id: str
    next_slot: Slot
    digest: bytes


class Reference:
    """Folds the stored journal from slot 0, and checks the blobs that it refers to."""

    def __init__(self, storage: Storage, trace: Trace, page_format: PageFormat) -> None:
        self._storage = storage
        self._trace = trace
        self.state = State(page_format)
        self._topic_ids: dict[str, bytes] = {}
        # For each existing partition, the end offset and end bytes of every batch.
        self._ends: dict[TopicPartition, list[tuple[int, int]]] = {}
        self._committed: dict[tuple[str, TopicPartition], Offset] = {}
        # The current document of the `group_churn` group.
        self._document = b""
        # The page of each data blob that an applied operation refers to.
        self._named: dict[str, int] = {}
        # The page of each data blob whose number was used, and the origins whose number was doomed.
        self._taken: dict[str, int] = {}
        self._refused: dict[str, None] = {}
        # Every batch of a partition 0, by topic id and base offset.
        self._appended: dict[tuple[bytes, int], Inline | InBlob] = {}
        self._pages: dict[int, bytes] = {}
        self._histories: dict[int, str] = {}
        # The page that owns each blob.
        self._owners: dict[str, int] = {}
        self._segments: dict[int, bytes] = {}
        # The current version of each rewritten page, and the blobs that these pages no longer use.
        self._rewritten: dict[int, Page] = {}
        self._former: dict[str, int] = {}
        # The writes of each producer's open transaction, and all committed writes.
        self._written: dict[int, list[tuple[TopicPartition, bytes]]] = {}
        self._outputs: dict[TopicPartition, list[bytes]] = {}
        # The newest epoch of each transactional producer id.
        self._epochs: dict[int, int] = {}
        # For transactions that ended with an epoch bump: the outcome, by producer id and epoch.
        self._outcomes: dict[tuple[int, int], bool] = {}
        # The batches of idempotent producers, by topic id and partition.
        self._stamps: dict[tuple[bytes, int, ProducerStamp], None] = {}
        # The contents of compacted topics by topic id, and the blobs of extents.
        self._compacted: dict[bytes, CompactedTopic] = {}
        # The publication time of the entry being checked.
        self._now_ms = 0
        self._extent_blobs: dict[str, None] = {}
        # The expected digest of a node, by its next slot.
        self._digests = {Slot(0): digest(self.state)}

    def check(
        self,
        entries: list[bytes],
        read: dict[tuple[bytes, int], bytes],
        held: Sequence[NodeState],
        compacted: Sequence[CompactedRead] = (),
    ) -> None:
        """Fold `entries`; then check pages, blobs, the checkpoint, reads and nodes."""
        checkpoint = named_checkpoint(self._storage.cell(CHECKPOINT_CELL))
        slots = {checkpoint.slot, *(node.next_slot for node in held)}
        for number, data in enumerate(entries):
            page = self.state.open_page
            entry = decode_entry(data)
            self._now_ms = entry.published_ms
            for submission, results in self.state.apply(Slot(number), entry):
                if results is None:
                    self._trace.count("submission dropped")
                else:
                    self._check_blob_number(submission, results, page)
                for operation, result in zip(submission.operations, results or (), strict=False):
                    self._check_fencing(operation, result)
                    self._check_operation(operation, result, page)
            if self.state.is_at_page_boundary:
                self._keep_page(self.state.unwritten[page], entries)
            if self.state.next_slot in slots:
                self._digests[self.state.next_slot] = digest(self.state)
        self._check_pages()
        self._check_blobs()
        self._check_leftovers(checkpoint)
        if checkpoint.slot:
            self._check_checkpoint(checkpoint)
        for position, data in read.items():
            assert self._bytes(self._appended[position]) == data, (
                f"A6: a different record was read at {position}"
            )
        for seen in compacted:
            # A reader may have seen a topic to which nothing was ever appended.
            self._compacted.get(seen.topic_id, CompactedTopic()).check(seen)
            self._trace.count("compacted topic judged")
        for node in held:
            expected = self._digests[node.next_slot]
            assert node.digest == expected, f"A2: {node.node_id} has a different state"

    @property
    def _has_segments(self) -> bool:
        return self.state.page_format.has_segments

    def _is_dead(self, page: int) -> bool:
        """Whether the blobs of a sealed page may be deleted."""
        sections = self.state.collection.live_sections
        return self._has_segments and page < self.state.durable_pages and page not in sections

    def _check_pages(self) -> None:
        for number in range(self.state.durable_pages):
            if self._is_dead(number):
                forgotten = number not in self.state.collection.dead_pages
                self._trace.count("page collected" if forgotten else "page dead")
                continue
            if number in self._rewritten:
                self._check_rewritten(self._rewritten[number])
                continue
            history = self._histories[number]
            assert self._storage.blob(page_blob(number, history)) == self._pages[number], (
                f"A5: page {number} is marked durable, but is not stored"
            )
            segment = self._segments.get(number, b"")
            assert self._storage.blob(segment_blob(number, history)) == (segment or None), (
                f"A5: the segment of page {number} is missing or different"
            )
            self._trace.count("page durable")
            if segment:
                self._trace.count("segment durable")

    def _check_rewritten(self, page: Page) -> None:
        document = self.state.collection.rewritten[page.number]
        for name in (document.name, *page.blobs):
            assert self._storage.blob(name) is not None, f"A5: {name} of {page.number} is missing"
        self._trace.count("blobs merged" if is_merged(document.name) else "page rewritten")

    def _check_blobs(self) -> None:
        for name, page in self._named.items():
            if not self._is_dead(page) and name not in self._former:
                assert self._storage.blob(name) is not None, f"A5: blob {name} is not stored"

    def _check_leftovers(self, checkpoint: CheckpointName) -> None:
        """Look for garbage that no node will ever delete."""
        if not self._has_segments:
            return
        remembered = self._remembered()
        extents = self._extents()
        for name in self._storage.blob_names():
            page = self._owners.get(name)
            if page is not None:
                is_gone = self._is_useless(name, page)
            else:
                is_gone = (
                    (name not in self._taken or name in self._extent_blobs)
                    and name not in extents
                    and name not in remembered
                    and name != checkpoint.blob
                )
            if is_gone:
                assert self._storage.has_come_back(name), f"A7: {name} will never be deleted"
                is_of_a_page = page is not None
                assert is_of_a_page or not self._storage.has_owner(name), (
                    f"A7: {name} was stored again, and its writer did not delete it"
                )
                self._trace.count("blob came back")

    def _is_useless(self, name: str, page: int) -> bool:
        """Whether a blob of a page is garbage that no node will delete."""
        collection = self.state.collection
        if self._is_dead(page):
            return page not in collection.dead_pages
        if page not in self._rewritten or page in collection.unswept:
            return False
        return name not in (collection.rewritten[page].name, *self._rewritten[page].blobs)

    def _extents(self) -> dict[str, None]:
        """Return the blobs of compacted records, all of which must exist (A5)."""
        partitions = self.state.partitions.values()
        names = [extent.document.name for partition in partitions for extent in partition.extents]
        for name in names:
            assert self._storage.blob(name) is not None, f"A5: extent {name} is not stored"
        return dict.fromkeys(names)

    def _remembered(self) -> dict[str, None]:
        """Return the unreferenced blobs that a node will delete if they exist."""
        numbers = self.state.blob_numbers
        ranges = (
            numbers.unneeded
            + [span.numbers for span in numbers.doomed]
            + [
                BlobRange(origin, span.next_number, span.end_number)
                for origin, span in numbers.reserved.items()
            ]
        )
        names = [name.blob for name in self.state.collection.checkpoint_names()]
        return dict.fromkeys([*names, *(name for span in ranges for name in _names(span))])

    def _check_checkpoint(self, checkpoint: CheckpointName) -> None:
        self._trace.count("checkpoint named")
        blob = self._storage.blob(checkpoint.blob)
        assert blob is not None, f"A5: {checkpoint.blob} is current, but is not stored"
        restored = load_checkpoint(checkpoint, blob)
        assert digest(restored) == self._digests[checkpoint.slot], f"A2: {checkpoint.blob} differs"

    def _keep_page(self, page: Page, entries: list[bytes]) -> None:
        history = self._histories[page.number] = page.history
        names = (page_blob(page.number, history), segment_blob(page.number, history), *page.blobs)
        self._owners |= dict.fromkeys(names, page.number)
        if self._has_segments:
            parts = [
                inline_data(decode_entry(entries[location.slot]), location)
                for location in inline_places(page)
            ]
            self._segments[page.number] = b"".join(parts)
            page = move_to_segment(page)
        self._pages[page.number] = encode_page(page)

    def _rewrite(self, operation: RewritePage) -> None:
        """Compare a rewritten page with the original (T2)."""
        number = operation.page
        document = self.state.collection.rewritten[number]
        blob = self._storage.blob_ever(document.name)
        stored = decode_page(blob[document.position :])
        page = run_steps(call_own_blob_in_page(stored, document.name))
        before = self._rewritten.get(number) or decode_page(self._pages[number])
        kept = {part.partition: part.section for part in page.sections}
        for part in unreleased_sections(self.state, before):
            name, section = part.partition, part.section
            rewritten = kept[name]
            assert (rewritten.newer, rewritten.older) == (section.newer, section.older), (
                f"S1: {name}"
            )
            dropped = len(section.entries) - len(rewritten.entries)
            if dropped:
                self._check_dropped(name, number, section.entries[dropped - 1])
            for new, old in zip(rewritten.entries, section.entries[dropped:], strict=True):
                assert replace(new, where=old.where) == old, f"T2: {new} was {old}"
                assert new.where.checksum == old.where.checksum, f"T2: {new} was {old}"
                assert self._batch(new) == self._batch(old), f"T2: {name} {old} has different bytes"
                needed = new.where.name if isinstance(new.where, InBlob) else None
                assert needed in page.blobs, f"A5: page {number} does not list {needed}"
        assert not set(page.blobs) & set(page.former), (
            f"A5: page {number} lists a blob as both needed and former"
        )
        self._rewritten[number] = page
        self._owners[document.name] = number
        self._former |= dict.fromkeys(page.former, number)

    def _check_dropped(self, name: TopicPartition, page: int, last: IndexEntry) -> None:
        """Check that a purge has dropped only deleted batches (T2)."""
        self._trace.count("section purged")
        topic = self.state.topics.get(name.topic)
        if topic is not None and topic.created_page <= page:
            dead_offset = self.state.partitions[name].dead_offset
            assert last.last_offset < dead_offset, f"T2: {last} of {name} was dropped, but is live"

    def _batch(self, entry: IndexEntry) -> bytes:
        where = entry.where
        assert isinstance(where, InBlob), f"A5: {entry} is not in a blob"
        return self._bytes(where)

    def _bytes(self, payload: Inline | InBlob) -> bytes:
        if isinstance(payload, Inline):
            return payload.data
        blob = self._storage.blob_ever(payload.name)
        return blob[payload.position : payload.position + payload.size_bytes]

    # Submissions and operations -------------------------------------------------------------------

    def _check_blob_number(self, submission: Submission, results: list[Result], page: int) -> None:
        if not submission.blob_number:
            return
        name = data_blob(submission.origin, submission.blob_number)
        if Refused(Reason.BLOB_DOOMED) in results:
            self._trace.count("doomed blob refused")
            self._refused[submission.origin] = None
            return
        assert name not in self._taken, f"X1: {name} is used twice"
        self._taken[name] = page
        if submission.origin in self._refused:
            del self._refused[submission.origin]
            self._trace.count("doomed blob stored again")

    def _check_fencing(self, operation: Operation, result: Result) -> None:
        """Check that only the newest epoch writes, and that a transaction has one outcome (A9)."""
        if isinstance(operation, Append | AddToTransaction | CommitOffsets):
            claim = operation.transaction
            is_duplicate = isinstance(result, Placed) and result.duplicate
            if claim is not None and not isinstance(result, Refused) and not is_duplicate:
                newest = self._epochs[claim.producer_id]
                assert claim.epoch == newest, f"A9: {claim} was accepted in epoch {newest}"
        if not isinstance(result, ProducerRegistered | TransactionEnded):
            return
        self._epochs[result.producer_id] = result.epoch
        if isinstance(operation, EndTransaction) and operation.raises_epoch:
            ended = operation.producer_id, operation.epoch
            outcome = self._outcomes.setdefault(ended, operation.is_commit)
            assert outcome == operation.is_commit, f"A9: {ended} was both committed and aborted"

    def _check_operation(self, operation: Operation, result: Result, page: int) -> None:
        match operation, result:
            case Append(name, _, payload), Placed(base, False):
                self._check_append(operation, base)
                if isinstance(payload, InBlob):
                    self._trace.count("blob named")
                    self._named[payload.name] = page
                    blob = self._storage.blob_ever(payload.name)
                    assert len(blob) >= payload.position + payload.size_bytes, f"A5: {payload}"
            case CommitOffsets(group, _, True, [(_, text)]), Done() if group == GROUP:
                assert text.encode() == self._document, f"A8: {text} commits for {self._document!r}"
                self._trace.count("group commit")
            case EndTransaction(), TransactionEnded(partitions=partitions) if partitions:
                self._end_transaction(operation, partitions)
            case SaveGroup(group, _, document), GroupSaved() if group == GROUP:
                self._document = document
            case CommitOffsets(group, offsets, False), Done():
                for name, _ in offsets:
                    now = self.state.groups[group].committed[name].offset
                    before = self._committed.get((group, name), now)
                    assert now >= before, f"A4: {name} went back from {before} to {now}"
                    self._committed[group, name] = now
            case DoomBlobs(), Done(True):
                self._trace.count("reservation doomed")
            case ForgetBlobs(ranges), Done(True):
                for stored in (blob_name for span in ranges for blob_name in _names(span)):
                    if self._storage.was_stored(stored):
                        self._trace.count("orphan deleted")
            case ForgetCheckpoints(), Done(True):
                self._trace.count("checkpoints deleted")
            case RewritePage(), Done(True):
                self._rewrite(operation)
            case CompactRecords(blob=InBlob(name)), Done(changed):
                if changed:
                    self._extent_blobs[name] = None
                self._trace.count("compacted" if changed else "compacted by another")
            case RewritePage(), Done(False):
                self._trace.count("page rewritten by another")
            case CreateTopic(topic, _, topic_id), Done(True):
                self._topic_ids[topic] = topic_id
            case DeleteTopic(topic, topic_id), Done():
                self._check_topic_id(topic, topic_id)
                self._ends = {name: ends for name, ends in self._ends.items() if name[0] != topic}
            case DeleteRecords(name), RecordsDeleted(start) if name.topic == KEPT:
                self._check_retention(name, start)
            case _:
                pass

    def _check_topic_id(self, topic: str, topic_id: bytes) -> None:
        is_meant = topic_id in (ANY_TOPIC, self._topic_ids[topic])
        assert is_meant, f"A8: the operation was for an earlier topic {topic}"

    def _check_append(self, operation: Append, base: Offset) -> None:
        self._check_topic_id(operation.partition.topic, operation.topic_id)
        name, payload = operation.partition, operation.payload
        size = len(payload.data) if isinstance(payload, Inline) else payload.size_bytes
        ends = self._ends.setdefault(name, [(0, 0)])
        end_offset, end_bytes = ends[-1]
        assert base == end_offset, f"A3: {name} continues at {base}"
        ends.append((base + operation.record_count, end_bytes + size))
        self._appended[self._topic_ids[name.topic], base] = payload
        if operation.producer is not None:
            stored = self._topic_ids[name.topic], name.partition, operation.producer
            assert stored not in self._stamps, f"R1: {name} has {operation.producer} twice"
            self._stamps[stored] = None
        if name.topic == COMPACTED:
            producer_id = operation.transaction.producer_id if operation.transaction else None
            topic = self._compacted.setdefault(self._topic_ids[COMPACTED], CompactedTopic())
            topic.append(base, self._bytes(payload), producer_id, self._now_ms)
        elif operation.transaction is not None:
            written = self._written.setdefault(operation.transaction.producer_id, [])
            written.append((name, self._bytes(payload)))

    def _end_transaction(
        self, operation: EndTransaction, partitions: Sequence[TopicPartition]
    ) -> None:
        """Add the markers, and check that records and offset were committed together (A9)."""
        for name in partitions:
            end_offset, end_bytes = self._ends.setdefault(name, [(0, 0)])[-1]
            self._ends[name].append((end_offset + 1, end_bytes + len(operation.marker.data)))
            self._appended[self._topic_ids[name.topic], end_offset] = operation.marker
        if operation.transactional_id.startswith(COMPACTED):
            for compacted in self._compacted.values():
                compacted.end_transaction(operation.producer_id, is_commit=operation.is_commit)
            return
        written = self._written.pop(operation.producer_id, [])
        if not operation.is_commit:
            return
        topic = operation.transactional_id
        if topic not in LOOPS:
            return
        self._trace.count("transaction judged")
        for name, data in written:
            self._outputs.setdefault(name, []).append(data)
        for number in (0, 1):
            name = TopicPartition(topic, number)
            outputs = self._outputs.get(name, [])
            assert outputs == [b"%d" % count for count in range(len(outputs))], (
                f"A9: {name} has {outputs}"
            )
            committed = self.state.committed_offset(topic, TopicPartition(topic, 0))
            assert committed == len(outputs), (
                f"A9: {name} has {len(outputs)} records, {committed} done"
            )

    def _check_retention(self, name: TopicPartition, start: Offset) -> None:
        ends = self._ends.get(name, [(0, 0)])
        gone_bytes = max(end_bytes for end, end_bytes in ends if end <= start)
        left = ends[-1][1] - gone_bytes
        assert start == 0 or left >= KEPT_BYTES, f"A6: retention left {left} bytes of {name}"
        self._trace.count("retention")


def _names(numbers: BlobRange) -> Iterator[str]:
    for number in range(numbers.first_number, numbers.end_number):
        yield data_blob(numbers.origin, number)

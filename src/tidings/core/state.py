"""The fold: computes the cluster's state by applying the journal's entries in order.

The order store only puts entries into slots; it knows nothing of topics or offsets. So an entry
says what a client asked for, not what happened: "append these batches", not "offsets 7 to 9". The
result of each operation is decided here, from the entries before it. That is why nodes need no
leader. Any node may publish anything, even on an outdated view, and all of them compute the same
offsets, refusals and transaction outcomes. A request is answered when its own node has folded it.

A node that gets no response from a peer or the store cannot know whether its operations were
stored, so it offers them again, and the journal may hold them twice. They therefore travel in a
*submission*, with the name of the node's incarnation and lane (the *origin*) and a number. The fold
remembers each origin's highest number, and drops repeats. To keep that memory bounded, a submission
also names the last slot at which it may be applied.

Brokers of two versions must fold alike during an upgrade. So the state has a format level
(`core.levels`), and a changed rule applies only from the entry that raises the level.

`State.apply` is deterministic and total: any entry that decodes can be applied, on every node, with
the same results. An invalid operation (`limits`) is refused; it never raises an exception.

    F1  entries are applied in slot order, each once, none skipped;
    F2  a submission is applied at most once: its origin's numbers only increase, and it is never
        applied after its last slot or long before it. So an origin can be forgotten once the last
        slots of its applied submissions have passed, which eventually happens for every origin;
    F3  a committed offset moves backward only on request;
    F4  every index entry corresponds to one batch in the journal (index ⊆ journal);
    F5  an operation that names a topic by its id changes no other topic of that name;
    F8  shared documents and the batches that they count are stored together, or not at all.

The in-memory part of the index may differ between nodes: `prune` drops entries that are in pages,
at any time, without changing any result.
"""

from tidings.core.blob_names import extend_history
from tidings.core.blob_numbers import data_blob
from tidings.core.entry import (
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
    Entry,
    ExpireProducers,
    ForgetBlobs,
    ForgetCheckpoints,
    ForgetFormerBlobs,
    ForgetPages,
    ForgetTransactionalIds,
    MarkPagesDurable,
    Operation,
    RegisterProducer,
    ReleaseSections,
    ReserveBlobs,
    RewritePage,
    SaveDocuments,
    SaveGroup,
    Submission,
)
from tidings.core.fold.appends import append_consecutive, expire_producers, refusal_of_batches
from tidings.core.fold.contents import INVALID, UNKNOWN, Contents, JournalPosition
from tidings.core.fold.garbage import compact, release, rewrite
from tidings.core.fold.pages import is_page_full, mark_durable, seal
from tidings.core.fold.pruning import prune_in_steps, prune_whole_partition
from tidings.core.fold.topics import change_topic, delete_records
from tidings.core.fold.transactions import apply_to_transaction, commit_in_transaction
from tidings.core.levels import (
    AMENDED_LEVEL,
    EXACT_LEVEL,
    FENCED_LEVEL,
    QUEUES_LEVEL,
    RETAINED_LEVEL,
    SHARED_LEVEL,
    STRICT_LEVEL,
    VERIFIED_LEVEL,
)
from tidings.core.limits import SUBMISSION_SLOTS_MAX, has_negative_offsets, is_within_limits
from tidings.core.results import ProducerIdAllocated, Reason, Refused, Result
from tidings.core.steps import Steps, run_steps
from tidings.types import Slot, TopicPartition

Applied = tuple[Submission, list[Result] | None]
"""A submission and its results, which are None if it was a duplicate or outside its slot range.

If it refers to a blob that is not reserved, all its operations are rejected.
"""

_DOOMED = Refused(Reason.BLOB_DOOMED)


class State(Contents):
    """The state after folding the slots below `next_slot`."""

    __slots__ = ()

    def apply(self, slot: Slot, entry: Entry) -> list[Applied]:
        """Fold the entry of the next slot; return the results of its submissions."""
        assert slot == self.next_slot, f"F1: slot {slot} applied when {self.next_slot} is next"
        if entry.level > self.level:
            self._raise_level(entry.level)
        if self.level >= VERIFIED_LEVEL and self.page_format.has_segments:
            self.history = extend_history(self.history, entry)
        self.now_ms = entry.published_ms
        applied: list[Applied] = []
        for position, submission in enumerate(entry.submissions):
            if not self._admit(slot, submission):
                applied.append((submission, None))
                continue
            if not self._take_blob(submission, entry.published_ms):
                applied.append((submission, [_DOOMED] * len(submission.operations)))
                continue
            applied.append((submission, self._apply_submission(submission, slot, position)))
        self.next_slot = Slot(slot + 1)
        if is_page_full(self):
            seal(self, entry.published_ms)
        return applied

    def _apply_submission(self, submission: Submission, slot: Slot, position: int) -> list[Result]:
        """Apply all operations of a submission; return the result of each."""
        results: list[Result] = []
        operations = submission.operations
        while (number := len(results)) < len(operations):
            operation = operations[number]
            if type(operation) is Append:
                append_consecutive(self, operations, slot, position, results)
            elif (
                type(operation) is SaveDocuments
                and operation.batch_count
                and self.level >= QUEUES_LEVEL
            ):
                batches = operations[number + 1 : number + 1 + max(operation.batch_count, 0)]
                results.append(result := self._save_with(operation, batches, slot))
                if isinstance(result, Refused):
                    results += [result] * len(batches)
            else:
                place = slot, position, number
                results.append(self._apply_operation(operation, place, self.now_ms))
        return results

    def _save_with(self, save: SaveDocuments, batches: list[Operation], slot: Slot) -> Result:
        """Save documents, provided that none of their batches can be refused (F8)."""
        if len(batches) != save.batch_count or not is_within_limits(save):
            return INVALID
        return refusal_of_batches(self, batches) or self.shared.save(save, slot)

    def _raise_level(self, level: int) -> None:
        if self.level < STRICT_LEVEL <= level:
            self.transactions.admit_groups()
        self.level = level

    def _admit(self, slot: Slot, submission: Submission) -> bool:
        """Return whether to apply a submission at this slot; if so, record it as applied (F2)."""
        origin, number, last_slot = submission.origin, submission.number, submission.last_slot
        if self.is_settled(origin, number) or not slot <= last_slot <= slot + SUBMISSION_SLOTS_MAX:
            return False
        _, highest = self.origins.get(origin, (number, last_slot))
        self.origins[origin] = (number, last_slot if last_slot > highest else highest)  # noqa: FURB136
        return True

    def _take_blob(self, submission: Submission, now_ms: int) -> bool:
        """Consume the submission's blob number, if any; return False if it is not reserved (X1)."""
        origin, number = submission.origin, submission.blob_number
        self.current_blob = ""
        if not number:
            return True
        if not self.blob_numbers.take(origin, number, now_ms):
            return False
        self.current_blob = data_blob(origin, number)
        self.open_blobs[self.current_blob] = None
        return True

    def _apply_operation(self, operation: Operation, place: JournalPosition, now_ms: int) -> Result:  # noqa: C901 -- one case for each operation
        if not is_within_limits(operation):
            return INVALID
        # Each case that is tried takes time, so the frequent operations come first.
        match operation:
            case CommitOffsets(offsets=offsets):
                if self.level < EXACT_LEVEL and has_negative_offsets(operation):
                    return INVALID
                known = all(self.has_partition(partition) for partition, _ in offsets)
                if not known or not self.are_meant(operation.topic_ids):
                    return UNKNOWN
                if operation.transaction is not None:
                    return commit_in_transaction(self, operation, operation.transaction, now_ms)
                retention_ms = operation.retention_ms if self.level >= RETAINED_LEVEL else 0
                return self.group_table.commit(operation, now_ms, retention_ms)
            case (
                AddToTransaction()
                | EndTransaction()
                | RegisterProducer()
                | ForgetTransactionalIds()
            ):
                return apply_to_transaction(self, operation, place, now_ms)
            case SaveDocuments():
                slot, _, _ = place
                return INVALID if self.level < SHARED_LEVEL else self.shared.save(operation, slot)
            case SaveGroup():
                return self.group_table.save(operation, may_amend=self.level >= AMENDED_LEVEL)
            case MarkPagesDurable():
                return mark_durable(self, operation)
            case DeleteRecords():
                return delete_records(self, operation)
            case AllocateProducerId(follows_time):
                if follows_time and self.level >= EXACT_LEVEL:
                    self.follow_time()
                return ProducerIdAllocated(self.new_producer_id())
            case ExpireProducers(idle_ms):
                return expire_producers(self, now_ms - idle_ms)
            case DeleteOffsets():
                if not self.are_meant(operation.topic_ids):
                    return UNKNOWN
                return self.group_table.delete_offsets(operation)
            case DeleteGroup():
                return self.group_table.delete(operation, is_fenced=self.level >= FENCED_LEVEL)
            case CreateTopic():
                slot, _, _ = place
                return self.topic_table.create(operation, slot, self.open_page)
            case DeleteTopic() | CreatePartitions() | AlterTopic():
                return change_topic(self, operation)
            case ReleaseSections():
                return release(self, operation)
            case ForgetPages():
                return self.collection.forget(operation)
            case ReserveBlobs(numbers):
                if not self.page_format.has_segments:
                    return INVALID
                return self.blob_numbers.reserve(numbers, now_ms)
            case DoomBlobs():
                return self.blob_numbers.doom(operation, now_ms)
            case ForgetBlobs():
                return self.blob_numbers.forget(operation)
            case ForgetCheckpoints():
                return self.collection.forget_checkpoints(operation)
            case RewritePage():
                _, _, position = place
                return rewrite(self, operation) if position == 0 else INVALID
            case ForgetFormerBlobs():
                return self.collection.forget_former_blobs(operation)
            case CompactRecords():
                _, _, position = place
                return compact(self, operation) if position == 0 else INVALID
            case Append():  # pragma: no cover
                raise AssertionError("`_apply_submission` applies the appends")

    def prune(self, index_entries_max: int) -> int:
        """Drop durable index entries that are unlikely to be read soon; return how many.

        These are the entries below the lowest committed offset or the log start offset. If more
        than `index_entries_max` entries remain, further durable entries are dropped, regardless of
        committed offsets, until the index fits or no durable entry is left.
        """
        before = self.index_size
        run_steps(prune_in_steps(self, index_entries_max))
        return before - self.index_size

    def pruning(self, index_entries_max: int) -> Steps[None]:
        """Like `prune`, but in bounded steps, between which entries may be applied."""
        return prune_in_steps(self, index_entries_max)

    def forget_places(self, name: TopicPartition) -> None:
        """Drop a partition's durable index entries, because pages may have newer locations."""
        prune_whole_partition(self, name)

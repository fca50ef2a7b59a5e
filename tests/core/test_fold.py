"""The fold matches `NaiveLog` on random journals, and is deterministic across processes."""

import os
import subprocess
import sys

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from tests.support.core.builders import EMPTY, create, read_index, topic_id_of
from tests.support.core.naive_log import Location, NaiveLog
from tests.support.sweeps import sample
from tidings.core.checkpoint import (
    CheckpointInSteps,
    checkpoint_of,
    decode_checkpoint,
    encode_checkpoint,
    prepare_checkpoint,
    restore_checkpoint,
    take_checkpoint,
)
from tidings.core.entry import (
    Append,
    CommitOffsets,
    DeleteRecords,
    DeleteTopic,
    Entry,
    InBlob,
    Inline,
    MarkPagesDurable,
    Operation,
    ProducerStamp,
    Submission,
    decode_entry,
    encode_entry,
)
from tidings.core.pages import PAGE_SLOTS, IndexEntry, Page, decode_page, encode_page
from tidings.core.state import State
from tidings.types import Offset, Slot, TopicPartition

ORIGINS = ["n0/1", "n1/1", "n1/2"]
NAMES = [TopicPartition("a", 0), TopicPartition("a", 1), TopicPartition("b", 0)]
GROUPS = ["g", "h"]
REPLICAS_MAX = 4

names = st.sampled_from(NAMES)
payloads = st.just(Inline(b"x")) | st.just(InBlob("data/n0/1", 0, 1))
appends = st.builds(Append, names, st.integers(1, 3), payloads)
operations: st.SearchStrategy[Operation] = st.one_of(
    appends,
    appends,
    st.builds(create, st.sampled_from(["a", "b"]), st.integers(1, 2)),
    st.builds(
        CommitOffsets,
        st.sampled_from(GROUPS),
        st.lists(st.tuples(names, st.integers(0, 12).map(Offset)), min_size=1, max_size=2),
        st.booleans(),
    ),
    st.builds(MarkPagesDurable, st.integers(0, 5)),
    st.builds(DeleteTopic, st.just("b")),
    st.builds(
        lambda name, offset: DeleteRecords(name, Offset(offset), offset, topic_id_of(name.topic)),
        names,
        st.integers(0, 6),
    ),
)


class FoldMachine(RuleBasedStateMachine):
    """Replicas fold the same entries, one from slot 0 and the others from checkpoints.

    Each replica prunes at arbitrary times. All must agree with `NaiveLog` and produce identical
    pages and checkpoints.
    """

    def __init__(self) -> None:
        super().__init__()
        self.naive = NaiveLog()
        self.replicas = [State()]
        # Stands in for the blob store.
        self.pages: dict[int, Page] = {}
        # Incremental checkpoints started at the previous page boundary, and their expected bytes.
        self.checkpoints: list[CheckpointInSteps] = []
        self.stored: list[bytes] = []
        # All submissions by origin. Any of them can be published at any time.
        self.submissions: dict[str, list[Submission]] = {origin: [] for origin in ORIGINS}
        # Batches of an idempotent producer, whose sequence is about to wrap.
        self.produced = [Append(NAMES[0], 1, Inline(b""), ProducerStamp(7, 0, 2**31 - 3))]

    def fold(self, entry: Entry) -> None:
        expected = self.naive.apply(entry)
        for state in self.replicas:
            applied = state.apply(state.next_slot, entry)
            assert [results for _, results in applied] == expected
        if self.naive.slot % PAGE_SLOTS == 0:
            self.cross_page_boundary()

    def cross_page_boundary(self) -> None:
        """Store the page, compare the replicas, and restore a new replica from the checkpoint."""
        number = self.naive.slot // PAGE_SLOTS - 1
        stored = [encode_checkpoint(take_checkpoint(state)) for state in self.replicas]
        pages = [encode_page(state.unwritten[number]) for state in self.replicas]
        assert stored == stored[:1] * len(stored), "C1: checkpoints differ"
        assert [bytes(checkpoint) for checkpoint in self.checkpoints] == self.stored, (
            "later entries changed an incremental checkpoint"
        )
        self.checkpoints = [checkpoint_of(state) for state in self.replicas]
        self.stored = stored
        assert pages == pages[:1] * len(pages), "replicas sealed different pages"
        self.pages[number] = decode_page(pages[0])
        restored = restore_checkpoint(decode_checkpoint(stored[0]))
        self.replicas = [*self.replicas, restored][-REPLICAS_MAX:]

    @initialize()
    def create_topics(self) -> None:
        topics: list[Operation] = [create("a", 2), create("b", 1)]
        self.publish([("n0/1", 5, topics)], [])

    @rule(
        new=st.lists(
            st.tuples(
                st.sampled_from(ORIGINS),
                st.integers(0, 2 * PAGE_SLOTS),
                st.lists(operations, max_size=4),
            ),
            max_size=2,
        ),
        earlier=st.lists(st.tuples(st.sampled_from(ORIGINS), st.integers(0)), max_size=2),
    )
    def publish(
        self, new: list[tuple[str, int, list[Operation]]], earlier: list[tuple[str, int]]
    ) -> None:
        """Fold an entry with a mix of earlier and new submissions."""
        submissions = [
            self.submissions[origin][i % len(self.submissions[origin])]
            for origin, i in earlier
            if self.submissions[origin]
        ]
        submissions += [self.new_submission(*arguments) for arguments in new]
        entry = Entry("n0/1", 5, submissions)
        assert decode_entry(encode_entry(entry)) == entry
        self.fold(entry)

    @rule(
        origin=st.sampled_from(ORIGINS),
        window=st.integers(0, 2 * PAGE_SLOTS),
        operations=st.lists(operations, max_size=4),
    )
    def create_unpublished_submission(
        self, origin: str, window: int, operations: list[Operation]
    ) -> None:
        """Create a submission that `publish` may pick up later."""
        self.new_submission(origin, window, operations)

    def new_submission(self, origin: str, window: int, operations: list[Operation]) -> Submission:
        """Create a submission as a lane does: numbers increase and last slots never decrease."""
        submissions = self.submissions[origin]
        last_slot = max(
            [self.naive.slot + window, *(previous.last_slot for previous in submissions)]
        )
        submissions.append(Submission(origin, len(submissions) + 1, Slot(last_slot), operations))
        return submissions[-1]

    @rule(
        name=st.sampled_from(NAMES[:2]),
        count=st.integers(1, 3),
        gap=st.sampled_from([0, 0, 0, 0, 1, -1]),
        new_epoch=st.integers(0, 9).map(lambda number: number == 0),
    )
    def produce(self, name: TopicPartition, count: int, gap: int, *, new_epoch: bool) -> None:
        """Append the producer's next batch, skip a sequence number, or start a new epoch."""
        last = self.produced[-1]
        assert last.producer is not None
        sequence = (last.producer.base_sequence + last.record_count + gap) % 2**31
        stamp = ProducerStamp(7, last.producer.epoch, sequence)
        if new_epoch:
            stamp = ProducerStamp(7, last.producer.epoch + 1, 0)
        self.produced.append(Append(name, count, Inline(b""), stamp))
        self.submit(self.produced[-1])

    @rule(age=st.integers(1, 8))
    def resend_batch(self, age: int) -> None:
        self.submit(self.produced[-min(age, len(self.produced))])

    def submit(self, operation: Operation) -> None:
        self.fold(Entry("n0/1", 5, [self.new_submission("n0/1", 0, [operation])]))

    @rule(slots_before=st.integers(0, 2))
    def advance_to_page_boundary(self, slots_before: int) -> None:
        while (self.naive.slot + slots_before) % PAGE_SLOTS:
            self.fold(EMPTY)

    @precondition(lambda self: self.replicas[0].unwritten)
    @rule()
    def write_pages(self) -> None:
        self.submit(MarkPagesDurable(max(self.replicas[0].unwritten)))

    @rule(replica=st.integers(0), index_entries_max=st.sampled_from([0, 3, 1000]))
    def prune(self, replica: int, index_entries_max: int) -> None:
        state = self.replicas[replica % len(self.replicas)]
        before = state.index_size
        assert state.prune(index_entries_max) == before - state.index_size

    @rule(replica=st.integers(0))
    def prepare_checkpoint(self, replica: int) -> None:
        for _ in prepare_checkpoint(self.replicas[replica % len(self.replicas)]):
            pass

    @invariant()
    def records_match_the_model(self) -> None:
        for state in self.replicas:
            for name in NAMES:
                records = self.naive.records.get(name, [])
                assert state.end_offset(name) == len(records)
                assert state.log_start_offset(name) == self.naive.starts.get(name, 0)
                assert record_locations(read_index(state, self.pages, name)) == records

    @invariant()
    def committed_offsets_match_the_model(self) -> None:
        for state in self.replicas:
            for group in GROUPS:
                for name in NAMES:
                    expected = self.naive.committed.get((group, name))
                    assert state.committed_offset(group, name) == expected

    @invariant()
    def index_size_counts_the_entries_in_memory(self) -> None:
        for state in self.replicas:
            indexes = [partition.entries for partition in state.partitions.values()]
            assert state.index_size == sum(map(len, indexes))


def record_locations(entries: list[IndexEntry]) -> list[Location]:
    """Return the location of every record, checking P1 and P2."""
    records: list[Location] = []
    for entry in entries:
        assert entry.base_offset == len(records), "P1"
        location = entry.where
        where = (
            location
            if isinstance(location, InBlob)
            else (location.slot, location.submission, location.operation)
        )
        records += [where] * (entry.last_offset - entry.base_offset + 1)
    return records


TestFold = FoldMachine.TestCase
TestFold.settings = settings(max_examples=sample(20, sweep=80), stateful_step_count=40)

FOLD_AND_STORE = """
import zlib
from tidings.core.checkpoint import encode_checkpoint, take_checkpoint
from tidings.core.entry import *
from tidings.core.state import State
from tidings.types import TopicPartition
state = State()
for slot in range(256):
    topic = f"t{slot % 50}"
    name = TopicPartition(topic, 0)
    state.apply(slot, Entry("n", slot, [Submission(f"n{slot % 9}", slot, slot + 300, [
        CreateTopic(topic, 1, topic.encode().ljust(16)),
        Append(name, 1, Inline(b""), ProducerStamp(slot % 7, 0, slot // 350)),
        CommitOffsets(f"g{slot % 5}", [(name, slot)]),
    ])]))
print(zlib.crc32(encode_checkpoint(take_checkpoint(state))))
"""


@pytest.mark.guarantee(name="node-same-records")
def test_checkpoint_does_not_depend_on_the_hash_seed() -> None:
    stored = [
        subprocess.run(
            [sys.executable, "-c", FOLD_AND_STORE],
            env={**os.environ, "PYTHONHASHSEED": seed},
            check=True,
            capture_output=True,
        ).stdout
        for seed in ("1", "2")
    ]
    assert stored[0] == stored[1] != b""

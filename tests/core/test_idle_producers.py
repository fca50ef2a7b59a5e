"""Deterministic expiration of idle producers, and allocation of producer ids."""

from hypothesis import given
from hypothesis import strategies as st

from tests.support.core.builders import A, B, create, fold, state_of_level
from tidings.core.checkpoint import checkpoint_of, decode_checkpoint, restore_checkpoint
from tidings.core.entry import (
    AllocateProducerId,
    Append,
    Entry,
    ExpireProducers,
    Inline,
    ProducerStamp,
    RegisterProducer,
)
from tidings.core.fold.contents import PRODUCER_IDS_PER_MS
from tidings.core.idle_producers import PRODUCER_IDLE_MS_MAX
from tidings.core.levels import EXACT_LEVEL, STREAMS_LEVEL, VERIFIED_LEVEL
from tidings.core.pages import PageFormat
from tidings.core.results import ProducerIdAllocated, ProducerRegistered, Reason, Refused
from tidings.core.state import State
from tidings.types import TopicPartition

HOUR_MS = 60 * 60 * 1000
PAGE = PageFormat(slots_max=2, batches_max=100, inline_bytes_max=10**6, has_segments=True)


def new_state(level: int = EXACT_LEVEL) -> State:
    state = State(PAGE)
    state.apply(state.next_slot, Entry("n0/1", 0, [], level))
    fold(state, create("a"), create("b", 3))
    return state


def first_batch(producer_id: int, name: TopicPartition = A) -> Append:
    return Append(name, 1, Inline(b"x"), ProducerStamp(producer_id, 0, 0))


def producer_ids(state: State) -> dict[TopicPartition, list[int]]:
    return {
        name: list(partition.producers.known)
        for name, partition in state.partitions.items()
        if partition.producers.known
    }


def test_producers_expire_in_an_idle_partition() -> None:
    state = new_state()
    fold(state, first_batch(1), first_batch(2, B), ms=HOUR_MS)
    fold(state, first_batch(3), ms=2 * HOUR_MS)
    before = checkpoint_of(state)
    fold(state, ms=PRODUCER_IDLE_MS_MAX + HOUR_MS)
    fold(state, ms=PRODUCER_IDLE_MS_MAX + HOUR_MS)
    assert producer_ids(state) == {A: [1, 3], B: [2]}
    fold(state, ms=PRODUCER_IDLE_MS_MAX + 2 * HOUR_MS)
    fold(state, ms=PRODUCER_IDLE_MS_MAX + 2 * HOUR_MS)
    assert producer_ids(state) == {A: [3]}
    assert len(checkpoint_of(state)) < len(before)


def test_idle_partition_keeps_its_producers_below_level_7() -> None:
    state = new_state(STREAMS_LEVEL)
    fold(state, first_batch(1), first_batch(2, B), ms=HOUR_MS)
    fold(state)
    for _ in range(2):
        fold(state, Append(A, 1, Inline(b"x")), ms=3 * PRODUCER_IDLE_MS_MAX)
    assert producer_ids(state) == {B: [2]}
    state.apply(state.next_slot, Entry("n0/1", 3 * PRODUCER_IDLE_MS_MAX, [], EXACT_LEVEL))
    fold(state, ms=3 * PRODUCER_IDLE_MS_MAX)
    assert producer_ids(state) == {}


def test_producers_expire_only_by_expire_producers_from_level_9() -> None:
    state = new_state(VERIFIED_LEVEL)
    fold(state, first_batch(1), first_batch(2, B), ms=HOUR_MS)
    now_ms = 3 * PRODUCER_IDLE_MS_MAX
    for _ in range(4):
        fold(state, ms=now_ms)
    fold(state, first_batch(3), ms=now_ms)
    assert producer_ids(state) == {A: [1, 3], B: [2]}
    fold(state, ExpireProducers(1000), ms=now_ms + 1000)
    assert producer_ids(state) == {A: [3]}
    assert fold(new_state(), ExpireProducers(1000)) == [Refused(Reason.INVALID)]


steps = st.lists(
    st.tuples(st.integers(0, 30 * HOUR_MS), st.integers(0, 2), st.integers(0, 4)), max_size=30
)


@given(steps, st.integers(0, 30), st.sampled_from([EXACT_LEVEL, VERIFIED_LEVEL]))
def test_restored_state_expires_the_same_producers(
    steps: list[tuple[int, int, int]], restarted_at: int, level: int
) -> None:
    """Entry timestamps are not monotonic here, as with skewed publisher clocks."""
    state, restarted = new_state(level), new_state(level)
    for number, (ms, partition, producer_id) in enumerate(steps):
        operations = [first_batch(producer_id, TopicPartition("b", partition))] if ms % 3 else []
        operations += [] if ms % 5 else [ExpireProducers(HOUR_MS)]
        fold(state, *operations, ms=ms + number * HOUR_MS)
        fold(restarted, *operations, ms=ms + number * HOUR_MS)
        if number >= restarted_at and restarted.is_at_page_boundary:
            restarted = restore_checkpoint(decode_checkpoint(checkpoint_of(restarted)))
        assert producer_ids(restarted) == producer_ids(state)


def test_producer_ids_increase_and_follow_the_clock() -> None:
    state = state_of_level(EXACT_LEVEL)
    first = 1_700_000_000_000 * PRODUCER_IDS_PER_MS
    assert fold(state, AllocateProducerId(), AllocateProducerId(), ms=1_700_000_000_000) == [
        ProducerIdAllocated(first),
        ProducerIdAllocated(first + 1),
    ]
    assert fold(state, AllocateProducerId(), ms=1) == [ProducerIdAllocated(first + 2)]
    # Ids follow the clock so that a cluster restored from a backup does not reissue them.
    later = first + PRODUCER_IDS_PER_MS
    allocate = AllocateProducerId(follows_time=True)
    assert fold(state, allocate, ms=1_700_000_000_001) == [ProducerIdAllocated(later)]
    register = RegisterProducer("t", 1, follows_time=True)
    later += PRODUCER_IDS_PER_MS
    assert fold(state, register, ms=1_700_000_000_002) == [ProducerRegistered(later, 0)]
    assert fold(state, allocate, ms=1) == [ProducerIdAllocated(later + 1)]
    older_level = state_of_level(STREAMS_LEVEL)
    assert fold(older_level, allocate, ms=1) == [ProducerIdAllocated(0)]

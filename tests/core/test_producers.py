"""Idempotent producers: deduplication, sequence checks, fencing and expiration (R1 to R4)."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.forms import interpreted
from tidings.core import producers as producers_module
from tidings.core.entry import ProducerStamp
from tidings.core.producers import (
    COHORT_SIZE,
    REMEMBERED_BATCHES,
    PlacedBatch,
    Producer,
    Producers,
    SequenceVerdict,
)
from tidings.types import Offset

SEQUENCE_MAX = 2**31 - 1


def produce(
    producers: Producers,
    sequence: int,
    count: int = 1,
    *,
    offset: int = 0,
    epoch: int = 0,
    ms: int = 0,
) -> PlacedBatch | SequenceVerdict | None:
    """Check a batch of producer 7, and record it if it is accepted (the result is None)."""
    stamp = ProducerStamp(7, epoch, sequence)
    verdict = producers.check(stamp, count)
    if verdict is None:
        producers.record(stamp, count, Offset(offset), ms)
    return verdict


@pytest.mark.parametrize("sequence", [0, 5, SEQUENCE_MAX])
def test_unknown_producer_may_start_at_any_sequence(sequence: int) -> None:
    assert produce(Producers(), sequence) is None


def test_r4_new_partition_requires_sequence_zero() -> None:
    producers = Producers()
    assert producers.check(ProducerStamp(7, 0, 1), 1, is_new=True) is SequenceVerdict.OUT_OF_ORDER
    assert producers.check(ProducerStamp(7, 0, 0), 1, is_new=True) is None


def test_r1_duplicate_batch_gets_its_original_offset() -> None:
    producers = Producers()
    produce(producers, 0, 3, offset=10)
    produce(producers, 3, 2, offset=20)
    assert produce(producers, 0, 3) == PlacedBatch(0, 2, Offset(10))
    assert produce(producers, 3, 2) == PlacedBatch(3, 4, Offset(20))


def test_r1_duplicate_older_than_the_cached_batches_is_out_of_order() -> None:
    producers = Producers()
    for sequence in range(REMEMBERED_BATCHES + 1):
        assert produce(producers, sequence, offset=sequence) is None
    assert produce(producers, 0) is SequenceVerdict.OUT_OF_ORDER
    assert produce(producers, 1) == PlacedBatch(1, 1, Offset(1))


def test_r1_partially_overlapping_batch_is_out_of_order() -> None:
    producers = Producers()
    produce(producers, 0, 3)
    assert produce(producers, 0, 2) is SequenceVerdict.OUT_OF_ORDER
    assert produce(producers, 1, 2) is SequenceVerdict.OUT_OF_ORDER


@pytest.mark.parametrize("sequence", [2, 4, SEQUENCE_MAX])
def test_r2_sequence_gap_is_out_of_order(sequence: int) -> None:
    producers = Producers()
    produce(producers, 0, 3)
    assert produce(producers, sequence) is SequenceVerdict.OUT_OF_ORDER
    assert produce(producers, 3) is None


def test_r2_sequence_wraps_to_zero_after_its_largest_value() -> None:
    producers = Producers()
    produce(producers, SEQUENCE_MAX)
    assert produce(producers, 0) is None


def test_r2_sequence_continues_after_a_batch_that_wraps() -> None:
    producers = Producers()
    produce(producers, SEQUENCE_MAX - 1, 5, offset=3)
    assert produce(producers, SEQUENCE_MAX - 1, 5) == PlacedBatch(SEQUENCE_MAX - 1, 2, Offset(3))
    assert produce(producers, 4) is SequenceVerdict.OUT_OF_ORDER
    assert produce(producers, 3) is None


@given(st.integers(0, SEQUENCE_MAX), st.lists(st.integers(1, SEQUENCE_MAX), min_size=1, max_size=8))
def test_r2_consecutive_batches_are_accepted_once(sequence: int, counts: list[int]) -> None:
    producers = Producers()
    for offset, count in enumerate(counts):
        assert produce(producers, sequence, count, offset=offset) is None
        duplicate = produce(producers, sequence, count)
        assert isinstance(duplicate, PlacedBatch)
        assert duplicate.base_offset == offset
        sequence = (sequence + count) % 2**31


def test_r3_older_epoch_is_fenced() -> None:
    producers = Producers()
    produce(producers, 0, epoch=1)
    assert produce(producers, 0, epoch=0) is SequenceVerdict.FENCED
    assert produce(producers, 1, epoch=1) is None


def test_r3_epoch_bump_resets_the_sequence_and_fences_the_old_epoch() -> None:
    producers = Producers()
    produce(producers, 0, offset=10)
    assert produce(producers, 1, epoch=1) is SequenceVerdict.OUT_OF_ORDER
    assert produce(producers, 0, epoch=1, offset=20) is None
    assert produce(producers, 0, epoch=1) == PlacedBatch(0, 0, Offset(20))
    assert produce(producers, 1, epoch=0) is SequenceVerdict.FENCED


def test_r3_recording_an_older_epoch_fails_an_assertion() -> None:
    producers = Producers()
    produce(producers, 0, epoch=1)
    with pytest.raises(AssertionError, match="R3"):
        producers.record(ProducerStamp(7, 0, 0), 1, Offset(0), 0)


def test_producers_are_independent() -> None:
    producers = Producers()
    produce(producers, 0)
    assert producers.check(ProducerStamp(8, 0, 0), 1) is None


def test_expiration_drops_only_producers_idle_before_the_cutoff() -> None:
    producers = Producers()
    produce(producers, 0, ms=100)
    producers.forget(100)
    assert produce(producers, 0) == PlacedBatch(0, 0, Offset(0))
    producers.forget(101)
    assert producers.known == {}


def test_expiration_uses_the_latest_time_despite_clock_skew() -> None:
    producers = Producers()
    produce(producers, 0, ms=100)
    produce(producers, 1, ms=50)
    producers.forget(100)
    assert produce(producers, 1) == PlacedBatch(1, 1, Offset(0))


def test_cached_batches_per_producer_are_bounded() -> None:
    producers = Producers()
    for sequence in range(100):
        produce(producers, sequence)
    assert len(producers.known[7].recent) == REMEMBERED_BATCHES


@pytest.mark.parametrize("marker_epoch", [2, 3])
def test_marker_without_a_newer_epoch_keeps_duplicate_detection(marker_epoch):
    producers = Producers()
    produce(producers, 0, epoch=3, offset=10)
    producers.end_transaction(7, marker_epoch, 0)
    assert produce(producers, 0, epoch=3).base_offset == 10
    assert produce(producers, 1, epoch=3) is None


def test_each_batch_postpones_expiration() -> None:
    producers = Producers()
    produce(producers, 0, ms=100)
    produce(producers, 1, ms=200)
    producers.forget(200)
    assert list(producers.known) == [7]


def test_exempt_producer_does_not_keep_others_from_expiring() -> None:
    producers = Producers()
    for producer_id in (7, 8):
        producers.record(ProducerStamp(producer_id, 0, 0), 1, Offset(0), 0)
    producers.forget(1, kept=[7])
    assert list(producers.known) == [7]


@pytest.mark.parametrize("seed", range(20))
def test_expiration_agrees_with_a_full_scan_despite_clock_skew(seed, monkeypatch):
    monkeypatch.setattr("tidings.core.producers.COHORT_SIZE", 3)
    rng, producers, expired_count = Random(seed), Producers(), 0
    for now_ms in range(500):
        producer_id, skewed_ms = rng.randrange(30), now_ms + rng.randint(-40, 40)
        previous = producers.known.get(producer_id)
        epoch = previous.epoch + (rng.random() < 0.3) if previous else 0
        if rng.random() < 0.3:
            producers.end_transaction(producer_id, epoch, skewed_ms)
        else:
            producers.record(ProducerStamp(producer_id, epoch, 0), 1, Offset(0), skewed_ms)
        if rng.random() < 0.02:
            producers = Producers(producers.known)
        if rng.random() < 0.2:
            before_ms, kept = now_ms - rng.randrange(60), rng.sample(range(30), 3)
            times = {name: producer.placed_ms for name, producer in producers.known.items()}
            expected = {name: ms for name, ms in times.items() if ms >= before_ms or name in kept}
            since_ms = producers.forget(before_ms, kept)
            assert list(producers.known) == list(expected)
            assert since_ms <= min(expected.values()) if expected else since_ms is None
            expired_count += len(times) - len(expected)
    assert expired_count


def test_expiration_examines_only_the_cohorts_of_idle_producers():
    class CountedLookups(dict):
        count = 0

        def __getitem__(self, key):
            self.count += 1
            return super().__getitem__(key)

    known = CountedLookups({ms: Producer(0, ms, []) for ms in range(20 * COHORT_SIZE)})
    # The compiled form takes no subclass of dict.
    producers = interpreted(producers_module).Producers(known)
    known.count = 0
    producers.forget(10)
    assert len(known) == 20 * COHORT_SIZE - 10
    assert 0 < known.count <= 2 * COHORT_SIZE

"""A producer's first batches stay in order though one of them is refused for a while."""

from tidings.core.entry import ProducerStamp
from tidings.core.producers import SEQUENCE_MODULUS
from tidings.topics.transactions.refused_batches import (
    AGAIN_S,
    REFUSED_MAX,
    RefusedBatches,
)

A = ("a", 0)


class Now:
    """A clock that a test sets."""

    def __init__(self) -> None:
        self.s = 0.0

    def __call__(self) -> float:
        return self.s


def stamp(sequence: int, *, producer_id: int = 7, epoch: int = 0) -> ProducerStamp:
    return ProducerStamp(producer_id, epoch, sequence)


def test_later_batches_wait_until_the_refused_one_comes_again() -> None:
    refused = RefusedBatches(Now())
    assert not refused.must_wait(*A, stamp(1))
    refused.note(*A, stamp(0))
    assert refused.must_wait(*A, stamp(1))
    assert refused.must_wait(*A, stamp(2))
    assert not refused.must_wait(*A, stamp(0))
    assert not refused.must_wait(*A, stamp(1))


def test_of_several_refused_batches_the_first_comes_first() -> None:
    refused = RefusedBatches(Now())
    for sequence in (SEQUENCE_MODULUS - 1, 0, 1):
        refused.note(*A, stamp(sequence))
    assert refused.must_wait(*A, stamp(0))
    assert not refused.must_wait(*A, stamp(SEQUENCE_MODULUS - 1))


def test_producer_that_gives_a_batch_up_goes_on_after_a_moment() -> None:
    now = Now()
    refused = RefusedBatches(now)
    refused.note(*A, stamp(0))
    now.s = AGAIN_S
    assert not refused.must_wait(*A, stamp(1))


def test_other_partitions_producers_and_epochs_do_not_wait() -> None:
    refused = RefusedBatches(Now())
    refused.note(*A, stamp(0))
    assert not refused.must_wait("a", 1, stamp(1))
    assert not refused.must_wait(*A, stamp(1, producer_id=8))
    assert not refused.must_wait(*A, stamp(1, epoch=1))


def test_refused_batches_take_bounded_memory() -> None:
    refused = RefusedBatches(Now())
    for producer_id in range(REFUSED_MAX + 1):
        refused.note(*A, stamp(0, producer_id=producer_id))
    assert not refused.must_wait(*A, stamp(1, producer_id=0))
    assert refused.must_wait(*A, stamp(1, producer_id=1))

"""Checkpoints of a partition with many producers, which reuse the bytes of unchanged cohorts."""

from random import Random

import pytest

from tests.support.core.builders import A, create, fold, state_of_newest_level
from tidings.core import checkpoint
from tidings.core.checkpoint import (
    checkpoint_of,
    decode_checkpoint,
    encode_checkpoint,
    prepare_checkpoint,
    restore_checkpoint,
    take_checkpoint,
)
from tidings.core.entry import Append, ExpireProducers, Inline, ProducerStamp
from tidings.core.results import Placed
from tidings.core.state import State


@pytest.fixture
def state(monkeypatch) -> State:
    monkeypatch.setattr("tidings.core.producers.COHORT_SIZE", 3)
    # Every slot then has a checkpoint to compare.
    monkeypatch.setattr(State, "is_at_page_boundary", True)
    state = state_of_newest_level()
    fold(state, create("a"))
    return state


def produce(state: State, producer_id: int, now_ms: int, *, bumps_epoch: bool = False) -> None:
    known = state.partitions[A].producers.known.get(producer_id) if A in state.partitions else None
    if known is None or bumps_epoch:
        stamp = ProducerStamp(producer_id, known.epoch + 1 if known else 0, 0)
    else:
        stamp = ProducerStamp(producer_id, known.epoch, known.recent[-1].last_sequence + 1)
    (result,) = fold(state, Append(A, 1, Inline(b"x"), stamp), ms=now_ms)
    assert isinstance(result, Placed)


@pytest.mark.parametrize("seed", range(10))
def test_checkpoint_has_every_change_to_a_producer(state, seed) -> None:
    rng, preparation, counts = Random(seed), iter(()), []
    for now_ms in range(0, 4_000_000, 10_000):
        if rng.random() < 0.15:
            fold(state, ExpireProducers(rng.randrange(100_000, 600_000)), ms=now_ms)
        else:
            produce(state, rng.randrange(30), now_ms, bumps_epoch=rng.random() < 0.2)
        # Entries are folded between the steps of a preparation.
        if next(preparation, "ended"):
            preparation = prepare_checkpoint(state)
        if rng.random() < 0.3 and A in state.partitions:
            expected = encode_checkpoint(take_checkpoint(state))
            assert bytes(checkpoint_of(state)) == expected
            counts.append(len(state.partitions[A].producers.known))
    assert max(counts) > 9
    assert counts != sorted(counts), "no producer expired"


def test_restored_producers_are_encoded_in_the_same_order(state) -> None:
    for producer_id in (9, 2, 7, 4, 5, 1, 8):
        produce(state, producer_id, 0)
    stored = take_checkpoint(state)
    restored = restore_checkpoint(decode_checkpoint(checkpoint_of(state)))
    assert bytes(checkpoint_of(restored)) == encode_checkpoint(stored)


def test_only_cohorts_that_changed_are_encoded_again(state, monkeypatch) -> None:
    for producer_id in range(30):
        produce(state, producer_id, 0)
    assert len(list(prepare_checkpoint(state))) == 10
    encoded, encode = [], checkpoint._encode_cohort

    def noted_encode(producers, cohort):
        encoded.append(cohort.producer_ids)
        return encode(producers, cohort)

    monkeypatch.setattr(checkpoint, "_encode_cohort", noted_encode)
    produce(state, 4, 0)
    produce(state, 30, 0)
    checkpoint_of(state)
    assert encoded == [[3, 4, 5], [30]]


def test_marker_with_a_new_epoch_reaches_the_checkpoint(state) -> None:
    for producer_id in range(6):
        produce(state, producer_id, 0)
    checkpoint_of(state)
    state.partitions[A].producers.end_transaction(0, 1, 0)
    # Like the marker itself, this changes the partition, but not the cohort of producer 0.
    produce(state, 5, 0)
    assert decode_checkpoint(checkpoint_of(state)).partitions[0].producers[0].epoch == 1


def test_preparation_continues_after_its_cohorts_were_merged_and_expired(state) -> None:
    for producer_id in range(9):
        produce(state, producer_id, 0)
    for producer_id in (0, 3, 6):
        produce(state, producer_id, 1_000_000)
    preparation = prepare_checkpoint(state)
    next(preparation)
    for now_ms, left in ((1_000_000, [0, 3, 6]), (2_000_000, [])):
        fold(state, ExpireProducers(500_000), ms=now_ms)
        assert list(state.partitions[A].producers.known) == left
    list(preparation)
    assert bytes(checkpoint_of(state)) == encode_checkpoint(take_checkpoint(state))

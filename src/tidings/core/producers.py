"""Idempotence: detects duplicate and out-of-order batches in a partition (KIP-98).

A producer numbers the records it sends to a partition. A batch is appended only if its base
sequence follows the last appended sequence. For a duplicate batch, the original offset is returned.

    R1  a batch with a given (producer id, epoch, base sequence) is appended at most once;
    R2  sequences of a producer and epoch have no gaps: next = last + 1, wrapping past 2^31 - 1;
    R3  an epoch never decreases;
    R4  an unknown producer may begin with any sequence, because the partition may have been
        recreated or may have expired the producer. In transactions that number their batches from
        0, the producer must begin with 0 (`core.fold`). Otherwise the node keeps the first batches
        in order (R5 in `engine.write.refused_batches`).
"""

from collections.abc import Container
from enum import Enum

import msgspec

from tidings.core.entry import ProducerStamp
from tidings.types import Offset

REMEMBERED_BATCHES = 5
"""The number of batches that a producer may have in flight (max.in.flight.requests.per.connection).
"""

SEQUENCE_MODULUS = 2**31

_REMEMBERED_BATCHES, _SEQUENCE_MODULUS = REMEMBERED_BATCHES, SEQUENCE_MODULUS
"""The compiled module keeps these as C integers."""

COHORT_SIZE = 1024
"""The maximum number of producers that are examined or encoded because of one of them."""


class SequenceVerdict(Enum):
    """Why a batch is refused."""

    FENCED = "a newer epoch of this producer exists"
    OUT_OF_ORDER = "the sequence number is out of order"


class PlacedBatch(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A batch that is in the log."""

    base_sequence: int
    last_sequence: int
    base_offset: Offset


class Producer(msgspec.Struct, array_like=True):
    """The state that a partition keeps for one producer id."""

    epoch: int
    placed_ms: int
    """The time of the producer's last append, used to expire idle producers."""
    recent: list[PlacedBatch]
    """The newest batches of this epoch, oldest first."""


class Cohort(msgspec.Struct, gc=False):
    """Producers that appeared at about the same time. They are expired and encoded together."""

    since_ms: int
    """A lower bound on their `placed_ms`. Appends only raise that, so they need not update this."""
    producer_ids: list[int]
    encoded: bytes | None = None
    """Their part of a checkpoint, unless one of them has changed since."""


class Producers:
    """The producers of one partition."""

    __slots__ = ("cohort_of", "cohorts", "known")

    def __init__(self, producers: dict[int, Producer] | None = None) -> None:
        # By producer id. `_begin_epoch` adds entries, and `forget` removes them.
        self.known = producers or {}
        # Together they list the known producers once, in the same order.
        self.cohorts: list[Cohort] = []
        self.cohort_of: dict[int, Cohort] = {}
        for producer_id, producer in self.known.items():
            self._note_change(producer_id, producer.placed_ms)

    def check(
        self,
        stamp: ProducerStamp,
        record_count: int,
        is_new: bool = False,  # noqa: FBT001, FBT002 -- a call with a keyword takes twice as long
    ) -> PlacedBatch | SequenceVerdict | None:
        """Return None if the batch may be appended, the original if it is a duplicate, or an error.

        An unknown producer may start with any sequence, as in Kafka. Below format level 7, it must
        start with 0 if `is_new` is set, which means that the partition has never had records.
        """
        producer = self.known.get(stamp.producer_id)
        sequence = stamp.base_sequence
        if producer is None:
            return SequenceVerdict.OUT_OF_ORDER if is_new and sequence else None
        recent = producer.recent
        if stamp.epoch == producer.epoch and recent:
            newest = recent[len(recent) - 1].last_sequence
            # Sequences wrap around. Until the remembered ones have wrapped, a higher sequence
            # cannot be a duplicate.
            if sequence == newest + 1 and recent[0].base_sequence <= newest:
                return None
        return self._check_closely(producer, stamp, record_count)

    def _check_closely(
        self, producer: Producer, stamp: ProducerStamp, record_count: int
    ) -> PlacedBatch | SequenceVerdict | None:
        if stamp.epoch < producer.epoch:
            return SequenceVerdict.FENCED
        if stamp.epoch > producer.epoch or not producer.recent:
            return None if stamp.base_sequence == 0 else SequenceVerdict.OUT_OF_ORDER
        last_sequence = _advance(stamp.base_sequence, record_count - 1)
        for batch in producer.recent:
            if (batch.base_sequence, batch.last_sequence) == (stamp.base_sequence, last_sequence):
                return batch
        expected = _advance(producer.recent[len(producer.recent) - 1].last_sequence, 1)
        return None if stamp.base_sequence == expected else SequenceVerdict.OUT_OF_ORDER

    def record(
        self, stamp: ProducerStamp, record_count: int, base_offset: Offset, placed_ms: int
    ) -> None:
        """Remember a batch that passed `check` and was appended."""
        producer_id = stamp.producer_id
        producer = self.known.get(producer_id)
        if producer is None or producer.epoch != stamp.epoch:
            assert producer is None or producer.epoch < stamp.epoch, f"R3: {producer} {stamp}"
            producer = self._begin_epoch(producer_id, stamp.epoch, placed_ms)
        sequence, recent = stamp.base_sequence, producer.recent
        last_sequence = sequence + record_count - 1
        if last_sequence >= _SEQUENCE_MODULUS:
            last_sequence %= _SEQUENCE_MODULUS
        if len(recent) >= _REMEMBERED_BATCHES:
            del recent[0]
        recent.append(PlacedBatch(sequence, last_sequence, base_offset))
        self.cohort_of[producer_id].encoded = None
        if placed_ms > producer.placed_ms:  # noqa: PLR1730 -- as in `Partition.append`
            producer.placed_ms = placed_ms

    def end_transaction(self, producer_id: int, epoch: int, ended_ms: int) -> None:
        """Track a transaction marker. With a new epoch, sequences restart at 0."""
        producer = self.known.get(producer_id)
        if producer is None or producer.epoch < epoch:
            self._begin_epoch(producer_id, epoch, ended_ms)

    def _begin_epoch(self, producer_id: int, epoch: int, now_ms: int) -> Producer:
        self._note_change(producer_id, now_ms)
        producer = self.known[producer_id] = Producer(epoch, now_ms, [])
        return producer

    def _note_change(self, producer_id: int, placed_ms: int) -> None:
        """Update a producer's cohort. A new producer joins the newest one."""
        cohort = self.cohort_of.get(producer_id)
        if cohort is None:
            if (cohort := _last_with_room(self.cohorts, 1)) is None:
                cohort = Cohort(placed_ms, [])
                self.cohorts.append(cohort)
            self.cohort_of[producer_id] = cohort
            cohort.producer_ids.append(producer_id)
        # This publisher's clock may be behind.
        cohort.since_ms = min(cohort.since_ms, placed_ms)
        cohort.encoded = None

    def members(self, cohort: Cohort) -> dict[int, Producer]:
        """Return the producers of a cohort, which has none if it was dissolved."""
        known = self.known
        return {producer_id: known[producer_id] for producer_id in cohort.producer_ids}

    def forget(self, before_ms: int, kept: Container[int] = ()) -> int | None:
        """Drop the producers that have been idle since `before_ms`, except those in `kept`.

        Returns a lower bound on the last append time of the remaining ones, if any is left.
        """
        left: list[Cohort] = []
        for cohort in self.cohorts:
            if cohort.since_ms < before_ms:
                self._forget_in(cohort, before_ms, kept)
            if not cohort.producer_ids:
                continue
            if (last := _last_with_room(left, len(cohort.producer_ids))) is not None:
                self._merge(cohort, into=last)
            else:
                left.append(cohort)
        self.cohorts = left
        return min((cohort.since_ms for cohort in left), default=None)

    def _forget_in(self, cohort: Cohort, before_ms: int, kept: Container[int]) -> None:
        known, remaining = self.known, []
        for producer_id in cohort.producer_ids:
            if known[producer_id].placed_ms < before_ms and producer_id not in kept:
                del known[producer_id], self.cohort_of[producer_id]
                cohort.encoded = None
            else:
                remaining.append(producer_id)
        cohort.producer_ids = remaining
        cohort.since_ms = min([known[each].placed_ms for each in remaining], default=before_ms)

    def _merge(self, cohort: Cohort, *, into: Cohort) -> None:
        self.cohort_of |= dict.fromkeys(cohort.producer_ids, into)
        into.producer_ids += cohort.producer_ids
        into.since_ms = min(into.since_ms, cohort.since_ms)
        into.encoded = None
        cohort.producer_ids = []


def _last_with_room(cohorts: list[Cohort], count: int) -> Cohort | None:
    """Return the last cohort, if it can take so many more producers."""
    last = cohorts[len(cohorts) - 1] if cohorts else None
    return last if last is not None and len(last.producer_ids) + count <= COHORT_SIZE else None


def is_later(sequence: int, other: int) -> bool:
    """Whether `sequence` comes after `other`, allowing for wraparound to 0."""
    return 0 < (sequence - other) % SEQUENCE_MODULUS < SEQUENCE_MODULUS // 2


def _advance(sequence: int, count: int) -> int:
    return (sequence + count) % SEQUENCE_MODULUS

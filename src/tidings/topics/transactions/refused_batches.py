"""Keeps the batches of an idempotent producer in order where its partition cannot.

A partition refuses a batch that leaves a gap, but takes any first batch of a producer that it does
not know, as in Kafka. So if the very first batch is refused for a passing reason, such as a topic
that this broker has not heard of yet, the next one must not be placed before it. The producer had
sent it already, and sends both again.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from tidings.core.entry import ProducerStamp
from tidings.core.producers import SEQUENCE_MODULUS

AGAIN_S: Final = 1.0
"""What a producer sent before it learned of the refusal has arrived after this time."""

REFUSED_MAX: Final = 10_000
"""How many refused batches are remembered; the oldest are forgotten first."""


TopicKey = str | bytes
"""A topic as a request names it: by name, or, in newer versions, by id."""


class _Refused(NamedTuple):
    base_sequence: int
    until_s: float


class RefusedBatches:
    """The first batch of each producer and partition that was refused a moment ago."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        # By partition, producer id and epoch, the oldest refusal first.
        self._refused: dict[tuple[TopicKey, int, int, int], _Refused] = {}

    def note(self, topic: TopicKey, partition: int, stamp: ProducerStamp) -> None:
        """Remember a batch that was refused, and that its producer will send again."""
        key = topic, partition, stamp.producer_id, stamp.epoch
        before = self._refused.pop(key, None)
        now_s = self._now_s()
        sequence = stamp.base_sequence
        if before and before.until_s > now_s and _is_later(sequence, before.base_sequence):
            sequence = before.base_sequence
        self._refused[key] = _Refused(sequence, now_s + AGAIN_S)
        while len(self._refused) > REFUSED_MAX:
            del self._refused[next(iter(self._refused))]

    def must_wait(self, topic: TopicKey, partition: int, stamp: ProducerStamp) -> bool:
        """Whether an earlier batch was refused a moment ago and has not come again."""
        if not self._refused:
            return False
        key = topic, partition, stamp.producer_id, stamp.epoch
        refused = self._refused.get(key)
        if refused is None:
            return False
        if refused.until_s > self._now_s() and _is_later(
            stamp.base_sequence, refused.base_sequence
        ):
            return True
        del self._refused[key]
        return False


def _is_later(sequence: int, other: int) -> bool:
    """Whether a sequence number comes after another; after the largest it begins again at 0."""
    return 0 < (sequence - other) % SEQUENCE_MODULUS < SEQUENCE_MODULUS // 2

"""Submits operations, and looks up what they need in the state."""

import random
from collections.abc import Iterable, Mapping

from tidings.core.entry import (
    ANY_TOPIC,
    AllocateProducerId,
    CreateTopic,
    DeleteGroup,
    DeleteOffsets,
    DeleteRecords,
    DeleteTopic,
    Operation,
)
from tidings.core.limits import TOPIC_ID_BYTES
from tidings.core.results import ProducerIdAllocated, Result
from tidings.core.space import Space
from tidings.core.state import State
from tidings.engine.calls.outcomes import taken
from tidings.engine.parts import Parts
from tidings.engine.read.cursor import Cursors
from tidings.engine.upkeep.deletion_ban import DeletionBan
from tidings.engine.upkeep.erasure import Eraser
from tidings.engine.upkeep.executor import Executor
from tidings.engine.write.submitter import Submitter
from tidings.types import TopicPartition


class Calls:
    """The base of all groups of `Log` methods."""

    # `Log.state` is a public name. A slot defines it on the class, and is faster than a property.
    __slots__ = ("__dict__", "state")

    def __init__(self, parts: Parts, rng: random.Random) -> None:
        self._parts = parts
        self._rng = rng
        self.journal = parts.journal
        self._reader, self._submitter = parts.reader, parts.submitter
        self.state: State = parts.journal.state
        """The folded state. It is read-only; do not keep a reference across an `await`."""
        # First, because other observers read the state through this object.
        self.journal.jump_observers.insert(0, self._observe_jump)

    def _observe_jump(self) -> None:
        self.state = self.journal.state

    @property
    def has_recovered(self) -> bool:
        """Whether this node has caught up with the journal since startup."""
        return self.journal.recovered.is_set()

    def ids_of(self, names: Iterable[TopicPartition]) -> dict[str, bytes]:
        """Map the partitions' topic names to topic ids, using `ANY_TOPIC` for unknown topics."""
        ids: dict[str, bytes] = {}
        for topic, _ in names:
            if topic not in ids:
                ids[topic] = self._id_of(topic)
        return ids

    def _id_of(self, topic: str) -> bytes:
        """Return a topic's id, or `ANY_TOPIC` if this node does not know the topic."""
        topic_state = self.journal.state.topics.get(topic)
        return ANY_TOPIC if topic_state is None else topic_state.topic_id

    def _new_topic(
        self, topic: str, partition_count: int, configs: Mapping[str, str] | None = None
    ) -> CreateTopic:
        topic_id = self._rng.getrandbits(8 * TOPIC_ID_BYTES).to_bytes(TOPIC_ID_BYTES, "big")
        return CreateTopic(topic, partition_count, topic_id, dict(configs or {}))

    async def allocate_producer_id(self) -> int:
        """Return a new, unique producer id."""
        operation = AllocateProducerId(follows_time=True)
        return (await self._do(operation, ProducerIdAllocated)).producer_id

    async def _do[T: Result](
        self, operation: Operation, kind: type[T], space: Space | None = None
    ) -> T:
        if isinstance(operation, DeleteTopic | DeleteRecords | DeleteGroup | DeleteOffsets):
            ban_of(self).check()
        (result,) = await self._submitter.submit([operation], space)
        return taken(result, kind)


def ban_of(log: Calls) -> DeletionBan:
    """Return a log's ban on deletions, for front ends. See `submitter_of`."""
    return executor_of(log).workers.ban


def cursors_of(log: Calls) -> Cursors:
    """Return a log's interface for reading many partitions. See `submitter_of`."""
    return log._parts.cursors  # noqa: SLF001 -- of this module's class


def eraser_of(log: Calls) -> Eraser:
    """Return a log's eraser, for front ends. See `submitter_of`."""
    return executor_of(log).workers.eraser


def executor_of(log: Calls) -> Executor:
    """Return a log's executor of upkeep, for front ends. See `submitter_of`."""
    return log._parts.executor  # noqa: SLF001 -- of this module's class


def submitter_of(log: Calls) -> Submitter:
    """Return a log's write queue, for front ends. A member of `Log` would be public forever."""
    return log._submitter  # noqa: SLF001 -- of this module's class

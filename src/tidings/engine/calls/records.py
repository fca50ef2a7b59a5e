"""Appends and deletes records."""

import asyncio
import math
from collections.abc import Hashable, Sequence
from contextlib import AbstractContextManager
from operator import countOf
from typing import Any

import msgspec
from msgspec.structs import replace

from tidings.core.entry import (
    ANY_OFFSET,
    ANY_TOPIC,
    AddToTransaction,
    Append,
    CommitOffsets,
    DeleteRecords,
    Inline,
    InTransaction,
    Operation,
    ProducerStamp,
)
from tidings.core.results import Placed, RecordsDeleted
from tidings.engine.calls.base import Calls
from tidings.engine.calls.outcomes import outcome, taken
from tidings.engine.write.places import Places
from tidings.engine.write.refused_batches import TopicKey
from tidings.engine.write.request import OnProgress, Outcome, Sender
from tidings.errors import TidingsError, UnknownTopicOrPartition
from tidings.types import Offset, TopicPartition


class NewBatch(msgspec.Struct, frozen=True, gc=False):
    """A record batch to append."""

    partition: TopicPartition
    data: bytes
    record_count: int = 1
    producer: ProducerStamp | None = None
    max_timestamp_ms: int = -1
    """The highest record timestamp in the batch, or -1 to use the append time."""
    transaction: InTransaction | None = None
    """The producer's open transaction. If None, the batch is immediately visible to
    `read_committed` readers.
    """
    expected_offset: int = ANY_OFFSET
    """For `append_all`: fail with `Conflict` unless the first record gets this offset."""
    topic_id: bytes = ANY_TOPIC
    """The topic id. Defaults to the id of the topic that currently has this name."""


class RecordCalls(Calls):
    """The methods of `Log` for records."""

    async def append(
        self,
        name: TopicPartition,
        data: bytes,
        record_count: int = 1,
        *,
        producer: ProducerStamp | None = None,
        max_timestamp_ms: int = -1,
        create_topic: bool = False,
    ) -> Offset:
        """Append a record batch; return the offset of its first record once it is durable.

        With `create_topic`, a topic that does not exist is created with a single partition. If an
        idempotent producer resends a batch, return its original offset.

        Raises:
            UnknownTopicOrPartition: There is no such partition, or the topic was just deleted and
                created again.
            InvalidRequest: No records.
            Fenced, OutOfOrderSequence: The producer's epoch or sequence is not the expected one.
        """
        operations: list[Operation] = []
        if create_topic and not self.state.has_partition(name):
            operations.append(self._new_topic(name.topic, 1))
        topic_id = self._id_of(name.topic)
        operations.append(
            Append(name, record_count, Inline(data), producer, max_timestamp_ms, topic_id)
        )
        return taken((await self._submitter.submit(operations))[-1], Placed).base_offset

    async def append_all(
        self,
        batches: Sequence[NewBatch],
        *,
        commits: Sequence[CommitOffsets] = (),
        create_topics: bool = False,
        commit: CommitOffsets | None = None,
    ) -> list[Offset | TidingsError]:
        """Append batches in order, and return the base offset or the error for each batch.

        All batches are written in a single journal entry, followed by `commits`. If this method
        raises, either nothing was appended or the outcome of the whole call is unknown. With
        `create_topics`, missing topics are created with one partition. `commit` is appended to
        `commits`.

        Raises:
            InvalidRequest: The batches do not fit one entry, or exceed the queue's size.
        """
        if commit is not None:
            commits = [*commits, commit]
        names = {batch.partition.topic: None for batch in batches} if create_topics else {}
        new = [self._new_topic(name, 1) for name in names if name not in self.state.topics]
        operations: list[Operation] = [*new, *map(self._append_of, batches)]
        operations += map(self._with_ids, commits)
        results = await self._submitter.submit(operations)
        return [outcome(result) for result in results[len(new) : len(new) + len(batches)]]

    def append_soon(
        self,
        batches: Sequence[NewBatch | Append],
        additions: Sequence[AddToTransaction] = (),
        *,
        senders: Sequence[Sender | None] = (),
        timeout_s: float = math.inf,
        on_progress: OnProgress | None = None,
        places: Places | None = None,
    ) -> asyncio.Future[list[Outcome]]:
        """Start an `append_all`, and return a future for the outcomes. This needs no task.

        Pass each outcome to `outcome` to get its offset or error. If the caller cancels the future,
        batches that are not yet being published are dropped.

        Args:
            batches: The batches to append.
            additions: Additions to transactions. They take effect before the batches, and their
                results come first.
            senders: The connection of each batch, or None for a batch that must outlive it. With
                senders, the batches are independent: each waits only for its own partition, and
                may fail alone. There can be no additions then.
            timeout_s: When the caller will cancel the future.
            on_progress: Called if only some of the independent batches have their outcomes.
            places: The position of the batches in the queue, from `holding_places`.

        Raises:
            InvalidRequest, Unavailable: See `append_all`, if the reason is known immediately.
        """
        operations: list[Any] = [*additions, *batches]
        if countOf(map(type, batches), Append) < len(batches):
            operations[len(additions) :] = [
                batch if isinstance(batch, Append) else self._append_of(batch) for batch in batches
            ]
        return self._submitter.submit_soon(operations, senders, timeout_s, on_progress, places)

    def holding_places(self) -> AbstractContextManager[Places]:
        """Take a position in the queue for batches that have arrived, but are not yet validated.

        Later batches wait for the keys (`batch_key`) that are passed to `Places.hold`.
        """
        return self._submitter.holding_places()

    def release_places(self, places: Places, keys: Sequence[Hashable]) -> None:
        """Give up the places of batches that were passed to `append_soon`, or rejected."""
        self._submitter.release_places(places, keys)

    def note_departure(self) -> None:
        """Call this after setting `Sender.has_left`, so that its batches delay no others."""
        self._submitter.note_departure()

    def has_room_to_linger(self) -> bool:
        """See `Submitter.has_room_to_linger`."""
        return self._submitter.has_room_to_linger()

    @property
    def inline_bytes_max(self) -> int:
        """The maximum size of a batch that is stored inline in an entry instead of in a blob."""
        return self.journal.store.inline_bytes_max

    def note_refused(
        self, topic: TopicKey, partition: int, stamp: ProducerStamp, sender: Sender | None = None
    ) -> None:
        """Record that a front end rejected a batch, so that no later batch overtakes it (R5)."""
        self._parts.refused_batches.note(topic, partition, stamp, sender)

    def _append_of(self, batch: NewBatch) -> Append:
        return Append(
            batch.partition,
            batch.record_count,
            Inline(batch.data),
            batch.producer,
            batch.max_timestamp_ms,
            batch.topic_id or self._id_of(batch.partition.topic),
            batch.transaction,
            batch.expected_offset,
        )

    def _with_ids(self, commit: CommitOffsets) -> CommitOffsets:
        """Return the commit with all its topic ids filled in."""
        names = [name for name, _ in commit.offsets]
        return replace(commit, topic_ids={**self.ids_of(names), **commit.topic_ids})

    async def delete_records(
        self, name: TopicPartition, before: Offset, *, topic_id: bytes = ANY_TOPIC
    ) -> Offset:
        """Delete the records below offset `before`, and return the log start offset.

        The log start offset never decreases.

        Raises:
            UnknownTopicOrPartition: There is no such partition.
            OffsetOutOfRange: The offset is beyond the end.
        """
        await self.journal.barrier()
        topic = self.state.topics.get(name.topic)
        if (
            topic is None
            or not self.state.has_partition(name)
            or topic_id not in (ANY_TOPIC, topic.topic_id)
        ):
            raise UnknownTopicOrPartition(
                f"partition {name.partition} of {name.topic} does not exist"
            )
        if before <= (log_start_offset := self.state.log_start_offset(name)):
            return log_start_offset
        before_bytes = await self._reader.bytes_before(name, before)
        operation = DeleteRecords(name, before, before_bytes, topic.topic_id)
        return (await self._do(operation, RecordsDeleted)).log_start_offset

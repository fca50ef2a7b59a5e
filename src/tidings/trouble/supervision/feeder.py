"""Writes an application's input: most of it before the start, and the rest while it runs."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from itertools import batched
from math import inf

from tidings.embedded import EmbeddedLog, NewRecord
from tidings.system.real_time import time
from tidings.trouble.history import stored_events
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.injection.input_writer import (
    Input,
    PendingRecord,
    partition_count_of,
    partitions_of,
    write_input,
)
from tidings.trouble.kinds import Kind
from tidings.trouble.kinds.inputs import (
    IdleRestart,
    LateBacklog,
    ReturningPartition,
)
from tidings.trouble.supervision.learning.orders import order_of_files
from tidings.trouble.supervision.learning.variations import Order, Variation
from tidings.types import TopicPartition

PACE_S = 0.1
"""The interval between two writes of paced input."""

COMMIT_WAITS_MAX_S = 3.0
"""How much longer a baseline waits for commits, in total. Some applications commit by a timer."""

READER_WAIT_S = 10.0
"""How long an application that starts at the end may take from its first partition to its last."""

PACED_WRITES_MAX = 12
BASELINE_WRITES_MAX = 40
"""A larger input is paced in groups of records. A baseline paces all of its input."""

BACKLOG_BATCH_RECORDS_MAX = 50
"""The most records of a late backlog in one append, which has a size limit."""


class Feeder:
    """The input of one run."""

    def __init__(
        self,
        thread: HostedBroker,
        sources: Sequence[Input],
        variation: Variation | None = None,
        *,
        awaits_reader: bool = False,
    ) -> None:
        """Create the topics, and write the input.

        `variation` determines how the input is written. Without a variation, the run's plan does.
        With `awaits_reader`, the plan is ignored, and all records are held back until `pace` writes
        them.
        """
        self._reader_deadline_s = inf if awaits_reader else 0.0
        self._thread = thread
        self._paced: list[PendingRecord] = []
        self._late: list[PendingRecord] = []
        self._scaled_out: list[PendingRecord] = []
        self._written_s = -inf
        self._commit_waits_s = 0.0
        layout: list[Kind] = []
        sources = [thread.with_log(partial(_as_created, source=source)) for source in sources]
        if sources and variation is None and not awaits_reader:
            thread.call(lambda: layout.extend(thread.trouble.draw_layout(sources)))
        self.is_scaling = any(isinstance(kind, ReturningPartition) for kind in layout)
        """Whether the application starts with one instance, and scales out and back in."""
        self.is_split_by_restart = any(isinstance(kind, IdleRestart) for kind in layout)
        """Whether the application is killed before it gets the late records."""
        self.has_late_backlog = any(isinstance(kind, LateBacklog) for kind in layout)
        """Whether the late records are due at a restart, or once the first ones are committed."""
        self.has_late_backlog &= not (self.is_scaling or self.is_split_by_restart)
        writes_max = PACED_WRITES_MAX
        if sources and variation is not None and variation.is_paced:
            self._hold_back(sources, variation.order)
            self._commit_waits_s = COMMIT_WAITS_MAX_S
            writes_max = BASELINE_WRITES_MAX
        elif awaits_reader:
            self._hold_back(sources, order_of_files(sources))
            writes_max = 1
        else:
            for source in sources:
                self._write_initial(source, layout)
        self._group_size = -(-len(self._paced) // writes_max)
        if (recorder := thread.recorder) is not None:
            recorder.note(*thread.with_log(lambda log: stored_events(log, recorder.events)))

    def _hold_back(self, sources: Sequence[Input], order: Order) -> None:
        pending = {}
        for source in sources:
            topic, count = source.topic, source.partition_count
            self._thread.with_log(partial(_create_topic, topic=topic, count=count))
            partitions = (TopicPartition(topic, number) for number in partitions_of(source, count))
            pending[topic] = list(map(PendingRecord, partitions, source.records))
        self._paced += [pending[topic][index] for topic, index in order]

    def _write_initial(self, source: Input, layout: Sequence[Kind]) -> None:
        thread, partition_count = self._thread, partition_count_of(source, layout)
        thread.with_log(partial(_create_topic, topic=source.topic, count=partition_count))
        known_bugs = thread.trouble.setup.scope.triggers_known_bugs
        pending = thread.with_broker(
            partial(write_input, source=source, layout=layout, triggers_known_bugs=known_bugs)
        )
        self._paced += pending.paced
        self._late += pending.late
        self._scaled_out += pending.scaled_out

    @property
    def is_pacing(self) -> bool:
        """Whether paced records have yet to be written."""
        return bool(self._paced)

    @property
    def is_holding_back(self) -> bool:
        """Whether some records wait for a later phase of the run."""
        return bool(self._late or self._scaled_out)

    def pace(
        self, now_s: float, has_committed_all: Callable[[], bool], *, is_cautious: bool
    ) -> None:
        """Write the next paced records if they are due. If `is_cautious`, write only one record.

        In a baseline, records are written after the previous records have been committed, so that
        the order of processing is certain.
        """
        if not self._paced or not self._has_readers():
            return
        waited_s, awaits_commit = now_s - self._written_s, self._commit_waits_s > 0
        if waited_s >= PACE_S + max(0, self._commit_waits_s) or (
            awaits_commit and has_committed_all()
        ):
            self._commit_waits_s -= waited_s - PACE_S if PACE_S < waited_s < inf else 0
            self._written_s = now_s
            size = 1 if is_cautious else self._group_size
            self._write(self._paced[:size])
            del self._paced[:size]

    def _has_readers(self) -> bool:
        now_s, instances = time.perf_counter(), self._thread.trouble.cluster.instances
        self._reader_deadline_s = min(self._reader_deadline_s, now_s + READER_WAIT_S)
        return now_s > self._reader_deadline_s or all(
            instances.has_reader(partition) for partition, _ in self._paced
        )

    def scale_out(self) -> None:
        """Write the records for the time when all instances run."""
        self._write(self._scaled_out)
        self._scaled_out = []

    def finish(self) -> None:
        """Write all remaining records."""
        self.scale_out()
        write = self._write_at_once if self.has_late_backlog else self._write
        write([*self._paced, *self._late])
        self._paced, self._late = [], []

    def _write(self, pending: Sequence[PendingRecord]) -> None:
        async def write(log: EmbeddedLog) -> None:
            for partition, record in pending:
                await self._append(log, partition, [record])

        self._thread.with_log(write)

    def _write_at_once(self, pending: Sequence[PendingRecord]) -> None:
        """Write to all partitions together, so that a waiting consumer gets a whole backlog."""

        async def write(log: EmbeddedLog) -> None:
            async with asyncio.TaskGroup() as tasks:
                for partition in dict.fromkeys(partition for partition, _ in pending):
                    records = [record for other, record in pending if other == partition]
                    tasks.create_task(self._append(log, partition, records))

        self._thread.with_log(write)

    async def _append(
        self, log: EmbeddedLog, partition: TopicPartition, records: Sequence[NewRecord]
    ) -> None:
        for batch in batched(records, BACKLOG_BATCH_RECORDS_MAX, strict=False):
            appended = await log.append_many(
                partition.topic, batch, partition=partition.partition, ignore_retention=True
            )
            if self._thread.recorder is not None:
                self._thread.recorder.note_appended(appended)


async def _create_topic(log: EmbeddedLog, topic: str, count: int) -> None:
    await log.create_topic(topic, count)


async def _as_created(log: EmbeddedLog, source: Input) -> Input:
    """Return the input with its topic's actual partition count, if the topic already exists."""
    if source.topic not in await log.topics():
        return source
    partition_count = len(await log.offsets(source.topic))
    return source._replace(partition_count=partition_count, may_add_partitions=False)

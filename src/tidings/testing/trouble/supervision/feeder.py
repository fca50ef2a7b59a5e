"""Writes an application's input: most of it before the start, and the rest while it runs."""

import time
from collections.abc import Sequence
from functools import partial

from tidings.embedded import EmbeddedLog
from tidings.testing.broker_thread import BrokerThread
from tidings.testing.trouble.history import stored_events
from tidings.testing.trouble.injection.input_writer import (
    Input,
    PendingRecord,
    partition_count_of,
    write_input,
)
from tidings.testing.trouble.kinds import Kind
from tidings.testing.trouble.kinds.inputs import IdleRestart, ReturningPartition

PACE_S = 0.1
"""The interval between two writes of paced input."""

PACED_WRITES_MAX = 12
"""A larger input is paced in groups of records."""


class Feeder:
    """The input of one run."""

    def __init__(self, thread: BrokerThread, sources: Sequence[Input]) -> None:
        """Create the topics, and write the input in the layout that the run's plan draws."""
        self._thread = thread
        self._paced: list[PendingRecord] = []
        self._late: list[PendingRecord] = []
        self._scaled_out: list[PendingRecord] = []
        self._next_write_s = 0.0
        layout: list[Kind] = []
        if sources:
            thread.call(lambda: layout.extend(thread.trouble.draw_layout(sources)))
        self.is_scaling = any(isinstance(kind, ReturningPartition) for kind in layout)
        """Whether the application starts with one instance, and scales out and back in."""
        self.is_split_by_restart = any(isinstance(kind, IdleRestart) for kind in layout)
        """Whether the application is killed before it gets the late records."""
        for source in sources:
            self._write_initial(source, layout)
        self._group_size = -(-len(self._paced) // PACED_WRITES_MAX)
        if (recorder := thread.recorder) is not None:
            recorder.note(*thread.with_log(lambda log: stored_events(log, recorder.events)))

    def _write_initial(self, source: Input, layout: Sequence[Kind]) -> None:
        thread, partition_count = self._thread, partition_count_of(source, layout)
        thread.with_log(lambda log: log.create_topic(source.topic, partition_count))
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

    def pace(self) -> None:
        """Write the next paced records, if they are due."""
        if self._paced and time.perf_counter() >= self._next_write_s:
            self._next_write_s = time.perf_counter() + PACE_S
            self._write(self._paced[: self._group_size])
            del self._paced[: self._group_size]

    def scale_out(self) -> None:
        """Write the records for the time when all instances run."""
        self._write(self._scaled_out)
        self._scaled_out = []

    def finish(self) -> None:
        """Write all remaining records."""
        self.scale_out()
        self._write([*self._paced, *self._late])
        self._paced, self._late = [], []

    def _write(self, pending: Sequence[PendingRecord]) -> None:
        async def write(log: EmbeddedLog) -> None:
            for (topic, partition), record in pending:
                appended = await log.append_many(topic, [record], partition=partition)
                if self._thread.recorder is not None:
                    self._thread.recorder.note_appended(appended)

        self._thread.with_log(write)

"""Runs on every broker, and keeps the tables of topics with `table.enable=true` up to date.

Any broker can write any table at any time. To avoid duplicate work, each table has a preferred
broker, just as each consumer group has a coordinator. Other brokers take over if the table keeps
lagging.
"""

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable
from typing import Protocol

from tidings.core.table_documents import TableDocument, newest_table
from tidings.core.topics import Topic
from tidings.engine.calls.base import ban_of
from tidings.engine.journal import Jumped
from tidings.engine.log import Log
from tidings.errors import TidingsError, UnknownTopicOrPartition
from tidings.inputs.topic_configs import (
    UNLIMITED,
)
from tidings.ports import BlobStore, Clock
from tidings.services.iceberg.cleanup import FALLBACK_ROUNDS, Cleaner
from tidings.services.iceberg.files import Files
from tidings.services.iceberg.format import TableFormat
from tidings.services.iceberg.lag import behind
from tidings.services.iceberg.table import WIDENING_S_MAX, Table, known_table

CHECK_INTERVAL_S = 0.2
"""The interval at which this broker checks tables for new records."""

DISCOVERY_INTERVAL_S = 1.0
"""The polling interval while there are no tables."""

FALLBACK_INTERVALS = 3
FALLBACK_S = 30.0
"""Another broker takes over once a table's lag exceeds both `FALLBACK_INTERVALS` commit intervals
and this many seconds.

The preferred broker may not write tables at all, for example if it lacks the required packages."""

REBUILD_FALLBACK_S = 600.0
"""Another broker takes over when a requested rebuild has not finished after this long."""

PAUSE_S = 10.0
"""The delay after a failure."""

MERGE_FILES = 16
"""Merging is attempted when a table has gained this many files."""

DROP_INTERVAL_S = 3600.0
"""The interval at which `table.retention` is applied."""

IDLE_S = 300.0
"""The worker process is stopped after this long without work."""

logger = logging.getLogger(__name__)


class ClosableFormat(TableFormat, Protocol):
    """A `TableFormat` that holds resources while it is in use."""

    async def close(self) -> None:
        """Release the resources. The next call acquires them again."""


class Writer:
    """Writes tables on one broker."""

    def __init__(
        self,
        log: Log,
        blobs: BlobStore,
        clock: Clock,
        format_: ClosableFormat,
        is_preferred: Callable[[str], bool],
        *,
        rng: random.Random,
    ) -> None:
        """`is_preferred` returns whether this broker is the preferred writer of a topic's table."""
        self._log = log
        self._blobs = blobs
        self._clock = clock
        self._rng = rng
        self._format = format_
        self._is_preferred = is_preferred
        self._cleaner = Cleaner(log, blobs, clock, format_)
        self._tables: dict[str, Table] = {}
        # Each table had this many files after the last attempt to merge, so only later files count
        # towards the next attempt.
        self._looked_at: dict[str, int] = {}
        # These are the loop times at which each failed table may be retried, and at which the
        # format was last used.
        self._paused_until_s: dict[str, float] = {}
        self._used_s = 0.0
        self._next_drop_s = 0.0
        self._drops = 0
        # Each topic has been waiting for its first commit since this loop time.
        self._without_since_s: dict[str, float] = {}
        self._rebuild_since_s: dict[str, float] = {}
        # The last commit of these topics reached the size limit, so they have more records to
        # write.
        self._unfinished: dict[str, None] = {}
        self.failures = 0
        """The number of failed attempts to write a table."""

    def uncommitted_s(self, topic: str) -> float:
        """Return how long this broker has been waiting for the first commit of a table."""
        now_s = _now_s()
        return now_s - self._without_since_s.get(topic, now_s)

    async def run(self) -> None:
        """Write until cancelled."""
        await self._log.wait_until_recovered()
        try:
            while True:
                tables = tables_of(self._log)
                try:
                    await self._round(tables)
                except Jumped:
                    # The worker may still be converting records of a lost history.
                    await self._format.close()
                    self._tables.clear()
                await asyncio.sleep(CHECK_INTERVAL_S if tables else DISCOVERY_INTERVAL_S)
        finally:
            await self._format.close()

    async def _round(self, tables: list[str]) -> None:
        """Do the work that is due. Raises `Jumped` if the log's state is replaced meanwhile."""
        with self._log.journal.same_history():
            for topic in tables:
                await self._look(topic)
            await self._repair_one(tables)
            await self._drop_old(tables)
            await self._tidy(set(tables))

    async def _repair_one(self, tables: list[str]) -> None:
        """Begin to repair a table that an earlier version wrote, unless any table is held."""
        documents = {topic: newest_table(self._log.state, topic) for topic in tables}
        for topic, document in documents.items():
            is_paused = self._paused_until_s.get(topic, 0) > _now_s()
            if document is None or document.is_repaired or is_paused or self._is_held_here(topic):
                continue
            topic_state = self._log.state.topics[topic]
            if self._is_preferred(topic) and not self._log.config_of(topic_state).table_rebuild:
                # This table's own mark does not count, because it is from before a restart.
                others = (other for name, other in documents.items() if name != topic)
                if not any(map(self._is_held, others)):
                    await self._attempt(topic, self._table(topic, topic_state).repair())
                    return

    def _is_held_here(self, topic: str) -> bool:
        return topic in self._tables and self._tables[topic].is_held

    def _is_held(self, document: TableDocument | None) -> bool:
        """Whether some broker is widening a table."""
        if document is None or not document.held_ms:
            return False
        return abs(self._clock.now_ms() - document.held_ms) < 1000 * WIDENING_S_MAX

    async def _tidy(self, tables: set[str]) -> None:
        """Drop the state of disabled tables, delete unneeded files, and stop an idle worker."""
        for topic in [
            name
            for name in (*self._tables, *self._without_since_s, *self._rebuild_since_s)
            if name not in tables
        ]:
            self._forget(topic)
        if await self._cleaner.look(self._is_preferred):
            self._used_s = _now_s()
        if _now_s() - self._used_s > IDLE_S:
            await self._format.close()

    async def _drop_old(self, tables: list[str]) -> None:
        """Apply `table.retention` if `DROP_INTERVAL_S` has elapsed."""
        if _now_s() < self._next_drop_s:
            return
        self._next_drop_s = _now_s() + DROP_INTERVAL_S
        self._drops += 1
        is_for_all = self._drops % FALLBACK_ROUNDS == 0
        for topic in tables:
            is_held = self._is_held(newest_table(self._log.state, topic))
            if (
                is_held
                or self._is_held_here(topic)
                or not (is_for_all or self._is_preferred(topic))
            ):
                continue
            topic_state = self._log.state.topics.get(topic)
            kept_ms = self._retention_ms(topic_state) if topic_state else None
            if topic_state is not None and kept_ms is not None:
                before_ms = self._clock.now_ms() - kept_ms
                await self._attempt(topic, self._table(topic, topic_state).drop(before_ms))

    def _forget(self, topic: str) -> None:
        for by_topic in (
            self._tables,
            self._looked_at,
            self._paused_until_s,
            self._without_since_s,
            self._rebuild_since_s,
            self._unfinished,
        ):
            by_topic.pop(topic, None)

    async def _look(self, topic: str) -> None:
        """Write a table if a write is due."""
        topic_state = self._log.state.topics.get(topic)
        if topic_state is None or self._paused_until_s.get(topic, 0) > _now_s():
            return
        if self._log.config_of(topic_state).table_rebuild:
            # No broker adds records meanwhile, or the rebuild would have to start over.
            since_s = self._rebuild_since_s.setdefault(topic, _now_s())
            if self._is_preferred(topic) or _now_s() - since_s > REBUILD_FALLBACK_S:
                await self._attempt(topic, self._table(topic, topic_state).rebuild())
            return
        self._rebuild_since_s.pop(topic, None)
        if self._is_held_here(topic) and (table := self._table(topic, topic_state)).is_held:
            await self._attempt(topic, table.resume())
            return
        document = known_table(self._log, topic, topic_state.topic_id).document
        if not self._is_due(topic, topic_state, document):
            return
        await self._attempt(topic, self._write(topic, topic_state))

    async def _attempt(self, topic: str, work: Awaitable[None]) -> None:
        """Run an operation on a table. If it fails, pause writes to that table."""
        self._used_s = _now_s()
        try:
            await work
        except UnknownTopicOrPartition:
            self._forget(topic)
        except TidingsError as error:
            self.failures += 1
            self._paused_until_s[topic] = _now_s() + PAUSE_S
            logger.warning("the table of %s will be written later: %s", topic, error)
        except Exception:
            # One table must not hold up the others.
            self.failures += 1
            self._paused_until_s[topic] = _now_s() + PAUSE_S
            logger.exception("the table of %s will be written later", topic)

    def _retention_ms(self, topic: Topic) -> int | None:
        retention_ms = self._log.config_of(topic).table_retention_ms
        return None if retention_ms == UNLIMITED or ban_of(self._log).reason else retention_ms

    def _is_due(self, topic: str, topic_state: Topic, document: TableDocument | None) -> bool:
        if document is not None and not behind(self._log.state, topic, document):
            return False
        is_preferred = self._is_preferred(topic)
        if document is None:
            since_s = self._without_since_s.setdefault(topic, _now_s())
            return is_preferred or _now_s() - since_s > FALLBACK_S
        self._without_since_s.pop(topic, None)
        if self._is_held(document) and not is_preferred:
            return False
        if topic in self._unfinished:
            return True
        waited_ms = abs(self._clock.now_ms() - document.committed_ms)
        interval_ms = self._log.config_of(topic_state).table_interval_ms
        if is_preferred:
            return waited_ms >= interval_ms
        return waited_ms > max(FALLBACK_INTERVALS * interval_ms, 1000 * FALLBACK_S)

    def _table(self, topic: str, topic_state: Topic) -> Table:
        table = self._tables.get(topic)
        if table is None or table.topic_id != topic_state.topic_id:
            self._forget(topic)
            files = Files(self._log, self._blobs, self._clock, self._rng, topic_state.topic_id)
            table = Table(self._log, self._blobs, self._clock, files, self._format, topic=topic)
            self._tables[topic] = table
        return table

    async def _write(self, topic: str, topic_state: Topic) -> None:
        table = self._table(topic, topic_state)
        # A table gets one commit in each round, so that its backlog does not hold up the others.
        if await table.append():
            self._unfinished[topic] = None
        else:
            self._unfinished.pop(topic, None)
        if table.is_held:
            return
        document = known_table(self._log, topic, topic_state.topic_id).document
        files_now = document.files if document else 0
        # The count is lowered if old files have been dropped since the last attempt to merge.
        before = min(self._looked_at.get(topic, 0), files_now)
        self._looked_at[topic] = before
        if files_now - before >= MERGE_FILES:
            while await table.merge():
                pass
            document = known_table(self._log, topic, topic_state.topic_id).document
            self._looked_at[topic] = document.files if document else 0


def tables_of(log: Log) -> list[str]:
    """Return the topics that have `table.enable=true`."""
    return [name for name, topic in log.state.topics.items() if log.config_of(topic).table_enable]


def _now_s() -> float:
    return asyncio.get_running_loop().time()
